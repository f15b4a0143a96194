/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory cache: data structures and functions that the files of this module share.
 *
 * A directory is an append-only table of entries. An entry whose object was replaced or deleted is
 * marked VFS_GONE and keeps its index, because the kernel may still use its inode number. The
 * readdir order is stored separately (struct vfs_order). The whole table is dropped when the kernel
 * has forgotten all its inodes and nothing pins it.
 *
 * Lock order: vfs->lock (which directories exist), then one dir->lock (its entries, orders, state
 * and waiters). Neither is held across a call into the fetcher, the cache or a backend, or across a
 * callback.
 */
#ifndef ZC_VFS_INTERNAL_H
#define ZC_VFS_INTERNAL_H

#include "fs/vfs/prefetch/engine.h"
#include "fs/vfs/vfs.h"
#include "fs/vfs/view/views.h"

#include "base/lock.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#define VFS_ROOT_DIR 1u
/* Approximate memory use of one entry. A directory counts as VFS_DIR_ENTRIES entries. */
#define VFS_NAME_BYTES 64u
#define VFS_DIR_ENTRIES 8u
#define VFS_COMPACT_MIN                                                                            \
    1000u /* deleted entries that a directory may have without being compacted */
/* Deadline for a request that revalidates cached metadata. */
#define VFS_REVALIDATE_DEADLINE (15 * ZC_NS_PER_S)
/* How long the kernel may cache synthetic directories. It is short because sources are added and
 * removed, and a new lookup costs no request to a store. */
#define VFS_SYNTHETIC_NS ZC_NS_PER_S

enum vfs_entry_flags {
    VFS_DIR = 1,
    VFS_GONE = 2,
    VFS_SEEN = 4, /* the listing in progress has returned this entry */
    /* With VFS_GONE: a read found the version missing, and no listing has shown yet whether the
     * file was replaced or deleted. */
    VFS_STALE = 8,
    VFS_MTIME_NS = 16,   /* the entry's text begins with its mtime in nanoseconds */
    VFS_DIGEST = 32,     /* the version is stored as the 16 bytes of an MD5 ETag */
    VFS_KERNEL_REF = 64, /* the kernel has been given a reference to the inode */
    VFS_ORDERED = 128    /* already in the readdir order that the current listing builds */
};

/* Special value of vfs_entry.checked_s: the entry is a staged file (see staged_table.h). */
#define VFS_STAGED_S UINT32_MAX
/* Special value of checked_s, with VFS_GONE: this mount has removed the entry or given its name to
 * another file. The kernel may be opening the old file at this moment, so it can still be opened
 * while it is fully cached. For a directory, it means that its path no longer refers to it. */
#define VFS_UNLINKED_S (UINT32_MAX - 1)
/* Special value of checked_s, for a directory with VFS_GONE: the store no longer has the directory
 * or its contents. */
#define VFS_VANISHED_S (UINT32_MAX - 2)

/* A directory entry. There may be millions, so it takes only 24 bytes plus its text. */
struct vfs_entry {
    union {
        uint64_t size; /* size of a file */
        struct {
            uint32_t child; /* number of the directory; 0 while it is not in memory */
            uint32_t watch; /* see dir_watch.h */
        };
    };
    uint32_t text;      /* offset of its name and version in vfs_dir.text */
    uint32_t mtime_s;   /* mtime, unless VFS_MTIME_NS is set */
    uint32_t checked_s; /* vfs time of the last confirmation by the store, or a special value */
    uint16_t owner;     /* index into vfs->owners, plus the VFS_OWN_* flags */
    uint8_t name_len;
    uint8_t flags;
};

/* Flag in vfs_entry.owner: the entry's text contains an explicit st_ino, instead of the one derived
 * from its name and version. */
#define VFS_EXPLICIT_INO 0x8000u
/* Flag in vfs_entry.owner: the directory's mtime comes from a local change. The store dates that
 * change by its own clock, and applications would mistake the store's slightly different time for a
 * second change. On a file, it means that an application has set the mtime, which listings do not
 * report. */
#define VFS_LOCAL_MTIME 0x4000u

enum vfs_dir_state { VFS_UNLISTED, VFS_LISTED };

/* Limits the checks of a directory's subdirectories (dir_check.c). */
struct vfs_check_budget {
    uint32_t period_s, cycle_s; /* vfs times at which they began */
    uint32_t spent;             /* checks in this period that applications have asked for */
    uint32_t ahead;             /* checks in this period that a scan has started for siblings */
};

/* A source of the file system. The struct outlives the removal of the source, because directories
 * may still refer to it. */
struct zc_vfs_source {
    struct zc_list link; /* in vfs->sources or vfs->removed */
    struct zc_vfs *v;
    struct zc_vfs_source_config cfg; /* its strings point to the copies below */
    char *at, *identity, *former, *location;
    uint64_t at_hash; /* hash of `at`; 0 for "" */
    int64_t since_ns; /* wall-clock time at which the source was added */
    bool keys_only;   /* the store has only keys, and no real directories */
    struct zc_fetch_src *fetch;
    struct zc_vfs_view *_Atomic view; /* its own kernel view, or NULL */

