/* SPDX-License-Identifier: Apache-2.0 */
/* The scope of a process that calls a pod's socket: the parts of the pod's volumes that its container
 * has mounted. The kubelet does not tell the driver about subPath, so the caller's mount table
 * decides.
 *
 * A process in a user namespace can create mounts with misleading names. So a mount counts only if it
 * has the device of a volume that the driver has published for this pod, and lies in that volume. */
#include "control/csi/pods.h"

#include "base/proc.h"
#include "control/client/mntinfo.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/sysmacros.h>

#define CALLER_ROOTS_MAX 256 /* each path of a request is compared with each root */

static json_int_t caller_device(const struct zc_mnt *m)
{
    return (json_int_t)(m->view ? m->view : makedev(m->major, m->minor));
}

/* Returns [{"path", "device"}] for the volumes that are mounted for the pod, or NULL. */
static json_t *caller_load_volumes(const struct csi_pod *pod, struct zc_error *err)
{
    zc_automnts struct zc_mnts mounts = {0};
    json_auto_t *records = NULL;
    json_t *record;
    size_t i;
    if (csi_state_list_records(pod->pods->state, CSI_RECORD_VOLUME, &records, err) < 0 ||
        zc_mnts_read(&mounts, err) < 0)
        return NULL;
    json_t *volumes = json_array();
    json_array_foreach(records, i, record)
    {
        if (!zc_json_is(record, "names.uid", zc_json_text(pod->record, "names.uid")) ||
            !zc_json_is(record, "names.namespace", zc_json_text(pod->record, "names.namespace")))
            continue;
        const struct zc_mnt *m = zc_mnts_at(&mounts, zc_json_text(record, "target"));
        if (zc_mnt_is_ours(m))
            json_array_append_new(volumes,
                                  json_pack("{s:s s:I}", "path", zc_json_text(record, "path"),
                                            "device", caller_device(m)));
    }
    if (!volumes)
        zc_error_set(err, -ENOMEM, "out of memory");
    return volumes;
}

/* Caches the list, so that a flood of requests does not hold the lock of the state directory. */
static json_t *caller_volumes(struct csi_pod *pod, struct zc_error *err)
{
    pthread_mutex_lock(&pod->volumes_lock);
    uint64_t generation = pod->pods->generation;
    if (!pod->volumes || pod->volumes_generation != generation) {
        json_decref(pod->volumes);
        pod->volumes = caller_load_volumes(pod, err);
        pod->volumes_generation = generation;
    }
    json_t *copy = json_deep_copy(pod->volumes);
    pthread_mutex_unlock(&pod->volumes_lock);
    return copy;
}

/* Returns true for the mounts of a container of this pod. The process that connected may have exited,
 * and its ID may belong to another pod, or to the node, which has the volume at its target. */
static bool caller_is_in_pod(const struct csi_pod *pod, const struct zc_mnts *mounts)
{
    bool has_socket = false;
    for (const struct zc_mnt *m = mounts->m; m < mounts->m + mounts->n; m++) {
        if (zc_json_is(pod->record, "target", m->point))
            return false;
        has_socket |= strstr(m->root, pod->key) != NULL;
    }
    return has_socket;
}

static int caller_mounts(const struct csi_pod *pod, int socket, struct zc_mnts *out,
                         struct zc_error *err)
{
    struct ucred peer = {0};
    socklen_t size = sizeof(peer);
    if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &size) < 0 || peer.pid == 0)
        return zc_error_set(err, -EACCES,
                            "the CSI driver cannot see this process; ask an administrator to set "
                            "hostPID in the driver's pod");
    zc_autofree char *text = zc_proc_text("/proc/%d/mountinfo", (int)peer.pid);
    if (!text || zc_mnts_parse(text, out) < 0 || !caller_is_in_pod(pod, out))
        return zc_error_set(err, -EACCES,
                            "only the containers of its pod may use a control volume");
    return 0;
}

json_t *pod_caller_scope(struct csi_pod *pod, int socket, struct zc_error *err)
{
    zc_automnts struct zc_mnts mounts = {0};
    json_auto_t *volumes =
        caller_mounts(pod, socket, &mounts, err) == 0 ? caller_volumes(pod, err) : NULL;
    json_t *scope = volumes ? json_object() : NULL, *volume;
    size_t i;
    json_array_foreach(volumes, i, volume)
    {
        json_int_t device = json_integer_value(json_object_get(volume, "device"));
        for (const struct zc_mnt *m = mounts.m; m < mounts.m + mounts.n; m++) {
            if (m->ours && caller_device(m) == device &&
                json_object_size(scope) < CALLER_ROOTS_MAX &&
                zc_path_below(m->root, zc_json_text(volume, "path")))
                json_object_set(scope, m->root, json_object_get(volume, "path"));
        }
    }
    return scope;
}
