/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Staging keeps each file that is being written in a local staging file until the store has its
 * bytes.
 *
 * A staging file accepts writes in any order. An fsync, a last close or a rename seals its content
 * (publication.h), and a commit uploads that sealed generation: a small file in one request, a
 * large file as a multipart upload, whose full parts are uploaded while the file is still growing.
 * When the store has all bytes and the last writer has closed the file, the staging file is
 * promoted to the cache as the object of the new version, so nothing is downloaded again.
 *
 * Some bytes of a large file may not be resident. A file that is opened for modification starts
 * without the ranges that the store can copy by itself, and uploaded parts are evicted when the
 * disk is full. zc_staged_write_begin and zc_staged_read_begin handle such ranges.
 *
 * Staging files are kept in the staging directory, which outlives the mount and its cache as long
 * as it holds bytes that no store has (record.h). They count towards --cache-size, and the cache
 * never evicts them.
 *
 * This module uploads data; the vfs owns the names. The vfs renames and deletes files in the store,
 * and pauses the staged file meanwhile. A paused file keeps its name, and is uploaded only at the
 * request of the vfs.
 *
 * Threads: any. Functions may wait for the cache disk, but wait for the store only where their
 * comment says so. Callbacks run without locks: on a backend thread, on this module's worker, or
 * during the call.
 */
#ifndef ZC_STAGE_H
#define ZC_STAGE_H

#include "base/list.h"
#include "base/stat.h"
#include "base/state.h"
#include "data/fetch/fetch.h"

struct zc_stage;  /* all staged files of one mount */
struct zc_staged; /* one staged file; reference counted */

/* What applications have done with their large temporary files. */
enum zc_temporary_use {
    ZC_TEMPORARY_UNKNOWN, /* the last one, if any, did not get its expected final name */
    ZC_TEMPORARY_RENAMED, /* the last one got that name, so the next is uploaded under it */
    ZC_TEMPORARY_STORED   /* one was needed under its own name, so all are uploaded under theirs */
};

/* The steps of a source's removal, in their order. */
enum zc_removal {
    ZC_REMOVAL_NONE,
    ZC_REMOVAL_BLOCKED, /* its path is gone, but an application is still writing a file */
    ZC_REMOVAL_HIDDEN,  /* its path is gone, and its last uploads are running */
    ZC_REMOVAL_DRAINED, /* no commit may begin, and its unsent files are being left behind */
};

/* A writable source. It must outlive its staged files. */
struct zc_stage_source {
    struct zc_backend *be;
    struct zc_fetch_src *fetch;
    const char *identity; /* identifies the source in recovery records */
    /* Names the source's credentials. A source recovers only the files and renames that were left
     * with the same ones. NULL: it is the mount's only source, and recovers all. */
    const char *credentials;
    /* Sources whose identities share so many leading bytes are one tenant (share.c); 0: no limit. */
    size_t tenant_len;
    bool write_back;           /* a commit completes once the local disk has the bytes */
    bool defer_renames;        /* with write_back: see zc_staged_rename */
    bool publish_unfinished;   /* a writer's death publishes an unfinished save too */
    int64_t timeout_ns;        /* a commit fails after this long without progress; 0: 5 minutes */
    _Atomic unsigned requests; /* number of in-flight requests; maintained by this module */
    _Atomic enum zc_temporary_use temporary_use; /* maintained by this module */
    /* The vfs counts the deletions in the store. Each retries the saves that found it full. */
    _Atomic uint64_t deletions;
    struct {                         /* private to this module */
        _Atomic int64_t progress_ns; /* when an upload last made progress */
        _Atomic int64_t outage_ns;   /* when a commit last gave up on the store */
        _Atomic uint64_t sent_bytes; /* the backend's counter at the last poll */
    } uploads;
    _Atomic enum zc_removal removal; /* private to this module */

    /* Callbacks that let the vfs update the names of staged files. */
    /* The file has been promoted to the cache as the version in `attr`, and accepts no more
     * writers. Returns false if the file had no name in the mount. */
    bool (*promoted)(struct zc_stage_source *, struct zc_staged *f, const struct zc_attr *attr);
    /* The file was quarantined or dropped. Its name must refer to `previous`, the previous save
     * (zc_staged_supersede), or to the store's file if that is NULL. */
    void (*unnamed)(struct zc_stage_source *, struct zc_staged *f, struct zc_staged *previous);
    /* A staged file that had no name in the mount has been uploaded to `path`. */
    void (*appeared)(struct zc_stage_source *, const char *path);
};

struct zc_stage_config {
    const char *dir; /* the staging directory; created on demand */
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    unsigned upload_parts; /* part uploads in flight for one file; 0: 16 */
    /* The first interval between comparisons of a fragment with the store, which find out whether it
     * is superseded (fragments.c). 0: no fragment becomes superseded. */
    int64_t fragment_check_ns;
    /* The files will be taken over from the previous daemon with zc_stage_state. Nothing is
     * uploaded before zc_stage_unquiesce. */
    bool inherits;
};

