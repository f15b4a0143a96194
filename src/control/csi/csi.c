/* SPDX-License-Identifier: Apache-2.0 */
/* The driver's gRPC services: Identity, Node and Controller of CSI, and the kubelet's plugin
 * registration, which makes the node-driver-registrar sidecar unnecessary. The numbers in the replies are the field
 * numbers of csi.proto and of the kubelet's pluginregistration/v1/api.proto. */
#include "control/csi/csi.h"

#include "base/log.h"
#include "base/proc.h"
#include "base/release.h"
#include "control/csi/controller.h"
#include "control/csi/grpc.h"
#include "control/csi/node.h"
#include "control/csi/sources.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define CSI_SWEEP_S 60
#define CSI_VOLUME_BYTES (UINT64_C(1) << 52) /* a store has no capacity */
#define CSI_CONTROLLER_SERVICE 1
#define CSI_UNIT_BYTES 1
#define CSI_GET_VOLUME_STATS 2
#define CSI_VOLUME_CONDITION 4
#define CSI_VOLUME_MOUNT_GROUP 6 /* the driver applies fsGroup, so the kubelet changes no owners */

struct csi_driver {
    struct zc_csi_config config;
    struct csi_node node;
    char socket[PATH_MAX], registration_socket[PATH_MAX];
};

static int csi_get_plugin_info(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                               struct zc_error *err)
{
    const struct csi_driver *d = user;
    zc_pb_add_string(reply, 1, d->config.driver_name);
    zc_pb_add_string(reply, 2, zc_release_number());
    return 0;
}

/* CSI requires the same reply from the nodes and the controller. */
static int csi_get_plugin_capabilities(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                                       struct zc_error *err)
{
    zc_autobuf struct zc_buf service = {0}, capability = {0};
    zc_pb_add_varint(&service, 1, CSI_CONTROLLER_SERVICE);
    zc_pb_add_message(&capability, 1, &service);
    zc_pb_add_message(reply, 1, &capability);
    return 0;
}

static int csi_probe(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                     struct zc_error *err)
{
    const struct csi_driver *d = user;
    zc_autobuf struct zc_buf ready = {0};
    zc_pb_add_varint(&ready, 1,
                     d->config.controller || csi_daemon_is_running(d->config.mountpoint));
    zc_pb_add_message(reply, 1, &ready);
    return 0;
}

static int csi_get_node_info(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                             struct zc_error *err)
{
    const struct csi_driver *d = user;
    zc_pb_add_string(reply, 1, d->config.node_name);
    return 0;
}

static int csi_get_node_capabilities(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                                     struct zc_error *err)
{
    static const unsigned types[] = {CSI_GET_VOLUME_STATS, CSI_VOLUME_CONDITION,
                                     CSI_VOLUME_MOUNT_GROUP};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(types); i++) {
        zc_autobuf struct zc_buf rpc = {0}, capability = {0};
        zc_pb_add_varint(&rpc, 1, types[i]);
        zc_pb_add_message(&capability, 1, &rpc);
        zc_pb_add_message(reply, 1, &capability);
    }
    return 0;
}

/* The kubelet ignores a condition that comes without a usage, so the reply has that of statfs. */
static int csi_get_volume_stats(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                                struct zc_error *err)
{
    struct csi_driver *d = user;
    csi_autorequest struct csi_request decoded = {0};
    zc_autobuf struct zc_buf usage = {0}, condition = {0};
    const char *problem = NULL;
    int r = csi_decode_unpublish(request, &decoded, err); /* both requests have the same fields */
    if (r == 0)
        r = csi_node_condition(&d->node, &decoded, &problem, err);
    if (r < 0)
        return r;
    zc_pb_add_varint(&usage, 1, CSI_VOLUME_BYTES); /* available */
    zc_pb_add_varint(&usage, 2, CSI_VOLUME_BYTES); /* total */
    zc_pb_add_varint(&usage, 4, CSI_UNIT_BYTES);
    zc_pb_add_message(reply, 1, &usage);
    zc_pb_add_varint(&condition, 1, problem != NULL);
    zc_pb_add_string(&condition, 2, problem ? problem : "the volume is mounted");
    zc_pb_add_message(reply, 2, &condition);
    return 0;
}

static int csi_publish(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                       struct zc_error *err)
{
    struct csi_driver *d = user;
    csi_autorequest struct csi_request decoded = {0};
    int r = csi_decode_publish(request, &decoded, err);
    if (r == 0)
        r = csi_node_publish(&d->node, &decoded, err);
    if (r < 0)
        zc_warn("cannot publish a volume: %s", err->text);
    return r;
}

static int csi_unpublish(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                         struct zc_error *err)
{
    struct csi_driver *d = user;
    csi_autorequest struct csi_request decoded = {0};
    int r = csi_decode_unpublish(request, &decoded, err);
    if (r == 0)
        r = csi_node_unpublish(&d->node, &decoded, err);
    if (r < 0)
        zc_warn("cannot unpublish a volume: %s", err->text);
    return r;
}

