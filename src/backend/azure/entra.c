/* SPDX-License-Identifier: Apache-2.0 */
/* Access tokens from Microsoft Entra ID. The methods and their order are those of the Azure SDKs'
 * DefaultAzureCredential. A method returns -ENOENT if this machine does not offer it, and
 * -EHOSTDOWN if it may offer it in a moment. */
#include "backend/azure/internal.h"

#include "base/hex.h"
#include "base/json.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <strings.h>

#define ENTRA_RESOURCE "https://storage.azure.com"
#define ENTRA_URL_MAX 600
#define IMDS_DETECTION_NS ZC_NS_PER_S
#define IMDS_BUSY_NS (3 * ZC_NS_PER_S)    /* for which a failing service delays the next method */
#define IMDS_UPDATE_NS (75 * ZC_NS_PER_S) /* Microsoft's SDK waits this long after status 410 */
#define IMDS_UPDATE_PAUSE_NS ZC_NS_PER_S

/* The object ID of a token's owner survives renewals, and is the same on all nodes. */
static int entra_set_principal(int result, struct s3_keys *const *keys)
{
    json_auto_t *claims = result == 0 ? s3_jwt_claims((*keys)->secret) : NULL;
    if (zc_json_text(claims, "oid")[0])
        s3_keys_set_principal(*keys, zc_json_text(claims, "tid"), zc_json_text(claims, "oid"));
    return result;
}

static int entra_unsupported(const char *what, struct zc_error *why)
{
    return zc_error_set(why, -EACCES,
                        "%s is not supported: pass --azure-credentials FILE, or run 'az login' and "
                        "set AZURE_TOKEN_CREDENTIALS=dev",
                        what);
}

/* ---- service principals ---- */

struct entra_client {
    const char *id;
    char url[ENTRA_URL_MAX];
};

static int client_init(struct entra_client *c, const char *tenant, const char *id,
                       struct zc_error *why)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-.";
    const char *host = cloud_variable("AZURE_AUTHORITY_HOST");
    c->id = id;
    if (!tenant || !id)
        return zc_error_set(why, -EACCES, "the service principal is incomplete: set AZURE_%s_ID",
                            id ? "TENANT" : "CLIENT");
    if (tenant[0] == '.' || tenant[strspn(tenant, allowed)])
        return zc_error_set(why, -EACCES, "the tenant must be an ID or a domain name");
    if (!host)
        host = "login.microsoftonline.com";
    snprintf(c->url, sizeof(c->url), "%s%.300s%s%.255s/oauth2/v2.0/token",
             strstr(host, "://") ? "" : "https://", host, host[strlen(host) - 1] == '/' ? "" : "/",
             tenant);
    return 0;
}

static int client_from_environment(struct entra_client *c, struct zc_error *why)
{
    return client_init(c, cloud_variable("AZURE_TENANT_ID"), cloud_variable("AZURE_CLIENT_ID"),
                       why);
}

/* Exactly one of `secret` and `assertion` is not NULL. */
static int client_token(struct cloud_login *l, const struct entra_client *c, const char *secret,
                        const char *assertion, struct s3_keys **out, struct zc_error *why)
{
    static const char jwt[] = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
    const char *const form[][2] = {{"grant_type", "client_credentials"},
                                   {"scope", ENTRA_RESOURCE "/.default"},
                                   {"client_id", c->id},
                                   {"client_secret", secret},
                                   {"client_assertion_type", assertion ? jwt : NULL},
                                   {"client_assertion", assertion},
                                   {NULL}};
    char origin[100];
    snprintf(origin, sizeof(origin), "the service principal %.60s", c->id);
    zc_text_one_line(origin);
    return entra_set_principal(cloud_token_exchange(l, c->url, form, origin, out, why), out);
}

int azure_entra_principal(struct cloud_login *l, const struct azure_settings *s,
                          struct s3_keys **out, struct zc_error *why)
{
    struct entra_client client;
    int r = client_init(&client, s->tenant, s->client, why);
    return r < 0 ? r : client_token(l, &client, s->client_secret, NULL, out, why);
}

/* Appends the SHA-1 thumbprint of the first certificate, if there is one. */
static void certificate_thumbprint(const char *pem, struct zc_buf *out)
{
    uint8_t *der = NULL, digest[EVP_MAX_MD_SIZE];
    long len;
    unsigned n;
    BIO *input = BIO_new_mem_buf(pem, -1);
    if (input && PEM_bytes_read_bio(&der, &len, NULL, PEM_STRING_X509, input, NULL, (void *)"") &&
        EVP_Digest(der, (size_t)len, digest, &n, EVP_sha1(), NULL))
        zc_base64_add(out, digest, n, true);
    OPENSSL_free(der);
    BIO_free(input);
    ERR_clear_error();
}

