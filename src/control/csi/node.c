/* SPDX-License-Identifier: Apache-2.0 */
/* Publishing and unpublishing: a source in the daemon for each volume, and a bind mount for each
 * pod that uses it.
 *
 * A target's record is written before its source is added, and removed after the source is. Every
 * step can be repeated, so a call that failed or was interrupted is completed by the kubelet's next
 * publish or undone by its unpublish. An operation locks its target first and its source second. */
#include "control/csi/node.h"

#include "base/log.h"
#include "base/thread.h"
#include "control/client/target.h"
#include "control/csi/bind.h"
#include "control/csi/names.h"
#include "control/csi/sources.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#define NODE_LOCK_WAIT_NS (90 * ZC_NS_PER_S) /* the kubelet abandons a call after two minutes */

/* A lock on a target or a source, which is released when it goes out of scope. */
struct node_lock {
    struct zc_list link;
    struct csi_node *node; /* NULL while the lock is not held */
    const char *name;
};

static bool node_is_locked(struct csi_node *node, const char *name)
{
    zc_list_each (struct node_lock, held, &node->busy, link) {
        if (strcmp(held->name, name) == 0)
            return true;
    }
    return false;
}

static int node_lock(struct csi_node *node, struct node_lock *lock, const char *name,
                     int64_t wait_ns, struct zc_error *err)
{
    int64_t deadline = zc_now_ns() + wait_ns;
    pthread_mutex_lock(&node->lock);
    while (node_is_locked(node, name) && zc_cond_wait_until(&node->released, &node->lock, deadline))
        continue;
    bool busy = node_is_locked(node, name);
    if (!busy) {
        *lock = (struct node_lock){.node = node, .name = name};
        zc_list_push_back(&node->busy, &lock->link);
    }
    pthread_mutex_unlock(&node->lock);
    if (busy)
        return zc_error_set(err, -EBUSY,
                            "an earlier operation on this volume is still waiting for the store, "
                            "for example to upload written files");
    return 0;
}

static void node_unlock(struct node_lock *lock)
{
    if (!lock->node)
        return;
    pthread_mutex_lock(&lock->node->lock);
    zc_list_del(&lock->link);
    pthread_cond_broadcast(&lock->node->released);
    pthread_mutex_unlock(&lock->node->lock);
}
#define node_autounlock __attribute__((cleanup(node_unlock)))

int csi_node_init(struct csi_node *node, const struct zc_csi_config *config, struct zc_error *err)
{
    node->config = config;
    pthread_mutex_init(&node->lock, NULL);
    zc_cond_init(&node->released);
    zc_list_init(&node->busy);
    csi_warm_init(&node->warmer, config->mountpoint);
    pthread_mutex_init(&node->naming, NULL);
    int r = csi_state_open(&node->state, config->state_dir, err);
    if (r < 0)
        return r;
    csi_names_write(&node->state, config->mountpoint);
    return csi_pods_init(&node->pods, config->mountpoint, &node->state, err);
}

/* Shows a change of the records or bind mounts to pods and operators. */
static void node_changed(struct csi_node *node)
{
    node->pods.generation++;
    pthread_mutex_lock(&node->naming);
    csi_names_write(&node->state, node->config->mountpoint);
    pthread_mutex_unlock(&node->naming);
}

/* Returns the normalized target of a request, or NULL with a message. The caller frees it. */
static char *node_target(const struct csi_node *node, const struct csi_request *request,
                         struct zc_error *err)
{
    const char *root = node->config->kubelet_dir;
    zc_autofree char *target = request->target[0] == '/' ? zc_path_clean(request->target) : NULL;
    if (target && zc_path_below(target, root) && strcmp(target, root) != 0)
        return zc_steal_ptr(&target);
    zc_error_set(err, -EINVAL,
                 "the target path '%.300s' is not inside '%.300s'; set --kubelet-dir (the chart's "
                 "value kubeletDir) to the kubelet's root directory",
                 request->target, root);
    return NULL;
}

/* Turns a failure into one that the kubelet does not regard as final. After a final error, the
 * kubelet assumes that nothing is published: it does not call unpublish, and some releases try to
 * remove the volume's directory even if a running pod uses it. */
