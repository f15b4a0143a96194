/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checking what an unclean end left. The index then says what should be there; an object is read
 * back and compared with its sums when it is first held, so that a mount does not wait for
 * terabytes to be read. Nor does an open: of a large object each chunk is checked before its first
 * use.
 *
 * After an orderly end only those are read back whose files were changed since. object_open.c looks at the
 * file's time at the first use; the thread below does so for all others, because the next seal
 * would be younger than the change.
 */
#include "data/cache/cache_priv.h"

#include "base/log.h"
#include "base/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/ioprio.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/uio.h>

#define VERIFY_BLOCK ZC_MIB
#define VERIFY_AT_ONCE_CHUNKS 16
#define VERIFY_AT_ONCE (64 * ZC_MIB)
#define VERIFY_AGAIN_NS (2 * ZC_NS_PER_S)
#ifndef RWF_DONTCACHE
#define RWF_DONTCACHE 0x80 /* Linux 6.14 */
#endif

/* Reads like pread(2), and if gentle leaves the page cache as it was where the kernel can do that.
 */
static ssize_t verify_read(int fd, uint8_t *p, size_t n, off_t off, bool gentle)
{
    if (gentle) {
        ssize_t r =
            preadv2(fd, &(struct iovec){.iov_base = p, .iov_len = n}, 1, off, RWF_DONTCACHE);
        if (r >= 0 || (errno != EOPNOTSUPP && errno != EINVAL))
            return r;
    }
    return pread(fd, p, n, off);
}

/* What one reading back needs. */
struct verify {
    struct zc_cache *c;
    struct zc_objid id;
    int fd;
    uint64_t size;
    bool (*give_up)(struct zc_cache *c, void *user);
    void *user;
    struct zc_hasher *h;
    uint8_t *block;
};

/* Hashes a chunk of the file. 1; 0 when the file ends before it; negative errno. */
static int verify_hash(struct verify *v, uint32_t chunk)
{
    struct zc_cache *c = v->c;
    uint64_t off = (uint64_t)chunk << c->shift, len = cache_chunk_len(v->size, c->shift, chunk);
    zc_hasher_reset(v->h, c->seed);
    for (uint64_t at = 0; at < len;) {
        if (v->give_up && v->give_up(c, v->user))
            return -EAGAIN;
        ssize_t n = verify_read(v->fd, v->block, ZC_MIN(len - at, VERIFY_BLOCK), (off_t)(off + at),
                                v->give_up != NULL);
        if (n < 0)
            return -errno;
        if (n == 0)
            return 0;
        zc_hasher_add(v->h, v->block, (size_t)n);
        at += (uint64_t)n;
    }
    return 1;
}

static int verify_chunk(struct verify *v, uint32_t chunk)
{
    struct zc_cache *c = v->c;
    struct zc_digest want;
    int r = index_get_sum(c->index, v->id, chunk, &want);
    if (r <= 0)
        return r == -EBADMSG ? 0 : r;
    r = verify_hash(v, chunk);
    if (r != 1)
        return r;
    atomic_fetch_add(&c->stats.checked_chunks, 1);
    if (zc_digest_eq(want, zc_hasher_digest(v->h)))
        return 1;
    char name[STORE_NAME_MAX];
    atomic_fetch_add(&c->stats.bad_chunks, 1);
    store_disown(v->fd);
    zc_warn("%s/%s: chunk %u is corrupt", c->store->path, store_file_name(v->id, name), chunk);
    return 0;
}

int zc_cache_checksum(struct zc_cache *c, int fd, uint64_t size, uint32_t chunk,
                      struct zc_digest *sum)
{
    zc_autofree uint8_t *block =
        malloc(ZC_MIN(cache_chunk_len(size, c->shift, chunk), VERIFY_BLOCK));
    struct verify v = {.c = c, .fd = fd, .size = size, .h = zc_hasher_new(c->seed), .block = block};
    int r = block && v.h ? verify_hash(&v, chunk) : -ENOMEM;
    if (r == 1)
        *sum = zc_hasher_digest(v.h);
    zc_hasher_free(v.h);
    return r == 1 ? 0 : r == 0 ? -ENODATA : r;
}

struct zc_hasher *zc_cache_hasher(const struct zc_cache *c)
{
    return zc_hasher_new(c->seed);
}

bool verify_at_once(const struct zc_cache *c, uint64_t size)
{
    return size <= c->chunk_size ||
           (size <= VERIFY_AT_ONCE && size <= VERIFY_AT_ONCE_CHUNKS * c->chunk_size);
}

