/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `zcache upgrade`: has the daemons of mounts replaced by a newer program. The daemon does it all;
 * the command finds out who serves the mount then, since the socket changes hands before the answer
 * may have come.
 */
#include "cli/cli.h"
#include "cli/mounts.h"
#include "client/client.h"
#include "client/place.h"
#include "client/target.h"
#include "base/json.h"

#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define UPGRADE_ASK_MS 15000                /* another upgrade may hold all requests */
#define UPGRADE_OTHER_NS (30 * ZC_NS_PER_S) /* a busy machine starts it slowly */

struct upgrade_opts {
    const char *program;
    int64_t timeout;
};

static const struct zc_opt upgrade_rows[] = {
    {"program", 0, ZC_OPT_PATH, offsetof(struct upgrade_opts, program), "FILE",
     "The new program. Default: the file that the mount's daemon was started from; when that runs "
     "already, nothing is done."},
    {"timeout", 0, ZC_OPT_DURATION, offsetof(struct upgrade_opts, timeout), "TIME",
     "How long the new program may take to start and to reach the sources. Default: 60s.",
     (uint64_t)ZC_NS_PER_S, 3600 * (uint64_t)ZC_NS_PER_S},
};
const struct zc_opt_table zc_upgrade_table = {upgrade_rows, ZC_ARRAY_SIZE(upgrade_rows)};

/* "0.1.0 (a56782e)" */
static const char *upgrade_release(const json_t *status, char out[80])
{
    const char *version = json_string_value(json_object_get(status, "version"));
    const char *commit = json_string_value(json_object_get(status, "commit"));
    snprintf(out, 80, commit && *commit ? "%.30s (%.40s)" : "%.30s", version ? version : "?",
             commit);
    return out;
}

/* Refuses mounts whose daemon need not be asked. */
static int upgrade_may(const struct zc_mounted *m, struct zc_error *err)
{
    if (!zc_place_sees_the_same(m->pid))
        return zc_error_set(err, -EOPNOTSUPP,
                            "process %d serves it in another container or mount namespace: run "
                            "'zcache upgrade' there",
                            (int)m->pid);
    return 0;
}

/* The mount as it is now: the new daemon's socket may be in another place, after a logout for example. */
static int upgrade_look(const struct zc_mounted *m, struct zc_mounted *now)
{
    struct zc_mnts mnts = {0};
    *now = (struct zc_mounted){0};
    int r = zc_mnts_read(&mnts, &now->err);
    const struct zc_mnt *mnt = r == 0 ? zc_mnts_at(&mnts, m->at) : NULL;
    if (mnt)
        r = zc_mounted_ask_one(&mnts, mnt, UPGRADE_ASK_MS, now);
    else if (r == 0)
        r = zc_error_set(&now->err, -ENODEV, "nothing is mounted there");
    zc_mnts_free(&mnts);
    return r;
}

/* The daemon was killed before it had answered. Does the new one have the mount all the same? It may
   not be there yet, and the socket of the killed one may still be. */
static bool upgrade_other(const struct zc_mounted *m)
{
    int64_t until = zc_now_ns() + UPGRADE_OTHER_NS;
    pid_t pid = m->pid;
    while ((pid == 0 || pid == m->pid) && zc_now_ns() < until) {
        struct zc_mounted now;
        usleep(20 * 1000);
        upgrade_look(m, &now);
        pid = now.pid;
        zc_mounted_clear(&now);
    }
    return pid != 0 && pid != m->pid;
}

/* 1: another process has the mount; 0: the program runs already. */
static int upgrade_ask(const struct zc_mounted *m, const struct upgrade_opts *o,
                       struct zc_error *err)
{
    json_t *body = json_pack("{s:s* s:i}", "program", o->program, "timeout_s",
                             (int)(o->timeout / ZC_NS_PER_S));
    zc_autofree char *text = body ? json_dumps(body, JSON_COMPACT) : NULL;
    json_decref(body);
    if (!text)
        return zc_error_set(err, -EILSEQ, "the program's path is not UTF-8");
    json_t *v = zc_client_json(m->socket, ZCACHE_CONTROL_UPGRADE, text, err);
    if (!v && err->code == -ENOSYS)
        return zc_error_set(err, -EOPNOTSUPP,
                            "this release cannot be replaced while it is mounted: unmount and "
                            "mount again");
    bool cut = !v && err->code == -ECONNRESET && upgrade_other(m);
    int r = v || cut ? !zc_json_flag(v, "current") : err->code;
    json_decref(v);
    return r;
}

