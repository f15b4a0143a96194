/* SPDX-License-Identifier: Apache-2.0 */
/* The report at the end of `zcache run`. Counters start at zero with each daemon, so the report adds
 * up those of all daemons that have served the mount. */
#include "cli/run/report.h"

#include "base/plural.h"
#include "base/units.h"
#include "cli/status.h"
#include "cli/unsent.h"
#include "control/client/job.h"
#include "daemon/status/status.h"

#include <errno.h>
#include <string.h>

#define REPORT_SHORTEST_WAIT_S 0.05 /* a shorter wait would print as 0.0 */

void run_report_free(struct run_report *report)
{
    json_decref(report->old_fragments);
    json_decref(report->counters);
}

/* Records the interrupted saves of earlier jobs, which must not fail this job. */
static void report_set_staging(struct run_report *report, const char *dir)
{
    zc_autounsent struct zc_unsent left = {0};
    snprintf(report->staging_dir, sizeof(report->staging_dir), "%s", dir);
    report->old_fragments = json_array();
    zc_unsent_read(dir, &left, NULL);
    for (size_t i = 0; left.n && i < json_array_size(left.dirs[0].files); i++) {
        const json_t *file = json_array_get(left.dirs[0].files, i);
        if (zc_json_flag(file, "incomplete"))
            json_array_append(report->old_fragments, json_object_get(file, "id"));
    }
}

void run_report_add_counters(struct run_report *report, json_t *take)
{
    if (!report->counters)
        report->counters = json_array();
    json_array_append_new(report->counters, take);
}

void run_report_add_message(struct run_report *report, const char *message)
{
    const char *text = message + 1;
    switch (message[0]) {
    case ZC_SUPERVISOR_MOUNTED:
        snprintf(report->point, sizeof(report->point), "%s", text);
        break;
    case ZC_SUPERVISOR_STAGING:
        if (!*report->staging_dir)
            report_set_staging(report, text);
        break;
    case ZC_SUPERVISOR_COUNTERS:
        if (!report->abandoned) /* otherwise the report has this daemon's status already */
            run_report_add_counters(report, json_loads(text, 0, NULL));
        break;
    case ZC_SUPERVISOR_STOPPED:
        report->stopped = true;
        if (*text)
            zc_error_set(&report->failure, -EIO, "%s", text);
        break;
    default: /* from a later release */
        break;
    }
}

/* ------------------------------------------------------------------ unsent files */

static void report_omit_old_fragments(const struct run_report *report, json_t *files)
{
    for (size_t i = json_array_size(files); i-- > 0;) {
        if (zc_json_has(report->old_fragments, json_object_get(json_array_get(files, i), "id")))
            json_array_remove(files, i);
    }
}

static bool report_check_staging(const struct run_report *report)
{
    zc_autounsent struct zc_unsent left = {0};
    struct zc_unsent_tally tally = {0};
    struct zc_error err = {0};
    if (zc_unsent_read(report->staging_dir, &left, &err) < 0) {
        zc_cli_fail(0, "%s", err.text);
        return false;
    }
    if (left.n == 0)
        return true;
    left.dirs[0].in_use = false; /* an exiting daemon may still hold the lock */
    unsent_warn(&left);
    report_omit_old_fragments(report, left.dirs[0].files);
    zc_unsent_count(&left.dirs[0], &tally);
    if (zc_unsent_verdict(&tally, NULL, NULL) == 0)
        return true;
    zc_cli_fail(0, "the store does not have all files that were written to '%s'", report->point);
    return false;
}

bool run_report_check_saves(const struct run_report *report)
{
    if (report->failure.code)
        zc_cli_fail(0, "'%s' is unmounted, but %s", report->point, report->failure.text);
    if (!report->stopped && report->abandoned)
        zc_cli_fail(0, "a signal has ended the wait for the daemon of '%s'", report->point);
    else if (!report->stopped)
        zc_cli_fail(0, "the daemon of '%s' has crashed or was killed; see its log", report->point);
    /* A daemon that has not shut down may have had files without a recovery record. */
    if (*report->staging_dir && !(report_check_staging(report) && report->stopped))
        return false;
    return report->failure.code == 0;
}

/* ------------------------------------------------------------------ the summary */

static double report_sum(const struct run_report *report, const char *path)
{
    double sum = 0;
    for (size_t i = 0; i < json_array_size(report->counters); i++)
        sum += zc_json_real(json_array_get(report->counters, i), path);
    return sum;
}

static const char *report_bytes(const struct run_report *report, const char *path, char text[32])
{
    return zc_format_size((uint64_t)report_sum(report, path), text, 32);
}

void run_report_suggest_writable(const struct run_report *report)
{
    for (size_t i = json_array_size(report->counters); i-- > 0;) {
        const char *options = zc_json_text(json_array_get(report->counters, i), "writable_with");
        if (*options) {
            zc_cli_note("if the job has failed with 'Read-only file system', run it with %s",
                        options);
            return;
        }
    }
}

/* Appends the advice of the last daemon that has any. */
static void report_advise(const struct run_report *report, struct zc_buf *out)
{
    size_t before = out->len;
    for (size_t i = json_array_size(report->counters); i-- > 0 && out->len == before;) {
        const json_t *status = json_array_get(report->counters, i);
        status_redownloads_advise(status, "zcache: of the data that was downloaded again, ", out);
        if (*zc_json_text(status, "advice"))
            zc_buf_addf(out, "zcache: %s\n", zc_json_text(status, "advice"));
    }
}

void run_report_print_summary(const struct run_report *report)
{
    zc_autobuf struct zc_buf out = {0};
    char text[64];
    if (json_array_size(report->counters) == 0 || !(report->stopped || report->abandoned))
        return;
    size_t leftovers = (size_t)report_sum(report, "stage.leftovers");
    if (leftovers)
        zc_cli_fail(0,
                    "warning: the store keeps %zu temporary object%s that zcache has created and "
                    "could not delete; the log has the names",
                    leftovers, zc_plural(leftovers));
    zc_buf_addf(&out, "zcache: downloaded %s", report_bytes(report, "backend.bytes", text));
    if (report_sum(report, "cluster.peer.bytes_in") > 0)
        zc_buf_addf(&out, " from the store and %s from other nodes",
                    report_bytes(report, "cluster.peer.bytes_in", text));
    if (report_sum(report, "cache.sibling_bytes") > 0)
        zc_buf_addf(&out, ", took %s from other mounts",
                    report_bytes(report, "cache.sibling_bytes", text));
    zc_buf_addf(&out, ", uploaded %s\nzcache: the job waited",
                report_bytes(report, "backend.sent_bytes", text));
    for (const struct zc_wait_cause *cause = zc_wait_causes; cause->name; cause++) {
        bool first = cause == zc_wait_causes;
        snprintf(text, sizeof(text), "waits.%s.elapsed_s", cause->name);
        double seconds = report_sum(report, text);
        if (first || seconds >= REPORT_SHORTEST_WAIT_S)
            zc_buf_addf(&out, "%s %.1f s for %s", first ? "" : ",", seconds, cause->text);
    }
    zc_buf_addc(&out, '\n');
    report_advise(report, &out);
    if (!out.failed)
        fputs(out.p, stderr);
}
