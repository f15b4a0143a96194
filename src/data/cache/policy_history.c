/* SPDX-License-Identifier: Apache-2.0 */
/* The history of evicted objects (ghost entries): a set-associative hash table that grows with the
 * cache. */
#include "data/cache/policy_history.h"

#include <errno.h>
#include <sys/mman.h>

#define WAYS 8
#define HISTORY_MIN ((size_t)64 << 10)
#define HISTORY_MAX ((size_t)2 << 20)
#define SPLIT_STEP 64  /* buckets that one call splits */
#define KEYS_WANTED 16 /* entries per resident object */
#define KEYS_NEEDED 8  /* with fewer entries per object, only a sample of keys is tracked */

int history_init(struct history *h)
{
    /* The table grows in place. Only the pages that it writes take memory. */
    void *all = mmap(NULL, HISTORY_MAX * sizeof(*h->of), PROT_READ | PROT_WRITE,
                     MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (all == MAP_FAILED)
        return -ENOMEM;
    madvise(all, HISTORY_MAX * sizeof(*h->of), MADV_NOHUGEPAGE);
    *h = (struct history){.of = all, .n = HISTORY_MIN};
    return 0;
}

void history_free(struct history *h)
{
    munmap(h->of, HISTORY_MAX * sizeof(*h->of));
}

bool history_keeps(const struct history *h, uint32_t hash)
{
    return h->sample == 0 || hash >> (32 - h->sample) == 0;
}

static struct ghost *history_bucket(const struct history *h, uint32_t hash)
{
    size_t buckets = h->n / WAYS, lower = hash & (buckets / 2 - 1);
    return &h->of[(lower < h->unsplit ? lower : hash & (buckets - 1)) * WAYS];
}

void history_put(struct history *h, uint32_t now, uint32_t hash, uint32_t last, uint8_t code)
{
    struct ghost *b = history_bucket(h, hash), *to = b;
    for (int i = 0; i < WAYS; i++) {
        if (b[i].tag == 0 || b[i].tag >> 8 == hash >> 8) {
            to = &b[i];
            break;
        }
        if (now - b[i].last > now - to->last)
            to = &b[i];
    }
    *to = (struct ghost){.last = last, .tag = (hash & ~(uint32_t)255) | code};
}

bool history_take(struct history *h, uint32_t hash, struct ghost *out)
{
    struct ghost *b = history_bucket(h, hash);
    for (int i = 0; i < WAYS; i++) {
        if (b[i].tag && b[i].tag >> 8 == hash >> 8) {
            *out = b[i];
            b[i].tag = 0;
            return true;
        }
    }
    return false;
}

/* Moves the entries of one more bucket that belong in the upper half of the table. */
static void history_split(struct history *h, uint32_t now)
{
    size_t number = --h->unsplit;
    struct ghost *b = &h->of[number * WAYS];
    for (int i = 0; i < WAYS; i++) {
        /* The tag lacks the low 8 bits of the hash; recover them from the bucket number. */
        uint32_t hash = (b[i].tag & ~(uint32_t)255) | (number & 255);
        if (b[i].tag && history_bucket(h, hash) != b) {
            history_put(h, now, hash, b[i].last, (uint8_t)(b[i].tag & 255));
            b[i].tag = 0;
        }
    }
}

void history_grow(struct history *h, uint32_t now, size_t residents)
{
    while (residents * KEYS_NEEDED >> h->sample > HISTORY_MAX)
        h->sample++;
    if (!h->unsplit && residents * KEYS_WANTED > h->n && h->n < HISTORY_MAX) {
        h->unsplit = h->n / WAYS;
        h->n *= 2;
    }
    for (int i = 0; i < SPLIT_STEP && h->unsplit; i++)
        history_split(h, now);
}
