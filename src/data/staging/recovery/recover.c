/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Crash recovery of the staged files and directory renames that earlier mounts left behind.
 *
 * A confirmed file gets its name back and is uploaded like any other. Its record has the write
 * precondition, the base version and the mark, so no newer file is overwritten, and an upload that
 * was in flight at the crash is recognized. All other files are quarantined.
 */
#include "base/log.h"
#include "base/plural.h"
#include "data/staging/internal.h"
#include "data/staging/ordering/rewrite.h"
#include "data/staging/recovery/recover.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define TORN_MESSAGE "a power failure may have damaged it"

/* A directory rename that is recorded on disk, so that the next mount can resume it. */
struct stage_move {
    struct zc_list link;
    char id[RECORD_ID + 1];
    struct stage_record r;
};

/* ------------------------------------------------------------------ directory renames */

static void move_free(struct stage_move *m)
{
    stage_record_free(&m->r);
    free(m);
}

struct stage_move *zc_stage_move_begin(struct zc_stage *s, struct zc_stage_source *src,
                                       const char *from, const char *to)
{
    struct stage_move *m = calloc(1, sizeof(*m));
    int dir = stage_directory(s), fd = dir < 0 || !m ? -ENOMEM : stagedir_create(dir, m->id);
    if (fd < 0) {
        free(m);
        return NULL;
    }
    close(fd);
    stagedir_discard(dir, m->id, "data");
    char mark[ZC_MARK_BYTES];
    zc_mark_new("", mark);
    m->r = (struct stage_record){.source = strdup(src->identity),
                                 .credentials = src->credentials ? strdup(src->credentials) : NULL,
                                 .path = strdup(from),
                                 .to = strdup(to),
                                 .mark = strdup(mark)};
    bool complete =
        m->r.source && m->r.path && m->r.to && m->r.mark && !m->r.credentials == !src->credentials;
    int r = complete ? stagedir_write_record(dir, m->id, &m->r, true) : -ENOMEM;
    if (r == 0)
        return m;
    zc_warn("%s/%s.move cannot be written: %s; if the mount ends before '%s' is renamed, both "
            "names stay",
            s->dir, m->id, strerror(-r), from);
    move_free(m);
    return NULL;
}

const char *zc_stage_move_mark(const struct stage_move *m)
{
    return m && m->r.mark ? m->r.mark : "";
}

void zc_stage_move_end(struct zc_stage *s, struct stage_move *m, bool over)
{
    if (over && m)
        stagedir_discard(s->dirfd, m->id, "move");
    if (m)
        move_free(m);
}

/* Moves the staged files below a renamed directory to its new path. */
static void move_follow(struct zc_stage *s, const struct stage_record *r)
{
    size_t n = strlen(r->path);
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        char *path = NULL;
        pthread_mutex_lock(&f->lock);
        bool hit = !f->source && strcmp(f->identity, r->source) == 0 &&
                   strncmp(f->path, r->path, n) == 0 && f->path[n] == '/' &&
                   asprintf(&path, "%s%s", r->to, f->path + n) >= 0;
        if (hit) {
            free(f->path);
            f->path = path;
        }
        pthread_mutex_unlock(&f->lock);
        if (hit)
            record_update(f);
    }
    losses_follow_resumed_rename(s, r->source, r->path, r->to);
}

bool zc_stage_has_moves(struct zc_stage *s, const struct zc_stage_source *src)
{
    bool has = false;
    pthread_mutex_lock(&s->lock);
    zc_list_each (const struct stage_move, m, &s->moves, link)
        has = has || record_belongs_to(src, m->r.source, m->r.credentials);
    pthread_mutex_unlock(&s->lock);
    return has;
}

void zc_stage_resume_moves(struct zc_stage *s, struct zc_stage_source *src, zc_stage_move_fn *fn,
                           void *user)
{
    struct zc_list mine = ZC_LIST_INIT(mine);
    pthread_mutex_lock(&s->lock);
    zc_list_each_safe (struct stage_move, m, &s->moves, link) {
        if (!record_belongs_to(src, m->r.source, m->r.credentials))
            continue;
        zc_list_del(&m->link);
        zc_list_push_back(&mine, &m->link);
    }
    pthread_mutex_unlock(&s->lock);
    zc_list_drain (struct stage_move, m, &mine, link) {
        int r = fn(user, m->r.path, m->r.to, zc_stage_move_mark(m));
        if (r == 0)
            move_follow(s, &m->r);
        atomic_fetch_add(&s->abandoned_moves, r > 0);
        zc_stage_move_end(s, m, r >= 0);
    }
}

