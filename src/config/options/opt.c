/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A parser of our own and not getopt_long: it takes no abbreviations (which break when an option is
 * added), says what is wrong with a value in words, and serves -o strings from the same table.
 */
#include "config/options/opt.h"

#include "config/options/suggest.h"
#include "config/options/generic_options.h"
#include "config/options/fuzzy_match.h"
#include "config/options/value.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#define OPT_INDENT 30

/* ------------------------------------------------------------------ names */

static const struct zc_opt *opt_find(struct zc_opt_table t, const char *s, size_t n)
{
    for (size_t i = 0; i < t.n; i++) {
        if (zc_near_same(t.opts[i].name, s, n))
            return &t.opts[i];
    }
    return NULL;
}

/* "'--file-mode' and '--dir-mode'" of "file-mode dir-mode", as far as the table has them; false when it
   has none. */
static bool opt_names(struct zc_opt_table t, const char *dashes, const char *names, char *out,
                      size_t size)
{
    size_t len = 0;
    out[0] = 0;
    while (names && *names) {
        size_t n = strcspn(names, " ");
        if (opt_find(t, names, n) && len < size)
            len += (size_t)snprintf(out + len, size - len, "%s'%s%.*s'", len ? " and " : "", dashes,
                                    (int)n, names);
        names += n + (names[n] == ' ');
    }
    return len > 0;
}

/* Does another program call one of ours so? */
static int opt_theirs(struct zc_opt_table t, const char *dashes, const char *s, size_t n,
                      const char *value, const char *ours_dashes, struct zc_error *err)
{
    const struct zc_suggestion *m = zc_opt_suggest(s, n, value);
    char names[160];
    if (!m)
        return 0;
    if (opt_names(t, ours_dashes, m->ours, names, sizeof(names)))
        return zc_error_set(err, -EINVAL, "unknown option '%s%.*s'; did you mean %s%s%s%s?", dashes,
                            (int)n, s, names, m->note ? " (" : "", m->note ? m->note : "",
                            m->note ? ")" : "");
    /* Most notes speak of mounts. */
    if (!m->ours && (m->anywhere || opt_find(t, "metadata-ttl", strlen("metadata-ttl"))))
        return zc_error_set(err, -EINVAL, "unknown option '%s%.*s': %s", dashes, (int)n, s,
                            m->note);
    return 0;
}

/* value: as it was given, NULL: none. */
static int opt_describe_unknown(struct zc_opt_table t, const char *dashes, const char *s, size_t n,
                                const char *value, struct zc_error *err)
{
    /* A long name behind one dash has the dash missing. */
    const char *ours = strcmp(dashes, "-") == 0 ? "--" : dashes;
    int r = opt_theirs(t, dashes, s, n, value, ours, err);
    if (r < 0)
        return r;
    struct zc_near near = zc_near_to(s, n);
    for (size_t i = 0; i < t.n; i++)
        zc_near_consider(&near, t.opts[i].name);
    if (near.best)
        return zc_error_set(err, -EINVAL, "unknown option '%s%.*s'; did you mean '%s%s'?", dashes,
                            (int)ZC_MIN(n, (size_t)100), s, ours, near.best);
    return zc_error_set(err, -EINVAL, "unknown option '%s%.*s'", dashes,
                        (int)ZC_MIN(n, (size_t)100), s);
}

static int opt_unknown(struct zc_opt_table t, const char *dashes, const char *s, size_t n,
                       const char *value, struct zc_error *err)
{
    int r = opt_describe_unknown(t, dashes, s, n, value, err);
    zc_error_set_cause(err, ZC_CAUSE_UNKNOWN_OPTION);
    return r;
}

static int opt_set(struct zc_opt_table t, const struct zc_opt *o, const char *s, void *values,
                   struct zc_opt_args *args, struct zc_error *err)
{
    int r = zc_opt_store(o, s, values, args, err);
    if (r == 0) {
        args->given |= (zc_opt_rows)1 << (o - t.opts);
        args->text[o - t.opts] = s;
    }
    return r;
}

/* Like opt_set, for the command line and -o, where a flag may name one source. */
static int opt_set_argument(struct zc_opt_table t, const struct zc_opt *o, const char *s,
                            void *values, struct zc_opt_args *args, struct zc_error *err)
{
    bool may_name_source = o->type == ZC_OPT_FLAG && o->flags & ZC_OPT_SOURCE && s;
    if (!may_name_source || *s != '/') {
        args->position[o - t.opts] = (unsigned)args->n_pos;
        int r = opt_set(t, o, s, values, args, err);
        if (r == -EINVAL && may_name_source && *s)
            zc_error_set(err, r,
                         "--%s '%.100s' is neither yes nor no; for one source, write --%s=/%.100s",
                         o->name, s, o->name, s);
        return r;
    }
    if (!zc_resize(args->scoped, args->n_scoped + 1))
        return zc_error_set(err, -ENOMEM, "out of memory");
    args->scoped[args->n_scoped++] = (struct zc_scoped_flag){o, s};
    return 0;
}

