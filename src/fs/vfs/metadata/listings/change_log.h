/* SPDX-License-Identifier: Apache-2.0 */
/* The log of the names that changed while a lookup or listing was in flight, because its response
 * may predate the change. All functions require d->lock. */
#ifndef ZC_VFS_CHANGE_LOG_H
#define ZC_VFS_CHANGE_LOG_H

#include "fs/vfs/internal.h"

/* Logs that this mount has created, changed or removed a name in the store. */
void vfs_changed(struct vfs_dir *d, const char *name);
/* Notes that the store may have a name that the table lacks. A listing in flight may have skipped
 * that name, so it does not complete the table either. */
void vfs_dir_mark_incomplete(struct vfs_dir *d);
/* Returns the current position in the log. Save it when a request is sent, and pass it as `asked`
 * later. */
uint32_t vfs_changes_now(const struct vfs_dir *d);
bool vfs_changed_since(const struct vfs_dir *d, const char *name, uint32_t asked);
/* A name for which vfs_changed_since returns true, so that no response brings it back. */
struct vfs_hidden_name {
    struct vfs_hidden_name *next;
    const char *name;
};
/* Logs a change by another node, which the table does not reflect. A NULL name stands for all
 * names. */
void vfs_changed_remotely(struct vfs_dir *d, const char *name);
bool vfs_changed_remotely_since(const struct vfs_dir *d, const char *name, uint32_t asked);

/* The request of a single-name lookup. */
struct vfs_query {
    struct zc_list link; /* in d->queries, in the order of sending */
    const char *name;
    uint32_t position; /* vfs_changes_now() when the request was sent */
    int64_t asked_ns;
    bool overtaken; /* a later query of the name has been merged */
};
/* Call these before the request is sent, and after its response is handled. */
void vfs_query_begin(struct vfs_dir *d, struct vfs_query *q, const char *name);
void vfs_query_end(struct vfs_dir *d, struct vfs_query *q);
/* Returns true if the table has the name from a later request, so that the query's response must be
 * ignored. `seen`: the name has an entry with VFS_SEEN. */
bool vfs_query_is_overtaken(const struct vfs_dir *d, const struct vfs_query *q, bool seen);
/* Returns true if the listing in progress will overrule the query's response. */
bool vfs_query_precedes_listing(const struct vfs_dir *d, const struct vfs_query *q);
/* Keeps earlier requests from undoing the query's response. `changed`: it differed from the table. */
void vfs_query_merged(struct vfs_dir *d, const struct vfs_query *q, bool changed);
/* Returns true if a query has changed the name's entry, and the listing in progress must leave it. */
bool vfs_queried_since(const struct vfs_dir *d, const char *name, uint32_t asked);

/* Call this when a listing ends. Frees the log if no other request is in flight. */
void vfs_changes_release(struct vfs_dir *d);

#endif
