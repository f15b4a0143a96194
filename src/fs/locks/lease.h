/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One mount's side of a lease, as a state machine without I/O, clock or locks.
 *
 * The caller asks lease_step what to do, does it, and reports the result. At most one request is in
 * flight. Times are monotonic nanoseconds.
 */
#ifndef ZC_LOCKS_LEASE_H
#define ZC_LOCKS_LEASE_H

#include "backend/backend.h"

#define LEASE_POLL_NS (250 * ZC_NS_PER_MS)
#define LEASE_REQUEST_NS (5 * ZC_NS_PER_S) /* the deadline of each request */
#define LEASE_RENEW_NS (10 * ZC_NS_PER_S)
#define LEASE_GRANT_NS (30 * ZC_NS_PER_S)   /* an older lease backs no further locks */
#define LEASE_EXPIRY_NS (60 * ZC_NS_PER_S)  /* an older lease may belong to a dead mount */
#define LEASE_CONFIRM_NS (10 * ZC_NS_PER_S) /* it is watched for this long before a takeover */
#define LEASE_TURN_NS (2 * ZC_NS_PER_S)     /* a longer turn ends at the next unlock */
#define LEASE_NEVER (INT64_MIN / 2)         /* the time of an event that has not happened */

enum lease_action {
    LEASE_WAIT,
    LEASE_LOOK,    /* fetch the object's metadata; then lease_looked or lease_failed */
    LEASE_HOLD,    /* write a held lease over `version`; then lease_written or lease_failed */
    LEASE_RELEASE, /* likewise, a released lease */
    LEASE_EXPIRE,  /* expire the cached names; then lease_names_expired */
    LEASE_END,     /* nothing is left to do, and the lease may be freed */
};

enum lease_owner { LEASE_UNKNOWN, LEASE_FREE, LEASE_OURS, LEASE_THEIRS };

/* The result of LEASE_LOOK. It is all zeros, with the version "", if the object does not exist. */
struct lease_object {
    const char *version;
    bool held;
    bool ours;       /* this mount has written it */
    bool last_write; /* with its most recent request */
    int64_t age_ns;  /* by the store's clock */
    bool doubtful;   /* the other members may describe the predecessor of `version` */
};

enum lease_failure {
    LEASE_REFUSED, /* the precondition of a write was false */
    LEASE_FAILED,  /* the store has not carried out the request */
    LEASE_LOST,    /* the store may have carried it out, or may still do so */
};

struct lease {
    enum lease_owner owner;           /* as last seen */
    char version[ZC_VERSION_MAX + 1]; /* likewise; "": there is no object */
    enum lease_action request;        /* in flight, or LEASE_WAIT */
    int64_t failing_ns; /* since when requests have achieved nothing, or LEASE_NEVER */

    /* The remaining members are private. */
    uint64_t random;
    char doubted[ZC_VERSION_MAX + 1]; /* the version that a doubtful look has seen */
    bool may_write;                   /* the next write needs no look */
    bool unconfirmed;                 /* a write over `version` may still be carried out */
    bool refused;                     /* the store has refused a write over `version` */
    bool foreign;  /* another mount may have held the lease since the names were expired */
    bool yielding; /* the turn is over, so the lease is released even if it is wanted */
    enum { LEASE_NAMES_VALID, LEASE_NAMES_STALE, LEASE_NAMES_EXPIRING } names;
    int64_t sent_ns, written_ns; /* the start of the last request, and of the last write */
    int64_t next_ns;             /* the earliest start of the next request */
    int64_t renewed_ns;          /* the start of the write that backs grants, or LEASE_NEVER */
    int64_t turn_ns, released_ns, wanted_ns;
    /* Of another mount's lease: */
    int64_t polled_ns, answered_ns; /* the start and end of the last successful poll */
    int64_t first_seen_ns;          /* of `version` */
    int64_t suspect_ns; /* the start of the unbroken polls that found it expired, or LEASE_NEVER */
};

/* `inherited`: an earlier daemon of this mount may hold the lease, or be writing it. */
void lease_init(struct lease *l, bool inherited, uint64_t seed, int64_t now);
/* Returns the next action. `wanted`: applications hold or await locks under the lease. With
 * LEASE_WAIT, lowers *wake_ns to the time of the next step if no other event precedes it. */
enum lease_action lease_step(struct lease *l, bool wanted, int64_t now, int64_t *wake_ns);

void lease_looked(struct lease *l, const struct lease_object *object, int64_t now);
void lease_written(struct lease *l, const char *version, int64_t now);
/* `pause_ns` is the delay that the store has asked for, or 0. */
void lease_failed(struct lease *l, enum lease_failure failure, int64_t pause_ns, int64_t now);
void lease_names_expired(struct lease *l);
/* Reports that the last lock under the lease has been released. */
void lease_unlocked(struct lease *l, int64_t now);

bool lease_may_grant(const struct lease *l, int64_t now);
/* Returns true if a poll that began at or after `since_ns` has found a living holder elsewhere. */
bool lease_is_taken(const struct lease *l, int64_t since_ns);
/* Returns true if the store does not name this mount as the holder, and no write can change that. */
bool lease_is_released(const struct lease *l);

#endif
