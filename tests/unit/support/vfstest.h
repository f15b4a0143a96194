/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for tests of the vfs without FUSE: a file system with its cache, and synchronous wrappers
 * for its calls. */
#ifndef ZC_TESTS_VFSTEST_H
#define ZC_TESTS_VFSTEST_H

#include "cachetest.h"
#include "fs/vfs/vfs.h"

#include <pthread.h>

struct vt_world {
    char *dir; /* contains cache/ and the sources */
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    struct zc_vfs *v;
};

/* Creates an empty file system, or fails the test. */
void vt_new(struct vt_world *w);
void vt_new_with_cache(struct vt_world *w, uint64_t cache_size);
void vt_free(struct vt_world *w);
/* Waits until directory prefetch has finished its queue. */
void vt_wait_for_prefetch(struct vt_world *w);

struct vt_answer {
    pthread_mutex_t lock;
    pthread_cond_t cond;
    bool done;
    int err;
    struct zc_node node;
    struct zc_dirh *dh;
};
#define VT_ANSWER {.lock = PTHREAD_MUTEX_INITIALIZER, .cond = PTHREAD_COND_INITIALIZER}

void vt_answer_set(struct vt_answer *a, int err, const struct zc_node *node, struct zc_dirh *dh);
/* Waits for the callback and returns its error code. */
int vt_answer_get(struct vt_answer *a);
/* Callbacks for the vfs; `user` is a struct vt_answer. */
void vt_on_lookup(void *user, int err, const struct zc_node *node);
void vt_on_opendir(void *user, int err, struct zc_dirh *dh);

/* Looks up a path, one component at a time. */
int vt_walk(struct vt_world *w, const char *path, struct zc_node *out);
int vt_attr(struct vt_world *w, uint64_t node, struct zc_node *out);
/* Writes the names of an open directory to `out` in listing order, each followed by a space. */
void vt_names(struct zc_dirh *dh, char *out);
/* Like vt_names, for a directory given by its inode number. */
int vt_list(struct vt_world *w, uint64_t node, char *out);

#endif
