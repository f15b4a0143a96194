/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-ahead for one open file.
 *
 * Reads that lie close together form a stream, in whatever order they arrive, and a handle may have
 * many streams. Three rules decide what is downloaded before it is read. Each one ties the cost of
 * a wrong guess to what the application has read.
 *
 * 1. A scan is a stream that starts at the beginning of the file, or moves backward as memcpy does
 *    in a mapping. Its window is SCAN_HEAD_START plus SCAN_GAIN times its length. If the source's
 *    previous scan from the beginning was short (short_scans.h), the next one is expected to end at
 *    the same offset. Its window stops there, and starts over without a head start if the reader continues.
 * 2. Any other stream may be a single record, such as a tensor or a row group. It is expected to be
 *    as long as the records before it, and that much is requested at once. If it turns out to be
 *    longer, its window equals the excess, and finally grows like that of a scan.
 * 3. The start of each stream is a seek, which waits for the store. Once the store could have sent
 *    the whole file during these waits, the whole file is downloaded. As in the ski rental problem,
 *    the reader then takes at most about twice as long as with the best choice in hindsight.
 *    sampling.c applies this rule to the seeks of all handles together.
 *
 * Reads alone cannot distinguish the first column of a table from a scan, or some tensors of a
 * model from a sample of records. The file's format (format_hint.h) therefore sets the parameters
 * of the rules; see `policies`. A file of unknown format counts as a model if its reader
 * behaves like a loader; see streams_policy. So does a table if the source's budget vouches for it.
 *
 * The source's speculation budget (speculation.c) limits all three rules. Without it, a window is at
 * most as long as its stream, and nothing else is requested.
 */
#include "data/fetch/read_ahead/format_hint.h"
#include "data/fetch/read_ahead/short_scans.h"
#include "data/fetch/internal.h"

#define STREAMS_MAX 128
/* The cost of a seek in bytes: a store that sends 1 GB/s delivers this much in 30 ms. */
#define SEEK_COST (32 * ZC_MIB)
#define SCAN_GAIN 8U
/* A shorter stream at the beginning of a file may only be checking the file's type. */
#define SCAN_MIN_LENGTH (96 * ZC_KIB)
#define RECORD_MIN_LENGTH ZC_MIB /* a shorter record takes too few reads to gain from rule 2 */
#define RECORD_MAX_LENGTH (64 * ZC_MIB) /* a stream becomes a scan this far past its expected end */
/* Requests of this size or more are aligned, so that they cover whole chunks. */
#define ALIGNED_STEP_MIN ZC_MIB
/* A source that prefers requests of this size pays dearly for each, as HDFS does at its NameNode. */
#define COSTLY_PART (64 * ZC_MIB)
/* A lookup of a few small records never downloads the whole file, however small the file is. */
#define LOOKUP_SEEKS 6U
#define LOOKUP_BYTES ZC_MIB
#define COPY_DESCENTS 5U  /* requests that are merely reordered do not descend this often */
#define SPREAD_CHUNKS 32U /* a file of this many chunks keeps enough long requests in flight */
/* A stream with a shorter window may be one record whose last page came in a read of its own. */
#define SEQUENTIAL_WINDOW_MIN (64 * ZC_KIB)
#define SAMPLED_SEEKS 32U /* a file with this many seeks is sampled throughout */
#define RESUMES_MIN 2U    /* a single resume may follow a look at the file's header */

static const struct policy {
    bool has_scans;          /* rule 1 applies */
    unsigned excess_divisor; /* divides the window of rule 2 */
    /* Rule 3: the cost of a seek and of a byte that is read, in bytes of a bulk download. */
    uint64_t seek_cost, read_cost;
    unsigned min_seeks; /* rule 3 needs at least this many */
} policies[] = {
    /* Two seeks may be a header or an index, and the one range that it points to. */
    [FORMAT_UNKNOWN] = {.has_scans = true,
                        .excess_divisor = 1,
                        .seek_cost = SEEK_COST,
                        .read_cost = 4,
                        .min_seeks = 3},
    [FORMAT_MODEL] = {.has_scans = true,
                      .excess_divisor = 1,
                      .seek_cost = 256 * ZC_MIB,
                      .read_cost = 4,
                      .min_seeks = 2},
    /* A query seeks to each of its columns, so only reading half of the file counts. */
    [FORMAT_COLUMNAR] = {.excess_divisor = 6, .read_cost = 2, .min_seeks = 2},
};

