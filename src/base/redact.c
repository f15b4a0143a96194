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
    bool web = redact_ends_with(text, s, "http://") || redact_ends_with(text, s, "https://");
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

/* Masks the value if `s` starts with a secret parameter of a query or a connection string. */
static void redact_parameter(char *s)
{
    static const char *const suffixes[] = {"sig",    "signature", "token",      "key",
                                           "secret", "password",  "credential", "delegation"};
    char *equals = s + strspn(s, UPPER LOWER DIGITS "-_.");
    for (size_t i = 0; *equals == '=' && i < ZC_ARRAY_SIZE(suffixes); i++) {
        if (!redact_ends_with(s, equals, suffixes[i]))
            continue;
        char *value = equals + 1;
        size_t n = strcspn(value, "&;#'\"" BLANKS);
        while (n > 0 && strchr(":,)", value[n - 1])) /* the message's own punctuation */
            n--;
        redact_mask(value, n);
        return;
    }
}

void zc_redact_text(char *text)
{
    for (char *s = text; (s = strpbrk(s, ":?&;#")); s++) {
        if (*s != ':')
            redact_parameter(s + 1);
        else if (strncmp(s, "://", 3) == 0)
            redact_mask(s + 3, redact_login_length(text, s + 3));
    }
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

struct zc_redacted zc_redact_url(const char *url)
{
    struct zc_redacted out;
    const char *login = redact_skip_scheme(url);
    size_t n = redact_login_length(url, login);
    snprintf(out.text, sizeof(out.text), "%.*s%s%s", (int)(login - url), url, n ? MASK : "",
             login + n);
    redact_parameter(out.text);
    zc_redact_text(out.text);
    return out;
}
