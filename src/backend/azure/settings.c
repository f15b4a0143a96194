/* SPDX-License-Identifier: Apache-2.0 */
/* The parser for Azure's storage credentials and addresses, in the forms that its portal and its CLI
 * print. No message quotes the input. */
#include "backend/azure/internal.h"

#include "base/codec.h"
#include "base/json.h"
#include "base/text_file.h"

#include <stdio.h>
#include <strings.h>

#define LOWER_ALNUM "abcdefghijklmnopqrstuvwxyz0123456789"
#define SAS_MAX 8192

bool zc_azure_is_account(const char *name, size_t n)
{
    return n >= 3 && n <= AZURE_ACCOUNT_MAX && strspn(name, LOWER_ALNUM) >= n;
}

bool zc_azure_is_host(const char *host, size_t n)
{
    static const char *const suffixes[] = {AZURE_PUBLIC_SUFFIX, "core.chinacloudapi.cn",
                                           "core.usgovcloudapi.net"};
    size_t account = ZC_MIN(strcspn(host, "."), n);
    for (size_t i = 0; i < 2 * ZC_ARRAY_SIZE(suffixes); i++) {
        char rest[40];
        snprintf(rest, sizeof(rest), ".%s.%s", i % 2 ? "dfs" : "blob", suffixes[i / 2]);
        if (n - account == strlen(rest) && strncasecmp(host + account, rest, n - account) == 0)
            return zc_azure_is_account(host, account);
    }
    return false;
}

void azure_endpoint_account(const char *endpoint, char out[AZURE_ACCOUNT_MAX + 1])
{
    struct zc_url url;
    out[0] = '\0';
    if (zc_url_parse(endpoint, &url) < 0)
        return;
    const char *name = strstr(url.host, ".blob.") ? url.host : url.rest + (url.rest[0] == '/');
    size_t n = strcspn(name, "./-"); /* a replica is ACCOUNT-secondary */
    if (zc_azure_is_account(name, n))
        snprintf(out, AZURE_ACCOUNT_MAX + 1, "%.*s", (int)n, name);
}

size_t azure_key_decode(const char *base64, uint8_t out[AZURE_KEY_MAX])
{
    ssize_t n = zc_base64_decode(base64, strlen(base64), ZC_BASE64_STANDARD, AZURE_KEY_MAX, out);
    return n < 0 ? 0 : (size_t)n;
}

void azure_settings_free(struct azure_settings *s)
{
    char **members[] = {&s->account, &s->endpoint, &s->key,          &s->sas,
                        &s->tenant,  &s->client,   &s->client_secret};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(members); i++)
        zc_secret_free_string(members[i]);
}

/* Sets a member to the trimmed value, unless the member is set or the value is NULL or empty. Returns
 * false if memory is short. */
static bool settings_set(char **member, const char *value)
{
    if (*member || !value)
        return true;
    value += strspn(value, "\r\n\t ");
    size_t n = strlen(value);
    while (n && strchr("\r\n\t ", value[n - 1]))
        n--;
    zc_text_unquote(&value, &n);
    return n == 0 || (*member = strndup(value, n));
}

static bool settings_from_connection_string(char *text, struct azure_settings *s)
{
    zc_autofree char *protocol = NULL, *suffix = NULL;
    const struct {
        const char *name;
        char **member;
    } fields[] = {
        {"AccountName=", &s->account},       {"AccountKey=", &s->key},
        {"SharedAccessSignature=", &s->sas}, {"BlobEndpoint=", &s->endpoint},
        {"EndpointSuffix=", &suffix},        {"DefaultEndpointsProtocol=", &protocol},
    };
    for (char *field; (field = strsep(&text, ";\r\n"));) {
        field += strspn(field, "\t ");
        for (size_t i = 0; i < ZC_ARRAY_SIZE(fields); i++) {
            size_t n = strlen(fields[i].name);
            if (strncasecmp(field, fields[i].name, n) == 0 &&
                !settings_set(fields[i].member, field + n))
                return false;
        }
    }
    if (s->endpoint || !s->account || (!protocol && !suffix))
        return true;
    s->endpoint = zc_text_format("%s://%s.blob.%s", protocol ? protocol : "https", s->account,
                                 suffix ? suffix : AZURE_PUBLIC_SUFFIX);
    return s->endpoint;
}

/* `az ad sp create-for-rbac` prints the first names, or with --json-auth the second. */
static bool settings_from_json(const char *text, struct azure_settings *s)
{
    static const char *const names[][3] = {{"tenant", "appId", "password"},
                                           {"tenantId", "clientId", "clientSecret"}};
    json_auto_t *json = json_loads(text, 0, NULL);
    bool ok = true;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names) && ok; i++)
        ok = settings_set(&s->tenant, zc_json_text(json, names[i][0])) &&
             settings_set(&s->client, zc_json_text(json, names[i][1])) &&
             settings_set(&s->client_secret, zc_json_text(json, names[i][2]));
    if (!s->tenant || !s->client || !s->client_secret)
        azure_settings_free(s);
    return ok;
}

static bool settings_is_sas(const char *text)
{
    return strncmp(text, "sig=", 4) == 0 || strstr(text, "&sig=") || strstr(text, "?sig=");
}

