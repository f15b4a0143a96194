/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a failure means: an errno for the program, and for the person a sentence that says what to
 * do. The error codes are S3's (API reference, "Error responses"), with those that other stores
 * add.
 */
#include "backend/s3/internal.h"

#include "net/client/foreign.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum words_kind {
    W_PLAIN,     /* the store's own words are enough */
    W_BUCKET,    /* no such bucket */
    W_DENIED,    /* not allowed */
    W_KEY_ID,    /* unknown access key */
    W_SECRET,    /* wrong secret */
    W_EXPIRED,   /* session over */
    W_CLOCK,     /* clocks differ */
    W_REGION,    /* wrong region or endpoint */
    W_ARCHIVED,  /* must be restored first */
    W_ENCRYPTED, /* with a key that we do not have */
};

static const struct words_code {
    const char *code;
    int err;
    enum words_kind kind;
} words_codes[] = {
    {"NoSuchKey", -ENOENT, W_PLAIN},
    {"NotFound", -ENOENT, W_PLAIN},
    {"NoSuchVersion", -ENOENT, W_PLAIN},
    {"NoSuchBucket", -ENOENT, W_BUCKET},
    {"AccessDenied", -EACCES, W_DENIED},
    {"AllAccessDisabled", -EACCES, W_DENIED},
    {"AccountProblem", -EACCES, W_PLAIN},
    {"NotSignedUp", -EACCES, W_PLAIN},
    {"InvalidAccessKeyId", -EACCES, W_KEY_ID},
    {"SignatureDoesNotMatch", -EACCES, W_SECRET},
    {"ExpiredToken", -EACCES, W_EXPIRED},
    {"TokenRefreshRequired", -EACCES, W_EXPIRED},
    {"InvalidToken", -EACCES, W_EXPIRED},
    {"InvalidTokenId", -EACCES, W_EXPIRED},
    {"InvalidClientTokenId", -EACCES, W_KEY_ID},
    {"XAdminUserNotFound", -EACCES, W_KEY_ID},
    {"RequestTimeTooSkewed", -EACCES, W_CLOCK},
    {"RequestExpired", -EACCES, W_CLOCK},
    {"PermanentRedirect", -EIO, W_REGION},
    {"AuthorizationHeaderMalformed", -EIO, W_REGION},
    {"IllegalLocationConstraintException", -EIO, W_REGION},
    {"TemporaryRedirect", -EIO, W_REGION},
    {"InvalidObjectState", -EACCES, W_ARCHIVED},
    {"PreconditionFailed", -ESTALE, W_PLAIN},
    {"InvalidRange", -ESTALE, W_PLAIN},
    {"NoSuchUpload", -ENOENT, W_PLAIN},
    {"NotImplemented", -ENOTSUP, W_PLAIN},
    {"MethodNotAllowed", -ENOTSUP, W_PLAIN},
    {"EntityTooLarge", -EFBIG, W_PLAIN},
    {"QuotaExceeded", -EDQUOT, W_PLAIN},
    {"XMinioStorageFull", -ENOSPC, W_PLAIN},
    {"InsufficientStorage", -ENOSPC, W_PLAIN},
    {"ErrDirectoryNotEmpty", -EEXIST, W_PLAIN}, /* versitygw */
    {"ConditionalRequestConflict", -EAGAIN, W_PLAIN},
    {"OperationAborted", -EAGAIN, W_PLAIN},
    {"BadDigest", -EAGAIN, W_PLAIN}, /* the file has changed while it was sent */
    {"XAmzContentSHA256Mismatch", -EAGAIN, W_PLAIN},
    {"XAmzContentChecksumMismatch", -EAGAIN, W_PLAIN}, /* MinIO's BadDigest */
    {"InvalidDigest", -EAGAIN, W_PLAIN},               /* Garage's */
    {"IncompleteBody", -EAGAIN, W_PLAIN},
    {"SlowDown", -EAGAIN, W_PLAIN},
    {"SlowDownWrite", -EAGAIN, W_PLAIN},
    {"SlowDownRead", -EAGAIN, W_PLAIN},
    {"Busy", -EAGAIN, W_PLAIN},
    {"ServerBusy", -EAGAIN, W_PLAIN},
    {"TooManyRequests", -EAGAIN, W_PLAIN},
    {"Throttling", -EAGAIN, W_PLAIN},
    {"ThrottlingException", -EAGAIN, W_PLAIN},
    {"RequestLimitExceeded", -EAGAIN, W_PLAIN},
    {"BandwidthLimitExceeded", -EAGAIN, W_PLAIN},
    {"InternalError", -EAGAIN, W_PLAIN},
    {"ServiceUnavailable", -EAGAIN, W_PLAIN},
    {"RequestTimeout", -EAGAIN, W_PLAIN},
    {"XMinioServerNotInitialized", -EAGAIN, W_PLAIN},
};

