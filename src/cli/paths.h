/* SPDX-License-Identifier: Apache-2.0 */
/* Path lists for commands such as `zcache warm`, read from arguments or a file and grouped by
 * mount. */
#ifndef ZC_CLI_PATHS_H
#define ZC_CLI_PATHS_H

#include "cli/cli.h"
#include "control/client/mntinfo.h"

/* One mount and the requested paths inside it, or with `by_daemon` all mounts of one socket. */
struct zc_path_group {
    const struct zc_mnt *mnt;     /* the first of `mounts` */
    const struct zc_mnt **mounts; /* those in which the paths lie */
    size_t n_mounts;
    struct zc_buf points; /* their mount points, for messages */
    char *socket;
    struct zc_buf list; /* one line per path: a JSON string and a comma */
    size_t sent;        /* bytes of `list` already sent in requests */
    json_t *answer;     /* the daemon's last response, if stored; freed with the group */
};

struct zc_paths {
    struct zc_mnts mnts;
    struct zc_path_group *groups;
    size_t n;
    size_t line;         /* number of the list's line that was read last */
    bool lenient;        /* skip paths that are not in any mount */
    bool resolves_links; /* in the arguments that lie in Kubernetes volumes */
    bool by_daemon;      /* group the volumes of a pod, and bind mounts, by their socket */
    bool keeps_order;    /* record the paths for zc_paths_next */
    struct zc_buf order; /* for each path: the index of its group, its text and a NUL */
};
#define zc_autopaths __attribute__((cleanup(zc_paths_free)))

/* Initializes *p, which must be zeroed, with the command's arguments. This function and the
 * following ones set an error message on failure. */
int zc_paths_init(struct zc_paths *p, const struct zc_opt_args *args, struct zc_error *err);
/* Adds the path on a line of n bytes, unless the line is empty. The line ending (LF or CR LF) and
 * surrounding quotes or whitespace are removed. Lines that end in CR alone arrive here together,
 * and are split. */
int zc_paths_add_line(struct zc_paths *p, char *line, size_t n, struct zc_error *err);
/* Adds each line of a file; "-" means standard input. */
int zc_paths_add_list(struct zc_paths *p, const char *name, struct zc_error *err);
/* Builds the body of the group's next request from as many unsent paths as fit and the members of
 * the object `take`, which it releases. The caller frees the result. Returns NULL if memory is
 * exhausted. */
char *zc_paths_request(struct zc_path_group *g, json_t *take);
/* Returns true if the next request takes all unsent paths. */
bool zc_paths_fit(const struct zc_path_group *g);
/* Iterates over the paths as they were given, including skipped ones; *at starts at 0. Stores the
 * index of the path's group, or ZC_PATHS_NO_GROUP. Returns NULL at the end. */
#define ZC_PATHS_NO_GROUP SIZE_MAX
const char *zc_paths_next(const struct zc_paths *p, size_t *at, size_t *group);
void zc_paths_free(struct zc_paths *p);

#endif
