/* SPDX-License-Identifier: Apache-2.0 */
/* Read access to the index. Each read runs in its own transaction. */
#include "data/cache/index_priv.h"

#include "base/buf.h"

#include <errno.h>
#include <string.h>

/* The parameters of one read transaction. `fn` determines which members are used. */
struct reading {
    int (*fn)(struct reading *r);
    struct zc_index *x;
    MDB_txn *txn;
    const struct zc_digest *of; /* ID of the object or directory; NULL: all */
    uint32_t chunk;
    struct zc_digest *sum;
    struct index_object object;
    /* Scratch buffer: a copy of the current record outside LMDB's map, for the callbacks, or an
     * object's checksums and chunk bitmap. */
    struct zc_buf copy;
    int (*on_load)(void *user, const struct index_object *o);
    int (*on_page)(void *user, uint32_t page, const void *p, size_t n);
    int (*on_object)(void *user, struct zc_objid id, const struct rec_obj *o);
    void *user;
};

static int read_txn(struct zc_index *x, void *arg)
{
    struct reading *r = arg;
    int rc = mdb_txn_begin(x->env, NULL, MDB_RDONLY, &r->txn);
    if (rc)
        return index_errno(rc);
    int e = r->fn(r);
    mdb_txn_abort(r->txn);
    return e;
}

static int index_read(struct zc_index *x, struct reading r)
{
    r.x = x;
    r.copy.max = UINT32_MAX;
    pthread_rwlock_rdlock(&x->map);
    int e = index_guarded(x, read_txn, &r);
    pthread_rwlock_unlock(&x->map);
    zc_buf_free(&r.copy);
    return e;
}

static int read_copy(struct reading *r, const MDB_val *v)
{
    index_touched(r->x, v->mv_size + INDEX_FAULT_BYTES);
    zc_buf_reset(&r->copy);
    return zc_buf_add(&r->copy, v->mv_data, v->mv_size);
}

/* Returns 1 if the chunk has a record, 0 if not, or a negative errno. */
static int read_sum(struct reading *r, struct zc_objid id, uint32_t chunk, struct zc_digest *sum)
{
    uint8_t key[REC_LOC_KEY];
    struct rec_loc loc;
    rec_loc_key(key, id, chunk);
    MDB_val k = {.mv_size = sizeof(key), .mv_data = key}, v;
    int e = index_errno(mdb_get(r->txn, r->x->db.loc, &k, &v));
    if (e == -ENOENT) {
        rec_loc_key(key, rec_linked_id(id), chunk);
        e = index_errno(mdb_get(r->txn, r->x->db.loc, &k, &v));
    }
    if (e == 0)
        e = rec_loc_decode(key, sizeof(key), v.mv_data, v.mv_size, &id, &chunk, &loc);
    if (e < 0)
        return e == -ENOENT ? 0 : e;
    *sum = loc.sum;
    return 1;
}

/* ------------------------------------------------------------------ loading at startup */

static int load_chunk(void *arg, const MDB_val *k, const MDB_val *v)
{
    struct reading *r = arg;
    struct zc_digest *sums = (void *)r->copy.p;
    uint64_t *bits = (void *)(sums + r->object.nchunks);
    struct zc_objid id;
    uint32_t chunk;
    struct rec_loc loc;
    if (rec_loc_decode(k->mv_data, k->mv_size, v->mv_data, v->mv_size, &id, &chunk, &loc) < 0 ||
        chunk >= r->object.nchunks)
        return -EBADMSG;
    bits[chunk / 64] |= (uint64_t)1 << chunk % 64;
    sums[chunk] = loc.sum;
    r->object.present++;
    return 0;
}

/* Adds the checksums and the source to a complete object, unless a checksum is missing. */
static void load_content(struct reading *r, const struct rec_obj *rec)
{
    struct index_object *o = &r->object;
    struct zc_digest sum;
    for (uint32_t i = 0; i < o->nchunks; i++) {
        if (read_sum(r, o->id, i, &sum) != 1 || zc_buf_add(&r->copy, &sum, sizeof(sum)) < 0)
            return;
    }
    if (o->nchunks == 0 || zc_buf_add(&r->copy, rec->source, rec->source_len) < 0)
        return;
    o->sums = (const void *)r->copy.p;
    o->source = r->copy.p + o->nchunks * sizeof(sum);
    o->source_len = rec->source_len;
}

