/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CREATE and APPEND. The file is opened when the headers are there, by a thread that may wait for the store, and
 * the body is written to it block by block as it comes. So a large file is on its way to the store before the
 * client has sent the end, and the answer, for which Hadoop waits a minute, comes in time.
 *
 * A write waits when the cache is full. The thread that reads the body serves other clients as well, so it only
 * collects a block, and another one writes it.
 *
 * If the body breaks off, the file that was made for it goes again. So one that replaces another has a temporary
 * name until all of it is here. The stage knows such names, and sends the file under the last one.
 * A file that others have put in its place meanwhile stays.
 */
#include "gate/webhdfs.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define WRITE_TRIES 10 /* the name gets another inode meanwhile */
#define WRITE_BLOCK ((size_t)256 << 10)

struct webhdfs_write {
    struct zc_gate *g;
    uint64_t handle; /* 0: none */
    uint64_t dir;    /* a reference, or 0 */
    uint64_t at;     /* where the next block goes */
    char *block;     /* WRITE_BLOCK bytes, of which `filled` have come; or NULL */
    size_t filled;
    _Atomic int err;
    struct zc_list link; /* gate->writes; what follows is under gate->lock */
    uint64_t node;       /* the file: a reference, or 0 */
    bool open;           /* ... of which bytes are still coming */
    bool made;           /* by this request, and the store is not to have it yet */
    char name[ZC_NAME_BYTES];
    char last[ZC_NAME_BYTES]; /* the name that it gets at the end; "": it has it */
};

/* ------------------------------------------------------------------ opening */

static void write_created(void *user, int err, const struct zc_node *node,
                          const struct zc_opened *o)
{
    struct gate_call *c = user;
    if (err == 0) {
        c->node = *node;
        c->handle = o->handle;
    }
    gate_call_end(c, err);
}

/* Returns what it was. */
static bool write_made(struct webhdfs_write *w, bool made)
{
    pthread_mutex_lock(&w->g->lock);
    bool was = w->made;
    w->made = made;
    pthread_mutex_unlock(&w->g->lock);
    return was;
}

/* Takes over a reference to the file. False, and nothing is done: another request writes it. HDFS
   has one writer of a file, too: of two that append, each would write over the other's bytes. */
static bool write_enter(struct webhdfs_write *w, uint64_t node, bool made)
{
    bool alone = true;
    pthread_mutex_lock(&w->g->lock);
    zc_list_each (const struct webhdfs_write, o, &w->g->writes, link)
        alone = alone && !(o->open && o->node == node);
    if (alone) {
        w->node = node;
        w->open = true;
        w->made = made;
    }
    pthread_mutex_unlock(&w->g->lock);
    return alone;
}

/* Others may write the file from now on. keeps: w does the reference. */
static void write_leave(struct webhdfs_write *w, bool keeps)
{
    pthread_mutex_lock(&w->g->lock);
    w->open = false;
    if (!keeps)
        w->node = 0;
    pthread_mutex_unlock(&w->g->lock);
}

static int write_new(struct gate_req *r, struct webhdfs_write *w, uint32_t mode)
{
    struct gate_call c = GATE_CALL;
    zc_file_create(r->g->cfg.files, w->dir, w->name, mode, O_WRONLY | O_EXCL | ZC_OPEN_OWN, 0,
                   write_created, &c);
    int e = gate_call_wait(&c);
    if (e < 0)
        return e;
    w->handle = c.handle;
    write_enter(w, c.node.id, true); /* nobody else knows it yet */
    return 0;
}

static int write_over(struct gate_req *r, struct webhdfs_write *w, uint32_t mode)
{
    unsigned long long serial = atomic_fetch_add(&r->g->serial, 1);
    strcpy(w->last, w->name);
    int n = snprintf(w->name, sizeof(w->name), "%s.tmp.%llu", w->last, serial);
    return n >= (int)sizeof(w->name) ? -ENAMETOOLONG : write_new(r, w, mode);
}

static int write_more(struct gate_req *r, struct webhdfs_write *w, const struct zc_node *node)
{
    struct gate_call c = GATE_CALL;
    struct zc_files *files = r->g->cfg.files;
    if (!write_enter(w, node->id, false))
        return -EBUSY;
    zc_file_open(files, node->id, O_WRONLY | ZC_OPEN_OWN, 0, gate_call_opened, &c);
    int e = gate_call_wait(&c);
    if (e < 0) {
        write_leave(w, false);
        return e;
    }
    w->handle = c.handle;
    gate_node_take(r, node->id);
    w->at = zc_file_end(files, c.handle, node->size);
    return 0;
}