struct span {
    uint64_t from, to;
};

struct stream {
    struct span read;      /* the range that encloses its reads */
    struct span requested; /* the range that was read or requested ahead */
    uint64_t offloaded;    /* the offset up to which fetch_offload has requested copies */
    uint64_t length;       /* bytes read, without gaps */
    uint64_t longest;      /* length of its longest read */
    uint64_t expected;     /* the length that earlier streams predict for it */
    unsigned descents;     /* reads that adjoined it from below since it last grew upward */
    uint64_t started;      /* number of its first read */
    uint64_t used;         /* number of its latest read; 0: the slot is free */
    bool missed;           /* its first read missed, which sampling.c has yet to learn */
};

struct zc_streams {
    struct zc_object *o;
    pthread_mutex_t lock;
    const struct policy *policy;
    _Atomic uint64_t reads, bytes;
    uint64_t seeks;
    bool copies;          /* a stream has had COPY_DESCENTS */
    bool scans;           /* a stream has scanned from the file's beginning */
    _Atomic bool sampled; /* sampling.c has counted one of its seeks */
    bool in_memory;       /* it counts in zc_fetch.memory_streams */
    struct short_scan scan;
    unsigned resumes;     /* as in struct fetch_bookmark */
    uint64_t position;    /* where the latest read ended */
    bool vouched;         /* the file is a table that is expected to be read whole */
    uint64_t whole_from;  /* rule 3: the offset at which the download began */
    uint64_t whole_bytes; /* rule 3: bytes requested so far */
    unsigned slots;       /* number of entries of `streams` that have ever been used */
    struct stream streams[STREAMS_MAX];
};

static struct zc_fetch_src *streams_source(const struct zc_streams *s)
{
    return s->o->src;
}

/* ------------------------------------------------------------------ grouping reads into streams */

/* Returns the number of bytes between two ranges; 0 if they touch or overlap. */
static uint64_t span_distance(struct span a, struct span b)
{
    uint64_t from = ZC_MAX(a.from, b.from), to = ZC_MIN(a.to, b.to);
    return from > to ? from - to : 0;
}

static struct span span_union(struct span a, struct span b)
{
    return (struct span){ZC_MIN(a.from, b.from), ZC_MAX(a.to, b.to)};
}

/* Returns how far the requests that the daemon sees may stray from the application's position. The
 * kernel keeps two read-ahead requests in flight, and they may arrive in either order. */
static uint64_t stream_slack(const struct stream *stream)
{
    return 2 * stream->longest;
}

/* Returns the nearest stream that the range continues, or NULL. */
static struct stream *stream_find(struct zc_streams *s, struct span range)
{
    struct stream *nearest = NULL;
    uint64_t least = UINT64_MAX;
    for (struct stream *stream = s->streams; stream < s->streams + s->slots; stream++) {
        if (!stream->used)
            continue;
        uint64_t distance = span_distance(stream->read, range);
        uint64_t slack = ZC_MAX(stream_slack(stream), 2 * (range.to - range.from));
        if (distance <= slack && distance < least) {
            nearest = stream;
            least = distance;
        }
    }
    return nearest;
}

/* Returns the length of the shorter of the two streams that started last. A stream thus predicts
 * at most its own length for the next one, which bounds the waste by the bytes read. */
static uint64_t streams_expected_length(const struct zc_streams *s)
{
    const struct stream *last = NULL, *before = NULL;
    for (const struct stream *stream = s->streams; stream < s->streams + s->slots; stream++) {
        if (!stream->used)
            continue;
        if (!last || stream->started > last->started) {
            before = last;
            last = stream;
        } else if (!before || stream->started > before->started) {
            before = stream;
        }
    }
    if (before)
        return ZC_MIN(last->length, before->length);
    return last && last->read.from > 0 ? last->length : 0;
}

/* Starts a stream at this range, in a free slot or that of the least recently used one. */
static struct stream *stream_start(struct zc_streams *s, struct span range)
{
    struct stream *oldest = s->streams;
    for (struct stream *stream = s->streams; stream < s->streams + s->slots; stream++) {
        if (stream->used < oldest->used)
            oldest = stream;
    }
    if (s->slots < STREAMS_MAX && (s->slots == 0 || oldest->used))
        oldest = &s->streams[s->slots++];
    uint64_t expected = streams_expected_length(s);
    *oldest = (struct stream){
        .read = range, .requested = range, .expected = expected, .started = s->reads};
    s->seeks++;
    return oldest;
}

