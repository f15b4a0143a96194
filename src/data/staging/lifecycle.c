/* SPDX-License-Identifier: Apache-2.0 */
/* The life cycle of struct zc_staged: allocation, reference counting, and the list of files. */
#include "base/thread.h"
#include "data/staging/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

/* Opens the staging directory, creating it and its parent if they are missing. Returns the
 * descriptor, or -1 with errno set. */
static int stagedir_make(const char *dir)
{
    const char *slash = strrchr(dir, '/');
    zc_autofree char *above = slash && slash > dir ? strndup(dir, (size_t)(slash - dir)) : NULL;
    if (mkdir(dir, 0700) < 0 && errno == ENOENT && above && mkdir(above, 0700) == 0)
        mkdir(dir, 0700);
    return open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

/* Recreates the staging directory if it was deleted: cleaners of /tmp remove empty directories even
 * while they are open. */
static void stagedir_recreate(struct zc_stage *s)
{
    zc_assert_locked(&s->lock);
    struct stat st;
    if (fstat(s->dirfd, &st) < 0 || st.st_nlink > 0)
        return;
    zc_autoclose int fd = stagedir_make(s->dir);
    if (fd >= 0) /* keeps the descriptor number, which other threads use without the lock */
        dup3(fd, s->dirfd, O_CLOEXEC);
}

int stage_directory(struct zc_stage *s)
{
    pthread_mutex_lock(&s->lock);
    if (s->dirfd < 0)
        s->dirfd = stagedir_make(s->dir);
    else
        stagedir_recreate(s);
    int fd = s->dirfd < 0 ? -errno : s->dirfd;
    pthread_mutex_unlock(&s->lock);
    return fd;
}

struct zc_staged *file_new(struct zc_stage *s, const char *identity, const char *path, int fd)
{
    struct zc_staged *f = calloc(1, sizeof(*f));
    zc_autofree char *own_identity = strdup(identity), *own_path = strdup(path);
    if (!f || !own_identity || !own_path) {
        free(f);
        return NULL;
    }
    f->stage = s;
    f->refs = 1;
    f->identity = zc_steal_ptr(&own_identity);
    f->path = zc_steal_ptr(&own_path);
    f->time.mtime_ns = f->time.written_ns = zc_wall_ns();
    f->time.named_ns = ZC_NAMED_UNKNOWN;
    f->name.since_ns = zc_now_ns();
    position_init(f);
    zc_list_init(&f->link);
    fragment_init(&f->fragment);
    commit_init(f);
    content_init(f, fd);
    pthread_mutex_init(&f->record.lock, NULL);
    pthread_mutex_init(&f->lock, NULL);
    return f;
}

void zc_staged_ref(struct zc_staged *f)
{
    atomic_fetch_add(&f->refs, 1);
}

void zc_staged_unref(struct zc_staged *f)
{
    if (atomic_fetch_sub(&f->refs, 1) > 1)
        return;
    content_free(f);
    commit_free(f);
    turn_unref(f->overwrite.turn);
    if (f->overwrite.previous)
        zc_staged_unref(f->overwrite.previous);
    record_free(&f->record);
    pthread_mutex_destroy(&f->lock);
    free(f->identity);
    free(f->credentials);
    free(f->path);
    diagnosis_clear(&f->diagnosis);
    free(f);
}

char *zc_staged_path(struct zc_staged *f)
{
    pthread_mutex_lock(&f->lock);
    char *path = strdup(f->path);
    pthread_mutex_unlock(&f->lock);
    return path;
}

struct zc_staged_name *zc_staged_name(struct zc_staged *f)
{
    return &f->name;
}

struct zc_staged *zc_staged_named(struct zc_staged_name *name)
{
    return zc_container_of(name, struct zc_staged, name);
}

void file_enlist(struct zc_staged *f)
{
    struct zc_stage *s = f->stage;
    position_publish(f);
    pthread_mutex_lock(&s->lock);
    /* Posted for every file, because posting fails whenever the worker thread cannot be started. */
    zc_worker_post(&s->worker, &s->tick, zc_now_ns() + STAGE_TICK_NS);
    zc_list_push_back(&s->files, &f->link);
    pthread_mutex_unlock(&s->lock);
}

static void stage_note_uploaded(struct zc_stage *s, const char *id)
{
    zc_assert_locked(&s->lock);
    if (!s->uploaded.ids)
        s->uploaded.ids = malloc(STAGE_UPLOADED_IDS * sizeof(*s->uploaded.ids));
    if (s->uploaded.ids)
        memcpy(s->uploaded.ids[s->uploaded.count++ % STAGE_UPLOADED_IDS], id, RECORD_ID + 1);
}

void file_delist(struct zc_staged *f)
{
    struct zc_stage *s = f->stage;
    pthread_mutex_lock(&s->lock);
    if (f->state == STAGED_CACHED) /* the state is final, so it needs no lock */
        stage_note_uploaded(s, f->id);
    zc_list_del(&f->link);
    invalidation_unlist(&f->invalidation);
    fragment_unwatch(&f->fragment);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    zc_staged_unref(f);
}

void files_free(struct files *all)
{
    for (size_t i = 0; i < all->n; i++)
        zc_staged_unref(all->at[i]);
    free(all->at);
}

struct files files_get(struct zc_stage *s)
{
    struct files all = {0};
    pthread_mutex_lock(&s->lock);
    size_t n = zc_list_count(&s->files);
    all.at = malloc((n + 1) * sizeof(struct zc_staged *));
    zc_list_each (struct zc_staged, f, &s->files, link) {
        if (!all.at)
            break;
        zc_staged_ref(f);
        all.at[all.n++] = f;
    }
    pthread_mutex_unlock(&s->lock);
    return all;
}

void stage_wait(struct zc_stage *s, int64_t ns)
{
    zc_assert_locked(&s->lock);
    zc_cond_wait_until(&s->changed, &s->lock, zc_now_ns() + ns);
}

void stage_run(struct zc_stage *s, struct zc_job *job)
{
    if (!zc_worker_post(&s->worker, job, 0)) /* the mount is stopping */
        job->run(job, true);
}

bool stage_is_thread(const struct zc_stage *s)
{
    return pthread_equal(pthread_self(), s->worker.thread);
}
