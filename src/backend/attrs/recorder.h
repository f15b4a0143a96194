/* SPDX-License-Identifier: Apache-2.0 */
/* The backend wrapper that makes attribute records follow uploads, renames and deletions. */
#ifndef ZC_ATTRS_RECORDER_H
#define ZC_ATTRS_RECORDER_H

#include "backend/attrs/table.h"

/* Wraps *be, and neither changes nor delays any request. The table must outlive the wrapper. With
 * `all_times`, each upload gets a record, even if no application has set its attributes. Returns 0
 * or -ENOMEM. */
int zc_attrs_wrap(struct zc_attrs *table, bool all_times, struct zc_backend **be);

#endif
