/* SPDX-License-Identifier: Apache-2.0 */
/* Hashes that group paths which differ only in numbers. */
#ifndef ZC_STAGE_SERIES_H
#define ZC_STAGE_SERIES_H

#include "base/base.h"

/* Hashes a path without the decimal and hexadecimal numbers in its last component. */
uint64_t order_series(const char *path);
/* Like order_series, but also ignores the numbers in directory names and a temporary suffix. */
uint64_t order_pattern(const char *path);

#endif
