/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Attributes of a node: from memory, but for the roots of sources. No listing has those, and the
 * kernel decides by them who gets into the source at all; so the store is asked for them, at the
 * first look and whenever the time of the source's attributes is over. One look at a time waits for
 * that, for a short while; others, and those that a store that is away leaves without an answer,
 * get what is known.
 */
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/metadata/times/dir_mtime.h"
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/listing.h"

#include <errno.h>
#include <string.h>

#define ROOT_DEADLINE (5 * ZC_NS_PER_S)
#define ROOT_RETRY_S 10 /* after a failure */
#define FOLDERS_IN_A_ROW 2u
#define FOLDERS_AHEAD 32u

struct look {
    struct vfs_op op;
    struct zc_req stat;
    struct zc_vfs *v;
    struct vfs_dir *d; /* pinned; where the root is an entry, NULL when it is the mount's root */
    uint32_t index;
    zc_vfs_lookup_fn *fn;
    void *user;
};

struct zc_attr vfs_root_attr(struct zc_vfs *v, const struct zc_vfs_source *s,
                             const struct zc_attr *known)
{
    struct zc_attr a = {.mode = ZC_ID_UNSET, .uid = ZC_ID_UNSET, .gid = ZC_ID_UNSET};
    if (known)
        a = *known;
    const struct vfs_owner shown =
        vfs_owner_shown(v, s, true, (struct vfs_owner){a.mode, a.uid, a.gid, 0});
    return (struct zc_attr){
        .kind = ZC_KIND_DIR,
        .mtime_ns = a.mtime_ns || !s ? a.mtime_ns : s->since_ns,
        .mode = shown.mode,
        .uid = shown.uid,
        .gid = shown.gid,
        .version = "",
    };
}

struct zc_vfs_source *vfs_source_at(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    if (d->src)
        return NULL;
    pthread_rwlock_rdlock(&v->lock);
    const struct vfs_dir *root = vfs_dir_at(v, d, index);
    struct zc_vfs_source *s = root && !vfs_dir_removed(root) ? root->src : NULL;
    pthread_rwlock_unlock(&v->lock);
    return s;
}

void vfs_root_limit(struct zc_vfs *v, struct vfs_dir *d, struct zc_node *node)
{
    struct zc_vfs_source *s = vfs_source_at(v, d, (uint32_t)node->id);
    if (s)
        node->valid_ns = ZC_MIN(node->valid_ns, vfs_root_valid_ns(v, s));
}

void vfs_root_node(struct zc_vfs *v, struct zc_node *out)
{
    struct zc_vfs_source *s = v->root->src;
    pthread_mutex_lock(&v->root->lock);
    struct zc_attr a = vfs_root_attr(v, s, s ? &s->root_attr : NULL);
    bool watched = s && s->keys_only && s->root_watch;
    pthread_mutex_unlock(&v->root->lock);
    *out = (struct zc_node){
        .id = ZC_NODE_ROOT,
        .ino = ZC_NODE_ROOT,
        .kind = ZC_KIND_DIR,
        .mtime_ns = a.mtime_ns,
        .mtime_watched = watched,
        .mode = a.mode,
        .uid = a.uid,
        .gid = a.gid,
        .valid_ns = s ? vfs_root_valid_ns(v, s) : VFS_SYNTHETIC_NS,
    };
}

/* d NULL: the root. */
static int attr_now(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_node *out)
{
    int r = -ESTALE;
    if (!d) {
        vfs_root_node(v, out);
        return 0;
    }
    pthread_mutex_lock(&d->lock);
    if (index < d->n && !vfs_dir_removed(d)) { /* also of what is open and has no name any more */
        vfs_entry_node(v, d, index, out);
        r = 0;
    }
    pthread_mutex_unlock(&d->lock);
    if (r == 0)
        vfs_root_limit(v, d, out);
    return r;
}

/* A reply that waits for the check of a watched directory. */
struct attr_check {
    struct zc_vfs *v;
    struct vfs_dir *d; /* the pinned parent, or NULL for the root */
    uint32_t index;
    zc_vfs_lookup_fn *fn;
    void *user;
};

static void attr_checked(void *user, int64_t valid_ns)
{
    zc_autofree struct attr_check *c = user;
    struct zc_node node = {0};
    int r = attr_now(c->v, c->d, c->index, &node);
    node.valid_ns = ZC_MIN(node.valid_ns, valid_ns);
    if (c->d)
        vfs_dir_unpin(c->v, c->d);
    c->fn(c->user, r, &node);
}

