/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the Google Cloud Storage backend. */
#ifndef ZC_BACKEND_GCS_INTERNAL_H
#define ZC_BACKEND_GCS_INTERNAL_H

#include "backend/cloud/login.h"
#include "backend/cloud/write.h"
#include "backend/gcs/gcs.h"

#define GCS_PART_DIGITS 16

struct gcs {
    struct cloud_bucket bucket;
    char billing_project[];
};

/* ---- request.c ---- */

/* Starts the URL of a resource in the bucket, up to and including its first query parameter. The other
 * two functions are its halves, between which a caller can extend the path. */
void gcs_url(struct http_call *c, const char *resource, const char *key);
void gcs_url_path(struct http_call *c, const char *resource, const char *key);
void gcs_url_query(struct http_call *c);
/* Adds a precondition in the form of cloud_write.condition. */
void gcs_add_condition(struct http_call *c, const char *version);
/* Appends JSON to the request's body, and releases it. NULL fails the call. */
void gcs_add_document(struct http_call *c, json_t *take);
/* Returns the key of a part, or the prefix of the upload's parts if `id` is NULL. The caller frees it;
 * NULL without memory. */
char *gcs_part_key(const struct cloud_write *w, const char *id);
bool gcs_is_part(const char *key);
/* The members of struct cloud_api with the same names. */
void gcs_request_page(struct cloud_page *p);
void gcs_request_object(struct http_call *c, const char *key, const char *version);
void gcs_request_folder(struct http_call *c, const char *key);

/* ---- write.c and compose.c ---- */

extern const struct cloud_write_api gcs_write_api;
cloud_write_fn gcs_compose, gcs_delete_parts;

/* ---- response.c: the members of struct cloud_api with the same names ---- */

bool gcs_has_evidence(const struct http_call *c);
int gcs_error(struct http_call *c);
int gcs_parse_page(struct cloud_page *page, const char *p, size_t n);
int gcs_parse_lookup(struct http_call *c, struct cloud_object *out);
int gcs_parse_download(struct http_call *c, struct cloud_object *out);

/* Returns the body as a new reference, or NULL if it is not JSON. */
json_t *gcs_response_json(const struct http_call *c);
/* Parses the response to a rewrite: the copy, or else a token with which to continue, which the caller
 * frees. */
int gcs_parse_rewrite(struct http_call *c, struct cloud_object *out, char **token);

/* ---- credentials ---- */

/* Sets store->creds to use `file`, or the Application Default Credentials if it is NULL. */
int gcs_login_new(struct http_store *store, const char *file, struct zc_error *err);
/* Obtains a token with the login's credential file. */
cloud_login_fn gcs_login_from_file;

#endif
