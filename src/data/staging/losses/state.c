/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life cycle of the record of lost changes, and its handover.
 *
 * The next daemon reads the journal. The handover state repeats the entries of the mounted sources,
 * because the disk may have refused the journal, and releases up to 0.10.0 know none. To those, a
 * fragment is a lost write.
 */
#include "data/staging/internal.h"

#include <stdio.h>

void losses_init(struct stage_losses *all)
{
    pthread_mutex_init(&all->lock, NULL);
    all->check.run = losses_check;
    journal_init(&all->journal);
}

void losses_free(struct zc_stage *s)
{
    journal_free(s);
    loss_table_free(&s->losses.table);
    pthread_mutex_destroy(&s->losses.lock);
}

/* Release 0.8.0 knows only deletions, so they have their own section of the handover state. */
static void loss_values(struct zc_state *st, struct loss *loss, uint32_t *source)
{
    ZC_STATE(st, "source", *source);
    zc_state_text(st, "path", &loss->path);
    if (loss->kind != ZC_LOSS_DELETION) {
        bool mapped = loss->kind == ZC_LOSS_MAPPING;
        ZC_STATE(st, "mapped", mapped);
        ZC_STATE(st, "written_ns", loss->time_ns);
        loss->kind = mapped ? ZC_LOSS_MAPPING : ZC_LOSS_WRITE;
        return;
    }
    ZC_STATE(st, "mtime_ns", loss->time_ns);
}

/* Returns true if the journal has provided the fragment that this lost write stands for. */
static bool loss_is_known_fragment(struct stage_losses *all, const struct loss *loss)
{
    pthread_mutex_lock(&all->lock);
    const struct loss *fragment =
        loss_table_get(&all->table, loss->source->identity, loss->path, ZC_LOSS_FRAGMENT);
    bool known = loss->kind == ZC_LOSS_WRITE && fragment && fragment->time_ns == loss->time_ns;
    pthread_mutex_unlock(&all->lock);
    return known;
}

static void loss_load(struct zc_stage *s, struct zc_state *st, enum zc_loss_kind kind)
{
    struct loss loss = {.kind = kind};
    char version[ZC_VERSION_MAX + 1] = "";
    uint32_t source = UINT32_MAX;
    loss_values(st, &loss, &source);
    if (kind == ZC_LOSS_DELETION)
        ZC_STATE_CHARS(st, "version", version);
    loss.source = source < s->sources_n ? s->sources[source] : NULL;
    loss.version = version;
    if (loss.path && loss.source && !loss_is_known_fragment(&s->losses, &loss))
        losses_add(&s->losses, loss);
    free(loss.path);
}

static void loss_save(struct zc_stage *s, struct zc_state *st, struct loss loss)
{
    bool deletion = loss.kind == ZC_LOSS_DELETION;
    uint32_t source = 0;
    while (source < s->sources_n && s->sources[source] != loss.source)
        source++;
    if (!(deletion ? zc_state_enter(st, "undone_deletion") : zc_state_enter(st, "lost_write")))
        return;
    loss_values(st, &loss, &source);
    /* With a version but another mtime, release 0.8.0 would take the file for a new one. */
    char version[ZC_VERSION_MAX + 1];
    snprintf(version, sizeof(version), "%s", loss.time_ns ? loss.version : "");
    if (deletion)
        ZC_STATE_CHARS(st, "version", version);
    zc_state_leave(st);
}

void losses_state(struct zc_stage *s, struct zc_state *st)
{
    if (st->loads) {
        for (size_t at = 0; zc_state_next(st, "undone_deletion", &at); zc_state_leave(st))
            loss_load(s, st, ZC_LOSS_DELETION);
        for (size_t at = 0; zc_state_next(st, "lost_write", &at); zc_state_leave(st))
            loss_load(s, st, ZC_LOSS_WRITE);
        return;
    }
    journal_flush(s);
    pthread_mutex_lock(&s->losses.lock);
    for (size_t i = 0; i < s->losses.table.n; i++) {
        if (!loss_is_tentative(s->losses.table.at[i]))
            loss_save(s, st, *s->losses.table.at[i]);
    }
    pthread_mutex_unlock(&s->losses.lock);
}
