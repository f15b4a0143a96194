/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes to the index, and the thread that commits them.
 *
 * The thread commits the writes that the queue (index_queue.h) considers due. It first waits until
 * nothing more has come for a moment (INDEX_LINGER_NS), but at most INDEX_STREAM_NS, because a commit
 * writes each page that it touched. One push never spans two transactions, so the records of each
 * object are always in some earlier state.
 *
 * When LMDB cannot write (disk full, I/O error) the batch is tried again for a while, then the
 * index gives up: it records nothing more, and the next mount checks what it says as after a crash.
 * Reading and caching go on without it.
 */
#include "data/cache/index_priv.h"

#include "base/log.h"
#include "base/thread.h"

#include <errno.h>
#include <string.h>

#define INDEX_LINGER_NS (50 * ZC_NS_PER_MS)
#define INDEX_STREAM_NS (200 * ZC_NS_PER_MS)
#define INDEX_SOFT_BYTES (4 * ZC_MIB) /* apply at once */
#define INDEX_HARD_BYTES (8 * ZC_MIB) /* make callers wait */
#define INDEX_THROTTLE_NS (5 * ZC_NS_PER_S)
#define INDEX_TXN_RECORDS 1000 /* LMDB never frees the page buffers of its largest transaction */
#define INDEX_TRIES 10
#define INDEX_RETRY_NS (500 * ZC_NS_PER_MS)

/* ------------------------------------------------------------------ pushing */

static int writer_push(struct zc_index *x, const struct index_op *op, const void *extra, size_t n)
{
    if (n > UINT32_MAX / 2)
        return -EMSGSIZE;
    zc_autofree struct index_op *copy = malloc(sizeof(*copy) + n);
    int r = 0;
    if (copy) {
        *copy = *op;
        copy->extra = (uint32_t)n;
        if (n)
            memcpy(copy + 1, extra, n);
    }
    pthread_mutex_lock(&x->lock);
    if (x->broken || x->stop) {
        r = -EIO;
    } else if (copy) {
        bool idle = x->queue.bytes == 0;
        index_queue_push(&x->queue, zc_steal_ptr(&copy));
        if (idle || index_queue_backlog(&x->queue) >= INDEX_SOFT_BYTES)
            pthread_cond_signal(&x->wake);
    } else {
        r = -ENOMEM;
        /* Without the delete, the index would describe data that is gone. */
        x->broken =
            op->kind == OP_DEL_OBJ || op->kind == OP_DEL_CHUNK || op->kind == OP_DEL_LISTING;
    }
    pthread_mutex_unlock(&x->lock);
    return r;
}

int index_put_obj(struct zc_index *x, struct zc_objid id, const struct rec_obj *o)
{
    uint8_t buf[REC_OBJ_MAX];
    size_t n = rec_obj_encode(buf, id, o);
    struct index_op op = {.kind = OP_PUT_OBJ, .id = id.id};
    return writer_push(x, &op, buf, n);
}

int index_put_chunk(struct zc_index *x, struct zc_objid id, uint32_t chunk, struct zc_digest sum,
                    const struct rec_obj *o)
{
    uint8_t buf[REC_OBJ_MAX];
    size_t n = o ? rec_obj_encode(buf, id, o) : 0;
    struct index_op op = {.kind = OP_PUT_CHUNK,
                          .id = id.id,
                          .number = chunk,
                          .sum = sum,
                          .seen = (uint32_t)(zc_wall_ns() / ZC_NS_PER_S)};
    return writer_push(x, &op, buf, n);
}

int index_put_all(struct zc_index *x, struct zc_objid id, const struct rec_obj *o,
                  const struct zc_digest *sums, const uint64_t *bits)
{
    uint32_t n = (uint32_t)rec_obj_chunks(o);
    int r = n ? 0 : index_put_obj(x, id, o);
    while (n > 0 && !chunk_in(bits, n - 1))
        n--;
    for (uint32_t i = 0; i < n && r == 0; i++) {
        index_throttle(x);
        if (chunk_in(bits, i))
            r = index_put_chunk(x, id, i, sums[i], i + 1 == n ? o : NULL);
    }
    return r;
}

int index_del_chunk(struct zc_index *x, struct zc_objid id, uint32_t chunk)
{
    struct index_op op = {.kind = OP_DEL_CHUNK, .id = id.id, .number = chunk};
    return writer_push(x, &op, NULL, 0);
}

int index_del_obj(struct zc_index *x, struct zc_objid id)
{
    struct index_op op = {.kind = OP_DEL_OBJ, .id = id.id};
    return writer_push(x, &op, NULL, 0);
}

