/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The refusal of writes that cannot be staged, as in a full cache or after a failed copy of the file.
 *
 * Writing the bytes that a file already has is no change, and succeeds. SQLite rolls a failed
 * transaction back with such writes. If they failed too, its journal would stay, and would later be
 * applied to any database that gets the name.
 */
#include "fs/file/internal.h"

#include <errno.h>
#include <string.h>

/* A refused write that waits for the file's bytes. */
struct refusal {
    struct handle *h; /* referenced */
    struct zc_file_write_args args;
    struct zc_file_written out;
    zc_file_written_fn *fn;
    void *user;
    char data[]; /* the written bytes, and then space for the file's */
};

/* The application may never see the error, or may drop it. */
static void refusal_note(struct handle *h, const struct zc_file_write_args *w)
{
    if (h->staged) {
        zc_staged_write_refused(h->staged, w->append ? zc_staged_size(h->staged) : w->off, w->len);
        return;
    }
    if (w->mapped)
        atomic_store(&h->lost_pages, true);
    zc_vfs_note_loss(h->fs->cfg.vfs, h->n->node,
                     atomic_load(&h->lost_pages) ? ZC_LOSS_MAPPING : ZC_LOSS_WRITE);
}

static int refusal_compare(void *user, int err, const struct zc_file_bytes *b)
{
    struct refusal *r = user;
    size_t len = r->args.len;
    if (err == 0)
        err = b->len == len ? zc_file_copy(b, r->data + len, len) : -ENODATA;
    if (err == -EAGAIN && b)
        return err;
    if (err < 0 || memcmp(r->data, r->data + len, len) != 0) {
        refusal_note(r->h, &r->args);
    } else {
        r->out = (struct zc_file_written){.result = (ssize_t)len};
        if (r->h->staged)
            zc_staged_write_unchanged(r->h->staged, r->args.off, len);
    }
    handle_unref(r->h);
    r->fn(r->user, &r->out);
    free(r);
    return 0;
}

/* A staged file's write that has just failed in an outage would only wait for the store again. */
static bool refusal_may_be_unchanged(const struct handle *h, const struct zc_file_write_args *w,
                                     ssize_t err)
{
    if (!h->staged)
        return w->off + w->len <= h->size;
    return err == -ENOSPC && !w->append && w->off + w->len <= zc_staged_size(h->staged);
}

void write_refuse(struct handle *h, const struct zc_file_write_args *w, struct zc_file_written out,
                  zc_file_written_fn *fn, void *user)
{
    bool compares = w->len <= ZC_MIB && refusal_may_be_unchanged(h, w, out.result);
    struct refusal *r = compares ? malloc(sizeof(*r) + 2 * w->len) : NULL;
    if (!r) {
        refusal_note(h, w);
        fn(user, &out);
        return;
    }
    *r = (struct refusal){.h = h, .args = *w, .out = out, .fn = fn, .user = user};
    r->args.data = memcpy(r->data, w->data, w->len);
    handle_ref(h);
    zc_file_read(h->fs, handle_number(h), w->off, w->len, false, refusal_compare, r);
}
