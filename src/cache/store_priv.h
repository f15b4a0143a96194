/* SPDX-License-Identifier: Apache-2.0 */
/* What store.c (a folder's life) uses of store_claim.c (whose it is) and store_files.c (what is in it). */
#ifndef ZC_CACHE_STORE_PRIV_H
#define ZC_CACHE_STORE_PRIV_H

#include "cache/store.h"

#define STORE_PLACES 9 /* NAME, NAME-2 ... NAME-9 */

/* Finds or makes the folder, and locks it: name, dirfd and lockfd. until: how long a daemon is
   waited for that is ending there. -EBUSY: other daemons have all the places. */
int store_claim(struct store *s, const struct zc_cache_config *cfg, int64_t until);

/* The folder `objects`. */
int store_open_objects(struct store *s);

#endif
