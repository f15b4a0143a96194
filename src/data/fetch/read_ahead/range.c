/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-ahead for ranges that are known in advance.
 *
 * Within a range, nothing is guessed. The window nevertheless starts below its maximum, because some
 * clients request the rest of a file and then close the connection.
 *
 * S3 clients download a large object as many ranges, a few at a time, which leaves too few requests
 * in flight to a distant store. Once the requested ranges cover most of a prefix of the object, the
 * data after that prefix is read ahead, at the expense of the speculation budget. Readers of a
 * table, of a split or of scattered records cover no prefix; sampling.c handles the last.
 *
 * An open-ended range has only a start: Hadoop's client closes the connection at its next seek. Its
 * window gets no head start, and grows with the bytes that the reader takes. In a cluster, a task
 * runs on the node that has its piece, so the window starts over at the end of that piece.
 */
#include "data/fetch/read_ahead/range.h"

#include "data/cache/pieces.h"
#include "data/fetch/internal.h"
#include "data/fetch/read_ahead/format_hint.h"

#define RANGE_HEAD_START (64 * ZC_MIB)
#define RANGE_GAIN 32U       /* growth of the window within a range, for each byte that is read */
#define PREFIX_GAIN 4U       /* the window after a prefix, relative to its length */
#define PREFIX_MIN_RANGES 3U /* two ranges may be a header and the record that it points to */
#define SAMPLE_MAX ZC_MIB    /* a range of this length may be a part of a parallel download */
#define OPEN_STEP_MIN (256 * ZC_KIB) /* the shortest request for an open-ended range */
/* After a seek, so many bytes prove no scan, because they may be unread in a socket's buffer. */
#define OPEN_SCAN_MIN (6 * ZC_MIB)

static uint64_t open_ended_window(const struct zc_range *range, uint64_t position)
{
    uint64_t start = position < range->pause ? range->from : range->pause;
    uint64_t taken = position - start, window = ZC_MAX(taken, OPEN_STEP_MIN);
    if (start > 0 && fetch_format_hint(range->o) == FORMAT_COLUMNAR)
        return window;
    /* Each block location that the gateway reports starts at a piece, and so does its task. */
    bool starts_split = start == range->from && start % ZC_CACHE_PIECE == 0;
    return window + RANGE_GAIN * (starts_split ? taken : taken - ZC_MIN(taken, OPEN_SCAN_MIN));
}

static uint64_t range_window(const struct zc_range *range, uint64_t position)
{
    const struct fetch_object *o = range->o->shared;
    uint64_t window = range->open_ended ? open_ended_window(range, position)
                                        : RANGE_HEAD_START + RANGE_GAIN * (position - range->from);
    window = ZC_MIN(window, o->fetch->cfg.ahead);
    return o->uses_memory ? ZC_MIN(window, o->fetch->cfg.memory / 2) : window;
}

/* Returns true if the range is, so far, a short read. A cluster takes any other request for part of
 * a scan: the owner downloads whole chunks, and whole pieces once two nodes read the same footer.
 * Data in memory is exempt, because exact blocks are not protected as unread read-ahead. */
static bool range_is_exact(const struct zc_range *range, uint64_t window)
{
    const struct fetch_object *o = range->o->shared;
    return !range->continues && !o->uses_memory &&
           ZC_MIN(window, range->to - range->from) < o->fetch->cfg.chunk_size;
}

void zc_range_advance(struct zc_range *range, uint64_t position)
{
    uint64_t chunk = range->o->shared->fetch->cfg.chunk_size;
    unsigned reclaims = range->o->shared->reclaims;
    if (range->reclaims != reclaims) /* the read-ahead may have been evicted */
        range->requested = position;
    range->reclaims = reclaims;
    uint64_t end = position < range->pause ? range->pause : range->to;
    while (range->requested < end) {
        uint64_t window = range_window(range, position);
        uint64_t unit = range->open_ended && window < 2 * chunk ? OPEN_STEP_MIN : chunk;
        uint64_t step = ZC_MAX(ZC_MIN(range->o->src->part, window / 2), unit);
        uint64_t to = range->requested + step;
        to = to < end ? to - to % unit : end;
        if (to > position + window && range->requested > position)
            break;
        fetch_prefetch(range->o, range->requested, to - range->requested, ZC_PRIO_AHEAD,
                       range_is_exact(range, window) ? FETCH_EXACT : 0);
        range->requested = to;
    }
    if (position == range->to && range->continues) /* else the close would cancel the read-ahead */
        fetch_linger(range->o->shared);
}

/* Adds a range to those of its object, and returns their totals. A second request for the start of
 * the object begins a new pass. */
static struct fetch_prefix prefix_record(const struct zc_range *range)
{
    const struct fetch_object *o = range->o->shared;
    uint64_t id = o->cached_id.id.lo;
    pthread_mutex_lock(&o->fetch->lock);
    struct fetch_prefix *prefix = &o->fetch->prefixes[id % FETCH_BUCKETS];
    if (prefix->id != id || (range->from == 0 && prefix->has_start))
        *prefix = (struct fetch_prefix){.id = id};
    prefix->has_start = prefix->has_start || range->from == 0;
    prefix->ranges++;
    prefix->bytes += range->to - range->from;
    prefix->end = ZC_MAX(prefix->end, range->to);
    struct fetch_prefix totals = *prefix;
    pthread_mutex_unlock(&o->fetch->lock);
    return totals;
}

