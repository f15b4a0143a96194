/* SPDX-License-Identifier: Apache-2.0 */
/* The operations of `zcache staged` on one file of a daemon, which may be an embedded one. */
#ifndef ZC_DAEMON_STAGED_H
#define ZC_DAEMON_STAGED_H

#include "daemon/internal.h"

/* Returns the file as the control socket lists it, or NULL without memory. */
json_t *zc_staged_json(const struct zc_staged_info *file);
/* Adds a lost change to "lost_writes" or "undone_deletions" in the JSON object `user`. */
zc_stage_loss_fn zc_staged_add_loss;

/* Uploads a file, and waits for the result. Returns 0, or a negative errno with a message. If the
 * upload replaces a file in the store, *replaced describes that; the caller releases it. */
int zc_daemon_staged_retry(struct zc_daemon *d, const char *id, json_t **replaced,
                           struct zc_error *err);
/* Discards a file, or gives up a lost change. Returns 0, or a negative errno with a message. */
int zc_daemon_staged_drop(struct zc_daemon *d, const char *id, struct zc_error *err);

/* Returns true, with a message, if a mount that is starting has inherited lost changes. */
bool zc_daemon_losses_warning(struct zc_daemon *d, struct zc_error *out);
/* Adds the lost changes of a removed source to the result `r` of its removal, and to the message in
 * *err. `source` is NULL for an unmount. Returns the new result. */
int zc_daemon_report_losses(struct zc_daemon *d, const struct zc_daemon_source *source, int r,
                            struct zc_error *err);

#endif
