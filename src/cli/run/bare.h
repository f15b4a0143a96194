/* SPDX-License-Identifier: Apache-2.0 */
/* The bare directory below the mount of `zcache run`, in which a job's results would miss the store.
 * For use by one thread. No function sends a request to the mount. */
#ifndef ZC_CLI_RUN_BARE_H
#define ZC_CLI_RUN_BARE_H

#include "base/json.h"

struct run_bare {
    int fd;        /* the directory, or -1 */
    json_t *files; /* its files before the job; NULL if they are not watched */
};

void run_bare_free(struct run_bare *b);
/* Records the files in the directory. `point` is its path, for messages. */
void run_bare_watch(struct run_bare *b, const char *point);
/* Returns true if the directory has no new or changed file. Prints such files to stderr. */
bool run_bare_check(const struct run_bare *b, const char *point);

#endif
