/* SPDX-License-Identifier: Apache-2.0 */
/* The methods of the CSI Controller service, as handlers of struct grpc_method. They have no state,
 * and do no I/O. */
#ifndef ZC_CSI_CONTROLLER_H
#define ZC_CSI_CONTROLLER_H

#include "base/error.h"
#include "base/protobuf.h"

int csi_controller_capabilities(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                                struct zc_error *err);
int csi_controller_create(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                          struct zc_error *err);
int csi_controller_delete(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                          struct zc_error *err);
int csi_controller_validate(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                            struct zc_error *err);

#endif