static void stream_extend(struct stream *stream, struct span range)
{
    struct span read = span_union(stream->read, range);
    stream->longest = ZC_MAX(stream->longest, range.to - range.from);
    if (range.to > stream->read.to)
        stream->descents = 0;
    else if (range.from < stream->read.from && range.to >= stream->read.from)
        stream->descents++;
    stream->length = ZC_MIN(stream->length + (range.to - range.from), read.to - read.from);
    stream->read = read;
}

/* Returns true if a read that missed lies far behind the stream's reader. It then belongs to another
 * pass over data that was not kept, and the stream is cut back to its end. */
static bool stream_cut_behind(const struct zc_streams *s, struct stream *stream, struct span range)
{
    uint64_t kept = s->o->shared->fetch->cfg.chunk_size + stream_slack(stream);
    if (stream->descents || range.from < stream->read.from || range.to + 2 * kept > stream->read.to)
        return false;
    stream->read.from = stream->requested.from = stream->read.to - kept;
    stream->length = ZC_MIN(stream->length, kept);
    return true;
}

/* Merges the streams that `stream` has reached into it. The slack is that of stream_find, so that
 * the order of the requests does not matter. */
static void stream_absorb(struct zc_streams *s, struct stream *stream)
{
    for (struct stream *other = s->streams; other < s->streams + s->slots; other++) {
        if (other == stream || !other->used ||
            span_distance(other->read, stream->read) > stream_slack(stream))
            continue;
        stream->read = span_union(stream->read, other->read);
        stream->requested = span_union(stream->requested, other->requested);
        stream->length =
            ZC_MIN(stream->length + other->length, stream->read.to - stream->read.from);
        stream->longest = ZC_MAX(stream->longest, other->longest);
        *other = (struct stream){0};
    }
}

/* ------------------------------------------------------------------ rules 1 and 2 */

static uint64_t excess_over(uint64_t value, uint64_t threshold)
{
    return value > threshold ? value - threshold : 0;
}

/* A single descent may be two requests of a forward reader that arrived in reverse order. */
static bool stream_moves_backward(const struct zc_streams *s, const struct stream *stream)
{
    return s->policy->has_scans && stream->read.from > 0 && stream->descents > 1;
}

static bool stream_scans_from_start(const struct zc_streams *s, const struct stream *stream)
{
    return s->policy->has_scans && stream->read.from < SCAN_MIN_LENGTH &&
           stream->length >= SCAN_MIN_LENGTH;
}

/* Returns the largest window that the budget allows a stream. */
static uint64_t stream_affordable(const struct zc_streams *s, const struct stream *stream)
{
    uint64_t paid = stream_moves_backward(s, stream)
                        ? excess_over(stream->read.from, stream->requested.from)
                        : excess_over(stream->requested.to, stream->read.to);
    uint64_t budget = fetch_budget(streams_source(s), false);
    return budget ? paid + budget : 0;
}

/* Returns the largest window of any stream. Handles that read through memory share the pool. */
static uint64_t streams_max_window(const struct zc_streams *s)
{
    const struct zc_fetch *f = s->o->shared->fetch;
    if (!s->in_memory)
        return f->cfg.ahead;
    return ZC_MIN(f->cfg.ahead, f->cfg.memory / 4 * 3 / f->memory_streams);
}

static void streams_set_in_memory(struct zc_streams *s, bool in_memory)
{
    if (in_memory != s->in_memory)
        s->o->shared->fetch->memory_streams += in_memory ? 1U : -1U;
    s->in_memory = in_memory;
}

/* Returns the window of a scan from the beginning of the file, of which `certain` bytes are read. */
static uint64_t scan_window(const struct zc_streams *s, const struct stream *stream,
                            uint64_t certain)
{
    uint64_t window = SCAN_HEAD_START + SCAN_GAIN * stream->length;
    uint64_t end = s->scan.end;
    if (!end)
        return window;
    if (stream->read.to < end)
        return ZC_MIN(window, end - stream->read.to);
    return SCAN_GAIN * excess_over(certain, excess_over(end, stream_slack(stream)));
}

