/* SPDX-License-Identifier: Apache-2.0 */
/* The processes that read from the mounts, for `zcache top`. */
#ifndef ZC_CLI_TOP_READERS_H
#define ZC_CLI_TOP_READERS_H

#include "cli/mounts.h"

/* Returns a new sample of the visible processes, given the sample from `seconds` earlier or NULL. */
json_t *top_readers_sample(const json_t *before, double seconds,
                           const struct zc_mounted_list *mounts);
/* Returns a new array of the processes in a sample that have read and are known to use a mount,
 * the busiest first. Each has "pid", "command", "bytes_per_s" and the "path" that it used. */
json_t *top_readers_busiest(const json_t *sample);

#endif
