/* SPDX-License-Identifier: Apache-2.0 */
/* The WebHDFS operations GETFILESTATUS, LISTSTATUS, LISTSTATUS_BATCH and GETCONTENTSUMMARY. */
#include "gateway/webhdfs/webhdfs.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define LIST_PAGE 1000 /* Entries per page, as in HDFS. */
#define LIST_PIECE ZC_MIB

int webhdfs_status(struct gateway_req *r)
{
    struct webhdfs_names names = {0};
    struct zc_node node;
    struct zc_buf b = {0};
    int e = webhdfs_find(r, 0, &node);
    if (e < 0)
        return e;
    zc_buf_adds(&b, "{\"FileStatus\":");
    webhdfs_json_status(r, &b, &names, "", &node);
    zc_buf_addc(&b, '}');
    return webhdfs_respond_text(r, &b);
}

/* ---- listings ---- */

#define LIST_BEGIN "{\"FileStatuses\":{\"FileStatus\":["

/* The state of a directory listing, kept between the chunks of the response. */
struct webhdfs_walk {
    struct zc_gateway *g;
    struct gateway_req *r; /* The request is freed before this struct. */
    struct gateway_dir d;
    struct webhdfs_names names;
    /* The sort key (see list_key) of the previous page's last entry, or "". */
    char after[ZC_NAME_BYTES + 1];
    /* `page`: the listing is paginated. `more`: another page follows. */
    bool page, more;
    unsigned n; /* The number of entries sent so far. */
};

/* Builds an entry's sort key. Entries are in S3's key order, in which a directory name ends with
 * '/'. */
static void list_key(char key[ZC_NAME_BYTES + 1], const char *name, bool is_dir)
{
    snprintf(key, ZC_NAME_BYTES + 1, "%.*s%s", ZC_NAME_BYTES - 1, name, is_dir ? "/" : "");
}

static void list_end(struct zc_buf *b, bool page, bool more)
{
    zc_buf_adds(b, "]}}");
    if (page) /* Clients only test whether remainingEntries is zero. */
        zc_buf_addf(b, ",\"remainingEntries\":%d}}", more);
}

/* Appends entries to the response. Returns 1 if the chunk is full and more entries follow, 0 at the
 * end of the listing. */
static int list_more(void *arg, struct zc_buf *b)
{
    struct webhdfs_walk *w = arg;
    char key[ZC_NAME_BYTES + 1];
    int e;
    while ((e = gateway_readdir(&w->d)) == 1 && !b->failed) {
        list_key(key, w->d.name, w->d.node.kind == ZC_KIND_DIR);
        if (w->d.node.link || strcmp(key, w->after) <= 0)
            continue;
        w->more = w->page && w->n == LIST_PAGE;
        if (w->more)
            break;
        zc_buf_adds(b, w->n++ ? "," : "");
        webhdfs_refresh_attrs(w->r, &w->d.node);
        webhdfs_json_status(w->r, b, &w->names, w->d.name, &w->d.node);
        if (b->len > LIST_PIECE)
            return 1;
    }
    list_end(b, w->page, w->more);
    if (e < 0)
        return e;
    return b->failed ? -ENOMEM : 0;
}

static void list_free(void *arg)
{
    struct webhdfs_walk *w = arg;
    gateway_closedir(w->g, &w->d, w->more);
    free(w);
}

/* Lists a directory. A listing larger than one chunk is streamed, because a directory may have
 * millions of entries. */
static int list_directory(struct gateway_req *r, const struct zc_node *dir, bool page,
                          const char *after, struct zc_buf *b)
{
    struct zc_node node;
    zc_autobuf struct zc_buf key = {0};
    struct webhdfs_walk *w = malloc(sizeof(*w));
    if (!w)
        return -ENOMEM;
    *w = (struct webhdfs_walk){.g = r->g, .r = r, .page = page};
    int e = gateway_opendir(r, dir, &w->d);
    if (e < 0) {
        free(w);
        return e;
    }
    /* If the entry `after` has been removed, treat it as a file: that sorts earlier, so no entry is
     * skipped. */
    list_key(w->after, after,
             *after && gateway_lookup(r, dir->id, after, false, &node) == 0 &&
                 node.kind == ZC_KIND_DIR);
    w->d.at = gateway_seek(w->d.dh, w->after, &key);
    e = list_more(w, b);
    if (e != 1) {
        list_free(w);
        return e < 0 ? e : webhdfs_respond_text(r, b);
    }
    e = zc_server_pages(r->q, 200, b, list_more, list_free, w);
    if (webhdfs_type(r))
        zc_server_header(r->q, "Content-Type", webhdfs_type(r));
    return e;
}

/* LISTSTATUS, and LISTSTATUS_BATCH for one page. The listing of a file contains the file itself. */
int webhdfs_list(struct gateway_req *r)
{
    struct webhdfs_names names = {0};
    struct zc_node node;
    zc_autobuf struct zc_buf b = {0};
    bool page = strcasecmp(gateway_param(r, "op"), "LISTSTATUS_BATCH") == 0;
    const char *after = page ? gateway_param(r, "startafter") : "";
    int e = webhdfs_find(r, 0, &node);
    if (e < 0)
        return e;
    zc_buf_adds(&b, page ? "{\"DirectoryListing\":{\"partialListing\":" LIST_BEGIN : LIST_BEGIN);
    if (node.kind == ZC_KIND_DIR)
        return list_directory(r, &node, page, after, &b);
    if (!*after)
        webhdfs_json_status(r, &b, &names, "", &node);
    list_end(&b, page, false);
    return webhdfs_respond_text(r, &b);
}

/* ---- summaries ---- */

struct webhdfs_summary {
    uint64_t directories, files, bytes;
};

static int summary_add(struct gateway_req *r, struct zc_node *node, struct webhdfs_summary *s)
{
    struct gateway_dir d;
    if (node->kind != ZC_KIND_DIR) {
        webhdfs_refresh_attrs(r, node);
        s->files++;
        s->bytes += node->size;
        return 0;
    }
    s->directories++;
    int e = gateway_opendir(r, node, &d);
    if (e < 0)
        return e == -ENOENT || e == -ESTALE ? 0 : e; /* The directory has just been removed. */
    while (e == 0 && (e = gateway_readdir(&d)) == 1)
        e = d.node.link ? 0 : summary_add(r, &d.node, s);
    gateway_closedir(r->g, &d, false);
    return e;
}

int webhdfs_summary(struct gateway_req *r)
{
    struct webhdfs_summary s = {0};
    struct zc_node node;
    int e = webhdfs_find(r, 0, &node);
    if (e == 0)
        e = summary_add(r, &node, &s);
    if (e < 0)
        return e;
    return webhdfs_respond(r, json_pack("{s:{s:I s:I s:I s:i s:I s:i s:{}}}", "ContentSummary",
                                        "directoryCount", (json_int_t)s.directories, "fileCount",
                                        (json_int_t)s.files, "length", (json_int_t)s.bytes, "quota",
                                        -1, "spaceConsumed", (json_int_t)s.bytes, "spaceQuota", -1,
                                        "typeQuota"));
}