/* Most clients say `overwrite`. createFile() and createNonRecursive() of Hadoop's name flags. */
static bool write_replaces(const struct gate_req *r)
{
    return strcasecmp(gate_param(r, "overwrite"), "true") == 0 ||
           strcasestr(gate_param(r, "createflag"), "OVERWRITE");
}

static bool write_creates(const struct gate_req *r)
{
    const char *flags = gate_param(r, "createflag");
    return !*flags || strcasestr(flags, "CREATE");
}

/* One look at what has the name. -ESTALE: again. */
static int write_once(struct gate_req *r, struct webhdfs_write *w, bool anew, bool appends,
                      uint32_t mode)
{
    bool replaces = write_replaces(r);
    struct zc_node node;
    int e = gate_lookup(r, w->dir, w->name, anew, &node);
    if (e == -ENOENT && !appends && write_creates(r)) {
        e = write_new(r, w, mode);
        return e == -EEXIST && replaces ? -ESTALE : e;
    }
    if (e < 0)
        return e;
    return node.kind == ZC_KIND_DIR || node.link || (!appends && !replaces) ? -EEXIST
           : !gate_key_may(r->user, &node, W_OK)                            ? -EACCES
           : appends ? write_more(r, w, &node)
                     : write_over(r, w, mode);
}

int webhdfs_write_begin(struct gate_req *r)
{
    bool appends = strcmp(r->q->method, "POST") == 0;
    struct zc_node dir;
    const char *name;
    uint32_t mode;
    bool makes = !appends && strcasecmp(gate_param(r, "createparent"), "false") != 0;
    int e = *r->key ? webhdfs_mode(r, 0644, &mode) : -EEXIST; /* the root */
    if (e == 0)
        e = webhdfs_parent(r, r->key, makes, &dir, &name);
    if (e < 0)
        return e;
    struct webhdfs_write *w = r->write = calloc(1, sizeof(*w));
    if (!w)
        return -ENOMEM;
    gate_node_take(r, dir.id); /* w may outlive the request */
    w->g = r->g;
    w->dir = dir.id;
    strcpy(w->name, name);
    pthread_mutex_lock(&r->g->lock);
    zc_list_push_back(&r->g->writes, &w->link);
    e = r->g->stopping ? -ESHUTDOWN : -ESTALE;
    pthread_mutex_unlock(&r->g->lock);
    for (int i = 0; e == -ESTALE && i < WRITE_TRIES; i++)
        e = write_once(r, w, i == 0, appends, mode);
    if (e == 0)
        webhdfs_tell(r, dir.id, w->name, false);
    if (e == 0 && r->g->stopping) {
        webhdfs_writes_end(r->g); /* it has run before the file was there */
        e = -ESHUTDOWN;
    }
    return e;
}

/* ------------------------------------------------------------------ the body */

size_t webhdfs_take(struct gate_req *r, const void *p, size_t n)
{
    struct webhdfs_write *w = r->write;
    if (!w || w->err < 0)
        return n; /* the client hears of it at the end */
    if (!w->block && !(w->block = malloc(WRITE_BLOCK))) {
        w->err = -ENOMEM;
        return n;
    }
    size_t some = ZC_MIN(n, WRITE_BLOCK - w->filled);
    memcpy(w->block + w->filled, p, some);
    w->filled += some;
    return some;
}

void webhdfs_store(struct gate_req *r)
{
    struct webhdfs_write *w = r->write;
    for (size_t at = 0; at < w->filled && w->err == 0;) {
        ssize_t done =
            zc_file_write(r->g->cfg.files, w->handle, w->at, w->block + at, w->filled - at, NULL);
        if (done <= 0) {
            w->err = done < 0 ? (int)done : -EIO;
            break;
        }
        w->at += (uint64_t)done;
        at += (size_t)done;
    }
    w->filled = 0;
}

/* ------------------------------------------------------------------ the end */

