/* SPDX-License-Identifier: Apache-2.0 */
/* Saving and loading of flags and lists in the handover state. */
#include "data/staging/recovery/handover.h"

#include <errno.h>

bool flag_state(struct zc_state *s, const char *name, bool set)
{
    ZC_STATE(s, name, set);
    return s->loads && set;
}

void *list_alloc(struct zc_state *s, const char *name, size_t size, uint32_t *n)
{
    size_t count = zc_state_count(s, name);
    void *array = count ? calloc(count, size) : NULL;
    if (count && !array)
        zc_state_fail(s, -ENOMEM);
    *n = array ? (uint32_t)count : 0;
    return array;
}

bool list_item(struct zc_state *s, const char *name, size_t *at)
{
    return s->loads ? zc_state_next(s, name, at) : zc_state_enter(s, name);
}
