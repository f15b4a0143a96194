/* SPDX-License-Identifier: Apache-2.0 */
/* See mounts.h. */
#include "cli/mounts.h"
#include "client/client.h"
#include "client/ctl_path.h"
#include "client/target.h"
#include "daemon/status.h"

#include "base/buf.h"
#include "base/json.h"
#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

const char *const zc_mount_states[] = {
    [ZC_MOUNT_SERVING] = "serving", [ZC_MOUNT_DEAD] = "dead",       [ZC_MOUNT_FROZEN] = "frozen",
    [ZC_MOUNT_SILENT] = "silent",   [ZC_MOUNT_UNKNOWN] = "unknown",
};

/* ------------------------------------------------------------------ frozen processes */

/* Reads a small file of the kernel; "" when there is none. */
static void read_text(const char *path, char *out, size_t size)
{
    size_t n = 0;
    FILE *f = fopen(path, "re");
    if (f) {
        n = fread(out, 1, size - 1, f);
        fclose(f);
    }
    out[n] = '\0';
}

/* By a signal, a debugger, or its control group, as `podman pause` does it. */
static bool pid_is_frozen(pid_t pid)
{
    char path[4200], text[4096];
    if (pid <= 0)
        return false;
    snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
    read_text(path, text, sizeof(text));
    const char *end = strrchr(text, ')'); /* of the name, which may have any */
    if (end && (strncmp(end, ") T", 3) == 0 || strncmp(end, ") t", 3) == 0))
        return true;
    snprintf(path, sizeof(path), "/proc/%d/cgroup", (int)pid);
    read_text(path, text, sizeof(text));
    char *group = strstr(text, "0::/");
    if (!group)
        return false;
    group += strlen("0::");
    group[strcspn(group, "\n")] = '\0';
    snprintf(path, sizeof(path), "/sys/fs/cgroup%.4000s/cgroup.events", group);
    read_text(path, text, sizeof(text));
    return strstr(text, "frozen 1") != NULL;
}

/* ------------------------------------------------------------------ mounts without an answer */

/* All that a daemon says, with zeros: a program that reads the list needs no case of its own. */
static json_t *stub_new(const char *at, const char *source, pid_t pid)
{
    json_t *v = json_pack("{s:s s:s s:i s:o s:o s:f s:i s:b s:b s:s s:s s:s s:{} s:{} s:{} s:[]}",
                          "version", "", "commit", "", "pid", (int)ZC_MAX(pid, 0), "source",
                          zc_json_string(source), "mountpoint", zc_json_string(at), "uptime_s", 0.0,
                          "taken_over", 0, "keeper", false, "read_only", false, "passthrough",
                          "unknown", "io_uring", "unknown", "kernel_view", "unknown", "memory",
                          "cpu", "options", "sources");
    for (const struct zc_status_group *g = zc_status_groups; v && g->name; g++) {
        if (strcmp(g->name, "sources") == 0 || strcmp(g->name, "peer") == 0)
            continue; /* these are in others */
        zc_autofree void *zeros = calloc(g->table->n, sizeof(uint64_t));
        json_t *numbers = zeros ? zc_status_numbers(g->table, zeros) : NULL;
        json_object_update(numbers, json_object_get(v, g->name)); /* a group may have two tables */
        json_object_set_new(v, g->name, numbers);
    }
    return v;
}

static void mounted_fail(struct zc_mounted *m, enum zc_mount_state state, const char *source)
{
    m->state = state;
    if (!m->v)
        m->v = stub_new(m->at, source, m->pid);
    json_object_set_new(m->v, "error", zc_json_string(m->err.text));
}

/* ------------------------------------------------------------------ asking */

static void mounted_line(struct zc_call *c, const char *line, size_t n)
{
    zc_buf_add(c->user, line, n);
    zc_buf_addc(c->user, '\n');
}

/* What is known before the daemon is asked. True: it is worth a question. */
static bool mounted_look(struct zc_mounted *m, const char *source)
{
    if (!m->socket) {
        mounted_fail(m, ZC_MOUNT_UNKNOWN, source);
        return false;
    }
    m->pid = zc_client_pid(m->socket, NULL);
    if (m->pid == 0) {
        zc_error_set(&m->err, -ENOTCONN,
                     "the daemon is gone (nobody listens on '%s'); 'zcache umount' or a new mount "
                     "cleans up",
                     m->socket);
        mounted_fail(m, ZC_MOUNT_DEAD, source);
        return false;
    }
    if (!pid_is_frozen(m->pid))
        return true;
    zc_error_set(&m->err, -ETIMEDOUT, "the daemon (process %d) does not answer: it is stopped",
                 (int)m->pid);
    mounted_fail(m, ZC_MOUNT_FROZEN, source);
    return false;
}

static void mounted_take(struct zc_mounted *m, const struct zc_call *c, const char *source)
{
    const struct zc_buf *b = c->user;
    if (c->result == 0 && b->p)
        m->v = json_loadb(b->p, b->len, 0, NULL);
    if (c->result == 0 && !m->v)
        zc_error_set(&m->err, -EBADMSG, "the daemon's answer is not a JSON object");
    else if (c->result < 0)
        m->err = c->err;
    if (!m->v)
        mounted_fail(m, c->result == -ENOTCONN ? ZC_MOUNT_DEAD : ZC_MOUNT_SILENT, source);
}

