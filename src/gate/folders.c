/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The markers that clients have put for folders of directories and of HDFS. In S3 a prefix is gone with its last
 * key, and a marker is a key. These stores cannot tell a folder with a marker from one without, so the gateway
 * remembers a hash of each marked folder's path, in ascending order.
 */
#include "gate/internal.h"

#include "base/digest.h"
#include "base/state.h"

#include <errno.h>
#include <string.h>

#define FOLDERS_MOST (1U << 20U) /* further markers are not remembered */

static uint64_t folders_name(const struct gate_req *r, const char *path, size_t n)
{
    return zc_hash64(zc_hash64(0, r->bucket, strlen(r->bucket)), path, n);
}

/* Is it there? *at: where it is, or would be. Under the lock. */
static bool folders_find(const struct gate_folders *f, uint64_t name, uint32_t *at)
{
    *at = 0;
    for (uint32_t end = f->n; *at < end;) {
        uint32_t middle = (*at + end) / 2;
        if (f->marked[middle] < name)
            *at = middle + 1;
        else
            end = middle;
    }
    return *at < f->n && f->marked[*at] == name;
}

void gate_folder_mark(struct gate_req *r, const char *path, bool marked)
{
    struct gate_folders *f = &r->g->folders;
    uint64_t name = folders_name(r, path, strlen(path)), *more;
    uint32_t at;
    pthread_mutex_lock(&r->g->lock);
    bool was = folders_find(f, name, &at);
    if (was && !marked) {
        f->n--;
        memmove(f->marked + at, f->marked + at + 1, (f->n - at) * sizeof(name));
    } else if (!was && marked && f->n < FOLDERS_MOST &&
               (more = reallocarray(f->marked, f->n + 1, sizeof(name)))) {
        memmove(more + at + 1, more + at, (f->n - at) * sizeof(name));
        more[at] = name;
        *f = (struct gate_folders){more, f->n + 1};
    }
    pthread_mutex_unlock(&r->g->lock);
}

bool gate_folder_is_marked(struct gate_req *r, const char *path, size_t n)
{
    uint32_t at;
    pthread_mutex_lock(&r->g->lock);
    bool marked = folders_find(&r->g->folders, folders_name(r, path, n), &at);
    pthread_mutex_unlock(&r->g->lock);
    return marked;
}

void gate_folders_state(struct gate_folders *f, struct zc_state *s)
{
    ZC_STATE(s, f->n);
    if (s->loads && f->n && !(f->marked = calloc(f->n, sizeof(*f->marked)))) {
        f->n = 0;
        zc_state_fail(s, -ENOMEM);
    }
    zc_state_bytes(s, f->marked, f->n * sizeof(*f->marked));
}
