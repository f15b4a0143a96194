/* SPDX-License-Identifier: Apache-2.0 */
/* Advice for jobs that wait for many small changes, which no single limit explains. */
#ifndef ZC_DAEMON_WRITE_HINTS_H
#define ZC_DAEMON_WRITE_HINTS_H

#include <jansson.h>

struct zc_write_hint {
    const char *option; /* "" if no option helps */
    const char *advice;
};

/* Returns the advice for a status document whose bottleneck is "uploads", or NULL if its waits are
 * not those of a directory rename, of deletions or of small files. */
const struct zc_write_hint *zc_write_hint_find(const json_t *status);

#endif
