/* SPDX-License-Identifier: Apache-2.0 */
/* The `zcache staged` command: lists, retries, saves or drops files that are not in the store
 * yet. */
#include "cli/cli.h"

#include "base/json.h"
#include "base/units.h"
#include <zcache/control.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>

static const struct zc_opt staged_rows[] = {
    {"json", 0, ZC_OPT_FLAG, ZC_CLI(json), NULL, "list: print one JSON object."},
};
const struct zc_opt_table zc_staged_table = {staged_rows, ZC_ARRAY_SIZE(staged_rows)};

static void staged_print(const json_t *file)
{
    char size[24], age[24];
    const char *error = zc_json_text(file, "error");
    zc_format_size(zc_json_count(file, "size"), size, sizeof(size));
    snprintf(age, sizeof(age), "%.0f s", zc_json_real(file, "age_s"));
    printf("%s  %9s  %8s  %s%s%s%s%s\n", zc_json_text(file, "id"), size, age,
           zc_json_text(file, "path"), zc_json_flag(file, "writing") ? " (open)" : "",
           zc_json_flag(file, "left") ? " (of an earlier mount)" : "", *error ? ": " : "", error);
}

void zc_unsent_print(const json_t *files)
{
    const json_t *file;
    size_t i, n = json_array_size(files);
    if (n)
        printf("%zu file%s that the store does not have:\n", n, n == 1 ? "" : "s");
    json_array_foreach(files, i, file)
    {
        staged_print(file);
        printf("  of %s, in %s\n", zc_json_text(file, "source"), zc_json_text(file, "file"));
    }
}

static int staged_list(struct zc_cli *c, const char *mount)
{
    json_auto_t *v = zc_cli_get(mount, ZCACHE_CONTROL_STAGED, &c->err);
    const json_t *files = json_object_get(v, "files"), *file;
    size_t i;
    if (!v)
        return c->err.code;
    if (c->json)
        zc_cli_json(v);
    else if (json_array_size(files) == 0)
        puts("the store has all files that programs wrote");
    else
        json_array_foreach(files, i, file) staged_print(file);
    return 0;
}

/* Returns the file with this id in a list of staged files, or NULL. */
static const json_t *staged_find(const json_t *list, const char *id)
{
    const json_t *file;
    size_t i;
    json_array_foreach(json_object_get(list, "files"), i, file)
    {
        if (zc_json_is(file, "id", id))
            return file;
    }
    return NULL;
}

static void staged_print_replaced(const json_t *file, const json_t *replaced)
{
    char old[24], new[24];
    const char *error = zc_json_text(file, "error");
    fprintf(stderr, "zcache: overwrote '%s' in the store (%s, saved %.0f s ago) with %s%s%s\n",
            zc_json_text(file, "path"),
            zc_format_size(zc_json_count(replaced, "size"), old, sizeof(old)),
            zc_json_real(replaced, "age_s"),
            zc_format_size(zc_json_count(file, "size"), new, sizeof(new)),
            *error ? " from the quarantine: " : "", error);
}

/* `list` has the staged files before the command, and may be NULL. */
static int staged_act(const char *mount, const char *route, const char *id, const json_t *list)
{
    struct zc_error err = {0};
    json_auto_t *v = zc_cli_post(mount, route, json_pack("{s:s}", "id", id), &err);
    if (json_object_get(v, "replaced"))
        staged_print_replaced(staged_find(list, id), json_object_get(v, "replaced"));
    return v ? ZC_EXIT_OK : zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
}

/* Copies a staging file to a new file, and syncs the copy. */
static int staged_copy(const char *from, const char *to)
{
    zc_autoclose int in = open(from, O_RDONLY | O_CLOEXEC);
    zc_autoclose int out = in < 0 ? -1 : open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    if (out < 0)
        return -errno;
    ssize_t n;
    while ((n = sendfile(out, in, NULL, ZC_GIB)) > 0)
        ;
    return n < 0 || fsync(out) < 0 ? -errno : 0;
}

static int staged_save(const char *mount, const char *id, const char *to, struct zc_error *err)
{
    json_auto_t *v = zc_cli_get(mount, ZCACHE_CONTROL_STAGED, err);
    if (!v)
        return err->code;
    const json_t *file = staged_find(v, id);
    if (!file)
        return zc_error_set(err, -ENOENT,
                            "no staged file has the id '%s'; 'zcache staged list %s' shows the IDs",
                            id, mount);
    const char *from = zc_json_text(file, "file");
    if (zc_json_count(file, "away") && zc_json_flag(file, "superseded"))
        return zc_error_set(err, -ENODATA,
                            "%s has only the changed ranges of a superseded file; 'zcache staged "
                            "drop %s %s' discards them",
                            from, mount, id);
    if (zc_json_count(file, "away"))
        return zc_error_set(err, -ENODATA,
                            "%s is incomplete: the rest of the file is only in the store; "
                            "'zcache staged retry %s %s' uploads the changes",
                            from, mount, id);
    int r = staged_copy(from, to);
    return r < 0 ? zc_error_set(err, r, "cannot copy %s to '%s': %s", from, to, strerror(-r)) : 0;
}

int zc_cmd_staged(struct zc_cli *c)
{
    char **pos = c->args.pos;
    size_t n = c->args.n_pos;
    const char *word = zc_cli_verb(n ? pos[0] : "");
    bool retry = strcmp(word, "retry") == 0;
    int status = ZC_EXIT_OK;
    if (strcmp(word, "list") == 0 && n == 2)
        return staged_list(c, pos[1]);
    if (strcmp(word, "save") == 0 && n == 4)
        return staged_save(pos[1], pos[2], pos[3], &c->err);
    if ((!retry && strcmp(word, "drop") != 0) || n < 3)
        return zc_cli_usage(
            c, "staged takes 'list MOUNTPOINT', 'retry MOUNTPOINT ID...', 'save MOUNTPOINT "
               "ID FILE' or 'drop MOUNTPOINT ID...'");
    const char *route = retry ? ZCACHE_CONTROL_STAGED_RETRY : ZCACHE_CONTROL_STAGED_DROP;
    json_auto_t *list =
        retry ? zc_cli_get(pos[1], ZCACHE_CONTROL_STAGED, &(struct zc_error){0}) : NULL;
    for (size_t i = 2; i < n; i++)
        status = ZC_MAX(status, staged_act(pos[1], route, pos[i], list));
    return status;
}
