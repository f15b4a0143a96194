/* SPDX-License-Identifier: Apache-2.0 */
/* Text helpers that tolerate what editors and shells put into files: any line ending, stray
 * whitespace and quotes. Others make text safe for a terminal or a shell. */
#ifndef ZC_TEXT_H
#define ZC_TEXT_H

#include "base/base.h"
#include <stdio.h>
#include <string.h>

/* Returns the length of the first line of the text and stores the offset of the next line in *next.
 * A line ends with LF, CR LF or CR. */
static inline size_t zc_text_line(const char *s, size_t n, size_t *next)
{
    size_t len = 0;
    while (len < n && s[len] != '\n' && s[len] != '\r')
        len++;
    *next = ZC_MIN(len + 1, n);
    if (len + 1 < n && s[len] == '\r' && s[len + 1] == '\n')
        *next = len + 2;
    return len;
}

/* Like asprintf(3), but returns the string, which the caller frees. Returns NULL if memory is
 * exhausted. */
char *zc_text_format(const char *fmt, ...) ZC_PRINTF(1, 2);

/* Expands $NAME and ${NAME} from the environment, as the AWS tools do for paths that no shell has
 * expanded. References to unset variables are kept. The caller frees the result. Returns NULL if
 * memory is exhausted. */
char *zc_text_expand(const char *s);

static inline bool zc_text_blank(char c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\f' || c == '\v';
}

/* Trims whitespace from both ends, including the no-break spaces found in text copied from web
 * pages. */
static inline void zc_text_trim(const char **s, size_t *n)
{
    static const char no_break_space[] = "\xc2\xa0";
    for (;;) {
        size_t cut;
        if (*n && zc_text_blank(**s))
            cut = 1;
        else if (*n > 1 && memcmp(*s, no_break_space, 2) == 0)
            cut = 2;
        else
            break;
        *s += cut;
        *n -= cut;
    }
    for (;;) {
        const char *end = *s + *n;
        if (*n && zc_text_blank(end[-1]))
            *n -= 1;
        else if (*n > 1 && memcmp(end - 2, no_break_space, 2) == 0)
            *n -= 2;
        else
            break;
    }
}

/* Trims whitespace and one pair of enclosing quotes. Values from fstab or from docker's --env-file
 * keep their quotes, because no shell processes them. The typographic quotes of word processors are
 * removed too. */
void zc_text_unquote(const char **s, size_t *n);

/* Returns the length of the control character at the start of `s`, or 0 if there is none. Such a
 * character could forge a line or command a terminal. U+0080 to U+009F take two bytes. */
size_t zc_text_control_length(const char *s);
/* Replaces control characters with spaces, for prose such as a log line or a server's message. */
void zc_text_one_line(char *s);

struct zc_buf;
/* Appends text with its control characters as \xNN, for a name that the user must recognize. */
void zc_text_add_escaped(struct zc_buf *out, const char *s);
/* Appends a word so that a shell reads it back unchanged. A word with control characters takes the
 * form $'...', which needs bash, zsh or ksh. */
void zc_text_add_shell_word(struct zc_buf *out, const char *s);
/* The same two for a stream. */
void zc_text_print_escaped(FILE *to, const char *s);
void zc_text_print_shell_word(FILE *to, const char *s);

#endif
