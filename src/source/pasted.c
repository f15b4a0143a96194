/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The addresses of objects are cut into service, bucket and prefix. Stores name the bucket first in the
 * path, or before the service in the host's name. Only for services that are known does the latter
 * count: "minio.example.org" is no bucket "minio".
 */
#include "source/pasted.h"

#include "net/text.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#define PASTED_PART 1200

struct pasted {
    char service[300]; /* URL of the endpoint; "": Amazon's */
    char region[64];   /* "": not told */
    char bucket[300], prefix[PASTED_PART];
};

/* ------------------------------------------------------------------ text */

static void pasted_copy(char *out, size_t size, const char *s, size_t n)
{
    n = ZC_MIN(n, size - 1);
    memcpy(out, s, n);
    out[n] = 0;
}

/* The same, undoing "%20". */
static void pasted_decode(char *out, size_t size, const char *s, size_t n)
{
    pasted_copy(out, size, s, n);
    out[zc_percent_decode(out, strlen(out))] = 0;
}

/* A word as a shell takes it. */
static void pasted_quote(struct zc_buf *out, const char *s)
{
    static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
                                "/.:_-=,@%+[]";
    if (!s[strspn(s, plain)]) {
        zc_buf_adds(out, s);
        return;
    }
    zc_buf_addc(out, '\'');
    for (; *s; s++)
        zc_buf_adds(out, *s == '\'' ? "'\\''" : (char[]){*s, 0});
    zc_buf_addc(out, '\'');
}

/* Is the host the domain, or in it? */
static bool pasted_in(const char *host, const char *domain)
{
    size_t n = strcspn(host, ":"), k = strlen(domain);
    return n >= k && strncasecmp(host + n - k, domain, k) == 0 &&
           (n == k || host[n - k - 1] == '.');
}

/* "bucket/a/b" -> bucket and prefix. */
static void pasted_path(struct pasted *p, const char *path)
{
    path += strspn(path, "/");
    if (!p->bucket[0]) {
        size_t n = strcspn(path, "/");
        pasted_copy(p->bucket, sizeof(p->bucket), path, n);
        path += n;
        path += strspn(path, "/");
    }
    pasted_copy(p->prefix, sizeof(p->prefix), path, strcspn(path, "*"));
    size_t n = strlen(p->prefix);
    while (n && p->prefix[n - 1] == '/')
        p->prefix[--n] = 0;
}

/* "a=1&prefix=x%2Fy" -> the value of a name. */
static void pasted_query(const char *query, const char *name, char *out, size_t size)
{
    size_t k = strlen(name);
    for (const char *s = query; *s; s += strspn(s, "&?;#")) {
        size_t n = strcspn(s, "&;#");
        if (n > k && strncmp(s, name, k) == 0 && s[k] == '=') {
            pasted_decode(out, size, s + k + 1, n - k - 1);
        }
        s += n;
    }
}

/* ------------------------------------------------------------------ services */

/* bkt.s3.REGION.amazonaws.com, s3-REGION.amazonaws.com/bkt, with "dualstack", "website", "fips" and
   "accelerate" between. */
static bool pasted_amazon(const char *host, struct pasted *p)
{
    const char *service = NULL;
    if (!pasted_in(host, "amazonaws.com") && !pasted_in(host, "amazonaws.com.cn"))
        return false;
    for (const char *dot = host, *s = host; dot; dot = strchr(s, '.'), s = dot ? dot + 1 : s) {
        if (strncasecmp(s, "s3", 2) == 0 && (s[2] == '.' || s[2] == '-' || s[2] == 'e'))
            service = s;
    }
    if (!service || strncasecmp(service, "s3-accesspoint", 14) == 0)
        return false;
    if (service > host)
        pasted_copy(p->bucket, sizeof(p->bucket), host, (size_t)(service - host) - 1);
    /* The region ends a label with a digit: "us-west-2", "s3-website-eu-west-1". */
    for (const char *s = service + 2; *s && !p->region[0]; s++) {
        static const char areas[] = "us-eu-ap-ca-sa-af-me-il-mx-cn-";
        size_t n = strcspn(s, ".");
        if (strchr(".-", s[-1]) && n > 3 && s[2] == '-' && memmem(areas, strlen(areas), s, 3) &&
            isdigit((unsigned char)s[n - 1]))
            pasted_copy(p->region, sizeof(p->region), s, n);
    }
    return true;
}

