/* SPDX-License-Identifier: Apache-2.0 */
/* The table of lost changes. It is sorted, because renaming a directory without the permission to
 * delete leaves an entry for each of its files, and every upload searches them. */
#include "data/staging/losses/table.h"

#include "base/buf.h"
#include "base/digest.h"
#include "base/text.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

void loss_free(struct loss *loss)
{
    if (!loss)
        return;
    free(loss->identity);
    free(loss->path);
    free(loss->credentials);
    free(loss->version);
    free(loss);
}

struct loss *loss_copy(const struct loss *like)
{
    struct loss *loss = malloc(sizeof(*loss));
    if (!loss)
        return NULL;
    *loss = *like;
    loss->identity = strdup(like->identity);
    loss->path = strdup(like->path);
    loss->credentials = like->credentials ? strdup(like->credentials) : NULL;
    loss->version = strdup(like->version ? like->version : "");
    if (loss->identity && loss->path && loss->version && !loss->credentials == !like->credentials)
        return loss;
    loss_free(loss);
    return NULL;
}

enum zc_loss_kind loss_final_kind(const struct loss *loss)
{
    if (loss->kind == ZC_LOSS_DEFERRED)
        return ZC_LOSS_DELETION;
    return loss->kind == ZC_LOSS_UNRECORDED ? ZC_LOSS_FRAGMENT : loss->kind;
}

/* The ID is a hash, so that it stays valid across an upgrade and a crash. */
void loss_get_id(const struct loss *loss, char id[RECORD_ID + 1])
{
    uint64_t hash = zc_hash64(loss->kind, loss->identity, strlen(loss->identity));
    hash = zc_hash64(hash, loss->path, strlen(loss->path));
    snprintf(id, RECORD_ID + 1, "%0*" PRIx64, RECORD_ID, hash >> (64 - 4 * RECORD_ID));
}

static int loss_compare(const struct loss *loss, const char *identity, const char *path)
{
    int order = strcmp(loss->identity, identity);
    return order ? order : strcmp(loss->path, path);
}

/* Returns the index of the first entry that does not precede the path. */
static size_t loss_table_seek(const struct loss_table *t, const char *identity, const char *path)
{
    size_t low = 0, high = t->n;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (loss_compare(t->at[middle], identity, path) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct loss_range loss_table_at(const struct loss_table *t, const char *identity, const char *path)
{
    size_t from = loss_table_seek(t, identity, path), to = from;
    while (to < t->n && loss_compare(t->at[to], identity, path) == 0)
        to++;
    return (struct loss_range){from, to};
}

/* Kinds that end by the same rule share one entry of a path. */
static enum zc_loss_kind kind_of_entry(enum zc_loss_kind kind)
{
    return kind == ZC_LOSS_MAPPING || kind == ZC_LOSS_EMPTY_FILE ? ZC_LOSS_WRITE : kind;
}

struct loss_range loss_table_find(const struct loss_table *t, const char *identity,
                                  const char *path, enum zc_loss_kind kind)
{
    struct loss_range all = loss_table_at(t, identity, path);
    for (size_t i = all.from; i < all.to; i++) {
        if (kind_of_entry(t->at[i]->kind) == kind_of_entry(kind))
            return (struct loss_range){i, i + 1};
    }
    return (struct loss_range){all.to, all.to};
}

struct loss *loss_table_get(const struct loss_table *t, const char *identity, const char *path,
                            enum zc_loss_kind kind)
{
    struct loss_range found = loss_table_find(t, identity, path, kind);
    return found.from < found.to ? t->at[found.from] : NULL;
}

struct loss_range loss_table_below(const struct loss_table *t, const char *identity,
                                   const char *dir)
{
    zc_autofree char *prefix = t->n ? zc_text_format("%s%s", dir, *dir ? "/" : "") : NULL;
    if (!prefix)
        return (struct loss_range){0};
    size_t from = loss_table_seek(t, identity, prefix), to = from, len = strlen(prefix);
    while (to < t->n && strcmp(t->at[to]->identity, identity) == 0 &&
           strncmp(t->at[to]->path, prefix, len) == 0)
        to++;
    return (struct loss_range){from, to};
}

void loss_table_remove(struct loss_table *t, struct loss_range range, loss_filter *selects,
                       void *user)
{
    size_t kept = range.from;
    for (size_t i = range.from; i < range.to; i++) {
        struct loss *loss = t->at[i];
        if (selects && !selects(loss, user)) {
            t->at[kept++] = loss;
            continue;
        }
        t->count[loss->kind]--;
        loss_free(loss);
    }
    if (kept == range.to)
        return;
    memmove(t->at + kept, t->at + range.to, (t->n - range.to) * sizeof(struct loss *));
    t->n -= range.to - kept;
}

bool loss_table_insert(struct loss_table *t, struct loss *take)
{
    if (!take || !zc_grow(t->at, t->capacity, t->n + 1)) {
        loss_free(take);
        return false;
    }
    struct loss_range place = loss_table_find(t, take->identity, take->path, take->kind);
    loss_table_remove(t, place, NULL, NULL);
    memmove(t->at + place.from + 1, t->at + place.from,
            (t->n++ - place.from) * sizeof(struct loss *));
    take->serial = ++t->serial;
    t->count[take->kind]++;
    t->at[place.from] = take;
    return true;
}

void loss_table_free(struct loss_table *t)
{
    loss_table_remove(t, (struct loss_range){0, t->n}, NULL, NULL);
    free(t->at);
}

int loss_table_inherit(struct loss_table *t)
{
    int r = 0;
    autotable left = *t;
    *t = (struct loss_table){0};
    for (size_t i = 0; i < left.n; i++) {
        struct loss *loss = left.at[i];
        loss->facts.inherited = true;
        loss->kind = loss_final_kind(loss);
        if (!loss_table_insert(t, loss))
            r = -ENOMEM;
    }
    left.n = 0;
    return r;
}

void loss_table_each(const struct loss_table *t, zc_stage_loss_fn *fn, void *user)
{
    for (size_t i = 0; i < t->n; i++) {
        const struct loss *loss = t->at[i];
        char id[RECORD_ID + 1];
        loss_get_id(loss, id);
        if (!loss_is_tentative(loss))
            fn(user, id, loss->identity, loss->path, loss->kind);
    }
}
