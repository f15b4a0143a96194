/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The list of undone deletions. An unlink that was answered early can fail later, when no call can
 * return the error. The status and the unmount report its file, until that is deleted or saved again.
 *
 * A change through this mount is evidence by itself. After any other, the store is asked.
 */
#include "base/log.h"
#include "base/plural.h"
#include "base/text.h"
#include "data/staging/internal.h"

#include <stdio.h>
#include <string.h>

#define UNDONE_WAIT_NS (3 * ZC_NS_PER_S)    /* for each answer of the store */
#define UNDONE_SETTLE_NS (20 * ZC_NS_PER_S) /* for all answers, well within an unmount's timeout */
#define UNDONE_NAMES_BYTES 400 /* a message lists no further names beyond this length */

struct undone {
    struct zc_list link;
    uint64_t serial;
    struct zc_stage_source *source; /* NULL after undone_settle */
    char *identity, *path;
    char version[ZC_VERSION_MAX + 1]; /* of the unlinked file; "": unknown */
    int64_t mtime_ns;
    bool suspect; /* the store may have changed since the last comparison */
};

static void undone_remove(struct undone *u)
{
    zc_list_del(&u->link);
    free(u->identity);
    free(u->path);
    free(u);
}

/* Returns the rest of the entry's path if it is `dir` ("") or below it ("/..."), and otherwise NULL. */
static const char *undone_below(const struct undone *u, const struct zc_stage_source *src,
                                const char *dir)
{
    size_t n = strlen(dir);
    if (strcmp(u->identity, src->identity) != 0 || strncmp(u->path, dir, n) != 0)
        return NULL;
    return n == 0 || !u->path[n] || u->path[n] == '/' ? u->path + n : NULL;
}

/* ------------------------------------------------------------------ changes through this mount */

void zc_stage_forget_undone(struct zc_stage *s, const struct zc_stage_source *src, const char *path)
{
    if (!s)
        return;
    pthread_mutex_lock(&s->undone.lock);
    zc_list_each_safe (struct undone, u, &s->undone.entries, link) {
        if (strcmp(u->path, path) == 0 && strcmp(u->identity, src->identity) == 0)
            undone_remove(u);
    }
    pthread_mutex_unlock(&s->undone.lock);
}

void zc_stage_move_undone(struct zc_stage *s, const struct zc_stage_source *src, const char *from,
                          const char *to)
{
    if (!s)
        return;
    zc_stage_forget_undone(s, src, to);
    pthread_mutex_lock(&s->undone.lock);
    zc_list_each (struct undone, u, &s->undone.entries, link) {
        const char *rest = undone_below(u, src, from);
        char *path = rest && *rest ? zc_text_format("%s%s", to, rest) : NULL;
        if (!path)
            continue;
        free(u->path);
        u->path = path;
        u->version[0] = '\0'; /* an object store has copied the file */
    }
    pthread_mutex_unlock(&s->undone.lock);
    zc_stage_forget_undone(s, src, from);
}

void zc_stage_note_undone(struct zc_stage *s, struct zc_stage_source *src, const char *path,
                          const struct zc_attr *attr)
{
    if (!s)
        return;
    struct undone *u = malloc(sizeof(*u));
    zc_autofree char *identity = strdup(src->identity), *copy = strdup(path);
    if (!u || !identity || !copy) {
        zc_warn("%s/%s: the unmount will not report its undone deletion: out of memory",
                src->be->url, path);
        free(u);
        return;
    }
    *u = (struct undone){.source = src,
                         .identity = zc_steal_ptr(&identity),
                         .path = zc_steal_ptr(&copy),
                         .mtime_ns = attr->mtime_ns};
    snprintf(u->version, sizeof(u->version), "%s", attr->version);
    zc_stage_forget_undone(s, src, path);
    pthread_mutex_lock(&s->undone.lock);
    u->serial = ++s->undone.serial;
    zc_list_push_back(&s->undone.entries, &u->link);
    pthread_mutex_unlock(&s->undone.lock);
}

/* ------------------------------------------------------------------ comparison with the store */