static int csi_get_registration(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                                struct zc_error *err)
{
    const struct csi_driver *d = user;
    zc_pb_add_string(reply, 1, "CSIPlugin");
    zc_pb_add_string(reply, 2, d->config.driver_name);
    zc_pb_add_string(reply, 3, d->socket);
    zc_pb_add_string(reply, 4, "1.0.0"); /* the supported major version of CSI */
    return 0;
}

static int csi_notify_registration(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                                   struct zc_error *err)
{
    struct zc_pb_field registered, reason;
    if (zc_pb_find(request, 1, ZC_PB_VARINT, &registered) < 0 ||
        zc_pb_find(request, 2, ZC_PB_DELIMITED, &reason) < 0)
        return zc_error_set(err, -EBADMSG, "the request is not a valid protobuf message");
    if (registered.varint)
        zc_info("the kubelet has registered the driver");
    else
        zc_err("the kubelet refuses the driver: %.*s", (int)reason.bytes.n,
               reason.bytes.n ? (const char *)reason.bytes.p : "");
    return 0;
}

static const struct grpc_method csi_methods[] = {
    {"/csi.v1.Identity/GetPluginInfo", csi_get_plugin_info},
    {"/csi.v1.Identity/GetPluginCapabilities", csi_get_plugin_capabilities},
    {"/csi.v1.Identity/Probe", csi_probe},
    {"/csi.v1.Node/NodeGetInfo", csi_get_node_info},
    {"/csi.v1.Node/NodeGetCapabilities", csi_get_node_capabilities},
    {"/csi.v1.Node/NodePublishVolume", csi_publish},
    {"/csi.v1.Node/NodeUnpublishVolume", csi_unpublish},
    {"/csi.v1.Node/NodeGetVolumeStats", csi_get_volume_stats},
    {0},
};

static const struct grpc_method csi_controller_methods[] = {
    {"/csi.v1.Identity/GetPluginInfo", csi_get_plugin_info},
    {"/csi.v1.Identity/GetPluginCapabilities", csi_get_plugin_capabilities},
    {"/csi.v1.Identity/Probe", csi_probe},
    {"/csi.v1.Controller/ControllerGetCapabilities", csi_controller_capabilities},
    {"/csi.v1.Controller/CreateVolume", csi_controller_create},
    {"/csi.v1.Controller/DeleteVolume", csi_controller_delete},
    {"/csi.v1.Controller/ValidateVolumeCapabilities", csi_controller_validate},
    {0},
};

static const struct grpc_method csi_registration_methods[] = {
    {"/pluginregistration.Registration/GetInfo", csi_get_registration},
    {"/pluginregistration.Registration/NotifyRegistrationStatus", csi_notify_registration},
    {0},
};

/* The sweep has its own thread, because it can wait for uploads and must not delay the exit. */
static void *csi_sweep_main(void *arg)
{
    struct csi_driver *d = arg;
    for (;;) {
        csi_node_sweep(&d->node);
        zc_log_flush_suppressed(false);
        sleep(CSI_SWEEP_S);
    }
    return NULL;
}

static int csi_start_node(struct csi_driver *d, struct zc_error *err)
{
    const struct zc_csi_config *config = &d->config;
    pthread_t sweeper;
    snprintf(d->socket, sizeof(d->socket), "%s/plugins/%s/csi.sock", config->kubelet_dir,
             config->driver_name);
    snprintf(d->registration_socket, sizeof(d->registration_socket), "%s/plugins_registry/%s.sock",
             config->kubelet_dir, config->driver_name);
    zc_proc_raise_file_limit(); /* for the connections of pods */
    int r = csi_node_init(&d->node, config, err);
    if (r == 0)
        r = grpc_listen(d->socket, csi_methods, d, err);
    /* The kubelet connects as soon as this socket appears, so it comes second. */
    if (r == 0)
        r = grpc_listen(d->registration_socket, csi_registration_methods, d, err);
    if (r < 0)
        return r;
    r = pthread_create(&sweeper, NULL, csi_sweep_main, d);
    return r == 0 ? 0 : zc_error_set(err, -r, "cannot start a thread: %s", strerror(r));
}

static int csi_start_controller(struct csi_driver *d, struct zc_error *err)
{
    snprintf(d->socket, sizeof(d->socket), "%s", d->config.controller);
    return grpc_listen(d->socket, csi_controller_methods, d, err);
}

int zc_csi_run(const struct zc_csi_config *config, struct zc_error *err)
{
    static struct csi_driver d; /* the threads use it until the process exits */
    sigset_t signals;
    int received;
    d.config = *config;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    pthread_sigmask(SIG_BLOCK, &signals, NULL); /* before any thread is created */
    signal(SIGPIPE, SIG_IGN);

    int r = config->controller ? csi_start_controller(&d, err) : csi_start_node(&d, err);
    if (r < 0)
        return r;
    zc_info("the driver %s listens on %s", config->driver_name, d.socket);

    sigwait(&signals, &received);
    if (!config->controller)
        unlink(d.registration_socket);
    unlink(d.socket);
    zc_log_flush_suppressed(true);
    _exit(0);
}
