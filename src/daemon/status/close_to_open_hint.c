/* SPDX-License-Identifier: Apache-2.0 */
/* The rule that recognizes a job which close-to-open slows down. Like the rules of bottleneck.c, it
 * works on the status document alone. */
#include "daemon/status/close_to_open_hint.h"

#include "base/json.h"

#define HINT_MIN_S 2.0
#define HINT_MIN_FILES 100

json_t *zc_close_to_open_waits(struct zc_waits *waits)
{
    const struct zc_wait_reading files = zc_wait_read(&waits->known_files);
    return json_pack("{s:f s:f s:I}", "close_to_open_s",
                     zc_wait_read(&waits->close_to_open).elapsed_s, "known_files_s",
                     files.elapsed_s, "known_files", (json_int_t)files.count);
}

bool zc_close_to_open_slows_job(const json_t *status)
{
    double files_s = zc_json_real(status, "at_limit.known_files_s");
    return zc_json_is(status, "bottleneck.cause", "listings") && files_s >= HINT_MIN_S &&
           files_s >= zc_json_real(status, "waits.listings.elapsed_s") / 2 &&
           zc_json_count(status, "at_limit.known_files") >= HINT_MIN_FILES;
}
