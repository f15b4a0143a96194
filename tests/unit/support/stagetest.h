/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fixtures for tests of staged files: a mock store in a directory, which can fail requests, hold
 * them or lose their responses, and a cache with a stage.
 */
#ifndef ZC_TESTS_STAGETEST_H
#define ZC_TESTS_STAGETEST_H

#include "cachetest.h"
#include "data/staging/stage.h"

#include <pthread.h>

#define ST_PUT (256 * ZC_KIB) /* larger files use a multipart upload */
#define ST_PART (128 * ZC_KIB)
#define ST_PARTS 20 /* most parts per file */
#define ST_THREADS 3

struct st_store {
    struct zc_backend be;
    struct zc_backend_stats stats;
    char *dir;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct zc_list queue;
    pthread_t threads[ST_THREADS];
    bool hold, end;
    unsigned held_ops; /* see st_hold_ops */
    unsigned ops[ZC_OP_N], uploads, copied;
    uint64_t got;                 /* bytes that GETs have requested */
    char crc32c[ZC_CRC32C_BYTES]; /* the checksum that came with the last PUT */
    bool no_copies;               /* the store refuses to copy parts, despite its traits */
    bool strict;                  /* a PUT fails unless the file has the version that it names */
    bool appended;                /* what each STAT reports in zc_result */
    const char *fingerprint;      /* likewise */
    /* The next `fails` requests of the kind `fail` end with `err`. With `lost`, the store executes
     * them first, as if only the response were lost. */
    enum zc_op fail;
    unsigned fails;
    int err;
    bool lost;
};

struct st_world {
    char *dir;
    struct st_store *store;
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    struct zc_fetch_src *fetch_src;
    struct zc_stage *stage;
    struct zc_stage_source src;
    _Atomic unsigned settled, dropped;
};

/* Starts a mount in `dir`, which an earlier mount may have used. cache: its size, or 0 for a large
 * one. */
void st_open(struct st_world *w, const char *dir, uint64_t cache, bool write_back);
void st_close(struct st_world *w);
int st_setup(void **state);
int st_teardown(void **state);
#define ST_TEST(f) cmocka_unit_test_setup_teardown(f, st_setup, st_teardown)

/* Makes the store hold all requests, or release them. */
void st_hold(struct st_store *s, bool hold);
/* Makes the store hold the requests whose bit 1 << op is set, and release the others. */
void st_hold_ops(struct st_store *s, unsigned ops);
/* Returns true if the store holds a request of this kind. */
bool st_holds_op(struct st_store *s, enum zc_op op);
void st_fail(struct st_store *s, enum zc_op op, unsigned times, int err, bool lost);
unsigned st_ops(struct st_store *s, enum zc_op op);
/* Waits until the store has handled n requests of this kind. */
void st_await(struct st_store *s, enum zc_op op, unsigned n);
/* Waits until the store holds a request. */
void st_await_held(struct st_store *s);
/* Returns the number of unfinished multipart uploads. */
unsigned st_uploads(struct st_store *s);
/* Creates a file in the store with the test pattern n, and returns its attributes and version. */
void st_put(struct st_store *s, const char *path, unsigned n, size_t size, struct zc_attr *out,
            char version[40]);
/* Returns the size of a file in the store, or -1. */
int64_t st_size(struct st_store *s, const char *path);
/* Returns true if bytes [off, off + len) of the store's file have the test pattern n. */
bool st_has(struct st_store *s, const char *path, unsigned n, uint64_t off, size_t len);

struct zc_staged *st_new(struct st_world *w, const char *path);
/* Writes bytes of the test pattern n to a staged file. */
int st_write(struct zc_staged *f, unsigned n, uint64_t off, size_t len);
/* Commits the file and returns the result. */
int st_commit(struct zc_staged *f, enum zc_commit how);
/* Closes the file and drops the reference. */
void st_leave(struct zc_staged *f);

/* Runs crash recovery without entering names. Returns the number of files found. */
int st_recover(struct st_world *w);
/* Uploads all unsent files, replacing whatever the store has. */
void st_send_left(struct st_world *w);

/* The result of an asynchronous call, which a test can wait for. */
struct st_answer {
    pthread_mutex_t lock;
    pthread_cond_t came;
    bool done;
    int err;
};
#define ST_ANSWER {.lock = PTHREAD_MUTEX_INITIALIZER, .came = PTHREAD_COND_INITIALIZER}
void st_answered(void *answer, int err);
int st_wait(struct st_answer *a);
bool st_is_answered(struct st_answer *a);

/* Waits for a condition that another thread brings about; the test fails after 20 s. */
#define ST_UNTIL(cond)                                                                             \
    do {                                                                                           \
        for (unsigned st_i = 0; !(cond); st_i++) {                                                 \
            assert_true(st_i < 20000);                                                             \
            usleep(1000);                                                                          \
        }                                                                                          \
    } while (0)

#endif
