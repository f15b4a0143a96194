/* SPDX-License-Identifier: Apache-2.0 */
/* The attribute records of one source: an array with a hash index, which grows up to a limit. */
#include "backend/attrs/internal.h"

#include "backend/aws/text.h"
#include "backend/shared_mtimes.h"
#include "base/digest.h"
#include "base/log.h"

#define TABLE_FIRST 64U
#define TABLE_BY_ETAG 1ULL /* this bit of a version's hash is clear for a time and size */

uint64_t zc_attrs_key(const char *dir, const char *path)
{
    return zc_shared_mtimes_key("", dir, path);
}

static uint64_t table_hash_version(const char *version)
{
    const char *etag;
    int64_t mtime_s;
    uint64_t size, hash = zc_hash64(0, version, strlen(version));
    bool by_time = s3_text_version_parse(version, &etag, &mtime_s, &size) == 0 && !etag;
    return by_time ? hash & ~TABLE_BY_ETAG : hash | TABLE_BY_ETAG;
}

/* A node that has seen only one ETag may version that content by time and size (backend/s3/etag.c),
 * while other nodes use the ETag. */
static bool table_has_version(const struct attrs_record *r, const struct zc_attr *stored)
{
    char by_time[S3_VERSION_MAX + 1];
    uint64_t hash = table_hash_version(stored->version);
    if (!((hash ^ r->version) & TABLE_BY_ETAG))
        return hash == r->version;
    if (r->version & TABLE_BY_ETAG) /* new content has a second ETag, which this node would use */
        return true;
    s3_text_version("", 0, stored->mtime_ns, stored->size, by_time);
    return table_hash_version(by_time) == r->version;
}

/* Returns the slot of the index that has the key, or would take it. */
static uint32_t *table_slot(const struct zc_attrs *t, uint64_t key)
{
    uint32_t mask = 2 * t->cap - 1;
    uint32_t at = (uint32_t)zc_hash64(t->registry->seed, &key, sizeof(key)) & mask;
    while (t->index[at] && t->records[t->index[at] - 1].key != key)
        at = (at + 1) & mask;
    return &t->index[at];
}

/* Returns a copy of the key's record, or zeros. */
static struct attrs_record table_get(const struct zc_attrs *t, uint64_t key)
{
    uint32_t position = t->n ? *table_slot(t, key) : 0;
    return position ? t->records[position - 1] : (struct attrs_record){0};
}

static void table_count(struct zc_attrs *t, const struct attrs_record *r, int step)
{
    for (unsigned i = 0; i < ATTRS_PENDING_FLAGS; i++) {
        if (r->flags & ATTRS_UNSAVED << i)
            t->pending[i] += (uint32_t)step;
    }
}

/* Returns the flags for an unsaved record. `flags` has its own and those of its predecessor. */
static uint64_t table_unsaved_flags(uint64_t flags)
{
    uint64_t unsaved = ATTRS_UNSAVED;
    if (flags & (ZC_ATTRS_EXPLICIT | ATTRS_URGENT))
        unsaved |= ATTRS_URGENT;
    if (flags & (ZC_ATTRS_EXECUTABLE | ATTRS_PROGRAM))
        unsaved |= ATTRS_PROGRAM;
    return unsaved;
}

/* Orders records by descending value: executables, set times, other times and tombstones, and among
 * equals the newest first. */
static int table_compare(const void *a, const void *b)
{
    const struct attrs_record *x = a, *y = b;
    uint64_t x_rank = ZC_MIN(x->flags & ATTRS_FLAGS, (uint64_t)ZC_ATTRS_EXECUTABLE);
    uint64_t y_rank = ZC_MIN(y->flags & ATTRS_FLAGS, (uint64_t)ZC_ATTRS_EXECUTABLE);
    if (x_rank != y_rank)
        return x_rank > y_rank ? -1 : 1;
    return (x->sequence < y->sequence) - (x->sequence > y->sequence);
}

static void table_evict(struct zc_attrs *t)
{
    uint64_t lost = 0;
    qsort(t->records, t->n, sizeof(*t->records), table_compare);
    for (uint32_t i = ZC_ATTRS_KEPT; i < t->n; i++) {
        lost |= t->records[i].flags & ATTRS_FLAGS;
        table_count(t, &t->records[i], -1);
    }
    t->n = ZC_ATTRS_KEPT;
    if (!t->identity || !(lost & ~t->dropped))
        return;
    t->dropped |= lost;
    zc_warn("%s: over %u files have recorded attributes, which is the limit, so other mounts lose "
            "the oldest %s; mount code and environments as a source of their own",
            t->identity, ZC_ATTRS_KEPT,
            lost & ZC_ATTRS_EXECUTABLE ? "executable bits" : "modification times");
}

/* Makes space in a full table. Returns false if memory is exhausted. */
static bool table_make_space(struct zc_attrs *t)
{
    uint32_t cap = t->cap ? ZC_MIN(2 * t->cap, ZC_ATTRS_MAX) : TABLE_FIRST;
    uint32_t *index = calloc(2 * (size_t)cap, sizeof(*index));
    if (!index || !zc_resize(t->records, cap)) {
        free(index);
        zc_warn("out of memory: other mounts may lack a file's executable bit or time");
        return false;
    }
    if (t->n == cap)
        table_evict(t);
    free(t->index);
    t->index = index;
    t->cap = cap;
    for (uint32_t i = 0; i < t->n; i++)
        *table_slot(t, t->records[i].key) = i + 1;
    return true;
}

