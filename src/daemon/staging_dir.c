/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lock, origin and choice of a staging directory.
 *
 * A mount takes the first free cache instance, which need not be the one that it had before. It
 * then moves its earlier staging directory to that instance. The staging directory thus keeps the
 * name under which every release looks for it, and the choice of a kept cache is not affected.
 *
 * A writable daemon owns the staging directory through the lock of its instance. Any other process
 * takes that lock too, unless a read-only daemon holds it, and also locks the directory itself. A
 * writable daemon that follows such a read-only one checks the second lock when it starts.
 */
#include "daemon/staging_dir.h"

#include "base/digest.h"
#include "base/log.h"
#include "base/text.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#define STAGING_PATIENCE_NS (3 * ZC_NS_PER_S)
#define STAGING_RETRY_US 10000

#define ORIGIN_MOUNT "user.zcache.mount"
#define ORIGIN_NAME_BYTES 48
#define ORIGIN_VALUE_MAX (64 * ZC_KIB)

/* ------------------------------------------------------------------ the lock */

char *zc_staging_instance(const char *dir)
{
    size_t n = strlen(dir), suffix = strlen(ZC_STAGING_SUFFIX);
    return n > suffix && strcmp(dir + n - suffix, ZC_STAGING_SUFFIX) == 0 ? strndup(dir, n - suffix)
                                                                          : NULL;
}

/* Returns a descriptor of the locked directory, -EBUSY, or another negative errno. */
static int staging_lock_directory(const char *dir)
{
    struct stat locked, named;
    zc_autoclose int fd = open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) < 0 || fstat(fd, &locked) < 0 ||
        lstat(dir, &named) < 0)
        return errno == EWOULDBLOCK ? -EBUSY : -errno;
    return locked.st_ino == named.st_ino ? zc_steal_fd(&fd) : -EBUSY;
}

int zc_staging_lock(const char *dir, struct zc_staging_lock *out)
{
    *out = (struct zc_staging_lock){0};
    zc_autofree char *instance = zc_staging_instance(dir);
    if (!instance)
        return -ENOMEM;
    if (zc_instance_has_writer(instance))
        return -EBUSY;
    int fd = staging_lock_directory(dir);
    if (fd < 0)
        return fd;
    out->dir = fd;
    return zc_instance_lock(instance, &out->instance);
}

void zc_staging_unlock(struct zc_staging_lock *lock)
{
    if (lock->dir > 0)
        close(lock->dir);
    lock->dir = 0;
    zc_instance_unlock(&lock->instance);
}

/* ------------------------------------------------------------------ the origin */

static void origin_source_name(const char *identity, const char *credentials,
                               char out[ORIGIN_NAME_BYTES])
{
    uint64_t hash = zc_hash64(0, identity, strlen(identity));
    if (credentials)
        hash = zc_hash64(hash, credentials, strlen(credentials));
    snprintf(out, ORIGIN_NAME_BYTES, "user.zcache.source.%016" PRIx64, hash);
}

static bool origin_read(const char *dir, const char *name, struct zc_buf *out)
{
    zc_autofree char *value = malloc(ORIGIN_VALUE_MAX);
    ssize_t n = value ? lgetxattr(dir, name, value, ORIGIN_VALUE_MAX) : -1;
    return n >= 0 && (!out || zc_buf_add(out, value, (size_t)n) == 0);
}

/* After a failure, the value of an earlier mount must not stand in for the new one. */
static void origin_write(const char *dir, const char *name, const char *value, size_t len)
{
    if (lsetxattr(dir, name, value, len, 0) == 0 || errno == ENOENT)
        return;
    zc_info("%s: the origin of its files cannot be recorded: %s", dir, strerror(errno));
    lremovexattr(dir, name);
}

char *zc_staging_mountpoint(const char *dir)
{
    zc_autobuf struct zc_buf text = {0};
    return origin_read(dir, ORIGIN_MOUNT, &text) ? zc_buf_steal(&text) : NULL;
}

bool zc_staging_options(const char *dir, const char *identity, const char *credentials,
                        struct zc_buf *out)
{
    char name[ORIGIN_NAME_BYTES];
    origin_source_name(identity, credentials, name);
    return origin_read(dir, name, out);
}

/* The endpoint is left out, because the identity in each recovery record names it. */
static void origin_encode_options(const struct zc_plan_source *plan, struct zc_buf *out)
{
    zc_source_each_option (option, plan->src.kind) {
        const struct zc_opt *row = zc_opt_find(zc_source_table, option->name);
        zc_autobuf struct zc_buf value = {0};
        if (option->role == ZC_ROLE_ENDPOINT || !zc_opt_text(row, &plan->o, &value) || !value.len)
            continue;
        if (row->type != ZC_OPT_FLAG || strcmp(value.p, "yes") == 0)
            zc_buf_addf(out, "%s=%s%c", option->name, value.p, 0);
    }
}

static void origin_write_mountpoint(const struct zc_daemon *d)
{
    origin_write(d->staging_dir, ORIGIN_MOUNT, d->cfg->mountpoint, strlen(d->cfg->mountpoint));
}

