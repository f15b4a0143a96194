/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for step-by-step tests of the fetcher. A scripted backend holds each GET until the test
 * feeds it data and completes it.
 */
#ifndef ZC_TESTS_FETCHTEST_H
#define ZC_TESTS_FETCHTEST_H

#include "cachetest.h"
#include "data/fetch/fetch.h"

#include <pthread.h>

#define FT_SIZE (3 * CT_CHUNK + 5000)
#define FT_GETS 256 /* enough for one request per block */

struct ft_script {
    struct zc_backend be;
    struct zc_backend_stats stats;
    pthread_mutex_t lock;
    struct zc_req *get[FT_GETS]; /* NULL once that GET has completed */
    uint64_t fed[FT_GETS];
    unsigned n, cancels;
};

struct ft_world {
    char *dir;
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    struct zc_fetch_src *src;
    struct ft_script *s;
};

/* Responses arrive on an event loop, and so pass through the disk threads, as those of an HTTP store
 * do. Otherwise the test's thread writes them, as the thread of a directory source does. */
extern bool ft_on_event_loop;
/* Runs an array of tests in both ways, and returns 1 if one fails. */
#define FT_RUN_TESTS(tests)                                                                        \
    (cmocka_run_group_tests(tests, NULL, NULL) ||                                                  \
     (ft_on_event_loop = true, cmocka_run_group_tests(tests, NULL, NULL)))

/* Creates a cache and a fetcher. A cache_size of 0 gives ample space. */
void ft_open(struct ft_world *w, uint64_t cache_size);
/* Like ft_open, but reuses an existing cache directory and takes ownership of its path. */
void ft_open_at(struct ft_world *w, char *take_dir, uint64_t cache_size);
void ft_close(struct ft_world *w);
/* Opens object "a", of FT_SIZE bytes. */
struct zc_object *ft_object(struct ft_world *w, const char *version);
/* Delivers the next n bytes of GET number i, using the data pattern of object 1. */
int ft_feed(struct ft_world *w, unsigned i, uint64_t n);
void ft_end(struct ft_world *w, unsigned i, int err);
/* Delivers the remaining data of GET number i and completes it. */
void ft_serve(struct ft_world *w, unsigned i);
/* Serves all pending GETs, including those that are started as a result. */
void ft_serve_all(struct ft_world *w);

struct ft_want {
    struct zc_waiter w;
    unsigned done;
    int err;
};

/* Calls zc_object_request, and records the completion in x. */
int ft_want(struct zc_object *o, struct ft_want *x, uint64_t off, uint64_t len, bool exact);
/* Returns true if this range is available and has the correct data. */
bool ft_good(struct zc_object *o, uint64_t off, size_t len);

#endif
