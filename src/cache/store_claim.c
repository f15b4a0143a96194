/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two daemons, or one that starts while another ends, may meet in one folder. The lock's inode
 * decides: a folder is removed only by who holds its lock, the lock goes last, and who gets a lock
 * looks whether it is still the one in the folder (a lock file that was unlinked meanwhile locks
 * nothing).
 *
 * Who unmounts and mounts again finds the old daemon at its end, which takes as long as it takes to
 * seal what it keeps. It has said so in its lock file, and is waited for: beside it there would be
 * an empty cache in place of the one that was kept. A folder that goes is renamed first, and nobody
 * waits for its files (aside.h).
 *
 * Locks may not reach other machines that have the same file system mounted. There each machine has
 * folders of its own, by its id in the hash that names them.
 */
#include "cache/store_priv.h"

#include "base/log.h"
#include "cache/aside.h"
#include "cache/index.h"
#include "cache/marker.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>

#define STORE_OLD_CHUNK (4 * ZC_MIB) /* of folders whose marker does not say it: the default */

/* Is the open folder still the one of that name? */
static bool store_is_named(int dir, const char *name, int folder)
{
    struct stat a, b;
    return fstatat(dir, name, &a, AT_SYMLINK_NOFOLLOW) == 0 && fstat(folder, &b) == 0 &&
           a.st_ino == b.st_ino && a.st_dev == b.st_dev;
}

/* As marker_lock, but waits for a daemon that is ending, until the folder is free or has gone. */
static int store_lock_patiently(int dir, const char *name, int folder, int fd, int64_t until)
{
    struct marker m;
    bool waited = false;
    int r;
    while ((r = marker_lock(folder, fd)) == -EWOULDBLOCK && marker_read(fd, &m) && m.ending) {
        if (!store_is_named(dir, name, folder))
            return 0;
        if (zc_now_ns() >= until) {
            zc_warn("the daemon of the cache %s has not given it up yet", name);
            break;
        }
        if (!waited)
            zc_info("waiting for the daemon of the cache %s, which is ending", name);
        waited = true;
        usleep(10 * 1000);
    }
    return r == 1 && !store_is_named(dir, name, folder) ? 0 : r;
}

/* 16 hex digits, and perhaps "-2" to "-9". */
bool store_is_folder_name(const char *s)
{
    size_t n = strspn(s, "0123456789abcdef");
    return n == 16 &&
           (s[16] == '\0' || (s[16] == '-' && s[17] >= '2' && s[17] <= '9' && s[18] == '\0'));
}

/* Something that is no folder of a cache has the name, or the name of the lock in it. */
static int store_clear_place(struct store *s, const char *name, int err)
{
    char aside[ASIDE_NAME_MAX];
    if (err == ENOENT)
        return 0;
    return err == ENOTDIR || err == EISDIR || err == ELOOP ? aside_put(s->parent, name, aside)
                                                           : -err;
}

/* One try at one name. 1: it is ours; 0: try again (it vanished); -EWOULDBLOCK: another mount has
   it, or is to find it as it is. */
