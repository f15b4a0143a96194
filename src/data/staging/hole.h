/* SPDX-License-Identifier: Apache-2.0 */
/* Byte ranges that a staged file lacks. */
#ifndef ZC_STAGE_HOLE_H
#define ZC_STAGE_HOLE_H

#include "base/base.h"

/* The byte range [from, to) of a sparse file. It is empty if both offsets are equal. */
struct stage_hole {
    uint64_t from, to;
};
static inline bool hole_overlaps(struct stage_hole hole, uint64_t from, uint64_t to)
{
    return ZC_MAX(hole.from, from) < ZC_MIN(hole.to, to);
}

#endif
