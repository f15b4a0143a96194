/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of the open-file module. Each source file uses only those listed above it:
 *       readahead.c     read-ahead of backing files from the cache disk
 *       direct_io_formats.c    choice of direct I/O by file format
 *       inode.c     open inodes and their passthrough registration
 *       content.c   the content that the handles of an inode read
 *       access_log.c    the access log
 *       handle.c    the handle table
 *       mmap_tracking.c      writable mappings of passthrough files
 *       process.c   inspection of callers through /proc
 *       last_close.c    last-close detection
 *       deferred.c  threads for operations that block
 *       caller.c    signals and exits of waiting callers
 *       write_commit.c    writes and commits of staged files
 *       write_refusal.c   writes that cannot be staged
 *       open_write.c     opens for writing
 *       open.c      read-only opens, and release
 *       read.c      reads
 *       attr.c      attributes and truncation
 *       lifecycle.c     module lifecycle
 *       handover.c      handover of open files
 *
 * Lock order: an inode bucket's lock comes before the idle list's lock and before the cache's lock.
 */
#ifndef ZC_FILE_INTERNAL_H
#define ZC_FILE_INTERNAL_H

#include "base/worker.h"
#include "data/fetch/disk/disk.h"
#include "data/fetch/loan.h"
#include "fs/file/file.h"
#include "data/staging/stage.h"

#include <pthread.h>
#include <stdatomic.h>

#ifndef FILE_BUCKETS /* the simulation of the write path uses fewer */
#define FILE_BUCKETS 32768
#endif
#define FILE_THREAD_CACHE 256

/* ------------------------------------------------------------------ open files */

/* Summary of the page cache reads that failed recently on a handle. */
struct failed_reads {
    _Atomic int64_t at; /* time of the last failure in ns, or 0 if there was none */
    uint64_t from, to;  /* the byte range that covers the failed reads */
    int err;
};

/* An open file. The struct is reused for later opens and is freed only with the module, so a handle
 * number can be looked up without a lock. */
struct handle {
    _Atomic uint64_t state; /* serial number (upper 32 bits), HANDLE_OPEN, reference count */
    _Atomic uint32_t next;  /* in the free list: slot index of the next handle, plus 1 */
    uint32_t slot;
    pthread_mutex_t lock;     /* protects `failed` */
    struct zc_files *fs;      /* this and all later members are reset for each open */
    struct zc_list maps_link; /* entry in the list of `struct maps` */
    struct zc_list link;      /* entry in the inode's list of handles */
    struct inode *n;
    /* the version being read; NULL for a writer, or if a lease pins it */
    struct zc_object *o;
    struct zc_staged *staged;           /* set if the handle is open for writing */
    struct zc_streams *_Atomic streams; /* read-ahead state; NULL as long as the file is cached */
    bool evictable;                     /* see zc_object_allow_eviction */
    bool writes;
    /* Of a handle that was opened for update but can only read: the error of its writes. Else 0. */
    int write_error;
    _Atomic bool lost_pages; /* such a handle has refused the writeback of a mapping */
    bool internal;           /* opened with ZC_OPEN_INTERNAL */
    /* The process that opened it for writing; 0 if that is unknown or has closed the handle. */
    _Atomic pid_t opener;
    pid_t mapper;         /* that process even after its close, since a mapping may remain; or 0 */
    _Atomic bool flushed; /* a descriptor of it has been closed, so there may be none left */
    /* Since the last commit, it has changed the file or was opened during a replacement. */
    _Atomic bool modifies;
    _Atomic bool bystander; /* it is known never to have changed the file */
    /* The descriptor table of the last write; 0 if that is unknown or has closed the file since. */
    _Atomic uint64_t write_owner;
    /* It takes a command's output: a shell opened it, or it was a standard output or error. */
    _Atomic bool redirected;
    _Atomic bool paged_out; /* the kernel has written pages of a mapping through it */
    /* The process that has closed it and still has to fill a mapping, or 0; and how that died. */
    _Atomic pid_t filler;
    _Atomic enum zc_death filler_death;
    _Atomic int filler_pidfd; /* or -1 */
    bool passthrough;
    /* reads bypass the page cache, and each one is a request to the daemon */
    bool direct;
    bool avoids_disk; /* it prefers direct I/O, because its inode depends on a failed cache disk */
    int format;       /* index of a streaming format (see direct_io_formats.c), or -1 */
    _Atomic unsigned small_reads; /* number of reads that the page cache would have served better */
    _Atomic uint64_t large_bytes; /* bytes of large reads; counted only if there is a format */
    _Atomic uint64_t run_from, run_to; /* the latest range that was read without a seek */
    struct failed_reads failed;
    struct access *access; /* the pending access log entry, or NULL */
    /* Bytes fetched for the object before this open. If `o` is NULL, bytes fetched during this
     * open. */
    struct zc_received fetched;
    uint64_t size; /* size of the file when it was opened */
};

