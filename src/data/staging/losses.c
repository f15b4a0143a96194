/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The record of lost changes: those that neither reached the store nor remain staged, although their
 * application may believe that they have succeeded. The status, `zcache staged list`, the unmount and
 * the removal of a source report them.
 *
 * A lost write ends when this mount saves or deletes its path. A lost deletion ends only when the store
 * has lost the object: a new file can take the name and leave it again without any request. A path can
 * therefore have one entry of each kind. A request of this mount is evidence by itself. After any other
 * change, the store is asked, but only about deletions: no version shows whether a write was repeated.
 *
 * The entries are sorted, because renaming a directory without the permission to delete leaves one for
 * each of its files, and every upload searches them.
 */
#include "base/digest.h"
#include "base/log.h"
#include "base/plural.h"
#include "base/text.h"
#include "data/staging/internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define LOSS_WAIT_NS (3 * ZC_NS_PER_S)    /* for each answer of the store */
#define LOSS_SETTLE_NS (20 * ZC_NS_PER_S) /* for all answers, well within an unmount's timeout */
#define LOSS_NAMES_BYTES 200 /* a message lists no further names of a kind beyond this length */

struct loss {
    enum zc_loss_kind kind;
    struct zc_stage_source *source; /* NULL after losses_settle, or if it is unknown */
    char *identity, *path;
    uint64_t serial;
    int64_t lost_ns; /* since the epoch */
    /* For a deletion: */
    char *version;    /* of the file that stays; "": unknown */
    int64_t mtime_ns; /* of that file, for a handover to release 0.8.0; 0: unknown */
    bool suspect;     /* the store may have changed since the last comparison */
};

/* ------------------------------------------------------------------ the sorted entries */

static void loss_free(struct loss *loss)
{
    if (!loss)
        return;
    free(loss->identity);
    free(loss->path);
    free(loss->version);
    free(loss);
}

/* Returns a copy of `like` with these texts, or NULL without memory. */
static struct loss *loss_new(struct loss like, const char *identity, const char *path,
                             const char *version)
{
    struct loss *loss = malloc(sizeof(*loss));
    if (!loss)
        return NULL;
    *loss = like;
    loss->identity = strdup(identity);
    loss->path = strdup(path);
    loss->version = strdup(version);
    if (loss->identity && loss->path && loss->version)
        return loss;
    loss_free(loss);
    return NULL;
}

static int loss_compare(const struct loss *loss, const char *identity, const char *path)
{
    int order = strcmp(loss->identity, identity);
    return order ? order : strcmp(loss->path, path);
}

