/* SPDX-License-Identifier: Apache-2.0 */
/* The plural of regular nouns in messages. */
#ifndef ZC_PLURAL_H
#define ZC_PLURAL_H

#include <stdint.h>

/* Returns the ending of a noun that follows the number n, as in printf("%u file%s", ...). */
static inline const char *zc_plural(uint64_t n)
{
    return n == 1 ? "" : "s";
}

#endif
