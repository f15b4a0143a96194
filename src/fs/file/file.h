/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Open files, shared by the FUSE session and the gateways. Each open file has a 64-bit handle,
 * which consists of a slot index and the slot's serial number. A handle that has been released
 * therefore gives -ESTALE and never refers to another file.
 *
 * All handles of an inode see the same content. This is either a version from the store, which is
 * read through the fetch module, or a staging file (data/staging/stage.h) while the file is being
 * written on this mount.
 *
 * Threads: any thread may call these functions. Each callback runs exactly once and with no lock
 * held, either during the call or on the thread that completes the operation. Functions may wait
 * for the cache disk. Only zc_file_write waits for free space or for the store.
 */
#ifndef ZC_FILE_H
#define ZC_FILE_H

#include "base/stat.h"
#include "base/state.h"
#include "fs/vfs/vfs.h"

struct zc_files;

/* Latency histograms for read-only opens and for the reads that the daemon serves. */
struct zc_file_latencies {
    struct zc_hist open, read;
};

struct zc_files_config {
    struct zc_file_latencies *took; /* where latencies are recorded */
    struct zc_vfs *vfs;
    struct zc_fetch *fetch; /* the fetcher that the vfs uses */
    bool writable;          /* at least one source is writable */
    /* Callbacks for FUSE passthrough. `pass` registers a local file with the kernel, which then
     * reads and maps it directly for all opens of the inode. It returns a positive backing ID, or 0
     * on failure. `unpass` unregisters the ID. Both run under a lock and must not call this module.
     * If they are NULL, passthrough is not used. */
    int (*pass)(void *user, int fd);
    void (*unpass)(void *user, int backing);
    const _Atomic bool *can_pass; /* whether `pass` can succeed; may be NULL */
    /* Returns false if the application has stopped waiting for a write, a size change or an open
     * for writing, which is then cancelled.
     * `request` is the `user` argument of that call. After a true result with
     * `claim`, the application must wait for the callback. May run under locks, and may be NULL. */
    bool (*is_wanted)(void *user, const void *request, bool claim);
    void *user;
    /* maximum number of closed files that stay registered for passthrough */
    unsigned kept_files;
    /* Files of more than one chunk bypass the page cache, even if the kernel then cannot map
     * them. */
    bool direct_io;
    /* Read-only opens with O_DIRECT use ZC_PASS instead of ZC_PASS_DIRECT, unless the file is
     * staged. */
    bool direct_passthrough;
    const char *access_log; /* path of the access log (see zc_file_log), or NULL for none */
};

[[nodiscard]] int zc_files_new(const struct zc_files_config *cfg, struct zc_files **out);
/* Called after the unmount, when no memory mapping of a file can exist any more. Waits for deferred
 * writes, and starts the upload of data that was written through mappings. */
void zc_files_unmounted(struct zc_files *fs);
/* Unregisters the backing files of closed files. Call it while the `unpass` callback still
 * works. */
void zc_files_end(struct zc_files *fs);
/* Closes all handles that are still open and frees the module. Call zc_files_end first. */
void zc_files_free(struct zc_files *fs);
/* Saves or loads all open files and their passthrough registrations for a handover (base/state.h).
 * No file may be opened or closed meanwhile. Before a load, the vfs must have been loaded and no
 * file may be open. */
void zc_files_state(struct zc_files *fs, struct zc_state *s);
/* Flushes and closes the access log after the next daemon has taken over. */
void zc_files_close_log(struct zc_files *fs);
/* Enables or disables ZC_DIRECT, which is off initially. Enable it only if the kernel can map files
 * that are open for direct I/O. */
void zc_files_allow_direct_io(struct zc_files *fs, bool can);
/* Sets the mount's device number, which identifies its files among the descriptors of a process.
   Call it before any file is closed. Without it, descriptors are not inspected. */
void zc_files_set_device(struct zc_files *fs, dev_t device);
/* The number of closes of written files whose caller was not visible in /proc. */
uint64_t zc_files_hidden_closes(struct zc_files *fs);
/* Counts the files of which a handle with zc_opened.refuses_writes has lost mapped changes. */
uint64_t zc_files_lost_mappings(struct zc_files *fs);
/* The number of closed files that are still registered for passthrough. */
unsigned zc_files_kept(struct zc_files *fs);

/* ------------------------------------------------------------------ open and close */

/* How an open file's data reaches the application. An inode either uses passthrough for all of its
 * handles or for none, as long as it is open. */
