/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The quarantine of inode numbers that the kernel view has shown.
 *
 * A linked file shows a link count of 2, so `cp -a` and tar take a later file with its inode number
 * for a hard link, and give it the wrong contents. File systems reuse the number of an evicted file
 * at once. A file with a quarantined number therefore gets no link. To keep that rare, a new backing
 * file with such a number becomes an empty placeholder, and is created again.
 */
#include "data/cache/cache_priv.h"

#include "base/path.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <inttypes.h>
#include <search.h>
#include <stdio.h>

#define PLACEHOLDERS ZC_VIEW_DIR ".inodes"
#define QUARANTINE_NS (86400 * ZC_NS_PER_S)
#define QUARANTINE_MAX 1000000

struct quarantined {
    uint64_t inode;
    int64_t since_ns;
    struct zc_list link; /* in view_inodes.by_age */
};

static int inodes_compare(const void *a, const void *b)
{
    const struct quarantined *x = a, *y = b;
    return (x->inode > y->inode) - (x->inode < y->inode);
}

static const char *placeholder_name(uint64_t inode, char out[STORE_NAME_MAX])
{
    snprintf(out, STORE_NAME_MAX, PLACEHOLDERS "/%" PRIu64, inode);
    return out;
}

void view_inodes_add(struct zc_cache *c, uint64_t inode)
{
    struct view_inodes *all = &c->view.inodes;
    struct quarantined *q = malloc(sizeof(*q));
    if (!q)
        return;
    *q = (struct quarantined){.inode = inode, .since_ns = zc_now_ns()};
    pthread_mutex_lock(&c->lock);
    if (all->n == 0)
        zc_list_init(&all->by_age);
    struct quarantined **found = tsearch(q, &all->tree, inodes_compare);
    if (found && *found == q) {
        zc_list_push_back(&all->by_age, &q->link);
        all->n++;
    } else {
        free(q);
    }
    pthread_mutex_unlock(&c->lock);
}

bool view_inodes_has(struct zc_cache *c, uint64_t inode)
{
    const struct quarantined key = {.inode = inode};
    pthread_mutex_lock(&c->lock);
    bool has = tfind(&key, &c->view.inodes.tree, inodes_compare) != NULL;
    pthread_mutex_unlock(&c->lock);
    return has;
}

bool view_inodes_make_placeholder(struct zc_cache *c, struct zc_objid id, int fd)
{
    char from[STORE_NAME_MAX], to[STORE_NAME_MAX];
    struct stat st;
    int top = c->store->dirfd;
    if (c->view.inodes.n == 0 || fstat(fd, &st) < 0 || !view_inodes_has(c, st.st_ino))
        return false;
    pthread_mutex_lock(&c->lock);
    bool affordable = c->free_files > (int64_t)c->view.inodes.n;
    pthread_mutex_unlock(&c->lock);
    return affordable && (mkdirat(top, PLACEHOLDERS, 0700) == 0 || errno == EEXIST) &&
           renameat(top, store_file_name(id, from), top, placeholder_name(st.st_ino, to)) == 0;
}

/* Ends the oldest quarantine if it is due, and returns true in that case. */
static bool inodes_release_oldest(struct zc_cache *c)
{
    char name[STORE_NAME_MAX];
    struct view_inodes *all = &c->view.inodes;
    pthread_mutex_lock(&c->lock);
    struct quarantined *q =
        all->n ? zc_list_entry(all->by_age.next, struct quarantined, link) : NULL;
    bool due = q && (all->n > QUARANTINE_MAX || zc_now_ns() - q->since_ns > QUARANTINE_NS);
    if (due) {
        tdelete(q, &all->tree, inodes_compare);
        zc_list_del(&q->link);
        all->n--;
    }
    pthread_mutex_unlock(&c->lock);
    if (due) {
        unlinkat(c->store->dirfd, placeholder_name(q->inode, name), 0);
        free(q);
    }
    return due;
}

void view_inodes_expire(struct zc_cache *c, const _Atomic bool *stop)
{
    if (!c->view.inodes.loaded) { /* the placeholders of earlier daemons */
        autodir DIR *dir = cache_dir_list(c->store->dirfd, PLACEHOLDERS);
        for (const char *name; !*stop && (name = cache_dir_next(dir));)
            view_inodes_add(c, strtoull(name, NULL, 10));
        c->view.inodes.loaded = !*stop;
    }
    while (!*stop && !c->handed_over && inodes_release_oldest(c))
        continue;
}

void view_inodes_close(struct zc_cache *c, bool remove)
{
    if (remove)
        trash_remove(c->store->dirfd, PLACEHOLDERS, -1, NULL);
    tdestroy(c->view.inodes.tree, free);
}