static int upgrade_tell(const struct zc_mounted *m, const char *was, double seconds)
{
    struct zc_mounted now;
    char is[80];
    int status = ZC_EXIT_OK;
    if (upgrade_look(m, &now) < 0 || now.state != ZC_MOUNT_SERVING)
        status = zc_cli_fail(ZC_EXIT_FAIL, "%s: the new daemon does not answer: %s", m->at,
                             now.err.text);
    else
        printf("%s: %s took over from %s in %.1f s\n", m->at, upgrade_release(now.v, is), was,
               seconds);
    zc_mounted_clear(&now);
    return status;
}

static int upgrade_one(const struct zc_mounted *m, const struct upgrade_opts *o)
{
    struct zc_error err = {0};
    char was[80];
    if (m->state != ZC_MOUNT_SERVING)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s: %s", m->at, m->err.text);
    upgrade_release(m->v, was);
    int r = upgrade_may(m, &err);
    int64_t began = zc_now_ns();
    if (r == 0)
        r = upgrade_ask(m, o, &err);
    int status = ZC_EXIT_OK;
    if (r < 0)
        status = zc_cli_fail(ZC_EXIT_FAIL, "%s: still %s: %s", m->at, was, err.text);
    else if (r == 0)
        printf("%s: %s is up to date\n", m->at, was);
    else
        status = upgrade_tell(m, was, (double)(zc_now_ns() - began) / 1e9);
    return status;
}

/* All that are seen from here. Others were unmounted, and go on for files that are open. */
static int upgrade_all(const struct zc_mnts *mnts, const struct upgrade_opts *o)
{
    struct zc_mounted_list l;
    struct zc_error err = {0};
    int status = ZC_EXIT_OK;
    if (zc_mounted_ask(mnts, UPGRADE_ASK_MS, &l, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    for (size_t i = 0; i < l.n; i++) {
        const struct zc_mounted *m = &l.m[i];
        if ((!m->socket || strcmp(m->at, m->socket) != 0) && upgrade_one(m, o) != ZC_EXIT_OK)
            status = ZC_EXIT_FAIL;
    }
    if (l.n == 0)
        puts(l.others ? "all mounts of zcache here belong to other users"
                      : "nothing is mounted by zcache");
    zc_mounted_free(&l);
    return status;
}

static int upgrade_point(const struct zc_mnts *mnts, const char *path, const struct upgrade_opts *o)
{
    struct zc_error err = {0};
    struct zc_mounted m;
    zc_autofree char *point = NULL;
    if (zc_target_point(path, &point, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    const struct zc_mnt *mnt = zc_mnts_at(mnts, point);
    if (!mnt || !zc_mnt_is_ours(mnt)) {
        zc_cli_no_mount(point, zc_mnts_of(mnts, point), &err);
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    }
    int r = zc_mounted_ask_one(mnts, mnt, UPGRADE_ASK_MS, &m);
    int status = r < 0 ? zc_cli_fail(ZC_EXIT_FAIL, "%s", strerror(-r)) : upgrade_one(&m, o);
    zc_mounted_clear(&m);
    return status;
}

static int upgrade_run(const struct zc_opt_args *args, struct upgrade_opts *o)
{
    struct zc_error err = {0};
    struct zc_mnts mnts = {0};
    int status = ZC_EXIT_OK;
    zc_autofree char *program = o->program ? realpath(o->program, NULL) : NULL;
    if (o->program && (!program || access(program, X_OK) < 0))
        return zc_cli_fail(ZC_EXIT_FAIL, "--program '%s': %s", o->program, strerror(errno));
    o->program = program;
    if (zc_mnts_read(&mnts, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    for (size_t i = 0; i < args->n_pos; i++) {
        if (upgrade_point(&mnts, args->pos[i], o) != ZC_EXIT_OK)
            status = ZC_EXIT_FAIL;
    }
    if (args->n_pos == 0)
        status = upgrade_all(&mnts, o);
    zc_mnts_free(&mnts);
    return status;
}

int zc_cmd_upgrade(int argc, char **argv)
{
    struct upgrade_opts o = {.timeout = 60 * ZC_NS_PER_S};
    struct zc_opt_args args = {0};
    struct zc_error err = {0};
    int status;
    if (zc_opt_parse(zc_upgrade_table, false, argc, argv, &o, &args, &err) < 0)
        status = zc_cli_usage("upgrade", &err);
    else if (args.help)
        status = ZC_EXIT_HELP;
    else
        status = upgrade_run(&args, &o);
    zc_opt_args_free(&args);
    return status;
}
