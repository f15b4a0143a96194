/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Orphaned changes: requests that change a name or a file, and continue after an early reply.
 *
 * The kernel takes such a request for failed, and unlocks its directory. A restarted job could then
 * find the source of a pending rename, and overwrite the file under its new name. So lookups of the
 * affected names and listings of their directories wait here, as they would have for the
 * directory's lock; EINTR has made the kernel drop those entries. When the change ends, the kernel's
 * view of it is invalidated.
 */
#include "fs/fuse/waits.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <string.h>

struct change_name {
    uint64_t dir;
    char name[ZC_NAME_BYTES];
    struct zc_list link;  /* in fuse_orphans.names */
    struct zc_list calls; /* struct parked_call */
};

struct fuse_change {
    uint64_t file; /* the inode whose size or attributes change, or 0 */
    unsigned n;
    struct change_name names[];
};

/* A lookup or a listing that waits for an orphan. */
struct parked_call {
    struct zc_list link;
    zc_vfs_lookup_fn *lookup;
    pid_t thread; /* of a lookup */
    fuse_list_fn *list;
    void *user;
};

static struct fuse_change *change_of_file(const struct fuse_in_header *in)
{
    struct fuse_change *c = calloc(1, sizeof(*c));
    if (c)
        c->file = in->nodeid;
    return c;
}

/* The request's n names follow `skip` bytes of arguments. Only a rename has two. */
static struct fuse_change *change_of_names(const struct fuse_in_header *in, size_t skip, unsigned n)
{
    const char *name = (const char *)(in + 1) + skip;
    struct fuse_change *c = calloc(1, sizeof(*c) + n * sizeof(*c->names));
    for (; c && c->n < n; c->n++, name += strlen(name) + 1) {
        struct change_name *to = &c->names[c->n];
        to->dir = c->n ? ((const struct fuse_rename_in *)(in + 1))->newdir : in->nodeid;
        snprintf(to->name, sizeof(to->name), "%s", name);
        zc_list_init(&to->calls);
    }
    return c;
}

struct fuse_change *fuse_change_of(const struct fuse_in_header *in)
{
    switch (in->opcode) {
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_SYMLINK:
        return change_of_names(in, 0, 1);
    case FUSE_CREATE:
        return change_of_names(in, sizeof(struct fuse_create_in), 1);
    case FUSE_MKNOD:
        return change_of_names(in, sizeof(struct fuse_mknod_in), 1);
    case FUSE_MKDIR:
        return change_of_names(in, sizeof(struct fuse_mkdir_in), 1);
    case FUSE_LINK:
        return change_of_names(in, sizeof(struct fuse_link_in), 1);
    case FUSE_RENAME:
        return change_of_names(in, sizeof(struct fuse_rename_in), 2);
    case FUSE_RENAME2:
        return change_of_names(in, sizeof(struct fuse_rename2_in), 2);
    case FUSE_SETATTR:
    case FUSE_FALLOCATE:
        return change_of_file(in);
    case FUSE_OPEN:
        return ((const struct fuse_open_in *)(in + 1))->flags & O_TRUNC ? change_of_file(in) : NULL;
    default:
        return NULL;
    }
}

void fuse_orphan_begin(struct zc_fuse *f, struct fuse_change *c)
{
    pthread_mutex_lock(&f->orphans.lock);
    for (unsigned i = 0; i < c->n; i++)
        zc_list_push_back(&f->orphans.names, &c->names[i].link);
    atomic_fetch_add(&f->orphans.n, c->n);
    pthread_mutex_unlock(&f->orphans.lock);
}

void fuse_orphan_end(struct zc_fuse *f, struct fuse_change *c)
{
    if (c->file)
        fuse_expire_pages(f, c->file, 0);
    for (unsigned i = 0; i < c->n; i++) {
        struct change_name *at = &c->names[i];
        pthread_mutex_lock(&f->orphans.lock);
        zc_list_del(&at->link);
        atomic_fetch_sub(&f->orphans.n, 1);
        pthread_mutex_unlock(&f->orphans.lock);
        fuse_expire_name(f, at->dir, at->name, false);
        zc_list_drain (struct parked_call, call, &at->calls, link) {
            if (call->lookup)
                fuse_lookup_after_orphans(f, at->dir, at->name, call->thread, call->lookup,
                                          call->user);
            else
                fuse_list_after_orphans(f, at->dir, call->list, call->user);
            free(call);
        }
    }
}

/* Returns true if an orphan changes the name (NULL: any name), and then parks `call` unless that is
 * NULL. */
static bool orphans_find(struct fuse_orphans *o, uint64_t dir, const char *name,
                         struct parked_call *call)
{
    bool found = false;
    pthread_mutex_lock(&o->lock);
    zc_list_each (struct change_name, at, &o->names, link) {
        found = at->dir == dir && (!name || strcmp(at->name, name) == 0);
        if (found && call)
            zc_list_push_back(&at->calls, &call->link);
        if (found)
            break;
    }
    pthread_mutex_unlock(&o->lock);
    return found;
}

bool fuse_orphan_changes(struct zc_fuse *f, uint64_t dir, const char *name)
{
    return atomic_load(&f->orphans.n) && orphans_find(&f->orphans, dir, name, NULL);
}

/* Returns 1 if a copy of `call` waits for an orphan, 0 if it need not wait, or -ENOMEM. */
static int orphans_park(struct zc_fuse *f, uint64_t dir, const char *name, struct parked_call call)
{
    if (!fuse_orphan_changes(f, dir, name))
        return 0;
    struct parked_call *copy = malloc(sizeof(*copy));
    if (!copy)
        return -ENOMEM;
    *copy = call;
    if (orphans_find(&f->orphans, dir, name, copy))
        return 1;
    free(copy);
    return 0;
}

void fuse_lookup_after_orphans(struct zc_fuse *f, uint64_t dir, const char *name, pid_t thread,
                               zc_vfs_lookup_fn *fn, void *user)
{
    int r = orphans_park(f, dir, name,
                         (struct parked_call){.lookup = fn, .thread = thread, .user = user});
    if (r < 0)
        fn(user, r, NULL);
    else if (r == 0)
        zc_vfs_lookup_current(f->vfs, dir, name, thread, fn, user);
}

void fuse_list_after_orphans(struct zc_fuse *f, uint64_t dir, fuse_list_fn *fn, void *user)
{
    int r = orphans_park(f, dir, NULL, (struct parked_call){.list = fn, .user = user});
    if (r <= 0)
        fn(user, r, dir);
}
