/* SPDX-License-Identifier: Apache-2.0 */
/* The reports on staged files, as text and as JSON. */
#include "cli/unsent.h"

#include "base/plural.h"
#include "base/text.h"
#include "base/units.h"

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

static void print_origin(FILE *to, const struct zc_unsent_dir *dir)
{
    size_t renames = json_array_size(dir->renames), n = zc_unsent_count(dir, NULL) - renames;
    fputs("a mount", to);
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
        unsent_warn_of_left_losses(dir, SIZE_MAX);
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
    unsent_print_remedies(stderr, dir);
}

void unsent_warn(const struct zc_unsent *all)
{
    fflush(stdout);
    for (size_t i = 0; i < all->n; i++) {
        if (!all->dirs[i].in_use && zc_unsent_count(&all->dirs[i], NULL))
            warn_of_dir(&all->dirs[i]);
        unsent_warn_of_left_losses(&all->dirs[i], UNSENT_WARN_FILES);
    }
}

void unsent_add_json(const struct zc_unsent *all, json_t *to)
{
    json_auto_t *list = json_array();
    for (size_t i = 0; i < all->n; i++) {
        const struct zc_unsent_dir *dir = &all->dirs[i];
        if (dir->in_use || (!json_array_size(dir->files) && !zc_unsent_count(dir, NULL) &&
                            !json_object_size(dir->losses)))
            continue;
        /* Scripts that search the JSON text for pending uploads skip the files with "left". */
        json_auto_t *files = json_deep_copy(dir->files);
        for (size_t k = 0; k < json_array_size(files); k++)
            json_object_set_new(json_array_get(files, k), "left", json_true());
        json_t *row =
            json_pack("{s:o s:o* s:I s:O s:O}", "dir", zc_json_string(dir->path), "mountpoint",
                      dir->mountpoint ? zc_json_string(dir->mountpoint) : NULL, "unreadable",
                      (json_int_t)dir->unreadable, "files", files, "renames", dir->renames);
        json_object_update(row, dir->losses);
        json_array_append_new(list, row);
    }
    if (json_array_size(list))
        json_object_set(to, "unmounted", list);
}
