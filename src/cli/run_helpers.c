/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The termination of a job's helpers after a SIGTERM that the job has handled.
 *
 * A trainer passes the signal on to the ranks that it has started, and a second signal could kill
 * them while they save. It does not know the processes that its script has started with "&". Those
 * are recognizable, because the shell makes them ignore SIGINT and SIGQUIT.
 *
 * A script can also start ranks in that way. A background job is therefore no helper if it runs a
 * program that has handled the signal and exited, or if it is writing a file to the mount. A helper
 * that is not recognized only delays the unmount by --linger.
 */
#include "cli/run_helpers.h"

#include "base/path.h"
#include "base/proc.h"
#include "base/text.h"

#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>

struct run_process {
    pid_t pid;
    pid_t job;     /* its ancestor among the children of the command or this process, or itself */
    char *program; /* see process_program */
    bool handles;  /* it is no shell, and catches or blocks SIGTERM */
    bool catches;  /* it has a handler for SIGTERM */
    bool helper;   /* it leads a background job that may still have to be stopped */
};

/* ------------------------------------------------------------------ one process */

static bool process_handles(pid_t pid, int sig)
{
    return zc_proc_has_signal(pid, "SigCgt", sig) || zc_proc_has_signal(pid, "SigBlk", sig);
}

/* A worker may ignore SIGINT by itself, but leaves SIGQUIT alone. TensorBoard catches SIGQUIT. */
static bool process_is_background(pid_t pid)
{
    return zc_proc_has_signal(pid, "SigIgn", SIGINT) &&
           (zc_proc_has_signal(pid, "SigIgn", SIGQUIT) || process_handles(pid, SIGQUIT));
}

/* Reads a link of /proc/PID, which sends no request to a mount. A failure leaves `target` empty. */
static void process_read_link(pid_t pid, const char *name, char target[PATH_MAX])
{
    zc_autofree char *link = zc_text_format("/proc/%d/%s", (int)pid, name);
    ssize_t n = link ? readlink(link, target, PATH_MAX - 1) : 0;
    target[n > 0 ? n : 0] = '\0';
}

static bool is_pipe(const char *target)
{
    return strncmp(target, "pipe:", strlen("pipe:")) == 0;
}

/* Such a process, like tee, exits by itself, and a signal would discard the rest of its input. */
static bool process_reads_pipe(pid_t pid)
{
    char input[PATH_MAX];
    process_read_link(pid, "fd/0", input);
    return is_pipe(input);
}

/* Returns true if a file other than standard output and error is open for writing there. */
static bool process_writes_below(pid_t pid, const char *point)
{
    zc_autofree char *path = zc_text_format("/proc/%d/fd", (int)pid);
    DIR *fds = path ? opendir(path) : NULL;
    bool writes = false;
    if (!fds)
        return false;
    for (const struct dirent *fd; !writes && (fd = readdir(fds));) {
        struct stat link;
        char target[PATH_MAX] = "";
        writes = strtol(fd->d_name, NULL, 10) > STDERR_FILENO &&
                 fstatat(dirfd(fds), fd->d_name, &link, AT_SYMLINK_NOFOLLOW) == 0 &&
                 (link.st_mode & S_IWUSR) &&
                 readlinkat(dirfd(fds), fd->d_name, target, sizeof(target) - 1) > 0 &&
                 zc_path_below(target, point);
    }
    closedir(fds);
    return writes;
}

static bool process_has_output(pid_t pid, const char *fd, const char *output)
{
    char target[PATH_MAX];
    process_read_link(pid, fd, target);
    return strcmp(target, output) == 0;
}

static const char *last_component(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash ? slash + 1 : path;
}

/* Returns the name that all ranks of one program share, which the caller frees: that of the
 * executable, or for Python that of its script or module. It is empty if /proc hides it. */
static char *process_program(pid_t pid)
{
    char executable[PATH_MAX], words[PATH_MAX] = "";
    process_read_link(pid, "exe", executable);
    const char *name = last_component(executable);
    if (strncmp(name, "python", strlen("python")) != 0)
        return strdup(name);
    zc_autofree char *path = zc_text_format("/proc/%d/cmdline", (int)pid);
    zc_autoclose int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    ssize_t n = fd < 0 ? 0 : read(fd, words, sizeof(words) - 1);
    for (const char *w = words + strlen(words) + 1; n > 0 && w < words + n; w += strlen(w) + 1) {
        if (*w != '-')
            return strdup(last_component(w));
    }
    return strdup(name);
}

static bool program_is_shell(const char *program)
{
    static const char *const shells[] = {"sh",    "ash",  "bash", "dash",   "ksh",
                                         "ksh93", "mksh", "zsh",  "busybox"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(shells); i++) {
        if (strcmp(program, shells[i]) == 0)
            return true;
    }
    return false;
}

/* Returns the list of a process's children for next_child. The caller frees it. */
static char *process_children(pid_t pid)
{
    return zc_proc_text("/proc/%d/task/%d/children", (int)pid, (int)pid);
}

/* Returns 0 at the end of the list. */
static pid_t next_child(char **rest)
{
    return *rest ? (pid_t)strtol(*rest, rest, 10) : 0;
}

/* ------------------------------------------------------------------ the record */

void run_helpers_free(struct run_helpers *h)
{
    for (size_t i = 0; i < h->n; i++)
        free(h->at[i].program);
    free(h->at);
    free(h->output);
}