/* sources: of each mount, as the kernel knows it. */
static int mounted_run(struct zc_mounted *m, const char *const *sources, size_t n, long timeout_ms)
{
    zc_autofree struct zc_call *calls = calloc(n + 1, sizeof(*calls));
    zc_autofree struct zc_buf *texts = calloc(n + 1, sizeof(*texts));
    zc_autofree size_t *which = calloc(n + 1, sizeof(*which));
    size_t k = 0;
    if (!calls || !texts || !which)
        return -ENOMEM;
    for (size_t i = 0; i < n; i++) {
        if (!mounted_look(&m[i], sources[i]))
            continue;
        calls[k] = (struct zc_call){.socket = m[i].socket,
                                    .path = ZCACHE_CONTROL_STATUS,
                                    .timeout_ms = timeout_ms,
                                    .line = mounted_line,
                                    .user = &texts[k]};
        which[k++] = i;
    }
    if (k)
        zc_client_run(calls, k, NULL, NULL);
    for (size_t i = 0; i < k; i++) {
        mounted_take(&m[which[i]], &calls[i], sources[which[i]]);
        zc_buf_free(&texts[i]);
    }
    for (size_t i = 0; i < n; i++)
        json_object_set_new(m[i].v, "state", json_string(zc_mount_states[m[i].state]));
    return 0;
}

/* ------------------------------------------------------------------ which there are */

struct finding {
    struct zc_mounted_list *l;
    const char **sources;
    bool failed; /* no memory */
};

/* Takes the socket. */
static struct zc_mounted *finding_add(struct finding *f, const char *at, char *take_socket,
                                      const char *source)
{
    struct zc_mounted_list *l = f->l;
    zc_autofree char *socket = take_socket;
    struct zc_mounted *m = reallocarray(l->m, l->n + 1, sizeof(*m));
    if (m)
        l->m = m;
    const char **s = reallocarray(f->sources, l->n + 1, sizeof(*s));
    if (s)
        f->sources = s;
    char *copy = strdup(at);
    if (!m || !s || !copy) {
        free(copy);
        f->failed = true;
        return NULL;
    }
    s[l->n] = source;
    l->m[l->n] = (struct zc_mounted){.at = copy, .socket = zc_steal_ptr(&socket)};
    return &l->m[l->n++];
}

static void finding_seen(struct finding *f, const struct zc_mnts *mnts)
{
    for (size_t i = 0; i < mnts->n; i++) {
        struct zc_error err = {0};
        const struct zc_mnt *m = &mnts->m[i];
        if (!zc_mnt_is_ours(m) || zc_mnts_at(mnts, m->point) != m || strcmp(m->root, "/") != 0)
            continue;
        char *socket = zc_target_socket(mnts, m, &err);
        if (!socket && err.code == -EACCES) {
            f->l->others++;
            continue;
        }
        struct zc_mounted *added = finding_add(f, m->point, socket, m->source);
        if (added)
            added->err = err;
    }
}

/* A daemon whose mount is not seen from here: a helper mounted it in another container, or it was
   unmounted while programs read it. */
static void finding_unseen(void *user, const char *path)
{
    struct finding *f = user;
    for (size_t i = 0; i < f->l->n; i++) {
        if (f->l->m[i].socket && strcmp(f->l->m[i].socket, path) == 0)
            return;
    }
    if (zc_client_pid(path, NULL))
        finding_add(f, path, strdup(path), "");
}

/* Of a mount that was bound to other places, too, one stays: its daemon has one set of counters. If it
   answers, that is the place where the mount was made. */
static void mounted_unite(struct zc_mounted_list *l)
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

int zc_mounted_ask(const struct zc_mnts *mnts, long timeout_ms, struct zc_mounted_list *out,
                   struct zc_error *err)
{
    struct finding f = {.l = out};
    *out = (struct zc_mounted_list){0};
    finding_seen(&f, mnts);
    zc_ctl_each(finding_unseen, &f);
    int r = f.failed ? -ENOMEM : mounted_run(out->m, f.sources, out->n, timeout_ms);
    free(f.sources);
    if (r < 0)
        zc_mounted_free(out);
    else
        mounted_unite(out);
    return r < 0 ? zc_error_set(err, r, "no memory") : 0;
}

int zc_mounted_ask_one(const struct zc_mnts *mnts, const struct zc_mnt *mnt, long timeout_ms,
                       struct zc_mounted *m)
{
    *m = (struct zc_mounted){.at = strdup(mnt->point)};
    m->socket = zc_target_socket(mnts, mnt, &m->err);
    return m->at ? mounted_run(m, (const char *const *)&mnt->source, 1, timeout_ms) : -ENOMEM;
}

void zc_mounted_clear(struct zc_mounted *m)
{
    free(m->at);
    free(m->socket);
    json_decref(m->v);
    *m = (struct zc_mounted){0};
}

void zc_mounted_free(struct zc_mounted_list *l)
{
    for (size_t i = 0; i < l->n; i++)
        zc_mounted_clear(&l->m[i]);
    free(l->m);
    *l = (struct zc_mounted_list){0};
}
