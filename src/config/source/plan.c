/* SPDX-License-Identifier: Apache-2.0 */
#include "config/source/plan.h"

#include "base/at.h"
#include "base/path.h"
#include "config/options/clusteropts.h"
#include "config/options/limits.h"
#include "config/source/hub_cache.h"
#include "config/source/plan_internal.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

void zc_plan_init(struct zc_plan *p)
{
    memset(p, 0, sizeof(*p));
    zc_mount_opts_init(&p->o);
}

void zc_plan_source_free(struct zc_plan_source *s)
{
    if (!s)
        return;
    zc_source_free(&s->src);
    zc_opt_args_free(&s->args);
    free(s->at);
    free(s->text);
    free(s);
}

void zc_plan_free(struct zc_plan *p)
{
    for (size_t i = 0; i < p->n; i++)
        zc_plan_source_free(p->s[i]);
    free(p->s);
    free(p->file);
    zc_opt_args_free(&p->args);
    memset(p, 0, sizeof(*p));
}

/* ------------------------------------------------------------------ sources */

int plan_source_set(struct zc_plan_source *s, const char *text, struct zc_error *err)
{
    s->text = strdup(text);
    if (!s->text)
        return zc_error_set(err, -ENOMEM, "no memory");
    return zc_source_parse(text, &s->src, err);
}

/* text: NULL where a later line names the source. */
static int source_new(const char *at, size_t n, const char *text, struct zc_plan_source **out,
                      struct zc_error *err)
{
    while (n && at[0] == '/') {
        at++;
        n--;
    }
    while (n && at[n - 1] == '/')
        n--;
    struct zc_plan_source *s = calloc(1, sizeof(*s));
    if (s)
        s->at = strndup(at, n);
    if (!s || !s->at) {
        free(s);
        return zc_error_set(err, -ENOMEM, "no memory");
    }
    zc_mount_opts_init(&s->o);
    int r = zc_at_check(s->at, err);
    if (r == 0 && text)
        r = plan_source_set(s, text, err);
    if (r < 0)
        zc_plan_source_free(s);
    else
        *out = s;
    return r;
}

int zc_plan_source_new(const char *at, const char *text, struct zc_plan_source **out,
                       struct zc_error *err)
{
    return source_new(at, strlen(at), text, out, err);
}

int plan_add(struct zc_plan *p, struct zc_plan_source *take, struct zc_error *err)
{
    char where[32] = "the command line";
    int r = 0;
    for (size_t i = 0; i < p->n && r == 0; i++) {
        const struct zc_plan_source *s = p->s[i];
        if (!zc_at_overlap(s->at, take->at))
            continue;
        if (s->line)
            snprintf(where, sizeof(where), "line %u", s->line);
        if (strcmp(s->at, take->at) == 0)
            r = zc_error_set(err, -EEXIST, "'/%.200s' is taken already, in %s%s", s->at, where,
                             *s->at ? "" : "; with several sources each has a path: /NAME=SOURCE");
        else
            r = zc_error_set(err, -EEXIST, "'/%.200s' and '/%.200s' in %s overlap", take->at, s->at,
                             where);
    }
    if (r == 0 && p->n == ZC_PLAN_SOURCES_MAX)
        r = zc_error_set(err, -E2BIG, "there are more than %d sources", ZC_PLAN_SOURCES_MAX);
    if (r < 0 || !zc_resize(p->s, p->n + 1)) {
        zc_plan_source_free(take);
        return r < 0 ? r : zc_error_set(err, -ENOMEM, "no memory");
    }
    p->s[p->n++] = take;
    return 0;
}

int zc_plan_add_word(struct zc_plan *p, const char *word, struct zc_error *err)
{
    /* A path may have '=' in it: the source begins behind the last one before its scheme. */
    const char *scheme = strstr(word, "://"), *eq = NULL;
    for (const char *c = word; scheme ? c < scheme : *c && word[0] == '/'; c++)
        eq = *c == '=' ? c : eq;
    if (eq && word[0] != '/')
        return zc_error_set(err, -EINVAL, "'%.*s' is not a path in the mount: write /%.*s=%.300s",
                            (int)(eq - word), word, (int)(eq - word), word, eq + 1);
    struct zc_plan_source *s;
    int r = source_new(word, eq ? (size_t)(eq - word) : 0, eq ? eq + 1 : word, &s, err);
    if (r == 0 && p->o.hub_cache && (r = hub_cache_place(s, err)) < 0)
        zc_plan_source_free(s);
    return r < 0 ? r : plan_add(p, s, err);
}

