/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers of WebHDFS and HttpFS. Nearly every failure is status 403, whatever it is about, so that
 * the name of the exception decides.
 */
#include "backend/hdfs/json.h"

#include "backend/aws/text.h"
#include "base/buf.h"
#include "base/utf8.h"

#include <errno.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

#define JSON_FLAGS JSON_ALLOW_NUL

/* ---- failures ---- */

static const struct fault_row {
    const char *exception;
    int err;
    bool other_node, auth;
} fault_rows[] = {
    {"FileNotFoundException", -ENOENT},
    {"PathNotFoundException", -ENOENT},
    {"InvalidPathException", -ENOENT},
    {"UnresolvedPathException", -ENOENT},
    {"UnresolvedLinkException", -ENOENT},
    {"AccessControlException", -EACCES},
    {"AuthorizationException", -EACCES},
    {"FileAlreadyExistsException", -EEXIST},
    {"PathIsNotEmptyDirectoryException", -EEXIST},
    {"DSQuotaExceededException", -EDQUOT},
    {"NSQuotaExceededException", -EDQUOT},
    {"QuotaByStorageTypeExceededException", -EDQUOT},
    {"SnapshotAccessControlException", -EROFS},
    {"ParentNotDirectoryException", -ENOTDIR},
    {"PathIsNotDirectoryException", -ENOTDIR},
    {"StandbyException", -EAGAIN, .other_node = true},
    {"ObserverRetryOnActiveException", -EAGAIN, .other_node = true},
    {"RetriableException", -EAGAIN, .other_node = true},
    {"SafeModeException", -EAGAIN, .other_node = true},
    {"ServerTooBusyException", -EAGAIN},
    {"ConnectException", -EAGAIN, .other_node = true},
    {"ConnectTimeoutException", -EAGAIN, .other_node = true},
    {"SocketTimeoutException", -EAGAIN, .other_node = true},
    {"NoRouteToHostException", -EAGAIN, .other_node = true},
    {"EOFException", -EAGAIN, .other_node = true},
    {"BlockMissingException", -EAGAIN},
    {"CannotObtainBlockLengthException", -EAGAIN},
    {"ChecksumException", -EAGAIN},
    {"ReplicaNotFoundException", -EAGAIN},
    {"InvalidToken", -EACCES, .auth = true},
    {"InvalidEncryptionKeyException", -EAGAIN},
    /* A Router's: it has no location for a path, or cannot ask a NameNode now. */
    {"RouterResolveException", -ENOENT},
    {"RouterSafeModeException", -EAGAIN, .other_node = true},
    {"StateStoreUnavailableException", -EAGAIN, .other_node = true},
    {"NoNamenodesAvailableException", -EAGAIN, .other_node = true},
    {"SubClusterTimeoutException", -EAGAIN, .other_node = true},
    {"SecurityException", -EACCES, .auth = true},
    {"AuthenticationException", -EACCES, .auth = true},
    {"UnsupportedOperationException", -ENOTSUP},
};

/* The form of a name is checked before anything else. A number, which stands for a user without a
 * name on this machine, fails that check. */
static bool fault_of_user(const char *message)
{
    return strstr(message, "parameter \"user.name\"") || strstr(message, "Parameter [user.name]");
}

static void fault_by_message(int status, const char *message, struct hdfs_fault *out)
{
    if (strstr(message, "out of the range") || strstr(message, "out of range"))
        out->err = -ERANGE;
    else if (strstr(message, "parameter \"op\"") || strstr(message, "No enum constant"))
        out->err = -ENOTSUP;
    else if (strstr(message, "directory is not empty"))
        out->err = -EEXIST;
    else if (strstr(message, "must both be directories"))
        out->err = -ENOTDIR;
    /* A rename into another encryption zone, or a Router's into another cluster. */
    else if (strstr(message, "encryption zone") || strstr(message, "no eligible destination"))
        out->err = -EXDEV;
    else if (strstr(message, "not allowed to impersonate") || fault_of_user(message))
        out->err = -EACCES;
    else if (strstr(message, "No active and not excluded nodes") ||
             strstr(message, "Failed to find datanode") || strstr(message, "Could not obtain") ||
             strstr(message, "could only be") || /* written to too few DataNodes */
             status >= 500)
        out->err = -EAGAIN;
    else
        out->err = -EIO;
}

