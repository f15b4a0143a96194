/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of an object's chunks and blocks.
 *
 * Chunk state is allocated on first access, FETCH_PAGE chunks at a time, and initialized from the
 * cache. An object of terabytes therefore costs memory only for the parts that are read. The blocks
 * of incomplete chunks survive the last close (data/cache/blocks.h).
 */
#include "data/fetch/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

uint64_t fetch_full_mask(const struct fetch_object *o, uint32_t chunk)
{
    uint64_t blocks = (fetch_chunk_len(o, chunk) + o->fetch->block - 1) / o->fetch->block;
    return blocks >= FETCH_BLOCKS ? UINT64_MAX : ((uint64_t)1 << blocks) - 1;
}

uint64_t fetch_mask(const struct fetch_object *o, uint32_t chunk, uint64_t off, uint64_t len)
{
    uint64_t start = (uint64_t)chunk * o->fetch->cfg.chunk_size;
    uint64_t end = start + fetch_chunk_len(o, chunk);
    uint64_t from = ZC_MAX(off, start), to = ZC_MIN(off + len, end);
    if (from >= to)
        return 0;
    unsigned first = (unsigned)((from - start) / o->fetch->block);
    unsigned last = (unsigned)((to - 1 - start) / o->fetch->block);
    uint64_t upto = last == FETCH_BLOCKS - 1 ? UINT64_MAX : ((uint64_t)1 << (last + 1)) - 1;
    return upto & ~(((uint64_t)1 << first) - 1);
}

bool fetch_present(const struct fetch_object *o, uint64_t off, uint64_t len)
{
    zc_assert_locked(&o->lock);
    uint64_t cs = o->fetch->cfg.chunk_size;
    for (uint32_t c = (uint32_t)(off / cs); c < o->nchunks && (uint64_t)c * cs < off + len; c++) {
        uint64_t m = fetch_mask(o, c, off, len);
        if ((fetch_chunk(o, c)->present & m) != m)
            return false;
    }
    return true;
}

bool fetch_present_or_in_flight(const struct fetch_object *o, uint64_t off, uint64_t len)
{
    zc_assert_locked(&o->lock);
    uint64_t cs = o->fetch->cfg.chunk_size;
    for (uint32_t c = (uint32_t)(off / cs); c < o->nchunks && (uint64_t)c * cs < off + len; c++) {
        uint64_t m = fetch_mask(o, c, off, len);
        if (((fetch_chunk(o, c)->present | fetch_chunk(o, c)->inflight) & m) != m)
            return false;
    }
    return true;
}

/* ------------------------------------------------------------------ allocation on demand */

static uint32_t chunks_pages(const struct fetch_object *o)
{
    return (uint32_t)(((uint64_t)o->nchunks + FETCH_PAGE - 1) / FETCH_PAGE);
}

static uint32_t chunks_in_page(const struct fetch_object *o, uint32_t page)
{
    return ZC_MIN(o->nchunks - page * FETCH_PAGE, (uint32_t)FETCH_PAGE);
}

int fetch_chunks_new(struct fetch_object *o)
{
    if (o->cobj && zc_cobj_state(o->cobj) == ZC_COBJ_PARTIAL) {
        int64_t n = zc_cobj_blocks(o->fetch->cache, o->cobj, &o->left);
        if (n < 0)
            return (int)n;
        o->nleft = (uint32_t)n;
    }
    if (o->cobj && zc_cobj_unverified(o->cobj)) {
        for (uint32_t c = 0; c < o->nchunks; c++)
            o->unverified_chunks += zc_cobj_has_chunk(o->cobj, c);
    }
    o->pages = calloc(chunks_pages(o), sizeof(struct fetch_chunk *));
    return o->pages ? 0 : -ENOMEM;
}

int fetch_mark_incomplete(struct fetch_object *o)
{
    int r = 0;
    pthread_mutex_lock(&o->lock);
    if (!o->pages)
        r = fetch_chunks_new(o);
    if (r == 0)
        atomic_store_explicit(&o->complete, false, memory_order_release);
    pthread_mutex_unlock(&o->lock);
    return r;
}

