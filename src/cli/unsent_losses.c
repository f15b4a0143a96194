/* SPDX-License-Identifier: Apache-2.0 */
/* The warnings of lost changes, for a running mount and for a staging directory that no mount has. */
#include "cli/unsent.h"

#include "base/plural.h"
#include "base/text.h"

/* The lost changes of a mount point or a staging directory. */
struct losses_place {
    const json_t *losses;   /* has the arrays of the control socket */
    const char *name;       /* for commands */
    const char *mountpoint; /* NULL if it is not recorded */
    size_t limit;           /* of the names of each kind */
};

/* Prints the command that gives up the first n changes. */
static void losses_advise_drop(const json_t *lost, size_t n, const char *place)
{
    fputs("  This command gives them up, and changes nothing in the store:\n"
          "    zcache staged drop ",
          stderr);
    zc_text_print_shell_word(stderr, place);
    for (size_t i = 0; i < n; i++)
        fprintf(stderr, " %s", zc_json_text(json_array_get(lost, i), "id"));
    fputc('\n', stderr);
}

static void losses_print_change(const json_t *change)
{
    fputs("    ", stderr);
    zc_text_print_shell_word(stderr, zc_json_text(change, "path"));
    fputs(" of ", stderr);
    zc_text_print_escaped(stderr, zc_json_text(change, "source"));
    fprintf(stderr, " (ID %s)", zc_json_text(change, "id"));
    fputc('\n', stderr);
}

/* Names the files in one array of lost changes. `before` and `after` surround their number. */
static void losses_warn_of(const struct losses_place *place, const char *array, const char *before,
                           const char *after, const char *remedy)
{
    const json_t *lost = json_object_get(place->losses, array);
    size_t n = json_array_size(lost), shown = ZC_MIN(n, place->limit);
    if (n == 0)
        return;
    fflush(stdout);
    fprintf(stderr, "zcache: warning: %s %zu file%s %s in ", before, n, zc_plural(n), after);
    if (place->mountpoint)
        zc_text_print_shell_word(stderr, place->mountpoint);
    else
        fputs("an earlier mount", stderr);
    fputs(":\n", stderr);
    for (size_t i = 0; i < shown; i++)
        losses_print_change(json_array_get(lost, i));
    fprintf(stderr, "  %s.\n", remedy);
    losses_advise_drop(lost, shown, place->name);
    if (shown == n)
        return;
    fprintf(stderr, "  This command also names the other %zu:\n    zcache staged list ", n - shown);
    zc_text_print_shell_word(stderr, place->name);
    fputc('\n', stderr);
}

static void losses_warn(const struct losses_place *place, const char *deletions_remedy)
{
    losses_warn_of(place, "lost_writes", "the store lacks failed or interrupted writes to",
                   "written", "Repeat the changes if you need them");
    losses_warn_of(place, "undone_deletions", "the store still has",
                   "that applications deleted or renamed", deletions_remedy);
}

void unsent_warn_of_losses(const json_t *reply, const char *mount)
{
    losses_warn(&(struct losses_place){reply, mount, mount, SIZE_MAX},
                "To repeat the changes, wait until no file is staged, and run 'zcache refresh' "
                "first");
}

void unsent_warn_of_left_losses(const struct zc_unsent_dir *dir, size_t limit)
{
    losses_warn(&(struct losses_place){dir->losses, dir->path, dir->mountpoint, limit},
                "To repeat the changes, repeat the mount command first");
    if (json_object_size(dir->losses) && dir->owner != geteuid())
        fprintf(stderr, "  Run such commands as user %u.\n", (unsigned)dir->owner);
}
