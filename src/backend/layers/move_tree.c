/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rename of a directory in a store that has only keys: it moves every key that starts with the
 * directory's path. The rename first claims its target (move_target.c). Other machines may write to
 * the source meanwhile, so it then loops until the source is empty:
 *
 *     1. List the source. Copy each key that was not copied in its current version, and list
 *        again.
 *     2. If nothing needs a copy, remove the listed keys, each on the condition of its version.
 *        Directory markers go last, the deepest first. Continue with step 1.
 *
 * One map for all rounds records what was copied and the versions of the copies. If the store fails
 * before step 2, the rename removes exactly those copies. Once step 2 has begun, all files have
 * their new names, and the rename succeeds even if the store keeps some old keys.
 *
 * When a crashed daemon's rename is resumed, the map starts with the keys at the target. A file
 * that exists under both names is copied again only if the source has the later mtime.
 */
#include "backend/layers/move.h"

#include "base/buf.h"
#include "base/log.h"
#include "base/text.h"
#include "base/units.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define TREE_KEYS_MIN 100000 /* the limit on a directory's keys with a small memory target */
/* The share of the memory target for each key. The map needs a sixth of that, and callers as much
 * again if the copies get new versions. */
#define TREE_TARGET_PER_KEY (2 * ZC_KIB)
#define TREE_TARGET_KEYS 16 /* of a target that must be empty; a few may precede its lock */
#define TREE_ROUNDS 100     /* maximum rounds of copying while other machines keep writing */

struct move_key {
    char *name;  /* key relative to the directory */
    char *text;  /* current version in the form that requests take; NULL if the key is gone */
    char *was;   /* the same version in the form that listings report */
    char *class; /* storage class; NULL for the store's default */
    uint64_t size;
    int64_t mtime_ns;
    char *copied; /* the source version that was copied, or NULL */
    char *made;   /* version of the copy, in the form that REMOVE takes; "" if unknown */
    bool stays;   /* step 2 has listed the key, and has not removed it */
};

struct tree_job {
    struct move_copy copy;
    size_t i;
    char *from, *to;
};

static struct move_key *tree_search(struct move *m, const char *name);
static void tree_list(struct move *m);
static void tree_listed(struct move *m);
static void tree_remove_file(struct move_each *e, size_t i);
static void tree_files_removed(struct move_each *e);

size_t zc_move_max_keys(uint64_t memory_target)
{
    return ZC_MAX((size_t)(memory_target / TREE_TARGET_PER_KEY), (size_t)TREE_KEYS_MIN);
}

/* A key that ends in a slash but has content is moved like a file. */
static bool key_is_marker(const struct move_key *k)
{
    size_t n = strlen(k->name);
    return k->size == 0 && (n == 0 || k->name[n - 1] == '/');
}

/* Returns the number of directory levels between the renamed directory and the key. */
static unsigned key_depth(const struct move_key *k)
{
    unsigned n = 0;
    for (const char *c = k->name; *c; c++)
        n += *c == '/';
    return n;
}

/* Returns the key's path below `top`, or NULL without memory. The caller frees it. */
static char *key_path(const struct move_key *k, const char *top)
{
    char *path;
    return asprintf(&path, "%s/%s", top, k->name) < 0 ? NULL : path;
}

static void tree_begin(struct move *m)
{
    struct move_layer *layer = move_layer_of(m);
    m->progress = (struct zc_move_progress){
        .from = m->base.in.path, .to = m->base.in.to, .phase = "listing", .since_ns = zc_now_ns()};
    pthread_mutex_lock(move_lock(m));
    zc_list_push_back(&layer->renames, &m->link);
    layer->n_renames++;
    pthread_mutex_unlock(move_lock(m));
}

static void tree_begin_phase(struct move *m, const char *phase, size_t keys)
{
    pthread_mutex_lock(move_lock(m));
    m->progress.phase = phase;
    m->progress.keys = keys;
    m->progress.done = 0;
    pthread_mutex_unlock(move_lock(m));
}

