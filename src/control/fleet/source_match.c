/* SPDX-License-Identifier: Apache-2.0 */
/* The "shows" call, which checks that other nodes mount the same sources before paths are sent to
 * them. */
#include "control/fleet/source_match.h"
#include "base/json.h"
#include "control/fleet/warm_share.h"

#include <errno.h>

#define SHOWN_ASK_MS 5000

/* The requested paths, each within one source, and the sources of this mount. */
struct shown {
    json_t *paths;   /* [{"path","source"}...] */
    json_t *sources; /* [{"at","source"}...] */
};

static int shown_path(void *user, const char *path, const char *source)
{
    const struct shown *s = user;
    return json_array_append_new(s->paths, json_pack("{s:o s:o}", "path", zc_json_string(path),
                                                     "source", zc_json_string(source)));
}

static int shown_source(void *user, const char *at, const char *source)
{
    const struct shown *s = user;
    return json_array_append_new(s->sources, json_pack("{s:o s:o}", "at", zc_json_string(at),
                                                       "source", zc_json_string(source)));
}

/* Returns true unless the node's reply says that it does not mount this source at the same path. */
static bool shown_there(const struct shown *s, const json_t *reply, const json_t *source)
{
    const json_t *shows = json_object_get(reply, "shows");
    for (size_t i = 0; i < json_array_size(s->sources); i++) {
        if (json_equal(json_object_get(json_array_get(s->sources, i), "source"), source) &&
            json_is_false(json_array_get(shows, i)))
            return false;
    }
    return true;
}

/* Returns the requested paths whose sources the node has, or NULL if memory is exhausted. */
static json_t *shown_paths(const struct shown *s, const json_t *reply)
{
    json_t *paths = json_array();
    for (size_t i = 0; i < json_array_size(s->paths); i++) {
        const json_t *p = json_array_get(s->paths, i);
        if (shown_there(s, reply, json_object_get(p, "source")))
            json_array_append(paths, json_object_get(p, "path"));
    }
    return paths;
}

static bool shown_all_there(const struct shown *s, const json_t *reply)
{
    for (size_t i = 0; i < json_array_size(s->paths); i++) {
        if (!shown_there(s, reply, json_object_get(json_array_get(s->paths, i), "source")))
            return false;
    }
    return true;
}

/* `division` may be NULL. */
static char *shown_body(const struct shown *s, const json_t *reply, unsigned parallel,
                        json_t *division)
{
    json_auto_t *paths = shown_paths(s, reply);
    if (json_array_size(paths) == 0)
        return NULL;
    return zc_json_line(json_pack("{s:O s:o* s:O*}", "paths", paths, "parallel",
                                  parallel ? json_integer(parallel) : NULL, "division", division));
}

/* Fills in `s` and makes the "shows" call. shown_end must follow, even after a failure. */
static int shown_ask(struct shown *s, const struct zc_calls *calls, struct zc_vfs *v,
                     const char *const *paths, size_t n, struct zc_call_to *to, size_t n_to)
{
    *s = (struct shown){.paths = json_array(), .sources = json_array()};
    int r = zc_vfs_sources_of(v, "", shown_source, s);
    for (size_t i = 0; i < n && r == 0; i++)
        r = zc_vfs_sources_of(v, paths[i], shown_path, s);
    if (r != 0)
        return -ENOMEM;
    zc_calls_all(calls, "shows", SHOWN_ASK_MS, json_pack("{s:O}", "sources", s->sources), to, n_to);
    return 0;
}

static void shown_end(struct shown *s, struct zc_call_to *to, size_t n_to)
{
    for (size_t i = 0; i < n_to; i++) {
        json_decref(zc_steal_ptr(&to[i].reply));
        to[i].err = (struct zc_error){0};
    }
    json_decref(s->paths);
    json_decref(s->sources);
}

int zc_shown_bodies(const struct zc_calls *calls, struct zc_vfs *v, const char *const *paths,
                    size_t n, unsigned parallel, struct zc_call_to *to, size_t n_to)
{
    struct shown s;
    int r = shown_ask(&s, calls, v, paths, n, to, n_to);
    for (size_t i = 0; i < n_to && r == 0; i++)
        to[i].body = shown_body(&s, to[i].reply, parallel, NULL);
    shown_end(&s, to, n_to);
    return r;
}

/* Sorts the nodes into absent ones and substitutes. *out stays NULL if no node is absent. */
static int shown_divide(const struct shown *s, struct zc_cluster *cluster,
                        const struct zc_call_to *to, size_t n_to, json_t **out)
{
    json_auto_t *division = json_object();
    struct zc_cluster_node self;
    bool absent = false, substitutes = false;
    int r = 0;
    for (size_t i = 0; i < n_to && r == 0; i++) {
        if (!shown_all_there(s, to[i].reply)) {
            absent = true;
            r = zc_division_add_absent(division, &to[i].node);
        } else if (to[i].reply) {
            substitutes = true;
            r = zc_division_add_substitute(division, &to[i].node);
        }
    }
    zc_cluster_self(cluster, &self);
    if (r == 0 && (self.weight > 0 || !substitutes))
        r = zc_division_add_substitute(division, &self);
    if (r == 0 && absent)
        *out = json_incref(division);
    return r;
}

int zc_shown_warm_bodies(const struct zc_calls *calls, struct zc_vfs *v, const char *const *paths,
                         size_t n, unsigned parallel, struct zc_call_to *to, size_t n_to,
                         json_t **division)
{
    struct shown s;
    *division = NULL;
    int r = shown_ask(&s, calls, v, paths, n, to, n_to);
    if (r == 0)
        r = shown_divide(&s, calls->cluster, to, n_to, division);
    for (size_t i = 0; i < n_to && r == 0; i++) {
        json_t *its_division = to[i].reply ? *division : NULL;
        if (shown_all_there(&s, to[i].reply))
            to[i].body = shown_body(&s, to[i].reply, parallel, its_division);
    }
    shown_end(&s, to, n_to);
    return r;
}

/* ------------------------------------------------------------------ the responding node */

json_t *zc_shown_answer(struct zc_vfs *v, const json_t *req)
{
    struct shown own = {.sources = json_array()};
    const json_t *list = json_object_get(req, "sources"), *one;
    json_auto_t *shows = json_array();
    size_t i;
    int r = zc_vfs_sources_of(v, "", shown_source, &own);
    json_array_foreach(list, i, one)
        json_array_append_new(shows, json_boolean(zc_json_has(own.sources, one)));
    json_decref(own.sources);
    return r == 0 ? json_pack("{s:O s:b}", "shows", shows, "divides", true) : NULL;
}