static int store_try(struct store *s, const struct zc_cache_config *cfg, const char *name,
                     int64_t until)
{
    char aside[ASIDE_NAME_MAX];
    struct marker m = {0};
    struct stat st;
    if (mkdirat(s->parent, name, 0700) < 0 && errno != EEXIST)
        return -errno;
    zc_autoclose int folder = folder_open(s->parent, name);
    if (folder < 0)
        return store_clear_place(s, name, errno);
    zc_autoclose int lock =
        openat(folder, MARKER_NAME, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (lock < 0)
        return store_clear_place(s, name, errno);
    int r = store_lock_patiently(s->parent, name, folder, lock, until);
    if (r == -EWOULDBLOCK && marker_read(lock, &m) && s->beside == 0)
        s->beside = m.pid;
    if (r != 1)
        return r;
    bool known = marker_read(lock, &m);
    s->fresh = faccessat(folder, "objects", F_OK, AT_SYMLINK_NOFOLLOW) < 0;
    s->adopted = !cfg->keep && known && m.keep && !s->fresh;
    /* The index serves one size of chunks: a mount that keeps nothing does not spoil it. */
    if (s->adopted && (m.chunk ? m.chunk : STORE_OLD_CHUNK) != cfg->chunk_size) {
        zc_info("the kept cache %s has another --chunk-size: left as it is", name);
        return -EWOULDBLOCK;
    }
    if (!cfg->keep && !s->adopted && !s->fresh)
        return aside_put(s->parent, name, aside);
    s->copied = known && m.inode && fstat(lock, &st) == 0 && m.inode != st.st_ino;
    s->dirfd = zc_steal_fd(&folder);
    s->lockfd = zc_steal_fd(&lock);
    return 1;
}

static void store_place_name(char out[STORE_FOLDER_MAX], const char *identity, uint64_t machine,
                             int place)
{
    unsigned long long h = zc_hash64(machine, identity, strlen(identity));
    int n = snprintf(out, STORE_FOLDER_MAX, "%016llx", h);
    if (place > 1)
        snprintf(out + n, STORE_FOLDER_MAX - (size_t)n, "-%c", '0' + place);
}

/* The same with what lies beside a folder: the id of a node. */
static void store_rename(struct store *s, const char *old, const char *name)
{
    char from[STORE_FOLDER_MAX + 8], to[STORE_FOLDER_MAX + 8];
    snprintf(from, sizeof(from), "%s.node", old);
    snprintf(to, sizeof(to), "%s.node", name);
    if (faccessat(s->parent, to, F_OK, AT_SYMLINK_NOFOLLOW) < 0)
        renameat(s->parent, from, s->parent, to);
    if (faccessat(s->parent, name, F_OK, AT_SYMLINK_NOFOLLOW) < 0 &&
        renameat(s->parent, old, s->parent, name) == 0)
        zc_info("the cache %s is named %s from here on", old, name);
}

/* Folders that name no machine were made before there were such that do. One that was sealed since
   this machine started is its own, and no daemon uses it. */
static void store_take_nameless(struct store *s, const struct zc_cache_config *cfg,
                                const char *identity, int place, const char *name)
{
    char old[STORE_FOLDER_MAX], path[PATH_MAX];
    store_place_name(old, identity, 0, place);
    snprintf(path, sizeof(path), "%s/%s/index.mdb", cfg->dir, old);
    if (index_sealed_here(path))
        store_rename(s, old, name);
}

/* A folder that an earlier release named by another spelling of the source, unless a daemon has it.
   The folder may be gone while the node's id is still there. */
static void store_take_former(struct store *s, const struct zc_cache_config *cfg, int place,
                              const char *name, int64_t until)
{
    char old[STORE_FOLDER_MAX];
    store_place_name(old, cfg->former, 0, place);
    zc_autoclose int folder = folder_open(s->parent, old);
    zc_autoclose int lock =
        folder < 0 ? -1 : openat(folder, MARKER_NAME, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
    if (lock < 0 || store_lock_patiently(s->parent, old, folder, lock, until) != -EWOULDBLOCK)
        store_rename(s, old, name);
}

/* The folder of a daemon that gives it to this one. Both have the lock, as the same open file. */
static int store_take_given(struct store *s, const struct zc_cache_config *cfg)
{
    char link[40], path[PATH_MAX];
    struct marker m;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", cfg->lock);
    ssize_t n = readlink(link, path, sizeof(path) - 1);
    path[ZC_MAX(n, (ssize_t)0)] = '\0';
    char *end = strrchr(path, '/');
    if (end)
        *end = '\0';
    const char *name = end ? strrchr(path, '/') : NULL;
    if (!name || !store_is_folder_name(name + 1))
        return -ESTALE;
    snprintf(s->name, sizeof(s->name), "%s", name + 1);
    zc_autoclose int folder = folder_open(s->parent, s->name);
    if (folder < 0)
        return -errno;
    if (!store_is_named(folder, MARKER_NAME, cfg->lock) || !marker_read(cfg->lock, &m))
        return -ESTALE;
    s->adopted = !cfg->keep && m.keep;
    s->lockfd = fcntl(cfg->lock, F_DUPFD_CLOEXEC, 0);
    if (s->lockfd < 0)
        return -errno;
    s->dirfd = zc_steal_fd(&folder);
    return 0;
}

/* The new lock is taken before it has its name, so no other daemon gets it. It is renamed and not linked:
   commands find it in /proc by the name that it was opened by (folders.c). */
void store_look(struct store *s)
{
    static const char next[] = MARKER_NAME ".new";
    struct marker m;
    struct stat st;
    if (store_is_named(s->dirfd, MARKER_NAME, s->lockfd) || s->removed)
        return;
    if (fstat(s->dirfd, &st) == 0 && st.st_nlink == 0) {
        s->removed = true;
        zc_err("somebody removed the cache %s: nothing is cached until the next mount", s->path);
        return;
    }
    zc_autoclose int fd = openat(s->dirfd, next, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0 || !marker_read(s->lockfd, &m) || flock(fd, LOCK_EX | LOCK_NB) < 0)
        return;
    if (marker_write(fd, &m, m.identity) < 0 || (m.ending && marker_ending(fd) < 0) ||
        renameat2(s->dirfd, next, s->dirfd, MARKER_NAME, RENAME_NOREPLACE) < 0) {
        unlinkat(s->dirfd, next, 0);
        return;
    }
    dup3(fd, s->lockfd, O_CLOEXEC);
    zc_warn("somebody removed the lock of the cache %s: it is locked again", s->path);
}

int store_claim(struct store *s, const struct zc_cache_config *cfg, int64_t until)
{
    if (cfg->lock)
        return store_take_given(s, cfg);
    for (int place = 1; place <= STORE_PLACES; place++) {
        int r;
        store_place_name(s->name, cfg->identity, cfg->machine, place);
        if (cfg->machine)
            store_take_nameless(s, cfg, cfg->identity, place, s->name);
        if (cfg->machine && cfg->former)
            store_take_nameless(s, cfg, cfg->former, place, s->name);
        else if (cfg->former)
            store_take_former(s, cfg, place, s->name, until);
        do
            r = store_try(s, cfg, s->name, until);
        while (r == 0);
        if (r != -EWOULDBLOCK)
            return r < 0 ? r : 0;
    }
    return -EBUSY;
}
