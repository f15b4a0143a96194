/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Emulated directory markers, for stores that have real directories (local directories and HDFS).
 *
 * In S3, a prefix disappears with its last key unless a marker object keeps it. These stores cannot
 * record whether a directory has a marker. So the gateway keeps a sorted array with the hash of
 * each path for which a client has put a marker.
 */
#include "gateway/internal.h"

#include "base/digest.h"
#include "base/log.h"
#include "base/state.h"

#include <errno.h>
#include <string.h>

#define MARKERS_MAX (1U << 20U)

static uint64_t marker_hash(const struct gateway_req *r, const char *path, size_t n)
{
    return zc_hash64(zc_hash64(0, r->bucket, strlen(r->bucket)), path, n);
}

/* Binary search for a path's hash. Sets *at to its index, or to the index at which it would be
 * inserted. The caller holds the gateway's lock. */
static bool markers_find(const struct gateway_markers *f, uint64_t name, uint32_t *at)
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

int gateway_marker_set(struct gateway_req *r, const char *path, bool marked)
{
    struct gateway_markers *f = &r->g->markers;
    uint64_t name = marker_hash(r, path, strlen(path)), *more = NULL;
    uint32_t at;
    pthread_mutex_lock(&r->g->lock);
    bool was = markers_find(f, name, &at);
    if (was && !marked) {
        f->n--;
        memmove(f->marked + at, f->marked + at + 1, (f->n - at) * sizeof(name));
    } else if (!was && marked && f->n < MARKERS_MAX &&
               (more = reallocarray(f->marked, f->n + 1, sizeof(name)))) {
        memmove(more + at + 1, more + at, (f->n - at) * sizeof(name));
        more[at] = name;
        *f = (struct gateway_markers){more, f->n + 1};
    }
    pthread_mutex_unlock(&r->g->lock);
    if (was || !marked || more)
        return 0;
    zc_warn("S3 gateway: cannot record the directory marker of '%s' (the limit is %u): delete "
            "unused markers",
            path, MARKERS_MAX);
    return -ENOMEM;
}

bool gateway_marker_exists(struct gateway_req *r, const char *path, size_t n)
{
    uint32_t at;
    pthread_mutex_lock(&r->g->lock);
    bool marked = markers_find(&r->g->markers, marker_hash(r, path, n), &at);
    pthread_mutex_unlock(&r->g->lock);
    return marked;
}

void gateway_markers_state(struct gateway_markers *f, struct zc_state *s)
{
    f->marked = zc_state_array(s, "markers", f->marked, sizeof(*f->marked), &f->n);
}
