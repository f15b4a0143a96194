/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reports on staged files. A command reads the staging directories itself, with the rights of
 * its user, so no daemon shows one user the names of another.
 *
 * A suggested command names only a staging directory or a mount point, so it cannot contain a secret.
 * Without an ID, it replaces no file in the store with an older or unfinished one.
 */
#include "cli/unsent.h"

#include "base/plural.h"
#include "base/text.h"
#include "base/units.h"
#include "cli/cli.h"
#include "config/options/environment.h"
#include "config/options/mountopts.h"
#include "control/client/place.h"

#include <errno.h>

#define UNSENT_WARN_FILES 10 /* names in a warning */

/* ------------------------------------------------------------------ cache directories */

int unsent_cache_dir(const char *given, char **out, struct zc_error *err)
{
    const char *value = getenv("ZCACHE_CACHE_DIR");
    if (given || !value)
        return zc_place_cache(given, out, err);
    struct zc_mount_opts o;
    struct zc_opt_args args = {0};
    zc_autobuf struct zc_buf notes = {0};
    zc_autofree char *variable = zc_text_format("ZCACHE_CACHE_DIR=%s", value);
    if (!variable)
        return zc_error_set(err, -ENOMEM, "out of memory");
    zc_mount_opts_init(&o);
    int r =
        zc_variables_read(zc_mount_table, (char *[]){variable, NULL}, 0, &o, &args, &notes, err);
    if (r == 0)
        r = zc_place_cache(o.cache_dir, out, err);
    zc_opt_args_free(&args);
    return r;
}

char *unsent_cache_dir_of(const json_t *status)
{
    const char *instance = zc_json_text(status, "cache.dir"), *slash = strrchr(instance, '/');
    return slash ? strndup(instance, (size_t)(slash - instance) + (slash == instance)) : NULL;
}

/* Prints the error of a search, if it has failed. Returns true if it has succeeded. */
static bool unsent_check_search(int r, const struct zc_error *err)
{
    if (r < 0)
        zc_cli_fail(0, "warning: %s", err->text);
    return r == 0;
}

bool unsent_find(const char *cache_dir, uid_t owner, struct zc_unsent *all)
{
    struct zc_error err = {0};
    return !cache_dir ||
           unsent_check_search(zc_unsent_scan_unmounted(cache_dir, owner, all, &err), &err);
}

static bool unsent_find_all(const char *cache_dir, struct zc_unsent *all, json_t *searched)
{
    struct zc_error err = {0};
    if (cache_dir && searched)
        json_object_set_new_nocheck(searched, cache_dir, json_true());
    return !cache_dir || unsent_check_search(zc_unsent_scan(cache_dir, all, &err), &err);
}

bool unsent_belongs_to(const struct zc_unsent_dir *dir, const json_t *status)
{
    const char *instance = zc_json_text(status, "cache.dir");
    size_t n = strlen(instance);
    return json_object_get(status, "stage") && n && strncmp(dir->path, instance, n) == 0 &&
           dir->path[n] == '.';
}

bool unsent_is_served(const struct zc_unsent_dir *dir, const struct zc_mounted_list *mounts)
{
    for (size_t i = 0; i < mounts->n && dir->in_use; i++) {
        if (mounts->m[i].state == ZC_MOUNT_SERVING && unsent_belongs_to(dir, mounts->m[i].v))
            return true;
    }
    return false;
}