/* What a status says when no body does. */
static const struct {
    int status;
    const char *code;
    int err;
} words_statuses[] = {
    {301, "301", -EIO},
    {302, "302", -EIO},
    {307, "307", -EIO},
    {308, "308", -EIO},
    {400, "400", -EIO},
    {401, "AccessDenied", -EACCES},
    {403, "AccessDenied", -EACCES},
    {404, "NoSuchKey", -ENOENT},
    {408, "RequestTimeout", -EAGAIN},
    {412, "PreconditionFailed", -ESTALE},
    {416, "InvalidRange", -ESTALE},
    {429, "TooManyRequests", -EAGAIN},
    {500, "InternalError", -EAGAIN},
    {502, "502", -EAGAIN},
    {503, "ServiceUnavailable", -EAGAIN},
    {504, "504", -EAGAIN},
};

const char *s3_call_error_code(const struct s3_call *c)
{
    if (c->xml.code[0])
        return c->xml.code;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(words_statuses); i++)
        if (words_statuses[i].status == c->http.status)
            return words_statuses[i].code;
    return "";
}

static const struct words_code *words_find(const char *code)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(words_codes); i++)
        if (strcmp(words_codes[i].code, code) == 0)
            return &words_codes[i];
    return NULL;
}

/* "s3://bucket/a/b" as far as it fits, and where that is. */
static void words_what(const struct s3_call *c, char *out, size_t n)
{
    if (c->key)
        snprintf(out, n, "s3://%s/%.300s", c->s3->bucket, c->key);
    else
        snprintf(out, n, "s3://%s", c->s3->bucket);
}

static int words_denied(struct s3_call *c, const char *what)
{
    const char *m = c->xml.message[0] ? c->xml.message : "access denied";
    if (c->s3->anonymous)
        return zc_error_set(&c->message, -EACCES,
                            "%s: the store refuses requests without credentials (%s). The bucket "
                            "is not public: leave "
                            "--no-sign-request out and give credentials",
                            what, m);
    return zc_error_set(
        &c->message, -EACCES,
        "%s: the store refuses access key %s, which came from %s (%s). It needs s3:ListBucket on "
        "the "
        "bucket and s3:GetObject%s on its objects; other keys: --profile NAME, or "
        "AWS_ACCESS_KEY_ID",
        what, c->keys ? c->keys->id : "(none)", c->keys ? c->keys->source : "nowhere", m,
        s3_call_writes(c) ? ", s3:PutObject, s3:DeleteObject and s3:AbortMultipartUpload" : "");
}

static int words_region(struct s3_call *c, const char *what)
{
    const char *region = c->xml.region[0] ? c->xml.region : c->response.region;
    if (region[0])
        return zc_error_set(&c->message, -EIO,
                            "%s: the bucket is in region %s, but was asked for at %s for region "
                            "%s: pass --region %s%s",
                            what, region, c->address->service, c->address->region, region,
                            c->s3->endpoint ? ", and check --endpoint-url" : "");
    if (c->xml.endpoint[0])
        return zc_error_set(
            &c->message, -EIO,
            "%s: the bucket must be asked for at %s: pass its --region, or that as --endpoint-url",
            what, c->xml.endpoint);
    return zc_error_set(&c->message, -EIO,
                        "%s: %s points elsewhere (HTTP %d %s): check --region and --endpoint-url",
                        what, c->address->service, c->http.status,
                        c->xml.message[0] ? c->xml.message : "redirect");
}

