/* SPDX-License-Identifier: Apache-2.0 */
/* The parser for source URLs, and the validation of a source's options. */
#include "config/source/kinds.h"
#include "config/source/suggest_source.h"

#include "base/redact.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define SOURCE_SCOPE_MAX 300

/* All kinds, in the order in which error messages list them. The last entry must have a `form`,
 * because source_list puts the conjunction before it. */
const struct zc_source_kind *const zc_source_kinds[] = {
    &source_s3,  &source_hdfs,  &source_webhdfs, &source_swebhdfs, &source_viewfs,
    &source_gcs, &source_azure, &source_hub,     &source_dir,      NULL,
};

static bool source_has_scheme(const char *url, const char *scheme)
{
    size_t n = strlen(scheme);
    return strncasecmp(url, scheme, n) == 0 && strncmp(url + n, "://", 3) == 0;
}

/* Returns the URL's scheme as a constant if the URL is of this kind, and otherwise NULL. */
static const char *source_scheme(const struct zc_source_kind *kind, const char *url)
{
    static const char *const web[] = {"http", "https"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(kind->aliases) && kind->aliases[i]; i++) {
        if (source_has_scheme(url, kind->aliases[i]))
            return kind->aliases[i];
    }
    for (size_t i = 0; i < ZC_ARRAY_SIZE(web) && kind->owns_web_url; i++) {
        if (source_has_scheme(url, web[i]) && kind->owns_web_url(url + strlen(web[i]) + 3))
            return web[i];
    }
    return source_has_scheme(url, kind->scheme) ? kind->scheme : NULL;
}

const struct zc_source_kind *zc_source_kind_of(const char *url)
{
    size_t i = 0;
    while (zc_source_kinds[i] && !source_scheme(zc_source_kinds[i], url))
        i++;
    return zc_source_kinds[i];
}

/* Lists the schemes for an error message ("s3, hdfs and file"), or their syntax if `forms` is
 * set. */
static const char *source_list(bool forms, char *buf, size_t size)
{
    size_t last = ZC_ARRAY_SIZE(zc_source_kinds) - 2, n = 0;
    const char *conjunction = forms ? " or " : " and ";
    buf[0] = 0;
    for (size_t i = 0; i <= last; i++) {
        const char *word = forms ? zc_source_kinds[i]->form : zc_source_kinds[i]->scheme;
        const char *between = i < last ? ", " : conjunction;
        if (word && n < size)
            n += (size_t)snprintf(buf + n, size - n, "%s%s", n ? between : "", word);
    }
    return buf;
}

/* Rejects a word that was probably meant as an option or an option's value. Returns 0 for any other
 * text. */
static int source_misplaced_option(const char *s, struct zc_error *err)
{
    static const char *const flags[] = {"yes", "no", "true", "false", "on", "off"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(flags); i++) {
        if (strcasecmp(s, flags[i]) == 0)
            return zc_error_set(err, -EINVAL,
                                "'%s' is not a source; for an option such as --keep-cache write "
                                "--keep-cache or --keep-cache=%s",
                                s, s);
    }
    if (strcmp(s, "none") == 0 || strcmp(s, "zcache") == 0)
        return zc_error_set(err, -EINVAL,
                            "'%s' is not a source: it stands for the sources of a configuration "
                            "file, which config=FILE names",
                            s);
    if (strncmp(s, "\u2013", 3) == 0 || strncmp(s, "\u2014", 3) == 0)
        return zc_error_set(err, -EINVAL,
                            "'%.200s' begins with a long dash, which some editors substitute for "
                            "two hyphens: write "
                            "an option with --",
                            s);
    return 0;
}

/* Returns the text that precedes the suggested replacement for `s`. */
static const char *source_advice(const char *s)
{
    return strpbrk(s, ":/.~") ? "" : "for a directory write file:///absolute/path, for a bucket ";
}