static void helpers_add(struct run_helpers *h, pid_t pid, pid_t job)
{
    char *program = process_program(pid);
    if (!program || !zc_resize(h->at, h->n + 1)) {
        free(program);
        return;
    }
    /* The exit of a shell with a trap does not show that any rank has finished its save. */
    bool handles = *program && !program_is_shell(program) && process_handles(pid, SIGTERM);
    h->at[h->n++] = (struct run_process){.pid = pid,
                                         .job = job,
                                         .program = program,
                                         .handles = handles,
                                         .catches = zc_proc_has_signal(pid, "SigCgt", SIGTERM),
                                         .helper = pid == job && process_is_background(pid)};
}

void run_helpers_record(struct run_helpers *h, pid_t command, const struct run_pids *detached)
{
    /* All processes inherit the dispositions of such a command. */
    if (h->n || process_is_background(command))
        return;
    char output[PATH_MAX];
    process_read_link(command, "fd/1", output);
    free(h->output);
    h->output = strdup(output);
    helpers_add(h, command, command);
    for (size_t i = 0; i < detached->n; i++) {
        if (detached->at[i] != command)
            helpers_add(h, detached->at[i], detached->at[i]);
    }
    for (size_t i = 0; i < h->n; i++) {
        zc_autofree char *children = process_children(h->at[i].pid);
        char *rest = children;
        for (pid_t child; (child = next_child(&rest));)
            helpers_add(h, child, h->at[i].pid == command ? child : h->at[i].job);
    }
}

/* ------------------------------------------------------------------ stopping */

static void helpers_spare(struct run_helpers *h, pid_t job)
{
    for (size_t i = 0; i < h->n; i++) {
        if (h->at[i].pid == job)
            h->at[i].helper = false;
    }
}

/* An exiting process loses its executable before its children become orphans. */
static bool helpers_is_running(const struct run_process *p)
{
    char executable[PATH_MAX];
    process_read_link(p->pid, "exe", executable);
    return *executable;
}

/* Returns true if a process of this program has handled the signal and exited. */
static bool helpers_has_finished(const struct run_helpers *h, const char *program)
{
    for (const struct run_process *p = h->at; p < h->at + h->n; p++) {
        if (p->handles && strcmp(p->program, program) == 0 && !helpers_is_running(p))
            return true;
    }
    return false;
}

/* Spares the jobs that run such a program. Returns true if there is one and all its ranks have
 * exited, because they may need a helper until then. */
static bool helpers_ranks_have_exited(struct run_helpers *h)
{
    bool found = false, running = false;
    for (const struct run_process *p = h->at; p < h->at + h->n; p++) {
        if (helpers_has_finished(h, p->program)) {
            helpers_spare(h, p->job);
            found = true;
            running |= helpers_is_running(p);
        }
    }
    return found && !running;
}

void run_helpers_protect_ranks(const struct run_helpers *h, struct run_orphans *orphans)
{
    for (const struct run_process *p = h->at; p < h->at + h->n; p++) {
        if (orphans->signal.ssi_signo == SIGTERM && p->handles && p->catches &&
            run_orphans_lacks_signal(orphans, p->pid) && !process_handles(p->pid, SIGTERM))
            run_orphans_skip_signal(orphans, p->pid);
    }
}

/* Returns true if standard output may carry a result to the mount, as in `tar -c . >FILE`, which a
 * signal would truncate. A log is shared with standard error or with the job. */
static bool helpers_prints_result(const struct run_helpers *h, pid_t pid, const char *point)
{
    char output[PATH_MAX];
    process_read_link(pid, "fd/1", output);
    if (!is_pipe(output) && !(*output == '/' && zc_path_below(output, point)))
        return false;
    return !process_has_output(pid, "fd/2", output) &&
           !process_has_output(getpid(), "fd/1", output) &&
           !(h->output && strcmp(h->output, output) == 0);
}

static bool helpers_tree_writes(const struct run_helpers *h, pid_t pid, const char *point)
{
    zc_autofree char *children = process_children(pid);
    char *rest = children;
    bool writes = !process_reads_pipe(pid) &&
                  (process_writes_below(pid, point) || helpers_prints_result(h, pid, point));
    for (pid_t child; !writes && (child = next_child(&rest));)
        writes = helpers_tree_writes(h, child, point);
    return writes;
}

/* A process with a handler decides itself which of its children get the signal. */
static void helpers_signal_tree(pid_t pid)
{
    if (process_reads_pipe(pid))
        return;
    zc_autofree char *children =
        zc_proc_has_signal(pid, "SigCgt", SIGTERM) ? NULL : process_children(pid);
    char *rest = children;
    kill(pid, SIGTERM);
    for (pid_t child; (child = next_child(&rest));)
        helpers_signal_tree(child);
}

void run_helpers_stop(struct run_helpers *h, const struct run_orphans *orphans, const char *point)
{
    if (!h->n || !helpers_ranks_have_exited(h))
        return;
    for (struct run_process *p = h->at; p < h->at + h->n; p++) {
        if (!p->helper || !run_orphans_lacks_signal(orphans, p->pid))
            continue;
        p->helper = false;
        if (!helpers_tree_writes(h, p->pid, point))
            helpers_signal_tree(p->pid);
    }
}
