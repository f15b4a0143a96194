/* SPDX-License-Identifier: Apache-2.0 */
/* Conversion of option values from text to their types and back, with range checks and error
 * messages. */
#include "config/options/value.h"

#include "backend/backend.h"
#include "base/text.h"
#include "base/units.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define VALUE_ID_BUFFER (256 * ZC_KIB) /* a group entry lists all its members */

static int value_bad(const struct zc_opt *o, const char *s, int r, const char *want,
                     struct zc_error *err)
{
    if (r == -ERANGE)
        return zc_error_option(err, o->name, "'%.100s' is out of range: give %s", s, want);
    return zc_error_option(err, o->name, "'%.100s' is not %s", s, want);
}

/* ------------------------------------------------------------------ keywords */

/* Parses a boolean keyword. Returns 1 for true, 0 for false, or -EINVAL. */
static int value_bool(const char *s)
{
    static const char *const words[] = {
        "no", "yes", "false", "true",    "off",    "on",       "0",       "1",     "n",
        "y",  "f",   "t",     "disable", "enable", "disabled", "enabled", "never", "always"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(words); i++) {
        if (strcasecmp(s, words[i]) == 0)
            return (int)i % 2;
    }
    return -EINVAL;
}

/* Returns the index of a word in a list such as "auto|on|off", or -EINVAL. */
static int value_choice_index(const char *choices, const char *word)
{
    int i = 0;
    for (const char *c = choices; *c; i++) {
        size_t n = strcspn(c, "|");
        if (strlen(word) == n && strncasecmp(c, word, n) == 0)
            return i;
        c += n + (c[n] == '|');
    }
    return -EINVAL;
}

/* Parses a choice. It accepts the option's own choices, synonyms that other programs use, and
 * boolean keywords. If the option has no choice "on", a true value selects "auto". */
static int value_choice(const struct zc_opt *o, const char *s, int *out)
{
    static const char *const synonyms[][2] = {
        {"warning", "warn"},       {"warnings", "warn"},  {"err", "error"},
        {"errors", "error"},       {"crit", "error"},     {"critical", "error"},
        {"fatal", "error"},        {"notice", "info"},    {"information", "info"},
        {"informational", "info"}, {"verbose", "debug"},  {"trace", "debug"},
        {"default", "auto"},       {"automatic", "auto"}, {"none", "off"},
    };
    int i = value_choice_index(o->choices, s);
    for (size_t k = 0; i < 0 && k < ZC_ARRAY_SIZE(synonyms); k++) {
        if (strcasecmp(s, synonyms[k][0]) == 0)
            i = value_choice_index(o->choices, synonyms[k][1]);
    }
    int yes = i < 0 ? value_bool(s) : -EINVAL;
    if (yes >= 0)
        i = value_choice_index(o->choices, yes ? "on" : "off");
    if (yes > 0 && i < 0)
        i = value_choice_index(o->choices, "auto");
    if (i < 0)
        return -EINVAL;
    *out = i;
    return 0;
}

/* ------------------------------------------------------------------ numbers */

static bool value_is_endless(const char *s)
{
    static const char *const endless[] = {"indefinite", "infinite", "infinity",
                                          "inf",        "forever",  "unlimited"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(endless); i++) {
        if (strcasecmp(s, endless[i]) == 0)
            return true;
    }
    return false;
}

static int value_ttl(const struct zc_opt *o, const char *s, int64_t *out, struct zc_error *err)
{
    bool has_mode = o->flags & ZC_OPT_CLOSE_TO_OPEN;
    int r = 0;
    if (value_is_endless(s) || strcmp(s, "-1") == 0)
        *out = INT64_MAX;
    else if (strcasecmp(s, "minimal") == 0)
        *out = 0;
    else if (has_mode && strcasecmp(s, ZC_TTL_CLOSE_TO_OPEN_NAME) == 0)
        *out = ZC_TTL_CLOSE_TO_OPEN;
    else
        r = zc_parse_duration(s, out);
    if (r == 0)
        return 0;
    return value_bad(o, s, r,
                     has_mode ? "a number of seconds, a time such as 5m, 'indefinite', "
                                "'" ZC_TTL_CLOSE_TO_OPEN_NAME "' or 'minimal'"
                              : "a number of seconds, a time such as 5m, 'indefinite' or 'minimal'",
                     err);
}