static int words_clock(struct s3_call *c, const char *what)
{
    double off = c->response.date_ns ? (double)(c->response.date_ns - zc_wall_ns()) / 1e9 : 0;
    return zc_error_set(&c->message, -EACCES,
                        "%s: this machine's clock is %.0f s %s the store's, which therefore "
                        "refuses its signatures: "
                        "set the clock (timedatectl set-ntp true)",
                        what, off < 0 ? -off : off, off > 0 ? "behind" : "ahead of");
}

static int words_keys(struct s3_call *c, const char *what, enum words_kind kind)
{
    const char *id = c->keys ? c->keys->id : "(none)",
               *from = c->keys ? c->keys->source : "nowhere";
    const char *text = c->xml.message[0] ? c->xml.message : s3_call_error_code(c);
    if (kind == W_KEY_ID)
        return zc_error_set(
            &c->message, -EACCES,
            "%s: the store at %s does not know access key %s, which came from %s: check "
            "AWS_ACCESS_KEY_ID, --profile and --endpoint-url",
            what, c->address->service, id, from);
    if (kind == W_SECRET)
        return zc_error_set(
            &c->message, -EACCES,
            "%s: the secret key that came with access key %s from %s is not the right one, or a "
            "proxy changes the host or path of requests: check AWS_SECRET_ACCESS_KEY or the "
            "credentials file, and what stands in front of the store (%s)",
            what, id, from, text);
    return zc_error_set(
        &c->message, -EACCES,
        "%s: the session of access key %s, from %s, has expired or is not valid (%s): get new "
        "credentials; those in files are read again by themselves, those in the environment need a "
        "new mount; zcache doctor shows each source of them",
        what, id, from, text);
}

/* The code says no more than that the request is invalid. */
static bool words_encrypted(const struct s3_call *c)
{
    return c->key && strcmp(c->xml.code, "InvalidRequest") == 0 &&
           strstr(c->xml.message, "Server Side Encryption");
}

/* People paste the address of the bucket as that of the service: the part of the endpoint that repeats the
   bucket's name, or NULL. */
static const char *words_repeated(const struct s3_call *c)
{
    const char *url = c->s3->endpoint, *bucket = c->s3->bucket,
               *host = url ? strstr(url, "://") : NULL;
    size_t n = strlen(bucket), len = url ? strlen(url) : 0;
    while (len && url[len - 1] == '/')
        len--;
    if (!host)
        return NULL;
    host += 3;
    if (strncasecmp(host, bucket, n) == 0 && host[n] == '.')
        return host;
    return len > n && host < url + len - n && url[len - n - 1] == '/' &&
                   memcmp(url + len - n, bucket, n) == 0
               ? url + len - n
               : NULL;
}

/* Only for a request about the bucket itself: a bucket may have the name of its server. */
static bool words_bucket_twice(struct s3_call *c, int err)
{
    const char *part = words_repeated(c), *url = c->s3->endpoint;
    size_t n = strlen(c->s3->bucket) + 1;
    if (!part || (c->key && *c->key))
        return false;
    zc_error_set(
        &c->message, err,
        "s3://%s: the endpoint %s names the bucket, too: leave it out, --endpoint-url %.*s%s",
        c->s3->bucket, url, (int)(part - url) - (part[n - 1] != '.'), url,
        part[n - 1] == '.' ? part + n : "");
    return true;
}

static int words_expired(struct s3_call *c)
{
    char what[400];
    const struct words_code *w = words_find(c->xml.code);
    words_what(c, what, sizeof(what));
    /* Credentials that the store does not know may also be those of another store. */
    words_keys(c, what,
               w && w->kind == W_KEY_ID && !s3_keys_expired(c->keys) ? W_KEY_ID : W_EXPIRED);
    return c->message.code = -EKEYEXPIRED;
}

static int words_foreign(struct s3_call *c)
{
    char what[400];
    struct zc_error why;
    int err = zc_foreign_error(c->http.url, c->http.status, "an S3 response", &why);
    if (c->http.status == 404 && words_bucket_twice(c, err))
        return err;
    words_what(c, what, sizeof(what));
    return zc_error_set(&c->message, err, "%s: %s; otherwise check --endpoint-url", what, why.text);
}

