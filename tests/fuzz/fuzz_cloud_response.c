/* SPDX-License-Identifier: Apache-2.0 */
/* Responses of Google Cloud Storage and Azure. The input has header lines, an empty line and a body. */
#include "backend/aws/text.h"
#include "backend/azure/internal.h"
#include "backend/gcs/internal.h"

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

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cloud_bucket bucket = {.name = "bucket", .store.endpoint = "http://store.test"};
    struct http_op op = {.store = &bucket.store};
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
    azure_parse_lookup(&call, &object);
    gcs_parse_lookup(&call, &object);
    gcs_parse_download(&call, &object);
    for (call.http.status = 400; call.http.status <= 404; call.http.status++) {
        gcs_has_evidence(&call);
        gcs_error(&call);
        azure_error(&call);
    }
    zc_buf_free(&call.response_headers);
    zc_buf_free(&call.body);
    return 0;
}
