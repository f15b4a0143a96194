/* SPDX-License-Identifier: Apache-2.0 */
/* FUSE session: serves a vfs at a mount point. This is the only module that uses libfuse. */
#ifndef ZC_FUSE_H
#define ZC_FUSE_H

#include "base/state.h"
#include "fs/vfs/vfs.h"

struct zc_fuse;
struct zc_locks;

struct zc_fuse_config {
    struct zc_fetch *fetch; /* the fetcher that the vfs uses, which recalls leased backing files */
    const char *mountpoint; /* an absolute path that the caller has validated */
    /* A descriptor of /dev/fuse that a helper program has mounted and will unmount, or -1 to mount
     * at `mountpoint`. */
    int device;
    const char *fsname;  /* the device name in the mount table, normally the source's URL */
    bool writable;       /* at least one source is writable */
    bool noexec;         /* mount with noexec */
    const char *context; /* SELinux mount options in the form of mount(2), or NULL */
    bool allow_other;    /* needs root or user_allow_other in /etc/fuse.conf */
    bool stacked; /* the cache is on overlayfs, so passthrough needs one more stacking level */
    bool cache_refuses_o_direct; /* see zc_fs_refuses_o_direct */
    enum zc_toggle passthrough;  /* ZC_AUTO or ZC_OFF */
    /* The paused table that takes all flock(2) calls, or NULL to leave them to the kernel. It must
     * be stopped before zc_fuse_stop, and freed after it. */
    struct zc_locks *locks;
    unsigned max_threads; /* maximum number of threads that read requests; 0 means 10 */
    /* maximum number of closed files that stay registered for passthrough */
    unsigned kept_files;
    bool direct_io;          /* see struct zc_files_config */
    bool direct_passthrough; /* see struct zc_files_config */
    const char *access_log;  /* path of the access log, or NULL for none */
    /* The previous daemon's crash record (zc_fuse_save_record), or NULL for a new mount. */
    struct zc_state *record;
    /* With `record`: its state (zc_fuse_save), or NULL to recover as after a crash. */
    struct zc_state *state;
    int inherited_device; /* with `record`: its descriptor of /dev/fuse */
    /* With `record`: the results of its zc_fuse_is_covered. The session takes the descriptor. */
    bool covered;
    int covered_root;
    bool has_overlays; /* a kernel view may be stacked on any part of the mount */
};

/* Mounts the file system, or prepares to take it over if cfg->record is set. On failure returns
 * negative errno and sets `err`. Must be called in the process that will serve, after it has
 * daemonized. */
int zc_fuse_new(const struct zc_fuse_config *cfg, struct zc_vfs *v, struct zc_fuse **out,
                struct zc_error *err);
/* Returns the session's open-file module, which the gateways share. It is valid until
 * zc_fuse_stop. */
struct zc_files *zc_fuse_files(struct zc_fuse *f);
/* Saves the session into a crash record, which is all that another daemon needs to recover the
 * mount. Fails the record with -EAGAIN if the FUSE handshake is not complete. */
void zc_fuse_save_record(struct zc_fuse *f, struct zc_state *record);
/* Whether the kernel can resend the requests that a crashed daemon had read, which crash recovery
 * needs (Linux 6.9). The first function asks the running session, the second a loaded record. */
bool zc_fuse_resends(const struct zc_fuse *f);
bool zc_fuse_record_resends(struct zc_state *record);
/* Updates the recorded versions of open files, which change when this mount uploads or renames
 * them. After a crash, a file with an outdated record cannot be read. May be called from any
 * thread. */
void zc_fuse_record_versions(struct zc_fuse *f);
/* Returns the mount's device number, which identifies it in /proc/self/mountinfo. */
void zc_fuse_device_number(struct zc_fuse *f, unsigned *major, unsigned *minor);
/* Serves requests until the unmount or zc_fuse_exit. Later requests fail with ENOTCONN. Returns 0
 * or negative errno. */
int zc_fuse_loop(struct zc_fuse *f);
/* Starts to serve in the background, before zc_fuse_loop. Returns 0 or negative errno. */
int zc_fuse_start(struct zc_fuse *f);
/* First step of a handover (handover.c): stops notifying the kernel, then stops reading requests,
 * and waits until all requests that were read are answered, except closes and fsyncs that wait for
 * an upload. Returns -ETIMEDOUT if a notification or request is still in flight, and may then be
 * called again. Returns -ECANCELED if the mount is going away. Only zc_fuse_resume undoes these
 * steps. */
