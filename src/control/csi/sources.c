/* SPDX-License-Identifier: Apache-2.0 */
/* The driver's requests on the daemon's control socket. */
#include "control/csi/sources.h"

#include "base/log.h"
#include "base/text.h"
#include "control/client/client.h"
#include "control/client/target.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <zcache/control.h>

/* Returns the socket of the running daemon, or NULL. The caller frees the path. */
static char *sources_socket(const char *mountpoint)
{
    pid_t pid;
    zc_autofree char *socket = zc_target_daemon(geteuid(), mountpoint, &pid);
    return pid != 0 ? zc_steal_ptr(&socket) : NULL;
}

bool csi_daemon_is_running(const char *mountpoint)
{
    zc_autofree char *socket = sources_socket(mountpoint);
    return socket != NULL;
}

char *csi_daemon_instance(const char *mountpoint, uint64_t *instance)
{
    struct stat st;
    zc_autofree char *socket = sources_socket(mountpoint);
    if (!socket || stat(socket, &st) < 0)
        return NULL;
    /* Each daemon creates its own socket. */
    *instance = (uint64_t)(st.st_mtim.tv_sec * ZC_NS_PER_S + st.st_mtim.tv_nsec) ^ st.st_ino << 32;
    return zc_steal_ptr(&socket);
}

/* Returns 1 if the daemon has a source at `path`, and 0 if not. `socket` may be NULL. */
static int sources_has(const char *socket, const char *path, struct zc_error *err)
{
    if (!socket)
        return zc_error_set(err, -ENOTCONN,
                            "the zcache daemon of this node is not running; if this persists, "
                            "see the log of the zcache pod");
    json_auto_t *reply = zc_client_json(socket, ZCACHE_CONTROL_SOURCES, NULL, err);
    if (!reply)
        return -EIO;
    const json_t *sources = json_object_get(reply, "sources");
    for (size_t i = 0; i < json_array_size(sources); i++) {
        if (zc_json_is(json_array_get(sources, i), "path", path))
            return 1;
    }
    return 0;
}

static void warm_report(struct zc_call *call, const char *line, size_t n)
{
    const char *path = call->user;
    json_auto_t *report = json_loadb(line, n, 0, NULL);
    if (!zc_json_flag(report, "finished"))
        return;
    if (*zc_json_text(report, "error"))
        zc_warn("%s: the warm-up is incomplete: %s", path, zc_json_text(report, "error"));
    else
        zc_info("%s: the warm-up has finished", path);
}

void csi_source_warm(const char *mountpoint, const char *path, const char *below)
{
    zc_autofree char *socket = sources_socket(mountpoint);
    zc_autofree char *body =
        zc_json_line(json_pack("{s:[s++] s:b}", "paths", path, "/", below, "confined", true));
    if (!socket || !body) {
        zc_warn("%s: cannot start the warm-up: %s", path,
                body ? "the daemon is not running" : "out of memory");
        return;
    }
    struct zc_call call = {.socket = socket,
                           .path = ZCACHE_CONTROL_WARM,
                           .body = body,
                           .line = warm_report,
                           .user = (void *)path};
    zc_client_run(&call, 1, NULL, NULL);
    if (call.result < 0)
        zc_warn("%s: the warm-up has failed: %s", path, call.err.text);
}

/* Returns the options of a volume's source, or NULL. The mount needs --global-locks for any volume
 * to have it, so a volume must not inherit it. */
static json_t *sources_options(const struct csi_volume *v, struct zc_error *err)
{
    if (!csi_is_true(v->options, "writable") || csi_text(v->options, "global-locks"))
        return json_incref(v->options);
    json_auto_t *options = json_copy(v->options);
    if (json_object_set_new(options, "global-locks", json_string("false")) == 0)
        return json_incref(options);
    zc_error_set(err, -ENOMEM, "out of memory");
    return NULL;
}

int csi_source_add(const char *mountpoint, const struct csi_volume *v, struct zc_error *err)
{
    zc_autofree char *socket = sources_socket(mountpoint);
    int r = sources_has(socket, v->path, err);
    if (r != 0)
        return ZC_MIN(r, 0);
    json_t *options = sources_options(v, err);
    if (!options)
        return -EIO;
    json_t *body =
        json_pack("{s:s,s:s,s:o}", "path", v->path, "source", v->source, "options", options);
    json_auto_t *reply = zc_client_post(socket, ZCACHE_CONTROL_SOURCE_ADD, body, err);
    return reply ? 1 : -EIO;
}

int csi_source_remove(const char *mountpoint, const char *path, struct zc_error *err)
{
    zc_autofree char *socket = sources_socket(mountpoint);
    int r = sources_has(socket, path, err);
    if (r <= 0)
        return r;
    /* `force` overrides only readers, such as a warm-up or another node. */
    json_t *body = json_pack("{s:s,s:b}", "path", path, "force", true);
    json_auto_t *reply = zc_client_post(socket, ZCACHE_CONTROL_SOURCE_REMOVE, body, err);
    return reply ? 0 : -EIO;
}
