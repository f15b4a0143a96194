/* SPDX-License-Identifier: Apache-2.0 */
/* The recognition of secrets in URLs. It goes by syntax and never by host, so that it also covers
 * private endpoints and mirrors. Pasted URLs are often invalid, with unescaped passwords. */
#include "base/redact.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define MASK "***"
#define BLANKS " \t\r\n"
#define DIGITS "0123456789"
#define UPPER "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define LOWER "abcdefghijklmnopqrstuvwxyz"
#define ACCESS_KEY_MIN 16

static bool redact_ends_with(const char *start, const char *end, const char *suffix)
{
    size_t n = strlen(suffix);
    return (size_t)(end - start) >= n && strncasecmp(end - n, suffix, n) == 0;
}

static bool redact_follows_web_scheme(const char *text, const char *s)
{
    return redact_ends_with(text, s, "http://") || redact_ends_with(text, s, "https://");
}

/* Is the text after a colon a port, and not a password? */
static bool redact_is_port(const char *s)
{
    size_t n = strspn(s, DIGITS);
    return n > 0 && strchr("/?#", s[n]);
}

/* Returns the length of the login at `s` without its '@', or 0. `s` points into `text`, after the
 * scheme if there is one. */
static size_t redact_login_length(const char *text, const char *s)
{
    bool web = redact_follows_web_scheme(text, s);
    size_t user = strcspn(s, ":/?#[" BLANKS), end = user;
    bool access_key = user >= ACCESS_KEY_MIN && strspn(s, UPPER DIGITS) == user;
    if (s[user] == ':' && (access_key || !redact_is_port(s + user + 1))) {
        /* A password may contain slashes, but s3://TENANT:BUCKET/a@b has no login. */
        if (web || access_key)
            end += strcspn(s + end, "@" BLANKS);
        end += strcspn(s + end, "/" BLANKS);
    }
    const char *at = memrchr(s, '@', end);
    if (!at)
        return 0;
    /* A lone name is a token in a web URL, but a container in abfss://CONTAINER@HOST. */
    bool secret = at > s + user || web || strncmp(s, "hf_", 3) == 0;
    return secret ? (size_t)(at - s) : 0;
}

/* Replaces n bytes with the mask, or with as much of it as fits. */
static void redact_mask(char *s, size_t n)
{
    size_t kept = ZC_MIN(n, strlen(MASK));
    memset(s, MASK[0], kept);
    memmove(s + kept, s + n, strlen(s + n) + 1);
}

/* Does `s` start with a secret parameter of a query or a connection string? Names such as
 * "partition_key" and "pad_token" are common in paths, so they count only in a web URL. */
static bool redact_is_secret(const char *s, bool web)
{
    static const char *const suffixes[] = {
        "signature",    "secret",         "password",     "credential",
        "delegation",   "accountkey",     "accesskey",    "access_key",
        "secretkey",    "secret_key",     "apikey",       "api_key",
        "access_token", "security-token", "sessiontoken", "session_token"};
    const char *equals = s + strspn(s, UPPER LOWER DIGITS "-_.");
    if (*equals != '=')
        return false;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(suffixes); i++) {
        if (redact_ends_with(s, equals, suffixes[i]))
            return true;
    }
    if (redact_ends_with(s, equals, "token"))
        return web || equals == s + strlen("token");
    if (redact_ends_with(s, equals, "sig"))
        return web || equals == s + strlen("sig");
    return web && redact_ends_with(s, equals, "key");
}

static void redact_parameter(char *s, bool web)
{
    if (!redact_is_secret(s, web))
        return;
    char *value = s + strcspn(s, "=") + 1;
    size_t n = strcspn(value, "&;#'\"" BLANKS);
    while (n > 0 && strchr(":,)", value[n - 1])) /* the message's own punctuation */
        n--;
    redact_mask(value, n);
}

static void redact_all(char *text, bool web)
{
    for (char *s = text; (s = strpbrk(s, ":?&;#")); s++) {
        if (*s != ':') {
            redact_parameter(s + 1, web);
        } else if (strncmp(s, "://", 3) == 0) {
            web |= redact_follows_web_scheme(text, s + 3);
            redact_mask(s + 3, redact_login_length(text, s + 3));
        }
    }
}

void zc_redact_text(char *text)
{
    redact_all(text, false);
}

/* Skips the scheme and its two slashes, or the single slash of a mistyped URL. */
static const char *redact_skip_scheme(const char *url)
{
    const char *s = url + strspn(url, BLANKS "'\"");
    const char *end = s + strspn(s, UPPER LOWER DIGITS "+");
    if (strncmp(end, ":/", 2) != 0 || strncasecmp(s, "file:", 5) == 0)
        return s;
    return end + (end[2] == '/' ? 3 : 2);
}

bool zc_redact_has_login(const char *url)
{
    return redact_login_length(url, redact_skip_scheme(url)) > 0;
}

bool zc_redact_has_secret_query(const char *url)
{
    for (const char *s = strchr(url, '?'); s; s = strpbrk(s + 1, "?&;")) {
        if (redact_is_secret(s + 1, false))
            return true;
    }
    return false;
}

struct zc_redacted zc_redact_url(const char *url)
{
    struct zc_redacted out;
    const char *login = redact_skip_scheme(url);
    size_t n = redact_login_length(url, login);
    snprintf(out.text, sizeof(out.text), "%.*s%s%s", (int)(login - url), url, n ? MASK : "",
             login + n);
    redact_parameter(out.text, true);
    redact_all(out.text, true);
    return out;
}
