/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache cache`: lists and removes the caches on disk, both those of running mounts and those kept
 * by earlier mounts. */
#include "data/cache/cache.h"
#include "cli/cli.h"
#include "cli/mounts.h"
#include "cli/unsent.h"

#include "base/json.h"
#include "base/units.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define CACHE_ASK_MS 3000

static const struct zc_opt cache_rows[] = {
    {"cache-dir", 0, ZC_OPT_PATH, ZC_CLI(cache_dir), "DIR",
     "The directory that holds the caches, as given to 'zcache mount'. Default: ZCACHE_CACHE_DIR, "
     "or that command's default."},
    {"json", 0, ZC_OPT_FLAG, ZC_CLI(json), NULL, "list: print one JSON object."},
    {"max-age", 0, ZC_OPT_DURATION, ZC_CLI(max_age), "TIME",
     "prune: remove caches that have not been used for this long."},
    {"max-size", 0, ZC_OPT_SIZE, ZC_CLI(max_size), "SIZE",
     "prune: remove caches until the total size, including caches in use, is at most SIZE."},
    {"dry-run", 'n', ZC_OPT_FLAG, ZC_CLI(dry_run), NULL,
     "prune: show what would be removed, but remove nothing."},
};
const struct zc_opt_table zc_cache_table = {cache_rows, ZC_ARRAY_SIZE(cache_rows)};

/* ------------------------------------------------------------------ list */

struct cache_listing {
    json_t *caches;                       /* most recently used first */
    const struct zc_mounted_list *mounts; /* the running mounts, or NULL if not queried */
    json_t *freed_in_turn; /* for each cache, what it frees after the older ones; or NULL */
};

/* Returns the mount point of the daemon that uses this cache directory, or NULL if no such mount is
 * visible. */
static const char *cache_mountpoint(const struct zc_mounted_list *l, const char *path)
{
    for (size_t i = 0; i < l->n; i++) {
        if (zc_json_is(l->m[i].v, "cache.dir", path) && l->m[i].at != l->m[i].socket)
            return l->m[i].at;
    }
    return NULL;
}

static double cache_idle(const json_t *v)
{
    return zc_json_real(v, "idle_s");
}

static int cache_add(void *user, const struct zc_cache_dir *f)
{
    struct cache_listing *l = user;
    json_t *list = l->caches;
    const char *point = f->in_use && l->mounts ? cache_mountpoint(l->mounts, f->path) : NULL;
    double idle = f->in_use ? 0 : (double)(zc_wall_ns() - f->used_ns) / 1e9;
    json_t *sources = json_array();
    for (size_t i = 0; i < f->n_sources; i++)
        json_array_append_new(sources, zc_json_string(f->sources[i]));
    json_t *v = json_pack("{s:s s:o s:o s:o s:I s:I s:I s:f s:b s:b}", "name", f->name, "path",
                          zc_json_string(f->path), "source", zc_json_string(f->identity), "sources",
                          sources, "bytes", (json_int_t)f->bytes, "exclusive_bytes",
                          (json_int_t)f->own_bytes, "files", (json_int_t)f->objects, "idle_s",
                          ZC_MAX(idle, 0.0), "kept", f->keep, "in_use", f->in_use);
    if (!v)
        return -ENOMEM;
    if (point)
        json_object_set_new(v, "mountpoint", zc_json_string(point));
    if (f->in_use)
        json_object_set_new(v, "pid", json_integer(f->pid));
    if (l->freed_in_turn)
        json_array_append_new(l->freed_in_turn, json_integer((json_int_t)f->last_bytes));
    return json_array_append_new(list, v) < 0 ? -ENOMEM : 0;
}

static const char *cache_source(const json_t *v)
{
    return *zc_json_text(v, "source") ? zc_json_text(v, "source") : "(source unknown)";
}

static void cache_print_sources(const json_t *v)
{
    const json_t *sources = json_object_get(v, "sources");
    printf("  %s\n", cache_source(v));
    for (size_t i = 0; i < json_array_size(sources); i++) {
        const char *source = json_string_value(json_array_get(sources, i));
        if (strcmp(source, cache_source(v)) != 0)
            printf("    %s\n", source);
    }
}

static void cache_print(const json_t *v)
{
    char size[24], files[32], idle[32];
    uint64_t n = zc_json_count(v, "files");
    printf("%s  %s, %s file%s, ", zc_json_text(v, "name"),
           zc_format_size(zc_json_count(v, "bytes"), size, sizeof(size)),
           zc_format_count(n, files, sizeof(files)), n == 1 ? "" : "s");
    if (json_object_get(v, "mountpoint"))
        printf("in use at %s\n", zc_json_text(v, "mountpoint"));
    else if (zc_json_flag(v, "in_use"))
        printf("in use by process %lld\n", json_integer_value(json_object_get(v, "pid")));
    else
        printf("last used %s ago%s\n", zc_format_time((uint64_t)cache_idle(v), idle, sizeof(idle)),
               zc_json_flag(v, "kept") ? "" : "; the next mount removes it");
    cache_print_sources(v);
    if (zc_json_count(v, "exclusive_bytes") < zc_json_count(v, "bytes"))
        printf("  removing it would free %s; other caches have the rest too\n",
               zc_format_size(zc_json_count(v, "exclusive_bytes"), size, sizeof(size)));
}

static int cache_list(struct zc_cli *c, const char *dir)
{
    zc_autolist struct zc_mounted_list mounts = {0};
    zc_autounsent struct zc_unsent staged = {0};
    json_auto_t *list = json_array(), *unsent = json_array();
    int r = zc_mounted_query(CACHE_ASK_MS, &mounts, &c->err);
    if (r == 0)
        r = zc_cache_dirs(dir, cache_add, &(struct cache_listing){list, &mounts}, &c->err);
    if (r == 0)
        r = zc_unsent_scan(dir, &staged, &c->err);
    for (size_t i = 0; i < staged.n; i++)
        json_array_extend(unsent, staged.dirs[i].files);
    if (r == 0 && c->json) {
        json_auto_t *all = json_pack("{s:o s:O s:O}", "dir", zc_json_string(dir), "caches", list,
                                     "unsent", unsent);
        unsent_add_json(&staged, all);
        zc_cli_json(all);
    } else if (r == 0) {
        for (size_t i = 0; i < json_array_size(list); i++)
            cache_print(json_array_get(list, i));
        if (json_array_size(list) == 0)
            printf("there are no caches in %s\n", dir);
        unsent_print_all(&staged);
    }
    return r;
}

/* ------------------------------------------------------------------ remove */

/* Returns true if the user's argument `word` matches a cache's name or source. The endpoint may be
 * omitted: "s3://bkt" matches "s3://bkt at https://...". */
static bool cache_is(const char *word, const char *text)
{
    size_t n = strlen(word);
    if (n == 0 || strncmp(word, text, n) != 0)
        return false;
    text += n + strspn(text + n, "/");
    return !*text || (strstr(word, "://") && strncmp(text, " at ", 4) == 0);
}

static bool cache_has_source(const json_t *v, const char *word)
{
    const json_t *sources = json_object_get(v, "sources");
    for (size_t i = 0; i < json_array_size(sources); i++) {
        if (cache_is(word, json_string_value(json_array_get(sources, i))))
            return true;
    }
    return cache_is(word, zc_json_text(v, "source"));
}

/* Removes the caches that `word` identifies by name, path or source. */
static int cache_remove(const char *dir, char *word)
{
    struct zc_error err = {0};
    for (size_t n = strlen(word); n > 1 && word[n - 1] == '/';) /* shell completion adds a slash */
        word[--n] = 0;
    const char *slash = *word == '/' ? strrchr(word, '/') : NULL;
    zc_autofree char *parent =
        slash ? strndup(word, (size_t)(slash - word) + (slash == word)) : NULL;
    if (parent) /* a full path overrides the cache directory */
        dir = parent;
    json_auto_t *list = json_array();
    int status = ZC_EXIT_OK, found = 0;
    if (zc_cache_dirs(dir, cache_add, &(struct cache_listing){list}, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *v = json_array_get(list, i);
        const char *name = zc_json_text(v, "name");
        if (!cache_is(parent ? slash + 1 : word, name) && !cache_has_source(v, word))
            continue;
        found++;
        if (zc_cache_dir_remove(dir, name, &err) < 0)
            status = zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
        else
            printf("removed %s\n", name);
    }
    return found ? status
                 : zc_cli_fail(ZC_EXIT_FAIL,
                               "there is no cache '%.300s' in %s; 'zcache cache list' lists the "
                               "caches, and --cache-dir selects another directory",
                               word, dir);
}

/* ------------------------------------------------------------------ prune */

/* Removes kept caches, least recently used first, that exceed the age limit or make the total
 * exceed the size limit. Caches in use count toward the total but are never removed. */
static int cache_prune(struct zc_cli *c, const char *dir, bool by_age, bool by_size)
{
    json_auto_t *list = json_array(), *frees = json_array();
    uint64_t all = 0, removed = 0;
    char size[24], idle[32];
    int r = zc_cache_dirs(dir, cache_add, &(struct cache_listing){list, NULL, frees}, &c->err);
    for (size_t i = 0; i < json_array_size(frees); i++)
        all += (uint64_t)json_integer_value(json_array_get(frees, i));
    for (size_t i = json_array_size(list); r == 0 && i-- > 0;) {
        const json_t *v = json_array_get(list, i);
        bool old = by_age && cache_idle(v) * 1e9 >= (double)c->max_age,
             too_large = by_size && all > c->max_size;
        if (!zc_json_flag(v, "kept") || zc_json_flag(v, "in_use") || (!old && !too_large))
            continue;
        r = c->dry_run ? 0 : zc_cache_dir_remove(dir, zc_json_text(v, "name"), &c->err);
        if (r == -EBUSY || r == -ENOENT) { /* a mount has just taken it or removed it */
            r = 0;
            continue;
        }
        if (r < 0)
            break;
        uint64_t freed = (uint64_t)json_integer_value(json_array_get(frees, i));
        printf("%s %s  %s, last used %s ago\n", c->dry_run ? "would remove" : "removed",
               zc_json_text(v, "name"), zc_format_size(freed, size, sizeof(size)),
               zc_format_time((uint64_t)cache_idle(v), idle, sizeof(idle)));
        cache_print_sources(v);
        all -= freed;
        removed++;
    }
    if (r == 0 && removed == 0)
        puts("there is nothing to remove");
    return r;
}

/* ------------------------------------------------------------------ the command */

enum cache_verb { CACHE_LIST, CACHE_REMOVE, CACHE_PRUNE, CACHE_VERBS };

/* Returns the usage error for this invocation, or NULL if it is valid. */
static const char *cache_usage_error(const struct zc_cli *c, enum cache_verb verb, bool prunes)
{
    bool names = c->args.n_pos > 1;
    if (verb != CACHE_LIST && c->json)
        return "--json is an option of 'cache list'";
    if (verb == CACHE_REMOVE && !names)
        return "cache remove takes the NAMEs that 'zcache cache list' shows";
    if (verb == CACHE_LIST && names)
        return "cache list takes no arguments; --cache-dir selects another directory";
    if (verb == CACHE_PRUNE && (names || !prunes))
        return "cache prune takes --max-age, --max-size or both, and no names";
    if (verb != CACHE_PRUNE && (prunes || c->dry_run))
        return "--max-age, --max-size and --dry-run are options of 'cache prune'";
    return NULL;
}

int zc_cmd_cache(struct zc_cli *c)
{
    static const char *const verbs[] = {"list", "remove", "prune"};
    bool by_age = zc_opt_given(zc_cache_table, &c->args, "max-age");
    bool by_size = zc_opt_given(zc_cache_table, &c->args, "max-size");
    zc_autofree char *dir = NULL;
    enum cache_verb verb = 0;
    if (c->args.n_pos == 0)
        return zc_cli_usage(c, "cache needs one of list, remove and prune");
    while (verb < CACHE_VERBS && strcmp(zc_cli_verb(c->args.pos[0]), verbs[verb]) != 0)
        verb++;
    if (verb == CACHE_VERBS)
        return zc_cli_usage(c, "cache has no subcommand '%.100s': use list, remove or prune",
                            c->args.pos[0]);
    const char *wrong = cache_usage_error(c, verb, by_age || by_size);
    if (wrong)
        return zc_cli_usage(c, "%s", wrong);
    int status = unsent_cache_dir(c->cache_dir, &dir, &c->err);
    if (status < 0)
        return status;
    if (verb == CACHE_LIST)
        return cache_list(c, dir);
    if (verb == CACHE_PRUNE)
        return cache_prune(c, dir, by_age, by_size);
    for (size_t i = 1; i < c->args.n_pos; i++)
        status = ZC_MAX(status, cache_remove(dir, c->args.pos[i]));
    return status;
}