/* Returns the number of bytes to keep requested ahead of a stream. */
static uint64_t stream_window(const struct zc_streams *s, const struct stream *stream)
{
    uint64_t certain = excess_over(stream->length, stream_slack(stream));
    uint64_t excess = excess_over(certain, stream->expected);
    uint64_t window = 0;
    if (stream_moves_backward(s, stream))
        window = SCAN_HEAD_START + SCAN_GAIN * stream->length;
    else if (s->resumes >= RESUMES_MIN)
        window = SCAN_GAIN * certain;
    else if (stream_scans_from_start(s, stream))
        window = scan_window(s, stream, certain);
    else
        window =
            excess / s->policy->excess_divisor + SCAN_GAIN * excess_over(excess, RECORD_MAX_LENGTH);
    window = ZC_MIN(window, ZC_MAX(certain, stream_affordable(s, stream)));
    return ZC_MIN(window, streams_max_window(s));
}

/* Returns the unit in which a window advances: the source's preferred request size, or less if the
 * window would not hold two of those. */
static uint64_t window_step(const struct zc_streams *s, uint64_t window)
{
    uint64_t step = s->o->shared->fetch->block;
    while (4 * step <= window)
        step *= 2;
    return ZC_MIN(step, streams_source(s)->part);
}

/* Returns true if a growing window should wait for its reader, and then advance in one request. */
static bool window_defers(const struct zc_streams *s, const struct stream *stream, uint64_t window)
{
    return streams_source(s)->part >= COSTLY_PART &&
           window < ZC_MIN(2 * COSTLY_PART, streams_max_window(s)) &&
           stream->requested.to > stream->read.to + window / 4;
}

/* Advances a stream's window toward the end of the file, and returns the range to request. */
static struct span stream_advance(const struct zc_streams *s, struct stream *stream,
                                  uint64_t window)
{
    uint64_t step = window_step(s, window), to = stream->read.to + window;
    if (window_defers(s, stream, window))
        to = 0;
    if (to < s->o->shared->size && step >= ALIGNED_STEP_MIN)
        to -= to % step;
    else if (to < s->o->shared->size && to < stream->requested.to + step)
        to = 0;
    if (window == 0 && stream->expected > stream_slack(stream) &&
        stream->expected > RECORD_MIN_LENGTH)
        to = ZC_MIN(stream->read.from + stream->expected,
                    stream->read.to + ZC_MIN(streams_max_window(s), stream_affordable(s, stream)));
    struct span next = {ZC_MAX(stream->requested.to, stream->read.to),
                        ZC_MIN(to, s->o->shared->size)};
    stream->requested.to = ZC_MAX(next.from, next.to);
    return next;
}

/* Advances a stream's window toward the beginning of the file, and returns the range to request. */
static struct span stream_retreat(const struct zc_streams *s, struct stream *stream,
                                  uint64_t window)
{
    uint64_t step = window_step(s, window);
    uint64_t from = (excess_over(stream->read.from, window) + step - 1) / step * step;
    struct span next = {from, ZC_MIN(stream->requested.from, stream->read.from)};
    stream->requested.from = ZC_MIN(next.from, next.to);
    return next;
}

/* ------------------------------------------------------------------ rule 3 */

static bool streams_want_whole_file(const struct zc_streams *s)
{
    bool lookup = !s->vouched && s->seeks <= LOOKUP_SEEKS && s->bytes <= LOOKUP_BYTES;
    return !lookup && s->seeks >= s->policy->min_seeks &&
           s->seeks * s->policy->seek_cost + s->policy->read_cost * s->bytes >= s->o->shared->size;
}

/* Returns the FETCH_* flags for the download of the whole file. */
static unsigned streams_whole_file_flags(const struct zc_streams *s)
{
    if (s->policy != &policies[FORMAT_UNKNOWN])
        return s->policy == &policies[FORMAT_MODEL] && !s->vouched ? FETCH_SAMPLED : 0;
    bool sampled =
        s->seeks >= SAMPLED_SEEKS || s->policy->read_cost * s->bytes >= s->o->shared->size;
    return FETCH_DISK_ONLY | (sampled ? FETCH_SAMPLED : 0);
}