/* Returns when an upload to the source last made progress, by zc_now_ns(), or 0. For a local
 * directory, that is the first call after the progress. */
int64_t zc_stage_progress_ns(struct zc_stage_source *src);
/* Returns the stall timeout for the next request of a call that began at call_ns: the source's
 * timeout, less the time that the call has waited in vain for commits that timed out. */
int64_t zc_stage_timeout_ns(const struct zc_stage_source *src, int64_t call_ns);

[[nodiscard]] int zc_stage_new(const struct zc_stage_config *cfg, struct zc_stage **out);
/* Drains the stage for an unmount: uploads all unsent files, including those with temporary names
 * and write-back. A file that is still being written may be incomplete, so it is quarantined
 * instead, unless it is a log. Blocks until each upload has succeeded or failed, and logs its
 * progress. */
void zc_stage_drain(struct zc_stage *s);
/* First step of removing a source from a running mount: drains that source's files like
 * zc_stage_drain. Returns -EBUSY if an application has one of them open for writing. */
[[nodiscard]] int zc_stage_drain_source(struct zc_stage *s, struct zc_stage_source *src);
/* Second step, once no file of the source can be opened, and before its path can be reused. From
 * here on, zc_stage_await_removals waits for the source's unsent files. Does not block. */
void zc_stage_hide_source(struct zc_stage_source *src);
/* Last step: blocks until the stage has stopped using the source. Files that the store has refused
 * stay on disk until the source is added again. If all of them are empty files that the store has
 * rejected, they are discarded instead, and recorded as lost. */
void zc_stage_detach_source(struct zc_stage *s, struct zc_stage_source *src);
/* Does the same with the rejected empty files of all sources, after zc_stage_drain. */
void zc_stage_discard_rejected(struct zc_stage *s);
/* Cancels all uploads. Unsent files stay on disk with their recovery records. Returns their
 * number, without superseded fragments. */
unsigned zc_stage_stop(struct zc_stage *s);
/* Prepares for zc_stage_quiesce: multipart uploads start no more requests until zc_stage_unquiesce,
 * while small files are still uploaded. Returns true once none of their requests is in flight. */
bool zc_stage_hold_parts(struct zc_stage *s);
/* Quiesces the stage for a handover: starts no more requests, and waits for those in flight.
 * Callers that wait for a commit keep waiting. Returns -ETIMEDOUT, and resumes work, if until_ns
 * passes first. */
[[nodiscard]] int zc_stage_quiesce(struct zc_stage *s, int64_t until_ns);
void zc_stage_unquiesce(struct zc_stage *s);
bool zc_stage_is_quiesced(const struct zc_stage *s);
/* Saves or loads all files of a quiesced stage (base/state.h). Both daemons must pass the sources
 * in the same order. */
void zc_stage_state(struct zc_stage *s, struct zc_state *st, struct zc_stage_source *const *sources,
                    uint32_t n);
/* Saves or loads a pointer to a staged file, after zc_stage_state. The pointer may be NULL, and so
 * may `s` if the mount has no stage. The loading side gets a reference. */
void zc_staged_state(struct zc_stage *s, struct zc_state *st, const char *name,
                     struct zc_staged **of);
/* Returns true, and copies the version, if the store has exactly the file's current bytes. */
bool zc_staged_stored_version(struct zc_staged *f, char version[ZC_VERSION_MAX + 1]);
/* Drops the loader's references, once all pointers to staged files have been loaded. */
void zc_stage_loaded(struct zc_stage *s);
/* Frees the stage. Call it after zc_stage_stop and the last zc_staged_unref. */
void zc_stage_free(struct zc_stage *s);

/* ------------------------------------------------------------------ one file */

struct zc_staged_config {
    struct zc_stage_source *source;
    const char *path;
    struct zc_set set; /* attributes of the new file in the store */
    bool exclusive;    /* the first commit fails with -EEXIST if the path exists */
    /* The base version, which the store has at the path. "": the version is unknown; NULL: the path
     * does not exist. The commit detects it if another writer has replaced this version. */
    const char *replaces;
    bool replaces_empty; /* the base version has no bytes */
    /* The open does not truncate. Until the file is modified, it replaces only its base version. */
    bool untouched;
};
/* Creates an empty staged file, which a commit uploads even if it stays empty. The caller gets a
 * reference and is the first writer. Returns -ENOSPC, -EIO or the like if the disk refuses the
 * file. */
[[nodiscard]] int zc_staged_new(struct zc_stage *s, const struct zc_staged_config *cfg,
                                struct zc_staged **out);
void zc_staged_ref(struct zc_staged *f);
void zc_staged_unref(struct zc_staged *f);

