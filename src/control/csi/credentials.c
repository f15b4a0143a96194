/* SPDX-License-Identifier: Apache-2.0 */
/* The translation of a volume's Secret and service account token into an AWS profile and files.
 *
 * A volume must select exactly one kind of credentials. In particular, the daemon's own credentials
 * are never a default: a tenant could otherwise obtain them by emptying the Secret of a
 * PersistentVolume. Keys of the Secret that the source does not use are ignored, because applications
 * often read the same Secret. */
#include "control/csi/volume.h"

#include "base/codec.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#define CREDENTIALS_FILE_MAX (512 * ZC_KIB)
#define CREDENTIALS_TOKEN_MAX (8 * ZC_KIB)
#define CREDENTIALS_AGENT_AUDIENCE "pods.eks.amazonaws.com"
#define CREDENTIALS_TOKEN_FILE "web-identity-token"

/* Appends a value that the daemon must read back unchanged, without its final line break.
 *
 * A line break would start another setting, such as credential_process. A value that the profile
 * parser takes for a comment, for an empty quoted string or for too long would leave the profile
 * without keys, and the daemon would go on to the node's role. */
static int credentials_add_word(struct zc_buf *out, const char *what, const char *value, size_t max,
                                struct zc_error *err)
{
    size_t n = 0;
    if (!value)
        return zc_error_set(err, -EINVAL, "%s is missing", what);
    while (value[n] > ' ' && value[n] <= '~')
        n++;
    if (n == 0 || n > max || value[n + strspn(value + n, "\r\n")] || strchr("#;\"'", value[0]))
        return zc_error_set(err, -EINVAL,
                            "%s must have 1 to %zu printable ASCII characters without spaces, and "
                            "must not begin with a quote, '#' or ';'",
                            what, max);
    zc_buf_add(out, value, n);
    return 0;
}

static int credentials_add_setting(struct csi_volume *v, const char *setting, const char *what,
                                   const char *value, size_t max, struct zc_error *err)
{
    zc_buf_addf(&v->profile, "%s = ", setting);
    int r = credentials_add_word(&v->profile, what, value, max, err);
    zc_buf_addc(&v->profile, '\n');
    return r;
}

static int credentials_add_keys(struct csi_volume *v, const json_t *secrets, struct zc_error *err)
{
    const char *token = csi_text(secrets, "AWS_SESSION_TOKEN");
    int r = credentials_add_setting(v, "aws_access_key_id", "AWS_ACCESS_KEY_ID in the Secret",
                                    csi_text(secrets, "AWS_ACCESS_KEY_ID"), 256, err);
    if (r == 0)
        r = credentials_add_setting(v, "aws_secret_access_key",
                                    "AWS_SECRET_ACCESS_KEY in the Secret",
                                    csi_text(secrets, "AWS_SECRET_ACCESS_KEY"), 1024, err);
    if (r == 0 && token && *token)
        r = credentials_add_setting(v, "aws_session_token", "AWS_SESSION_TOKEN in the Secret",
                                    token, CREDENTIALS_TOKEN_MAX, err);
    return r;
}

static struct zc_buf *credentials_new_file(struct csi_volume *v, const char *name)
{
    assert(v->n_files < CSI_FILES_MAX);
    struct csi_file *file = &v->files[v->n_files++];
    file->name = name;
    return &file->contents;
}

/* Stores the pod's service account token for the Pod Identity Agent, or else the one for STS. The
 * kubelet passes the tokens as a JSON object with a member for each audience, either among the
 * secrets or in the context. */