/* Returns the index of the first entry that does not precede the path. */
static size_t losses_seek(struct stage_losses *all, const char *identity, const char *path)
{
    zc_assert_locked(&all->lock);
    size_t low = 0, high = all->n;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (loss_compare(all->at[middle], identity, path) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct loss_range {
    size_t from, to;
};

/* Returns the path's entries. If there are none, the empty range is where they belong. */
static struct loss_range losses_at(struct stage_losses *all, const char *identity, const char *path)
{
    size_t from = losses_seek(all, identity, path), to = from;
    while (to < all->n && loss_compare(all->at[to], identity, path) == 0)
        to++;
    return (struct loss_range){from, to};
}

/* Like losses_at, for the path's lost deletion if `kind` is that, and otherwise for its other entry. */
static struct loss_range losses_find(struct stage_losses *all, const char *identity,
                                     const char *path, enum zc_loss_kind kind)
{
    struct loss_range both = losses_at(all, identity, path);
    for (size_t i = both.from; i < both.to; i++) {
        if ((all->at[i]->kind == ZC_LOSS_DELETION) == (kind == ZC_LOSS_DELETION))
            return (struct loss_range){i, i + 1};
    }
    return (struct loss_range){both.to, both.to};
}

/* Returns the entries below a directory, which is "" for the root. */
static struct loss_range losses_below(struct stage_losses *all, const char *identity,
                                      const char *dir)
{
    zc_autofree char *prefix = all->n ? zc_text_format("%s%s", dir, *dir ? "/" : "") : NULL;
    if (!prefix)
        return (struct loss_range){0};
    size_t from = losses_seek(all, identity, prefix), to = from, len = strlen(prefix);
    while (to < all->n && strcmp(all->at[to]->identity, identity) == 0 &&
           strncmp(all->at[to]->path, prefix, len) == 0)
        to++;
    return (struct loss_range){from, to};
}

static void losses_remove(struct stage_losses *all, struct loss_range range)
{
    if (range.from == range.to)
        return;
    for (size_t i = range.from; i < range.to; i++)
        loss_free(all->at[i]);
    memmove(all->at + range.from, all->at + range.to, (all->n - range.to) * sizeof(struct loss *));
    all->n -= range.to - range.from;
}

/* Adds an entry, which replaces the one that losses_find returns. Returns false without memory. */
static bool losses_insert(struct stage_losses *all, struct loss *take)
{
    if (!take || !zc_grow(all->at, all->capacity, all->n + 1)) {
        loss_free(take);
        return false;
    }
    struct loss_range place = losses_find(all, take->identity, take->path, take->kind);
    losses_remove(all, place);
    memmove(all->at + place.from + 1, all->at + place.from,
            (all->n++ - place.from) * sizeof(struct loss *));
    take->serial = ++all->serial;
    all->at[place.from] = take;
    return true;
}

/* Returns true if the path had no entry of this kind. */
static bool losses_add(struct stage_losses *all, struct loss like, const char *identity,
                       const char *path, const char *version)
{
    pthread_mutex_lock(&all->lock);
    struct loss_range known = losses_find(all, identity, path, like.kind);
    bool is_new = known.from == known.to || all->at[known.from]->kind != like.kind;
    bool added = losses_insert(all, loss_new(like, identity, path, version));
    all->overflowed |= !added;
    pthread_mutex_unlock(&all->lock);
    if (!added)
        zc_err("%s/%s: its lost change cannot be recorded: out of memory", identity, path);
    return is_new;
}

/* ------------------------------------------------------------------ changes through this mount */

void zc_stage_note_loss(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                        enum zc_loss_kind kind)
{
    static const char *const causes[ZC_LOSS_KINDS] = {
        [ZC_LOSS_WRITE] = ": a write to it has failed, and was not repeated",
        [ZC_LOSS_MAPPING] =
            ": changes through a shared mapping are lost, because the file could not "
            "be copied to the cache disk; repeat them",
        [ZC_LOSS_EMPTY_FILE] = " is discarded, because it is empty and the store has rejected it; "
                               "create it again if you need it"};
    const struct loss like = {.kind = kind, .source = src, .lost_ns = zc_wall_ns()};
    if (losses_add(&s->losses, like, src->identity, path, ""))
        zc_warn("%s/%s%s", src->be->url, path, causes[kind]);
}

void zc_stage_note_undone(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                          const struct zc_attr *attr)
{
    const struct loss like = {.kind = ZC_LOSS_DELETION, .source = src, .mtime_ns = attr->mtime_ns};
    zc_stage_end_loss(s, src, path, ZC_LOSS_WRITE);
    if (s)
        losses_add(&s->losses, like, src->identity, path, attr->version);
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
        losses_add(&s->losses, (struct loss){.kind = ZC_LOSS_MAPPING}, "", name, "");
    }
}

void losses_note_upload(const struct zc_staged *f)
{
    struct stage_losses *all = &f->stage->losses;
    pthread_mutex_lock(&all->lock);
    losses_remove(all, losses_find(all, f->source->identity, f->path, ZC_LOSS_DELETION));
    struct loss_range found = losses_find(all, f->source->identity, f->path, ZC_LOSS_WRITE);
    /* The upload of a log's earlier lines, or of a new mode, does not make up for a refused write. */
    int64_t written_ns = file_lacks_only_attributes(f) ? 0 : f->commit.written_ns;
    if (found.from < found.to && all->at[found.from]->lost_ns < written_ns)
        losses_remove(all, found);
    pthread_mutex_unlock(&all->lock);
}

void zc_stage_end_loss(struct zc_stage *s, const struct zc_stage_source *src, const char *path,
                       enum zc_loss_kind kind)
{
    if (!s)
        return;
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    losses_remove(all, losses_find(all, src->identity, path, kind));
    pthread_mutex_unlock(&all->lock);
}

void zc_stage_end_losses_below(struct zc_stage *s, const struct zc_stage_source *src,
                               const char *dir)
{
    if (!s)
        return;
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    losses_remove(all, losses_below(all, src->identity, dir));
    pthread_mutex_unlock(&all->lock);
}

/* Replaces the first `len` bytes of these entries' paths with `to`. Versions are dropped, because an
 * object store has copied the files. */
static void losses_rename(struct stage_losses *all, struct loss_range range, size_t len,
                          const char *to)
{
    size_t n = range.to - range.from;
    zc_autofree struct loss **moved = n ? calloc(n, sizeof(struct loss *)) : NULL;
    if (!moved)
        return;
    for (size_t i = 0; i < n; i++) {
        const struct loss *loss = all->at[range.from + i];
        zc_autofree char *path = zc_text_format("%s%s", to, loss->path + len);
        moved[i] = path ? loss_new(*loss, loss->identity, path, "") : NULL;
    }
    losses_remove(all, range);
    for (size_t i = 0; i < n; i++)
        all->overflowed |= !losses_insert(all, moved[i]);
}

void zc_stage_move_losses(struct zc_stage *s, const struct zc_stage_source *src, const char *from,
                          const char *to)
{
    if (!s)
        return;
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    losses_remove(all, losses_find(all, src->identity, to, ZC_LOSS_WRITE));
    losses_rename(all, losses_find(all, src->identity, from, ZC_LOSS_WRITE), strlen(from), to);
    losses_rename(all, losses_below(all, src->identity, from), strlen(from), to);
    pthread_mutex_unlock(&all->lock);
}

/* ------------------------------------------------------------------ comparison with the store */

/* One pass over the deletions. */
struct loss_pass {
    const struct zc_stage_source *only; /* NULL: all sources */
    bool only_suspects;
    struct loss *entry; /* a copy of the current one, with a share in its source's `requests` */
    bool replaced;
};

static void pass_free(struct loss_pass *pass)
{
    loss_free(pass->entry);
}

static bool pass_advance(struct stage_losses *all, struct loss_pass *pass)
{
    pthread_mutex_lock(&all->lock);
    size_t i = pass->entry ? losses_at(all, pass->entry->identity, pass->entry->path).to : 0;
    loss_free(zc_steal_ptr(&pass->entry));
    for (; i < all->n && !pass->entry; i++) {
        struct loss *loss = all->at[i];
        if (loss->kind != ZC_LOSS_DELETION || !loss->source ||
            (pass->only && loss->source != pass->only) || (pass->only_suspects && !loss->suspect))
            continue;
        loss->suspect = false;
        pass->entry = loss_new(*loss, loss->identity, loss->path, loss->version);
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
    pass->replaced = found->kind != ZC_KIND_FILE ||
                     (*version && !req->result.same && strcmp(found->version, version) != 0);
}

/* Removes the current entry if its file is gone or replaced. Returns false if the store is unreachable. */
static bool pass_compare(struct stage_losses *all, struct loss_pass *pass)
{
    const struct loss *entry = pass->entry;
    struct zc_req req = {.op = ZC_OP_LOOK,
                         .path = entry->path,
                         .version = *entry->version ? entry->version : NULL,
                         .deadline_ns = zc_now_ns() + LOSS_WAIT_NS,
                         .user = pass};
    int r = zc_backend_wait(entry->source->be, &req, pass_saw_file);
    atomic_fetch_sub(&entry->source->requests, 1);
    bool resolved = r == 0 ? pass->replaced : r == -ENOENT || r == -ENOTDIR;
    pthread_mutex_lock(&all->lock);
    struct loss_range found = losses_find(all, entry->identity, entry->path, ZC_LOSS_DELETION);
    if (resolved && found.from < found.to && all->at[found.from]->serial == entry->serial)
        losses_remove(all, found);
    pthread_mutex_unlock(&all->lock);
    return r == 0 || resolved || r == -EACCES;
}

static void losses_check(struct zc_job *job, bool ending)
{
    struct zc_stage *s = zc_container_of(job, struct zc_stage, losses.check);
    __attribute__((cleanup(pass_free))) struct loss_pass pass = {.only_suspects = true};
    while (!ending && !atomic_load(&s->draining) && !atomic_load(&s->stopping) &&
           pass_advance(&s->losses, &pass))
        pass_compare(&s->losses, &pass);
}

/* Returns true if the range is not empty. */
static bool losses_suspect(struct stage_losses *all, struct loss_range range)
{
    for (size_t i = range.from; i < range.to; i++)
        all->at[i]->suspect = true;
    return range.from < range.to;
}

void losses_note_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path)
{
    struct stage_losses *all = &s->losses;
    pthread_mutex_lock(&all->lock);
    bool any = losses_suspect(all, losses_at(all, src->identity, path));
    any |= losses_suspect(all, losses_below(all, src->identity, path));
    pthread_mutex_unlock(&all->lock);
    if (any)
        zc_worker_post(&s->fragments.worker, &all->check, 0);
}

void losses_settle(struct zc_stage *s, const struct zc_stage_source *src)
{
    struct stage_losses *all = &s->losses;
    __attribute__((cleanup(pass_free))) struct loss_pass pass = {.only = src};
    int64_t until_ns = zc_now_ns() + LOSS_SETTLE_NS;
    bool reachable = true;
    while (reachable && zc_now_ns() < until_ns && pass_advance(all, &pass))
        reachable = pass_compare(all, &pass);
    pthread_mutex_lock(&all->lock);
    for (size_t i = 0; i < all->n; i++) {
        if (!src || all->at[i]->source == src)
            all->at[i]->source = NULL;
    }
    pthread_mutex_unlock(&all->lock);
}

/* ------------------------------------------------------------------ reports */

size_t zc_stage_count_losses(struct zc_stage *s, enum zc_loss_kind kind)
{
    size_t n = 0;
    pthread_mutex_lock(&s->losses.lock);
    for (size_t i = 0; i < s->losses.n; i++)
        n += s->losses.at[i]->kind == kind;
    pthread_mutex_unlock(&s->losses.lock);
    return n;
}

/* The ID has the form of a staged file's. It is a hash, so that it stays valid across an upgrade. */
static void loss_get_id(const struct loss *loss, char id[RECORD_ID + 1])
{
    uint64_t hash = zc_hash64(loss->kind, loss->identity, strlen(loss->identity));
    hash = zc_hash64(hash, loss->path, strlen(loss->path));
    snprintf(id, RECORD_ID + 1, "%0*" PRIx64, RECORD_ID, hash >> (64 - 4 * RECORD_ID));
}

int losses_drop(struct stage_losses *all, const char *id)
{
    int r = -ENOENT;
    pthread_mutex_lock(&all->lock);
    for (size_t i = 0; i < all->n && r < 0; i++) {
        char own[RECORD_ID + 1];
        loss_get_id(all->at[i], own);
        if (strcmp(own, id) != 0)
            continue;
        losses_remove(all, (struct loss_range){i, i + 1});
        r = 0;
    }
    pthread_mutex_unlock(&all->lock);
    return r;
}

void zc_stage_each_loss(struct zc_stage *s, zc_stage_loss_fn *fn, void *user)
{
    pthread_mutex_lock(&s->losses.lock);
    for (size_t i = 0; i < s->losses.n; i++) {
        const struct loss *loss = s->losses.at[i];
        char id[RECORD_ID + 1];
        loss_get_id(loss, id);
        fn(user, id, loss->identity, loss->path, loss->kind);
    }
    pthread_mutex_unlock(&s->losses.lock);
}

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
                                "that it has rejected; create again what you need of"}};
    if (names->count == 0)
        return;
    zc_buf_addf(message, "%s%s %zu %s%s %s %s%s", message->len ? ". Also, " : "",
                sentences[kind].before, names->count, sentences[kind].noun, zc_plural(names->count),
                sentences[kind].after, names->text.p ? names->text.p : "the files",
                names->shown < names->count ? " and others" : "");
}