static void table_put(struct zc_attrs *t, const struct attrs_record *r)
{
    if (t->n == t->cap && !table_get(t, r->key).sequence && !table_make_space(t))
        return;
    uint32_t *slot = table_slot(t, r->key);
    if (*slot)
        table_count(t, &t->records[*slot - 1], -1);
    else
        *slot = ++t->n;
    t->records[*slot - 1] = *r;
    table_count(t, r, 1);
}

bool attrs_merge(struct zc_attrs *table, const struct attrs_record *record, bool saved)
{
    pthread_mutex_lock(&table->registry->lock);
    struct attrs_record known = table_get(table, record->key);
    bool later = record->sequence > known.sequence;
    if (later) {
        struct attrs_record added = *record;
        if (!saved && added.flags & ATTRS_FLAGS && !(added.flags & ATTRS_UNSAVED))
            added.flags |= ATTRS_RELAYED;
        table_put(table, &added);
    } else if (saved && record->sequence == known.sequence && known.flags & ATTRS_PENDING) {
        known.flags &= ~(uint64_t)ATTRS_PENDING;
        table_put(table, &known);
    }
    pthread_mutex_unlock(&table->registry->lock);
    return later;
}

unsigned attrs_pending(struct zc_attrs *table)
{
    unsigned pending = 0;
    pthread_mutex_lock(&table->registry->lock);
    for (unsigned i = 0; i < ATTRS_PENDING_FLAGS; i++)
        pending |= table->pending[i] ? ATTRS_UNSAVED << i : 0;
    pthread_mutex_unlock(&table->registry->lock);
    return pending;
}

void attrs_mark_unsaved(struct zc_attrs *table, uint64_t wanted)
{
    pthread_mutex_lock(&table->registry->lock);
    for (uint32_t i = 0; i < table->n; i++) {
        struct attrs_record *r = &table->records[i];
        if (r->flags & ATTRS_PENDING || !(r->flags & wanted))
            continue;
        r->flags |= table_unsaved_flags(r->flags);
        table_count(table, r, 1);
    }
    pthread_mutex_unlock(&table->registry->lock);
}

bool zc_attrs_is_empty(const struct zc_attrs *table)
{
    return !table || !table->n;
}

static struct attrs_record table_read(struct zc_attrs *t, uint64_t key)
{
    pthread_mutex_lock(&t->registry->lock);
    const struct attrs_record r = table_get(t, key);
    pthread_mutex_unlock(&t->registry->lock);
    return r;
}

struct zc_attrs_value zc_attrs_find(struct zc_attrs *table, uint64_t key,
                                    const struct zc_attr *stored)
{
    const struct attrs_record r = table_read(table, key);
    if (r.sequence && !r.flags)
        return (struct zc_attrs_value){.revoked = true, .made_ns = r.sequence};
    if ((stored->version && !table_has_version(&r, stored)) ||
        zc_shared_mtimes_stored_again(stored->mtime_ns, r.stored_ns))
        return (struct zc_attrs_value){0};
    return (struct zc_attrs_value){.flags = r.flags & ATTRS_FLAGS,
                                   .mtime_ns = r.mtime_ns,
                                   .mode = (r.flags & ATTRS_MODE) >> ATTRS_MODE_SHIFT,
                                   .made_ns = r.sequence};
}

bool zc_attrs_is_foreign(struct zc_attrs *table, uint64_t key)
{
    const struct attrs_record r = table_read(table, key);
    return r.flags & ATTRS_FLAGS && !(r.flags & ATTRS_OWN);
}

bool zc_attrs_set(struct zc_attrs *table, uint64_t key, const struct zc_attr *stored,
                  struct zc_attrs_value value, char text[ZC_ATTRS_TEXT])
{
    int64_t now_ns = zc_wall_ns();
    struct attrs_record r = {.key = key,
                             .version = table_hash_version(stored->version),
                             .mtime_ns = value.mtime_ns,
                             .flags = value.flags | ATTRS_OWN};
    if (value.flags) /* earlier releases recognize a tombstone by its empty flags */
        r.flags |= (uint64_t)value.mode << ATTRS_MODE_SHIFT;
    pthread_mutex_lock(&table->registry->lock);
    const struct attrs_record known = table_get(table, key);
    if (stored->mtime_ns)
        table->store_clock_ns = stored->mtime_ns;
    /* The clocks of the store and of the previous writer may be ahead of this node's. */
    r.stored_ns = ZC_MAX(now_ns, table->store_clock_ns);
    r.stored_ns = ZC_MAX(r.stored_ns, known.stored_ns);
    r.sequence = ZC_MAX(now_ns, known.sequence + (known.sequence < INT64_MAX));
    r.flags |= table_unsaved_flags(value.flags | known.flags);
    bool needed = (value.flags | known.flags) & ATTRS_FLAGS;
    if (needed)
        table_put(table, &r);
    pthread_mutex_unlock(&table->registry->lock);
    if (needed)
        attrs_format(table->id, &r, text);
    return needed;
}

bool zc_attrs_text_describes(const char *text, const char *path)
{
    uint64_t id;
    struct attrs_record r;
    return attrs_parse(text, &id, &r) == 0 && r.flags && r.key == zc_attrs_key("", path);
}