/* Returns the next range to request of a file that is downloaded whole. The download starts at the
 * reader's position `off`, and wraps around at the end of the file. */
static struct span streams_next_of_whole_file(struct zc_streams *s, uint64_t off)
{
    const struct zc_fetch *f = s->o->shared->fetch;
    uint64_t size = s->o->shared->size;
    if (s->whole_bytes >= size || !streams_want_whole_file(s))
        return (struct span){0};
    bool sampled = streams_whole_file_flags(s) & FETCH_SAMPLED;
    uint64_t budget = fetch_budget(streams_source(s), sampled);
    if (s->whole_bytes == 0) {
        if (size > zc_cache_usable_bytes(f->cache) || (size > budget && !s->vouched))
            return (struct span){0};
        s->whole_from = ZC_MIN(off, size - 1) / f->cfg.chunk_size * f->cfg.chunk_size;
    }
    uint64_t from = (s->whole_from + s->whole_bytes) % size;
    uint64_t to = ZC_MIN(from + 2 * f->cfg.ahead, from < s->whole_from ? s->whole_from : size);
    if (to - from > budget)
        return (struct span){0};
    s->whole_bytes += to - from;
    return (struct span){from, to};
}

/* ------------------------------------------------------------------ choosing the policy */

/* Backward scans come from large copies out of a mapping. Seeks that do not even wait for the start
 * of a scan need no index, so they come from threads that divide the whole file among them. */
static const struct policy *streams_policy(const struct zc_streams *s, enum format_hint hint)
{
    if (hint == FORMAT_MODEL || hint == FORMAT_COLUMNAR)
        return &policies[s->vouched ? FORMAT_MODEL : hint];
    bool loader = s->copies || (s->scans && hint == FORMAT_PENDING);
    return &policies[loader ? FORMAT_MODEL : FORMAT_UNKNOWN];
}

/* ------------------------------------------------------------------ reopened files */

/* Before a handle's first read: continues the previous handle's scan if the read follows it. */
static void streams_resume(struct zc_streams *s, struct span range)
{
    struct fetch_object *o = s->o->shared;
    pthread_mutex_lock(&o->fetch->lock);
    struct fetch_bookmark mark = o->fetch->bookmarks[o->cached_id.id.lo % FETCH_BUCKETS];
    pthread_mutex_unlock(&o->fetch->lock);
    pthread_mutex_lock(&o->lock);
    bool continues = o->parked && stream_find(o->parked, range);
    zc_autofree struct zc_streams *parked = continues ? zc_steal_ptr(&o->parked) : NULL;
    pthread_mutex_unlock(&o->lock);

    pthread_mutex_lock(&s->lock);
    if (parked && s->reads == 0) {
        s->streams[0] = *stream_find(parked, range);
        if (o->uses_memory) /* the close has dropped the read-ahead that waited for memory */
            s->streams[0].requested = s->streams[0].read;
        s->slots = 1;
        s->seeks = 1;
        s->reads = parked->reads;
        s->bytes = parked->bytes;
        s->resumes = RESUMES_MIN;
    } else if (mark.id == o->cached_id.id.lo && range.from >= mark.off &&
               range.from - mark.off <= 2 * (range.to - range.from)) {
        s->resumes = mark.resumes + 1;
    }
    pthread_mutex_unlock(&s->lock);
}

/* At the close: notes where the reader has stopped, and frees `s` unless its reader keeps reopening
 * the file. The state of such a reader is parked with the object, which lingers. */
static void streams_suspend(struct zc_streams *s)
{
    struct fetch_object *o = s->o->shared;
    if (s->reads && s->position < o->size && !fetch_object_complete(o)) {
        pthread_mutex_lock(&o->fetch->lock);
        o->fetch->bookmarks[o->cached_id.id.lo % FETCH_BUCKETS] =
            (struct fetch_bookmark){o->cached_id.id.lo, s->position, s->resumes};
        pthread_mutex_unlock(&o->fetch->lock);
        if (s->resumes >= RESUMES_MIN) {
            fetch_linger(o);
            pthread_mutex_lock(&o->lock);
            struct zc_streams *older = o->parked;
            o->parked = s;
            pthread_mutex_unlock(&o->lock);
            s = older;
        }
    }
    free(s);
}

/* ------------------------------------------------------------------ interface */

