/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the Google Cloud Storage backend. */
#ifndef ZC_BACKEND_GCS_INTERNAL_H
#define ZC_BACKEND_GCS_INTERNAL_H

#include "backend/cloud/bucket.h"
#include "backend/cloud/login.h"
#include "backend/gcs/gcs.h"

/* ---- response.c: the members of struct cloud_api with the same names ---- */

bool gcs_has_evidence(const struct http_call *c);
int gcs_error(struct http_call *c);
int gcs_parse_page(struct cloud_page *page, const char *p, size_t n);
int gcs_parse_lookup(struct http_call *c, struct cloud_object *out);
int gcs_parse_download(struct http_call *c, struct cloud_object *out);

/* ---- credentials ---- */

/* Sets store->creds to use `file`, or the Application Default Credentials if it is NULL. */
int gcs_login_new(struct http_store *store, const char *file, struct zc_error *err);
/* Obtains a token with the login's credential file. */
cloud_login_fn gcs_login_from_file;

#endif