static void attr_reply(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, zc_vfs_lookup_fn *fn,
                       void *user)
{
    struct zc_node node = {0};
    int r = attr_now(v, d, index, &node);
    struct attr_check *c = node.mtime_watched ? malloc(sizeof(*c)) : NULL;
    if (c) {
        *c = (struct attr_check){v, d, index, fn, user};
        vfs_dir_check(v, node.id, attr_checked, c);
        return;
    }
    if (d)
        vfs_dir_unpin(v, d);
    fn(user, r, &node);
}

/* Under the lock of the directory that shows it. */
static void root_learn(struct look *l, struct zc_vfs_source *s, const struct zc_attr *a)
{
    if (!l->d) {
        int64_t mtime_ns = s->keys_only && !a->mtime_ns ? s->root_attr.mtime_ns : a->mtime_ns;
        s->root_attr = *a;
        s->root_attr.mtime_ns = mtime_ns;
        s->root_attr.version = "";
        return;
    }
    const struct vfs_entry *e = &l->d->entries[l->index];
    struct zc_attr shown = vfs_root_attr(l->v, s, a);
    uint32_t index;
    char name[ZC_NAME_BYTES]; /* the table's own may move */
    memcpy(name, vfs_entry_text(l->d, e), (size_t)e->name_len + 1);
    if (!a->mtime_ns) /* a store without such times: it remains when it was made */
        shown.mtime_ns = vfs_entry_mtime(l->d, e);
    if (!(e->flags & VFS_GONE))
        vfs_dir_merge(l->v, l->d, name, &shown, &index);
}

static void look_done(struct zc_req *req, int err)
{
    struct look *l = zc_container_of(req, struct look, stat);
    struct zc_vfs_source *s = l->op.src;
    struct vfs_dir *shows = l->d ? l->d : l->v->root;
    if (err == 0) {
        pthread_mutex_lock(&shows->lock);
        root_learn(l, s, &req->result.attr);
        pthread_mutex_unlock(&shows->lock);
        atomic_store(&s->root_retry_s, 0);
        atomic_store(&s->root_checked_s, vfs_now_s(l->v));
    } else {
        atomic_store(&s->root_retry_s, vfs_now_s(l->v) + ROOT_RETRY_S);
    }
    atomic_store(&s->root_asking, false);
    attr_reply(l->v, l->d, l->index, l->fn, l->user);
    vfs_op_end(l->v, &l->op);
    free(l);
}

/* True: look_done will reply, and gives up the pin of d. */
static bool look_begin(struct zc_vfs *v, struct zc_vfs_source *s, struct vfs_dir *d, uint32_t index,
                       zc_vfs_lookup_fn *fn, void *user)
{
    if (vfs_root_valid_ns(v, s) > 0 || atomic_exchange(&s->root_asking, true))
        return false;
    struct look *l = calloc(1, sizeof(*l));
    if (l) /* before a cancel can come */
        l->stat = (struct zc_req){
            .op = ZC_OP_STAT,
            .prio = ZC_PRIO_DEMAND,
            .deadline_ns = zc_now_ns() + ROOT_DEADLINE,
            .path = "",
            .done = look_done,
        };
    if (!l || vfs_op_begin(v, &l->op, s, &l->stat) < 0) {
        free(l);
        atomic_store(&s->root_asking, false);
        return false;
    }
    l->v = v;
    l->d = d;
    l->index = index;
    l->fn = fn;
    l->user = user;
    zc_backend_submit(s->cfg.be, &l->stat);
    return true;
}

/*
 * Somebody asks for the time of a folder of which nothing is known: the store lists it. If it has only folders,
 * the first of these is listed, together with what is below and beside it.
 */
struct folder_look {
    struct vfs_op op;
    struct vfs_wait wait;
    struct zc_vfs *v;
    /* That is listed, whose time is wanted, and that has `top`: pinned. */
    struct vfs_dir *d, *top, *parent;
    uint32_t index;
    zc_vfs_lookup_fn *fn;
    void *user;
};

static struct vfs_dir *folder_at(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index)
{
    return vfs_dir_of_node(v, vfs_number_of(v, vfs_node(d->id, index), NULL));
}

