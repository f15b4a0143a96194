/* SPDX-License-Identifier: Apache-2.0 */
/* Attribute records (backend/attrs/table.h) in change notices. */
#include "backend/attrs/table.h"
#include "base/log.h"
#include "cluster/peer/notice/notice.h"
#include "cluster/peer/peer_priv.h"

#include <string.h>

/* The delay of a transfer, so that one serves the notices of many writers. */
#define ATTRS_RESYNC_NS ZC_NS_PER_S

struct attrs_notice {
    struct peer_notification told;
    void (*done)(void *arg);
    void *arg;
    char record[ZC_ATTRS_TEXT];
    char texts[]; /* the identity and the path */
};

static void attrs_told(struct peer_notification *told)
{
    zc_autofree struct attrs_notice *n = zc_container_of(told, struct attrs_notice, told);
    if (n->done)
        n->done(n->arg);
}

void zc_peer_announce_attrs(struct zc_peer *p, const struct zc_attrs_notice *notice)
{
    size_t identity_size = strlen(notice->identity) + 1;
    size_t path_size = notice->path ? strlen(notice->path) + 1 : 0;
    struct attrs_notice *n = malloc(sizeof(*n) + identity_size + path_size);
    if (!n) {
        zc_warn("out of memory: other nodes may lack a file's executable bit or time");
        if (notice->done)
            notice->done(notice->arg);
        return;
    }
    n->done = notice->done;
    n->arg = notice->arg;
    memcpy(n->record, notice->record, sizeof(n->record));
    n->told =
        (struct peer_notification){.of = {{PEER_NOTICE_ATTRS, n->record, ZC_CHANGED_NAME}},
                                   .n = 1,
                                   .waits = notice->done && zc_cluster_count(p->cfg.cluster) >= 2,
                                   .joins_next = !notice->path,
                                   .done = attrs_told};
    if (notice->path) {
        char *path = mempcpy(n->texts, notice->identity, identity_size);
        memcpy(path, notice->path, path_size);
        n->told.of[n->told.n++] = (struct zc_peer_change){n->texts, path, ZC_CHANGED_NAME};
    }
    peer_tell(p->tell, &n->told);
}

void peer_sync_take_attrs(struct zc_peer *p, const char *text, const uint8_t sender[ZC_NODE_ID])
{
    struct peer_mtime_sync *sync = &p->mtime_sync;
    if (!p->cfg.attrs || zc_attrs_merge_text(p->cfg.attrs, text) == 0)
        return;
    pthread_mutex_lock(&sync->lock);
    memcpy(sync->sender, sender, ZC_NODE_ID);
    pthread_mutex_unlock(&sync->lock);
    if (sync->started)
        zc_worker_post(&sync->worker, &sync->attrs_job, zc_now_ns() + ATTRS_RESYNC_NS);
}