/* ------------------------------------------------------------------ the whole */

static zc_opt_rows source_bit(const char *name)
{
    return (zc_opt_rows)1 << (zc_opt_find(zc_source_table, name) - zc_source_table.opts);
}

/* Does the source itself say this, and not "no"? */
static bool source_says(const struct zc_plan_source *s, const char *name)
{
    const struct zc_opt *o = zc_opt_find(zc_source_table, name);
    return (s->args.given & source_bit(name)) &&
           (o->type != ZC_OPT_FLAG || *(const bool *)((const char *)&s->o + o->offset));
}

/* Drops what was said for all and does not go with what the source says for itself. */
static void source_overrule(struct zc_plan_source *s, const struct zc_mount_opts *own,
                            zc_opt_rows *taken)
{
    const struct zc_opt *negative = zc_opt_find(zc_source_table, "negative-metadata-ttl");
    zc_source_each_option (option, s->src.kind) {
        for (size_t i = 0; i < 2 * ZC_ARRAY_SIZE(option->excludes); i++) {
            const char *pair[] = {option->name, option->excludes[i / 2]};
            const char *mine = pair[i % 2], *other = pair[1 - i % 2];
            if (!pair[1] || !source_says(s, mine) || (s->args.given & source_bit(other)))
                continue;
            zc_opt_copy(zc_opt_find(zc_source_table, other), &s->o, own);
            *taken &= ~source_bit(other);
        }
    }
    if (source_says(s, "metadata-ttl") && zc_mount_opts_caches_no_files(&s->o) &&
        !source_says(s, negative->name))
        zc_opt_copy(negative, &s->o, own);
}

/* Drops the mount's defaults for writes that cannot apply to this source. */
static void source_drop_write_defaults(struct zc_plan_source *s, const struct zc_mount_opts *own,
                                       zc_opt_rows *taken)
{
    bool writes = s->o.writable, tls = s->src.kind->tls && s->src.kind->tls(&s->o);
    bool encrypts = writes && !source_says(s, "sse-c-key");
    bool kms = !source_says(s, "sse") || strncmp(s->o.sse, "aws:kms", strlen("aws:kms")) == 0;
    const struct {
        const char *name;
        bool applies;
    } rows[] = {
        {"storage-class", writes},
        {"acl", writes},
        {"write-back", writes},
        {"defer-renames", writes && s->o.write_back},
        {"global-locks", writes},
        {"sse", encrypts},
        {"sse-kms-key-id", encrypts && kms},
        {"sign-payload", writes && !tls},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        if (rows[i].applies || s->args.given & source_bit(rows[i].name))
            continue;
        zc_opt_copy(zc_opt_find(zc_source_table, rows[i].name), &s->o, own);
        *taken &= ~source_bit(rows[i].name);
    }
}

/* Returns true if the mount or one of its sources is writable. */
static bool plan_writes(const struct zc_plan *p)
{
    bool writes = p->o.writable;
    for (size_t i = 0; i < p->n; i++)
        writes = writes || p->s[i]->o.writable;
    return writes;
}

static bool args_have(const struct zc_opt_args *args, const char *name)
{
    return zc_opt_given(zc_source_table, args, name);
}

/* Settles `frozen` against `writable` and the TTLs. A source's own value overrules the mount's. */
static void source_settle_frozen(const struct zc_plan *p, struct zc_plan_source *s)
{
    bool own = args_have(&s->args, "frozen"), own_writable = args_have(&s->args, "writable");
    if (!own && own_writable && s->o.writable)
        s->o.frozen = false;
    if (!s->o.frozen)
        return;
    if (own && !own_writable)
        s->o.writable = false;
    if (own && !args_have(&s->args, "negative-metadata-ttl"))
        s->o.negative_metadata_ttl = -1;
    if (!args_have(&s->args, "metadata-ttl") && (own || !args_have(&p->args, "metadata-ttl")))
        s->o.metadata_ttl = INT64_MAX;
}

