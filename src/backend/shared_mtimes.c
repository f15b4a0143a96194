/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster's modification times, in a set-associative table whose keys are hashes of paths. */
#include "backend/shared_mtimes.h"

#include "base/digest.h"
#include "base/hex.h"
#include "base/timestamp.h"

#include <endian.h>
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#define MTIMES_SETS 8192
#define MTIMES_WAYS 16
#define MTIMES_DIGITS 16 /* of one number in a record's text */
/* A listing may date a file this much later than the response to its upload, because the store
 * rounds times and its servers' clocks differ. */
#define MTIMES_STORE_SKEW_NS (2 * ZC_NS_PER_S)

/* The values of mtime_record.version that mark a directory's record, in place of a hash. */
#define MTIMES_DIR_EDITED 1
#define MTIMES_DIR_SET 2

struct mtime_record {
    uint64_t key, version;
    uint64_t sequence; /* orders the records; follows the writers' clocks; 0: an empty slot */
    int64_t stored_ns; /* the time that the store gave the upload */
    int64_t mtime_ns;
};

struct zc_shared_mtimes {
    pthread_mutex_t lock;
    _Atomic bool used;
    struct mtime_record sets[MTIMES_SETS][MTIMES_WAYS]; /* each set is filled from its start */
};

struct zc_shared_mtimes *zc_shared_mtimes_new(void)
{
    struct zc_shared_mtimes *table = calloc(1, sizeof(*table));
    if (table)
        pthread_mutex_init(&table->lock, NULL);
    return table;
}

void zc_shared_mtimes_free(struct zc_shared_mtimes *table)
{
    if (table)
        pthread_mutex_destroy(&table->lock);
    free(table);
}

/* Hashes the first `len` bytes of a path one component at a time, so that a path can be given in
 * two parts. */
static uint64_t mtimes_hash_path(uint64_t hash, const char *path, size_t len)
{
    for (const char *end = path + len; path < end;) {
        size_t n = strcspn(path, "/");
        hash = zc_hash64(hash, path, n);
        path += n + (path[n] == '/');
    }
    return hash;
}

uint64_t zc_shared_mtimes_key(const char *source, const char *dir, const char *path)
{
    uint64_t hash = mtimes_hash_path(zc_hash64(0, source, strlen(source)), dir, strlen(dir));
    return mtimes_hash_path(hash, path, strlen(path));
}

static uint64_t mtimes_hash_version(const struct zc_attr *stored)
{
    return zc_hash64(0, stored->version, strlen(stored->version));
}

/* Returns the key's record, or else the slot that a new record would take. Under the lock. */
static struct mtime_record *mtimes_slot(struct zc_shared_mtimes *table, uint64_t key)
{
    struct mtime_record *set = table->sets[key % MTIMES_SETS], *oldest = set;
    for (struct mtime_record *slot = set; slot < set + MTIMES_WAYS; slot++) {
        if (slot->key == key || !slot->sequence)
            return slot;
        if (slot->sequence < oldest->sequence)
            oldest = slot;
    }
    return oldest;
}

static void mtimes_format(const struct mtime_record *r, char text[ZC_MTIME_RECORD_CHARS + 1])
{
    snprintf(text, ZC_MTIME_RECORD_CHARS + 1,
             "%016" PRIx64 "%016" PRIx64 "%016" PRIx64 "%016" PRIx64 "%016" PRIx64, r->key,
             r->version, r->sequence, (uint64_t)r->stored_ns, (uint64_t)r->mtime_ns);
}

static int mtimes_parse(const char *text, struct mtime_record *out)
{
    uint64_t numbers[ZC_MTIME_RECORD_CHARS / MTIMES_DIGITS];
    if (!zc_hex_decode(text, sizeof(numbers), ZC_HEX_LOWER_CASE, numbers))
        return -EBADMSG;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(numbers); i++)
        numbers[i] = be64toh(numbers[i]);
    *out = (struct mtime_record){.key = numbers[0],
                                 .version = numbers[1],
                                 .sequence = numbers[2],
                                 .stored_ns = (int64_t)numbers[3],
                                 .mtime_ns = (int64_t)numbers[4]};
    return 0;
}

/* Stores a record unless its slot has a later one. */
static void mtimes_offer(struct zc_shared_mtimes *table, const struct mtime_record *record)
{
    pthread_mutex_lock(&table->lock);
    struct mtime_record *slot = mtimes_slot(table, record->key);
    if (record->sequence > slot->sequence)
        *slot = *record;
    table->used = true;
    pthread_mutex_unlock(&table->lock);
}

/* Stores a record as the latest of its key, and formats it. */
static void mtimes_put(struct zc_shared_mtimes *table, struct mtime_record record,
                       char text[ZC_MTIME_RECORD_CHARS + 1])
{
    pthread_mutex_lock(&table->lock);
    struct mtime_record *slot = mtimes_slot(table, record.key);
    /* The previous writer's clock may be ahead of this node's. */
    record.sequence = ZC_MAX((uint64_t)zc_wall_ns(), slot->sequence + 1);
    *slot = record;
    table->used = true;
    pthread_mutex_unlock(&table->lock);
    mtimes_format(&record, text);
}

