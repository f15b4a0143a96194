/* SPDX-License-Identifier: Apache-2.0 */
/* The access patterns of data loaders and other programs, for a simulated node. */
#include "readers.h"

#include "read_traces.h"

#define WORKERS_MAX 32U
#define BATCHED_WORKERS 4U
#define BATCHED_BATCH 16U
#define HEADER (4 * ZC_KIB)

unsigned random_below(uint64_t *state, uint64_t limit)
{
    *state = *state * 6364136223846793005ULL + 1442695040888963407ULL;
    return (unsigned)((*state >> 24) % limit);
}

static void read_head(struct sim_node *n, unsigned number, uint64_t length)
{
    struct sim_file *f = sim_open(n, number);
    sim_read(f, 0, length);
    sim_close(f);
}

unsigned *order_samples(const struct pattern *p, unsigned count, unsigned total, uint64_t seed)
{
    unsigned *order = calloc(total, sizeof(*order)), stride = ZC_MAX(p->stride, 1U);
    for (unsigned i = 0; i < total; i++)
        order[i] = i;
    for (unsigned i = 0, next = 0; i < count; i++) {
        switch (p->order) {
        case SHUFFLED: {
            unsigned other = i + random_below(&seed, total - i), sample = order[other];
            order[other] = order[i];
            order[i] = sample;
            break;
        }
        case IN_ORDER:
            order[i] = i * stride;
            break;
        case REVERSED:
            order[i] = total - 1 - i * stride;
            break;
        case FILTERED:
            order[i] = i * stride + random_below(&seed, stride);
            break;
        case RANDOM:
            while (random_below(&seed, total - next) >= count - i)
                next++;
            order[i] = next++;
            break;
        case BATCHED:
            order[i] = (i - i % (BATCHED_BATCH * BATCHED_WORKERS) +
                        i % BATCHED_WORKERS * BATCHED_BATCH + i / BATCHED_WORKERS % BATCHED_BATCH) *
                       stride;
            break;
        }
    }
    return order;
}

/* A random worker reads its next file, at most two batches ahead of the slowest. */
void read_files(struct sim_node *n, const struct sim_layout *l, const struct pattern *p,
                uint64_t seed)
{
    unsigned files = ZC_MAX(l->sample, 1U), used = ZC_MAX(l->used, 1U);
    unsigned workers = ZC_MAX(p->workers, 1U), batch = ZC_MAX(p->batch, 1U);
    unsigned total = sim_files(l) / files;
    unsigned count = p->samples ? p->samples : total / ZC_MAX(p->stride, 1U);
    zc_autofree unsigned *order = order_samples(p, count, total, seed);
    unsigned done[WORKERS_MAX] = {0}, share = count / workers * used;
    for (unsigned slowest = 0; slowest < share;) {
        unsigned worker = random_below(&seed, workers), nth = done[worker] / used;
        if (done[worker] == share || done[worker] >= slowest + 2 * batch * used)
            continue;
        unsigned sample = order[(nth / batch * workers + worker) * batch + nth % batch];
        unsigned file = done[worker]++ * (p->scrambles ? 7 : 1) % used;
        read_head(n, sample * files + file, p->length ? p->length : l->size);
        slowest = share;
        for (unsigned i = 0; i < workers; i++)
            slowest = ZC_MIN(slowest, done[i]);
    }
}

void read_records(struct sim_node *n, const struct sim_layout *l, const struct pattern *p,
                  uint64_t seed)
{
    unsigned files = sim_files(l) * (p->both_copies ? 2 : 1);
    uint64_t span = p->span ? p->span : l->size;
    zc_autofree struct sim_file **open = calloc(files, sizeof(struct sim_file *));
    for (unsigned i = 0; i < p->samples; i++) {
        unsigned number =
            p->order == IN_ORDER ? i * files / p->samples : random_below(&seed, files);
        if (!open[number])
            open[number] = sim_open(n, number);
        if (p->header)
            sim_read(open[number], 0, HEADER);
        if (p->footer)
            sim_read(open[number], l->size - HEADER, HEADER);
        sim_read(open[number], random_below(&seed, (span - p->length) / HEADER) * HEADER,
                 p->length);
        if (!p->keeps_open)
            sim_close(zc_steal_ptr(&open[number]));
    }
    for (unsigned i = 0; i < files; i++) {
        if (open[i])
            sim_close(open[i]);
    }
}

void read_reopening(struct sim_node *n, const struct sim_layout *l, const struct pattern *p,
                    uint64_t seed)
{
    for (uint64_t off = 0; off < l->size; off += p->length) {
        struct sim_file *f = sim_open(n, 0);
        sim_read(f, off, p->length);
        sim_close(f);
    }
}

void read_trace(struct sim_node *n, const struct sim_layout *l, const struct pattern *p,
                uint64_t seed)
{
    for (unsigned number = 0; number < sim_files(l); number++) {
        struct sim_file *f = sim_open(n, number);
        for (const char *text = trace_named(p->trace)->groups; *text;) {
            struct read_group g = trace_next_group(&text);
            if (g.prefix == '/') {
                sim_close(f);
                f = sim_open(n, number);
            }
            for (uint64_t i = 0; i < g.times; i++, g.off += (uint64_t)g.step)
                sim_read(f, g.off, g.len);
        }
        sim_close(f);
    }
}

void read_used_files_then_others(struct sim_node *n, const struct sim_layout *l,
                                 const struct pattern *p, uint64_t seed)
{
    unsigned samples = sim_files(l) / l->sample;
    read_files(n, l, p, seed);
    for (unsigned i = 0; i < samples; i++)
        read_head(n, i * 37 % samples * l->sample + l->used, l->size);
}

void read_epoch_then_other_tree(struct sim_node *n, const struct sim_layout *l,
                                const struct pattern *p, uint64_t seed)
{
    read_files(n, l, p, seed);
    for (unsigned i = 0; i < l->fanout[0]; i++)
        read_head(n, sim_files(l) + i * l->fanout[1], l->size);
}

void read_randomly_then_in_order(struct sim_node *n, const struct sim_layout *l,
                                 const struct pattern *p, uint64_t seed)
{
    unsigned files = sim_files(l);
    for (unsigned i = 0; i < p->samples; i++)
        read_head(n, random_below(&seed, files / 10 * 8), l->size);
    for (unsigned i = files / 10 * 9; i < files; i++)
        read_head(n, i, l->size);
}

/* The scan begins halfway, in the second copy. */
void read_randomly_beside_a_scan(struct sim_node *n, const struct sim_layout *l,
                                 const struct pattern *p, uint64_t seed)
{
    for (unsigned i = 0; i < p->samples; i++) {
        read_head(n, random_below(&seed, sim_files(l)), l->size);
        if (i >= p->samples / 2)
            read_head(n, sim_files(l) + i - p->samples / 2, l->size);
    }
}

void read_part_then_other_tree(struct sim_node *n, const struct sim_layout *l,
                               const struct pattern *p, uint64_t seed)
{
    for (unsigned i = 0; i < 10; i++) /* makes the root a data set */
        read_head(n, i % 2 * sim_files(l) + i * 21 % 50, l->size);
    read_files(n, l, p, seed);
    for (unsigned i = 0; i < 300; i++)
        read_head(n, sim_files(l) + random_below(&seed, 512), l->size);
}
