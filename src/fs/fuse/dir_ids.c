/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stable node IDs for directories across a daemon crash (see crash_recovery.c). If a lookup
 * returned a new ID, the kernel would drop the directory entry, and getcwd(3) would fail in
 * processes that work in that directory.
 *
 * The ID of each directory that is returned to the kernel is recorded in a memory file, which the
 * next daemon receives with the session. That daemon asks the kernel which of these IDs are still
 * cached, and for their paths.
 */
#include "fs/fuse/internal.h"

#include "base/lock.h"
#include "base/log.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

/* log2 of the number of slots: 1 MiB, of which only used pages take memory */
#define DIR_IDS_BITS 17
#define DIR_IDS_SLOTS ((size_t)1 << DIR_IDS_BITS)
#define DIR_IDS_PROBES 16 /* number of slots that are probed for an ID */
#define DIR_IDS_BUCKETS 1024

/* A directory that the kernel knows by a node ID from an earlier incarnation. */
struct old_dir {
    struct zc_list link;
    uint64_t number, generation;
    char path[];
};

struct fuse_dir_ids {
    _Atomic uint64_t *numbers; /* hash table of node IDs in the memory file; 0 marks a free slot */
    _Atomic bool warned;
    pthread_mutex_t lock; /* a leaf lock; protects the buckets below */
    struct zc_list old_dirs[DIR_IDS_BUCKETS];
};

/* ------------------------------------------------------------------ the current incarnation */

static void dir_id_note(struct fuse_dir_ids *o, uint64_t number)
{
    size_t first = number * 0x9E3779B97F4A7C15ULL >> (64 - DIR_IDS_BITS);
    for (size_t i = 0; i < DIR_IDS_PROBES; i++) {
        _Atomic uint64_t *place = &o->numbers[(first + i) % DIR_IDS_SLOTS];
        uint64_t there = atomic_load(place);
        if (there == number || (!there && atomic_compare_exchange_strong(place, &there, number)))
            return;
    }
    atomic_store(&o->numbers[first], number);
    if (!o->warned && !atomic_exchange(&o->warned, true))
        zc_warn("the crash record has no space for all directories: even with a keeper, processes "
                "may have to enter their working directories again if the daemon crashes");
}

/* ------------------------------------------------------------------ earlier incarnations */

static struct zc_list *dir_id_bucket(struct fuse_dir_ids *o, const char *path)
{
    uint32_t hash = 0;
    for (; *path; path++)
        hash = hash * 31 + (unsigned char)*path;
    return &o->old_dirs[hash % DIR_IDS_BUCKETS];
}

/* Returns the earlier-incarnation directory at this path, or NULL. */
static struct old_dir *dir_id_find(struct fuse_dir_ids *o, const char *path)
{
    zc_assert_locked(&o->lock);
    zc_list_each (struct old_dir, d, dir_id_bucket(o, path), link) {
        if (strcmp(d->path, path) == 0)
            return d;
    }
    return NULL;
}

void fuse_dir_ids_recover(struct zc_fuse *f, fuse_path_fn *ask)
{
    struct fuse_dir_ids *o = f->dir_ids;
    char path[PATH_MAX];
    for (size_t i = 0; i < DIR_IDS_SLOTS; i++) {
        uint64_t number = atomic_load(&o->numbers[i]);
        if (!number || number >> FUSE_INCARNATION_SHIFT == f->incarnation)
            continue;
        int generation = ask(f, number, path);
        const char *below = path + (*path == '/');
        struct old_dir *d = generation < 0 ? NULL : malloc(sizeof(*d) + strlen(below) + 1);
        if (!d) {
            atomic_store(&o->numbers[i], 0);
            continue;
        }
        d->number = number;
        d->generation = (uint64_t)generation;
        strcpy(d->path, below);
        pthread_mutex_lock(&o->lock);
        zc_list_push_back(dir_id_bucket(o, below), &d->link);
        pthread_mutex_unlock(&o->lock);
    }
}

uint64_t fuse_dir_node_id(struct zc_fuse *f, uint64_t node, uint64_t *generation)
{
    uint64_t number = fuse_node_id(f, node);
    zc_autofree char *path =
        f->incarnation && node > FUSE_ROOT_ID ? zc_vfs_path(f->vfs, node) : NULL;
    if (!path)
        return number;
    pthread_mutex_lock(&f->dir_ids->lock);
    const struct old_dir *d = dir_id_find(f->dir_ids, path);
    if (d)
        number = d->number;
    if (d && generation)
        *generation = d->generation;
    pthread_mutex_unlock(&f->dir_ids->lock);
    return number;
}

bool fuse_dir_set_entry_id(struct zc_fuse *f, const struct zc_node *n, struct fuse_entry_param *e)
{
    e->ino = fuse_dir_node_id(f, n->id, &e->generation);
    if (e->ino != fuse_node_id(f, n->id))
        return true;
    dir_id_note(f->dir_ids, e->ino);
    return false;
}

void fuse_dir_ids_invalidate(struct zc_fuse *f, uint64_t parent, const char *name)
{
    zc_autofree char *above = f->incarnation ? zc_vfs_path(f->vfs, parent) : NULL;
    char path[PATH_MAX];
    if (!above)
        return;
    size_t n = (size_t)snprintf(path, sizeof(path), "%s%s%s", above, *above ? "/" : "", name);
    pthread_mutex_lock(&f->dir_ids->lock);
    for (size_t i = 0; i < DIR_IDS_BUCKETS; i++) {
        zc_list_each_safe (struct old_dir, d, &f->dir_ids->old_dirs[i], link) {
            if (strncmp(d->path, path, n) != 0 || (d->path[n] && d->path[n] != '/'))
                continue;
            zc_list_del(&d->link);
            free(d);
        }
    }
    pthread_mutex_unlock(&f->dir_ids->lock);
}

/* ------------------------------------------------------------------ lifecycle */

int fuse_dir_ids_new(struct zc_fuse *f)
{
    size_t size = DIR_IDS_SLOTS * sizeof(uint64_t);
    struct fuse_dir_ids *o = calloc(1, sizeof(*o));
    if (f->dir_ids_fd <= 0) {
        f->dir_ids_fd = memfd_create("zcache-folders", MFD_CLOEXEC);
        if (f->dir_ids_fd >= 0 && ftruncate(f->dir_ids_fd, (off_t)size) < 0)
            close(zc_steal_fd(&f->dir_ids_fd));
    }
    void *p =
        o ? mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, f->dir_ids_fd, 0) : MAP_FAILED;
    if (p == MAP_FAILED) {
        free(o);
        return -ENOMEM;
    }
    o->numbers = p;
    pthread_mutex_init(&o->lock, NULL);
    for (size_t i = 0; i < DIR_IDS_BUCKETS; i++)
        zc_list_init(&o->old_dirs[i]);
    f->dir_ids = o;
    return 0;
}

void fuse_dir_ids_free(struct zc_fuse *f)
{
    struct fuse_dir_ids *o = zc_steal_ptr(&f->dir_ids);
    if (f->dir_ids_fd > 0)
        close(f->dir_ids_fd);
    if (!o)
        return;
    for (size_t i = 0; i < DIR_IDS_BUCKETS; i++) {
        zc_list_drain (struct old_dir, folder, &o->old_dirs[i], link)
            free(folder);
    }
    munmap((void *)o->numbers, DIR_IDS_SLOTS * sizeof(uint64_t));
    free(o);
}