/* Parses a numeric ID, or a user or group name that this machine can resolve. */
static int value_id(const struct zc_opt *o, const char *s, uint32_t *out)
{
    uint64_t v;
    int r = zc_parse_uint(s, 0, UINT32_MAX - 1, &v);
    if (r == 0)
        *out = (uint32_t)v;
    if (r != -EINVAL)
        return r;
    struct passwd pw, *user = NULL;
    struct group gr, *group = NULL;
    zc_autofree char *buf = malloc(VALUE_ID_BUFFER);
    if (!buf)
        return -ENOMEM;
    if (o->type == ZC_OPT_USER)
        getpwnam_r(s, &pw, buf, VALUE_ID_BUFFER, &user);
    else
        getgrnam_r(s, &gr, buf, VALUE_ID_BUFFER, &group);
    if (!user && !group)
        return -EINVAL;
    *out = user ? user->pw_uid : group->gr_gid;
    return 0;
}

static int value_mode(const char *s, uint32_t *out)
{
    uint32_t v = 0;
    if (strncasecmp(s, "0o", 2) == 0) /* the octal prefix of Python and Go */
        s += 2;
    size_t n = strlen(s);
    if (n == 0 || n > 5)
        return -EINVAL;
    for (; *s; s++) {
        if (*s < '0' || *s > '7')
            return -EINVAL;
        v = v * 8 + (uint32_t)(*s - '0');
    }
    if (v > 0777)
        return -ERANGE;
    *out = v;
    return 0;
}

static int value_range(const struct zc_opt *o, const char *s, uint64_t v, struct zc_error *err)
{
    char lo[24], hi[24];
    if (v >= o->min && (o->max == 0 || v <= o->max))
        return 0;
    if (o->type == ZC_OPT_SIZE) {
        zc_format_size(o->min, lo, sizeof(lo));
        zc_format_size(o->max, hi, sizeof(hi));
    } else if (o->type == ZC_OPT_DURATION) {
        snprintf(lo, sizeof(lo), "%gs", (double)o->min / 1e9);
        snprintf(hi, sizeof(hi), "%gs", (double)o->max / 1e9);
    } else {
        snprintf(lo, sizeof(lo), "%llu", (unsigned long long)o->min);
        snprintf(hi, sizeof(hi), "%llu", (unsigned long long)o->max);
    }
    /* Other programs interpret a bare number as MiB or GiB, so explain the unit. */
    if (v && v < o->min && o->type == ZC_OPT_SIZE && s[strspn(s, "0123456789")] == 0)
        return zc_error_option(err, o->name,
                               "'%.100s' is too small: a number without a unit counts bytes, and "
                               "the minimum is %s; write the unit, such as %.100sMiB or %.100sGiB",
                               s, lo, s, s);
    if (v < o->min)
        return zc_error_option(err, o->name, "'%.100s' is too small: the minimum is %s", s, lo);
    return zc_error_option(err, o->name, "'%.100s' is too large: the maximum is %s", s, hi);
}

