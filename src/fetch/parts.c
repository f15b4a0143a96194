/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How much one GET asks for ahead of a reader.
 *
 * Some stores give each connection so much and no more (S3: 50 to 100 MB/s), and the window ahead
 * of a reader has to be cut into many GETs to be filled fast. Others give one connection all they
 * have; then each GET more is work for both ends that brings nothing. Which it is shows in what a
 * connection brings while few are open, and they are few at first, because the window grows with
 * what was read: a part is what a connection brought lately in PARTS_NS, between what the backend
 * says is the least and the most. When the source's connections share what there is, parts stay
 * long as long as the whole window comes in less than PARTS_NS, and shrink to the least otherwise.
 * Where bytes go to memory, because the cache has no room, GETs are cut to what fits (memory.c).
 */
#include "fetch/internal.h"

#define PARTS_NS (160 * ZC_NS_PER_MS)
#define PARTS_MANY 16u /* GETs at a time fill a network: a longer range gets longer ones */
#define PARTS_SAMPLE (8 * ZC_MIB) /* of less than that much may have waited in the socket */

uint64_t fetch_part(const struct zc_fetch_src *s)
{
    uint64_t cs = s->fetch->cfg.chunk_size;
    uint64_t part = atomic_load_explicit(&s->part, memory_order_relaxed);
    return ZC_MAX((part + cs / 2) / cs * cs, cs);
}

uint64_t fetch_part_of(const struct zc_fetch_src *s, uint64_t len)
{
    return ZC_MAX(fetch_part(s), ZC_MIN(len / PARTS_MANY, s->part_most));
}

void fetch_part_init(struct zc_fetch_src *s, uint64_t least, uint64_t most)
{
    s->part_least = ZC_MAX(least, s->fetch->cfg.chunk_size);
    s->part_most = ZC_MAX(ZC_MIN(most, s->fetch->cfg.memory), s->part_least);
    atomic_store(&s->part, s->part_least);
}

void fetch_part_learn(struct zc_fetch_src *s, uint64_t bytes, int64_t ns)
{
    if (s->part_least == s->part_most || bytes < PARTS_SAMPLE)
        return;
    double fits = (double)bytes * (double)PARTS_NS / (double)ZC_MAX(ns, (int64_t)1);
    uint64_t brought = (uint64_t)ZC_MIN(fits, (double)s->part_most);
    uint64_t part = atomic_load_explicit(&s->part, memory_order_relaxed);
    /* Half of what was known stays. A sample that is lost to another thread's is no loss. */
    part = ZC_MAX((part + brought) / 2, s->part_least);
    atomic_store_explicit(&s->part, part, memory_order_relaxed);
}