/* ------------------------------------------------------------------ -o */

/* SELinux's options are for the kernel. Their values may stand in quotes, and have commas then. */
static bool opt_is_context(const char *s)
{
    static const char *const names[] = {"context=", "fscontext=", "defcontext=", "rootcontext="};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        if (strncmp(s, names[i], strlen(names[i])) == 0)
            return true;
    }
    return false;
}

static int opt_context(struct zc_opt_args *args, const char *word, struct zc_error *err)
{
    const char *value = strchr(word, '=') + 1, *quote = *value == '"' ? "" : "\"";
    char *all;
    int n = asprintf(&all, "%s%s%.*s%s%s%s", args->context ? args->context : "",
                     args->context ? "," : "", (int)(value - word), word, quote, value, quote);
    if (n < 0 || !zc_opt_own(args, all))
        return zc_error_set(err, -ENOMEM, "no memory");
    args->context = all;
    return 0;
}

static int opt_one_o(struct zc_opt_table t, char *word, bool sloppy, void *values,
                     struct zc_opt_args *args, struct zc_error *err)
{
    size_t n = strcspn(word, "=");
    const char *value = word[n] ? word + n + 1 : NULL;

    if (opt_is_context(word))
        return opt_context(args, word, err);
    if (strcmp(word, "rw") == 0 || strcmp(word, "ro") == 0) { /* the last one counts */
        args->rw = word[1] == 'w';
        args->ro = !args->rw;
        return 0;
    }
    if (strcmp(word, "noexec") == 0 || strcmp(word, "exec") == 0) { /* the last one counts */
        args->noexec = word[0] == 'n';
        return 0;
    }
    int known = zc_mount_generic_option(word, err);
    if (known != 0)
        return known > 0 || sloppy ? 0 : known;
    const struct zc_opt *o = opt_find(t, word, n);
    if (!o)
        return sloppy ? 0 : opt_unknown(t, "-o ", word, n, value, err);
    if (o->flags & ZC_OPT_NO_O)
        return zc_error_set(err, -EINVAL, "--%s cannot be given with -o", o->name);
    if (o->type != ZC_OPT_FLAG && !value)
        return zc_error_set(err, -EINVAL, "-o %s needs a value: %s=%s", o->name, o->name, o->arg);
    return opt_set_argument(t, o, value, values, args, err);
}

int zc_opt_parse_o(struct zc_opt_table t, const char *list, bool sloppy, void *values,
                   struct zc_opt_args *args, struct zc_error *err)
{
    char *copy = strdup(list);
    if (!zc_opt_own(args, copy))
        return zc_error_set(err, -ENOMEM, "no memory");
    for (char *s = copy; *s;) {
        /* Cut one word out, taking the backslash away before a comma and a backslash. */
        char *word = s, *w = s;
        bool quotes = opt_is_context(s), quoted = false;
        while (*s && (*s != ',' || quoted)) {
            quoted ^= quotes && *s == '"';
            if (s[0] == '\\' && (s[1] == ',' || s[1] == '\\'))
                s++;
            *w++ = *s++;
        }
        bool more = *s == ',';
        *w = 0;
        if (more)
            s++;
        if (!*word)
            continue;
        int r = opt_one_o(t, word, sloppy, values, args, err);
        if (r < 0)
            return r;
    }
    return 0;
}

/* ------------------------------------------------------------------ one by one */

const struct zc_opt *zc_opt_find(struct zc_opt_table t, const char *name)
{
    return opt_find(t, name, strlen(name));
}

int zc_opt_unknown(struct zc_opt_table t, const char *name, struct zc_error *err)
{
    return opt_unknown(t, "", name, strlen(name), NULL, err);
}

int zc_opt_set(struct zc_opt_table t, const char *name, const char *value, void *values,
               struct zc_opt_args *args, struct zc_error *err)
{
    const struct zc_opt *o = zc_opt_find(t, name);
    if (!o)
        return zc_opt_unknown(t, name, err);
    char *copy = value ? zc_opt_own(args, strdup(value)) : NULL;
    if (value && !copy)
        return zc_error_set(err, -ENOMEM, "no memory");
    if (!value && o->type != ZC_OPT_FLAG)
        return zc_error_set(err, -EINVAL, "%s needs a value: %s", o->name, o->arg);
    int r = opt_set(t, o, copy, values, args, err);
    if (r < 0 && err && err->cause == ZC_CAUSE_INVALID_OPTION)
        memmove(err->text, err->text + 2, strlen(err->text + 2) + 1);
    return r;
}