static int certificate_assertion(const struct entra_client *c, const char *path, struct zc_buf *out,
                                 struct zc_error *why)
{
    zc_autosecret struct zc_buf pem = {0}, thumbprint = {0};
    uint8_t nonce[16];
    char id[2 * sizeof(nonce) + 1];
    int r = cloud_read_secret(path, &pem, why);
    if (r < 0 && !pem.len)
        return r;
    certificate_thumbprint(pem.p, &thumbprint);
    if (!thumbprint.len)
        return zc_error_set(why, -EACCES,
                            "%.300s has no certificate in PEM format, and PKCS #12 is not "
                            "supported: convert it with 'openssl pkcs12 -nodes'",
                            path);
    if (RAND_bytes(nonce, sizeof(nonce)) != 1)
        return zc_error_set(why, -EAGAIN, "no random numbers are available");
    zc_hex(id, nonce, sizeof(nonce));
    json_auto_t *header = json_pack("{s:s}", "x5t", thumbprint.p);
    json_auto_t *claims =
        json_pack("{s:s,s:s,s:s,s:s}", "aud", c->url, "iss", c->id, "sub", c->id, "jti", id);
    r = cloud_jwt_sign(header, claims, pem.p, out, why);
    if (r < 0)
        zc_error_prefix(why, "%.300s", path);
    return r;
}

static int entra_environment(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    const char *secret = cloud_variable("AZURE_CLIENT_SECRET");
    const char *certificate = cloud_variable("AZURE_CLIENT_CERTIFICATE_PATH");
    zc_autosecret struct zc_buf assertion = {0};
    struct entra_client client;
    if (!secret && !certificate && cloud_variable("AZURE_PASSWORD"))
        return entra_unsupported("a login with AZURE_USERNAME and AZURE_PASSWORD", why);
    if (!secret && !certificate)
        return -ENOENT;
    int r = client_from_environment(&client, why);
    if (r == 0 && !secret)
        r = certificate_assertion(&client, certificate, &assertion, why);
    return r < 0 ? r : client_token(l, &client, secret, assertion.p, out, why);
}

static int entra_workload(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    const char *path = cloud_variable("AZURE_FEDERATED_TOKEN_FILE");
    zc_autosecret_string char *assertion = NULL;
    struct entra_client client;
    if (!path)
        return -ENOENT;
    int r = client_from_environment(&client, why);
    if (r == 0)
        r = s3_token_file(path, "AZURE_FEDERATED_TOKEN_FILE", &assertion, why);
    return r < 0 ? r : client_token(l, &client, NULL, assertion, out, why);
}

/* ---- managed identities ---- */

/* The local token service of a platform. */
struct managed_service {
    const char *endpoint, *api_version;
    const char *header, *value;
    const char *client_parameter, *default_client;
};

static int managed_token(struct cloud_login *l, const struct managed_service *s, int *status,
                         struct s3_keys **out, struct zc_error *why)
{
    const char *client = cloud_variable("AZURE_CLIENT_ID");
    zc_autosecret_string char *header = zc_text_format("%s: %s", s->header, s->value);
    zc_autobuf struct zc_buf url = {0};
    zc_buf_addf(&url, "%s?api-version=%s", s->endpoint, s->api_version);
    zc_query_add(&url, "&resource=", ENTRA_RESOURCE);
    if (client || s->default_client)
        zc_query_add(&url, s->client_parameter, client ? client : s->default_client);
    if (!header || url.failed)
        return zc_error_set(why, -ENOMEM, "out of memory");
    zc_text_one_line(header);
    zc_autorequest struct s3_cred_request request = {
        .format = S3_CRED_ANY, .url = url.p, .headers = {header}, .direct = true};
    int r = cloud_token_request(l, &request, "this machine's managed identity", out, why);
    *status = request.status;
    return entra_set_principal(r, out);
}

/* Azure's instance metadata service rejects a request without its header at once, whereas a token may
 * take seconds. Other clouds have a different service at the same address, and a proxy may answer
 * for it, so a server error proves nothing. `named` means that the environment names the service.
 * Returns 0 if it is present, -ENOENT, -EHOSTDOWN or -ECANCELED. */
static int imds_detect(struct cloud_login *l, const char *endpoint, bool named,
                       struct zc_error *why)
{
    zc_autorequest struct s3_cred_request request = {.format = S3_CRED_ANY,
                                                     .name = "the instance metadata service",
                                                     .method = "GET",
                                                     .url = endpoint,
                                                     .timeout_ns = IMDS_DETECTION_NS,
                                                     .timeout_max_ns = CLOUD_TOKEN_TIMEOUT_MAX_NS,
                                                     .attempts = named ? 3 : 2,
                                                     .direct = true};
    struct zc_error cause = {0};
    l->context.retry_until_ns = zc_now_ns() + IMDS_BUSY_NS;
    int r = s3_cred_request_ok(&l->context, &request, &cause);
    int status = request.status;
    l->context.retry_until_ns = 0;
    if (r == -ECANCELED)
        return zc_error_set(why, r, "%s", cause.text);
    if (status == 400 || status == 410 || (request.text && request.text[0] == '{'))
        return 0;
    bool transient = status == 0 || status == 404 ? named : r == -EAGAIN;
    return transient ? zc_error_set(why, -EHOSTDOWN, "%s", cause.text) : -ENOENT;
}