/* The addresses of consoles, whose path says more than the name of a bucket. */
static bool pasted_console(const char *host, const char *path, const char *query, struct pasted *p)
{
    static const struct {
        const char *domain, *path, *service;
    } all[] = {
        {"console.aws.amazon.com", "/s3/buckets/", ""},
        {"console.aws.amazon.com", "/s3/object/", ""},
        {"console.amazonaws.cn", "/s3/buckets/", ""},
        {"console.amazonaws-us-gov.com", "/s3/buckets/", ""},
        {"console.cloud.google.com", "/storage/browser/_details/",
         "https://storage.googleapis.com"},
        {"console.cloud.google.com", "/storage/browser/", "https://storage.googleapis.com"},
        {"storage.cloud.google.com", "/", "https://storage.googleapis.com"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all); i++) {
        size_t n = strlen(all[i].path);
        if (!pasted_in(host, all[i].domain) || strncmp(path, all[i].path, n) != 0)
            continue;
        pasted_copy(p->service, sizeof(p->service), all[i].service, strlen(all[i].service));
        char before[PASTED_PART] = "";
        pasted_copy(before, sizeof(before), path + n, strcspn(path + n, ";"));
        pasted_path(p, before);
        pasted_query(query, "region", p->region, sizeof(p->region));
        if (!p->prefix[0])
            pasted_query(query, "prefix", p->prefix, sizeof(p->prefix));
        for (size_t k = strlen(p->prefix); k && p->prefix[k - 1] == '/';)
            p->prefix[--k] = 0;
        return true;
    }
    return false;
}

/* MinIO's console, which has a port of its own: 9001 in all guides, where the store has 9000. A folder
   ends with '/'. What does not is a file, or a name that earlier consoles encoded. */
static bool pasted_minio(const char *scheme, const char *host, const char *path, struct pasted *p)
{
    static const char page[] = "/browser/", port[] = ":9001";
    size_t n = strlen(host), k = strlen(port);
    bool own = n > k && strcmp(host + n - k, port) == 0;
    if (strncmp(path, page, strlen(page)) != 0 || (n > k && strcmp(host + n - k, ":9000") == 0))
        return false;
    n = ZC_MIN(own ? n - k : n, (size_t)280);
    snprintf(p->service, sizeof(p->service), "%s://%.*s%s", scheme, (int)n, host,
             own ? ":9000" : "");
    pasted_path(p, path + strlen(page));
    if (path[strlen(path) - 1] != '/')
        p->prefix[0] = 0;
    return true;
}

/* How many parts of a host's name, before the domain, are the service's own: what comes before them is
   the bucket. */
static size_t pasted_service(const char *host)
{
    static const struct {
        const char *domain;
        int parts;
    } all[] = {
        {"storage.googleapis.com", 0},
        {"storage.yandexcloud.net", 0},
        {"digitaloceanspaces.com", 1},
        {"linodeobjects.com", 1},
        {"your-objectstorage.com", 1},
        {"r2.cloudflarestorage.com", 1},
        {"aliyuncs.com", 1},
        {"backblazeb2.com", 2},
        {"scw.cloud", 2},
        {"myqcloud.com", 2},
        {"cloud.ovh.net", 2},
        {"wasabisys.com", 2},
        {"storage.tigris.dev", 1},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all); i++) {
        size_t n = strcspn(host, ":"), k = strlen(all[i].domain);
        if (!pasted_in(host, all[i].domain))
            continue;
        const char *at = host + n - k;
        for (int left = all[i].parts; left > 0 && at > host; left--) {
            for (at--; at > host && at[-1] != '.'; at--)
                ;
        }
        /* "s3.wasabisys.com" is all of it, "bkt.s3.wasabisys.com" is not. */
        if (at == host && strncmp(host, "s3.", 3) != 0 && all[i].parts == 2) {
            const char *s3 = strstr(host, ".s3.");
            at = s3 ? s3 + 1 : at;
        }
        return (size_t)(at - host);
    }
    return 0;
}

/* ------------------------------------------------------------------ addresses */

static bool pasted_write(const struct pasted *p, struct zc_buf *out)
{
    char source[sizeof(p->bucket) + sizeof(p->prefix) + 8];
    if (p->service[0]) {
        zc_buf_adds(out, "--endpoint-url ");
        pasted_quote(out, p->service);
        zc_buf_addc(out, ' ');
    } else if (p->region[0]) {
        zc_buf_addf(out, "--region %s ", p->region);
    }
    snprintf(source, sizeof(source), "s3://%s%s%s", p->bucket[0] ? p->bucket : "BUCKET",
             p->prefix[0] ? "/" : "", p->prefix);
    pasted_quote(out, source);
    return true;
}

/* Knox, HttpFS and NameNodes have WebHDFS below such a path; the NameNode's own pages name a folder
   behind '#'. */
