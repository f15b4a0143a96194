/* SPDX-License-Identifier: Apache-2.0 */
/*
 * All that one process hands to the next one, which goes on with it: `zcache upgrade`. Each module has one
 * function that goes through all that it has, for both directions, so that nothing is read in another way
 * than it was written. It lies in a file in memory, and ends with the two.
 */
#ifndef ZC_STATE_H
#define ZC_STATE_H

#include "base/base.h"

/* Of all that is written, by any module: raise it with each change, also of a struct that is written as
   a whole. Programs with different numbers do not take over from each other. */
#define ZC_STATE_FORMAT 10

struct zc_state {
    bool loads;
    int err; /* the first error; values that are loaded after it are 0 */
    /* private */
    int fd;
    char *p;
    size_t at, len;
    int *fds; /* descriptors that go along with the file, by their numbers */
    uint32_t n_fds;
};

/* Begins to save. 0 or negative errno. */
int zc_state_save(struct zc_state *s);
/* The descriptor of what was saved, which the caller closes, or negative errno. Ends it. */
int zc_state_saved(struct zc_state *s);
/* Begins to load. fd stays the caller's. */
int zc_state_load(struct zc_state *s, int fd);
/* Before zc_state_saved: the descriptors that the loader needs as well. They stay whose they are; caller frees the
   array. */
int *zc_state_fds(struct zc_state *s, uint32_t *n);
/* After zc_state_load: takes over the array and its descriptors. */
void zc_state_bring(struct zc_state *s, int *take, uint32_t n);
/* Ends that, or a save that is given up. */
void zc_state_end(struct zc_state *s);

/* Saves or loads n bytes. */
void zc_state_bytes(struct zc_state *s, void *p, size_t n);
/* The same with their number, so that most changes that nobody has counted are noticed. */
void zc_state_value(struct zc_state *s, void *p, size_t n);
#define ZC_STATE(s, value) zc_state_value(s, &(value), sizeof(value))
#define ZC_STATE_ATOMIC(s, value)                                                                  \
    do {                                                                                           \
        __typeof__(atomic_load(&(value))) v_ = atomic_load(&(value));                              \
        ZC_STATE(s, v_);                                                                           \
        atomic_store(&(value), v_);                                                                \
    } while (0)
/* A text or NULL. A loaded one is the caller's; *text is not freed before. */
void zc_state_text(struct zc_state *s, char **text);
/* An open file, -1 for none: the loader opens it once more, so that each has a place and locks of its own. */
void zc_state_file(struct zc_state *s, int *fd);
/* A socket: the loader has the very same one, which is the caller's. */
void zc_state_socket(struct zc_state *s, int *fd);
/* Here begins what a module has. Fails if the loader expects something else here. */
void zc_state_part(struct zc_state *s, const char *name);
/* Notes the first error. */
void zc_state_fail(struct zc_state *s, int err);

#endif
