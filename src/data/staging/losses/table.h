/* SPDX-License-Identifier: Apache-2.0 */
/* The table of lost changes. It uses no lock, clock or I/O. */
#ifndef ZC_STAGE_LOSSES_TABLE_H
#define ZC_STAGE_LOSSES_TABLE_H

#include "data/staging/recovery/comparison.h"
#include "data/staging/recovery/record.h"

struct loss {
    enum zc_loss_kind kind;
    struct zc_stage_source *source; /* NULL while it is not mounted */
    char *identity, *path;
    char *credentials; /* as in zc_stage_source; NULL: unknown */
    /* For a deletion, the version that stays; "": unknown. For a fragment, the base version. */
    char *version;
    /* Since the epoch. For a deletion, the mtime of the file that stays, which release 0.8.0 needs in
     * a handover; 0: unknown. For a fragment, its last write. Otherwise the time of the loss. */
    int64_t time_ns;
    struct fragment_facts facts; /* for a fragment */
    uint64_t serial;
    int64_t due_ns, interval_ns; /* of the next comparison with the store; 0: none is due */
};

/* Returns a copy of `like` that owns copies of its texts, or NULL without memory. */
struct loss *loss_copy(const struct loss *like);
void loss_free(struct loss *loss);
/* Returns the entry's ID, which has the form of a staged file's. */
void loss_get_id(const struct loss *loss, char id[RECORD_ID + 1]);
/* Returns the kind that the entry has once its daemon has ended. */
enum zc_loss_kind loss_final_kind(const struct loss *loss);
/* Returns true if the change is not lost as long as its daemon runs. */
static inline bool loss_is_tentative(const struct loss *loss)
{
    return loss->kind != loss_final_kind(loss);
}

/* Initialize it to zero. */
struct loss_table {
    struct loss **at; /* sorted by source and path */
    size_t n, capacity;
    size_t count[ZC_LOSS_KINDS];
    uint64_t serial; /* of the latest entry */
};
void loss_table_free(struct loss_table *t);
#define autotable __attribute__((cleanup(loss_table_free))) struct loss_table

/* Indexes of entries. An empty range of a path is where its entries belong. */
struct loss_range {
    size_t from, to;
};
struct loss_range loss_table_at(const struct loss_table *t, const char *identity, const char *path);
/* Returns the path's entry of this kind. Writes, mappings and empty files count as one kind. */
struct loss_range loss_table_find(const struct loss_table *t, const char *identity,
                                  const char *path, enum zc_loss_kind kind);
/* Returns that entry, or NULL. */
struct loss *loss_table_get(const struct loss_table *t, const char *identity, const char *path,
                            enum zc_loss_kind kind);
/* Returns the entries below a directory, which is "" for the root. */
struct loss_range loss_table_below(const struct loss_table *t, const char *identity,
                                   const char *dir);
/* Adds an entry, which replaces the one that loss_table_find returns. Returns false if `take` is NULL, or
 * without memory. */
[[nodiscard]] bool loss_table_insert(struct loss_table *t, struct loss *take);
/* Removes the entries of the range for which `selects` returns true, or all if it is NULL. */
typedef bool loss_filter(struct loss *loss, void *user);
void loss_table_remove(struct loss_table *t, struct loss_range range, loss_filter *selects,
                       void *user);
/* Turns the entries of a daemon that has ended into those that the next mount reports. Returns 0 or
 * -ENOMEM. */
[[nodiscard]] int loss_table_inherit(struct loss_table *t);
/* Calls fn for each entry that is not tentative. */
void loss_table_each(const struct loss_table *t, zc_stage_loss_fn *fn, void *user);

#endif
