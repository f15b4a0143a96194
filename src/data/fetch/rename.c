/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renames of open objects. Readers continue: missing bytes are requested by the new path, and new
 * opens of that path share the object. The cache keeps the object under its old id until the last
 * close.
 *
 * The store renames a file before the fetcher learns of it, and S3 removes a directory's keys one
 * by one. So a request that fails at a path that is being renamed waits for the end of the rename
 * (fetch_follow), and is then sent again with the new name. Peers, and readers that were not told
 * the new name, use the old path even later, so the most recent renames are remembered. A reader
 * never gets wrong bytes that way, because every request names its version.
 *
 * Before a rename is forgotten, the open objects that it applies to note its target. They keep their
 * names until a request fails, because the rename may have failed.
 */
#include "data/fetch/internal.h"

#include "base/text.h"

#include <errno.h>
#include <string.h>

#define MOVES_KEPT 64 /* number of completed renames that are remembered */

struct zc_fetch_move {
    struct zc_list link; /* in zc_fetch.moves, in starting order */
    const struct zc_fetch_src *src;
    char *from, *to;
    uint64_t serial;
    bool ended;
    struct zc_list waiting; /* struct fetch_request: requests that wait for this rename */
};

/* ------------------------------------------------------------------ names */

static struct fetch_name *name_new(const char *path, const char *version)
{
    size_t n = strlen(path) + 1, m = strlen(version) + 1;
    struct fetch_name *name = malloc(sizeof(*name) + n + m);
    if (!name)
        return NULL;
    name->path = memcpy(name->texts, path, n);
    name->version = memcpy(name->texts + n, version, m);
    return name;
}

/* Gives the object a new name and id, which later requests use. */
static void name_set(struct fetch_object *o, struct zc_objid id, struct fetch_name *name)
{
    zc_assert_locked(&o->fetch->lock);
    fetch_object_rekey(o, id);
    name->before = atomic_load(&o->name);
    free(zc_steal_ptr(&o->forwarded));
    atomic_store(&o->name, name);
}

void fetch_names_free(struct fetch_object *o)
{
    struct fetch_name *name = atomic_load(&o->name);
    free(o->forwarded);
    while (name != &o->first) {
        struct fetch_name *before = name->before;
        free(name);
        name = before;
    }
}

/* Renames one open object of the id `was`. Returns false if there is none. */
static bool rename_open_object(struct zc_fetch *f, struct zc_objid was, struct zc_objid now,
                               const struct zc_fetch_file *to)
{
    struct fetch_name *name = name_new(to->path, to->version);
    pthread_mutex_lock(&f->lock);
    struct fetch_object *o = name ? fetch_object_find(f, was) : NULL;
    if (o) { /* The table may already have an object with the new id; it has the same bytes. */
        name->moves = f->move_serial;
        name_set(o, now, zc_steal_ptr(&name));
    }
    pthread_mutex_unlock(&f->lock);
    free(name);
    return o != NULL;
}

void zc_fetch_renamed(struct zc_fetch *f, struct zc_fetch_src *src,
                      const struct zc_fetch_file *from, const struct zc_fetch_file *to)
{
    struct zc_objid was = zc_fetch_objid(src, from->path, from->version, from->size),
                    now = zc_fetch_objid(src, to->path, to->version, to->size);
    struct zc_shared_file old, renamed;
    if (fetch_shared_file(src, from->path, from->version, from->size, &old) &&
        fetch_shared_file(src, to->path, to->version, to->size, &renamed))
        zc_siblings_rename(f->cache, &old, &renamed);
    if (rename_open_object(f, was, now, to))
        rename_open_object(f, was, now, to); /* a disk failure may have added a second object */
    else if (zc_cache_rename(f->cache, was, now, src->identity, to->path))
        zc_fetch_offer(src, to->path, to->version, to->size);
}

/* ------------------------------------------------------------------ renames in progress */

static void move_free(struct zc_fetch_move *m)
{
    if (!m)
        return;
    zc_list_del(&m->link);
    free(m->from);
    free(m->to);
    free(m);
}

struct zc_fetch_move *zc_fetch_move_begin(struct zc_fetch *f, const struct zc_fetch_src *src,
                                          const char *from, const char *to)
{
    struct zc_fetch_move *m = calloc(1, sizeof(*m));
    if (!m)
        return NULL;
    zc_list_init(&m->link);
    zc_list_init(&m->waiting);
    m->src = src;
    m->from = strdup(from);
    m->to = strdup(to);
    if (!m->from || !m->to) {
        move_free(m);
        return NULL;
    }
    pthread_mutex_lock(&f->lock);
    m->serial = ++f->move_serial;
    zc_list_push_back(&f->moves, &m->link);
    pthread_mutex_unlock(&f->lock);
    return m;
}

static void moves_restart_requests(struct zc_list *waiting)
{
    zc_list_drain (struct fetch_request, fl, waiting, link)
        fetch_request_end(fl, -ERESTART);
}

/* Returns true if the rename applies to the path or to one of its ancestors. */
static bool move_has(const struct zc_fetch_move *m, const char *identity, const char *path)
{
    size_t n = strlen(m->from);
    return strcmp(m->src->identity, identity) == 0 && strncmp(path, m->from, n) == 0 &&
           (!path[n] || path[n] == '/');
}

/* Returns the name that the rename makes of `was`, or NULL without memory. */
static struct fetch_name *move_apply(const struct zc_fetch_move *m, const struct fetch_name *was)
{
    zc_autofree char *path = zc_text_format("%s%s", m->to, was->path + strlen(m->from));
    struct fetch_name *name = path ? name_new(path, was->version) : NULL;
    if (name)
        name->moves = m->serial; /* later renames may apply to the new path */
    return name;
}