/* The file's entry in the vfs's table of written files. This module only provides the storage. */
struct zc_staged_name {
    struct zc_list link;
    struct vfs_dir *d; /* the parent directory; NULL: the file has no name */
    uint32_t index;
    int64_t since_ns; /* when the file was created, by zc_now_ns() */
};
struct zc_staged_name *zc_staged_name(struct zc_staged *f);
struct zc_staged *zc_staged_named(struct zc_staged_name *name);

/* A snapshot of a staged file's state. */
struct zc_staged_status {
    bool writing;   /* the file is open for writing */
    bool unsent;    /* the store lacks some of the file's bytes */
    bool sending;   /* a commit is running, with the attributes that the file had at its start */
    bool discarded; /* the file will never be uploaded */
    /* The file has no writer, and has unsent bytes that are all sealed. */
    bool saved;
    /* The file is unsent, and can be the target of zc_staged_rename. */
    bool replaceable;
    bool local;    /* zc_staged_rename is possible, as the store has nothing at the path */
    bool deferred; /* after such a rename, the upload still waits for earlier saves */
    bool claims;   /* it was created with O_EXCL and saved, and its first upload is still to come */
    bool fragment; /* the file is known to be incomplete */
    bool in_store; /* the store has a file at the path: the one to replace, or an earlier upload */
    /* Set if an upload has an unknown outcome, so that the store may have a version unknown to this
     * mount. It is the common prefix of the marks of this file's uploads, by which a REMOVE can
     * identify them. Otherwise "". */
    char doubt[ZC_MARK_BYTES];
    char version[ZC_VERSION_MAX + 1]; /* the store's version at the path; "": none is known */
    /* `version` is a version of this staged file, and `attr` is valid */
    bool sent;
    struct zc_attr attr; /* attributes of that version; attr.version is NULL */
    int64_t uploaded_ns; /* when the last commit succeeded, since the epoch; 0: unknown */
};
struct zc_staged_status zc_staged_status(struct zc_staged *f);
/* Returns the file's path in the source, which the caller frees; NULL without memory. */
char *zc_staged_path(struct zc_staged *f);

/* Makes the new file f the next save of `previous`, which an application is overwriting. The
 * previous save is kept and uploaded until f is confirmed or in the store. Returns false if
 * `previous` has lost the state `saved`. */
bool zc_staged_supersede(struct zc_staged *f, struct zc_staged *previous);
/* Fills an empty staged file with the bytes of the version that `o` and `attr` describe. A commit
 * then has nothing to upload until the file is modified. Until fn is called, the caller must keep
 * `o` and `attr` valid and must not use the file. */
typedef void zc_staged_fn(void *user, int err);
void zc_staged_fill(struct zc_staged *f, struct zc_object *o, const struct zc_attr *attr,
                    zc_staged_fn *fn, void *user);
/* Like zc_staged_fill, but takes the version's backing file out of the cache instead of copying it,
 * so that its current readers see later writes. Does not wait for the store. After an error, use
 * zc_staged_fill. */
[[nodiscard]] int zc_staged_adopt(struct zc_staged *f, struct zc_object *o,
                                  const struct zc_attr *attr);

/* Makes all bytes resident that only the store's version has, so that this version may be deleted.
   fn gets 0 (during the call if all are resident), -ENOSPC if they do not fit, or a read error. */
void zc_staged_fault_in(struct zc_staged *f, zc_staged_fn *fn, void *user);

/* Opens the staging file if an earlier mount left it and it is not open yet. Call it before
 * zc_staged_fd. */
[[nodiscard]] int zc_staged_open_data(struct zc_staged *f);
/* Returns the staging file's descriptor. A modification may replace it, so it is valid only during
 * a read or a write, while the file is paused, or if the file was adopted. */
[[nodiscard]] int zc_staged_fd(const struct zc_staged *f);
void zc_staged_attr(struct zc_staged *f, uint64_t *size, int64_t *mtime_ns);
uint64_t zc_staged_size(struct zc_staged *f);
/* Reserves cache space for a file of `end` bytes, evicting cached objects if necessary. May wait
 * until uploads have freed space. Returns 0, -ENOSPC, -EFBIG, or the error of its upload. */
[[nodiscard]] int zc_staged_reserve(struct zc_staged *f, uint64_t end);
/* Prepares a write of [off, off + len) to the staging file: reserves space, and faults in the
 * non-resident spans that the range touches, which may wait for the store. So may a write over
 * sealed bytes. After a success the same thread must call zc_staged_write_end. */
[[nodiscard]] int zc_staged_write_begin(struct zc_staged *f, uint64_t off, uint64_t len);
/* Adds the written bytes to the file's checksums, which saves reading them again later. Optional;
 * call it between zc_staged_write_begin and zc_staged_write_end. */
void zc_staged_checksum(struct zc_staged *f, uint64_t off, const void *p, size_t len);
/* Completes a write of [off, off + len) to the staging file. len is 0 if the write failed. */
void zc_staged_write_end(struct zc_staged *f, uint64_t off, uint64_t len);
/* Like zc_staged_write_end, for an application's write of the bytes at p, with or without O_APPEND.
 * Such writes can show that the file is a log, which is uploaded periodically while it is open. */
