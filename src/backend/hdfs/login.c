/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gateway login files, which contain USER:PASSWORD or a bearer token (JWT). The JSON with an
 * "access_token" that Knox issues is accepted unchanged.
 */
#include "backend/hdfs/internal.h"

#include "base/text_file.h"

#include <errno.h>
#include <jansson.h>
#include <string.h>

#define LOGIN_MAX ((size_t)64 << 10)

/* Returns true if s has only the token characters of RFC 6750, so that it cannot end the HTTP
 * header. */
static bool login_is_token(const char *s, size_t n)
{
    static const char allowed[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~+/=";
    for (size_t i = 0; i < n; i++) {
        if (!s[i] || !strchr(allowed, s[i]))
            return false;
    }
    return n > 0;
}

static void login_token(struct zc_buf *out, const char *s, size_t n)
{
    if (!login_is_token(s, n))
        return;
    zc_buf_adds(out, "Authorization: Bearer ");
    zc_buf_add(out, s, n);
}

int hdfs_login_parse(const char *text, size_t n, char **header)
{
    static const char space[] = " \t\r\n";
    zc_autobuf struct zc_buf b = {0};
    while (n && memchr(space, text[n - 1], 4))
        n--;
    while (n && memchr(space, *text, 4)) {
        text++;
        n--;
    }
    if (n && *text == '{') {
        json_t *doc = json_loadb(text, n, 0, NULL);
        const json_t *token = json_object_get(doc, "access_token");
        if (json_is_string(token))
            login_token(&b, json_string_value(token), json_string_length(token));
        json_decref(doc);
    } else if (n && !memchr(text, '\n', n) && memchr(text, ':', n)) {
        zc_buf_adds(&b, "Authorization: Basic ");
        zc_base64_add(&b, text, n, false);
    } else {
        login_token(&b, text, n);
    }
    if (b.len == 0)
        return b.failed ? -ENOMEM : -EBADMSG;
    *header = zc_buf_steal(&b);
    return *header ? 0 : -ENOMEM;
}

int hdfs_login_read(const char *path, char **header, struct zc_error *err)
{
    zc_autosecret struct zc_buf text = {0};
    struct zc_error e;
    if (zc_text_read(path, LOGIN_MAX, &text, &e) < 0)
        return zc_error_set(err, -EACCES, "the login file %.300s cannot be read: %s", path,
                            zc_error_reason(&e));
    int r = hdfs_login_parse(text.p, text.len, header);
    if (r == -EBADMSG)
        return zc_error_set(err, -EACCES,
                            "the login file %.300s has neither USER:PASSWORD in one line nor a "
                            "token",
                            path);
    return r < 0 ? zc_error_set(err, r, "out of memory") : 0;
}