struct zc_streams *zc_streams_new(struct zc_object *o)
{
    struct zc_streams *s = calloc(1, sizeof(*s));
    if (!s)
        return NULL;
    s->o = o;
    short_scan_init(&s->scan, o);
    s->policy = &policies[FORMAT_UNKNOWN];
    pthread_mutex_init(&s->lock, NULL);
    if (o->shared->streams++ == 0)
        o->shared->fetch->streamed_bytes += o->shared->size;
    return s;
}

void zc_streams_free(struct zc_streams *s)
{
    if (!s)
        return;
    uint64_t scan_end = 0;
    for (const struct stream *stream = s->streams; stream < s->streams + s->slots; stream++) {
        if (stream_scans_from_start(s, stream))
            scan_end = stream->read.to;
    }
    short_scan_close(&s->scan, scan_end, s->bytes);
    streams_set_in_memory(s, false);
    if (--s->o->shared->streams == 0)
        s->o->shared->fetch->streamed_bytes -= s->o->shared->size;
    pthread_mutex_destroy(&s->lock);
    streams_suspend(s);
}

struct zc_access zc_streams_record(struct zc_streams *s, uint64_t off, uint64_t len)
{
    struct span range = {off, off + len};
    enum format_hint hint = fetch_format_hint(s->o);
    uint64_t size = s->o->shared->size, half = size / 2;
    bool misses = fetch_budget_note_read(s->o, off, len, s->bytes);
    misses = misses || s->o->shared->offloaded; /* the copies of an earlier pass are gone */
    if (s->reads == 0) {
        short_scan_predict(&s->scan);
        streams_resume(s, range);
    }
    pthread_mutex_lock(&s->lock);
    bool passes_half = s->bytes <= half && s->bytes + len > half;
    s->reads++;
    struct stream *stream = stream_find(s, range);
    if (!stream || (misses && stream_cut_behind(s, stream, range))) {
        stream = stream_start(s, range);
        stream->missed = misses && !s->resumes;
    }
    stream->used = s->reads;
    struct span scanned = {.from = stream_scans_from_start(s, stream) ? stream->read.to : 0};
    stream_extend(stream, range);
    stream_absorb(s, stream);
    s->position = stream->read.to;
    /* Some readers open a table once for its footer, and again for its columns. */
    if (hint == FORMAT_COLUMNAR && s->position < size && !s->vouched)
        s->vouched = fetch_budget_vouches(streams_source(s), size);
    streams_set_in_memory(s, s->o->shared->uses_memory && s->position < size &&
                                 stream->length >= SCAN_MIN_LENGTH);
    s->policy = streams_policy(s, hint);
    s->copies = s->copies || stream->descents >= COPY_DESCENTS;
    scanned.to = stream_scans_from_start(s, stream) ? stream->read.to : 0;
    s->scans = s->scans || scanned.to;
    uint64_t window = stream_window(s, stream);
    /* A read that is not exact also fetches the rest of its chunk. */
    struct zc_access access = {
        .sequential = window >= SEQUENTIAL_WINDOW_MIN,
        .exact = !stream_affordable(s, stream) ||
                 window < ZC_MIN(2 * s->o->shared->fetch->cfg.chunk_size, SCAN_HEAD_START),
        .passes_half = passes_half};
    s->bytes += len;
    pthread_mutex_unlock(&s->lock);
    if (scanned.to > scanned.from)
        short_scan_advance(&s->scan, scanned.from, scanned.to);
    return access;
}

/* Requests a range from its end to its beginning. A response arrives in ascending order while a
 * backward reader needs its last byte first, so the requests are short. */
static void request_backward(struct zc_object *o, struct span range, uint64_t window)
{
    uint64_t piece = ZC_MIN(ZC_MAX(window / SCAN_GAIN, ZC_MIB), o->shared->fetch->cfg.chunk_size);
    while (range.to > range.from) {
        uint64_t from = ZC_MAX((range.to - 1) / piece * piece, range.from);
        fetch_prefetch(o, from, range.to - from, ZC_PRIO_AHEAD, FETCH_SPECULATIVE);
        range.to = from;
    }
}

static void request_forward(struct zc_object *o, struct span range)
{
    if (range.to > range.from)
        fetch_prefetch(o, range.from, range.to - range.from, ZC_PRIO_AHEAD,
                       FETCH_SPECULATIVE | FETCH_WANTED);
}