/* Settles `snapshot` against `writable`. A source's own value overrules the mount's. */
static void source_settle_snapshot(struct zc_plan_source *s)
{
    bool own = args_have(&s->args, "snapshot"), own_writable = args_have(&s->args, "writable");
    if (!own && own_writable && s->o.writable)
        s->o.snapshot = NULL;
    if (own && !own_writable)
        s->o.writable = false;
}

/* Can the source take this option from the mount? `alone`: it is the command line's only source. */
static bool source_may_inherit(const struct zc_plan *p, const struct zc_plan_source *s,
                               const struct zc_opt *o, bool alone)
{
    if (strcmp(o->name, "hub-cache") == 0)
        return hub_cache_suits(s);
    if (!(o->flags & ZC_OPT_WRITES) || !s->src.kind->own_writable)
        return zc_source_opt_fits(o, s->src.kind);
    return source_says(s, "writable") ||
           (alone && p->o.writable && !(p->args.variables & source_bit("writable")));
}

/* Takes the mount's values for what it has none of its own; used: rows that mean something here. */
static void source_inherit(const struct zc_plan *p, struct zc_plan_source *s, bool alone,
                           zc_opt_rows *used)
{
    const struct zc_plan_source given = *s;
    struct zc_mount_opts own = s->o;
    zc_opt_rows taken = 0;
    s->o = p->o;
    for (size_t i = 0; i < zc_source_table.n; i++) {
        const struct zc_opt *o = &zc_source_table.opts[i];
        bool mine = s->args.given >> i & 1, fits = alone || source_may_inherit(p, &given, o, false);
        if (mine || !fits)
            zc_opt_copy(o, &s->o, &own); /* its own, or the default that it began with */
        else
            taken |= p->args.given & (zc_opt_rows)1 << i;
    }
    source_overrule(s, &own, &taken);
    source_settle_snapshot(s);
    source_settle_frozen(p, s);
    if (!alone && plan_writes(p))
        source_drop_write_defaults(s, &own, &taken);
    /* How to check certificates, said for all, is not said for those without any. */
    static const char *const tls[] = {"ca-bundle", "no-verify-ssl"};
    bool none = !s->src.kind->tls || !s->src.kind->tls(&s->o);
    s->o.tls_if_any = !alone;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(tls) && !alone; i++) {
        const struct zc_opt *o = zc_opt_find(zc_source_table, tls[i]);
        zc_opt_rows bit = (zc_opt_rows)1 << (o - zc_source_table.opts);
        if (s->args.given & bit)
            s->o.tls_if_any = false;
        else if (none)
            zc_opt_copy(o, &s->o, &own);
        if (none)
            taken &= ~bit;
    }
    *used |= taken;
}

/* Says where: the line of the option, else of the source, else its path. */
static void source_say_where(const struct zc_plan *p, const struct zc_plan_source *s,
                             struct zc_error *err)
{
    unsigned line = s->line;
    for (size_t i = 0; i < zc_source_table.n && s->line; i++) {
        if (s->option_line[i] && strcmp(err->option, zc_source_table.opts[i].name) == 0)
            line = s->option_line[i];
    }
    if (s->line)
        zc_error_prefix(err, "%.300s:%u", p->file, line);
    else if (*s->at)
        zc_error_prefix(err, "/%.200s", s->at);
}

static int source_finish(const struct zc_plan *p, struct zc_plan_source *s, bool alone,
                         zc_opt_rows *used, struct zc_error *err)
{
    source_inherit(p, s, alone, used);
    if (!s->o.max_connections)
        s->o.max_connections = zc_limits_connections(&p->o, s->src.kind->scales);
    zc_opt_rows given = s->args.given | (alone ? p->args.given : 0);
    int r = zc_source_opts_finish(&s->o, given, &s->src, err);
    if (r == 0 && s->o.hub_cache)
        r = hub_cache_check(s, err);
    if (r < 0)
        source_say_where(p, s, err);
    return r;
}

