/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machine of a lease; docs/design/locks.md has the reasons for its rules.
 *
 * Every write is conditional, and has a body of its own, so at most one write over a version
 * succeeds. A write with an unknown outcome is therefore settled by any later version. If the
 * version stays the same, the mount writes again, even if it no longer wants the lease.
 */
#include "fs/locks/lease.h"

#include <stdio.h>
#include <string.h>

#define LEASE_JITTER_NS (50 * ZC_NS_PER_MS)
#define LEASE_RETRY_NS ZC_NS_PER_S /* Google accepts one write per second for a name */
/* Polls that are further apart could miss an outage, during which the holder cannot renew. */
#define LEASE_POLL_GAP_NS (2 * ZC_NS_PER_S)
#define LEASE_YIELD_NS (2 * LEASE_POLL_NS + LEASE_JITTER_NS)
/* An unwanted lease stays this long, so that applications that poll keep its pace and its turn. */
#define LEASE_LINGER_NS (2 * ZC_NS_PER_S)

/* Returns a pseudo-random time below `limit_ns`. */
static int64_t lease_jitter(struct lease *l, int64_t limit_ns)
{
    l->random = l->random * 6364136223846793005ULL + 1442695040888963407ULL;
    return (int64_t)((l->random >> 24U) % (uint64_t)limit_ns);
}

static void lease_schedule_poll(struct lease *l)
{
    l->next_ns =
        l->sent_ns + LEASE_POLL_NS - LEASE_JITTER_NS / 2 + lease_jitter(l, LEASE_JITTER_NS);
}

void lease_init(struct lease *l, bool inherited, uint64_t seed, int64_t now)
{
    *l = (struct lease){.failing_ns = LEASE_NEVER,
                        .random = seed,
                        .unconfirmed = inherited,
                        .foreign = inherited,
                        .next_ns = now,
                        .renewed_ns = LEASE_NEVER,
                        .turn_ns = LEASE_NEVER,
                        .released_ns = LEASE_NEVER,
                        .wanted_ns = now,
                        .polled_ns = LEASE_NEVER,
                        .answered_ns = LEASE_NEVER,
                        .suspect_ns = LEASE_NEVER};
}

/* ------------------------------------------------------------------ decisions */

static bool lease_needs_release(const struct lease *l)
{
    return l->owner == LEASE_OURS || l->unconfirmed;
}

bool lease_is_released(const struct lease *l)
{
    return !lease_needs_release(l) && l->request != LEASE_HOLD;
}

bool lease_may_grant(const struct lease *l, int64_t now)
{
    return l->owner == LEASE_OURS && now - l->renewed_ns < LEASE_GRANT_NS &&
           l->names == LEASE_NAMES_VALID && !l->yielding;
}

bool lease_is_taken(const struct lease *l, int64_t since_ns)
{
    return l->owner == LEASE_THEIRS && l->polled_ns >= since_ns && l->suspect_ns == LEASE_NEVER;
}

/* Called when this mount is, or may be, the last writer. The object then no longer shows that
 * others have held the lease, so the names must be expired even if no lock is granted. */
static void lease_note_own_write(struct lease *l)
{
    if (l->foreign)
        l->names = LEASE_NAMES_STALE;
    l->foreign = false;
}

/* Stops trying to release a lease that other mounts take over by now. */
static void lease_abandon(struct lease *l)
{
    lease_note_own_write(l);
    l->owner = LEASE_UNKNOWN;
    l->unconfirmed = false;
}

static enum lease_action lease_wait(int64_t until_ns, int64_t *wake_ns)
{
    *wake_ns = ZC_MIN(*wake_ns, until_ns);
    return LEASE_WAIT;
}

static enum lease_action lease_send(struct lease *l, enum lease_action request, int64_t now)
{
    l->request = request;
    l->sent_ns = now;
    if (request != LEASE_LOOK)
        l->written_ns = now;
    if (request == LEASE_RELEASE)
        l->renewed_ns = LEASE_NEVER;
    return request;
}

static enum lease_action lease_rest(struct lease *l, int64_t now, int64_t *wake_ns)
{
    l->may_write = false;
    if (l->names != LEASE_NAMES_VALID)
        return LEASE_WAIT;
    int64_t end_ns = l->wanted_ns + LEASE_LINGER_NS;
    return now < end_ns ? lease_wait(end_ns, wake_ns) : LEASE_END;
}

enum lease_action lease_step(struct lease *l, bool wanted, int64_t now, int64_t *wake_ns)
{
    bool idle = l->request == LEASE_WAIT;
    if (wanted)
        l->wanted_ns = now;
    else if (idle && lease_needs_release(l) && l->failing_ns != LEASE_NEVER &&
             now - ZC_MAX(l->wanted_ns, l->failing_ns) > LEASE_EXPIRY_NS + LEASE_CONFIRM_NS)
        lease_abandon(l);
    if (l->names == LEASE_NAMES_STALE) {
        l->names = LEASE_NAMES_EXPIRING;
        return LEASE_EXPIRE;
    }
    if (!idle)
        return LEASE_WAIT;
    l->yielding = l->yielding && lease_needs_release(l);
    if (!wanted && !lease_needs_release(l))
        return lease_rest(l, now, wake_ns);
    if (now < l->next_ns)
        return lease_wait(l->next_ns, wake_ns);
    if (!l->may_write)
        return lease_send(l, LEASE_LOOK, now);
    if (!wanted || l->yielding)
        return lease_send(l, LEASE_RELEASE, now);
    if (l->owner == LEASE_OURS && now < l->renewed_ns + LEASE_RENEW_NS)
        return lease_wait(l->renewed_ns + LEASE_RENEW_NS, wake_ns);
    return lease_send(l, LEASE_HOLD, now);
}

