/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The old daemon's side of a handover, which is the same toward a new daemon (upgrade.c) and toward
 * the keeper. The caller holds d->upgrading and d->changing. The functions block, and those with an
 * `err` return 0 or a negative errno with a message.
 */
#ifndef ZC_DAEMON_PREDECESSOR_H
#define ZC_DAEMON_PREDECESSOR_H

#include "daemon/handover/load_progress.h"
#include "daemon/internal.h"

/* How long the new daemon may make no progress in loading the index and the saved state, while
 * applications block. */
#define ZC_HANDOVER_LOAD_NS (30 * ZC_NS_PER_S)

struct zc_predecessor {
    struct zc_daemon *d;
    int sock;                 /* socket to the new daemon or the keeper */
    int64_t until;            /* deadline of the current step */
    int64_t timeout;          /* the time limit of the upgrade */
    struct zc_handover saved; /* its `state` is negative unless the mount is quiesced */
    bool given;               /* the cache has been handed over, in this or an earlier attempt */
    bool ended;               /* no new daemon can access the cache any more */
    bool taken_over;          /* the mount belongs to the new daemon or the keeper */
    bool keeper;              /* the handover goes to the keeper instead of a new daemon */
    bool cancelled;           /* a signal has asked for an unmount instead */
    int successor;            /* the new daemon's PID; 0 until it reports it */
    struct zc_load_progress progress;
};

static inline bool zc_daemon_is_serving(const struct zc_daemon *d)
{
    return d->serving;
}

/* quiesce.c: tries to quiesce the mount until it succeeds or p->until is near, and saves its state
 * in p->saved. */
int zc_quiesce(struct zc_predecessor *p, struct zc_error *err);
/* Resumes serving after the mount has been quiesced. */
void zc_quiesce_resume(struct zc_daemon *d);

/* predecessor.c: quiesces the mount and sends its state. From then on this daemon does not modify
 * the cache and is not a cluster node. */
int zc_predecessor_give(struct zc_predecessor *p, struct zc_error *err);
/* Waits for the next message. -EPIPE: the other side has closed the socket. */
int zc_predecessor_listen(struct zc_predecessor *p, char text[ZC_UPGRADE_MESSAGE_MAX],
                          struct zc_error *err);
/* Completes a handover: makes this process exit if the mount was taken over, and otherwise
 * continues to serve. The consequences of a failed handover are added to its error `err`. */
void zc_predecessor_finish(struct zc_predecessor *p, struct zc_error *err);

#endif
