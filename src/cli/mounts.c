/* SPDX-License-Identifier: Apache-2.0 */
/* Discovery of this user's mounts and daemons, and parallel queries of their status. */
#include "cli/cli.h"
#include "cli/mounts.h"
#include "control/client/client.h"
#include "control/client/ctl_path.h"
#include "control/client/pod.h"
#include "control/client/target.h"
#include "daemon/status/status.h"

#include "base/json.h"
#include "base/proc.h"
#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

const char *const zc_mount_states[] = {
    [ZC_MOUNT_SERVING] = "serving", [ZC_MOUNT_DEAD] = "dead",       [ZC_MOUNT_FROZEN] = "frozen",
    [ZC_MOUNT_SILENT] = "silent",   [ZC_MOUNT_UNKNOWN] = "unknown",
};

/* ------------------------------------------------------------------ frozen processes */

/* Returns true if the process is stopped by a signal or a debugger, or frozen by its cgroup (as by
 * `podman pause`). */
static bool pid_is_frozen(pid_t pid)
{
    struct zc_proc_stat stat;
    zc_proc_stat_read(&stat, "/proc/%d/stat", (int)pid);
    if (stat.state == 'T' || stat.state == 't')
        return true;
    zc_autofree char *groups = zc_proc_text("/proc/%d/cgroup", (int)pid);
    char *group = groups ? strstr(groups, "0::/") : NULL;
    if (!group)
        return false;
    group[strcspn(group, "\n")] = '\0';
    zc_autofree char *events =
        zc_proc_text("/sys/fs/cgroup%s/cgroup.events", group + strlen("0::"));
    return events && strstr(events, "frozen 1");
}

/* ------------------------------------------------------------------ unresponsive mounts */

/* Builds a status with all the usual members set to zero, so that consumers of the JSON list need
 * no special case for an unresponsive mount. */
static json_t *stub_new(const char *at, const char *source, pid_t pid)
{
    json_t *v = json_pack("{s:s s:s s:i s:o s:o s:f s:i s:b s:s s:b s:s s:s s:{} s:{} s:{} s:[]}",
                          "version", "", "commit", "", "pid", (int)ZC_MAX(pid, 0), "source",
                          zc_json_string(source), "mountpoint", zc_json_string(at), "uptime_s", 0.0,
                          "taken_over", 0, "keeper", false, "crash_recovery", "unknown",
                          "read_only", false, "passthrough", "unknown", "kernel_view", "unknown",
                          "memory", "cpu", "options", "sources");
    for (const struct zc_status_group *g = zc_status_groups; v && g->name; g++) {
        if (strcmp(g->name, "sources") == 0 || strcmp(g->name, "peer") == 0)
            continue;                     /* nested in other members */
        if (!json_object_get(v, g->name)) /* a group may have two tables */
            json_object_set_new(v, g->name, json_object());
        zc_status_add_stats(json_object_get(v, g->name), g->table, NULL);
    }
    json_object_update_new(v, json_pack("{s:s s:o s:{} s:{} s:o}", "instance", "", "waits",
                                        zc_status_waits(NULL), "limits", "at_limit", "bottleneck",
                                        zc_status_bottleneck(NULL, 0)));
    json_object_set_new(v, "pins", json_array());
    return v;
}

/* ------------------------------------------------------------------ querying daemons */

/* Determines a mount's state as far as possible without a request. ZC_MOUNT_SERVING means that the
 * daemon should be queried. */
static enum zc_mount_state mounted_precheck(struct zc_mounted *m)
{
    if (!m->socket)
        return ZC_MOUNT_UNKNOWN;
    m->pid = zc_client_pid(m->socket, NULL);
    if (!pid_is_frozen(m->pid))
        return ZC_MOUNT_SERVING;
    zc_error_set(&m->err, -ETIMEDOUT, "the daemon (process %d) does not answer: it is stopped",
                 (int)m->pid);
    return ZC_MOUNT_FROZEN;
}

static void mounted_take(struct zc_mounted *m, const struct zc_call *c)
{
    m->v = c->reply;
    if (c->result < 0) {
        m->err = c->err;
        m->state = c->result == -ENOTCONN ? ZC_MOUNT_DEAD : ZC_MOUNT_SILENT;
    }
    if (m->v)
        zc_pod_name_sources(m->socket, m->v);
    if (!m->v) {
        m->v = stub_new(m->at, m->source, m->pid);
        json_object_set_new(m->v, "error", zc_json_string(m->err.text));
    }
    json_object_set_new(m->v, "state", json_string(zc_mount_states[m->state]));
}

static int mounted_run(struct zc_mounted *m, size_t n, long timeout_ms, struct zc_error *err)
{
    zc_autofree struct zc_call *calls = calloc(n + 1, sizeof(*calls));
    if (!calls)
        return zc_error_set(err, -ENOMEM, "no memory");
    for (size_t i = 0; i < n; i++) {
        m[i].state = mounted_precheck(&m[i]);
        if (m[i].state == ZC_MOUNT_SERVING)
            calls[i] = (struct zc_call){
                .socket = m[i].socket, .path = ZCACHE_CONTROL_STATUS, .timeout_ms = timeout_ms};
    }
    zc_client_run(calls, n, NULL, NULL);
    for (size_t i = 0; i < n; i++)
        mounted_take(&m[i], &calls[i]);
    return 0;
}

/* ------------------------------------------------------------------ discovery */

