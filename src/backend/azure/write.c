/* SPDX-License-Identifier: Apache-2.0 */
/* Put Blob, Put Block List and Delete Blob; blocks.c uploads the blocks. Copy Blob is not used, because
 * it may be asynchronous, and then empties its destination first. */
#include "backend/azure/internal.h"

#include "base/json.h"

#include <ctype.h>
#include <errno.h>
#include <strings.h>

#define WRITE_METADATA "x-ms-meta-"

static const char *write_name_problem(const char *key)
{
    if (azure_classify(key) == CLOUD_KEY_AMBIGUOUS)
        return "Azure drops trailing dots, and turns '\\' into '/'";
    for (const unsigned char *c = (const unsigned char *)key; *c; c++) {
        if (*c < ' ' || *c == 0x7f)
            return "Azure allows no control characters in names";
    }
    return NULL;
}

static json_t *write_parse_properties(const struct http_call *c)
{
    const struct zc_buf *lines = &c->response_headers;
    json_auto_t *out = json_pack("{s:{}}", "metadata");
    int r = out ? 0 : -1;
    for (const struct cloud_property *p = cloud_properties; p->name; p++)
        r |= json_object_set_new(out, p->name, zc_json_string(http_response_header(c, p->header)));
    for (size_t at = 0; at < lines->len; at += strlen(lines->p + at) + 1) {
        const char *line = lines->p + at, *colon = strchr(line, ':');
        if (!colon || strncasecmp(line, WRITE_METADATA, strlen(WRITE_METADATA)) != 0)
            continue;
        line += strlen(WRITE_METADATA);
        zc_autofree char *name = strndup(line, (size_t)(colon - line));
        r |= json_object_set_new(zc_json_at(out, "metadata"), name,
                                 zc_json_string(colon + 1 + strspn(colon + 1, " \t")));
    }
    return r == 0 ? json_incref(out) : NULL;
}

/* Adds a header that the request does not have yet. curl would omit an empty one, and the service
 * trims a value before it checks the signature. */
static void write_add_header(struct http_call *c, const char *prefix, const char *name,
                             const char *value)
{
    zc_autofree char *header = zc_text_format("%s%s", prefix, name), *copy = strdup(value);
    if (!header || !copy) {
        c->headers.failed = true;
        return;
    }
    zc_text_one_line(copy);
    const char *text = copy;
    size_t n = strlen(copy);
    zc_text_trim(&text, &n);
    if (n && !http_request_header(c, header)[0])
        http_call_header(c, "%s: %.*s", header, (int)n, text);
}

/* The name of metadata must be a C# identifier. */
static void write_add_metadata(struct http_call *c, const char *name, const char *value)
{
    zc_autofree char *valid =
        zc_text_format("%s%s", isdigit((unsigned char)name[0]) ? "_" : "", name);
    for (char *at = valid; at && *at; at++) {
        if (!isascii((unsigned char)*at) || !isalnum((unsigned char)*at))
            *at = '_';
    }
    if (!valid)
        c->headers.failed = true;
    else if (strcasecmp(valid, AZURE_FOLDER) != 0)
        write_add_header(c, WRITE_METADATA, valid, value);
}

/* Starts a request that replaces the blob. */
static void write_start(struct cloud_write *w)
{
    struct http_call *c = &w->call;
    json_t *value, *metadata = zc_json_at(w->properties, "metadata");
    const char *name;
    http_call_init(c, &w->op, HTTP_CALL_PUT);
    azure_request_object(c, w->key, w->condition && w->condition[0] ? w->condition : NULL);
    if (w->condition && !w->condition[0])
        http_call_header(c, "If-None-Match: *");
    for (const struct cloud_property *p = cloud_properties; p->name; p++)
        write_add_header(c, "x-ms-blob-", p->header, zc_json_text(w->properties, p->name));
    write_add_metadata(c, CLOUD_MARK,
                       zc_json_text(metadata, CLOUD_MARK)); /* first, so that it wins */
    json_object_foreach(metadata, name, value)
        write_add_metadata(c, name, json_string_value(value));
    if (w->is_marker)
        http_call_header(c, WRITE_METADATA AZURE_FOLDER ": true");
}

static void write_put(struct cloud_write *w)
{
    write_start(w);
    http_call_header(&w->call, "x-ms-blob-type: BlockBlob");
    azure_send_file(w);
    cloud_write_publish(w, cloud_write_succeed);
}

/* <Latest> could select a committed block of another writer. */
static void write_finish(struct cloud_write *w)
{
    struct zc_buf *text = &w->call.text;
    write_start(w);
    zc_buf_adds(&w->call.url, "?comp=blocklist");
    http_call_header(&w->call, "Content-Type: application/xml");
    zc_buf_adds(text, "<?xml version=\"1.0\" encoding=\"utf-8\"?><BlockList>");
    for (size_t i = 0; i < w->n_parts; i++) {
        if (strcmp(w->parts[i], AZURE_EMPTY_PART) == 0)
            continue;
        zc_buf_adds(text, "<Uncommitted>");
        azure_add_block_id(text, w->parts[i]);
        zc_buf_adds(text, "</Uncommitted>");
    }
    zc_buf_adds(text, "</BlockList>");
    w->call.slow = true;
    cloud_write_publish(w, cloud_write_succeed);
}

const struct cloud_write_api azure_write_api = {
    .checksum = "crc64nvme",
    .name_problem = write_name_problem,
    .parse_properties = write_parse_properties,
    .parse_written = azure_parse_written,
    .request_delete = azure_request_object,
    .put = write_put,
    .put_part = azure_put_block,
    .copy_part = azure_put_block,
    .finish = write_finish,
};
