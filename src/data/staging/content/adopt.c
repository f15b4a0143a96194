/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adoption turns a cached backing file into a staging file without copying it. This is needed when
 * a file is opened for writing while the kernel serves its readers by passthrough: they must see
 * the writes, and the kernel uses one backing file for all opens of an inode. After the upload the
 * file returns to the cache as the object of the new version.
 */
#include "data/staging/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

int zc_staged_adopt(struct zc_staged *f, struct zc_object *o, const struct zc_attr *attr)
{
    const struct zc_traits *t = &f->source->be->traits;
    char name[STAGEDIR_NAME_BYTES];
    uint64_t taken = 0;
    stagedir_data_name(f->id, name);
    /* The backing file replaces the empty staging file that was created for f. */
    int r = zc_object_detach(o, f->stage->dirfd, name, &taken);
    if (r < 0)
        return r;
    int fd = openat(f->stage->dirfd, name, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0) {
        r = -errno;
        zc_cache_release_external(f->stage->cfg.cache, taken);
        return r;
    }
    close(f->content.fd);
    f->content.fd = fd;
    /* Never unpinned: passthrough readers would get zeros for evicted spans. */
    atomic_fetch_add(&f->content.pins, 1);
    pthread_mutex_lock(&f->lock);
    /* Without a span map, the whole file is uploaded instead of being copied in the store. */
    if (t->copies && attr->size > t->put_size_max)
        (void)spans_track(&f->spans, upload_part_size(t, 0, 2 * attr->size), attr->size,
                          f->change.last);
    f->space.reserved += taken;
    fill_done(f, attr);
    f->content.passthrough = true;
    f->checksums.lost = true; /* shared mappings modify the file without notice */
    pthread_mutex_unlock(&f->lock);
    return 0;
}
