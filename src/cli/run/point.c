/* SPDX-License-Identifier: Apache-2.0 */
/* The mount point of `zcache run`. The bare directory is read through a descriptor that predates the
 * mount, because its path may lead into this mount or into that of a later job. */
#include "cli/run/point.h"

#include "base/mountinfo.h"
#include "base/plural.h"
#include "base/proc.h"
#include "base/text.h"
#include "cli/cli.h"
#include "control/client/mntinfo.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#define BARE_MAX_ENTRIES 100000 /* a larger directory would delay the start and end of each job */
#define BARE_MAX_DEPTH 100
#define BARE_SHOWN 10

void run_point_free(struct run_point *p)
{
    run_point_release(p);
    if (p->bare >= 0)
        close(p->bare);
    json_decref(p->files);
}

/* ------------------------------------------------------------------ the mount */

void run_point_hold(struct run_point *p, const char *point)
{
    p->mount = open(point, O_PATH | O_CLOEXEC);
}

void run_point_release(struct run_point *p)
{
    if (p->mount >= 0)
        close(zc_steal_fd(&p->mount));
}

bool run_point_is_detached(const struct run_point *p)
{
    zc_automnts struct zc_mnts mnts = {0};
    uint64_t id = zc_mountinfo_id(p->mount);
    if (id == 0 || zc_mnts_read(&mnts, NULL) < 0)
        return false;
    for (size_t i = 0; i < mnts.n; i++) {
        if (mnts.m[i].id == id)
            return false;
    }
    return true;
}

/* ------------------------------------------------------------------ hidden output */

/* Returns true, with the file's path, if a descriptor writes to a regular file below `point`. */
static bool output_is_hidden(int fd, const char *point, char path[PATH_MAX])
{
    struct stat st;
    char link[40];
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    ssize_t n = readlink(link, path, PATH_MAX - 1);
    path[ZC_MAX(n, (ssize_t)0)] = '\0';
    return *path == '/' && zc_path_below(path, point) &&
           (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY && fstat(fd, &st) == 0 &&
           S_ISREG(st.st_mode) && st.st_nlink > 0;
}

/* Prints a command that creates the directory of each hidden file, which the store may lack. */
static void output_print_directories(FILE *to, const char *point)
{
    char path[PATH_MAX], last[PATH_MAX] = "";
    DIR *all = opendir("/proc/self/fd");
    for (int fd; (fd = zc_proc_next(&all));) {
        if (!output_is_hidden(fd, point, path))
            continue;
        *strrchr(path, '/') = '\0';
        if (strcmp(path, point) == 0 || strcmp(path, last) == 0)
            continue;
        fputs("mkdir -p ", to);
        zc_text_print_shell_word(to, path);
        fputs(" && ", to);
        memcpy(last, path, sizeof(last));
    }
}

/* Prints the redirection that opens the file of a descriptor again. */
static void output_print_redirection(FILE *to, int fd, const char *path)
{
    int flags = fcntl(fd, F_GETFL);
    const char *plain = (flags & O_ACCMODE) == O_RDWR ? "<>" : ">";
    fputc(' ', to);
    if (fd != STDOUT_FILENO || *plain == '<')
        fprintf(to, "%d", fd);
    fputs(flags & O_APPEND ? ">>" : plain, to);
    zc_text_print_shell_word(to, path);
}

/* Prints the command line of `zcache run`, with a shell that runs `script` before the command. */
static void output_print_command(char *const *arguments, const char *shell, const char *script)
{
    fputs("  zcache run", stderr);
    for (; *arguments; arguments++) {
        fputc(' ', stderr);
        zc_text_print_shell_word(stderr, *arguments);
        if (script && strcmp(*arguments, "--") == 0) {
            fprintf(stderr, " %s -c ", shell);
            zc_text_print_shell_word(stderr, script);
            fprintf(stderr, " %s", shell);
            script = NULL;
        }
    }
    fputc('\n', stderr);
}

bool run_point_hides_output(const char *point, char *const *arguments)
{
    char path[PATH_MAX], first[PATH_MAX];
    zc_autofree char *script = NULL;
    size_t length;
    int first_fd = -1, last_fd = -1;
    FILE *out = open_memstream(&script, &length);
    if (!out)
        return false;
    output_print_directories(out, point);
    fputs("exec \"$@\"", out);
    DIR *all = opendir("/proc/self/fd");
    for (int fd; (fd = zc_proc_next(&all));) { /* all but standard input, in ascending order */
        if (!output_is_hidden(fd, point, path))
            continue;
        if (first_fd >= 0 && strcmp(path, first) == 0)
            fprintf(out, " %d>&%d", fd, first_fd);
        else
            output_print_redirection(out, fd, path);
        if (first_fd < 0) {
            first_fd = fd;
            memcpy(first, path, sizeof(first));
        }
        last_fd = fd;
    }
    fclose(out);
    if (first_fd < 0)
        return false;
    fputs("zcache: '", stderr);
    zc_text_print_escaped(stderr, first);
    fputs("' was opened before the mount, so its data would stay on the local disk. The command "
          "was not started. Redirect to a file outside the mount point, or inside the job:\n",
          stderr);
    /* A POSIX shell has only one digit for a descriptor, and no escapes for control characters. */
    output_print_command(arguments, last_fd > 9 || strstr(script, "$'") ? "bash" : "sh", script);
    return true;
}

/* ------------------------------------------------------------------ the bare directory */

struct bare_walk {
    json_t *files; /* maps a relative path to the file's inode number, size and time */
    dev_t device;
    size_t entries;
};

static void bare_walk(struct bare_walk *w, int parent, const char *name, const char *prefix,
                      unsigned depth)
{
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    if (!dir) {
        if (fd >= 0)
            close(fd);
        return;
    }
    for (const struct dirent *e; w->entries < BARE_MAX_ENTRIES && (e = readdir(dir));) {
        struct stat st;
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0 ||
            fstatat(fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT) < 0)
            continue;
        w->entries++;
        zc_autofree char *path = zc_text_format("%s/%s", prefix, e->d_name);
        if (path && S_ISDIR(st.st_mode) && st.st_dev == w->device && depth < BARE_MAX_DEPTH)
            bare_walk(w, fd, e->d_name, path, depth + 1);
        if (path && S_ISREG(st.st_mode))
            json_object_set_new_nocheck(w->files, path,
                                        json_sprintf("%ju %jd %jd.%ld", (uintmax_t)st.st_ino,
                                                     (intmax_t)st.st_size, (intmax_t)st.st_mtime,
                                                     st.st_mtim.tv_nsec));
    }
    closedir(dir);
}