/* A bucket that disappears is an outage. -ENOENT would be cached as the absence of its files. */
static int words_bucket_lost(struct s3_call *c)
{
    return zc_error_set(&c->message, -EREMOTE,
                        "bucket %s no longer exists at %s: check whether it was deleted, or a "
                        "proxy routes requests to the wrong store",
                        c->s3->bucket, c->address->service);
}

/* S3 has no quotas, so each store reports them in its own way. */
static bool words_over_quota(const struct s3_call *c)
{
    static const char *const phrases[] = {
        "Bucket quota exceeded", /* RustFS, as InvalidRequest */
        "quota is reached",      /* Garage, as AccessDenied */
        "storage cap exceeded",  /* Backblaze B2, as AccessDenied */
    };
    /* A quota of requests per second comes with 429 or 503. */
    if (!s3_call_writes(c) || c->http.status == 429 || c->http.status == 503)
        return false;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(phrases); i++)
        if (strstr(c->xml.message, phrases[i]))
            return true;
    return strstr(c->xml.code, "QuotaExceeded") != NULL; /* MinIO and NooBaa add a prefix */
}

static int words_refusal(struct s3_call *c)
{
    char what[400];
    const char *code = s3_call_error_code(c);
    const struct words_code *w = words_find(code);
    if (w && w->kind == W_BUCKET && atomic_load(&c->s3->bucket_seen))
        return words_bucket_lost(c);
    int err = w ? w->err : -EIO;
    words_what(c, what, sizeof(what));
    if (words_over_quota(c))
        return zc_error_set(&c->message, -EDQUOT,
                            "%s: the store's quota is exceeded (%s%s%s): delete files, or raise "
                            "the quota",
                            what, code, c->xml.message[0] ? ": " : "", c->xml.message);
    if (!w) {
        /* Proxies have numbers of their own for a server that does not answer. A refusal with the
           status of a success is the store's own trouble. */
        if (c->error_in_body ||
            (c->http.status >= 500 && c->http.status != 501 && c->http.status != 505))
            err = -EAGAIN;
        /* A code that nobody knows, with a status of "try again". */
        for (size_t i = 0; i < ZC_ARRAY_SIZE(words_statuses); i++)
            if (words_statuses[i].status == c->http.status)
                err = words_statuses[i].err;
        if (s3_error_is_transient(code))
            err = -EAGAIN;
        if (c->http.status >= 300 && c->http.status < 400)
            return words_region(c, what);
    }
    if (c->http.status == 404 && words_bucket_twice(c, err))
        return err;
    switch (words_encrypted(c) ? W_ENCRYPTED : w ? w->kind : W_PLAIN) {
    case W_BUCKET:
        return zc_error_set(
            &c->message, err,
            "bucket %s does not exist at %s: check its name, --region and --endpoint-url",
            c->s3->bucket, c->address->service);
    case W_DENIED:
        return words_denied(c, what);
    case W_KEY_ID:
    case W_SECRET:
    case W_EXPIRED:
        return words_keys(c, what, w->kind);
    case W_CLOCK:
        return words_clock(c, what);
    case W_REGION:
        return words_region(c, what);
    case W_ARCHIVED:
        return zc_error_set(&c->message, err,
                            "%s is archived (Glacier or the like) and must be restored before it "
                            "can be read: aws s3api "
                            "restore-object",
                            what);
    case W_ENCRYPTED:
        return zc_error_set(&c->message, -EACCES,
                            "%s is encrypted with a key that the store does not keep (SSE-C): pass "
                            "%s --sse-c-key FILE",
                            what, c->s3->customer_key ? "the right" : "its");
    case W_PLAIN:
        break;
    }
    if (code[0] >= '0' && code[0] <= '9') /* the status once more */
        code = "";
    return zc_error_set(&c->message, err, "%s: %s answers HTTP %d%s%s%s%s", what,
                        c->address->service, c->http.status, code[0] ? " " : "", code,
                        c->xml.message[0] ? ": " : "", c->xml.message);
}

