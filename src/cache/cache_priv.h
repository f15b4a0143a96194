/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What cache.c (open, close, figures), hold.c (opening and making files), object.c (held objects),
 * budget.c (room and eviction) and verify.c (checks) share.
 *
 * Locks: zc_cache.lock covers the table, the policy, the budget and the counts of held objects;
 * index_push functions may be called under it (they take the index's own lock and never wait). No
 * file is touched under it: who needs to, marks the slot SLOT_BUSY, lets go of the lock, and wakes
 * `changed` afterwards.
 */
#ifndef ZC_CACHE_PRIV_H
#define ZC_CACHE_PRIV_H

#include "cache/index.h"
#include "cache/policy.h"
#include "cache/store.h"
#include "cache/table.h"

#include "base/list.h"

#include <pthread.h>
#include <stdatomic.h>

#define CACHE_MARKS 64
#define CACHE_USED 64    /* files remembered to be in use (pieces.c) */
#define CACHE_BLOCK 4096 /* what a file takes on disk is counted in these */

struct zc_cobj {
    struct zc_objid id;
    uint64_t size;
    uint32_t slot; /* SLOT_NONE once dropped */
    uint32_t nchunks;
    int fd;
    unsigned shift; /* chunk size = 1 << shift */
    _Atomic int state;
    /* under the cache's lock: */
    uint32_t refs, present;
    bool recorded;           /* the index knows of it */
    _Atomic bool doubted;    /* as its slot was: the holder has the chunks checked that it uses */
    bool torn;               /* bytes may lie in chunks that are not recorded */
    _Atomic bool shared;     /* see give_is_shared */
    uint64_t reserved;       /* charged, and not of a recorded chunk */
    uint64_t committed;      /* charged for recorded chunks */
    uint64_t copies;         /* of both, about so much is of pieces that other nodes own */
    uint64_t missed;         /* bytes read that there was no space for */
    uint64_t borrower;       /* while the slot is LENT */
    char *source, *path;     /* until complete */
    _Atomic uint64_t bits[]; /* recorded chunks; none while complete from the start */
};

/* Whose the files are: give.c. */
enum cache_owner { CACHE_OURS, CACHE_GIVING, CACHE_GIVEN };

enum disk_state { DISK_NORMAL, DISK_UNSTABLE, DISK_DOWN };

struct zc_cache {
    struct store *store;
    struct zc_index *index;
    struct zc_policy *policy;
    uint64_t chunk_size, seed;
    unsigned shift;
    bool keep, rebuilt;
    bool trusted;        /* all was as the index said when the cache was opened */
    bool takes_free;     /* its size follows from the room on the disk */
    bool half_open;      /* zc_cache_open failed: what is on disk is not told by the index */
    _Atomic bool untidy; /* a file could not be removed: the next open looks for such */

    _Atomic int given;        /* enum cache_owner; written under `lock` */
    _Atomic int64_t given_ns; /* the table is wrong of files that were changed since; 0: of none */
    bool left_over;           /* given, but nobody has it */
    unsigned unlinking;       /* files that are being removed at the moment; under `lock` */
    bool inherited;           /* from a daemon that may still read it */
    bool guest;               /* that daemon's until zc_cache_tidy: stays, whatever happens */

    pthread_mutex_t lock;
    pthread_cond_t changed; /* a slot is not BUSY any more, or room was made */
    struct table table;
    uint64_t capacity, used, evicting; /* evicting: of used, on its way out */
    uint64_t held_copies;              /* the sum of zc_cobj.copies */
    uint64_t complete, doubted;
    uint32_t held, held_most; /* objects with an open file; how many there may be */
    bool held_told;
    int64_t sealed_ns; /* files of SLOT_UNSEEN that were changed since are doubted; 0: none are */
    struct cache_mark {
        uint16_t number;
        bool own; /* see zc_cache_mark_own */
        uint64_t gone;
    } marks[CACHE_MARKS]; /* at number % CACHE_MARKS */
    uint16_t mark_last;
    struct zc_list retired; /* retire.c */
    /* The file system's free space above the floor, as estimated since it was last asked: bytes,
       and files that can still be made. */
    uint64_t floor, files_floor;
    int64_t room, files, room_checked_ns;
    uint64_t expected; /* bytes that the cache had space for when it was opened */
    int64_t crowd_said_ns;
    uint64_t disk_size;  /* bytes of the file system when the cache was opened */
    uint64_t room_since; /* reserved since then */
    uint64_t
        unwritten; /* reserved and not recorded: may not show in the file system's figures yet */
    int64_t full_until_ns; /* the disk was full: nothing new until then */
    /* And no more than did fit, until a little later. */
    uint64_t bound;
    int64_t bound_until_ns;

    pthread_mutex_t disk_lock; /* these; innermost */
    enum disk_state disk;
    int64_t disk_errors_at[3];
    int64_t disk_quiet_ns; /* DISK_UNSTABLE ends then */
    _Atomic int64_t down_until_ns;

    struct zc_cache_stats stats; /* what is counted */

    /* Under `lock`. recalling: calls of it that have not returned. */
    void (*recall)(void *user, uint64_t borrower);
    void *recall_user;
    unsigned recalling;

    /* Under `lock`. */
    bool (*spare)(void *user, struct zc_objid id, uint64_t size);
    void *spare_user;
    uint64_t spare_most; /* bytes; 0: no bound */
    struct cache_used {
        uint32_t slot;
        int64_t until_ns;
    } in_use[CACHE_USED];

    pthread_cond_t work;     /* with `lock`: for the evictor */
    int64_t pressed_ns;      /* when somebody last had to evict for itself, or nearly so */
    uint64_t ahead;          /* bytes that the evictor then keeps free; 0: none runs */
    _Atomic bool stop;       /* written under `lock` */
    pthread_cond_t stopping; /* with `lock`: it was written */
    bool evictor_runs, verifier_runs, tidier_runs, tidied;
    pthread_t evictor, verifier, tidier;
};

/* cache.c: ends the threads of the cache. */
void cache_end_threads(struct zc_cache *c);

/* give.c */
/* Has the cache's new owner changed this file? */
bool give_is_changed(const struct zc_cache *c, const struct stat *st);
/* May the former owner still read this unfinished file, which it had open when it gave the cache?
   Then nothing may be written to it. */
bool give_is_shared(struct zc_cobj *o);

/* blocks.c: the resident, which nobody holds, keeps whole chunks only. Called and returns with the
   lock, lets go of it. */
void blocks_drop(struct zc_cache *c, uint32_t slot);

/* hold.c */
/* How many objects may have their files open, by the process's limit. */
uint32_t hold_most(void);
void cache_cobj_free(struct zc_cobj *o);
/* Has this file been changed since its cache was sealed? */
bool cache_is_changed(const struct zc_cache *c, const struct stat *st);

/* object.c */
static inline uint64_t cache_blocks(uint64_t bytes)
{
    return (bytes + CACHE_BLOCK - 1) & ~(uint64_t)(CACHE_BLOCK - 1);
}
uint64_t cache_chunk_len(uint64_t size, unsigned shift, uint32_t chunk);
static inline uint32_t cache_nchunks(uint64_t size, unsigned shift)
{
    return (uint32_t)((size >> shift) + ((size & (((uint64_t)1 << shift) - 1)) != 0));
}
/* What the index keeps of an object. */
struct rec_obj cache_record(const struct zc_cache *c, const char *source, const char *path,
                            uint64_t size, bool complete);
/* What the chunks of an object are charged. bits: NULL for all. */
uint64_t cache_charge(uint64_t size, unsigned shift, const uint64_t *bits);
/* The slot of the resident, which is not BUSY, or SLOT_NONE. Under the lock, lets go of it to
   wait. */
uint32_t cache_find_idle(struct zc_cache *c, struct zc_objid id);
/* Under the lock: the work on a BUSY slot's file is over. */
void cache_idle(struct zc_cache *c, struct slot *s);
/* Under the lock: a BUSY slot without bytes for a new resident. 0 or negative errno. */
int cache_add(struct zc_cache *c, struct zc_objid id, uint64_t size, uint32_t *slot);
/* Takes that back, as its file could not be made. */
void cache_unadd(struct zc_cache *c, uint32_t slot);
/* Under the lock: the resident is on its way out, nobody may use it; waiters wait for `changed`. */
void cache_doom(struct zc_cache *c, uint32_t slot);
/* Under the lock, after that: the slot is free, and the index forgets what it knew (if it was
 * recorded). */
void cache_forget(struct zc_cache *c, uint32_t slot, bool recorded);
/* Gives back what the object has reserved; under the lock. */
void cobj_unreserve(struct zc_cache *c, struct zc_cobj *o, uint64_t bytes);
/* Bits of a partial object that nobody holds. */
static inline uint64_t *slot_bits(struct slot *s, unsigned shift)
{
    return cache_nchunks(s->size, shift) > 64 ? s->u.words : &s->u.word;
}
/* Makes holes of the chunks that are not in bits. */
int cache_punch(int fd, uint64_t size, unsigned shift, const uint64_t *bits);
/* The disk has shown itself to be broken, and is left alone for a while. */
bool cache_bypassed(struct zc_cache *c);

/* mark.c */
/* A resident goes; under the lock. */
void mark_gone(struct zc_cache *c, const struct slot *s);
/* A part of it has gone: this node's own, or what other nodes own. Under the lock. */
void mark_cut(struct zc_cache *c, struct slot *s, bool own);

/* pieces.c */
/* Has nobody else the file open or mapped? 0; -EAGAIN: somebody has; else it cannot be known. After
   0, who opens the file waits until the descriptor is closed, or its lease given back. */
int pieces_alone(int fd);
/* Bytes of an object that no other node owns: UINT64_MAX for all. Under the lock, with c->spare. */
uint64_t pieces_own(const struct zc_cache *c, struct zc_objid id, uint64_t size);
/* Does another node own the piece that this chunk is in? Under the lock. */
bool pieces_is_copy(const struct zc_cache *c, const struct zc_cobj *o, uint32_t chunk);
/* Was the file found to be in use, a moment ago? Under the lock. */
bool pieces_in_use(const struct zc_cache *c, uint32_t slot);
/* Frees the pieces of the resident that other nodes own, or when it has none of these, as many of
   its last pieces as make `need` bytes. -1: all of it would have to go, and nothing was done; else
   the bytes freed, 0 when the file turned out to be in use. The resident is neither held nor busy.
   Called and returns with the lock held, lets go of it. */
int64_t pieces_cut(struct zc_cache *c, uint32_t slot, uint64_t need);

/* spare.c */
/* A new resident in the policy, under the lock. */
void spare_mark(struct zc_cache *c, uint32_t slot);

/* budget.c */
/* Do copies in open files take as much as they may? Under the lock. */
bool budget_has_copies(const struct zc_cache *c);
/* Charges bytes, and files that are to be made, evicting as needed. grows: what for, as
 * zc_policy_victim has it. copy: for what another node owns, or may own, so that nearly nothing of
 * this node's own goes for it. 0 with the lock held; -ENOSPC with the lock not held. Called without
 * it. */
int budget_take(struct zc_cache *c, uint64_t bytes, unsigned files, uint32_t grows, bool copy);
/* The disk did not take what was reserved, with err (ENOSPC, EDQUOT). Called without the lock. */
void budget_full(struct zc_cache *c, int err);
/* Gives back; under the lock. */
void budget_give(struct zc_cache *c, uint64_t bytes);
/* Has the borrower close its file, which would keep the space. Without the lock. */
void budget_recall(struct zc_cache *c, uint64_t borrower);
/* Do other files fill the disk, so that the cache is much smaller than it may be? Called and
   returns with the lock held, may let go of it. */
bool budget_crowded(struct zc_cache *c);
/* Evicts spare objects beyond their bound. Called and returns with the lock held, lets go of it. */
void budget_trim(struct zc_cache *c);
/* Evicts a resident that is neither held nor busy: called and returns with the lock held, lets go
   of it. Bytes freed. */
uint64_t budget_evict(struct zc_cache *c, uint32_t slot);

/* Frees the list of those that were retired. */
void retire_forget(struct zc_cache *c);

/* A slot that was doomed: its file may go. Who borrowed it is told first. */
struct victim {
    uint32_t slot;
    bool lent;
    struct zc_objid id;
    uint64_t borrower;
};
/* Under the lock. */
struct victim cache_victim(struct zc_cache *c, uint32_t slot);
/* Recalls it and unlinks its file; a failure is counted and remembered. Without the lock, before
 * cache_forget. */
void cache_unlink(struct zc_cache *c, const struct victim *v);

/* Starts the thread that evicts ahead of those who reserve. 0 or negative errno. */
int budget_start(struct zc_cache *c);

/* verify.c */
/* Reads the recorded chunks back. 1: all have their sums; 0: one has not; negative errno. bits:
   NULL for all. give_up (or NULL) is asked for each megabyte: true ends it with -EAGAIN; reading
   then is gentle on the page cache. */
int verify_file(struct zc_cache *c, struct zc_objid id, int fd, uint64_t size, const uint64_t *bits,
                bool (*give_up)(struct zc_cache *c, void *user), void *user);
/* Is so little checked before it is held, else chunk by chunk while it is? */
bool verify_at_once(const struct zc_cache *c, uint64_t size);
/* Starts the thread that looks for kept files that were changed, and checks what is doubted before
   somebody asks for it. 0 or negative errno. */
int verify_start(struct zc_cache *c);
/* Is something left of an earlier mount whose file was not looked at? */
bool verify_has_unseen(const struct zc_cache *c);
/* After an unclean end: files that the index does not know go, and records without a file. */
int verify_folder(struct zc_cache *c);

#endif
