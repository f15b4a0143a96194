/* SPDX-License-Identifier: Apache-2.0 */
/* The paths of sources with --hub-cache, which are named as in the Hub client's cache. */
#ifndef ZC_SOURCE_HUB_CACHE_H
#define ZC_SOURCE_HUB_CACHE_H

#include "config/source/plan.h"

/* Gives a model without a path the path models--ORG--NAME. Returns 0, or -ENOMEM with a message. */
int hub_cache_place(struct zc_plan_source *s, struct zc_error *err);
/* Returns true for a model at a path where the client would look for one. Only such a source
 * inherits the option from its mount. */
bool hub_cache_suits(const struct zc_plan_source *s);
/* Checks that a source with the option can have the layout. Returns 0, or -EINVAL with a message. */
int hub_cache_check(const struct zc_plan_source *s, struct zc_error *err);

#endif
