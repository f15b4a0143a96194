/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The events that add, move and end lost changes.
 *
 * A lost write ends when this mount saves or deletes its path. A lost deletion ends only when the store
 * has lost the object: a new file can take the name and leave it again without any request. A deleted
 * fragment ends when the quarantined file would have been superseded. A path can therefore have one
 * entry of each kind. A request of this mount is evidence by itself; check.c handles other changes.
 */
#include "base/log.h"
#include "base/text.h"
#include "data/staging/internal.h"

#include <stdio.h>
#include <string.h>

/* ------------------------------------------------------------------ new entries */

void losses_note(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                 enum zc_loss_kind kind)
{
    static const char *const causes[ZC_LOSS_KINDS] = {
        [ZC_LOSS_WRITE] = ": a write to it has failed, and was not repeated",
        [ZC_LOSS_MAPPING] =
            ": changes through a shared mapping are lost, because the file could not "
            "be copied to the cache disk; repeat them",
        [ZC_LOSS_EMPTY_FILE] = " is discarded, because it is empty and the store has rejected it; "
                               "create it again if you need it"};
    const struct loss like = {
        .kind = kind, .source = src, .path = (char *)path, .time_ns = zc_wall_ns()};
    if (losses_add(&s->losses, like))
        zc_warn("%s/%s%s", src->be->url, path, causes[kind]);
}

void zc_stage_note_loss(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                        enum zc_loss_kind kind)
{
    losses_note(s, src, path, kind);
    journal_flush(s);
}

bool losses_note_file(const struct zc_staged *f, struct zc_stage_source *src,
                      enum zc_loss_kind kind)
{
    zc_assert_locked(&f->lock);
    if (!file_is_unsent(f) || file_is_superseded_fragment(f))
        return false;
    struct loss like = {.kind = kind,
                        .source = src,
                        .identity = f->identity,
                        .path = f->path,
                        .credentials = f->credentials,
                        .version = (char *)f->precondition.base.version,
                        .time_ns = f->time.written_ns,
                        .facts = fragment_facts_of(f),
                        .due_ns = zc_now_ns()};
    losses_add(&f->stage->losses, like);
    if (src)
        losses_schedule_check(f->stage, 0);
    return true;
}

static void losses_note_deletion(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                                 const struct zc_attr *attr, enum zc_loss_kind kind)
{
    if (!s)
        return;
    losses_add(&s->losses, (struct loss){.kind = kind,
                                         .source = src,
                                         .path = (char *)path,
                                         .version = (char *)attr->version,
                                         .time_ns = attr->mtime_ns});
    journal_flush(s);
}

void zc_stage_note_undone(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                          const struct zc_attr *attr)
{
    losses_note_deletion(s, src, path, attr, ZC_LOSS_DELETION);
    zc_stage_end_loss(s, src, path, ZC_LOSS_WRITE);
}

void zc_stage_note_deferred(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                            const struct zc_attr *attr)
{
    losses_note_deletion(s, src, path, attr, ZC_LOSS_DEFERRED);
}

void zc_stage_note_leftover(struct zc_stage *s, const struct zc_stage_source *src, const char *path)
{
    zc_stat_count(&s->stats.leftovers, 1);
    zc_warn("%s/%s stays in the store, although only zcache has uploaded the file under this "
            "temporary name; allow deletions to avoid such copies",
            src->be->url, path);
}

void zc_stage_note_unnamed_losses(struct zc_stage *s, uint64_t count)
{
    for (uint64_t i = 1; i <= ZC_MIN(count, UINT64_C(10000)); i++) { /* the state may be damaged */
        char name[64];
        snprintf(name, sizeof(name), "(mapped file %u, which the log names)", (unsigned)i);
        losses_add(&s->losses,
                   (struct loss){.kind = ZC_LOSS_MAPPING, .identity = (char *)"", .path = name});
    }
}

/* ------------------------------------------------------------------ changes through this mount */

static bool loss_precedes(struct loss *loss, void *time_ns)
{
    return loss->time_ns < *(const int64_t *)time_ns;
}

void losses_note_upload(const struct zc_staged *f)
{
    struct stage_losses *all = &f->stage->losses;
    /* The upload of a log's earlier lines, or of a new mode, does not make up for a refused write. */
    int64_t written_ns = file_lacks_only_attributes(f) ? 0 : f->commit.written_ns;
    pthread_mutex_lock(&all->lock);
    losses_remove(all, loss_table_find(&all->table, f->identity, f->path, ZC_LOSS_DELETION), NULL,
                  NULL);
    losses_remove(all, loss_table_find(&all->table, f->identity, f->path, ZC_LOSS_WRITE),
                  loss_precedes, &written_ns);
    pthread_mutex_unlock(&all->lock);
}

