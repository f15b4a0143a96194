/* SPDX-License-Identifier: Apache-2.0 */
/* Counting, writing and reading of the sizes of a cache's sources. */
#include "data/cache/cache_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#define SIZES_FILE "source.sizes"
#define SIZES_TEMPORARY SIZES_FILE ".new"

_Static_assert(sizeof(struct source_size) == 16, "the struct is a stored format");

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
    return s->at ? 0 : -ENOMEM;
}

void source_sizes_add(struct source_sizes *s, const char *source, size_t len, uint64_t bytes)
{
    if (!s->at)
        return;
    uint64_t hash = sizes_hash(source, len);
    size_t i = 0;
    while (i < s->n && s->at[i].hash != hash)
        i++;
    if (i == SOURCE_SIZES_MAX)
        return;
    uint64_t before = s->at[i].bytes, after = before + bytes;
    /* Writing at each power of two keeps the file of a killed daemon within a factor of two. */
    s->outdated |= i == s->n || (before ^ after) > before;
    s->at[i] = (struct source_size){hash, after};
    s->n = ZC_MAX(s->n, i + 1);
}

/* After a failure the previous file remains, which at worst costs a download. */
static void sizes_write(int dir, const struct source_size *file, size_t n)
{
    zc_autoclose int fd =
        openat(dir, SIZES_TEMPORARY, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    size_t len = n * sizeof(*file);
    if (fd < 0 || write(fd, file, len) != (ssize_t)len ||
        renameat(dir, SIZES_TEMPORARY, dir, SIZES_FILE) < 0)
        unlinkat(dir, SIZES_TEMPORARY, 0);
}

void source_sizes_save(struct zc_cache *c, bool closing)
{
    struct source_sizes *s = &c->source_sizes;
    struct source_size file[SOURCE_SIZES_MAX + 1];
    size_t n = 0;
    if (!s->at || !c->keep || c->handed_over || zc_cache_is_bypassed(c))
        return;
    pthread_mutex_lock(&c->lock);
    if (s->outdated || closing) {
        file[n++] = (struct source_size){SOURCE_SIZES_MAGIC, c->used};
        /* A daemon may be killed just after its first download, so no source counts as empty yet. */
        for (size_t i = 0; i < s->n; i++)
            file[n++] = (struct source_size){s->at[i].hash, s->at[i].bytes + !closing};
    }
    s->outdated = false;
    pthread_mutex_unlock(&c->lock);
    if (n)
        sizes_write(c->store->dirfd, file, n);
}

uint64_t source_sizes_match(int dir, const struct zc_cache_config *cfg, uint64_t *used)
{
    struct source_size file[SOURCE_SIZES_MAX + 1];
    zc_autoclose int fd = openat(dir, SIZES_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    ssize_t len = fd < 0 ? -1 : read(fd, file, sizeof(file));
    if (len < (ssize_t)sizeof(*file) || file[0].hash != SOURCE_SIZES_MAGIC)
        return 0;
    uint64_t bytes = 0;
    for (size_t i = 0; i < cfg->n_sources; i++) {
        uint64_t hash = sizes_hash(cfg->sources[i], strlen(cfg->sources[i]));
        for (size_t j = 1; j < (size_t)len / sizeof(*file); j++) {
            if (file[j].hash == hash) {
                bytes += file[j].bytes;
                file[j].bytes = 0; /* a mount may have a source twice */
            }
        }
    }
    *used = file[0].bytes;
    return bytes;
}