static void tree_advance(struct move *m, size_t keys)
{
    pthread_mutex_lock(move_lock(m));
    m->progress.done += keys;
    m->progress.keys = ZC_MAX(m->progress.keys, m->progress.done);
    pthread_mutex_unlock(move_lock(m));
}

static void tree_free(struct move *m, int err)
{
    pthread_mutex_lock(move_lock(m));
    zc_list_del(&m->link);
    move_layer_of(m)->n_renames--;
    pthread_mutex_unlock(move_lock(m));
    for (size_t i = 0; i < m->n_keys; i++) {
        struct move_key *k = &m->keys[i];
        free(k->name);
        free(k->text);
        free(k->was);
        free(k->class);
        free(k->copied);
        free(k->made);
    }
    free(zc_steal_ptr(&m->keys));
    free(zc_steal_ptr(&m->token));
    move_target_free(m);
    move_end(m, err);
}

static void tree_end(struct move *m, int err)
{
    move_renewal_stop(m, tree_free, err);
}

/* Runs a loop of removals over the map. */
static void tree_each(struct move *m, void (*one)(struct move_each *, size_t),
                      void (*all)(struct move_each *))
{
    m->each = (struct move_each){.m = m, .n = m->n_keys, .one = one, .all = all, .wide = true};
    move_each(&m->each);
}

/* Returns the key's version at the name from which it is to be removed, or NULL if it is not there. */
static const char *key_to_remove(const struct move *m, const struct move_key *k)
{
    if (m->failed)
        return k->copied && !m->renewal.lost ? k->made : NULL;
    return k->text;
}

static void tree_remove_all(struct move *m)
{
    size_t keys = 0;
    for (size_t i = 0; i < m->n_keys; i++)
        keys += key_to_remove(m, &m->keys[i]) != NULL;
    tree_begin_phase(m, m->failed ? "undoing" : "deleting", keys);
    tree_each(m, tree_remove_file, tree_files_removed);
}

/* ---- failure ---- */

static void tree_report_old_names(struct move *m)
{
    const struct zc_req *in = &m->base.in;
    for (size_t i = 0; i < m->n_keys && in->old_names; i++) {
        const struct move_key *k = &m->keys[i];
        if (!k->stays || key_is_marker(k) || zc_rename_is_lock_name(k->name))
            continue;
        zc_autofree char *path = key_path(k, in->path);
        in->old_names->fn(in->old_names, path ? path : in->path, k->was ? k->was : "");
    }
}

/* Handles a final error of the store. The rename succeeds if old keys were already removed, and is
 * otherwise left to the next mount or rolled back. */
static void tree_fail(struct move *m, int err)
{
    const struct zc_req *in = &m->base.in;
    if (m->removes) {
        zc_warn("%s/%s was renamed, but some of its old keys could not be removed: %s",
                m->base.layer->be.url, in->path, m->why.text[0] ? m->why.text : strerror(-err));
        if (err == -ECANCELED) {
            tree_end(m, err);
            return;
        }
        tree_report_old_names(m);
        move_target_unlock(m, tree_end);
    } else if (m->renewal.lost && err != -ECANCELED) {
        tree_end(m, zc_error_set(&m->why, -EIO,
                                 "%s/%.300s was not renamed, because the lock object %.300s was "
                                 "deleted meanwhile: the old names stay, and the new directory may "
                                 "have a part of the files",
                                 m->base.layer->be.url, in->path, m->target.lock_path));
    } else if (in->resumes || err == -ECANCELED) { /* the next mount resumes the rename */
        tree_end(m, err);
    } else {
        m->failed = err;
        m->failure = m->why;
        tree_remove_all(m);
    }
}

/* ---- step 1: copies ---- */

/* Returns true if the key still has to be copied. Lock objects of other renames are never copied,
   and the claim of the target has already written the top directory's marker. */
