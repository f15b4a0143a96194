/* SPDX-License-Identifier: Apache-2.0 */
/* Text helpers: expansion of environment variables, removal of quotes, formatting, and escaping for
 * terminals and shells. */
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

/* ------------------------------------------------------------------ terminals and shells */

size_t zc_text_control_length(const char *s)
{
    const unsigned char *u = (const unsigned char *)s;
    if (u[0] < 0x20 || u[0] == 0x7f)
        return u[0] != '\0';
    return u[0] == 0xc2 && u[1] >= 0x80 && u[1] <= 0x9f ? 2 : 0;
}

void zc_text_one_line(char *s)
{
    for (; *s; s++)
        memset(s, ' ', zc_text_control_length(s));
}

/* Appends text with its control characters as \xNN, and a backslash before those in `quoted`. */
static void text_add_escaped(struct zc_buf *out, const char *s, const char *quoted)
{
    while (*s) {
        size_t n = zc_text_control_length(s);
        if (n == 0 && strchr(quoted, *s))
            zc_buf_addc(out, '\\');
        if (n == 0)
            zc_buf_addc(out, *s++);
        for (; n > 0; n--)
            zc_buf_addf(out, "\\x%02x", (unsigned char)*s++);
    }
}

void zc_text_add_escaped(struct zc_buf *out, const char *s)
{
    text_add_escaped(out, s, "");
}

void zc_text_add_shell_word(struct zc_buf *out, const char *s)
{
    static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
                                "/.:_-=,@%+";
    const char *control = s;
    while (*control && zc_text_control_length(control) == 0)
        control++;
    if (*s && !s[strspn(s, plain)]) {
        zc_buf_adds(out, s);
    } else if (*control) {
        zc_buf_adds(out, "$'");
        text_add_escaped(out, s, "\\'");
        zc_buf_addc(out, '\'');
    } else {
        zc_buf_addc(out, '\'');
        for (; *s; s++)
            zc_buf_adds(out, *s == '\'' ? "'\\''" : (char[]){*s, 0});
        zc_buf_addc(out, '\'');
    }
}

void zc_text_print_escaped(FILE *to, const char *s)
{
    zc_autobuf struct zc_buf out = {0};
    zc_text_add_escaped(&out, s);
    fputs(out.p ? out.p : "", to);
}

void zc_text_print_shell_word(FILE *to, const char *s)
{
    zc_autobuf struct zc_buf out = {0};
    zc_text_add_shell_word(&out, s);
    fputs(out.p ? out.p : "", to);
}
