/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache staged`: files that programs wrote and the store does not have yet. */
#include "cli/cli.h"

#include "base/json.h"
#include "base/units.h"
#include <zcache/control.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

struct staged_opts {
    bool json;
};

static const struct zc_opt staged_rows[] = {
    {"json", 0, ZC_OPT_FLAG, offsetof(struct staged_opts, json), NULL,
     "list: print one JSON object."},
};
const struct zc_opt_table zc_staged_table = {staged_rows, ZC_ARRAY_SIZE(staged_rows)};

void zc_staged_print(const json_t *file)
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
        zc_staged_print(file);
        printf("  of %s, in %s\n", zc_json_text(file, "source"), zc_json_text(file, "file"));
    }
}

static int staged_list(const char *mount, bool json)
{
    struct zc_error err = {0};
    const json_t *file;
    size_t i;
    json_t *v = zc_cli_ask(mount, ZCACHE_CONTROL_STAGED, NULL, &err);
    if (!v)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    if (json) {
        zc_autofree char *text = json_dumps(v, JSON_INDENT(2));
        puts(text ? text : "");
    } else {
        json_array_foreach(json_object_get(v, "files"), i, file) zc_staged_print(file);
        if (json_array_size(json_object_get(v, "files")) == 0)
            puts("the store has all files that programs wrote");
    }
    json_decref(v);
    return ZC_EXIT_OK;
}

static int staged_act(const char *mount, const char *route, const char *id)
{
    struct zc_error err = {0};
    json_t *body = json_pack("{s:s}", "id", id);
    json_t *v = NULL;
    if (body)
        v = zc_cli_ask(mount, route, body, &err);
    else
        zc_error_set(&err, -EILSEQ, "'%.60s' is not UTF-8", id);
    json_decref(body);
    json_decref(v);
    return v ? ZC_EXIT_OK : zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
}

/* Copies the local file. */
static int staged_copy(const char *from, const char *to)
{
    char buf[64 << 10];
    zc_autoclose int in = open(from, O_RDONLY | O_CLOEXEC);
    zc_autoclose int out = in < 0 ? -1 : open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    if (out < 0)
        return -errno;
    ssize_t n;
    while ((n = read(in, buf, sizeof(buf))) > 0) {
        for (ssize_t at = 0, w; at < n; at += w) {
            w = write(out, buf + at, (size_t)(n - at));
            if (w < 0)
                return -errno;
        }
    }
    return n < 0 || fsync(out) < 0 ? -errno : 0;
}

static int staged_save(const char *mount, const char *id, const char *to)
{
    struct zc_error err = {0};
    const json_t *file;
    size_t i;
    int status = -1;
    json_t *v = zc_cli_ask(mount, ZCACHE_CONTROL_STAGED, NULL, &err);
    if (!v)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", err.text);
    json_array_foreach(json_object_get(v, "files"), i, file)
    {
        if (strcmp(zc_json_text(file, "id"), id) != 0)
            continue;
        if (json_integer_value(json_object_get(file, "away")) > 0) {
            status = zc_cli_fail(ZC_EXIT_FAIL,
                                 "%s is not whole: the rest of the file is in the store only; "
                                 "'zcache staged retry %s %s' sends what has changed",
                                 zc_json_text(file, "file"), mount, id);
            continue;
        }
        int r = staged_copy(zc_json_text(file, "file"), to);
        status = r == 0 ? ZC_EXIT_OK
                        : zc_cli_fail(ZC_EXIT_FAIL, "cannot copy %s to '%s': %s",
                                      zc_json_text(file, "file"), to, strerror(-r));
    }
    json_decref(v);
    return status >= 0
               ? status
               : zc_cli_fail(ZC_EXIT_FAIL,
                             "no unsent file has the id '%s'; 'zcache staged list %s' names "
                             "those that there are",
                             id, mount);
}

int zc_cmd_staged(int argc, char **argv)
{
    struct staged_opts o = {0};
    struct zc_opt_args args = {0};
    struct zc_error err = {0};
    int status = ZC_EXIT_OK;
    int r = zc_opt_parse(zc_staged_table, false, argc, argv, &o, &args, &err);
    const char *word = zc_cli_verb(args.n_pos ? args.pos[0] : "");
    if (r < 0) {
        status = zc_cli_usage("staged", &err);
    } else if (args.help) {
        status = ZC_EXIT_HELP;
    } else if (strcmp(word, "list") == 0 && args.n_pos == 2) {
        status = staged_list(args.pos[1], o.json);
    } else if (strcmp(word, "save") == 0 && args.n_pos == 4) {
        status = staged_save(args.pos[1], args.pos[2], args.pos[3]);
    } else if ((strcmp(word, "retry") == 0 || strcmp(word, "drop") == 0) && args.n_pos > 2) {
        const char *route =
            word[0] == 'r' ? ZCACHE_CONTROL_STAGED_RETRY : ZCACHE_CONTROL_STAGED_DROP;
        for (size_t i = 2; i < args.n_pos; i++)
            status = ZC_MAX(status, staged_act(args.pos[1], route, args.pos[i]));
    } else {
        zc_error_set(&err, -EINVAL,
                     "staged takes 'list MOUNTPOINT', 'retry MOUNTPOINT ID...', 'save MOUNTPOINT "
                     "ID FILE' or 'drop MOUNTPOINT ID...'");
        status = zc_cli_usage("staged", &err);
    }
    zc_opt_args_free(&args);
    return status;
}
