/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache status` for Kubernetes volumes. A pod gets the status of its sources, and nothing about the
 * daemon or the cache, which all tenants share. */
#include "cli/pod_status.h"

#include "cli/status.h"
#include "control/client/client.h"
#include "control/client/pod.h"
#include "control/client/target.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Returns true for a volume whose whole mount is not visible, as it is on the node. */
static bool pod_has_only_volume(const struct zc_mnts *mnts, const struct zc_mnt *volume)
{
    for (const struct zc_mnt *m = mnts->m; m < mnts->m + mnts->n; m++) {
        if (m->ours && m->major == volume->major && m->minor == volume->minor &&
            strcmp(m->root, "/") == 0)
            return false;
    }
    return zc_pod_is_volume(volume);
}

bool pod_status_applies(const struct zc_cli *c, const struct zc_mnts *mnts)
{
    struct zc_target t = {0};
    bool any = false, all = true;
    for (const struct zc_mnt *m = mnts->m; m < mnts->m + mnts->n; m++) {
        bool is_volume = m->ours && pod_has_only_volume(mnts, m);
        any |= is_volume;
        all &= is_volume || !m->ours;
    }
    if (!any || c->args.n_pos == 0)
        return any && all;
    if (zc_target_find(mnts, c->args.pos[0], &t, NULL) < 0)
        return false;
    free(t.rel);
    return pod_has_only_volume(mnts, t.mnt);
}

/* Returns the status of a volume, in the form of a mount with one source, or NULL with a message. */
static json_t *pod_query(const struct zc_mnts *mnts, const struct zc_mnt *m, struct zc_error *err)
{
    zc_autofree char *socket = zc_target_socket(mnts, m, err);
    json_auto_t *status = socket ? zc_client_status(socket, err) : NULL;
    json_t *source;
    size_t i;
    json_array_foreach(json_object_get(status, "sources"), i, source)
    {
        if (!zc_json_is(source, "path", m->root))
            continue;
        json_object_set_new(source, "path", json_string("/"));
        json_t *volume =
            json_pack("{s:s s:o s:s s:s s:[O]}", "version", zc_json_text(status, "version"),
                      "mountpoint", zc_json_string(m->point), "source",
                      zc_json_text(source, "source"), "state", "serving", "sources", source);
        if (!volume)
            zc_error_set(err, -ENOMEM, "out of memory");
        return volume;
    }
    if (status)
        zc_error_set(err, -ENOENT,
                     "the driver of the control volume does not serve '%s'; if the node has lost "
                     "its mount, delete the pod",
                     m->point);
    return NULL;
}

static void pod_print(const json_t *status)
{
    json_t *source = json_array_get(json_object_get(status, "sources"), 0);
    bool whole = json_object_get(source, "source");
    printf("%s at %s\n", whole ? "a Kubernetes volume" : "a subPath of a Kubernetes volume",
           zc_json_text(status, "mountpoint"));
    if (whole) {
        json_object_set_new(source, "path", json_string("source")); /* the label of the rows */
    } else {
        status_row("store", "%s", zc_json_flag(source, "health.ok") ? "healthy" : "not answering");
    }
    zc_status_source_rows(source, whole);
}

static int pod_status_one(struct zc_cli *c, const struct zc_mnts *mnts)
{
    struct zc_target t = {0};
    int r = zc_target_find(mnts, c->args.pos[0], &t, &c->err);
    if (r < 0)
        return r;
    zc_autofree char *rel = t.rel;
    if (strcmp(rel, t.mnt->root + 1) != 0)
        return status_cached(c);
    json_auto_t *status = pod_query(mnts, t.mnt, &c->err);
    if (!status)
        return c->err.code;
    if (c->json)
        zc_cli_json(status);
    else
        pod_print(status);
    return ZC_EXIT_OK;
}

int pod_status(struct zc_cli *c, const struct zc_mnts *mnts)
{
    if (c->since)
        return zc_cli_usage(c, "--since is not available in a pod; compare two outputs of --json");
    if (c->args.n_pos)
        return pod_status_one(c, mnts);
    json_auto_t *all = json_array();
    int result = ZC_EXIT_OK;
    for (const struct zc_mnt *m = mnts->m; m < mnts->m + mnts->n; m++) {
        struct zc_error err = {0};
        if (!m->ours || zc_mnts_at(mnts, m->point) != m)
            continue;
        json_t *status = pod_query(mnts, m, &err);
        if (!status) {
            result = zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
            continue;
        }
        if (!c->json) {
            fputs(json_array_size(all) ? "\n" : "", stdout);
            pod_print(status);
        }
        json_array_append_new(all, status);
    }
    if (c->json)
        zc_cli_json(all);
    return result;
}

void pod_status_names_row(const json_t *source)
{
    const json_t *names = json_object_get(source, "kubernetes");
    const json_t *pods = json_object_get(names, "pods");
    zc_autobuf struct zc_buf list = {0};
    if (!names)
        return;
    for (size_t i = 0; i < json_array_size(pods); i++)
        zc_buf_addf(&list, "%s%s", i ? ", " : ": ", json_string_value(json_array_get(pods, i)));
    if (list.len && zc_json_count(names, "pod_count") > ZC_POD_NAMES_MAX)
        zc_buf_adds(&list, " and others");
    bool claimed = json_object_get(names, "claim");
    status_row("", "namespace %s, %s %s, %s%s", zc_json_text(names, "namespace"),
               claimed ? "claim" : "volume", zc_json_text(names, claimed ? "claim" : "volume"),
               STATUS_COUNTED(names, "pod_count", "pod"), list.p ? list.p : "");
}
