/* SPDX-License-Identifier: Apache-2.0 */
/* Backend wrappers. Each holds another backend and adds one behaviour. Freeing a wrapper also frees
 * the backend that it holds. docs/design/backends.md gives their order. */
#ifndef ZC_BACKEND_LAYERS_H
#define ZC_BACKEND_LAYERS_H

#include "backend/backend.h"
#include "base/wait.h"

struct zc_net;
struct zc_rename_locks;

/* Logs the names of the wrappers of `be` at the debug level, from the outermost to the innermost. */
void zc_layers_log(struct zc_backend *be);

struct zc_retry_config {
    /* Maximum number of attempts that reach the store (AWS_MAX_ATTEMPTS for S3). With 0, only the
     * deadline limits them, except that the tenth malformed response (-EBADMSG) is final. */
    unsigned attempts;
    /* Initial backoff, which doubles with full jitter. 0: 50 ms, or 1 s if `attempts` is set. */
    int64_t base_ns;
    int64_t cap_ns;      /* maximum backoff; 0: 5 s */
    int64_t deadline_ns; /* how long a request without its own deadline may stall; 0: 60 s */
};
/* Creates the retry wrapper. It retries -EAGAIN, -ETIMEDOUT, -ECONNREFUSED, -ECONNRESET,
 * -EHOSTUNREACH, -EBADMSG, -EREMOTE and -EKEYEXPIRED with exponential backoff and full jitter
 * (Brooker, "Exponential Backoff And Jitter", 2015).
 *
 * A GET resumes after the last byte received, and any progress resets its attempt count and its
 * timeout. If the store is unreachable (-ECONNREFUSED, -EHOSTUNREACH), only the deadline ends the
 * retries. The caller receives the last error and its message. A failed probe() is retried for a
 * limited time. */
int zc_retry_new(struct zc_backend *inner, struct zc_net *net, const struct zc_retry_config *cfg,
                 struct zc_backend **out);
/* The health of a source, judged by its most recent attempts. */
struct zc_retry_health {
    uint64_t failures; /* failed attempts since the last success; 0 means healthy */
    int64_t since_ns;  /* time of the first of those failures, by zc_now_ns() */
    char text[600];    /* error message of the last failure */
    /* Time (0: never) and error message of the last foreign response. A success does not reset
     * them, because a proxy may intercept only some requests. */
    int64_t foreign_ns;
    char foreign_text[600];
};
/* Gets the health. `be` is a retry wrapper, or a wrapper around one. Any thread may call this. */
void zc_retry_get_health(struct zc_backend *be, struct zc_retry_health *out);
/* Returns true for the errors that the retry wrapper retries. */
bool zc_error_is_retryable(int err);

/* Creates the limit wrapper, which allows at most `requests` in flight (0: 64). Further requests
 * are queued by priority, and in arrival order within a priority. A quarter of the slots (at least
 * one) is reserved for demand requests, so that warming and read-ahead never block an application.
 *
 * A queued request fails with -ETIMEDOUT if no request in flight makes progress for its stall_ns.
 * `net` runs the timer for that; if it is NULL, the timeout is only checked when a request ends. */
int zc_limit_new(struct zc_backend *inner, struct zc_net *net, unsigned requests,
                 struct zc_backend **out);

/* Limits the combined bandwidth of background GETs (`zcache warm` and read-ahead) in a limit
 * wrapper. Call it before the first request. It has no effect if the wrapper was created without
 * `net`. */
void zc_limit_pace(struct zc_backend *limit, uint64_t bytes_per_s);

/* Returns the window of the write operation with the most requests in flight, which any thread may
 * read while the limit wrapper exists. Its value is 0 while the store does not throttle them. */
const _Atomic unsigned *zc_limit_get_write_window(struct zc_backend *limit);

/* The time during which requests were queued, by the limit that held them. */
struct zc_limit_clocks {
    struct zc_wait_clock connections, rate;
};
/* Returns the clocks. `be` is a limit wrapper, or a wrapper around one. Any thread may call
 * this. */
struct zc_limit_clocks *zc_limit_get_clocks(struct zc_backend *be);

/* Creates the wrapper that determines the outcome of a write whose response was lost or whose
 * precondition failed (confirm.c). Writable sources use it, with the retry wrapper as `inner`. */
int zc_confirm_new(struct zc_backend *inner, struct zc_net *net, struct zc_backend **out);

/* The limits of directory renames follow these limits of the source. */
struct zc_move_config {
    unsigned connections;           /* of the limit wrapper; 0: 64 */
    const _Atomic unsigned *window; /* see zc_limit_get_write_window; may be NULL */
    uint64_t memory_target;         /* bytes; may be 0 */
};
/* Creates the wrapper that copies files, and emulates renames in stores that have none (move.c).
 * Writable sources use it, with the confirm wrapper as `inner`. Callers must serialize changes of
 * each name, as the name locks of the vfs do. */
int zc_move_new(struct zc_backend *inner, struct zc_net *net, const struct zc_move_config *cfg,
                struct zc_backend **out);
/* Returns the number of keys above which the rename of a directory fails with -EXDEV. */
size_t zc_move_max_keys(uint64_t memory_target);

/* The progress of a directory rename that copies and deletes keys. */
struct zc_move_progress {
    const char *from, *to;
    const char *phase;   /* "listing", "copying", "deleting" or "undoing" */
    uint64_t keys, done; /* the keys that the phase has to handle, and has handled */
    int64_t since_ns;    /* start of the rename, by zc_now_ns() */
};
/* Calls fn for each such rename, under the wrapper's lock. `be` is a move wrapper, or a wrapper
 * around one. Any thread may call this. */
void zc_move_each_rename(struct zc_backend *be,
                         void (*fn)(void *user, const struct zc_move_progress *), void *user);

/* The callbacks run without locks, during a request that the wrapper handles, and must not block. */
struct zc_rename_wait_config {
    struct zc_rename_locks *locks; /* the wrapper takes a reference */
    bool writable;                 /* LIST and STAT succeed below a stalled rename */
    /* A listing of `path` has found a lock with this time, in or above that directory. */
    void (*delayed)(void *user, const char *path, int64_t lock_mtime_ns);
    /* The rename to `dir` has stalled. Called at most once per ZC_RENAME_STALL_NS. */
    void (*stalled)(void *user, const char *dir);
    /* The lock of `dir` is gone. */
    void (*ended)(void *user, const char *dir, bool had_stalled);
    void *user;
};
/* Creates the wrapper that waits for the directory renames of other mounts (rename_wait.c), for a flat
 * store. A request's deadline restarts after such a wait. A recursive listing omits the children that
 * contain a lock. */
int zc_rename_wait_new(struct zc_backend *inner, struct zc_net *net,
                       const struct zc_rename_wait_config *cfg, struct zc_backend **out);

/* Creates the wrapper that protects newer versions from the writes of callers that are gone
 * (orphan.c). It checks each attempt just before it is sent, so it belongs inside the limit wrapper. */
int zc_orphan_new(struct zc_backend *inner, struct zc_net *net, struct zc_backend **out);

#endif
