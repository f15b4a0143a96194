/* SPDX-License-Identifier: Apache-2.0 */
/* The properties of a new object: media type, caching headers and user metadata. Both services replace
 * them together with the content, so a write that modifies a file must send them again. */
#include "backend/cloud/write.h"

#include "backend/s3/properties.h"
#include "base/json.h"

#include <errno.h>
#include <strings.h>

#define PROPERTIES_S3_METADATA "x-amz-meta-"
#define PROPERTIES_NO_TYPE "application/octet-stream"

const struct cloud_property cloud_properties[] = {
    {"contentType", "content-type"},         {"contentEncoding", "content-encoding"},
    {"contentLanguage", "content-language"}, {"contentDisposition", "content-disposition"},
    {"cacheControl", "cache-control"},       {0},
};

static bool properties_is_one_of(const char *name, const char *const *names)
{
    while (*names && strcasecmp(name, *names) != 0)
        names++;
    return *names;
}

/* Azure spells '-' as '_', so both spellings are reserved. */
static bool properties_keeps_metadata(const char *name, bool same_bytes)
{
    static const char *const reserved[] = {CLOUD_MARK,     "zcache_id", "hdi_isfolder",
                                           "hdi-isfolder", "",          NULL};
    static const char *const content_specific[] = {"md5chksum",
                                                   "md5",
                                                   "sha1",
                                                   "sha256",
                                                   "mtime",
                                                   "atime",
                                                   "ctime",
                                                   "gcsfuse_mtime",
                                                   "goog-reserved-file-mtime",
                                                   "gcsfuse_symlink_target",
                                                   "goog-reserved-file-is-symlink",
                                                   "is_symlink",
                                                   NULL};
    return !properties_is_one_of(name, reserved) &&
           (same_bytes || !properties_is_one_of(name, content_specific));
}

/* Is the text valid as the value of a header, and not empty? */
static bool properties_is_header_value(const char *text)
{
    for (const unsigned char *c = (const unsigned char *)text; *c; c++) {
        if (*c < ' ' || *c == 0x7f)
            return false;
    }
    return text[0];
}

json_t *cloud_properties_inherit(const json_t *old, enum zc_keep keep, bool same_bytes)
{
    json_auto_t *out = json_pack("{s:{}}", "metadata");
    const char *name;
    json_t *value;
    int r = out ? 0 : -1;
    for (const struct cloud_property *p = cloud_properties; p->name; p++) {
        if (properties_is_header_value(zc_json_text(old, p->name)))
            r |= json_object_set(out, p->name, zc_json_at(old, p->name));
    }
    if (keep == ZC_KEEP_ATTRS) /* it describes the old bytes */
        json_object_del(out, "contentEncoding");
    json_object_foreach(zc_json_at(old, "metadata"), name, value)
    {
        if (json_is_string(value) && properties_keeps_metadata(name, same_bytes))
            r |= json_object_set(zc_json_at(out, "metadata"), name, value);
    }
    return r == 0 ? json_incref(out) : NULL;
}

static int properties_add_header(json_t *to, const char *name, const char *value)
{
    size_t prefix = strlen(PROPERTIES_S3_METADATA);
    if (strncmp(name, PROPERTIES_S3_METADATA, prefix) == 0)
        return json_object_set_new(zc_json_at(to, "metadata"), name + prefix,
                                   zc_json_string(value));
    for (const struct cloud_property *p = cloud_properties; p->name; p++) {
        if (strcmp(name, p->header) == 0)
            return json_object_set_new(to, p->name, zc_json_string(value));
    }
    return 0;
}

json_t *cloud_properties_from_headers(const char *lines)
{
    json_auto_t *given = json_pack("{s:{}}", "metadata");
    zc_autofree char *text = strdup(lines ? lines : "");
    char *rest = text, *line;
    while (given && (line = strsep(&rest, "\n"))) {
        char *separator = strstr(line, ": ");
        if (!separator)
            continue;
        *separator = '\0';
        if (properties_add_header(given, line, separator + 2) < 0)
            return NULL;
    }
    return given && text ? cloud_properties_inherit(given, ZC_KEEP_BYTES, true) : NULL;
}

int cloud_properties_complete(json_t *properties, const char *key, const char *mark)
{
    const char *old_type = zc_json_text(properties, "contentType");
    /* The suffix of an encoded object may name its encoding instead of its type. Google serves an
     * object only decompressed if both are gzip, and no mount could read it. */
    const char *type = zc_json_text(properties, "contentEncoding")[0] ? NULL : s3_type_of(key);
    int r = properties ? 0 : -1;
    /* Both services report PROPERTIES_NO_TYPE for an object that was written without a type. */
    if (!old_type[0] || strcmp(old_type, PROPERTIES_NO_TYPE) == 0)
        r |= json_object_set_new(properties, "contentType",
                                 json_string(type ? type : PROPERTIES_NO_TYPE));
    if (mark[0])
        r |= json_object_set_new(zc_json_at(properties, "metadata"), CLOUD_MARK,
                                 zc_json_string(mark));
    return r == 0 ? 0 : -ENOMEM;
}
