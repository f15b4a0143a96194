/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Protection of sealed generations: no write or truncation changes bytes that are sealed and not
 * yet in the store. Appends need no protection. Any other modification first does one of two things:
 *
 *   - It forks the file. The working copy moves to a new staging file. The old one, with its ID and
 *     recovery record, becomes the previous save (overwrite.c). A commit in progress is then
 *     "detached": it continues to read the old staging file. If the kernel reads that file by
 *     passthrough, the fork is "reversed": the working copy stays, and the previous save moves.
 *   - It waits for the upload, if a fork is impossible or would copy too much.
 */
#include "data/staging/internal.h"
#include "data/staging/ordering/rewrite.h"

#include <errno.h>
#include <string.h>

#define FORK_MAX_BYTES (32 * ZC_MIB) /* more is copied only if the upload has failed or must wait */
#define FORK_BUFFER (256 * ZC_KIB)

/* ------------------------------------------------------------------ forking */

struct fork {
    bool reversed;
    uint64_t keep; /* the new staging file needs the bytes before this offset */
    uint64_t size;
    struct stage_hole hole;
    uint64_t reserved; /* cache space for the bytes that both files have */
    char id[RECORD_ID + 1];
    int fd;
};

/* Returns true if the sealed generation can become a staged file of its own. */
static bool fork_is_possible(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (f->content.passthrough && (file_is_committing(f) || !zc_list_empty(&f->transport.requests)))
        return false; /* they would continue to read the working copy */
    return f->state == STAGED_LIVE && file_has_seal(f) && !atomic_load(&f->transport.borrowers) &&
           !f->spans.nonresident && !f->content.moving_spans && !f->commit.pause &&
           zc_list_empty(&f->commit.waiters) && !file_is_evidence(f);
}

static struct stage_hole hole_before(struct stage_hole hole, uint64_t end)
{
    return (struct stage_hole){ZC_MIN(hole.from, end), ZC_MIN(hole.to, end)};
}

/* Returns the cache space of the file's first `end` bytes. */
static uint64_t fork_space(const struct zc_staged *f, uint64_t end)
{
    zc_assert_locked(&f->lock);
    struct stage_hole hole = hole_before(f->space.hole, end);
    return end - (hole.to - hole.from);
}

static struct fork fork_plan(const struct zc_staged *f, const struct modification *m)
{
    struct fork n = {.reversed = f->content.passthrough,
                     .size = f->content.passthrough ? f->seal.size : f->content.size};
    n.keep = m->truncates && !n.reversed ? ZC_MIN(m->off, n.size) : n.size;
    n.hole = hole_before(f->space.hole, n.keep);
    n.reserved = fork_space(f, ZC_MIN(n.keep, f->seal.size));
    return n;
}

static int fork_copy(int from, int to, uint64_t start, uint64_t end)
{
    off_t in = (off_t)start, out = in;
    while ((uint64_t)in < end && copy_file_range(from, &in, to, &out, end - (uint64_t)in, 0) > 0)
        continue;
    zc_autofree char *buf = (uint64_t)in < end ? malloc(FORK_BUFFER) : NULL;
    while ((uint64_t)in < end) {
        ssize_t n = buf ? pread(from, buf, ZC_MIN(end - (uint64_t)in, FORK_BUFFER), in) : -1;
        if (n <= 0 || pwrite(to, buf, (size_t)n, in) != n)
            return -EIO;
        in += n;
    }
    return 0;
}

/* Makes the copy of a reversed fork recoverable, before the old record stops confirming its bytes. */
static bool fork_copy_record(const struct zc_staged *f, const struct fork *n)
{
    int dir = f->stage->dirfd;
    struct stage_record r = {0};
    bool copied = fsync(n->fd) == 0 && stagedir_read_record(dir, f->id, "rec", &r) == 0 &&
                  stagedir_write_record(dir, n->id, &r, true) == 0;
    stage_record_free(&r);
    return copied;
}