bool hdfs_fault_of(int status, const char *body, size_t n, struct hdfs_fault *out)
{
    const char *exception = NULL, *message = "";
    memset(out, 0, sizeof(*out));
    json_auto_t *doc = n ? json_loadb(body, n, JSON_FLAGS, NULL) : NULL;
    json_t *re = json_object_get(doc, "RemoteException");
    exception = json_string_value(json_object_get(re, "exception"));
    if (json_is_string(json_object_get(re, "message")))
        message = json_string_value(json_object_get(re, "message"));
    if (!exception)
        return false;
    const struct fault_row *row = NULL;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(fault_rows) && !row; i++) {
        if (strcmp(fault_rows[i].exception, exception) == 0)
            row = &fault_rows[i];
    }
    if (row) {
        out->err = row->err;
        out->other_node = row->other_node;
        out->auth = row->auth;
    } else {
        fault_by_message(status, message, out);
    }
    /* A standby, or one that starts, cannot check a token, and says that it is wrong. */
    if (out->auth &&
        (strstr(message, "StandbyException") || strstr(message, "RetriableException") ||
         strstr(message, "SafeModeException"))) {
        out->err = -EAGAIN;
        out->other_node = true;
        out->auth = false;
    }
    if (status == 401)
        out->auth = true;
    /* The first line: what follows is a stack of calls. */
    int len = (int)ZC_MIN(strcspn(message, "\r\n"), sizeof(out->text) - 1);
    if (fault_of_user(message))
        snprintf(out->text, sizeof(out->text),
                 "the cluster does not accept this user name; pass --hdfs-user or set "
                 "HADOOP_USER_NAME (%.*s)",
                 len, message);
    else if (len)
        snprintf(out->text, sizeof(out->text), "%.*s", len, message);
    else
        snprintf(out->text, sizeof(out->text), "%s", exception);
    return true;
}

/* ---- names ---- */

bool hdfs_name_is_text(const char *s, size_t n)
{
    return zc_utf8_is_valid(s, n) && !memchr(s, 0, n) && !memmem(s, n, "\xef\xbf\xbd", 3);
}

/* ---- numbers ---- */

static int json_u64(const json_t *o, const char *key, bool required, uint64_t *out)
{
    const json_t *v = json_object_get(o, key);
    if (!v && !required) {
        *out = 0;
        return 0;
    }
    if (!json_is_integer(v) || json_integer_value(v) < 0)
        return -EBADMSG;
    *out = (uint64_t)json_integer_value(v);
    return 0;
}

/* Octal digits; an extended bit ("0755+") of old servers ends the number. */
static uint32_t json_mode(const json_t *o)
{
    const char *s = json_string_value(json_object_get(o, "permission"));
    uint32_t mode = 0;
    if (!s || *s < '0' || *s > '7')
        return (uint32_t)-1;
    for (unsigned i = 0; i < 5 && *s >= '0' && *s <= '7'; i++, s++)
        mode = mode * 8 + (uint32_t)(*s - '0');
    return mode & 01777;
}

/* ---- statuses ---- */

static uint64_t json_block_span(const json_t *o)
{
    json_int_t size = json_integer_value(json_object_get(o, "blockSize"));
    const json_t *policy = json_object_get(o, "ecPolicyObj");
    json_int_t units = policy ? json_integer_value(json_object_get(policy, "numDataUnits")) : 1;
    int64_t span;
    return size > 0 && units > 0 && !ckd_mul(&span, size, units) ? (uint64_t)span : 0;
}

static int json_file(const json_t *o, struct hdfs_file *f)
{
    const json_t *name = json_object_get(o, "pathSuffix");
    const char *type = json_string_value(json_object_get(o, "type"));
    const json_t *mtime = json_object_get(o, "modificationTime");
    if (!json_is_object(o) || !type || (name && !json_is_string(name)))
        return -EBADMSG;
    f->name = name ? json_string_value(name) : "";
    f->hidden = !name || !s3_text_name_ok(f->name, json_string_length(name)) ||
                !hdfs_name_is_text(f->name, json_string_length(name));
    f->type = strcmp(type, "FILE") == 0        ? HDFS_FILE
              : strcmp(type, "DIRECTORY") == 0 ? HDFS_DIR
                                               : HDFS_OTHER;
    f->owner = json_string_value(json_object_get(o, "owner"));
    f->group = json_string_value(json_object_get(o, "group"));
    f->mode = json_mode(o);
    f->block_span = json_block_span(o);
    f->encrypted = json_is_true(json_object_get(o, "encBit"));
    f->acl = json_is_true(json_object_get(o, "aclBit"));
    f->replication = (unsigned)json_integer_value(json_object_get(o, "replication")) & 0xffff;
    if (json_u64(o, "fileId", false, &f->inode) < 0 ||
        json_u64(o, "length", f->type == HDFS_FILE, &f->length) < 0 ||
        (mtime ? !json_is_integer(mtime) : f->type == HDFS_FILE))
        return -EBADMSG;
    f->mtime_ms = json_integer_value(mtime); /* any at all: whoever owns a file may set it */
    return 0;
}

