/* SPDX-License-Identifier: Apache-2.0 */
/* The file with the Kubernetes names of the sources. It lies beside the daemon's socket, because the
 * container of the metrics has that directory, and must not get the one with the credentials. */
#include "control/csi/names.h"

#include "base/log.h"
#include "base/replace.h"
#include "base/text.h"
#include "control/client/ctl_path.h"
#include "control/client/pod.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

static json_t *names_new_source(const json_t *names)
{
    const char *namespace = csi_text(names, "namespace"), *volume = csi_text(names, "volume");
    const char *claim = csi_text(names, "claim");
    return json_pack("{s:o s:s s:s s:s* s:i s:[]}", "name",
                     json_sprintf("%s/%s", namespace, claim ? claim : volume), "namespace",
                     namespace, "volume", volume, "claim", claim, "pod_count", 0, "pods");
}

static void names_add(json_t *all, const json_t *record)
{
    const json_t *names = json_object_get(record, "names");
    const char *path = zc_json_text(record, "path");
    /* A record of release 0.8.0 has no names until the kubelet publishes its volume again. */
    if (!csi_text(names, "namespace") || !csi_text(names, "volume"))
        return;
    if (!json_object_get(all, path))
        json_object_set_new(all, path, names_new_source(names));
    json_t *source = json_object_get(all, path), *pods = json_object_get(source, "pods");
    json_integer_set(json_object_get(source, "pod_count"),
                     (json_int_t)zc_json_count(source, "pod_count") + 1);
    json_t *pod = json_object_get(names, "pod");
    if (pod && json_array_size(pods) < ZC_POD_NAMES_MAX && !zc_json_has(pods, pod))
        json_array_append(pods, pod);
}

static int names_replace(const char *path, const json_t *all)
{
    if (json_object_size(all) == 0)
        return unlink(path) < 0 && errno != ENOENT ? -errno : 0;
    zc_autofree char *text = json_dumps(all, JSON_COMPACT);
    return text ? zc_replace(&(struct zc_replacement){AT_FDCWD, path}, text, strlen(text))
                : -ENOMEM;
}

void csi_names_write(struct csi_state *state, const char *mountpoint)
{
    json_auto_t *records = NULL, *all = json_object();
    struct zc_error err = {0};
    zc_autofree char *socket = zc_ctl_choose(mountpoint, &err);
    if (!socket || csi_state_list_records(state, CSI_RECORD_VOLUME, &records, &err) < 0) {
        zc_warn("cannot record the names of the volumes: %s", err.text);
        return;
    }
    for (size_t i = 0; i < json_array_size(records); i++)
        names_add(all, json_array_get(records, i));
    zc_autofree char *path = zc_text_format("%s" ZC_POD_NAMES_SUFFIX, socket);
    int r = path ? names_replace(path, all) : -ENOMEM;
    if (r < 0)
        zc_warn("cannot record the names of the volumes beside '%s': %s", socket, strerror(-r));
}
