/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A parser of our own, and not inih: as distributions build it, it cuts the name of a section to 49
 * bytes without a word, and ours are paths; it takes lines of 200 bytes at most; and it tells its
 * caller neither the line of a setting, which is half of a useful message, nor that a section
 * begins, so that one without settings, or one that comes twice, would go unseen.
 */
#include "config/options/config.h"

#include "base/text.h"
#include "base/text_file.h"

#include <errno.h>
#include <string.h>

/* Takes blanks off both ends, in place. */
static char *config_trim(char *s)
{
    const char *at = s;
    size_t n = strlen(s);
    zc_text_trim(&at, &n);
    s += at - s;
    s[n] = 0;
    return s;
}

/* Cuts a comment off that stands behind a blank. */
static void config_uncomment(char *s)
{
    for (char *p = s; *p; p++) {
        if ((*p == '#' || *p == ';') && (p == s || zc_text_blank(p[-1]))) {
            *p = 0;
            return;
        }
    }
}

/* The value of a setting, without its quotes. NULL with words. */
static char *config_value(char *s, struct zc_error *err)
{
    s = config_trim(s);
    if (*s != '"') {
        config_uncomment(s);
        return config_trim(s);
    }
    char *end = strchr(++s, '"');
    if (!end) {
        zc_error_set(err, -EINVAL, "a '\"' is missing at the end of the value");
        return NULL;
    }
    *end++ = 0;
    config_uncomment(end);
    if (*config_trim(end)) {
        zc_error_set(err, -EINVAL, "unexpected text after the value's closing '\"'");
        return NULL;
    }
    return s;
}

static int config_section(char *s, const struct zc_config_ops *ops, void *user, unsigned line,
                          struct zc_error *err)
{
    char *end = strrchr(s, ']');
    /* A ']' in a comment is none of the section's. */
    char *comment = end;
    while (comment && comment > s && !((*comment == '#' || *comment == ';') && comment[-1] == ' '))
        comment--;
    if (comment && comment > s) {
        *comment = 0;
        end = strrchr(s, ']');
    }
    if (!end)
        return zc_error_set(err, -EINVAL, "a section's name ends with ']'");
    *end++ = 0;
    config_uncomment(end);
    if (*config_trim(end))
        return zc_error_set(err, -EINVAL, "unexpected text after the section's ']'");
    s = config_trim(s);
    if (!*s)
        return zc_error_set(err, -EINVAL, "the section has no name");
    return ops->section(user, s, line, err);
}

static int config_line(char *s, const struct zc_config_ops *ops, void *user, unsigned line,
                       bool *in_section, struct zc_error *err)
{
    s = config_trim(s);
    if (!*s || *s == '#' || *s == ';')
        return 0;
    if (*s == '[') {
        *in_section = true;
        return config_section(s + 1, ops, user, line, err);
    }
    char *eq = strchr(s, '=');
    if (!eq)
        return zc_error_set(err, -EINVAL, "'%.60s' is neither '[section]' nor 'name = value'", s);
    if (!*in_section)
        return zc_error_set(err, -EINVAL, "'%.60s' comes before the first section", s);
    *eq = 0;
    char *name = config_trim(s);
    if (!*name)
        return zc_error_set(err, -EINVAL, "there is no name before the '='");
    char *value = config_value(eq + 1, err);
    return value ? ops->setting(user, name, value, line, err) : -EINVAL;
}

int zc_config_read(const char *file, const struct zc_config_ops *ops, void *user,
                   struct zc_error *err)
{
    zc_autosecret struct zc_buf all = {0};
    int e = zc_text_read(file, ZC_CONFIG_MAX, &all, err);
    if (e < 0)
        return e;
    const char *text = all.p, *end = text + all.len;
    bool in_section = false;
    char buf[ZC_CONFIG_LINE_MAX];
    for (unsigned line = 1; text < end; line++) {
        size_t next, len = zc_text_line(text, (size_t)(end - text), &next);
        int r = 0;
        if (len >= sizeof(buf))
            r = zc_error_set(err, -EINVAL, "the line is longer than %d bytes", ZC_CONFIG_LINE_MAX);
        if (r == 0) {
            memcpy(buf, text, len);
            buf[len] = 0;
            r = config_line(buf, ops, user, line, &in_section, err);
        }
        if (r < 0) {
            zc_error_prefix(err, "%.300s:%u", file, line);
            return r;
        }
        text += next;
    }
    return 0;
}
