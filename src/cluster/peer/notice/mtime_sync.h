/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transfer of the cluster's modification times (backend/shared_mtimes.h) and attribute records
 * (backend/attrs/table.h) to a node that has missed the notices that carried them.
 *
 *     POST /v1/ask/mtimes       The response is the text of all times.
 *     POST /v1/ask/attributes   The body is a table's ID in hexadecimal, at first 0. The response is
 *                               the next table, or empty after the last one.
 */
#ifndef ZC_PEER_MTIME_SYNC_H
#define ZC_PEER_MTIME_SYNC_H

#include "base/worker.h"
#include "cluster/peer/peer.h"

#define PEER_MTIMES_OP "mtimes"
#define PEER_ATTRS_OP "attributes"

struct peer_mtime_sync {
    struct zc_worker worker;
    struct zc_job job, attrs_job;
    unsigned failures, attrs_failures;
    _Atomic bool started;       /* the jobs may be posted */
    pthread_mutex_t lock;       /* a leaf lock for `sender` */
    uint8_t sender[ZC_NODE_ID]; /* the last node that has dropped records for this one */
};

/* attrs_notice.c: handles the text of a PEER_NOTICE_ATTRS record. */
void peer_sync_take_attrs(struct zc_peer *p, const char *text, const uint8_t sender[ZC_NODE_ID]);

#endif
