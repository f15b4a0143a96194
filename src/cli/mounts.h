/* SPDX-License-Identifier: Apache-2.0 */
/* All mounts of zcache that this user sees or serves, and what their daemons say of themselves. A mount
   whose daemon is dead, frozen or silent is in the list like any other. */
#ifndef ZC_CLI_MOUNTS_H
#define ZC_CLI_MOUNTS_H

#include "base/json.h"
#include "client/mntinfo.h"

enum zc_mount_state {
    ZC_MOUNT_SERVING,
    ZC_MOUNT_DEAD,    /* nobody serves it: programs get ENOTCONN */
    ZC_MOUNT_FROZEN,  /* its process is stopped, or its container paused: programs wait */
    ZC_MOUNT_SILENT,  /* its daemon does not answer */
    ZC_MOUNT_UNKNOWN, /* its daemon cannot be asked from here */
};
/* "serving", "dead", ... */
extern const char *const zc_mount_states[];

struct zc_mounted {
    const char *at; /* the mount point; for a daemon whose mount is not seen from here: == socket */
    const char *source; /* as the kernel knows it */
    char *socket;       /* NULL: there is none */
    pid_t pid;          /* 0: none, or not known */
    enum zc_mount_state state;
    /* As the daemon gives it, with "state". Without an answer: the same members, where numbers are 0,
       and "error". */
    json_t *v;
    struct zc_error err; /* of a mount that does not serve */
};

struct zc_mounted_list {
    struct zc_mnts mnts;
    struct zc_mounted *m;
    size_t n;
    size_t others; /* mounts of other users, whom this one may not ask */
};

/* Asks all daemons at the same time. One that is frozen is not waited for, and a silent one for
   timeout_ms. A mount that is in several places is there once. *out is empty before, and is freed by the
   caller in any case. -errno with a message when the list cannot be made. */
int zc_mounted_ask(long timeout_ms, struct zc_mounted_list *out, struct zc_error *err);
void zc_mounted_free(struct zc_mounted_list *l);
#define zc_autolist __attribute__((cleanup(zc_mounted_free)))

/* The same for one mount, which *m points into. 0: it serves; else -errno with a message in m->err. */
int zc_mounted_ask_one(const struct zc_mnts *mnts, const struct zc_mnt *mnt, long timeout_ms,
                       struct zc_mounted *m);
void zc_mounted_clear(struct zc_mounted *m);
#define zc_automounted __attribute__((cleanup(zc_mounted_clear)))

/* Prints a JSON list of all. */
void zc_mounted_json(const struct zc_mounted_list *l);
/* Prints that there are no mounts, or only those of other users. */
void zc_mounted_none(size_t others);

#endif