void zc_staged_write_end_with(struct zc_staged *f, uint64_t off, const void *p, uint64_t len,
                              bool appends);

/* Notes that an application's write of [off, off + len) has failed. The file is not published
 * until that range has been written or truncated away. If it has no other changes, its close records
 * the write as lost. */
void zc_staged_write_refused(struct zc_staged *f, uint64_t off, uint64_t len);
/* Notes that an application has written the bytes that the range has anyway. That replaces a refused
 * write there, but is no change. */
void zc_staged_write_unchanged(struct zc_staged *f, uint64_t off, uint64_t len);
/* Notes that a shared mapping of an adopted file has modified any of its bytes. */
void zc_staged_mapped_write(struct zc_staged *f);

/* The non-resident range [from, to) of a read. */
struct zc_staged_gap {
    struct zc_object *o; /* the object to read that range from */
    uint64_t from, to;
    bool borrowed; /* private: the staged file keeps `o` open */
};
/* Prepares a read of [off, off + len), at most 1 MiB, from the staging file. Returns 0 if all bytes
 * are resident, or 1 if the caller must read the gap from gap->o; after either, call
 * zc_staged_read_end. Returns -EIO if some bytes exist only in an unfinished upload. */
[[nodiscard]] int zc_staged_read_begin(struct zc_staged *f, uint64_t off, uint64_t len,
                                       struct zc_staged_gap *gap);
void zc_staged_read_end(struct zc_staged *f, struct zc_staged_gap *gap);
/* Sets the file's size. The range that this adds takes no cache space until it is written. */
[[nodiscard]] int zc_staged_resize(struct zc_staged *f, uint64_t size);
/* Non-blocking variants of the only three functions that can wait for free space or for the store.
   Instead of waiting they return -EAGAIN, and the file's content is unchanged. */
[[nodiscard]] int zc_staged_try_reserve(struct zc_staged *f, uint64_t end);
[[nodiscard]] int zc_staged_try_write_begin(struct zc_staged *f, uint64_t off, uint64_t len);
[[nodiscard]] int zc_staged_try_resize(struct zc_staged *f, uint64_t size);
/* Makes the blocking variants on the calling thread fail with -ECANCELED, without a change, once
 * is_cancelled returns true. It is polled under locks, except during a download. NULL ends that. */
struct zc_stage_cancel {
    bool (*is_cancelled)(struct zc_stage_cancel *);
};
void zc_stage_set_cancel(struct zc_stage_cancel *cancel);
/* Adds attributes from chmod, chown or utimens to those that the next commit sets. A modification
 * time lasts until the next write. Does not schedule a commit. Returns false if the file has lost
 * its name or has been promoted. */
[[nodiscard]] bool zc_staged_set(struct zc_staged *f, const struct zc_set *set);
/* Makes sure that a commit follows zc_staged_set, in a store that sets attributes only with an
 * upload. The caller is one of the file's writers. Returns true if it should commit the file, and
 * false if a commit is coming anyway. If an upload that changes only attributes fails or
 * finds another writer's version, it is given up, and its waiters get no error. */
bool zc_staged_request_attributes(struct zc_staged *f);

/* Add and remove a writer, at its open and at its release; close(2) itself is zc_staged_commit. When
 * the last writer is gone, unsent bytes are uploaded, and the file is then promoted to the cache.
 * zc_staged_open returns false if the file has been promoted, quarantined or discarded. */
bool zc_staged_open(struct zc_staged *f);
void zc_staged_close(struct zc_staged *f);

enum zc_commit {
    /* For close. Completes at once for a temporary name (zc_staged_is_temporary), and for a
     * TensorBoard log that the store has already, which is uploaded every 10 seconds. */
    ZC_COMMIT_CLOSE,
    ZC_COMMIT_SYNC, /* for fsync */
    ZC_COMMIT_NOW   /* completes only when the store has the bytes, even with write-back */
};
/* Commits all bytes written so far, and calls fn(0) when the store has them, except as enum
 * zc_commit and write-back allow. All waiters get an error; the bytes then stay sealed, and are
 * retried in the background. A file that is known to be incomplete fails with -EIO or -ESTALE. */
void zc_staged_commit(struct zc_staged *f, enum zc_commit how, zc_staged_fn *fn, void *user);
/* Notes that the applications that called zc_staged_commit until this zc_now_ns() are gone. Their
 * commit continues as a background upload. */
void zc_staged_orphan(struct zc_staged *f, int64_t before_ns);
/* Does the same for each zc_staged_send whose `caller` is gone. */
void zc_stage_update_orphans(struct zc_stage *s);
/* Notes that the result of the file's close may be ignored, as it is by an exit or a shell. */
void zc_staged_set_unchecked(struct zc_staged *f);
/* Notes the process group that closes or syncs the file's unsealed changes, or 0 if it is unknown.
 * A save that finds the store full fails only that group's deletions. */
