/* SPDX-License-Identifier: Apache-2.0 */
/* The call of `zcache mount` by which another program makes the same mount. */
#ifndef ZC_DAEMON_UPGRADE_CALL_H
#define ZC_DAEMON_UPGRADE_CALL_H

#include "daemon/internal.h"

/* Where the called program finds the configuration file, if the call has one. */
#define ZC_UPGRADE_FILE_FD 4

struct zc_upgrade_call {
    struct zc_buf words; /* each ends with a NUL */
    char **argv;         /* points into them; NULL at the end */
    int file; /* sources that have options of their own, as a configuration file; -1: none */
};

/* All options that were given have the values that they have here, with absolute paths; the others
   have the program's own defaults. Sources are those that are shown now. -errno with a message.
   Freed with zc_upgrade_call_free in any case. */
int zc_upgrade_call_make(struct zc_daemon *d, struct zc_upgrade_call *out, struct zc_error *err);
void zc_upgrade_call_free(struct zc_upgrade_call *c);

#endif