/* Returns false if the directory is too large, so that *files has only some of its files. */
static bool bare_read(int bare, json_t **files)
{
    struct stat st = {0};
    fstat(bare, &st);
    struct bare_walk w = {.files = json_object(), .device = st.st_dev};
    bare_walk(&w, bare, ".", "", 0);
    *files = w.files;
    return w.entries < BARE_MAX_ENTRIES;
}

void run_point_watch(struct run_point *p, const char *point)
{
    if (bare_read(p->bare, &p->files))
        return;
    json_decref(zc_steal_ptr(&p->files));
    fprintf(stderr,
            "zcache: note: the mount hides too many local files in '%s' to check that the job "
            "changes none of them: use an empty directory\n",
            point);
}

bool run_point_check_bare(const struct run_point *p, const char *point)
{
    json_auto_t *files = NULL;
    const char *path;
    json_t *state;
    if (!p->files)
        return true;
    bare_read(p->bare, &files);
    json_object_foreach(p->files, path, state)
    {
        if (json_equal(state, json_object_get(files, path)))
            json_object_del(files, path);
    }
    size_t n = json_object_size(files), shown = 0;
    if (n == 0)
        return true;
    zc_cli_fail(0,
                "%zu file%s went to the local disk below '%s', and not to the store: move such "
                "files elsewhere, and copy them into a mount",
                n, zc_plural(n), point);
    json_object_foreach(files, path, state)
    {
        if (shown++ == BARE_SHOWN) {
            fprintf(stderr, "  and %zu more\n", n - BARE_SHOWN);
            break;
        }
        fputs("  ", stderr);
        zc_text_print_escaped(stderr, path + 1);
        fputc('\n', stderr);
    }
    return false;
}
