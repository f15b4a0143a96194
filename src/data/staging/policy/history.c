/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The history of large saves predicts final names, and recognizes versions that were just uploaded.
 *
 * Parts cannot be moved to another name, so a right prediction saves a copy within the store, and a
 * wrong one costs a second upload. A prediction never decides what is published: an upload completes
 * only under the name that the file has.
 *
 * Most temporary names contain the final name. Those of safetensors do not, but it sets the file's
 * length first, and each checkpoint of a job has the same lengths under the same names. One wrong
 * prediction ends the predictions for that length.
 */
#include "base/digest.h"
#include "data/staging/internal.h"

#include <stdio.h>
#include <string.h>

#define HISTORY_RECENT_NS (60 * ZC_NS_PER_S)

void stage_history_init(struct stage_history *h)
{
    pthread_mutex_init(&h->lock, NULL);
}

void stage_history_free(struct stage_history *h)
{
    for (size_t i = 0; i < HISTORY_ENTRIES; i++)
        free(h->names[i].name);
    pthread_mutex_destroy(&h->lock);
}

static uint64_t history_key(const char *identity, const void *p, size_t len)
{
    return zc_hash64(zc_hash64(0, identity, strlen(identity)), p, len);
}

/* ------------------------------------------------------------------ final names */

static uint64_t history_size_key(const struct zc_staged *f)
{
    uint64_t size = f->content.size;
    return history_key(f->identity, &size, sizeof(size));
}

/* Shards of equal size are saved in the same order each time, so the least recently used name is
 * next. In its own directory, a name is expected again only once it has been repeated. */
static const char *history_next_name(const struct stage_history *h, uint64_t key,
                                     uint64_t directory)
{
    zc_assert_locked(&h->lock);
    const struct history_name *next = NULL;
    for (const struct history_name *n = h->names; n < h->names + HISTORY_ENTRIES; n++) {
        if (!n->name || n->key != key)
            continue;
        if (n->mispredicted)
            return NULL;
        if ((n->repeated || n->directory != directory) && (!next || n->serial < next->serial))
            next = n;
    }
    return next ? next->name : NULL;
}

char *history_upload_path(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    struct stage_history *h = &f->stage->history;
    enum zc_temporary_use use = f->source->temporary_use;
    if (use == ZC_TEMPORARY_STORED || !stage_is_nameless(f->path))
        return use == ZC_TEMPORARY_RENAMED ? stage_final_path(f->path) : strdup(f->path);

    size_t dir = stage_parent_len(f->path);
    char *path;
    pthread_mutex_lock(&h->lock);
    const char *name = history_next_name(h, history_size_key(f), zc_hash64(0, f->path, dir));
    int r = asprintf(&path, "%.*s%s", (int)dir, f->path, name ? name : f->path + dir);
    pthread_mutex_unlock(&h->lock);
    return r < 0 ? NULL : path;
}

/* Returns the entry of this name, for which it may replace the least recently used one. */
static struct history_name *history_use_name(struct stage_history *h, uint64_t key,
                                             const char *name)
{
    zc_assert_locked(&h->lock);
    struct history_name *oldest = h->names;
    for (struct history_name *n = h->names; n < h->names + HISTORY_ENTRIES; n++) {
        if (n->name && n->key == key && strcmp(n->name, name) == 0) {
            n->repeated = true;
            return n;
        }
        if (n->serial < oldest->serial)
            oldest = n;
    }
    free(oldest->name);
    *oldest = (struct history_name){.name = strdup(name), .key = key};
    return oldest;
}

static void history_note_name(const struct zc_staged *f, const char *to)
{
    struct stage_history *h = &f->stage->history;
    const char *upload_path = f->upload->path;
    size_t dir = stage_parent_len(to);
    pthread_mutex_lock(&h->lock);
    struct history_name *n = history_use_name(h, history_size_key(f), to + dir);
    n->directory = zc_hash64(0, to, dir);
    n->serial = ++h->rename_count;
    n->mispredicted |= strcmp(upload_path, f->path) != 0 && strcmp(upload_path, to) != 0;
    pthread_mutex_unlock(&h->lock);
}

void history_note_rename(const struct zc_staged *f, const char *to)
{
    zc_assert_locked(&f->lock);
    if (!f->upload || !zc_staged_is_temporary(f->path) ||
        f->source->temporary_use == ZC_TEMPORARY_STORED)
        return;
    if (stage_is_nameless(f->path)) {
        history_note_name(f, to);
        return;
    }
    zc_autofree char *expected = stage_final_path(f->path);
    bool hit = expected && strcmp(expected, to) == 0;
    f->source->temporary_use = hit ? ZC_TEMPORARY_RENAMED : ZC_TEMPORARY_UNKNOWN;
}

/* ------------------------------------------------------------------ recent uploads */

void history_note_upload(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    struct stage_history *h = &f->stage->history;
    if (f->remote.attr.size <= f->source->be->traits.put_size_max)
        return;
    pthread_mutex_lock(&h->lock);
    size_t i = h->upload_count++ % HISTORY_ENTRIES;
    h->uploads[i].key = history_key(f->identity, f->remote.version, strlen(f->remote.version));
    h->uploads[i].at_ns = zc_now_ns();
    pthread_mutex_unlock(&h->lock);
}

bool zc_stage_uploaded_recently(struct zc_stage *s, const struct zc_stage_source *src,
                                const char *version)
{
    struct stage_history *h = &s->history;
    uint64_t key = history_key(src->identity, version, strlen(version));
    int64_t since_ns = zc_now_ns() - HISTORY_RECENT_NS;
    bool found = false;
    pthread_mutex_lock(&h->lock);
    for (size_t i = 0; i < HISTORY_ENTRIES && !found; i++)
        found = h->uploads[i].key == key && h->uploads[i].at_ns > since_ns;
    pthread_mutex_unlock(&h->lock);
    return found;
}
