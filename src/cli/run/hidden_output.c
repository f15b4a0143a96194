/* SPDX-License-Identifier: Apache-2.0 */
/* The search for output that a shell has redirected below the mount point before the mount, and the
 * command line that redirects it inside the job instead. */
#include "cli/run/hidden_output.h"

#include "base/path.h"
#include "base/proc.h"
#include "base/text.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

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

bool run_output_is_hidden(const char *point, char *const *arguments)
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
