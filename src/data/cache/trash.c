/* SPDX-License-Identifier: Apache-2.0 */
/* Deferred removal of cache directories: renaming them to `removed-...` and unlinking their files
 * in parallel. */
#include "data/cache/trash.h"

#include "base/digest.h"
#include "base/log.h"
#include "base/thread.h"
#include "data/cache/lock_file.h"
#include "data/cache/view/guard.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define TRASH_PREFIX "removed-"
#define MOUNTED_PREFIX "mounted-"
#define TRASH_DEPTH 64   /* depth limit for unexpected subdirectories */
#define TRASH_THREADS 8L /* maximum number of unlinking threads */

DIR *cache_dir_list(int dir, const char *name)
{
    int fd = cache_dir_open(dir, name);
    DIR *d = fd < 0 ? NULL : fdopendir(fd);
    if (!d && fd >= 0)
        close(fd);
    return d;
}

const char *cache_dir_next(DIR *d)
{
    for (struct dirent *e; d && (e = readdir(d)) != NULL;) {
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
            return e->d_name;
    }
    return NULL;
}

void cache_dir_close(DIR **d)
{
    if (*d)
        closedir(*d);
}

static void name_make(const char *prefix, char out[TRASH_NAME_MAX])
{
    static _Atomic unsigned count;
    const int64_t key[] = {zc_wall_ns(), getpid(), atomic_fetch_add(&count, 1)};
    snprintf(out, TRASH_NAME_MAX, "%s%016llx", prefix,
             (unsigned long long)zc_hash64(0, key, sizeof(key)));
}

static bool name_matches(const char *prefix, const char *name)
{
    size_t n = strlen(prefix);
    return strncmp(name, prefix, n) == 0 && strspn(name + n, "0123456789abcdef") == 16 &&
           name[n + 16] == '\0';
}

void trash_name(char out[TRASH_NAME_MAX])
{
    name_make(TRASH_PREFIX, out);
}

bool trash_is_name(const char *name)
{
    return name_matches(TRASH_PREFIX, name);
}

int trash_put(int dir, const char *name, char out[TRASH_NAME_MAX])
{
    trash_name(out);
    return renameat(dir, name, dir, out) < 0 ? -errno : 0;
}

/* ------------------------------------------------------------------ unlinking */

struct remover {
    _Atomic bool *stop;
    int objects; /* descriptor of the `objects` directory */
    dev_t dev;
    bool guarded;  /* the directory has layers that are still mounted */
    bool in_layer; /* the current entry belongs to them, so directories stay */
};

static bool remover_stopped(const struct remover *w)
{
    return w->stop && atomic_load_explicit(w->stop, memory_order_relaxed);
}

static int remove_tree(struct remover *w, DIR *d, int depth);

static int remove_dir(struct remover *w, int dir, const char *name, int depth)
{
    struct stat st;
    autodir DIR *d = cache_dir_list(dir, name);
    if (!d)
        return errno == ENOENT ? 0 : -errno;
    if (depth == 0 || fstat(dirfd(d), &st) < 0 || st.st_dev != w->dev)
        return -EBUSY; /* too deep, or another file system is mounted here */
    int r = remove_tree(w, d, depth - 1);
    closedir(zc_steal_ptr(&d));
    if (w->in_layer)
        return r;
    return r == 0 && unlinkat(dir, name, AT_REMOVEDIR) < 0 && errno != ENOENT ? -errno : r;
}

/* Empties a directory, except for the lock file at the top level. Continues after errors and
 * returns the first one. */
static int remove_tree(struct remover *w, DIR *d, int depth)
{
    int r = 0;
    for (const char *name; (name = cache_dir_next(d));) {
        if (depth == TRASH_DEPTH && strcmp(name, MARKER_NAME) == 0)
            continue;
        if (remover_stopped(w))
            return -ECANCELED;
        if (depth == TRASH_DEPTH && w->guarded && view_guard_covers(name)) {
            struct remover layer = {.stop = w->stop, .dev = w->dev, .in_layer = true};
            remove_dir(&layer, dirfd(d), name, depth); /* fails for the guard, which stays */
            continue;
        }
        if (unlinkat(dirfd(d), name, 0) == 0 || errno == ENOENT)
            continue;
        int err = errno == EISDIR || errno == EPERM ? remove_dir(w, dirfd(d), name, depth) : -errno;
        r = r ? r : err;
    }
    return r;
}

/* Removes subdirectory number i of the 256 that hold backing files. */
static void remove_objects(void *user, size_t i)
{
    struct remover *w = user;
    char name[3];
    snprintf(name, sizeof(name), "%02x", (uint8_t)i);
    if (!remover_stopped(w))
        remove_dir(w, w->objects, name, TRASH_DEPTH - 1); /* remove_tree reports failures */
}

