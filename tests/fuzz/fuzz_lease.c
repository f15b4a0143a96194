/* SPDX-License-Identifier: Apache-2.0 */
/* The fuzz target for the parser of a lease's host name, which status and the log print. */
#include "fs/locks/object.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char host[OBJECT_HOST_BYTES];
    zc_autofree char *text = strndup((const char *)data, size);
    if (!text)
        return 0;
    lease_object_host(text, host);
    for (const char *c = host; *c; c++) {
        if (*c < ' ' || *c > '~')
            abort();
    }
    return 0;
}
