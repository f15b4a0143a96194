/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is written, for the daemon after this one: the stage comes to rest, without an answer to those who
 * wait for the store, and each file is handed on as it is, in the middle of a commit, too. So nothing is
 * sent twice, and no part of a long upload is lost.
 */
#include "stage/internal.h"

#include <errno.h>
#include <string.h>

#define SAVE_LOOK_NS (5 * ZC_NS_PER_MS)

/* ------------------------------------------------------------------ at rest */

void zc_stage_thaw(struct zc_stage *s)
{
    atomic_store(&s->frozen, false);
    autofiles all = files_get(s);
    for (size_t i = 0; i < all.n; i++)
        commit_step(all.at[i]);
}

bool zc_stage_is_frozen(const struct zc_stage *s)
{
    return atomic_load(&s->frozen);
}

int zc_stage_freeze(struct zc_stage *s, int64_t until_ns)
{
    atomic_store(&s->frozen, true);
    {
        autofiles all = files_get(s);
        for (size_t i = 0; i < all.n;
             i++) { /* whoever has decided before that has sent it by now */
            pthread_mutex_lock(&all.at[i]->lock);
            pthread_mutex_unlock(&all.at[i]->lock);
        }
    }
    bool rests = false;
    pthread_mutex_lock(&s->lock);
    while (!rests && zc_now_ns() < until_ns) {
        rests = !atomic_load(&s->requests) && zc_worker_flush(&s->worker, 0);
        if (!rests)
            stage_wait(s, SAVE_LOOK_NS);
    }
    pthread_mutex_unlock(&s->lock);
    if (!rests)
        zc_stage_thaw(s);
    return rests ? 0 : -ETIMEDOUT;
}

/* ------------------------------------------------------------------ one file */

static void *save_array(struct zc_state *s, void *p, uint32_t n, size_t size)
{
    if (s->loads)
        p = n && !s->err ? calloc(n, size) : NULL;
    if (n && !p)
        zc_state_fail(s, -ENOMEM);
    else
        zc_state_bytes(s, p, n * size);
    return p;
}

static void upload_state(struct zc_state *s, struct stage_upload **of)
{
    bool some = *of != NULL;
    ZC_STATE(s, some);
    struct stage_upload *up = !some ? NULL : s->loads ? calloc(1, sizeof(*up)) : *of;
    if (!up) {
        if (some)
            zc_state_fail(s, -ENOMEM);
        *of = NULL;
        return;
    }
    zc_state_text(s, &up->path);
    zc_state_text(s, &up->id);
    ZC_STATE(s, up->mark);
    ZC_STATE(s, up->part_size);
    ZC_STATE(s, up->part_most);
    ZC_STATE(s, up->even);
    ZC_STATE(s, up->step);
    ZC_STATE(s, up->most);
    ZC_STATE(s, up->begun);
    ZC_STATE(s, up->filling);
    ZC_STATE(s, up->n);
    up->parts = save_array(s, up->parts, up->n, sizeof(*up->parts));
    up->n = up->parts ? up->n : 0;
    for (uint32_t i = 0; i < up->n; i++)
        zc_state_text(s, &up->parts[i].text);
    if (s->loads)
        zc_list_init(&up->link);
    *of = up;
}

static void uploads_state(struct zc_state *s, struct zc_staged *f)
{
    struct stage_upload *up = NULL;
    upload_state(s, &f->upload);
    zc_list_each (struct stage_upload, ended, &f->uploads, link) {
        if (!s->loads)
            upload_state(s, &ended);
    }
    for (upload_state(s, &up); up; upload_state(s, &up))
        zc_list_push_back(&f->uploads, &up->link);
}

static void spans_state(struct zc_state *s, struct stage_spans *sp)
{
    ZC_STATE(s, sp->size);
    ZC_STATE(s, sp->away);
    ZC_STATE(s, sp->n);
    sp->at = save_array(s, sp->at, sp->n, sizeof(*sp->at));
    sp->n = sp->at ? sp->n : 0;
}

/* What is not here is about something that is under way, and nothing is. */
static void file_values(struct zc_state *s, struct zc_staged *f)
{
    const size_t plain = offsetof(struct zc_staged, id);
    zc_state_value(s, (char *)f + plain, sizeof(*f) - plain);
    ZC_STATE(s, f->name.since_ns);
    zc_state_text(s, &f->error);
    spans_state(s, &f->spans);
    uploads_state(s, f);
}

static struct zc_stage_source *file_source(const struct zc_stage *s, uint32_t i)
{
    return i < s->sources_n ? s->sources[i] : NULL;
}

