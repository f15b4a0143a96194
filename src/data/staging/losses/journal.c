/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The journal of lost changes. It exists only while there are some, so that a clean unmount or a crash
 * without a loss leaves an empty staging directory.
 *
 * A full disk is a common cause of a loss. Each writable daemon therefore reserves the journal's space
 * in advance, in files without a name, which vanish with the daemon.
 *
 * Changes are appended. A rewrite creates a journal with a new ID, and removes the older ones only after
 * it is durable. A reader takes the entries of all journals, so a crash in between loses none.
 */
#include "base/log.h"
#include "data/staging/internal.h"
#include "data/staging/losses/format.h"

#include <fcntl.h>
#include <stdio.h>

#define JOURNAL_RESERVE (128 * ZC_KIB)      /* about a thousand lines */
#define JOURNAL_SLACK (JOURNAL_RESERVE / 4) /* less growth is not worth a rewrite */
#define JOURNAL_RETRY_NS (5 * ZC_NS_PER_S)  /* between rewrites that fail */
#define JOURNAL_FLAGS (O_WRONLY | O_APPEND | O_CLOEXEC)

/* ------------------------------------------------------------------ files */

static void journal_close(int *fd)
{
    if (*fd >= 0)
        close(zc_steal_fd(fd));
}

/* Gets spare files, unless the disk has no space or its file system lacks the means. */
static void journal_reserve(struct loss_journal *j, int dir)
{
    while (dir >= 0 && j->spares_n + (j->fd >= 0) < ZC_ARRAY_SIZE(j->spares)) {
        zc_autoclose int fd = openat(dir, ".", O_TMPFILE | JOURNAL_FLAGS, 0600);
        if (fd < 0 || fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, JOURNAL_RESERVE) < 0)
            return;
        j->spares[j->spares_n++] = zc_steal_fd(&fd);
    }
}

/* Creates an empty journal with a new ID. Returns its descriptor or negative errno. */
static int journal_create(struct loss_journal *j, int dir, char id[RECORD_ID + 1])
{
    char name[STAGEDIR_NAME_BYTES], spare[32];
    stagedir_new_id(id);
    stagedir_name(id, JOURNAL_SUFFIX, name);
    if (j->spares_n) {
        snprintf(spare, sizeof(spare), "/proc/self/fd/%d", j->spares[j->spares_n - 1]);
        if (linkat(AT_FDCWD, spare, dir, name, AT_SYMLINK_FOLLOW) == 0)
            return j->spares[--j->spares_n];
    }
    int fd = openat(dir, name, O_CREAT | O_EXCL | JOURNAL_FLAGS, 0600);
    return fd < 0 ? -errno : fd;
}

/* Removes this daemon's journal and the earlier ones. */
static void journal_remove(struct loss_journal *j, int dir)
{
    j->removed |= j->fd >= 0 || j->earlier_n;
    if (j->fd >= 0)
        stagedir_discard(dir, j->id, JOURNAL_SUFFIX);
    journal_close(&j->fd);
    while (j->earlier_n)
        stagedir_discard(dir, j->earlier[--j->earlier_n], JOURNAL_SUFFIX);
    j->bytes = j->rewritten_bytes = 0;
    j->incomplete = j->failure_logged = false;
}

/* Continues an earlier journal, which may have reserved space left. It gets a new ID, because its
 * daemon may be about to remove it. */
static void journal_adopt(struct loss_journal *j, int dir)
{
    char from[STAGEDIR_NAME_BYTES], to[STAGEDIR_NAME_BYTES];
    stagedir_new_id(j->id);
    stagedir_name(j->earlier[j->earlier_n - 1], JOURNAL_SUFFIX, from);
    stagedir_name(j->id, JOURNAL_SUFFIX, to);
    j->fd = ZC_MAX(loss_format_open(dir, j->earlier[j->earlier_n - 1]), -1);
    if (j->fd >= 0 && renameat(dir, from, dir, to) == 0)
        j->earlier_n--;
    else
        journal_close(&j->fd);
}

