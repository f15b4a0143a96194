/* SPDX-License-Identifier: Apache-2.0 */
/* The selection of Azure credentials, and the authorization of a request with them. */
#include "backend/azure/internal.h"

#include "backend/aws/text.h"

#include <openssl/hmac.h>
#include <stdio.h>

int64_t azure_sas_expiry_ns(const char *sas)
{
    char text[64], full[] = "0000-00-00T00:00:00Z";
    int64_t ns = 0;
    const char *found = strncmp(sas, "se=", 3) == 0 ? sas : strstr(sas, "&se=");
    if (!found)
        return 0;
    found = strchr(found, '=') + 1;
    snprintf(text, sizeof(text), "%.*s", (int)strcspn(found, "&"), found);
    text[zc_percent_decode(text, strlen(text))] = '\0';
    size_t n = strspn(text, "0123456789-T:"); /* the time of day and its seconds are optional */
    if (n >= strlen(full) || (text[n] && text[n] != 'Z'))
        return 0;
    memcpy(full, text, n);
    s3_text_date(full, strlen(full), &ns);
    return ns;
}

int azure_login(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    azure_autosettings struct azure_settings s = {0};
    const char *account = azure_of(l->store)->account;
    char origin[340];
    int r = azure_settings_load(l->file, account, &s, why);
    if (r < 0)
        return r;
    if (s.client)
        return azure_entra_principal(l, &s, out, why);
    if (!s.key && !s.sas) /* never with a file, which would be invalid */
        return azure_entra_search(l, out, why);
    if (s.key && !account[0])
        return zc_error_set(why, -EINVAL, "an account key needs --azure-account NAME");
    snprintf(origin, sizeof(origin), "the %s in %.300s", s.key ? "account key" : "SAS token",
             l->file ? l->file : "the environment");
    int64_t expiry_ns = s.key ? 0 : azure_sas_expiry_ns(s.sas);
    if (expiry_ns && expiry_ns <= zc_wall_ns())
        return zc_error_set(why, -EACCES, "%s has expired: replace it", origin);
    *out = s.key ? s3_keys_new(AZURE_SHARED_KEY, s.key, NULL, 0, origin)
                 : s3_keys_new(AZURE_SAS, s.sas, NULL, expiry_ns, origin);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

/* Appends the canonicalized resource: the encoded path, then a line for each decoded parameter. */
static void sign_add_resource(struct zc_buf *text, const char *account, const char *target)
{
    size_t n = strcspn(target, "?");
    zc_buf_addf(text, "/%s%.*s", account, (int)n, target);
    for (const char *s = target + n; *s++; s += n) {
        size_t name = strcspn(s, "=&"), value = name + (s[name] == '=');
        n = strcspn(s, "&");
        zc_buf_addf(text, "\n%.*s:", (int)name, s);
        size_t start = text->len;
        if (zc_buf_add(text, s + value, n - value) == 0)
            text->len = start + zc_percent_decode(text->p + start, n - value);
    }
}

/* The empty lines of the signed text stand for standard headers that a read never has. */
static int sign_shared_key(struct http_call *c, const char *date)
{
    const char *account = azure_of(c->op->store)->account;
    zc_autobuf struct zc_buf text = {0}, signature = {0};
    uint8_t key[AZURE_KEY_MAX], mac[S3_SHA256_BYTES];
    struct zc_url url;
    if (zc_url_parse(c->target.p, &url) < 0)
        return -EINVAL;
    zc_buf_addf(&text, "%s\n\n\n\n\n\n\n\n%s\n\n\n%s\n", c->http.method,
                http_request_header(c, "If-Match"), http_request_header(c, "Range"));
    zc_buf_addf(&text, "x-ms-date:%s\nx-ms-version:" AZURE_API_VERSION "\n", date);
    sign_add_resource(&text, account, url.rest);
    size_t key_len = azure_key_decode(c->keys->secret, key);
    if (!text.failed &&
        HMAC(EVP_sha256(), key, (int)key_len, (uint8_t *)text.p, text.len, mac, NULL))
        zc_base64_add(&signature, mac, sizeof(mac), false);
    explicit_bzero(key, sizeof(key));
    if (!signature.len)
        return -ENOMEM;
    http_call_header(c, "Authorization: SharedKey %s:%s", account, signature.p);
    return 0;
}

int azure_authorize(struct http_call *c)
{
    char date[30];
    if (!c->keys)
        return 0;
    if (strcmp(c->keys->id, AZURE_SAS) == 0)
        return zc_buf_addf(&c->target, "%c%s", strchr(c->target.p, '?') ? '&' : '?',
                           c->keys->secret);
    int64_t now_ns = zc_wall_ns() + atomic_load(&azure_of(c->op->store)->skew_ns);
    s3_text_http_date(now_ns / ZC_NS_PER_S, date);
    http_call_header(c, "x-ms-date: %s", date);
    if (strcmp(c->keys->id, AZURE_SHARED_KEY) == 0)
        return sign_shared_key(c, date);
    http_call_header(c, "Authorization: Bearer %s", c->keys->secret);
    return 0;
}
