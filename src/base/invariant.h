/* SPDX-License-Identifier: Apache-2.0 */
/* Invariants that only tests check, because an abort could cost a user's unsent data. */
#ifndef ZC_INVARIANT_H
#define ZC_INVARIANT_H

#include <stdbool.h>

/* Reports the invariant and aborts. Debug and sanitizer builds, simulations and unit tests define it
 * (tests/sanitizers/invariants.c); it is NULL in other programs. */
__attribute__((weak)) void zc_invariant_broken(const char *invariant);

static inline bool zc_checks_invariants(void)
{
    return zc_invariant_broken != 0;
}

/* `invariant` says in words what `holds` computes. */
static inline void zc_invariant(bool holds, const char *invariant)
{
    if (!holds && zc_checks_invariants())
        zc_invariant_broken(invariant);
}

#endif