static int node_retryable(int r)
{
    return r >= 0 || r == -EBUSY ? ZC_MIN(r, 0) : -EAGAIN;
}

static int node_attach(struct csi_node *node, const struct csi_volume *v, json_t *record,
                       struct zc_error *err)
{
    const char *target = zc_json_text(record, "target");
    const char *mountpoint = node->config->mountpoint;
    node_autounlock struct node_lock source_lock = {0};
    int r = node_lock(node, &source_lock, v->path, NODE_LOCK_WAIT_NS, err);
    if (r < 0)
        return r;
    /* The directory must exist before its record does, or the sweep would remove the record. */
    if (mkdir(target, 0750) < 0 && errno != EEXIST)
        return zc_error_set(err, -errno, "cannot create '%.400s': %s", target, strerror(errno));
    r = csi_state_add_record(&node->state, CSI_RECORD_VOLUME, record, err);
    if (r >= 0)
        r = csi_state_save_credentials(&node->state, v, err);
    if (r == 0)
        r = csi_source_add(mountpoint, v, err);
    if (r > 0 && v->warm)
        csi_warm_add(&node->warmer, v);
    if (r >= 0)
        r = csi_bind(mountpoint, v->path, target, v->read_only, err);
    if (r == 0)
        zc_info("published %s (%s) at %s", v->path, v->source, target);
    node_changed(node);
    return r;
}

/* The kubelet publishes mounted volumes periodically, to deliver new credentials. The record keeps the
 * source in existence, so this needs neither the source's lock nor the daemon. */
static int node_republish(struct csi_node *node, const struct csi_volume *v, json_t *record,
                          struct zc_error *err)
{
    int r = csi_state_add_record(&node->state, CSI_RECORD_VOLUME, record, err);
    if (r > 0) /* an earlier release has written the record */
        node_changed(node);
    return r < 0 ? r : csi_state_save_credentials(&node->state, v, err);
}

/* Publishes a locked target. `recorded` is the path of the source in its record, or "". */
static int node_publish_target(struct csi_node *node, const struct csi_request *request,
                               const char *target, const char *recorded, struct zc_error *err)
{
    csi_autovolume struct csi_volume v = {0};
    int r = csi_volume_from_request(request, node->config->endpoints, &v, err);
    if (r == 0 && !v.is_control)
        r = csi_volume_add_credentials(&v, request, node->state.volumes,
                                       node->config->pod_identity_endpoint, err);
    if (r < 0)
        return *recorded ? node_retryable(r) : r;
    if ((*recorded && strcmp(recorded, v.path) != 0) ||
        (!v.is_control && csi_pods_has(&node->pods, target)))
        return zc_error_set(err, -EEXIST, "'%.400s' is already published with other attributes",
                            target);
    json_auto_t *record = json_pack("{s:s s:s s:o}", "target", target, "path", v.path, "names",
                                    csi_volume_names(&v, request));
    if (!record)
        return zc_error_set(err, -EAGAIN, "out of memory");
    if (v.is_control) {
        r = csi_pods_publish(&node->pods, target, json_object_get(record, "names"), err);
        return r == -EINVAL ? r : node_retryable(r);
    }
    r = *recorded ? csi_bind_is_current(node->config->mountpoint, target, err) : 0;
    if (r > 0)
        r = node_republish(node, &v, record, err);
    else if (r == 0)
        r = node_attach(node, &v, record, err);
    return node_retryable(r);
}

int csi_node_publish(struct csi_node *node, const struct csi_request *request, struct zc_error *err)
{
    char recorded[CSI_PATH_SIZE];
    zc_autofree char *target = node_target(node, request, err);
    node_autounlock struct node_lock target_lock = {0};
    if (!target)
        return -EINVAL;
    int r = node_lock(node, &target_lock, target, 0, err);
    if (r == 0)
        r = csi_state_find_target(&node->state, target, recorded, err);
    return r < 0 ? node_retryable(r) : node_publish_target(node, request, target, recorded, err);
}

static size_t node_count_users(const json_t *records, const char *path)
{
    size_t n = 0;
    for (size_t i = 0; i < json_array_size(records); i++)
        n += zc_json_is(json_array_get(records, i), "path", path);
    return n;
}

