/* SPDX-License-Identifier: Apache-2.0 */
/* Parsers for the messages of releases before 0.8. */
#include "control/client/legacy_text.h"

#include <string.h>

const char *zc_legacy_member_reason(const char *message)
{
    const char *colon = strstr(message, ": ");
    return colon ? colon + strlen(": ") : message;
}
