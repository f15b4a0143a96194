/* SPDX-License-Identifier: Apache-2.0 */
/* The operations on a mount's table of lost changes, each of which also goes into its journal. */
#include "base/log.h"
#include "data/staging/internal.h"

bool losses_insert(struct stage_losses *all, struct loss *take)
{
    zc_assert_locked(&all->lock);
    const struct loss *known =
        take ? loss_table_get(&all->table, take->identity, take->path, take->kind) : NULL;
    /* An application may repeat a failing write without end, which must not use up the reserve. */
    bool repeats = known && known->kind == take->kind &&
                   loss_final_kind(take) != ZC_LOSS_DELETION && take->kind != ZC_LOSS_FRAGMENT;
    bool added = loss_table_insert(&all->table, take);
    if (added && repeats)
        journal_note_repetition(&all->journal);
    else if (added)
        journal_note(&all->journal, take, false);
    all->overflowed |= !added;
    return added;
}

bool losses_add(struct stage_losses *all, struct loss like)
{
    if (like.source) {
        like.identity = (char *)like.source->identity;
        like.credentials = (char *)like.source->credentials;
    }
    pthread_mutex_lock(&all->lock);
    const struct loss *known = loss_table_get(&all->table, like.identity, like.path, like.kind);
    bool is_new = !known || known->kind != like.kind;
    /* A change that supersedes the later one of two fragments supersedes both. */
    bool covered = known && like.kind == ZC_LOSS_FRAGMENT && known->time_ns > like.time_ns;
    /* The unmount has reported the missing records, which the shutdown tries to write once more. */
    bool repeated = all->reported && like.kind == ZC_LOSS_UNRECORDED;
    bool failed = !covered && !repeated && !losses_insert(all, loss_copy(&like));
    pthread_mutex_unlock(&all->lock);
    if (failed)
        zc_err("%s/%s: its lost change cannot be recorded: out of memory", like.identity,
               like.path);
    return is_new;
}

struct removal {
    struct loss_journal *journal;
    loss_filter *selects;
    void *user;
};

static bool removal_selects(struct loss *loss, void *user)
{
    const struct removal *removal = user;
    if (removal->selects && !removal->selects(loss, removal->user))
        return false;
    journal_note(removal->journal, loss, true);
    return true;
}

void losses_remove(struct stage_losses *all, struct loss_range range, loss_filter *selects,
                   void *user)
{
    zc_assert_locked(&all->lock);
    loss_table_remove(&all->table, range, removal_selects,
                      &(struct removal){&all->journal, selects, user});
}

void losses_end(struct stage_losses *all, const char *identity, const char *path,
                enum zc_loss_kind kind)
{
    pthread_mutex_lock(&all->lock);
    losses_remove(all, loss_table_find(&all->table, identity, path, kind), NULL, NULL);
    pthread_mutex_unlock(&all->lock);
}

size_t zc_stage_count_losses(struct zc_stage *s, enum zc_loss_kind kind)
{
    pthread_mutex_lock(&s->losses.lock);
    size_t n = s->losses.table.count[kind];
    pthread_mutex_unlock(&s->losses.lock);
    return n;
}

void losses_schedule_check(struct zc_stage *s, int64_t at_ns)
{
    if (zc_stage_count_losses(s, ZC_LOSS_DELETION) ||
        (zc_stage_count_losses(s, ZC_LOSS_FRAGMENT) && s->cfg.fragment_check_ns))
        zc_worker_post(&s->fragments.worker, &s->losses.check, at_ns);
}