/* One pass over the entries. It has a copy of the current one, and a share in its source's `requests`. */
struct undone_pass {
    const struct zc_stage_source *only; /* NULL: all sources */
    bool only_suspects;
    struct undone entry; /* owns only its path */
    bool replaced;
};

static bool pass_advance(struct stage_undone *all, struct undone_pass *pass)
{
    pthread_mutex_lock(&all->lock);
    zc_list_each (struct undone, u, &all->entries, link) {
        if (u->serial <= pass->entry.serial || !u->source ||
            (pass->only && u->source != pass->only) || (pass->only_suspects && !u->suspect))
            continue;
        u->suspect = false;
        pass->entry = *u;
        pass->entry.path = strdup(u->path);
        if (pass->entry.path)
            atomic_fetch_add(&u->source->requests, 1);
        break;
    }
    pthread_mutex_unlock(&all->lock);
    return pass->entry.path != NULL;
}

/* On S3, a save of equal bytes has the same version, so the time counts too. */
static void pass_saw_file(struct zc_req *req)
{
    struct undone_pass *pass = req->user;
    const struct zc_attr *found = &req->result.attr;
    const struct undone *u = &pass->entry;
    pass->replaced = found->kind != ZC_KIND_FILE;
    if (!pass->replaced && u->version[0])
        pass->replaced = found->mtime_ns != u->mtime_ns ||
                         !(req->result.same || strcmp(found->version, u->version) == 0);
}

/* Removes the current entry if its file is gone or replaced. Returns false if the store is unreachable. */
static bool pass_compare(struct stage_undone *all, struct undone_pass *pass)
{
    struct undone *entry = &pass->entry;
    zc_autofree char *path = zc_steal_ptr(&entry->path);
    struct zc_req req = {.op = ZC_OP_LOOK,
                         .path = path,
                         .version = entry->version[0] ? entry->version : NULL,
                         .deadline_ns = zc_now_ns() + UNDONE_WAIT_NS,
                         .user = pass};
    int r = zc_backend_wait(entry->source->be, &req, pass_saw_file);
    atomic_fetch_sub(&entry->source->requests, 1);
    bool resolved = r == 0 ? pass->replaced : r == -ENOENT || r == -ENOTDIR;
    pthread_mutex_lock(&all->lock);
    zc_list_each_safe (struct undone, u, &all->entries, link) {
        if (resolved && u->serial == entry->serial && strcmp(u->path, path) == 0)
            undone_remove(u);
    }
    pthread_mutex_unlock(&all->lock);
    return r == 0 || resolved || r == -EACCES;
}

static void undone_check(struct zc_job *job, bool ending)
{
    struct zc_stage *s = zc_container_of(job, struct zc_stage, undone.check);
    struct undone_pass pass = {.only_suspects = true};
    while (!ending && !atomic_load(&s->draining) && !atomic_load(&s->stopping) &&
           pass_advance(&s->undone, &pass))
        pass_compare(&s->undone, &pass);
}

void undone_note_change(struct zc_stage *s, const struct zc_stage_source *src, const char *path)
{
    bool any = false;
    pthread_mutex_lock(&s->undone.lock);
    zc_list_each (struct undone, u, &s->undone.entries, link) {
        if (undone_below(u, src, path))
            any = u->suspect = true;
    }
    pthread_mutex_unlock(&s->undone.lock);
    if (any)
        zc_worker_post(&s->fragments.worker, &s->undone.check, 0);
}

void undone_settle(struct zc_stage *s, const struct zc_stage_source *src)
{
    struct undone_pass pass = {.only = src};
    int64_t until_ns = zc_now_ns() + UNDONE_SETTLE_NS;
    bool reachable = true;
    while (reachable && zc_now_ns() < until_ns && pass_advance(&s->undone, &pass))
        reachable = pass_compare(&s->undone, &pass);
    pthread_mutex_lock(&s->undone.lock);
    zc_list_each (struct undone, u, &s->undone.entries, link) {
        if (!src || u->source == src)
            u->source = NULL;
    }
    pthread_mutex_unlock(&s->undone.lock);
}

