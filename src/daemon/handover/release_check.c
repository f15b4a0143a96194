/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The check of the previous daemon's release in a handover.
 *
 * A running daemon names its release in its status. Under the keeper that daemon has exited, and only
 * releases after 0.10.0 name themselves in the crash record. But a state of 0.8.0 or 0.9.0 has the
 * same fields as one of 0.10.0, and loads like that. All earlier states lack the count of lost writes.
 */
#include "daemon/handover/release_check.h"

#include "base/text.h"
#include "control/client/client.h"
#include "control/client/ctl_path.h"

#include <zcache/control.h>

#include <string.h>

#define RELEASE_STATUS_MS 5000

/* An empty `release` is unknown. */
static bool release_is_old(const char *release)
{
    return *release && strverscmp(release, ZC_OLDEST_RELEASE) < 0;
}

int zc_release_check_daemon(const struct zc_daemon *d, struct zc_error *err)
{
    zc_autofree char *socket = zc_ctl_choose(d->cfg->mountpoint, &(struct zc_error){0});
    struct zc_call call = {
        .socket = socket, .path = ZCACHE_CONTROL_STATUS, .timeout_ms = RELEASE_STATUS_MS};
    if (socket)
        zc_client_run(&call, 1, NULL, NULL);
    json_auto_t *status = call.reply;
    const char *release = zc_json_text(status, "version");
    if (!release_is_old(release))
        return 0;
    zc_autobuf struct zc_buf point = {0};
    zc_text_add_shell_word(&point, d->cfg->mountpoint);
    return zc_error_set(
        err, ZC_RELEASE_REFUSED,
        "it cannot take a mount over from release %.30s: unmount and mount again, "
        "or run 'zcache upgrade --program FILE %.300s' first with the executable of "
        "release " ZC_OLDEST_RELEASE ", and then with the new one",
        release, point.failed ? "MOUNTPOINT" : point.p);
}

static bool release_precedes_0_8(struct zc_state *s)
{
    uint64_t count;
    bool precedes = false;
    if (!zc_state_enter(s, "fuse"))
        return false;
    if (zc_state_enter(s, "open_files")) {
        precedes = !zc_state_number(s, "lost_mappings", &count) && !s->err;
        zc_state_leave(s);
    }
    zc_state_leave(s);
    return precedes;
}

int zc_release_check_state(struct zc_daemon *d, struct zc_error *err)
{
    struct zc_inherited *in = &d->inherited;
    if (!release_is_old(in->release) && (in->killed || !release_precedes_0_8(&in->state)))
        return 0;
    zc_autobuf struct zc_buf point = {0};
    zc_text_add_shell_word(&point, d->cfg->mountpoint);
    return zc_error_set(err, ZC_RELEASE_REFUSED,
                        "cannot take the mount over from a release before " ZC_OLDEST_RELEASE
                        ": let release " ZC_OLDEST_RELEASE " take it over first, or run 'zcache "
                        "umount %.300s' and mount again",
                        point.failed ? "MOUNTPOINT" : point.p);
}