/* Creates a staged file for the sealed generation, without a descriptor. */
static struct zc_staged *fork_previous(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    struct zc_staged *p = file_new(f->stage, f->identity, f->path, -1);
    if (!p)
        return NULL;
    p->credentials = f->credentials ? strdup(f->credentials) : NULL;
    if (!overwrite_prepare_fork(f, p) || !p->credentials != !f->credentials) {
        zc_staged_unref(p);
        return NULL;
    }
    memcpy(p->id, f->id, sizeof(p->id));
    p->source = f->source;
    p->inherited = f->inherited;
    p->content.size = f->seal.size;
    p->set = f->set;
    p->time = f->time;
    p->space.hole = hole_before(f->space.hole, p->content.size);
    return p;
}

/* Gives the old staging file to p and the new one to f, or the reverse. */
static void fork_switch(struct zc_staged *f, struct zc_staged *p, const struct fork *n)
{
    zc_assert_locked(&f->content.lock);
    zc_assert_locked(&f->record.lock);
    zc_assert_locked(&f->stage->lock);
    zc_assert_locked(&f->lock);
    if (n->reversed) {
        p->content.fd = n->fd;
        memcpy(p->id, n->id, sizeof(p->id));
    } else {
        p->content.fd = f->content.fd;
        f->content.fd = n->fd;
        memcpy(f->id, n->id, sizeof(f->id));
    }
    record_fork(f, p, n->reversed);
    diagnosis_move(&p->diagnosis, &f->diagnosis);
    f->space.reserved += n->reserved;
    p->space.reserved = ZC_MIN(f->space.reserved, fork_space(f, p->content.size));
    f->space.reserved -= p->space.reserved;

    overwrite_fork(f, p);
    commit_fork(f, p);
    spans_wrote(&f->spans, 0, UINT64_MAX, f->change.last);
}

/* Switches to the filled staging file. Returns false if the file's state has changed meanwhile. */
static bool fork_finish(struct zc_staged *f, const struct fork *n)
{
    atomic_store(&f->content.switching, true);
    while (atomic_load(&f->content.readers)) /* all bytes are resident, so reads are short */
        usleep(CONTENT_POLL_US);
    pthread_mutex_lock(&f->record.lock);
    pthread_mutex_lock(&f->stage->lock);
    pthread_mutex_lock(&f->lock);
    struct zc_staged *p = fork_is_possible(f) ? fork_previous(f) : NULL;
    /* The unsealed tail must be gone before another thread can see the previous save. */
    bool forks = p && (n->reversed || f->content.size == p->content.size ||
                       ftruncate(f->content.fd, (off_t)p->content.size) == 0);
    if (forks)
        fork_switch(f, p, n);
    pthread_mutex_unlock(&f->lock);
    pthread_mutex_unlock(&f->stage->lock);
    pthread_mutex_unlock(&f->record.lock);
    atomic_store(&f->content.switching, false);
    if (p && !forks)
        zc_staged_unref(p);
    return forks;
}

/* Forks the file, and returns true on success. */
static bool fork_file(struct zc_staged *f, struct fork *n)
{
    zc_assert_locked(&f->content.lock);
    struct zc_stage *s = f->stage;
    if (n->reserved && share_reserve(f, n->reserved) < 0)
        return false;
    n->fd = stagedir_create(s->dirfd, n->id);
    if (n->fd >= 0 && ftruncate(n->fd, (off_t)n->size) == 0 &&
        fork_copy(f->content.fd, n->fd, 0, n->hole.from) == 0 &&
        fork_copy(f->content.fd, n->fd, n->hole.to, n->keep) == 0 &&
        (!n->reversed || fork_copy_record(f, n)) && fork_finish(f, n))
        return true;
    if (n->fd >= 0) {
        close(n->fd);
        stagedir_discard(s->dirfd, n->id, "rec");
        stagedir_discard(s->dirfd, n->id, "data");
    }
    if (n->reserved)
        zc_cache_release_external(s->cfg.cache, n->reserved);
    return false;
}

