/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The evidence that each WebHDFS response must carry. A success needs the operation's own result,
 * and an error needs a RemoteException or the marks of Hadoop's authentication filter. Any other
 * response is foreign: a temporary failure that proves nothing about a file.
 *
 * Some operations succeed with an empty body, which leaves only Hadoop's headers as evidence. If a
 * gateway strips those from all responses, such a success is unproven. The caller of RENAME then
 * checks the outcome, as the callers of CREATE, APPEND and CONCAT always do.
 */
#include "backend/hdfs/evidence.h"

#include "net/client/foreign.h"
#include "net/client/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define EVIDENCE_PARSE_MAX (4 * ZC_KIB) /* a longer document is parsed only by its decoder */

static const struct operation {
    const char *name, *method;
    const char *member;    /* the JSON member that has the result, or NULL */
    bool empty;            /* a success may have no body */
    bool data;             /* a success has the file's data */
    int redirected_status; /* status of a successful second step; 0: there is no redirect */
} operations[] = {
    {"GETFILESTATUS", "GET", "\"FileStatus\""},
    {"OPEN", "GET", .data = true, .redirected_status = 200},
    {"LISTSTATUS", "GET", "\"FileStatuses\""},
    {"LISTSTATUS_BATCH", "GET", "\"FileStatuses\""},
    {"GET_BLOCK_LOCATIONS", "GET", "\"LocatedBlocks\""},
    {"GETXATTRS", "GET", "\"XAttrs\""},
    {"GETACLSTATUS", "GET", "\"AclStatus\""},
    {"GETDELEGATIONTOKEN", "GET", "\"Token\""},
    {"RENEWDELEGATIONTOKEN", "PUT", "\"long\""},
    {"CREATE", "PUT", .redirected_status = 201},
    {"APPEND", "POST", .redirected_status = 200},
    {"CONCAT", "POST", .empty = true},
    {"MKDIRS", "PUT", "\"boolean\""},
    {"DELETE", "DELETE", "\"boolean\""},
    {"RENAME", "PUT", "\"boolean\"", .empty = true}, /* only HttpFS returns a boolean */
    {"SETREPLICATION", "PUT", "\"boolean\""},
    {"SETPERMISSION", "PUT", .empty = true},
    {"SETOWNER", "PUT", .empty = true},
    {"SETTIMES", "PUT", .empty = true},
    {"SETXATTR", "PUT", .empty = true},
    {"SETACL", "PUT", .empty = true},
    {"REMOVEACL", "PUT", .empty = true},
};

static const struct operation *operation_find(const char *name)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(operations); i++) {
        if (strcmp(name, operations[i].name) == 0)
            return &operations[i];
    }
    abort(); /* every operation that the backend sends has a row */
}

const char *hdfs_method(const char *op)
{
    return operation_find(op)->method;
}

/* ---- headers ---- */

static bool text_starts(const char *text, size_t n, const char *prefix)
{
    return n >= strlen(prefix) && strncasecmp(text, prefix, strlen(prefix)) == 0;
}

static bool text_contains(const char *text, size_t n, const char *part)
{
    return n > 0 && memmem(text, n, part, strlen(part));
}

void hdfs_headers_add(struct hdfs_headers *headers, const char *line, size_t n)
{
    const char *v;
    size_t len;
    if (text_starts(line, n, "HTTP/")) {
        *headers = (struct hdfs_headers){0};
    } else if (zc_http_header_is(line, n, "Content-Type", &v, &len)) {
        bool bytes = text_starts(v, len, "application/octet-stream");
        headers->content = bytes ? HDFS_CONTENT_BYTES : HDFS_CONTENT_OTHER;
    } else if (zc_http_header_is(line, n, "Pragma", &v, &len)) {
        headers->pragma = true;
    } else if (zc_http_header_is(line, n, "Expires", &v, &len)) {
        headers->expires = true;
    } else if (zc_http_header_is(line, n, "Set-Cookie", &v, &len)) {
        headers->auth_cookie |= text_starts(v, len, "hadoop.auth=");
    } else if (zc_http_header_is(line, n, "Location", &v, &len)) {
        const char *query = memchr(v, '?', len); /* a login page has the original URL there */
        headers->webhdfs_location =
            text_contains(v, query ? (size_t)(query - v) : len, "/webhdfs/");
    } else if (zc_http_header_is(line, n, "WWW-Authenticate", &v, &len)) {
        headers->negotiate |= text_starts(v, len, "negotiate");
    }
}

