/* SPDX-License-Identifier: Apache-2.0 */
/* The list of all zcache mounts that this user can see or serves, each with its daemon's status. It
 * includes mounts whose daemon is dead, frozen or unresponsive. */
#ifndef ZC_CLI_MOUNTS_H
#define ZC_CLI_MOUNTS_H

#include "base/json.h"
#include "control/client/mntinfo.h"

enum zc_mount_state {
    ZC_MOUNT_SERVING,
    ZC_MOUNT_DEAD,    /* no daemon: applications get ENOTCONN */
    ZC_MOUNT_FROZEN,  /* the daemon is stopped or its container paused: applications block */
    ZC_MOUNT_SILENT,  /* the daemon does not respond */
    ZC_MOUNT_UNKNOWN, /* the daemon cannot be queried from here */
};
/* The names of the states: "serving", "dead", ... */
extern const char *const zc_mount_states[];

struct zc_mounted {
    const struct zc_mnt *mnt; /* in the queried mount table; NULL if it is not visible here */
    const char *at;     /* the mount point; equal to `socket` if the mount is not visible here */
    const char *source; /* the source as listed in the mount table */
    char *socket;       /* the control socket, or NULL */
    pid_t pid;          /* the daemon's PID; 0 if none or unknown */
    enum zc_mount_state state;
    /* The daemon's status with "state" added. If the daemon did not respond, it has the same
     * members with all numbers 0, plus "error". */
    json_t *v;
    struct zc_error err; /* the reason if the mount is not serving */
};

struct zc_mounted_list {
    struct zc_mnts mnts;
    struct zc_mounted *m;
    size_t n;
    size_t others; /* number of other users' mounts, which this user may not query */
};

/* Queries all daemons in parallel. It does not wait for a frozen daemon, and waits timeout_ms for
 * an unresponsive one. A mount that appears in several places is listed once. *out must be empty,
 * and the caller frees it even on failure. Returns 0, or -errno with a message. */
int zc_mounted_query(long timeout_ms, struct zc_mounted_list *out, struct zc_error *err);
/* The same for the mounts that contain `paths`, a NULL-terminated list. */
int zc_mounted_query_paths(char *const *paths, long timeout_ms, struct zc_mounted_list *out,
                           struct zc_error *err);
void zc_mounted_free(struct zc_mounted_list *l);
#define zc_autolist __attribute__((cleanup(zc_mounted_free)))

/* Like zc_mounted_query, for one mount; *m then points into `mnt`. Returns 0 if the mount is
 * serving, else -errno with a message in m->err. */
int zc_mounted_query_one(const struct zc_mnts *mnts, const struct zc_mnt *mnt, long timeout_ms,
                         struct zc_mounted *m);
void zc_mounted_clear(struct zc_mounted *m);
#define zc_automounted __attribute__((cleanup(zc_mounted_clear)))

/* Prints the status of all mounts as a JSON list. */
void zc_mounted_json(const struct zc_mounted_list *l);
/* Prints a note that there are no mounts, or only mounts of other users. */
void zc_mounted_none(size_t others);

#endif
