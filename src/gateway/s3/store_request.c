/* SPDX-License-Identifier: Apache-2.0 */
/* Blocking requests from the S3 gateway to the store, with their permission checks, preconditions
 * and object headers. */
#include "gateway/internal.h"

#include "backend/aws/text.h"
#include "base/log.h"
#include "base/timestamp.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define SEND_META_MAX 64 /* Maximum number of headers that are stored with an object. */
#define SEND_TRIES 10
#define SEND_MTIME "x-amz-meta-mtime: "

/* ---- sending ---- */

struct sending {
    struct gateway_call call;
    struct gateway_store_result *out;
};

/* Callback of struct zc_about: saves the object's metadata in the result. */
static void send_save_metadata(struct zc_about *told, const char *lines)
{
    struct gateway_store_result *out = zc_container_of(told, struct gateway_store_result, receiver);
    out->has_metadata = strlen(lines) < sizeof(out->metadata);
    if (out->has_metadata)
        strcpy(out->metadata, lines);
}

static void send_done(void *user, int err, const struct zc_result *result,
                      const struct zc_error *why)
{
    struct sending *s = user;
    if (err == 0) {
        const struct zc_attr *a = &result->attr;
        s->out->of.size = a->size;
        s->out->of.mtime_ns = a->mtime_ns;
        snprintf(s->out->of.version, sizeof(s->out->of.version), "%s",
                 a->version ? a->version : "");
        snprintf(s->out->text, sizeof(s->out->text), "%s", result->text ? result->text : "");
        s->out->same = result->same;
        if (result->about)
            send_save_metadata(&s->out->receiver, result->about);
    } else if (why && why->text[0] && err != -ENOTSUP && err != -EEXIST)
        zc_info("a request of the S3 gateway failed: %s", why->text);
    gateway_call_end(&s->call, err);
}

/* Sends one request and waits for its result. `root` is the inode of the source's root
 * directory. */
static int send_once(struct gateway_req *r, uint64_t root, const struct zc_req *req,
                     struct gateway_store_result *out)
{
    struct sending s = {GATEWAY_CALL, out};
    zc_vfs_send(r->g->cfg.vfs, root, req, send_done, &s);
    return gateway_call_wait(&s.call);
}

/* Creates the missing parent directories of a path, in a store with real directories. */
static int send_create_parents(struct gateway_req *r, const char *path)
{
    zc_autofree char *copy = strdup(path);
    struct gateway_store_result none;
    struct zc_node node;
    int e = copy ? 0 : -ENOMEM;
    for (char *slash = copy; e == 0 && (slash = strchr(slash, '/')); *slash++ = '/') {
        *slash = '\0';
        const struct zc_req req = {
            .op = ZC_OP_MKDIR, .path = copy, .set = {.mode_set = true, .mode = 0755}};
        e = gateway_resolve_fresh(r, r->bucket, copy, &node);
        if (e != -ENOENT)
            continue;
        e = send_once(r, r->node, &req, &none);
        /* Clear any stale marker: an application may have removed a marked directory with this
         * path. */
        if (e == 0)
            gateway_marker_set(r, copy, false);
    }
    return e;
}

int gateway_store_request(struct gateway_req *r, const struct zc_req *req,
                          struct gateway_store_result *out)
{
    memset(out, 0, sizeof(*out));
    out->receiver.fn = send_save_metadata;
    int e = send_once(r, r->node, req, out);
    /* Retry, because another client may remove a parent directory right after it is created. */
    bool makes = (req->op == ZC_OP_PUT || req->op == ZC_OP_MKDIR) && strchr(req->path, '/');
    for (int i = 0; i < SEND_TRIES && e == -ENOENT && makes; i++) {
        e = send_create_parents(r, req->path);
        if (e == 0)
            e = send_once(r, r->node, req, out);
    }
    if (e == 0 && r->g->cfg.flush_invalidations)
        r->g->cfg.flush_invalidations(r->g->cfg.user);
    return e;
}

