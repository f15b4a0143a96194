/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the filter between a pod and the daemon. The input is the body of each request, and also the
 * daemon's response. */
#include "base/path.h"
#include "control/csi/pod_request.h"

#include <string.h>

/* A forwarded path lies in the whole volume, or behind the marker of the subPath. */
static void check_path(const char *path)
{
    size_t n = strlen(path);
    if ((!zc_path_below(path, "/ml/a") && !zc_path_below(path, "/ml/b/part/.")) ||
        strstr(path, "/../") || strcmp(path + n - 3, "/..") == 0)
        __builtin_trap();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    json_auto_t *scope = json_pack("{s:s s:s}", "/ml/a", "/ml/a", "/ml/b/part", "/ml/b");
    json_auto_t *response = json_loadb((const char *)data, size, 0, NULL);
    for (enum pod_op op = POD_STATUS; op < POD_OPS; op++) {
        json_auto_t *request = NULL;
        json_decref(pod_response_filter(op, response, scope));
        if (pod_request_decode(op, (const char *)data, size, scope, &request, NULL) < 0)
            continue;
        const json_t *paths = json_object_get(request, "paths");
        for (size_t i = 0; i < json_array_size(paths); i++)
            check_path(json_string_value(json_array_get(paths, i)));
        if (json_object_get(request, "cluster") || json_object_get(request, "division"))
            __builtin_trap();
    }
    return 0;
}
