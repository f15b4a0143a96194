/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The eviction policy, which selects the cached object to evict when space is needed. It is a
 * separate interface so that policies can be compared and replaced. The policy does not own the
 * objects. It identifies each object by a 64-bit key and by a slot number that the caller assigns
 * (dense and reused), and keeps its state in its own arrays.
 *
 * It is not thread-safe: the cache calls it under the cache's lock. No call blocks, and only
 * zc_policy_add can fail, with -ENOMEM.
 */
#ifndef ZC_CACHE_POLICY_H
#define ZC_CACHE_POLICY_H

#include "base/base.h"

struct zc_policy;

/* Creates a policy for a cache of `capacity` bytes. */
int zc_policy_new(uint64_t capacity, struct zc_policy **out);
void zc_policy_free(struct zc_policy *p);
void zc_policy_set_capacity(struct zc_policy *p, uint64_t capacity);
/* Declares whether several nodes read through this cache. One pass of these nodes over a data set
 * then counts as one use of each object, even if some nodes lag behind. */
void zc_policy_set_shared(struct zc_policy *p, bool shared);
/* Records a first use of an object that is not resident, for a later zc_policy_add. */
void zc_policy_note(struct zc_policy *p, uint64_t key);

/* Adds a new resident object. `key` identifies the object across evictions, so that its access
 * history can be found. Returns 0 or -ENOMEM. */
int zc_policy_add(struct zc_policy *p, uint32_t slot, uint64_t key, uint64_t bytes);
/* Updates the number of bytes that an object occupies. */
void zc_policy_resize(struct zc_policy *p, uint32_t slot, uint64_t bytes);
/* Records one use of an object. Called once per open, including right after zc_policy_add. */
void zc_policy_touch(struct zc_policy *p, uint32_t slot);
/* Records that an object has been open since its last use. */
void zc_policy_note_close(struct zc_policy *p, uint32_t slot);
/* Marks a prefetched object as unread until its next use, which then counts as its first. */
void zc_policy_set_unread(struct zc_policy *p, uint32_t slot);
bool zc_policy_is_unread(const struct zc_policy *p, uint32_t slot);
/* Declares whether the object's data set fits the cache. Only then does it displace abandoned
 * objects. The default is false. */
void zc_policy_set_fits(struct zc_policy *p, uint32_t slot, bool fits);
/* Lets one step of time pass. An object is abandoned if neither it nor an older one was used during
 * ZC_POLICY_STEPS whole steps, unless it is exempt, unobserved or insists. */
#define ZC_POLICY_STEPS 8U
void zc_policy_age(struct zc_policy *p);
/* Returns true if the policy tracks an object in this slot. */
bool zc_policy_knows(const struct zc_policy *p, uint32_t slot);
/* Sets how many bytes of the object no other node of the cluster owns. The default is UINT64_MAX,
 * which means all. An object counts as a copy if that number is 0, or while it occupies more bytes
 * than that number. */
void zc_policy_set_own(struct zc_policy *p, uint32_t slot, uint64_t bytes);
bool zc_policy_is_copy(const struct zc_policy *p, uint32_t slot);
/* Declares whether an object was prefetched, and only other nodes have used it; insisting also ends
 * that. If this node gives up all of such an object, it is the next victim until it is used. */
void zc_policy_set_unopened(struct zc_policy *p, uint32_t slot, bool unopened);
/* These return the cached bytes that other nodes own: the total for all objects, and the number for
 * one object. */
uint64_t zc_policy_copy_bytes(const struct zc_policy *p);
uint64_t zc_policy_copied(const struct zc_policy *p, uint32_t slot);
/* Returns the total size of all resident objects. */
uint64_t zc_policy_bytes(const struct zc_policy *p);
/* Returns how many bytes of the resident objects this node owns, including bytes that are not
 * cached yet. */
uint64_t zc_policy_own_bytes(const struct zc_policy *p);
/* Exempts an object from eviction, or ends that. An exempt object displaces any other when it
 * grows, and counts toward neither zc_policy_bytes nor the capacity. */
void zc_policy_exempt(struct zc_policy *p, uint32_t slot, bool exempt);
/* Declares whether the policy learns of the object's uses. An unobserved object is presumed to be in
 * use: it gives way only to objects with priority, and last of all to written data. When it is
 * observed again, it counts as just used. Has no effect on copies and exempt objects. */