void zc_opt_copy(const struct zc_opt *o, void *to, const void *from)
{
    static const size_t sizes[] = {
        [ZC_OPT_FLAG] = sizeof(bool),        [ZC_OPT_STRING] = sizeof(char *),
        [ZC_OPT_PATH] = sizeof(char *),      [ZC_OPT_SIZE] = sizeof(uint64_t),
        [ZC_OPT_DURATION] = sizeof(int64_t), [ZC_OPT_TTL] = sizeof(int64_t),
        [ZC_OPT_RATIO] = sizeof(double),     [ZC_OPT_UINT] = sizeof(uint64_t),
        [ZC_OPT_USER] = sizeof(uint32_t),    [ZC_OPT_GROUP] = sizeof(uint32_t),
        [ZC_OPT_MODE] = sizeof(uint32_t),    [ZC_OPT_CHOICE] = sizeof(int),
    };
    memcpy((char *)to + o->offset, (const char *)from + o->offset, sizes[o->type]);
}

/* ------------------------------------------------------------------ the command line */

/* Value of a long or short option: what follows in the same word, or the next word. */
static const char *opt_value(const char *inline_value, int argc, char **argv, int *i)
{
    if (inline_value)
        return inline_value;
    return *i + 1 < argc ? argv[++*i] : NULL;
}

/* "--no-prefetch" is "--prefetch=no", for flags and for choices that can be off. */
static int opt_no(struct zc_opt_table t, int argc, char **argv, int i, void *values,
                  struct zc_opt_args *args, struct zc_error *err)
{
    const char *s = argv[i] + 2, *next = i + 1 < argc ? argv[i + 1] : NULL;
    size_t n = strcspn(s, "=");
    const struct zc_opt *o =
        n > 3 && !s[n] && strncmp(s, "no-", 3) == 0 ? opt_find(t, s + 3, n - 3) : NULL;
    if (o && (o->type == ZC_OPT_FLAG || (o->choices && strstr(o->choices, "off"))))
        return opt_set(t, o, "no", values, args, err);
    return opt_unknown(t, "--", s, n, s[n] ? s + n + 1 : next, err);
}

static int opt_long(struct zc_opt_table t, int argc, char **argv, int *i, void *values,
                    struct zc_opt_args *args, struct zc_error *err)
{
    const char *s = argv[*i] + 2;
    size_t n = strcspn(s, "=");
    const char *value = s[n] ? s + n + 1 : NULL;

    if (strcmp(s, "help") == 0 || strcmp(s, "help-all") == 0) {
        args->help = strcmp(s, "help") == 0 ? ZC_HELP_FULL : ZC_HELP_ALL;
        return 0;
    }
    const struct zc_opt *o = opt_find(t, s, n);
    if (!o)
        return opt_no(t, argc, argv, *i, values, args, err);
    if (o->type == ZC_OPT_FLAG)
        return opt_set_argument(t, o, value, values, args, err);
    value = opt_value(value, argc, argv, i);
    if (!value)
        return zc_error_set(err, -EINVAL, "--%s needs a value: %s", o->name, o->arg);
    return opt_set_argument(t, o, value, values, args, err);
}

/* A group of short options: flags may stand together, one with a value ends the group. */
static int opt_short(struct zc_opt_table t, bool mount_o, int argc, char **argv, int *i,
                     void *values, struct zc_opt_args *args, struct zc_error *err)
{
    const char *word = argv[*i] + 1;
    size_t n = strcspn(word, "=");
    if (n > 1 && opt_find(t, word, n))
        return opt_unknown(t, "-", word, n, NULL, err);
    for (const char *s = word; *s; s++) {
        const struct zc_opt *o = NULL;
        for (size_t k = 0; k < t.n && !o; k++)
            o = t.opts[k].letter == *s ? &t.opts[k] : NULL;
        if (!o && *s == 'h') {
            args->help = ZC_HELP_BRIEF;
            continue;
        }
        if (!o && !(mount_o && *s == 'o'))
            return s == word ? opt_unknown(t, "-", word, n, NULL, err)
                             : zc_error_set(err, -EINVAL, "unknown option '-%c'", *s);
        if (o && o->type == ZC_OPT_FLAG) {
            opt_set(t, o, NULL, values, args, err);
            continue;
        }
        char c = *s;
        const char *value = opt_value(s[1] ? s + 1 : NULL, argc, argv, i);
        if (!value)
            return zc_error_set(err, -EINVAL, "-%c needs a value", c);
        return o ? opt_set(t, o, value, values, args, err)
                 : zc_opt_parse_o(t, value, false, values, args, err);
    }
    return 0;
}

