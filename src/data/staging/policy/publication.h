/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The publication policy: whether the data of a staged file is published, quarantined or discarded.
 * It uses no lock, clock or I/O.
 */
#ifndef ZC_STAGE_PUBLICATION_H
#define ZC_STAGE_PUBLICATION_H

/* How the working copy differs from the last sealed generation. */
enum working_state {
    WORKING_CLEAN,     /* not at all */
    WORKING_UNTOUCHED, /* it was created or got attributes, but was neither written nor truncated */
    WORKING_MODIFIED,  /* it was changed in place, as a database is */
    WORKING_SAVE,      /* it is an unfinished save: written since its creation or truncation to 0 */
    WORKING_LOG,       /* it has grown like a log, which is valid at any length */
    WORKING_TEMPORARY_LOG, /* the same under a temporary name, like a resumable download */
    WORKING_REPLACING_LOG, /* it is a log that would replace other content */
    WORKING_FRAGMENT,      /* it lacks a refused write, or its writer has died */
    WORKING_QUARANTINED,   /* it is a quarantined fragment that nothing refers to */
    WORKING_STATES
};

/* The sealed generation that the store lacks. */
enum generation_state {
    GENERATION_NONE,
    GENERATION_PENDING,  /* its close or fsync has not returned, or the store has refused it */
    GENERATION_PROMISED, /* a call has confirmed it, or it only waits for an outage to end */
    GENERATION_DISPUTED, /* it may be damaged, outdated or another tenant's: the operator decides */
    GENERATION_LOST,     /* some bytes were only in an upload that cannot be resumed */
    GENERATION_STATES
};

struct publication_state {
    enum working_state working;
    enum generation_state generation;
};

enum publication_event {
    EVENT_SYNC,       /* fsync, rename or link */
    EVENT_CLOSE,      /* the last close, a normal exit, or the failure of a writer of text */
    EVENT_TERMINATED, /* the writer died from SIGTERM, SIGINT, SIGHUP or SIGPIPE, or failed */
    EVENT_KILLED,     /* the writer died from another signal */
    EVENT_TIMER,      /* the interval between the uploads of a log has passed */
    EVENT_UNMOUNT,    /* the mount stops while the file is open */
    EVENT_CONFLICT,   /* the store keeps another writer's version */
    EVENT_CRASH,      /* the daemon has stopped, and the next mount finds the file */
    EVENT_UNLINK,     /* the file was deleted or replaced, and the store has that change */
    EVENT_NO_SPACE,   /* a write to another file is about to fail for lack of cache space */
    PUBLICATION_EVENTS
};

enum verdict {
    VERDICT_WAIT,       /* nothing changes */
    VERDICT_PUBLISH,    /* seal the working copy, and upload it */
    VERDICT_REFUSE,     /* the call fails, and the writer may still repair the file */
    VERDICT_QUARANTINE, /* the call fails, and the changes are left to the operator */
    VERDICT_DISCARD     /* the call succeeds, and nothing is kept */
};

/* The verdict is about the unsealed changes, and revokes no earlier seal. Only for a crash, an unlink
 * and lack of space is it about the whole file. */
enum verdict publication_decide(struct publication_state state, enum publication_event event);

#endif
