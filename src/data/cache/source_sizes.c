/* SPDX-License-Identifier: Apache-2.0 */
/* Counting, writing and reading of the sizes of a cache's sources. */
#include "data/cache/cache_priv.h"

#include "base/replace.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#define SIZES_FILE "source.sizes"

struct sizes_file {
    uint64_t magic, used, configured;
    struct source_size at[SOURCE_SIZES_MAX];
};
#define SIZES_HEADER offsetof(struct sizes_file, at)

_Static_assert(sizeof(struct source_size) == 16 && SIZES_HEADER == 24, "a stored format");

static uint64_t sizes_hash(const char *source, size_t len)
{
    return zc_hash64(0, source, ZC_MIN(len, (size_t)REC_STRING_MAX)); /* as the index cuts it */
}

int source_sizes_init(struct source_sizes *s, const struct zc_cache_config *cfg)
{
    if (!cfg->n_sources)
        return 0;
    s->at = calloc(SOURCE_SIZES_MAX, sizeof(*s->at));
    for (size_t i = 0; i < cfg->n_sources; i++)
        source_sizes_add(s, cfg->sources[i], strlen(cfg->sources[i]), 0);
    s->configured = s->n;
    return s->at ? 0 : -ENOMEM;
}

uint16_t source_sizes_add(struct source_sizes *s, const char *source, size_t len, uint64_t bytes)
{
    if (!s->at)
        return 0;
    uint64_t hash = sizes_hash(source, len);
    size_t i = 0;
    while (i < s->n && s->at[i].hash != hash)
        i++;
    if (i == SOURCE_SIZES_MAX)
        return 0;
    uint64_t before = s->at[i].bytes, after = before + bytes;
    /* Writing at each power of two keeps the file of a killed daemon within a factor of two. */
    s->outdated |= i == s->n || (before ^ after) > before;
    s->at[i] = (struct source_size){hash, after};
    s->n = ZC_MAX(s->n, i + 1);
    return (uint16_t)(i + 1);
}

/* Replaces the estimates with the space that the resident objects take. Under the lock. */
static void sizes_recount(struct zc_cache *c)
{
    struct source_sizes *s = &c->source_sizes;
    for (size_t i = 0; i < s->n; i++)
        s->at[i].bytes = 0;
    for (uint32_t n = 0; n < c->table.top; n++) {
        const struct slot *slot = table_slot(&c->table, n);
        if (slot->used && slot->source && !(slot->flags & SLOT_RETIRED))
            s->at[slot->source - 1].bytes += slot->bytes;
    }
}

/* After a failure the previous file remains, which at worst costs a download. */
static void sizes_write(int dir, const struct sizes_file *file, size_t len)
{
    zc_replace(&(struct zc_replacement){dir, SIZES_FILE}, file, len);
}

void source_sizes_save(struct zc_cache *c, bool closing)
{
    struct source_sizes *s = &c->source_sizes;
    if (!s->at || !c->keep || c->handed_over || zc_cache_is_bypassed(c))
        return;
    struct sizes_file file = {.magic = SOURCE_SIZES_MAGIC, .configured = s->configured};
    size_t n = 0;
    pthread_mutex_lock(&c->lock);
    if (closing)
        sizes_recount(c);
    if (s->outdated || closing) {
        file.used = c->used;
        /* A daemon may be killed just after its first download, so no source counts as empty yet. */
        for (; n < s->n; n++)
            file.at[n] = (struct source_size){s->at[n].hash, s->at[n].bytes + !closing};
    }
    s->outdated = false;
    pthread_mutex_unlock(&c->lock);
    if (n)
        sizes_write(c->store->dirfd, &file, SIZES_HEADER + n * sizeof(*file.at));
}

static bool sizes_is_wanted(const struct zc_cache_config *cfg, uint64_t hash)
{
    for (size_t i = 0; i < cfg->n_sources; i++) {
        if (sizes_hash(cfg->sources[i], strlen(cfg->sources[i])) == hash)
            return true;
    }
    return false;
}

struct source_match source_sizes_match(int dir, const struct zc_cache_config *cfg)
{
    struct sizes_file file;
    zc_autoclose int fd = openat(dir, SIZES_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    ssize_t len = fd < 0 ? -1 : read(fd, &file, sizeof(file));
    if (len < (ssize_t)SIZES_HEADER || file.magic != SOURCE_SIZES_MAGIC)
        return (struct source_match){0};
    struct source_match m = {.used = file.used};
    for (size_t i = 0; i < ((size_t)len - SIZES_HEADER) / sizeof(*file.at); i++) {
        if (sizes_is_wanted(cfg, file.at[i].hash))
            m.wanted += file.at[i].bytes;
        else if (i < file.configured)
            m.others += file.at[i].bytes;
    }
    /* The file of a killed daemon also counts data that was evicted or deleted. */
    m.others = ZC_MIN(m.others, m.used - ZC_MIN(m.used, m.wanted));
    return m;
}