int index_put_listing(struct zc_index *x, struct zc_digest dir, uint32_t page, const void *p,
                      size_t n)
{
    struct index_op op = {.kind = OP_PUT_LISTING, .id = dir, .number = page};
    return writer_push(x, &op, p, n);
}

int index_del_listing(struct zc_index *x, struct zc_digest dir)
{
    struct index_op op = {.kind = OP_DEL_LISTING, .id = dir};
    return writer_push(x, &op, NULL, 0);
}

bool index_is_backlogged(struct zc_index *x)
{
    pthread_mutex_lock(&x->lock);
    bool backlogged = index_queue_backlog(&x->queue) >= x->max_backlog && !x->broken;
    pthread_mutex_unlock(&x->lock);
    return backlogged;
}

void index_throttle(struct zc_index *x)
{
    pthread_mutex_lock(&x->lock);
    int64_t until = zc_now_ns() + INDEX_THROTTLE_NS;
    while (index_queue_backlog(&x->queue) >= x->max_backlog && !x->broken &&
           zc_cond_wait_until(&x->done, &x->lock, until)) {
    }
    pthread_mutex_unlock(&x->lock);
}

/* Waits for the commit of the range's writes up to `sequence`. Under the lock. */
static void writer_await(struct zc_index *x, struct index_range *range, uint64_t sequence)
{
    while (index_range_has_older(range, sequence) && !x->broken) {
        index_queue_prioritize(&x->queue, range);
        x->urgent = true;
        pthread_cond_signal(&x->wake);
        pthread_cond_wait(&x->done, &x->lock);
    }
}

int index_flush(struct zc_index *x)
{
    pthread_mutex_lock(&x->lock);
    uint64_t sequence = x->queue.pushed;
    index_queue_expire_all(&x->queue);
    for (unsigned i = 0; i < INDEX_RANGES; i++)
        writer_await(x, &x->queue.ranges[i], sequence);
    int r = x->broken ? -EIO : 0;
    pthread_mutex_unlock(&x->lock);
    return r;
}

int index_flush_key(struct zc_index *x, struct zc_digest id)
{
    pthread_mutex_lock(&x->lock);
    const struct index_op *last = index_queue_previous(&x->queue, id, NULL);
    if (last)
        writer_await(x, index_queue_range(&x->queue, id), last->sequence);
    int r = x->broken ? -EIO : 0;
    pthread_mutex_unlock(&x->lock);
    return r;
}

/* ------------------------------------------------------------------ applying; LMDB's codes from
 * here on */

static MDB_val writer_val(void *p, size_t n)
{
    return (MDB_val){.mv_size = n, .mv_data = p};
}

static int writer_put_chunk(struct zc_index *x, MDB_txn *txn, const struct index_op *op)
{
    struct zc_objid id = {op->id};
    uint8_t key[REC_LOC_KEY], val[REC_LOC_LEN];
    rec_loc_key(key, id, op->number);
    rec_loc_encode(val, id, op->number, &(struct rec_loc){.sum = op->sum, .seen = op->seen});
    MDB_val k = writer_val(key, sizeof(key)), v = writer_val(val, sizeof(val));
    return mdb_put(txn, x->db.loc, &k, &v, 0);
}

/* All records whose keys share the 16 bytes that `first` begins with. A cursor's place after a
   delete at the end of a page is not to be relied on, so each step seeks anew. */
static int writer_del_range(struct zc_index *x, MDB_txn *txn, MDB_dbi db, uint8_t *first, size_t n)
{
    for (;;) {
        MDB_cursor *cur;
        MDB_val k = writer_val(first, n), v;
        int rc = mdb_cursor_open(txn, db, &cur);
        if (rc)
            return rc;
        rc = mdb_cursor_get(cur, &k, &v, MDB_SET_RANGE);
        bool ours = rc == 0 && k.mv_size == n && memcmp(k.mv_data, first, 16) == 0;
        if (ours)
            rc = mdb_cursor_del(cur, 0);
        mdb_cursor_close(cur);
        if (!ours || rc)
            return rc == MDB_NOTFOUND ? 0 : rc;
    }
}

