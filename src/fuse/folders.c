/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A folder keeps its number when a daemon was killed (former.c). With another one the kernel would drop the name, and
 * programs that work there could not ask where they are any more.
 *
 * The numbers of the folders that the kernel was told of lie in a memory file, which the next daemon gets with the
 * session. The kernel itself knows which of them it still has, and their paths.
 */
#include "fuse/internal.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define FOLDERS_BITS 17 /* of a place in the file: 1 MiB, of which only what is used takes memory */
#define FOLDERS_MOST ((size_t)1 << FOLDERS_BITS)
#define FOLDERS_TRIES 16 /* places that a number may have */
#define FOLDERS_BUCKETS 1024

/* One of a former life. */
struct folder {
    struct zc_list link;
    uint64_t number, generation;
    char path[];
};

struct fuse_folders {
    _Atomic uint64_t *numbers; /* 0: a free place */
    pthread_mutex_t lock;      /* a leaf; covers the next one */
    struct zc_list former[FOLDERS_BUCKETS];
};

/* ------------------------------------------------------------------ this life's */

static void folder_note(struct fuse_folders *o, uint64_t number)
{
    size_t first = number * 0x9E3779B97F4A7C15ULL >> (64 - FOLDERS_BITS);
    for (size_t i = 0; i < FOLDERS_TRIES; i++) {
        _Atomic uint64_t *place = &o->numbers[(first + i) % FOLDERS_MOST];
        uint64_t there = atomic_load(place);
        if (there == number || (!there && atomic_compare_exchange_strong(place, &there, number)))
            return;
    }
    atomic_store(&o->numbers[first], number);
}

/* ------------------------------------------------------------------ those of former lives */

static struct zc_list *folder_bucket(struct fuse_folders *o, const char *path)
{
    uint32_t hash = 0;
    for (; *path; path++)
        hash = hash * 31 + (unsigned char)*path;
    return &o->former[hash % FOLDERS_BUCKETS];
}

/* Under the lock. */
static struct folder *folder_find(struct fuse_folders *o, const char *path)
{
    zc_list_each (struct folder, d, folder_bucket(o, path), link) {
        if (strcmp(d->path, path) == 0)
            return d;
    }
    return NULL;
}

void fuse_folders_learn(struct zc_fuse *f, fuse_path_fn *ask)
{
    struct fuse_folders *o = f->folders;
    char path[PATH_MAX];
    for (size_t i = 0; i < FOLDERS_MOST; i++) {
        uint64_t number = atomic_load(&o->numbers[i]);
        if (!number || number >> FUSE_LIFE == f->life)
            continue;
        int generation = ask(f, number, path);
        const char *below = path + (*path == '/');
        struct folder *d = generation < 0 ? NULL : malloc(sizeof(*d) + strlen(below) + 1);
        if (!d) {
            atomic_store(&o->numbers[i], 0);
            continue;
        }
        d->number = number;
        d->generation = (uint64_t)generation;
        strcpy(d->path, below);
        pthread_mutex_lock(&o->lock);
        zc_list_push_back(folder_bucket(o, below), &d->link);
        pthread_mutex_unlock(&o->lock);
    }
}

uint64_t fuse_folder_number(struct zc_fuse *f, uint64_t node, uint64_t *generation)
{
    uint64_t number = fuse_number(f, node);
    zc_autofree char *path = f->life && node > FUSE_ROOT_ID ? zc_vfs_path(f->vfs, node) : NULL;
    if (!path)
        return number;
    pthread_mutex_lock(&f->folders->lock);
    const struct folder *d = folder_find(f->folders, path);
    if (d)
        number = d->number;
    if (d && generation)
        *generation = d->generation;
    pthread_mutex_unlock(&f->folders->lock);
    return number;
}

bool fuse_folder_tell(struct zc_fuse *f, const struct zc_node *n, struct fuse_entry_param *e)
{
    e->ino = fuse_folder_number(f, n->id, &e->generation);
    if (e->ino != fuse_number(f, n->id))
        return true;
    folder_note(f->folders, e->ino);
    return false;
}

void fuse_folders_moved(struct zc_fuse *f, uint64_t parent, const char *name)
{
    zc_autofree char *above = f->life ? zc_vfs_path(f->vfs, parent) : NULL;
    char path[PATH_MAX];
    if (!above)
        return;
    size_t n = (size_t)snprintf(path, sizeof(path), "%s%s%s", above, *above ? "/" : "", name);
    pthread_mutex_lock(&f->folders->lock);
    for (size_t i = 0; i < FOLDERS_BUCKETS; i++) {
        zc_list_each_safe (struct folder, d, &f->folders->former[i], link) {
            if (strncmp(d->path, path, n) != 0 || (d->path[n] && d->path[n] != '/'))
                continue;
            zc_list_del(&d->link);
            free(d);
        }
    }
    pthread_mutex_unlock(&f->folders->lock);
}

/* ------------------------------------------------------------------ the whole */

int fuse_folders_new(struct zc_fuse *f)
{
    size_t size = FOLDERS_MOST * sizeof(uint64_t);
    struct fuse_folders *o = calloc(1, sizeof(*o));
    if (f->folders_file <= 0) {
        f->folders_file = memfd_create("zcache-folders", MFD_CLOEXEC);
        if (f->folders_file >= 0 && ftruncate(f->folders_file, (off_t)size) < 0)
            close(zc_steal_fd(&f->folders_file));
    }
    void *p =
        o ? mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, f->folders_file, 0) : MAP_FAILED;
    if (p == MAP_FAILED) {
        free(o);
        return -ENOMEM;
    }
    o->numbers = p;
    pthread_mutex_init(&o->lock, NULL);
    for (size_t i = 0; i < FOLDERS_BUCKETS; i++)
        zc_list_init(&o->former[i]);
    f->folders = o;
    return 0;
}

void fuse_folders_free(struct zc_fuse *f)
{
    struct fuse_folders *o = zc_steal_ptr(&f->folders);
    if (f->folders_file > 0)
        close(f->folders_file);
    if (!o)
        return;
    for (size_t i = 0; i < FOLDERS_BUCKETS; i++) {
        zc_list_drain (struct folder, folder, &o->former[i], link)
            free(folder);
    }
    munmap((void *)o->numbers, FOLDERS_MOST * sizeof(uint64_t));
    free(o);
}
