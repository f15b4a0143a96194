/* SPDX-License-Identifier: Apache-2.0 */
/* Parsers for the messages of releases before 0.8. */
#include "control/client/legacy_text.h"

#include <string.h>

enum zc_cause zc_legacy_cause(const char *message)
{
    return strstr(message, ZC_LEGACY_NO_PROGRAM) ? ZC_CAUSE_NO_PROGRAM : ZC_CAUSE_OTHER;
}

const char *zc_legacy_member_reason(const char *message)
{
    const char *colon = strstr(message, ": ");
    return colon ? colon + strlen(": ") : message;
}

const char *zc_legacy_config_reason(const char *message)
{
    const char *file = strstr(message, "/proc/self/fd/");
    const char *colon = file ? strstr(file, ": ") : NULL;
    return colon ? colon + strlen(": ") : message;
}
