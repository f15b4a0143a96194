/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One question over HTTP, asked on the loops of the net room and waited for here, so that it can be
 * ended early: an unmount does not wait for a service that does not answer.
 */
#include "backend/aws/error.h"
#include "backend/aws/provider.h"

#include "base/backoff.h"
#include "base/date.h"
#include "base/release.h"
#include "base/text.h"
#include "base/text_file.h"
#include "net/client/foreign.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define ASK_PAUSE_NS (100 * ZC_NS_PER_MS) /* before the second attempt; doubles */
#define ASK_PAUSE_MAX_NS (2 * ZC_NS_PER_S)
#define ASK_SKEW_NS (60 * ZC_NS_PER_S) /* less is the answer's way and a clock's whole seconds */
#define TOKEN_FILE_MAX ((size_t)64 << 10)

/* ---- one attempt ---- */

/* Writes the header lines of a signed request, each with a NUL. One with a body is a form. */
static int ask_sign(const struct s3_cred_request *a, int64_t skew_ns, struct zc_buf *out)
{
    char date[17], hash[S3_SHA256_HEX + 1];
    uint8_t key[S3_SHA256_BYTES];
    struct zc_url u;
    if (zc_url_parse(a->url, &u) < 0)
        return -EINVAL;
    size_t n = strcspn(u.rest, "?");
    zc_autofree char *path = strndup(u.rest, n);
    s3_sign_date((zc_wall_ns() + skew_ns) / ZC_NS_PER_S, date);
    s3_sign_hash(a->body, a->body ? strlen(a->body) : 0, hash);
    const struct s3_sign_header form = {"content-type", S3_FORM_CONTENT_TYPE},
                                sum = {"x-amz-content-sha256", hash};
    const struct s3_sign_header host = {"host", u.authority}; /* see call_build.c */
    const struct s3_sign_header h[] = {a->body ? form : host,
                                       a->body ? host : sum,
                                       {"x-amz-date", date},
                                       {"x-amz-security-token", a->keys->token}};
    const struct s3_sign_request req = {.method = a->method,
                                        .path = path,
                                        .query = u.rest[n] ? u.rest + n + 1 : "",
                                        .headers = h,
                                        .n_headers = a->keys->token ? 4 : 3,
                                        .payload = hash};
    for (size_t i = 0; i < req.n_headers; i++)
        zc_buf_addf(out, "%s: %s%c", h[i].name, h[i].value, 0);
    zc_buf_adds(out, "Authorization: ");
    int r = path ? s3_keys_signing(a->keys, date, a->region, a->service, key) : -ENOMEM;
    return r < 0 ? r
                 : s3_sign_authorization(&req, date, a->region, a->service, a->keys->id, key, out);
}

static int ask_once(struct s3_ctx *x, struct s3_cred_request *a, int64_t timeout_ns)
{
    const char *headers[ZC_ARRAY_SIZE(a->headers) + 7] = {zc_agent_header()};
    zc_autosecret struct zc_buf lines = {0};
    size_t n = 1;
    int r = a->keys ? ask_sign(a, x->skew_ns, &lines) : 0;
    if (r < 0)
        return r;
    for (size_t at = 0; at < lines.len; at += strlen(lines.p + at) + 1)
        headers[n++] = lines.p + at;
    memcpy(headers + n, a->headers, sizeof(a->headers));
    struct zc_http http = {.method = a->method,
                           .url = a->url,
                           .headers = headers,
                           .tls = &x->tls,
                           .body = a->body,
                           .body_len = a->body ? strlen(a->body) : 0,
                           .connect_timeout_ns = a->timeout_ns,
                           .stall_ns = timeout_ns,
                           .deadline_ns = zc_now_ns() + timeout_ns,
                           .direct = a->direct};
    zc_autosecret struct zc_buf body = {.max = S3_CRED_RESPONSE_MAX};
    r = zc_caller_run(&x->caller, &http, &body);
    memcpy(a->why, http.why, sizeof(a->why));
    if (r < 0)
        return r == -EMSGSIZE ? -EBADMSG : r;
    int64_t now = zc_wall_ns(), date = now;
    zc_date_parse(http.date, strlen(http.date), &date);
    s3_cred_request_free(a);
    a->status = http.status;
    a->skew_ns = llabs(date - now) > ASK_SKEW_NS ? date - now : 0;
    a->len = body.len;
    a->text = zc_buf_steal(&body);
    return a->text ? 0 : -ENOMEM;
}

