/* SPDX-License-Identifier: Apache-2.0 */
/* Text helpers: expansion of environment variables, removal of quotes, and formatting. */
#include "base/text.h"

#include "base/buf.h"
#include <stdio.h>

char *zc_text_expand(const char *s)
{
    static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_";
    zc_autobuf struct zc_buf out = {0};
    char name[128];
    zc_buf_adds(&out, "");
    while (*s) {
        bool braces = s[0] == '$' && s[1] == '{';
        const char *start = s + 1 + braces, *value = NULL;
        size_t n = *s == '$' ? strspn(start, letters) : 0;
        if (n && n < sizeof(name) && (!braces || start[n] == '}')) {
            memcpy(name, start, n);
            name[n] = '\0';
            value = getenv(name);
        }
        if (value)
            zc_buf_adds(&out, value);
        else
            zc_buf_addc(&out, *s);
        s = value ? start + n + braces : s + 1;
    }
    return zc_buf_steal(&out);
}

/* Trims whitespace and trailing newlines. A key encoded with `echo KEY | base64` ends in a
 * newline. */
static void text_trim_lines(const char **s, size_t *n)
{
    for (zc_text_trim(s, n); *n && (*s)[*n - 1] == '\n'; zc_text_trim(s, n))
        --*n;
}

void zc_text_unquote(const char **s, size_t *n)
{
    static const char *const pairs[][2] = {
        {"\"", "\""}, {"'", "'"}, {"“", "”"}, {"‘", "’"}, {"„", "“"}};
    text_trim_lines(s, n);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(pairs); i++) {
        size_t open = strlen(pairs[i][0]), close = strlen(pairs[i][1]);
        if (*n < open + close || memcmp(*s, pairs[i][0], open) != 0 ||
            memcmp(*s + *n - close, pairs[i][1], close) != 0)
            continue;
        *s += open;
        *n -= open + close;
        text_trim_lines(s, n);
        return;
    }
}

char *zc_text_format(const char *fmt, ...)
{
    char *text;
    va_list ap;
    va_start(ap, fmt);
    int n = vasprintf(&text, fmt, ap);
    va_end(ap);
    return n < 0 ? NULL : text;
}

void zc_text_add_shell_word(struct zc_buf *out, const char *s)
{
    static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
                                "/.:_-=,@%+[]";
    if (!s[strspn(s, plain)]) {
        zc_buf_adds(out, s);
        return;
    }
    zc_buf_addc(out, '\'');
    for (; *s; s++)
        zc_buf_adds(out, *s == '\'' ? "'\\''" : (char[]){*s, 0});
    zc_buf_addc(out, '\'');
}
