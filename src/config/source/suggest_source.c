/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The translator from pasted addresses to sources. It splits an address into endpoint, bucket and
 * prefix.
 *
 * The bucket is either the first component of the path or a prefix of the host name. The latter is
 * assumed only for known services: "minio.example.org" does not mean the bucket "minio".
 */
#include "config/source/suggest_source.h"

#include "base/text.h"
#include "net/client/text.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#define PASTED_PART 1200

struct pasted {
    char service[300]; /* the endpoint URL; "" for Amazon */
    char region[64];   /* "" if the address names no region */
    char bucket[300], prefix[PASTED_PART];
};

/* ------------------------------------------------------------------ text */

static void pasted_copy(char *out, size_t size, const char *s, size_t n)
{
    n = ZC_MIN(n, size - 1);
    memcpy(out, s, n);
    out[n] = 0;
}

/* Copies a string like pasted_copy, and percent-decodes it. */
static void pasted_decode(char *out, size_t size, const char *s, size_t n)
{
    pasted_copy(out, size, s, n);
    out[zc_percent_decode(out, strlen(out))] = 0;
}

/* Is the host equal to the domain, or a subdomain of it? A port is ignored. */
static bool pasted_in_domain(const char *host, const char *domain)
{
    size_t n = strcspn(host, ":"), k = strlen(domain);
    return n >= k && strncasecmp(host + n - k, domain, k) == 0 &&
           (n == k || host[n - k - 1] == '.');
}

/* Splits "bucket/a/b" into bucket and prefix. If the bucket is already known, the whole path is the
 * prefix. */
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

/* Extracts the decoded value of one parameter from a query such as "a=1&prefix=x%2Fy". */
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

/* Does the text start with the geographic area of an Amazon region, such as "eu-"? */
static bool pasted_starts_with_area(const char *s)
{
    static const char *const areas[] = {"us-", "eu-", "ap-", "ca-", "sa-",
                                        "af-", "me-", "il-", "mx-", "cn-"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(areas); i++) {
        if (strncmp(s, areas[i], strlen(areas[i])) == 0)
            return true;
    }
    return false;
}

/* Recognizes Amazon's host names, and extracts the bucket and the region. The forms are
 * bkt.s3.REGION.amazonaws.com and s3-REGION.amazonaws.com, optionally with "dualstack", "website",
 * "fips" or "accelerate" in between. */
static bool pasted_amazon(const char *host, struct pasted *p)
{
    const char *service = NULL;
    if (!pasted_in_domain(host, "amazonaws.com") && !pasted_in_domain(host, "amazonaws.com.cn"))
        return false;
    for (const char *dot = host, *s = host; dot; dot = strchr(s, '.'), s = dot ? dot + 1 : s) {
        if (strncasecmp(s, "s3", 2) == 0 && (s[2] == '.' || s[2] == '-' || s[2] == 'e'))
            service = s;
    }
    if (!service || strncasecmp(service, "s3-accesspoint", 14) == 0)
        return false;
    if (service > host)
        pasted_copy(p->bucket, sizeof(p->bucket), host, (size_t)(service - host) - 1);
    /* A region is the end of a label, and ends in a digit: "us-west-2", "s3-website-eu-west-1". */
    for (const char *s = service + 2; *s && !p->region[0]; s++) {
        size_t n = strcspn(s, ".");
        if (strchr(".-", s[-1]) && n > 3 && pasted_starts_with_area(s) &&
            isdigit((unsigned char)s[n - 1]))
            pasted_copy(p->region, sizeof(p->region), s, n);
    }
    return true;
}

/* Recognizes the web consoles of Amazon and Google, whose paths have a fixed prefix before the
 * bucket. */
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
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all); i++) {
        size_t n = strlen(all[i].path);
        if (!pasted_in_domain(host, all[i].domain) || strncmp(path, all[i].path, n) != 0)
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

/* Recognizes MinIO's console, which by convention uses port 9001 while the store uses 9000. Only a
 * path that ends in '/' gives a prefix. Any other path is a file, or a name that older consoles
 * encoded. */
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

/* Returns the offset at which the service's own name starts in a host name; the text before it is
 * the bucket and a dot. Returns 0 if the service is unknown or no bucket precedes it. `parts` is
 * the number of labels before the domain that belong to the service. */
static size_t pasted_service_offset(const char *host)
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
        if (!pasted_in_domain(host, all[i].domain))
            continue;
        const char *at = host + n - k;
        for (int left = all[i].parts; left > 0 && at > host; left--) {
            for (at--; at > host && at[-1] != '.'; at--)
                ;
        }
        /* The region label is optional: "s3.wasabisys.com" has no bucket, but
         * "bkt.s3.wasabisys.com" has one. */
        if (at == host && strncmp(host, "s3.", 3) != 0 && all[i].parts == 2) {
            const char *s3 = strstr(host, ".s3.");
            at = s3 ? s3 + 1 : at;
        }
        return (size_t)(at - host);
    }
    return 0;
}

