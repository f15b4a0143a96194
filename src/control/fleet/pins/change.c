/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The daemon's side of `zcache pin` and `zcache unpin`, including the check that a pin fits.
 *
 * The node that gets the command lists the paths once, and computes every node's share. Nothing is
 * locked across the cluster, so two concurrent commands may both pass the check. The later pin then
 * fails with its shortfall (fill.c).
 */
#include "control/fleet/pins/internal.h"

#include "base/units.h"
#include "control/fleet/warm.h"

#include <errno.h>
#include <string.h>

#define CHANGE_PINS_MAX 256

struct change {
    struct zc_pins *p;
    unsigned replicas;
    json_t *places; /* {path in the mount: source identity} */
    json_t *known;  /* the rules before the change */
    json_t *rules;  /* the rules that the command names */
    json_t *needs;  /* {node ID: bytes that those rules need} */
    struct zc_link_stats links;
    struct zc_call_to *others;
    size_t n_others;
    struct zc_error *err;
};

/* ------------------------------------------------------------------ from paths to rules */

static int change_add_place(void *user, const char *at, const char *source)
{
    return json_object_set_new_nocheck(user, at, zc_json_string(source));
}

/* Adds the rule for a prefix of a source. Returns false if there is nothing to unpin. */
static bool change_add_rule(struct change *c, json_t *source, const char *prefix)
{
    char id[PIN_ID_SIZE];
    json_auto_t *rule = json_pack("{s:O s:s s:i}", "source", source, "prefix", prefix, "replicas",
                                  (int)c->replicas);
    const json_t *old = json_object_get(c->known, pin_rule_id(rule, id));
    uint64_t version = zc_json_count(old, "version");
    if (!c->replicas && !pin_rule_replicas(old))
        return false;
    if (c->replicas != pin_rule_replicas(old))
        version = ZC_MAX(version + 1, (uint64_t)(zc_wall_ns() / ZC_NS_PER_MS));
    pin_json_set(rule, "version", version);
    return json_object_set(c->rules, id, rule) == 0;
}

/* A path above several sources stands for one rule per source. */
static int change_add_path(struct change *c, const char *path)
{
    const char *at;
    json_t *source;
    bool found = false;
    json_object_foreach(c->places, at, source)
    {
        if (pin_path_within(at, path))
            found |= change_add_rule(c, source, "");
        else if (pin_path_within(path, at))
            found |= change_add_rule(c, source, path + strlen(at) + (*at != '\0'));
    }
    if (found)
        return 0;
    return zc_error_set(c->err, -ENOENT, "/%.300s %s", path,
                        c->replicas ? "is not in a source: 'zcache source list' shows the sources"
                                    : "is not a pin: 'zcache status' lists the pinned paths");
}

/* ------------------------------------------------------------------ admission */

static int change_count(void *user, const char *node, const struct zc_retained *piece,
                        uint64_t charge)
{
    pin_json_add(user, node, charge);
    return 0;
}

static bool change_is_present(const struct change *c, const char *node)
{
    char id[PIN_NODE_SIZE];
    struct zc_cluster_node self = pin_self(c->p);
    bool present = strcmp(pin_node_id(&self, id), node) == 0;
    for (size_t i = 0; i < c->n_others && !present; i++)
        present = strcmp(pin_node_id(&c->others[i].node, id), node) == 0;
    return present;
}

/* Adds one rule of the layout to c->needs. Missing nodes do not count, because a pin makes all
 * nodes forget them. */
static int change_measure(struct change *c, const json_t *layout, size_t index)
{
    const char *id;
    void *next;
    const json_t *rule = json_array_get(layout, index);
    json_t *weight, *nodes = json_object_get(rule, "nodes");
    struct pin_walk walk = {
        .layout = layout, .index = index, .replica = change_count, .user = c->needs};
    json_object_foreach_safe(nodes, next, id, weight)
    {
        if (!change_is_present(c, id))
            json_object_del(nodes, id);
    }
    if (json_object_size(nodes) < c->replicas)
        return zc_error_set(c->err, -EINVAL,
                            "%.300s: --replicas %u exceeds the number of nodes that can hold it "
                            "(%zu); a node must have the source, share its cache and support pins",
                            zc_json_text(rule, "path"), c->replicas, json_object_size(nodes));
    int r = pin_walk(c->p, &walk, c->err);
    zc_link_stats_add(&c->links, &walk.links);
    return r;
}

/* The node with the largest shortfall, and the sum over all nodes. */
struct shortfall {
    const char *node;
    uint64_t need, available, total;
    bool disk_limited;
};