static int credentials_add_token(struct csi_volume *v, const struct csi_request *request,
                                 bool for_agent, struct zc_error *err)
{
    static const char name[] = CSI_KUBELET_PREFIX "serviceAccount.tokens";
    const char *text = csi_text(request->secrets, name);
    if (!text)
        text = csi_text(request->context, name);
    json_auto_t *tokens = text ? json_loads(text, 0, NULL) : NULL;
    const json_t *entry = json_object_get(tokens, CREDENTIALS_AGENT_AUDIENCE);
    if (for_agent && !entry)
        return zc_error_set(err, -EINVAL,
                            "pod-identity needs a service account token; the CSIDriver object must "
                            "have the audience " CREDENTIALS_AGENT_AUDIENCE " in tokenRequests");
    if (!for_agent) {
        json_object_del(tokens, CREDENTIALS_AGENT_AUDIENCE);
        if (json_object_size(tokens) != 1)
            return zc_error_set(err, -EINVAL,
                                "role-arn needs a service account token; the CSIDriver object must "
                                "have exactly one entry in tokenRequests for STS");
        entry = json_object_iter_value(json_object_iter(tokens));
    }
    return credentials_add_word(credentials_new_file(v, CREDENTIALS_TOKEN_FILE),
                                "the service account token", csi_text(entry, "token"),
                                CREDENTIALS_TOKEN_MAX, err);
}

static int credentials_add_pod_identity(struct csi_volume *v, const struct csi_request *request,
                                        const char *dir, const char *agent, struct zc_error *err)
{
    if (!agent)
        return zc_error_set(err, -EINVAL,
                            "pod-identity is not enabled; ask an administrator to set the chart's "
                            "value 'podIdentityEndpoint'");
    int r = credentials_add_token(v, request, true, err);
    if (r == 0)
        r = credentials_add_setting(v, "zcache_pod_identity_endpoint", "--pod-identity-endpoint",
                                    agent, 2048, err);
    zc_buf_addf(&v->profile, "zcache_pod_identity_token_file = %s/%s/" CREDENTIALS_TOKEN_FILE "\n",
                dir, v->key);
    /* After a rollback, a daemon that ignores these settings would go on to the node's role. A key
     * without a secret makes it fail instead. */
    zc_buf_adds(&v->profile, "aws_access_key_id = none\n");
    return r;
}

/* Assumes a role with the pod's service account token. */
static int credentials_add_role(struct csi_volume *v, const struct csi_request *request,
                                const char *dir, struct zc_error *err)
{
    int r = credentials_add_token(v, request, false, err);
    if (r == 0)
        r = credentials_add_setting(v, "role_arn", "role-arn",
                                    csi_text(request->context, "role-arn"), 2048, err);
    zc_buf_addf(&v->profile, "web_identity_token_file = %s/%s/" CREDENTIALS_TOKEN_FILE "\n", dir,
                v->key);
    return r;
}

