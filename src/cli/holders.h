/* SPDX-License-Identifier: Apache-2.0 */
/* Detection of the processes that keep a mount busy. */
#ifndef ZC_CLI_HOLDERS_H
#define ZC_CLI_HOLDERS_H

#include "base/buf.h"

/* Finds the processes that have an open file, a mapping or their working directory below `point`.
 * Appends up to `max` lines like "  1234 (python3): /mnt/data/a", and returns the total number of
 * such processes. Only root can see other users' processes. Processes in containers count if the
 * container has the mount. The caller and the process `except` do not count. `out` may be NULL
 * if `max` is 0. */
size_t zc_holders(const char *point, pid_t except, size_t max, struct zc_buf *out);

/* Like zc_holders, but finds the mount namespaces, such as containers, in which this device's file
 * system is mounted. Appends a line for one process of each namespace. */
size_t zc_holders_mounted(unsigned major, unsigned minor, size_t max, struct zc_buf *out);

#endif
