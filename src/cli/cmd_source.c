/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache source`: asks a running daemon to show another source, to take one away, or which it has.
 * The daemon checks the options again; here they are parsed so that a wrong one is refused before
 * anything is asked, and so that relative paths are made absolute. */
#include "cli/cli.h"
#include "cli/source_environment.h"
#include "cli/status.h"
#include "config/source/plan.h"
#include "control/client/client.h"

#include <zcache/control.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* One for remove, and one for list; add has zc_source_table. */
static const struct zc_opt source_rows[] = {
    {"force", 0, ZC_OPT_FLAG, ZC_CLI(force), NULL,
     "remove: proceed even if files are open; their uncached reads fail with ESTALE."},
    {"json", 0, ZC_OPT_FLAG, ZC_CLI(json), NULL, "list: print one JSON object."},
};
const struct zc_opt_table zc_source_cmd_table = {source_rows, ZC_ARRAY_SIZE(source_rows)};
static const struct zc_opt_table remove_table = {&source_rows[0], 1},
                                 list_table = {&source_rows[1], 1};

/* ------------------------------------------------------------------ add */

/* The options that were given, as text. */
static json_t *add_options(const struct zc_plan_source *s, const struct zc_opt_args *args)
{
    json_t *all = json_object();
    for (size_t i = 0; i < zc_source_table.n; i++) {
        const struct zc_opt *row = &zc_source_table.opts[i];
        if (!(args->given >> i & 1))
            continue;
        const char *at = row->type == ZC_OPT_PATH
                             ? *(const char *const *)((const char *)&s->o + row->offset)
                             : args->text[i];
        json_object_set_new(all, row->name, at ? json_string(at) : json_true());
    }
    return all;
}

static int add_run(struct zc_cli *c, struct zc_plan *p)
{
    char **pos = c->args.pos;
    if (c->args.n_pos != 2)
        return zc_cli_usage(c, "source add takes a MOUNTPOINT and /PATH=SOURCE, %zu given",
                            c->args.n_pos);
    if (strstr(pos[0], "://"))
        return zc_cli_usage(c, "'%.300s' is a source; the MOUNTPOINT comes first", pos[0]);
    if (c->args.n_scoped)
        return zc_cli_usage(c,
                            "--%s takes no path here, because it applies only to the added source",
                            c->args.scoped[0].option->name);
    if (zc_plan_add_word(p, pos[1], &c->err) < 0)
        return ZC_EXIT_USAGE;
    struct zc_plan_source *s = p->s[0];
    if (!*s->at)
        return zc_cli_usage(c, "'%.300s' names no path: write /PATH=SOURCE", pos[1]);
    /* The daemon checks how they go together: it knows the mount's own options. */
    s->o = p->o;
    if (zc_source_opts_fit(c->args.given, s->src.kind, &c->err) < 0)
        return ZC_EXIT_USAGE;
    int r = zc_plan_source_resolve(s, &c->err);
    if (r < 0)
        return r;
    zc_autofree char *socket = zc_cli_socket(pos[0], &c->err);
    if (!socket)
        return c->err.code;
    json_auto_t *status =
        zc_client_json(socket, ZCACHE_CONTROL_STATUS, NULL, &(struct zc_error){0});
    if (status)
        source_environment_warn(zc_client_pid(socket, NULL), json_object_get(status, "options"),
                                s->src.kind, &c->args);
    json_t *body = json_pack("{s:s s:s s:o}", "path", s->at, "source", s->text, "options",
                             add_options(s, &c->args));
    json_auto_t *v = zc_client_post(socket, ZCACHE_CONTROL_SOURCE_ADD, body, &c->err);
    if (*zc_json_text(v, "note"))
        fprintf(stderr, "zcache: %s\n", zc_json_text(v, "note"));
    return v ? 0 : c->err.code;
}

/* An option of the mount is known, but not for a source: that is another mistake than a wrong word.
 */
static void add_not_here(int argc, char **argv, struct zc_error *err)
{
    for (int i = 1; i < argc && err->cause == ZC_CAUSE_UNKNOWN_OPTION; i++) {
        const struct zc_opt *o = NULL;
        if (strncmp(argv[i], "--", 2) != 0)
            continue;
        zc_autofree char *name = strndup(argv[i] + 2, strcspn(argv[i] + 2, "="));
        if (name && !zc_opt_find(zc_source_table, name))
            o = zc_opt_find(zc_mount_table, name);
        if (o)
            zc_error_set(err, -EINVAL,
                         "--%s is an option of the whole mount, which 'zcache mount' takes",
                         o->name);
    }
}

static int source_add(struct zc_cli *c)
{
    zc_autoplan struct zc_plan p;
    zc_plan_init(&p);
    if (zc_opt_parse(zc_source_table, false, c->argc, c->argv, &p.o, &c->args, &c->err) == 0)
        return c->args.help ? 0 : add_run(c, &p);
    add_not_here(c->argc, c->argv, &c->err);
    return ZC_EXIT_USAGE;
}

/* ------------------------------------------------------------------ remove and list */

static int source_remove(struct zc_cli *c)
{
    char **pos = c->args.pos;
    if (c->args.n_pos != 2 || pos[1][0] != '/')
        return zc_cli_usage(
            c, "source remove takes a MOUNTPOINT and the /PATH in it where the source is");
    json_t *body = json_pack("{s:s s:b}", "path", pos[1], "force", c->force);
    json_auto_t *v = zc_cli_post(pos[0], ZCACHE_CONTROL_SOURCE_REMOVE, body, &c->err);
    return v ? 0 : c->err.code;
}

static int source_list(struct zc_cli *c)
{
    if (c->args.n_pos != 1)
        return zc_cli_usage(c, "source list takes one MOUNTPOINT");
    json_auto_t *v = zc_cli_get(c->args.pos[0], ZCACHE_CONTROL_SOURCES, &c->err);
    if (v && c->json)
        zc_cli_json(v);
    else if (v)
        status_sources_list(json_object_get(v, "sources"));
    return v ? 0 : c->err.code;
}

int zc_cmd_source(struct zc_cli *c)
{
    if (c->argc < 2)
        return zc_cli_usage(c, "source needs one of add, remove and list");
    c->argc--;
    c->argv++;
    const char *word = zc_cli_verb(c->argv[0]);
    bool removes = strcmp(word, "remove") == 0;
    if (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0)
        c->args.help = ZC_HELP_FULL;
    else if (strcmp(word, "--help-all") == 0)
        c->args.help = ZC_HELP_ALL;
    if (strcmp(word, "add") == 0)
        return source_add(c);
    if (!removes && strcmp(word, "list") != 0)
        return c->args.help
                   ? 0
                   : zc_cli_usage(c, "source has no subcommand '%.100s': use add, remove or list",
                                  word);
    if (zc_opt_parse(removes ? remove_table : list_table, false, c->argc, c->argv, c, &c->args,
                     &c->err) < 0)
        return ZC_EXIT_USAGE;
    return c->args.help ? 0 : removes ? source_remove(c) : source_list(c);
}
