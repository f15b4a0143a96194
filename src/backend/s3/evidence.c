/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rules that tell a response of the store from a foreign one, such as a proxy's login page.
 * Operations see the outcome only of responses that pass them.
 *
 * Evidence is an S3 document, a request ID, or an ETag in S3's form. Some stores send no request
 * IDs, and some proxies remove them. Each listing shows whether that is so, and only then does a
 * response count that merely has the form which S3 specifies.
 */
#include "backend/s3/internal.h"

#include <ctype.h>

#define MD5_DIGITS 32

void s3_evidence_add_body(struct s3_response *a, const char *p, size_t n)
{
    size_t len = strlen(a->start);
    for (size_t i = 0; i < n && len < sizeof(a->start) - 1; i++) {
        /* A slow request is kept alive with any amount of whitespace. */
        if (isgraph((unsigned char)p[i]))
            a->start[len++] = p[i];
        else if (len && a->start[len - 1] != ' ')
            a->start[len++] = ' ';
    }
}

/* Is the body XML, with a root element whose name ends in `suffix`? */
static bool root_ends_in(const struct s3_response *a, const char *suffix)
{
    const char *tag = a->start[0] == '<' ? a->start : NULL;
    while (tag && (tag[1] == '?' || tag[1] == '!'))
        tag = strchr(tag + 1, '<');
    if (!tag)
        return false;
    size_t len = strcspn(tag, " />"), n = strlen(suffix);
    return len > n && memcmp(tag + len - n, suffix, n) == 0;
}

static bool has_document(const struct s3_response *a)
{
    return root_ends_in(a, "Result") || root_ends_in(a, "Error") || root_ends_in(a, "Tagging") ||
           root_ends_in(a, "VersioningConfiguration") || root_ends_in(a, "MultipartUpload");
}

/* Web servers give their pages ETags too, but derive them from time and size. */
static bool has_s3_etag(const struct s3_response *a)
{
    const char *etag = a->etag;
    size_t n = strlen(etag);
    s3_text_etag(&etag, &n);
    return strspn(etag, "0123456789abcdefABCDEF") == MD5_DIGITS;
}

static bool form_suffices(const struct s3_call *c)
{
    return !atomic_load(&c->s3->sends_request_ids);
}

static bool method_is(const struct s3_call *c, const char *method)
{
    return strcmp(c->method, method) == 0;
}

static bool error_has_evidence(const struct s3_call *c)
{
    const struct s3_response *a = &c->response;
    int status = c->http.status;
    if (c->xml.code[0] || a->region[0])
        return true;
    if (a->start[0])
        return false;
    if (a->has_request_id)
        return true;
    if (a->is_html)
        return false;
    if (method_is(c, "HEAD"))
        return a->is_xml || (form_suffices(c) && status != 302 && status != 303);
    return form_suffices(c) && (status == 304 || status == 412 || status == 416 || status == 501);
}

/* An object can have any content, so only the headers count. */
static bool object_has_evidence(const struct s3_call *c)
{
    const struct s3_response *a = &c->response;
    /* Web frameworks use the MD5 of a generated page as its ETag, but give it no time. */
    if (a->has_request_id || a->region[0] || (has_s3_etag(a) && a->modified_ns))
        return true;
    if (c->if_match && s3_same_etag(c->if_match, strlen(c->if_match), a->etag))
        return true;
    return form_suffices(c) && (a->etag[0] || a->modified_ns);
}

static bool success_has_evidence(const struct s3_call *c)
{
    const struct s3_response *a = &c->response;
    if (method_is(c, "HEAD") || c->len)
        return object_has_evidence(c);
    /* A page has a request ID if the proxy keeps it in a bucket. */
    if (a->start[0])
        return has_document(a) || (a->has_request_id && !a->is_html);
    if (a->has_request_id)
        return true;
    if (method_is(c, "PUT"))
        return has_s3_etag(a) || (form_suffices(c) && a->etag[0]);
    return method_is(c, "DELETE") && form_suffices(c) && c->http.status == 204;
}

/* The target of a redirect can deliver an object or reject its version, but its other errors say
   nothing about the store or the credentials. */
static bool redirected_has_evidence(const struct s3_call *c)
{
    const struct s3_response *a = &c->response;
    if (!s3_ok(c->http.status))
        return c->http.status == 412 || c->http.status == 416;
    if (c->if_match && s3_same_etag(c->if_match, strlen(c->if_match), a->etag))
        return true;
    return (a->etag[0] || a->modified_ns) && (c->redirect.from_store || !a->is_html);
}

bool s3_evidence_found(const struct s3_call *c)
{
    if (c->redirect.url)
        return redirected_has_evidence(c);
    return s3_ok(c->http.status) ? success_has_evidence(c) : error_has_evidence(c);
}

void s3_evidence_learn(const struct s3_call *listing)
{
    atomic_store(&listing->s3->bucket_seen, true);
    atomic_store(&listing->s3->sends_request_ids, listing->response.has_request_id);
    if (listing->response.from_rclone)
        atomic_store(&listing->s3->names_markers, true);
    /* Google documents that its multipart uploads have no preconditions. */
    if (listing->response.from_google)
        s3_capability_set(&listing->s3->capabilities, S3_CAP_COMPLETE_IF_NONE_MATCH, ZC_S3_IGNORED);
}
