/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Multipart uploads. Neither service has a request that starts one, and both take the object's
 * properties only at the end. An upload's ID therefore consists of random digits and of those
 * properties, in hex. The text of a part is its ID in quotes, the form that the S3 gateway expects.
 *
 * A part that is sent again gets a new ID, so a late request cannot change what a FINISH names.
 */
#include "backend/cloud/write.h"

#include "base/hex.h"
#include "base/json.h"

#include <errno.h>
#include <string.h>

#define UPLOAD_GATEWAY_ID_MAX 2000

/* ---- BEGIN ---- */

static int upload_make_id(struct cloud_write *w)
{
    const struct zc_req *req = w->op.req;
    zc_autofree char *json = zc_json_line(json_incref(w->properties));
    size_t n = json ? strlen(json) : 0, digits = CLOUD_UPLOAD_DIGITS + 2 * n;
    if (!json || zc_buf_reserve(&w->text, digits + 1) < 0)
        return -ENOMEM;
    /* Only the gateway passes headers, or copies without a version. It has another way to upload. */
    if ((req->headers || (req->source && !req->version)) && digits > UPLOAD_GATEWAY_ID_MAX)
        return zc_error_set(&w->call.message, -ENOTSUP,
                            "the metadata does not fit into an upload ID");
    int r = cloud_random_hex(w->text.p, CLOUD_UPLOAD_DIGITS / 2);
    zc_hex(w->text.p + CLOUD_UPLOAD_DIGITS, json, n);
    w->op.req->result.text = w->text.p;
    return r;
}

static void upload_begin_new(struct cloud_write *w)
{
    w->properties = cloud_properties_from_headers(w->op.req->headers);
    cloud_write_end(w, upload_make_id(w));
}

static void upload_begin_found(struct cloud_write *w, int err)
{
    const struct zc_req *req = w->op.req;
    if (err == 0 && w->found.attr.kind == ZC_KIND_DIR)
        err = -ENOENT;
    if (!w->source && (err == -ENOENT || err == -EACCES)) {
        upload_begin_new(w);
        return;
    }
    /* An empty source is never read, so nothing else would check its version. */
    if (err == 0 && w->source && req->version && strcmp(req->version, w->found.version) != 0)
        err = zc_error_set(&w->call.message, -ESTALE, "the source has changed in the store");
    if (err == 0) {
        json_auto_t *old = cloud_write_api_of(w)->parse_properties(&w->call);
        w->properties = old ? cloud_properties_inherit(old, req->keep, w->source) : NULL;
        err = upload_make_id(w);
    }
    cloud_write_end(w, err);
}

void cloud_upload_begin(struct cloud_write *w)
{
    if (w->op.req->keep == ZC_KEEP_NONE)
        upload_begin_new(w);
    else
        cloud_write_lookup(w, w->source ? w->source : w->key, upload_begin_found);
}

/* ---- the state that callers keep ---- */

int cloud_upload_parse_id(struct cloud_write *w, const char *id)
{
    size_t digits = strlen(id), random = CLOUD_UPLOAD_DIGITS / 2;
    if (digits <= CLOUD_UPLOAD_DIGITS || digits % 2)
        return -EINVAL;
    zc_autofree char *bytes = malloc(digits / 2);
    if (!bytes)
        return -ENOMEM;
    if (!zc_hex_decode(id, digits / 2, ZC_HEX_LOWER_CASE, bytes))
        return -EINVAL;
    json_auto_t *given = json_loadb(bytes + random, digits / 2 - random, 0, NULL);
    if (!given)
        return -EINVAL;
    memcpy(w->upload, id, CLOUD_UPLOAD_DIGITS);
    w->properties = cloud_properties_inherit(given, ZC_KEEP_BYTES, true);
    return w->properties ? 0 : -ENOMEM;
}

int cloud_upload_parse_parts(struct cloud_write *w, const char *lines)
{
    size_t capacity = 0;
    if (zc_buf_adds(&w->text, lines) < 0)
        return -ENOMEM;
    for (char *at = w->text.p; *at;) {
        if (*at == '#') /* the part's number, which adds nothing to the order of the lines */
            at += 1 + strspn(at + 1, "0123456789 ");
        size_t n = *at == '"' ? strspn(++at, "0123456789abcdef") : 0;
        if (n == 0 || n % 2 || n > CLOUD_PART_DIGITS_MAX || strncmp(at + n, "\"\n", 2) != 0)
            return -EINVAL;
        if (!zc_grow(w->parts, capacity, w->n_parts + 1))
            return -ENOMEM;
        w->parts[w->n_parts++] = at;
        at[n] = '\0';
        at += n + 2;
    }
    return w->n_parts ? 0 : -EINVAL;
}

/* Ends the operation and returns false if the request names no upload. */
static bool upload_open(struct cloud_write *w)
{
    int r = cloud_upload_parse_id(w, w->op.req->upload);
    if (r == -EINVAL)
        r = w->op.req->op == ZC_OP_ABORT ? 0 : -ENOENT;
    else if (r == 0)
        return true;
    cloud_write_end(w, r);
    return false;
}

/* ---- PART, FINISH and ABORT ---- */

void cloud_upload_part_end(struct cloud_write *w, int err)
{
    if (err == 0)
        err = zc_buf_addf(&w->text, "\"%s\"", w->part);
    w->op.req->result.text = w->text.p;
    cloud_write_end(w, err);
}

void cloud_upload_part(struct cloud_write *w)
{
    const struct cloud_write_api *api = cloud_write_api_of(w);
    if (!upload_open(w))
        return;
    if (!w->source)
        cloud_write_checksum(w, api->put_part);
    else if (api->copy_part)
        api->copy_part(w);
    else
        cloud_write_end(w, -ENOTSUP);
}

void cloud_upload_finish(struct cloud_write *w)
{
    if (!upload_open(w))
        return;
    int r = cloud_upload_parse_parts(w, w->op.req->parts);
    if (r < 0)
        cloud_write_end(w, r);
    else
        cloud_write_prepare(w, cloud_write_api_of(w)->finish);
}

void cloud_upload_abort(struct cloud_write *w)
{
    if (!upload_open(w))
        return;
    if (cloud_write_api_of(w)->abort)
        cloud_write_api_of(w)->abort(w);
    else
        cloud_write_end(w, 0);
}
