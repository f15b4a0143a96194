/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The comparison of lost changes with the store, which finds those that other clients, or this mount's
 * renames and removals, have ended. It covers deletions and fragments: no version shows whether a write
 * was repeated. Fragments have the same schedule as quarantined files (fragments.c).
 */
#include "data/staging/internal.h"

#include <string.h>

#define LOSS_SETTLE_NS (20 * ZC_NS_PER_S) /* for all deletions, well within an unmount's timeout */

/* One pass over the entries of one kind. */
struct loss_pass {
    enum zc_loss_kind kind;
    const struct zc_stage_source *only; /* NULL: all sources */
    bool only_due;
    int64_t deadline_ns; /* 0: none */
    struct loss *entry;  /* a copy of the current one, with a share in its source's `requests` */
    bool ended;          /* the store shows a change that ends it */
    bool marker_found;
};

static bool loss_is_due(const struct loss *loss)
{
    return loss->due_ns && loss->due_ns <= zc_now_ns();
}

static void loss_reschedule(struct zc_stage *s, struct loss *loss)
{
    loss->due_ns = 0;
    if (loss->kind != ZC_LOSS_FRAGMENT)
        return;
    loss->interval_ns =
        loss->interval_ns ? comparison_next_interval(loss->interval_ns) : s->cfg.fragment_check_ns;
    loss->due_ns = zc_now_ns() + loss->interval_ns;
}

static bool pass_advance(struct zc_stage *s, struct loss_pass *pass)
{
    struct stage_losses *all = &s->losses;
    const struct loss_table *t = &all->table;
    pthread_mutex_lock(&all->lock);
    size_t i = pass->entry ? loss_table_at(t, pass->entry->identity, pass->entry->path).to : 0;
    loss_free(zc_steal_ptr(&pass->entry));
    for (; i < t->n && !pass->entry; i++) {
        struct loss *loss = t->at[i];
        if (loss->kind != pass->kind || !loss->source ||
            (pass->only && loss->source != pass->only) || (pass->only_due && !loss_is_due(loss)))
            continue;
        loss_reschedule(s, loss);
        pass->entry = loss_copy(loss);
    }
    if (pass->entry)
        atomic_fetch_add(&pass->entry->source->requests, 1);
    pthread_mutex_unlock(&all->lock);
    return pass->entry != NULL;
}

static void pass_saw_file(struct zc_req *req)
{
    struct loss_pass *pass = req->user;
    const struct zc_attr *found = &req->result.attr;
    const char *version = pass->entry->version;
    pass->ended = found->kind != ZC_KIND_FILE ||
                  (*version && !req->result.same && strcmp(found->version, version) != 0);
}

/* Finds out whether the file of a deletion is gone or replaced. Returns false if the store is
 * unreachable. */
static bool pass_compare_deletion(struct loss_pass *pass)
{
    const struct loss *entry = pass->entry;
    struct zc_req req = {.op = ZC_OP_LOOK,
                         .path = entry->path,
                         .version = *entry->version ? entry->version : NULL,
                         .deadline_ns = zc_now_ns() + COMPARISON_WAIT_NS,
                         .user = pass};
    int r = zc_backend_wait(entry->source->be, &req, pass_saw_file);
    if (r < 0)
        pass->ended = r == -ENOENT || r == -ENOTDIR;
    return r == 0 || pass->ended || r == -EACCES;
}

static void pass_compare_fragment(struct loss_pass *pass)
{
    const struct loss *entry = pass->entry;
    struct comparison c = {.be = entry->source->be,
                           .path = entry->path,
                           .base = entry->version,
                           .facts = entry->facts,
                           .deadline_ns = pass->deadline_ns};
    if (!c.deadline_ns)
        c.deadline_ns = zc_now_ns() + COMPARISON_WAIT_NS;
    pass->ended = comparison_run(&c) != NULL;
    pass->marker_found = c.marker_found;
}

/* Applies the result of a comparison, unless the entry has been replaced meanwhile. */
static void pass_apply(struct stage_losses *all, const struct loss_pass *pass)
{
    const struct loss *entry = pass->entry;
    pthread_mutex_lock(&all->lock);
    struct loss_range found =
        loss_table_find(&all->table, entry->identity, entry->path, entry->kind);
    struct loss *loss = found.from < found.to ? all->table.at[found.from] : NULL;
    bool current = loss && loss->serial == entry->serial;
    if (current && pass->ended) {
        losses_remove(all, found, NULL, NULL);
    } else if (current && pass->marker_found) {
        loss->facts.directory_seen = true;
        journal_note(&all->journal, loss, false);
    }
    pthread_mutex_unlock(&all->lock);
}

static bool pass_may_continue(const struct zc_stage *s, const struct loss_pass *pass)
{
    if (!pass->only_due)
        return zc_now_ns() < pass->deadline_ns;
    /* The entries of a quiesced stage may belong to the next daemon. */
    return !atomic_load(&s->draining) && !atomic_load(&s->stopping) && !atomic_load(&s->frozen);
}