/* Parses a size, a duration or an integer, and checks its range. */
static int value_number(const struct zc_opt *o, const char *s, uint64_t *out, struct zc_error *err)
{
    uint64_t v;
    const char *expected;
    int r;
    if (o->flags & ZC_OPT_ENDLESS && value_is_endless(s)) {
        *out = INT64_MAX;
        return 0;
    }
    if (o->type == ZC_OPT_SIZE) {
        r = zc_parse_size(s, &v);
        expected = "a size such as 512MiB or 100GiB";
    } else if (o->type == ZC_OPT_DURATION) {
        r = zc_parse_duration(s, (int64_t *)&v);
        expected = o->flags & ZC_OPT_ENDLESS
                       ? "a time such as 30s, 5m or 2h, a number of seconds, or 'indefinite'"
                       : "a time such as 30s, 5m or 2h, or a number of seconds";
    } else {
        r = zc_parse_uint(s, 0, UINT64_MAX, &v);
        expected = "a whole number";
    }
    if (r < 0 && o->type == ZC_OPT_SIZE && strchr(s, '%'))
        return zc_error_option(err, o->name,
                               "'%.100s' is a share, and a size such as 100GiB is expected; "
                               "--free-space-ratio says what share of the disk stays free",
                               s);
    if (r < 0)
        return value_bad(o, s, r, expected, err);
    r = value_range(o, s, v, err);
    if (r == 0)
        *out = v;
    return r;
}

/* ------------------------------------------------------------------ paths */

/* Returns the home directory of the user with this n-byte name, or of the current user if n is 0.
 * The caller frees the result. Returns NULL if there is none. */
static char *value_home(const char *name, size_t n)
{
    const char *home = getenv("HOME");
    char who[64], buf[4096];
    struct passwd pw, *found = NULL;
    if (n == 0 && home && home[0] == '/')
        return strdup(home);
    snprintf(who, sizeof(who), "%.*s", (int)ZC_MIN(n, sizeof(who) - 1), name);
    if (n)
        getpwnam_r(who, &pw, buf, sizeof(buf), &found);
    else
        getpwuid_r(geteuid(), &pw, buf, sizeof(buf), &found);
    return found && found->pw_dir && found->pw_dir[0] == '/' ? strdup(found->pw_dir) : NULL;
}

/* Stores a path option, expanding a leading '~'. A shell expands '~' only at the start of a word,
 * so it does not in --cache-dir=~/x, in quotes or in fstab. */
static int value_path(const struct zc_opt *o, const char *s, const char **out,
                      struct zc_opt_args *args, struct zc_error *err)
{
    char *path;
    if (s[0] != '~') {
        *out = s;
        return 0;
    }
    size_t n = strcspn(s + 1, "/");
    zc_autofree char *home = value_home(s + 1, n);
    if (!home)
        return zc_error_option(err, o->name,
                               "'%.200s': there is no home directory to substitute for '%.*s'; "
                               "write an absolute path",
                               s, (int)ZC_MIN(n + 1, (size_t)64), s);
    if (asprintf(&path, "%s%s", strcmp(home, "/") == 0 && s[1 + n] ? "" : home, s + 1 + n) < 0 ||
        !zc_opt_own(args, path))
        return zc_error_set(err, -ENOMEM, "no memory");
    *out = path;
    return 0;
}

/* ------------------------------------------------------------------ all types */

/* Returns the value without the surrounding whitespace and quotes that no shell has removed.
 * Returns NULL if memory is exhausted. */
static const char *value_unquote(const char *s, struct zc_opt_args *args)
{
    const char *bare = s;
    size_t all = strlen(s), n = all;
    zc_text_unquote(&bare, &n);
    return n == all ? s : zc_opt_own(args, strndup(bare, n));
}

int zc_opt_store(const struct zc_opt *o, const char *s, void *values, struct zc_opt_args *args,
                 struct zc_error *err)
{
    void *at = (char *)values + o->offset;
    int r = 0;

