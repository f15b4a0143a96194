/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transfer of the cluster's modification times (backend/shared_mtimes.h) to a starting node,
 * which has missed the notices that carried them.
 *
 *     POST /v1/ask/mtimes     The response is the text of all records.
 */
#ifndef ZC_PEER_MTIME_SYNC_H
#define ZC_PEER_MTIME_SYNC_H

#include "base/worker.h"

#define PEER_MTIMES_OP "mtimes"

struct peer_mtime_sync {
    struct zc_worker worker;
    struct zc_job job;
    unsigned failures;
};

#endif