static const struct fetch_name *name_after_forgotten_moves(const struct fetch_object *o)
{
    return o->forwarded ? o->forwarded : atomic_load(&o->name);
}

/* Notes the target of a rename in the objects that have not followed it yet. */
static void move_forward_objects(struct zc_fetch *f, const struct zc_fetch_move *m)
{
    zc_assert_locked(&f->lock);
    for (size_t i = 0; i < FETCH_BUCKETS && f->live; i++) {
        zc_list_each (struct fetch_object, o, &f->buckets[i], hash_link) {
            const struct fetch_name *was = name_after_forgotten_moves(o);
            if (m->serial <= was->moves || !move_has(m, o->identity, was->path))
                continue;
            struct fetch_name *name = move_apply(m, was);
            free(o->forwarded);
            o->forwarded = name;
        }
    }
}

void zc_fetch_move_end(struct zc_fetch *f, struct zc_fetch_move *m)
{
    struct zc_list waiting = ZC_LIST_INIT(waiting);
    struct zc_fetch_move *gone = NULL;
    if (!m)
        return;
    pthread_mutex_lock(&f->lock);
    m->ended = true;
    zc_list_splice(&waiting, &m->waiting);
    if (strcmp(m->from, m->to) == 0) {
        gone = m; /* an attribute change leads to no other path, so forget it */
    } else if (++f->moves_ended > MOVES_KEPT) {
        zc_list_each (struct zc_fetch_move, x, &f->moves, link) {
            if (x->ended) {
                move_forward_objects(f, x);
                gone = x;
                break;
            }
        }
        f->moves_ended--;
    }
    if (gone)
        zc_list_del(&gone->link);
    pthread_mutex_unlock(&f->lock);
    move_free(gone);
    moves_restart_requests(&waiting);
}

void fetch_moves_release(struct zc_fetch *f)
{
    struct zc_list waiting = ZC_LIST_INIT(waiting);
    pthread_mutex_lock(&f->lock);
    zc_list_each (struct zc_fetch_move, move, &f->moves, link)
        zc_list_splice(&waiting, &move->waiting);
    pthread_mutex_unlock(&f->lock);
    moves_restart_requests(&waiting);
}

void fetch_moves_free(struct zc_fetch *f)
{
    while (!zc_list_empty(&f->moves))
        move_free(zc_list_entry(f->moves.next, struct zc_fetch_move, link));
}

/* ------------------------------------------------------------------ readers that still use an old
 * path */

bool zc_fetch_knows_move(struct zc_fetch *f, const char *identity, const char *path)
{
    bool known = false;
    pthread_mutex_lock(&f->lock);
    zc_list_each (struct zc_fetch_move, move, &f->moves, link)
        known = known || move_has(move, identity, path);
    pthread_mutex_unlock(&f->lock);
    return known;
}

char *fetch_path_after_moves(const struct fetch_object *o)
{
    zc_assert_locked(&o->fetch->lock);
    const struct fetch_name *name = name_after_forgotten_moves(o);
    char *moved = o->forwarded ? strdup(name->path) : NULL;
    zc_list_each (const struct zc_fetch_move, m, &o->fetch->moves, link) {
        const char *path = moved ? moved : name->path;
        if (!m->ended || m->serial <= name->moves || !move_has(m, o->identity, path))
            continue;
        char *next = zc_text_format("%s%s", m->to, path + strlen(m->from));
        free(moved);
        moved = next;
    }
    return moved;
}

/* Returns the rename that the object must follow next, or NULL. Several files may have had the path
 * in turn, as with rotated logs; the object's file moved with the first rename after the object got
 * its name. If there is no such rename, the object was opened by an outdated path, and the latest
 * earlier rename applies. */
static struct zc_fetch_move *move_find(struct zc_fetch *f, const struct zc_fetch_src *src,
                                       const struct fetch_object *o)
{
    zc_assert_locked(&f->lock);
    const struct fetch_name *name = atomic_load(&o->name);
    struct zc_fetch_move *next = NULL, *former = NULL;
    for (struct zc_list *it = f->moves.prev; it != &f->moves; it = it->prev) {
        struct zc_fetch_move *m = zc_list_entry(it, struct zc_fetch_move, link);
        if (!move_has(m, src->identity, name->path))
            continue;
        if (!m->ended)
            return m;
        if (m->serial > name->moves)
            next = m;
        else if (!former)
            former = m;
    }
    if (next)
        return next;
    return name == &o->first ? former : NULL;
}

/* Gives the object the name, and returns -ERESTART, so that the request is sent again. Returns
 * -ESTALE if the name is NULL. */
static int name_follow(struct fetch_object *o, struct fetch_name *name)
{
    if (!name)
        return -ESTALE;
    name_set(o, zc_objid_of(o->identity, name->path, name->version, o->size), name);
    return -ERESTART;
}

int fetch_follow(struct fetch_request *fl)
{
    struct fetch_object *o = fl->o;
    struct zc_fetch *f = o->fetch;
    int r = -ESTALE;
    pthread_mutex_lock(&f->lock);
    const struct fetch_name *name = atomic_load(&o->name);
    struct zc_fetch_move *m = move_find(f, fl->src, o);
    if (f->shutdown || fl->src->closed) {
        /* no further request is possible, so the result stays -ESTALE */
    } else if (name->path != fl->req.path) {
        r = -ERESTART;
    } else if (m && !m->ended) {
        zc_list_push_back(&m->waiting, &fl->link);
        r = 0;
    } else if (o->forwarded) {
        r = name_follow(o, zc_steal_ptr(&o->forwarded));
    } else if (m) {
        r = name_follow(o, move_apply(m, name));
    }
    pthread_mutex_unlock(&f->lock);
    return r;
}
