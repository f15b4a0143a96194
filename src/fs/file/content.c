/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Content of an open inode: the data that all of its handles read. Initially this is a version from
 * the store. When an application opens the file for writing, a staging file based on that version
 * replaces it for all handles. Both have the same bytes at that moment, so the kernel's page cache
 * stays valid. The staging file remains the content until the last close, even after it has been
 * uploaded.
 */
#include "fs/file/internal.h"

/* Pushing a window costs as much as about four misses. One push for this many misses therefore
 * costs a reader that never returns to the window at most half of its own time. */
#define CONTENT_MISSES_PER_PUSH 8
/* The windows of a larger file share counters. That makes some pushes come early, but not more
 * often. */
#define CONTENT_MISS_COUNTERS UINT64_C(65536)

struct zc_staged *content_of(const struct handle *h)
{
    bool written = atomic_load_explicit(&h->n->file, memory_order_acquire) != NULL;
    return written ? content_of_node(h->fs, h->n->node) : NULL;
}

struct zc_staged *content_of_node(struct zc_files *fs, uint64_t node)
{
    struct bucket *b = bucket_of(fs, node);
    pthread_mutex_lock(&b->lock);
    struct inode *n = inode_find(b, node);
    struct zc_staged *f = n ? atomic_load(&n->file) : NULL;
    if (f)
        zc_staged_ref(f);
    pthread_mutex_unlock(&b->lock);
    return f;
}

static void content_got(void *user, int err, const struct zc_node *node)
{
    if (err == 0)
        *(struct zc_node *)user = *node;
}

struct zc_node content_attr(struct zc_files *fs, uint64_t inode)
{
    struct zc_node node = {0};
    /* for a file, the callback runs during the call */
    zc_vfs_getattr(fs->cfg.vfs, inode, content_got, &node);
    return node;
}

bool content_set(struct zc_files *fs, struct inode *n, struct zc_staged *f, struct content_wait *w)
{
    struct bucket *b = bucket_of(fs, n->node);
    struct zc_staged *was = NULL;
    pthread_mutex_lock(&b->lock);
    /* A reader never replaces an existing staged file: a writer may have installed a newer one
     * since the reader looked up `f`. */
    if (atomic_load(&n->file) != f && (w || !atomic_load(&n->file))) {
        zc_staged_ref(f);
        was = atomic_exchange(&n->file, f);
    }
    bool waits = w && n->pushing;
    if (waits)
        zc_list_push_back(&n->waiting, &w->link);
    pthread_mutex_unlock(&b->lock);
    if (was)
        zc_staged_unref(was);
    return !waits;
}

/* The counters last only while the file is open, because its pages may be evicted afterwards, and
 * old misses then say nothing about new ones. */
bool content_count_miss(const struct handle *h, uint64_t off)
{
    struct inode *n = h->n;
    struct bucket *b = bucket_of(h->fs, n->node);
    bool push = false;
    pthread_mutex_lock(&b->lock);
    if (!n->misses) {
        n->misses_n = (uint32_t)ZC_MIN(h->size / ZC_FILE_PUSH_WINDOW + 1, CONTENT_MISS_COUNTERS);
        n->misses = calloc(n->misses_n, sizeof(*n->misses));
    }
    if (n->misses)
        push = ++n->misses[off / ZC_FILE_PUSH_WINDOW % n->misses_n] % CONTENT_MISSES_PER_PUSH == 0;
    pthread_mutex_unlock(&b->lock);
    return push;
}

/* Returns whether the inode's version may be pushed into the page cache, which requires that it has
 * no writer. If so, new writers wait until content_push_end is called. */
static bool content_push_begin(const struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    pthread_mutex_lock(&b->lock);
    bool may = h->o && !atomic_load(&h->n->file) && h->n->writers == 0;
    h->n->pushing += may;
    pthread_mutex_unlock(&b->lock);
    return may;
}

static void content_push_end(const struct handle *h)
{
    struct bucket *b = bucket_of(h->fs, h->n->node);
    struct zc_list waiting;
    zc_list_init(&waiting);
    pthread_mutex_lock(&b->lock);
    if (--h->n->pushing == 0)
        zc_list_splice(&waiting, &h->n->waiting);
    pthread_mutex_unlock(&b->lock);
    zc_list_drain (struct content_wait, w, &waiting, link)
        w->go(w);
}

bool zc_file_push(struct zc_files *fs, uint64_t handle, uint64_t off, size_t len,
                  zc_file_push_fn *fn, void *user)
{
    struct handle *h = handle_get(fs, handle);
    bool cached = false;
    if (!h)
        return false;
    if (content_push_begin(h)) {
        uint64_t size = zc_object_size(h->o);
        len = off < size ? (size_t)ZC_MIN((uint64_t)len, size - off) : 0;
        cached = len && zc_object_in_file(h->o, off, len);
        if (cached)
            fn(user, h->n->node, zc_object_fd(h->o), off, len);
        content_push_end(h);
    }
    handle_unref(h);
    return cached;
}

bool zc_file_is_direct(struct zc_files *fs, uint64_t inode)
{
    struct bucket *b = bucket_of(fs, inode);
    pthread_mutex_lock(&b->lock);
    struct inode *n = inode_find(b, inode);
    bool direct = n && (atomic_load(&n->direct) || atomic_load(&n->file));
    pthread_mutex_unlock(&b->lock);
    return direct;
}
