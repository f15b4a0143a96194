/* SPDX-License-Identifier: Apache-2.0 */
/* Cooperative read-ahead: tracks which nodes read which pieces of large files, and prefetches the
 * pieces that the ring assigns to this node. */
#include "cluster/peer/peer_priv.h"
#include "base/thread.h"

#include <errno.h>
#include <string.h>

#define SPREAD_PIECES_MAX (1U << 16) /* pieces per file: 2 TiB */
#define SPREAD_SOON_NS (10 * ZC_NS_PER_S)
#define SPREAD_MIN_READ 3 /* pieces that must be read before read-ahead starts */
#define SPREAD_GAIN 8     /* the read-ahead window grows by this many pieces per piece read */

struct spread_seen {
    uint32_t node; /* hash of the last reader's ID; 0 if the piece is unread */
    uint32_t at_s;
};

struct spread_file {
    struct peer_spread_object of; /* its strings are stored in `texts` */
    struct spread_seen *seen;     /* one entry per piece */
    uint32_t pieces, read;        /* total pieces, and pieces that any node has read */
    uint32_t next;                /* next piece to consider for read-ahead */
    unsigned busy;                /* pieces in flight or about to start */
    bool crowd;                   /* several nodes are reading the file */
    bool stopped;                 /* stopped: the cache has no space, or a download failed */
    int64_t used_ns;
    char texts[];
};

struct spread_piece {
    struct zc_waiter waiter;
    struct zc_peer *p;
    struct spread_file *f;
    struct zc_object *o;
    uint64_t off, principal;
};

/* ------------------------------------------------------------------ files */

static void file_free(struct spread_file *f)
{
    if (f)
        free(f->seen);
    free(f);
}

static struct spread_file *file_new(const struct peer_spread_object *o)
{
    size_t source = strlen(o->source) + 1, path = strlen(o->path) + 1,
           version = strlen(o->version) + 1;
    struct spread_file *f = calloc(1, sizeof(*f) + source + path + version);
    if (!f)
        return NULL;
    f->of = *o;
    f->of.source = memcpy(f->texts, o->source, source);
    f->of.path = memcpy(f->texts + source, o->path, path);
    f->of.version = memcpy(f->texts + source + path, o->version, version);
    f->pieces = (uint32_t)((o->size + ZC_CLUSTER_GROUP - 1) / ZC_CLUSTER_GROUP);
    f->seen = calloc(f->pieces, sizeof(*f->seen));
    if (f->seen)
        return f;
    free(f);
    return NULL;
}

/* The remaining functions of this section are called with the lock held. */

static struct spread_file *file_find(struct peer_spread *s, struct zc_digest object)
{
    for (unsigned i = 0; i < PEER_SPREAD_FILES; i++) {
        if (s->files[i] && zc_digest_eq(s->files[i]->of.id, object))
            return s->files[i];
    }
    return NULL;
}

/* Finds the file's entry, or creates it in place of the least recently read entry. Returns NULL if
 * all entries are busy or memory is exhausted. */
static struct spread_file *file_get(struct peer_spread *s, const struct peer_spread_object *o)
{
    struct spread_file *f = file_find(s, o->id), **oldest = NULL;
    if (f)
        return f;
    for (unsigned i = 0; i < PEER_SPREAD_FILES; i++) {
        struct spread_file **at = &s->files[i];
        if (*at && (*at)->busy)
            continue;
        if (!oldest || !*at || (*oldest && (*at)->used_ns < (*oldest)->used_ns))
            oldest = at;
    }
    f = oldest ? file_new(o) : NULL;
    if (f) {
        file_free(*oldest);
        *oldest = f;
    }
    return f;
}

static void file_read(struct spread_file *f, uint32_t piece, const uint8_t node[ZC_NODE_ID])
{
    struct spread_seen *seen = &f->seen[piece];
    uint32_t reader = (uint32_t)zc_hash64(0, node, ZC_NODE_ID) | 1;
    int64_t now = zc_now_ns();
    uint32_t now_s = (uint32_t)(now / ZC_NS_PER_S);
    bool soon = now_s - seen->at_s <= SPREAD_SOON_NS / ZC_NS_PER_S;
    f->used_ns = now;
    f->read += seen->node == 0;
    f->crowd = f->crowd || (seen->node && seen->node != reader && soon);
    *seen = (struct spread_seen){.node = reader, .at_s = now_s};
}

/* Returns the next piece that this node should read ahead and counts it as busy. Returns NULL if
 * there is currently none. */
static struct spread_piece *file_next(struct zc_peer *p, struct spread_file *f)
{
    uint64_t end = f->read < SPREAD_MIN_READ ? 0 : (uint64_t)f->read * SPREAD_GAIN;
    if (!f->crowd || f->stopped || p->spread.ended || f->busy == PEER_SPREAD_PARALLEL)
        return NULL;
    while (f->next < ZC_MIN(end, (uint64_t)f->pieces)) {
        struct zc_cluster_node owner;
        uint64_t off = f->next++ * ZC_CLUSTER_GROUP;
        if (zc_cluster_rank(p->cfg.cluster, zc_cluster_key(f->of.id, off), &owner, 1) == 0 ||
            !owner.is_self)
            continue;
        struct spread_piece *x = calloc(1, sizeof(*x));
        if (!x)
            return NULL;
        *x = (struct spread_piece){.p = p, .f = f, .off = off, .principal = f->of.principal};
        f->busy++;
        return x;
    }
    return NULL;
}