    struct zc_stage_source stage;   /* used only if cfg.writable */
    _Atomic unsigned early_unlinks; /* its share of zc_vfs.early_unlinks */
    /* Deferred deletions that began before this zc_now_ns() give up if their saves fail. */
    _Atomic int64_t unlinks_due_ns;
    struct vfs_dir *root; /* pinned until removal; NULL for a source at "" */
    /* For a source at "": the store's attributes of its root, under vfs->root's lock. Other sources
     * keep them in the entry of their root directory. */
    struct zc_attr root_attr;
    _Atomic uint32_t root_checked_s; /* vfs time at which the store returned them; 0: never */
    _Atomic uint32_t root_retry_s;   /* after a failed query: vfs time of the next attempt */
    uint32_t root_watch;             /* vfs_entry.watch for root_attr */
    struct zc_job attrs_job;         /* zc_vfs_apply_attrs */
    _Atomic bool root_asking;
    _Atomic bool refusal_logged;      /* see vfs_refuse_write */
    _Atomic bool closed;              /* the removal is ending its downloads, or has done so */
    _Atomic bool removed;             /* set under vfs->ops_lock */
    unsigned ops;                     /* operations in progress; under vfs->ops_lock */
    struct zc_vfs_source_stats stats; /* counters of this source */
    /* The source began under a release that kept no table of own links, so all its links are
     * trusted. */
    bool links_unrecorded;
    _Atomic bool unrecorded_link_logged;
    /* While the store is unreachable: the vfs time until which known directories count as valid, and
     * with vfs_serves_expired all cached metadata. 0: the last request reached the store. */
    _Atomic uint32_t unreachable_until_s;
    _Atomic uint32_t unreachable_count; /* number of consecutive failures to reach the store */
    /* Wall-clock time since which no writable source of this cache has shown any of its files;
     * INT64_MAX: unknown. */
    _Atomic int64_t unchanged_since_ns;
    _Atomic int64_t round_trip_ns; /* see recent.h; 0: unknown */
    /* State of recursive listings, which fill several directories with one request. */
    _Atomic uint32_t short_run; /* number of consecutive short listings */
    _Atomic uint32_t dir_names; /* moving average of the entries per directory */
    /* By depth: the estimated number of keys below a directory that has subdirectories, or 0. */
    _Atomic uint32_t subtree_keys[16];
    bool pages_cheap;      /* copy of the backend's trait; lookups may outlive the backend */
    _Atomic bool no_trees; /* the store does not support recursive listings, or refused one */
    _Atomic bool outdated; /* the source is frozen, and a replaced file has been logged */
    _Atomic bool in_order; /* the store's pages arrive in readdir order */
    /* Vfs time until which prefetching is suspended; 0: it is not. */
    _Atomic uint32_t prefetch_paused_until_s;
    _Atomic uint32_t foreign_misses; /* one bit per recent miss: another node owns its file */
};

/* A directory in memory. metadata/invariants.c states the relations among its members. */
struct vfs_dir {
    uint32_t id;
    uint64_t serial;           /* unique; unlike `id`, it is never reused */
    uint32_t parent;           /* id of the parent; 0 for the root */
    uint32_t parent_index;     /* index of this directory's entry in the parent */
    struct zc_vfs_source *src; /* NULL for a synthetic directory above the sources */
    /* Path relative to the source ("" for its root), or relative to the mount for a synthetic
     * directory. A rename replaces it, so two reads may differ. A string that was read stays valid
     * while the directory is pinned. */
    char *_Atomic path;
    char **old_paths; /* paths from before renames, which other threads may still be reading */
    uint32_t old_path_count;
    /* Hash of the directory's original path, from which the st_ino of its entries is derived. */
    uint64_t path_hash;
    _Atomic uint32_t pins;     /* users that keep it in memory; incremented under vfs->lock */
    _Atomic uint64_t krefs;    /* kernel references to its entries */
    _Atomic uint32_t children; /* subdirectories that are in memory */
    /* Inodes that were renamed into this directory and keep a number from another one. */
    _Atomic uint32_t renamed_in;
    struct zc_list renamed_out; /* struct vfs_moved: inodes numbered here that were renamed */
    _Atomic uint32_t used;      /* vfs->round of the last use */
    uint32_t asked;        /* vfs->round in which the kernel was last asked to prune its inodes */
    _Atomic bool opened;   /* a file in it has been opened, and may still be open */
    _Atomic bool unlinked; /* this mount has removed the directory */

    _Atomic bool prefetched; /* directory prefetch has fetched a file in it */