static bool key_needs_copy(const struct move *m, const struct move_key *k)
{
    if (!k->text || zc_rename_is_lock_name(k->name) ||
        (!k->name[0] && key_is_marker(k) && m->target.claimed))
        return false;
    return !k->copied || strcmp(k->copied, k->text) != 0;
}

/* Records a finished copy. `made` is its version in the form that REMOVE takes; `now` has its
 * attributes, or is NULL for a marker. */
static int key_copied(struct move *m, struct move_key *k, const char *made,
                      const struct zc_attr *now)
{
    struct zc_copied *told = m->base.in.copied;
    char *copied = strdup(k->text), *text = strdup(made);
    zc_autofree char *path = key_path(k, m->base.in.path);
    if (!copied || !text || !path) {
        free(copied);
        free(text);
        return -ENOMEM;
    }
    free(k->copied);
    free(k->made);
    k->copied = copied;
    k->made = text;
    if (told && now) {
        pthread_mutex_lock(move_lock(m)); /* the callback must not run concurrently */
        told->fn(told, path, k->was, now);
        pthread_mutex_unlock(move_lock(m));
    }
    return 0;
}

static void tree_job_end(struct tree_job *j, int err)
{
    struct move *m = j->copy.m;
    struct move_key *k = &m->keys[j->i];
    if (err == 0)
        err = key_copied(m, k, j->copy.made, key_is_marker(k) ? NULL : &j->copy.attr);
    /* Another machine has changed the key; the next listing shows how. */
    else if (err == -ENOENT || err == -ESTALE)
        err = 0;
    free(j->from);
    free(j->to);
    free(j);
    tree_advance(m, 1);
    move_each_done(&m->each, err);
}

/* Each file that passes through this machine takes memory, so the loop is widened only once the
 * store has copied a file by itself. */
static void tree_copied(struct move_copy *c, int err)
{
    struct move *m = c->m;
    pthread_mutex_lock(move_lock(m));
    m->relayed |= c->relays;
    m->each.wide = !m->relayed && (m->each.wide || (err == 0 && c->attr.size > 0));
    pthread_mutex_unlock(move_lock(m));
    tree_job_end(zc_container_of(c, struct tree_job, copy), err);
}

static void tree_marked(void *arg, struct zc_req *req, int err)
{
    tree_job_end(arg, err);
}

/* Reports the subdirectories whose first key is the one at index i. The keys are sorted, so those of
 * one directory are adjacent. */
static void tree_report_subdirs(struct move *m, size_t i)
{
    const struct zc_req *in = &m->base.in;
    const struct move_key *k = &m->keys[i];
    const char *previous = i ? m->keys[i - 1].name : "";
    for (const char *slash = strchr(k->name, '/'); slash; slash = strchr(slash + 1, '/')) {
        size_t len = (size_t)(slash - k->name);
        if (strncmp(k->name, previous, len + 1) == 0)
            continue;
        zc_autofree char *path = zc_text_format("%s/%.*s", in->path, (int)len, k->name);
        if (path)
            in->subdirs->fn(in->subdirs, path);
    }
}

static void tree_copy(struct move_each *e, size_t i)
{
    struct move *m = e->m;
    const struct move_key *k = &m->keys[i];
    if (m->renewal.lost && !m->removes) {
        move_each_done(e, -EIO);
        return;
    }
    struct tree_job *j = key_needs_copy(m, k) ? calloc(1, sizeof(*j)) : NULL;
    if (!j) {
        move_each_done(e, key_needs_copy(m, k) ? -ENOMEM : 0);
        return;
    }
    if (m->base.in.subdirs)
        tree_report_subdirs(m, i);
    j->i = i;
    j->from = key_path(k, m->base.in.path);
    j->to = key_path(k, m->base.in.to);
    j->copy = (struct move_copy){.m = m,
                                 .from = j->from,
                                 .to = j->to,
                                 .version = k->text,
                                 .class = k->class,
                                 .attr = {.size = k->size, .mode = ZC_ID_UNSET},
                                 .is_one_of_many = m->n_large >= MOVE_WIDTH,
                                 .done = tree_copied};
    if (!j->from || !j->to) {
        tree_job_end(j, -ENOMEM);
    } else if (key_is_marker(k)) {
        const struct zc_req mkdir = {.op = ZC_OP_MKDIR, .path = j->to};
        j->to[strlen(j->to) - 1] = '\0';
        move_submit(m, &mkdir, tree_marked, j);
    } else {
        move_copy(&j->copy);
    }
}