/* Removes the contents of a cache directory. Unlinking a gigabyte that is in the page cache takes a
 * large fraction of a second, so this uses one thread per CPU, up to a limit. */
static int remover_run(struct remover *w, int dir_fd)
{
    struct stat st;
    if (fstat(dir_fd, &st) < 0)
        return -errno;
    w->dev = st.st_dev;
    w->guarded = view_guard_holds(dir_fd);
    zc_autoclose int objects = cache_dir_open(dir_fd, "objects");
    long cpus = w->stop ? 1 : sysconf(_SC_NPROCESSORS_ONLN);
    w->objects = objects;
    if (objects >= 0)
        zc_thread_each(256, (size_t)ZC_MIN(ZC_MAX(cpus, 1L), TRASH_THREADS), remove_objects, w);
    autodir DIR *d = cache_dir_list(dir_fd, ".");
    return d ? remove_tree(w, d, TRASH_DEPTH) : -errno; /* removes all remaining entries */
}

int trash_clear(int dir_fd, _Atomic bool *stop)
{
    struct remover w = {.stop = stop};
    return remover_run(&w, dir_fd);
}

static int trash_keep_mounted(int dir, const char *name)
{
    char kept[TRASH_NAME_MAX];
    name_make(MOUNTED_PREFIX, kept);
    return renameat(dir, name, dir, kept) < 0 && errno != ENOENT ? -errno : 0;
}

int trash_remove(int dir, const char *name, int take_lock, _Atomic bool *stop)
{
    zc_autoclose int lock = take_lock;
    zc_autoclose int dir_fd = cache_dir_open(dir, name);
    if (dir_fd < 0) {
        if (errno != ENOTDIR && errno != ELOOP)
            return errno == ENOENT ? 0 : -errno;
        return unlinkat(dir, name, 0) < 0 && errno != ENOENT ? -errno : 0;
    }
    if (lock < 0) {
        lock = openat(dir_fd, MARKER_NAME, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
        /* If the lock file cannot be opened (the disk is full, or it is a directory), continue
         * without it. */
        int r = lock < 0 ? 1 : marker_lock(dir_fd, lock);
        if (r != 1)
            return r;
    }
    struct remover w = {.stop = stop};
    if (lock >= 0)
        marker_removing(lock);
    int r = remover_run(&w, dir_fd);
    /* Close the lock file before unlinking it. NFS and FUSE rename an unlinked file that is still
     * open, which would leave the directory non-empty. Unlocking a directory in the trash is safe,
     * because another process could only continue its removal. */
    if (lock >= 0 && trash_is_name(name))
        close(zc_steal_fd(&lock));
    if (r == 0 && unlinkat(dir_fd, MARKER_NAME, 0) < 0 && errno != ENOENT)
        r = errno == EISDIR ? remove_dir(&w, dir_fd, MARKER_NAME, TRASH_DEPTH - 1) : -errno;
    if (r == 0 && w.guarded)
        return trash_keep_mounted(dir, name);
    if (r == 0 && unlinkat(dir, name, AT_REMOVEDIR) < 0 && errno != ENOENT)
        r = -errno;
    return r;
}

static bool trash_is_due(int dir, const char *name)
{
    if (!name_matches(MOUNTED_PREFIX, name))
        return trash_is_name(name);
    zc_autoclose int dir_fd = cache_dir_open(dir, name);
    return dir_fd >= 0 && !view_guard_holds(dir_fd);
}

int trash_sweep(int dir, _Atomic bool *stop, unsigned *removed)
{
    autodir DIR *d = cache_dir_list(dir, ".");
    int busy = 0;
    for (const char *name; busy >= 0 && (name = cache_dir_next(d));) {
        if (!trash_is_due(dir, name))
            continue;
        int r = trash_remove(dir, name, -1, stop);
        if (r == 0)
            ++*removed;
        else if (r == -EWOULDBLOCK)
            busy++;
        else if (r == -ECANCELED)
            busy = r;
        else
            zc_warn("cannot remove the old cache %s: %s", name, strerror(-r));
    }
    return busy;
}

int trash_remove_cache(int dir, const char *name)
{
    char trash[TRASH_NAME_MAX];
    zc_autoclose int cache = cache_dir_open(dir, name);
    zc_autoclose int lock =
        cache < 0 ? -1
                  : openat(cache, MARKER_NAME, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    int r = lock < 0 ? -errno : marker_lock(cache, lock);
    if (r >= 0)
        r = trash_put(dir, name, trash);
    return r < 0 ? r : trash_remove(dir, trash, zc_steal_fd(&lock), NULL);
}
