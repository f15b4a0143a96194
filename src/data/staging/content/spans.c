/* SPDX-License-Identifier: Apache-2.0 */
/* The span map of a large staged file, which records which ranges are resident. */
#include "data/staging/content/spans.h"

#include "base/buf.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

void spans_free(struct stage_spans *sp)
{
    free(sp->at);
    *sp = (struct stage_spans){0};
}

static uint32_t spans_count(uint64_t size, uint64_t bytes)
{
    return (uint32_t)(bytes / size + (bytes % size != 0));
}

bool spans_track(struct stage_spans *sp, uint64_t size, uint64_t bytes, uint64_t changed)
{
    if (sp->size != size) {
        assert(sp->nonresident == 0);
        sp->n = 0;
        sp->size = size;
    }
    uint32_t n = spans_count(size, bytes);
    if (n <= sp->n)
        return true;
    if (!zc_resize(sp->at, n))
        return false;
    while (sp->n < n)
        sp->at[sp->n++] = (struct span){.changed = changed, .where = SPAN_RESIDENT};
    return true;
}

void spans_wrote(struct stage_spans *sp, uint64_t off, uint64_t end, uint64_t changed)
{
    for (uint64_t i = sp->size ? off / sp->size : 0; i < sp->n && i * sp->size < end; i++)
        sp->at[i].changed = changed;
}

void spans_truncate(struct stage_spans *sp, uint64_t end)
{
    uint32_t n = sp->size ? spans_count(sp->size, end) : 0;
    while (sp->n > n) {
        sp->n--;
        sp->nonresident -= sp->at[sp->n].where != SPAN_RESIDENT;
    }
}

void spans_move(struct stage_spans *sp, uint32_t i, enum span_where where)
{
    sp->nonresident -= sp->at[i].where != SPAN_RESIDENT;
    sp->nonresident += where != SPAN_RESIDENT;
    sp->at[i].where = where;
}

int64_t spans_find_nonresident(const struct stage_spans *sp, uint64_t off, uint64_t end)
{
    for (uint64_t i = sp->nonresident ? off / sp->size : sp->n; i < sp->n && i * sp->size < end;
         i++) {
        if (sp->at[i].where != SPAN_RESIDENT)
            return (int64_t)i;
    }
    return -1;
}

int64_t spans_find(const struct stage_spans *sp, enum span_where where)
{
    for (uint32_t i = 0; i < sp->n; i++) {
        if (sp->at[i].where == where)
            return i;
    }
    return -1;
}

char *spans_text(const struct stage_spans *sp)
{
    char *text = malloc(sp->n + 1);
    for (uint32_t i = 0; text && i < sp->n; i++)
        text[i] = (char)sp->at[i].where;
    if (text)
        text[sp->n] = '\0';
    return text;
}

int spans_parse(struct stage_spans *sp, uint64_t size, uint64_t bytes, const char *text)
{
    size_t n = strlen(text);
    if (n != strspn(text, "-su") || size == 0 || n > bytes / size + 1)
        return -EBADMSG;
    if (!spans_track(sp, size, ZC_MIN(n * size, bytes), UINT64_MAX))
        return -ENOMEM;
    for (uint32_t i = 0; i < sp->n; i++) {
        if (text[i] != SPAN_RESIDENT && bytes / size <= i)
            return -EBADMSG; /* only a span of the full size can be non-resident */
        spans_move(sp, i, (enum span_where)text[i]);
    }
    return 0;
}
