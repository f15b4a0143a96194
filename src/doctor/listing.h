/* SPDX-License-Identifier: Apache-2.0 */
/* Listings in memory, and blocking requests to a backend for the checks that must bypass the caches.
 * The requests return 0, or a negative errno with a message. */
#ifndef ZC_DOCTOR_LISTING_H
#define ZC_DOCTOR_LISTING_H

#include "backend/backend.h"
#include "base/buf.h"

struct listing_entry {
    char *path;
    char version[ZC_VERSION_MAX + 1];
    enum zc_kind kind;
    uint64_t size;
    bool archived;
};

struct listing {
    struct listing_entry *at;
    size_t n, cap;
    unsigned pages;
    bool truncated; /* the store has further pages */
};
#define auto_listing __attribute__((cleanup(listing_free))) struct listing

void listing_free(struct listing *l);
/* Returns 0 or -ENOMEM. */
int listing_add(struct listing *l, const char *dir, const char *name, const struct zc_attr *attr);
const struct listing_entry *listing_find(const struct listing *l, const char *path);
/* Returns a path of `a` that `b` lacks, or NULL. */
const char *listing_difference(const struct listing *a, const struct listing *b);

int store_request(struct zc_backend *be, struct zc_req req, void (*seen)(struct zc_req *),
                  struct zc_error *err);
/* Adds up to max_pages pages of a directory to `out`. A page_size of 0 is the store's default. */
int store_list(struct zc_backend *be, const char *dir, unsigned page_size, unsigned max_pages,
               struct listing *out, struct zc_error *err);
/* Appends a range of the listed version of a file to `out`. */
int store_read(struct zc_backend *be, const struct listing_entry *file, uint64_t off, uint64_t len,
               struct zc_buf *out, struct zc_error *err);

#endif