/* A commit never changes, so its source gets a requested kernel view without --frozen. */
static void source_freeze_commit(const struct zc_plan *p, struct zc_plan_source *s)
{
    if (!s->src.revision || s->o.frozen || p->o.kernel_view == ZC_OFF)
        return;
    s->o.frozen = true;
    s->o.metadata_ttl = INT64_MAX;
    s->o.negative_metadata_ttl = -1;
}

/* The kernel asks nobody for the names that it serves alone: they must not change. */
static int source_check_frozen(const struct zc_plan *p, const struct zc_plan_source *s,
                               struct zc_error *err)
{
    const struct zc_mount_opts *o = &s->o;
    bool may_change =
        !o->snapshot && (o->metadata_ttl != INT64_MAX || o->negative_metadata_ttl >= 0);
    int r = 0;
    if (!o->frozen && p->o.kernel_view != ZC_ON)
        return 0;
    if (o->writable)
        r = zc_error_option(err, "writable",
                            "and --%s exclude each other: make one source frozen and "
                            "another writable, as in --frozen=/data --writable=/out",
                            o->frozen ? "frozen" : "kernel-view on");
    else if (may_change && o->frozen)
        r = zc_error_option(err,
                            o->metadata_ttl != INT64_MAX ? "metadata-ttl" : "negative-metadata-ttl",
                            "has no effect with --frozen, whose names never change");
    else if (may_change)
        r = zc_error_option(err, "kernel-view",
                            "on is for names that never change: give --frozen, --snapshot, or "
                            "--metadata-ttl indefinite without --negative-metadata-ttl");
    if (r < 0)
        source_say_where(p, s, err);
    return r;
}

bool zc_plan_source_skips_writable(const struct zc_plan_source *s, struct zc_error *note)
{
    char remedy[300] = "pass --writable";
    if (!s->src.kind->own_writable || s->o.writable || s->o.frozen ||
        args_have(&s->args, "writable"))
        return false;
    if (s->line)
        snprintf(remedy, sizeof(remedy), "add 'writable = yes' to its section");
    else if (*s->at)
        snprintf(remedy, sizeof(remedy), "mount with --writable=/%.200s, or add it with --writable",
                 s->at);
    zc_error_set(note, -EINVAL,
                 "/%.200s is read-only, because %s:// sources do not inherit 'writable': %s", s->at,
                 s->src.kind->scheme, remedy);
    return true;
}

/* The nodes of a cluster notify each other of their changes, and --write-back exists to avoid waits
 * for the store. */
bool zc_plan_defaults_to_close_to_open(const struct zc_plan *p, const struct zc_plan_source *s)
{
    return s->o.writable && !s->o.write_back && !zc_cluster_wanted(&p->o) &&
           !args_have(&s->args, "metadata-ttl") && !args_have(&p->args, "metadata-ttl");
}

int zc_plan_source_finish(const struct zc_plan *p, struct zc_plan_source *s, struct zc_error *err)
{
    zc_opt_rows used = 0;
    int r = source_finish(p, s, false, &used, err);
    source_freeze_commit(p, s);
    return r < 0 ? r : source_check_frozen(p, s, err);
}

static struct zc_plan_source *plan_source_at(const struct zc_plan *p, const char *path)
{
    path += strspn(path, "/");
    for (size_t i = 0; i < p->n; i++) {
        size_t n = strlen(p->s[i]->at);
        if (strncmp(path, p->s[i]->at, n) == 0 && !path[n + strspn(path + n, "/")])
            return p->s[i];
    }
    return NULL;
}

/* Returns true if one of the words is /PATH=SOURCE with this path, which has no leading slash. */
static bool words_name_path(char *const *words, size_t n, const char *path)
{
    size_t len = strlen(path);
    while (len && path[len - 1] == '/')
        len--;
    for (size_t i = 0; i < n && len; i++) {
        const char *at = words[i] + strspn(words[i], "/");
        if (strncmp(at, path, len) == 0 && at[len + strspn(at + len, "/")] == '=')
            return true;
    }
    return false;
}

