/* SPDX-License-Identifier: Apache-2.0 */
/* Makes a program abort at a broken invariant (base/invariant.h). */
#include "base/invariant.h"

#include <stdio.h>
#include <stdlib.h>

void zc_invariant_broken(const char *invariant)
{
    fprintf(stderr, "zcache: broken invariant: %s\n", invariant);
    abort();
}
