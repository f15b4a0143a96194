/* SPDX-License-Identifier: Apache-2.0 */
/* The decoders for the requests of the Node and Controller services. The field numbers are
 * those of csi.proto in https://github.com/container-storage-interface/spec. */
#include "control/csi/request.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#define REQUEST_MAP_MAX 256 /* entries */

enum {
    PUBLISH_VOLUME_ID = 1,
    PUBLISH_TARGET = 4,
    PUBLISH_CAPABILITY = 5,
    PUBLISH_READ_ONLY = 6,
    PUBLISH_SECRETS = 7,
    PUBLISH_CONTEXT = 8,
};
enum { UNPUBLISH_VOLUME_ID = 1, UNPUBLISH_TARGET = 2 };
enum {
    CREATE_NAME = 1,
    CREATE_CAPACITY = 2,
    CREATE_CAPABILITIES = 3,
    CREATE_PARAMETERS = 4,
    CREATE_CONTENT_SOURCE = 6,
    CREATE_MUTABLE_PARAMETERS = 8,
};
enum { CAPACITY_REQUIRED = 1, CAPACITY_LIMIT = 2 };
enum { CONTROLLER_VOLUME_ID = 1, VALIDATE_CAPABILITIES = 3, CONFIRMED_CAPABILITIES = 2 };
enum { CAPABILITY_MOUNT = 2, CAPABILITY_ACCESS_MODE = 3 };
enum { MOUNT_FLAGS = 2, MOUNT_GROUP = 3 };
enum { ACCESS_MODE = 1 };
enum { SINGLE_NODE_READER_ONLY = 2, MULTI_NODE_READER_ONLY = 3 };
enum { ENTRY_KEY = 1, ENTRY_VALUE = 2 };

static int request_malformed(struct zc_error *err)
{
    return zc_error_set(err, -EBADMSG, "the request is not a valid protobuf message");
}

/* Decodes a string field; a missing field is "". `what` names the field in error messages. */
static int request_string(struct zc_pb_bytes message, uint32_t number, size_t max, const char *what,
                          char **out, struct zc_error *err)
{
    struct zc_pb_field field;
    if (zc_pb_find(message, number, ZC_PB_DELIMITED, &field) < 0)
        return request_malformed(err);
    const char *p = field.bytes.n ? (const char *)field.bytes.p : "";
    if (field.bytes.n > max)
        return zc_error_set(err, -EINVAL, "%.200s is longer than %zu bytes", what, max);
    json_auto_t *utf8 = json_stringn(p, field.bytes.n);
    if (!utf8 || memchr(p, 0, field.bytes.n))
        return zc_error_set(err, -EINVAL, "%.200s must be UTF-8 text without NUL bytes", what);
    *out = strndup(p, field.bytes.n);
    return *out ? 0 : zc_error_set(err, -ENOMEM, "out of memory");
}

static int request_map_entry(struct zc_pb_bytes entry, json_t *map, struct zc_error *err)
{
    zc_autofree char *key = NULL, *value = NULL;
    int r = request_string(entry, ENTRY_KEY, NAME_MAX, "a key", &key, err);
    if (r == 0)
        r = request_string(entry, ENTRY_VALUE, ZC_MIB, key, &value, err);
    if (r == 0 && json_object_set_new(map, key, json_string(value)) < 0)
        r = zc_error_set(err, -ENOMEM, "out of memory");
    return r;
}

/* Decodes a map<string, string> into a JSON object. */
static int request_map(struct zc_pb_bytes message, uint32_t number, const char *what, json_t **out,
                       struct zc_error *err)
{
    struct zc_pb_field field;
    unsigned entries = 0;
    int r;
    *out = json_object();
    if (!*out)
        return zc_error_set(err, -ENOMEM, "out of memory");
    while ((r = zc_pb_next(&message, &field)) > 0) {
        if (field.number != number)
            continue;
        if (field.type != ZC_PB_DELIMITED)
            return request_malformed(err);
        if (++entries > REQUEST_MAP_MAX)
            return zc_error_set(err, -EINVAL, "%s: more than %d entries", what, REQUEST_MAP_MAX);
        r = request_map_entry(field.bytes, *out, err);
        if (r < 0) {
            zc_error_prefix(err, "%s", what);
            return r;
        }
    }
    return r < 0 ? request_malformed(err) : 0;
}

static int request_volume(struct zc_pb_bytes message, uint32_t id, uint32_t target,
                          struct csi_request *out, struct zc_error *err)
{
    int r = request_string(message, id, PATH_MAX - 1, "the volume ID", &out->volume_id, err);
    if (r == 0)
        r = request_string(message, target, PATH_MAX - 1, "the target path", &out->target, err);
    if (r == 0 && (!*out->volume_id || !*out->target))
        r = zc_error_set(err, -EINVAL, "the request needs a volume ID and a target path");
    return r;
}

/* Finds the MountVolume of a capability. Returns -ENOTSUP for a capability that volumes lack. */
static int request_mount(struct zc_pb_bytes capability, struct zc_pb_field *mount,
                         struct zc_error *err)
{
    struct zc_pb_field flags;
    if (zc_pb_find(capability, CAPABILITY_MOUNT, ZC_PB_DELIMITED, mount) < 0 ||
        zc_pb_find(mount->bytes, MOUNT_FLAGS, ZC_PB_DELIMITED, &flags) < 0)
        return request_malformed(err);
    if (!mount->number)
        return zc_error_set(err, -ENOTSUP,
                            "the volume needs the access type 'mount' (volumeMode: Filesystem)");
    if (flags.number)
        return zc_error_set(
            err, -ENOTSUP,
            "mountOptions are not supported; set options in volumeAttributes, or in "
            "the parameters of a StorageClass");
    return 0;
}

