/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parsers for the messages of releases before 0.8, whose replies state some facts only as text. No
 * other code may decide by the wording of a reply. Returned strings point into the argument.
 */
#ifndef ZC_CLIENT_LEGACY_TEXT_H
#define ZC_CLIENT_LEGACY_TEXT_H

#include "base/error.h"

/* Returns the "error" of a cluster member that has no "reason", without the node's name. */
const char *zc_legacy_member_reason(const char *message);

#endif
