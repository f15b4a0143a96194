/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The decoder of the control socket's requests, apart from the server so that it can be fuzzed.
 * Whoever may connect owns the daemon, so this guards against mistakes: a path that leaves the
 * mount, a member that this version does not know (silently ignored, it would look as if it had
 * worked), numbers out of range.
 */
#include "daemon/ctl_body.h"

#include "control/fleet/pins/pins.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#define BODY_OPTIONS_MAX 64

enum body_type {
    BODY_FLAG,
    BODY_NUMBER,
    BODY_TEXT,
    BODY_PATH,
    BODY_PATHS,
    BODY_OPTIONS,
    BODY_OBJECT,
    BODY_PROGRAM
};

#define AT(field) offsetof(struct zc_ctl_body, field)
#define OP(name) (1U << ZC_CTL_##name)
#define OF_PATHS (OP(FILES) | OP(CACHED) | OP(WARM) | OP(FREE) | OP(CLUSTER_PATHS))
#define OF_SOURCE (OP(SOURCE_ADD) | OP(SOURCE_REMOVE))

static const struct body_member {
    const char *name;
    enum body_type type;
    size_t offset;
    unsigned needed, optional; /* by which operations */
    unsigned min, max;         /* of a number */
} body_members[] = {
    {"paths", BODY_PATHS, AT(paths), OF_PATHS | OP(PIN) | OP(UNPIN) | OP(REFRESH) | OP(LOCATE),
     OP(FOLLOW)},
    {"parallel", BODY_NUMBER, AT(parallel), 0, OF_PATHS | OP(FOLLOW), 0, ZC_CTL_PARALLEL_MAX},
    {"cluster", BODY_FLAG, AT(cluster), 0, OF_PATHS | OP(REFRESH)},
    {"confined", BODY_FLAG, AT(confined), 0,
     OP(CACHED) | OP(WARM) | OP(FOLLOW) | OP(LOCATE) | OP(REFRESH)},
    {"mark", BODY_NUMBER, AT(mark), 0, OF_PATHS, 0, UINT16_MAX},
    {"division", BODY_OBJECT, AT(division), 0, OP(WARM)},
    {"replicas", BODY_NUMBER, AT(replicas), 0, OP(PIN), 1, ZC_PIN_REPLICAS_MAX},
    {"job", BODY_NUMBER, AT(job), 0, OP(FOLLOW), 0, UINT32_MAX},
    {"last", BODY_FLAG, AT(last), 0, OP(FOLLOW)},
    {"path", BODY_PATH, AT(path), OF_SOURCE | OP(SOURCE_SNAPSHOT)},
    {"source", BODY_TEXT, AT(source), OP(SOURCE_ADD)},
    {"options", BODY_OPTIONS, AT(options), 0, OP(SOURCE_ADD)},
    {"force", BODY_FLAG, AT(force), 0, OP(SOURCE_REMOVE)},
    {"id", BODY_TEXT, AT(id), OP(STAGED_DROP), OP(STAGED_RETRY)},
    {"program", BODY_PROGRAM, AT(program), 0, OP(UPGRADE)},
    {"timeout_s", BODY_NUMBER, AT(timeout_s), OP(UPGRADE), 0, 1, INT_MAX},
};

/* Takes slashes off both ends. False: it has a component that no path below the mount has. */
static bool body_trim(const char **path, bool confined)
{
    char *s = (char *)*path +
              strspn(*path, "/"); /* the tree is ours alone, and a string only gets shorter */
    for (size_t n = strlen(s); n && s[n - 1] == '/';)
        s[--n] = 0;
    *path = s;
    while (*s) {
        size_t len = strcspn(s, "/");
        if (len <= 2 && strspn(s, ".") == len && !(confined && len == 1))
            return false;
        s += len + (s[len] == '/');
    }
    return true;
}

static int body_text(const struct body_member *m, const json_t *v, bool confined, const char **out,
                     struct zc_error *err)
{
    *out = json_string_value(v);
    if (!*out || json_string_length(v) > ZC_CTL_PATH_MAX)
        return zc_error_set(err, -EINVAL, "\"%s\" takes strings only, of at most %d bytes", m->name,
                            ZC_CTL_PATH_MAX);
    if (m->type == BODY_PROGRAM && **out != '/')
        return zc_error_set(err, -EINVAL, "\"%s\" must be an absolute path", m->name);
    if ((m->type == BODY_PATH || m->type == BODY_PATHS) && !body_trim(out, confined))
        return zc_error_set(err, -EINVAL, "path '%.200s' has an empty, '.' or '..' component",
                            json_string_value(v));
    return 0;
}

