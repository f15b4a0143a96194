/* SPDX-License-Identifier: Apache-2.0 */
/* The decoders for the requests of the CSI services. All strings in their results are valid
 * UTF-8 without NUL bytes. */
#ifndef ZC_CSI_REQUEST_H
#define ZC_CSI_REQUEST_H

#include "base/error.h"
#include "base/json.h"
#include "base/protobuf.h"

struct csi_request {
    char *volume_id, *target;
    /* The remaining members are set only for NodePublishVolume. */
    char *group;     /* the pod's fsGroup, or "" */
    bool read_only;  /* by the pod's specification or by the access mode */
    json_t *context; /* the volume's attributes and the kubelet's information about the pod */
    json_t *secrets;
};

/* The decoders return 0, or a negative errno with a message. `out` must be zeroed before the call,
 * and freed after it, also on failure. */
int csi_decode_publish(struct zc_pb_bytes message, struct csi_request *out, struct zc_error *err);
int csi_decode_unpublish(struct zc_pb_bytes message, struct csi_request *out, struct zc_error *err);
void csi_request_free(struct csi_request *request);
#define csi_autorequest __attribute__((cleanup(csi_request_free)))

struct csi_create {
    char *name;
    uint64_t bytes; /* the requested size, or 0 */
    json_t *parameters;
};

/* Decodes CreateVolumeRequest, and refuses the features that volumes lack. */
int csi_decode_create(struct zc_pb_bytes message, struct csi_create *out, struct zc_error *err);
void csi_create_free(struct csi_create *request);
#define csi_autocreate __attribute__((cleanup(csi_create_free)))
/* Decodes the ID with which other requests of the Controller service begin. The caller frees it. */
int csi_decode_volume_id(struct zc_pb_bytes message, char **out, struct zc_error *err);
/* Appends the capabilities of ValidateVolumeCapabilitiesRequest to the message `Confirmed`. Returns
 * -ENOTSUP if volumes lack one of them. */
int csi_decode_validate(struct zc_pb_bytes message, struct zc_buf *confirmed, struct zc_error *err);

#endif
