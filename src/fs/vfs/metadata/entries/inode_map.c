/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inode map: inode numbers of renamed files and directories. An inode that was never renamed is
 * at the position that its number encodes, and needs no record here.
 *
 * Kernel references are counted in the directory in which the inode got its number. That keeps the
 * directory in memory, and the number reserved, while the kernel knows any of its inodes. Once the
 * kernel has forgotten all of them, the record is dropped, and the next lookup numbers the inode by
 * its current position. Until then the directory of that position stays in memory too
 * (vfs_dir.renamed_in).
 */
#include "fs/vfs/metadata/entries/inode_map.h"

#include <search.h>

enum { BY_NUMBER, BY_PLACE };

struct vfs_moved {
    /* inode number and current position; each tree points to its own key */
    uint64_t key[2];
    struct zc_list link;        /* in home->renamed_out */
    struct vfs_dir *home, *now; /* directory of the number; directory of the position */
};

static int moved_compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* Finds a record by inode number or by position. This function and the next three require the map's
 * lock. */
static struct vfs_moved *moved_find(struct vfs_moves *t, int by, uint64_t key)
{
    uint64_t **found = tfind(&key, &t->tree[by], moved_compare);
    return found ? zc_container_of(*found - by, struct vfs_moved, key) : NULL;
}

static void moved_drop(struct vfs_moves *t, struct vfs_moved *m)
{
    tdelete(&m->key[BY_NUMBER], &t->tree[BY_NUMBER], moved_compare);
    tdelete(&m->key[BY_PLACE], &t->tree[BY_PLACE], moved_compare);
    zc_list_del(&m->link);
    atomic_fetch_sub(&m->now->renamed_in, 1);
    atomic_fetch_sub(&t->n, 1);
    free(m);
}

/* Creates the record of an inode that is about to be renamed for the first time. NULL without
 * memory. */
static struct vfs_moved *moved_new(struct vfs_moves *t, struct vfs_dir *home, uint64_t number)
{
    struct vfs_moved *m = malloc(sizeof(*m));
    if (m)
        *m = (struct vfs_moved){.key = {number, number}, .home = home, .now = home};
    if (!m || !tsearch(&m->key[BY_NUMBER], &t->tree[BY_NUMBER], moved_compare)) {
        free(m);
        return NULL;
    }
    zc_list_push_back(&home->renamed_out, &m->link);
    atomic_fetch_add(&home->renamed_in, 1);
    atomic_fetch_add(&t->n, 1);
    return m;
}

/* Sets the inode's new position. Returns false, and drops the record, if memory is short. */
static bool moved_place(struct vfs_moves *t, struct vfs_moved *m, struct vfs_dir *to,
                        uint64_t place)
{
    tdelete(&m->key[BY_PLACE], &t->tree[BY_PLACE], moved_compare);
    atomic_fetch_add(&to->renamed_in, 1);
    atomic_fetch_sub(&m->now->renamed_in, 1);
    m->now = to;
    m->key[BY_PLACE] = place;
    if (tsearch(&m->key[BY_PLACE], &t->tree[BY_PLACE], moved_compare))
        return true;
    moved_drop(t, m);
    return false;
}

uint64_t vfs_position_of(struct zc_vfs *v, uint64_t number)
{
    struct vfs_moves *t = &v->moves;
    if (atomic_load_explicit(&t->n, memory_order_acquire) == 0)
        return number;
    pthread_mutex_lock(&t->lock);
    const struct vfs_moved *m = moved_find(t, BY_NUMBER, number);
    uint64_t place = m ? m->key[BY_PLACE] : number;
    pthread_mutex_unlock(&t->lock);
    return place;
}

uint64_t vfs_number_of(struct zc_vfs *v, uint64_t place, uint64_t *serial)
{
    struct vfs_moves *t = &v->moves;
    if (atomic_load_explicit(&t->n, memory_order_acquire) == 0)
        return place;
    pthread_mutex_lock(&t->lock);
    const struct vfs_moved *m = moved_find(t, BY_PLACE, place);
    uint64_t number = m ? m->key[BY_NUMBER] : place;
    if (m && serial)
        *serial = m->home->serial;
    pthread_mutex_unlock(&t->lock);
    return number;
}