void zc_shared_mtimes_add(struct zc_shared_mtimes *table, uint64_t key,
                          const struct zc_attr *stored, int64_t mtime_ns,
                          char text[ZC_MTIME_RECORD_CHARS + 1])
{
    const struct mtime_record record = {.key = key,
                                        .version = mtimes_hash_version(stored),
                                        .stored_ns = stored->mtime_ns,
                                        .mtime_ns = mtime_ns};
    mtimes_put(table, record, text);
}

bool zc_shared_mtimes_stored_again(int64_t listed_ns, int64_t stored_ns)
{
    return listed_ns > stored_ns &&
           zc_timestamp_distance(listed_ns, stored_ns) > MTIMES_STORE_SKEW_NS;
}

void zc_shared_mtimes_format_empty(uint64_t key, char text[ZC_MTIME_RECORD_CHARS + 1])
{
    mtimes_format(&(struct mtime_record){.key = key}, text);
}

bool zc_shared_mtimes_parse(const char *text, uint64_t key, int64_t *mtime_ns)
{
    struct mtime_record record;
    if (mtimes_parse(text, &record) < 0 || record.key != key)
        return false;
    *mtime_ns = record.mtime_ns;
    return true;
}

bool zc_shared_mtimes_find(struct zc_shared_mtimes *table, uint64_t key,
                           const struct zc_attr *stored, int64_t *mtime_ns)
{
    pthread_mutex_lock(&table->lock);
    const struct mtime_record record = *mtimes_slot(table, key);
    pthread_mutex_unlock(&table->lock);
    if (record.key != key || record.version != mtimes_hash_version(stored))
        return false;
    if (zc_shared_mtimes_stored_again(stored->mtime_ns, record.stored_ns))
        return false;
    *mtime_ns = record.mtime_ns;
    return true;
}

bool zc_shared_mtimes_is_empty(const struct zc_shared_mtimes *table)
{
    return !table || !table->used;
}

/* ------------------------------------------------------------------ directories */

/* Separates a directory's key from that of a file with the same path. */
static uint64_t mtimes_as_directory(uint64_t key)
{
    return zc_hash64(key, "/", 1);
}

uint64_t zc_shared_mtimes_dir_key(const char *source, const char *dir, const char *path)
{
    return mtimes_as_directory(zc_shared_mtimes_key(source, dir, path));
}

uint64_t zc_shared_mtimes_parent_key(const char *source, const char *path)
{
    const char *slash = strrchr(path, '/');
    size_t len = slash ? (size_t)(slash - path) : 0;
    return mtimes_as_directory(mtimes_hash_path(zc_shared_mtimes_key(source, "", ""), path, len));
}

void zc_shared_mtimes_edit_dir(struct zc_shared_mtimes *table, uint64_t key, int64_t at_ns,
                               char text[ZC_MTIME_RECORD_CHARS + 1])
{
    const struct mtime_record record = {
        .key = key, .version = MTIMES_DIR_EDITED, .sequence = (uint64_t)at_ns, .mtime_ns = at_ns};
    mtimes_offer(table, &record);
    mtimes_format(&record, text);
}

void zc_shared_mtimes_set_dir(struct zc_shared_mtimes *table, uint64_t key, int64_t mtime_ns,
                              char text[ZC_MTIME_RECORD_CHARS + 1])
{
    const struct mtime_record record = {
        .key = key, .version = MTIMES_DIR_SET, .mtime_ns = mtime_ns};
    mtimes_put(table, record, text);
}

int64_t zc_shared_mtimes_find_dir(struct zc_shared_mtimes *table, uint64_t key)
{
    pthread_mutex_lock(&table->lock);
    const struct mtime_record record = *mtimes_slot(table, key);
    pthread_mutex_unlock(&table->lock);
    return record.key == key ? record.mtime_ns : 0;
}

bool zc_shared_mtimes_parse_dir(const char *text, struct zc_dir_record *out)
{
    struct mtime_record record;
    if (mtimes_parse(text, &record) < 0 || text[ZC_MTIME_RECORD_CHARS] ||
        (record.version != MTIMES_DIR_EDITED && record.version != MTIMES_DIR_SET))
        return false;
    *out = (struct zc_dir_record){.key = record.key,
                                  .sequence = record.sequence,
                                  .mtime_ns = record.mtime_ns,
                                  .sets = record.version == MTIMES_DIR_SET};
    return true;
}

/* ------------------------------------------------------------------ whole tables */

void zc_shared_mtimes_encode(struct zc_shared_mtimes *table, struct zc_buf *out)
{
    for (size_t i = 0; i < MTIMES_SETS && table->used; i++) {
        struct mtime_record set[MTIMES_WAYS];
        pthread_mutex_lock(&table->lock);
        memcpy(set, table->sets[i], sizeof(set));
        pthread_mutex_unlock(&table->lock);
        for (size_t way = 0; way < MTIMES_WAYS && set[way].sequence; way++) {
            char text[ZC_MTIME_RECORD_CHARS + 1];
            mtimes_format(&set[way], text);
            zc_buf_adds(out, text);
        }
    }
}

int zc_shared_mtimes_merge(struct zc_shared_mtimes *table, const char *text, size_t n)
{
    for (size_t at = 0; at < n; at += ZC_MTIME_RECORD_CHARS) {
        struct mtime_record record;
        if (n - at < ZC_MTIME_RECORD_CHARS || mtimes_parse(text + at, &record) < 0)
            return -EBADMSG;
        mtimes_offer(table, &record);
    }
    return 0;
}