/* ------------------------------------------------------------------ pieces */

static void piece_arrived(struct zc_waiter *w, int err);

/* Starts fetching a piece. Returns 1 if it is already cached, 0 if piece_arrived will be called, or
 * a negative errno. */
static int piece_want(struct spread_piece *x)
{
    struct zc_fetch *fetch = x->p->cfg.fetch;
    const struct peer_spread_object *of = &x->f->of;
    struct zc_fetch_src *src = zc_fetch_src_find_for(fetch, of->source, x->principal);
    if (!src)
        return -ENOENT;
    int r = zc_object_open_background(fetch, src, of->path, of->version, of->size, &x->o);
    if (r < 0)
        return r;
    x->waiter.done = piece_arrived;
    return zc_object_request_for_peer(x->o, x->off, ZC_CLUSTER_GROUP, ZC_REACH_STORE, ZC_PRIO_AHEAD,
                                      &x->waiter);
}

static void piece_end(struct spread_piece *x, int err)
{
    struct peer_spread *s = &x->p->spread;
    /* -EBUSY is not a failure: the piece is arriving from another node, for example after an
     * ownership change. */
    bool stopped =
        (err < 0 && err != -EBUSY) || (err >= 0 && !zc_object_recorded_bytes(x->o, x->off, 1));
    if (x->o)
        zc_object_close_background(x->o);
    pthread_mutex_lock(&s->lock);
    x->f->stopped = x->f->stopped || stopped;
    if (--x->f->busy == 0)
        pthread_cond_broadcast(&s->idle);
    pthread_mutex_unlock(&s->lock);
    free(x);
}

/* Starts read-ahead for as many pieces of the object as are currently allowed. */
static void spread_read_ahead(struct zc_peer *p, struct zc_digest object)
{
    struct peer_spread *s = &p->spread;
    for (;;) {
        pthread_mutex_lock(&s->lock);
        struct spread_file *f = file_find(s, object);
        struct spread_piece *x = f ? file_next(p, f) : NULL;
        pthread_mutex_unlock(&s->lock);
        if (!x)
            return;
        int r = piece_want(x);
        if (r != 0)
            piece_end(x, r);
    }
}

static void piece_arrived(struct zc_waiter *w, int err)
{
    struct spread_piece *x = zc_container_of(w, struct spread_piece, waiter);
    struct zc_peer *p = x->p;
    struct zc_digest object = x->f->of.id;
    piece_end(x, err);
    spread_read_ahead(p, object);
}

/* ------------------------------------------------------------------ detecting readers */

void peer_spread_read(struct zc_peer *p, const struct peer_spread_object *o, uint64_t off,
                      const uint8_t node[ZC_NODE_ID])
{
    struct peer_spread *s = &p->spread;
    if (o->size <= PEER_SPREAD_MIN_SIZE || o->size > SPREAD_PIECES_MAX * ZC_CLUSTER_GROUP)
        return;
    pthread_mutex_lock(&s->lock);
    struct spread_file *f = file_get(s, o);
    if (f) {
        f->of.principal = o->principal; /* the latest reader causes the next downloads */
        file_read(f, (uint32_t)(off / ZC_CLUSTER_GROUP), node);
    }
    bool crowd = f && f->crowd;
    pthread_mutex_unlock(&s->lock);
    if (crowd)
        spread_read_ahead(p, o->id);
}

void peer_spread_crowd(struct zc_peer *p, struct zc_digest object)
{
    struct peer_spread *s = &p->spread;
    pthread_mutex_lock(&s->lock);
    struct spread_file *f = file_find(s, object);
    if (f)
        f->crowd = true;
    pthread_mutex_unlock(&s->lock);
    if (f)
        spread_read_ahead(p, object);
}

bool peer_spread_is_crowded(struct peer_spread *s, struct zc_digest object)
{
    pthread_mutex_lock(&s->lock);
    const struct spread_file *f = file_find(s, object);
    bool crowded = f && f->crowd;
    pthread_mutex_unlock(&s->lock);
    return crowded;
}

/* ------------------------------------------------------------------ startup and shutdown */

void peer_spread_init(struct peer_spread *s)
{
    pthread_mutex_init(&s->lock, NULL);
    zc_cond_init(&s->idle);
}

void peer_spread_end(struct peer_spread *s)
{
    pthread_mutex_lock(&s->lock);
    s->ended = true;
    for (unsigned i = 0; i < PEER_SPREAD_FILES; i++) {
        while (s->files[i] && s->files[i]->busy)
            pthread_cond_wait(&s->idle, &s->lock);
    }
    pthread_mutex_unlock(&s->lock);
}

void peer_spread_free(struct peer_spread *s)
{
    for (unsigned i = 0; i < PEER_SPREAD_FILES; i++)
        file_free(s->files[i]);
    pthread_mutex_destroy(&s->lock);
    pthread_cond_destroy(&s->idle);
}
