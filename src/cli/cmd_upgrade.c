/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `zcache upgrade`: has the daemons of mounts replaced by a newer program. The daemon does it all;
 * the command finds out who serves the mount then, since the socket changes hands before the answer
 * may have come.
 */
#include "cli/cli.h"
#include "cli/mounts.h"
#include "client/client.h"
#include "client/target.h"
#include "base/json.h"
#include "base/proc.h"

#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define UPGRADE_ASK_MS 15000                /* another upgrade may hold all requests */
#define UPGRADE_OTHER_NS (30 * ZC_NS_PER_S) /* a busy machine starts it slowly */

static const struct zc_opt upgrade_rows[] = {
    {"program", 0, ZC_OPT_PATH, ZC_CLI(program), "FILE",
     "The new program. Default: the file that the mount's daemon was started from; when that runs "
     "already, nothing is done."},
    {"timeout", 0, ZC_OPT_DURATION, ZC_CLI(timeout), "TIME",
     "How long the new program may take to start and to reach the sources. Default: 60s.",
     (uint64_t)ZC_NS_PER_S, 3600 * (uint64_t)ZC_NS_PER_S},
};
const struct zc_opt_table zc_upgrade_table = {upgrade_rows, ZC_ARRAY_SIZE(upgrade_rows)};

/* "0.1.0 (a56782e)" */
static const char *upgrade_release(const json_t *status, char out[80])
{
    const char *commit = zc_json_text(status, "commit");
    snprintf(out, 80, *commit ? "%.30s (%.40s)" : "%.30s", zc_json_text(status, "version"), commit);
    return out;
}

/* The mount as it is now: the new daemon's socket may be in another place, after a logout for example.
   mnts: read again. */
static int upgrade_look(const char *path, struct zc_mnts *mnts, struct zc_mounted *now)
{
    int r = zc_mnts_read(mnts, &now->err);
    const struct zc_mnt *mnt = r == 0 ? zc_target_mount(mnts, path, &now->err) : NULL;
    return mnt ? zc_mounted_ask_one(mnts, mnt, UPGRADE_ASK_MS, now) : now->err.code;
}

/* The daemon was killed before it had answered. Does the new one have the mount all the same? It may
   not be there yet, and the socket of the killed one may still be. */
static bool upgrade_other(const struct zc_mounted *m)
{
    int64_t until = zc_now_ns() + UPGRADE_OTHER_NS;
    pid_t pid = m->pid;
    while ((pid == 0 || pid == m->pid) && zc_now_ns() < until) {
        zc_automnts struct zc_mnts mnts = {0};
        zc_automounted struct zc_mounted now = {0};
        usleep(20 * 1000);
        upgrade_look(m->at, &mnts, &now);
        pid = now.pid;
    }
    return pid != 0 && pid != m->pid;
}

/* 1: another process has the mount; 0: the program runs already. */
static int upgrade_ask(const struct zc_mounted *m, const struct zc_cli *c, struct zc_error *err)
{
    if (!zc_proc_shares(m->pid, "mnt"))
        return zc_error_set(err, -EOPNOTSUPP,
                            "process %d serves it in another container or mount namespace: run "
                            "'zcache upgrade' there",
                            (int)m->pid);
    json_t *body = json_pack("{s:s* s:i}", "program", c->program, "timeout_s",
                             (int)(c->timeout / ZC_NS_PER_S));
    json_auto_t *v = zc_client_post(m->socket, ZCACHE_CONTROL_UPGRADE, body, err);
    if (!v && err->code == -ENOSYS)
        return zc_error_set(err, -EOPNOTSUPP,
                            "this release cannot be replaced while it is mounted: unmount and "
                            "mount again");
    bool cut = !v && err->code == -ECONNRESET && upgrade_other(m);
    return v || cut ? !zc_json_flag(v, "current") : err->code;
}

static int upgrade_one(const struct zc_mounted *m, const struct zc_cli *c)
{
    zc_automnts struct zc_mnts mnts = {0};
    zc_automounted struct zc_mounted now = {0};
    struct zc_error err = {0};
    char was[80], is[80];
    if (m->state != ZC_MOUNT_SERVING)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s: %s", m->at, m->err.text);
    upgrade_release(m->v, was);
    int64_t began = zc_now_ns();
    int r = upgrade_ask(m, c, &err);
    double seconds = (double)(zc_now_ns() - began) / 1e9;
    if (r < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s: still %s: %s", m->at, was, err.text);
    if (r > 0 && upgrade_look(m->at, &mnts, &now) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s: the new daemon does not answer: %s", m->at,
                           now.err.text);
    if (r == 0)
        printf("%s: %s is up to date\n", m->at, was);
    else
        printf("%s: %s took over from %s in %.1f s\n", m->at, upgrade_release(now.v, is), was,
               seconds);
    return ZC_EXIT_OK;
}

/* All that are seen from here. Others were unmounted, and go on for files that are open. */
static int upgrade_all(struct zc_cli *c)
{
    zc_autolist struct zc_mounted_list l = {0};
    int status = zc_mounted_ask(UPGRADE_ASK_MS, &l, &c->err);
    if (status < 0)
        return status;
    for (size_t i = 0; i < l.n; i++) {
        if (l.m[i].at != l.m[i].socket)
            status = ZC_MAX(status, upgrade_one(&l.m[i], c));
    }
    if (l.n == 0)
        zc_mounted_none(l.others);
    return status;
}

int zc_cmd_upgrade(struct zc_cli *c)
{
    int status = ZC_EXIT_OK;
    zc_autofree char *program = c->program ? realpath(c->program, NULL) : NULL;
    if (c->program && (!program || access(program, X_OK) < 0))
        return zc_cli_fail(ZC_EXIT_FAIL, "--program '%s': %s", c->program, strerror(errno));
    c->program = program;
    for (size_t i = 0; i < c->args.n_pos; i++) {
        zc_automnts struct zc_mnts mnts = {0};
        zc_automounted struct zc_mounted m = {0};
        upgrade_look(c->args.pos[i], &mnts, &m);
        status =
            ZC_MAX(status, m.v ? upgrade_one(&m, c) : zc_cli_fail(ZC_EXIT_FAIL, "%s", m.err.text));
    }
    return c->args.n_pos ? status : upgrade_all(c);
}
