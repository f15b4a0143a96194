/* SPDX-License-Identifier: Apache-2.0 */
/* Bookkeeping for multipart uploads: part sizes and offsets, and the choice of the next part. */
#include "data/staging/commit/multipart.h"

#define UPLOAD_GROWTH 8 /* factor by which parts grow if a file would need too many */
#define UPLOAD_STEPS 16 /* size steps within the last quarter of an upload's parts */

static uint32_t upload_most(const struct zc_traits *t)
{
    return t->part_count_max ? t->part_count_max : 10000;
}

/* Returns how many parts of a growing upload have the initial size. */
static uint32_t upload_even(const struct zc_traits *t)
{
    return upload_most(t) - (t->write_part_max ? upload_most(t) / 4 : 0);
}

bool upload_size_fits(const struct zc_traits *t, uint64_t part_size, uint64_t size)
{
    return size / part_size < upload_most(t);
}

uint64_t upload_part_size(const struct zc_traits *t, uint64_t min_size, uint64_t size)
{
    uint64_t usual = t->write_part ? t->write_part : 16 * ZC_MIB;
    uint64_t part = min_size ? min_size : usual;
    uint64_t max = t->write_part_max ? t->write_part_max : UINT64_MAX;
    while (size / part >= upload_even(t) && part < max)
        part = ZC_MIN(part * UPLOAD_GROWTH, max);
    return part;
}

struct stage_upload *upload_new(char *path, const struct zc_traits *t, uint64_t part_size,
                                bool grows)
{
    struct stage_upload *up = calloc(1, sizeof(*up));
    if (!up || !path) {
        free(path);
        free(up);
        return NULL;
    }
    zc_list_init(&up->link);
    up->path = path;
    up->part_size = up->part_most = part_size;
    up->max = upload_most(t);
    up->even = UINT32_MAX;
    up->step = 1;
    if (grows && t->write_part_max) {
        up->part_most = ZC_MAX(t->write_part_max, part_size);
        up->even = upload_even(t);
        up->step = ZC_MAX((up->max - up->even) / UPLOAD_STEPS, 1u);
    }
    return up;
}

/* Parts form runs of equal size: `even` parts of the initial size, then `step` parts of twice that
 * size, and so on. */
uint64_t upload_part_off(const struct stage_upload *up, uint32_t part)
{
    uint64_t off = 0, size = up->part_size;
    for (uint32_t run = up->even; part > run; run = up->step) {
        off += run * size;
        part -= run;
        size = ZC_MIN(2 * size, up->part_most);
    }
    return off + part * size;
}

uint32_t upload_part_at(const struct stage_upload *up, uint64_t off)
{
    uint64_t size = up->part_size;
    uint32_t first = 0;
    for (uint32_t run = up->even; off >= run * size; run = up->step) {
        off -= run * size;
        first += run;
        size = ZC_MIN(2 * size, up->part_most);
    }
    return first + (uint32_t)(off / size);
}

void upload_free(struct stage_upload *up)
{
    if (!up)
        return;
    for (uint32_t i = 0; i < up->n; i++)
        free(up->parts[i].text);
    free(up->parts);
    free(up->path);
    free(up->id);
    free(up);
}

/* Returns the number of parts of a file of this size. */
static uint32_t upload_count(const struct stage_upload *up, uint64_t size)
{
    return size ? upload_part_at(up, size - 1) + 1 : 0;
}

bool upload_fits(const struct stage_upload *up, uint64_t size)
{
    return upload_count(up, size) <= up->max;
}

bool upload_is_even(const struct stage_upload *up, uint64_t size)
{
    return upload_count(up, size) <= ZC_MIN(up->max, up->even);
}

/* Returns true if a file of this size reaches the end of the part. */
static bool upload_is_full(const struct stage_upload *up, uint32_t part, uint64_t size)
{
    return upload_part_off(up, part + 1) <= size;
}

bool upload_wrote(struct stage_upload *up, uint64_t off, uint64_t end, uint64_t size,
                  uint64_t change, int64_t now)
{
    const struct upload_part news = {.changed = change, .changed_ns = now};
    for (uint32_t i = upload_part_at(up, off); i < up->n && upload_part_off(up, i) < end; i++) {
        up->parts[i].changed = change;
        up->parts[i].changed_ns = now;
    }
    uint32_t n = upload_count(up, size);
    if (n <= up->n)
        return true;
    n = ZC_MAX(n, up->n + up->n / 2);
    if (!zc_resize(up->parts, n))
        return false;
    while (up->n < n)
        up->parts[up->n++] = news;
    return true;
}

uint64_t upload_part_len(const struct stage_upload *up, uint32_t part, uint64_t size)
{
    uint64_t off = upload_part_off(up, part);
    return off >= size ? 0 : ZC_MIN(size, upload_part_off(up, part + 1)) - off;
}

int64_t upload_next(const struct stage_upload *up, uint64_t size, uint64_t goal, bool *missing)
{
    *missing = false;
    for (uint32_t i = 0; i < upload_count(up, size); i++) {
        const struct upload_part *p = &up->parts[i];
        /* A part that was read after the seal stays valid if the file has grown since. */
        bool good = p->text && p->len == upload_part_len(up, i, size) &&
                    (p->changed <= p->sent || p->sent >= goal);
        *missing = *missing || p->in_flight || !good;
        if (!p->in_flight && !good)
            return i;
    }
    return -1;
}

static bool upload_has_hole(const struct stage_upload *up, uint32_t part, struct stage_hole hole)
{
    return hole_overlaps(hole, upload_part_off(up, part), upload_part_off(up, part + 1));
}

int64_t upload_next_early(const struct stage_upload *up, uint64_t size, struct stage_hole hole,
                          uint64_t from, uint64_t to, int64_t now)
{
    for (uint32_t i = 0; i < up->n && upload_is_full(up, i, size); i++) {
        const struct upload_part *p = &up->parts[i];
        bool passed = upload_part_off(up, i) >= from && upload_part_off(up, i + 1) <= to;
        if (!p->text && !p->in_flight && !upload_has_hole(up, i, hole) &&
            (passed || now - p->changed_ns >= UPLOAD_QUIET_NS))
            return i;
    }
    return -1;
}

bool upload_lacks_full_part(const struct stage_upload *up, uint64_t size, struct stage_hole hole)
{
    for (uint32_t i = 0; i < up->n && upload_is_full(up, i, size); i++) {
        if (!up->parts[i].text && !upload_has_hole(up, i, hole))
            return true;
    }
    return false;
}

char *upload_texts(const struct stage_upload *up, uint64_t size)
{
    struct zc_buf b = {0};
    for (uint32_t i = 0; i < upload_count(up, size); i++) {
        zc_buf_adds(&b, up->parts[i].text);
        zc_buf_addc(&b, '\n');
    }
    char *texts = zc_buf_steal(&b);
    zc_buf_free(&b);
    return texts;
}

uint64_t upload_sent(const struct stage_upload *up)
{
    uint64_t sent = 0;
    for (uint32_t i = 0; i < up->n; i++)
        sent +=
            up->parts[i].text && up->parts[i].changed <= up->parts[i].sent ? up->parts[i].len : 0;
    return sent;
}