static void folder_looked(struct vfs_wait *w, int err)
{
    struct folder_look *l = zc_container_of(w, struct folder_look, wait);
    struct zc_vfs *v = l->v;
    struct vfs_dir *d = l->d, *up = d;
    uint32_t first = vfs_dir_derive_mtime(v, d);
    if (err == 0 && first != UINT32_MAX && (l->d = folder_at(v, d, first))) {
        if (d != l->top)
            vfs_dir_unpin(v, d);
        w->tree = true;
        vfs_list(v, l->d, w);
        return;
    }
    while (up != l->top && *up->path) {
        up = vfs_dir_parent(v, up);
        vfs_dir_derive_mtime(v, up);
    }
    if (err == 0 || err == -EACCES)
        vfs_dir_set_mtime(v, l->top, d->src->since_ns, VFS_TIME_GUESS);
    else if (err != -ESHUTDOWN && err != -ECANCELED && err != -EUCLEAN)
        vfs_mark_unreachable(v, d->src);
    attr_reply(v, l->parent, l->index, l->fn, l->user);
    if (d != l->top) /* which may be no folder above d any more */
        vfs_dir_unpin(v, l->top);
    vfs_dir_unpin(v, d);
    vfs_op_end(v, &l->op);
    free(l);
}

/* A program that asks for the times of folders one by one, as `ls -l` does, does not wait for each: the next
   ones are asked for, too. Short ones come together anyway (tree.c). */
static void folder_ahead(struct zc_vfs *v, struct vfs_dir *parent, uint32_t index)
{
    pthread_mutex_lock(&parent->lock);
    parent->mtime_query_run =
        index == parent->last_mtime_query + 1 ? parent->mtime_query_run + 1 : 0;
    parent->last_mtime_query = index;
    uint32_t end =
        parent->mtime_query_run < FOLDERS_IN_A_ROW ? 0 : ZC_MIN(index + FOLDERS_AHEAD, parent->n);
    pthread_mutex_unlock(&parent->lock);
    if (atomic_load(&parent->src->short_run) && !atomic_load(&parent->src->no_trees))
        return;
    while (++index < end) {
        struct vfs_dir *d = folder_at(v, parent, index);
        if (!d)
            continue;
        pthread_mutex_lock(&d->lock);
        bool known = d->listing || d->state == VFS_LISTED;
        pthread_mutex_unlock(&d->lock);
        if (!known)
            vfs_list(v, d, NULL);
        vfs_dir_unpin(v, d);
    }
}

/* True: folder_looked will reply, and gives up the pin of the parent. */
static bool folder_look(struct zc_vfs *v, struct vfs_dir *parent, uint32_t index,
                        zc_vfs_lookup_fn *fn, void *user)
{
    struct zc_node node = {0};
    if (!parent || !parent->src || !parent->src->keys_only || vfs_is_unreachable(v, parent->src) ||
        attr_now(v, parent, index, &node) < 0 || !node.mtime_unknown)
        return false;
    struct vfs_dir *d = folder_at(v, parent, index);
    struct folder_look *l = d && !vfs_dir_dead(d) ? calloc(1, sizeof(*l)) : NULL;
    if (!l || vfs_op_begin(v, &l->op, d->src, NULL) < 0) {
        free(l);
        if (d)
            vfs_dir_unpin(v, d);
        return false;
    }
    l->wait.first = l->wait.for_mtime = true;
    l->wait.done = folder_looked;
    l->v = v;
    l->d = l->top = d;
    l->parent = parent;
    l->index = index;
    l->fn = fn;
    l->user = user;
    vfs_dir_pin(parent);
    vfs_list(v, d, &l->wait);
    folder_ahead(v, parent, index);
    vfs_dir_unpin(v, parent);
    return true;
}

void zc_vfs_getattr(struct zc_vfs *v, uint64_t node, zc_vfs_lookup_fn *fn, void *user)
{
    struct vfs_dir *d = NULL;
    uint32_t index = 0;
    struct zc_node none = {0};
    if (node != ZC_NODE_ROOT && !(d = vfs_dir_containing(v, node, &index))) {
        fn(user, -ESTALE, &none);
        return;
    }
    struct zc_vfs_source *s = d ? vfs_source_at(v, d, index) : v->root->src;
    if ((!s || !look_begin(v, s, d, index, fn, user)) && !folder_look(v, d, index, fn, user))
        attr_reply(v, d, index, fn, user);
}