/* Appends a mount to the list, taking ownership of m.socket. */
static int mounted_add(struct zc_mounted_list *l, struct zc_mounted m)
{
    if (!zc_resize(l->m, l->n + 1)) {
        free(m.socket);
        return -ENOMEM;
    }
    l->m[l->n++] = m;
    return 0;
}

/* Adds a zcache mount from the mount table, unless it belongs to another user. */
static int mounted_seen(struct zc_mounted_list *l, const struct zc_mnt *mnt)
{
    struct zc_mounted m = {.mnt = mnt, .at = mnt->point, .source = mnt->source};
    if (!mnt->ours || zc_mnts_at(&l->mnts, mnt->point) != mnt || strcmp(mnt->root, "/") != 0)
        return 0;
    m.socket = zc_target_socket(&l->mnts, mnt, &m.err);
    if (m.socket || m.err.code != -EACCES)
        return mounted_add(l, m);
    l->others++;
    return 0;
}

/* Adds a daemon whose mount is not in this mount table, because a helper mounted it in another
 * container or it was unmounted while still in use. */
static void mounted_unseen(void *user, const char *path)
{
    struct zc_mounted_list *l = user;
    for (size_t i = 0; i < l->n; i++) {
        if (l->m[i].socket && strcmp(l->m[i].socket, path) == 0)
            return;
    }
    char *socket = !zc_pod_is_socket(path) && zc_client_pid(path, NULL) ? strdup(path) : NULL;
    if (socket)
        mounted_add(l, (struct zc_mounted){.at = socket, .source = "", .socket = socket});
}

/* Merges the entries of a mount that is bind-mounted in several places, because its daemon has only
 * one set of counters. If the daemon responds, the entry for the original mount point is kept. */
static void mounted_merge(struct zc_mounted_list *l)
{
    size_t n = 0;
    for (size_t i = 0; i < l->n; i++) {
        struct zc_mounted m = l->m[i];
        const char *made = json_string_value(json_object_get(m.v, "mountpoint"));
        size_t k = 0;
        while (k < n && !(m.socket && l->m[k].socket && strcmp(m.socket, l->m[k].socket) == 0))
            k++;
        if (k < n && m.state == ZC_MOUNT_SERVING && made && strcmp(made, m.at) == 0) {
            zc_mounted_clear(&l->m[k]);
            l->m[k] = m;
        } else if (k < n) {
            zc_mounted_clear(&m);
        } else {
            l->m[n++] = m;
        }
    }
    l->n = n;
}

int zc_mounted_query(long timeout_ms, struct zc_mounted_list *out, struct zc_error *err)
{
    int r = zc_mnts_read_with_servers(&out->mnts, err);
    for (size_t i = 0; i < out->mnts.n && r == 0; i++) {
        if (mounted_seen(out, &out->mnts.m[i]) < 0)
            r = zc_error_set(err, -ENOMEM, "no memory");
    }
    if (r < 0)
        return r;
    zc_ctl_each(mounted_unseen, out);
    r = mounted_run(out->m, out->n, timeout_ms, err);
    mounted_merge(out);
    return r;
}

static int mounted_add_path(struct zc_mounted_list *l, const char *path, struct zc_error *err)
{
    struct zc_target t = {0};
    int r = zc_target_find(&l->mnts, path, &t, err);
    if (r < 0)
        return r;
    free(t.rel);
    struct zc_mounted m = {.at = t.mnt->point, .source = t.mnt->source};
    m.socket = zc_target_socket(&l->mnts, t.mnt, &m.err);
    return mounted_add(l, m) < 0 ? zc_error_set(err, -ENOMEM, "no memory") : 0;
}

int zc_mounted_query_paths(char *const *paths, long timeout_ms, struct zc_mounted_list *out,
                           struct zc_error *err)
{
    int r = zc_mnts_read_with_servers(&out->mnts, err);
    for (; *paths && r == 0; paths++)
        r = mounted_add_path(out, *paths, err);
    if (r == 0)
        r = mounted_run(out->m, out->n, timeout_ms, err);
    mounted_merge(out);
    return r;
}

int zc_mounted_query_one(const struct zc_mnts *mnts, const struct zc_mnt *mnt, long timeout_ms,
                         struct zc_mounted *m)
{
    *m = (struct zc_mounted){.mnt = mnt, .at = mnt->point, .source = mnt->source};
    m->socket = zc_target_socket(mnts, mnt, &m->err);
    int r = mounted_run(m, 1, timeout_ms, &m->err);
    return r == 0 && m->state != ZC_MOUNT_SERVING ? m->err.code : r;
}

void zc_mounted_clear(struct zc_mounted *m)
{
    free(m->socket);
    json_decref(m->v);
}

void zc_mounted_free(struct zc_mounted_list *l)
{
    for (size_t i = 0; i < l->n; i++)
        zc_mounted_clear(&l->m[i]);
    free(l->m);
    zc_mnts_free(&l->mnts);
    *l = (struct zc_mounted_list){0};
}

void zc_mounted_json(const struct zc_mounted_list *l)
{
    json_auto_t *all = json_array();
    for (size_t i = 0; i < l->n; i++)
        json_array_append(all, l->m[i].v);
    zc_cli_json(all);
}

void zc_mounted_none(size_t others)
{
    puts(others ? "all mounts of zcache here belong to other users"
                : "nothing is mounted by zcache");
}
