/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the directory backend: dir.c (STAT, GET), path.c (path resolution),
 * list.c (listings), write.c (writes), temp.c (temporary files) and pool.c (threads). */
#ifndef ZC_BACKEND_DIR_INTERNAL_H
#define ZC_BACKEND_DIR_INTERNAL_H

#include "backend/backend.h"
#include "backend/temp_name.h"
#include "base/buf.h"
#include "base/list.h"
#include <dirent.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>

#define DIR_BLOCK ((size_t)1 << 20) /* bytes per read and per data() callback */
#define DIR_PAGE 1000               /* default number of entries in a listing page */
#define DIR_PAGE_MAX 4096           /* upper limit of entries in a listing page */
#define DIR_CURSORS 64              /* directory streams kept open between pages */
#define DIR_CURSOR_IDLE_NS (60 * ZC_NS_PER_S)
#define DIR_VERSION_BYTES 96
#define DIR_SENDS ZC_PRIO_N /* index of the upload queue, after the queues of the priorities */
#define DIR_QUEUES (ZC_PRIO_N + 1)

/* An open directory stream, kept between two pages of a listing. It belongs to dir_src.cursors, or
 * to the worker that took it from there. */
struct dir_cursor {
    struct zc_list link; /* in dir_src.cursors, oldest first */
    DIR *stream;
    char *path;
    int64_t cookie; /* d_off of the last entry that was delivered */
    int64_t used_ns;
};

struct dir_job;
struct dir_worker;
/* Executes a request on a worker thread. Blocks, and completes the request. */
typedef void dir_run_fn(struct dir_worker *w, struct zc_req *req);

/* A worker thread and its buffers, each of which is allocated on first use. */
struct dir_worker {
    struct dir_src *src;
    pthread_t thread;
    struct dir_job *job;      /* the current job; dir_src.lock covers it */
    bool ended;               /* the thread has exited; dir_src.lock covers it */
    _Atomic int64_t moved_ns; /* when the worker last made progress */
    int64_t began_ns;         /* when it took the current job */
    int64_t silence_ns;       /* the longest time without progress since then */
    char *block;              /* DIR_BLOCK bytes */
    struct zc_entry *page;    /* DIR_PAGE_MAX entries */
    struct zc_buf names;      /* names and versions of the page */
};

struct dir_src {
    struct zc_backend be;
    struct zc_backend_stats stats;
    char *path;
    size_t name_most; /* longest file name in the file system, in bytes; 0: unknown */
    unsigned max_threads;
    dir_run_fn *run;
    _Atomic int root;              /* O_PATH descriptor, or -1 until it could be opened */
    atomic_int mount_point_length; /* the prefix of `path` at which the root's mount was found */
    atomic_bool written;           /* this source has handled a write request */

    /* Covers all members below and req->priv. Never held across I/O or a callback. */
    pthread_mutex_t lock;
    pthread_cond_t wake; /* wakes a worker when a job is queued */
    /* wakes the watchdog thread (`keeper`) when there are jobs to supervise */
    pthread_cond_t look;
    pthread_cond_t rest; /* signals to the shutdown that a worker has exited */
    struct zc_list queue[DIR_QUEUES];
    struct dir_worker *workers;
    unsigned n_threads, idle, queued;
    unsigned background; /* workers busy with background requests */
    unsigned sending;    /* workers busy with uploads */
    unsigned refs;       /* one reference for the source, and one for each worker */
    pthread_t keeper;
    bool kept, keeper_idle; /* the watchdog thread exists; it is waiting for work */
    bool stop;
    struct zc_list cursors;
    unsigned n_cursors;
};

/* Returns the descriptor of the source's root, opening it if necessary; or the system's negative
 * errno. */
int dir_root(struct dir_src *src);
/* Opens the root again if its file system was lazily unmounted. Returns 0, or -EREMOTE until the
 * path leads into a new mount. */
int dir_root_follow(struct dir_src *src);
/* Was the file system of this descriptor, which is at or below the root, lazily unmounted? */
bool dir_is_detached(struct dir_src *src, int fd);
/* Gets the kernel's path of a descriptor. Returns its length, or a negative errno. */
ssize_t dir_fd_path(int fd, char out[PATH_MAX]);
/* Opens a path below the root. Fails with -EXDEV for absolute symbolic links, and for links and
 * ".." that leave the root. Other errors are the system's negative errno. */
