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
#include "daemon/staging/staging_dir.h"

#include "base/digest.h"
#include "base/log.h"
#include "base/text.h"
#include "daemon/staging/staged.h"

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
/* A mixed attribute is "?DAEMON=VALUE", with the earlier value, or "?DAEMON!" if there was none. */
#define ORIGIN_MIXED '?'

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

/* Reads an attribute into the empty buffer `out`. */
static enum zc_origin origin_read(const char *dir, const char *name, struct zc_buf *out)
{
    zc_autofree char *value = malloc(ORIGIN_VALUE_MAX);
    ssize_t n = value ? lgetxattr(dir, name, value, ORIGIN_VALUE_MAX) : -1;
    if (n < 0 || zc_buf_add(out, value, (size_t)n) < 0)
        return ZC_ORIGIN_MISSING;
    return n > 0 && value[0] == ORIGIN_MIXED ? ZC_ORIGIN_MIXED : ZC_ORIGIN_RECORDED;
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
    return origin_read(dir, ORIGIN_MOUNT, &text) == ZC_ORIGIN_RECORDED ? zc_buf_steal(&text) : NULL;
}

enum zc_origin zc_staging_options(const char *dir, const char *identity, const char *credentials,
                                  struct zc_buf *out)
{
    char name[ORIGIN_NAME_BYTES];
    zc_autobuf struct zc_buf value = {0};
    origin_source_name(identity, credentials, name);
    enum zc_origin origin = origin_read(dir, name, &value);
    if (out && origin == ZC_ORIGIN_RECORDED && value.len)
        zc_buf_add(out, value.p, value.len);
    return origin;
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

/* The mounts that have left the files which an attribute describes. */
struct origin_writers {
    const char *name; /* of the attribute */
    bool earlier, own;
};

static int origin_note_writer(void *user, const struct zc_staged_info *file)
{
    struct origin_writers *writers = user;
    char name[ORIGIN_NAME_BYTES];
    origin_source_name(file->source, file->credentials, name);
    if (file->superseded ||
        (strcmp(writers->name, ORIGIN_MOUNT) != 0 && strcmp(writers->name, name) != 0))
        return 0;
    writers->earlier |= file->inherited;
    writers->own |= !file->inherited;
    return 0;
}

/* Gives the attribute back the value that it had before this daemon marked it with `tag`. */
static void origin_restore(const char *dir, const char *name, const struct zc_buf *mixed,
                           const char *tag)
{
    size_t n = strlen(tag);
    if (mixed->len <= n || memcmp(mixed->p, tag, n) != 0)
        return;
    if (mixed->p[n] == '=')
        origin_write(dir, name, mixed->p + n + 1, mixed->len - n - 1);
    else
        lremovexattr(dir, name);
}

/* Records this daemon's value, as far as inherited files allow. `ended`: it adds no more files. */
static void origin_update(const struct zc_daemon *d, const char *name, const char *value,
                          size_t len, bool ended)
{
    struct origin_writers writers = {.name = name};
    zc_autobuf struct zc_buf recorded = {0}, mixed = {0};
    char tag[24];
    if (zc_stage_each(d->stage, origin_note_writer, &writers) < 0 ||
        zc_stage_inspect_moves(d->staging_dir, origin_note_writer, &writers) < 0)
        writers.earlier = writers.own = true;
    if (!writers.earlier) {
        origin_write(d->staging_dir, name, value, len);
        return;
    }
    snprintf(tag, sizeof(tag), "%c%016" PRIx64, ORIGIN_MIXED, (uint64_t)d->started_ns);
    enum zc_origin origin = origin_read(d->staging_dir, name, &recorded);
    bool same = recorded.len == len && (len == 0 || memcmp(recorded.p, value, len) == 0);
    if (ended && !writers.own) {
        origin_restore(d->staging_dir, name, &recorded, tag);
    } else if (origin != ZC_ORIGIN_MIXED && !same) {
        zc_buf_addf(&mixed, "%s%c", tag, origin == ZC_ORIGIN_RECORDED ? '=' : '!');
        if (recorded.len)
            zc_buf_add(&mixed, recorded.p, recorded.len);
        origin_write(d->staging_dir, name, mixed.failed ? tag : mixed.p,
                     mixed.failed ? strlen(tag) : mixed.len);
    }
}

static void origin_update_options(const struct zc_daemon *d, const struct zc_daemon_source *s,
                                  bool ended)
{
    char name[ORIGIN_NAME_BYTES];
    zc_autobuf struct zc_buf options = {0};
    origin_source_name(s->identity, s->credentials, name);
    origin_encode_options(s->plan, &options);
    if (s->plan->o.writable && !options.failed)
        origin_update(d, name, options.p ? options.p : "", options.len, ended);
}

void zc_staging_record(const struct zc_daemon *d, const struct zc_daemon_source *s)
{
    if (!d->staging_dir || !s->plan->o.writable)
        return;
    origin_update(d, ORIGIN_MOUNT, d->cfg->mountpoint, strlen(d->cfg->mountpoint), false);
    origin_update_options(d, s, false);
}

/* This also repeats the record if a cleaner of empty directories has removed it. */
void zc_staging_settle(const struct zc_daemon *d)
{
    if (!d->staging_dir)
        return;
    origin_update(d, ORIGIN_MOUNT, d->cfg->mountpoint, strlen(d->cfg->mountpoint), true);
    zc_list_each (const struct zc_daemon_source, s, &d->sources, link)
        origin_update_options(d, s, true);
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

static int staging_stop_at_file(void *user, const struct zc_staged_info *file)
{
    return !file->superseded;
}

static bool staging_has_files(const char *dir)
{
    return zc_stage_inspect(dir, staging_stop_at_file, NULL) > 0 ||
           zc_stage_inspect_moves(dir, staging_stop_at_file, NULL) > 0;
}

static bool staging_has_losses(const char *dir)
{
    json_auto_t *losses = json_object();
    /* An unreadable journal stays in its directory, where `zcache staged list` reports it. */
    return zc_stage_inspect_losses(dir, zc_staged_add_loss, losses) == 0 &&
           json_object_size(losses) > 0;
}

typedef bool staging_test(const char *dir);

/* Returns true if this mount point has left the contents that `has` finds in the directory. Those of an
 * unknown mount point may need other credentials or options. */
static bool staging_is_own(const struct zc_daemon *d, const char *dir, staging_test *has)
{
    struct stat st;
    if (lstat(dir, &st) < 0 || !S_ISDIR(st.st_mode) || st.st_uid != geteuid())
        return false;
    zc_autofree char *mountpoint = zc_staging_mountpoint(dir);
    return mountpoint && strcmp(mountpoint, d->cfg->mountpoint) == 0 && has(dir);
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

/* Takes the staging directory of an unused instance, if this mount point has left it. */
static bool staging_take(const struct zc_daemon *d, const char *instance, staging_test *has)
{
    zc_autostaging struct zc_staging_lock lock = {0};
    zc_autofree char *dir = zc_text_format("%s" ZC_STAGING_SUFFIX, instance);
    if (!dir || zc_instance_has_writer(instance) || !staging_is_own(d, dir, has) ||
        zc_staging_lock(dir, &lock) < 0 || !staging_is_own(d, dir, has))
        return false;
    int r = staging_exchange(dir, d->staging_dir);
    if (r < 0)
        zc_warn("cannot take over the staged files in %s: %s", dir, strerror(-r));
    else
        zc_info("the staged files in %s were moved to %s", dir, d->staging_dir);
    return r == 0;
}

/* Returns true if the mount's staging directory has such contents, if need be from another instance. */
static bool staging_choose(const struct zc_daemon *d, const char *own, staging_test *has)
{
    if (staging_is_own(d, d->staging_dir, has))
        return true;
    for (int number = 1; number <= ZC_INSTANCES; number++) {
        zc_autofree char *instance = zc_instance_sibling(own, number);
        if (instance && strcmp(instance, own) != 0 && staging_take(d, instance, has))
            return true;
    }
    return false;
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
        if (!staging_choose(d, instance, staging_has_files))
            staging_choose(d, instance, staging_has_losses);
    }
    mkdir(d->staging_dir, 0700); /* after a failure, the first write tries again and reports it */
    return 0;
}