/* Could the text be the name of a repository on the Hub, and not a host or a local path? */
static bool source_is_repository(const char *s)
{
    struct zc_source src = {.kind = &source_hub, .scheme = source_hub.scheme};
    bool is_name = s[strcspn(s, "./")] == '/' && access(s, F_OK) < 0 &&
                   source_hub.parse(s, &src, NULL) == 0 && !src.prefix[0];
    zc_source_free(&src);
    return is_name;
}

/* Sets the error message for a source without a supported scheme. `n` is the length of its scheme,
 * or 0 if it has none. */
static int source_unknown(const char *s, size_t n, struct zc_error *err)
{
    char list[300];
    zc_autobuf struct zc_buf suggestion = {0};
    const char *foreign = source_pasted_foreign(s);
    int r = source_misplaced_option(s, err);
    if (r < 0)
        return r;
    if (foreign)
        return zc_error_set(err, -EINVAL, "'%.200s' is not a source: %s", s, foreign);
    bool suggests = source_pasted(s, &suggestion) && suggestion.p;
    if (source_is_repository(s))
        return zc_error_set(
            err, -EINVAL,
            "'%.200s' is not a source; on the Hugging Face Hub it is hf://%.200s%s%.400s", s, s,
            suggests ? ", and for a bucket write " : "", suggests ? suggestion.p : "");
    if (suggests)
        return zc_error_set(err, -EINVAL, "'%.200s' is not a source; %swrite %.500s", s,
                            source_advice(s), suggestion.p);
    if (n)
        return zc_error_set(err, -EINVAL, "unknown source scheme '%.*s'; there are %s",
                            (int)ZC_MIN(n, (size_t)50), s, source_list(false, list, sizeof(list)));
    return zc_error_set(err, -EINVAL, "source '%.200s' has no scheme; write %s",
                        zc_redact_url(s).text, source_list(true, list, sizeof(list)));
}

int zc_source_parse(const char *s, struct zc_source *out, struct zc_error *err)
{
    struct zc_source src = {.kind = zc_source_kind_of(s)};
    const char *sep = strstr(s, "://");
    /* The parsers would quote parts of a login, which cannot be redacted without their context. */
    if (zc_redact_has_login(s))
        return zc_error_set(
            err, -EINVAL,
            "the source '%s' has credentials, which every user could read in the mount "
            "table: remove them, and give them in a file or a variable, such as "
            "AWS_SECRET_ACCESS_KEY or HF_TOKEN",
            zc_redact_url(s).text);
    if (!src.kind || !sep)
        return source_unknown(s, sep ? (size_t)(sep - s) : 0, err);
    src.scheme = source_scheme(src.kind, s);
    int r = src.kind->parse(sep + 3, &src, err);
    if (r == 0 && !src.path && zc_redact_has_secret_query(s))
        r = zc_error_set(err, -EINVAL,
                         "the source '%s' has a signature or token, which cannot log in, and which "
                         "every user could read in the mount table: remove the text from '?' on",
                         zc_redact_url(s).text);
    if (r < 0)
        zc_source_free(&src);
    else
        *out = src;
    return r;
}

void zc_source_free(struct zc_source *s)
{
    free(s->bucket);
    free(s->authority);
    free(s->prefix);
    free(s->path);
    free(s->revision);
    memset(s, 0, sizeof(*s));
}

/* ------------------------------------------------------------------ options */

const struct zc_source_option *zc_source_option(const struct zc_source_kind *kind, const char *name)
{
    zc_source_each_option (option, kind) {
        if (strcmp(option->name, name) == 0)
            return option;
    }
    return NULL;
}

char *zc_source_credentials(const struct zc_source_kind *kind, const struct zc_mount_opts *o)
{
    zc_autobuf struct zc_buf all = {0};
    zc_source_each_option (option, kind) {
        const struct zc_opt *row = zc_opt_find(zc_source_table, option->name);
        const void *member = (const char *)o + row->offset;
        const char *value;
        if (option->role != ZC_ROLE_CREDENTIAL && option->role != ZC_ROLE_LOGIN)
            continue;
        if (row->type == ZC_OPT_FLAG)
            value = *(const bool *)member ? "yes" : NULL;
        else
            value = *(const char *const *)member;
        if (value)
            zc_buf_addf(&all, "%s%s=%s", all.len ? " " : "", option->name, value);
    }
    if (!all.len)
        zc_buf_adds(&all, "default");
    return all.failed ? NULL : zc_buf_steal(&all);
}

