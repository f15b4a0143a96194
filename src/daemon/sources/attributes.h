/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's attribute records (backend/attrs/table.h), which connect sources, peers and the vfs. */
#ifndef ZC_DAEMON_ATTRIBUTES_H
#define ZC_DAEMON_ATTRIBUTES_H

#include "daemon/internal.h"

/* Creates d->attrs, with the records of `state` unless that is NULL. Returns 0 or -ENOMEM. */
int zc_attributes_start(struct zc_daemon *d, struct zc_state *state);
/* Lets late records update the directory cache, which must be completely loaded. */
void zc_attributes_ready(struct zc_daemon *d);
/* Saves the records of all sources, and ends those updates. Blocks for a limited time. Reports a
 * loss in d->lost_attrs. */
void zc_attributes_stop(struct zc_daemon *d);
/* Reads the persisted records of the sources whose identities are the keys of a JSON object again.
 * Blocks for a limited time. */
void zc_attributes_reload(struct zc_daemon *d, const json_t *identities);

/* Gives a source its table if it needs one, wraps s->be, and waits a limited time for the persisted
 * records. Returns 0 or a negative errno. */
int zc_attributes_attach(struct zc_daemon *d, struct zc_daemon_source *s);
/* Saves the records of a source that has left d->sources. Blocks for a limited time. Returns 0, or
 * -EIO with a message if its store lacks attributes that applications have set. */
int zc_attributes_flush(struct zc_daemon_source *s, struct zc_error *err);
/* Undoes zc_attributes_attach, once the source has no requests any more. */
void zc_attributes_detach(struct zc_daemon_source *s);

#endif