void zc_staged_set_group(struct zc_staged *f, pid_t group);
/* Whether the file was truncated to zero over an earlier version that no commit has replaced
 * yet. */
bool zc_staged_is_replacing(struct zc_staged *f);
/* Whether the file is an unfinished save, and has a range that was never written. */
bool zc_staged_is_unfilled(struct zc_staged *f);
enum zc_death {
    ZC_DEATH_NONE,
    ZC_DEATH_FAILED,     /* by an exit with a failure status, which withholds only binary saves */
    ZC_DEATH_TERMINATED, /* by SIGTERM, SIGINT, SIGHUP or SIGPIPE */
    ZC_DEATH_KILLED      /* by any other signal */
};
/* Handles the death of the file's writer: seals its changes, unless they are an unfinished save or
 * lack a refused write. Those are quarantined, and the name refers to the last sealed content. */
void zc_staged_abandon(struct zc_staged *f, enum zc_death death);
/* Notes an open without O_TRUNC. The commit never replaces another machine's version if the writer
 * continues a save that is stored, or if it appends, even to a path that did not exist. */
void zc_staged_set_modifying(struct zc_staged *f, bool appends);
/* Returns true if the file must be uploaded under its current name before a rename to `to`: either
 * the store can reuse bytes that it has under that name, or a crash would otherwise leave an
 * outdated version there. */
bool zc_staged_uploads_before_rename(struct zc_staged *f, const char *to);

/* Pauses the file so that the vfs can rename or delete it in the store. Calls fn when a running
 * commit has ended; no other commit starts before zc_staged_resume. Callers take turns. fn gets
 * -ESTALE if the file has lost its name; the source has then been notified, and the file is not
 * paused. It gets -EIO once the call, which began at call_ns, has used up the source's timeout. */
void zc_staged_pause(struct zc_staged *f, int64_t call_ns, zc_staged_fn *fn, void *user);
/* Commits a paused file, which stays paused. If `to` is not NULL, the file is uploaded to that
 * path, and keeps the path on success. `caller` may be NULL, and must be valid until fn. */
struct zc_staged_to {
    const char *path;
    const char *version; /* the version to replace at that path; "": none is known */
    bool exclusive;      /* fail with -EEXIST if the path exists */
};
void zc_staged_send(struct zc_staged *f, const struct zc_staged_to *to,
                    const struct zc_requester *caller, zc_staged_fn *fn, void *user);
/* Seals and renames a paused file whose status is `local`, without a request. Both are durable on
 * return, and the upload follows the earlier saves (order.c). `replaces` is as in zc_staged_config.
 * `target` is the paused, unsent file at `path`, or NULL. Both files stay paused, and f keeps its
 * path after an error. Returns 0, ZC_TARGET_KEPT if the target must be resumed instead of
 * discarded, -EAGAIN if only the store can replace the target, or another negative errno. */
#define ZC_TARGET_KEPT 1
[[nodiscard]] int zc_staged_rename(struct zc_staged *f, const char *path, const char *replaces,
                                   struct zc_staged *target);
/* Ends a pause. path: the file's new path, or NULL if unchanged. attr: the store's file after a
 * RENAME or SET. If attr is NULL, the store has nothing at a new path, or the same version at an
 * unchanged path. */
[[nodiscard]] int zc_staged_resume(struct zc_staged *f, const char *path,
                                   const struct zc_attr *attr);
/* Discards a file that was unlinked or replaced: it is never uploaded, and its record is removed.
 * Open handles keep working. Has no effect on a file that was promoted to the cache. */
void zc_staged_discard(struct zc_staged *f);

/* Notes that another node may have changed the file's path in the store. Returns false if that
 * does not matter, because the next commit of the file will follow the change. */
bool zc_staged_invalidate(struct zc_staged *f);

/* Returns true if the file was closed and uploaded before this zc_now_ns(), and stays staged only
 * until its promotion, or for an unused descriptor, such as one that a child process has inherited. */
bool zc_staged_is_idle(struct zc_staged *f, int64_t before_ns);
/* Compares an idle file with the store's version ("": none) from a request that started at
 * `asked_ns`. Returns true if they differ: the caller must remove the file's name, and further
 * writes fail with -ESTALE. Runs no callback. */
bool zc_staged_expire(struct zc_staged *f, const char *version, int64_t asked_ns);

/* Returns true for names that applications use until they rename the complete file, such as
 * "x.tmp", ".x.a8Fk2q" and "x.part". Such a file is uploaded when it is renamed, or after 10
 * seconds. */
bool zc_staged_is_temporary(const char *path);

/* ------------------------------------------------------------------ all staged files */

