/* SPDX-License-Identifier: Apache-2.0 */
/* Source URLs, credential files and token responses for Google Cloud Storage and Azure. */
#include "backend/azure/internal.h"
#include "backend/gcs/gcs.h"
#include "config/source/source.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    zc_autofree char *text = strndup(size ? (const char *)data : "", size);
    azure_autosettings struct azure_settings settings = {0};
    struct s3_keys *keys = NULL;
    struct zc_source source;
    struct zc_error err;
    if (!text)
        return 0;
    if (zc_source_parse(text, &source, &err) == 0)
        zc_source_free(&source);
    zc_gcs_check_untrusted(text, &err);
    zc_azure_check_untrusted(text, &err);
    azure_sas_expiry_ns(text);
    if (azure_settings_parse(text, &settings, &err) == 0 && settings.sas &&
        strpbrk(settings.sas, " #\r\n"))
        abort();
    if (cloud_token_parse(text, strlen(text), 0, "", &keys, &err) == 0 &&
        strpbrk(keys->secret, "\r\n"))
        abort();
    s3_keys_unref(keys);
    json_decref(s3_jwt_claims(text));
    return 0;
}
