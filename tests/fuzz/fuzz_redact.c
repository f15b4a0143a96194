/* SPDX-License-Identifier: Apache-2.0 */
/* The redaction of messages and of pasted URLs. */
#include "base/redact.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    zc_autofree char *text = strndup(size ? (const char *)data : "", size);
    if (!text)
        return 0;
    size_t n = strlen(text);
    struct zc_redacted url = zc_redact_url(text);
    if (!strpbrk(text, "@=") && strncmp(url.text, text, sizeof(url.text) - 1) != 0)
        abort();
    if (zc_redact_has_secret_query(text) && !strchr(text, '='))
        abort();
    zc_redact_text(text);
    if (strlen(text) > n)
        abort();
    return 0;
}