int hdfs_json_status(const char *body, size_t n, json_t **doc, struct hdfs_file *out)
{
    json_t *d = json_loadb(body, n, JSON_FLAGS, NULL);
    if (!d || json_file(json_object_get(d, "FileStatus"), out) < 0) {
        json_decref(d);
        return -EBADMSG;
    }
    *doc = d;
    return 0;
}

int hdfs_name_order(const char *a, const char *b)
{
    while (*a && *a == *b) {
        a++;
        b++;
    }
    if (!*a || !*b)
        return (*a != 0) - (*b != 0);
    return (signed char)*a - (signed char)*b;
}

bool hdfs_page_is_good(const struct hdfs_file *f, size_t n, uint64_t remaining, const char *after)
{
    for (size_t i = 0; i < n; i++) {
        const char *last = i ? f[i - 1].name : after;
        if (last && hdfs_name_order(f[i].name, last) <= 0)
            return false;
    }
    return remaining == 0 || (n && !f[n - 1].hidden);
}

/* ---- listings ---- */

/* A tree of a whole listing takes nine times the room of its text, which may be 64 MiB. So entries
   are decoded one at a time, and what is around them as if there were none. */
struct json_entries {
    struct hdfs_file *files;
    size_t n, cap;
    char *text; /* as long as the answer, so that the entries' strings fit whatever they are */
    size_t used;
};

static const char *json_keep(struct json_entries *l, const char *s)
{
    if (!s)
        return NULL;
    size_t n = strlen(s) + 1;
    char *copy = memcpy(l->text + l->used, s, n);
    l->used += n;
    return copy;
}

static int json_entry(struct json_entries *l, const json_t *o)
{
    if (!zc_grow(l->files, l->cap, l->n + 1))
        return -ENOMEM;
    struct hdfs_file *f = &l->files[l->n];
    int r = json_file(o, f);
    if (r < 0)
        return r;
    f->name = json_keep(l, f->name);
    f->owner = json_keep(l, f->owner);
    f->group = json_keep(l, f->group);
    l->n++;
    return 0;
}

static const char *json_space(const char *p, const char *end)
{
    while (p < end && memchr(" \t\r\n", *p, 4))
        p++;
    return p;
}

/* The byte that comes next, but for space, is c: behind it. Else NULL. */
static const char *json_behind(const char *p, const char *end, char c)
{
    p = json_space(p, end);
    return p < end && *p == c ? p + 1 : NULL;
}

/* Entries, from behind the '[' on, while there are some; *at goes on to the ']'. */
static int json_entries(struct json_entries *l, const char **at, const char *end)
{
    const char *p = json_space(*at, end);
    bool more = p < end && *p != ']';
    while (more) {
        json_error_t e;
        json_t *o = json_loadb(p, (size_t)(end - p), JSON_FLAGS | JSON_DISABLE_EOF_CHECK, &e);
        int r = o ? json_entry(l, o) : -EBADMSG;
        json_decref(o);
        if (r < 0)
            return r;
        p = json_space(p + e.position, end);
        more = p < end && *p == ',';
        p += more;
    }
    *at = p;
    return 0;
}

/* All but the entries. */
static int json_frame(const char *body, size_t n, const char *from, const char *to,
                      uint64_t *remaining)
{
    zc_autobuf struct zc_buf b = {0};
    if (zc_buf_add(&b, body, (size_t)(from - body)) < 0 ||
        zc_buf_add(&b, to, (size_t)(body + n - to)) < 0)
        return -ENOMEM;
    json_t *d = json_loadb(b.p, b.len, JSON_FLAGS, NULL);
    json_t *page = json_object_get(d, "DirectoryListing");
    json_t *all =
        json_object_get(page ? json_object_get(page, "partialListing") : d, "FileStatuses");
    json_t *list = json_object_get(all, "FileStatus");
    bool good = json_is_array(list) && json_array_size(list) == 0;
    *remaining = 0;
    int r = !good ? -EBADMSG : page ? json_u64(page, "remainingEntries", true, remaining) : 0;
    json_decref(d);
    return r;
}

