/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detection of large files that are sampled through many handles or gateway requests.
 *
 * A loader that opens a file for each sample never seeks often enough on one handle for rule 3 of
 * read_ahead.c. This table adds up the seeks of each file, and applies that rule to the sum. Only
 * seeks to uncached data count, so a header counts at most once, however often it is read.
 *
 * The files in the table stand for the data set. Nothing is downloaded unless they all fit in the
 * cache, together with an estimate of the files that have not been visited yet. The file's own
 * directory must fit too, with the siblings that may be used. Once some files have proved to be
 * sampled, the others need less evidence.
 *
 * In a cluster, the owner of a piece is the only node that sees the seeks of all readers. The piece
 * then has a record of its own, as if it were a file.
 */
#include "data/fetch/read_ahead/sampling.h"

#include "data/cache/pieces.h"
#include "data/fetch/internal.h"

#define FILES_MAX 32768U
#define EXPIRY_NS (120 * ZC_NS_PER_S) /* the table is emptied after this time without a seek */
/* One sample or header may take several seeks, so a new handle is stronger evidence than a seek. */
#define HANDLE_SCORE 4U
#define PROOF_SCORE (7 * HANDLE_SCORE)
#define FOLLOWER_SCORE (3 * HANDLE_SCORE)
/* No job takes so many mere excerpts of one file, so each of these seeks counts for more. */
#define LOADER_SCORE (32 * HANDLE_SCORE)
#define LOADER_GAIN 8U
/* A download that would evict warmed data needs this many times the seeks. */
#define WARMED_FACTOR 4U
#define PROOFS_MIN 2U
#define FOLLOWERS_PER_PROOF 64U

struct sampled_file {
    struct zc_list hash_link, age_link;
    uint64_t id, size;  /* id: the low half of the object's, or a hash of that and the piece */
    uint64_t end;       /* of the last read */
    uint64_t requested; /* the offset up to which the download has been started */
    uint64_t visits;    /* handles and ranges */
    uint64_t seeks, score;
    uint64_t early_bytes; /* see sampling_take_early_bytes */
    bool from_store;      /* seeks that only peers serve are too cheap to justify a download */
    bool proven;          /* it has reached PROOF_SCORE */
};

struct fetch_sampling {
    pthread_mutex_t lock; /* a leaf lock */
    struct zc_list buckets[FETCH_BUCKETS];
    struct zc_list by_age; /* least recently used first */
    /* The files with `early_bytes` in each bucket. Cached opens read this without the lock. */
    atomic_uint unclaimed[FETCH_BUCKETS];
    int64_t used_ns;
    _Atomic bool counts_peers;
    /* Totals of the files. `repeat_visits` omits the files with a single visit. */
    uint64_t files, bytes, visits, repeat_visits, proven;
};

struct fetch_sampling *sampling_new(void)
{
    struct fetch_sampling *t = calloc(1, sizeof(*t));
    if (!t)
        return NULL;
    pthread_mutex_init(&t->lock, NULL);
    for (size_t i = 0; i < FETCH_BUCKETS; i++)
        zc_list_init(&t->buckets[i]);
    zc_list_init(&t->by_age);
    return t;
}