    pthread_mutex_t lock;
    struct vfs_entry *entries;
    uint32_t n, cap; /* entries in use, including deleted ones; entries allocated */
    uint32_t live;
    uint32_t *index; /* hash table from names to entries; index_cap is a power of two */
    uint32_t index_cap;
    uint32_t unmigrated; /* the entries below this number are only in old_index */
    uint32_t *old_index; /* the previous hash table, of half the size; NULL once it is migrated */
    char *text;          /* names and versions of the entries */
    uint32_t text_len, text_cap;
    struct vfs_order *order; /* readdir order of all entries; NULL until it is needed */
    bool disordered;         /* entries were added since `order` was built */
    /* Wall-clock time at which an entry last got a mode or mtime that listings do not report; 0:
     * never. Only this table has those attributes, so it stays in memory. */
    int64_t local_attrs_ns;
    int64_t own_mode_ns;       /* wall-clock time at which this mount last gave an entry any mode */
    uint32_t edits;            /* number of local namespace changes in this directory */
    uint32_t last_mtime_query; /* index of the last subdirectory whose mtime was requested */
    uint32_t mtime_query_run;  /* length of the current run of consecutive such requests */
    struct vfs_order *partial_order; /* readdir order of the listing in progress, or NULL */
    enum vfs_dir_state state;
    uint32_t listed_s;       /* vfs time of the last complete listing */
    int64_t marker_ns;       /* mtime of the directory marker in that listing; see zc_vfs_marker */
    bool listing;            /* a listing is in progress */
    bool wanted;             /* a caller needs that listing to the end, not just one name */
    _Atomic bool awaited;    /* an application has waited for that listing */
    bool torn;               /* that listing may lack names that changed after it began */
    bool tried_index;        /* the cache index was already searched for a persisted listing */
    unsigned single_lookups; /* single-name lookups sent since the last listing */
    unsigned lookups;        /* all lookups since the last listing */
    struct zc_list queries;  /* struct vfs_query: single-name lookups in flight */
    struct vfs_changes *changes; /* names changed while requests were in flight, or NULL */
    uint32_t list_log_position;  /* vfs_changes_now() at the start of the current listing */
    struct zc_list waiters;      /* struct vfs_wait */
    struct zc_list next_waiters; /* those for which the listing in progress began too early */
    struct vfs_group *groups;    /* prefetch state per group of entries; NULL before a cache miss */
    uint32_t groups_n, grouped;  /* number of groups; number of entries that they cover */
    uint32_t opened_files;       /* if it has a single group: one bit per entry that was opened */
    uint32_t example; /* 1 + the index of the subdirectory that prefetch imitates; 0: none */
    struct prefetch_feedback feedback;

    struct vfs_bookmark *bookmark; /* where the last listing has stopped early, or NULL */
    bool only_continued;           /* VFS_LISTED rests on continued listings alone (bookmark.c) */

    /* The greatest age and earliest origin of the current listing's cached pages; 0: none. */
    int64_t list_age_ns, list_oldest_ns;
    /* When the store was asked for the listing in progress, and for the last complete one. 0:
     * before this daemon started. */
    int64_t list_asked_ns, listed_ns;
    int64_t looked_up_ns; /* when the store last confirmed a single name */

    /* See scan.h. */
    struct {
        struct zc_list readers; /* struct vfs_scan */
        uint8_t *marks;         /* one bit per entry: a scan may have answered its last lookup */
        uint32_t marks_size;    /* in bytes */
        uint32_t names, last;   /* names answered since the last listing; index of the last one */
        int64_t answered_ns;    /* when a scan last answered a lookup */
        /* The time of the entries on the last listing's first page, and when its last page came. */
        uint32_t first_page_s, last_page_s;
    } scan;
    /* See raced_open.h. */
    struct {
        uint64_t name_hash;
        int64_t until_ns;
    } raced;
    /* See recent.h. */
    _Atomic int64_t existed_ns; /* when the store last showed a key in or below the directory */
    int64_t first_page_ns;      /* when the first page of the last listing arrived */

    /* Values of zc_vfs.contradictions. */
    struct {
        _Atomic uint64_t last;   /* after the last contradiction in this directory */
        uint64_t before_listing; /* at the start of the listing in progress */
        uint64_t before_listed;  /* at the start of the last complete listing */
    } contradiction;

    uint32_t names_sum; /* sum of the hashes of the live entries' names */
    /* State of dir_check.c for this directory, and for its subdirectories. */
    struct {
        uint32_t compared_s; /* listed_s of the last listing, even if it was invalidated since */
        uint32_t begun_s;    /* the same, or the start of a later check; 0: a check is due */
        int64_t until_ns;    /* when the timer of the last check fires */
        int64_t read_ns;     /* when an application last opened the directory; 0: never */
        bool ahead;          /* a sibling's getattr began the last check, and none has used it */
    } check;
    struct vfs_check_budget check_budget, scan_budget;

    struct vfs_sweep *sweep;              /* the last dentry sweep, or NULL */
    _Atomic int64_t check_opens_until_ns; /* for vfs_open_needs_lookup; 0 without a sweep */

    struct vfs_hidden_name *hidden; /* names that are unlinked here, but not yet in the store */
};

#define VFS_STAGED_BUCKETS 256u

