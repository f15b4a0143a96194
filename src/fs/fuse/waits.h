/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Waiting requests, and the early replies that end their waits.
 *
 * A request is an orphan from its early reply until its operation ends. The reply functions of
 * reply.c drop the result of an orphan, and return -ENOENT. Any thread may call these functions.
 */
#ifndef ZC_FUSE_WAITS_H
#define ZC_FUSE_WAITS_H

#include "fs/fuse/internal.h"

#define FUSE_CHECK_NS (500 * ZC_NS_PER_MS) /* interval between the checks of a waiting request */

/* The description of a waiting request. Members that the request lacks are 0. */
struct fuse_call {
    uint64_t unique; /* the kernel's ID of the request */
    uint32_t opcode;
    pid_t thread;
    uint64_t node, handle;
    uint64_t owner;    /* identifies the caller's descriptor table */
    uint64_t off, len; /* of a write */
    bool pages;        /* it reads into or writes back the page cache */
    bool interrupted;  /* the kernel has sent FUSE_INTERRUPT for it */
    int64_t since_ns;
};

/* waits.c. A request's `key` is its fuse_req_t, or the argument of fuse_wait_begin. */
/* Initializes the table, and returns wrappers of `handlers` that enter requests in it. */
struct fuse_lowlevel_ops fuse_waits_init(struct zc_fuse *f,
                                         const struct fuse_lowlevel_ops *handlers);
/* Passes a raw request to its handler, which can get it from fuse_request_current. */
void fuse_request_dispatch(struct zc_fuse *f, const struct fuse_buf *buf);
const struct fuse_buf *fuse_request_current(void);
/* Enters a request that waits before it reaches its handler. */
void fuse_wait_begin(struct zc_fuse *f, const void *key, const struct fuse_in_header *in);
/* Removes the request, if it was entered. Returns false for an orphan, and may then run lookups. */
bool fuse_wait_end(struct zc_fuse *f, const void *key);
bool fuse_wait_is_orphan(struct zc_fuse *f, const void *key);
/* Rules out an early reply, because the result follows at once. Returns false for an orphan. */
bool fuse_wait_claim(struct zc_fuse *f, const void *key);
/* Calls fn, without a lock, for each waiting request whose check is due at `now`. Schedules
 * zc_fuse.early.check again if any request waits. */
typedef void fuse_check_fn(struct zc_fuse *f, const void *key, const struct fuse_call *call,
                           int64_t now);
void fuse_waits_check(struct zc_fuse *f, int64_t now, fuse_check_fn *fn);
/* Makes the request an orphan. Returns true if it still waited; the caller must then reply. */
bool fuse_wait_orphan(struct zc_fuse *f, const void *key, uint64_t unique);

/* orphans.c */
/* Returns the names or the file that a request changes, or NULL if it has none. Use free(). */
struct fuse_change *fuse_change_of(const struct fuse_in_header *in);
/* Called before the early reply to such a request, and when its operation has ended. */
void fuse_orphan_begin(struct zc_fuse *f, struct fuse_change *c);
void fuse_orphan_end(struct zc_fuse *f, struct fuse_change *c);
/* Returns true if an orphan changes this name, or with NULL any name, in the directory. */
bool fuse_orphan_changes(struct zc_fuse *f, uint64_t dir, const char *name);
/* Like zc_vfs_lookup, but first waits for the orphans that change the name. */
void fuse_lookup_after_orphans(struct zc_fuse *f, uint64_t dir, const char *name, pid_t thread,
                               zc_vfs_lookup_fn *fn, void *user);
/* Calls fn once no orphan changes a name in the directory, or with -ENOMEM. */
typedef void fuse_list_fn(void *user, int err, uint64_t dir);
void fuse_list_after_orphans(struct zc_fuse *f, uint64_t dir, fuse_list_fn *fn, void *user);

/* callers.c */
struct fuse_callers *fuse_callers_new(void); /* free it with free() */
/* Records a FUSE_INTERRUPT, which may overtake its request, until later ones displace it. */
void fuse_callers_note_interrupt(struct fuse_callers *all, uint64_t unique);
bool fuse_callers_was_interrupted(struct fuse_callers *all, uint64_t unique);
/* Records that a close by this descriptor table has failed in an outage. */
void fuse_callers_note_timeout(struct fuse_callers *all, uint64_t owner, uint64_t handle);
/* Returns true if the request is to get an early reply, and sets *dying if its caller will not see
 * the error. Only for the worker of early_reply.c. */
bool fuse_caller_is_due(struct zc_fuse *f, const void *key, const struct fuse_call *c, int64_t now,
                        bool *dying);

/* early_reply.c */
void fuse_early_init(struct zc_fuse *f);
/* Starts the grace period of a stopping daemon, after which all waiting requests fail. */
void fuse_early_stop(struct zc_fuse *f);
/* Fails all new requests until zc_fuse.early.worker ends. The request loop must have ended. */
void fuse_early_refuse(struct zc_fuse *f);

#endif