static void write_free(struct webhdfs_write *w)
{
    if (w->handle)
        zc_file_release(w->g->cfg.files, w->handle);
    if (w->node)
        zc_vfs_forget(w->g->cfg.vfs, w->node, 1);
    if (w->dir)
        zc_vfs_forget(w->g->cfg.vfs, w->dir, 1);
    pthread_mutex_lock(&w->g->lock);
    zc_list_del(&w->link);
    pthread_mutex_unlock(&w->g->lock);
    free(w->block);
    free(w);
}

static void write_removed(void *user, int err)
{
    struct webhdfs_write *w = user;
    zc_vfs_expire(w->g->cfg.vfs, w->dir, w->name, false);
    write_free(w);
}

/* Another file may have the name by now. */
static void write_looked(void *user, int err, const struct zc_node *node)
{
    struct webhdfs_write *w = user;
    struct zc_vfs *v = w->g->cfg.vfs;
    bool own = err == 0 && node->id == w->node;
    if (err == 0)
        zc_vfs_forget(v, node->id, 1);
    if (own)
        zc_vfs_remove(v, w->dir, w->name, ZC_KIND_FILE, write_removed, w);
    else
        write_free(w);
}

void webhdfs_write_end(struct webhdfs_write *w)
{
    if (w && write_made(w, false))
        zc_vfs_lookup(w->g->cfg.vfs, w->dir, w->name, write_looked, w);
    else if (w)
        write_free(w);
}

/* One whose body is still coming, with its references. */
static bool write_unfinished(struct zc_gate *g, char name[ZC_NAME_BYTES], uint64_t *dir,
                             uint64_t *node)
{
    bool found = false;
    pthread_mutex_lock(&g->lock);
    zc_list_each (struct webhdfs_write, w, &g->writes, link) {
        if (!w->made)
            continue;
        found = true;
        w->made = false;
        w->err = -ESHUTDOWN;
        strcpy(name, w->name);
        *dir = w->dir;
        *node = w->node;
        w->dir = w->node = 0;
        break;
    }
    pthread_mutex_unlock(&g->lock);
    return found;
}

void webhdfs_writes_end(struct zc_gate *g)
{
    char name[ZC_NAME_BYTES];
    uint64_t dir, node;
    struct zc_vfs *v = g->cfg.vfs;
    while (write_unfinished(g, name, &dir, &node)) {
        struct gate_call look = GATE_CALL, c = GATE_CALL;
        zc_vfs_lookup(v, dir, name, gate_call_found, &look);
        bool there = gate_call_wait(&look) == 0;
        if (there && look.node.id == node) {
            zc_vfs_remove(v, dir, name, ZC_KIND_FILE, gate_call_done, &c);
            gate_call_wait(&c);
        }
        if (there)
            zc_vfs_forget(v, look.node.id, 1);
        zc_vfs_forget(v, node, 1);
        zc_vfs_forget(v, dir, 1);
    }
}

static int write_rename(struct webhdfs_write *w)
{
    struct gate_call c = GATE_CALL;
    if (!*w->last)
        return 0;
    zc_vfs_rename(w->g->cfg.vfs, w->dir, w->name, w->dir, w->last, false, gate_call_done, &c);
    int e = gate_call_wait(&c);
    zc_vfs_expire(w->g->cfg.vfs, w->dir, w->name, false);
    return e;
}

int webhdfs_written(struct gate_req *r)
{
    struct webhdfs_write *w = r->write;
    struct gate_call c = GATE_CALL;
    if (!w || !w->handle) /* it could not be opened, and there was no memory to tell that */
        return -ENOMEM;
    webhdfs_store(r);
    bool made = w->err == 0 && write_made(w, false); /* all of it is here: an unmount sends it */
    write_leave(w, true);
    if (w->err < 0)
        return w->err;
    zc_file_commit(r->g->cfg.files, w->handle, ZC_COMMIT_CLOSE, 0, gate_call_done, &c);
    int e = gate_call_wait(&c);
    if (e == 0) {
        /* Closed before it is renamed, by the client if not here. */
        zc_file_release(r->g->cfg.files, w->handle);
        w->handle = 0;
        e = write_rename(w);
    }
    if (e < 0) {
        write_made(w, made);
        return e;
    }
    webhdfs_tell(r, w->dir, *w->last ? w->last : w->name, false);
    zc_server_text(r->q, strcmp(r->q->method, "PUT") == 0 ? 201 : 200, "");
    return 0;
}