static int load_object(void *arg, const MDB_val *k, const MDB_val *v)
{
    struct reading *r = arg;
    struct index_object *o = &r->object;
    struct rec_obj rec;
    struct zc_objid id;
    if (rec_obj_decode(k->mv_data, k->mv_size, v->mv_data, v->mv_size, &id, &rec) < 0 ||
        rec_obj_chunks(&rec) > UINT32_MAX)
        return -EBADMSG;
    uint32_t n = (uint32_t)rec_obj_chunks(&rec);
    *o = (struct index_object){.id = id,
                               .size = rec.size,
                               .chunk_size = rec.chunk_size,
                               .nchunks = n,
                               .present = rec.complete ? n : 0,
                               .complete = rec.complete};
    zc_buf_reset(&r->copy);
    if (rec.complete) {
        load_content(r, &rec);
    } else {
        size_t bytes = ((size_t)n + 63) / 64 * sizeof(uint64_t);
        if (zc_buf_reserve(&r->copy, n * sizeof(*o->sums) + bytes) < 0)
            return -ENOMEM;
        o->sums = (const void *)r->copy.p;
        o->bits = memset(r->copy.p + n * sizeof(*o->sums), 0, bytes);
        int e = index_walk(r->txn, r->x->db.loc, &id.id, load_chunk, r);
        if (e < 0)
            return e;
    }
    index_touched(r->x, INDEX_FAULT_BYTES / 16 + (uint64_t)o->present * REC_LOC_LEN * 2);
    return INDEX_UNGUARDED(r->on_load(r->user, o));
}

static int load_all(struct reading *r)
{
    return index_walk(r->txn, r->x->db.obj, NULL, load_object, r);
}

int index_load(struct zc_index *x, int (*fn)(void *user, const struct index_object *o), void *user)
{
    return index_read(x, (struct reading){.fn = load_all, .on_load = fn, .user = user});
}

/* ------------------------------------------------------------------ checksums */

static int get_sum(struct reading *r)
{
    return read_sum(r, (struct zc_objid){*r->of}, r->chunk, r->sum);
}

/* Returns 1 if the checksum is queued, 0 if the object's deletion is, and otherwise -ENOENT. */
static int get_queued_sum(struct zc_index *x, struct zc_objid id, uint32_t chunk,
                          struct zc_digest *sum)
{
    const struct index_op *op = NULL;
    int r = -ENOENT;
    pthread_mutex_lock(&x->lock);
    while (r < 0 && (op = index_queue_previous(&x->queue, id.id, op))) {
        if (op->kind == OP_PUT_CHUNK && op->number == chunk) {
            *sum = op->sum;
            r = 1;
        } else if (op->kind == OP_DEL_OBJ) {
            r = 0;
        }
    }
    pthread_mutex_unlock(&x->lock);
    return r;
}

int index_get_sum(struct zc_index *x, struct zc_objid id, uint32_t chunk, struct zc_digest *sum)
{
    int r = get_queued_sum(x, id, chunk, sum);
    if (r >= 0)
        return r;
    return index_read(x, (struct reading){.fn = get_sum, .of = &id.id, .chunk = chunk, .sum = sum});
}

struct zc_digest *index_get_sums(struct zc_index *x, struct zc_objid id, uint32_t n,
                                 const uint64_t *bits)
{
    zc_autofree struct zc_digest *sums = calloc((size_t)n + 1, sizeof(*sums));
    for (uint32_t i = 0; sums && i < n; i++) {
        if (chunk_in(bits, i) && index_get_sum(x, id, i, &sums[i]) != 1)
            return NULL;
    }
    return zc_steal_ptr(&sums);
}

/* ------------------------------------------------------------------ listings and objects */

static int get_page(void *arg, const MDB_val *k, const MDB_val *v)
{
    struct reading *r = arg;
    struct zc_digest dir;
    uint32_t page;
    const void *p;
    size_t n;
    int e = read_copy(r, v);
    if (e == 0)
        e = rec_lst_decode(k->mv_data, k->mv_size, r->copy.p, r->copy.len, &dir, &page, &p, &n);
    return e < 0 ? e : INDEX_UNGUARDED(r->on_page(r->user, page, p, n));
}

static int get_listing(struct reading *r)
{
    return index_walk(r->txn, r->x->db.lst, r->of, get_page, r);
}

int index_get_listing(struct zc_index *x, struct zc_digest dir,
                      int (*fn)(void *user, uint32_t page, const void *p, size_t n), void *user)
{
    index_flush_key(x, dir);
    return index_read(x,
                      (struct reading){.fn = get_listing, .of = &dir, .on_page = fn, .user = user});
}

int index_each_listing(struct zc_index *x,
                       int (*fn)(void *user, uint32_t page, const void *p, size_t n), void *user)
{
    return index_read(x, (struct reading){.fn = get_listing, .on_page = fn, .user = user});
}

static int get_object(void *arg, const MDB_val *k, const MDB_val *v)
{
    struct reading *r = arg;
    struct zc_objid id;
    struct rec_obj o;
    int e = read_copy(r, v);
    if (e == 0)
        e = rec_obj_decode(k->mv_data, k->mv_size, r->copy.p, r->copy.len, &id, &o);
    return e < 0 ? e : INDEX_UNGUARDED(r->on_object(r->user, id, &o));
}

static int get_objects(struct reading *r)
{
    return index_walk(r->txn, r->x->db.obj, r->of, get_object, r);
}

int index_get_objects(struct zc_index *x, const struct zc_objid *only,
                      int (*fn)(void *user, struct zc_objid id, const struct rec_obj *o),
                      void *user)
{
    if (only)
        index_flush_key(x, only->id);
    else
        index_flush(x);
    return index_read(
        x, (struct reading){
               .fn = get_objects, .of = only ? &only->id : NULL, .on_object = fn, .user = user});
}