struct zc_staged_info {
    const char *id, *source, *path; /* the id names the file in commands and on disk */
    const char *credentials;        /* as in zc_stage_source; may be NULL */
    const char *file;               /* path of the staging file */
    uint64_t size;
    uint64_t sent;        /* bytes that the current multipart upload has transferred */
    uint64_t nonresident; /* bytes that are not resident, which only the store has */
    int64_t since_ns;     /* time of the oldest unsent change, since the epoch; 0: there is none */
    bool writing;         /* the file is open for writing */
    bool uploading;       /* a commit has been requested and has not ended */
    bool inherited;       /* an earlier mount left the file behind */
    bool superseded;      /* a fragment that a later change has made obsolete */
    const char *error;    /* error message of the last commit, or "" */
    bool pending;         /* the daemon uploads the file without a command */
    bool confirmed;       /* recovery uploads the file */
    bool finished;        /* its writer has closed it, but that save has failed */
    bool fragment;        /* its writer is known not to have finished it */
    bool lost;      /* some bytes were only in an unfinished upload, so recovery discards it */
    const char *to; /* for a directory rename: the new name of `path` */
};
/* Calls fn for each file with unsent bytes. Stops at a non-zero result and returns it. */
int zc_stage_each(struct zc_stage *s, int (*fn)(void *user, const struct zc_staged_info *i),
                  void *user);
/* Like zc_stage_each, but reads the recovery records in a staging directory, so it works in any
 * process and without a mount. Leaves `sent`, `writing`, `uploading`, `pending` and `inherited`
 * zero, and skips unreadable records. */
[[nodiscard]] int zc_stage_inspect(const char *dir,
                                   int (*fn)(void *user, const struct zc_staged_info *i),
                                   void *user);
/* Like zc_stage_inspect, for unfinished directory renames. They have no file, size or time. */
[[nodiscard]] int zc_stage_inspect_moves(const char *dir,
                                         int (*fn)(void *user, const struct zc_staged_info *i),
                                         void *user);
/* Counts the records that these two functions skip. Returns 0 or negative errno. */
[[nodiscard]] int zc_stage_count_unreadable(const char *dir, size_t *out);
/* Confirms a `finished` file in a staging directory that no stage uses, so that recovery uploads it
 * unless the store has another version. Returns 0, -ESTALE for any other file, or negative errno. */
[[nodiscard]] int zc_stage_confirm(const char *dir, const char *id);
/* Returns true if a staged file at this path is fully uploaded and about to be promoted to the
 * cache, because its last writer has closed it or is closing it. */
bool zc_stage_is_promoting(struct zc_stage *s, const char *identity, const char *path);
/* Returns true if a file at or below `path` has been invalidated, and is about to lose its name in
 * the mount because it is uploaded and closed. The store may then differ from the mount's view. */
bool zc_stage_hides_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path);
/* Returns true if this mount has uploaded this version of a large file within the last minute. */
bool zc_stage_uploaded_recently(struct zc_stage *s, const struct zc_stage_source *src,
                                const char *version);
/* A cheap check. If it returns false, so does zc_stage_hides_change for every path. */
bool zc_stage_has_invalid_files(struct zc_stage *s);
/* A change of the namespace. A deletion has only `from`, and a symbolic link only `to`. */
struct zc_stage_change {
    const char *from, *to;
    pid_t group;     /* for a deletion: the caller's process group; 0: unknown */
    uint64_t size;   /* for a deletion: the file's size */
    int64_t call_ns; /* optional: the source's timeout counts from this time */
    /* Optional, for a deletion. Saves outside its directory's tree then do not cause -EIO.
     * While only they hold it up, this function is polled, and true ends it with -ECANCELED. */
    bool (*cancels)(void *user);
    bool deferred; /* that applies to the saves in that tree too */
};
/* Calls fn(0) once the store has the sealed saves that the change must not overtake, or fn(-EIO)
 * if one fails. A deletion gets -EDQUOT if a save of its own job has found the store full.
 * precedence.c has the rules. The change's pointers must stay valid until then. */
void zc_stage_barrier(struct zc_stage *s, const struct zc_stage_source *src,
                      struct zc_stage_change change, zc_staged_fn *fn, void *user);
/* Notes that a call which began at this zc_now_ns() has created the file at `path`. */
void zc_stage_note_creation(struct zc_stage *s, const struct zc_stage_source *src, const char *path,
                            int64_t at_ns);
/* Forgets the creations at and below `path`. Call it before a rename moves older files there. */
void zc_stage_forget_creations(struct zc_stage *s, const struct zc_stage_source *src,
                               const char *path);
/* Call it before discarding an unlinked file. The barriers that wait for its save then wait for
 * the saves that were confirmed since, one of which may be its successor. */
void zc_staged_pass_on_barriers(struct zc_staged *f);
/* Notes that the file or directory at `path` may have been saved, renamed or deleted by other means
 * than an upload of this stage. That may have superseded fragments or undone deletions. `s` may be
 * NULL. */
