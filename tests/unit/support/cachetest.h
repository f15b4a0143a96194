/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for cache tests: a scratch directory, and objects whose data identifies them. */
#ifndef ZC_TESTS_CACHETEST_H
#define ZC_TESTS_CACHETEST_H

#include "data/cache/cache.h"

#define CT_SEED 42
#define CT_CHUNK (64 * ZC_KIB)

/* Creates a directory below TMPDIR (or /tmp). ct_rmdir removes it with its contents and frees the
 * path. */
char *ct_mkdir(void);
void ct_rmdir(char *take_dir);
/* A fixture that passes a scratch directory as the test's state. */
int ct_setup(void **state);
int ct_teardown(void **state);
#define CT_TEST(f) cmocka_unit_test_setup_teardown(f, ct_setup, ct_teardown)
/* Counts the entries of any type below `dir`. */
unsigned ct_count(const char *dir);

/* Returns a configuration with ample space and 64 KiB chunks. */
struct zc_cache_config ct_config(const char *dir);
/* Opens a cache, or fails the test. */
struct zc_cache *ct_open(const struct zc_cache_config *cfg);
/* Kills this process once the index has committed all queued records. Call it in a child. */
void ct_crash(struct zc_cache *c);

struct zc_objid ct_id(unsigned n, uint64_t size);
/* Stores the path of the backing file of the complete object n. */
void ct_object_path(struct zc_cache *c, unsigned n, uint64_t size, char out[400]);
/* Fills buf with the bytes [off, off + len) of object n. */
void ct_fill(unsigned n, uint64_t off, uint8_t *buf, size_t len);
/* Pins object n. Returns 0 or a negative errno. */
int ct_hold(struct zc_cache *c, unsigned n, uint64_t size, struct zc_cobj **out);
/* Reserves, writes and commits a chunk of object n. Returns the result of zc_cobj_commit, or a
 * negative errno. */
int ct_put(struct zc_cache *c, struct zc_cobj *o, unsigned n, uint32_t chunk);
/* Pins object n, writes all its chunks and releases it. Returns 0 or a negative errno. */
int ct_put_all(struct zc_cache *c, unsigned n, uint64_t size);
/* Returns true if the chunk has the correct data for object n. */
bool ct_good(struct zc_cobj *o, unsigned n, uint32_t chunk);
/* Verifies a chunk if its object is unverified after an unclean shutdown. Returns 1 if it is good,
 * 0 if it was corrupt and the object was dropped, or a negative errno. */
int ct_checked(struct zc_cache *c, struct zc_cobj *o, uint32_t chunk);
/* Checks the data of object n. Returns 1 if it is complete and correct, 0 if it is missing or the
 * cache rejected it, and -EILSEQ if the cache returned a wrong byte. */
int ct_check(struct zc_cache *c, unsigned n, uint64_t size);
/* Returns the number of objects that still await verification after an unclean shutdown. */
uint64_t ct_unverified(struct zc_cache *c);
struct zc_cache_stats ct_get_stats(struct zc_cache *c);
/* Wraps the result in a compound literal, because clang can read atomic members only from an
 * lvalue. */
#define ct_stats(c) (*(struct zc_cache_stats[]){ct_get_stats(c)})

#endif
