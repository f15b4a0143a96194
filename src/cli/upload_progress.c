/* SPDX-License-Identifier: Apache-2.0 */
/* The progress of the last uploads, from the daemon's list of staged files. */
#include "cli/upload_progress.h"

#include "base/plural.h"
#include "base/text.h"
#include "base/units.h"
#include "control/client/client.h"
#include <zcache/control.h>

#define PROGRESS_INTERVAL_NS (5 * ZC_NS_PER_S)

/* Prints the last error of the first source that does not answer. */
static void progress_print_cause(const char *sock)
{
    json_auto_t *status = zc_client_status(sock, NULL);
    const json_t *sources = json_object_get(status, "sources");
    for (size_t i = 0; i < json_array_size(sources); i++) {
        const json_t *source = json_array_get(sources, i);
        if (zc_json_flag(source, "options.writable") && zc_json_count(source, "health.failures")) {
            fputs("; the store fails: ", stderr);
            zc_text_print_escaped(stderr, zc_json_text(source, "health.error"));
            return;
        }
    }
}

bool upload_progress_report(const char *sock, int64_t *printed_ns)
{
    size_t n = 0;
    uint64_t bytes = 0, sent = 0;
    char left[24];
    json_auto_t *staged = sock ? zc_client_json(sock, ZCACHE_CONTROL_STAGED, NULL, NULL) : NULL;
    const json_t *files = json_object_get(staged, "files");
    for (size_t i = 0; i < json_array_size(files); i++) {
        const json_t *file = json_array_get(files, i);
        /* A recovered or failed file waits for the operator, unless the daemon is uploading it. */
        if ((zc_json_flag(file, "left") || json_object_get(file, "error")) &&
            !zc_json_flag(file, "uploading"))
            continue;
        n++;
        bytes += zc_json_count(file, "size");
        sent += zc_json_count(file, "sent");
    }
    if (n && zc_now_ns() - *printed_ns >= PROGRESS_INTERVAL_NS) {
        *printed_ns = zc_now_ns();
        fprintf(stderr, "zcache: waiting for uploads: %zu file%s, %s left", n, zc_plural(n),
                zc_format_size(bytes - ZC_MIN(sent, bytes), left, sizeof(left)));
        progress_print_cause(sock);
        fputc('\n', stderr);
    }
    return n > 0 || zc_json_flag(staged, "saving_attributes");
}
