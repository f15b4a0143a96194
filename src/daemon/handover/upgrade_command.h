/* SPDX-License-Identifier: Apache-2.0 */
/* The `zcache mount` command line with which a new daemon reproduces this mount. */
#ifndef ZC_DAEMON_UPGRADE_COMMAND_H
#define ZC_DAEMON_UPGRADE_COMMAND_H

#include "daemon/internal.h"

/* The descriptor on which the new daemon finds the configuration file, if there is one. */
#define ZC_UPGRADE_FILE_FD 4

struct zc_upgrade_call {
    struct zc_buf words; /* the arguments, each NUL-terminated */
    char **argv;         /* pointers into `words`; NULL-terminated */
    int file;            /* configuration file for sources with their own options, or -1 */
};

/* Builds the command. Options that were given keep their current values, with absolute paths; the
 * others get the new executable's defaults. The sources are the currently mounted ones. Returns 0,
 * or -errno with a message. Call zc_upgrade_call_free even on failure. */
int zc_upgrade_call_make(struct zc_daemon *d, struct zc_upgrade_call *out, struct zc_error *err);
/* Appends to a configuration file the section of a source that was added to the running mount.
 * Returns false, and appends nothing, if the file's syntax cannot express the source. */
bool zc_upgrade_call_add_section(const struct zc_plan_source *s, struct zc_buf *file);
/* Builds a command that only validates this configuration file, as `mount -f` does. Returns 0, or
 * -errno with a message. Call zc_upgrade_call_free even on failure. */
int zc_upgrade_call_make_check(const struct zc_daemon *d, const struct zc_buf *file,
                               struct zc_upgrade_call *out, struct zc_error *err);
void zc_upgrade_call_free(struct zc_upgrade_call *c);

#endif
