/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deduplication of whole files, in the background. A candidate is compared byte by byte with the
 * head that has its key, while both stay available to readers and to eviction. Once neither is in
 * use, a hard link to the head's backing file atomically replaces the candidate's.
 *
 * A file with several links must never change. Writers and partial eviction therefore check the
 * link count. A file gets its second link only while no process has it open or mapped, because a
 * writer modifies a file in place if the kernel reads it by passthrough.
 */
#include "data/cache/dedup/internal.h"

#include "base/thread.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/xattr.h>

#define COMPARE_BYTES (256 * ZC_KIB)
#define FAILURES_MAX 7 /* a merge is retried every 2^failures rounds */

/* ------------------------------------------------------------------ keys */

/* Computes the key of a new object, and shares its chunks unless the whole file has an equal.
 * Drops the lock temporarily. */
static void dedup_identify(struct zc_cache *c, uint32_t slot)
{
    zc_assert_locked(&c->lock);
    const struct content_ref file = content_ref_of(c, slot);
    uint64_t scope = content_at(&c->content, slot)->key;
    uint32_t n = cache_nchunks(file.size, c->shift);
    pthread_mutex_unlock(&c->lock);
    zc_autofree struct zc_digest *sums = index_get_sums(c->index, file.id, n, NULL);
    uint64_t key = sums ? scope ^ content_hash(file.size, sums, n) : 0;
    pthread_mutex_lock(&c->lock);
    if (sums && c->content.extents) {
        bool unique = content_find(c, key, file.size) == SLOT_NONE;
        pthread_mutex_unlock(&c->lock);
        if (unique)
            extents_share(c, &file, scope, sums);
        extents_add(c, &file, key, sums);
        pthread_mutex_lock(&c->lock);
    }
    if (!content_is_current(c, &file))
        return;
    if (sums) {
        content_at(&c->content, slot)->key = key;
        content_at(&c->content, slot)->state = CONTENT_CANDIDATE;
    } else if (!(table_slot(&c->table, slot)->flags & SLOT_BUSY)) { /* not in mid-rename */
        content_remove(c, slot);
    }
}

/* ------------------------------------------------------------------ comparison */

struct dedup_pair {
    struct content_ref head, candidate;
};

static bool dedup_is_current(const struct zc_cache *c, const struct dedup_pair *p)
{
    return content_is_current(c, &p->head) && content_is_current(c, &p->candidate);
}

/* Returns true if both files can be read and have the same bytes. It gives up as soon as one is
 * evicted, because the open descriptor would keep its space allocated. Called without the lock. */
static bool dedup_compare(struct zc_cache *c, const struct dedup_pair *p)
{
    zc_autoclose int a = store_file_open(c->store, p->head.id, O_RDONLY);
    zc_autoclose int b = store_file_open(c->store, p->candidate.id, O_RDONLY);
    size_t step = ZC_MIN(p->head.size, COMPARE_BYTES);
    zc_autofree uint8_t *bytes = malloc(2 * step);
    bool equal = a >= 0 && b >= 0 && bytes;
    for (uint64_t off = 0; equal && off < p->head.size; off += step) {
        size_t n = ZC_MIN(p->head.size - off, step);
        equal = pread(a, bytes, n, (off_t)off) == (ssize_t)n &&
                pread(b, bytes + step, n, (off_t)off) == (ssize_t)n &&
                memcmp(bytes, bytes + step, n) == 0;
        pthread_mutex_lock(&c->lock);
        equal = equal && dedup_is_current(c, p);
        pthread_mutex_unlock(&c->lock);
    }
    return equal;
}

/* ------------------------------------------------------------------ merging */

/* Prepares a backing file with a single link for sharing. Returns -EAGAIN if it is open elsewhere,
 * and -EMLINK if the kernel view has linked it, which shows the inode's owner, mode and time. */
static int dedup_prepare(struct zc_cache *c, const struct content_ref *file)
{
    struct stat st;
    zc_autoclose int fd = store_file_open(c->store, file->id, O_RDONLY);
    if (fd < 0)
        return fd;
    if (fstat(fd, &st) < 0)
        return -errno;
    if (st.st_nlink != 1)
        return -EMLINK;
    int r = cache_lock_exclusive(fd);
    if (r == -EAGAIN || (r < 0 && c->content.writable))
        return r;
    fcntl(fd, F_SETLEASE, F_UNLCK);
    if (fremovexattr(fd, ZC_CACHE_METADATA_XATTR) < 0 && errno != ENODATA && errno != ENOTSUP)
        return -errno;
    return index_mark_linked(c->index, file->id, file->size, cache_nchunks(file->size, c->shift));
}

/* Marks an unused object as SLOT_BUSY, and ends its idle lease, which the caller must recall. */
static struct victim dedup_claim(struct zc_cache *c, uint32_t slot)
{
    struct victim v = cache_victim(c, slot);
    struct slot *s = table_slot(&c->table, slot);
    s->flags = (s->flags | SLOT_BUSY) & ~(uint32_t)SLOT_LEASED;
    return v;
}