int dir_open(struct dir_src *src, const char *path, int flags);
/* Like dir_open, but opens a directory stream. Returns the stream's descriptor. */
int dir_opendir(struct dir_src *src, const char *path, DIR **out);
/* Gets the attributes of a path, following symbolic links inside the root. Returns -ENOENT and sets
 * *hidden for entries that the source hides: devices, FIFOs, sockets, and links that leave the
 * root, dangle, or point to one of their own ancestors. */
int dir_stat_path(struct dir_src *src, const char *path, struct stat *st, bool *hidden);
void dir_version(const struct stat *st, char out[DIR_VERSION_BYTES]);
/* Formats the file's version without the ctime, which a rename changes. See
 * zc_result.fingerprint. */
void dir_fingerprint(const struct stat *st, char out[DIR_VERSION_BYTES]);
void dir_attr(const struct stat *st, const char *version, struct zc_attr *out);
/* Maps a negative errno of the system to one of backend.h, and sets the error message for
 * `path`. */
int dir_fail(struct dir_src *src, struct zc_error *e, const char *path, int err);

/* Like fstat, but bypasses the attribute cache of a network file system, which may be some seconds
 * old. Fills in only the fields that a version check needs. */
int dir_stat_now(int fd, struct stat *st);

/* Checks that an open file still has this version. Returns 0, -ESTALE or -EISDIR. */
int dir_check_version(int fd, const char *version, struct stat *st);

void dir_list(struct dir_worker *w, struct zc_req *req);  /* the dir_run_fn for LIST */
void dir_write(struct dir_worker *w, struct zc_req *req); /* the dir_run_fn for all writes */

/* Resolves the symbolic links in a path. *out is relative to the root, and the caller frees it.
 * Returns 0 or negative errno. */
int dir_real_path(struct dir_src *src, const char *path, char **out);

/* Fills the argument of utimensat so that it sets only the modification time. */
void dir_times(int64_t ns, struct timespec ts[2]);
/* Sets the attributes of a new open file or directory from `set`, and takes the others from the
 * file that it replaces. `old` and old_fd describe that file; `old` is NULL if there is none.
 * `folder` is the descriptor of the parent directory. */
void dir_attributes(const struct zc_set *set, int folder, int fd, enum zc_kind kind,
                    const struct stat *old, int old_fd);

/* Returns the permission bits that a write may give an entry. A file never gets the set-user-ID
 * or set-group-ID bit: it may belong to the daemon's user, and the source need not be mounted
 * nosuid. */
static inline mode_t dir_safe_mode(mode_t mode, bool is_directory)
{
    return mode & (is_directory ? 07777 : 01777);
}

/* Implements zc_backend_name_ok. */
int dir_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err);

/* Creates a file with a temporary name and mode 0600 in the directory `folder`. Returns its
 * descriptor. */
int dir_temp_open(int folder, char name[ZC_TEMP_BYTES]);
/* Removes a temporary file that a listing has found, if it is over a week old and this source
 * writes. */
void dir_temp_clean(struct dir_src *src, int folder, const char *name);
/* Removes the temporary files from a directory that has no other entries. Returns false if it has
 * some. */
bool dir_temp_clear(struct dir_src *src, const char *path);

/* Notes that the worker has made progress, so that its request does not count as stalled. */
static inline void dir_moved(struct dir_worker *w)
{
    int64_t now = zc_now_ns();
    int64_t before = atomic_exchange_explicit(&w->moved_ns, now, memory_order_relaxed);
    w->silence_ns = ZC_MAX(w->silence_ns, now - ZC_MAX(before, w->began_ns));
}

/* Allocates a source with its thread pool. The caller sets its path, URL and operations. */
struct dir_src *dir_pool_new(unsigned threads, dir_run_fn *run);
/* Returns -ECANCELED or -ETIMEDOUT if the worker should stop working on the request, otherwise
 * 0. */
int dir_stop(const struct zc_req *req);
/* Marks the point at which a worker starts to change names. From then on the request cannot time
 * out, since a retry could not tell what this attempt has done. Only a cancellation can end it
 * early, and not before the system call has started; the kernel makes later calls wait for that
 * one. Returns -ECANCELED or -ETIMEDOUT if the request has already ended, and then nothing may be
 * changed. */
int dir_commit(struct zc_req *req);
void dir_pool_submit(struct zc_backend *be, struct zc_req *req);
void dir_pool_cancel(struct zc_backend *be, struct zc_req *req);
void dir_pool_promote(struct zc_backend *be, struct zc_req *req);
void dir_pool_free(struct zc_backend *be);

void dir_cursor_free(struct dir_cursor *c);

#endif