static void journal_note_failure(struct zc_stage *s, int err)
{
    struct loss_journal *j = &s->losses.journal;
    if (!j->failure_logged)
        zc_warn(
            "%s: the record of lost changes cannot be written: %s; until that disk has space, a "
            "crash would forget the latest ones",
            s->dir, strerror(-err));
    j->incomplete = j->failure_logged = true;
    zc_worker_post(&s->worker, &j->job, zc_now_ns() + JOURNAL_RETRY_NS);
}

/* ------------------------------------------------------------------ writing */

void journal_note(struct loss_journal *j, const struct loss *loss, bool ends)
{
    loss_format_add_line(&j->pending, loss, ends);
    atomic_store(&j->behind, true);
}

void journal_note_repetition(struct loss_journal *j)
{
    atomic_store(&j->outdated, true);
    atomic_store(&j->behind, true);
}

static int journal_append(struct loss_journal *j, int dir, const struct zc_buf *lines)
{
    if (dir < 0)
        return dir;
    int fd = j->fd < 0 ? journal_create(j, dir, j->id) : j->fd;
    if (fd < 0)
        return fd;
    j->fd = fd;
    j->bytes += lines->len;
    return loss_format_append(fd, lines, j->incomplete);
}

static void journal_write_pending(struct zc_stage *s)
{
    struct stage_losses *all = &s->losses;
    struct loss_journal *j = &all->journal;
    zc_assert_locked(&j->lock);
    pthread_mutex_lock(&all->lock);
    zc_autobuf struct zc_buf lines = j->pending;
    j->pending = (struct zc_buf){0};
    bool empty = all->table.n == 0;
    pthread_mutex_unlock(&all->lock);
    if (j->started && (lines.len || lines.failed)) {
        int dir = stage_directory(s), r = empty ? 0 : journal_append(j, dir, &lines);
        if (r < 0)
            journal_note_failure(s, r);
        if (empty) {
            journal_remove(j, dir);
            journal_reserve(j, dir); /* before another file takes the freed space */
        }
    }
    pthread_mutex_lock(&all->lock);
    atomic_store(&j->behind, j->pending.len || j->pending.failed);
    pthread_mutex_unlock(&all->lock);
}

/* Replaces all journals with one that has the current entries, or only those without a source. */
static int journal_rewrite(struct zc_stage *s, int dir, bool only_unmounted)
{
    struct stage_losses *all = &s->losses;
    struct loss_journal *j = &all->journal;
    zc_autobuf struct zc_buf lines = {.max = ZC_GIB};
    char id[RECORD_ID + 1];
    pthread_mutex_lock(&all->lock);
    for (size_t i = 0; i < all->table.n; i++) {
        if (!only_unmounted || !all->table.at[i]->source)
            loss_format_add_line(&lines, all->table.at[i], false);
    }
    pthread_mutex_unlock(&all->lock);
    if (lines.failed)
        return -ENOMEM;
    if (lines.len == 0) {
        journal_remove(j, dir);
        return 0;
    }
    zc_autoclose int fd = dir < 0 ? dir : journal_create(j, dir, id);
    if (fd < 0)
        return fd;
    int r = loss_format_append(fd, &lines, false);
    if (r == 0 && (fsync(fd) < 0 || fsync(dir) < 0))
        r = -errno;
    if (r < 0) {
        stagedir_discard(dir, id, JOURNAL_SUFFIX);
        return r;
    }
    journal_remove(j, dir);
    j->fd = zc_steal_fd(&fd);
    memcpy(j->id, id, sizeof(id));
    j->bytes = j->rewritten_bytes = lines.len;
    return 0;
}

void journal_flush(struct zc_stage *s)
{
    struct loss_journal *j = &s->losses.journal;
    if (!atomic_load(&j->behind))
        return;
    pthread_mutex_lock(&j->lock);
    journal_write_pending(s);
    pthread_mutex_unlock(&j->lock);
    zc_worker_post(&s->worker, &j->job, zc_now_ns() + STAGE_TICK_NS);
}

/* Rewrites the journal if it lacks a change or has grown much, and replaces the used spares. */
static void journal_maintain(struct zc_stage *s)
{
    struct loss_journal *j = &s->losses.journal;
    zc_assert_locked(&j->lock);
    bool outdated = atomic_exchange(&j->outdated, false);
    if (j->incomplete || outdated || j->bytes > 2 * j->rewritten_bytes + JOURNAL_SLACK) {
        int r = journal_rewrite(s, stage_directory(s), false);
        if (r < 0 && j->incomplete)
            journal_note_failure(s, r);
    }
    journal_reserve(j, s->dirfd);
}

