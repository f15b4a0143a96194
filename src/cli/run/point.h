/* SPDX-License-Identifier: Apache-2.0 */
/* The mount point of `zcache run`: it keeps the mount busy, and detects results that have gone to the
 * bare directory below the mount. For use by one thread. No function sends a request to the mount. */
#ifndef ZC_CLI_RUN_POINT_H
#define ZC_CLI_RUN_POINT_H

#include "base/json.h"

/* Initialize it with RUN_POINT_INIT. */
struct run_point {
    int bare;      /* the directory that the mount hides, or -1 */
    int mount;     /* the root of the mount while it is held, or -1 */
    json_t *files; /* the files in `bare` before the job; NULL if they are not watched */
};
#define RUN_POINT_INIT                                                                             \
    {                                                                                              \
        .bare = -1, .mount = -1                                                                    \
    }

void run_point_free(struct run_point *p);

/* Keeps the mount at `point` busy until run_point_release. */
void run_point_hold(struct run_point *p, const char *point);
void run_point_release(struct run_point *p);
/* Returns true if the mount is held, but has been detached. */
bool run_point_is_detached(const struct run_point *p);

/* Returns true if a descriptor of this process writes to a file that the mount hides. It then prints
 * a command that works, from the NULL-terminated arguments after "zcache run". */
bool run_point_hides_output(const char *point, char *const *arguments);

/* Records the files in the bare directory. */
void run_point_watch(struct run_point *p, const char *point);
/* Returns true if the bare directory has no new or changed file. Prints such files to stderr. */
bool run_point_check_bare(const struct run_point *p, const char *point);

#endif
