/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The creation times of recent files. A file that is newer than a save is neither its predecessor
 * nor its input, so its deletion waits for less (precedence.h). The times outlive the staged files,
 * because a lock file is uploaded while it is held. A forgotten time only makes a deletion wait.
 */
#include "base/digest.h"
#include "data/staging/internal.h"

#include <string.h>

void creations_init(struct stage_creations *c)
{
    pthread_mutex_init(&c->lock, NULL);
}

void creations_free(struct stage_creations *c)
{
    for (size_t i = 0; i < CREATIONS_MAX; i++)
        free(c->ring[i].path);
    pthread_mutex_destroy(&c->lock);
}

static uint64_t creations_source(const struct zc_stage_source *src)
{
    return zc_hash64(0, src->identity, strlen(src->identity));
}

/* Takes ownership of the entry's path. */
static void creations_add(struct stage_creations *c, struct creation entry)
{
    pthread_mutex_lock(&c->lock);
    free(c->ring[c->next].path);
    c->ring[c->next] = entry;
    c->next = (c->next + 1) % CREATIONS_MAX;
    pthread_mutex_unlock(&c->lock);
}

void zc_stage_note_creation(struct zc_stage *s, const struct zc_stage_source *src, const char *path,
                            int64_t at_ns)
{
    creations_add(&s->creations, (struct creation){strdup(path), creations_source(src), at_ns});
}

void zc_stage_forget_creations(struct zc_stage *s, const struct zc_stage_source *src,
                               const char *path)
{
    struct stage_creations *c = &s->creations;
    uint64_t source = creations_source(src);
    size_t len = strlen(path);
    pthread_mutex_lock(&c->lock);
    for (struct creation *entry = c->ring; entry < c->ring + CREATIONS_MAX; entry++) {
        if (entry->path && entry->source == source && strncmp(entry->path, path, len) == 0 &&
            (entry->path[len] == '\0' || entry->path[len] == '/'))
            free(zc_steal_ptr(&entry->path));
    }
    pthread_mutex_unlock(&c->lock);
}

int64_t creations_find(struct stage_creations *c, const struct zc_stage_source *src,
                       const char *path)
{
    uint64_t source = creations_source(src);
    int64_t at_ns = 0;
    pthread_mutex_lock(&c->lock);
    for (const struct creation *entry = c->ring; entry < c->ring + CREATIONS_MAX; entry++) {
        if (entry->path && entry->source == source && strcmp(entry->path, path) == 0)
            at_ns = ZC_MAX(at_ns, entry->at_ns);
    }
    pthread_mutex_unlock(&c->lock);
    return at_ns;
}

static void creation_state(struct zc_state *s, struct creation *entry)
{
    zc_state_text(s, "path", &entry->path);
    ZC_STATE(s, "source", entry->source);
    ZC_STATE(s, "created_ns", entry->at_ns);
}

static void creations_load(struct stage_creations *c, struct zc_state *s)
{
    for (size_t at = 0; zc_state_next(s, "creation", &at); zc_state_leave(s)) {
        struct creation entry = {0};
        creation_state(s, &entry);
        creations_add(c, entry);
    }
}

static void creations_save(struct stage_creations *c, struct zc_state *s)
{
    pthread_mutex_lock(&c->lock);
    for (size_t i = 0; i < CREATIONS_MAX; i++) {
        struct creation *entry = &c->ring[(c->next + i) % CREATIONS_MAX];
        if (!entry->path || !zc_state_enter(s, "creation"))
            continue;
        creation_state(s, entry);
        zc_state_leave(s);
    }
    pthread_mutex_unlock(&c->lock);
}

void creations_state(struct stage_creations *c, struct zc_state *s)
{
    (s->loads ? creations_load : creations_save)(c, s);
}
