/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Placement of pinned pieces on nodes.
 *
 * A pin has its own ring, of the nodes that support pins and have its source. Rendezvous hashing
 * ranks these nodes in the same order as the cluster's ring, so a reader finds the next replica on
 * the node that it asks next anyway.
 */
#include "control/fleet/pins/internal.h"

#include "base/lock.h"
#include "base/text.h"
#include "cluster/ring/ring.h"

#include <errno.h>
#include <string.h>

const char *pin_node_id(const struct zc_cluster_node *node, char id[PIN_NODE_SIZE])
{
    zc_digest_hex(id, zc_digest_load(node->id));
    return id;
}

struct zc_cluster_node pin_self(const struct zc_pins *p)
{
    struct zc_cluster_node self = {.nominal = 1, .is_self = true};
    if (p->calls.cluster)
        zc_cluster_self(p->calls.cluster, &self);
    return self;
}

static int layout_add_source(void *user, const char *at, const char *source)
{
    json_auto_t *identity = zc_json_string(source);
    if (json_object_get(user, json_string_value(identity)))
        return 0;
    return json_object_set_new(user, json_string_value(identity), zc_json_string(at));
}

json_t *pin_mounted_sources(struct zc_pins *p)
{
    json_t *mounted = json_object();
    zc_vfs_sources_of(p->vfs, "", layout_add_source, mounted);
    return mounted;
}

/* A node that has not named its sources yet is assumed to have them all, which is the usual case. */
static json_t *layout_nodes(const struct zc_pins *p, const json_t *rule)
{
    const char *id;
    json_t *member, *nodes = json_object();
    json_object_foreach(p->members, id, member)
    {
        const json_t *sources = json_object_get(member, "sources");
        uint64_t weight = zc_json_count(member, "weight");
        if (weight && (!sources || zc_json_has(sources, json_object_get(rule, "source"))))
            pin_json_set(nodes, id, weight);
    }
    return nodes;
}

json_t *pin_layout(const struct zc_pins *p, const json_t *rules, const json_t *mounted)
{
    zc_assert_locked(&p->lock);
    size_t i;
    json_t *rule, *layout = json_array();
    json_auto_t *active = pin_rules_active(rules);
    json_array_foreach(active, i, rule)
    {
        const char *at = json_string_value(json_object_get(mounted, zc_json_text(rule, "source")));
        const char *prefix = zc_json_text(rule, "prefix");
        if (!at)
            continue;
        zc_autofree char *path = zc_text_format("/%s%s%s", at, *at && *prefix ? "/" : "", prefix);
        if (json_object_set_new(rule, "path", json_string(path)) == 0 &&
            json_object_set_new(rule, "nodes", layout_nodes(p, rule)) == 0)
            json_array_append(layout, rule);
    }
    return layout;
}

/* ------------------------------------------------------------------ the walk */

struct placement {
    struct zc_pins *p;
    struct pin_walk *walk;
    uint64_t tag;
    unsigned replicas;
    struct zc_ring *ring;
    const char **nodes;  /* the IDs of the ring's members */
    json_t *overlapping; /* earlier rules that cover some of the same files */
};

static json_t *placement_overlapping(const struct pin_walk *w, const json_t *rule)
{
    json_t *overlapping = json_array();
    const char *prefix = zc_json_text(rule, "prefix");
    for (size_t i = 0; i < w->index; i++) {
        json_t *earlier = json_array_get(w->layout, i);
        const char *other = zc_json_text(earlier, "prefix");
        if (zc_json_is(earlier, "source", zc_json_text(rule, "source")) &&
            (pin_path_within(prefix, other) || pin_path_within(other, prefix)))
            json_array_append(overlapping, earlier);
    }
    return overlapping;
}

/* Returns how many replicas of a file the earlier rules have placed. */
static unsigned placement_covered(const struct placement *x, const struct zc_vfs_object *o)
{
    unsigned covered = 0;
    for (size_t i = 0; i < json_array_size(x->overlapping); i++) {
        const json_t *rule = json_array_get(x->overlapping, i);
        if (zc_json_is(rule, "source", o->source) &&
            pin_path_within(o->path, zc_json_text(rule, "prefix")))
            covered = ZC_MAX(covered, pin_rule_replicas(rule));
    }
    return covered;
}

static int placement_file(void *user, const struct zc_vfs_object *o)
{
    const struct placement *x = user;
    struct pin_walk *w = x->walk;
    uint64_t step = zc_cache_piece_size(x->p->cache);
    int r = x->p->stopped ? -ESHUTDOWN : 0;
    if (!o) {
        w->staged++;
        return r;
    }
    w->files++;
    w->bytes += o->size;
    unsigned covered = placement_covered(x, o);
    for (uint64_t off = 0; off < o->size && r == 0; off += step) {
        uint32_t ranks[ZC_PIN_REPLICAS_MAX];
        const struct zc_retained piece = {.id = o->id,
                                          .piece = (uint32_t)(off / step),
                                          .bytes = (uint32_t)ZC_MIN(step, o->size - off),
                                          .tag = x->tag};
        unsigned n = zc_ring_rank(x->ring, zc_cluster_key(o->id.id, off), ranks, x->replicas);
        for (unsigned i = 0; i < n && r == 0; i++)
            r = w->replica(w->user, x->nodes[ranks[i]], &piece,
                           i < covered ? 0 : zc_retained_charge(&piece));
    }
    return r;
}

/* Builds the ring of these nodes, and stores the ID of each member in `ids`. */
static struct zc_ring *placement_ring(json_t *nodes, const char **ids)
{
    const char *id;
    json_t *weight;
    struct zc_digest parsed;
    unsigned n = 0;
    zc_autofree struct zc_ring_member *members =
        calloc(json_object_size(nodes) + 1, sizeof(*members));
    if (!members)
        return NULL;
    json_object_foreach(nodes, id, weight)
    {
        if (zc_digest_parse(id, &parsed) < 0)
            continue;
        zc_digest_store(members[n].id, parsed);
        members[n].weight = (uint8_t)json_integer_value(weight);
        ids[n++] = id;
    }
    return zc_ring_new(members, n);
}

int pin_walk(struct zc_pins *p, struct pin_walk *w, struct zc_error *err)
{
    const json_t *rule = json_array_get(w->layout, w->index);
    json_t *nodes = json_object_get(rule, "nodes");
    json_auto_t *overlapping = placement_overlapping(w, rule);
    zc_autofree const char **ids = calloc(json_object_size(nodes) + 1, sizeof(*ids));
    struct placement x = {.p = p,
                          .walk = w,
                          .tag = pin_rule_tag(rule),
                          .replicas = pin_rule_replicas(rule),
                          .ring = ids ? placement_ring(nodes, ids) : NULL,
                          .nodes = ids,
                          .overlapping = overlapping};
    if (!x.ring)
        return zc_error_set(err, -ENOMEM, "out of memory");
    int r =
        zc_vfs_each_object(p->vfs, zc_json_text(rule, "path"), placement_file, &x, &w->links, err);
    zc_ring_free(x.ring);
    return r;
}