static const char *words_path_style(const struct s3_call *c)
{
    return c->address->path_style || c->s3->where.host_only ? "" : ", or pass --force-path-style";
}

static int words_network(struct s3_call *c, int err)
{
    char what[400];
    const char *why = c->http.why;
    const char *proxy =
        err == -ECONNREFUSED || err == -EHOSTUNREACH ? zc_url_proxy(c->http.url) : NULL;
    words_what(c, what, sizeof(what));
    if (proxy)
        return zc_error_set(
            &c->message, err,
            "%s: the proxy that %s names cannot be reached (%s): check its address, or add "
            "%s to no_proxy",
            what, proxy, why, c->address->host);
    switch (err) {
    case -ECONNREFUSED:
        return zc_error_set(&c->message, err,
                            "%s: nothing answers at %s (%s): check --endpoint-url", what,
                            c->address->service, why);
    case -EHOSTUNREACH:
        if (words_bucket_twice(c, err))
            return err;
        return zc_error_set(&c->message, err,
                            "%s: %s cannot be reached (%s): check --endpoint-url, --region and the "
                            "name server%s",
                            what, c->address->host, why, words_path_style(c));
    case -EPROTO:
        if (strstr(why, "subject name") && words_bucket_twice(c, err))
            return err;
        if (strstr(why, "subject name"))
            return zc_error_set(
                &c->message, err,
                "%s: the certificate of %s is for another name (%s): check --endpoint-url%s", what,
                c->address->host, why, words_path_style(c));
        if (strstr(why, "wrong version number"))
            return zc_error_set(&c->message, err,
                                "%s: %s does not speak TLS: write http:// in --endpoint-url", what,
                                c->address->host);
        if (c->s3->ca_bundle && strstr(why, "certificate"))
            return zc_error_set(&c->message, err,
                                "%s: no TLS connection with %s (%s): only the authorities in %s "
                                "are trusted (--ca-bundle, AWS_CA_BUNDLE)",
                                what, c->address->host, why, c->s3->ca_bundle);
        return zc_error_set(&c->message, err,
                            "%s: no TLS connection with %s (%s): if its certificate is signed by "
                            "an authority of your "
                            "own, pass --ca-bundle FILE or set AWS_CA_BUNDLE",
                            what, c->address->host, why);
    case -ETIMEDOUT:
        if (c->s3->endpoint)
            return zc_error_set(&c->message, err, "%s: no answer from %s (%s)", what,
                                c->address->host, why);
        return zc_error_set(&c->message, err,
                            "%s: no answer from %s (%s): if the bucket is not in %s, pass its "
                            "--region",
                            what, c->address->host, why, c->address->region);
    case -EBADMSG:
        return zc_error_set(&c->message, err,
                            "%s: %s does not answer in HTTP (%s): check --endpoint-url (http or "
                            "https?)",
                            what, c->address->host, why);
    default:
        return zc_error_set(&c->message, err, "%s: %s: %s", what, c->address->host,
                            why[0] ? why : strerror(-err));
    }
}

/* The message omits the target's path and query, which may be signed. */
static int words_redirected(struct s3_call *c, int net_err)
{
    char what[400], status[16];
    struct zc_url target = {0};
    words_what(c, what, sizeof(what));
    zc_url_parse(c->redirect.url, &target);
    snprintf(status, sizeof(status), "HTTP %d", c->http.status);
    return zc_error_set(&c->message, net_err < 0 ? net_err : -EREMOTE,
                        "%s: the store redirects to %s, which does not deliver the object (%s): "
                        "check this machine's access to that host",
                        what, target.authority, net_err < 0 ? c->http.why : status);
}

int s3_call_error(struct s3_call *c, int net_err)
{
    if (c->redirect.url && (net_err < 0 || (c->foreign && c->redirect.from_store)))
        return words_redirected(c, net_err);
    if (c->foreign)
        return words_foreign(c);
    if (net_err == 0 && s3_expiry_is_reported(c, s3_call_error_code(c)))
        return words_expired(c);
    return net_err < 0 ? words_network(c, net_err) : words_refusal(c);
}