static void tree_all_copied(struct move_each *e)
{
    if (e->err < 0)
        tree_fail(e->m, e->err == -ENOTSUP || e->err == -EPERM ? -EXDEV : e->err);
    else
        tree_list(e->m);
}

static void tree_copy_all(struct move *m, size_t keys)
{
    uint64_t small_max = m->base.layer->inner->traits.put_size_max;
    m->n_large = 0;
    for (size_t i = 0; i < m->n_keys; i++)
        m->n_large += m->keys[i].size > small_max && key_needs_copy(m, &m->keys[i]);
    tree_begin_phase(m, "copying", keys);
    m->each = (struct move_each){.m = m, .n = m->n_keys, .one = tree_copy, .all = tree_all_copied};
    move_each(&m->each);
}

/* ---- step 2: removing the old keys, or the copies in a rollback ---- */

static void tree_removed(void *arg, struct zc_req *req, int err)
{
    struct move *m = zc_container_of((struct move_each *)arg, struct move, each);
    bool gone = !m->failed && req->path && (err == 0 || err == -ENOENT);
    struct move_key *k = gone ? tree_search(m, req->path + strlen(m->base.in.path) + 1) : NULL;
    free((char *)req->path);
    pthread_mutex_lock(move_lock(m));
    m->removed += err == 0;
    if (k)
        k->stays = false;
    pthread_mutex_unlock(move_lock(m));
    tree_advance(m, 1);
    /* Only an unreachable store stops the loop. If the key was rewritten, a directory is not empty
     * or the store refuses the removal, the next listing shows it. */
    bool away = err == -ECANCELED || zc_error_is_retryable(err);
    move_each_done(arg, away && !m->failed ? err : 0);
}

static void tree_remove(struct move_each *e, const struct move_key *k, bool marker)
{
    const struct move *m = e->m;
    const char *version = key_to_remove(m, k);
    struct zc_req req = {.op = ZC_OP_REMOVE,
                         .version = !marker && version && version[0] ? version : NULL};
    if (version && key_is_marker(k) == marker)
        req.path = key_path(k, m->failed ? m->base.in.to : m->base.in.path);
    if (req.path)
        move_submit(e->m, &req, tree_removed, e);
    else
        move_each_done(e, 0);
}

static void tree_remove_marker(struct move_each *e, size_t i)
{
    const struct move_key *k = &e->m->keys[i];
    if (key_depth(k) == e->m->depth)
        tree_remove(e, k, true);
    else
        move_each_done(e, 0);
}

static void tree_remove_file(struct move_each *e, size_t i)
{
    tree_remove(e, &e->m->keys[i], false);
}

static void tree_undone(struct move *m, int err)
{
    m->why = m->failure;
    tree_end(m, err < 0 ? err : m->failed);
}

static void tree_markers_removed(struct move_each *e)
{
    struct move *m = e->m;
    if (e->err == 0 && m->depth > 0) {
        m->depth--;
        tree_each(m, tree_remove_marker, tree_markers_removed);
    } else if (m->failed) {
        move_target_undo(m, tree_undone);
    } else if (e->err < 0) {
        tree_fail(m, e->err);
    } else {
        tree_list(m);
    }
}

/* Removes the markers, the deepest first. A store that is backed by real directories may keep a
 * directory forever if its marker is removed while it still has content. */
