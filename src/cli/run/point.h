/* SPDX-License-Identifier: Apache-2.0 */
/* The mount of `zcache run`, which it keeps busy during the job. For use by one thread. No function
 * sends a request to the mount. */
#ifndef ZC_CLI_RUN_POINT_H
#define ZC_CLI_RUN_POINT_H

#include "base/base.h"

struct run_point {
    int mount; /* the root of the mount while it is held, or -1 */
};

/* Keeps the mount at `point` busy until run_point_release. */
void run_point_hold(struct run_point *p, const char *point);
void run_point_release(struct run_point *p);
/* Returns true if the mount is held, but has been detached. */
bool run_point_is_detached(const struct run_point *p);

#endif
