/* SPDX-License-Identifier: Apache-2.0 */
/* Google's Application Default Credentials: the file that the environment names, gcloud's file, or
 * the metadata server of a VM or of GKE. */
#include "backend/gcs/internal.h"

#include <pwd.h>
#include <stdio.h>
#include <strings.h>

#define GCLOUD_FILE "application_default_credentials.json"
#define METADATA_HEADER "Metadata-Flavor: Google"
#define METADATA_TIMEOUT_NS (3 * ZC_NS_PER_S)
#define METADATA_URL_MAX 400

static struct s3_cred_request metadata_request(const char *name, char url[METADATA_URL_MAX])
{
    const char *host = cloud_variable("GCE_METADATA_HOST");
    if (!host)
        host = cloud_variable("GCE_METADATA_ROOT");
    if (!host)
        host = cloud_variable("GCE_METADATA_IP");
    snprintf(url, METADATA_URL_MAX,
             "http://%.270s/computeMetadata/v1/instance/service-accounts/default/%s",
             host ? host : "metadata.google.internal", name);
    return (struct s3_cred_request){.format = S3_CRED_ANY,
                                    .method = "GET",
                                    .url = url,
                                    .headers = {METADATA_HEADER},
                                    .timeout_ns = METADATA_TIMEOUT_NS,
                                    .attempts = 3,
                                    .direct = true};
}

/* GKE returns the name of its identity pool for a pod without a Google service account. That name has
 * no '@', and does not identify the pod. */
static void metadata_set_principal(struct cloud_login *l, struct s3_keys *keys)
{
    char url[METADATA_URL_MAX];
    zc_autorequest struct s3_cred_request request = metadata_request("email", url);
    if (s3_cred_request(&l->context, &request) == 0 && request.status == 200 &&
        strchr(request.text, '@'))
        s3_keys_set_principal(keys, "metadata server", request.text);
}

static bool metadata_machine_is_googles(void)
{
    zc_autosecret struct zc_buf name = {0};
    return cloud_read_secret("/sys/class/dmi/id/product_name", &name, NULL) == 0 &&
           strncmp(name.p, "Google", strlen("Google")) == 0;
}

enum metadata_state {
    METADATA_ABSENT,   /* there is no server, or it has no service account */
    METADATA_EXPECTED, /* no response, as in the first seconds of a pod on GKE */
    METADATA_PRESENT,
};

/* The server's name resolves only in Google's cloud. The firmware identifies a machine there whose
 * name service is not ready yet. */
static enum metadata_state metadata_state_after(const struct s3_cred_request *request)
{
    if (request->status != 0)
        return request->status == 404 ? METADATA_ABSENT : METADATA_PRESENT;
    /* Only curl's message tells a silent name server from a silent host. */
    bool unknown = request->error == -EHOSTUNREACH || strstr(request->why, "Resolving timed out");
    if (!unknown || metadata_machine_is_googles())
        return METADATA_EXPECTED;
    return METADATA_ABSENT;
}

static int metadata_token(struct cloud_login *l, enum metadata_state *state, struct s3_keys **out,
                          struct zc_error *why)
{
    char url[METADATA_URL_MAX];
    zc_autorequest struct s3_cred_request request = metadata_request("token", url);
    int r = cloud_token_request(l, &request, "this machine's service account", out, why);
    if (r == 0)
        metadata_set_principal(l, *out);
    *state = metadata_state_after(&request);
    return r;
}

static int login_from_metadata(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    enum metadata_state state;
    return metadata_token(l, &state, out, why);
}

static int login_search(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    const char *disabled = cloud_variable("NO_GCE_CHECK");
    struct zc_error cause = {.text = "NO_GCE_CHECK disables the metadata server"};
    enum metadata_state state = METADATA_ABSENT;
    int r = 0;
    if (access(l->file, F_OK) == 0) {
        l->load = gcs_login_from_file;
        return l->load(l, out, why);
    }
    if (!disabled || strcasecmp(disabled, "true") != 0)
        r = metadata_token(l, &state, out, &cause);
    if (state != METADATA_PRESENT && r != -ECANCELED)
        return zc_error_set(
            why, state == METADATA_EXPECTED ? -EAGAIN : -EACCES,
            "no Google credentials were found: run 'gcloud auth application-default "
            "login', or pass --gcs-credentials FILE, or --no-sign-request for a "
            "public bucket (%s)",
            cause.text);
    l->load = login_from_metadata;
    return r < 0 ? zc_error_set(why, r, "%s", cause.text) : 0;
}

/* A mount from fstab has no HOME. Returns NULL if memory is short. */
static char *login_gcloud_file(void)
{
    const char *directory = cloud_variable("CLOUDSDK_CONFIG"), *home = cloud_variable("HOME");
    struct passwd entry, *user = NULL;
    char strings[4096];
    if (directory)
        return zc_text_format("%s/" GCLOUD_FILE, directory);
    if (!home && getpwuid_r(geteuid(), &entry, strings, sizeof(strings), &user) == 0 && user)
        home = user->pw_dir;
    return zc_text_format("%s/.config/gcloud/" GCLOUD_FILE, home ? home : "");
}

int gcs_login_new(struct http_store *store, const char *file, struct zc_error *err)
{
    if (!file)
        file = cloud_variable("GOOGLE_APPLICATION_CREDENTIALS");
    if (file)
        return cloud_login_new(store, gcs_login_from_file, file, err);
    zc_autofree char *gcloud = login_gcloud_file();
    if (!gcloud)
        return zc_error_set(err, -ENOMEM, "out of memory");
    return cloud_login_new(store, login_search, gcloud, err);
}