/* ------------------------------------------------------------------ events */

static void lease_note_failure(struct lease *l, int64_t pause_ns, int64_t now)
{
    if (l->failing_ns == LEASE_NEVER)
        l->failing_ns = l->sent_ns;
    l->next_ns = ZC_MAX(l->sent_ns + LEASE_RETRY_NS + lease_jitter(l, LEASE_POLL_NS),
                        ZC_MIN(now + pause_ns, l->sent_ns + LEASE_REQUEST_NS));
}

/* Records that the store has carried out this mount's last write. */
static void lease_confirm(struct lease *l, bool held, int64_t now)
{
    l->owner = held ? LEASE_OURS : LEASE_FREE;
    l->may_write = held;
    l->unconfirmed = l->refused = false;
    l->failing_ns = l->suspect_ns = LEASE_NEVER;
    l->next_ns = now;
    lease_note_own_write(l);
    if (held) {
        l->renewed_ns = l->written_ns;
        if (l->turn_ns == LEASE_NEVER)
            l->turn_ns = now;
        return;
    }
    l->released_ns = now;
    if (l->yielding)
        l->next_ns += LEASE_YIELD_NS;
}

/* Follows a lease that another mount holds, and decides about a takeover. */
static void lease_watch(struct lease *l, int64_t age_ns, bool changed, int64_t now)
{
    if (changed)
        l->first_seen_ns = now;
    bool unbroken = !changed && l->sent_ns - l->answered_ns <= LEASE_POLL_GAP_NS;
    if (ZC_MAX(age_ns, l->sent_ns - l->first_seen_ns) <= LEASE_EXPIRY_NS)
        l->suspect_ns = LEASE_NEVER;
    else if (!unbroken || l->suspect_ns == LEASE_NEVER)
        l->suspect_ns = now;
    l->polled_ns = l->sent_ns;
    l->answered_ns = now;
    l->may_write = l->suspect_ns != LEASE_NEVER && l->sent_ns - l->suspect_ns >= LEASE_CONFIRM_NS;
    if (l->may_write)
        return;
    l->failing_ns = LEASE_NEVER;
    lease_schedule_poll(l);
}

/*
 * Returns true if a look must be repeated before it permits a write. A store that reads the size, the
 * mark and the version one after another, as versitygw does, can show a rival's version as released.
 * That is impossible for a version that existed before the look began.
 */
static bool lease_needs_second_look(const struct lease *l, const struct lease_object *object)
{
    return object->doubtful && (object->ours || !object->held) &&
           strcmp(object->version, l->version) != 0 && strcmp(object->version, l->doubted) != 0;
}

void lease_looked(struct lease *l, const struct lease_object *object, int64_t now)
{
    l->request = LEASE_WAIT;
    if (lease_needs_second_look(l, object)) {
        snprintf(l->doubted, sizeof(l->doubted), "%s", object->version);
        return;
    }
    bool known = l->owner != LEASE_UNKNOWN;
    bool changed = !known || strcmp(l->version, object->version) != 0;
    bool refused_wrongly = l->refused && !changed;
    l->refused = false;
    snprintf(l->version, sizeof(l->version), "%s", object->version);
    if (changed && object->last_write) {
        lease_confirm(l, object->held, now);
        return;
    }
    if (changed) {
        l->unconfirmed = l->unconfirmed && !known;
        l->renewed_ns = LEASE_NEVER;
    }
    /* A lease that names this mount unexpectedly comes from a write that arrived late. */
    l->foreign = l->foreign || !object->ours || (object->held && !known);
    if (!object->ours || (l->owner == LEASE_FREE && l->sent_ns - l->released_ns >= LEASE_YIELD_NS))
        l->turn_ns = LEASE_NEVER;
    if (object->held && !object->ours) {
        l->owner = LEASE_THEIRS;
        l->unconfirmed = false;
        lease_watch(l, object->age_ns, changed, now);
    } else {
        l->owner = object->held ? LEASE_OURS : LEASE_FREE;
        l->may_write = true;
    }
    if (object->ours)
        lease_note_own_write(l);
    if (refused_wrongly) {
        l->may_write = l->may_write && l->owner != LEASE_THEIRS;
        lease_note_failure(l, 0, now);
    }
}

void lease_written(struct lease *l, const char *version, int64_t now)
{
    snprintf(l->version, sizeof(l->version), "%s", version);
    lease_confirm(l, l->request == LEASE_HOLD, now);
    l->request = LEASE_WAIT;
}

void lease_failed(struct lease *l, enum lease_failure failure, int64_t pause_ns, int64_t now)
{
    bool wrote = l->request != LEASE_LOOK;
    l->request = LEASE_WAIT;
    l->may_write = false;
    if (!wrote)
        l->answered_ns = LEASE_NEVER;
    /* A proxy that repeats a write gets a refusal, although the first attempt has succeeded. */
    l->unconfirmed = l->unconfirmed || (wrote && failure != LEASE_FAILED);
    if (failure != LEASE_REFUSED) {
        lease_note_failure(l, pause_ns, now);
        return;
    }
    l->refused = true;
    l->renewed_ns = LEASE_NEVER;
    lease_schedule_poll(l);
}

void lease_names_expired(struct lease *l)
{
    if (l->names == LEASE_NAMES_EXPIRING)
        l->names = LEASE_NAMES_VALID;
}

void lease_unlocked(struct lease *l, int64_t now)
{
    l->wanted_ns = now;
    if (l->owner == LEASE_OURS && l->turn_ns != LEASE_NEVER && now - l->turn_ns >= LEASE_TURN_NS)
        l->yielding = true;
}