struct upload {
    const char *path;
    int64_t written_ns;
};

static bool loss_yields_to_upload(struct loss *loss, void *user)
{
    const struct upload *upload = user;
    return loss->kind == ZC_LOSS_FRAGMENT && loss->time_ns < upload->written_ns &&
           fragment_yields_to(loss->path, loss->facts.inherited, upload->path);
}

void losses_supersede(struct zc_stage *s, const char *identity, const char *path,
                      int64_t written_ns)
{
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    if (all->table.count[ZC_LOSS_FRAGMENT])
        losses_remove(all, loss_table_below(&all->table, identity, ""), loss_yields_to_upload,
                      &(struct upload){path, written_ns});
    pthread_mutex_unlock(&all->lock);
    journal_flush(s);
}

void zc_stage_end_loss(struct zc_stage *s, const struct zc_stage_source *src, const char *path,
                       enum zc_loss_kind kind)
{
    if (!s)
        return;
    losses_end(&s->losses, src->identity, path, kind);
    journal_flush(s);
}

/* Returns true if the entry belongs to a name in the mount. A quarantined file has no name, so it stays
 * behind when its directory is renamed, and only the store shows whether a removal supersedes it. */
static bool loss_is_named(struct loss *loss, void *user)
{
    return loss->kind != ZC_LOSS_FRAGMENT && !loss_is_tentative(loss);
}

void zc_stage_end_losses_below(struct zc_stage *s, const struct zc_stage_source *src,
                               const char *dir)
{
    if (!s)
        return;
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    losses_remove(all, loss_table_below(&all->table, src->identity, dir), loss_is_named, NULL);
    pthread_mutex_unlock(&all->lock);
    journal_flush(s);
}

/* ------------------------------------------------------------------ renames */

/* Replaces the first `len` bytes of the selected entries' paths with `to`. The version of a deletion is
 * dropped, because an object store has copied the file. */
static void losses_rename(struct stage_losses *all, struct loss_range range, loss_filter *selects,
                          size_t len, const char *to)
{
    size_t n = 0;
    zc_autofree struct loss **moved =
        range.from < range.to ? calloc(range.to - range.from, sizeof(struct loss *)) : NULL;
    if (!moved)
        return;
    for (size_t i = range.from; i < range.to; i++) {
        struct loss like = *all->table.at[i];
        if (!selects(&like, NULL))
            continue;
        zc_autofree char *path = zc_text_format("%s%s", to, like.path + len);
        like.path = path;
        like.version = like.kind == ZC_LOSS_DELETION ? NULL : like.version;
        moved[n++] = path ? loss_copy(&like) : NULL;
    }
    losses_remove(all, range, selects, NULL);
    for (size_t i = 0; i < n; i++)
        losses_insert(all, moved[i]);
}

void zc_stage_move_losses(struct zc_stage *s, const struct zc_stage_source *src, const char *from,
                          const char *to)
{
    if (!s)
        return;
    struct stage_losses *all = &s->losses;
    const struct loss_table *t = &all->table;
    size_t len = strlen(from);
    pthread_mutex_lock(&all->lock);
    losses_remove(all, loss_table_find(t, src->identity, to, ZC_LOSS_WRITE), NULL, NULL);
    losses_rename(all, loss_table_find(t, src->identity, from, ZC_LOSS_WRITE), loss_is_named, len,
                  to);
    losses_rename(all, loss_table_below(t, src->identity, from), loss_is_named, len, to);
    pthread_mutex_unlock(&all->lock);
    journal_flush(s);
}

/* The old names that the resumed rename itself has left have a source, and stay. */
static bool loss_awaits_source(struct loss *loss, void *user)
{
    return !loss->source && !loss_is_tentative(loss);
}

void losses_follow_resumed_rename(struct zc_stage *s, const char *identity, const char *from,
                                  const char *to)
{
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    losses_rename(all, loss_table_below(&all->table, identity, from), loss_awaits_source,
                  strlen(from), to);
    pthread_mutex_unlock(&all->lock);
    journal_flush(s);
}

void losses_note_rename(struct zc_stage *s, const struct zc_stage_source *src, const char *dir)
{
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    struct loss_range below = loss_table_below(&all->table, src->identity, dir);
    for (size_t i = below.from; i < below.to; i++) {
        struct loss *loss = all->table.at[i];
        if (loss->kind != ZC_LOSS_FRAGMENT)
            continue;
        loss->facts.directory_renamed = true;
        loss->serial = ++all->table.serial; /* outdates a running comparison */
        journal_note(&all->journal, loss, false);
    }
    pthread_mutex_unlock(&all->lock);
    journal_flush(s);
}
