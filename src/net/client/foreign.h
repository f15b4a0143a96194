/* SPDX-License-Identifier: Apache-2.0 */
/* The error for a foreign response: one that lacks the evidence of the expected protocol, and so
 * may come from a proxy. Each protocol decides what its evidence is. */
#ifndef ZC_NET_FOREIGN_H
#define ZC_NET_FOREIGN_H

#include "base/error.h"

/* Sets a message with the likely cause of a foreign response to a request for `url`, of which it
 * shows only the host and port. `expected` completes "is not ...", as in "an S3 response". Returns
 * -EAGAIN if the status reports overload or an unavailable server, and otherwise -EREMOTE. */
int zc_foreign_error(const char *url, int status, const char *expected, struct zc_error *err);

#endif