void zc_stage_note_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path);
/* Notes that the directory has been renamed, so that its absence supersedes none of its fragments.
 * Call it before zc_stage_note_change. It may wait for the disk. `s` may be NULL. */
void zc_stage_note_rename(struct zc_stage *s, const struct zc_stage_source *src, const char *dir);
/* Finds the store's file that zc_stage_retry would replace with the quarantined file of this id.
 * Waits a few seconds for the store. Returns 0, or a negative errno if it finds none. */
[[nodiscard]] int zc_stage_find_target(struct zc_stage *s, const char *id, struct zc_attr *stored);
/* Uploads the file with this id at once, replacing any version. Also succeeds if the file was
 * uploaded recently. Returns -ENOENT for an unknown id. */
[[nodiscard]] int zc_stage_retry(struct zc_stage *s, const char *id, zc_staged_fn *fn, void *user);
/* Uploads the last seal of a `confirmed` or `finished` file as recovery would, so that a newer version
 * in the store stays. Waits for the store. Returns 0 if the upload has succeeded or was refused, which
 * zc_stage_each shows, -ENXIO if its source is not mounted, -EIO after an outage, or -ESHUTDOWN.
 * Like any retry, it follows earlier failed saves (order.c). Ignores any other id. */
[[nodiscard]] int zc_stage_upload_complete(struct zc_stage *s, const char *id);
/* Deletes the unsent file with this id, or gives up the lost change with it. Sends no request that
 * changes an object. Returns -ENOENT, or -EBUSY while the file is being written. */
[[nodiscard]] int zc_stage_drop(struct zc_stage *s, const char *id);

/* ------------------------------------------------------------------ lost changes */

/* A change that neither reached the store nor remains staged. */
enum zc_loss_kind {
    ZC_LOSS_WRITE,      /* a refused write, whose error its application may have dropped */
    ZC_LOSS_MAPPING,    /* the same for a shared mapping of a file that could not be staged */
    ZC_LOSS_DELETION,   /* the store keeps a file whose unlink or rename has succeeded */
    ZC_LOSS_EMPTY_FILE, /* the store has rejected an empty file, which is discarded */
    ZC_LOSS_FRAGMENT,   /* zcache has deleted an unsent file, which nothing has superseded */
    /* These are lost only if the daemon ends first. They then become one of the kinds above. */
    ZC_LOSS_DEFERRED,   /* an unlink has succeeded, and its deletion is still to come */
    ZC_LOSS_UNRECORDED, /* an unsent file has no recovery record, because the disk has refused it */
    ZC_LOSS_KINDS
};
/* Records and logs a lost write or mapping. This and the following changes of the record may wait for
 * the disk, and survive a crash once they have returned. */
void zc_stage_note_loss(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                        enum zc_loss_kind kind);
/* Records lost mappings that the previous daemon has handed over only as a count. */
void zc_stage_note_unnamed_losses(struct zc_stage *s, uint64_t count);
/* Logs and counts an object that a rename has uploaded under its temporary name, and could not
 * delete. No application has asked for that object, so it is no lost change. */
void zc_stage_note_leftover(struct zc_stage *s, const struct zc_stage_source *src,
                            const char *path);
/* Records that the store keeps the version in `attr` at a path that an application has unlinked or
 * renamed. In this and the next four functions, `s` may be NULL. */
void zc_stage_note_undone(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                          const struct zc_attr *attr);
/* Records ZC_LOSS_DEFERRED for the version in `attr`, before its unlink succeeds. */
void zc_stage_note_deferred(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                            const struct zc_attr *attr);
/* Ends a path's entry. With ZC_LOSS_DELETION, the store must have deleted or replaced the object.
 * ZC_LOSS_WRITE includes mappings and empty files, and needs only a deletion or save by an application. */
void zc_stage_end_loss(struct zc_stage *s, const struct zc_stage_source *src, const char *path,
                       enum zc_loss_kind kind);
/* Notes that the store has removed a directory. */
void zc_stage_end_losses_below(struct zc_stage *s, const struct zc_stage_source *src,
                               const char *dir);
/* Notes a rename, which the lost writes of a file, and the lost writes and deletions in a directory,
 * follow. */
void zc_stage_move_losses(struct zc_stage *s, const struct zc_stage_source *src, const char *from,
                          const char *to);
size_t zc_stage_count_losses(struct zc_stage *s, enum zc_loss_kind kind);
/* Calls fn for each lost change. It runs under a leaf lock. */
typedef void zc_stage_loss_fn(void *user, const char *id, const char *identity, const char *path,
                              enum zc_loss_kind kind);
void zc_stage_each_loss(struct zc_stage *s, zc_stage_loss_fn *fn, void *user);
/* Like zc_stage_each_loss, for the lost changes that the next mount finds in a staging directory. It
 * works without a mount. Returns 0 or negative errno. */
[[nodiscard]] int zc_stage_inspect_losses(const char *dir, zc_stage_loss_fn *fn, void *user);
/* Gives up the lost changes whose IDs are selected, in a staging directory that no stage uses. Returns 0
 * or negative errno. */