/* An inode that zc_vfs_replace_inode created for a writer whose retry has not arrived; see
 * zc_vfs_expects_writer. The table is direct-mapped, so a later inode may overwrite the slot. */
#define VFS_AWAITED 64u
#define VFS_AWAITED_NS (10 * ZC_NS_PER_S) /* generous, because the writer may be descheduled */
struct vfs_awaited {
    _Atomic uint64_t node;
    _Atomic int64_t until_ns;
};

#define VFS_REMOTE_CHANGE_SLOTS 512u

struct vfs_owner {
    uint32_t mode, uid, gid;
    uint32_t archived; /* 0 or 1; not a bool, so that the struct has no padding */
};

/*
 * The inode map (inode_map.c) tracks renamed inodes. An inode number is derived from a position: a
 * directory and an index in its table. A renamed file or directory moves to another position but
 * keeps its number, because the kernel continues to use it.
 */
struct vfs_moved;
struct vfs_moves {
    pthread_mutex_t lock; /* a leaf lock */
    void *tree[2];        /* tsearch(3) trees, keyed by inode number and by position */
    _Atomic uint32_t n;
};

struct zc_vfs {
    struct zc_vfs_config cfg;
    uint64_t serials;       /* last directory serial; under `lock` */
    _Atomic uint64_t epoch; /* grows whenever the serial of an inode may have changed */
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    int64_t start_ns;
    uint32_t uid, gid; /* user and group of the daemon */

    pthread_rwlock_t lock;
    struct vfs_dir **dirs; /* indexed by directory number */
    struct vfs_dir *root;  /* the root directory, which is never dropped */
    uint32_t dirs_n, dirs_cap;
    uint32_t *free_ids;
    uint32_t free_n;

    /* serializes adding and removing sources; held while a removal waits */
    pthread_mutex_t sources_lock;
    /* Of struct zc_vfs_source. Changed under both sources_lock and ops_lock. */
    struct zc_list sources, removed;
    struct zc_worker alias_worker; /* zc_vfs_run_for_aliases */
    struct zc_worker check_worker; /* the timers of dir_check.c */

    struct vfs_moves moves;

    struct own_links *own_links;
    _Atomic bool has_trusted_sources; /* all links of some present or past source are trusted */

    pthread_mutex_t owners_lock;
    struct vfs_owner *owners;
    uint32_t owners_n;

    /* Time of the last remote change of each path, indexed by the path's hash. A local change of
     * the same path that was in flight at that time may be the older of the two. */
    _Atomic int64_t remote_changes[VFS_REMOTE_CHANGE_SLOTS + 1];
    struct zc_change_times *change_times; /* for sources that are not given the cluster's */
    _Atomic uint64_t contradictions;      /* see contradiction.h */
    _Atomic bool open_retry_reserved;
    _Atomic bool has_close_to_open; /* such a source has been added */
    /* See failed_lookups.h. */
    struct {
        pthread_mutex_t lock; /* a leaf lock */
        struct zc_list list;
        _Atomic unsigned count;
    } failed_lookups;

    pthread_mutex_t name_locks_mutex; /* a leaf lock */
    /* The granted and the waiting struct vfs_name_lock. */
    struct zc_list name_locks, name_lock_waiters;
    _Atomic unsigned name_lock_count;

    /* protects `written`; taken after a directory's lock */
    pthread_mutex_t staged_lock;
    struct zc_list written[VFS_STAGED_BUCKETS]; /* struct zc_staged_name, hashed by entry */
    _Atomic uint64_t staged_count;
    struct vfs_awaited awaited[VFS_AWAITED]; /* indexed by inode number */

    _Atomic uint64_t entries, dirs_live;
    struct zc_vfs_stats stats; /* counters */
    /* When the store last reported a change; initially the time of the mount. */
    _Atomic int64_t changed_ns;
    pthread_mutex_t ops_lock;
    struct zc_list edits;           /* struct edit: those in progress; under ops_lock */
    _Atomic unsigned early_unlinks; /* answered, but not complete; changed under ops_lock */
    pthread_cond_t ops_idle;
    struct zc_list ops; /* struct vfs_op */
    _Atomic bool ending;
    /* Shared by all prefetch engines. Only the locks of workers are taken under it. */
    pthread_mutex_t prefetch_lock;
    struct prefetch_engine prefetch;
    struct zc_tallies tallies; /* the misses of spans (prefetch/spans.c), without a cluster */
    unsigned tally_reports;    /* changes whose result is awaited; under ops_lock */
    struct vfs_follows follows;
    struct vfs_views views;
    _Atomic uint64_t refresh_checks[256]; /* see refresh_should_check */
    struct zc_worker dir_worker; /* writes directory markers and finishes directory renames */
    struct zc_list emptied;      /* struct vfs_pending_marker; under ops_lock */
    unsigned markers;            /* marker writes in flight; under ops_lock */
    struct zc_worker trimmer;
    struct zc_job trim;
    uint64_t keep; /* number of entries above which unused directories are dropped */
    /* A directory needs compaction or has vanished; see trim_compact. */
    _Atomic bool needs_compaction;
    _Atomic uint32_t round; /* counts trimmer passes, about one per second */
    _Atomic(zc_vfs_prune_fn *) let_go;
    _Atomic(void *) let_go_user;
    _Atomic(zc_vfs_invalidate_dentry_fn *) expire;
    _Atomic(void *) expire_user;
};

