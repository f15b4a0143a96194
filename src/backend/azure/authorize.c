/* SPDX-License-Identifier: Apache-2.0 */
/* The selection of Azure credentials, and the authorization of a request with them. */
#include "backend/azure/internal.h"

#include "base/date.h"

#include <ctype.h>
#include <openssl/hmac.h>
#include <stdio.h>

#define SOURCE_SAS_S 3600
#define SOURCE_URL_MAX 2048

int64_t azure_sas_expiry_ns(const char *sas)
{
    char text[64], full[] = "0000-00-00T00:00:00Z";
    int64_t ns = 0;
    const char *found = strncmp(sas, "se=", 3) == 0 ? sas : strstr(sas, "&se=");
    if (!found)
        return 0;
    found = strchr(found, '=') + 1;
    snprintf(text, sizeof(text), "%.*s", (int)strcspn(found, "&"), found);
    text[zc_percent_decode(text, strlen(text))] = '\0';
    size_t n = strspn(text, "0123456789-T:"); /* the time of day and its seconds are optional */
    if (n >= strlen(full) || (text[n] && text[n] != 'Z'))
        return 0;
    memcpy(full, text, n);
    zc_date_parse(full, strlen(full), &ns);
    return ns;
}

int azure_login(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    azure_autosettings struct azure_settings s = {0};
    const char *account = azure_of(l->store)->account;
    char origin[340];
    int r = azure_settings_load(l->file, account, &s, why);
    if (r < 0)
        return r;
    if (s.client)
        return azure_entra_principal(l, &s, out, why);
    if (!s.key && !s.sas) /* never with a file, which would be invalid */
        return azure_entra_search(l, out, why);
    if (s.key && !account[0])
        return zc_error_set(why, -EINVAL, "an account key needs --azure-account NAME");
    snprintf(origin, sizeof(origin), "the %s in %.300s", s.key ? "account key" : "SAS token",
             l->file ? l->file : "the environment");
    int64_t expiry_ns = s.key ? 0 : azure_sas_expiry_ns(s.sas);
    if (expiry_ns && expiry_ns <= zc_wall_ns())
        return zc_error_set(why, -EACCES, "%s has expired: replace it", origin);
    *out = s.key ? s3_keys_new(AZURE_SHARED_KEY, s.key, NULL, 0, origin)
                 : s3_keys_new(AZURE_SAS, s.sas, NULL, expiry_ns, origin);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

/* Appends the canonicalized resource: the encoded path, then a line for each decoded parameter. */
static void sign_add_resource(struct zc_buf *text, const char *account, const char *target)
{
    size_t n = strcspn(target, "?");
    zc_buf_addf(text, "/%s%.*s", account, (int)n, target);
    for (const char *s = target + n; *s++; s += n) {
        size_t name = strcspn(s, "=&"), value = name + (s[name] == '=');
        n = strcspn(s, "&");
        zc_buf_addf(text, "\n%.*s:", (int)name, s);
        size_t start = text->len;
        if (zc_buf_add(text, s + value, n - value) == 0)
            text->len = start + zc_percent_decode(text->p + start, n - value);
    }
}

/* The service sorts header names as .NET does: it skips hyphens, and puts '_' before the digits. */
static int sign_rank(const char **at)
{
    *at += strspn(*at, "-");
    if (**at == ':')
        return 0;
    int c = tolower((unsigned char)*(*at)++);
    return c == '_' ? 1 : c;
}

static int sign_compare_headers(const void *a, const void *b)
{
    const char *x = *(const char *const *)a, *y = *(const char *const *)b;
    int rank, difference;
    do {
        rank = sign_rank(&x);
        difference = rank - sign_rank(&y);
    } while (difference == 0 && rank != 0);
    return difference;
}

/* Appends the canonicalized headers: a line for each that starts with "x-ms-". */
static void sign_add_headers(struct zc_buf *text, const struct zc_buf *headers)
{
    zc_autofree const char **lines = NULL;
    size_t n = 0, capacity = 0;
    for (size_t at = 0; at < headers->len; at += strlen(headers->p + at) + 1) {
        if (strncmp(headers->p + at, "x-ms-", strlen("x-ms-")) != 0)
            continue;
        if (zc_grow(lines, capacity, n + 1))
            lines[n++] = headers->p + at;
        else
            text->failed = true;
    }
    if (n)
        qsort(lines, n, sizeof(*lines), sign_compare_headers);
    for (size_t i = 0; i < n; i++) {
        const char *c = lines[i];
        while (*c != ':')
            zc_buf_addc(text, (char)tolower((unsigned char)*c++));
        zc_buf_addf(text, ":%s\n", c + strlen(": "));
    }
}

/* Appends the signature of a text with the account key, in base64. */
static int sign_text(const struct http_call *c, const struct zc_buf *text, struct zc_buf *out)
{
    uint8_t key[AZURE_KEY_MAX], mac[S3_SHA256_BYTES];
    size_t key_len = azure_key_decode(c->keys->secret, key);
    if (!text->failed &&
        HMAC(EVP_sha256(), key, (int)key_len, (uint8_t *)text->p, text->len, mac, NULL))
        zc_base64_add(out, mac, sizeof(mac), false);
    explicit_bzero(key, sizeof(key));
    return out->len ? 0 : -ENOMEM;
}

/* The empty lines of the signed text stand for standard headers that no request has. */
static int sign_shared_key(struct http_call *c)
{
    const char *account = azure_of(c->op->store)->account;
    zc_autosecret struct zc_buf text = {0}, signature = {0};
    struct zc_url url;
    if (zc_url_parse(c->target.p, &url) < 0)
        return -EINVAL;
    zc_buf_addf(&text, "%s\n\n\n", c->http.method);
    if (c->http.body_len)
        zc_buf_addf(&text, "%zu", c->http.body_len);
    zc_buf_addf(&text, "\n\n%s\n\n\n%s\n%s\n\n%s\n", http_request_header(c, "Content-Type"),
                http_request_header(c, "If-Match"), http_request_header(c, "If-None-Match"),
                http_request_header(c, "Range"));
    sign_add_headers(&text, &c->headers);
    sign_add_resource(&text, account, url.rest);
    int r = sign_text(c, &text, &signature);
    if (r == 0)
        http_call_header(c, "Authorization: SharedKey %s:%s", account, signature.p);
    return r;
}

/* Appends the query of a service SAS that allows reading one blob. */
static int sign_source_sas(const struct http_call *c, const char *key, int64_t now_ns,
                           struct zc_buf *url)
{
    zc_autosecret struct zc_buf text = {0}, signature = {0};
    time_t end = now_ns / ZC_NS_PER_S + SOURCE_SAS_S;
    char expiry[32];
    struct tm tm;
    strftime(expiry, sizeof(expiry), "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&end, &tm));
    zc_buf_addf(&text, "r\n\n%s\n/blob/%s/%s/%s\n\n\n\n" AZURE_API_VERSION "\nb\n\n\n\n\n\n\n",
                expiry, azure_of(c->op->store)->account, cloud_bucket_of(c->op)->name, key);
    int r = sign_text(c, &text, &signature);
    if (r < 0)
        return r;
    zc_query_add(url, "?sp=r&sr=b&sv=" AZURE_API_VERSION "&se=", expiry);
    zc_query_add(url, "&sig=", signature.p);
    return 0;
}

static bool authorize_uses(const struct http_call *c, const char *type)
{
    return c->keys && strcmp(c->keys->id, type) == 0;
}

/* The service reads the source of a copy with a request of its own, which needs credentials too. */
static int authorize_source(struct http_call *c, const char *key, int64_t now_ns)
{
    const struct cloud_bucket *b = cloud_bucket_of(c->op);
    zc_autosecret struct zc_buf url = {0};
    int r = 0;
    zc_buf_addf(&url, "%s/%s/", b->store.endpoint, b->name);
    zc_buf_add_urlenc(&url, key, strlen(key), true);
    if (authorize_uses(c, AZURE_SAS))
        zc_buf_addf(&url, "?%s", c->keys->secret);
    else if (authorize_uses(c, AZURE_SHARED_KEY))
        r = sign_source_sas(c, key, now_ns, &url);
    else if (c->keys)
        http_call_header(c, "x-ms-copy-source-authorization: Bearer %s", c->keys->secret);
    if (r < 0 || url.failed)
        return -ENOMEM;
    if (url.len > SOURCE_URL_MAX)
        return -ENOTSUP;
    http_call_header(c, "x-ms-copy-source: %s", url.p);
    return 0;
}

int azure_authorize(struct http_call *c)
{
    int64_t now_ns = zc_wall_ns() + atomic_load(&azure_of(c->op->store)->skew_ns);
    const char *source = c->kind == HTTP_CALL_PUT ? cloud_write_of(c)->source : NULL;
    char date[30];
    int r = source ? authorize_source(c, source, now_ns) : 0;
    if (r < 0 || !c->keys)
        return r;
    if (authorize_uses(c, AZURE_SAS))
        return zc_buf_addf(&c->target, "%c%s", strchr(c->target.p, '?') ? '&' : '?',
                           c->keys->secret);
    zc_date_format_http(now_ns / ZC_NS_PER_S, date);
    http_call_header(c, "x-ms-date: %s", date);
    if (authorize_uses(c, AZURE_SHARED_KEY))
        return sign_shared_key(c);
    http_call_header(c, "Authorization: Bearer %s", c->keys->secret);
    return 0;
}