#define HANDLE_CHUNK 128u
#define HANDLE_CHUNKS 65536u

struct handles {
    _Atomic uint64_t free; /* top of the free list: a version counter, and the slot index plus 1 */
    _Atomic uint32_t chunks_n;
    pthread_mutex_t grow;
    _Atomic(struct handle *) chunks[HANDLE_CHUNKS];
};

/* ------------------------------------------------------------------ inodes */

/*
 * An open inode. The kernel requires that either all opens of an inode use passthrough to the same
 * backing file, or none does. The mode is therefore chosen once, and kept as long as the inode is
 * open.
 *
 * After its last close, a passthrough inode stays in an idle list for a while. Its backing file
 * remains registered with the kernel and is leased from the cache, so the next open needs no disk
 * access. The daemon keeps a descriptor of the backing file only to start read-ahead (readahead.c).
 */
struct inode {
    struct zc_list link;
    struct zc_list idle_link; /* entry in the idle list of zc_files */
    uint64_t node;
    uint64_t serial; /* zc_vfs_serial at the first open */
    uint64_t epoch;  /* zc_vfs_epoch when `serial` was last verified */
    unsigned pins;   /* opens in progress, plus handles with ZC_OPEN_INTERNAL */
    /* Numbers of handles with and without passthrough. At least one is 0, and both are 0 in an idle
     * inode. */
    unsigned passthrough, cached;
    unsigned writers;                       /* number of handles that are open for writing */
    unsigned write_opens;                   /* counts all opens for writing; may wrap around */
    _Atomic pid_t last_thread, last_writer; /* thread and process of the last write; 0: unknown */
    _Atomic enum zc_death writer_death;     /* how that process died while it had the file open */
    /* number of handles that use direct I/O without passthrough */
    _Atomic unsigned direct;
    /* The staged file that all handles read, with a reference. NULL if they read a version from the
     * store. See content.c. */
    _Atomic(struct zc_staged *) file;
    /* struct deferred_write: writes that wait for space or for the store. The first one is running,
     * and the others are sorted by offset. */
    struct zc_list deferred_writes;
    bool diskless;  /* its handles were all opened while the cache disk was bypassed */
    bool mapped;    /* a writer may have mapped the backing file; see mmap_tracking.c */
    bool map_dirty; /* the file was modified through a mapping since the last commit */
    /* The backing file's mtime after the daemon's last write. Any other mtime means a modification
     * through a mapping. If it is 0, a modification is always assumed. */
    int64_t expected_mtime;
    int backing;           /* the kernel's backing ID, or 0 without passthrough */
    uint64_t pinned_bytes; /* its share of zc_files.passthrough_bytes */
    uint64_t backing_ino;  /* inode number of the registered backing file */
    uint64_t lease_id;     /* ID by which the cache recalls the lease, or 0 if there is no lease */
    struct zc_lease loan;
    int fd; /* the leased backing file; -1 without a lease, or if descriptors are scarce */
    struct zc_list handles; /* all open handles (struct handle) */
};

/* Handles that were released while an application may still have a writable mapping of the file. */
struct maps {
    pthread_mutex_t lock;
    struct zc_list handles; /* the handles (struct handle) */
    unsigned n;             /* their number, including those that the worker is checking */
    struct zc_worker worker;
    struct zc_job job;
};

/* The thread pool of deferred.c. */
struct deferred {
    pthread_mutex_t lock; /* a leaf lock; protects the members below */
    pthread_cond_t idle;  /* signalled when the last thread exits */
    struct zc_list jobs;  /* struct zc_job, oldest first */
    unsigned threads;
    bool stopped;
};

struct zc_files {
    struct zc_files_config cfg;
    struct bucket {
        pthread_mutex_t lock;
        struct zc_list list;
    } buckets[FILE_BUCKETS];
    _Atomic uint64_t lease_ids; /* the number of lease IDs issued so far */
    /* Inodes may keep only descriptors below this number. The rest is left for serving requests. */
    int fd_limit;

    pthread_mutex_t idle_lock;
    struct zc_list idle; /* idle inodes, least recently used first */
    unsigned idle_n;