/* Like zc_object_prefetch_spread, with FETCH_* flags. */
static void request_spread(struct zc_object *o, uint64_t off, uint64_t len, enum zc_prio prio,
                           unsigned how)
{
    uint64_t chunk = o->shared->fetch->cfg.chunk_size, end = off + len;
    uint64_t piece = o->shared->size / chunk < SPREAD_CHUNKS ? chunk : o->shared->size;
    while (off < end) {
        uint64_t to = ZC_MIN((off / piece + 1) * piece, end);
        fetch_prefetch(o, off, to - off, prio, how);
        off = to;
    }
}

void zc_object_prefetch_spread(struct zc_object *o, uint64_t off, uint64_t len, enum zc_prio prio)
{
    request_spread(o, off, len, prio, 0);
}

bool fetch_note_seek(struct zc_object *via, uint64_t off, uint64_t len, enum sampling_seek seek)
{
    const struct fetch_object *o = via->shared;
    /* Headers and footers are not samples, and a query seeks to each of its columns. */
    if (off == 0 || off + len >= o->size || fetch_format_hint(via) == FORMAT_COLUMNAR ||
        !o->may_sample)
        return false;
    struct sampling_download download =
        sampling_note_seek(o, off, len, seek, fetch_budget(via->src, true));
    request_spread(via, download.off, download.len, ZC_PRIO_AHEAD,
                   FETCH_SPECULATIVE | FETCH_SAMPLED | FETCH_DISK_ONLY | FETCH_REST);
    return true;
}

/* Requests copies of the cached chunks in the window of the reader at `off`. */
static void streams_offload(struct zc_streams *s, uint64_t off)
{
    struct span range = {0};
    pthread_mutex_lock(&s->lock);
    struct stream *stream = stream_find(s, (struct span){off, off});
    /* A stream's length says nothing about a reader that returns to its middle. */
    if (stream && !stream_moves_backward(s, stream) &&
        off + stream_slack(stream) >= stream->read.to)
        range = (struct span){ZC_MAX(stream->offloaded, off), off + stream_window(s, stream)};
    pthread_mutex_unlock(&s->lock);
    if (range.from >= range.to)
        return;
    uint64_t reached = fetch_offload(s->o, range.from, range.to);
    pthread_mutex_lock(&s->lock);
    stream->offloaded = reached; /* only a hint, so the slot may have another stream by now */
    pthread_mutex_unlock(&s->lock);
}

static void streams_read_ahead(struct zc_streams *s, uint64_t off)
{
    struct span forward = {0}, backward = {0}, seek = {0};
    uint64_t window = 0;
    if (zc_disk_is_offloaded(s->o->shared->fetch))
        streams_offload(s, off);
    if (zc_object_complete(s->o))
        return;
    pthread_mutex_lock(&s->lock);
    struct stream *stream = stream_find(s, (struct span){off, off});
    if (stream) {
        if (stream->missed)
            seek = stream->read;
        stream->missed = false;
        window = stream_window(s, stream);
        if (stream_moves_backward(s, stream))
            backward = stream_retreat(s, stream, window);
        else
            forward = stream_advance(s, stream, window);
    }
    if (forward.to > forward.from) { /* under s->lock, so the reader has not passed the range */
        pthread_mutex_lock(&s->o->shared->lock);
        fetch_want_again(s->o->shared, forward.from, forward.to - forward.from);
        pthread_mutex_unlock(&s->o->shared->lock);
    }
    struct span whole = streams_next_of_whole_file(s, off);
    unsigned how = FETCH_SPECULATIVE | streams_whole_file_flags(s);
    pthread_mutex_unlock(&s->lock);
    request_forward(s->o, forward);
    request_backward(s->o, backward, window);
    /* This precedes the handle's own download, which the close would cancel. */
    if (seek.to && fetch_note_seek(s->o, seek.from, seek.to - seek.from,
                                   s->sampled ? SAMPLING_FURTHER : SAMPLING_FIRST))
        s->sampled = true;
    request_spread(s->o, whole.from, whole.to - whole.from, ZC_PRIO_AHEAD, how);
}

void zc_streams_read_ahead(struct zc_streams *s, uint64_t off)
{
    streams_read_ahead(s, off);
    short_scan_release_others(&s->scan);
}