static int credentials_s3(struct csi_volume *v, const struct csi_request *request, const char *dir,
                          const char *agent, struct zc_error *err)
{
    bool keys = csi_text(request->secrets, "AWS_ACCESS_KEY_ID") ||
                csi_text(request->secrets, "AWS_SECRET_ACCESS_KEY");
    bool role = csi_text(request->context, "role-arn");
    bool anonymous = csi_is_true(request->context, "no-sign-request");
    bool node = csi_is_true(request->context, "node-credentials");
    bool pod = csi_is_true(request->context, "pod-identity");
    if (keys + role + pod + anonymous + node != 1)
        return zc_error_set(
            err, -EINVAL,
            "the volume needs exactly one kind of credentials: a "
            "nodePublishSecretRef with AWS_ACCESS_KEY_ID and "
            "AWS_SECRET_ACCESS_KEY, or one of the attributes role-arn, "
            "pod-identity, no-sign-request and (in a PersistentVolume) node-credentials");
    if (anonymous || node)
        return 0;
    if (json_object_set_new(v->options, "profile", json_string(v->key)) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    zc_buf_addf(&v->profile, "[profile %s]\n", v->key);
    if (keys)
        return credentials_add_keys(v, request->secrets, err);
    if (pod)
        return credentials_add_pod_identity(v, request, dir, agent, err);
    return credentials_add_role(v, request, dir, err);
}

static bool credentials_has_login(const struct csi_request *request,
                                  const struct zc_source_option *option)
{
    if (option->secret)
        return csi_text(request->secrets, option->secret);
    if (zc_opt_find(zc_source_table, option->name)->type == ZC_OPT_FLAG)
        return csi_is_true(request->context, option->name);
    return csi_text(request->context, option->name);
}

/* Checks that the volume selects exactly one of the logins that its kind of source declares. */
static int credentials_check_login(const struct csi_volume *v, const struct csi_request *request,
                                   struct zc_error *err)
{
    zc_autobuf struct zc_buf choices = {0};
    unsigned kinds = csi_is_true(request->context, "node-credentials");
    zc_source_each_option (option, v->kind) {
        if (option->role != ZC_ROLE_LOGIN)
            continue;
        kinds += credentials_has_login(request, option);
        if (option->secret)
            zc_buf_addf(&choices, "%s in its nodePublishSecretRef, ", option->secret);
        else if (option->volumes != ZC_VOLUMES_NONE)
            zc_buf_addf(&choices, "the attribute %s, ", option->name);
    }
    if (csi_text(request->context, "role-arn"))
        return zc_error_set(err, -EINVAL, "role-arn applies only to s3:// sources");
    if (csi_is_true(request->context, "pod-identity"))
        return zc_error_set(err, -EINVAL, "pod-identity applies only to s3:// sources");
    if (kinds != 1)
        return zc_error_set(err, -EINVAL,
                            "the volume needs exactly one kind of credentials: %sor (in a "
                            "PersistentVolume) the attribute node-credentials",
                            choices.p ? choices.p : "");
    return 0;
}

/* Appends the decoded bytes of base64 text, which may have line breaks. */
static bool credentials_decode(const char *text, struct zc_buf *out)
{
    if (zc_buf_reserve(out, strlen(text)) < 0)
        return false;
    size_t digits = 0;
    for (; *text; text++) {
        if (!strchr(" \t\r\n", *text))
            out->p[digits++] = *text;
    }
    ssize_t n = zc_base64_decode(out->p, digits, ZC_BASE64_STANDARD, digits, out->p);
    out->len = n < 0 ? 0 : (size_t)n;
    return n > 0;
}

static int credentials_add_file(struct csi_volume *v, const struct zc_source_option *option,
                                const char *text, const char *dir, struct zc_error *err)
{
    struct zc_buf *contents = credentials_new_file(v, option->name);
    if (!*text || strlen(text) > CREDENTIALS_FILE_MAX)
        return zc_error_set(err, -EINVAL, "%s in the Secret is empty or larger than 512 KiB",
                            option->secret);
    if (option->check_secret && option->check_secret(text, err) < 0) {
        zc_error_prefix(err, "%s in the Secret", option->secret);
        return -EINVAL;
    }
    if (!strstr(option->secret, ".base64")) /* CSI transports only UTF-8 text */
        zc_buf_adds(contents, text);
    else if (!credentials_decode(text, contents))
        return zc_error_set(err, -EINVAL, "%s in the Secret must be the output of base64(1)",
                            option->secret);
    json_t *path = json_sprintf("%s/%s/%s", dir, v->key, option->name);
    if (json_object_set_new(v->options, option->name, path) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    return 0;
}

int csi_volume_add_credentials(struct csi_volume *v, const struct csi_request *request,
                               const char *dir, const char *agent, struct zc_error *err)
{
    int r = v->kind->aws_credentials ? credentials_s3(v, request, dir, agent, err)
                                     : credentials_check_login(v, request, err);
    zc_source_each_option (option, v->kind) {
        const char *text = option->secret ? csi_text(request->secrets, option->secret) : NULL;
        if (r == 0 && text)
            r = credentials_add_file(v, option, text, dir, err);
    }
    bool failed = v->profile.failed;
    for (size_t i = 0; i < v->n_files; i++)
        failed |= v->files[i].contents.failed;
    return r == 0 && failed ? zc_error_set(err, -ENOMEM, "out of memory") : r;
}
