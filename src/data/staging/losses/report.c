/* SPDX-License-Identifier: Apache-2.0 */
/* The lists and messages that report the lost changes of a mount. */
#include "base/plural.h"
#include "base/text.h"
#include "data/staging/internal.h"

#include <string.h>

#define LOSS_NAMES_BYTES 200 /* a message lists no further names of a kind beyond this length */

/* ------------------------------------------------------------------ lists */

static bool loss_has_id(struct loss *loss, void *id)
{
    char own[RECORD_ID + 1];
    loss_get_id(loss, own);
    return strcmp(own, id) == 0;
}

int losses_drop(struct zc_stage *s, const char *id)
{
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    size_t n = all->table.n;
    losses_remove(all, (struct loss_range){0, n}, loss_has_id, (void *)id);
    bool found = all->table.n < n;
    pthread_mutex_unlock(&all->lock);
    journal_flush(s);
    return found ? 0 : -ENOENT;
}

void zc_stage_each_loss(struct zc_stage *s, zc_stage_loss_fn *fn, void *user)
{
    pthread_mutex_lock(&s->losses.lock);
    loss_table_each(&s->losses.table, fn, user);
    pthread_mutex_unlock(&s->losses.lock);
}

/* ------------------------------------------------------------------ messages */

/* The entries of one kind in a message. */
struct loss_names {
    struct zc_buf text;
    size_t count, shown;
};

/* Adds a path to a message, in which a control character could forge a line or command a terminal. */
static void names_add(struct loss_names *names, const char *path)
{
    names->count++;
    if (names->text.len >= LOSS_NAMES_BYTES)
        return;
    zc_buf_adds(&names->text, names->shown++ ? ", '" : "'");
    zc_text_add_escaped(&names->text, path);
    zc_buf_addc(&names->text, '\'');
}

static void names_describe(const struct loss_names *names, enum zc_loss_kind kind,
                           struct zc_buf *message)
{
    static const struct {
        const char *before, *noun, *after;
    } sentences[ZC_LOSS_KINDS] = {
        [ZC_LOSS_WRITE] = {"writes to", "file", "have failed and are lost; repeat them in"},
        [ZC_LOSS_MAPPING] = {"changes to", "mapped file", "were lost; repeat them in"},
        [ZC_LOSS_DELETION] = {"the store still has", "file",
                              "that applications deleted or renamed, namely"},
        [ZC_LOSS_EMPTY_FILE] = {"the store does not have", "empty file",
                                "that it has rejected; create again what you need of"},
        [ZC_LOSS_FRAGMENT] = {"the store does not have", "file",
                              "whose staged data could not stay on the cache disk, namely"}};
    if (names->count == 0)
        return;
    zc_buf_addf(message, "%s%s %zu %s%s %s %s%s", message->len ? ". Also, " : "",
                sentences[kind].before, names->count, sentences[kind].noun, zc_plural(names->count),
                sentences[kind].after, names->text.p ? names->text.p : "the files",
                names->shown < names->count ? " and others" : "");
}

struct report {
    const struct zc_stage_source *src; /* NULL: all sources */
    bool only_inherited_fragments;
    struct loss_names names[ZC_LOSS_KINDS];
};

static bool report_covers(const struct report *report, const struct loss *loss)
{
    if (report->only_inherited_fragments)
        return loss->kind == ZC_LOSS_FRAGMENT && loss->facts.inherited;
    /* The files of a removed source stay staged, even without a record. */
    return !report->src || (!loss->source && !loss_is_tentative(loss) &&
                            record_belongs_to(report->src, loss->identity, loss->credentials));
}

static bool report_add(struct loss *loss, void *user)
{
    struct report *report = user;
    bool covered = report_covers(report, loss);
    if (covered)
        names_add(&report->names[loss_final_kind(loss)], loss->path);
    return covered;
}

static int report_make(struct zc_stage *s, struct report report, struct zc_error *err)
{
    struct stage_losses *all = &s->losses;
    zc_autobuf struct zc_buf message = {0};
    bool last = !report.src && !report.only_inherited_fragments;
    pthread_mutex_lock(&all->lock);
    size_t n = all->table.n;
    losses_remove(all, (struct loss_range){0, n}, report_add, &report);
    bool any = all->table.n < n || (all->overflowed && last);
    all->reported |= last;
    pthread_mutex_unlock(&all->lock);
    for (enum zc_loss_kind kind = 0; kind < ZC_LOSS_KINDS; kind++) {
        names_describe(&report.names[kind], kind, &message);
        zc_buf_free(&report.names[kind].text);
    }
    if (!any)
        return 0;
    return zc_error_set(err, -EIO, "%s", message.p ? message.p : "changes were lost; see the log");
}

int zc_stage_report_losses(struct zc_stage *s, const struct zc_stage_source *src,
                           struct zc_error *err)
{
    int r = report_make(s, (struct report){.src = src}, err);
    if (src) /* an unmount's journal stays until the stage stops, when its message is out */
        journal_flush(s);
    return r;
}

int zc_stage_report_inherited_fragments(struct zc_stage *s, struct zc_error *err)
{
    return report_make(s, (struct report){.only_inherited_fragments = true}, err);
}