/* ------------------------------------------------------------------ addresses */

static bool pasted_suggest(const struct pasted *p, struct zc_buf *out)
{
    char source[sizeof(p->bucket) + sizeof(p->prefix) + 8];
    bool google = strcmp(p->service, "https://storage.googleapis.com") == 0;
    if (p->service[0] && !google) {
        zc_buf_adds(out, "--endpoint-url ");
        zc_text_add_shell_word(out, p->service);
        zc_buf_addc(out, ' ');
    } else if (p->region[0]) {
        zc_buf_addf(out, "--region %s ", p->region);
    }
    snprintf(source, sizeof(source), "%s://%s%s%s", google ? "gs" : "s3",
             p->bucket[0] ? p->bucket : "BUCKET", p->prefix[0] ? "/" : "", p->prefix);
    zc_text_add_shell_word(out, source);
    return true;
}

/* Recognizes WebHDFS addresses. Knox, HttpFS and NameNodes serve the API below /webhdfs/v1, and the
 * NameNode's file browser has the directory after '#'. */
static bool pasted_webhdfs(bool tls, const char *address, struct zc_buf *out)
{
    static const char page[] = "/explorer.html#", rest[] = "/webhdfs/v1";
    const char *found = strstr(address, page), *api = strstr(address, rest);
    char directory[PASTED_PART];
    size_t host = strcspn(address, "/");
    if (!found && !api)
        return false;
    const char *path = found ? found + strlen(page) : address + host;
    /* If no gateway prefix precedes /webhdfs/v1, the rest of the path is the directory. */
    if (!found && api == address + host)
        path = api + strlen(rest);
    pasted_decode(directory, sizeof(directory), path, strcspn(path, "?"));
    zc_autobuf struct zc_buf all = {0};
    zc_buf_addf(&all, "%s://%.*s%s", tls ? "swebhdfs" : "webhdfs", (int)host, address, directory);
    zc_text_add_shell_word(out, all.p ? all.p : "");
    return true;
}

/* Translates an HTTP address. `s` is the text after "SCHEME://". */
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
        return pasted_suggest(&p, out);
    if (!pasted_amazon(host, &p)) {
        size_t before = pasted_service_offset(host);
        if (before)
            pasted_copy(p.bucket, sizeof(p.bucket), host, before - 1);
        snprintf(p.service, sizeof(p.service), "%s://%.280s", scheme, host + before);
    }
    pasted_path(&p, path);
    return pasted_suggest(&p, out);
}

/* Translates an ARN. Policies name buckets as arn:aws:s3:::BUCKET/PREFIX. Any other ARN is taken
 * for an access point, which only lacks "s3://". */
static bool pasted_arn(const char *s, struct zc_buf *out)
{
    struct pasted p = {0};
    const char *rest = strstr(s, ":s3:::");
    if (strncmp(s, "arn:", 4) != 0)
        return false;
    if (!rest) {
        zc_buf_adds(out, "s3://");
        zc_text_add_shell_word(out, s);
        return true;
    }
    pasted_path(&p, rest + 6);
    return pasted_suggest(&p, out);
}

/* ------------------------------------------------------------------ schemes */

/* Corrects a supported scheme with a mistyped separator, such as "s3:bkt", "s3:/bkt", "s3//bkt" or
 * "s3:///bkt". */
static bool pasted_mistyped_scheme(const char *s, struct zc_buf *out)
{
    static const char *const schemes[] = {"s3",       "s3a",    "s3n", "hdfs", "file", "webhdfs",
                                          "swebhdfs", "viewfs", "hf",  "gs",   "az"};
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
        /* hdfs:/data is a directory of the default cluster, whereas hdfs//nn/data names a
         * cluster. */
        zc_buf_addf(&all, "%s://%s%s", schemes[i],
                    bare && (slashes != 2 || schemes[i][0] == 'f') ? "/" : "", rest);
        if (schemes[i][0] == 's' && schemes[i][1] == '3' && source_pasted_s3(rest, out))
            return true;
        zc_text_add_shell_word(out, all.p ? all.p : "");
        return true;
    }
    return false;
}