void sampling_free(struct fetch_sampling *t)
{
    if (!t)
        return;
    zc_list_drain (struct sampled_file, file, &t->by_age, age_link)
        free(file);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

/* ------------------------------------------------------------------ the table; under t->lock */

static struct sampled_file *table_find(struct fetch_sampling *t, uint64_t id)
{
    zc_list_each (struct sampled_file, file, &t->buckets[id % FETCH_BUCKETS], hash_link) {
        if (file->id == id)
            return file;
    }
    return NULL;
}

static void table_insert(struct fetch_sampling *t, struct sampled_file *file)
{
    zc_list_push_front(&t->buckets[file->id % FETCH_BUCKETS], &file->hash_link);
    zc_list_push_back(&t->by_age, &file->age_link);
    t->files++;
    t->bytes += file->size;
    t->visits += file->visits;
    t->repeat_visits += file->visits > 1 ? file->visits : 0;
    t->proven += file->proven;
}

static void table_remove(struct fetch_sampling *t, struct sampled_file *file)
{
    zc_list_del(&file->hash_link);
    zc_list_del(&file->age_link);
    t->files--;
    t->bytes -= file->size;
    t->visits -= file->visits;
    t->repeat_visits -= file->visits > 1 ? file->visits : 0;
    t->proven -= file->proven;
}

static void table_set_early_bytes(struct fetch_sampling *t, struct sampled_file *file,
                                  uint64_t bytes)
{
    if (bytes && !file->early_bytes)
        t->unclaimed[file->id % FETCH_BUCKETS]++;
    else if (!bytes && file->early_bytes)
        t->unclaimed[file->id % FETCH_BUCKETS]--;
    file->early_bytes = bytes;
}

/* Removes a record from the table for an update, or creates it. NULL without memory. */
static struct sampled_file *table_take(struct fetch_sampling *t, uint64_t id, uint64_t size)
{
    int64_t now = zc_now_ns();
    zc_list_each_safe (struct sampled_file, old, &t->by_age, age_link) {
        if (t->files < FILES_MAX && now - t->used_ns < EXPIRY_NS)
            break;
        table_set_early_bytes(t, old, 0);
        table_remove(t, old);
        free(old);
    }
    t->used_ns = now;
    struct sampled_file *file = table_find(t, id);
    if (file)
        table_remove(t, file);
    else
        file = calloc(1, sizeof(*file));
    if (file) {
        file->id = id;
        file->size = size;
    }
    return file;
}

/* The share of repeat visits estimates how much of the data set the table has seen (Good-Turing). */
static bool table_fits(const struct fetch_sampling *t, uint64_t capacity)
{
    return (double)t->bytes * (double)t->visits <= (double)capacity * (double)t->repeat_visits;
}

/* Returns the bytes that one seek pays for. */
static uint64_t file_seek_cost(const struct sampled_file *file, bool has_space)
{
    if (!has_space)
        return ZC_FETCH_MISS_COST / WARMED_FACTOR;
    return ZC_FETCH_MISS_COST * (file->score >= LOADER_SCORE ? LOADER_GAIN : 1);
}

static bool file_is_sampled(const struct fetch_sampling *t, const struct sampled_file *file,
                            bool has_space)
{
    bool follows = t->proven >= PROOFS_MIN && t->proven * FOLLOWERS_PER_PROOF >= t->files &&
                   file->visits >= FOLLOWER_SCORE / HANDLE_SCORE;
    return file->from_store && file->visits > 1 &&
           file->score >= (follows ? FOLLOWER_SCORE : PROOF_SCORE) &&
           file->seeks * file_seek_cost(file, has_space) >= file->size;
}

static void file_note_seek(struct sampled_file *file, enum sampling_seek seek)
{
    file->seeks++;
    file->visits += seek != SAMPLING_FURTHER;
    file->score += seek == SAMPLING_FIRST ? HANDLE_SCORE : 1;
    file->proven = file->proven || (file->visits > 1 && file->score >= PROOF_SCORE);
}

/* Advances a file's download by at most `step` bytes, and returns their number. */
static uint64_t file_advance(struct sampled_file *file, uint64_t step)
{
    step = ZC_MIN(step, file->size - file->requested);
    file->requested += step;
    if (file->requested == file->size) /* after an eviction, a download needs new evidence */
        file->requested = file->seeks = file->score = 0;
    return step;
}

/* ------------------------------------------------------------------ interface */

void zc_object_allow_sampling(struct zc_object *o, uint64_t bytes)
{
    o->shared->may_sample = bytes <= zc_cache_usable_bytes(o->shared->fetch->cache);
}

/* The part of an object that has one record: all of it, or a piece. */
struct sampled_part {
    uint64_t id, off, size;
    bool from_store;
};

static struct sampling_download part_note_seek(const struct fetch_object *o,
                                               struct sampled_part part, uint64_t off, uint64_t len,
                                               enum sampling_seek seek, uint64_t budget)
{
    const struct zc_fetch *f = o->fetch;
    struct fetch_sampling *t = f->sampling;
    struct sampling_download download = {0};
    uint64_t capacity = zc_cache_usable_bytes(f->cache);
    bool has_space = zc_cache_fits(f->cache, part.size,
                                   ZC_SPACE_UNWARMED | (o->data_set_fits ? ZC_SPACE_ABANDONED : 0));
    pthread_mutex_lock(&t->lock);
    struct sampled_file *file = table_take(t, part.id, part.size);
    if (file) {
        if (off < file->end || off - file->end > len) /* otherwise it continues a scan */
            file_note_seek(file, seek);
        file->end = off + len;
        file->from_store = file->from_store || part.from_store;
        table_insert(t, file);
        download.off = part.off + file->requested;
        download.is_candidate = file->score >= FOLLOWER_SCORE;
        if (file_is_sampled(t, file, has_space) && table_fits(t, capacity) &&
            file->size - file->requested <= budget)
            download.len = file_advance(file, 2 * f->cfg.ahead);
    }
    pthread_mutex_unlock(&t->lock);
    return download;
}

struct sampling_download sampling_note_seek(const struct fetch_object *o, uint64_t off,
                                            uint64_t len, enum sampling_seek seek, uint64_t budget)
{
    struct sampled_part whole = {o->cached_id.id.lo, 0, o->size, o->received[0] > 0};
    return part_note_seek(o, whole, off, len, seek, budget);
}

void sampling_count_peers(struct fetch_sampling *t)
{
    t->counts_peers = true;
}

struct sampling_download sampling_note_peer_seek(const struct fetch_object *o, uint64_t off,
                                                 uint64_t len, uint64_t budget)
{
    if (!o->fetch->sampling->counts_peers)
        return (struct sampling_download){0};
    uint64_t start = off - off % ZC_CACHE_PIECE;
    struct sampled_part piece = {zc_hash64(o->cached_id.id.lo, &start, sizeof(start)), start,
                                 ZC_MIN(ZC_CACHE_PIECE, o->size - start), true};
    return part_note_seek(o, piece, off, len, SAMPLING_FIRST, budget);
}

void sampling_note_close(const struct fetch_object *o)
{
    struct fetch_sampling *t = o->fetch->sampling;
    pthread_mutex_lock(&t->lock);
    struct sampled_file *file = table_find(t, o->cached_id.id.lo);
    if (file) {
        uint64_t early = file->early_bytes + (uint64_t)ZC_MAX((int64_t)o->early_bytes, 0);
        table_set_early_bytes(t, file, ZC_MIN(early, o->size));
        file->from_store = file->from_store || o->received[0];
    }
    pthread_mutex_unlock(&t->lock);
}

uint64_t sampling_take_early_bytes(const struct fetch_object *o)
{
    struct fetch_sampling *t = o->fetch->sampling;
    if (!t->unclaimed[o->cached_id.id.lo % FETCH_BUCKETS])
        return 0;
    pthread_mutex_lock(&t->lock);
    struct sampled_file *file = table_find(t, o->cached_id.id.lo);
    uint64_t bytes = file ? file->early_bytes : 0;
    if (file)
        table_set_early_bytes(t, file, 0);
    pthread_mutex_unlock(&t->lock);
    return bytes;
}
