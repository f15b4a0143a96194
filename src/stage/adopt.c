/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file that is to be changed while the kernel passes readers through to its cached version. They
 * must see what is written, and the kernel passes all who open an inode through to one file. So this
 * very file leaves the cache and becomes the staging file; nothing is copied. When the store has the
 * changes it goes back to the cache, as the object of the new version (settle.c).
 */
#include "stage/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

int zc_staged_adopt(struct zc_staged *f, struct zc_object *o, const struct zc_attr *attr)
{
    const struct zc_traits *t = &f->source->be->traits;
    char name[FOLDER_NAME];
    uint64_t taken = 0;
    folder_data_name(f->id, name);
    /* It takes the place of the empty file that was made for f. */
    int r = zc_object_yield(o, f->stage->dirfd, name, &taken);
    if (r < 0)
        return r;
    int fd = openat(f->stage->dirfd, name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0) {
        r = -errno;
        zc_cache_give(f->stage->cfg.cache, taken);
        return r;
    }
    close(f->fd);
    f->fd = fd;
    atomic_fetch_add(&f->held, 1); /* for good: readers would get zeros for what leaves the disk */
    pthread_mutex_lock(&f->lock);
    if (t->copies && attr->size > t->put_most)
        spans_note(&f->spans, upload_part_size(t, 0, 2 * attr->size), attr->size, f->changes);
    f->taken += taken;
    fill_done(f, attr);
    f->passed = true;
    f->sums.lost = true; /* maps change it without a word */
    pthread_mutex_unlock(&f->lock);
    return 0;
}
