/* SPDX-License-Identifier: Apache-2.0 */
/* The CSI Controller service, which turns the parameters of a StorageClass into the attributes of a
 * volume. A prefix without objects is already an empty directory, so creation needs no request to the
 * store. Deletion does nothing, because prefixes can be shared and nodes may still have staged files.
 * The numbers in the replies are the field numbers of csi.proto. */
#include "control/csi/controller.h"

#include "base/log.h"
#include "base/redact.h"
#include "config/source/plan.h"
#include "control/csi/volume.h"

#include <errno.h>
#include <string.h>

#define CONTROLLER_CREATE_DELETE_VOLUME 1
#define CONTROLLER_ID_PREFIX "zcache-"
#define CONTROLLER_CHECKED_PATH "parameters" /* begins the messages of the daemon's checks */
#define CONTROLLER_NAME_CHARACTERS                                                                 \
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-="

/* The claims that a variable of subDir tells apart. */
#define SEPARATES_NAMESPACES 1u
#define SEPARATES_NAMES 2u /* within a namespace */
#define SEPARATES_ALL (SEPARATES_NAMESPACES | SEPARATES_NAMES)

/* The variables of subDir, and the parameters in which the provisioner passes their values. */
static const struct controller_variable {
    const char *name, *parameter;
    unsigned separates;
} controller_variables[] = {
    {"${pvc.metadata.namespace}", CSI_KUBELET_PREFIX "pvc/namespace", SEPARATES_NAMESPACES},
    {"${pvc.metadata.name}", CSI_CLAIM_NAME, SEPARATES_NAMES},
    {"${pv.metadata.name}", CSI_KUBELET_PREFIX "pv/name", SEPARATES_ALL},
};

/* ------------------------------------------------------------------ the prefix */

static bool controller_is_name(const char *text)
{
    return *text && !text[strspn(text, CONTROLLER_NAME_CHARACTERS)] && strcmp(text, ".") != 0 &&
           strcmp(text, "..") != 0;
}

/* Appends one component of subDir to the URL. A variable must fill its component: joined by a hyphen,
 * the names "a-b" and "c" would collide with "a" and "b-c". */
static int controller_add_component(struct zc_buf *url, const char *component,
                                    const json_t *parameters, unsigned *separates,
                                    struct zc_error *err)
{
    const char *name = component;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(controller_variables); i++) {
        const struct controller_variable *variable = &controller_variables[i];
        if (strcmp(component, variable->name) != 0)
            continue;
        name = csi_text(parameters, variable->parameter);
        *separates |= variable->separates;
    }
    if (!name)
        return zc_error_set(err, -EINVAL,
                            "%s has no value; run the provisioner with --extra-create-metadata",
                            component);
    if (!controller_is_name(name))
        return zc_error_set(
            err, -EINVAL,
            "'%.100s' is not allowed in subDir; each part between slashes must be a name of "
            "letters, "
            "digits and '._-=', or exactly one of ${pvc.metadata.namespace}, ${pvc.metadata.name} "
            "and ${pv.metadata.name}",
            name);
    zc_buf_addf(url, "%s%s", url->len && url->p[url->len - 1] == '/' ? "" : "/", name);
    return 0;
}

/* Only in an object store does a prefix exist without being created. */
static bool controller_has_prefixes(const struct zc_source_kind *kind)
{
    return strcmp(kind->scheme, "s3") == 0 || strcmp(kind->scheme, "gs") == 0 ||
           strcmp(kind->scheme, "az") == 0;
}

/* Appends the claim's directory to the URL of the class. */
static int controller_add_prefix(struct zc_buf *url, const struct csi_create *request,
                                 const struct zc_source_kind *kind, struct zc_error *err)
{
    const char *pattern = csi_text(request->parameters, "subDir");
    bool whole = pattern && strcmp(pattern, ".") == 0;
    unsigned separates = pattern ? 0 : SEPARATES_ALL;
    zc_autofree char *components = strdup(pattern ? pattern : request->name);
    if (!components)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (!whole && !controller_has_prefixes(kind))
        return zc_error_set(err, -EINVAL,
                            "claims cannot get their own directories in %s:// sources; set subDir: "
                            "\".\" and shared: \"true\"",
                            kind->scheme);
    for (char *rest = whole ? NULL : components; rest;) {
        int r =
            controller_add_component(url, strsep(&rest, "/"), request->parameters, &separates, err);
        if (r < 0)
            return r;
    }
    /* The provisioner hides the parameters that name the Secret, so this applies to every class. */
    if (separates != SEPARATES_ALL && !csi_is_true(request->parameters, "shared"))
        return zc_error_set(err, -EINVAL,
                            "different claims would get the same objects; add "
                            "${pvc.metadata.namespace}/${pvc.metadata.name} or ${pv.metadata.name} "
                            "to subDir, or allow that with shared: \"true\"");
    return url->failed ? zc_error_set(err, -ENOMEM, "out of memory") : 0;
}