/* An operation in progress. A shutdown cancels its request and waits for it to end. */
struct vfs_op {
    struct zc_list link;
    struct zc_vfs_source *src; /* NULL if the operation uses no source */
    struct zc_req *req;        /* NULL if it only waits for another operation's request */
};

#define VFS_DIRS_MAX (1u << 24) /* the FUSE layer reserves the top byte of inode numbers */
static inline uint64_t vfs_node(uint32_t dir, uint32_t index)
{
    return (uint64_t)dir << 32 | index;
}

/* ttl.c: TTLs */
/* Returns the vfs clock, in seconds. It is never 0. */
uint32_t vfs_now_s(struct zc_vfs *v);
/* Returns how many nanoseconds metadata of d stays valid if the store confirmed it at checked_s. A
 * checked_s of 0 means that it was invalidated. */
int64_t vfs_valid_ns(struct zc_vfs *v, const struct vfs_dir *d, uint32_t checked_s);
bool vfs_fresh(struct zc_vfs *v, const struct vfs_dir *d, uint32_t checked_s);
/* Returns true if d has a complete listing of any age, which a continued one is not. Under
 * d->lock. */
bool vfs_dir_is_complete(const struct vfs_dir *d);
/* Returns true if d has a complete listing whose TTL has not expired. Under d->lock. */
bool vfs_dir_fresh(struct zc_vfs *v, struct vfs_dir *d);
/* Returns true if the listing is valid, but due for a background refresh. Under d->lock. */
bool vfs_dir_expires_soon(struct zc_vfs *v, struct vfs_dir *d);
/* refresh.c: starts the refreshes that are due above a file that is being opened. Without locks. */
void vfs_refresh_ancestors(struct zc_vfs *v, uint64_t node);
/* The same for a directory that an application lists, and for its ancestors. */
void vfs_refresh_listed(struct zc_vfs *v, struct vfs_dir *d);
/* Returns how long a negative entry stays valid if the store reported the name missing at
 * said_s. */
int64_t vfs_negative_ttl_ns(struct zc_vfs *v, const struct vfs_dir *d, uint32_t said_s);
/* Returns how long the attributes of a source's root stay valid. 0: getattr queries the store. */
int64_t vfs_root_valid_ns(struct zc_vfs *v, struct zc_vfs_source *s);
/* Returns true if the source uses expired names while its store is unreachable. */
bool vfs_serves_expired(const struct zc_vfs_source *s);
/* Returns true shortly after vfs_mark_unreachable. */
bool vfs_is_unreachable(struct zc_vfs *v, const struct zc_vfs_source *s);
static inline bool vfs_is_close_to_open(const struct vfs_dir *d)
{
    return d->src && d->src->cfg.close_to_open;
}
/* Returns true if waits in d count toward the advice to give up the default of writable sources. */
static inline bool vfs_charges_close_to_open(const struct vfs_dir *d)
{
    return vfs_is_close_to_open(d) && d->src->cfg.close_to_open_is_default;
}
/* Records that the source's store is unreachable. Returns true if it was reachable before. */
bool vfs_mark_unreachable(struct zc_vfs *v, struct zc_vfs_source *s);
/* Returns the deadline for a request that revalidates cached metadata. */
int64_t vfs_revalidate_deadline(struct zc_vfs_source *s);

/* active_ops.c: operations in progress */
/* Registers an operation; src may be NULL. -ESHUTDOWN during an unmount, -ESTALE if the source was
 * removed. */
int vfs_op_begin(struct zc_vfs *v, struct vfs_op *op, struct zc_vfs_source *src,
                 struct zc_req *req);
void vfs_op_end(struct zc_vfs *v, struct vfs_op *op);
/* Cancel, and wait for, the operations of one source, or of all sources if src is NULL. */
void vfs_ops_cancel(struct zc_vfs *v, const struct zc_vfs_source *src);
void vfs_ops_wait(struct zc_vfs *v, const struct zc_vfs_source *src);

/* Like zc_vfs_lookup_current, but never downloads (lookup.c). */
void vfs_lookup_current(struct zc_vfs *v, uint64_t parent, const char *name, pid_t thread,
                        zc_vfs_lookup_fn *fn, void *user);

