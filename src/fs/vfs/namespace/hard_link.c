/* SPDX-License-Identifier: Apache-2.0 */
/*
 * link(2), implemented as a copy. Table formats (Delta, Lance, Icechunk) publish a commit with it,
 * because it fails if the name exists. Stores have no hard links, so the file is copied on the
 * condition that the target does not exist, and the two files are independent afterwards. A small
 * staged file is uploaded directly under the new name, without being committed under its old one.
 */
#include "fs/vfs/namespace/edit.h"
#include "fs/vfs/metadata/symlinks/link_trust.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

#include <errno.h>

#define LINK_SMALL ZC_MIB

static void link_copied(struct zc_req *req, int err)
{
    struct edit *e = zc_container_of(req, struct edit, req);
    if (err == -ESTALE) /* another machine has replaced the source; the kernel retries */
        zc_vfs_stale(e->v, e->node);
    if (err == 0)
        vfs_links_copied(e->src, e->path, e->to_path);
    edit_created(req, err);
}

/* Copies the file within the store, which by now has all of its bytes. */
static void link_copy(void *user, int err)
{
    struct edit *e = user;
    if (err < 0) {
        edit_end(e, err);
        return;
    }
    edit_lookup(e, &e->file, e->d, NULL);
    e->req.source = e->path;
    e->req.version = e->file.version;
    e->req.no_replace = true;
    edit_submit(e, link_copied);
}

/* Shortens the upload if a writer has truncated the file since the request was made. */
static int link_latest(struct zc_latest *latest, struct zc_req *req)
{
    struct edit *e = zc_container_of(latest, struct edit, latest);
    req->len = ZC_MIN(req->len, zc_staged_size(e->file.f));
    return 0;
}

static int link_put(struct edit *e, uint64_t size)
{
    int r = zc_staged_open_data(e->file.f);
    if (r < 0)
        return r;
    e->latest.fn = link_latest;
    e->req.op = ZC_OP_PUT;
    e->req.version = "";
    e->req.fd = zc_staged_fd(e->file.f);
    e->req.len = size;
    e->req.latest = &e->latest;
    if (e->src->keys_only && e->file.attr.mode != ZC_ID_UNSET)
        e->req.set = (struct zc_set){.mode_set = true, .mode = e->file.attr.mode};
    edit_submit(e, edit_created);
    return 0;
}

static int link_begin(struct edit *e)
{
    struct edit_file *x = &e->file;
    if (!edit_lookup(e, x, e->d, NULL))
        return -ESTALE;
    if (x->attr.kind == ZC_KIND_DIR)
        return -EPERM;
    int r =
        vfs_link_is_taken(e->to, e->to_name) ? -EEXIST : edit_name_ok(e, e->to_path, ZC_KIND_FILE);
    if (r < 0)
        return r;
    e->req.path = e->to_path;
    if (!edit_await_saves(e, e->path, e->to_path) || !edit_pause(e, x))
        return 0;
    if (x->f && x->is.fragment)
        return -EIO;
    uint64_t size = x->f ? zc_staged_size(x->f) : 0;
    if (!x->f)
        link_copy(e, 0);
    else if (size <= LINK_SMALL)
        return link_put(e, size);
    else
        zc_staged_send(x->f, NULL, &e->caller, link_copy, e);
    return 0;
}

void zc_vfs_hard_link(struct zc_vfs *v, uint64_t node, uint64_t parent, const char *name,
                      zc_vfs_lookup_fn *fn, void *user)
{
    const struct edit what = {.v = v,
                              .node = node,
                              .to_parent = parent,
                              .begin = link_begin,
                              .answer = edit_answer_made,
                              .made = fn,
                              .user = user,
                              .req = {.op = ZC_OP_COPY, .named_ns = ZC_NAMED_NOW}};
    edit_start(&what, NULL, name);
}
