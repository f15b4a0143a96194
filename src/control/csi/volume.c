/* SPDX-License-Identifier: Apache-2.0 */
/* The allow-list of volume attributes, and the identity of a volume's source.
 *
 * An attribute is refused unless the table below or a kind of source allows it. Neither may allow an
 * option whose value is a path on the node or the name of a profile. The daemon validates the values
 * further. */
#include "control/csi/volume.h"

#include "base/hex.h"
#include "base/redact.h"

#include <errno.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <string.h>

#define VOLUME_VALUE_MAX 2048
/* The external-provisioner adds this attribute to the volumes that it creates. */
#define VOLUME_PROVISIONER "storage.kubernetes.io/csiProvisionerIdentity"
#define DIGITS "0123456789"
#define LABEL "abcdefghijklmnopqrstuvwxyz-" DIGITS

enum attribute_type { ATTR_TEXT, ATTR_FLAG, ATTR_NUMBER, ATTR_LABEL, ATTR_RELATIVE_PATH };

#define PERSISTENT 1u /* only for PersistentVolumes, which an administrator creates */
#define DRIVER 2u     /* interpreted by the driver, not passed to the daemon as it is */

static const struct attribute {
    const char *name;
    enum attribute_type type;
    unsigned flags;
} attributes[] = {
    {"source", ATTR_TEXT, DRIVER},
    {"role-arn", ATTR_TEXT, DRIVER},
    {"pod-identity", ATTR_FLAG, DRIVER},
    {"warm", ATTR_RELATIVE_PATH, DRIVER},
    {"writable", ATTR_FLAG},
    {"global-locks", ATTR_FLAG},
    {"frozen", ATTR_FLAG},
    {"uid", ATTR_NUMBER}, /* a name would be looked up in the daemon's container */
    {"gid", ATTR_NUMBER},
    {"file-mode", ATTR_NUMBER},
    {"dir-mode", ATTR_NUMBER},
    {"metadata-ttl", ATTR_TEXT},
    {"negative-metadata-ttl", ATTR_TEXT},
    {"node-credentials", ATTR_FLAG, PERSISTENT | DRIVER},
    {"cache-scope", ATTR_LABEL, PERSISTENT | DRIVER},
    {"publish-unfinished", ATTR_FLAG, PERSISTENT},
    {"write-back", ATTR_FLAG, PERSISTENT},
    {"defer-renames", ATTR_FLAG, PERSISTENT},
    {"write-timeout", ATTR_TEXT, PERSISTENT},
    {"read-timeout", ATTR_TEXT, PERSISTENT},
    {"max-connections", ATTR_NUMBER, PERSISTENT},
    {"max-download-rate", ATTR_TEXT, PERSISTENT},
};

static bool volume_starts_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static bool volume_consists_of(const char *text, const char *characters, size_t max)
{
    size_t n = strspn(text, characters);
    return n > 0 && n <= max && !text[n];
}

static bool volume_is_one_line(const char *text)
{
    size_t n = 0;
    while ((unsigned char)text[n] >= ' ' && text[n] != 0x7f)
        n++;
    return n > 0 && n <= VOLUME_VALUE_MAX && !text[n];
}

/* Returns true for ".", and for a path without empty, "." and ".." components. */
static bool volume_is_relative_path(const char *path)
{
    if (strcmp(path, ".") == 0)
        return true;
    while (*path) {
        size_t n = strcspn(path, "/");
        if (n <= 2 && strspn(path, ".") == n)
            return false;
        path += n + (path[n] == '/');
    }
    return true;
}

/* Returns NULL if the value is valid, and otherwise a description of the valid values. */
static const char *volume_expected(enum attribute_type type, const char *value)
{
    if (!volume_is_one_line(value))
        return "one line of text with 1 to 2048 bytes";
    switch (type) {
    case ATTR_TEXT:
        break;
    case ATTR_FLAG:
        if (strcmp(value, "true") != 0 && strcmp(value, "false") != 0)
            return "\"true\" or \"false\"";
        break;
    case ATTR_NUMBER:
        if (!volume_consists_of(value, DIGITS, 10))
            return "a number";
        break;
    case ATTR_LABEL:
        if (!volume_consists_of(value, LABEL, CSI_NAMESPACE_MAX))
            return "at most 63 lower-case letters, digits and '-'";
        break;
    case ATTR_RELATIVE_PATH:
        if (!volume_is_relative_path(value))
            return "a relative path inside the volume, or \".\" for the whole volume";
        break;
    }
    return NULL;
}