/* Validates the settings, reduces a SAS URL to its token, and infers the account. */
static int settings_finish(struct azure_settings *s, struct zc_error *err)
{
    char account[AZURE_ACCOUNT_MAX + 1] = "";
    uint8_t key[AZURE_KEY_MAX];
    const char *query = s->sas ? strchr(s->sas, '?') : NULL;
    if (s->endpoint || query)
        azure_endpoint_account(s->endpoint ? s->endpoint : s->sas, account);
    if (query)
        memmove(s->sas, query + 1, strlen(query));
    if (!settings_set(&s->account, account))
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (s->account && !zc_azure_is_account(s->account, strlen(s->account)))
        return zc_error_set(err, -EINVAL,
                            "the account name must have 3 to 24 lower-case letters and digits");
    if (s->sas &&
        (!s3_token_ok(s->sas, SAS_MAX) || strpbrk(s->sas, "#\\") || !settings_is_sas(s->sas)))
        return zc_error_set(
            err, -EINVAL,
            "the SAS token must be one line with a 'sig=' parameter: copy it again, "
            "and quote it in a shell");
    bool key_ok = !s->key || azure_key_decode(s->key, key);
    explicit_bzero(key, sizeof(key));
    return key_ok ? 0 : zc_error_set(err, -EINVAL, "the account key is not base64: copy it again");
}

int azure_settings_parse(const char *text, struct azure_settings *out, struct zc_error *err)
{
    zc_autosecret_string char *value = NULL;
    bool ok = settings_set(&value, text);
    size_t size = value ? strlen(value) : 0;
    if (value) {
        if (value[0] == '{')
            ok = settings_from_json(value, out);
        else if (strchr(value, ';') || strcasestr(value, "SharedAccessSignature="))
            ok = settings_from_connection_string(value, out);
        else if (settings_is_sas(value))
            ok = settings_set(&out->sas, value);
        else if (!strpbrk(value, "\n _&"))
            ok = settings_set(&out->key, value);
        explicit_bzero(value, size);
    }
    if (!ok)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (!out->key && !out->sas && !out->client)
        return zc_error_set(err, -EINVAL,
                            "it must contain an account key, a SAS token, a connection string with "
                            "one of them, or the JSON of 'az ad sp create-for-rbac'");
    return settings_finish(out, err);
}

static int settings_from_environment(struct azure_settings *s, struct zc_error *err)
{
    const struct {
        const char *name;
        char **member;
    } variables[] = {
        {"AZURE_STORAGE_ACCOUNT", &s->account},        {"AZURE_STORAGE_ACCOUNT_NAME", &s->account},
        {"AZURE_STORAGE_BLOB_ENDPOINT", &s->endpoint}, {"AZURE_STORAGE_KEY", &s->key},
        {"AZURE_STORAGE_ACCOUNT_KEY", &s->key},        {"AZURE_STORAGE_ACCESS_KEY", &s->key},
        {"AZURE_STORAGE_SAS_TOKEN", &s->sas},
    };
    const char *connection = cloud_variable("AZURE_STORAGE_CONNECTION_STRING");
    for (size_t i = 0; i < ZC_ARRAY_SIZE(variables) && !connection; i++) {
        if (!settings_set(variables[i].member, getenv(variables[i].name)))
            return zc_error_set(err, -ENOMEM, "out of memory");
    }
    int r = connection ? azure_settings_parse(connection, s, err) : settings_finish(s, err);
    if (r < 0)
        zc_error_prefix(err, "AZURE_STORAGE_%s", connection ? "CONNECTION_STRING" : "* variables");
    return r;
}

static int settings_from_file(const char *file, struct azure_settings *s, struct zc_error *err)
{
    zc_autosecret struct zc_buf text = {0};
    int r = cloud_read_secret(file, &text, err);
    if (r == 0 && (r = azure_settings_parse(text.p, s, err)) < 0)
        zc_error_prefix(err, "the credential file %.300s", file);
    return r;
}

int azure_settings_load(const char *file, const char *account, struct azure_settings *out,
                        struct zc_error *err)
{
    int r = file ? settings_from_file(file, out, err) : settings_from_environment(out, err);
    if (r < 0 || !account[0] || !out->account || strcmp(account, out->account) == 0)
        return r;
    if (file)
        return zc_error_set(err, -EINVAL,
                            "the credential file %.300s is for the account %s, not for %s", file,
                            out->account, account);
    azure_settings_free(out);
    return 0;
}

int zc_azure_check_untrusted(const char *text, struct zc_error *err)
{
    azure_autosettings struct azure_settings s = {0};
    struct zc_url url;
    size_t n = strlen(text);
    int r = zc_text_decode(&text, &n, err);
    if (r == 0)
        r = azure_settings_parse(text, &s, err);
    if (r < 0 || !s.endpoint)
        return r;
    if (zc_url_parse(s.endpoint, &url) < 0 || !url.tls ||
        !zc_azure_is_host(url.authority, strlen(url.authority)))
        return zc_error_set(err, -EINVAL,
                            "its endpoint must be https://ACCOUNT.blob." AZURE_PUBLIC_SUFFIX
                            "; name any other in the attribute azure-endpoint");
    return 0;
}
