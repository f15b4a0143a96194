/* SPDX-License-Identifier: Apache-2.0 */
/* Locks on the instances of a cache. They use the instance's lock file, which the daemons of every
 * release respect. */
#include "data/cache/instance.h"

#include "base/host.h"
#include "base/text.h"
#include "data/cache/lock_file.h"
#include "data/cache/store_priv.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <sys/file.h>

#define INSTANCE_HASH_DIGITS 16
#define INSTANCE_LOCK_TRIES 100

_Static_assert(ZC_INSTANCES == STORE_PLACES, "a mount may take each instance");

char *zc_instance_sibling(const char *instance, int number)
{
    const char *slash = strrchr(instance, '/');
    int len = (slash ? (int)(slash + 1 - instance) : 0) + INSTANCE_HASH_DIGITS;
    return number == 1 ? zc_text_format("%.*s", len, instance)
                       : zc_text_format("%.*s-%d", len, instance, number);
}

/* The locks of a shared file system may not show whether another machine's daemon is running. */
static bool instance_is_remote(int lock)
{
    struct marker m;
    return marker_read(lock, &m) && m.machine && m.machine != zc_machine_id() && !m.ending;
}

static bool instance_is_read_only(int lock)
{
    struct marker m;
    return marker_read(lock, &m) && m.read_only;
}

bool zc_instance_has_writer(const char *instance)
{
    zc_autoclose int dir = cache_dir_open(AT_FDCWD, instance);
    zc_autoclose int lock =
        dir < 0 ? -1 : openat(dir, MARKER_NAME, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (lock < 0 || instance_is_read_only(lock))
        return false;
    return instance_is_remote(lock) || (flock(lock, LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK);
}

/* Returns 1 with the descriptor of the locked file, 0 if the instance has just been removed, or a
 * negative errno. */
static int instance_try_lock(const char *instance, int *out)
{
    if (mkdir(instance, 0700) < 0 && errno != EEXIST)
        return -errno;
    zc_autoclose int dir = cache_dir_open(AT_FDCWD, instance);
    zc_autoclose int lock =
        dir < 0 ? -1 : openat(dir, MARKER_NAME, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (lock < 0)
        return errno == ENOENT ? 0 : -errno;
    int r = instance_is_remote(lock) ? -EWOULDBLOCK : marker_lock(dir, lock);
    if (r == 1)
        *out = zc_steal_fd(&lock);
    return r;
}

int zc_instance_lock(const char *instance, struct zc_instance_lock *out)
{
    zc_autoclose int fd = -1;
    int r = 0;
    *out = (struct zc_instance_lock){0};
    for (int i = 0; i < INSTANCE_LOCK_TRIES && r == 0; i++)
        r = instance_try_lock(instance, &fd);
    if (r == -EWOULDBLOCK)
        return zc_instance_has_writer(instance) ? -EBUSY : 0;
    if (r <= 0)
        return r ? r : -EBUSY;
    out->path = strdup(instance);
    if (!out->path)
        return -ENOMEM;
    out->fd = zc_steal_fd(&fd);
    return 0;
}

void zc_instance_unlock(struct zc_instance_lock *lock)
{
    struct stat st;
    zc_autofree char *path = zc_steal_ptr(&lock->path);
    if (!path)
        return;
    zc_autoclose int dir = cache_dir_open(AT_FDCWD, path);
    /* A daemon writes the lock file before it creates anything else. */
    if (dir >= 0 && fstat(lock->fd, &st) == 0 && st.st_size == 0 &&
        unlinkat(dir, MARKER_NAME, 0) == 0)
        rmdir(path);
    close(lock->fd);
}