/* Sets an option of the source, and takes ownership of the value. */
static int volume_set(struct csi_volume *v, const char *name, json_t *take, struct zc_error *err)
{
    if (json_object_set_new(v->options, name, take) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    return 0;
}

/* Returns the rule for an attribute, or one without a name if the attribute is not allowed. The
 * daemon rejects an option that belongs to another kind of source. */
static struct attribute volume_rule(const struct csi_volume *v, const char *name)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(attributes); i++) {
        if (strcmp(attributes[i].name, name) == 0)
            return attributes[i];
    }
    const struct zc_source_option *option = v->kind ? zc_source_option(v->kind, name) : NULL;
    for (size_t i = 0; zc_source_kinds[i] && !option; i++)
        option = zc_source_option(zc_source_kinds[i], name);
    if (!option || option->volumes == ZC_VOLUMES_NONE)
        return (struct attribute){0};
    bool flag = zc_opt_find(zc_source_table, name)->type == ZC_OPT_FLAG;
    return (struct attribute){name, flag ? ATTR_FLAG : ATTR_TEXT,
                              option->volumes == ZC_VOLUMES_ALL ? 0 : PERSISTENT};
}

static int volume_attribute(struct csi_volume *v, const char *name, const char *value,
                            struct zc_error *err)
{
    const struct attribute a = volume_rule(v, name);
    if (!a.name)
        return zc_error_set(err, -EINVAL,
                            "the volume attribute '%.100s' is not allowed; zcache-csi(1) lists "
                            "the attributes",
                            name);
    if ((a.flags & PERSISTENT) && v->is_inline)
        return zc_error_set(err, -EINVAL,
                            "the attribute '%s' is not allowed in an inline volume; ask an "
                            "administrator for a PersistentVolume",
                            name);
    const char *expected = volume_expected(a.type, value);
    if (expected)
        return zc_error_set(err, -EINVAL, "the volume attribute '%s' must be %s", name, expected);
    return a.flags & DRIVER ? 0 : volume_set(v, name, json_string(value), err);
}

/* Returns the kind of a volume's source, or NULL if volumes cannot use it. */
static const struct zc_source_kind *volume_kind(const char *source)
{
    const struct zc_source_kind *kind = source ? zc_source_kind_of(source) : NULL;
    return kind && kind->volumes != ZC_VOLUMES_NONE ? kind : NULL;
}

static int volume_check_source(const struct csi_volume *v, struct zc_error *err)
{
    if (!v->source)
        return zc_error_set(err, -EINVAL,
                            "the volume needs the attribute 'source', such as s3://BUCKET/PREFIX");
    if (!v->kind) {
        zc_autobuf struct zc_buf schemes = {0};
        for (size_t i = 0; zc_source_kinds[i]; i++) {
            if (zc_source_kinds[i]->volumes != ZC_VOLUMES_NONE)
                zc_buf_addf(&schemes, "%s%s://", schemes.len ? ", " : "",
                            zc_source_kinds[i]->scheme);
        }
        return zc_error_set(
            err, -EINVAL, "the source '%.200s' is not allowed; it must begin with %s",
            zc_redact_url(v->source).text, schemes.p ? schemes.p : "a supported scheme");
    }
    if (v->is_inline && v->kind->volumes != ZC_VOLUMES_ALL)
        return zc_error_set(err, -EINVAL,
                            "%s:// sources are not allowed in an inline volume; ask an "
                            "administrator for a PersistentVolume",
                            v->kind->scheme);
    /* Aliases and web URLs can name a host, which only an administrator may choose. */
    if (v->is_inline && !(volume_starts_with(v->source, v->kind->scheme) &&
                          volume_starts_with(v->source + strlen(v->kind->scheme), "://")))
        return zc_error_set(
            err, -EINVAL,
            "the source '%s' is not allowed in an inline volume; write %s, or ask an "
            "administrator for a PersistentVolume",
            zc_redact_url(v->source).text, v->kind->form);
    return 0;
}

/* The daemon sends requests from a privileged pod, to which the tenant's network policies do not
 * apply. So an inline volume can name only the endpoints that the administrator has listed. */