/* Removes the record of a locked target. The last target of a source removes the source first, which
 * waits for its uploads, and then the credentials. */
static int node_release(struct csi_node *node, const char *target, struct zc_error *err)
{
    char path[CSI_PATH_SIZE];
    node_autounlock struct node_lock source_lock = {0};
    json_auto_t *records = NULL;
    int r = csi_state_find_target(&node->state, target, path, err);
    if (r < 0)
        return r;
    if (!*path)
        return csi_pods_remove(&node->pods, target, err);
    r = node_lock(node, &source_lock, path, NODE_LOCK_WAIT_NS, err);
    if (r == 0)
        r = csi_state_list_records(&node->state, CSI_RECORD_VOLUME, &records, err);
    if (r == 0 && node_count_users(records, path) == 1) {
        csi_warm_remove(&node->warmer, path);
        r = csi_source_remove(node->config->mountpoint, path, err);
        if (r == 0)
            r = csi_state_remove_credentials(&node->state, strrchr(path, '/') + 1, err);
    }
    if (r == 0)
        r = csi_state_remove_record(&node->state, CSI_RECORD_VOLUME, target, err);
    if (r == 0)
        zc_info("unpublished %s from %s", path, target);
    node_changed(node);
    return r;
}

int csi_node_unpublish(struct csi_node *node, const struct csi_request *request,
                       struct zc_error *err)
{
    zc_autofree char *target = node_target(node, request, err);
    node_autounlock struct node_lock target_lock = {0};
    if (!target)
        return -EINVAL;
    int r = node_lock(node, &target_lock, target, 0, err);
    if (r == 0)
        r = csi_unbind(target, err);
    if (r == 0)
        r = node_release(node, target, err);
    if (r == 0 && rmdir(target) < 0 && errno != ENOENT)
        r = zc_error_set(err, -errno, "cannot remove '%.400s': %s", target, strerror(errno));
    return node_retryable(r);
}

int csi_node_condition(struct csi_node *node, const struct csi_request *request,
                       const char **problem, struct zc_error *err)
{
    char path[CSI_PATH_SIZE] = "";
    zc_autofree char *target = node_target(node, request, err);
    if (target && csi_pods_has(&node->pods, target)) {
        *problem = NULL;
        return 0;
    }
    int r = target ? csi_state_find_target(&node->state, target, path, err) : 0;
    if (r == 0 && !*path)
        return zc_error_set(err, -ENOENT, "no volume is published at '%.400s'", request->target);
    if (r == 0)
        r = csi_bind_condition(node->config->mountpoint, target, err);
    if (r < 0)
        return node_retryable(r);
    if (r == CSI_BIND_WITHDRAWN)
        *problem = "the node's cache disk has failed, so containers that were running then get "
                   "errors from this frozen volume: delete the pod";
    else if (r == CSI_BIND_LOST)
        *problem = "the node has lost its zcache mount, so containers that were running then get "
                   "errors from this volume: delete the pod";
    else if (!csi_daemon_is_running(node->config->mountpoint))
        *problem = "the zcache daemon of this node is not running: see the log of the zcache pod";
    else
        *problem = NULL;
    return 0;
}

static void node_sweep_target(struct csi_node *node, const char *target)
{
    node_autounlock struct node_lock target_lock = {0};
    struct zc_error err = {0};
    /* The first check avoids locking targets that are in use, which would fail their calls. */
    if (!csi_target_is_gone(target) || node_lock(node, &target_lock, target, 0, NULL) < 0)
        return;
    if (csi_target_is_gone(target) && node_release(node, target, &err) < 0)
        zc_warn("cannot clean up after %s: %s", target, err.text);
}

void csi_node_sweep(struct csi_node *node)
{
    for (enum csi_record kind = CSI_RECORD_VOLUME; kind <= CSI_RECORD_CONTROL; kind++) {
        json_auto_t *records = NULL;
        struct zc_error err = {0};
        if (csi_state_list_records(&node->state, kind, &records, &err) < 0)
            zc_warn("%s", err.text);
        for (size_t i = 0; i < json_array_size(records); i++)
            node_sweep_target(node, zc_json_text(json_array_get(records, i), "target"));
    }
}