bool unsent_find_unserved(const char *cache_dir, const struct zc_mounted_list *mounts,
                          struct zc_unsent *all, json_t *searched)
{
    bool complete = unsent_find_all(cache_dir, all, searched);
    if (!cache_dir) {
        zc_autofree char *standard = NULL, *configured = NULL;
        struct zc_error err = {0};
        if (zc_place_cache(NULL, &standard, NULL) == 0)
            complete &= unsent_find_all(standard, all, searched);
        complete &= unsent_check_search(unsent_cache_dir(NULL, &configured, &err), &err);
        if (configured && !(standard && strcmp(configured, standard) == 0))
            complete &= unsent_find_all(configured, all, searched);
    }
    for (size_t i = 0; i < mounts->n && !cache_dir; i++) {
        zc_autofree char *dir = unsent_cache_dir_of(mounts->m[i].v);
        if (dir && access(dir, R_OK) == 0) /* else the mount is another user's or container's */
            complete &= unsent_find_all(dir, all, searched);
    }
    for (size_t i = 0; i < all->n; i++) {
        struct zc_unsent_dir *dir = &all->dirs[i];
        if (!unsent_is_served(dir, mounts))
            continue;
        json_array_clear(dir->files);
        dir->in_use = false;
        dir->served = true;
    }
    return complete;
}

/* ------------------------------------------------------------------ text */

void unsent_print_file(FILE *to, const json_t *file)
{
    char size[24], age[24];
    const char *error = zc_json_text(file, "error");
    if (!*error && zc_unsent_state_of(file) == ZC_UNSENT_INCOMPLETE)
        error = "incomplete: its save was interrupted";
    zc_format_size(zc_json_count(file, "size"), size, sizeof(size));
    snprintf(age, sizeof(age), "%.0f s", zc_json_real(file, "age_s"));
    fprintf(to, "%s  %9s  %8s  ", zc_json_text(file, "id"), size, age);
    zc_text_print_escaped(to, zc_json_text(file, "path"));
    fprintf(to, "%s%s%s", zc_json_flag(file, "writing") ? " (open)" : "",
            zc_json_flag(file, "left") ? " (of an earlier mount)" : "", *error ? ": " : "");
    zc_text_print_escaped(to, error);
    fputc('\n', to);
}

/* ------------------------------------------------------------------ remedies */

static size_t unsent_count_state(const json_t *files, enum zc_unsent_state state)
{
    size_t n = 0;
    for (size_t i = 0; i < json_array_size(files); i++)
        n += zc_unsent_state_of(json_array_get(files, i)) == state;
    return n;
}

/* `place` is a mount point or a staging directory. */
static void print_command(FILE *to, const char *verb, const char *place, const char *arguments)
{
    fprintf(to, "    zcache staged %s ", verb);
    zc_text_print_shell_word(to, place);
    fprintf(to, "%s\n", arguments);
}

static void print_upload_command(FILE *to, const json_t *files, size_t renames, const char *place)
{
    size_t n = unsent_count_state(files, ZC_UNSENT_COMPLETE);
    if (!n && !renames)
        return;
    if (n)
        fputs("  A file that is not needed, or that the store will never accept, can be dropped by "
              "its ID.\n",
              to);
    fputs("  This command", to);
    if (renames)
        fprintf(to, " finishes %zu rename%s%s", renames, zc_plural(renames), n ? " and" : "");
    if (n)
        fprintf(to, " uploads %zu file%s, but keeps any newer version in the store", n,
                zc_plural(n));
    fputs(":\n", to);
    print_command(to, "retry", place, "");
}

/* Names the files in one state. Returns true if there are any. */
static bool print_ids(FILE *to, const json_t *files, enum zc_unsent_state state,
                      const char *description)
{
    size_t n = unsent_count_state(files, state), shown = 0;
    if (n == 0)
        return false;
    fprintf(to, "  %zu file%s %s:", n, n == 1 ? " is" : "s are", description);
    for (size_t i = 0; i < json_array_size(files) && shown < UNSENT_WARN_FILES; i++) {
        const json_t *file = json_array_get(files, i);
        if (zc_unsent_state_of(file) != state)
            continue;
        fprintf(to, " %s", zc_json_text(file, "id"));
        shown++;
    }
    fputs(shown < n ? " and others\n" : "\n", to);
    return true;
}