/* Does the response lack the service's format, so that it proves nothing about the credentials? */
static bool ask_is_foreign(const struct s3_cred_request *a)
{
    struct s3_xml_error error;
    const char *body = a->text;
    while (*body && !isgraph((unsigned char)*body)) /* whitespace, or a byte order mark */
        body++;
    if (a->format == S3_CRED_ANY)
        return false;
    if (a->status != 200 && a->status < 400)
        return true;
    if (a->format == S3_CRED_XML && a->status == 200)
        return *body != '<' || strcasestr(body, "<html");
    if (a->format == S3_CRED_XML)
        return s3_xml_error_parse(a->text, a->len, &error) < 0;
    if (a->format == S3_CRED_JSON_TEXT_ERRORS && a->status != 200)
        return !*body || *body == '<';
    return *body != '{';
}

int s3_cred_request_errno(const struct s3_cred_request *a)
{
    struct s3_xml_error xml;
    char said[300];
    if (a->status == 408 || a->status == 429 || a->status >= 500)
        return -EAGAIN;
    if (a->status < 400)
        return -EACCES;
    if (s3_xml_error_parse(a->text, a->len, &xml) == 0)
        return s3_error_is_transient(xml.code) ? -EAGAIN : -EACCES;
    /* JSON yields "code: message", where the code may start with a namespace and '#'. */
    s3_decode_error(a->text, a->len, said, sizeof(said));
    said[strcspn(said, ":")] = '\0';
    const char *hash = strchr(said, '#');
    return s3_error_is_transient(hash ? hash + 1 : said) ? -EAGAIN : -EACCES;
}

int s3_cred_request(struct s3_ctx *x, struct s3_cred_request *a)
{
    unsigned unanswered = 0;
    int64_t timeout_ns = a->timeout_ns;
    for (unsigned i = 1;; i++) {
        int r = ask_once(x, a, timeout_ns);
        a->error = r;
        if (r == -ETIMEDOUT && a->timeout_max_ns)
            timeout_ns = ZC_MIN(3 * timeout_ns, a->timeout_max_ns);
        bool again = r < 0 ? r != -ECANCELED && r != -ESHUTDOWN && r != -EPROTO && r != -EBADMSG
                           : s3_cred_request_errno(a) == -EAGAIN;
        /* A service that throttles is worth waiting for. One that never answers may not exist. */
        bool foreign = r == 0 && !again && ask_is_foreign(a);
        unanswered += r < 0 || foreign;
        bool in_time = zc_now_ns() < x->retry_until_ns && unanswered < a->attempts;
        if (!(again || foreign) || (i >= a->attempts && !in_time))
            return r;
        int64_t pause = zc_backoff_ns(ASK_PAUSE_NS, ASK_PAUSE_MAX_NS, i - 1);
        if (!zc_caller_pause(&x->caller, pause / 2 + zc_jitter(pause)))
            return -ECANCELED;
    }
}

void s3_cred_request_free(struct s3_cred_request *a)
{
    if (a->text)
        OPENSSL_cleanse(a->text, a->len);
    free(zc_steal_ptr(&a->text));
}

