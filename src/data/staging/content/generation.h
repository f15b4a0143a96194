/* SPDX-License-Identifier: Apache-2.0 */
/* Protection of sealed bytes against writes and truncations. */
#ifndef ZC_STAGE_GENERATION_H
#define ZC_STAGE_GENERATION_H

#include "data/staging/stage.h"

/* A write or a size change. */
struct modification {
    uint64_t off;   /* the bytes before this offset stay */
    bool truncates; /* `off` is the new size */
    bool may_block;
    bool compares;      /* modification_begin found that file_awaits_comparison */
    bool upload_failed; /* set by modification_wait */
};
/* Takes the content lock, and makes sure that the modification changes no sealed byte. The caller
 * has a pin. After -EAGAIN, drop the pin, call modification_wait, and retry if that returns 0. */
[[nodiscard]] int modification_begin(struct zc_staged *f, struct modification *m);
void modification_end(struct zc_staged *f);
[[nodiscard]] int modification_wait(struct zc_staged *f, struct modification *m);

#endif