static int request_capability(struct zc_pb_bytes message, struct csi_request *out,
                              struct zc_error *err)
{
    struct zc_pb_field capability, mount, access, mode, read_only;
    if (zc_pb_find(message, PUBLISH_CAPABILITY, ZC_PB_DELIMITED, &capability) < 0 ||
        zc_pb_find(capability.bytes, CAPABILITY_ACCESS_MODE, ZC_PB_DELIMITED, &access) < 0 ||
        zc_pb_find(access.bytes, ACCESS_MODE, ZC_PB_VARINT, &mode) < 0 ||
        zc_pb_find(message, PUBLISH_READ_ONLY, ZC_PB_VARINT, &read_only) < 0)
        return request_malformed(err);
    int r = request_mount(capability.bytes, &mount, err);
    if (r < 0)
        return r == -ENOTSUP ? -EINVAL : r;
    out->read_only = read_only.varint || mode.varint == SINGLE_NODE_READER_ONLY ||
                     mode.varint == MULTI_NODE_READER_ONLY;
    return request_string(mount.bytes, MOUNT_GROUP, NAME_MAX, "fsGroup", &out->group, err);
}

int csi_decode_publish(struct zc_pb_bytes message, struct csi_request *out, struct zc_error *err)
{
    int r = request_volume(message, PUBLISH_VOLUME_ID, PUBLISH_TARGET, out, err);
    if (r == 0)
        r = request_capability(message, out, err);
    if (r == 0)
        r = request_map(message, PUBLISH_CONTEXT, "volumeAttributes", &out->context, err);
    if (r == 0)
        r = request_map(message, PUBLISH_SECRETS, "the Secret", &out->secrets, err);
    return r;
}

int csi_decode_unpublish(struct zc_pb_bytes message, struct csi_request *out, struct zc_error *err)
{
    return request_volume(message, UNPUBLISH_VOLUME_ID, UNPUBLISH_TARGET, out, err);
}

void csi_request_free(struct csi_request *request)
{
    free(request->volume_id);
    free(request->target);
    free(request->group);
    json_decref(request->context);
    json_decref(request->secrets);
}

/* ------------------------------------------------------------------ the Controller service */

/* Checks a repeated field of capabilities, and copies them to `confirmed` unless it is NULL. */
static int request_capabilities(struct zc_pb_bytes message, uint32_t number,
                                struct zc_buf *confirmed, struct zc_error *err)
{
    struct zc_pb_field field, mount;
    bool any = false;
    int r;
    while ((r = zc_pb_next(&message, &field)) > 0) {
        if (field.number != number)
            continue;
        r = request_mount(field.bytes, &mount, err);
        if (r < 0)
            return r;
        any = true;
        const struct zc_buf copy = {.p = (char *)field.bytes.p, .len = field.bytes.n};
        if (confirmed)
            zc_pb_add_message(confirmed, CONFIRMED_CAPABILITIES, &copy);
    }
    if (r < 0)
        return request_malformed(err);
    return any ? 0 : zc_error_set(err, -EINVAL, "the request needs volume capabilities");
}

int csi_decode_create(struct zc_pb_bytes message, struct csi_create *out, struct zc_error *err)
{
    struct zc_pb_field capacity, required, limit, content, mutable;
    if (zc_pb_find(message, CREATE_CAPACITY, ZC_PB_DELIMITED, &capacity) < 0 ||
        zc_pb_find(capacity.bytes, CAPACITY_REQUIRED, ZC_PB_VARINT, &required) < 0 ||
        zc_pb_find(capacity.bytes, CAPACITY_LIMIT, ZC_PB_VARINT, &limit) < 0 ||
        zc_pb_find(message, CREATE_CONTENT_SOURCE, ZC_PB_DELIMITED, &content) < 0 ||
        zc_pb_find(message, CREATE_MUTABLE_PARAMETERS, ZC_PB_DELIMITED, &mutable) < 0)
        return request_malformed(err);
    if (content.number)
        return zc_error_set(
            err, -EINVAL, "snapshots and clones are not supported; remove the claim's dataSource");
    if (mutable.number)
        return zc_error_set(err, -EINVAL,
                            "a VolumeAttributesClass is not supported; use the parameters of the "
                            "StorageClass");
    out->bytes = required.varint ? required.varint : limit.varint;
    int r = request_string(message, CREATE_NAME, NAME_MAX, "the name", &out->name, err);
    if (r == 0 && !*out->name)
        r = zc_error_set(err, -EINVAL, "the request needs a name");
    if (r == 0)
        r = request_capabilities(message, CREATE_CAPABILITIES, NULL, err);
    if (r == 0)
        r = request_map(message, CREATE_PARAMETERS, "parameters", &out->parameters, err);
    return r == -ENOTSUP ? -EINVAL : r;
}

void csi_create_free(struct csi_create *request)
{
    free(request->name);
    json_decref(request->parameters);
}

int csi_decode_volume_id(struct zc_pb_bytes message, char **out, struct zc_error *err)
{
    int r = request_string(message, CONTROLLER_VOLUME_ID, PATH_MAX - 1, "the volume ID", out, err);
    return r == 0 && !**out ? zc_error_set(err, -EINVAL, "the request needs a volume ID") : r;
}

int csi_decode_validate(struct zc_pb_bytes message, struct zc_buf *confirmed, struct zc_error *err)
{
    return request_capabilities(message, VALIDATE_CAPABILITIES, confirmed, err);
}