static bool unsent_has_local_copy(const json_t *files, enum zc_unsent_state state)
{
    for (size_t i = 0; i < json_array_size(files); i++) {
        const json_t *file = json_array_get(files, i);
        if (zc_unsent_state_of(file) == state && !zc_json_count(file, "away"))
            return true;
    }
    return false;
}

/* Prints the remedies for the files whose upload could destroy a good version. */
static void print_withheld(FILE *to, const json_t *files, const char *place)
{
    static const struct {
        enum zc_unsent_state state;
        const char *description, *advice;
    } remedies[] = {
        {ZC_UNSENT_INCOMPLETE, "incomplete", "Drop such a file, unless you need the fragment"},
        {ZC_UNSENT_DOUBTFUL, "possibly unfinished, or older than another save",
         "Compare such a file with the store's version. Then drop it, or overwrite that version "
         "with 'retry' and the ID"},
        {ZC_UNSENT_LOST, "lost, because some parts were only in an unfinished upload",
         "Drop the rest of such a file"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(remedies); i++) {
        if (!print_ids(to, files, remedies[i].state, remedies[i].description))
            continue;
        fprintf(to, "  %s:\n", remedies[i].advice);
        if (unsent_has_local_copy(files, remedies[i].state))
            print_command(to, "save", place, " ID FILE");
        print_command(to, "drop", place, " ID");
    }
}

void unsent_advise(const json_t *files, const char *mount, bool legacy)
{
    fflush(stdout);
    if (!legacy) {
        print_upload_command(stderr, files, 0, mount);
    } else if (print_ids(stderr, files, ZC_UNSENT_COMPLETE, "complete")) {
        fputs("  This command uploads such a file, even over a newer version in the store:\n",
              stderr);
        print_command(stderr, "retry", mount, " ID");
    }
    print_withheld(stderr, files, mount);
}

static void print_remedies(FILE *to, const struct zc_unsent_dir *dir)
{
    if (!dir->served)
        print_upload_command(to, dir->files, json_array_size(dir->renames), dir->path);
    print_withheld(to, dir->files, dir->path);
    if (!dir->served && dir->mixed_options)
        fputs("  Mounts with different options have left these files. An upload needs its options, "
              "as in -o sse=aws:kms, or -o writable for none.\n",
              to);
    else if (!dir->served && dir->lacks_options)
        fputs("  The options of the mount are not recorded. Add those that the store needs, as in "
              "-o profile=NAME,sse=aws:kms.\n",
              to);
    if (dir->unreadable) {
        fprintf(to, "  %zu file%s in ", dir->unreadable, zc_plural(dir->unreadable));
        zc_text_print_shell_word(to, dir->path);
        fputs(" cannot be uploaded, because the record ID.rec or ID.move is damaged or from a "
              "later release. ID.data has the contents.\n",
              to);
    }
    if (zc_unsent_count(dir, NULL) && dir->owner != geteuid())
        fprintf(to, "  Run such commands as user %u.\n", (unsigned)dir->owner);
}

void unsent_print_remedies(FILE *to, const struct zc_unsent_dir *dir)
{
    if (!dir->in_use)
        print_remedies(to, dir);
}

/* ------------------------------------------------------------------ reports */

static void print_origin(FILE *to, const struct zc_unsent_dir *dir)
{
    size_t renames = json_array_size(dir->renames), n = zc_unsent_count(dir, NULL) - renames;
    fputs("an earlier mount", to);
    if (dir->mountpoint) {
        fputs(" at ", to);
        zc_text_print_shell_word(to, dir->mountpoint);
    }
    fputs(" has left", to);
    if (renames)
        fprintf(to, " %zu unfinished rename%s%s", renames, zc_plural(renames), n ? " and" : "");
    if (n)
        fprintf(to, " %zu staged file%s that the store does not have", n, zc_plural(n));
    fputs(":\n", to);
}

static void print_renames(FILE *to, const struct zc_unsent_dir *dir, const char *indent)
{
    for (size_t i = 0; i < json_array_size(dir->renames); i++) {
        const json_t *move = json_array_get(dir->renames, i);
        fprintf(to, "%sthe rename of the directory ", indent);
        zc_text_print_shell_word(to, zc_json_text(move, "path"));
        fputs(" to ", to);
        zc_text_print_shell_word(to, zc_json_text(move, "to"));
        fputs(" is unfinished in ", to);
        zc_text_print_escaped(to, zc_json_text(move, "source"));
        fputc('\n', to);
    }
}

void unsent_print_all(const struct zc_unsent *all)
{
    size_t n = 0;
    for (size_t i = 0; i < all->n; i++)
        n += json_array_size(all->dirs[i].files);
    if (n)
        printf("%zu file%s that the store does not have:\n", n, zc_plural(n));
    for (size_t i = 0; i < all->n; i++) {
        const struct zc_unsent_dir *dir = &all->dirs[i];
        for (size_t k = 0; k < json_array_size(dir->files); k++) {
            const json_t *file = json_array_get(dir->files, k);
            unsent_print_file(stdout, file);
            fputs("  of ", stdout);
            zc_text_print_escaped(stdout, zc_json_text(file, "source"));
            fputs(", in ", stdout);
            zc_text_print_escaped(stdout, zc_json_text(file, "file"));
            putchar('\n');
        }
        print_renames(stdout, dir, "");
        unsent_print_remedies(stdout, dir);
    }
}

static void warn_of_dir(const struct zc_unsent_dir *dir)
{
    const char *source = "";
    size_t n = zc_unsent_count_files(dir->files, NULL), shown = 0;
    fputs("zcache: warning: ", stderr);
    print_origin(stderr, dir);
    for (size_t i = 0; i < json_array_size(dir->files) && shown < UNSENT_WARN_FILES; i++) {
        const json_t *file = json_array_get(dir->files, i);
        if (zc_unsent_state_of(file) == ZC_UNSENT_SUPERSEDED)
            continue;
        if (!zc_json_is(file, "source", source)) {
            source = zc_json_text(file, "source");
            fputs("  of ", stderr);
            zc_text_print_escaped(stderr, source);
            fputs(":\n", stderr);
        }
        fputs("    ", stderr);
        unsent_print_file(stderr, file);
        shown++;
    }
    if (shown < n)
        fprintf(stderr, "    and %zu more\n", n - shown);
    print_renames(stderr, dir, "  ");
    print_remedies(stderr, dir);
}

void unsent_warn(const struct zc_unsent *all)
{
    fflush(stdout);
    for (size_t i = 0; i < all->n; i++) {
        if (!all->dirs[i].in_use && zc_unsent_count(&all->dirs[i], NULL))
            warn_of_dir(&all->dirs[i]);
    }
}

void unsent_add_json(const struct zc_unsent *all, json_t *to)
{
    json_auto_t *list = json_array();
    for (size_t i = 0; i < all->n; i++) {
        const struct zc_unsent_dir *dir = &all->dirs[i];
        if (dir->in_use || (!json_array_size(dir->files) && !zc_unsent_count(dir, NULL)))
            continue;
        /* Scripts that search the JSON text for pending uploads skip the files with "left". */
        json_auto_t *files = json_deep_copy(dir->files);
        for (size_t k = 0; k < json_array_size(files); k++)
            json_object_set_new(json_array_get(files, k), "left", json_true());
        json_array_append_new(
            list,
            json_pack("{s:o s:o* s:I s:O s:O}", "dir", zc_json_string(dir->path), "mountpoint",
                      dir->mountpoint ? zc_json_string(dir->mountpoint) : NULL, "unreadable",
                      (json_int_t)dir->unreadable, "files", files, "renames", dir->renames));
    }
    if (json_array_size(list))
        json_object_set(to, "unmounted", list);
}
