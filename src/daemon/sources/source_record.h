/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The source record, a file that tells the next daemon of a mount which sources were added or
 * removed while the mount was running. It is stored next to the control socket, as SOCKET.sources,
 * and exists only while the sources differ from the plan, or one has a commit. Its format is JSON:
 *
 *     {"version": 1,
 *      "added": [{"request": {"path","source","options"}, "identity": IDENTITY}...],
 *      "removed": [PATH...],
 *      "commits": [{"path","source","commit","listed_as"}...]}
 *
 * "request" is the body of the control request that added the source. Release 0.10.0 puts one of its
 * options into a further member, "more_options". Options name credentials only
 * by profile or file, so the record holds no secrets. "removed" lists sources of the plan. Readers
 * ignore unknown members of the record and of its entries; "version" changes only if that would be
 * wrong. The file is replaced atomically. It is not synced, because no mount survives a reboot.
 *
 * Any thread may call these functions. They block on the local file system.
 */
#ifndef ZC_DAEMON_SOURCE_RECORD_H
#define ZC_DAEMON_SOURCE_RECORD_H

#include "daemon/internal.h"

/* Reads the record that the previous daemon left. Returns a new reference, or NULL if there is no
 * record or it is unusable, which is logged. */
json_t *zc_source_record_read(const char *mountpoint);

/* Returns a path or URL as the record spells it, or NULL without memory. If it is not valid UTF-8,
 * each byte outside ASCII becomes '?'. Daemons of different releases must agree on that. */
json_t *zc_source_record_key(const char *text);

/* Sets plan->src.commit to the commit that the previous daemon has shown for this source, so that a
 * branch cannot move under running applications, or else clears it. `record` may be NULL. */
void zc_source_record_restore_commit(const json_t *record, struct zc_plan_source *plan);

/* Does the previous daemon store this probed source's manifest in the cache, for the same login? It
 * then records zc_manifest_loader_principal as "listed_as". */
bool zc_source_record_has_manifest(const json_t *record, const struct zc_daemon_source *s);

/* Takes charge of the file once this daemon owns the mount, and replaces a stale one. Call it
 * before the control socket accepts requests. */
void zc_source_record_start(struct zc_daemon *d);
/* Writes the daemon's current sources. Returns 0, or a negative errno with a message. */
int zc_source_record_save(struct zc_daemon *d, struct zc_error *err);
/* Writes the record again if it was deleted or could not be written. Call it about once a
 * second. */
void zc_source_record_repair(struct zc_daemon *d);
/* Deletes the record, because the mount ends. No other call may be in progress. */
void zc_source_record_end(struct zc_daemon *d);

#endif
