/* SPDX-License-Identifier: Apache-2.0 */
/* The allow-lists for the requests of pods and for the daemon's responses. Both are rebuilt from
 * the listed members, so a member that a later daemon adds does not pass by accident. */
#include "control/csi/pod_request.h"

#include "base/buf.h"
#include "base/path.h"
#include "base/text.h"

#include <errno.h>
#include <limits.h>

#define POD_PARALLEL_MAX 256
#define OP(name) (1U << POD_##name)

/* ------------------------------------------------------------------ requests */

/* The members besides "paths" and "cluster". */
static const struct pod_member {
    const char *name;
    unsigned ops;
    json_int_t max; /* of a number; 0 for a flag */
} pod_members[] = {
    {"parallel", OP(WARM) | OP(FOLLOW), POD_PARALLEL_MAX},
    {"mark", OP(WARM), INT32_MAX},
    {"job", OP(FOLLOW), INT32_MAX},
    {"last", OP(FOLLOW)},
};

/* Returns true if a path has no empty, "." or ".." component. */
static bool pod_path_is_normal(const char *path)
{
    for (;; path++) {
        size_t n = strcspn(path, "/");
        if (n <= 2 && strspn(path, ".") == n)
            return false;
        path += n;
        if (!*path)
            return true;
    }
}

/* Returns the widest key of the scope that contains an absolute path, or NULL. */
static const char *pod_root_of(json_t *scope, const char *path)
{
    const char *root, *widest = NULL;
    json_t *source;
    json_object_foreach(scope, root, source)
    {
        if (zc_path_below(path, root) && (!widest || strlen(root) < strlen(widest)))
            widest = root;
    }
    return widest;
}

static int pod_add_path(json_t *paths, const json_t *given, json_t *scope, struct zc_error *err)
{
    char path[PATH_MAX];
    const char *text = json_string_value(given);
    if (!text || strlen(text) + sizeof("//.") > sizeof(path))
        return zc_error_set(err, -EINVAL, "a path must be a string of less than %d bytes",
                            PATH_MAX - 3);
    snprintf(path, sizeof(path), "/%s", text + (*text == '/'));
    const char *root = pod_path_is_normal(path + 1) ? pod_root_of(scope, path) : NULL;
    /* The message is the same whether or not another tenant has this path. */
    if (!root)
        return zc_error_set(
            err, -EACCES,
            "the path is not in a volume that this container has from the driver "
            "of its control volume; if the node has lost its mount, delete the pod");
    /* The daemon confines links to their source, and to the directory before a ".". */
    bool whole = strcmp(root, json_string_value(json_object_get(scope, root))) == 0;
    json_t *confined = json_sprintf("%s%s%s", root, whole ? "" : "/.", path + strlen(root));
    return json_array_append_new(paths, confined) < 0 ? zc_error_set(err, -ENOMEM, "out of memory")
                                                      : 0;
}

