/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The phases of a commit and the events between them, without I/O, clock or locks.
 * docs/design/write-path.md has the diagram.
 *
 * A file has at most one commit. Only commit_advance changes its phase. response.c decides which
 * event a response causes; a conflict with another writer is usually ON_FAILED.
 */
#ifndef ZC_STAGE_MACHINE_H
#define ZC_STAGE_MACHINE_H

#include "base/base.h"

enum commit_phase {
    COMMIT_IDLE,          /* none is running, although parts may be uploaded ahead of the next */
    COMMIT_STARTING,      /* commit_begin is choosing the first request, under the file's lock */
    COMMIT_CHECKING,      /* a STAT finds the result of an upload without a response */
    COMMIT_COMPARING,     /* a GET compares the store's version with the staging file */
    COMMIT_PUTTING,       /* a PUT uploads the whole file */
    COMMIT_APPENDING,     /* an APPEND uploads the bytes beyond the store's version */
    COMMIT_SENDING_PARTS, /* a multipart upload is being started, or gets its missing parts */
    COMMIT_FINISHING,     /* a FINISH makes those parts the new version */
    COMMIT_PHASES
};

enum commit_event {
    ON_DUE,           /* a commit is requested, and nothing holds it back */
    ON_DOUBT,         /* the outcome of the last upload is unknown, and the store keeps no marks */
    ON_OTHER_VERSION, /* the store has a new version that may be that upload */
    ON_SMALL_FILE,    /* the sealed generation fits in one request */
    ON_GROWN_FILE,    /* it only extends the store's version, and the store can append */
    ON_LARGE_FILE,    /* it needs a multipart upload */
    ON_PARTS_SENT,    /* the store has all its parts */
    /* The remaining events end the commit. */
    ON_STORED,    /* the store has the sealed generation */
    ON_SKIPPED,   /* the store does not have it, but no call gets an error */
    ON_FAILED,    /* the waiting calls get an error */
    ON_REPEAT,    /* the commit stays requested, so the next step starts it again */
    ON_CANCELLED, /* its parts are given up, because the file has changed or its upload must stop */
    COMMIT_EVENTS
};

/* Returns the phase that follows the event. */
enum commit_phase commit_phase_after(enum commit_event event);
/* Returns true if the event can occur in this phase. */
bool commit_phase_accepts(enum commit_phase phase, enum commit_event event);

/* Returns true if the commit waits for one request that belongs to no multipart upload. */
static inline bool commit_phase_is_single(enum commit_phase phase)
{
    return phase == COMMIT_CHECKING || phase == COMMIT_COMPARING || phase == COMMIT_PUTTING ||
           phase == COMMIT_APPENDING;
}

/* Returns true if the commit only examines the store's version (reconcile.c). */
static inline bool commit_phase_reconciles(enum commit_phase phase)
{
    return phase == COMMIT_CHECKING || phase == COMMIT_COMPARING;
}

#endif