int gateway_store_stat(struct gateway_req *r, const struct gateway_object *of,
                       struct gateway_store_result *out)
{
    struct zc_node root;
    const struct zc_req req = {.op = ZC_OP_LOOK, .path = of->key, .version = of->stored->version};
    memset(out, 0, sizeof(*out));
    int e = gateway_resolve(r, of->bucket, "", &root);
    if (e == 0)
        e = send_once(r, root.id, &req, out);
    return e == 0 && !out->same ? -ESTALE : e;
}

/* ---- permissions ---- */

/* Checks that the user may write to the key's directory or, if that does not exist, to its nearest
 * existing ancestor. Removing a directory needs write permission on its parent. Creating a
 * directory that already exists changes nothing. */
static int send_check_permission(struct gateway_req *r, const char *key, bool removes)
{
    struct zc_node node;
    size_t n = strlen(key);
    zc_autofree char *path = strndup(key, n - (removes && gateway_is_directory_key(key)));
    int e = path ? -ENOENT : -ENOMEM;
    while (e == -ENOENT && *path) {
        char *slash = strrchr(path, '/');
        *(slash ? slash : path) = '\0';
        e = gateway_resolve(r, r->bucket, path, &node);
    }
    if (e < 0)
        return e;
    const char *rest = key + strlen(path) + (*path != '\0');
    zc_autofree char *name = strndup(rest, strcspn(rest, "/"));
    return name ? gateway_may_change(r, &node, name) : -ENOMEM;
}

/* Is the key a valid path in the mount? This also keeps keys that would escape the source, such as
 * "..", away from the store. */
static bool send_is_path(const char *key)
{
    while (*key) {
        size_t n = strcspn(key, "/");
        if (!s3_text_name_ok(key, n))
            return false;
        key += n + (key[n] == '/'); /* A directory's key ends with '/'. */
    }
    return true;
}

enum gateway_error gateway_authorize_bucket_write(struct gateway_req *r)
{
    struct zc_node root;
    if (!r->user->writes)
        return GATEWAY_ACCESS_DENIED;
    int e = r->node ? 0 : gateway_resolve(r, r->bucket, "", &root);
    if (e == 0 && !r->node)
        r->node = root.id;
    return gateway_error_of(e);
}

enum gateway_error gateway_authorize_write(struct gateway_req *r, const char *key, bool removes)
{
    if (!*key || strlen(key) > GATEWAY_KEY_MAX || !send_is_path(key))
        return *key && strlen(key) <= GATEWAY_KEY_MAX ? GATEWAY_KEY_INVALID : GATEWAY_KEY_LONG;
    enum gateway_error e = gateway_authorize_bucket_write(r);
    return e != GATEWAY_OK || r->user->uid == 0
               ? e
               : gateway_error_of(send_check_permission(r, key, removes));
}

/* ---- preconditions ---- */

/* Fetches the object's current version into *now, and checks its ETag against the If-Match list. */
static enum gateway_error send_match(struct gateway_req *r, const char *match,
                                     struct zc_stored *now)
{
    char etag[GATEWAY_ETAG_BYTES];
    struct zc_node node;
    int e = gateway_resolve_fresh(r, r->bucket, r->key, &node);
    if (e == 0)
        e = zc_vfs_stored(r->g->cfg.vfs, node.id, now);
    if (e < 0)
        return gateway_error_of(e);
    gateway_etag(now->version, etag);
    return gateway_etag_matches(match, etag) ? GATEWAY_OK : GATEWAY_PRECONDITION;
}

enum gateway_error gateway_write_precondition(struct gateway_req *r, struct zc_stored *now,
                                              const char **version)
{
    const char *match = zc_server_request_header(r->q, "If-Match"),
               *none = zc_server_request_header(r->q, "If-None-Match");
    *version = NULL;
    if ((none && strcmp(none, "*") != 0) || (none && match) ||
        gateway_header_or_param(r, "x-amz-if-match-last-modified-time") ||
        gateway_header_or_param(r, "x-amz-if-match-size"))
        return GATEWAY_NOT_IMPLEMENTED;
    if (none)
        *version = "";
    if (!match)
        return GATEWAY_OK;
    *version = now->version;
    return send_match(r, match, now);
}

/* ---- object headers ---- */