/* ------------------------------------------------------------------ modifications */

/* Returns true if a modification from `off` on would change sealed bytes. */
static bool generation_covers(const struct zc_staged *f, uint64_t off)
{
    zc_assert_locked(&f->lock);
    return f->state == STAGED_LIVE && file_has_seal(f) &&
           (off < f->seal.size || file_awaits_comparison(f));
}

int modification_begin(struct zc_staged *f, struct modification *m)
{
    pthread_mutex_lock(&f->content.lock);
    pthread_mutex_lock(&f->lock);
    struct fork n = fork_plan(f, m);
    uint64_t size = f->content.size;
    bool covered = generation_covers(f, m->off);
    bool affordable =
        m->may_block && (fork_space(f, n.keep) <= FORK_MAX_BYTES || file_has_error(f));
    bool forks = covered && fork_is_possible(f);
    m->compares = file_awaits_comparison(f);
    int r = file_is_quarantined(f) ? -ESTALE : 0;
    pthread_mutex_unlock(&f->lock);
    bool cheap = !n.reversed && (n.keep == 0 || affordable);
    forks = forks && (cheap || (m->may_block && rewrite_follows_rename(f)));
    if (m->may_block && stage_is_cancelled())
        r = -ECANCELED;
    else if (covered)
        r = forks && fork_file(f, &n) ? 0 : -EAGAIN;
    if (r == 0 && (!covered || n.reversed))
        r = record_prepare_modification(f);
    if (forks || m->truncates)
        f->content.fenced = false;
    if (r == 0 && !m->truncates && !f->content.fenced)
        f->content.fenced =
            zc_cache_fence_file(f->stage->cfg.cache, f->content.fd, ZC_MAX(size, m->off));
    if (r < 0)
        modification_end(f);
    return r;
}

void modification_end(struct zc_staged *f)
{
    pthread_mutex_unlock(&f->content.lock);
}

/* Handles a modification that can neither fork nor get the sealed generation uploaded. If the store
 * has refused it for good and no call has confirmed it, the new bytes take its place. */
static int generation_give_up(struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    if (file_is_confirmed(f) || file_is_committing(f) ||
        f->precondition.base.outcome == OUTCOME_UNKNOWN || f->commit.due_ns ||
        !zc_list_empty(&f->commit.waiters))
        return -EIO;
    seal_revoke(f);
    return 0;
}

/* Returns false if modification_begin is worth another try. */
static bool modification_is_blocked(const struct zc_staged *f, const struct modification *m)
{
    return generation_covers(f, m->off) && (!m->compares || file_awaits_comparison(f));
}

int modification_wait(struct zc_staged *f, struct modification *m)
{
    struct zc_stage *s = f->stage;
    if (!m->may_block)
        return -EAGAIN;
    pthread_mutex_lock(&f->lock);
    uint64_t failures = f->failures.count;
    bool waits = modification_is_blocked(f, m);
    int r = waits && m->upload_failed ? generation_give_up(f) : 0;
    waits = waits && !m->upload_failed;
    if (waits)
        commit_request(f);
    pthread_mutex_unlock(&f->lock);
    commit_step(f);

    pthread_mutex_lock(&s->lock);
    while (waits && !atomic_load(&s->stopping)) {
        pthread_mutex_lock(&f->lock);
        m->upload_failed = f->failures.count != failures;
        /* A new seal may be waiting for its delay, so the caller has to request it again. */
        waits = modification_is_blocked(f, m) && !stage_is_cancelled() &&
                (f->commit.err || (!m->upload_failed && f->change.wanted > f->change.stored));
        pthread_mutex_unlock(&f->lock);
        if (waits)
            stage_wait(s, STAGE_TICK_NS);
    }
    pthread_mutex_unlock(&s->lock);
    return waits ? -ESHUTDOWN : r;
}