/* ---- successes ---- */

static bool success_has_data(const struct zc_http *http, const struct hdfs_headers *headers)
{
    return http->status == 200 &&
           (headers->content == HDFS_CONTENT_BYTES ||
            (headers->content == HDFS_CONTENT_UNTYPED && http->content_length > 0));
}

bool hdfs_is_file_data(const struct zc_http *http, const struct hdfs_headers *headers,
                       uint64_t length)
{
    return success_has_data(http, headers) &&
           (http->content_length < 0 || (uint64_t)http->content_length == length);
}

static bool success_has_member(const struct zc_buf *body, const char *member)
{
    if (!member || !text_contains(body->p, body->len, member))
        return false;
    if (body->len > EVIDENCE_PARSE_MAX)
        return body->p[0] == '{';
    json_auto_t *doc = json_loadb(body->p, body->len, JSON_ALLOW_NUL, NULL);
    return json_is_object(doc);
}

static enum hdfs_verdict success_judge(const struct hdfs_response *r)
{
    const struct operation *op = operation_find(r->op);
    bool hadoop_headers = r->headers->pragma && r->headers->expires;
    int status = r->http->status;
    if (op->data && success_has_data(r->http, r->headers))
        return HDFS_SUCCEEDED;
    if (r->redirected) {
        /* HttpFS may return the new file's location. */
        bool plausible = r->body->len == 0 || success_has_member(r->body, "\"Location\"");
        return !op->data && status == op->redirected_status && plausible ? HDFS_UNPROVEN
                                                                         : HDFS_FAILED;
    }
    if (status == 307 && op->redirected_status && r->headers->webhdfs_location)
        return HDFS_SUCCEEDED;
    if (status == 200 && success_has_member(r->body, op->member)) {
        if (r->sees_hadoop_headers)
            atomic_store(r->sees_hadoop_headers, hadoop_headers);
        return HDFS_SUCCEEDED;
    }
    if (status != 200 || !op->empty || r->body->len > 0)
        return HDFS_FAILED;
    if (hadoop_headers)
        return r->headers->content == HDFS_CONTENT_BYTES ? HDFS_SUCCEEDED : HDFS_UNPROVEN;
    return r->sees_hadoop_headers && atomic_load(r->sees_hadoop_headers) ? HDFS_FAILED
                                                                         : HDFS_UNPROVEN;
}

/* ---- failures ---- */

/* Describes a response that has neither a result nor a RemoteException. */
static void failure_describe(const struct hdfs_response *r, struct hdfs_fault *fault)
{
    struct zc_error why = {0};
    int status = r->http->status;
    if (status == 401 && r->headers->negotiate)
        zc_error_set(&why, -EACCES, "the server wants a Kerberos login (HTTP status 401)");
    else if ((status == 401 || status == 403) && r->headers->auth_cookie)
        zc_error_set(&why, -EACCES, "the server rejects the login (HTTP status %d)", status);
    else if (text_contains(r->body->p, r->body->len, "Hadoop IPC port"))
        zc_error_set(&why, -EREMOTE,
                     "this is Hadoop's RPC port; webhdfs:// needs the HTTP port (by default 9870, "
                     "or 50071 on a Router), or write hdfs://");
    else
        zc_foreign_error(r->http->url, status, "a WebHDFS response", &why);
    fault->err = why.code;
    fault->other_node = why.code != -EACCES;
    fault->auth = status == 401;
    snprintf(fault->text, sizeof(fault->text), "%.300s%s", why.text,
             fault->auth && !r->headers->negotiate
                 ? "; a gateway's password or token goes in --hdfs-login"
                 : "");
}

enum hdfs_verdict hdfs_judge(const struct hdfs_response *response, struct hdfs_fault *fault)
{
    enum hdfs_verdict verdict = success_judge(response);
    *fault = (struct hdfs_fault){0};
    if (verdict == HDFS_FAILED &&
        !hdfs_fault_of(response->http->status, response->body->p, response->body->len, fault))
        failure_describe(response, fault);
    return verdict;
}