int zc_cobj_check(struct zc_cache *c, struct zc_cobj *o, uint32_t chunk)
{
    zc_autofree uint8_t *block = malloc(VERIFY_BLOCK);
    struct verify v = {.c = c,
                       .id = o->id,
                       .fd = o->fd,
                       .size = o->size,
                       .h = zc_hasher_new(c->seed),
                       .block = block};
    int r = block && v.h ? verify_chunk(&v, chunk) : -ENOMEM;
    zc_hasher_free(v.h);
    return r;
}

bool zc_cobj_unverified(const struct zc_cobj *o)
{
    return o->unverified;
}

void zc_cobj_set_verified(struct zc_cache *c, struct zc_cobj *o)
{
    pthread_mutex_lock(&c->lock);
    if (o->unverified && o->slot != SLOT_NONE) {
        table_slot(&c->table, o->slot)->flags &= ~(uint32_t)SLOT_UNVERIFIED;
        c->unverified--;
    }
    o->unverified = false;
    pthread_mutex_unlock(&c->lock);
}

int verify_file(struct zc_cache *c, struct zc_objid id, int fd, uint64_t size, const uint64_t *bits,
                bool (*give_up)(struct zc_cache *c, void *user), void *user)
{
    zc_autofree uint8_t *block = malloc(VERIFY_BLOCK);
    struct verify v = {.c = c,
                       .id = id,
                       .fd = fd,
                       .size = size,
                       .give_up = give_up,
                       .user = user,
                       .h = zc_hasher_new(c->seed),
                       .block = block};
    int r = block && v.h ? 1 : -ENOMEM;
    uint32_t n = cache_nchunks(size, c->shift);
    for (uint32_t i = 0; i < n && r == 1; i++) {
        if (chunk_in(bits, i))
            r = verify_chunk(&v, i);
    }
    zc_hasher_free(v.h);
    return r;
}

/* ------------------------------------------------------------------ ahead of readers */

static bool verify_wanted(struct zc_cache *c, void *user)
{
    struct slot *s = user;
    pthread_mutex_lock(&c->lock);
    bool wanted = c->stop || s->flags & SLOT_WANTED;
    pthread_mutex_unlock(&c->lock);
    return wanted;
}

void verify_slot(struct zc_cache *c, uint32_t n)
{
    struct slot *s = table_slot(&c->table, n);
    struct zc_objid id = s->id;
    struct stat st;
    const uint64_t *bits = s->flags & SLOT_COMPLETE ? NULL : slot_bits(s, c->shift);
    s->flags |= SLOT_BUSY;
    pthread_mutex_unlock(&c->lock);
    int r;
    {
        zc_autoclose int fd = store_file_open(c->store, id, O_RDONLY);
        if (fd < 0)
            r = fd == -ENOENT ? 0 : fd;
        else if (fstat(fd, &st) < 0)
            r = -errno;
        else
            r = (uint64_t)st.st_size == s->size
                    ? verify_file(c, id, fd, s->size, bits, verify_wanted, s)
                    : 0;
    }
    pthread_mutex_lock(&c->lock);
    if (r == 0 || r == -EIO) {
        evict_object(c, n);
        return;
    }
    if (r == 1) {
        s->flags &= ~(uint32_t)SLOT_UNVERIFIED;
        c->unverified--;
    }
    cache_idle(c, s);
}

bool verify_has_unseen(const struct zc_cache *c)
{
    for (uint32_t n = 0; c->sealed_ns && n < c->table.top; n++) {
        if (table_slot(&c->table, n)->flags & SLOT_UNSEEN)
            return true;
    }
    return false;
}

/* Looks at the files of an earlier mount that nobody has used yet. Called and returns with the
   lock, lets go of it: a resident may be used or leave meanwhile, and is then no longer unseen
   here. */