/* Translates the schemes that other tools use for S3-compatible stores, such as r2://. */
static bool pasted_scheme(const char *s, struct zc_buf *out)
{
    static const struct {
        const char *scheme, *service;
    } all[] = {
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
        return pasted_suggest(&p, out);
    }
    return false;
}

/* Translates the absolute or relative path of a local directory. */
static bool pasted_directory(const char *s, struct zc_buf *out)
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
    zc_text_add_shell_word(out, all.p ? all.p : "");
    return true;
}

/* Completes the address of a page on the Hugging Face Hub, as a browser shows it. */
static bool pasted_hub(const char *s, struct zc_buf *out)
{
    if (strncmp(s, "huggingface.co/", 15) != 0 && strncmp(s, "hf.co/", 6) != 0)
        return false;
    zc_buf_adds(out, "https://");
    zc_text_add_shell_word(out, s);
    return true;
}

/* Translates a bare bucket name: "bkt", "bkt/a", or "bkt:/a" as s3fs writes it. */
static bool pasted_bucket(const char *s, struct zc_buf *out)
{
    struct pasted p = {0};
    size_t n = strspn(s, "abcdefghijklmnopqrstuvwxyz0123456789.-");
    if (n < 3 || n > 63 || s[0] == '.' || s[0] == '-' || s[n - 1] == '.' || s[n - 1] == '-' ||
        (s[n] && s[n] != '/' && strncmp(s + n, ":/", 2) != 0))
        return false;
    pasted_copy(p.bucket, sizeof(p.bucket), s, n);
    pasted_path(&p, s + n + (s[n] == ':'));
    return pasted_suggest(&p, out);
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
    /* Ceph allows "tenant:bucket". If only digits follow the colon, they are taken for a port. */
    bool has_port = port && port > host && strlen(port) <= 6 && port[1] &&
                    !port[1 + strspn(port + 1, "0123456789")] && rest[strlen(host)] == '/';
    if (pasted_amazon(host, &p) || pasted_service_offset(host) || has_port)
        return pasted_address(has_port ? "http" : "https", rest, out);
    return false;
}

bool source_pasted(const char *text, struct zc_buf *out)
{
    if (strncasecmp(text, "https://", 8) == 0)
        return !source_pasted_foreign(text) && pasted_address("https", text + 8, out);
    if (strncasecmp(text, "http://", 7) == 0)
        return !source_pasted_foreign(text) && pasted_address("http", text + 7, out);
    if (pasted_arn(text, out) || pasted_scheme(text, out) || pasted_mistyped_scheme(text, out))
        return true;
    if (strstr(text, "://"))
        return false;
    return pasted_directory(text, out) || pasted_hub(text, out) || source_pasted_s3(text, out) ||
           pasted_bucket(text, out);
}

const char *source_pasted_foreign(const char *text)
{
    static const char mount[] = "mount that file system first, and write file:///DIR";
    static const struct {
        const char *schemes[8], *domains[3]; /* both end with NULL */
        const char *why;
    } all[] = {
        {{"nfs", "smb", "cifs", "sftp", "ssh", "dav", "davs"}, {NULL}, mount},
        {{"adl"},
         {".blob.core.windows.net", ".dfs.core.windows.net"},
         "for Azure Blob Storage, write az://CONTAINER[/PREFIX] and pass --azure-account"},
        {{NULL},
         {"kaggle.com"},
         "Kaggle does not speak S3: download the data into a bucket or a directory"},
        {{NULL}, {"github.com"}, "GitHub does not speak S3: clone the repository into a directory"},
        {{NULL}, {"drive.google.com"}, "Google Drive does not speak S3"},
    };
    const char *sep = strstr(text, "://");
    char scheme[16], host[300];
    /* "//server/share" is an SMB share, unless a local directory has that path. */
    if (strncmp(text, "//", 2) == 0 && access(text, F_OK) < 0)
        return mount;
    if (!sep)
        return NULL;
    pasted_copy(scheme, sizeof(scheme), text, (size_t)(sep - text));
    pasted_copy(host, sizeof(host), sep + 3, strcspn(sep + 3, "/"));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all); i++) {
        for (const char *const *known = all[i].schemes; *known; known++) {
            if (strcasecmp(scheme, *known) == 0)
                return all[i].why;
        }
        for (const char *const *domain = all[i].domains; *domain; domain++) {
            if (strcasestr(host, *domain))
                return all[i].why;
        }
    }
    return NULL;
}