static void tree_files_removed(struct move_each *e)
{
    struct move *m = e->m;
    if (e->err < 0) {
        tree_fail(m, e->err);
        return;
    }
    for (size_t i = 0; i < m->n_keys; i++)
        m->depth = ZC_MAX(m->depth, key_depth(&m->keys[i]));
    tree_each(m, tree_remove_marker, tree_markers_removed);
}

/* ---- listings ---- */

static int key_order(const void *a, const void *b)
{
    return strcmp(((const struct move_key *)a)->name, ((const struct move_key *)b)->name);
}

static void tree_sort(struct move *m)
{
    /* Stores list keys in order, and sorting millions would stall a network loop. */
    size_t in_order = ZC_MAX(m->sorted, (size_t)1);
    while (in_order < m->n_keys && key_order(&m->keys[in_order - 1], &m->keys[in_order]) <= 0)
        in_order++;
    if (in_order < m->n_keys)
        qsort(m->keys, m->n_keys, sizeof(*m->keys), key_order);
    m->sorted = m->n_keys;
}

static struct move_key *tree_search(struct move *m, const char *name)
{
    const struct move_key key = {.name = (char *)name};
    return m->sorted ? bsearch(&key, m->keys, m->sorted, sizeof(key), key_order) : NULL;
}

/* Adds the key if the map lacks it. */
static struct move_key *tree_find(struct move *m, const char *name)
{
    struct move_key key = {0}, *k = tree_search(m, name);
    if (k)
        return k;
    if (!zc_grow(m->keys, m->room, m->n_keys + 1))
        return NULL;
    key.name = strdup(name);
    m->keys[m->n_keys] = key;
    return key.name ? &m->keys[m->n_keys++] : NULL;
}

/* Adds a page of keys to the map: a page of the source, or of the target if `there` is set. */
static int tree_note(struct move *m, const struct zc_result *page, bool there)
{
    for (size_t i = 0; i < page->n; i++) {
        const struct zc_key *is = &page->keys[i];
        struct move_key *k = tree_find(m, is->name);
        if (!k)
            return -ENOMEM;
        if (there) { /* the crashed daemon has copied this key */
            free(k->made);
            k->size = is->attr.size;
            k->made = strdup(is->text);
            k->mtime_ns = is->attr.mtime_ns;
            continue;
        }
        /* The claim's empty marker is no copy of a marker with content. */
        bool is_claim = !k->name[0] && k->size == 0 && is->attr.size > 0;
        if (is_claim && !k->copied)
            free(zc_steal_ptr(&k->made));
        bool done = k->made && !k->copied && is->attr.mtime_ns <= k->mtime_ns;
        free(k->text);
        free(k->was);
        free(k->class);
        k->text = strdup(is->text);
        k->was = strdup(is->attr.version);
        k->class = is->class && is->class[0] ? strdup(is->class) : NULL;
        k->size = is->attr.size;
        if (done)
            k->copied = strdup(is->text);
        if (!k->text || !k->was || (done && !k->copied))
            return -ENOMEM;
    }
    return 0;
}

/* Adds the directories above the listed keys to the map, as if they had markers. SeaweedFS has real
 * directories, and lists an empty one for minutes unless its marker is removed. Without memory, it
 * is left to the store. */
static void tree_note_directories(struct move *m)
{
    const char *previous = "";
    for (size_t i = 0; i < m->sorted; i++) {
        const char *name = m->keys[i].name;
        if (!m->keys[i].text)
            continue;
        for (size_t n = 0; name[n]; n++) {
            /* The keys are sorted, so those of one directory are adjacent. */
            bool is_new = n ? name[n - 1] == '/' && strncmp(name, previous, n) != 0 : !previous[0];
            zc_autofree char *marker = is_new ? strndup(name, n) : NULL;
            struct move_key *k = marker ? tree_find(m, marker) : NULL;
            if (k && !k->text)
                k->text = strdup("");
        }
        previous = name;
    }
    tree_sort(m);
}