/* Returns the index of the first element of o->left that belongs to chunk c or a later one. */
static uint32_t chunks_left_from(const struct fetch_object *o, uint32_t c)
{
    uint32_t from = 0, to = o->nleft;
    while (from < to) {
        uint32_t mid = from + (to - from) / 2;
        if (o->left[mid].chunk < c)
            from = mid + 1;
        else
            to = mid;
    }
    return from;
}

static struct fetch_chunk *chunks_page(struct fetch_object *o, uint32_t page)
{
    uint32_t first = page * FETCH_PAGE, n = chunks_in_page(o, page);
    uint32_t left = chunks_left_from(o, first);
    struct fetch_chunk *chunks = calloc(n, sizeof(*chunks));
    for (uint32_t i = 0; chunks && i < n; i++) {
        struct fetch_chunk *ch = &chunks[i];
        zc_list_init(&ch->mem_link);
        ch->owner = o;
        ch->number = first + i;
        if (o->cobj && zc_cobj_has_chunk(o->cobj, ch->number)) {
            ch->present = ch->stored = ch->charged = fetch_full_mask(o, ch->number);
            ch->recorded = true;
            ch->unverified = zc_cobj_unverified(o->cobj);
        } else if (left < o->nleft && o->left[left].chunk == ch->number) {
            ch->present = ch->stored = ch->charged = o->left[left++].mask;
            ch->visits = FETCH_VISITS - 1;
        }
    }
    return chunks;
}

int fetch_prepare_chunks(struct fetch_object *o, uint64_t off, uint64_t len)
{
    uint64_t size = o->fetch->cfg.chunk_size * FETCH_PAGE;
    int r = 0;
    if (off >= o->size || len == 0)
        return 0;
    len = ZC_MIN(len, o->size - off);
    pthread_mutex_lock(&o->lock);
    for (uint32_t p = (uint32_t)(off / size); r == 0 && p * size < off + len; p++) {
        if (!o->pages[p])
            o->pages[p] = chunks_page(o, p);
        r = o->pages[p] ? 0 : -ENOMEM;
    }
    pthread_mutex_unlock(&o->lock);
    return r;
}

int fetch_prepare_stored_chunks(struct fetch_object *o)
{
    uint64_t size = o->fetch->cfg.chunk_size;
    pthread_mutex_lock(&o->lock);
    int r = o->pages ? 0 : fetch_chunks_new(o);
    pthread_mutex_unlock(&o->lock);
    for (uint32_t i = 0; i < o->nleft && r == 0; i++)
        r = fetch_prepare_chunks(o, o->left[i].chunk * size, 1);
    for (uint32_t c = 0; c < o->nchunks && r == 0; c++) {
        if (zc_cobj_has_chunk(o->cobj, c))
            r = fetch_prepare_chunks(o, c * size, 1);
    }
    return r;
}

void fetch_unmark(struct fetch_object *o, uint64_t off, uint64_t len)
{
    uint64_t cs = o->fetch->cfg.chunk_size;
    for (uint32_t c = (uint32_t)(off / cs); c < o->nchunks && (uint64_t)c * cs < off + len; c++)
        fetch_chunk(o, c)->inflight &= ~fetch_mask(o, c, off, len);
}

void fetch_chunk_forget_stored(struct fetch_chunk *ch)
{
    zc_assert_locked(&ch->owner->lock);
    ch->present &= ~ch->stored;
    ch->stored = ch->charged = ch->copied = 0;
    ch->recorded = false;
    ch->visits = 0;
}

/* ------------------------------------------------------------------ the last close */

/* Punches holes for all blocks of the chunk that are not in `keep`, which removes partially written
 * blocks. Returns false on failure. */