/* ------------------------------------------------------------------ reports */

size_t undone_count(struct stage_undone *all)
{
    pthread_mutex_lock(&all->lock);
    size_t n = zc_list_count(&all->entries);
    pthread_mutex_unlock(&all->lock);
    return n;
}

void zc_stage_each_undone(struct zc_stage *s,
                          void (*fn)(void *user, const char *identity, const char *path),
                          void *user)
{
    pthread_mutex_lock(&s->undone.lock);
    zc_list_each (const struct undone, u, &s->undone.entries, link)
        fn(user, u->identity, u->path);
    pthread_mutex_unlock(&s->undone.lock);
}

/* Adds a path to a message, in which a control character could forge a line or command a terminal. */
static void undone_add_name(struct zc_buf *names, const char *path)
{
    zc_buf_adds(names, names->len ? ", '" : "'");
    for (const unsigned char *c = (const unsigned char *)path; *c; c++) {
        if (*c < 0x20 || *c == 0x7f || (*c == 0xc2 && c[1] < 0xa0))
            zc_buf_addf(names, "\\x%02x", *c);
        else
            zc_buf_addc(names, (char)*c);
    }
    zc_buf_addc(names, '\'');
}

int zc_stage_report_undone(struct zc_stage *s, const char *identity, struct zc_error *err)
{
    zc_autobuf struct zc_buf names = {0};
    size_t n = 0, shown = 0;
    pthread_mutex_lock(&s->undone.lock);
    zc_list_each_safe (struct undone, u, &s->undone.entries, link) {
        if (u->source || (identity && strcmp(u->identity, identity) != 0))
            continue;
        n++;
        if (names.len < UNDONE_NAMES_BYTES) {
            undone_add_name(&names, u->path);
            shown++;
        }
        undone_remove(u);
    }
    pthread_mutex_unlock(&s->undone.lock);
    if (n == 0)
        return 0;
    return zc_error_set(
        err, -EIO,
        "the store still has %zu file%s that applications deleted; once it has their "
        "earlier saves, delete %s%s again",
        n, zc_plural(n), names.p ? names.p : "the files", shown < n ? " and the others" : "");
}

/* ------------------------------------------------------------------ life cycle */

void undone_init(struct stage_undone *all)
{
    pthread_mutex_init(&all->lock, NULL);
    zc_list_init(&all->entries);
    all->check.run = undone_check;
}

void undone_free(struct stage_undone *all)
{
    zc_list_each_safe (struct undone, u, &all->entries, link)
        undone_remove(u);
    pthread_mutex_destroy(&all->lock);
}

static void undone_values(struct zc_state *st, struct undone *u, uint32_t *source)
{
    ZC_STATE(st, "source", *source);
    zc_state_text(st, "path", &u->path);
    ZC_STATE_CHARS(st, "version", u->version);
    ZC_STATE(st, "mtime_ns", u->mtime_ns);
}

static void undone_load(struct zc_stage *s, struct zc_state *st)
{
    for (size_t at = 0; zc_state_next(st, "undone_deletion", &at); zc_state_leave(st)) {
        struct undone u = {0};
        uint32_t source = UINT32_MAX;
        undone_values(st, &u, &source);
        const struct zc_attr attr = {.version = u.version, .mtime_ns = u.mtime_ns};
        if (u.path && source < s->sources_n && s->sources[source])
            zc_stage_note_undone(s, s->sources[source], u.path, &attr);
        free(u.path);
    }
}

static void undone_save(struct zc_stage *s, struct zc_state *st)
{
    pthread_mutex_lock(&s->undone.lock);
    zc_list_each (struct undone, u, &s->undone.entries, link) {
        uint32_t source = 0;
        while (source < s->sources_n && s->sources[source] != u->source)
            source++;
        if (!zc_state_enter(st, "undone_deletion"))
            break;
        undone_values(st, u, &source);
        zc_state_leave(st);
    }
    pthread_mutex_unlock(&s->undone.lock);
}

void undone_state(struct zc_stage *s, struct zc_state *st)
{
    (st->loads ? undone_load : undone_save)(s, st);
}