/* The last pass stops at an unreachable store, because each further entry would wait in vain. */
static void pass_run(struct zc_stage *s, struct loss_pass pass)
{
    bool reachable = true;
    if (pass.kind == ZC_LOSS_FRAGMENT && !s->cfg.fragment_check_ns)
        return;
    while ((reachable || pass.only_due) && pass_may_continue(s, &pass) && pass_advance(s, &pass)) {
        if (pass.kind == ZC_LOSS_FRAGMENT)
            pass_compare_fragment(&pass);
        else
            reachable = pass_compare_deletion(&pass);
        atomic_fetch_sub(&pass.entry->source->requests, 1);
        pass_apply(&s->losses, &pass);
        journal_flush(s);
    }
    loss_free(pass.entry);
}

/* ------------------------------------------------------------------ the schedule */

/* Returns the time of the next comparison of a fragment, or INT64_MAX. */
static int64_t losses_next_due(struct stage_losses *all)
{
    int64_t due_ns = INT64_MAX;
    pthread_mutex_lock(&all->lock);
    for (size_t i = 0; i < all->table.n; i++) {
        const struct loss *loss = all->table.at[i];
        if (loss->kind == ZC_LOSS_FRAGMENT && loss->source)
            due_ns = ZC_MIN(due_ns, loss->due_ns);
    }
    pthread_mutex_unlock(&all->lock);
    return due_ns;
}

void losses_check(struct zc_job *job, bool ending)
{
    struct zc_stage *s = zc_container_of(job, struct zc_stage, losses.check);
    const struct loss_pass fragments = {.kind = ZC_LOSS_FRAGMENT, .only_due = true};
    if (ending)
        return;
    pass_run(s, fragments);
    pass_run(s, (struct loss_pass){.kind = ZC_LOSS_DELETION, .only_due = true});
    int64_t due_ns = s->cfg.fragment_check_ns ? losses_next_due(&s->losses) : INT64_MAX;
    if (due_ns < INT64_MAX && pass_may_continue(s, &fragments))
        losses_schedule_check(s, due_ns);
}

void losses_attach(struct zc_stage *s, struct zc_stage_source *src)
{
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    struct loss_range range = loss_table_below(&all->table, src->identity, "");
    for (size_t i = range.from; i < range.to; i++) {
        struct loss *loss = all->table.at[i];
        if (loss->source || loss_is_tentative(loss) ||
            !record_belongs_to(src, loss->identity, loss->credentials))
            continue;
        loss->source = src;
        loss->due_ns = zc_now_ns();
    }
    pthread_mutex_unlock(&all->lock);
    losses_schedule_check(s, 0);
}

/* Returns true if the range is not empty. */
static bool losses_suspect_deletions(struct stage_losses *all, struct loss_range range)
{
    for (size_t i = range.from; i < range.to; i++) {
        if (all->table.at[i]->kind == ZC_LOSS_DELETION)
            all->table.at[i]->due_ns = zc_now_ns();
    }
    return range.from < range.to;
}

/* Returns true if the change concerns a fragment. */
static bool losses_suspect_fragments(struct stage_losses *all, const char *identity,
                                     const char *path)
{
    bool any = false;
    if (!all->table.count[ZC_LOSS_FRAGMENT])
        return false;
    struct loss_range range = loss_table_below(&all->table, identity, "");
    for (size_t i = range.from; i < range.to; i++) {
        struct loss *loss = all->table.at[i];
        bool below = fragment_is_below(loss->path, path);
        if (loss->kind != ZC_LOSS_FRAGMENT ||
            !(below || fragment_yields_to(loss->path, loss->facts.inherited, path)))
            continue;
        loss->facts.directory_changed |= below && *path;
        loss->due_ns = zc_now_ns();
        any = true;
    }
    return any;
}

void losses_note_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path)
{
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    bool any = losses_suspect_deletions(all, loss_table_at(&all->table, src->identity, path));
    any |= losses_suspect_deletions(all, loss_table_below(&all->table, src->identity, path));
    any |= losses_suspect_fragments(all, src->identity, path);
    pthread_mutex_unlock(&all->lock);
    if (any)
        losses_schedule_check(s, 0);
}

void losses_settle(struct zc_stage *s, const struct zc_stage_source *src)
{
    struct stage_losses *all = &s->losses;
    pass_run(s, (struct loss_pass){.kind = ZC_LOSS_FRAGMENT,
                                   .only = src,
                                   .deadline_ns = zc_now_ns() + COMPARISON_WAIT_NS});
    pass_run(s, (struct loss_pass){.kind = ZC_LOSS_DELETION,
                                   .only = src,
                                   .deadline_ns = zc_now_ns() + LOSS_SETTLE_NS});
    pthread_mutex_lock(&all->lock);
    for (size_t i = 0; i < all->table.n; i++) {
        if (!src || all->table.at[i]->source == src)
            all->table.at[i]->source = NULL;
    }
    pthread_mutex_unlock(&all->lock);
}