unsigned zc_stage_abandoned_moves(const struct zc_stage *s)
{
    return atomic_load(&s->abandoned_moves);
}

/* ------------------------------------------------------------------ files */

/* Returns true if a power failure may have damaged the staging file: the system has rebooted since
 * the record was written, and the data was never synced. */
static bool recover_is_torn(const struct zc_staged *f)
{
    return !f->record.synced && stagedir_predates_boot(f->record.written_ns);
}

static void recover_values(struct zc_staged *f, struct stage_record *r, const struct stat *st)
{
    f->inherited = true;
    f->credentials = zc_steal_ptr(&r->credentials);
    f->set = r->set;
    f->time.mtime_ns = f->time.written_ns = st->st_mtim.tv_sec * ZC_NS_PER_S + st->st_mtim.tv_nsec;
    if (r->ordered) /* a deferred rename may replace a name that other nodes know */
        f->time.named_ns = r->since_ns;
    f->record.exists = true;
    f->record.safe = r->safe;
    f->record.bounded = r->bounded;
    f->record.finished = r->finished && r->sealed == (uint64_t)st->st_size && !recover_is_torn(f);
    diagnosis_parse(&f->diagnosis, r->error);
    order_recover(f, r);
    content_recover(f, (uint64_t)st->st_size);
    commit_recover(f, r);
    /* Checked at once, because rewriting the record would hide that it predates the reboot. */
    if (r->safe && r->mark && recover_is_torn(f)) {
        seal_set_promise(f, PROMISE_NONE);
        diagnosis_set(&f->diagnosis, DIAGNOSIS_FAILURE, TORN_MESSAGE);
    }
}

static void recover_move(struct zc_stage *s, const char *id, struct stage_record *r)
{
    struct stage_move *m = calloc(1, sizeof(*m));
    if (!m)
        return;
    memcpy(m->id, id, sizeof(m->id));
    m->r = *r;
    *r = (struct stage_record){0};
    zc_list_push_back(&s->moves, &m->link);
}

/* Loads the span map of a staging file of `size` bytes. A crash during the truncation of unconfirmed
 * bytes leaves a map that is too long, and so does a power failure before the size was synced. */
static int recover_spans(struct zc_staged *f, struct stage_record *r, uint64_t size)
{
    uint64_t count = size / r->span + (size % r->span != 0);
    bool may_be_truncated =
        !r->safe || (r->bounded && r->sealed <= size) || (r->mark && recover_is_torn(f));
    if (may_be_truncated && count < strlen(r->away))
        r->away[count] = '\0';
    return spans_parse(&f->spans, r->span, size, r->away);
}