/* `pins` is the node's status, and `limit` the space that it has for all pins. */
static void change_check_node(const struct change *c, const struct zc_cluster_node *node,
                              const json_t *pins, uint64_t limit, bool disk_limited,
                              struct shortfall *s)
{
    char id[PIN_NODE_SIZE];
    uint64_t need = zc_json_count(c->needs, pin_node_id(node, id)), available = limit;
    for (size_t i = 0; i < json_array_size(pins); i++) {
        const json_t *pin = json_array_get(pins, i);
        if (!json_object_get(c->rules, zc_json_text(pin, "id")))
            available -= ZC_MIN(available, zc_json_count(pin, "reserved_bytes"));
    }
    if (need <= available)
        return;
    s->total += need - available;
    if (need - available > s->need - s->available)
        *s = (struct shortfall){node->name, need, available, s->total, disk_limited};
}

static int change_check_space(const struct change *c)
{
    char total[24], need[24], available[24];
    struct shortfall s = {.node = ""};
    struct zc_cluster_node self = pin_self(c->p);
    json_auto_t *own = zc_pins_status(c->p);
    change_check_node(c, &self, own, zc_cache_retain_limit(c->p->cache), pin_is_disk_limited(c->p),
                      &s);
    for (size_t i = 0; i < c->n_others; i++) {
        const struct zc_call_to *to = &c->others[i];
        if (!to->reply && to->node.nominal)
            return zc_error_set(c->err, -EHOSTUNREACH,
                                "%.300s; try again when it responds or has left the cluster",
                                to->err.text);
        change_check_node(c, &to->node, json_object_get(to->reply, "pins"),
                          zc_json_count(to->reply, "limit_bytes"),
                          zc_json_flag(to->reply, "disk_limited"), &s);
    }
    if (!s.total)
        return 0;
    return zc_error_set(c->err, -ENOSPC,
                        "the pin is short of %s: %s%s needs %s and has %s left for pins, which may "
                        "take %d%% of a cache; unpin other data, %s",
                        zc_format_size(s.total, total, sizeof(total)),
                        *s.node ? "node " : "the cache", s.node,
                        zc_format_size(s.need, need, sizeof(need)),
                        zc_format_size(s.available, available, sizeof(available)),
                        ZC_RETAIN_PERCENT, pin_space_remedy(s.disk_limited));
}

static int change_admit(struct change *c)
{
    char id[PIN_ID_SIZE];
    json_auto_t *mounted = pin_mounted_sources(c->p), *rules = json_copy(c->known);
    if (json_object_update(rules, c->rules) < 0)
        return zc_error_set(c->err, -ENOMEM, "out of memory");
    pthread_mutex_lock(&c->p->lock);
    json_auto_t *layout = pin_layout(c->p, rules, mounted);
    pthread_mutex_unlock(&c->p->lock);
    if (json_array_size(layout) > CHANGE_PINS_MAX)
        return zc_error_set(c->err, -E2BIG,
                            "a mount can have %d pins: pin directories instead of single files",
                            CHANGE_PINS_MAX);
    int r = 0;
    for (size_t i = 0; i < json_array_size(layout) && r == 0; i++) {
        if (json_object_get(c->rules, pin_rule_id(json_array_get(layout, i), id)))
            r = change_measure(c, layout, i);
    }
    return r < 0 ? r : change_check_space(c);
}

/* ------------------------------------------------------------------ the command */

static int change_publish(struct change *c)
{
    size_t n;
    int r = c->p->stopped ? -ESHUTDOWN : pin_sync_apply(c->p, c->rules, c->replicas > 0);
    if (r == -ESHUTDOWN)
        return zc_error_set(c->err, r, "the daemon is stopping or being replaced: try again");
    struct zc_call_to *to = pin_sync_all(c->p, c->replicas > 0, &n);
    zc_calls_free(to, n);
    if (r < 0)
        zc_error_set(c->err, r,
                     "the change applies only until the daemon stops, because it cannot be saved "
                     "in %.300s: %s",
                     c->p->dir, strerror(-r));
    return r;
}

json_t *zc_pins_change(struct zc_pins *p, const char *const *paths, size_t n, unsigned replicas,
                       struct zc_error *err)
{
    const char *id;
    json_t *rule;
    json_auto_t *places = json_object(), *rules = json_object(), *needs = json_object();
    struct change c = {
        .p = p, .replicas = replicas, .places = places, .rules = rules, .needs = needs, .err = err};
    c.others = pin_sync_all(p, false, &c.n_others);
    pthread_mutex_lock(&p->lock);
    json_auto_t *known = json_deep_copy(p->rules);
    pthread_mutex_unlock(&p->lock);
    c.known = known;
    int r = 0;
    if (!known || !needs || zc_vfs_sources_of(p->vfs, "", change_add_place, places) != 0)
        r = zc_error_set(err, -ENOMEM, "out of memory");
    for (size_t i = 0; i < n && r == 0; i++)
        r = change_add_path(&c, paths[i]);
    if (r == 0 && replicas)
        r = change_admit(&c);
    zc_calls_free(c.others, c.n_others);
    if (r < 0 || change_publish(&c) < 0)
        return NULL;
    json_t *ids = json_array();
    json_object_foreach(rules, id, rule) json_array_append_new(ids, json_string(id));
    json_t *reply = json_pack("{s:o}", "ids", ids);
    zc_links_json(reply, &c.links);
    return reply;
}