enum zc_serve {
    ZC_PASS,        /* passthrough: the kernel reads and maps the backing file itself */
    ZC_PASS_DIRECT, /* mappings use the backing file; the daemon serves reads and writes */
    ZC_PAGES,       /* the daemon serves I/O through the kernel's page cache */
    ZC_DIRECT,      /* the daemon serves every read, bypassing the page cache */
};

struct zc_opened {
    uint64_t inode, handle; /* neither is ever 0 */
    enum zc_serve serve;
    int backing;
    bool writes; /* open for writing, so close(2) must call zc_file_commit */
    bool kept;   /* the backing file was still registered, so the open needed no disk access */
    bool partly; /* the file is not completely cached */
    bool large_window; /* with `partly`: the kernel may read far ahead in it */
    /* It was opened for update but can only read, so its close may have to report an error. */
    bool refuses_writes;
};
typedef void zc_file_open_fn(void *user, int err, const struct zc_opened *o);

/* An additional open flag for callers inside the daemon, such as a gateway. The handle is served
 * like ZC_DIRECT, and does not affect whether the kernel uses passthrough for other handles of the
 * inode. */
#define ZC_OPEN_INTERNAL (1 << 30)
/* Opens a file. `flags` are those of open(2), and `by` is the calling thread, or 0 if it is
 * unknown. Fails with -ESTALE if the file's name refers to another inode by now. */
void zc_file_open(struct zc_files *fs, uint64_t inode, int flags, pid_t by, zc_file_open_fn *fn,
                  void *user);
/* Creates a file and opens it for writing. The callback's `node` holds a reference, like the result
 * of a lookup. */
typedef void zc_file_create_fn(void *user, int err, const struct zc_node *node,
                               const struct zc_opened *o);
void zc_file_create(struct zc_files *fs, uint64_t dir, const char *name, uint32_t mode, int flags,
                    pid_t by, zc_file_create_fn *fn, void *user);
/* Makes the handle add a line to the access log when it is closed; does nothing if there is no log.
 * The user is looked up from the opening thread `by`, because the kernel does not report the user
 * on a mount that may be idmapped. Call this before the application can read from the handle. */
void zc_file_log(struct zc_files *fs, uint64_t handle, pid_t by);
/* Treats a handle that its application never got like that of a killed writer, so that O_TRUNC
 * replaces nothing. Call it before zc_file_release. */
void zc_file_abandon_open(struct zc_files *fs, uint64_t handle);
/* Releases a handle after its last descriptor was closed. Returns 0 or -ESTALE. */
int zc_file_release(struct zc_files *fs, uint64_t handle);

/* ------------------------------------------------------------------ reads and writes */

/* The result of a read. It is valid only during the callback. */
struct zc_file_bytes {
    size_t len; /* shorter than the request only at the end of the file */
    uint64_t off;
    int fd;           /* a local file with the data at `off`, or -1 */
    const void *data; /* the data in memory, or NULL; zc_file_copy works without either */
    void *from;
    int (*copy)(const struct zc_file_bytes *b, void *buf, size_t len); /* private */
};
/* Copies the first `len` bytes of a read's result to `buf`. Returns 0 or negative errno. -EAGAIN
 * means that the data was evicted, and the read callback must then return -EAGAIN. b->fd must not
 * be used afterwards. */
static inline int zc_file_copy(const struct zc_file_bytes *b, void *buf, size_t len)
{
    return b->copy(b, buf, len);
}
/* Receives the result of a read; `b` is valid if `err` is 0. Returns 0, or -EAGAIN (see
 * zc_file_copy) to be called again when the data has been fetched again. */
typedef int zc_file_read_fn(void *user, int err, const struct zc_file_bytes *b);
/* Reads from a file. `pages` means that the kernel is filling its page cache, and may repeat the
 * read immediately if it fails. */
void zc_file_read(struct zc_files *fs, uint64_t handle, uint64_t off, size_t len, bool pages,
                  zc_file_read_fn *fn, void *user);

/* The origin of a request, as the kernel reports it. */
struct zc_file_caller {
    pid_t thread;   /* 0 if it is unknown or outside the mount's PID namespace */
    uint64_t owner; /* identifies the thread's descriptor table; 0 if it is unknown */
    bool replayed;  /* the previous daemon has decided that this close waits for the upload */
};

/* Writes to a file, and waits for free space or for the store if necessary. Returns the number of
   bytes written, or negative errno. `by` may be NULL. */
