/* SPDX-License-Identifier: Apache-2.0 */
/* The warnings of `zcache source add` about the caller's environment, which the daemon does not use. */
#ifndef ZC_CLI_SOURCE_ENVIRONMENT_H
#define ZC_CLI_SOURCE_ENVIRONMENT_H

#include "base/json.h"
#include "config/source/source.h"

/* Names, on stderr, the variables that select a store or a login for this kind of source and differ
 * from those of the process `daemon` or from the `options` in its status, unless an option in `args`
 * replaces them. Prints no value. */
void source_environment_warn(pid_t daemon, const json_t *options, const struct zc_source_kind *kind,
                             const struct zc_opt_args *args);

#endif
