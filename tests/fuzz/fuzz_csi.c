/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the CSI driver from the socket to the files that it would write. The input is used both as
 * the bytes of an HTTP/2 connection and as a bare request message. */
#include "control/csi/controller.h"
#include "control/csi/grpc.h"
#include "control/csi/volume.h"

#include <string.h>

static size_t count_lines(const struct zc_buf *text)
{
    size_t n = 0;
    for (size_t i = 0; i < text->len; i++)
        n += text->p[i] == '\n' || text->p[i] == '\r';
    return n;
}

static int publish(void *user, struct zc_pb_bytes message, struct zc_buf *reply,
                   struct zc_error *err)
{
    csi_autorequest struct csi_request request = {0}, unpublish = {0};
    csi_autovolume struct csi_volume v = {0};
    csi_decode_unpublish(message, &unpublish, NULL);
    int r = csi_decode_publish(message, &request, err);
    if (r == 0)
        r = csi_volume_from_request(&request, "https://s3.example.org", &v, err);
    if (r == 0)
        json_decref(csi_volume_names(&v, &request));
    if (v.is_control)
        return r;
    if (r == 0)
        r = csi_volume_add_credentials(&v, &request, "/state", "http://127.0.0.1/", err);
    if (r < 0)
        return r;
    /* A profile has a header and at most three settings, and a path has two components. */
    if (count_lines(&v.profile) > 4 || strchr(v.path, '.') ||
        strchr(v.path + 1, '/') != strrchr(v.path, '/') || !csi_text(v.options, "cache-scope"))
        __builtin_trap();
    zc_pb_add_string(reply, 1, v.path);
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct grpc_method methods[] = {{"/csi.v1.Node/NodePublishVolume", publish}, {0}};
    zc_autobuf struct zc_buf out = {0};
    struct zc_error err = {0};
    publish(NULL, (struct zc_pb_bytes){data, size}, &out, &err);
    csi_controller_create(NULL, (struct zc_pb_bytes){data, size}, &out, &err);
    csi_controller_validate(NULL, (struct zc_pb_bytes){data, size}, &out, &err);

    struct grpc_session *session = grpc_session_new(methods, NULL);
    if (session && grpc_session_feed(session, data, size / 2, &out))
        grpc_session_feed(session, data + size / 2, size - size / 2, &out);
    grpc_session_free(session);
    return 0;
}
