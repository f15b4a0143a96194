/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The comparison of frozen listings for `zcache status --cluster`. The asking node sends the
 * checksums of its directories, and each other node compares those that it has listed too.
 */
#ifndef ZC_DAEMON_FROZEN_LISTINGS_H
#define ZC_DAEMON_FROZEN_LISTINGS_H

#include <jansson.h>

struct zc_vfs;

/* Returns a new object with the checksums of a bounded number of directories, by their keys. */
json_t *zc_frozen_checksums(struct zc_vfs *v);
/* Returns the path of a directory whose checksum differs from that in another node's object, or NULL.
 * `checksums` may be any value, or NULL. The caller frees the result. */
char *zc_frozen_difference(struct zc_vfs *v, json_t *checksums);

#endif