int hdfs_json_list(const char *body, size_t n, char **text, struct hdfs_file **files,
                   size_t *n_files, uint64_t *remaining)
{
    static const char key[] = "\"FileStatus\"";
    const char *end = body + n, *from = memmem(body, n, key, sizeof(key) - 1), *to;
    if (from)
        from = json_behind(from + sizeof(key) - 1, end, ':');
    if (from)
        from = json_behind(from, end, '[');
    if (!from)
        return -EBADMSG;
    struct json_entries l = {.files = malloc(sizeof(*l.files)), .cap = 1, .text = malloc(n)};
    to = from;
    int r = l.files && l.text ? json_entries(&l, &to, end) : -ENOMEM;
    if (r == 0)
        r = json_frame(body, n, from, to, remaining);
    if (r < 0) {
        free(l.text);
        free(l.files);
        return r;
    }
    *text = l.text;
    *files = l.files;
    *n_files = l.n;
    return 0;
}

/* ---- tokens ---- */

int hdfs_json_token(const char *body, size_t n, char **token)
{
    json_t *d = json_loadb(body, n, JSON_FLAGS, NULL);
    const json_t *s = json_object_get(json_object_get(d, "Token"), "urlString");
    const char *text = json_string_value(s);
    int r = -EBADMSG;
    if (text && *text && strlen(text) < 8192 &&
        strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_=") ==
            json_string_length(s)) {
        *token = strdup(text);
        r = *token ? 0 : -ENOMEM;
    }
    json_decref(d);
    return r;
}

int hdfs_json_long(const char *body, size_t n, int64_t *out)
{
    json_auto_t *d = json_loadb(body, n, JSON_FLAGS, NULL);
    const json_t *v = json_object_get(d, "long");
    *out = json_integer_value(v);
    return json_is_integer(v) ? 0 : -EBADMSG;
}

bool hdfs_json_is_false(const char *body, size_t n)
{
    json_auto_t *d = n ? json_loadb(body, n, JSON_FLAGS, NULL) : NULL;
    return json_is_false(json_object_get(d, "boolean"));
}

/* ---- blocks ---- */

static int json_block(const json_t *b, size_t i, bool tls, hdfs_replica_fn *fn, void *arg)
{
    uint64_t off, len, port;
    int64_t end;
    json_t *dns = json_object_get(b, "locations");
    if (json_u64(b, "startOffset", true, &off) < 0 ||
        json_u64(json_object_get(b, "block"), "numBytes", true, &len) < 0 ||
        ckd_add(&end, off, len) || !json_is_array(dns))
        return -EBADMSG;
    for (size_t k = 0; k < json_array_size(dns); k++) {
        const json_t *dn = json_array_get(dns, k);
        const char *host = json_string_value(json_object_get(dn, "hostName"));
        if (!host || !*host ||
            json_u64(dn, tls ? "infoSecurePort" : "infoPort", false, &port) < 0 || port > 65535)
            return -EBADMSG;
        const char *ip = json_string_value(json_object_get(dn, "ipAddr"));
        int r = fn(arg, i, off, len, host, ip, (unsigned)port);
        if (r < 0)
            return r;
    }
    return 0;
}

int hdfs_json_blocks(const char *body, size_t n, bool tls, hdfs_replica_fn *fn, void *arg,
                     uint64_t *file_length)
{
    json_t *d = json_loadb(body, n, JSON_FLAGS, NULL);
    const json_t *all = json_object_get(d, "LocatedBlocks");
    const json_t *blocks = json_object_get(all, "locatedBlocks");
    uint64_t length = 0;
    int r = json_is_array(blocks) ? json_u64(all, "fileLength", true, &length) : -EBADMSG;
    for (size_t i = 0; r == 0 && i < json_array_size(blocks); i++)
        r = json_block(json_array_get(blocks, i), i, tls, fn, arg);
    json_decref(d);
    if (r == 0)
        *file_length = length;
    return r;
}