/* ------------------------------------------------------------------ the attributes */

static int controller_add_parameter(json_t *attributes, const char *name, const char *value,
                                    struct zc_error *err)
{
    if (strcmp(name, "subDir") == 0)
        return 0;
    if (strcmp(name, "onDelete") == 0)
        return strcmp(value, "retain") == 0
                   ? 0
                   : zc_error_set(err, -EINVAL,
                                  "onDelete must be \"retain\", because zcache never deletes a "
                                  "claim's objects; use a lifecycle rule of the bucket");
    if (strcmp(name, "shared") == 0)
        return strcmp(value, "true") == 0 || strcmp(value, "false") == 0
                   ? 0
                   : zc_error_set(err, -EINVAL, "shared must be \"true\" or \"false\"");
    bool reserved = strncmp(name, CSI_KUBELET_PREFIX, strlen(CSI_KUBELET_PREFIX)) == 0;
    if (reserved && strcmp(name, CSI_CLAIM_NAME) != 0)
        return 0;
    if (strstr(value, "${"))
        return zc_error_set(err, -EINVAL, "'%.100s' cannot contain variables; only subDir can",
                            name);
    return json_object_set_new(attributes, name, json_string(value)) < 0
               ? zc_error_set(err, -ENOMEM, "out of memory")
               : 0;
}

static void controller_source_free(struct zc_plan_source **source)
{
    zc_plan_source_free(*source);
}
#define controller_autosource __attribute__((cleanup(controller_source_free)))

/* Applies the checks of a daemon that has no defaults for its sources, and returns the source. */
static int controller_check_source(const struct csi_volume *v, struct zc_plan_source **out,
                                   struct zc_error *err)
{
    controller_autosource struct zc_plan_source *source = NULL;
    struct zc_plan mount;
    const char *name;
    json_t *value;
    int r = zc_plan_source_new(CONTROLLER_CHECKED_PATH, v->source, &source, err);
    json_object_foreach(v->options, name, value)
    {
        if (r == 0)
            r = zc_opt_set(zc_source_table, name, json_string_value(value), &source->o,
                           &source->args, err);
    }
    zc_plan_init(&mount);
    if (r == 0)
        r = zc_plan_source_finish(&mount, source, err);
    zc_plan_free(&mount);
    if (r == 0)
        *out = zc_steal_ptr(&source);
    return r < 0 && r != -ENOMEM ? -EINVAL : r;
}

