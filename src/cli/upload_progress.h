/* SPDX-License-Identifier: Apache-2.0 */
/* The progress of the uploads for which an unmount waits. */
#ifndef ZC_CLI_UPLOAD_PROGRESS_H
#define ZC_CLI_UPLOAD_PROGRESS_H

#include "base/base.h"

/* Returns true if the daemon with this control socket, which may be NULL, still has to upload
 * something. Every few seconds, it prints how much is left and why the store does not take it.
 * *printed_ns is the time of the last line, at first 0. Blocks while the daemon responds. */
bool upload_progress_report(const char *sock, int64_t *printed_ns);

#endif
