/* SPDX-License-Identifier: Apache-2.0 */
/* Adoption of the previous daemon's kernel view. The layers themselves are the only state: a link
 * belongs to the backing file with the same inode number. That also works after a crash. */
#include "data/cache/cache_priv.h"

#include "base/buf.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

struct adopt_file {
    uint64_t inode;
    struct zc_objid id;
};

struct adoption {
    struct zc_cache *c;
    const _Atomic bool *stop;
    struct adopt_file *files; /* all backing files, sorted by inode */
    size_t n, cap;
    uint64_t directories;
};

static int adopt_compare(const void *a, const void *b)
{
    const struct adopt_file *x = a, *y = b;
    return (x->inode > y->inode) - (x->inode < y->inode);
}

static int adopt_list_files(struct adoption *a)
{
    for (unsigned i = 0; i < 256 && !*a->stop; i++) {
        char name[STORE_NAME_MAX];
        snprintf(name, sizeof(name), "objects/%02x", i);
        autodir DIR *dir = cache_dir_list(a->c->store->dirfd, name);
        for (const struct dirent *e; dir && (e = readdir(dir));) {
            struct adopt_file file = {.inode = e->d_ino};
            if (strlen(e->d_name) != ZC_DIGEST_HEX || zc_digest_parse(e->d_name, &file.id.id) < 0)
                continue;
            if (!zc_grow(a->files, a->cap, a->n + 1))
                return -ENOMEM;
            a->files[a->n++] = file;
        }
    }
    if (a->n)
        qsort(a->files, a->n, sizeof(*a->files), adopt_compare);
    return 0;
}

/* Records a link, unless its object has been evicted since the files were listed. */
static bool adopt_link(struct zc_cache *c, const struct adopt_file *file, const char *path)
{
    struct stat st;
    pthread_mutex_lock(&c->lock);
    uint32_t slot = cache_find_idle(c, file->id);
    bool recorded = slot != SLOT_NONE && table_slot(&c->table, slot)->flags & SLOT_COMPLETE &&
                    view_record(c, slot, path) == 0;
    pthread_mutex_unlock(&c->lock);
    /* If the object was also downloaded again, it keeps a record without a link, which ages. */
    return recorded && store_file_stat(c->store, file->id, &st) == 0 && st.st_ino == file->inode;
}

static int adopt_entry(void *user, int dir, const struct dirent *e, const char *path)
{
    struct adoption *a = user;
    struct stat st;
    if (*a->stop)
        return -ECANCELED;
    if (e->d_type == DT_DIR && ++a->directories > a->c->view.directories)
        view_charge_directory(a->c);
    if (e->d_type != DT_REG)
        return 0;
    const struct adopt_file key = {.inode = e->d_ino};
    const struct adopt_file *file =
        a->n ? bsearch(&key, a->files, a->n, sizeof(key), adopt_compare) : NULL;
    if (file && adopt_link(a->c, file, path))
        return 0;
    bool empty = fstatat(dir, e->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && st.st_size == 0;
    return empty ? 0 : view_tree_unlink(a->c, path);
}

int zc_cache_view_adopt(struct zc_cache *c, const _Atomic bool *stop)
{
    struct adoption a = {.c = c, .stop = stop};
    int r = adopt_list_files(&a);
    for (enum zc_view_layer layer = 0; layer < ZC_VIEW_LAYERS && r == 0; layer++) {
        r = view_tree_walk(c, layer, "", adopt_entry, &a);
        r = r == -ENOENT ? 0 : r;
    }
    free(a.files);
    c->view.flush(c->view.flush_user, NULL);
    return r;
}

struct directory_visit {
    int (*fn)(void *user, const char *path);
    void *user;
};

static int adopt_directory(void *user, int dir, const struct dirent *e, const char *path)
{
    const struct directory_visit *visit = user;
    return e->d_type == DT_DIR ? visit->fn(visit->user, path) : 0;
}

int zc_cache_view_directories(struct zc_cache *c, enum zc_view_layer layer, const char *path,
                              int (*fn)(void *user, const char *path), void *user)
{
    struct directory_visit visit = {fn, user};
    return view_tree_walk(c, layer, path, adopt_directory, &visit);
}
