/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for peer tests: one real node (0) with an in-memory source, and two fake nodes (1, 2)
 * that can misbehave. */
#ifndef ZC_TESTS_PEERTEST_H
#define ZC_TESTS_PEERTEST_H

#include "cachetest.h"
#include "httptest.h"
#include "membackend.h"
#include "cluster/peer/peer.h"

#define PT_SIZE ((uint64_t)300000)
#define PT_IDENTITY "mem://test"

enum pt_mode {
    FAKE_GOOD,
    FAKE_GOOD_FRAMES,
    FAKE_SHORT_ANSWERS, /* correct data, but less than requested */
    FAKE_BYTES,         /* one byte at a time */
    FAKE_FLIPPED,
    FAKE_FLIPPED_FRAMES,
    FAKE_OTHER_OBJECT,
    FAKE_OTHER_PLACE,
    FAKE_SWAPPED_OBJECT, /* another object's data and checksums, with correct headers */
    FAKE_SWAPPED_PLACE,  /* data and checksums of another offset */
    FAKE_OTHER_FRAMES,   /* valid frames, but for another offset */
    FAKE_TOO_MUCH,
    FAKE_NO_SUMS,
    FAKE_GARBAGE,
    FAKE_CUT,
    FAKE_CUT_FRAMES,
    FAKE_STALLED,
    FAKE_SILENT,
    FAKE_LATE,
    FAKE_TRICKLE, /* 25 KB per second */
    FAKE_TICKS,
    FAKE_BUSY,
    FAKE_ABSENT,
    FAKE_BROKEN,
    FAKE_REFERS, /* refers to the other fake */
    FAKE_REFERS_NOBODY,
    FAKE_LONG_HEADERS,
    FAKE_MODES
};

extern const char *const pt_mode_names[FAKE_MODES];

struct pt_world;

struct pt_fake {
    struct pt_world *w;
    struct ht_server *ht; /* NULL once a test has stopped it */
    _Atomic int mode;
    _Atomic int late_ms;     /* the delay for FAKE_LATE */
    unsigned node;           /* 1 or 2 */
    _Atomic unsigned doubts; /* requests that reported corrupt data from this fake */
    _Atomic unsigned notices;
    _Atomic unsigned changes; /* in all well-formed notices */
    char notice[4096];        /* the body of the last notice received */
    size_t notice_len;
};

struct pt_world {
    char *dir;
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    struct pt_fake fakes[3]; /* [0] is not used */
    struct zc_cluster *cluster;
    struct zc_peer *peer;
    struct zc_backend *mem, *be;
    char path[64];
    struct zc_digest object;
    _Atomic bool end;
};

/* A fixture that passes a struct pt_world as the test's state. */
int pt_setup(void **state);
int pt_setup_drains(void **state); /* the real node owns nothing */
int pt_teardown(void **state);
#define PT_TEST(f) cmocka_unit_test_setup_teardown(f, pt_setup, pt_teardown)

/* Selects a new object for which node `first` is the owner and node `second` ranks second (0 is the
 * real node). */
void pt_object(struct pt_world *w, unsigned first, unsigned second);
/* Sets the membership to the real node and the fakes numbered from `first`, with the given process
 * start time. */
void pt_nodes(struct pt_world *w, unsigned first, uint64_t started_ms);
/* Sets the membership so that fake 1 has left cleanly. */
void pt_left(struct pt_world *w);
/* Sets the membership so that fake 1 is draining. */
void pt_draining(struct pt_world *w);
/* The HTTP handler of a fake node, which responds according to its mode. `user` is the fake. */
bool pt_answer(void *user, int fd, const struct ht_request *req);
struct zc_peer_stats pt_get_stats(struct pt_world *w);
/* Returns the statistics as an lvalue, because clang can read atomic members only from one. */
#define pt_stats(w) (*(struct zc_peer_stats[]){pt_get_stats(w)})

#endif
