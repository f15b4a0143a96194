/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The manifest of a source: the list of all files of a commit, which never changes.
 *
 * A backend with a manifest (zc_backend.manifest) accepts only two requests until it is complete: a
 * STAT of the root, and a LIST with `extends_manifest`, which appends the next page from the store.
 * Pages can also come from the cache or another node, as opaque bytes.
 *
 * One thread at a time extends or resets a manifest. Any thread may encode its pages.
 */
#ifndef ZC_BACKEND_MANIFEST_H
#define ZC_BACKEND_MANIFEST_H

#include "base/buf.h"

#include <stdatomic.h>

/* This node's role in loading a manifest, from which the nodes agree on one that lists the store.
 * The values are part of the peer protocol. */
enum zc_manifest_role {
    ZC_MANIFEST_IDLE,     /* is not loading the manifest */
    ZC_MANIFEST_FOLLOWER, /* copies pages from another node, or searches for such a node */
    ZC_MANIFEST_LEADER,   /* requests the pages from the store */
};

struct zc_manifest {
    /* Appends a page that encode() has produced. Returns 0, -ESTALE if it does not continue the last
     * page, -EBADMSG, -EFBIG or -ENOMEM. A failure changes nothing. */
    int (*append)(struct zc_manifest *, const char *p, size_t n);
    /* Adds the page with this number, from 0, to `out`, or nothing if there is no such page. */
    void (*encode)(struct zc_manifest *, uint32_t page, struct zc_buf *out);
    /* Discards all pages of an incomplete manifest. */
    void (*reset)(struct zc_manifest *);

    _Atomic uint32_t pages;
    _Atomic size_t files;
    atomic_bool complete;
    _Atomic enum zc_manifest_role role; /* not used by the backend */
};

#endif
