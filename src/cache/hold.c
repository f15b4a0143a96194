/* SPDX-License-Identifier: Apache-2.0 */
/* Holding an object: opens the backing file of one that is resident, or makes a new one. */
#include "base/log.h"
#include "cache/cache_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#define HOLD_WHICH 16 /* the bits of slot.flags from this one on tell which file the object has */
/* Descriptors that are left for connections and commands. */
#define HOLD_OTHERS 192u
#define HOLD_LEAST 16u

/* ------------------------------------------------------------------ making and freeing the struct
 */

void cache_cobj_free(struct zc_cobj *o)
{
    if (!o)
        return;
    if (o->fd >= 0)
        close(o->fd);
    free(o->source);
    free(o->path);
    free(o);
}

static struct zc_cobj *cobj_new(struct zc_cache *c, struct zc_objid id, uint64_t size,
                                bool complete, const char *source, const char *path)
{
    uint32_t nchunks = cache_nchunks(size, c->shift);
    size_t words = complete ? 0 : ((size_t)nchunks + 63) / 64;
    struct zc_cobj *o = calloc(1, sizeof(*o) + words * sizeof(o->bits[0]));
    if (!o)
        return NULL;
    o->id = id;
    o->size = size;
    o->slot = SLOT_NONE;
    o->nchunks = nchunks;
    o->shift = c->shift;
    o->fd = -1;
    o->refs = 1;
    o->state = complete ? ZC_COBJ_COMPLETE : ZC_COBJ_PARTIAL;
    o->present = complete ? nchunks : 0;
    if (!complete) {
        o->source = strdup(source);
        o->path = strdup(path);
        if (!o->source || !o->path) {
            cache_cobj_free(o);
            return NULL;
        }
    }
    return o;
}

uint32_t hold_most(void)
{
    struct rlimit rl;
    if (getrlimit(RLIMIT_NOFILE, &rl) < 0 || rl.rlim_cur >= UINT32_MAX)
        return UINT32_MAX;
    uint32_t n = (uint32_t)rl.rlim_cur;
    return ZC_MAX(ZC_MIN(n / 2, n - ZC_MIN(n, HOLD_OTHERS)), HOLD_LEAST);
}

/* May one more object have its file open? What is beyond is read without the cache. */
static bool hold_may(struct zc_cache *c)
{
    if (c->held < c->held_most)
        return true;
    if (!c->held_told)
        zc_warn(
            "%u files of the cache are open, as many as the limit of open files allows: more are "
            "read without the cache. Raise the limit (ulimit -n, LimitNOFILE=)",
            c->held);
    c->held_told = true;
    return false;
}

bool zc_cache_lacked_files(struct zc_cache *c)
{
    pthread_mutex_lock(&c->lock);
    bool lacked = c->held_told;
    pthread_mutex_unlock(&c->lock);
    return lacked;
}

static void cobj_attach(struct zc_cache *c, struct zc_cobj *o, uint32_t slot)
{
    struct slot *s = table_slot(&c->table, slot);
    c->held++;
    o->copies = zc_policy_copied(c->policy, slot);
    c->held_copies += o->copies;
    if (s->flags & SLOT_LENT)
        o->borrower = s->u.borrower;
    s->u.obj = o;
    s->flags |= SLOT_HELD;
    o->slot = slot;
    cache_idle(c, s);
}

/* ------------------------------------------------------------------ holding what is there */

bool cache_is_changed(const struct zc_cache *c, const struct stat *st)
{
    return st->st_ctim.tv_sec * ZC_NS_PER_S + st->st_ctim.tv_nsec >= c->sealed_ns;
}

/* Which file it is, in 16 bits; 0: not known. By its time of birth too, since the number of one
   that was unlinked is soon used again. Asked only where another machine may have put its own file
   there. */
static uint32_t hold_which(const struct zc_cache *c, int fd)
{
    struct statx x;
    if (!c->store->machine || statx(fd, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &x) < 0)
        return 0;
    const uint64_t key[3] = {x.stx_ino, (uint64_t)x.stx_btime.tv_sec, x.stx_btime.tv_nsec};
    return (uint32_t)(zc_hash64(0, key, sizeof(key)) & UINT16_MAX) | 1;
}

/* What is known of a resident's file. */
struct hold_look {
    bool doubted, unseen, quick;
    uint32_t which;
};