void journal_sync(struct zc_stage *s)
{
    struct loss_journal *j = &s->losses.journal;
    pthread_mutex_lock(&j->lock);
    journal_write_pending(s);
    if (j->started)
        journal_maintain(s);
    zc_autoclose int fd = j->fd < 0 ? -1 : fcntl(j->fd, F_DUPFD_CLOEXEC, 0);
    bool syncs = j->fd >= 0 || j->removed;
    j->removed = false;
    pthread_mutex_unlock(&j->lock); /* network threads append, and must not wait for a busy disk */
    if (!syncs || ((fd < 0 || fsync(fd) == 0) && fsync(s->dirfd) == 0))
        return;
    int err = -errno;
    pthread_mutex_lock(&j->lock);
    journal_note_failure(s, err);
    pthread_mutex_unlock(&j->lock);
}

static void journal_run(struct zc_job *job, bool ending)
{
    journal_sync(zc_container_of(job, struct zc_stage, losses.journal.job));
}

/* ------------------------------------------------------------------ life cycle */

void journal_init(struct loss_journal *j)
{
    pthread_mutex_init(&j->lock, NULL);
    j->fd = -1;
    j->job.run = journal_run;
}

static int journal_found(void *user, const char *id, const char *suffix)
{
    struct zc_stage *s = user;
    struct loss_journal *j = &s->losses.journal;
    if (strcmp(suffix, JOURNAL_SUFFIX) != 0)
        return 0;
    if (!zc_resize(j->earlier, j->earlier_n + 1))
        return -ENOMEM;
    int r = loss_format_read(s->dirfd, id, &s->losses.table);
    if (r == 0)
        memcpy(j->earlier[j->earlier_n++], id, RECORD_ID + 1);
    else
        zc_warn("%s/%s.%s cannot be read, so its lost changes are not reported: %s", s->dir, id,
                suffix, strerror(-r));
    return 0;
}

static bool journal_is_tentative(struct loss *loss, void *user)
{
    return loss_is_tentative(loss);
}

int journal_load(struct zc_stage *s)
{
    struct loss_table *t = &s->losses.table;
    int r = stagedir_each(s->dirfd, journal_found, s);
    if (s->cfg.inherits) /* a handover follows all deferred deletions, and includes all files */
        loss_table_remove(t, (struct loss_range){0, t->n}, journal_is_tentative, NULL);
    else if (loss_table_inherit(t) < 0)
        return -ENOMEM;
    return r;
}

void journal_start(struct zc_stage *s)
{
    struct stage_losses *all = &s->losses;
    struct loss_journal *j = &all->journal;
    pthread_mutex_lock(&j->lock);
    if (!j->started) {
        journal_write_pending(s); /* which only discards the lines, since the rewrite covers them */
        pthread_mutex_lock(&all->lock);
        j->incomplete = all->table.n || j->earlier_n;
        pthread_mutex_unlock(&all->lock);
        j->started = true;
        journal_reserve(j, s->dirfd);
        journal_maintain(s);
        if (j->earlier_n)
            journal_adopt(j, s->dirfd);
    }
    pthread_mutex_unlock(&j->lock);
}

/* The handover state has only the entries of mounted sources, so the others stay in a journal. A
 * successor that keeps a journal has replaced this one by now. */
void zc_stage_note_successor(struct zc_stage *s)
{
    struct loss_journal *j = &s->losses.journal;
    pthread_mutex_lock(&j->lock);
    if (j->fd >= 0 && stagedir_has(s->dirfd, j->id, JOURNAL_SUFFIX))
        journal_rewrite(s, s->dirfd, true);
    j->started = false;
    pthread_mutex_unlock(&j->lock);
}

void journal_free(struct zc_stage *s)
{
    struct loss_journal *j = &s->losses.journal;
    journal_sync(s);
    journal_close(&j->fd);
    while (j->spares_n)
        close(j->spares[--j->spares_n]);
    free(j->earlier);
    pthread_mutex_destroy(&j->lock);
}