static bool chunks_punch(const struct fetch_object *o, const struct fetch_chunk *ch, uint64_t keep)
{
    uint64_t start = (uint64_t)ch->number * o->fetch->cfg.chunk_size, block = o->fetch->block;
    uint64_t len = fetch_chunk_len(o, ch->number);
    for (unsigned b = 0; b < FETCH_BLOCKS && b * block < len;) {
        unsigned from = b;
        while (b < FETCH_BLOCKS && !(keep >> b & 1))
            b++;
        if (b > from && fallocate(fetch_object_fd(o), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                                  (off_t)(start + from * block), (off_t)((b - from) * block)) < 0)
            return false;
        b++;
    }
    return true;
}

/* Appends to `out` the blocks that the file has of an unrecorded chunk. `last_close`: this is the
 * last close, so unusable bytes are punched out. Returns false if that fails. */
static bool chunks_leave_one(const struct fetch_object *o, const struct fetch_chunk *ch,
                             bool last_close, struct zc_blocks *out, uint32_t *n)
{
    if (ch->recorded || !ch->charged)
        return true;
    if (last_close && ch->torn && !chunks_punch(o, ch, ch->stored))
        return false;
    if (ch->stored)
        out[(*n)++] = (struct zc_blocks){.chunk = ch->number, .mask = ch->stored};
    return true;
}

static bool chunks_collect(const struct fetch_object *o, bool last_close, struct zc_blocks *out,
                           uint32_t *n)
{
    uint32_t left = 0;
    for (uint32_t p = 0; p < chunks_pages(o); p++) {
        if (!o->pages[p])
            continue;
        while (left < o->nleft && o->left[left].chunk < p * FETCH_PAGE)
            out[(*n)++] = o->left[left++];
        left = chunks_left_from(o, (p + 1) * FETCH_PAGE);
        for (uint32_t i = 0; i < chunks_in_page(o, p); i++) {
            if (!chunks_leave_one(o, &o->pages[p][i], last_close, out, n))
                return false;
        }
    }
    while (left < o->nleft)
        out[(*n)++] = o->left[left++];
    return true;
}

/* Returns the blocks that the file has of incomplete chunks; the caller frees the array. *n is 0 if
 * there are none, or after a failure. */
static struct zc_blocks *chunks_left(const struct fetch_object *o, bool last_close, uint32_t *n)
{
    uint64_t capacity = o->nleft;
    *n = 0;
    for (uint32_t p = 0; p < chunks_pages(o); p++)
        capacity += o->pages[p] ? chunks_in_page(o, p) : 0;
    struct zc_blocks *b = malloc(ZC_MAX(capacity, 1u) * sizeof(*b));
    if (!b || !chunks_collect(o, last_close, b, n))
        *n = 0;
    return b;
}

/* Extends the backing file of a one-chunk object to its full size, which the next open checks. Such
 * a file otherwise reaches that size only when it is complete. */
static bool chunks_lengthen(struct fetch_object *o)
{
    return o->nchunks > 1 || ftruncate(fetch_object_fd(o), (off_t)o->size) == 0;
}

void fetch_chunks_keep_blocks(struct fetch_object *o)
{
    uint32_t n;
    zc_autofree struct zc_blocks *b = chunks_left(o, true, &n);
    zc_cobj_keep_blocks(o->fetch->cache, o->cobj, b, n && chunks_lengthen(o) ? n : 0);
}

void fetch_chunks_save(struct fetch_object *o, struct zc_state *s)
{
    uint32_t n = 0;
    pthread_mutex_lock(&o->lock);
    bool some = o->pages && o->cobj && !o->lost;
    zc_autofree struct zc_blocks *b = some ? chunks_left(o, false, &n) : NULL;
    pthread_mutex_unlock(&o->lock);
    if (n && chunks_lengthen(o))
        zc_cobj_blocks_save(o->fetch->cache, o->cobj, b, n, s);
}

void fetch_chunks_free(struct fetch_object *o)
{
    for (uint32_t p = 0; o->pages && p < chunks_pages(o); p++)
        free(o->pages[p]);
    free(o->pages);
    free(o->left);
}