/* A name lock (name_lock.c), either granted to an operation or waiting. */
struct vfs_name_lock {
    struct zc_list link; /* in zc_vfs.name_locks or zc_vfs.name_lock_waiters */
    const struct zc_vfs_source *src;
    const char *path, *to; /* locked paths, or NULL; must stay valid until the release */
    bool tree;             /* also locks everything below these paths */
    bool asks;             /* a lookup or listing in a directory; waits only for `tree` locks */
    bool destroys; /* the operation deletes or replaces the file at `to`, or else at `path` */
    bool opens;    /* an open for reading, which waits only for locks with `destroys` */
    bool taken;
    /* Called without locks after another lock was released, so that the waiter can try again. */
    void (*go)(struct vfs_name_lock *);
};
/* Acquires the name lock. Returns false if it has to wait; h->go is then called later. */
bool vfs_name_lock_acquire(struct zc_vfs *v, struct vfs_name_lock *h);
/* Like vfs_name_lock_acquire, but only waits for conflicting locks and acquires nothing. */
bool vfs_name_lock_wait(struct zc_vfs *v, struct vfs_name_lock *h);
/* Releases the name lock, if it was acquired, and calls the waiters on this thread. */
void vfs_name_lock_release(struct zc_vfs *v, struct vfs_name_lock *h);
/* The kinds of operation that are waiting for the release of a name lock. */
enum vfs_demand {
    VFS_DEMAND_NONE,
    VFS_DEMAND_NAME, /* a change of the locked name itself */
    VFS_DEMAND_OTHER /* only opens, or changes of a directory above it */
};
enum vfs_demand vfs_name_lock_demand(struct zc_vfs *v, const struct vfs_name_lock *held);
bool vfs_dir_is_locked(struct zc_vfs *v, const struct vfs_dir *d);
/* Returns true if an operation has locked a name strictly below the directory `path`. */
bool vfs_is_locked_below(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path);

/* source_alias.c */
struct vfs_aliases {
    struct vfs_alias {
        struct zc_vfs_source *src;
        char *path; /* in src; "" if all of src lies at or below the original path */
    } *at;
    size_t n, cap;
};
/* Appends the paths under which other sources show `path` of s. 0 or -ENOMEM. */
int vfs_aliases_find(struct zc_vfs_source *s, const char *path, struct vfs_aliases *out);
void vfs_aliases_free(struct vfs_aliases *aliases);
/* Returns true if the directory is being renamed, or was renamed after a request was sent with
 * `path` (a value read from d->path). The response to that request must then be discarded. */
static inline bool vfs_response_is_obsolete(struct zc_vfs *v, const struct vfs_dir *d,
                                            const char *path)
{
    return d->path != path || vfs_dir_is_locked(v, d);
}

/* Handover: each function saves its part of the state, or loads it after the directories are
 * loaded. */
void vfs_moves_state(struct zc_vfs *v, struct zc_state *s);
void vfs_staged_table_state(struct zc_vfs *v, struct zc_state *s);
void vfs_markers_state(struct zc_vfs *v, struct zc_state *s);
void vfs_table_state(struct zc_vfs *v, struct zc_state *s, struct vfs_dir *d);

/* dir.c: directories in memory */
/* Return the directory that an inode is, or the one that contains it, pinned. NULL if there is
 * none. */
struct vfs_dir *vfs_dir_of_node(struct zc_vfs *v, uint64_t node);
struct vfs_dir *vfs_dir_containing(struct zc_vfs *v, uint64_t node, uint32_t *index);
/* Returns the entry of an inode, or NULL. On success its directory is pinned and locked until
 * vfs_dir_leave. */
struct vfs_entry *vfs_entry_enter(struct zc_vfs *v, uint64_t node, struct vfs_dir **d);
void vfs_dir_leave(struct zc_vfs *v, struct vfs_dir *d);
struct vfs_dir *vfs_dir_by_id(struct zc_vfs *v, uint32_t id);
/* Brings the subdirectory at entry `index` of `parent` into memory, which must not have it yet.
 * NULL if the entry is no directory. Under v->lock, held for writing. */
struct vfs_dir *vfs_dir_load(struct zc_vfs *v, struct vfs_dir *parent, uint32_t index);
static inline void vfs_dir_pin(struct vfs_dir *d)
{
    atomic_fetch_add(&d->pins, 1);
}
void vfs_dir_unpin(struct zc_vfs *v, struct vfs_dir *d);
int vfs_dirs_init(struct zc_vfs *v);
/* Grows the directory table to hold the numbers below `cap`. 0 or -ENOMEM. */
int vfs_dirs_grow(struct zc_vfs *v, uint32_t cap);
/* Allocates the directory with this number, not yet linked to a parent. Takes ownership of the
 * path. NULL without memory. */
struct vfs_dir *vfs_dir_new(struct zc_vfs *v, uint32_t id, char *take_path,
                            struct zc_vfs_source *src);
void vfs_dirs_free(struct zc_vfs *v);
/* Iterates in pre-order over the in-memory directories at and below `top`. Returns the directory
 * after d, or NULL at the end. Under v->lock. */
