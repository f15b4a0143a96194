/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The format of a lease in the store, which all releases share. A lease is a short text that starts
 * with its state and its writer's mark, so no two are equal. A released lease ends there, and a held
 * one continues with the host and the path. The size thus shows the state without a download.
 */
#ifndef ZC_LOCKS_OBJECT_H
#define ZC_LOCKS_OBJECT_H

#include "fs/locks/lease.h"

#define OBJECT_HOST_BYTES 65

/* Returns the path of the lease of a lock file, whose path is relative to the source. The caller
 * frees it; NULL without memory. */
char *lease_object_path(const char *directory, const char *lock_file);
/* Completes a PUT that has its path, version and mark. The lease is released if `lock_file` is NULL.
 * The caller closes req->fd. Returns 0, or a negative errno with a message in the request. */
int lease_object_prepare_write(struct zc_req *req, const char *lock_file);
/* Returns the version in the result of a LOOK or a PUT, as a precondition takes it. */
const char *lease_object_version(const struct zc_result *result);
/* Interprets the result of a LOOK, given the mark of this mount's last write or any with its
 * token. */
struct lease_object lease_object_interpret(const struct zc_result *result, const char *mark);
/* Extracts the host from the start of a held lease. Unprintable characters become '?'. */
void lease_object_host(const char *text, char host[OBJECT_HOST_BYTES]);

#endif
