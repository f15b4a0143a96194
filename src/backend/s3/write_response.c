/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parser for responses to write requests.
 *
 * If a request takes long, the store sends status 200 at once, then whitespace until it has the
 * result, which may be an error. So a response is a success only if its body is a complete document
 * whose root element ends in "Result", or that has a result and is not an error: the SDKs ignore
 * the name of the root element, and rclone uses another one.
 */
#include "backend/s3/write.h"

#include "backend/layers/layers.h"
#include "base/date.h"
#include "base/xml.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>

struct result_parser {
    struct s3_result *out;
    char modified[40];
    bool good;
};

/* Stores one XML element. A value that is too long, or is not valid in a header, makes the response
 * malformed. */
static int result_element(void *user, const char *path, const char *text)
{
    struct result_parser *p = user;
    const struct {
        const char *name;
        char *field;
        size_t size;
    } fields[] = {
        {"UploadId", p->out->upload, sizeof(p->out->upload)},
        {"ETag", p->out->etag, sizeof(p->out->etag)},
        {"LastModified", p->modified, sizeof(p->modified)},
    };
    const char *name = strchr(path, '/');
    size_t n = strlen(path);
    if (!name) {
        bool has_result = p->out->upload[0] || p->out->etag[0];
        p->good = (n > 6 && strcmp(path + n - 6, "Result") == 0) ||
                  (has_result && strcmp(path, "Error") != 0);
        return 0;
    }
    for (size_t i = 0; i < ZC_ARRAY_SIZE(fields); i++) {
        if (strcmp(name + 1, fields[i].name) != 0 || fields[i].field[0])
            continue;
        if (strlen(text) >= fields[i].size)
            return -EBADMSG;
        for (const char *s = text; *s; s++)
            if ((unsigned char)*s <= 0x20 || *s == 0x7f)
                return -EBADMSG;
        strcpy(fields[i].field, text);
    }
    return 0;
}

int s3_result_parse(const char *s, size_t n, struct s3_result *out)
{
    *out = (struct s3_result){0};
    struct result_parser p = {.out = out};
    int r = n <= S3_ERROR_BODY ? zc_xml_read(s, n, result_element, &p) : -EBADMSG;
    if (r < 0 || !p.good)
        return r == -ENOMEM ? r : -EBADMSG;
    if (zc_date_parse(p.modified, strlen(p.modified), &out->modified_ns) < 0)
        out->modified_ns = 0;
    return 0;
}

int s3_result_data(struct s3_call *c, const void *p, size_t n)
{
    const char *s = p;
    /* Skip the keep-alive whitespace, which may not precede an XML declaration. */
    while (c->body.len == 0 && n && isspace((unsigned char)*s)) {
        s++;
        n--;
    }
    zc_buf_add(&c->body, s, ZC_MIN(n, S3_ERROR_BODY + 1 - ZC_MIN(c->body.len, S3_ERROR_BODY + 1)));
    return c->body.failed ? -ENOMEM : 0;
}

int s3_result_of(struct s3_call *c, struct s3_result *out)
{
    const char *text = c->body.p ? c->body.p : "";
    int r = s3_result_parse(text, c->body.len, out);
    if (r != -EBADMSG)
        return r;
    if (s3_xml_error_parse(text, c->body.len, &c->xml) == 0) {
        c->error_in_body = true;
        return s3_call_error(c, 0);
    }
    return zc_error_set(&c->message, r,
                        "s3://%s/%.300s: malformed response to a write, whose outcome is unknown",
                        c->s3->bucket, c->key);
}

bool s3_result_is_lost(const struct s3_call *c, int err)
{
    int status = c->http.status;
    if (!zc_error_is_retryable(err) || err == -ECONNREFUSED || err == -EHOSTUNREACH)
        return err == -ECANCELED && status == 0;
    return status < 300 || status == 502 || status == 504 || (c->foreign && status >= 500);
}

struct zc_attr s3_write_attr(struct s3 *s, const char *etag, int64_t modified_ns, bool exact,
                             uint64_t size, char version[ZC_VERSION_MAX + 1])
{
    size_t n = strlen(etag);
    s3_etags_record(s->etags, etag, n, exact ? modified_ns : 0, size, false);
    s3_etags_version(s->etags, etag, n, modified_ns, size, version);
    return http_attr(version, size, modified_ns, false);
}