    _Atomic uint64_t passthrough_bytes; /* size of the files that are open by passthrough */
    _Atomic bool can_direct;
    /* bit masks of formats that use the page cache, and of those that have been read in large
     * blocks; see direct_io_formats.c */
    _Atomic uint32_t page_cache_formats, scanned_formats;
    int dev_null;               /* /dev/null, for backing_readahead_of_scan; -1 if it is missing */
    dev_t device;               /* of the mount; 0 if it is unknown */
    bool proc_usable;           /* see zc_proc_is_usable */
    _Atomic pid_t last_process; /* the result of the last lookup of a thread in /proc */
    _Atomic uint64_t thread_cache[FILE_THREAD_CACHE]; /* recent lookups, indexed by thread ID */
    _Atomic uint64_t hidden_closes;
    _Atomic uint64_t last_direct_reader; /* a handle number; see handle_note_direct_read */
    struct deferred deferred;
    struct handles handles;
    struct access_log *log; /* NULL if there is no access log */
    struct maps maps;
};

/* ------------------------------------------------------------------ functions */

/* readahead.c */
/* Starts read-ahead of a small backing file that is not in the page cache, without waiting for it.
 * Does nothing if `fd` is -1. */
void backing_readahead(int fd, uint64_t size);
/* Reads ahead of a direct read of a cached file that followed `run` bytes of sequential reads. Call
 * it after the reply, because it waits for the disk. */
void backing_readahead_of_scan(const struct handle *h, uint64_t off, size_t len, uint64_t run);

/* direct_io_formats.c */
/* Returns the index of the inode's format if a file of that format and size is a candidate for
 * direct I/O, else -1. */
[[nodiscard]] int format_of(struct zc_files *fs, uint64_t node, uint64_t size);
/* Whether a file of this format uses direct I/O. False once a reader of the format has been seen to
 * need the page cache. `cached` means that the file is completely on the cache disk. */
bool format_direct(struct zc_files *fs, int format, bool cached);
/* Updates the choice for the handle's format after a read. `from_pages` means that the read fills
 * the page cache for a mapping. `stream` means that it continues an earlier read. */
void format_note(struct handle *h, size_t len, bool from_pages, bool stream);

/* access_log.c */
/* The access log entry of an open file. */
struct access {
    int64_t opened_ns;              /* wall-clock time of the open */
    uint32_t uid;                   /* ZC_ID_UNSET if the user is unknown */
    char *path;                     /* relative to the mount point; NULL if the file was unlinked */
    _Atomic uint64_t read, written; /* bytes that the daemon served; excludes passthrough */
};
[[nodiscard]] int access_log_new(const char *path, struct access_log **out);
/* Writes the buffered lines and frees the log. Gives up after two seconds. */
void access_log_free(struct access_log *l);
/* Creates an entry and takes ownership of `path`. Returns NULL if memory is exhausted. */
struct access *access_new(uint32_t uid, char *path);
/* The bytes that were fetched for the object since `before` was sampled. */
struct zc_received access_fetched_since(const struct zc_object *o, struct zc_received before);
/* Adds the line for a closed file to the log and frees `a`, without blocking. `passed` is the
 * file's size if the kernel read it by passthrough, else 0. */
void access_end(struct access_log *l, struct access *a, uint64_t passed, struct zc_received came);

/* handle.c */
/* Allocates a handle with one reference, which belongs to the open itself. Returns NULL if memory
 * is exhausted. */
struct handle *handle_new(struct zc_files *fs);
uint64_t handle_number(const struct handle *h);
/* Like handle_new, but with the number that the previous daemon assigned. After restoring all
 * handles, and before any new open, call handles_rebuild_free_list to rebuild the free list. */
struct handle *handle_restore(struct zc_files *fs, uint64_t number);
void handles_rebuild_free_list(struct zc_files *fs);
/* Returns the open handle with this number and takes a reference, or returns NULL. */
struct handle *handle_get(struct zc_files *fs, uint64_t number);
/* Invalidates a handle number, and passes the open's own reference to the caller. Returns NULL if
 * the number is invalid or already released. */
struct handle *handle_invalidate(struct zc_files *fs, uint64_t number);
/* Builds the result of the open that created the handle. */
struct zc_opened handle_open_result(struct handle *h, bool partly);
/* Returns false if the handle was released and only waits for its last reference to be dropped. */
bool handle_is_open(const struct handle *h);
/* Records a read, and returns the number of bytes that the handle has read sequentially up to its
 * start. For handles without read-ahead state. */
