/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache cache`: which caches there are on the disk, those of running mounts and those that earlier ones
   kept, and their removal. */
#include "cache/cache.h"
#include "cli/cli.h"
#include "cli/mounts.h"
#include "client/place.h"
#include "daemon/daemon.h"
#include "daemon/status.h"

#include "base/json.h"
#include "base/units.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define CACHE_ASK_MS 3000

struct cache_opts {
    const char *cache_dir;
    bool json, dry_run;
    int64_t max_age;
    uint64_t max_size;
};

static const struct zc_opt cache_rows[] = {
    {"cache-dir", 0, ZC_OPT_PATH, offsetof(struct cache_opts, cache_dir), "DIR",
     "The folder of the caches, as 'zcache mount' was given it. Default: as there."},
    {"json", 0, ZC_OPT_FLAG, offsetof(struct cache_opts, json), NULL,
     "list: print one JSON object."},
    {"max-age", 0, ZC_OPT_DURATION, offsetof(struct cache_opts, max_age), "TIME",
     "prune: remove caches that nobody has used for so long."},
    {"max-size", 0, ZC_OPT_SIZE, offsetof(struct cache_opts, max_size), "SIZE",
     "prune: remove caches until all together, those in use included, take at most so much."},
    {"dry-run", 'n', ZC_OPT_FLAG, offsetof(struct cache_opts, dry_run), NULL,
     "prune: say what would go, and remove nothing."},
};
const struct zc_opt_table zc_cache_table = {cache_rows, ZC_ARRAY_SIZE(cache_rows)};

/* ------------------------------------------------------------------ list */

struct cache_listing {
    json_t *caches;                /* those that were used last come first */
    struct zc_mounted_list mounts; /* all that can be asked */
};

/* The mount whose daemon has its cache in this folder; NULL: none that is seen from here. */
static const char *cache_mountpoint(const struct zc_mounted_list *l, const char *folder)
{
    for (size_t i = 0; i < l->n; i++) {
        const struct zc_mounted *m = &l->m[i];
        const char *dir = json_string_value(zc_json_at(m->v, "cache.dir"));
        if (dir && strcmp(dir, folder) == 0 && (!m->socket || strcmp(m->at, m->socket) != 0))
            return m->at;
    }
    return NULL;
}

static double cache_idle(const json_t *v)
{
    return zc_json_real(v, "idle_s");
}

static int cache_add(void *user, const struct zc_cache_folder *f)
{
    struct cache_listing *l = user;
    json_t *list = l->caches;
    const char *point = f->in_use ? cache_mountpoint(&l->mounts, f->path) : NULL;
    double idle = f->in_use ? 0 : (double)(zc_wall_ns() - f->used_ns) / 1e9;
    json_t *v = json_pack("{s:s s:o s:o s:I s:I s:f s:b s:b}", "name", f->name, "path",
                          zc_json_string(f->path), "source", zc_json_string(f->identity), "bytes",
                          (json_int_t)f->bytes, "files", (json_int_t)f->objects, "idle_s",
                          ZC_MAX(idle, 0.0), "kept", f->keep, "in_use", f->in_use);
    if (!v)
        return -ENOMEM;
    if (point)
        json_object_set_new(v, "mountpoint", zc_json_string(point));
    if (f->in_use)
        json_object_set_new(v, "pid", json_integer(f->pid));
    size_t at = 0;
    while (at < json_array_size(list) && cache_idle(json_array_get(list, at)) <= cache_idle(v))
        at++;
    return json_array_insert_new(list, at, v) < 0 ? -ENOMEM : 0;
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
    printf("  %s\n", *zc_json_text(v, "source") ? zc_json_text(v, "source") : "(source unknown)");
}

static int cache_list(const char *dir, bool json)
{
    struct zc_error err = {0};
    struct zc_mnts mnts = {0};
    json_t *list = json_array(), *unsent = json_array(), *v;
    struct cache_listing l = {.caches = list};
    size_t i;
    int r = zc_mnts_read(&mnts, &err);
    if (r == 0)
        r = zc_mounted_ask(&mnts, CACHE_ASK_MS, &l.mounts, &err);
    if (r == 0)
        r = zc_cache_folders(dir, cache_add, &l, &err);
    if (r == 0)
        r = zc_left_add_all(dir, unsent);
    zc_mounted_free(&l.mounts);
    zc_mnts_free(&mnts);
    if (r == 0 && json) {
        json_t *all = json_pack("{s:o s:O s:O}", "dir", zc_json_string(dir), "caches", list,
                                "unsent", unsent);
        zc_autofree char *text = json_dumps(all, JSON_INDENT(2));
        puts(text ? text : "");
        json_decref(all);
    } else if (r == 0) {
        json_array_foreach(list, i, v) cache_print(v);
        if (json_array_size(list) == 0)
            printf("there are no caches in %s\n", dir);
        zc_unsent_print(unsent);
    }
    json_decref(unsent);
    json_decref(list);
    return r < 0 ? zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text[0] ? err.text : strerror(-r))
                 : ZC_EXIT_OK;
}

/* ------------------------------------------------------------------ remove */

struct cache_match {
    const char *word; /* a name, a path or a source, without slashes at its end */
    json_t *names;
};

/* A source may be named without its service: "s3://bkt" for "s3://bkt at https://...". */
static bool cache_is(const char *word, const char *text)
{
    size_t n = strlen(word);
    if (n == 0 || strncmp(word, text, n) != 0)
        return false;
    text += n + strspn(text + n, "/");
    return !*text || (strstr(word, "://") && strncmp(text, " at ", 4) == 0);
}

static int cache_match(void *user, const struct zc_cache_folder *f)
{
    struct cache_match *m = user;
    if (cache_is(m->word, f->name) || cache_is(m->word, f->path) || cache_is(m->word, f->identity))
        json_array_append_new(m->names, json_string(f->name));
    return 0;
}

static int cache_remove(const char *dir, char *word)
{
    struct zc_error err = {0};
    for (size_t n = strlen(word); n > 1 && word[n - 1] == '/';) /* as shells complete it */
        word[--n] = 0;
    const char *slash = *word == '/' ? strrchr(word, '/') : NULL;
    zc_autofree char *above = slash && slash > word ? strndup(word, (size_t)(slash - word)) : NULL;
    if (above) /* a path tells its folder */
        dir = above;
    struct cache_match m = {.word = word, .names = json_array()};
    int r = zc_cache_folders(dir, cache_match, &m, &err), status = ZC_EXIT_OK;
    json_t *v;
    size_t i;
    if (r == 0 && json_array_size(m.names) == 0)
        r = zc_error_set(&err, -ENOENT,
                         "there is no cache '%.300s' in %s; 'zcache cache list' shows those that "
                         "there are, and --cache-dir names another folder",
                         word, dir);
    if (r < 0)
        status = zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    json_array_foreach(m.names, i, v)
    {
        if (zc_cache_folder_remove(dir, json_string_value(v), &err) < 0)
            status = zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
        else
            printf("removed %s\n", json_string_value(v));
    }
    json_decref(m.names);
    return status;
}

/* ------------------------------------------------------------------ prune */

struct cache_pruned {
    const char *word;
    size_t n;
};

static void cache_pruned(void *user, const char *name, const char *source, uint64_t bytes,
                         int64_t age_ns)
{
    struct cache_pruned *p = user;
    char size[24], idle[32];
    printf("%s %s  %s, last used %s ago\n  %s\n", p->word, name,
           zc_format_size(bytes, size, sizeof(size)),
           zc_format_time((uint64_t)ZC_MAX(age_ns / ZC_NS_PER_S, (int64_t)0), idle, sizeof(idle)),
           *source ? source : "(source unknown)");
    p->n++;
}

static int cache_prune(const char *dir, const struct cache_opts *o)
{
    struct cache_pruned p = {.word = o->dry_run ? "would remove" : "removed"};
    struct zc_error err = {0};
    struct zc_kept_rules rules = {.dir = dir,
                                  .max_age_ns = o->max_age,
                                  .max_bytes = o->max_size,
                                  .dry_run = o->dry_run,
                                  .removed = cache_pruned,
                                  .user = &p};
    if (zc_kept_prune(&rules, &err) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    if (p.n == 0)
        puts("there is nothing to remove");
    return ZC_EXIT_OK;
}

/* ------------------------------------------------------------------ the command */

enum cache_verb { CACHE_LIST, CACHE_REMOVE, CACHE_PRUNE, CACHE_VERBS };

/* Why this call makes no sense, or NULL. */
static const char *cache_wrong(const struct cache_opts *o, enum cache_verb verb, size_t n_pos)
{
    bool prunes = o->max_age || o->max_size;
    if (verb != CACHE_LIST && o->json)
        return "--json is an option of 'cache list'";
    if (verb == CACHE_REMOVE && n_pos == 0)
        return "cache remove takes the NAMEs that 'zcache cache list' shows";
    if (verb == CACHE_LIST && n_pos)
        return "cache list takes no arguments; --cache-dir names another folder";
    if (verb == CACHE_PRUNE && (n_pos || !prunes))
        return "cache prune takes --max-age, --max-size or both, and no names";
    if (verb != CACHE_PRUNE && (prunes || o->dry_run))
        return "--max-age, --max-size and --dry-run are options of 'cache prune'";
    return NULL;
}

static int cache_run(const struct cache_opts *o, const struct zc_opt_args *args,
                     enum cache_verb verb)
{
    struct zc_error err = {0};
    zc_autofree char *dir = NULL;
    int status = ZC_EXIT_OK, r = o->cache_dir ? zc_place_absolute(o->cache_dir, &dir, &err)
                                              : zc_place_cache_default(&dir, &err);
    if (r < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    if (verb == CACHE_LIST)
        return cache_list(dir, o->json);
    if (verb == CACHE_PRUNE)
        return cache_prune(dir, o);
    for (size_t i = 0; i < args->n_pos; i++) {
        int s = cache_remove(dir, args->pos[i]);
        status = s ? s : status;
    }
    return status;
}

/* 0 stands for all that can go, and no rule at all is 0, too. */
static void cache_limits(struct cache_opts *o, const struct zc_opt_args *args)
{
    if (zc_opt_given(zc_cache_table, args, "max-age"))
        o->max_age = ZC_MAX(o->max_age, (int64_t)1);
    if (zc_opt_given(zc_cache_table, args, "max-size"))
        o->max_size = ZC_MAX(o->max_size, (uint64_t)1);
}

int zc_cmd_cache(int argc, char **argv)
{
    struct cache_opts o = {0};
    struct zc_opt_args args = {0};
    struct zc_error err = {0};
    static const char *const verbs[] = {"list", "remove", "prune"};
    const char *word = zc_cli_verb(argc > 1 ? argv[1] : ""), *wrong;
    enum cache_verb verb = 0;
    int status;
    while (verb < CACHE_VERBS && strcmp(word, verbs[verb]) != 0)
        verb++;
    if (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0)
        return ZC_EXIT_HELP;
    if (verb == CACHE_VERBS) {
        zc_error_set(&err, -EINVAL,
                     *word ? "cache has no '%.100s': there are list, remove and prune"
                           : "cache needs one of list, remove and prune%s",
                     word);
        return zc_cli_usage("cache", &err);
    }
    int r = zc_opt_parse(zc_cache_table, false, argc - 1, argv + 1, &o, &args, &err);
    cache_limits(&o, &args);
    if (r < 0) {
        status = zc_cli_usage("cache", &err);
    } else if (args.help) {
        status = ZC_EXIT_HELP;
    } else if ((wrong = cache_wrong(&o, verb, args.n_pos))) {
        zc_error_set(&err, -EINVAL, "%s", wrong);
        status = zc_cli_usage("cache", &err);
    } else {
        status = cache_run(&o, &args, verb);
    }
    zc_opt_args_free(&args);
    return status;
}