/* Validates the attributes as a node will, so that a mistake fails the claim instead of its pods. */
static int controller_check(json_t *attributes, struct zc_plan_source **out, struct zc_error *err)
{
    csi_autovolume struct csi_volume v = {0};
    json_auto_t *context = json_pack("{s:s s:s}", CSI_KUBELET_PREFIX "pod.namespace", "default",
                                     CSI_KUBELET_PREFIX "ephemeral", "false");
    if (json_object_update(context, attributes) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    const struct csi_request request = {.volume_id = "", .group = "", .context = context};
    int r = csi_volume_from_request(&request, NULL, &v, err);
    if (r < 0)
        return r;
    unsigned logins =
        (csi_text(context, "role-arn") != NULL) + csi_is_true(context, "pod-identity") +
        csi_is_true(context, "no-sign-request") + csi_is_true(context, "node-credentials");
    if (logins > 1)
        return zc_error_set(err, -EINVAL,
                            "set only one of role-arn, pod-identity, no-sign-request and "
                            "node-credentials");
    if (strcmp(v.kind->scheme, "s3") != 0 &&
        (csi_text(context, "role-arn") || csi_is_true(context, "pod-identity")))
        return zc_error_set(err, -EINVAL, "role-arn and pod-identity apply only to s3:// sources");
    return controller_check_source(&v, out, err);
}

static int controller_attributes(const struct csi_create *request, json_t *out,
                                 struct zc_error *err)
{
    zc_autobuf struct zc_buf url = {0};
    controller_autosource struct zc_plan_source *class = NULL;
    controller_autosource struct zc_plan_source *claim = NULL;
    const char *name;
    json_t *value;
    json_object_foreach(request->parameters, name, value)
    {
        int r = controller_add_parameter(out, name, json_string_value(value), err);
        if (r < 0)
            return r;
    }
    int r = controller_check(out, &class, err);
    if (r < 0)
        return r;
    zc_buf_adds(&url, csi_text(out, "source"));
    r = controller_add_prefix(&url, request, class->src.kind, err);
    if (r == 0 && json_object_set_new(out, "source", json_string(url.p)) < 0)
        r = zc_error_set(err, -ENOMEM, "out of memory");
    if (r == 0)
        r = controller_check(out, &claim, err);
    /* The path of a web URL ends at its fragment. */
    if (r == 0 && !zc_json_is(request->parameters, "subDir", ".") &&
        strcmp(class->src.prefix, claim->src.prefix) == 0)
        r = zc_error_set(err, -EINVAL,
                         "the source hides subDir, so all claims would get the same objects; "
                         "remove the '#' and the text after it");
    return r;
}

/* ------------------------------------------------------------------ the methods */

int csi_controller_capabilities(void *user, struct zc_pb_bytes request, struct zc_buf *reply,
                                struct zc_error *err)
{
    zc_autobuf struct zc_buf rpc = {0}, capability = {0};
    zc_pb_add_varint(&rpc, 1, CONTROLLER_CREATE_DELETE_VOLUME);
    zc_pb_add_message(&capability, 1, &rpc);
    zc_pb_add_message(reply, 1, &capability);
    return 0;
}

int csi_controller_create(void *user, struct zc_pb_bytes message, struct zc_buf *reply,
                          struct zc_error *err)
{
    csi_autocreate struct csi_create request = {0};
    zc_autobuf struct zc_buf volume = {0};
    json_auto_t *attributes = json_object();
    char id[sizeof(CONTROLLER_ID_PREFIX) + CSI_KEY_LEN] = CONTROLLER_ID_PREFIX;
    const char *name;
    json_t *value;
    int r = csi_decode_create(message, &request, err);
    if (r == 0)
        r = controller_attributes(&request, attributes, err);
    if (r < 0)
        return r;
    csi_hash(request.name, id + strlen(CONTROLLER_ID_PREFIX));
    zc_pb_add_varint(&volume, 1, request.bytes);
    zc_pb_add_string(&volume, 2, id);
    json_object_foreach(attributes, name, value)
    {
        zc_autobuf struct zc_buf entry = {0};
        zc_pb_add_string(&entry, 1, name);
        zc_pb_add_string(&entry, 2, json_string_value(value));
        zc_pb_add_message(&volume, 3, &entry);
    }
    zc_pb_add_message(reply, 1, &volume);
    zc_info("created the volume %s for %s", id, zc_redact_url(csi_text(attributes, "source")).text);
    return 0;
}

int csi_controller_delete(void *user, struct zc_pb_bytes message, struct zc_buf *reply,
                          struct zc_error *err)
{
    zc_autofree char *id = NULL;
    return csi_decode_volume_id(message, &id, err);
}

int csi_controller_validate(void *user, struct zc_pb_bytes message, struct zc_buf *reply,
                            struct zc_error *err)
{
    zc_autobuf struct zc_buf confirmed = {0};
    zc_autofree char *id = NULL;
    struct zc_error unsupported = {0};
    int r = csi_decode_volume_id(message, &id, err);
    if (r < 0)
        return r;
    r = csi_decode_validate(message, &confirmed, &unsupported);
    if (r < 0 && r != -ENOTSUP) {
        *err = unsupported;
        return r;
    }
    if (strncmp(id, CONTROLLER_ID_PREFIX, strlen(CONTROLLER_ID_PREFIX)) != 0)
        return zc_error_set(err, -ENOENT, "the controller has not created the volume '%.200s'", id);
    if (r == 0)
        zc_pb_add_message(reply, 1, &confirmed);
    else
        zc_pb_add_string(reply, 2, unsupported.text);
    return 0;
}