void vfs_moved_to(struct zc_vfs *v, struct vfs_dir *d, uint32_t from, struct vfs_dir *to,
                  uint32_t index)
{
    zc_assert_locked(&d->lock);
    struct vfs_moves *t = &v->moves;
    uint64_t was = vfs_node(d->id, from);
    pthread_mutex_lock(&t->lock);
    struct vfs_moved *m = moved_find(t, BY_PLACE, was);
    m = m ? m : moved_find(t, BY_NUMBER, was);
    if (!m && atomic_load(&d->krefs))
        m = moved_new(t, d, was);
    if (m)
        moved_place(t, m, to, vfs_node(to->id, index));
    pthread_mutex_unlock(&t->lock);
}

bool vfs_moved_ref(struct zc_vfs *v, uint64_t place)
{
    struct vfs_moves *t = &v->moves;
    if (atomic_load_explicit(&t->n, memory_order_acquire) == 0)
        return false;
    pthread_mutex_lock(&t->lock);
    const struct vfs_moved *m = moved_find(t, BY_PLACE, place);
    if (m)
        atomic_fetch_add(&m->home->krefs, 1);
    pthread_mutex_unlock(&t->lock);
    return m != NULL;
}

void vfs_moved_end(struct zc_vfs *v, uint64_t number)
{
    struct vfs_moves *t = &v->moves;
    pthread_mutex_lock(&t->lock);
    struct vfs_moved *m = moved_find(t, BY_NUMBER, number);
    if (m)
        moved_drop(t, m);
    pthread_mutex_unlock(&t->lock);
}

void vfs_moved_forget(struct zc_vfs *v, struct vfs_dir *d)
{
    struct vfs_moves *t = &v->moves;
    /* lock even if the map is empty: a rename may be adding a record */
    pthread_mutex_lock(&t->lock);
    while (atomic_load(&d->krefs) == 0 && !zc_list_empty(&d->renamed_out))
        moved_drop(t, zc_list_entry(d->renamed_out.next, struct vfs_moved, link));
    pthread_mutex_unlock(&t->lock);
}

static int moved_load(struct zc_vfs *v, const uint64_t key[2])
{
    uint64_t home = key[BY_NUMBER] >> 32, now = key[BY_PLACE] >> 32;
    if (home >= v->dirs_n || now >= v->dirs_n || !v->dirs[home] || !v->dirs[now] ||
        (uint32_t)key[BY_PLACE] >= v->dirs[now]->n ||
        moved_find(&v->moves, BY_NUMBER, key[BY_NUMBER]) ||
        moved_find(&v->moves, BY_PLACE, key[BY_PLACE]))
        return -EBADMSG;
    struct vfs_moved *m = moved_new(&v->moves, v->dirs[home], key[BY_NUMBER]);
    return m && moved_place(&v->moves, m, v->dirs[now], key[BY_PLACE]) ? 0 : -ENOMEM;
}

static void moved_state(struct zc_state *s, uint64_t key[2])
{
    ZC_STATE(s, "inode", key[BY_NUMBER]);
    ZC_STATE(s, "position", key[BY_PLACE]);
}

void vfs_moves_state(struct zc_vfs *v, struct zc_state *s)
{
    pthread_mutex_lock(&v->moves.lock);
    for (uint32_t i = 0; !s->loads && i < v->dirs_n; i++) {
        if (!v->dirs[i])
            continue;
        zc_list_each (struct vfs_moved, one, &v->dirs[i]->renamed_out, link) {
            if (!zc_state_enter(s, "renamed"))
                break;
            moved_state(s, one->key);
            zc_state_leave(s);
        }
    }
    for (size_t at = 0; zc_state_next(s, "renamed", &at); zc_state_leave(s)) {
        uint64_t key[2] = {0};
        moved_state(s, key);
        zc_state_fail(s, moved_load(v, key));
    }
    pthread_mutex_unlock(&v->moves.lock);
}

void vfs_moves_free(struct zc_vfs *v)
{
    for (uint32_t i = 0; i < v->dirs_n; i++) {
        while (v->dirs[i] && !zc_list_empty(&v->dirs[i]->renamed_out))
            moved_drop(&v->moves,
                       zc_list_entry(v->dirs[i]->renamed_out.next, struct vfs_moved, link));
    }
    pthread_mutex_destroy(&v->moves.lock);
}