/* After the numbers are there. */
static void file_settle_in(struct zc_stage *s, struct zc_staged *f)
{
    if (f->attr.version)
        f->attr.version = f->version;
    if (f->passed)
        atomic_fetch_add(&f->held, 1); /* see zc_staged_adopt */
    f->sums.lost = f->size > 0;        /* they are made again where they are needed */
    if (f->taken && zc_cache_take(s->cfg.cache, f->taken) < 0)
        f->taken = 0;
    away_init(f);
    if (f->state < STAGED_SETTLED)
        file_enlist(f);
    else
        zc_staged_unref(f); /* the list's */
}

static struct zc_staged *file_load(struct zc_stage *s, struct zc_state *st)
{
    zc_autofree char *identity = NULL, *path = NULL;
    int fd = -1;
    uint32_t source;
    zc_state_text(st, &identity);
    zc_state_text(st, &path);
    zc_state_file(st, &fd);
    ZC_STATE(st, source);
    struct zc_staged *f = identity && path ? file_new(s, identity, path, fd) : NULL;
    if (!f) {
        zc_state_fail(st, -ENOMEM);
        return NULL;
    }
    f->source = file_source(s, source);
    file_values(st, f);
    zc_staged_ref(f);
    file_settle_in(s, f);
    return f;
}

static void file_save(struct zc_stage *s, struct zc_state *st, struct zc_staged *f)
{
    uint32_t source = 0;
    zc_state_text(st, &f->identity);
    zc_state_text(st, &f->path);
    zc_state_file(st, &f->fd);
    while (source < s->sources_n && s->sources[source] != f->source)
        source++;
    ZC_STATE(st, source);
    turn_learn(f);
    file_values(st, f);
}

/* ------------------------------------------------------------------ all of them */

static struct zc_staged *saved_add(struct zc_stage *s, struct zc_state *st)
{
    struct zc_staged *f = zc_resize(s->saved, s->saved_n + 1) ? file_load(s, st) : NULL;
    if (f)
        s->saved[s->saved_n++] = f;
    else
        zc_state_fail(st, -ENOMEM);
    return f;
}

/* The first time with all that it is, later by its number alone. */
void zc_staged_state(struct zc_stage *s, struct zc_state *st, struct zc_staged **of)
{
    struct zc_staged *f = *of;
    uint32_t number = 0;
    bool first = false;
    if (f && !st->loads) {
        first = f->save != s->saves;
        f->number = first ? ++s->saved_n : f->number;
        f->save = s->saves;
        number = f->number;
    }
    ZC_STATE(st, number);
    if (!st->loads) {
        if (first)
            file_save(s, st, f);
        return;
    }
    *of = NULL;
    if (!number || st->err)
        return;
    f = s && number <= s->saved_n       ? s->saved[number - 1]
        : s && number == s->saved_n + 1 ? saved_add(s, st)
                                        : NULL;
    if (!f) {
        zc_state_fail(st, -EBADMSG);
        return;
    }
    zc_staged_ref(f);
    *of = f;
}

/* Which file follows which (again.c). Each is known by its number already. */
static void formers_state(struct zc_stage *s, struct zc_state *st)
{
    autofiles all = files_get(s);
    struct zc_staged *f = NULL, *former = NULL;
    for (size_t i = 0; i < all.n && !st->loads; i++) {
        if (!all.at[i]->former)
            continue;
        zc_staged_state(s, st, &all.at[i]);
        zc_staged_state(s, st, &all.at[i]->former);
    }
    for (zc_staged_state(s, st, &f); f; zc_staged_state(s, st, &f)) {
        zc_staged_state(s, st, &former);
        f->former = former;
        f->turn = former ? turn_join(former, f) : NULL;
        zc_staged_unref(f);
    }
}

void zc_stage_state(struct zc_stage *s, struct zc_state *st, struct zc_stage_source *const *sources,
                    uint32_t n)
{
    struct zc_staged *f = NULL;
    zc_state_part(st, "staged");
    free(s->sources);
    s->sources = calloc(n + 1, sizeof(struct zc_stage_source *));
    s->sources_n = s->sources ? n : 0;
    if (s->sources)
        memcpy(s->sources, sources, n * sizeof(struct zc_stage_source *));
    else
        zc_state_fail(st, -ENOMEM);
    s->saves++;
    s->saved_n = 0;
    if (!st->loads) {
        autofiles all = files_get(s);
        for (size_t i = 0; i < all.n; i++)
            zc_staged_state(s, st, &all.at[i]);
    }
    for (zc_staged_state(s, st, &f); f; zc_staged_state(s, st, &f))
        zc_staged_unref(f);
    formers_state(s, st);
}

void zc_stage_loaded(struct zc_stage *s)
{
    while (s->saved && s->saved_n)
        zc_staged_unref(s->saved[--s->saved_n]);
    free(zc_steal_ptr(&s->saved));
}
