/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the index: decides whether the file of an earlier daemon is fit for use, or makes a new
   one.
 */
#include "data/cache/index_priv.h"

#include "base/host.h"
#include "base/log.h"
#include "base/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#define INDEX_MAP_SIZE (16 * ZC_GIB)
#define INDEX_LOCK_BYTES                                                                           \
    ((INDEX_READERS + 64) * 64) /* of LMDB's lock file, 64 a reader, and more */
#define INDEX_LISTINGS_BYTES (256 * ZC_MIB)

/* 1: made for these settings; 0: for others, or empty. */
static int index_meta_check(MDB_txn *txn, MDB_dbi meta, const struct rec_meta *want)
{
    MDB_val k = {.mv_size = strlen(REC_META_KEY), .mv_data = (void *)(uintptr_t)REC_META_KEY}, v;
    struct rec_meta m;
    int rc = mdb_get(txn, meta, &k, &v);
    if (rc == MDB_NOTFOUND)
        return 0;
    if (rc)
        return index_errno(rc);
    int r = rec_meta_decode(v.mv_data, v.mv_size, &m);
    if (r < 0)
        return r;
    return m.seed == want->seed && m.chunk_size == want->chunk_size;
}

static int index_meta_write(MDB_txn *txn, MDB_dbi meta, const struct rec_meta *m)
{
    uint8_t buf[REC_META_LEN];
    rec_meta_encode(buf, m);
    MDB_val k = {.mv_size = strlen(REC_META_KEY), .mv_data = (void *)(uintptr_t)REC_META_KEY};
    MDB_val v = {.mv_size = sizeof(buf), .mv_data = buf};
    return mdb_put(txn, meta, &k, &v, 0);
}

/* A listing that is old is of no use, but stays until its directory is looked at again, which may
   never be. So all go when they are many. */
static int index_trim_listings(MDB_txn *txn, MDB_dbi lst, uint64_t most)
{
    MDB_stat st;
    int rc = mdb_stat(txn, lst, &st);
    if (!rc && (st.ms_branch_pages + st.ms_leaf_pages + st.ms_overflow_pages) * st.ms_psize > most)
        rc = mdb_drop(txn, lst, 0);
    return index_errno(rc);
}

/* LMDB's table of readers, with its blocks: LMDB would leave a hole and write to that by way of a
   map, which on a full disk is no error but SIGBUS. */