static bool pasted_webhdfs(bool tls, const char *address, struct zc_buf *out)
{
    static const char page[] = "/explorer.html#", rest[] = "/webhdfs/v1";
    const char *found = strstr(address, page), *api = strstr(address, rest);
    char folder[PASTED_PART];
    size_t host = strcspn(address, "/");
    if (!found && !api)
        return false;
    const char *path = found ? found + strlen(page) : address + host;
    /* Without a gateway before it, the path is that of the folder. */
    if (!found && api == address + host)
        path = api + strlen(rest);
    pasted_decode(folder, sizeof(folder), path, strcspn(path, "?"));
    zc_autobuf struct zc_buf all = {0};
    zc_buf_addf(&all, "%s://%.*s%s", tls ? "swebhdfs" : "webhdfs", (int)host, address, folder);
    pasted_quote(out, all.p ? all.p : "");
    return true;
}

/* What follows "https://", or an address without it. */
static bool pasted_address(const char *scheme, const char *s, struct zc_buf *out)
{
    struct pasted p = {0};
    char host[300], path[PASTED_PART];
    size_t n = strcspn(s, "/?#"), k = strcspn(s + n, "?#");
    if (n == 0 || n >= sizeof(host))
        return false;
    pasted_copy(host, sizeof(host), s, n);
    pasted_decode(path, sizeof(path), s + n, k);
    if (pasted_webhdfs(strcmp(scheme, "https") == 0, s, out))
        return true;
    if (pasted_console(host, path, s + n + k + (s[n + k] != 0), &p) ||
        pasted_minio(scheme, host, path, &p))
        return pasted_write(&p, out);
    if (!pasted_amazon(host, &p)) {
        size_t before = pasted_service(host);
        if (before)
            pasted_copy(p.bucket, sizeof(p.bucket), host, before - 1);
        snprintf(p.service, sizeof(p.service), "%s://%.280s", scheme, host + before);
    }
    pasted_path(&p, path);
    return pasted_write(&p, out);
}

/* arn:aws:s3:::BUCKET/PREFIX, as policies name buckets; the ARN of an access point is a source. */
static bool pasted_arn(const char *s, struct zc_buf *out)
{
    struct pasted p = {0};
    const char *rest = strstr(s, ":s3:::");
    if (strncmp(s, "arn:", 4) != 0)
        return false;
    if (!rest) {
        zc_buf_adds(out, "s3://");
        pasted_quote(out, s);
        return true;
    }
    pasted_path(&p, rest + 6);
    return pasted_write(&p, out);
}

/* ------------------------------------------------------------------ schemes */

/* "s3:bkt", "s3:/bkt", "s3//bkt", "s3:///bkt": one of ours with its mark mistyped. */
static bool pasted_slip(const char *s, struct zc_buf *out)
{
    static const char *const schemes[] = {"s3",   "s3a",     "s3n",      "hdfs",
                                          "file", "webhdfs", "swebhdfs", "viewfs"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(schemes); i++) {
        size_t n = strlen(schemes[i]);
        bool bare = strcmp(schemes[i], "file") == 0 || strcmp(schemes[i], "hdfs") == 0;
        if (strncasecmp(s, schemes[i], n) != 0 || !strchr(":;/", s[n]) || !s[n] ||
            (s[n] == '/' && s[n + 1] != '/'))
            continue;
        const char *rest = s + n + strspn(s + n, ":;/\\");
        size_t slashes = strspn(s + n + (s[n] != '/'), "/\\");
        if (!*rest)
            return false;
        zc_autobuf struct zc_buf all = {0};
        /* hdfs:/data is a folder of the cluster that is configured; hdfs//nn/data names one. */
        zc_buf_addf(&all, "%s://%s%s", schemes[i],
                    bare && (slashes != 2 || schemes[i][0] == 'f') ? "/" : "", rest);
        if (schemes[i][0] == 's' && schemes[i][1] == '3' && source_pasted_s3(rest, out))
            return true;
        pasted_quote(out, all.p ? all.p : "");
        return true;
    }
    return false;
}

/* Stores that speak S3 and have a scheme of their own elsewhere. */
static bool pasted_scheme(const char *s, struct zc_buf *out)
{
    static const struct {
        const char *scheme, *service;
    } all[] = {
        {"gs", "https://storage.googleapis.com"},
        {"gcs", "https://storage.googleapis.com"},
        {"r2", "https://ACCOUNT.r2.cloudflarestorage.com"},
        {"b2", "https://s3.REGION.backblazeb2.com"},
        {"oss", "https://oss-REGION.aliyuncs.com"},
        {"cos", "https://cos.REGION.myqcloud.com"},
        {"cosn", "https://cos.REGION.myqcloud.com"},
        {"wasabi", "https://s3.REGION.wasabisys.com"},
        {"minio", "http://HOST:9000"},
        {"ceph", "http://HOST:7480"},
        {"rgw", "http://HOST:7480"},
    };
    const char *sep = strstr(s, "://");
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all) && sep; i++) {
        struct pasted p = {0};
        if (strlen(all[i].scheme) != (size_t)(sep - s) ||
            strncasecmp(s, all[i].scheme, (size_t)(sep - s)) != 0)
            continue;
        snprintf(p.service, sizeof(p.service), "%s", all[i].service);
        pasted_path(&p, sep + 3);
        return pasted_write(&p, out);
    }
    return false;
}