static void recover_file(struct zc_stage *s, const char *id, struct stage_record *r)
{
    struct stat st = {0};
    char name[STAGEDIR_NAME_BYTES];
    stagedir_data_name(id, name);
    struct zc_staged *f = file_new(s, r->source, r->path, -1);
    int err = f ? 0 : -ENOMEM;
    if (f) {
        f->record.written_ns = stagedir_record_time(s->dirfd, id);
        f->record.synced = r->synced;
        if (fstatat(s->dirfd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
            err = -errno;
        else if (r->away)
            err = recover_spans(f, r, (uint64_t)st.st_size);
    }
    if (err < 0) {
        zc_warn("%s/%s cannot be recovered, and is left untouched: %s", s->dir, name,
                strerror(-err));
        if (f)
            zc_staged_unref(f);
        return;
    }
    missing_spans_init(f);
    memcpy(f->id, id, RECORD_ID + 1);
    recover_values(f, r, &st);
    file_enlist(f);
}

struct scan {
    struct zc_stage *s;
    bool strays; /* legacy migration failed, so staging files without a record must be kept */
};

/* Handles one file in the staging directory: loads a record, removes a useless leftover, or leaves
 * a file that it does not understand. */
static int recover_found(void *user, const char *id, const char *suffix)
{
    const struct scan *scan = user;
    struct zc_stage *s = scan->s;
    struct stage_record r = {0};
    bool file = strcmp(suffix, "rec") == 0, data = strcmp(suffix, "data") == 0;
    bool half = strcmp(suffix, "new") == 0 || strcmp(suffix, "to") == 0;
    bool flag = strcmp(suffix, "ord") == 0 || strcmp(suffix, "kept") == 0;
    bool orphan = (flag || strcmp(suffix, "cred") == 0) && !stagedir_has(s->dirfd, id, "rec") &&
                  !stagedir_has(s->dirfd, id, "move");
    if (half || orphan || (data && !scan->strays && !stagedir_has(s->dirfd, id, "rec")) ||
        (file && !stagedir_has(s->dirfd, id, "data"))) {
        stagedir_discard(s->dirfd, id, suffix);
    } else if (file || strcmp(suffix, "move") == 0) {
        int e = stagedir_read_record(s->dirfd, id, suffix, &r);
        if (e == 0 && file == !r.to)
            (file ? recover_file : recover_move)(s, id, &r);
        else
            zc_warn("%s/%s.%s cannot be read as a recovery record, and is left with its data: %s",
                    s->dir, id, suffix, strerror(e < 0 ? -e : EBADMSG));
    }
    stage_record_free(&r);
    return 0;
}

int recover_scan(struct zc_stage *s)
{
    struct scan scan = {.s = s, .strays = !legacy_migrate(s->dirfd)};
    return stagedir_each(s->dirfd, recover_found, &scan);
}

void recover_free(struct zc_stage *s)
{
    zc_list_drain (struct stage_move, move, &s->moves, link)
        move_free(move);
}

/* Sorts files by path. For one path, confirmed files come first, newest save first. Kept saves
 * are ordered by their positions, and the others by the times of their records. */
static int recover_order(const void *a, const void *b)
{
    const struct zc_staged *f = *(struct zc_staged *const *)a, *g = *(struct zc_staged *const *)b;
    int r = strcmp(f->path, g->path);
    r = r ? r : file_is_confirmed(g) - file_is_confirmed(f);
    r = r ? r : f->overwrite.kept - g->overwrite.kept;
    if (r == 0 && f->overwrite.kept)
        r = (f->order.dirty_ns < g->order.dirty_ns) - (f->order.dirty_ns > g->order.dirty_ns);
    return r ? r
             : (f->record.written_ns < g->record.written_ns) -
                   (f->record.written_ns > g->record.written_ns);
}

/* Returns the verdict for a file that `src` inherits. replaced: a newer save of the same path is
 * being uploaded. */
static enum verdict recover_decide(const struct zc_staged *f, const struct zc_stage_source *src,
                                   bool replaced)
{
    zc_assert_locked(&f->lock);
    struct publication_state state = publication_state_of(f);
    /* A legacy record names no credentials, so a failed upload may be another volume's. */
    bool foreign = src->tenant_len && !f->credentials && file_has_error(f);
    /* Only a record without a mark can still be torn here. That format cannot say whether the data
     * was synced, which it always was with write-back. */
    bool torn = !src->write_back && recover_is_torn(f);
    if (spans_find(&f->spans, SPAN_UPLOAD) >= 0)
        state.generation = GENERATION_LOST;
    else if (replaced || foreign || torn)
        state.generation = GENERATION_DISPUTED;
    return publication_decide(state, EVENT_CRASH);
}

/* Links each kept save to the next save of its path, before any of them can be uploaded. */
static void recover_kept_saves(const struct files *all, const struct zc_stage_source *src)
{
    struct zc_staged *next = NULL;
    for (size_t i = 0; i < all->n; i++) {
        struct zc_staged *f = all->at[i];
        pthread_mutex_lock(&f->lock);
        bool sends = recover_decide(f, src, false) == VERDICT_PUBLISH;
        pthread_mutex_unlock(&f->lock);
        if (sends && (!next || strcmp(f->path, next->path) != 0 || rewrite_relink(next, f)))
            next = f;
    }
}

/* Schedules the upload of a recovered file, quarantines it or discards it. Returns the verdict. */
static enum verdict recover_one(struct zc_staged *f, struct zc_stage_source *src, bool replaced,
                                zc_staged_enter_fn *enter, void *user)
{
    pthread_mutex_lock(&f->lock);
    bool precedes = replaced && f->overwrite.kept && f->overwrite.superseded;
    enum verdict verdict = recover_decide(f, src, replaced && !precedes);
    if (verdict == VERDICT_DISCARD) {
        losses_note_file(f, src, ZC_LOSS_FRAGMENT);
        pthread_mutex_unlock(&f->lock);
        journal_sync(f->stage);
        zc_warn("%s/%s: the daemon stopped while this file was being written, and most of it is "
                "lost: it was larger than the cache",
                f->identity, f->path);
        zc_staged_discard(f);
        return verdict;
    }
    bool sends = verdict == VERDICT_PUBLISH;
    f->source = src;
    /* With this diagnosis, the file never counts as a fragment. */
    if (file_is_confirmed(f) && !sends && !replaced && !file_has_error(f))
        diagnosis_set(&f->diagnosis, DIAGNOSIS_FAILURE, TORN_MESSAGE);
    seal_set_promise(f, sends ? PROMISE_CONFIRMED : PROMISE_NONE);
    file_transition(f, sends ? TRANSITION_RESUME : TRANSITION_QUARANTINE);
    order_follow(f);
    if (sends && !src->write_back)
        order_hold_retry(f);
    pthread_mutex_unlock(&f->lock);
    if (sends) {
        if (!precedes)
            enter(user, f, f->path);
        pthread_mutex_lock(&f->lock);
        commit_schedule(f, zc_now_ns());
        pthread_mutex_unlock(&f->lock);
    } else if (replaced) { /* record it as unconfirmed, so that no later mount uploads it */
        record_update(f);
    }
    commit_step(f); /* aborts a multipart upload that the crash left unfinished */
    if (!sends)
        fragments_watch(f);
    return verdict;
}

/* Returns true while a removal that has reached `step` has yet to leave files behind for `src`. */
static bool recover_overlaps_removal(struct zc_stage *s, const struct zc_stage_source *src,
                                     enum zc_removal step)
{
    autofiles all = files_get(s);
    bool overlaps = false;
    for (size_t i = 0; i < all.n && !overlaps; i++) {
        struct zc_staged *f = all.at[i];
        pthread_mutex_lock(&f->lock);
        overlaps = f->source && atomic_load(&f->source->removal) >= step && file_is_unsent(f) &&
                   record_belongs_to(src, f->identity, f->credentials);
        pthread_mutex_unlock(&f->lock);
    }
    return overlaps;
}

int zc_stage_await_removals(struct zc_stage *s, const struct zc_stage_source *src)
{
    const struct timespec pause = {.tv_nsec = STAGE_LEAVE_NS};
    while (recover_overlaps_removal(s, src, ZC_REMOVAL_HIDDEN)) {
        nanosleep(&pause, NULL);
        if (atomic_load(&s->draining))
            return -ECANCELED;
    }
    return 0;
}

/* Returns the files that `src` inherits, in the order of recover_order. The files of mounted sources
 * are left out before sorting, because other threads change their paths and states. */
static struct files recover_select(struct zc_stage *s, const struct zc_stage_source *src)
{
    struct files all = files_get(s);
    size_t n = 0;
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        pthread_mutex_lock(&f->lock);
        bool inherits = !f->source && record_belongs_to(src, f->identity, f->credentials);
        pthread_mutex_unlock(&f->lock);
        if (inherits)
            all.at[n++] = f;
        else
            zc_staged_unref(f);
    }
    all.n = n;
    if (n)
        qsort(all.at, n, sizeof(struct zc_staged *), recover_order);
    return all;
}

static int recover_all(struct zc_stage *s, struct zc_stage_source *src, zc_staged_enter_fn *enter,
                       void *user)
{
    zc_assert_locked(&s->recovery_lock);
    autofiles all = recover_select(s, src);
    const struct zc_staged *last = NULL; /* the last file that was scheduled for upload */
    int sent = 0, quarantined = 0, superseded = 0;
    order_suspend(s);
    recover_kept_saves(&all, src);
    for (size_t i = 0; i < all.n; i++) {
        struct zc_staged *f = all.at[i];
        pthread_mutex_lock(&f->lock);
        superseded += file_is_superseded_fragment(f);
        pthread_mutex_unlock(&f->lock);
        enum verdict verdict =
            recover_one(f, src, last && strcmp(f->path, last->path) == 0, enter, user);
        if (verdict == VERDICT_PUBLISH) {
            sent++;
            last = f;
        } else if (verdict == VERDICT_QUARANTINE) {
            quarantined++;
        }
    }
    order_resume(s);
    if (sent)
        zc_warn("%s: uploading %d file%s that an earlier mount left behind", src->identity, sent,
                zc_plural((size_t)sent));
    if (quarantined > superseded)
        zc_warn("%s: an earlier mount has left %d file%s that the store does not have; 'zcache "
                "staged list' shows them",
                src->identity, quarantined - superseded,
                zc_plural((size_t)(quarantined - superseded)));
    return sent + quarantined;
}

int zc_stage_recover(struct zc_stage *s, struct zc_stage_source *src, zc_staged_enter_fn *enter,
                     void *user)
{
    losses_attach(s, src);
    pthread_mutex_lock(&s->recovery_lock);
    /* A removal that has begun since zc_stage_await_removals leaves its files to the next source.
     * With only some of them, a marker could be uploaded without its shards. */
    bool incomplete = recover_overlaps_removal(s, src, ZC_REMOVAL_DRAINED);
    int n = incomplete ? 0 : recover_all(s, src, enter, user);
    pthread_mutex_unlock(&s->recovery_lock);
    if (incomplete)
        zc_warn("%s: its unsent files are not resumed, because another path of this source is "
                "being removed; remove the source and add it again",
                src->identity);
    return n;
}
