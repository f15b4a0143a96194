/* SPDX-License-Identifier: Apache-2.0 */
/* Formatting and parsing of the paths, versions and addresses in WebHDFS requests and responses. */
#include "backend/hdfs/internal.h"

#include "base/timestamp.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

char *hdfs_path(const struct hdfs *h, const char *path)
{
    zc_autobuf struct zc_buf b = {0};
    zc_buf_add_urlenc(&b, h->root, strlen(h->root), true);
    if (*path || !*h->root)
        zc_buf_addc(&b, '/');
    zc_buf_add_urlenc(&b, path, strlen(path), true);
    return zc_buf_steal(&b);
}

char *hdfs_inode_path(uint64_t inode)
{
    return zc_text_format("/.reserved/.inodes/%" PRIu64, inode);
}

void hdfs_version(const struct hdfs_file *f, char out[HDFS_VERSION_BYTES])
{
    snprintf(out, HDFS_VERSION_BYTES, "%" PRIu64 ":%" PRId64 ":%" PRIu64, f->inode, f->mtime_ms,
             f->length);
}

void hdfs_attr(const struct hdfs_file *f, struct hdfs_id id, const char *version,
               struct zc_attr *out)
{
    *out = (struct zc_attr){
        .kind = f->type == HDFS_DIR ? ZC_KIND_DIR : ZC_KIND_FILE,
        .size = f->type == HDFS_DIR ? 0 : f->length,
        .mtime_ns = zc_timestamp_from_ms(f->mtime_ms),
        .mode = f->mode == (uint32_t)-1 ? ZC_ID_UNSET : f->mode,
        .uid = id.uid,
        .gid = id.gid,
        .version = f->type == HDFS_DIR ? "" : version,
    };
}

int hdfs_version_parse(const char *s, struct hdfs_key *out)
{
    struct hdfs_key k;
    int n = 0;
    if (strlen(s) >= HDFS_VERSION_BYTES || *s < '0' || *s > '9' ||
        sscanf(s, "%" SCNu64 ":%" SCNd64 ":%" SCNu64 "%n", &k.inode, &k.mtime_ms, &k.length, &n) !=
            3 ||
        s[n])
        return -EINVAL;
    *out = k;
    return 0;
}

int hdfs_location(const char *location, bool tls, const char **authority, size_t *len,
                  const char **rpc, size_t *rpc_len)
{
    static const char key[] = "namenoderpcaddress=";
    const char *scheme = tls ? "https://" : "http://";
    size_t n = strlen(scheme);
    if (strncasecmp(location, scheme, n) != 0)
        return -EBADMSG;
    const char *a = location + n;
    n = strcspn(a, "/?#");
    struct zc_url at;
    if (hdfs_hostport(a, n, &at) < 0)
        return -EBADMSG;
    const char *q = strchr(a + n, '?');
    *rpc = NULL;
    *rpc_len = 0;
    while (q) {
        q++;
        if (strncmp(q, key, sizeof(key) - 1) == 0) {
            *rpc = q + sizeof(key) - 1;
            *rpc_len = strcspn(*rpc, "&#");
            break;
        }
        q = strchr(q, '&');
    }
    if (*rpc && at.port == 0) /* a DataNode's address must have an explicit port */
        return -EBADMSG;
    *authority = a;
    *len = n;
    return 0;
}

bool hdfs_leads_to(const char *location, const char *path)
{
    static const char api[] = "/webhdfs/v1";
    size_t n = strcspn(location, "?#"), m = strlen(path), top = sizeof(api) - 1;
    zc_autofree char *whole = strndup(location, n), *end = strdup(path);
    if (!whole || !end)
        return false;
    n = zc_percent_decode(whole, n);
    m = zc_percent_decode(end, m);
    return n >= top + m && memcmp(whole + n - m, end, m) == 0 &&
           memcmp(whole + n - m - top, api, top) == 0;
}

bool hdfs_is_own(const struct hdfs *h, const char *url)
{
    struct zc_url t, own;
    if (zc_url_parse(url, &t) < 0)
        return false;
    for (size_t i = 0; i < h->target.n; i++) {
        if (zc_url_parse(h->target.nn[i].url, &own) == 0 && own.tls == t.tls &&
            own.port == t.port && strcasecmp(own.host, t.host) == 0)
            return true;
    }
    return false;
}