static int writer_del_chunk(struct zc_index *x, MDB_txn *txn, const struct index_op *op)
{
    uint8_t key[REC_LOC_KEY];
    rec_loc_key(key, (struct zc_objid){op->id}, op->number);
    MDB_val k = writer_val(key, sizeof(key));
    int rc = mdb_del(txn, x->db.loc, &k, NULL);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

static int writer_del_obj(struct zc_index *x, MDB_txn *txn, const struct index_op *op)
{
    struct zc_objid id = {op->id};
    uint8_t key[REC_OBJ_KEY], first[REC_LOC_KEY];
    rec_obj_key(key, id);
    MDB_val k = writer_val(key, sizeof(key));
    int rc = mdb_del(txn, x->db.obj, &k, NULL);
    if (rc && rc != MDB_NOTFOUND)
        return rc;
    rec_loc_key(first, id, 0);
    rc = writer_del_range(x, txn, x->db.loc, first, sizeof(first));
    if (rc)
        return rc;
    rec_loc_key(first, rec_linked_id(id), 0);
    return writer_del_range(x, txn, x->db.loc, first, sizeof(first));
}

static int writer_put_listing(struct zc_index *x, MDB_txn *txn, const struct index_op *op)
{
    uint8_t key[REC_LST_KEY];
    const uint8_t *p = (const uint8_t *)(op + 1);
    rec_lst_key(key, op->id, op->number);
    MDB_val k = writer_val(key, sizeof(key)), v = {.mv_size = REC_LST_HEAD + op->extra};
    int rc = mdb_put(txn, x->db.lst, &k, &v, MDB_RESERVE);
    if (rc)
        return rc;
    uint8_t *out = v.mv_data;
    rec_lst_head(out, op->id, op->number, p, op->extra);
    if (op->extra)
        memcpy(out + REC_LST_HEAD, p, op->extra);
    return 0;
}

static int writer_del_listing(struct zc_index *x, MDB_txn *txn, const struct index_op *op)
{
    uint8_t first[REC_LST_KEY];
    rec_lst_key(first, op->id, 0);
    return writer_del_range(x, txn, x->db.lst, first, sizeof(first));
}

static int writer_put_obj(struct zc_index *x, MDB_txn *txn, const struct index_op *op)
{
    uint8_t key[REC_OBJ_KEY];
    rec_obj_key(key, (struct zc_objid){op->id});
    MDB_val k = writer_val(key, sizeof(key));
    MDB_val v = writer_val((uint8_t *)(uintptr_t)(op + 1), op->extra);
    return mdb_put(txn, x->db.obj, &k, &v, 0);
}

static int writer_one(struct zc_index *x, MDB_txn *txn, const struct index_op *op)
{
    int rc = 0;
    switch (op->kind) {
    case OP_PUT_OBJ:
        return writer_put_obj(x, txn, op);
    case OP_PUT_CHUNK:
        rc = writer_put_chunk(x, txn, op);
        return rc || !op->extra ? rc : writer_put_obj(x, txn, op);
    case OP_DEL_CHUNK:
        return writer_del_chunk(x, txn, op);
    case OP_DEL_OBJ:
        return writer_del_obj(x, txn, op);
    case OP_PUT_LISTING:
        return writer_put_listing(x, txn, op);
    case OP_DEL_LISTING:
        return writer_del_listing(x, txn, op);
    }
    return rc;
}

struct writer_work {
    struct index_op *ops[INDEX_TXN_RECORDS];
    size_t n;
    MDB_stat objects; /* of the object records, after the last transaction */
};

/* Whether a later write of the transaction deletes the object of write `i`. A full cache evicts most
 * new objects that soon, and skipping their records leaves the pages of the index unchanged. */
static bool writer_is_undone(struct zc_index *x, const struct writer_work *work, size_t i)
{
    const struct index_op *op = work->ops[i];
    const struct index_range *range = index_queue_range(&x->queue, op->id);
    if (op->kind != OP_PUT_OBJ && op->kind != OP_PUT_CHUNK)
        return false;
    while (++i < work->n && index_queue_range(&x->queue, work->ops[i]->id) == range) {
        if (work->ops[i]->kind == OP_DEL_OBJ && zc_digest_eq(work->ops[i]->id, op->id))
            return true;
    }
    return false;
}

/* Applies the writes in one transaction. */
static int writer_apply(struct zc_index *x, void *arg)
{
    struct writer_work *work = arg;
    MDB_txn *txn;
    int rc = mdb_txn_begin(x->env, NULL, 0, &txn);
    if (rc)
        return rc;
    for (size_t i = 0; i < work->n && rc == 0; i++) {
        if (writer_is_undone(x, work, i))
            continue;
        rc = writer_one(x, txn, work->ops[i]);
        index_touched(x, INDEX_FAULT_BYTES); /* neighboring writes share their leaf pages */
    }
    if (rc == 0)
        rc = mdb_stat(txn, x->db.obj, &work->objects);
    if (rc) {
        mdb_txn_abort(txn);
        return rc;
    }
    return mdb_txn_commit(txn);
}

static int writer_remap(struct zc_index *x, void *arg)
{
    return mdb_env_set_mapsize(x->env, x->map_size * 2);
}

static int writer_grow(struct zc_index *x)
{
    pthread_rwlock_wrlock(&x->map);
    int rc = index_guarded(x, writer_remap, NULL);
    if (!rc) {
        x->map_size *= 2;
    } else if (!x->lost) { /* LMDB has removed the old map first, and cannot restore it */
        mdb_env_close(zc_steal_ptr(&x->env));
        x->lost = true;
    }
    index_find_map(x);
    pthread_rwlock_unlock(&x->map);
    return rc;
}

/* Waits after a failure. False when it is time to give up. */
static bool writer_patient(struct zc_index *x, int tries)
{
    pthread_mutex_lock(&x->lock);
    bool go_on = !x->stop && tries < INDEX_TRIES && index_queue_backlog(&x->queue) < x->max_backlog;
    int64_t until = zc_now_ns() + INDEX_RETRY_NS;
    while (go_on && !x->stop && zc_cond_wait_until(&x->wake, &x->lock, until)) {
    }
    pthread_mutex_unlock(&x->lock);
    return go_on;
}

static int writer_batch(struct zc_index *x, struct writer_work *work)
{
    for (int tries = 0;;) {
        pthread_rwlock_rdlock(&x->map);
        int rc = index_guarded(x, writer_apply, work);
        pthread_rwlock_unlock(&x->map);
        if (rc == 0)
            return 0;
        if (x->lost)
            return -EIO;
        if (rc == MDB_MAP_FULL) {
            rc = writer_grow(x);
            if (rc)
                return index_errno(rc);
            continue;
        }
        if (tries++ == 0)
            zc_warn("%s: cannot be written: %s", x->path, mdb_strerror(rc));
        if (!writer_patient(x, tries))
            return index_errno(rc);
    }
}

/* Under the lock. */
static void writer_linger(struct zc_index *x)
{
    int64_t now = zc_now_ns(), end = now + INDEX_STREAM_NS;
    for (uint64_t seen = 0; seen != x->queue.pushed && now < end; now = zc_now_ns()) {
        int64_t until = ZC_MIN(now + INDEX_LINGER_NS, end);
        seen = x->queue.pushed;
        do {
            if (index_queue_backlog(&x->queue) >= INDEX_SOFT_BYTES || x->urgent || x->stop)
                return;
        } while (zc_cond_wait_until(&x->wake, &x->lock, until));
    }
}

/* Commits the next due writes, or discards them if the index has failed. Under the lock, which it
   drops meanwhile. */
static void writer_commit(struct zc_index *x, struct writer_work *work)
{
    work->n = index_queue_take(&x->queue, work->ops, INDEX_TXN_RECORDS);
    x->urgent = false;
    bool skips = x->broken || work->n == 0;
    pthread_mutex_unlock(&x->lock);
    int r = skips ? 0 : writer_batch(x, work);
    if (r < 0)
        zc_err("%s: the index is disabled (%s): the next mount cannot reuse newly cached files",
               x->path, strerror(-r));
    pthread_mutex_lock(&x->lock);
    for (size_t i = 0; i < work->n; i++)
        index_queue_remove(&x->queue, work->ops[i]);
    x->queue.objects = work->objects.ms_entries;
    x->broken |= r < 0;
    pthread_cond_broadcast(&x->done);
    pthread_mutex_unlock(&x->lock);
    for (size_t i = 0; i < work->n; i++)
        free(work->ops[i]);
    pthread_mutex_lock(&x->lock);
}

static void *writer_main(void *arg)
{
    struct zc_index *x = arg;
    struct writer_work work = {0};
    pthread_setname_np(pthread_self(), "zc-index");
    pthread_mutex_lock(&x->lock);
    for (;;) {
        while (x->queue.bytes == 0 && !x->stop)
            pthread_cond_wait(&x->wake, &x->lock);
        if (x->queue.bytes == 0)
            break;
        if (work.n < INDEX_TXN_RECORDS)
            writer_linger(x);
        /* A backlog without a due range arises when the index shrinks. */
        if (x->stop || x->broken ||
            (index_queue_backlog(&x->queue) && zc_list_empty(&x->queue.due)))
            index_queue_expire_all(&x->queue);
        index_queue_sweep(&x->queue, zc_now_ns());
        writer_commit(x, &work);
    }
    pthread_mutex_unlock(&x->lock);
    return NULL;
}

int index_writer_start(struct zc_index *x)
{
    x->max_backlog = INDEX_HARD_BYTES;
    int rc = pthread_create(&x->thread, NULL, writer_main, x);
    x->started = rc == 0;
    return -rc;
}

void index_writer_stop(struct zc_index *x)
{
    if (!x->started)
        return;
    pthread_mutex_lock(&x->lock);
    x->stop = true;
    pthread_cond_broadcast(&x->wake);
    pthread_mutex_unlock(&x->lock);
    pthread_join(x->thread, NULL);
    x->started = false;
}