int zc_stage_report_losses(struct zc_stage *s, const char *identity, struct zc_error *err)
{
    struct stage_losses *all = &s->losses;
    struct loss_names names[ZC_LOSS_KINDS] = {0};
    zc_autobuf struct zc_buf message = {0};
    size_t kept = 0;
    pthread_mutex_lock(&all->lock);
    for (size_t i = 0; i < all->n; i++) {
        struct loss *loss = all->at[i];
        if (identity && (loss->source || strcmp(loss->identity, identity) != 0)) {
            all->at[kept++] = loss;
            continue;
        }
        names_add(&names[loss->kind], loss->path);
        loss_free(loss);
    }
    bool any = kept < all->n || (all->overflowed && !identity);
    all->n = kept;
    pthread_mutex_unlock(&all->lock);
    for (enum zc_loss_kind kind = 0; kind < ZC_LOSS_KINDS; kind++) {
        names_describe(&names[kind], kind, &message);
        zc_buf_free(&names[kind].text);
    }
    if (!any)
        return 0;
    return zc_error_set(err, -EIO, "%s", message.p ? message.p : "changes were lost; see the log");
}

/* ------------------------------------------------------------------ life cycle */

void losses_init(struct stage_losses *all)
{
    pthread_mutex_init(&all->lock, NULL);
    all->check.run = losses_check;
}

