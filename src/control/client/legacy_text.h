/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parsers for the messages of releases before 0.8, whose replies state some facts only as text. No
 * other code may decide by the wording of a reply. Returned strings point into the argument.
 */
#ifndef ZC_CLIENT_LEGACY_TEXT_H
#define ZC_CLIENT_LEGACY_TEXT_H

#include "base/error.h"

/* The end of the message for ZC_CAUSE_NO_PROGRAM. Commands of those releases look for it too. */
#define ZC_LEGACY_NO_PROGRAM "name the new program with --program"

/* Returns the cause of an error reply that has no member "cause". */
enum zc_cause zc_legacy_cause(const char *message);
/* Returns the "error" of a cluster member that has no "reason", without the node's name. */
const char *zc_legacy_member_reason(const char *message);
/* Returns a program's message about a configuration file in /proc/self/fd, without the position. */
const char *zc_legacy_config_reason(const char *message);

#endif
