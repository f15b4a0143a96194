/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The staging directory of a cache instance, INSTANCE.staged: its lock, its origin, and its choice
 * when a mount starts.
 *
 * The origin tells which mount has written the files, and how to upload them without that mount. It
 * is stored in extended attributes of the directory, so every release removes it with the directory:
 *
 *     user.zcache.mount          the mount point, or the name of the server
 *     user.zcache.source.HASH    the store options of the writable source whose identity and
 *                                credentials have this hash, as "NAME=VALUE\0..."
 *
 * An attribute describes all files concerned. While files of an earlier mount remain, a mount with
 * another value therefore marks the attribute as mixed. At its end, the attribute gets the value of
 * the mount whose files remain, unless both have some.
 *
 * Options name secrets only by profile or file, and the environment is not recorded. The origin may
 * be missing, because releases before 0.7 record none, and some file systems have no space for it.
 *
 * Threads: any. The functions block only on the local file system.
 */
#ifndef ZC_DAEMON_STAGING_DIR_H
#define ZC_DAEMON_STAGING_DIR_H

#include "daemon/internal.h"
#include "daemon/staging/unsent.h"
#include "data/cache/instance.h"

/* Returns the cache instance of a staging directory, which the caller frees. Returns NULL if the
 * path does not end in ZC_STAGING_SUFFIX, or without memory. */
char *zc_staging_instance(const char *dir);

struct zc_staging_lock {
    struct zc_instance_lock instance;
    int dir; /* 0 if nothing is locked */
};
#define zc_autostaging __attribute__((cleanup(zc_staging_unlock)))

/* Takes the staging directory of an instance that no writable daemon uses. Returns 0, -EBUSY, or
 * another negative errno. The caller unlocks even after a failure. */
int zc_staging_lock(const char *dir, struct zc_staging_lock *out);
void zc_staging_unlock(struct zc_staging_lock *lock);

/* Returns the recorded mount point, which the caller frees, or NULL. */
char *zc_staging_mountpoint(const char *dir);
enum zc_origin {
    ZC_ORIGIN_RECORDED,
    ZC_ORIGIN_MISSING,
    ZC_ORIGIN_MIXED /* mounts with different values may have left files */
};
/* Appends the options of a source to `out`, if they are recorded and `out` is not NULL.
 * `credentials` may be NULL. */
enum zc_origin zc_staging_options(const char *dir, const char *identity, const char *credentials,
                                  struct zc_buf *out);

/* Prepares d->staging_dir for a writable daemon that holds its cache instance: fetches the files
 * that this mount has left in another instance. Returns 0, or a negative errno with a message. */
int zc_staging_prepare(struct zc_daemon *d, struct zc_error *err);
/* Records the mount point, and the options of a source if it is writable. */
void zc_staging_record(const struct zc_daemon *d, const struct zc_daemon_source *s);
/* Records the origin of the files that remain after zc_stage_stop. */
void zc_staging_settle(const struct zc_daemon *d);
/* Removes the options of a source that was removed and has left no files. */
void zc_staging_forget(struct zc_daemon *d, const struct zc_daemon_source *s);

#endif
