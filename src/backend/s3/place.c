/* SPDX-License-Identifier: Apache-2.0 */
/* Where requests go: a host, a style and a region. */
#include "backend/s3/internal.h"
#include "aws/region.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

static void place_free(struct s3_place *p)
{
    if (!p)
        return;
    free(p->region);
    free(p->base);
    free(p->path);
    free(p->host);
    free(p->service);
    free(p);
}

/* Splits scheme://host[:port][/path]; the port is left out where it is the scheme's own, as in a
 * Host header. */
static int place_split(const char *endpoint, char **scheme, char **host, char **path)
{
    const char *sep = strstr(endpoint, "://");
    if (!sep)
        return -EINVAL;
    const char *h = sep + 3, *end = h + strcspn(h, "/");
    size_t n = (size_t)(end - h);
    bool tls = strncasecmp(endpoint, "https:", 6) == 0;
    const char *port = tls ? ":443" : ":80";
    size_t k = strlen(port);
    if (n > k && strncmp(end - k, port, k) == 0)
        n -= k;
    size_t path_len = strlen(end);
    while (path_len && end[path_len - 1] == '/')
        path_len--;
    *scheme = strdup(tls ? "https" : "http");
    *host = strndup(h, n);
    *path = strndup(end, path_len);
    return *scheme && *host && *path ? 0 : -ENOMEM;
}

/* storage.googleapis.com, storage.REGION.rep.googleapis.com and storage-NAME.p.googleapis.com, with
   a port or without. */
static bool place_is_google(const char *host)
{
    static const char domain[] = ".googleapis.com";
    size_t n = strcspn(host, ":"), k = sizeof(domain) - 1;
    return n > k && strncasecmp(host, "storage", 7) == 0 &&
           strncasecmp(host + n - k, domain, k) == 0;
}

/* The service's address where the user names none. */
static char *place_aws(const struct s3 *s, const char *region, bool path_style)
{
    const struct s3_bucket *b = &s->where;
    /* One address for all regions. */
    bool fast = s->accelerate && !s->fips && !path_style && !b->host_only;
    char *url;
    return asprintf(&url, "https://%s%s%s%s%s%s%s.%s", b->host,
                    fast      ? "-accelerate"
                    : s->fips ? "-fips"
                              : "",
                    b->zone[0] ? "-" : "", b->zone, s->dual_stack ? ".dualstack" : "",
                    fast ? "" : ".", fast ? "" : region, s3_region_domain(region)) < 0
               ? NULL
               : url;
}

/* A tenant's name ends in a colon, which is encoded in URL and signature. */
static char *place_path(const char *path, const char *bucket)
{
    zc_autobuf struct zc_buf out = {0};
    zc_buf_adds(&out, path);
    if (bucket) {
        zc_buf_addc(&out, '/');
        zc_buf_add_urlenc(&out, bucket, strlen(bucket), false);
    }
    return zc_buf_steal(&out);
}

static int place_new(const struct s3 *s, const char *region, bool path_style, struct s3_place **out)
{
    zc_autofree char *scheme = NULL, *host = NULL, *path = NULL, *aws = NULL;
    struct s3_place *p = calloc(1, sizeof(*p));
    int r = -ENOMEM;
    if (!p)
        return -ENOMEM;
    if (!s->endpoint && !(aws = place_aws(s, region, path_style)))
        goto fail;
    r = place_split(s->endpoint ? s->endpoint : aws, &scheme, &host, &path);
    if (r < 0)
        goto fail;
    p->path_style = path_style;
    /* Unpacked it has another length than listings tell, and no ETag that If-Match takes. */
    p->unpacks = place_is_google(host);
    p->region = strdup(region);
    p->host = zc_textf("%s%s%s", path_style ? "" : s->where.label, path_style ? "" : ".", host);
    p->path = place_path(path, path_style ? s->bucket : NULL);
    p->service = zc_textf("%s://%s%s", scheme, host, path);
    if (!p->service || !p->region || !p->host || !p->path ||
        asprintf(&p->base, "%s://%s%s", scheme, p->host, p->path) < 0) {
        p->base = NULL;
        r = -ENOMEM;
        goto fail;
    }
    *out = p;
    return 0;
fail:
    place_free(p);
    return r;
}

int s3_move(struct s3 *s, const char *region, bool path_style)
{
    struct s3_place *p;
    for (const char *c = region; *c; c++)
        if (!isalnum((unsigned char)*c) && *c != '-' && *c != '_')
            return -EINVAL;
    int r = place_new(s, region, path_style, &p);
    if (r < 0)
        return r;
    pthread_mutex_lock(&s->lock);
    struct s3_place *now = atomic_load(&s->place);
    bool same = now && strcmp(now->region, region) == 0 && now->path_style == path_style;
    if (!same) {
        p->older = now;
        atomic_store_explicit(&s->place, p, memory_order_release);
    }
    pthread_mutex_unlock(&s->lock);
    if (same)
        place_free(p);
    return 0;
}

void s3_places_free(struct s3 *s)
{
    for (struct s3_place *p = atomic_load(&s->place), *older; p; p = older) {
        older = p->older;
        place_free(p);
    }
}

bool s3_bucket_fits_host(const char *bucket, bool tls)
{
    size_t n = strlen(bucket);
    if (n < 3 || n > 63)
        return false;
    for (size_t i = 0; i < n; i++) {
        char c = bucket[i];
        bool edge = i == 0 || i == n - 1;
        if (!(c >= 'a' && c <= 'z') && !(c >= '0' && c <= '9') && (edge || (c != '-' && c != '.')))
            return false;
        if (c == '.' && (tls || bucket[i + 1] == '.'))
            return false;
    }
    return true;
}

bool s3_host_is_bare(const char *endpoint)
{
    char host[256];
    unsigned char addr[16];
    const char *h = strstr(endpoint, "://");
    h = h ? h + 3 : endpoint;
    if (h[0] == '[')
        return true;
    size_t n = strcspn(h, ":/");
    if (n >= sizeof(host))
        return true;
    memcpy(host, h, n);
    host[n] = '\0';
    return !strchr(host, '.') || inet_pton(AF_INET, host, addr) == 1;
}