uint64_t handle_note_read(struct handle *h, uint64_t off, size_t len);
/* Returns true if the mount's previous direct read came from this handle too. Otherwise restarts
 * the handle's run at `off`. Call it before the reply, which lets the next read begin. */
bool handle_note_direct_read(struct handle *h, uint64_t off);
/* Lets the cache evict data of h->o while the handle is open, unless it uses passthrough. */
void handle_allow_eviction(struct handle *h);
void handle_ref(struct handle *h);
void handle_unref(struct handle *h);
void handles_free(struct zc_files *fs);

/* mmap_tracking.c */
/* Starts tracking modifications through mappings. Called when a file that is open by passthrough is
 * also opened with O_RDWR. */
void maps_begin(struct handle *h);
/* Called before and after each write to a passthrough inode, to tell the write's mtime update from
 * one that a mapping caused. */
void maps_before_write(struct handle *h);
void maps_after_write(struct handle *h);
/* Marks the file as written if it was modified through a mapping. Called before a commit. */
void maps_collect(struct handle *h);
/* Drops the open's own reference to the handle, as soon as no writable mapping remains. */
void maps_close(struct handle *h);
void maps_init(struct zc_files *fs);
/* Whether a closed file still has a writable mapping. */
bool maps_pending(struct zc_files *fs);
/* Stops waiting for mappings to go away, and releases their handles. */
void maps_end(struct zc_files *fs);

/* process.c */
/* The process that a thread belongs to, or 0 if it is not visible. */
pid_t process_of_thread(struct zc_files *fs, pid_t thread);
/* The effective user of a thread, or ZC_ID_UNSET if it is not visible. */
uint32_t process_uid(pid_t thread);
/* Identifies a file among the descriptors of a process. */
struct process_file {
    dev_t device;
    uint64_t ino;
    char name[ZC_NAME_BYTES];
};
/* The number of descriptors through which a thread can write to the file, or negative errno. */
[[nodiscard]] int process_count_writable_fds(pid_t thread, const struct process_file *file);
/* Whether the file is the thread's standard output or standard error. */
bool process_outputs_to(pid_t thread, const struct process_file *file);
/* Whether the thread has a shared, writable mapping of the file. This can take milliseconds. */
bool process_maps(pid_t thread, const struct process_file *file);
bool process_is_shell(pid_t process);
enum process_state {
    PROCESS_HIDDEN, /* /proc does not show it, or does not show why it exits */
    PROCESS_RUNNING,
    PROCESS_EXITING,    /* by exit(2) with status 0 */
    PROCESS_FAILED,     /* by exit(2) with another status */
    PROCESS_TERMINATED, /* by SIGHUP, SIGINT, SIGPIPE or SIGTERM */
    PROCESS_KILLED,     /* by any other signal: SIGKILL, or a crash */
    /* By exit(2) with 128 plus the number of such a signal, as the JVM and shells do. */
    PROCESS_EXITED_TERMINATED,
    PROCESS_EXITED_KILLED,
};
enum process_state process_state_of(pid_t thread);
/* Interprets a non-zero status in the format of wait(2). */
enum process_state process_state_after(int status);

/* last_close.c */
/* Records who changes the file through this handle. */
void last_close_note_change(struct handle *h, const struct zc_file_caller *by);
/* Records that all changes so far are being committed. */
void last_close_note_commit(const struct handle *h);
/* Called for each close(2) of a handle that writes. Returns false if a later close will commit the
   file. Quarantines an incomplete file whose writer was killed; the commit then fails. */
bool last_close_should_commit(struct handle *h, const struct zc_file_caller *by);
/* Called when a handle that writes is released, which uploads a file that no close has committed.
   Quarantines the file first if its writer was killed. */
void last_close_release(struct handle *h);

/* deferred.c */
void deferred_init(struct deferred *d);
/* Runs the job on a thread that may block. The job's second argument is true if it is cancelled,
   because the pool has stopped or cannot start a thread; this can happen during the call. */
void deferred_post(struct deferred *d, struct zc_job *job);
/* Cancels queued and future jobs, and waits for the running ones. May be called again. */
void deferred_stop(struct deferred *d);

/* write_refusal.c: completes a write that could not begin with the error in `out`, or with success if the
 * file has these bytes already. May wait for a download, but does not block. */
void write_refuse(struct handle *h, const struct zc_file_write_args *w, struct zc_file_written out,
                  zc_file_written_fn *fn, void *user);