void zc_staging_record(const struct zc_daemon *d, const struct zc_daemon_source *s)
{
    char name[ORIGIN_NAME_BYTES];
    zc_autobuf struct zc_buf options = {0};
    if (!d->staging_dir || !s->plan->o.writable)
        return;
    origin_write_mountpoint(d);
    origin_source_name(s->identity, s->credentials, name);
    origin_encode_options(s->plan, &options);
    if (!options.failed)
        origin_write(d->staging_dir, name, options.p ? options.p : "", options.len);
}

void zc_staging_forget(struct zc_daemon *d, const struct zc_daemon_source *s)
{
    char name[ORIGIN_NAME_BYTES];
    if (!d->staging_dir || !s->plan->o.writable)
        return;
    origin_source_name(s->identity, s->credentials, name);
    lremovexattr(d->staging_dir, name);
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (const struct zc_daemon_source, other, &d->sources, link) {
        if (strcmp(other->identity, s->identity) == 0) /* it may share the attribute */
            zc_staging_record(d, other);
    }
    pthread_mutex_unlock(&d->sources_lock);
}

/* ------------------------------------------------------------------ the choice */

/* How well a staging directory of this cache identity suits a new mount, from worst to best. */
enum staging_match {
    MATCH_EMPTY,
    MATCH_OTHER_MOUNT,
    MATCH_UNKNOWN_MOUNT,
    MATCH_THIS_MOUNT,
};

static int staging_stop_at_file(void *user, const struct zc_staged_info *file)
{
    return !file->superseded;
}

static enum staging_match staging_match(const struct zc_daemon *d, const char *dir)
{
    struct stat st;
    if (lstat(dir, &st) < 0 || !S_ISDIR(st.st_mode) || st.st_uid != geteuid() ||
        zc_stage_inspect(dir, staging_stop_at_file, NULL) <= 0)
        return MATCH_EMPTY;
    zc_autofree char *mountpoint = zc_staging_mountpoint(dir);
    if (!mountpoint)
        return MATCH_UNKNOWN_MOUNT;
    return strcmp(mountpoint, d->cfg->mountpoint) == 0 ? MATCH_THIS_MOUNT : MATCH_OTHER_MOUNT;
}

/* Gives `from` the name `to`. If `to` has contents, these get the name `from`. */
static int staging_exchange(const char *from, const char *to)
{
    if (rename(from, to) == 0)
        return 0;
    if (errno != ENOTEMPTY && errno != EEXIST)
        return -errno;
    return renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_EXCHANGE) < 0 ? -errno : 0;
}

/* Takes the staging directory of an unused instance, if its match is `wanted`. */
static bool staging_take(const struct zc_daemon *d, const char *instance, enum staging_match wanted)
{
    zc_autostaging struct zc_staging_lock lock = {0};
    zc_autofree char *dir = zc_text_format("%s" ZC_STAGING_SUFFIX, instance);
    if (!dir || zc_instance_has_writer(instance) || staging_match(d, dir) != wanted ||
        zc_staging_lock(dir, &lock) < 0 || staging_match(d, dir) != wanted)
        return false;
    int r = staging_exchange(dir, d->staging_dir);
    if (r < 0)
        zc_warn("cannot take over the staged files in %s: %s", dir, strerror(-r));
    else
        zc_info("the staged files in %s were moved to %s", dir, d->staging_dir);
    return r == 0;
}

/* Files of an unknown mount are taken too, because a release before 0.7 gives them to any mount of
 * this identity that gets their instance. */
static void staging_choose(const struct zc_daemon *d, const char *own)
{
    enum staging_match present = staging_match(d, d->staging_dir);
    for (enum staging_match wanted = MATCH_THIS_MOUNT;
         wanted > present && wanted >= MATCH_UNKNOWN_MOUNT; wanted--) {
        for (int number = 1; number <= ZC_INSTANCES; number++) {
            zc_autofree char *instance = zc_instance_sibling(own, number);
            if (instance && strcmp(instance, own) != 0 && staging_take(d, instance, wanted))
                return;
        }
    }
}

/* Like staging_lock_directory, but waits for another new mount, which holds the lock briefly. */
static int staging_await_directory(const char *dir)
{
    int64_t until = zc_now_ns() + STAGING_PATIENCE_NS;
    int fd;
    while ((fd = staging_lock_directory(dir)) == -EBUSY && zc_now_ns() < until)
        usleep(STAGING_RETRY_US);
    return fd;
}

int zc_staging_prepare(struct zc_daemon *d, struct zc_error *err)
{
    zc_autofree char *instance = zc_staging_instance(d->staging_dir);
    if (!instance)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (!d->inherited.lock) { /* a takeover continues with the previous daemon's directory */
        zc_autoclose int lock = staging_await_directory(d->staging_dir);
        if (lock == -EBUSY)
            return zc_error_set(err, lock,
                                "a 'zcache staged' command is using %s: mount again when it has "
                                "finished",
                                d->staging_dir);
        staging_choose(d, instance);
    }
    mkdir(d->staging_dir, 0700); /* after a failure, the first write tries again and reports it */
    origin_write_mountpoint(d);
    return 0;
}
