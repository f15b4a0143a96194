/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The write operations of a bucket. They behave like those of S3, so that the same layers provide
 * renames, retries and the outcome of lost responses. Each operation is a single attempt, and keeps no
 * state: an upload's ID and the texts of its parts say everything, also to another daemon.
 *
 * An object's properties are JSON with the member names of Google's object resource: "contentType" and
 * the others of cloud_properties, and "metadata".
 */
#ifndef ZC_BACKEND_CLOUD_WRITE_H
#define ZC_BACKEND_CLOUD_WRITE_H

#include "backend/aws/checksum.h"
#include "backend/cloud/bucket.h"

#include <jansson.h>

#define CLOUD_MARK "zcache-id" /* the metadata that stores zc_req.mark */
#define CLOUD_UPLOAD_DIGITS 16
#define CLOUD_PART_DIGITS_MAX 128

struct cloud_write;
typedef void cloud_write_fn(struct cloud_write *);
typedef void cloud_step_fn(struct cloud_write *, int err);

/* One operation. */
struct cloud_write {
    struct http_op op;
    struct http_call call;
    struct cloud_page page;
    char *key;    /* the object to write; a bare marker has no trailing slash */
    char *source; /* the key of req->source, or NULL */
    bool is_marker;
    const char *condition; /* the version to replace; "": no object may exist; NULL: anything */
    json_t *properties;    /* of the new object */
    struct s3_checksum checksum; /* of the request's range of req->fd */
    struct cloud_object found;   /* the result of cloud_write_lookup */
    struct cloud_object written;

    /* PART, FINISH, ABORT: */
    char upload[CLOUD_UPLOAD_DIGITS + 1]; /* random hex digits that identify the upload */
    char part[CLOUD_PART_DIGITS_MAX + 1]; /* PART: hex digits that the service chooses as its ID */
    const char **parts;                   /* FINISH: the IDs of the parts, in order */
    size_t n_parts;

    /* If set, it takes over from cloud_write_publish after -EACCES. */
    cloud_write_fn *on_denial;

    /* State of the service's own, or NULL. It is freed with the operation. */
    void *service;
    void (*free_service)(void *service);

    /* --- private --- */
    cloud_step_fn *next;
    cloud_write_fn *then;
    struct zc_buf text; /* result.text, or the storage of `parts` */
    struct s3_sum sum;
    uint64_t summed;
    bool publishing;                /* the last call may have changed the file */
    bool lists_marker, lists_files; /* REMOVE of a directory: what its listing has shown */
    struct zc_error refusal;        /* of the publishing call, while a lookup finds its cause */
};

struct cloud_write_api {
    const char *checksum; /* the algorithm that protects uploads, as in s3_sum_kind */
    /* Returns the reason why no object with this key may be written, or NULL. */
    const char *(*name_problem)(const char *key);
    /* Returns the properties in the response to a lookup, as a new reference; NULL without memory. */
    json_t *(*parse_properties)(const struct http_call *);
    /* Parses the successful response to the call of cloud_write_publish. */
    int (*parse_written)(struct http_call *, struct cloud_object *);
    /* Sets the URL and the headers of a deletion. `version` may be NULL. */
    void (*request_delete)(struct http_call *, const char *key, const char *version);

    /* Each of these carries out the rest of an operation, and ends it. */
    cloud_write_fn *put;       /* with `properties`, `condition` and `checksum` */
    cloud_write_fn *put_part;  /* with `checksum`; sets `part` */
    cloud_write_fn *finish;    /* with `properties`, `condition` and `parts` */
    cloud_write_fn *copy_part; /* optional; sets `part` */
    cloud_write_fn *copy;      /* optional; with `condition` */
    cloud_write_fn *abort;     /* optional, if parts expire by themselves */
};

static inline struct cloud_write *cloud_write_of(const struct http_call *c)
{
    return zc_container_of(c->op, struct cloud_write, op);
}

static inline const struct cloud_write_api *cloud_write_api_of(const struct cloud_write *w)
{
    return cloud_bucket_of(&w->op)->api->write;
}

/* ---- write.c ---- */

/* Ends the operation. A failure has the message of w->call. */
void cloud_write_end(struct cloud_write *w, int err);
/* Sends w->call, which has its URL, headers and body, and continues with next(). */
void cloud_write_send(struct cloud_write *w, int (*check)(struct http_call *), cloud_step_fn *next);
/* Looks up a key into w->found. The response stays in w->call for next(). */
void cloud_write_lookup(struct cloud_write *w, const char *key, cloud_step_fn *next);
/* Sends w->call, which creates or replaces the object. A failure ends the operation. After a success,
 * then() must lead to cloud_write_succeed. */
void cloud_write_publish(struct cloud_write *w, cloud_write_fn *then);
/* Ends the operation with w->written as its result. */
void cloud_write_succeed(struct cloud_write *w);
/* Collects the properties of a PUT, and makes sure that a PUT or FINISH does not replace a bare marker
 * with a file or the reverse. Continues with then(), or ends the operation. */
void cloud_write_prepare(struct cloud_write *w, cloud_write_fn *then);
/* Writes 2 * n random hex digits and a NUL. Returns 0 or -EAGAIN. */
int cloud_random_hex(char *out, size_t n);

/* ---- checksum.c ---- */

/* Refreshes the request and computes w->checksum. Continues with then(), or ends the operation. */
void cloud_write_checksum(struct cloud_write *w, cloud_write_fn *then);

/* ---- properties.c ---- */

/* The properties besides "metadata", up to one without a name. */
extern const struct cloud_property {
    const char *name;
    const char *header;
} cloud_properties[];

/* These return a new reference, or NULL without memory. The first converts zc_req.headers, which may be
 * NULL. The second selects the valid properties that a new object may inherit from `old`, which may be
 * any JSON; `same_bytes` keeps those that describe the content. */
json_t *cloud_properties_from_headers(const char *lines);
json_t *cloud_properties_inherit(const json_t *old, enum zc_keep keep, bool same_bytes);
/* Adds the mark, unless it is "", and a media type if there is none. Returns 0 or -ENOMEM. */
int cloud_properties_complete(json_t *properties, const char *key, const char *mark);

/* ---- upload.c ---- */

cloud_write_fn cloud_upload_begin, cloud_upload_part, cloud_upload_finish, cloud_upload_abort;
/* Ends a PART, after a success with w->part as its result. */
cloud_step_fn cloud_upload_part_end;
/* Parse the ID of an upload into `upload` and `properties`, and zc_req.parts into `parts`. They return
 * 0, -ENOMEM, or -EINVAL: the clients of a gateway can send any text. */
int cloud_upload_parse_id(struct cloud_write *w, const char *id);
int cloud_upload_parse_parts(struct cloud_write *w, const char *lines);

/* ---- remove.c ---- */

cloud_write_fn cloud_remove;

#endif
