/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of invariant 7: no action of the daemon alone takes away a reason to fail the unmount,
 * and a lost write that has ended stays ended. */
#include "sim.h"

#include "data/staging/internal.h"

#include <stdio.h>
#include <string.h>

#define MAX_ALARMS 64

struct alarm {
    char id[RECORD_ID + 1], path[NAME_BYTES];
    enum { ALARM_UPLOAD, ALARM_FRAGMENT, ALARM_LOSS } type;
    enum zc_loss_kind kind;
};

struct alarms {
    struct alarm at[MAX_ALARMS];
    size_t n;
};

static struct alarms before;
static enum ending ending;
static bool synced;

static void alarms_add(struct alarms *all, struct alarm alarm, const char *id, const char *path)
{
    REQUIRE(all->n < MAX_ALARMS);
    snprintf(alarm.id, sizeof(alarm.id), "%s", id);
    snprintf(alarm.path, sizeof(alarm.path), "%s", path);
    all->at[all->n++] = alarm;
}

static int add_file(void *all, const struct zc_staged_info *file)
{
    bool fragment = file->fragment && !file->writing && file->size > 0;
    alarms_add(all, (struct alarm){.type = fragment ? ALARM_FRAGMENT : ALARM_UPLOAD}, file->id,
               file->path);
    return 0;
}

static void add_loss(void *all, const char *id, const char *identity, const char *path,
                     enum zc_loss_kind kind)
{
    alarms_add(all, (struct alarm){.type = ALARM_LOSS, .kind = kind}, id, path);
}

static void alarms_get(struct alarms *all)
{
    all->n = 0;
    zc_stage_each(machine.stage, add_file, all);
    zc_stage_each_loss(machine.stage, add_loss, all);
}

static bool alarms_have(const struct alarms *all, const struct alarm *wanted)
{
    for (size_t i = 0; i < all->n; i++) {
        const struct alarm *alarm = &all->at[i];
        bool deleted = wanted->type == ALARM_FRAGMENT && alarm->type == ALARM_LOSS &&
                       strcmp(alarm->path, wanted->path) == 0;
        if (deleted || strcmp(alarm->id, wanted->id) == 0)
            return true;
    }
    return false;
}

void alarms_remember(enum ending next)
{
    alarms_get(&before);
    ending = next;
    synced = !machine.stage->losses.journal.job.queued;
}

void alarms_compare(void)
{
    struct alarms after;
    bool powered = ending == END_HANDOVER || ending == END_CRASH;
    alarms_get(&after);
    for (size_t i = 0; i < before.n; i++) {
        const struct alarm *alarm = &before.at[i];
        if (alarms_have(&after, alarm))
            continue;
        if (alarm->type == ALARM_LOSS && (powered || synced))
            violation(7, "a lost change was forgotten");
        if (alarm->type == ALARM_FRAGMENT && powered)
            violation(7, "a fragment was deleted without a report");
    }
    for (size_t i = 0; i < after.n && (powered || synced); i++) {
        const struct alarm *alarm = &after.at[i];
        if (alarm->type == ALARM_LOSS && alarm->kind == ZC_LOSS_WRITE &&
            !alarms_have(&before, alarm))
            violation(7, "a write that is not lost was reported");
    }
}

void alarms_give_up(void)
{
    struct alarms all = {.n = 0};
    zc_stage_each_loss(machine.stage, add_loss, &all);
    for (size_t i = 0; i < all.n; i++) {
        trace("    lost: %s, kind %d", all.at[i].path, all.at[i].kind);
        REQUIRE(zc_stage_drop(machine.stage, all.at[i].id) == 0);
    }
    machine_advance(ZC_NS_PER_S); /* the next run starts with a synced directory */
}
