/* SPDX-License-Identifier: Apache-2.0 */
/* The environment in which the command of `zcache run` finds the models of --hub-cache. */
#ifndef ZC_CLI_RUN_HUB_H
#define ZC_CLI_RUN_HUB_H

/* If the mount at the absolute path `point` has a source with --hub-cache, sets those of HF_HUB_CACHE
 * and HF_HUB_OFFLINE that are unset or empty. Blocks for a request to the daemon. Prints a note
 * if the command might not find a model. */
void run_hub_environment(const char *point);

#endif
