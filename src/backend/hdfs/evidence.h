/* SPDX-License-Identifier: Apache-2.0 */
/* The rules that tell a WebHDFS response from a foreign one, such as a proxy's login page. These
 * functions run on any thread and never block. */
#ifndef ZC_BACKEND_HDFS_EVIDENCE_H
#define ZC_BACKEND_HDFS_EVIDENCE_H

#include "backend/hdfs/json.h"
#include "base/buf.h"
#include "net/client/net.h"

#include <stdatomic.h>

/* The properties of a response's headers that matter as evidence. */
struct hdfs_headers {
    enum { HDFS_CONTENT_UNTYPED, HDFS_CONTENT_BYTES, HDFS_CONTENT_OTHER } content;
    bool pragma, expires;  /* Hadoop's HTTP server sends both, to forbid caching */
    bool auth_cookie;      /* Hadoop's authentication filter sets or clears its cookie */
    bool webhdfs_location; /* the Location is a WebHDFS URL */
    bool negotiate;        /* the server offers Kerberos authentication */
};

struct hdfs_response {
    const char *op;  /* the WebHDFS operation */
    bool redirected; /* the request was the second step of OPEN, CREATE or APPEND */
    const struct zc_http *http;
    const struct hdfs_headers *headers;
    const struct zc_buf *body;
    /* The source's record of whether Hadoop's caching headers reach this machine; may be NULL. */
    atomic_bool *sees_hadoop_headers;
};

enum hdfs_verdict {
    HDFS_FAILED, /* an error of HDFS, or a foreign response */
    HDFS_SUCCEEDED,
    HDFS_UNPROVEN, /* an empty success, which a proxy might have sent as well */
};

/* Returns the HTTP method of an operation. */
const char *hdfs_method(const char *op);
/* Records one header line. A status line resets the record. */
void hdfs_headers_add(struct hdfs_headers *headers, const char *line, size_t n);
/* Judges a complete response. With HDFS_FAILED, *fault describes the error. */
enum hdfs_verdict hdfs_judge(const struct hdfs_response *response, struct hdfs_fault *fault);
/* Returns true if the body that follows these headers is the requested `length` bytes of a file. */
bool hdfs_is_file_data(const struct zc_http *http, const struct hdfs_headers *headers,
                       uint64_t length);

#endif