static int index_make_lock(const char *name)
{
    static const uint8_t zeros[INDEX_LOCK_BYTES];
    zc_autoclose int fd = open(name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    ssize_t n = write(fd, zeros, sizeof(zeros));
    return n == (ssize_t)sizeof(zeros) ? 0 : n < 0 ? -errno : -ENOSPC;
}

/* So that who holds LMDB's lock of readers never meets a page that the disk must read (see
   index_guard.c). It is no harm if that is refused. */
static void index_pin_lock(const char *name)
{
    size_t len;
    void *at = index_mapped(name, &len);
    if (at)
        mlock(at, len);
}

struct attach_args {
    const struct index_config *cfg;
    bool fresh;
};

/* Ends the transaction. */
static int attach_dbs(struct zc_index *x, MDB_txn *txn, const struct attach_args *a)
{
    int r = index_errno(index_dbs_open(txn, a->fresh, &x->db));
    if (r == 0 && a->fresh)
        r = index_errno(index_meta_write(txn, x->db.meta, &a->cfg->meta));
    int fits = r < 0 ? r : index_meta_check(txn, x->db.meta, &a->cfg->meta);
    if (fits == 1 && a->cfg->drop_listings)
        r = index_errno(mdb_drop(txn, x->db.lst, 0));
    else if (fits == 1)
        r = index_trim_listings(txn, x->db.lst,
                                a->cfg->listings ? a->cfg->listings : INDEX_LISTINGS_BYTES);
    if (fits == 1 && r == 0)
        r = index_errno(mdb_txn_commit(txn));
    else
        mdb_txn_abort(txn);
    if (fits == 1 && r == 0 && a->cfg->drop_listings)
        r = index_errno(mdb_env_sync(x->env, 1));
    return r < 0 ? r : fits;
}

static int attach_guarded(struct zc_index *x, void *arg)
{
    const struct attach_args *a = arg;
    MDB_txn *txn;
    int r = index_env_open(x->path, x->map_size,
                           MDB_NOTLS | MDB_NOSYNC | MDB_NOMETASYNC | MDB_NORDAHEAD, &x->env);
    if (r < 0)
        return r;
    r = index_errno(mdb_txn_begin(x->env, NULL, 0, &txn));
    if (r == 0)
        r = attach_dbs(x, txn, a);
    if (r != 1) {
        mdb_env_close(x->env);
        x->env = NULL;
    }
    return r;
}

/* Opens the file and its databases; fresh: it was just made. 1: fit for use; 0: of other settings.
 */
static int index_attach(struct zc_index *x, const struct index_config *cfg, bool fresh)
{
    int r = index_make_lock(x->lock_path);
    x->lost = x->broken = false; /* if another file was, before this one */
    if (r == 0)
        r = index_guarded(x, attach_guarded, &(struct attach_args){.cfg = cfg, .fresh = fresh});
    if (r == 1) {
        index_find_map(x);
        index_pin_lock(x->lock_path);
    }
    return r;
}

/* The map grows when it is full, so under `ulimit -v` it starts with a small part of the limit. */
static uint64_t index_initial_map_size(void)
{
    uint64_t share = zc_address_space_limit() / 32 / ZC_MIB * ZC_MIB;
    return ZC_MAX(ZC_MIN(share, INDEX_MAP_SIZE), ZC_MIB);
}

/* Errors that say nothing of the file. */
static bool index_shortage(int r)
{
    return r == -ENOMEM || r == -EAGAIN || r == -EMFILE || r == -ENFILE || r == -ENOSPC ||
           r == -EDQUOT;
}

/* Decides what becomes of the file that is there. 1: attached. */
static int index_take_over(struct zc_index *x, const struct index_config *cfg,
                           enum index_found *found)
{
    struct stat st;
    bool same_boot = false;
    if (stat(x->path, &st) < 0) {
        *found = INDEX_NEW;
        index_seal_check(x->path, &same_boot, &x->sealed_ns); /* one without a file is of no use */
        return 0;
    }
    int r = index_seal_check(x->path, &same_boot, &x->sealed_ns);
    if (r == 1) {
        *found = same_boot ? INDEX_TRUSTED : INDEX_UNVERIFIED;
    } else if (r == 0) {
        *found = INDEX_UNVERIFIED;
        r = index_salvage(x->path, x->map_size);
        if (r == 0)
            r = 1;
    }
    if (r == 1)
        r = index_attach(x, cfg, false);
    if (r == 0)
        *found = INDEX_NEW;
    else if (r < 0)
        *found = INDEX_DAMAGED;
    return r;
}

/* Attaches the file that is there, or else a new one. */
static int index_take_or_make(struct zc_index *x, const struct index_config *cfg,
                              enum index_found *found)
{
    unlink(x->lock_path); /* the folder is ours: whatever a dead process left there is stale */
    int r = index_take_over(x, cfg, found);
    if (r == 1 || index_shortage(r))
        return r;
    if (r < 0)
        zc_warn(
            "%s is damaged (%s): the index was recreated; cached files will be downloaded again",
            x->path, strerror(-r));
    unlink(x->lock_path);
    return unlink(x->path) < 0 && errno != ENOENT ? -errno : index_attach(x, cfg, true);
}

int index_open(const struct index_config *cfg, struct zc_index **out, enum index_found *found,
               struct zc_error *err)
{
    struct zc_index *x = calloc(1, sizeof(*x));
    if (!x)
        return zc_error_set(err, -ENOMEM, "out of memory");
    x->map_size = cfg->map_size ? cfg->map_size : index_initial_map_size();
    pthread_rwlock_init(&x->map, NULL);
    pthread_mutex_init(&x->lock, NULL);
    index_queue_init(&x->queue);
    zc_cond_init(&x->wake);
    zc_cond_init(&x->done);
    snprintf(x->path, PATH_MAX, "%s/index.mdb", cfg->dir);
    bool fits = snprintf(x->lock_path, PATH_MAX, "%s/index.mdb-lock", cfg->dir) < PATH_MAX;
    index_guard_install();
    int r = fits ? index_take_or_make(x, cfg, found) : -ENAMETOOLONG;
    if (r >= 0)
        r = index_writer_start(x);
    if (r < 0) {
        zc_error_set(err, r, "cannot create the cache index %s: %s (see --cache-dir)", x->path,
                     strerror(-r));
        index_close(x, false, false);
        return r;
    }
    *out = x;
    return 0;
}

void index_detach(struct zc_index *x, bool seal, bool trusted)
{
    index_writer_stop(x);
    pthread_rwlock_wrlock(&x->map); /* no reader is in LMDB, and none goes there any more */
    bool whole = x->env && !x->broken;
    if (x->env && !x->lost)
        mdb_env_close(x->env);
    x->env = NULL;
    x->map_at = NULL;
    x->lost = true;
    pthread_rwlock_unlock(&x->map);
    int r = whole && seal ? index_seal_write(x->path, trusted, x->seal_as_of_ns) : 0;
    if (r < 0)
        zc_warn("%s.sum: %s: the next mount verifies the whole cache", x->path, strerror(-r));
    pthread_mutex_lock(&x->lock);
    x->broken = true;
    pthread_cond_broadcast(&x->done);
    pthread_mutex_unlock(&x->lock);
}

void index_close(struct zc_index *x, bool seal, bool trusted)
{
    if (!x)
        return;
    index_detach(x, seal, trusted);
    pthread_cond_destroy(&x->wake);
    pthread_cond_destroy(&x->done);
    pthread_mutex_destroy(&x->lock);
    pthread_rwlock_destroy(&x->map);
    free(x);
}

int64_t index_sealed_ns(const struct zc_index *x)
{
    return x->sealed_ns;
}

void index_seal_as_of(struct zc_index *x, int64_t ns)
{
    x->seal_as_of_ns = ns;
}
