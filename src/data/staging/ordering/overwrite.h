/* SPDX-License-Identifier: Apache-2.0 */
/* The order among several unsent saves of one path. */
#ifndef ZC_STAGE_OVERWRITE_H
#define ZC_STAGE_OVERWRITE_H

#include "data/staging/commit/precondition.h"

#include <stdatomic.h>

/* Serializes the commits of successive saves of one path. The staged files share this struct. */
struct stage_turn {
    atomic_uint files;                       /* reference count */
    _Atomic(const struct zc_staged *) owner; /* the file that may commit; or NULL */
    /* A save whose only complete copy may be the store's current version; or NULL. */
    _Atomic(const struct zc_staged *) unresolved;
    /* Only the owner accesses these members. */
    uint64_t ended;         /* number of completed turns */
    struct stage_base base; /* the base version after the last turn */
};

/* Links between successive saves of one path. */
struct staged_overwrite {
    /* The previous save, with a reference. It is discarded when this file is uploaded, or, unless
     * it is `kept`, when this file is confirmed. */
    struct zc_staged *previous;
    uint64_t previous_change; /* an upload of this change number makes `previous` obsolete */
    bool superseded;          /* this file is the previous save of another file */
    bool kept; /* this save is uploaded although a later one is confirmed (rewrite.c) */
    /* Neither this save nor an earlier one will write the path by itself. The next save reads this
     * without the lock. */
    _Atomic bool idle;
    struct stage_turn *turn; /* NULL: the path has had no other unsent save */
    uint64_t turns_seen;     /* stage_turn.ended when this file last updated its base version */
};

/* Drops a reference to a turn, which may be NULL. */
static inline void turn_unref(struct stage_turn *turn)
{
    if (turn && atomic_fetch_sub(&turn->files, 1) == 1)
        free(turn);
}

/* Returns the turn that `previous` shares with its next save, with a new reference. The caller
 * holds the lock of `previous`. f: the next save, if it may have a commit in progress; otherwise
 * NULL. */
struct stage_turn *turn_join(struct zc_staged *previous, const struct zc_staged *f);
/* Updates the base version with the result of other saves' commits. Under the lock, while the file
 * owns the turn or nothing is being uploaded. */
void turn_update_base(struct zc_staged *f);
/* Tries to acquire the turn, which a file needs to commit or to be paused. After a failure the
 * periodic scan tries again. Under the lock. */
bool turn_take(struct zc_staged *f);
/* Releases the turn, unless the file is committing or paused. Under the lock. */
void turn_leave(struct zc_staged *f);
/* Returns true if a commit of f could replace the only copy of a later save. Under the lock. */
bool turn_is_unresolved(const struct zc_staged *f);
/* Detaches the previous save from f, and returns it with f's reference; or NULL. */
struct zc_staged *overwrite_detach_previous(struct zc_staged *f);

/* The remaining functions are called under the lock. */
/* Returns true if an earlier save of the path is still to be stored. */
bool overwrite_follows_save(const struct zc_staged *f);
/* Tells the next save whether this one, or an earlier one, will still write the path. */
void overwrite_update_idle(struct zc_staged *f);
/* Like overwrite_detach_previous, but only if an upload of f has made the previous save obsolete. */
struct zc_staged *overwrite_take_obsolete(struct zc_staged *f);
/* Notes that the file has lost its name, and with it its next save. */
void overwrite_note_unnamed(struct zc_staged *f);
/* Lets p, which is to become the previous save of a fork, take turns with f. Returns false without
 * memory. */
bool overwrite_prepare_fork(struct zc_staged *f, struct zc_staged *p);
/* Makes p the previous save of f, at f's position, and adds it to the stage, whose lock the caller
 * holds too. */
void overwrite_fork(struct zc_staged *f, struct zc_staged *p);

#endif
