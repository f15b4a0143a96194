/* SPDX-License-Identifier: Apache-2.0 */
/* The access patterns of data loaders and other programs, for a simulated node. */
#ifndef ZC_TESTS_READERS_H
#define ZC_TESTS_READERS_H

#include "simnode.h"

enum order {
    SHUFFLED,
    IN_ORDER,
    REVERSED,
    FILTERED, /* in order, one random sample of every `stride` */
    RANDOM,   /* in order, each sample with a probability of 1 / `stride` */
    BATCHED,  /* in order, by four workers that advance through batches of 16 in step */
};

/* The parameters of an access pattern. Each reader uses some of them. */
struct pattern {
    unsigned samples; /* 0: the whole data set */
    enum order order;
    unsigned stride;         /* 0 means 1 */
    unsigned workers, batch; /* workers take batches in turn, and advance at random */
    uint64_t length;         /* of each read; 0: the whole file */
    bool header, footer;     /* each open reads these first */
    bool keeps_open;
    bool scrambles;    /* the files of a sample are read in no particular order */
    bool both_copies;  /* records come from both copies of the data set */
    uint64_t span;     /* and from so many bytes at the beginning of a file; 0: all */
    const char *trace; /* a name from read_traces.h */
};

unsigned random_below(uint64_t *state, uint64_t limit);
/* Returns the numbers of `count` samples out of `total`, in the pattern's order. The caller frees them. */
unsigned *order_samples(const struct pattern *p, unsigned count, unsigned total, uint64_t seed);

/* Runs one epoch. The seed selects the order and the offsets. */
typedef void reader_fn(struct sim_node *n, const struct sim_layout *l, const struct pattern *p,
                       uint64_t seed);

/* Reads the beginning, or all, of the used files of each sample. */
reader_fn read_files;
/* Reads records at random offsets: of random files, or IN_ORDER of one file after another. */
reader_fn read_records;
/* Scans the first file, and opens it again for each read. */
reader_fn read_reopening;
/* Replays a recorded trace on each file. */
reader_fn read_trace;

/* Programs that change their pattern, or follow another one. */
reader_fn read_used_files_then_others;
reader_fn read_epoch_then_other_tree;
reader_fn read_randomly_then_in_order;
reader_fn read_randomly_beside_a_scan;
reader_fn read_part_then_other_tree;

#endif