void losses_free(struct stage_losses *all)
{
    losses_remove(all, (struct loss_range){0, all->n});
    free(all->at);
    pthread_mutex_destroy(&all->lock);
}

/* Release 0.8.0 knows only deletions, so they have their own section of the handover state. */
static void loss_values(struct zc_state *st, struct loss *loss, uint32_t *source)
{
    ZC_STATE(st, "source", *source);
    zc_state_text(st, "path", &loss->path);
    if (loss->kind != ZC_LOSS_DELETION) {
        bool mapped = loss->kind == ZC_LOSS_MAPPING;
        ZC_STATE(st, "mapped", mapped);
        ZC_STATE(st, "written_ns", loss->lost_ns);
        loss->kind = mapped ? ZC_LOSS_MAPPING : ZC_LOSS_WRITE;
        return;
    }
    ZC_STATE(st, "mtime_ns", loss->mtime_ns);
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
    if (loss.path && loss.source)
        losses_add(&s->losses, loss, loss.source->identity, loss.path, version);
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
    snprintf(version, sizeof(version), "%s", loss.mtime_ns ? loss.version : "");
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
    pthread_mutex_lock(&s->losses.lock);
    for (size_t i = 0; i < s->losses.n; i++)
        loss_save(s, st, *s->losses.at[i]);
    pthread_mutex_unlock(&s->losses.lock);
}
