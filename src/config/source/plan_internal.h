/* SPDX-License-Identifier: Apache-2.0 */
/* The functions of plan.c that plan_file.c uses. */
#ifndef ZC_PLAN_INTERNAL_H
#define ZC_PLAN_INTERNAL_H

#include "config/source/plan.h"

/* Sets the URL of a source that has none yet. */
int plan_source_set(struct zc_plan_source *s, const char *text, struct zc_error *err);
/* Adds a source, unless its path overlaps another's. Frees it on failure. */
int plan_add(struct zc_plan *p, struct zc_plan_source *take, struct zc_error *err);

#endif
