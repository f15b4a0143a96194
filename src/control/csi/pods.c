/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of control volumes. Such a volume is a read-only bind mount of a directory with one
 * socket. The directory outlives the driver, so the next driver's socket appears in running pods. */
#include "control/csi/pods.h"

#include "base/log.h"
#include "base/text.h"
#include "control/client/pod.h"
#include "control/csi/bind.h"
#include "net/server/server.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

#define PODS_NEW_SOCKET "new"

static void pods_path(const struct csi_pods *pods, const char *key, const char *name,
                      char path[PATH_MAX])
{
    snprintf(path, PATH_MAX, "%s/%s/%s", pods->state->sockets, key, name);
}

/* Finds a pod by a member of its record. The caller holds either lock. */
static struct csi_pod *pods_find(struct csi_pods *pods, const char *member, const char *value)
{
    zc_list_each (struct csi_pod, pod, &pods->all, link) {
        if (zc_json_is(pod->record, member, value))
            return pod;
    }
    return NULL;
}

static void pods_close(struct csi_pod *pod)
{
    pod->closing = true;
    zc_server_free(pod->server);
    pthread_mutex_lock(&pod->pods->lock);
    zc_list_del(&pod->link);
    pthread_mutex_unlock(&pod->pods->lock);
    json_decref(pod->record);
    json_decref(pod->volumes);
    pthread_mutex_destroy(&pod->volumes_lock);
    free(pod);
}

/* Renames the socket into place, because a command that finds none blames the pod's specification. */
static int pods_listen(struct csi_pods *pods, json_t *record, struct zc_error *err)
{
    char temporary[PATH_MAX], path[PATH_MAX];
    struct csi_pod *pod = calloc(1, sizeof(*pod));
    if (!pod)
        return zc_error_set(err, -ENOMEM, "out of memory");
    pod->pods = pods;
    pod->record = json_incref(record);
    pthread_mutex_init(&pod->volumes_lock, NULL);
    csi_hash(zc_json_text(record, "target"), pod->key);
    pthread_mutex_lock(&pods->lock);
    zc_list_push_back(&pods->all, &pod->link);
    pthread_mutex_unlock(&pods->lock);
    pods_path(pods, pod->key, PODS_NEW_SOCKET, temporary);
    pods_path(pods, pod->key, ZC_POD_SOCKET, path);
    int r = pod_server_start(pod, temporary, err);
    if (r == 0 && rename(temporary, path) < 0)
        r = zc_error_set(err, -errno, "cannot create '%.400s': %s", path, strerror(errno));
    if (r < 0)
        pods_close(pod);
    return r;
}

int csi_pods_init(struct csi_pods *pods, const char *mountpoint, struct csi_state *state,
                  struct zc_error *err)
{
    json_auto_t *records = NULL;
    json_t *record;
    size_t i;
    pods->mountpoint = mountpoint;
    pods->state = state;
    pthread_mutex_init(&pods->changing, NULL);
    pthread_mutex_init(&pods->lock, NULL);
    zc_list_init(&pods->all);
    int r = csi_state_list_records(state, CSI_RECORD_CONTROL, &records, err);
    json_array_foreach(records, i, record)
    {
        struct zc_error failure = {0};
        if (pods_listen(pods, record, &failure) < 0) /* the kubelet's next publish tries again */
            zc_warn("%s: %s", zc_json_text(record, "target"), failure.text);
    }
    return r;
}

static int pods_add(struct csi_pods *pods, const char *target, json_t *names, struct zc_error *err)
{
    if (pods_find(pods, "target", target))
        return 0;
    /* Each socket has its own allowance of connections. */
    if (pods_find(pods, "names.uid", zc_json_text(names, "uid")))
        return zc_error_set(err, -EINVAL,
                            "a pod can have only one control volume; mount it in all containers "
                            "that need it");
    json_auto_t *record = json_pack("{s:s s:o}", "target", target, "names", json_deep_copy(names));
    /* The directory must exist before its record does, or the sweep would remove the record. */
    if (mkdir(target, 0750) < 0 && errno != EEXIST)
        return zc_error_set(err, -errno, "cannot create '%.400s': %s", target, strerror(errno));
    int r = csi_state_add_record(pods->state, CSI_RECORD_CONTROL, record, err);
    return r < 0 ? r : pods_listen(pods, record, err);
}

int csi_pods_publish(struct csi_pods *pods, const char *target, json_t *names, struct zc_error *err)
{
    char key[CSI_KEY_LEN + 1], directory[PATH_MAX];
    pthread_mutex_lock(&pods->changing);
    int r = pods_add(pods, target, names, err);
    pthread_mutex_unlock(&pods->changing);
    csi_hash(target, key);
    pods_path(pods, key, "", directory);
    return r < 0 ? r : csi_bind_directory(directory, target, err);
}

int csi_pods_remove(struct csi_pods *pods, const char *target, struct zc_error *err)
{
    char key[CSI_KEY_LEN + 1], path[PATH_MAX];
    pthread_mutex_lock(&pods->changing);
    struct csi_pod *pod = pods_find(pods, "target", target);
    if (pod)
        pods_close(pod);
    pthread_mutex_unlock(&pods->changing);
    csi_hash(target, key);
    const char *const names[] = {PODS_NEW_SOCKET, ZC_POD_SOCKET, ""};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        pods_path(pods, key, names[i], path);
        if (remove(path) < 0 && errno != ENOENT)
            return zc_error_set(err, -errno, "cannot remove '%.400s': %s", path, strerror(errno));
    }
    return csi_state_remove_record(pods->state, CSI_RECORD_CONTROL, target, err);
}

bool csi_pods_has(struct csi_pods *pods, const char *target)
{
    pthread_mutex_lock(&pods->lock);
    bool found = pods_find(pods, "target", target) != NULL;
    pthread_mutex_unlock(&pods->lock);
    return found;
}
