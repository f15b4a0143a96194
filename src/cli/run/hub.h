/* SPDX-License-Identifier: Apache-2.0 */
/* The environment in which the command of `zcache run` finds the models of --hub-cache. */
#ifndef ZC_CLI_RUN_HUB_H
#define ZC_CLI_RUN_HUB_H

/* If the mount at the absolute path `point` has a source with --hub-cache, points the cache variables
 * of the Hub's clients to it, and sets HF_HUB_OFFLINE if that is unset or empty. Blocks for a request
 * to the daemon. Prints a note for each value that it replaces, and each model that is elsewhere. */
void run_hub_environment(const char *point);

#endif