/* Text programs and web pages make one long dash of "--", or of the first half of it: "–region", "—region"
   and "–-region" are --region. NULL: it begins with none. Caller frees. */
static char *opt_dashes(const char *word)
{
    static const char *const dashes[] = {"‒", "–", "—", "−"};
    char *copy;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(dashes); i++) {
        size_t n = strlen(dashes[i]);
        if (strncmp(word, dashes[i], n) == 0 && isalpha((unsigned char)word[n + (word[n] == '-')]))
            return asprintf(&copy, "--%s", word + n + (word[n] == '-')) < 0 ? NULL : copy;
    }
    return NULL;
}

int zc_opt_parse(struct zc_opt_table t, bool mount_o, int argc, char **argv, void *values,
                 struct zc_opt_args *args, struct zc_error *err)
{
    bool only_pos = false;
    args->pos = calloc((size_t)argc + 1, sizeof(*args->pos));
    if (!args->pos)
        return zc_error_set(err, -ENOMEM, "no memory");
    for (int i = 1; i < argc; i++) {
        char *dashed = only_pos ? NULL : opt_dashes(argv[i]);
        if (dashed && (dashed = zc_opt_own(args, dashed)))
            argv[i] = dashed;
        char *a = argv[i];
        int r = 0;
        if (only_pos || a[0] != '-' || !a[1])
            args->pos[args->n_pos++] = a;
        else if (strcmp(a, "--") == 0)
            only_pos = true;
        else if (a[1] == '-')
            r = opt_long(t, argc, argv, &i, values, args, err);
        else
            r = opt_short(t, mount_o, argc, argv, &i, values, args, err);
        if (r < 0)
            return r;
    }
    return 0;
}

bool zc_opt_given(struct zc_opt_table t, const struct zc_opt_args *args, const char *name)
{
    const struct zc_opt *o = opt_find(t, name, strlen(name));
    return o && (args->given >> (o - t.opts) & 1);
}

/* ------------------------------------------------------------------ --help */

void zc_opt_wrap(struct zc_buf *out, const char *text, size_t indent, size_t width)
{
    size_t column = indent;
    while (*text) {
        size_t spaces = strspn(text, " "), n = spaces + strcspn(text + spaces, " ");
        if (column > indent && column + n > width) {
            zc_buf_addf(out, "\n%*s", (int)indent, "");
            column = indent;
            text += spaces;
            n -= spaces;
        }
        zc_buf_add(out, text, n);
        column += n;
        text += n;
    }
    zc_buf_addc(out, '\n');
}

static void help_row(struct zc_buf *out, char letter, const char *name, const char *arg,
                     const char *help)
{
    char head[80];
    int n =
        snprintf(head, sizeof(head), "  %c%c%c --%s%s%s", letter ? '-' : ' ', letter ? letter : ' ',
                 letter ? ',' : ' ', name, arg ? " " : "", arg ? arg : "");
    zc_buf_adds(out, head);
    if (n + 2 > OPT_INDENT)
        zc_buf_addf(out, "\n%*s", OPT_INDENT, "");
    else
        zc_buf_addf(out, "%*s", OPT_INDENT - n, "");
    zc_opt_wrap(out, help, OPT_INDENT, ZC_HELP_WIDTH);
}

void zc_opt_help(struct zc_opt_table t, enum zc_help length, struct zc_buf *out)
{
    static const char *const one_group[] = {"Options", NULL};
    const char *const *groups = t.groups ? t.groups : one_group;
    bool omits = false;
    for (unsigned group = 0; groups[group]; group++) {
        zc_buf_addf(out, "\n%s:\n", groups[group]);
        for (const struct zc_opt *o = t.opts; o < t.opts + t.n; o++) {
            if ((t.groups && o->group != group) || o->flags & t.hidden)
                continue;
            if (o->flags & ZC_OPT_TUNING && length != ZC_HELP_ALL)
                omits = true;
            else
                help_row(out, o->letter, o->name, o->arg, o->help);
        }
        if (group == 0)
            help_row(out, 'h', "help", NULL, "Show the help and exit.");
    }
    if (omits)
        zc_buf_adds(out, "\nThe tuning options are in zcache-mount(1), and in --help-all.\n");
}

void zc_opt_help_brief(struct zc_opt_table t, struct zc_buf *out)
{
    for (const struct zc_opt *o = t.opts; o < t.opts + t.n; o++) {
        if (o->brief && !(o->flags & (t.hidden | t.uncommon)))
            help_row(out, o->letter, o->name, o->arg, o->brief);
    }
}