/* Returns true if the ranges so far look like a download of the whole object. Concurrent requests
 * arrive in any order, so a part of the prefix may be missing. */
static bool prefix_is_covered(const struct fetch_prefix *prefix)
{
    return prefix->has_start && prefix->ranges >= PREFIX_MIN_RANGES &&
           prefix->bytes >= prefix->end / 4 * 3;
}

static void prefix_read_ahead(struct zc_object *via, uint64_t end)
{
    const struct fetch_object *o = via->shared;
    uint64_t window = ZC_MIN(PREFIX_GAIN * end, o->fetch->cfg.ahead);
    window = ZC_MIN(window, fetch_budget(via->src, false));
    uint64_t step = window >= 2 * via->src->part ? via->src->part : o->fetch->cfg.chunk_size;
    uint64_t to = (end + window) / step * step;
    if (to > end)
        fetch_prefetch(via, end, to - end, ZC_PRIO_AHEAD, FETCH_SPECULATIVE | FETCH_DISK_ONLY);
}

struct zc_range zc_range_begin(struct zc_object *o, uint64_t off, uint64_t len)
{
    struct zc_range range = {.o = o, .from = off, .to = off + len, .requested = off};
    struct fetch_prefix prefix = prefix_record(&range);
    range.continues = prefix_is_covered(&prefix) && len <= RANGE_HEAD_START;
    uint64_t before = prefix.bytes - len, half = o->shared->size / 2;
    /* Ranges of a complete object do not come here, and the read-ahead may complete it early. */
    uint64_t ahead = ZC_MIN(PREFIX_GAIN * prefix.end, o->shared->fetch->cfg.ahead);
    if (range.continues && prefix.end + ahead >= o->shared->size)
        range.half = range.to;
    else if (before <= half)
        range.half = off + (half - before) + 1;
    if (range.continues)
        fetch_budget_note_read(o, off, len, 0);
    zc_range_advance(&range, off);
    if (range.continues)
        prefix_read_ahead(o, prefix.end);
    return range;
}

struct zc_range zc_range_begin_open_ended(struct zc_object *o, uint64_t off, uint64_t piece_size)
{
    uint64_t size = o->shared->size;
    struct zc_range range = {.o = o, .from = off, .to = off, .requested = off, .open_ended = true};
    prefix_record(&range); /* as an empty range, because it promises no bytes */
    range.to = size;
    uint64_t middle = off + piece_size / 2; /* a row group may start before its task's piece */
    range.pause = piece_size ? ZC_MIN((middle / piece_size + 1) * piece_size, size) : size;
    range.half = off + size / 2 + 1;
    zc_range_advance(&range, off);
    return range;
}

void zc_range_note(struct zc_object *o, uint64_t off, uint64_t len)
{
    if (len >= SAMPLE_MAX || !o->shared->pages || fetch_prepare_chunks(o->shared, off, len) < 0)
        return;
    pthread_mutex_lock(&o->shared->lock);
    bool misses = !fetch_present(o->shared, off, len);
    pthread_mutex_unlock(&o->shared->lock);
    if (misses)
        fetch_note_seek(o, off, len, SAMPLING_RANGE);
}

void zc_range_enable_peer_sampling(struct zc_fetch *f)
{
    sampling_count_peers(f->sampling);
}

/* Other nodes' reads earn nothing for the speculation budget, so these downloads are not charged to it.
 * Each seek pays for ZC_FETCH_MISS_COST bytes. */
void zc_range_note_for_peer(struct zc_object *via, uint64_t off, uint64_t len)
{
    const struct fetch_object *o = via->shared;
    const unsigned how = FETCH_OWNER | FETCH_REST | FETCH_DISK_ONLY;
    if (len >= SAMPLE_MAX || off == 0 || off + len >= o->size || o->nchunks < 2 ||
        fetch_format_hint(via) == FORMAT_COLUMNAR)
        return;
    /* Only the footer tells a table from samples, and readers ask another owner for it. */
    bool is_no_table = fetch_format_has_trailer(via);
    struct sampling_download download =
        sampling_note_peer_seek(o, off, len, is_no_table ? ZC_CACHE_PIECE : 0);
    if (is_no_table)
        fetch_prefetch(via, download.off, download.len, ZC_PRIO_AHEAD, how);
    else if (download.is_candidate)
        fetch_prefetch(via, o->size - FORMAT_TRAILER_BYTES, FORMAT_TRAILER_BYTES, ZC_PRIO_AHEAD,
                       how | FETCH_EXACT);
}

bool zc_range_consumes_object(struct zc_range *range, uint64_t position)
{
    if (!range->half || position < range->half)
        return false;
    range->half = 0;
    const struct fetch_object *o = range->o->shared;
    pthread_mutex_lock(&o->fetch->lock);
    struct fetch_prefix *prefix = &o->fetch->prefixes[o->cached_id.id.lo % FETCH_BUCKETS];
    bool first = prefix->id == o->cached_id.id.lo && !prefix->consumed;
    prefix->consumed |= first;
    pthread_mutex_unlock(&o->fetch->lock);
    return first;
}
