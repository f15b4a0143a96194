/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of the pins, which are in the cache's directory and so last as long as the cached data:
 *
 *     pins.json      {"rules", "members"}. With the members, the first node of a restarted cluster
 *                    waits for the others instead of downloading their shares.
 *     pins.pieces    An array of struct zc_retained in this machine's byte order. It protects the
 *                    data from the start, before the store has been listed. The next pass rebuilds it.
 */
#include "control/fleet/pins/internal.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/replace.h"
#include "base/text.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define RULES_FILE "pins.json"
#define PIECES_FILE "pins.pieces"

_Static_assert(sizeof(struct zc_retained) == 32, "the struct is a stored format");

int pin_pieces_add(struct pin_pieces *list, const struct zc_retained *piece)
{
    if (!zc_grow(list->at, list->capacity, list->n + 1))
        return -ENOMEM;
    list->at[list->n++] = *piece;
    return 0;
}

static FILE *storage_open(const struct zc_pins *p, const char *name)
{
    zc_autofree char *path = zc_text_format("%s/%s", p->dir, name);
    return path ? fopen(path, "re") : NULL;
}

static int storage_replace(const struct zc_pins *p, const char *name, const void *data, size_t n)
{
    zc_autofree char *path = zc_text_format("%s/%s", p->dir, name);
    if (!path)
        return -ENOMEM;
    int r = zc_replace(&(struct zc_replacement){AT_FDCWD, path, .sync = true}, data, n);
    if (r < 0)
        zc_warn("cannot write %s: %s; a restart may lose changes of pins", path, strerror(-r));
    return r;
}

static bool storage_is_pinned(const json_t *rules, const struct zc_retained *piece)
{
    char id[PIN_ID_SIZE];
    snprintf(id, sizeof(id), "%016" PRIx64, piece->tag);
    return pin_rule_replicas(json_object_get(rules, id)) > 0;
}

static void storage_sort(struct pin_pieces *list)
{
    if (list->n)
        qsort(list->at, list->n, sizeof(*list->at), zc_retained_compare);
}

/* Makes the cache retain the sorted pieces, and takes ownership of them. */
static void storage_install(struct zc_pins *p, struct pin_pieces next)
{
    zc_assert_locked(&p->storage_lock);
    size_t size = next.n * sizeof(*next.at);
    bool changed = next.n != p->retained.n || (size && memcmp(next.at, p->retained.at, size) != 0);
    zc_cache_retain(p->cache, next.at, next.n);
    free(p->retained.at);
    p->retained = next;
    if (changed || p->retained_unsaved)
        p->retained_unsaved = storage_replace(p, PIECES_FILE, next.at, size) < 0;
}

static void storage_load_pieces(struct zc_pins *p)
{
    struct zc_retained piece;
    FILE *file = storage_open(p, PIECES_FILE);
    if (!file)
        return;
    while (fread(&piece, sizeof(piece), 1, file) == 1) {
        bool valid = piece.piece < UINT32_MAX && piece.bytes <= zc_cache_piece_size(p->cache);
        if (valid && storage_is_pinned(p->rules, &piece) &&
            pin_pieces_add(&p->retained, &piece) < 0)
            break;
    }
    fclose(file);
    storage_sort(&p->retained);
    zc_cache_retain(p->cache, p->retained.at, p->retained.n);
}

void pin_storage_load(struct zc_pins *p)
{
    const char *id;
    json_t *member;
    FILE *file = storage_open(p, RULES_FILE);
    if (!file)
        return;
    json_auto_t *saved = json_loadf(file, 0, NULL);
    fclose(file);
    if (!saved)
        zc_warn("%s/" RULES_FILE " is damaged: run 'zcache pin' again", p->dir);
    pin_rules_merge(p->rules, json_object_get(saved, "rules"), zc_wall_ns() / ZC_NS_PER_MS);
    json_object_foreach(json_object_get(saved, "members"), id, member)
    {
        json_object_del(member, "informed");
        pin_json_set(member, "seen_ns", (uint64_t)zc_now_ns());
        if (json_is_object(member))
            json_object_set(p->members, id, member);
    }
    storage_load_pieces(p);
}

bool zc_pins_stored_in(int dir)
{
    zc_autoclose int fd = openat(dir, RULES_FILE, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return errno != ENOENT;
    json_auto_t *saved = json_loadfd(fd, 0, NULL);
    json_auto_t *active = saved ? pin_rules_active(json_object_get(saved, "rules")) : NULL;
    return !active || json_array_size(active) > 0;
}

/* Releases the pieces that belong to none of the rules. */
static void storage_release(struct zc_pins *p, const json_t *rules)
{
    zc_assert_locked(&p->storage_lock);
    struct pin_pieces kept = {0};
    int r = 0;
    for (size_t i = 0; i < p->retained.n && r == 0; i++) {
        if (storage_is_pinned(rules, &p->retained.at[i]))
            r = pin_pieces_add(&kept, &p->retained.at[i]);
    }
    if (r == 0 && kept.n < p->retained.n)
        storage_install(p, kept);
    else
        free(kept.at);
}

int pin_storage_save(struct zc_pins *p)
{
    pthread_mutex_lock(&p->storage_lock);
    pthread_mutex_lock(&p->lock);
    json_auto_t *rules = json_deep_copy(p->rules);
    zc_autofree char *text =
        zc_json_line(json_pack("{s:O s:O}", "rules", rules, "members", p->members));
    pthread_mutex_unlock(&p->lock);
    int r = text ? -ESHUTDOWN : -ENOMEM;
    if (text && !p->stopped) {
        r = storage_replace(p, RULES_FILE, text, strlen(text));
        storage_release(p, rules);
    }
    pthread_mutex_unlock(&p->storage_lock);
    return r;
}

int pin_storage_copy(struct zc_pins *p, uint64_t tag, struct pin_pieces *to)
{
    int r = 0;
    pthread_mutex_lock(&p->storage_lock);
    for (size_t i = 0; i < p->retained.n && r == 0; i++) {
        if (p->retained.at[i].tag == tag)
            r = pin_pieces_add(to, &p->retained.at[i]);
    }
    pthread_mutex_unlock(&p->storage_lock);
    return r;
}

int pin_storage_retain(struct zc_pins *p, const struct pin_pieces *pieces, uint64_t generation)
{
    struct pin_pieces copy = {.n = pieces->n, .capacity = pieces->n};
    if (copy.n && !zc_resize(copy.at, copy.n))
        return -ENOMEM;
    if (copy.n)
        memcpy(copy.at, pieces->at, copy.n * sizeof(*copy.at));
    storage_sort(&copy);
    pthread_mutex_lock(&p->storage_lock);
    bool current = !p->stopped && p->generation == generation;
    if (current)
        storage_install(p, copy);
    else
        free(copy.at);
    pthread_mutex_unlock(&p->storage_lock);
    return current ? 0 : -ECANCELED;
}
