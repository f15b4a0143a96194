/* SPDX-License-Identifier: Apache-2.0 */
/* Internal declarations of the Azure Blob Storage backend. */
#ifndef ZC_BACKEND_AZURE_INTERNAL_H
#define ZC_BACKEND_AZURE_INTERNAL_H

#include "backend/azure/azure.h"
#include "backend/cloud/login.h"
#include "backend/cloud/write.h"

#define AZURE_API_VERSION "2023-11-03"
#define AZURE_PUBLIC_SUFFIX "core.windows.net"
#define AZURE_ACCOUNT_MAX 24
#define AZURE_KEY_MAX 256           /* bytes, after decoding */
#define AZURE_FOLDER "hdi_isfolder" /* the metadata of a bare marker */
#define AZURE_EMPTY_PART "00" /* the ID of an empty part, for which the service has no block */

/* The types of credentials besides CLOUD_BEARER. */
#define AZURE_SHARED_KEY "SharedKey"
#define AZURE_SAS "SAS"

struct azure {
    struct cloud_bucket bucket;
    char account[AZURE_ACCOUNT_MAX + 1]; /* "" if only a custom endpoint is known */
    _Atomic int64_t skew_ns;             /* the store's clock minus the local clock */
    _Atomic uint64_t block_hint;         /* see blocks.c */
};

static inline struct azure *azure_of(const struct http_store *store)
{
    return zc_container_of(store, struct azure, bucket.store);
}

/* ---- settings.c ---- */

/* The contents of a credential file or of the AZURE_STORAGE_ variables. Each member may be NULL. */
struct azure_settings {
    char *account, *endpoint;
    char *key, *sas;
    char *tenant, *client, *client_secret; /* a service principal: all three or none */
};
void azure_settings_free(struct azure_settings *s);
#define azure_autosettings __attribute__((cleanup(azure_settings_free)))

/* Parses an account key, a SAS token or URL, a connection string, or a service principal's JSON. */
int azure_settings_parse(const char *text, struct azure_settings *out, struct zc_error *err);
/* Reads the file, or the environment if it is NULL. If `account` is not "" and the settings are for
 * another account, a file is an error, and the environment is ignored. */
int azure_settings_load(const char *file, const char *account, struct azure_settings *out,
                        struct zc_error *err);
/* Gets the account that an endpoint's host or (for an emulator) path names, or "". */
void azure_endpoint_account(const char *endpoint, char out[AZURE_ACCOUNT_MAX + 1]);
/* Returns the number of bytes of an account key, or 0 if it is invalid. */
size_t azure_key_decode(const char *base64, uint8_t out[AZURE_KEY_MAX]);

/* ---- credentials ---- */

/* Returns the expiry time of a SAS, or 0 if a stored access policy has it. */
int64_t azure_sas_expiry_ns(const char *sas);
/* Loads a key or a SAS from the settings, or else obtains a token. */
cloud_login_fn azure_login;
/* Obtains a token from Microsoft Entra ID with the first method that the environment offers. */
cloud_login_fn azure_entra_search;
/* Obtains a token for the service principal in the settings. */
int azure_entra_principal(struct cloud_login *l, const struct azure_settings *s,
                          struct s3_keys **out, struct zc_error *why);

/* ---- write.c and blocks.c ---- */

extern const struct cloud_write_api azure_write_api;
/* Makes the request's range of the local file the body of w->call, with its checksum. */
void azure_send_file(struct cloud_write *w);
/* Uploads or copies one part. */
cloud_write_fn azure_put_block;
/* Appends the base64 form of a part's ID. */
void azure_add_block_id(struct zc_buf *out, const char *hex);
/* Returns the number of bytes of the IDs in a response to Get Block List, 0 if it has none, or a
 * negative errno. */
int azure_parse_block_length(const char *p, size_t n);

/* ---- the members of struct cloud_api and struct cloud_write_api with the same names ---- */

enum cloud_key_class azure_classify(const char *key);
void azure_request_page(struct cloud_page *p);
void azure_request_object(struct http_call *c, const char *key, const char *version);
int azure_parse_written(struct http_call *c, struct cloud_object *out);
int azure_authorize(struct http_call *c);
bool azure_has_evidence(const struct http_call *c);
/* Put Block fails with -EILSEQ if the blob has IDs of another length. */
int azure_error(struct http_call *c);
int azure_parse_page(struct cloud_page *page, const char *p, size_t n);
int azure_parse_lookup(struct http_call *c, struct cloud_object *out);
int azure_parse_download(struct http_call *c, struct cloud_object *out);

/* Sets a blob's version from its ETag, which has quotes only in headers. 0 or -EBADMSG. */
int azure_version(const char *etag, struct cloud_object *out);

#endif