static int volume_check_endpoint(const struct csi_volume *v, const char *name,
                                 const char *endpoints, struct zc_error *err)
{
    const char *url = csi_text(v->options, name);
    if (!url || !v->is_inline)
        return 0;
    for (const char *s = endpoints; s && *s;) {
        size_t n = strcspn(s, ",");
        if (n == strlen(url) && memcmp(s, url, n) == 0)
            return 0;
        s += n + (s[n] == ',');
    }
    return zc_error_set(err, -EINVAL,
                        "the %s '%.200s' is not allowed in an inline volume; ask an "
                        "administrator to add it to the chart's value 'endpoints'",
                        name, zc_redact_url(url).text);
}

/* Applies the same list to redirects. */
static int volume_limit_redirects(struct csi_volume *v, const char *endpoints, struct zc_error *err)
{
    const char *own = v->kind->download_endpoints;
    if (!v->is_inline || !zc_source_option(v->kind, "redirect-endpoints"))
        return 0;
    if (endpoints && own)
        return volume_set(v, "redirect-endpoints", json_sprintf("%s,%s", endpoints, own), err);
    const char *only = endpoints ? endpoints : own;
    return volume_set(v, "redirect-endpoints", json_string(only ? only : "none"), err);
}

/* Gives the pod's fsGroup access, unless attributes say otherwise. The group is also the default
 * owner, because the kubelet does not pass the pod's user. With these modes, the daemon gives a
 * new file to its creator, who can then call chmod. */
static int volume_apply_group(struct csi_volume *v, const char *group, struct zc_error *err)
{
    bool writable = csi_is_true(v->options, "writable");
    const char *const defaults[][2] = {
        {"uid", group},
        {"gid", group},
        {"file-mode", writable ? "0664" : "0444"},
        {"dir-mode", writable ? "0775" : "0555"},
    };
    if (!*group)
        return 0;
    if (volume_expected(ATTR_NUMBER, group))
        return zc_error_set(err, -EINVAL, "fsGroup must be a number");
    int r = 0;
    for (size_t i = 0; r == 0 && i < ZC_ARRAY_SIZE(defaults); i++) {
        if (!csi_text(v->options, defaults[i][0]))
            r = volume_set(v, defaults[i][0], json_string(defaults[i][1]), err);
    }
    return r;
}

void csi_hash(const char *text, char key[CSI_KEY_LEN + 1])
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    SHA256((const uint8_t *)text, strlen(text), digest);
    zc_hex(key, digest, CSI_KEY_LEN / 2);
}

/* Computes the key and the path. They must be the same in all releases, because the kubelet
 * publishes the volumes of running pods again after the driver has been upgraded. */
static int volume_identify(struct csi_volume *v, const struct csi_request *request,
                           const char *namespace, json_t *given, struct zc_error *err)
{
    /* Pods that assume a role share a source only if they have the same service account. */
    const char *account = NULL;
    if (csi_text(given, "role-arn") || csi_is_true(given, "pod-identity"))
        account = csi_text(request->context, CSI_KUBELET_PREFIX "serviceAccount.name");
    json_auto_t *identity = json_pack("[s,s,b,s,s?,O]", namespace, request->volume_id, v->is_inline,
                                      request->group, account, given);
    zc_autofree char *text = identity ? json_dumps(identity, JSON_COMPACT | JSON_SORT_KEYS) : NULL;
    if (!text)
        return zc_error_set(err, -ENOMEM, "out of memory");
    csi_hash(text, v->key);
    snprintf(v->path, sizeof(v->path), "/%s/%s", namespace, v->key);
    return 0;
}

/* Returns the value of the option cache-scope. The prefixes keep a shared scope apart from a
 * namespace of the same name. */
static json_t *volume_scope(const char *namespace, const char *shared)
{
    return shared ? json_sprintf("shared/%s", shared) : json_sprintf("namespace/%s", namespace);
}