static int body_paths(const struct body_member *m, const json_t *list, struct zc_ctl_body *b,
                      struct zc_error *err)
{
    int r = 0;
    b->n = json_array_size(list);
    if (b->n == 0)
        return zc_error_set(err, -EINVAL, "\"paths\" must be a list of one path or more");
    b->paths = calloc(b->n, sizeof(*b->paths));
    if (!b->paths)
        return zc_error_set(err, -ENOMEM, "no memory for %zu paths", b->n);
    for (size_t i = 0; i < b->n && r == 0; i++)
        r = body_text(m, json_array_get(list, i), zc_json_flag(b->root, "confined"), &b->paths[i],
                      err);
    return r;
}

static int body_options(json_t *all, struct zc_error *err)
{
    const char *key;
    json_t *v;
    if (!json_is_object(all) || json_object_size(all) > BODY_OPTIONS_MAX)
        return zc_error_set(err, -EINVAL, "\"options\" must be an object of at most %d members",
                            BODY_OPTIONS_MAX);
    json_object_foreach(all, key, v)
    {
        if (!json_is_string(v) && !json_is_true(v))
            return zc_error_set(err, -EINVAL, "option '%.100s' must be a string, or true", key);
    }
    return 0;
}

static int body_value(const struct body_member *m, json_t *v, struct zc_ctl_body *b,
                      struct zc_error *err)
{
    void *at = (char *)b + m->offset;
    json_int_t number = json_integer_value(v);
    switch (m->type) {
    case BODY_FLAG:
        *(bool *)at = json_is_true(v);
        return json_is_boolean(v)
                   ? 0
                   : zc_error_set(err, -EINVAL, "\"%s\" must be true or false", m->name);
    case BODY_NUMBER:
        *(unsigned *)at = (unsigned)number;
        if (!json_is_integer(v) || number < m->min || number > m->max)
            return zc_error_set(err, -EINVAL, "\"%s\" must be a number from %u to %u", m->name,
                                m->min, m->max);
        return 0;
    case BODY_PATHS:
        return body_paths(m, v, b, err);
    case BODY_OBJECT:
        *(json_t **)at = v;
        return json_is_object(v) ? 0
                                 : zc_error_set(err, -EINVAL, "\"%s\" must be an object", m->name);
    case BODY_OPTIONS:
        b->options = v;
        return body_options(v, err);
    default:
        return body_text(m, v, false, at, err);
    }
}

static int body_member(const char *name, json_t *v, struct zc_ctl_body *b, struct zc_error *err)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(body_members); i++) {
        const struct body_member *m = &body_members[i];
        if ((m->needed | m->optional) >> b->op & 1 && strcmp(m->name, name) == 0)
            return body_value(m, v, b, err);
    }
    return zc_error_set(err, -EINVAL, "the request has a member '%.100s' that is not known", name);
}

int zc_ctl_body_parse(enum zc_ctl_op op, const char *p, size_t n, struct zc_ctl_body *out,
                      struct zc_error *err)
{
    json_error_t je;
    const char *name;
    json_t *v;
    *out = (struct zc_ctl_body){.op = op,
                                .root = json_loadb(p ? p : "", n, JSON_REJECT_DUPLICATES, &je)};
    if (!out->root)
        return zc_error_set(err, -EINVAL, "the request is not JSON: %s", je.text);
    if (!json_is_object(out->root))
        return zc_error_set(err, -EINVAL, "the request must be a JSON object");
    json_object_foreach(out->root, name, v)
    {
        int r = body_member(name, v, out, err);
        if (r < 0)
            return r;
    }
    for (size_t i = 0; i < ZC_ARRAY_SIZE(body_members); i++) {
        if (body_members[i].needed >> op & 1 && !json_object_get(out->root, body_members[i].name))
            return zc_error_set(err, -EINVAL, "the request names no %s", body_members[i].name);
    }
    return 0;
}

void zc_ctl_body_free(struct zc_ctl_body *b)
{
    free(b->paths);
    json_decref(b->root);
}
