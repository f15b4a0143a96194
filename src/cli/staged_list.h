/* SPDX-License-Identifier: Apache-2.0 */
/* The subcommand `zcache staged list`. */
#ifndef ZC_CLI_STAGED_LIST_H
#define ZC_CLI_STAGED_LIST_H

#include "cli/cli.h"

/* Lists the staging directory `dir`, or else the mount `word`, or else all staged files. Returns the
 * exit status, or a negative errno with a message in c->err. */
int staged_list(struct zc_cli *c, const char *word, const char *dir);

#endif
