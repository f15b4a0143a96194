/* SPDX-License-Identifier: Apache-2.0 */
/* Feedback for directory prefetch: how the small files below each directory are read, and whether
 * the prefetched ones are used. The functions take a pinned directory and are called without locks,
 * on any thread. They do not block. */
#ifndef ZC_VFS_FEEDBACK_H
#define ZC_VFS_FEEDBACK_H

#include <stdbool.h>
#include <stdint.h>

#define FEEDBACK_LEVELS 4U
#define FEEDBACK_BRANCHES 3U

struct read_order;
struct vfs_dir;
struct zc_vfs;

/* The state of one directory, which covers its whole subtree. Under vfs_dir.lock. */
struct prefetch_feedback {
    uint64_t read;      /* bytes of the files that were opened uncached or newly prefetched */
    uint64_t unread;    /* bytes of the prefetched files that were not opened yet */
    uint64_t passed;    /* the part of `unread` that a reader in listing order has left behind */
    uint64_t kinds;     /* the union of feedback_kind over the files that were read */
    uint32_t positions; /* one bit for their index, modulo 32, in the subdirectories */
    /* The entries through which those files were reached. A visit ends when the entry changes. */
    uint32_t last, lowest, highest;
    uint32_t turns;    /* one bit per recent visit: it was a long jump that changed the direction */
    uint64_t advances; /* likewise: it raised `highest` */
    uint8_t visits;    /* saturates */
    bool backward;     /* the direction of the last jump */
    /* Proof that the files are not read in listing order. */
    bool unordered;
    uint8_t reads;            /* saturates */
    uint32_t read_s;          /* vfs time of the last read */
    struct read_order *order; /* owned; NULL after the proof */
    /* By depth below this directory: the entries that may be prefetched early, and the low bits of
     * the entry through which that credit was last earned. */
    int16_t credit[FEEDBACK_LEVELS];
    uint16_t earned_by[FEEDBACK_LEVELS];
    /* The last subdirectories with downloads, the latest first, and the vfs time of that download. */
    struct branch {
        uint32_t entry; /* its index + 1 */
        float bytes;    /* its estimated size */
    } branches[FEEDBACK_BRANCHES];
    uint32_t download_s;
    bool after_pause;    /* the downloads in branches[0] began after a pause of all reads */
    uint8_t large_opens; /* of uncached large files; saturates */
};

/* The feedback for a prefetch. Every directory with enough visits counts as a data set, and the
 * nearest one decides. */
struct data_set {
    uint64_t headroom; /* the bytes that a limited prefetch may still download */
    bool is_known;     /* it has had enough visits to show the order of its readers */
    bool jumps;        /* see feedback_jumps */
    bool shuffled;     /* its readers jump, and are proven not to be workers in listing order */
};

/* Returns the positions that a job avoids in the subdirectories, which have n entries, as one does
 * that takes every third frame of its clips. Under the directory's lock. */
uint32_t feedback_unused_positions(const struct prefetch_feedback *f, uint32_t n);

/* Returns a Bloom filter of one name without its digits, which samples tend to have in common. */
uint64_t feedback_kind(const char *name);

/* Records that entry `index`, a file, was opened uncached or newly prefetched. */
void feedback_note_read(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, uint64_t size,
                        uint64_t kind);
/* Adds to the unread bytes of a directory and its ancestors. `bytes` may be negative. */
void feedback_add_unread(struct zc_vfs *v, struct vfs_dir *d, int64_t bytes);
/* Records that one open has left so many prefetched bytes behind. Up to the cost of the miss that
 * they have saved, they stop counting toward the limit. */
void feedback_note_passed(struct zc_vfs *v, struct vfs_dir *d, uint64_t bytes);

struct data_set feedback_of_data_set(struct zc_vfs *v, struct vfs_dir *d);
/* Returns true if the recent visits jump back and forth. Workers in listing order may do that too. */
bool feedback_jumps(const struct prefetch_feedback *f);

/* Earns credit, because a prefetched entry of d was opened. */
void feedback_earn(struct zc_vfs *v, struct vfs_dir *d);
/* Spends credit on prefetching entries of d early. Returns the kinds of files that the data set's
 * readers use, or 0 if there is not enough credit. */
uint64_t feedback_spend(struct zc_vfs *v, struct vfs_dir *d, unsigned entries);

/* Estimates of the bytes in a data set. */
struct data_set_size {
    uint64_t likely;
    uint64_t cautious; /* includes the directories that a job has not had time to reach */
};
/* Records that files of d are being downloaded. `large`: a reader has opened a large one. */
struct data_set_size feedback_note_download(struct zc_vfs *v, struct vfs_dir *d, bool large);

#endif
