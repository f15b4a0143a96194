/* SPDX-License-Identifier: Apache-2.0 */
/* For "did you mean ...?": which of some names a mistyped word stands for. */
#ifndef ZC_OPTIONS_NEAR_H
#define ZC_OPTIONS_NEAR_H

#include "base/base.h"

struct zc_near {
    const char *word;
    size_t n;         /* its length */
    const char *best; /* the name that was probably meant; NULL: none so far */
    size_t edits;     /* that lead to a better one must be fewer */
};

static inline struct zc_near zc_near_to(const char *word, size_t n)
{
    return (struct zc_near){.word = word, .n = n, .edits = n / 3 + 1};
}

/* Looks at one more name, which must outlive *near. */
void zc_near_look(struct zc_near *near, const char *name);
/* Are the n bytes at s this name, but for '_' in place of '-',
   as fstab's options like to be written, and for capitals? */
bool zc_near_same(const char *name, const char *s, size_t n);

#endif