/* Links two equal, unused objects. Drops the lock temporarily. */
static int dedup_merge(struct zc_cache *c, const struct dedup_pair *p)
{
    zc_assert_locked(&c->lock);
    const struct victim both[] = {dedup_claim(c, p->head.slot), dedup_claim(c, p->candidate.slot)};
    bool shared = content_is_shared(c, p->head.slot);
    c->content.merging = true;
    pthread_mutex_unlock(&c->lock);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(both); i++) {
        if (both[i].lent)
            cache_recall(c, both[i].borrower);
        view_unlink(c, both[i].slot);
    }
    int r = dedup_prepare(c, &p->candidate);
    if (r == 0 && !shared)
        r = dedup_prepare(c, &p->head);
    if (r == 0)
        r = store_file_link(c->store, p->head.id, p->candidate.id);
    pthread_mutex_lock(&c->lock);
    c->content.merging = false;
    if (r == 0) {
        table_slot(&c->table, p->candidate.slot)->flags &= UINT16_MAX; /* the old fingerprint */
        content_join(c, p->candidate.slot, p->head.slot);
    }
    for (size_t i = 0; i < ZC_ARRAY_SIZE(both); i++)
        cache_idle(c, table_slot(&c->table, both[i].slot));
    return r;
}

static uint32_t dedup_flags(const struct zc_cache *c, const struct dedup_pair *p)
{
    return table_slot(&c->table, p->head.slot)->flags |
           table_slot(&c->table, p->candidate.slot)->flags;
}

/* Merges a candidate with its head. Returns -EBUSY or -EAGAIN if that may succeed later, and another
 * error if it is to stay a separate file. Drops the lock temporarily. */
static int dedup_try(struct zc_cache *c, uint32_t slot, uint32_t head)
{
    zc_assert_locked(&c->lock);
    const struct dedup_pair p = {content_ref_of(c, head), content_ref_of(c, slot)};
    const uint32_t unavailable =
        SLOT_PINNED | SLOT_LEASE_IN_USE | SLOT_BUSY | SLOT_UNSEEN | SLOT_UNVERIFIED;
    /* The pieces that `zcache pin` does not retain could not be evicted from a merged file. */
    if (table_slot(&c->table, head)->retained == RETAIN_SOME ||
        table_slot(&c->table, slot)->retained == RETAIN_SOME)
        return -EPERM;
    if (dedup_flags(c, &p) & unavailable)
        return -EBUSY;
    if (content_at(&c->content, slot)->equal_to != p.head.serial) {
        pthread_mutex_unlock(&c->lock);
        bool equal = dedup_compare(c, &p);
        /* An object is recorded as complete before its file is linked. */
        index_flush_key(c->index, p.head.id.id);
        index_flush_key(c->index, p.candidate.id.id);
        pthread_mutex_lock(&c->lock);
        if (!dedup_is_current(c, &p))
            return -EBUSY;
        if (!equal) /* a rename in progress may have hidden a file */
            return dedup_flags(c, &p) & SLOT_BUSY ? -EBUSY : -EBADMSG;
        content_at(&c->content, slot)->equal_to = p.head.serial;
    }
    return dedup_flags(c, &p) & unavailable ? -EBUSY : dedup_merge(c, &p);
}

/* Drops the lock temporarily. */
static void dedup_candidate(struct zc_cache *c, uint32_t slot)
{
    zc_assert_locked(&c->lock);
    struct content_index *x = &c->content;
    if (x->round % (1U << content_at(x, slot)->failures) != 0)
        return;
    uint32_t head = content_find(c, content_at(x, slot)->key, table_slot(&c->table, slot)->size);
    int r = head == SLOT_NONE ? -ENOENT : dedup_try(c, slot, head);
    if (r == -EAGAIN)
        content_at(x, slot)->failures += content_at(x, slot)->failures < FAILURES_MAX;
    else if (r < 0 && r != -EBUSY)
        content_make_head(c, slot);
}

void dedup_run(struct zc_job *job, bool ending)
{
    struct zc_cache *c = zc_container_of(job, struct zc_cache, content.job);
    struct content_index *x = &c->content;
    if (ending)
        return;
    zc_thread_batch(true);
    pthread_mutex_lock(&c->lock);
    const struct content_queue queue = x->queue;
    x->queue = (struct content_queue){0};
    pthread_mutex_unlock(&c->lock);
    x->round++;
    for (size_t i = 0; i < queue.n && !c->stop; i++) {
        uint32_t slot = queue.slots[i];
        bool usable = !zc_cache_is_bypassed(c);
        pthread_mutex_lock(&c->lock);
        content_at(x, slot)->queued = false;
        if (usable && content_at(x, slot)->state == CONTENT_NEW)
            dedup_identify(c, slot);
        if (usable && content_at(x, slot)->state == CONTENT_CANDIDATE)
            dedup_candidate(c, slot);
        if (content_at(x, slot)->state == CONTENT_NEW ||
            content_at(x, slot)->state == CONTENT_CANDIDATE)
            content_enqueue(c, slot);
        pthread_mutex_unlock(&c->lock);
    }
    free(queue.slots);
    pthread_mutex_lock(&c->lock);
    content_schedule(c);
    pthread_mutex_unlock(&c->lock);
}