/* write_commit.c */
enum resize_mode {
    RESIZE_SET,     /* truncate(2) */
    RESIZE_GROW,    /* fallocate(2): extends a shorter file */
    RESIZE_RESERVE, /* fallocate(2) with FALLOC_FL_KEEP_SIZE */
};
/* Changes the size of h->staged without blocking the calling thread. For `request`, see
 * zc_files_config.is_wanted. */
void staged_resize(struct handle *h, enum resize_mode mode, uint64_t size, const void *request,
                   zc_vfs_done_fn *fn, void *user);

/* inode.c */
struct bucket *bucket_of(struct zc_files *fs, uint64_t node);
/* Returns the inode, or NULL if it is neither open nor idle. The bucket's lock must be held. */
struct inode *inode_find(struct bucket *b, uint64_t node);
/* Finds or creates the inode, and keeps it alive until inode_unpin even if no handle is open.
 * Returns NULL if memory is exhausted. */
struct inode *inode_pin(struct zc_files *fs, uint64_t node);
void inode_unpin(struct zc_files *fs, struct inode *n);
enum inode_mode {
    INODE_FAILED,      /* memory is exhausted */
    INODE_STALE,       /* the registered backing file has left the cache; the handle is not added */
    INODE_BAD_DISK,    /* other handles use a disk that has failed; the handle is not added */
    INODE_DAEMON,      /* the daemon serves the reads */
    INODE_PASSTHROUGH, /* passthrough to n->backing */
    INODE_LEASED,      /* passthrough with a lease, so the object need not stay open */
};
/* Adds a handle that reads a version from the store, and chooses how it is served. `fd` is the
 * backing file if the object is completely cached, else -1, which rules out passthrough. */
enum inode_mode inode_open(struct handle *h, struct inode *n, struct zc_object *o, int fd);
/* Adds a handle to an open or idle inode whose backing file is leased. Returns false and does
 * nothing if there is no valid lease. */
bool inode_open_leased(struct handle *h, uint64_t node);
/* Adds a handle to a pinned inode, in the mode that the inode already has. */
void inode_join(struct handle *h, struct inode *n);
/* Adds a handle that is open for writing. With `spare_readers`, returns false if only readers
 * have the inode open; the writer then needs a new inode.
 *
 * `overwrites` means that the writer overwrites the whole file and does not read it. If it is
 * the only handle, it uses direct I/O, because the page cache would only add a copy of each
 * byte. Handles that are opened meanwhile also use direct I/O, so that they see each write
 * immediately. */
bool inode_join_writer(struct handle *h, struct inode *n, bool spare_readers, bool overwrites);
/* Switches the handle to direct I/O, which bypasses the page cache. */
void inode_use_direct_io(struct handle *h);
/* Whether the kernel has more than one handle of the inode open. */
bool inode_is_shared(const struct handle *h);
/* Whether `fd` is the backing file that is registered for the inode. */
bool inode_has_backing_file(const struct inode *n, int fd);
void inode_close(struct handle *h);
void inodes_init(struct zc_files *fs);
/* Unregisters and frees all idle inodes. Otherwise the kernel would close their backing files some
 * time after the unmount, and an unmount of the cache disk would fail with EBUSY. */
void inodes_drop_idle(struct zc_files *fs);
/* Returns any handle that is still open, or NULL. Only for use at shutdown. */
struct handle *inodes_any_handle(struct zc_files *fs);
/* The callback for zc_fetch_on_recall: gives up a lease that the cache wants back. */
void inode_recall(void *user, uint64_t lease_id);

/* content.c */
/* Returns the staged file that the handle reads, with a reference. Returns NULL if it reads the
 * version h->o. */
struct zc_staged *content_of(const struct handle *h);
/* Like content_of, by inode number. Also returns NULL if the inode is not open. */
struct zc_staged *content_of_node(struct zc_files *fs, uint64_t node);
/* Returns the cached attributes of a file, or all zeros if the vfs has none. Not for
 * directories. */
struct zc_node content_attr(struct zc_files *fs, uint64_t inode);
/* Makes `f` the content of all handles of the inode. Only a `writer` replaces a staged file. */
void content_set(struct zc_files *fs, struct inode *n, struct zc_staged *f, bool writer);

/* open_write.c */
/* Opens a file for writing. With `spare_readers`, existing readers keep the old content: the
 * open fails with -ESTALE, and the kernel retries it on a new inode. */
void write_open(struct zc_files *fs, uint64_t node, int flags, pid_t by, bool spare_readers,
                zc_file_open_fn *fn, void *user);

#endif