static int pod_add_paths(json_t *request, const json_t *given, json_t *scope, struct zc_error *err)
{
    json_t *paths = json_array();
    if (json_object_set_new(request, "paths", paths) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (json_array_size(given) == 0)
        return zc_error_set(err, -EINVAL, "\"paths\" must be a list of one path or more");
    int r = 0;
    for (size_t i = 0; r == 0 && i < json_array_size(given); i++)
        r = pod_add_path(paths, json_array_get(given, i), scope, err);
    return r;
}

static int pod_add_member(json_t *request, enum pod_op op, const char *name, json_t *value,
                          struct zc_error *err)
{
    json_int_t number = json_integer_value(value);
    if (strcmp(name, "cluster") == 0)
        return json_is_false(value) ? 0 : zc_error_set(err, -EACCES, POD_CLUSTER_REFUSAL);
    for (const struct pod_member *m = pod_members; m < pod_members + ZC_ARRAY_SIZE(pod_members);
         m++) {
        if (!(m->ops >> op & 1) || strcmp(m->name, name) != 0)
            continue;
        if (!m->max && !json_is_boolean(value))
            return zc_error_set(err, -EINVAL, "\"%s\" must be true or false", name);
        if (m->max && (!json_is_integer(value) || number < 0 || number > m->max))
            return zc_error_set(err, -EINVAL, "in a pod, \"%s\" must be a number up to %d", name,
                                (int)m->max);
        return json_object_set(request, name, value) < 0
                   ? zc_error_set(err, -ENOMEM, "out of memory")
                   : 0;
    }
    return zc_error_set(err, -EINVAL, "a pod's request cannot have the member '%.100s'", name);
}

/* Returns the greatest depth of the brackets in JSON text. */
static size_t pod_nesting(const char *text, size_t n)
{
    size_t depth = 0, deepest = 0;
    bool quoted = false;
    for (size_t i = 0; i < n; i++) {
        if (text[i] == '"')
            quoted = !quoted;
        else if (quoted)
            i += text[i] == '\\';
        else if (text[i] == '[' || text[i] == '{')
            depth++;
        else if ((text[i] == ']' || text[i] == '}') && depth)
            depth--;
        deepest = ZC_MAX(deepest, depth);
    }
    return deepest;
}

int pod_request_decode(enum pod_op op, const char *body, size_t n, json_t *scope, json_t **out,
                       struct zc_error *err)
{
    const char *name;
    json_t *value;
    /* No request nests further, and deep recursion could exhaust a connection's small stack. */
    if (pod_nesting(body, n) > 2)
        return zc_error_set(err, -EINVAL, "the request is nested too deeply");
    json_auto_t *given = json_loadb(body ? body : "", n, JSON_REJECT_DUPLICATES, NULL);
    json_auto_t *request = json_pack("{s:b}", "confined", true);
    if (!json_is_object(given))
        return zc_error_set(err, -EINVAL, "the request must be a JSON object");
    if (op != POD_FOLLOW && !json_object_get(given, "paths"))
        return zc_error_set(err, -EINVAL, "the request names no paths");
    if (!request)
        return zc_error_set(err, -ENOMEM, "out of memory");
    json_object_foreach(given, name, value)
    {
        int r = strcmp(name, "paths") == 0 ? pod_add_paths(request, value, scope, err)
                                           : pod_add_member(request, op, name, value, err);
        if (r < 0)
            return r;
    }
    *out = zc_steal_ptr(&request);
    return 0;
}

/* ------------------------------------------------------------------ responses */

#define LINKS "followed_links", "skipped_links", "first_skipped_link"

static const char *const pod_warm_members[] = {
    "files_found", "bytes_found", "files_done",     "bytes_done", "files_hit",    "bytes_hit",
    "failed",      "gone",        "listed",         "finished",   "needed_bytes", "cache_full",
    "error",       LINKS,         "listing_age_ns", NULL};
static const char *const pod_follow_members[] = {"listed",  "fetched",  "read",  "failed",
                                                 "waiting", "finished", "error", NULL};
static const char *const pod_locate_members[] = {"self", "nodes", "owners", NULL};
static const char *const pod_cached_members[] = {"path",         "files",        "bytes",
                                                 "cached_files", "cached_bytes", "cached_percent",
                                                 "error",        LINKS,          NULL};
static const char *const pod_source_members[] = {"source",  "kind",  "commit", "health",
                                                 "backend", "fetch", "cost",   NULL};
static const char *const pod_option_members[] = {"writable", "write-back", "frozen", NULL};

/* Returns the length of the source's path, without its first slash, with which `text` begins. */
static size_t pod_source_at(const char *text, json_t *scope)
{
    const char *root;
    json_t *source;
    json_object_foreach(scope, root, source)
    {
        size_t n = json_string_length(source) - 1;
        if (strncmp(text, json_string_value(source) + 1, n) == 0)
            return n;
    }
    return 0;
}

json_t *pod_response_text(const char *text, json_t *scope)
{
    zc_autobuf struct zc_buf out = {0};
    while (*text) {
        size_t source = pod_source_at(text, scope);
        if (source) {
            text += source;
            if (*text == '/')
                text++;
            else if (!out.len || out.p[out.len - 1] != '/')
                zc_buf_addc(&out, '.');
        } else if (text[0] == '/' && text[1] == '.' && strchr("/: ", text[2])) {
            text += 2; /* the marker of pod_add_path, which may also end the text */
        } else {
            zc_buf_addc(&out, *text++);
        }
    }
    return out.failed ? NULL : zc_json_string(out.p ? out.p : "");
}

static json_t *pod_copy(const json_t *from, const char *const *names, json_t *scope)
{
    json_auto_t *to = json_object();
    for (; *names; names++) {
        json_t *value = json_object_get(from, *names);
        const char *text = json_string_value(value);
        if (value &&
            json_object_set_new(to, *names,
                                text ? pod_response_text(text, scope) : json_incref(value)) < 0)
            return NULL;
    }
    return zc_steal_ptr(&to);
}

/* The counters and messages of a source cover the whole volume, so a subPath gets none of them. */
static json_t *pod_source(const json_t *source, const char *root, json_t *scope)
{
    json_t *out = zc_json_is(source, "path", root)
                      ? pod_copy(source, pod_source_members, scope)
                      : json_pack("{s:{s:b}}", "health", "ok", zc_json_flag(source, "health.ok"));
    json_object_set_new(out, "path", json_string(root));
    json_object_set_new(out, "options",
                        pod_copy(json_object_get(source, "options"), pod_option_members, scope));
    return out;
}

static json_t *pod_status(const json_t *response, json_t *scope)
{
    json_t *visible = json_array(), *source, *path;
    const char *root;
    size_t i;
    json_array_foreach(json_object_get(response, "sources"), i, source)
    {
        json_object_foreach(scope, root, path)
        {
            if (json_equal(path, json_object_get(source, "path")))
                json_array_append_new(visible, pod_source(source, root, scope));
        }
    }
    return json_pack("{s:o}", "sources", visible);
}

static json_t *pod_cached(const json_t *response, json_t *scope)
{
    json_auto_t *rows = json_array();
    json_t *row;
    size_t i;
    json_array_foreach(json_object_get(response, "paths"), i, row)
    {
        if (json_array_append_new(rows, pod_copy(row, pod_cached_members, scope)) < 0)
            return NULL;
    }
    return json_pack("{s:O}", "paths", rows);
}

static json_t *pod_warm(const json_t *report, json_t *scope)
{
    json_t *out = pod_copy(report, pod_warm_members, scope);
    /* The free space depends on other tenants, so it appears only as the reason for a failure. */
    if (zc_json_flag(report, "cache_full"))
        json_object_set(out, "available_bytes", json_object_get(report, "available_bytes"));
    return out;
}

json_t *pod_response_filter(enum pod_op op, const json_t *response, json_t *scope)
{
    switch (op) {
    case POD_STATUS:
        return pod_status(response, scope);
    case POD_CACHED:
        return pod_cached(response, scope);
    case POD_WARM:
        return pod_warm(response, scope);
    case POD_FOLLOW:
        return pod_copy(response, pod_follow_members, scope);
    case POD_LOCATE:
        return pod_copy(response, pod_locate_members, scope);
    case POD_REFRESH:
    case POD_OPS:
        break;
    }
    return json_object();
}
