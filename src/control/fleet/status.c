/* SPDX-License-Identifier: Apache-2.0 */
/* See status.h. */
#include "control/fleet/status.h"
#include "base/json.h"

#include <errno.h>
#include <stdckdint.h>
#include <string.h>

#define N(v) ((json_int_t)(v))

/* ------------------------------------------------------------------ the node that is asked */

int zc_kept_parse(const json_t *list, struct zc_kept_of **out, size_t *n, struct zc_error *err)
{
    size_t count = json_array_size(list);
    if (count > ZC_KEPT_MAX)
        return zc_error_set(err, -EINVAL, "more than %d paths at once", ZC_KEPT_MAX);
    zc_autofree struct zc_kept_of *of = calloc(count + 1, sizeof(*of));
    if (!of)
        return zc_error_set(err, -ENOMEM, "no memory");
    for (size_t i = 0; i < count; i++) {
        const json_t *v = json_array_get(list, i);
        of[i].source = json_string_value(json_object_get(v, "source"));
        of[i].prefix = json_string_value(json_object_get(v, "prefix"));
        if (!of[i].source || !of[i].prefix)
            return zc_error_set(err, -EINVAL, "\"kept\" needs \"source\" and \"prefix\"");
        of[i].source_len = strlen(of[i].source);
        of[i].prefix_len = strlen(of[i].prefix);
    }
    *out = zc_steal_ptr(&of);
    *n = count;
    return 0;
}

bool zc_kept_has(const struct zc_kept_of *of, const struct zc_cache_resident *r)
{
    return r->source_len == of->source_len && memcmp(r->source, of->source, of->source_len) == 0 &&
           r->path_len >= of->prefix_len && memcmp(r->path, of->prefix, of->prefix_len) == 0 &&
           (of->prefix_len == 0 || r->path_len == of->prefix_len || r->path[of->prefix_len] == '/');
}

json_t *zc_kept_json(const struct zc_kept_of *of, size_t n)
{
    json_t *out = json_array();
    for (size_t i = 0; i < n; i++)
        json_array_append_new(out, json_pack("{s:I s:I s:I s:I s:b}", "bytes", N(of[i].bytes),
                                             "copy_bytes", N(of[i].copy_bytes), "objects",
                                             N(of[i].objects), "held_bytes", N(of[i].held_bytes),
                                             "absent", of[i].absent));
    return out;
}

/* ------------------------------------------------------------------ the node that asks */

static void sums_add(json_t *to, const char *name, uint64_t n)
{
    json_int_t sum; /* of what other nodes say, which may be anything */
    if (ckd_add(&sum, zc_json_count(to, name), n))
        return;
    json_object_set_new(to, name, json_integer(sum));
}

/* What a node keeps of each row. */
static void sums_rows(json_t *rows, const json_t *status)
{
    size_t i;
    json_t *row;
    const json_t *kept = json_object_get(status, "kept");
    json_array_foreach(rows, i, row)
    {
        size_t first = zc_json_count(row, "first"), end = first + zc_json_count(row, "count");
        for (size_t k = first; k < end; k++) {
            const json_t *one = json_array_get(kept, k);
            sums_add(row, "kept_bytes", zc_json_count(one, "bytes"));
            sums_add(row, "copy_bytes", zc_json_count(one, "copy_bytes"));
            sums_add(row, "held_bytes", zc_json_count(one, "held_bytes"));
            if (zc_json_flag(one, "absent"))
                json_object_set_new(row, "absent", json_true());
        }
    }
}

static void sums_total(json_t *total, const json_t *status)
{
    static const char *const names[][2] = {
        {"cache", "capacity_bytes"}, {"cache", "used_bytes"}, {"cache", "spare_bytes"},
        {"cache", "objects"},        {"opens", "hits"},       {"opens", "misses"},
        {"bytes", "disk"},           {"bytes", "peer"},       {"bytes", "store"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        json_t *room = json_object_get(total, names[i][0]);
        if (!room) {
            room = json_object();
            json_object_set_new(total, names[i][0], room);
        }
        sums_add(room, names[i][1],
                 zc_json_count(json_object_get(status, names[i][0]), names[i][1]));
    }
}

/* Puts a node's own figures, or why there are none, to its row among the members. */
static void sums_member(json_t *members, const char *id, json_t *status,
                        const struct zc_error *error)
{
    size_t i;
    json_t *m;
    json_array_foreach(members, i, m)
    {
        if (!zc_json_is(m, "id", id) || !zc_json_is(m, "standing", "in"))
            continue;
        if (status) {
            json_object_set(m, "status", status);
        } else if (error) {
            json_object_set_new(m, "error", zc_json_string(error->text));
            json_object_set_new(m, "reason", zc_json_string(zc_error_reason(error)));
        }
    }
}

void zc_cluster_sums_add(struct zc_cluster_sums *s, const char *id, json_t *status,
                         const struct zc_error *error)
{
    sums_member(s->members, id, status, error);
    if (!status)
        return;
    sums_total(s->total, status);
    sums_rows(s->rows, status);
}

/* If some nodes lack a source, their pieces are with holders, so those count as kept and not as
 * copies. */
static void sums_count_holders(json_t *row)
{
    uint64_t copies = zc_json_count(row, "copy_bytes");
    uint64_t held = ZC_MIN(zc_json_count(row, "held_bytes"), copies);
    if (zc_json_flag(row, "absent")) {
        sums_add(row, "kept_bytes", held);
        json_object_set_new(row, "copy_bytes", json_integer((json_int_t)(copies - held)));
    }
    json_object_del(row, "held_bytes");
    json_object_del(row, "absent");
}

void zc_cluster_rows_split(json_t *rows, json_t *sources, json_t *paths)
{
    size_t i;
    json_t *row;
    json_array_foreach(rows, i, row)
    {
        sums_count_holders(row);
        const json_t *bytes = json_object_get(row, "bytes");
        double all = (double)json_integer_value(bytes),
               kept = (double)zc_json_count(row, "kept_bytes");
        json_object_del(row, "first");
        json_object_del(row, "count");
        if (bytes)
            json_object_set_new(row, "cached_percent",
                                json_real(all > 0 ? ZC_MIN(100 * kept / all, 100.0) : 100.0));
        json_array_append(bytes ? paths : sources, row);
    }
}
