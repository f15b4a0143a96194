/* SPDX-License-Identifier: Apache-2.0 */
#include "daemon/ctl_body.h"

#include <string.h>

static void must(bool ok)
{
    if (!ok)
        __builtin_trap();
}

static bool is_trimmed(const char *path)
{
    return !*path || (path[0] != '/' && path[strlen(path) - 1] != '/');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (enum zc_ctl_op op = 0; op < ZC_CTL_OPS; op++) {
        zc_autobody struct zc_ctl_body b;
        struct zc_error err = {0};
        if (zc_ctl_body_parse(op, (const char *)data, size, &b, &err) < 0) {
            json_auto_t *message = zc_json_string(err.text);
            must(json_string_length(message));
            continue;
        }
        for (size_t i = 0; i < b.n; i++)
            must(is_trimmed(b.paths[i]));
        if (op == ZC_CTL_SOURCE_ADD || op == ZC_CTL_SOURCE_REMOVE)
            must(is_trimmed(b.path) && (op == ZC_CTL_SOURCE_REMOVE || b.source));
    }
    return 0;
}
