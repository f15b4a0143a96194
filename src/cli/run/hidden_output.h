/* SPDX-License-Identifier: Apache-2.0 */
/* The check of `zcache run` for output files that its mount hides. */
#ifndef ZC_CLI_RUN_HIDDEN_OUTPUT_H
#define ZC_CLI_RUN_HIDDEN_OUTPUT_H

#include "base/base.h"

/* Returns true if a descriptor of this process writes to a file that the mount hides. It then prints
 * a command that works, from the NULL-terminated arguments after "zcache run". Sends no request to
 * the mount. */
bool run_output_is_hidden(const char *point, char *const *arguments);

#endif
