/* SPDX-License-Identifier: Apache-2.0 */
/* Resolution of a path given by the user to its mount, the path inside that mount, and the control
 * socket of the mount's daemon. A path that starts with the name of a server in `mnts` belongs to
 * that server. */
#ifndef ZC_CLIENT_TARGET_H
#define ZC_CLIENT_TARGET_H

#include "control/client/servers.h"

/* Makes a path absolute and removes "//", "." and trailing slashes, without accessing the file
 * system. Returns NULL with errno EINVAL if the path contains "..", which the caller must resolve.
 * The caller frees the result. */
char *zc_path_clean(const char *path);

/* Resolves the parent directory of `path` and appends the last component unresolved. Returns
 * NULL if the parent does not exist or the last component is "." or "..". The caller frees the
 * result. */
char *zc_target_resolve_parent(const char *path);

/* Returns in *out the absolute path of the mount point that `path` names. Symbolic links are
 * resolved except in the last component, which may be a dead mount on which stat fails. The caller
 * frees the result. */
int zc_target_point(const char *path, char **out, struct zc_error *err);

/* Returns the zcache mount whose mount point `path` names, or NULL with a message; the error code
 * is -EINVAL if there is no such mount. */
const struct zc_mnt *zc_target_mount(const struct zc_mnts *mnts, const char *path,
                                     struct zc_error *err);

struct zc_target {
    const struct zc_mnt *mnt; /* points into the caller's zc_mnts */
    char *rel;                /* path relative to the mount point; "" for the root */
};

/* Finds the zcache mount that contains `path`, if possible without accessing the mount itself.
 * Returns -ENODEV with a message if there is none. The caller frees out->rel. */
int zc_target_find(const struct zc_mnts *mnts, const char *path, struct zc_target *out,
                   struct zc_error *err);

/* Finds the control socket of a user's daemon for a mount point, in any of the socket directories.
 * Stores the daemon's PID in *pid, or 0 if no process listens. Returns a path that the caller
 * frees, or NULL if there is no socket that this user may use. */
char *zc_target_daemon(uid_t uid, const char *point, pid_t *pid);

/* Returns the control socket of a mount's daemon; for a bind mount, that of the original mount, and
 * in a pod that of its control volume (pod.h). The caller frees the path. Returns NULL with a message if no socket is found. */
char *zc_target_socket(const struct zc_mnts *mnts, const struct zc_mnt *m, struct zc_error *err);

/* Finds the daemon of a mount whose control socket has been unlinked. Returns its PID, or 0 if no
 * such process is visible. */
pid_t zc_target_lost(const struct zc_mnts *mnts, const struct zc_mnt *m);
/* Returns true if a process in this network namespace listens on the socket, even if the socket has
 * been unlinked. */
bool zc_target_listens(const char *socket);

#endif