int s3_cred_request_any(struct s3_ctx *x, struct s3_cred_request *a, struct zc_error *why)
{
    int r = s3_cred_request(x, a);
    if (r == -ECANCELED || r == -ESHUTDOWN)
        return zc_error_set(why, -ECANCELED, "cancelled");
    if (r == 0 && ask_is_foreign(a)) {
        struct zc_error cause;
        zc_foreign_error(a->url, a->status,
                         a->format == S3_CRED_XML ? "STS's XML" : "the service's JSON", &cause);
        return zc_error_set(why, -EAGAIN, "%s at %s", a->name, cause.text);
    }
    return r < 0 ? zc_error_set(why, -EAGAIN, "%s at %.200s does not answer (%s)", a->name, a->url,
                                a->why)
                 : 0;
}

int s3_cred_request_ok(struct s3_ctx *x, struct s3_cred_request *a, struct zc_error *why)
{
    char said[300];
    int r = s3_cred_request_any(x, a, why);
    if (r < 0 || a->status == 200)
        return r;
    s3_decode_error(a->text, a->len, said, sizeof(said));
    return zc_error_set(why, s3_cred_request_errno(a), "%s at %.200s answers HTTP %d%s%s", a->name,
                        a->url, a->status, said[0] ? ", " : "", said);
}

/* ---- addresses ---- */

const char *s3_cred_lookup_region(const struct s3_cred_lookup *s)
{
    const char *region = s->x->region ? s->x->region : s->p->v[S3_SET_REGION];
    return region ? region : s->x->here ? s->x->here : "us-east-1";
}

char *s3_url_join(const char *base, const char *path)
{
    if (!base || !path)
        return NULL;
    size_t n = strlen(base);
    while (n && base[n - 1] == '/')
        n--;
    return zc_text_format("%.*s%s%s", (int)n, base, path[0] == '/' ? "" : "/", path);
}

bool s3_container_url_ok(const char *url)
{
    static const char *const known[] = {"169.254.170.2", "169.254.170.23", "fd00:ec2::23", "::1"};
    struct zc_url u;
    struct in_addr v4;
    struct in6_addr v6, k6;
    if (zc_url_parse(url, &u) < 0)
        return false;
    const char *host = u.host;
    if (u.tls || strcasecmp(host, "localhost") == 0)
        return true;
    if (inet_pton(AF_INET, host, &v4) == 1 && ntohl(v4.s_addr) >> 24 == 127)
        return true;
    bool is6 = inet_pton(AF_INET6, host, &v6) == 1;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(known); i++)
        if (strcmp(host, known[i]) == 0 ||
            (is6 && inet_pton(AF_INET6, known[i], &k6) == 1 && memcmp(&v6, &k6, sizeof(v6)) == 0))
            return true;
    return false;
}

char *s3_service_url(const struct s3_profile *p, const char *env, enum s3_setting setting,
                     const char *fallback)
{
    bool ignore =
        s3_profile_flag(p, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", S3_SET_IGNORE_ENDPOINTS);
    const char *places[] = {getenv(env), getenv("AWS_ENDPOINT_URL"), p ? p->v[setting] : NULL,
                            p ? p->v[S3_SET_ENDPOINT] : NULL};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(places) && !ignore; i++)
        if (places[i] && places[i][0])
            return strdup(places[i]);
    return fallback ? strdup(fallback) : NULL;
}

/* ---- tokens ---- */

int s3_token_file(const char *path, const char *what, char **out, struct zc_error *why)
{
    zc_autosecret struct zc_buf text = {0};
    struct zc_error e;
    if (zc_text_read(path, TOKEN_FILE_MAX, &text, &e) < 0)
        return zc_error_set(why, -EACCES, "%s %.300s cannot be read: %s", what, path,
                            zc_error_reason(&e));
    while (text.len && strchr("\r\n ", text.p[text.len - 1]))
        text.p[--text.len] = '\0';
    if (!s3_token_ok(text.p, TOKEN_FILE_MAX))
        return zc_error_set(why, -EACCES, "%s %.300s %s", what, path,
                            text.len ? "does not hold one line of text" : "is empty");
    *out = strdup(text.p);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}