/* Opens the file of a resident that this thread made BUSY. 1: good; 0: not to be used any more. */
static int cobj_open(struct zc_cache *c, struct zc_cobj *o, struct hold_look *l)
{
    struct stat st;
    bool complete = o->state == ZC_COBJ_COMPLETE;
    if (l->quick) {
        o->fd = l->doubted ? -EAGAIN : store_file_open_cached(c->store, o->id);
        if (o->fd < 0)
            return -EAGAIN;
    } else {
        o->fd = store_file_open(c->store, o->id, complete || c->given ? O_RDONLY : O_RDWR);
        o->shared = !complete && c->inherited;
    }
    if (o->fd < 0)
        return o->fd == -ENOENT || o->fd == -EISDIR || o->fd == -ELOOP ? 0 : o->fd;
    if (fstat(o->fd, &st) < 0)
        return -errno;
    if ((uint64_t)st.st_size != o->size || !S_ISREG(st.st_mode) || give_is_changed(c, &st))
        return 0;
    uint32_t which = hold_which(c, o->fd);
    if ((l->unseen && cache_is_changed(c, &st)) || (l->which && which != l->which))
        l->doubted = true;
    l->which = which;
    if (l->doubted && l->quick)
        return -EAGAIN;
    o->doubted = l->doubted && !verify_at_once(c, o->size);
    return l->doubted && !o->doubted
               ? verify_file(c, o->id, o->fd, o->size, complete ? NULL : (const uint64_t *)o->bits,
                             NULL, NULL)
               : 1;
}

/* Under the lock: the file was looked at. */
static void hold_looked(struct zc_cache *c, struct slot *s, const struct hold_look *l)
{
    if (l->doubted && !(s->flags & SLOT_DOUBTED))
        c->doubted++;
    s->flags = (s->flags & (UINT16_MAX & ~(uint32_t)SLOT_UNSEEN)) | l->which << HOLD_WHICH |
               (l->doubted ? SLOT_DOUBTED : 0);
}

/* The resident in `slot` is neither held nor busy. Called with the lock, returns with it: 1 held;
   0: it was of no use and is gone; negative: an error that says nothing about the object. */
static int hold_resident(struct zc_cache *c, uint32_t slot, const char *source, const char *path,
                         bool quick, struct zc_cobj **out)
{
    struct slot *s = table_slot(&c->table, slot);
    bool complete = s->flags & SLOT_COMPLETE;
    struct hold_look look = {.doubted = s->flags & SLOT_DOUBTED,
                             .unseen = s->flags & SLOT_UNSEEN,
                             .quick = quick,
                             .which = s->flags >> HOLD_WHICH};
    struct zc_cobj *o = cobj_new(c, s->id, s->size, complete, source, path);
    if (!o)
        return -ENOMEM;
    if (!complete) {
        const uint64_t *bits = slot_bits(s, c->shift);
        for (uint32_t i = 0; i < (o->nchunks + 63) / 64; i++) {
            o->bits[i] = bits[i];
            o->present += (uint32_t)__builtin_popcountll(bits[i]);
        }
    }
    o->recorded = true;
    o->committed = s->bytes;
    s->flags |= SLOT_BUSY;
    pthread_mutex_unlock(&c->lock);
    int r = cobj_open(c, o, &look);
    if (r == -EIO)
        zc_cache_disk_error(c, r);
    pthread_mutex_lock(&c->lock);
    if (r == 1) {
        if (!complete && o->nchunks > 64)
            free(s->u.words);
        hold_looked(c, s, &look);
        if (look.doubted && !o->doubted) {
            s->flags &= ~(uint32_t)SLOT_DOUBTED;
            c->doubted--;
        }
        cobj_attach(c, o, slot);
        *out = o;
        return 1;
    }
    if (r == 0 || r == -EIO) {
        char name[STORE_NAME_MAX];
        zc_warn("%s/%s is missing or damaged: dropped", c->store->path,
                store_file_name(o->id, name));
        budget_evict(c, slot);
    } else {
        cache_idle(c, s);
    }
    cache_cobj_free(o);
    return r;
}

/* Finds and holds under the lock. 1: held; 0: not there, or without a path: not complete. */
static int hold_find(struct zc_cache *c, struct zc_objid id, bool quick, const char *source,
                     const char *path, struct zc_cobj **out)
{
    uint32_t slot = quick ? table_find(&c->table, id) : cache_find_idle(c, id);
    if (slot == SLOT_NONE)
        return 0;
    struct slot *s = table_slot(&c->table, slot);
    if (s->flags & SLOT_BUSY)
        return -EAGAIN;
    if (!path && !(s->flags & SLOT_COMPLETE))
        return 0;
    if (s->flags & SLOT_HELD) {
        s->u.obj->refs++;
        *out = s->u.obj;
    } else {
        int r = hold_may(c) ? hold_resident(c, slot, source, path, quick, out) : -EMFILE;
        if (r != 1)
            return r;
    }
    s->flags &= ~(uint32_t)SLOT_RETIRED;
    zc_policy_touch(c->policy, slot);
    return 1;
}

static int hold_complete(struct zc_cache *c, struct zc_objid id, bool quick, struct zc_cobj **out)
{
    if (cache_bypassed(c))
        return 0;
    pthread_mutex_lock(&c->lock);
    int r = hold_find(c, id, quick, NULL, NULL, out);
    pthread_mutex_unlock(&c->lock);
    return r;
}

int zc_cache_hold_complete(struct zc_cache *c, struct zc_objid id, struct zc_cobj **out)
{
    return hold_complete(c, id, false, out);
}

int zc_cache_hold_quick(struct zc_cache *c, struct zc_objid id, struct zc_cobj **out)
{
    return hold_complete(c, id, true, out);
}

