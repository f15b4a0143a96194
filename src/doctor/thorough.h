/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache doctor --thorough`: runs file operations on a source through the daemon's own modules. */
#ifndef ZC_DOCTOR_THOROUGH_H
#define ZC_DOCTOR_THOROUGH_H

#include "config/source/doctor.h"
#include "config/source/plan.h"

/* Runs the checks on a source of a finished plan, and reports each as a step of `d`. If `obstacle`
 * is not NULL, they are all reported as not tested for that reason. Blocks, and redirects the
 * process's log. */
void zc_doc_thorough(struct zc_doctor *d, const struct zc_plan *plan, struct zc_plan_source *source,
                     const char *obstacle);

#endif