struct send_meta {
    struct zc_buf *out;
    unsigned n;
    enum gateway_error error;
};

static bool send_is(const char *name, size_t n, const char *const *list)
{
    for (; *list; list++)
        if (strncasecmp(name, *list, strlen(*list)) == 0 &&
            (strlen(*list) == n || (*list)[strlen(*list) - 1] == '-'))
            return true;
    return false;
}

static void send_encoding(struct zc_buf *out, const char *value, size_t n)
{
    zc_autobuf struct zc_buf encoding = {0};
    gateway_encoding(value, n, &encoding);
    if (encoding.len)
        zc_buf_addf(out, "content-encoding: %s\n", encoding.p);
}

static bool send_header(void *arg, const char *name, size_t n, const char *value, size_t len)
{
    /* These headers request protection that the gateway cannot provide. Ignoring them would mislead
     * the client. */
    static const char *const refused[] = {"x-amz-server-side-encryption",
                                          "x-amz-server-side-encryption-",
                                          "x-amz-copy-source-server-side-encryption-",
                                          "x-amz-object-lock-",
                                          "x-amz-grant-",
                                          "x-amz-write-offset-bytes",
                                          NULL};
    static const char *const kept[] = {"content-type",
                                       "content-disposition",
                                       "content-language",
                                       "cache-control",
                                       "expires",
                                       "x-amz-meta-",
                                       "x-amz-tagging",
                                       "x-amz-website-redirect-location",
                                       NULL};
    static const char *const own[] = {"x-amz-meta-zcache-id", NULL};
    struct send_meta *m = arg;
    while (len && value[len - 1] == ' ')
        len--;
    bool empty = !len && (n < 11 || strncasecmp(name, "x-amz-meta-", 11) != 0);
    if (send_is(name, n, refused)) {
        m->error = GATEWAY_NOT_IMPLEMENTED;
    } else if (n == 16 && strncasecmp(name, "content-encoding", n) == 0) {
        send_encoding(m->out, value, len);
    } else if (!empty && send_is(name, n, kept) && !send_is(name, n, own)) {
        for (size_t i = 0; i < n; i++)
            zc_buf_addc(m->out,
                        (char)(name[i] >= 'A' && name[i] <= 'Z' ? name[i] | 0x20 : name[i]));
        zc_buf_addf(m->out, ": %.*s\n", (int)len, value);
        m->error = ++m->n > SEND_META_MAX ? GATEWAY_TOO_LARGE : GATEWAY_OK;
    }
    return m->error == GATEWAY_OK;
}

void gateway_set_time(const char *headers, struct zc_set *set)
{
    const char *at = headers ? strstr(headers, "\n" SEND_MTIME) : NULL;
    at = at ? at + 1 : headers;
    if (!at || strncmp(at, SEND_MTIME, strlen(SEND_MTIME)) != 0)
        return;
    char *end;
    at += strlen(SEND_MTIME);
    long long s = strtoll(at, &end, 10);
    int64_t ns = 0, unit = ZC_NS_PER_S;
    set->mtime_set = end > at && s >= 0 && s < ZC_TIMESTAMP_MAX_S && strchr("\n.", *end);
    for (end += *end == '.'; *end >= '0' && *end <= '9' && unit > 1; end++)
        ns += (*end - '0') * (unit /= 10);
    set->mtime_ns = set->mtime_set ? s * ZC_NS_PER_S + ns : 0;
}

enum gateway_error gateway_object_headers(struct gateway_req *r, struct zc_buf *out)
{
    struct send_meta m = {.out = out};
    zc_server_headers(r->q, send_header, &m);
    for (unsigned i = 0; i < r->target.n && m.error == GATEWAY_OK; i++) {
        const struct gateway_param *p = &r->target.params[i];
        if (strncasecmp(p->name, "x-amz-", 6) == 0 && !zc_server_request_header(r->q, p->name) &&
            !strpbrk(p->value, "\r\n"))
            send_header(&m, p->name, strlen(p->name), p->value, strlen(p->value));
    }
    return m.error == GATEWAY_OK && out->failed ? GATEWAY_INTERNAL : m.error;
}
