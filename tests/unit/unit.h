/* SPDX-License-Identifier: Apache-2.0 */
/* cmocka with the headers that it needs before it, in its order, and counts. */
#ifndef ZC_TESTS_UNIT_H
#define ZC_TESTS_UNIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <cmocka.h>

/* For loops of the tests' own, in which the thread sanitizer would spend most of a test's time. */
#define UNIT_UNWATCHED __attribute__((no_sanitize("thread", "undefined")))

/* How often something is tried: `full` with ZC_TEST_FULL=1, which `scripts/test full` sets. */
static inline unsigned unit_count(unsigned few, unsigned full)
{
    return getenv("ZC_TEST_FULL") ? full : few;
}

#endif
