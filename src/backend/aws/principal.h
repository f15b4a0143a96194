/* SPDX-License-Identifier: Apache-2.0 */
/* Principals: hashes by which credentials are compared (zc_backend_principal). */
#ifndef ZC_PRINCIPAL_H
#define ZC_PRINCIPAL_H

#include "base/json.h"

/* See zc_backend_local_principal. */
#define ZC_PRINCIPAL_TRANSIENT ((uint64_t)1 << 63)

/* Returns 63 bits that do not reveal `proof`, or 0 on failure. */
uint64_t zc_principal_of(const char *id, const void *proof, size_t len);
/* Returns the claims of a JSON Web Token without verifying them, or NULL. */
json_t *s3_jwt_claims(const char *token);

#endif
