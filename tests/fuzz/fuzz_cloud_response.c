/* SPDX-License-Identifier: Apache-2.0 */
/* Responses of Google Cloud Storage and Azure. The input has header lines, an empty line and a body. */
#include "backend/aws/text.h"
#include "backend/azure/internal.h"
#include "backend/gcs/internal.h"
#include "base/json.h"

static void parse_page(int (*parse)(struct cloud_page *, const char *, size_t), const char *from,
                       const struct zc_buf *body)
{
    struct cloud_page page = {.listing = {.prefix = "d/", .from = from}};
    struct zc_result result = {0};
    if (parse(&page, body->p, body->len) == 0)
        http_listing_finish(&page.listing, &result);
    for (size_t i = 0; i < result.n; i++) {
        const struct zc_entry *e = &result.entries[i];
        if ((!from && !s3_text_name_ok(e->name, strlen(e->name))) ||
            (e->attr.kind == ZC_KIND_DIR) != !e->attr.version[0] ||
            strlen(e->attr.version) > ZC_VERSION_MAX)
            abort();
    }
    cloud_page_free(&page);
}

static int check_key(struct cloud_page *page, const char *key, const struct cloud_object *object)
{
    if (strncmp(key, page->prefix, strlen(page->prefix)) != 0)
        abort();
    return 0;
}

static void parse_keys(int (*parse)(struct cloud_page *, const char *, size_t), bool folders,
                       const struct zc_buf *body)
{
    struct cloud_page page = {.prefix = "d/", .on_object = check_key, .lists_folders = folders};
    parse(&page, body->p, body->len);
    cloud_page_free(&page);
}

/* Properties become header lines and a part of a MIME document. */
static void parse_properties(const struct cloud_write_api *api, const struct http_call *call)
{
    json_auto_t *found = api->parse_properties(call);
    json_auto_t *kept = cloud_properties_inherit(found, ZC_KEEP_BYTES, false);
    if (strpbrk(zc_json_text(kept, "contentType"), "\r\n"))
        abort();
}

static void parse_write_responses(struct http_call *call)
{
    static const enum zc_op ops[] = {ZC_OP_PUT, ZC_OP_PART, ZC_OP_FINISH};
    static const int statuses[] = {201, 400, 403, 404, 409, 412, 429};
    zc_autofree char *token = NULL;
    struct cloud_object object;
    call->kind = HTTP_CALL_POST;
    gcs_parse_rewrite(call, &object, &token);
    azure_parse_block_length(call->body.p, call->body.len);
    parse_properties(&gcs_write_api, call);
    parse_properties(&azure_write_api, call);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ops) * ZC_ARRAY_SIZE(statuses); i++) {
        call->op->req->op = ops[i % ZC_ARRAY_SIZE(ops)];
        call->http.status = statuses[i / ZC_ARRAY_SIZE(ops)];
        azure_parse_written(call, &object);
        gcs_error(call);
        azure_error(call);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cloud_bucket bucket = {.name = "bucket", .store.endpoint = "http://store.test"};
    struct zc_req req = {0};
    struct http_op op = {.store = &bucket.store, .req = &req};
    struct http_call call = {.op = &op};
    struct cloud_object object;
    const uint8_t *end = size ? memmem(data, size, "\n\n", 2) : NULL;
    if (!end)
        return 0;
    for (const uint8_t *c = data; c <= end; c++)
        zc_buf_addc(&call.response_headers, (char)(*c == '\n' ? 0 : *c));
    zc_buf_add(&call.body, end + 2, size - (size_t)(end + 2 - data));

    parse_page(azure_parse_page, NULL, &call.body);
    parse_page(gcs_parse_page, NULL, &call.body);
    parse_page(gcs_parse_page, "a", &call.body);
    parse_keys(azure_parse_page, false, &call.body);
    parse_keys(gcs_parse_page, false, &call.body);
    parse_keys(gcs_parse_page, true, &call.body);
    azure_parse_lookup(&call, &object);
    gcs_parse_lookup(&call, &object);
    gcs_parse_download(&call, &object);
    for (call.http.status = 400; call.http.status <= 404; call.http.status++) {
        gcs_has_evidence(&call);
        gcs_error(&call);
        azure_error(&call);
    }
    parse_write_responses(&call);
    zc_buf_free(&call.response_headers);
    zc_buf_free(&call.body);
    return 0;
}
