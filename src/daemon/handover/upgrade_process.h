/* SPDX-License-Identifier: Apache-2.0 */
/* The `zcache mount` process that an upgrade starts, and that becomes the new daemon. */
#ifndef ZC_DAEMON_UPGRADE_PROCESS_H
#define ZC_DAEMON_UPGRADE_PROCESS_H

#include "daemon/internal.h"

/* The executable of this process, even if its file has been deleted. */
#define UPGRADE_OWN "/proc/self/exe"

struct zc_upgrade_process {
    int sock;      /* socket to the new daemon */
    int stderr_fd; /* memfd that captures the new command's standard error */
    pid_t pid;     /* the `zcache mount` command; 0 once it has exited */
    pid_t group;   /* its process group, which includes the new daemon until the takeover */
    int status;    /* the command's wait status */
};

/* Runs `program` with the options of this mount. Returns 0, or a negative errno with a message.
 * Call zc_upgrade_process_end even on failure. */
int zc_upgrade_process_start(struct zc_upgrade_process *p, struct zc_daemon *d, const char *program,
                             struct zc_error *err);
/* Call it when the new daemon has closed its socket too early. Waits for the command, and returns
 * -EIO with its error message. */
int zc_upgrade_process_failure(struct zc_upgrade_process *p, struct zc_error *err);
/* Kills the new daemon unless it has taken over, and reaps the command. Returns false if a daemon
 * that has not taken over may still be running. */
bool zc_upgrade_process_end(struct zc_upgrade_process *p, bool taken_over);

/* Lets `program` validate a configuration file, without mounting it or contacting a store. Returns
 * 0, -EIO with the program's message if it rejects the file, or another negative errno. */
int zc_upgrade_process_check(const struct zc_daemon *d, const char *program,
                             const struct zc_buf *file, int64_t until_ns, struct zc_error *err);

#endif