void zc_policy_set_observed(struct zc_policy *p, uint32_t slot, bool observed);
/* Returns the unobserved objects in turn, the oldest first, or UINT32_MAX if there is none. */
uint32_t zc_policy_next_unobserved(struct zc_policy *p);
/* Returns true if the object has left the window of newcomers. */
bool zc_policy_is_admitted(const struct zc_policy *p, uint32_t slot);
/* Returns true if `grows` is the slot of an object that insists, is preserved or is exempt. */
bool zc_policy_has_priority(const struct zc_policy *p, uint32_t grows);
/* Gives an object priority: to make space for it, the policy may evict any object that has not been
 * used since this object's last use. */
void zc_policy_insist(struct zc_policy *p, uint32_t slot);
/* Makes an object the most recently used one, and lets it insist. Its gap is not measured. */
void zc_policy_renew(struct zc_policy *p, uint32_t slot);
/* Lets an object displace any other when it grows, or ends that. */
void zc_policy_preserve(struct zc_policy *p, uint32_t slot, bool preserved);
/* Records that the object was read but could not be cached for lack of space. If that happens again
 * before its next recorded use, an application is rereading the file, and the object gets priority
 * as with zc_policy_insist. */
void zc_policy_missed(struct zc_policy *p, uint32_t slot);
/* Returns the number of bytes that must stay available for new objects when the object `grows` (a
 * slot, ZC_POLICY_NEW or ZC_POLICY_MUST) grows. `fits` means that the whole object fits. Then the
 * whole data set may fit too, and no space needs to be left. */
uint64_t zc_policy_kept(const struct zc_policy *p, uint32_t grows, bool fits);
/* Removes an object that has left the cache for any reason. */
void zc_policy_remove(struct zc_policy *p, uint32_t slot);

/* Special values for `grows`, which is otherwise the slot of the object that needs space. */
#define ZC_POLICY_NEW (UINT32_MAX - 1) /* an object that has not been added yet */
#define ZC_POLICY_MUST UINT32_MAX      /* space must be freed, whatever the victim */
/* Returns the slot of the best object to evict, or UINT32_MAX if no object may be evicted or none
 * is less valuable than the growing object. may_evict(user, slot) returns false for an object that
 * is open or being downloaded; such an object is skipped and keeps its position. A successful
 * search usually makes a few calls of may_evict, and an unsuccessful one a call per skipped
 * object. The caller evicts the victim and calls zc_policy_remove. */
uint32_t zc_policy_victim(struct zc_policy *p, uint32_t grows,
                          bool (*may_evict)(void *user, uint32_t slot), void *user);
/* Like zc_policy_victim, but considers only copies of other nodes' data. zc_policy_victim also
 * prefers those. */
uint32_t zc_policy_copy_victim(struct zc_policy *p, bool (*may_evict)(void *user, uint32_t slot),
                               void *user);

/* Returns true if the last search chose this slot because its object is abandoned. */
bool zc_policy_chose_abandoned(const struct zc_policy *p, uint32_t slot);
/* Returns true if abandoned objects probably hold `bytes` that may be evicted. */
bool zc_policy_has_abandoned(struct zc_policy *p, uint64_t bytes,
                             bool (*may_evict)(void *user, uint32_t slot), void *user);
/* Returns true if evicting `bytes` would reach an object that insists. It looks at a bounded number of
 * victims, so a caller that frees much space must ask again for each step. */
bool zc_policy_reaches_insisting(const struct zc_policy *p, uint64_t bytes,
                                 bool (*may_evict)(void *user, uint32_t slot), void *user);
/* Returns true if the newcomers that have been read can give up `bytes` for unread ones. */
bool zc_policy_can_recycle(const struct zc_policy *p, uint64_t bytes);

/* Returns the number of uses so far, which wraps around. This call needs no lock. */
uint32_t zc_policy_clock(const struct zc_policy *p);
/* Returns for how many uses a large object must have been idle to be a better victim for the slot
 * `grows` than any that may_evict allows, or UINT32_MAX if that slot displaces nothing. */
uint32_t zc_policy_min_idle(struct zc_policy *p, uint32_t grows,
                            bool (*may_evict)(void *user, uint32_t slot), void *user);

#endif