int zc_plan_check_flag_words(const struct zc_plan *p, char *const *words, size_t n,
                             struct zc_error *err)
{
    for (size_t i = 0; i < zc_source_table.n; i++) {
        const struct zc_opt *o = &zc_source_table.opts[i];
        size_t next = p->args.position[i];
        if (o->type != ZC_OPT_FLAG || !((p->args.given & ~p->args.variables) >> i & 1) || next >= n)
            continue;
        const char *path = words[next] + strspn(words[next], "/");
        if (words_name_path(words, n, path))
            return zc_error_option(err, o->name,
                                   "takes no separate argument: for one source, write --%s=/%.200s",
                                   o->name, path);
    }
    return 0;
}

int zc_plan_scope_flags(struct zc_plan *p, struct zc_error *err)
{
    int r = 0;
    for (size_t i = 0; i < p->args.n_scoped && r == 0; i++) {
        const struct zc_scoped_flag *flag = &p->args.scoped[i];
        struct zc_plan_source *s = plan_source_at(p, flag->path);
        if (!s)
            return zc_error_set(err, -EINVAL,
                                "--%s=%.*s names no source: give the PATH of a /PATH=SOURCE",
                                flag->option->name, (int)strcspn(flag->path, ":"), flag->path);
        r = zc_opt_set(zc_source_table, flag->option->name, NULL, &s->o, &s->args, err);
    }
    return r;
}

bool zc_plan_read_only(struct zc_plan *p)
{
    bool any = p->o.writable;
    p->o.read_only = true;
    p->o.writable = p->o.write_back = p->o.defer_renames = p->o.publish_unfinished = false;
    p->o.global_locks = false;
    for (size_t i = 0; i < p->n; i++) {
        any |= p->s[i]->o.writable;
        p->s[i]->o.writable = p->s[i]->o.write_back = p->s[i]->o.defer_renames = false;
        p->s[i]->o.publish_unfinished = p->s[i]->o.global_locks = false;
    }
    return any;
}

/* A variable is there for all that is mounted in its environment. One that means nothing to any of these
   sources is dropped, where the same option of the command line would be a mistake. */
static void plan_drop_variables(struct zc_plan *p, bool alone)
{
    struct zc_mount_opts unset;
    zc_mount_opts_init(&unset);
    for (size_t i = 0; i < zc_source_table.n; i++) {
        const struct zc_opt *o = &zc_source_table.opts[i];
        zc_opt_rows row = (zc_opt_rows)1 << i;
        bool fits = !(p->args.variables & row) || p->n == 0;
        for (size_t k = 0; k < p->n; k++)
            fits = fits || source_may_inherit(p, p->s[k], o, alone);
        if (fits)
            continue;
        zc_opt_copy(o, &p->o, &unset);
        p->args.given &= ~row;
        p->args.variables &= ~row;
    }
}

static int plan_derive_limits(struct zc_plan *p, struct zc_error *err)
{
    struct zc_limits_sources sources = {.n = p->n, .writable = p->o.writable};
    for (size_t i = 0; i < p->n; i++) {
        sources.connections = ZC_MAX(sources.connections, p->s[i]->o.max_connections);
        sources.writable = sources.writable || p->s[i]->o.writable;
    }
    if (p->n == 0) { /* any number of sources may be added, and S3 is the most demanding kind */
        sources.n = ZC_PLAN_SOURCES_MAX;
        sources.connections = p->o.max_connections;
        if (!sources.connections)
            sources.connections = zc_limits_connections(&p->o, true);
    }
    return zc_limits_derive(&p->o, &sources, err);
}

/* Refuses a mount-wide --writable that none of the mount's sources could inherit. */
static int plan_check_writable(const struct zc_plan *p, bool alone, struct zc_error *err)
{
    const struct zc_opt *writable = zc_opt_find(zc_source_table, "writable");
    for (size_t i = 0; i < p->n; i++) {
        if (source_may_inherit(p, p->s[i], writable, alone) ||
            (p->s[i]->args.given & source_bit("writable")))
            return 0;
    }
    for (size_t i = 0; i < p->n && p->o.writable; i++) {
        if (zc_plan_source_skips_writable(p->s[i], err))
            return -EINVAL;
    }
    return p->n && p->o.writable ? zc_source_opts_finish(&p->o, 0, &p->s[0]->src, err) : 0;
}