[[nodiscard]] ssize_t zc_file_write(struct zc_files *fs, uint64_t handle, uint64_t off,
                                    const void *p, size_t len, const struct zc_file_caller *by);

struct zc_file_write_args {
    uint64_t off;
    const void *data; /* needed only until zc_file_write_async returns */
    size_t len;
    bool append; /* write at the end of the file, which the caller believes to be at `off` */
    bool mapped; /* the writeback of a mapping, whose error no application receives directly */
    struct zc_file_caller by;
};
struct zc_file_written {
    ssize_t result; /* the number of bytes written, or negative errno */
    uint64_t inode;
    bool stale; /* the kernel's cached pages of the inode must be invalidated from stale_from on */
    uint64_t stale_from;
};
typedef void zc_file_written_fn(void *user, const struct zc_file_written *w);
/* Like zc_file_write, but a write that has to wait continues on another thread. */
void zc_file_write_async(struct zc_files *fs, uint64_t handle, const struct zc_file_write_args *w,
                         zc_file_written_fn *fn, void *user);
/* Notes that a write was cancelled (zc_files_config.is_wanted); see zc_staged_write_refused. */
void zc_file_write_refused(struct zc_files *fs, uint64_t handle, uint64_t off, uint64_t len);
/* Returns the offset for an append, which is the file's size. If the handle is not open for
 * writing, returns `off`. */
uint64_t zc_file_append_offset(struct zc_files *fs, uint64_t handle, uint64_t off);
/* Implements fallocate(2). With `grows`, extends a shorter file to `end` bytes, which reserves
 * nothing. Otherwise reserves cache space for that size. */
void zc_file_reserve(struct zc_files *fs, uint64_t handle, uint64_t end, bool grows,
                     zc_vfs_done_fn *fn, void *user);

/* Uploads a file for close(2) or fsync(2); closing a read-only handle does nothing. With
   ZC_COMMIT_CLOSE the upload may be left to a later close, or the file may be quarantined because
   its writer was killed: see last_close.c. If `by` is NULL, neither happens. */
void zc_file_commit(struct zc_files *fs, uint64_t handle, enum zc_commit how,
                    const struct zc_file_caller *by, zc_vfs_done_fn *fn, void *user);

/* ------------------------------------------------------------------ waiting callers */

enum zc_caller_state {
    ZC_CALLER_HIDDEN, /* /proc does not show the thread, or why it exits */
    ZC_CALLER_LIVE,
    ZC_CALLER_INTERRUPTED, /* a SIGINT waits for its handler */
    ZC_CALLER_EXITING,     /* with status 0 */
    ZC_CALLER_DYING,       /* it has died, or a signal kills it when its call returns */
};
enum zc_caller_state zc_file_caller_state(struct zc_files *fs, pid_t thread);
/* Whether the thread is known to wait in a system call that reads a file, and not in a page fault. */
bool zc_file_caller_reads(pid_t thread);
/* The process whose mapping is presumably written back through the handle, or 0. */
pid_t zc_file_mapper(struct zc_files *fs, uint64_t handle);
/* Applies zc_staged_orphan to the inode, if it is being written. */
void zc_file_orphan(struct zc_files *fs, uint64_t inode, int64_t before_ns);
/* Returns false once the handle has been released. */
bool zc_file_is_open(struct zc_files *fs, uint64_t handle);

/* ------------------------------------------------------------------ attributes */

/* Like zc_vfs_getattr, but also works for an open file that has been unlinked or replaced. */
void zc_file_getattr(struct zc_files *fs, uint64_t inode, zc_vfs_lookup_fn *fn, void *user);
/* Changes attributes, and the size unless `size` is NULL. If `handle` is not 0, the size is changed
 * through it, as by ftruncate(2). */
void zc_file_setattr(struct zc_files *fs, uint64_t inode, uint64_t handle, const struct zc_set *set,
                     const uint64_t *size, zc_vfs_lookup_fn *fn, void *user);
/* The st_blksize of files for which every read or write is a request to the daemon. Applications
 * choose their buffer size from it. */
#define ZC_FILE_DIRECT_BLOCK (128 * ZC_KIB)
/* Whether the inode is open for direct I/O or is being written. Such a file reports
 * ZC_FILE_DIRECT_BLOCK, and the kernel must not cache its attributes. */
bool zc_file_is_direct(struct zc_files *fs, uint64_t inode);

#endif