static void verify_look(struct zc_cache *c)
{
    struct cache_scan scan = {0};
    for (uint32_t n = 0; c->sealed_ns && n < c->table.top && !c->stop;
         n++, cache_scan_step(c, &scan)) {
        struct slot *s = table_slot(&c->table, n);
        struct zc_objid id = s->id;
        uint64_t size = s->size;
        struct stat st;
        if ((s->flags & (SLOT_UNSEEN | SLOT_BUSY)) != SLOT_UNSEEN)
            continue;
        pthread_mutex_unlock(&c->lock);
        int r = store_file_stat(c->store, id, &st);
        bool changed = r < 0 || (uint64_t)st.st_size != size || cache_is_changed(c, &st);
        pthread_mutex_lock(&c->lock);
        if ((s->flags & (SLOT_UNSEEN | SLOT_BUSY)) != SLOT_UNSEEN || !zc_digest_eq(s->id.id, id.id))
            continue;
        s->flags &= ~(uint32_t)SLOT_UNSEEN;
        if (changed) {
            s->flags |= SLOT_UNVERIFIED;
            c->unverified++;
        }
    }
}

/* Everything that is doubted and that nobody has open. With the lock, which it lets go of. */
static void verify_pass(struct zc_cache *c)
{
    struct cache_scan scan = {0};
    for (uint32_t n = 0; n < c->table.top && c->unverified && !c->stop;
         n++, cache_scan_step(c, &scan)) {
        uint32_t flags = table_slot(&c->table, n)->flags;
        if ((flags & (SLOT_UNVERIFIED | SLOT_BUSY | SLOT_PINNED)) == SLOT_UNVERIFIED)
            verify_slot(c, n);
    }
}

/* Called and returns with the lock, lets go of it. */
static void verify_say(struct zc_cache *c)
{
    uint64_t left = c->unverified;
    pthread_mutex_unlock(&c->lock);
    zc_info("%s: checked after an unclean end or a change: %llu chunks, %llu of them bad; %llu "
            "objects left",
            c->store->path, (unsigned long long)c->stats.checked_chunks,
            (unsigned long long)c->stats.bad_chunks, (unsigned long long)left);
    pthread_mutex_lock(&c->lock);
}

static void *verify_main(void *arg)
{
    struct zc_cache *c = arg;
    /* lowest of everything; it is no harm if that is refused */
    syscall(SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, IOPRIO_PRIO_VALUE(IOPRIO_CLASS_IDLE, 0));
    setpriority(PRIO_PROCESS, (id_t)syscall(SYS_gettid), 19);
    pthread_mutex_lock(&c->lock);
    verify_look(c);
    if (c->unverified == 0) {
        pthread_mutex_unlock(&c->lock);
        return NULL;
    }
    verify_pass(c);
    verify_say(c);
    bool more = c->unverified > 0 && !c->stop; /* they were open, or wanted by somebody: later */
    while (c->unverified && !c->stop) {
        zc_cond_wait_until(&c->stopping, &c->lock, zc_now_ns() + VERIFY_AGAIN_NS);
        verify_pass(c);
    }
    if (more)
        verify_say(c);
    pthread_mutex_unlock(&c->lock);
    return NULL;
}

int verify_start(struct zc_cache *c)
{
    if (c->unverified == 0 && c->sealed_ns == 0)
        return 0;
    int rc = pthread_create(&c->verifier, NULL, verify_main, c);
    c->verifier_runs = rc == 0;
    return -rc;
}

/* ------------------------------------------------------------------ at the start */

/* 1: the file is to go. Its record goes below, for it is not seen. */
static int verify_entry(void *user, struct zc_objid id, const struct stat *st)
{
    struct zc_cache *c = user;
    uint32_t n = table_find(&c->table, id);
    if (n == SLOT_NONE)
        return 1;
    struct slot *s = table_slot(&c->table, n);
    if ((uint64_t)st->st_size != s->size)
        return 1;
    if (!(s->flags & SLOT_COMPLETE)) {
        zc_autoclose int fd = store_file_open(c->store, id, O_RDWR);
        if (fd < 0 || !store_thaw(fd)) /* its last records were lost, and others need all of it */
            return 1;
        /* The former owner may have more of it than the index knows. */
        bool shared = c->inherited && cache_lock_exclusive(fd) < 0;
        if (!shared && cache_punch(fd, s->size, c->shift, slot_bits(s, c->shift)) < 0)
            return 1;
    }
    s->flags |= SLOT_SEEN;
    return 0;
}

int verify_directory(struct zc_cache *c)
{
    int r = store_scan(c->store, verify_entry, c);
    if (r < 0)
        return r;
    for (uint32_t n = 0; n < c->table.top; n++) {
        struct slot *s = table_slot(&c->table, n);
        if (!s->used || s->flags & SLOT_SEEN)
            continue;
        index_throttle(c->index);
        cache_doom(c, n);
        budget_give(c, s->bytes);
        cache_forget(c, n, true);
    }
    return 0;
}