static int imds_token(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    const char *host = cloud_variable("AZURE_POD_IDENTITY_AUTHORITY_HOST");
    zc_autofree char *endpoint =
        s3_url_join(host ? host : "http://169.254.169.254", "/metadata/identity/oauth2/token");
    const struct managed_service imds = {endpoint, "2018-02-01", "Metadata", "true", "&client_id="};
    bool searching = !l->context.imds_worked;
    int status = 0;
    if (!endpoint)
        return zc_error_set(why, -ENOMEM, "out of memory");
    int r = searching ? imds_detect(l, endpoint, host != NULL, why) : 0;
    if (r < 0)
        return r;
    /* An update can outlast the retries of a mount. A renewal is repeated without limit anyway. */
    int64_t until_ns = searching ? zc_now_ns() + IMDS_UPDATE_NS : 0;
    do
        r = managed_token(l, &imds, &status, out, why);
    while (status == 410 && zc_now_ns() < until_ns &&
           zc_caller_pause(&l->context.caller, IMDS_UPDATE_PAUSE_NS));
    l->context.imds_worked |= r == 0;
    if (searching && status == 400) /* the VM has no identity */
        return -ENOENT;
    if (status == 404 || status == 410) /* the service is being updated */
        return why->code = -EAGAIN;
    return r;
}

static int entra_managed(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    const struct managed_service app_service = {cloud_variable("IDENTITY_ENDPOINT"), "2019-08-01",
                                                "X-IDENTITY-HEADER",
                                                cloud_variable("IDENTITY_HEADER"), "&client_id="};
    const struct managed_service machine_learning = {
        cloud_variable("MSI_ENDPOINT"), "2017-09-01", "secret",
        cloud_variable("MSI_SECRET"),   "&clientid=", cloud_variable("DEFAULT_IDENTITY_CLIENT_ID")};
    int status;
    if (app_service.endpoint && cloud_variable("IDENTITY_SERVER_THUMBPRINT"))
        return entra_unsupported("the managed identity of Service Fabric", why);
    if (app_service.endpoint && app_service.value)
        return managed_token(l, &app_service, &status, out, why);
    if (machine_learning.endpoint && machine_learning.value)
        return managed_token(l, &machine_learning, &status, out, why);
    if (machine_learning.endpoint)
        return entra_unsupported("the managed identity of Cloud Shell", why);
    if (app_service.endpoint)
        return entra_unsupported("the managed identity of Azure Arc", why);
    return imds_token(l, out, why);
}

/* ---- the Azure CLI, and the search ---- */

static int entra_cli(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    char *argv[] = {"az",   "account", "get-access-token", "--resource", ENTRA_RESOURCE, "--output",
                    "json", NULL};
    zc_autosecret struct zc_buf output = {0};
    int r = s3_process_output(&l->context, "the Azure CLI", argv, &output, why);
    if (r == 0)
        r = cloud_token_parse(output.p, output.len, 0, "the user of 'az login'", out, why);
    return entra_set_principal(r, out);
}

/* Does the comma-separated list contain the name, in any case? */
static bool entra_lists(const char *list, const char *name)
{
    while (*list) {
        size_t n = strcspn(list, ", ");
        if (n == strlen(name) && strncasecmp(list, name, n) == 0)
            return true;
        list += n + (list[n] != '\0');
    }
    return false;
}

int azure_entra_search(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    static const struct {
        const char *name, *group; /* the values of AZURE_TOKEN_CREDENTIALS that select it */
        cloud_login_fn *load;
    } methods[] = {
        {"EnvironmentCredential", "prod", entra_environment},
        {"WorkloadIdentityCredential", "prod", entra_workload},
        {"ManagedIdentityCredential", "prod", entra_managed},
        {"AzureCliCredential", "dev", entra_cli},
    };
    const char *only = cloud_variable("AZURE_TOKEN_CREDENTIALS");
    zc_autobuf struct zc_buf causes = {0};
    bool tried = false, transient = false;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(methods); i++) {
        if (only && !entra_lists(only, methods[i].name) && !entra_lists(only, methods[i].group))
            continue;
        why->code = 0;
        tried = true;
        int r = methods[i].load(l, out, why);
        if (r == 0)
            l->load = methods[i].load;
        /* While the managed identity may still appear, a CLI without a login is not final. */
        transient |= r == -EHOSTDOWN;
        if (r == 0 || r == -ECANCELED || (r != -ENOENT && !transient))
            return r;
        if (why->code)
            zc_buf_addf(&causes, "; %s", why->text);
    }
    if (!tried)
        return zc_error_set(why, -EACCES,
                            "AZURE_TOKEN_CREDENTIALS=%.60s is not supported: set it to prod or dev",
                            only);
    return zc_error_set(why, transient ? -EAGAIN : -EACCES,
                        "no Azure credentials were found: run 'az login', or pass "
                        "--azure-credentials FILE, or --no-sign-request for a public container%s",
                        causes.p ? causes.p : "");
}
