/* SPDX-License-Identifier: Apache-2.0 */
/* Text files as editors and shells save them. */
#ifndef ZC_TEXT_H
#define ZC_TEXT_H

#include "base/base.h"
#include <string.h>

#define ZC_TEXT_UTF16 SIZE_MAX

/* Length of the byte order mark that UTF-8 text may begin with; ZC_TEXT_UTF16 when the text is
   UTF-16, which a NUL beside the first character tells where there is no mark. */
static inline size_t zc_text_mark(const char *s, size_t n)
{
    if (n >= 2 &&
        (memcmp(s, "\xff\xfe", 2) == 0 || memcmp(s, "\xfe\xff", 2) == 0 || !s[0] != !s[1]))
        return ZC_TEXT_UTF16;
    return n >= 3 && memcmp(s, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
}

/* Length of the line that a text begins with; *next: where the one after it does. Lines end as those
   of Unix, of Windows and of old Macs do. */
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

/* As asprintf(3), but returns the text; NULL without memory. Caller frees. */
char *zc_text_format(const char *fmt, ...) ZC_PRINTF(1, 2);

/* Puts in $NAME and ${NAME}, as AWS's tools do for a path that no shell has seen. Variables that are not
   set stay. NULL without memory. Caller frees. */
char *zc_text_expand(const char *s);

static inline bool zc_text_blank(char c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\f' || c == '\v';
}

/* Takes blanks off both ends, also the no-break spaces that web pages put into what is copied. */
static inline void zc_text_trim(const char **s, size_t *n)
{
    static const char wide[] = "\xc2\xa0";
    for (size_t cut = 1; cut; *s += cut, *n -= cut)
        cut = *n && zc_text_blank(**s) ? 1 : *n > 1 && memcmp(*s, wide, 2) == 0 ? 2 : 0;
    for (size_t cut = 1; cut; *n -= cut) {
        const char *end = *s + *n;
        cut = *n && zc_text_blank(end[-1]) ? 1 : *n > 1 && memcmp(end - 2, wide, 2) == 0 ? 2 : 0;
    }
}

/* Takes off what no shell has taken off: blanks at both ends, and a pair of quotes around the rest, as it
   stands in fstab or in a file for docker's --env-file; also those that text programs make of quotes. */
void zc_text_bare(const char **s, size_t *n);

#endif