/* A folder by its path, absolute or not. */
static bool pasted_folder(const char *s, struct zc_buf *out)
{
    struct stat st;
    zc_autobuf struct zc_buf all = {0};
    const char *home = getenv("HOME");
    zc_autofree char *real =
        s[0] != '/' && stat(s, &st) == 0 && S_ISDIR(st.st_mode) ? realpath(s, NULL) : NULL;
    if (s[0] == '~' && (s[1] == '/' || !s[1]) && home)
        zc_buf_addf(&all, "file://%s%s", home, s + 1);
    else if (s[0] == '/' || real)
        zc_buf_addf(&all, "file://%s", real ? real : s);
    else
        return false;
    pasted_quote(out, all.p ? all.p : "");
    return true;
}

/* "bkt", "bkt/a" and s3fs' "bkt:/a". */
static bool pasted_bucket(const char *s, struct zc_buf *out)
{
    struct pasted p = {0};
    size_t n = strspn(s, "abcdefghijklmnopqrstuvwxyz0123456789.-");
    if (n < 3 || n > 63 || s[0] == '.' || s[0] == '-' || s[n - 1] == '.' || s[n - 1] == '-' ||
        (s[n] && s[n] != '/' && strncmp(s + n, ":/", 2) != 0))
        return false;
    pasted_copy(p.bucket, sizeof(p.bucket), s, n);
    pasted_path(&p, s + n + (s[n] == ':'));
    return pasted_write(&p, out);
}

bool source_pasted_s3(const char *rest, struct zc_buf *out)
{
    struct pasted p = {0};
    char host[300];
    const char *sep = strstr(rest, "://");
    if (sep && sep < rest + strcspn(rest, "/") + 1) /* s3://https://... */
        return source_pasted(rest, out);
    pasted_copy(host, sizeof(host), rest, strcspn(rest, "/"));
    const char *port = strchr(host, ':');
    /* In Ceph a tenant may stand before a bucket; one that is called as a port is a port. */
    bool has_port = port && port > host && strlen(port) <= 6 && port[1] &&
                    !port[1 + strspn(port + 1, "0123456789")] && rest[strlen(host)] == '/';
    if (pasted_amazon(host, &p) || pasted_service(host) || has_port)
        return pasted_address(has_port ? "http" : "https", rest, out);
    return false;
}

bool source_pasted(const char *text, struct zc_buf *out)
{
    if (strncasecmp(text, "https://", 8) == 0)
        return !source_pasted_foreign(text) && pasted_address("https", text + 8, out);
    if (strncasecmp(text, "http://", 7) == 0)
        return !source_pasted_foreign(text) && pasted_address("http", text + 7, out);
    if (pasted_arn(text, out) || pasted_scheme(text, out) || pasted_slip(text, out))
        return true;
    if (strstr(text, "://"))
        return false;
    return pasted_folder(text, out) || source_pasted_s3(text, out) || pasted_bucket(text, out);
}

const char *source_pasted_foreign(const char *text)
{
    static const char mount[] = "mount that file system first, and write file:///ITS/FOLDER";
    static const struct {
        const char *schemes, *domains[2], *why;
    } all[] = {
        {" nfs smb cifs sftp ssh dav davs ", {NULL}, mount},
        {" az azure abfs abfss wasb wasbs adl ",
         {".blob.core.windows.net", ".dfs.core.windows.net"},
         "Azure's store does not speak S3"},
        {" hf ",
         {"huggingface.co"},
         "the Hugging Face Hub does not speak S3: download the data into a bucket or a folder"},
        {"",
         {"kaggle.com"},
         "Kaggle does not speak S3: download the data into a bucket or a folder"},
        {"", {"github.com"}, "GitHub does not speak S3: clone the repository into a folder"},
        {"", {"drive.google.com"}, "Google Drive does not speak S3"},
    };
    const char *sep = strstr(text, "://");
    char scheme[16], host[300];
    /* "//server/share", unless there is such a folder */
    if (strncmp(text, "//", 2) == 0 && access(text, F_OK) < 0)
        return mount;
    if (!sep)
        return NULL;
    snprintf(scheme, sizeof(scheme), " %.*s ", (int)(sep - text), text);
    pasted_copy(host, sizeof(host), sep + 3, strcspn(sep + 3, "/"));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all); i++) {
        const char *const *d = all[i].domains;
        if (strcasestr(all[i].schemes, scheme) || (d[0] && strcasestr(host, d[0])) ||
            (d[1] && strcasestr(host, d[1])))
            return all[i].why;
    }
    return NULL;
}