static int volume_check_control(const struct csi_volume *v, const struct csi_request *request,
                                struct zc_error *err)
{
    const char *name;
    json_t *value;
    json_object_foreach(request->context, name, value)
    {
        if (!volume_starts_with(name, CSI_KUBELET_PREFIX) && strcmp(name, "control") != 0)
            return zc_error_set(err, -EINVAL,
                                "a control volume cannot have the attribute '%.100s'; give the "
                                "pod one volume with only 'control', and others for its data",
                                name);
    }
    if (!csi_is_true(request->context, "control"))
        return zc_error_set(err, -EINVAL, "the volume attribute 'control' must be \"true\"");
    if (!v->is_inline)
        return zc_error_set(err, -EINVAL, "a control volume must be inline");
    const char *uid = csi_text(request->context, CSI_KUBELET_PREFIX "pod.uid");
    if (!uid || !*uid)
        return zc_error_set(err, -EINVAL, "the request lacks the pod's UID");
    return 0;
}

int csi_volume_from_request(const struct csi_request *request, const char *endpoints,
                            struct csi_volume *out, struct zc_error *err)
{
    /* With podInfoOnMount, the kubelet overwrites these entries if a tenant has set them. */
    const char *namespace = csi_text(request->context, CSI_KUBELET_PREFIX "pod.namespace");
    const char *ephemeral = csi_text(request->context, CSI_KUBELET_PREFIX "ephemeral");
    if (!namespace || !ephemeral || volume_expected(ATTR_LABEL, namespace))
        return zc_error_set(err, -EINVAL,
                            "the request has no valid pod information; set podInfoOnMount in the "
                            "CSIDriver object");
    out->is_inline = strcmp(ephemeral, "false") != 0;
    out->is_control = csi_text(request->context, "control");
    if (out->is_control)
        return volume_check_control(out, request, err);
    out->source = csi_text(request->context, "source");
    out->kind = volume_kind(out->source);
    out->warm = csi_text(request->context, "warm");
    /* A volume never inherits `writable` from the mount. */
    out->options = json_pack("{s:s}", "writable", "false");
    json_auto_t *given = json_object();
    if (!out->options || !given)
        return zc_error_set(err, -ENOMEM, "out of memory");

    const char *name;
    json_t *value;
    json_object_foreach(request->context, name, value)
    {
        if (volume_starts_with(name, CSI_KUBELET_PREFIX) || strcmp(name, VOLUME_PROVISIONER) == 0)
            continue;
        int r = volume_attribute(out, name, json_string_value(value), err);
        if (r < 0)
            return r;
        if (json_object_set(given, name, value) < 0)
            return zc_error_set(err, -ENOMEM, "out of memory");
    }
    out->read_only = request->read_only || !csi_is_true(given, "writable");
    int r = volume_check_source(out, err);
    if (r < 0)
        return r;
    zc_source_each_option (option, out->kind) {
        if (r == 0 && option->role == ZC_ROLE_ENDPOINT)
            r = volume_check_endpoint(out, option->name, endpoints, err);
    }
    if (r == 0)
        r = volume_limit_redirects(out, endpoints, err);
    if (r == 0)
        r = volume_apply_group(out, request->group, err);
    if (r == 0)
        r = volume_set(out, "cache-scope", volume_scope(namespace, csi_text(given, "cache-scope")),
                       err);
    return r < 0 ? r : volume_identify(out, request, namespace, given, err);
}

json_t *csi_volume_names(const struct csi_volume *v, const struct csi_request *request)
{
    /* The kubelet's target is .../NAME/mount, with the name of the PersistentVolume or inline volume. */
    const char *end = strrchr(request->target, '/'), *name = end;
    while (name && name > request->target && name[-1] != '/')
        name--;
    /* A tenant could put any claim's name into the attributes of an inline volume. */
    const char *claim = v->is_inline ? NULL : csi_text(request->context, CSI_CLAIM_NAME);
    return json_pack("{s:s s:s* s:s* s:s% s:s*}", "namespace",
                     csi_text(request->context, CSI_KUBELET_PREFIX "pod.namespace"), "pod",
                     csi_text(request->context, CSI_KUBELET_PREFIX "pod.name"), "uid",
                     csi_text(request->context, CSI_KUBELET_PREFIX "pod.uid"), "volume",
                     name ? name : "", name ? (size_t)(end - name) : 0, "claim", claim);
}

void csi_volume_free(struct csi_volume *v)
{
    json_decref(v->options);
    zc_buf_free(&v->profile);
    for (size_t i = 0; i < v->n_files; i++)
        zc_buf_free(&v->files[i].contents);
}
