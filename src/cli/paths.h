/* SPDX-License-Identifier: Apache-2.0 */
/* Paths for warm and free, from arguments or a list, sorted by mount. */
#ifndef ZC_CLI_PATHS_H
#define ZC_CLI_PATHS_H

#include "cli/cli.h"
#include "client/mntinfo.h"

/* One mount and what was named below it. */
struct zc_path_group {
    const struct zc_mnt *mnt;
    char *socket;
    struct zc_buf list; /* a line for each path: a JSON string and a comma */
    size_t sent;        /* bytes of it that were in requests */
    json_t *answer;     /* the daemon's last one, if the command keeps it; freed with the group */
};

struct zc_paths {
    struct zc_mnts mnts;
    struct zc_path_group *groups;
    size_t n;
    bool lenient; /* a path that is in no mount is passed over */
};
#define zc_autopaths __attribute__((cleanup(zc_paths_free)))

/* Begins with the command's arguments. *p is empty before. Errors, as those below, have a message. */
int zc_paths_init(struct zc_paths *p, const struct zc_opt_args *args, struct zc_error *err);
/* Adds the path in a line of n bytes, if there is one. The line's end, also a DOS one, and quotes or blanks
   around all of it are no part of the path. */
int zc_paths_add_line(struct zc_paths *p, char *line, size_t n, struct zc_error *err);
/* Adds each line of a file; "-" is the standard input. */
int zc_paths_add_list(struct zc_paths *p, const char *name, struct zc_error *err);
/* The body of the group's next request: as many of the paths that were not sent as fit, and the members of an
   object that is taken over. NULL without memory. Caller frees. */
char *zc_paths_request(struct zc_path_group *g, json_t *take);
void zc_paths_free(struct zc_paths *p);

#endif
