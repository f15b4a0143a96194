/* SPDX-License-Identifier: Apache-2.0 */
/* The rules that tell expired credentials from denied access. An expiry is an outage, which ends
 * when the provider or the user supplies new credentials. */
#include "backend/s3/internal.h"

bool s3_expiry_is_reported(const struct s3_call *c, const char *code)
{
    static const char *const expired[] = {"ExpiredToken", "ExpiredTokenException",
                                          "SecurityTokenExpired", "TokenRefreshRequired", NULL};
    /* Some stores delete a session when it ends. */
    static const char *const unknown[] = {"InvalidAccessKeyId",
                                          "InvalidClientTokenId",
                                          "InvalidSecurityToken",
                                          "InvalidToken",
                                          "InvalidTokenId",
                                          "XAdminUserNotFound",
                                          NULL};
    static const char *const vague[] = {"400", "AccessDenied", "InvalidArgument", "Unauthorized",
                                        NULL};
    size_t n = strlen(code);
    if (!c->keys)
        return false;
    if (s3_one_of(code, n, unknown))
        return c->keys->token || c->keys->expires_ns;
    return s3_one_of(code, n, expired) || (s3_one_of(code, n, vague) && s3_keys_expired(c->keys));
}

bool s3_expiry_may_be_hidden(const struct s3_call *c)
{
    const struct s3_keys *k = c->keys;
    if (!k || !c->key || strcmp(c->method, "HEAD") != 0)
        return false;
    bool current = k->expires_ns - zc_wall_ns() > k->renew_margin_ns;
    return c->http.status == 400 || (c->http.status == 403 && k->token && !current);
}