[[nodiscard]] int zc_stage_drop_losses(const char *dir, bool (*selects)(void *user, const char *id),
                                       void *user);
/* Reports and forgets the lost changes of a detached source, of which only the identity and credentials
 * are used, or if `src` is NULL, those of a drained stage. Returns 0 if there are none, and otherwise
 * -EIO with a message. Changes that are not reported stay in the staging directory. */
[[nodiscard]] int zc_stage_report_losses(struct zc_stage *s, const struct zc_stage_source *src,
                                         struct zc_error *err);
/* Likewise, for only the deleted fragments that earlier mounts had written. */
[[nodiscard]] int zc_stage_report_inherited_fragments(struct zc_stage *s, struct zc_error *err);
/* Notes that another daemon has taken over the mount. It may be of a release that has no journal, and
 * would never remove this one's entries from the staging directory. */
void zc_stage_note_successor(struct zc_stage *s);

/* ------------------------------------------------------------------ crash recovery */

/* Blocks while a source that is being removed has unsent files that `src` would inherit. Call it
 * before applications can see `src`, or those files would replace their newer saves. Returns 0, or
 * -ECANCELED if an unmount ends the wait. It ignores a removal that a writer blocks. */
[[nodiscard]] int zc_stage_await_removals(struct zc_stage *s, const struct zc_stage_source *src);

/* Recovers the files and lost changes that earlier mounts left for a source. Call it before the source
 * is used. Confirmed files get their names back through `enter` and are uploaded, unless the store
 * has another writer's version or a power failure may have damaged them. All other files are
 * quarantined. Returns the number of files. */
typedef void zc_staged_enter_fn(void *user, struct zc_staged *f, const char *path);
int zc_stage_recover(struct zc_stage *s, struct zc_stage_source *src, zc_staged_enter_fn *enter,
                     void *user);

/* Records on disk that a directory rename starts in a store that renames file by file, so that the
 * next mount can resume it after a crash. Returns NULL if the record cannot be written. */
struct stage_move *zc_stage_move_begin(struct zc_stage *s, struct zc_stage_source *src,
                                       const char *from, const char *to);
/* Frees m, which may be NULL. If `over` is set, also removes the record, so nothing is resumed. */
void zc_stage_move_end(struct zc_stage *s, struct stage_move *m, bool over);
/* Returns the mark that identifies this rename in the store, or "" if m is NULL. */
const char *zc_stage_move_mark(const struct stage_move *m);
/* Returns true if an earlier mount has left a directory rename of this source unfinished. */
bool zc_stage_has_moves(struct zc_stage *s, const struct zc_stage_source *src);
/* Calls fn for each directory rename that an earlier mount left unfinished. `mark` is "" for a
 * record in a legacy format. fn returns 0 if the rename is complete: staged files below `from` then
 * move below `to`. It returns 1 to abandon the rename, or negative errno to leave it to the next
 * mount. */
typedef int zc_stage_move_fn(void *user, const char *from, const char *to, const char *mark);
void zc_stage_resume_moves(struct zc_stage *s, struct zc_stage_source *src, zc_stage_move_fn *fn,
                           void *user);
/* Returns the number of renames that zc_stage_resume_moves has abandoned. */
unsigned zc_stage_abandoned_moves(const struct zc_stage *s);

#define ZC_STAGE_STATS(S)                                                                          \
    S(writing, GAUGE, COUNT, "files that are open for writing")                                    \
    S(unsent, GAUGE, COUNT, "files with bytes that the store does not have yet")                   \
    S(unsent_bytes, GAUGE, BYTES, "the size of these files")                                       \
    S(quarantined, GAUGE, COUNT, "unsent files that are uploaded only on request")                 \
    S(quarantined_bytes, GAUGE, BYTES, "the size of these files")                                  \
    S(superseded, GAUGE, COUNT, "incomplete files that later changes have made obsolete")          \
    S(superseded_bytes, GAUGE, BYTES, "the size of these files")                                   \
    S(undone_deletions, GAUGE, COUNT, "files that applications deleted, but the store still has")  \
    S(lost_writes, GAUGE, COUNT, "files that lack a write or a save, and are not staged")          \
    S(leftovers, ERRORS, COUNT, "objects that zcache could not delete after its own upload")       \
    S(fragments_dropped, ERRORS, COUNT, "incomplete files deleted to make space for a write")      \
    S(commits, COUNTER, COUNT, "files that the store took")                                        \
    S(commit_bytes, COUNTER, BYTES, "the size of these files")                                     \
    S(failed, ERRORS, COUNT, "commits that failed")
struct zc_stage_stats {
    ZC_STAT_MEMBERS(ZC_STAGE_STATS)
};
extern const struct zc_stat_table zc_stage_stat_table;
void zc_stage_get_stats(struct zc_stage *s, struct zc_stage_stats *out);

#endif