static void tree_moved(void *arg)
{
    struct move *m = arg;
    if (!m->removes && m->target.lock_is_proof) /* this store's markers are not objects */
        tree_note_directories(m);
    m->removes = true;
    m->removed = 0;
    for (size_t i = 0; i < m->n_keys; i++)
        m->keys[i].stays = m->keys[i].text != NULL;
    tree_remove_all(m);
}

/* Continues with the last listing, after a step that concerns the target. */
static void tree_continue(struct move *m, int err)
{
    if (err < 0)
        tree_fail(m, err);
    else
        tree_listed(m);
}

/* Reports a lock object in the source, which is then incomplete. Returns true if there is one. */
static bool tree_report_source_lock(struct move *m)
{
    for (size_t i = 0; i < m->n_keys && m->base.in.found_lock; i++) {
        const struct move_key *k = &m->keys[i];
        if (!k->text || !zc_rename_is_lock(k->name, &(struct zc_attr){.size = k->size}))
            continue;
        zc_autofree char *path = key_path(k, m->base.in.path);
        if (path)
            move_report_lock(m, path);
        return true;
    }
    return false;
}

static void tree_listed(struct move *m)
{
    size_t there = 0, left = 0;
    struct zc_moved *moved = m->base.in.moved;
    for (size_t i = 0; i < m->n_keys; i++) {
        there += m->keys[i].text != NULL;
        left += key_needs_copy(m, &m->keys[i]);
    }
    bool first = m->rounds == 0 && !m->removes;
    const struct zc_req *in = &m->base.in;
    /* A rename that a previous version began has no mark, and never claimed its target. */
    bool may_copy = m->target.claimed || (in->resumes && !in->mark[0]);
    bool needs_lock = m->target.lock_is_proof ? there > 0 : left && may_copy;
    if (m->renewal.lost && !m->removes) {
        tree_fail(m, -EIO);
    } else if (!m->removes && move_renewal_is_overdue(m)) {
        move_renewal_check(m, tree_continue);
    } else if (m->target.locked && !needs_lock) {
        move_target_unlock(m, tree_continue);
    } else if (there == 0) {
        tree_end(m, first && !in->resumes ? -ENOENT : 0);
    } else if (!may_copy && in->resumes) {
        tree_end(m, -EEXIST);
    } else if (!may_copy && tree_report_source_lock(m)) {
        tree_end(m, -EBUSY);
    } else if (!may_copy) {
        m->target.replaces_marker = !m->keys[0].name[0] && !key_is_marker(&m->keys[0]);
        move_target_claim(m, tree_continue);
    } else if (m->target.locked && !m->renewal.started) {
        move_renewal_start(m, tree_continue);
    } else if (left && m->rounds++ >= TREE_ROUNDS) {
        tree_fail(m, -EBUSY);
    } else if (left) {
        tree_copy_all(m, left);
        /* the last round removed nothing, so the store keeps the remaining keys */
    } else if (m->removes && m->removed == 0) {
        tree_fail(m, -EPERM);
    } else if (moved && !m->removes) {
        moved->fn(moved, tree_moved, m);
    } else {
        tree_moved(m);
    }
}

/* Requests the next page and returns 1, or sorts the map and returns 0 after the last page. */
static int tree_more(struct move *m, const struct zc_req *page, move_fn *done)
{
    const char *next = page->result.next_token;
    struct zc_req req = {.op = ZC_OP_KEYS, .path = page->path};
    free(zc_steal_ptr(&m->token));
    if (!next) {
        tree_sort(m);
        return 0;
    }
    size_t n = page->result.n;
    if (!page->token)
        m->paging = (struct zc_paging){0};
    int r = zc_paging_advance(&m->paging, next, n, n ? page->result.keys[n - 1].name : "", &m->why);
    if (r < 0)
        return r;
    m->token = strdup(next);
    req.token = m->token;
    if (!m->token)
        return -ENOMEM;
    move_submit(m, &req, done, m);
    return 1;
}

/* Refuses a directory that is too large for the memory target. A rename that has begun to copy is
 * completed in any case, also by a later mount with a smaller target. */