    if (s && !(s = value_unquote(s, args)))
        return zc_error_set(err, -ENOMEM, "no memory");
    switch (o->type) {
    case ZC_OPT_FLAG:
        r = s ? value_bool(s) : 1;
        if (r < 0)
            return zc_error_option(err, o->name, "'%.100s' is neither yes nor no", s);
        *(bool *)at = r;
        return 0;
    case ZC_OPT_STRING:
    case ZC_OPT_PATH:
        if (!*s)
            return zc_error_option(err, o->name, "needs a value that is not empty");
        if (o->type == ZC_OPT_PATH)
            return value_path(o, s, at, args, err);
        *(const char **)at = s;
        return 0;
    case ZC_OPT_SIZE:
    case ZC_OPT_DURATION:
    case ZC_OPT_UINT:
        return value_number(o, s, at, err);
    case ZC_OPT_TTL:
        return value_ttl(o, s, at, err);
    case ZC_OPT_RATIO:
        r = zc_parse_ratio(s, at);
        return r < 0 ? value_bad(o, s, r, "a share such as 0.1 or 10%", err) : 0;
    case ZC_OPT_USER:
    case ZC_OPT_GROUP:
        r = value_id(o, s, at);
        return r < 0 ? value_bad(o, s, r,
                                 o->type == ZC_OPT_USER
                                     ? "a user of this machine, or a user's number"
                                     : "a group of this machine, or a group's number",
                                 err)
                     : 0;
    case ZC_OPT_MODE:
        r = value_mode(s, at);
        return r < 0 ? value_bad(o, s, r, "permission bits in octal, such as 0644", err) : 0;
    case ZC_OPT_CHOICE:
        r = value_choice(o, s, at);
        return r < 0 ? zc_error_option(err, o->name, "'%.100s' is not one of %s", s, o->choices)
                     : 0;
    }
    return -EINVAL;
}

/* ------------------------------------------------------------------ values as text */

static const char *value_word(const char *choices, int i, int *len)
{
    for (; i > 0; i--)
        choices += strcspn(choices, "|") + 1;
    *len = (int)strcspn(choices, "|");
    return choices;
}

bool zc_opt_text(const struct zc_opt *o, const void *values, struct zc_buf *out)
{
    static const char *const toggles[] = {[ZC_AUTO] = "auto", [ZC_ON] = "on", [ZC_OFF] = "off"};
    const void *at = (const char *)values + o->offset;
    int64_t ns;
    int len;
    switch (o->type) {
    case ZC_OPT_FLAG:
        zc_buf_adds(out, *(const bool *)at ? "yes" : "no");
        return true;
    case ZC_OPT_STRING:
    case ZC_OPT_PATH:
        if (*(const char *const *)at)
            zc_buf_adds(out, *(const char *const *)at);
        return *(const char *const *)at != NULL;
    case ZC_OPT_SIZE:
    case ZC_OPT_UINT:
        zc_buf_addf(out, "%llu", (unsigned long long)*(const uint64_t *)at);
        return true;
    case ZC_OPT_DURATION:
    case ZC_OPT_TTL:
        ns = *(const int64_t *)at;
        if (ns == INT64_MAX)
            zc_buf_adds(out, "indefinite");
        else if (ns == ZC_TTL_CLOSE_TO_OPEN)
            zc_buf_adds(out, ZC_TTL_CLOSE_TO_OPEN_NAME);
        else
            zc_buf_addf(out, "%lldns", (long long)ns);
        return ns >= 0 || ns == ZC_TTL_CLOSE_TO_OPEN;
    case ZC_OPT_RATIO:
        zc_buf_addf(out, "%.15f", *(const double *)at);
        return true;
    case ZC_OPT_USER:
    case ZC_OPT_GROUP:
        zc_buf_addf(out, "%u", *(const uint32_t *)at);
        return *(const uint32_t *)at != ZC_ID_UNSET;
    case ZC_OPT_MODE:
        zc_buf_addf(out, "%04o", *(const uint32_t *)at);
        return *(const uint32_t *)at != ZC_ID_UNSET;
    case ZC_OPT_CHOICE: /* a choice with "auto" has been converted to enum zc_toggle */
        if (strncmp(o->choices, "auto|", 5) == 0) {
            zc_buf_adds(out, toggles[*(const int *)at]);
        } else {
            const char *word = value_word(o->choices, *(const int *)at, &len);
            zc_buf_addf(out, "%.*s", len, word);
        }
        return true;
    }
    return false;
}
