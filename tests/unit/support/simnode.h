/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated node: the real vfs, fetcher and cache with the daemon's default sizes, on one thread
 * and in virtual time. The store and all background work finish between two reads, so the results
 * are exact. File content is neither copied nor hashed, so gigabytes cost milliseconds.
 *
 * The store has two copies of one data set, and the files of a neighbor that fill the cache. For a
 * story (stories.h), it has a list of directories instead.
 */
#ifndef ZC_TESTS_SIMNODE_H
#define ZC_TESTS_SIMNODE_H

#include "yardstick.h"

#define SIM_CACHE ZC_GIB
#define SIM_MEMORY (256 * ZC_MIB) /* --buffer-memory */
#define SIM_LEVELS 3
#define SIM_ABANDON_S 900U

enum sim_format { SIM_PLAIN, SIM_SAFETENSORS, SIM_PARQUET };

/* A directory of equal files. */
struct sim_dir {
    const char *path; /* NULL ends a list */
    unsigned files;
    uint64_t size;
};

/* A data set. Its files are numbered in listing order. */
struct sim_layout {
    unsigned fanout[SIM_LEVELS]; /* entries per directory at each level; the last has the files */
    uint64_t size;               /* of each file */
    /* A sample has this many consecutive files. The first `used` have one suffix, and the others
     * another. 0 means 1. */
    unsigned sample, used;
    bool words; /* the files have unique names, even without their digits */
    enum sim_format format;
    const struct sim_dir *dirs; /* sorted by path; replaces all other members */
};

struct sim_cost {
    uint64_t misses; /* reads that waited for the store */
    uint64_t requests, downloaded, read;
    uint64_t repeated; /* the part of `downloaded` that had been downloaded before */
    uint64_t counted;  /* the same according to the cache's statistics */
};

struct sim_node;
struct sim_file;

/* The layout must outlive the node. One node may exist at a time. */
struct sim_node *sim_new(const struct sim_layout *layout, bool prefetch);
void sim_free(struct sim_node *n);
unsigned sim_files(const struct sim_layout *layout);
/* Returns the cost since the previous call. */
struct sim_cost sim_take_cost(struct sim_node *n);
void sim_wait(struct sim_node *n, unsigned seconds);
/* Restarts the daemon with a kept cache. No file may be open. */
void sim_remount(struct sim_node *n);
/* Returns the trace of all reads so far. */
struct trace *sim_trace(struct sim_node *n);
/* Acts like `zcache warm` for the first files of a directory. */
void sim_warm(struct sim_node *n, const struct sim_dir *dir, unsigned files);

/* Lets the neighbor read all its files, or warm seven eighths of them. */
void sim_neighbor_read(struct sim_node *n);
void sim_neighbor_warm(struct sim_node *n);
uint64_t sim_neighbor_cached_bytes(struct sim_node *n);
/* Ends the trace, and charges a download for each of the neighbor's files that has left the cache. */
void sim_neighbor_return(struct sim_node *n);

/* These act like fs/file. Numbers from sim_files on belong to the second copy of the data set. */
struct sim_file *sim_open(struct sim_node *n, unsigned number);
struct sim_file *sim_open_in(struct sim_node *n, const struct sim_dir *dir, unsigned number);
void sim_read(struct sim_file *f, uint64_t off, uint64_t len);
void sim_close(struct sim_file *f);

#endif
