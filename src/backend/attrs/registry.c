/* SPDX-License-Identifier: Apache-2.0 */
/* The registry of a daemon's attribute tables, and their transfer to other nodes and daemons. */
#include "backend/attrs/internal.h"

#include "base/digest.h"
#include "base/log.h"

#include <errno.h>

/* Limits for the tables of sources that this daemon has not mounted. */
#define REGISTRY_IDLE_TABLES 1024U
#define REGISTRY_IDLE_RECORDS (4 * ZC_ATTRS_MAX)

_Static_assert(sizeof(struct attrs_record) == ATTRS_RECORD_BYTES, "the handover format");

struct zc_attrs_registry *zc_attrs_registry_new(const struct zc_attrs_hooks *hooks)
{
    struct zc_attrs_registry *registry = calloc(1, sizeof(*registry));
    if (!registry)
        return NULL;
    pthread_mutex_init(&registry->lock, NULL);
    zc_list_init(&registry->tables);
    registry->hooks = *hooks;
    registry->seed = (uint64_t)zc_now_ns() ^ (uintptr_t)registry;
    return registry;
}

static void registry_free_table(struct zc_attrs *t)
{
    free(t->identity);
    free(t->records);
    free(t->index);
    free(t);
}

void zc_attrs_registry_free(struct zc_attrs_registry *registry)
{
    if (!registry)
        return;
    zc_list_drain (struct zc_attrs, t, &registry->tables, link)
        registry_free_table(t);
    pthread_mutex_destroy(&registry->lock);
    free(registry);
}

/* Returns a reference to a table, which is created if necessary, or NULL. */
static struct zc_attrs *registry_get(struct zc_attrs_registry *registry, uint64_t id)
{
    struct zc_attrs *found = NULL;
    pthread_mutex_lock(&registry->lock);
    zc_list_each (struct zc_attrs, t, &registry->tables, link) {
        if (t->id == id)
            found = t;
    }
    if (found) {
        zc_list_del(&found->link);
    } else {
        found = malloc(sizeof(*found));
        if (found)
            *found = (struct zc_attrs){.registry = registry, .id = id};
    }
    if (found) {
        found->refs++;
        zc_list_push_back(&registry->tables, &found->link);
    }
    pthread_mutex_unlock(&registry->lock);
    return found;
}

struct zc_attrs *zc_attrs_open(struct zc_attrs_registry *registry, const char *identity)
{
    zc_autofree char *copy = strdup(identity);
    uint64_t id = zc_hash64(0, identity, strlen(identity)) | 1;
    struct zc_attrs *t = copy ? registry_get(registry, id) : NULL;
    pthread_mutex_lock(&registry->lock);
    if (t && !t->identity)
        t->identity = zc_steal_ptr(&copy);
    pthread_mutex_unlock(&registry->lock);
    return t;
}

/* Frees the unreferenced tables that are empty or beyond the limits. Under the lock. */
static void registry_trim(struct zc_attrs_registry *registry)
{
    uint32_t tables = 0, records = 0;
    zc_list_each (const struct zc_attrs, t, &registry->tables, link) {
        tables += !t->refs;
        records += t->refs ? 0 : t->n;
    }
    zc_list_each_safe (struct zc_attrs, t, &registry->tables, link) {
        if (t->refs || (t->n && tables <= REGISTRY_IDLE_TABLES && records <= REGISTRY_IDLE_RECORDS))
            continue;
        if (t->n)
            zc_info("dropped the attribute records of a source that this node has not mounted");
        tables--;
        records -= t->n;
        zc_list_del(&t->link);
        registry_free_table(t);
    }
}

void zc_attrs_close(struct zc_attrs *table)
{
    if (!table)
        return;
    struct zc_attrs_registry *registry = table->registry;
    pthread_mutex_lock(&registry->lock);
    if (--table->refs == 0)
        registry_trim(registry);
    pthread_mutex_unlock(&registry->lock);
}

/* ------------------------------------------------------------------ other nodes */

void zc_attrs_announce(struct zc_attrs *table, struct zc_attrs_notice notice)
{
    const struct zc_attrs_hooks *hooks = &table->registry->hooks;
    notice.identity = table->identity;
    if (hooks->announce)
        hooks->announce(hooks->user, &notice);
    else if (notice.done)
        notice.done(notice.arg);
}

int zc_attrs_merge_text(struct zc_attrs_registry *registry, const char *text)
{
    uint64_t id;
    struct attrs_record record;
    if (attrs_parse(text, &id, &record) < 0)
        return -EBADMSG;
    struct zc_attrs *t = registry_get(registry, id);
    if (!t)
        return -ENOMEM;
    attrs_merge(t, &record, false);
    zc_attrs_close(t);
    return 0;
}

void zc_attrs_export(struct zc_attrs_registry *registry, uint64_t after, struct zc_buf *out)
{
    struct zc_attrs *next = NULL;
    pthread_mutex_lock(&registry->lock);
    zc_list_each (struct zc_attrs, t, &registry->tables, link) {
        if (t->n && t->id > after && (!next || t->id < next->id))
            next = t;
    }
    if (next)
        next->refs++;
    pthread_mutex_unlock(&registry->lock);
    if (!next)
        return;
    attrs_put_number(out, next->id);
    attrs_encode(next, out);
    zc_attrs_close(next);
}

int zc_attrs_import(struct zc_attrs_registry *registry, const void *p, size_t n, uint64_t *after)
{
    uint64_t id = n >= sizeof(id) ? attrs_get_number(p) : 0;
    if (id <= *after)
        return -EBADMSG;
    struct zc_attrs *t = registry_get(registry, id);
    int r = t ? attrs_decode(t, (const char *)p + sizeof(id), n - sizeof(id), false) : -ENOMEM;
    zc_attrs_close(t);
    if (r == 0)
        *after = id;
    return r;
}

/* ------------------------------------------------------------------ handover */

static void registry_save(struct zc_attrs_registry *registry, struct zc_state *s)
{
    pthread_mutex_lock(&registry->lock);
    zc_list_each (struct zc_attrs, t, &registry->tables, link) {
        uint32_t n = t->n * ATTRS_FIELDS;
        if (!n || !zc_state_enter(s, "attribute_table"))
            continue;
        ZC_STATE(s, "id", t->id);
        zc_state_array(s, "records", t->records, sizeof(uint64_t), &n);
        zc_state_leave(s);
    }
    pthread_mutex_unlock(&registry->lock);
}

void zc_attrs_state(struct zc_attrs_registry *registry, struct zc_state *s)
{
    if (!s->loads)
        registry_save(registry, s);
    for (size_t at = 0; zc_state_next(s, "attribute_table", &at); zc_state_leave(s)) {
        uint64_t id = 0;
        uint32_t n = 0;
        ZC_STATE(s, "id", id);
        zc_autofree struct attrs_record *records =
            zc_state_array(s, "records", NULL, sizeof(uint64_t), &n);
        struct zc_attrs *t = records ? registry_get(registry, id) : NULL;
        for (uint32_t i = 0; t && i < n / ATTRS_FIELDS; i++)
            attrs_merge(t, &records[i], false);
        zc_attrs_close(t);
    }
}