/* Refuses a mount-wide --snapshot that every source has overruled. */
static int plan_check_snapshot(const struct zc_plan *p, struct zc_error *err)
{
    for (size_t i = 0; i < p->n; i++) {
        if (p->s[i]->o.snapshot)
            return 0;
    }
    if (p->n == 0 || !p->o.snapshot)
        return 0;
    return zc_error_option(err, "writable",
                           "and --snapshot exclude each other, and every source is "
                           "writable: omit one of the options");
}

int zc_plan_finish(struct zc_plan *p, uid_t euid, struct zc_error *err)
{
    p->o.machine = zc_machine_detect();
    bool alone = zc_plan_is_single(p) && !p->s[0]->line;
    plan_drop_variables(p, alone);
    zc_opt_rows used = 0;
    for (size_t i = 0; i < p->n; i++) {
        int r = source_finish(p, p->s[i], alone, &used, err);
        if (r < 0)
            return r;
    }
    /* In a mount without sources, these options are the defaults of those that are added. */
    for (size_t i = 0; i < zc_source_table.n && !alone && p->n > 0; i++) {
        const struct zc_opt *o = &zc_source_table.opts[i];
        if (!(p->args.given & ~used & (zc_opt_rows)1 << i) || !(o->flags & ZC_OPT_KINDS))
            continue;
        int r = zc_error_option(err, o->name, "has no effect on any of the sources%s",
                                strcmp(o->name, "hub-cache") == 0
                                    ? ": write a model as hf://ORG/NAME, without a path, or at a "
                                      "path that ends in /models--ORG--NAME"
                                    : "");
        if (p->option_line[i])
            zc_error_prefix(err, "%.300s:%u", p->file, p->option_line[i]);
        return r;
    }
    int r = plan_check_writable(p, alone, err);
    if (r == 0)
        r = plan_check_snapshot(p, err);
    if (r == 0)
        r = zc_mount_opts_finish(&p->o, p->args.given, euid, err);
    if (r == 0)
        r = plan_derive_limits(p, err);
    if (r < 0 && p->mount_line && p->file)
        zc_error_prefix(err, "%.300s:%u", p->file, p->mount_line);
    if (r == 0 && p->n == 0 && p->o.kernel_view == ZC_ON)
        return zc_error_option(err, "kernel-view",
                               "on needs a source, because none can be added to such a mount");
    for (size_t i = 0; i < p->n && r == 0; i++) {
        /* `zcache doctor` reads these options of the mount from a source's copy. */
        p->s[i]->o.kernel_view = p->o.kernel_view;
        p->s[i]->o.adaptive_reserve = p->o.adaptive_reserve;
        source_freeze_commit(p, p->s[i]);
        r = source_check_frozen(p, p->s[i], err);
        p->s[i]->o.frozen |= p->o.kernel_view == ZC_ON;
    }
    if (p->o.frozen && zc_plan_is_single(p))
        p->o.metadata_ttl = p->s[0]->o.metadata_ttl; /* for the status */
    return r;
}

/* ------------------------------------------------------------------ what must be there */

static int opts_resolve(struct zc_mount_opts *v, struct zc_opt_args *args, struct zc_error *err)
{
    for (size_t i = 0; i < zc_source_table.n; i++) {
        const struct zc_opt *o = &zc_source_table.opts[i];
        const char **at = (const char **)((char *)v + o->offset);
        if (o->type != ZC_OPT_PATH || !*at)
            continue;
        char *path;
        if (access(*at, R_OK) < 0)
            return zc_error_set(err, -errno, "--%s '%s': %s", o->name, *at, strerror(errno));
        int r = zc_path_unresolved(*at, &path, err);
        if (r < 0)
            return r;
        *at = zc_opt_own(args, path);
        if (!*at)
            return zc_error_set(err, -ENOMEM, "no memory");
    }
    return 0;
}

int zc_plan_source_resolve(struct zc_plan_source *s, struct zc_error *err)
{
    int r = opts_resolve(&s->o, &s->args, err);
    return r == 0 && s->src.kind->resolve ? s->src.kind->resolve(&s->src, err) : r;
}

int zc_plan_resolve(struct zc_plan *p, struct zc_error *err)
{
    return opts_resolve(&p->o, &p->args, err);
}