static int tree_check_size(struct move *m)
{
    const struct zc_req *in = &m->base.in;
    uint64_t target = move_layer_of(m)->memory_target;
    char size[24];
    if (m->n_keys <= zc_move_max_keys(target) || m->rounds || m->removes || in->resumes)
        return 0;
    zc_error_set(
        &m->why, -EXDEV,
        "%s/%.200s has more than %zu keys, the limit for a rename with --memory-target %s. "
        "The rename fails with EXDEV, so mv will download, upload and delete one file at a "
        "time: stop it, and mount with a target of at least 2 KiB per key",
        m->base.layer->be.url, in->path, zc_move_max_keys(target),
        zc_format_size(target, size, sizeof(size)));
    zc_warn("%s", m->why.text);
    return -EXDEV;
}

static void tree_page(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    if (err == 0)
        err = tree_note(m, &req->result, false);
    if (err == 0) {
        tree_advance(m, req->result.n);
        err = tree_check_size(m);
    }
    if (err == 0)
        err = tree_more(m, req, tree_page);
    if (err < 0)
        tree_fail(m, err);
    else if (err == 0)
        tree_listed(m);
}

static void tree_list(struct move *m)
{
    const struct zc_req req = {.op = ZC_OP_KEYS, .path = m->base.in.path};
    for (size_t i = 0; i < m->n_keys; i++)
        free(zc_steal_ptr(&m->keys[i].text));
    tree_begin_phase(m, "listing", 0);
    move_submit(m, &req, tree_page, m);
}

/* ---- the target ---- */

/* Returns the error for a target that has these keys, after reporting its lock. */
static int tree_refuse_target(struct move *m, const struct zc_result *page)
{
    for (size_t i = 0; i < page->n; i++) {
        const struct zc_key *k = &page->keys[i];
        if (!strchr(k->name, '/') && zc_rename_is_lock(k->name, &k->attr))
            move_report_lock(m, m->target.lock_path);
    }
    return -EEXIST;
}

static void tree_target_page(void *arg, struct zc_req *req, int err)
{
    struct move *m = arg;
    const struct zc_result *is = &req->result;
    bool resumes = m->base.in.resumes;
    if (err == 0 && resumes)
        err = tree_note(m, is, true);
    else if (err == 0 && (is->n > 1 || (is->n == 1 && is->keys[0].name[0])))
        err = tree_refuse_target(m, is);
    if (err == 0 && resumes)
        err = tree_more(m, req, tree_target_page);
    /* a policy may forbid this listing; EXDEV makes the application copy the files */
    if (err == -EACCES)
        err = -EXDEV;
    if (err < 0)
        tree_end(m, err);
    else if (err == 0)
        tree_list(m);
}

/* Lists the target: a new rename checks that it is empty before it writes anything there, and a
   resumed rename learns which keys were already copied. */
static void tree_list_target(struct move *m, int err)
{
    const struct zc_req req = {
        .op = ZC_OP_KEYS, .path = m->base.in.to, .max = m->base.in.resumes ? 0 : TREE_TARGET_KEYS};
    if (err < 0)
        tree_end(m, err);
    else
        move_submit(m, &req, tree_target_page, m);
}

static bool path_is_within(const char *path, const char *directory)
{
    size_t n = strlen(directory);
    return strncmp(path, directory, n) == 0 && (!path[n] || path[n] == '/');
}

void move_tree(struct move *m)
{
    struct zc_req *in = &m->base.in;
    tree_begin(m);
    int r = move_target_init(m, in->to);
    /* A damaged recovery record must not make the originals pass for their own copies. */
    if (in->resumes && (path_is_within(in->to, in->path) || path_is_within(in->path, in->to)))
        r = -EEXIST;
    if (!in->resumes && !in->mark[0])
        zc_mark_new("", in->mark);
    if (r == 0 && in->resumes && in->mark[0])
        move_target_verify(m, tree_list_target);
    else
        tree_list_target(m, r);
}