struct vfs_dir *vfs_dir_next(struct zc_vfs *v, const struct vfs_dir *top, struct vfs_dir *d);
/* Returns the subdirectory at entry `index` of d if it is in memory, else NULL. Under v->lock. */
struct vfs_dir *vfs_dir_at(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* Frees the paths from before renames. No thread may still be reading them. */
void vfs_dir_forget_paths(struct vfs_dir *d);
/* Drops the directory from memory if nothing references it, and returns true in that case. */
bool vfs_dir_drop(struct zc_vfs *v, uint32_t id);
/* Drops all unreferenced directories of a removed source. */
void vfs_dirs_drop_source(struct zc_vfs *v, const struct zc_vfs_source *s);
/* Returns the error for an inode that cannot be used as a directory: -ESTALE or -ENOTDIR. */
int vfs_not_dir(struct zc_vfs *v, uint64_t node);
/* Returns the inode number by which the kernel knows the directory. */
uint64_t vfs_dir_node(struct zc_vfs *v, const struct vfs_dir *d);

/* Returns the path of a name in d, relative to the same root as d->path. The caller frees it. */
char *vfs_entry_path(const struct vfs_dir *d, const char *name);
/* Returns the path in the mount of a name in d, or of d itself if name is NULL. The caller frees
 * it. */
char *vfs_mount_path(const struct vfs_dir *d, const char *name);
/* Returns the subdirectory `name` of a synthetic directory, and creates it with `attr` if needed.
 * It is the root of `src`, or another synthetic directory if src is NULL. It stays pinned until
 * vfs_dir_unmake. NULL without memory. */
struct vfs_dir *vfs_dir_make(struct zc_vfs *v, struct vfs_dir *parent, const char *name,
                             const struct zc_attr *attr, struct zc_vfs_source *src);
/* Removes such a directory from its parent and unpins it. Returns true if the parent is empty
 * afterwards. */
bool vfs_dir_unmake(struct zc_vfs *v, struct vfs_dir *d);
struct vfs_dir *vfs_dir_parent(struct zc_vfs *v, struct vfs_dir *d);
/* Returns the pinned parent of d, and d's index in it. NULL if d is the root of its source. */
struct vfs_dir *vfs_dir_pin_parent(struct zc_vfs *v, struct vfs_dir *d, uint32_t *index);

/* Returns true if the directory's source has been removed. */
static inline bool vfs_dir_removed(const struct vfs_dir *d)
{
    return d->src && atomic_load_explicit(&d->src->removed, memory_order_acquire);
}
/* Returns 0 if the directory is usable, -ESTALE if its source was removed, or -ENOENT if it was
 * deleted. */
static inline int vfs_dir_dead(const struct vfs_dir *d)
{
    if (vfs_dir_removed(d))
        return -ESTALE;
    return atomic_load(&d->unlinked) ? -ENOENT : 0;
}
/* Maps the error of an operation in d to the one for the application: a cancellation caused by the
 * removal of the source becomes -ESTALE. */
static inline int vfs_dir_error(const struct vfs_dir *d, int err)
{
    return err == -ECANCELED && vfs_dir_removed(d) ? -ESTALE : err;
}

/* invalidate.c: returns the parent directory of a path in a source, and the last component in
 * `name`. NULL if that directory is not in memory. Under v->lock. */
struct vfs_dir *vfs_path_find(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                              char name[ZC_NAME_BYTES]);
/* Like vfs_path_find, but pins the result. Without locks. */
struct vfs_dir *vfs_path_pin(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                             char name[ZC_NAME_BYTES]);
/* Returns the directory at a path, or NULL if it is not in memory. Under v->lock. */
struct vfs_dir *vfs_path_dir(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path);

/* invalidate.c: call this after a local change of an entry that began at since_ns. If another node
 * has changed the same name in the meantime, invalidates the entry, because only the store knows
 * which change came last. Under d->lock. */
void vfs_invalidate_if_raced(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, int64_t since_ns);
/* Invalidates a directory or tree of a source without knowing of a change. Without locks. */
void vfs_expire(struct zc_vfs *v, struct zc_vfs_source *s, const char *path, bool tree);
/* Returns false if the kernel caches no such name of d. Its invalidation would then only wait for the
 * directory's lock, and could hold up a handover. */
static inline bool vfs_kernel_caches(const struct vfs_dir *d, bool is_dir)
{
    return is_dir || !vfs_is_close_to_open(d);
}
/* Invalidates the kernel's attributes of a directory. Locks may be held. */
static inline void vfs_invalidate_dir_attrs(struct zc_vfs *v, uint64_t node)
{
    zc_vfs_invalidate_dentry(v, node, "", true);
}
/* Invalidates the kernel's entries for the deleted and replaced names of d. Without locks. */
void vfs_invalidate_gone(struct zc_vfs *v, struct vfs_dir *d);
/* Returns true if an open must fail with ESTALE, so that the kernel looks the name up again,
 * because its dentry is outdated (dentry_sweep.h). Without locks. */
bool vfs_open_needs_lookup(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);

/* promotion_wait.c: calls fn, possibly during the call, once no staged file hides a remote change
 * at or below `name` in d, or below d if `name` is NULL. Without locks. */
void vfs_await_promotion(struct zc_vfs *v, struct vfs_dir *d, const char *name,
                         void (*fn)(void *user), void *user);
/* A cheap check. If it returns false, vfs_await_promotion would not wait. */
bool vfs_may_await_promotion(struct zc_vfs *v, const struct vfs_dir *d);

static inline bool vfs_entry_is_staged(const struct vfs_entry *e)
{
    return e->checked_s == VFS_STAGED_S && !(e->flags & VFS_GONE);
}
static inline bool vfs_entry_is_unlinked(const struct vfs_entry *e)
{
    return e->checked_s == VFS_UNLINKED_S && e->flags & VFS_GONE;
}

/* dir_marker.c: markers of emptied directories */
/* Call this after this mount has created or removed a name in d. Updates d's mtime, and schedules a
 * marker if d has become empty. Without locks. */
void vfs_names_changed(struct zc_vfs *v, struct vfs_dir *d);
/* The same without the mtime, for a change that applications have already seen. */
void vfs_names_stored(struct zc_vfs *v, struct vfs_dir *d);

/* dir_retention.c */
/* An emptied directory that waits for its marker. */
struct vfs_pending_marker {
    struct zc_list link; /* in zc_vfs.emptied */
    struct zc_job job;
    struct vfs_dir *d; /* pinned */
    _Atomic bool cancelled;
};
/* Returns true if an emptied directory below `path` still waits for its marker. With `inclusive`,
 * the directory at `path` counts too. */
bool vfs_marker_is_pending(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path,
                           bool inclusive);
/* Cancels the pending marker of a directory that another node or a gateway has created, removed or
   renamed. */
void vfs_marker_cancel(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path);
/* Returns true if a file is staged, a name is locked or a marker is pending in or below the
 * directory at `path`. */
bool vfs_has_pending_work(struct zc_vfs *v, const struct zc_vfs_source *s, const char *path);
/* Returns true if the entry is a directory that exists although the store may have no key below it,
   because of work that this mount has not finished there. Under d->lock. */
bool vfs_entry_is_retained(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);
/* The store has got a key in d. Makes lookups and listings that are already in flight keep d and
 * its ancestors, even if their responses lack them. Without locks. */
void vfs_dir_confirm_ancestors(struct zc_vfs *v, struct vfs_dir *d);

/* attr.c: attributes */
/* Returns the cached attributes of the mount's root. */
void vfs_root_node(struct zc_vfs *v, struct zc_node *out);
/* Returns the attributes to show for a source's root, or for a synthetic directory if s is NULL.
 * `known` has the store's attributes, or is NULL. */
struct zc_attr vfs_root_attr(struct zc_vfs *v, const struct zc_vfs_source *s,
                             const struct zc_attr *known);
/* If the inode, an entry of d, is the root of a source, limits node->valid_ns to that root's
 * remaining TTL. Without locks. */
void vfs_root_limit(struct zc_vfs *v, struct vfs_dir *d, struct zc_node *node);
/* Returns the source whose root is entry `index` of d, or NULL. Without locks. */
struct zc_vfs_source *vfs_source_at(struct zc_vfs *v, struct vfs_dir *d, uint32_t index);

/* writability.c */
/* Returns the source whose root is this inode, or NULL. Without locks. */
struct zc_vfs_source *vfs_source_with_root(struct zc_vfs *v, uint64_t node);
/* Returns -EROFS for a change in the read-only source s, and logs a remedy the first time. s is
 * NULL for a synthetic directory. */
int vfs_refuse_write(struct zc_vfs_source *s);

/* trim.c: shrinks the directory cache, on the thread v->trimmer. */
void vfs_trim_init(struct zc_vfs *v);
/* Schedules a trimmer pass, because the directory cache may be too large. */
static inline void vfs_trim_wake(struct zc_vfs *v)
{
    zc_worker_post(&v->trimmer, &v->trim, zc_now_ns() + ZC_NS_PER_S);
}
/* Returns true if the directory has many more deleted entries than live ones. Under d->lock. */
static inline bool vfs_dir_needs_compaction(const struct vfs_dir *d)
{
    return d->n - d->live > d->live + VFS_COMPACT_MIN;
}
static inline uint64_t vfs_cached_entries(struct zc_vfs *v)
{
    return atomic_load(&v->entries) + VFS_DIR_ENTRIES * atomic_load(&v->dirs_live);
}
static inline void vfs_dir_use(struct zc_vfs *v, struct vfs_dir *d)
{
    uint32_t round = atomic_load_explicit(&v->round, memory_order_relaxed);
    if (atomic_load_explicit(&d->used, memory_order_relaxed) != round)
        atomic_store_explicit(&d->used, round, memory_order_relaxed);
}

/* sources.c */
void vfs_sources_free(struct zc_vfs *v);

/* recover.c: resumes the renames and uploads that an earlier mount left, before the source is used.
 * Waits for the renames, unless the source has `recovers_in_background`. */
void vfs_recover(struct zc_vfs *v, struct zc_vfs_source *s);

#endif