bool zc_source_opt_fits(const struct zc_opt *o, const struct zc_source_kind *kind)
{
    if (o->flags & ZC_OPT_WRITES)
        return !kind->read_only;
    return !(o->flags & ZC_OPT_KINDS) || zc_source_option(kind, o->name);
}

int zc_source_opts_fit(zc_opt_rows given, const struct zc_source_kind *kind, struct zc_error *err)
{
    for (size_t i = 0; i < zc_source_table.n; i++) {
        const struct zc_opt *row = &zc_source_table.opts[i];
        /* A flag for writing may have been given as "no". zc_source_opts_finish checks its value. */
        if ((row->flags & ZC_OPT_WRITES) && row->type == ZC_OPT_FLAG)
            continue;
        if ((given >> i & 1) && !zc_source_opt_fits(row, kind))
            return zc_error_option(err, row->name, "has no effect on a %s:// source", kind->scheme);
    }
    return 0;
}

/* A scope is part of an identity, where brackets delimit it. */
static int source_check_scope(const char *scope, struct zc_error *err)
{
    static const char allowed[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-/";
    size_t n = strlen(scope);
    if (n > 0 && n <= SOURCE_SCOPE_MAX && strspn(scope, allowed) == n)
        return 0;
    return zc_error_option(err, "cache-scope",
                           "'%.100s' is not a valid name: use 1 to %d letters, digits, "
                           "'.', '_', '-' and '/'",
                           scope, SOURCE_SCOPE_MAX);
}

int zc_source_opts_finish(const struct zc_mount_opts *o, zc_opt_rows given,
                          const struct zc_source *src, struct zc_error *err)
{
    if (o->writable && src->kind->read_only)
        return zc_error_option(err, "writable",
                               "is not supported, because %s:// sources are read-only: "
                               "omit it, and write to another source or a local directory",
                               src->kind->scheme);
    int r = zc_source_opts_fit(given, src->kind, err);
    if (r == 0 && src->kind->check)
        r = src->kind->check(src, o, err);
    if (r == 0 && o->cache_scope)
        r = source_check_scope(o->cache_scope, err);
    if (r < 0)
        return r;
    if (o->writable && o->read_only)
        return zc_error_option(err, "writable", "and --read-only exclude each other");
    for (size_t i = 0; i < zc_source_table.n; i++) {
        if ((given >> i & 1) && o->snapshot && zc_source_table.opts[i].type == ZC_OPT_TTL)
            return zc_error_option(err, zc_source_table.opts[i].name,
                                   "has no effect with --snapshot, whose names never change");
    }
    if (o->writable && o->snapshot)
        return zc_error_option(err, "writable",
                               "and --snapshot exclude each other: the names of a snapshot "
                               "never change");
    if (o->publish_unfinished && !o->writable)
        return zc_error_option(err, "publish-unfinished", "has no effect without --writable");
    if (o->write_back && !o->writable)
        return zc_error_option(err, "write-back", "has no effect without --writable");
    if (o->defer_renames && !o->write_back)
        return zc_error_option(err, "defer-renames", "has no effect without --write-back");
    if (o->global_locks && !o->writable)
        return zc_error_option(err, "global-locks", "has no effect without --writable");
    if (o->global_locks && o->write_back)
        return zc_error_option(err, "global-locks",
                               "and --write-back exclude each other: the next holder "
                               "of a lock file would miss the files that are not uploaded yet");
    if (o->negative_metadata_ttl > 0 && zc_mount_opts_caches_no_files(o))
        return zc_error_option(err, "negative-metadata-ttl",
                               "has no effect with --metadata-ttl %s, which caches no names",
                               o->metadata_ttl ? ZC_TTL_CLOSE_TO_OPEN_NAME : "minimal");
    return 0;
}
