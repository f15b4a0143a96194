/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The strings that identify a multipart upload and its parts, which callers keep between requests.
 * If an upload was started with checksums, every part must have one, and the completion request
 * must list them all.
 */
#include "backend/s3/body.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

bool s3_upload_begins_sums(const struct s3 *s, enum zc_keep keep)
{
    /* An upload that may copy parts gets none: not every store returns a copied part's checksum. */
    return s3_needs_payload_protection(s) && atomic_load(&s->guard) != S3_GUARD_SIGNATURE &&
           !atomic_load(&s->omits_part_sums) && keep != ZC_KEEP_BYTES;
}

bool s3_upload_name(const struct s3_call *c, char *id, size_t size)
{
    size_t n = strlen(id);
    if (!c->begins_sums)
        return true;
    if (!c->response.sum.parts || n + 2 > size)
        return false;
    memmove(id + 1, id, n + 1);
    id[0] = ' ';
    return true;
}

const char *s3_upload_id(const char *name)
{
    return name + (name[0] == ' ');
}

enum s3_sum_rule s3_upload_rule(const char *name)
{
    return name[0] == ' ' ? S3_SUM_ALWAYS : S3_SUM_NEVER;
}

int s3_part_text(struct s3_call *c)
{
    char *etag = c->response.etag;
    size_t n = strlen(etag), room = sizeof(c->response.etag) - n;
    const char *sum = c->request_body ? c->request_body->crc32c : "";
    /* The ETag is later embedded in a line of text and in XML. */
    if (!n || strpbrk(etag, "<& ") || strlen(sum) + 2 > room)
        return zc_error_set(&c->message, -EBADMSG,
                            "s3://%s/%.300s: the response to a part has no valid ETag",
                            c->s3->bucket, c->key);
    if (sum[0])
        snprintf(etag + n, room, " %s", sum);
    return 0;
}

const char *s3_part_line(const char *line, unsigned *number)
{
    size_t n = line[0] == '#' ? strspn(line + 1, "0123456789") : 0;
    ++*number;
    if (n == 0 || line[n + 1] != ' ')
        return line;
    *number = (unsigned)strtoul(line + 1, NULL, 10);
    return line + n + 2;
}

char *s3_parts_xml(const char *parts, size_t *len)
{
    zc_autobuf struct zc_buf t = {0};
    unsigned i = 0;
    zc_buf_adds(&t, "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
    for (const char *at = parts, *end; (end = strchr(at, '\n')); at = end + 1) {
        at = s3_part_line(at, &i);
        int n = (int)strcspn(at, " \n");
        zc_buf_addf(&t, "<Part><PartNumber>%u</PartNumber><ETag>%.*s</ETag>", i, n, at);
        if (at[n] == ' ')
            zc_buf_addf(&t, "<ChecksumCRC32C>%.*s</ChecksumCRC32C>", (int)(end - at) - n - 1,
                        at + n + 1);
        zc_buf_adds(&t, "</Part>");
    }
    zc_buf_adds(&t, "</CompleteMultipartUpload>");
    *len = t.len;
    return zc_buf_steal(&t);
}