int zc_fuse_quiesce(struct zc_fuse *f, int64_t until_ns);
/* Second step of a handover: saves all open files and directories. The descriptor
 * of /dev/fuse is passed separately, and this daemon keeps its own copy. */
void zc_fuse_save(struct zc_fuse *f, struct zc_state *s);
int zc_fuse_device(const struct zc_fuse *f);
/* Last step of a handover, after the next daemon has taken over. Makes zc_fuse_loop return; the
 * process must then exit without touching the mount. */
void zc_fuse_finish_handover(struct zc_fuse *f);
/* After a handover and the return of zc_fuse_loop, flushes the access log, for at most two
 * seconds. */
void zc_fuse_flush_after_handover(struct zc_fuse *f);
/* Resumes serving after a failed handover. In the next daemon, starts serving after the previous
 * daemon has stopped. */
void zc_fuse_resume(struct zc_fuse *f);
/* Detaches the mount unless another one has taken its place, fails the in-flight requests, and
 * stops the loop. May be called from any thread, but not from a signal handler. */
void zc_fuse_exit(struct zc_fuse *f);
/* Shuts down the vfs, unmounts if necessary, and closes all files and directories. Call it after
 * zc_fuse_loop has returned. */
void zc_fuse_stop(struct zc_fuse *f);
/* Frees a stopped session; accepts NULL. Call it after the threads of the backends have exited:
 * libfuse gives each thread that replies a pipe, and frees it at the thread's exit only as long as
 * the session exists. */
void zc_fuse_free(struct zc_fuse *f);

/* The longest time for which the kernel caches a negative entry. The daemon does not record such
 * names, so `zcache refresh` cannot invalidate them, and waits for this time instead. */
#define ZC_FUSE_NEGATIVE_NS ZC_NS_PER_S

/* Waits until all invalidations queued by the vfs (zc_vfs_invalidate) have been sent to the kernel,
 * but at most 1 s or `wait_ns`, whichever is longer. While this mount is changing a name, the
 * wait ends after `wait_ns`: that operation holds a directory lock that the kernel may need, and may
 * itself be waiting for the caller. Returns true if all were sent. */
bool zc_fuse_wait_for_invalidations(struct zc_fuse *f, int64_t wait_ns);

#define ZC_FUSE_STATS(S)                                                                           \
    S(opens, COUNTER, COUNT, "files that applications opened")                                     \
    S(opens_passthrough, COUNTER, COUNT, "of these, opens that use passthrough")                   \
    S(opens_kept, COUNTER, COUNT, "of these, opens that needed no access to the cache disk")       \
    S(kept_files, GAUGE, COUNT, "closed files that the kernel keeps registered for the next open") \
    S(reads, COUNTER, COUNT, "reads that the daemon served, which excludes passthrough reads")     \
    S(read_bytes, COUNTER, BYTES, "bytes that these reads returned")                               \
    S(written_bytes, COUNTER, BYTES, "bytes that applications wrote")                              \
    S(deletion_wait_us, COUNTER, COUNT, "microseconds that unlink and rmdir calls have waited")    \
    S(rename_wait_us, COUNTER, COUNT, "microseconds that rename calls have waited")                \
    S(fsync_wait_us, COUNTER, COUNT, "microseconds that fsync calls have waited")                  \
    S(interrupted, COUNTER, COUNT,                                                                 \
      "waiting requests that a signal, an exit or a stop ended early")                             \
    S(lost_mappings, ERRORS, COUNT, "mapped files whose changes were lost; the log names them")    \
    S(hidden_closes, COUNTER, COUNT,                                                               \
      "closes of written files by processes that the daemon cannot inspect")
struct zc_fuse_stats {
    ZC_STAT_MEMBERS(ZC_FUSE_STATS)
    /* "on", or the reason why passthrough is off, such as "off: --passthrough off". */
    const char *passthrough;
    /* Latency histograms, which are valid as long as the session. */
    const struct zc_hist *open_took, *read_took;
};
extern const struct zc_stat_table zc_fuse_stat_table;
void zc_fuse_get_stats(struct zc_fuse *f, struct zc_fuse_stats *out);

#endif
