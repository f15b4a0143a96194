/* SPDX-License-Identifier: Apache-2.0 */
/* The upload IDs, lists of parts and headers that clients of the S3 gateway send for a source in Google
 * Cloud Storage or Azure. */
#include "backend/cloud/write.h"
#include "base/hex.h"
#include "base/json.h"

#include <string.h>

static void check_properties(const json_t *properties)
{
    if (strpbrk(zc_json_text(properties, "contentType"), "\r\n") ||
        zc_json_at(properties, "metadata." CLOUD_MARK) || zc_json_at(properties, "name"))
        abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    zc_autofree char *text = strndup(size ? (const char *)data : "", size);
    struct cloud_write w = {0};
    if (!text)
        return 0;
    json_auto_t *from_headers = cloud_properties_from_headers(text);
    check_properties(from_headers);
    cloud_upload_parse_id(&w, text);
    check_properties(w.properties);
    cloud_upload_parse_parts(&w, text);
    for (size_t i = 0; i < w.n_parts; i++) {
        uint8_t id[CLOUD_PART_DIGITS_MAX / 2];
        if (!zc_hex_decode(w.parts[i], strlen(w.parts[i]) / 2, ZC_HEX_LOWER_CASE, id))
            abort();
    }
    json_decref(w.properties);
    zc_buf_free(&w.text);
    free(w.parts);
    return 0;
}