bool zc_cache_has_some(struct zc_cache *c, struct zc_objid id)
{
    pthread_mutex_lock(&c->lock);
    bool some = table_find(&c->table, id) != SLOT_NONE;
    pthread_mutex_unlock(&c->lock);
    return some;
}

bool zc_cache_has(struct zc_cache *c, struct zc_objid id)
{
    if (cache_bypassed(c))
        return false;
    pthread_mutex_lock(&c->lock);
    uint32_t slot = table_find(&c->table, id);
    uint32_t flags = slot == SLOT_NONE ? 0 : table_slot(&c->table, slot)->flags;
    if (flags & SLOT_RETIRED) /* the caller relies on it */
        table_slot(&c->table, slot)->flags &= ~(uint32_t)SLOT_RETIRED;
    pthread_mutex_unlock(&c->lock);
    return (flags & (SLOT_COMPLETE | SLOT_DOUBTED | SLOT_DYING)) == SLOT_COMPLETE;
}

/* ------------------------------------------------------------------ holding what is new */

/* An empty backing file. What lies there under this name belongs to nobody; somebody may still read
   it, so that it is unlinked and not cut. */
static int cobj_create(struct zc_cache *c, struct zc_cobj *o)
{
    o->fd = store_file_open(c->store, o->id, O_RDWR | O_CREAT | O_EXCL);
    if (o->fd == -EEXIST) {
        int r = store_file_unlink(c->store, o->id);
        if (r < 0)
            return r;
        o->fd = store_file_open(c->store, o->id, O_RDWR | O_CREAT | O_EXCL);
    }
    if (o->fd < 0)
        return o->fd;
    /* One chunk has its length once it is whole, which is when somebody asks for it. */
    if (o->size > c->chunk_size && ftruncate(o->fd, (off_t)o->size) < 0) {
        int r = -errno;
        store_file_unlink(c->store, o->id);
        return r;
    }
    return 0;
}

/* Called with the lock, with CACHE_BLOCK charged for an empty one; the object is in the table when it returns 1. */
static int hold_new(struct zc_cache *c, struct zc_objid id, const char *source, const char *path,
                    uint64_t size, struct zc_cobj **out)
{
    uint32_t slot;
    if (c->given)
        return -ENOSPC;
    if (!hold_may(c))
        return -EMFILE;
    struct zc_cobj *o = cobj_new(c, id, size, false, source, path);
    int r = o ? cache_add(c, id, size, &slot) : -ENOMEM;
    if (r < 0) {
        cache_cobj_free(o);
        return r;
    }
    struct slot *s = table_slot(&c->table, slot);
    pthread_mutex_unlock(&c->lock);
    r = cobj_create(c, o);
    uint32_t which = r < 0 ? 0 : hold_which(c, o->fd);
    if (r < 0)
        zc_cache_disk_error(c, r);
    pthread_mutex_lock(&c->lock);
    if (r < 0) {
        cache_unadd(c, slot);
        cache_cobj_free(o);
        return r;
    }
    s->flags |= which << HOLD_WHICH;
    cobj_attach(c, o, slot);
    zc_policy_touch(c->policy, slot);
    if (size == 0) {
        struct rec_obj rec = cache_record(c, source, path, 0, true);
        o->recorded = index_put_obj(c->index, id, &rec) == 0;
        o->state = ZC_COBJ_COMPLETE;
        o->committed = s->bytes = CACHE_BLOCK;
        s->flags |= SLOT_COMPLETE;
        c->complete++;
        zc_policy_resize(c->policy, slot, s->bytes);
    }
    *out = o;
    return 1;
}

int zc_cache_hold(struct zc_cache *c, struct zc_objid id, const char *source, const char *path,
                  uint64_t size, struct zc_cobj **out)
{
    struct zc_cobj *o = NULL;
    if (cache_bypassed(c))
        return -EIO;
    if (size >> c->shift >= UINT32_MAX || size > INT64_MAX - c->chunk_size)
        return -EFBIG;
    index_throttle(c->index);
    pthread_mutex_lock(&c->lock);
    int r = hold_find(c, id, false, source, path, &o);
    if (r == 0) {
        pthread_mutex_unlock(&c->lock);
        uint64_t block = size ? 0 : CACHE_BLOCK; /* of an empty file */
        r = budget_take(c, block, 1, ZC_POLICY_NEW, true);
        if (r < 0)
            return r;
        r = hold_find(c, id, false, source, path, &o);
        bool made = r == 0;
        if (made)
            r = hold_new(c, id, source, path, size, &o);
        c->unwritten -= block;
        if (r < 0 || !made)
            budget_give(c, block);
    }
    pthread_mutex_unlock(&c->lock);
    if (r < 0)
        return r;
    if (o->size != size) { /* the id has the size in it: a record that lied */
        zc_cobj_drop(c, o);
        zc_cobj_release(c, o);
        return -EIO;
    }
    *out = o;
    return 0;
}
