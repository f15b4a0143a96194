/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The start of the daemon, in the foreground or in a child process. The fork comes before the first
 * thread, because threads and LMDB do not survive it. The parent waits on a pipe for 'R' (ready),
 * or for 'E' and an error message.
 */
#include "cli/cli.h"
#include "cli/mount_job.h"
#include "cli/unsent.h"
#include "daemon/status/status.h"
#include "control/client/place.h"

#include "base/buf.h"
#include "base/close_fds.h"
#include "base/log.h"
#include "base/proc.h"
#include "base/units.h"

#include <argz.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

#define MOUNT_EXIT_RESTART 75 /* the daemon's exit status for -ERESTART */
#define MOUNT_EXIT_HELPER 32  /* the status by which mount(8) reports a failed mount */

static int mount_open_log(struct mount_job *j, struct zc_error *err)
{
    bool to_stderr = j->cfg.logs_to_supervisor || (!j->log_file && j->plan.o.foreground);
    int r = to_stderr ? 0 : zc_log_open(j->log_file);
    if (r < 0)
        return zc_error_set(err, r, "cannot write the log '%s': %s", j->log_file, strerror(-r));
    zc_log_crashes(!j->plan.o.foreground);
    return 0;
}

/* ------------------------------------------------------------------ the daemon's process */

static int mount_say(int fd, char what, const char *words)
{
    char msg[sizeof(((struct zc_error *)0)->text) + 1] = {what};
    snprintf(msg + 1, sizeof(msg) - 1, "%s", words);
    return TEMP_FAILURE_RETRY(write(fd, msg, sizeof(msg))) > 0 ? 0 : -1;
}

/* The daemon's end of the pipe. */
struct mount_pipe {
    int fd; /* -1 once the daemon is ready */
    struct mount_job *job;
};

static void mount_waiting_pipe(void *user, const char *line)
{
    const struct mount_pipe *to = user;
    mount_say(to->fd, 'W', line);
}

/* An automounter knows by the process group who mounts for it, and has all others who look at the
   mount point wait until that is done: so the daemon leaves the group only now. */
static int mount_ready_pipe(void *user, const char *words)
{
    struct mount_pipe *to = user;
    setsid();
    mount_unlock_point(to->job);
    /* The log has the same warnings. */
    int r = mount_say(to->fd, 'R', to->job->cfg.logs_to_supervisor ? "" : words);
    close(zc_steal_fd(&to->fd));
    return r;
}

/* Warns of the staged files in the cache directory that neither this mount nor another one has. */
static void mount_warn_of_unsent(const struct mount_job *j)
{
    zc_autounsent struct zc_unsent unmounted = {0};
    if (j->cfg.handover_fd && !j->cfg.kept) /* nobody reads the output of an upgrade */
        return;
    unsent_find(j->cache_dir, geteuid(), &unmounted);
    unsent_warn(&unmounted);
}

static int mount_ready_foreground(void *user, const char *words)
{
    struct mount_job *j = user;
    const struct zc_plan *p = &j->plan;
    mount_unlock_point(j);
    zc_notify("READY=1\nSTATUS=%s at %s", zc_plan_is_single(p) ? p->s[0]->text : "several sources",
              j->point);
    mount_warn_of_unsent(j);
    return 0;
}

/* A daemon holds nothing of who started it: no folder, later no terminal, and of the descriptors
   only its pipe, and its lock or the device or socket that it may have been handed (-1: none). */
static void mount_detach(int pipe, int device)
{
    if (chdir("/") < 0)
        zc_warn("cannot change to '/': %s", strerror(errno));
    umask(027);
    int null = open("/dev/null", O_RDWR);
    for (int fd = 0; fd < 3 && null >= 0; fd++)
        dup2(null, fd);
    unsigned low = (unsigned)ZC_MAX(ZC_MIN(pipe, device), 2), high = (unsigned)ZC_MAX(pipe, device);
    if (low > 3)
        zc_close_fds(3, low - 1);
    if (high > low + 1)
        zc_close_fds(low + 1, high - 1);
    zc_close_fds(high + 1, ~0U);
}

static int mount_child(struct mount_job *j, int fd)
{
    struct zc_error err = {0};
    struct mount_pipe to = {fd, j};
    int handed = j->cfg.handover_fd ? j->cfg.handover_fd : j->cfg.device;
    mount_detach(fd, j->point_lock ? j->point_lock : handed);
    if (!j->cfg.handover_fd ||
        j->cfg.kept) /* a service that mounts; one that is upgraded stays the service */
        unsetenv("NOTIFY_SOCKET");
    j->cfg.waiting = mount_waiting_pipe;
    j->cfg.waiting_user = &to;
    int r = mount_open_log(j, &err);
    if (r == 0)
        r = zc_daemon_run(&j->cfg, mount_ready_pipe, &to, &err);
    j->cfg.waiting_user = NULL;
    if (r == -ERESTART)
        _exit(MOUNT_EXIT_RESTART);
    if (r < 0) {
        const char *words = err.text[0] ? err.text : strerror(-r);
        if (to.fd < 0 || !j->cfg.logs_to_supervisor)
            zc_err("%s", words);
        if (to.fd >= 0)
            mount_say(to.fd, 'E', words);
    }
    if (r < 0 && j->cfg.handover_fd) /* see zc_daemon_run */
        _exit(ZC_EXIT_FAIL);
    if (to.fd >= 0)
        close(to.fd);
    return r < 0 ? ZC_EXIT_FAIL : ZC_EXIT_OK;
}

/* ------------------------------------------------------------------ the command's process */

static volatile sig_atomic_t mount_child_pid;

/* Ctrl-C while the source does not answer: the daemon must not go on alone. */
static void mount_interrupted(int sig)
{
    if (mount_child_pid > 0)
        kill((pid_t)mount_child_pid, SIGTERM);
    _exit(128 + sig);
}

/* Each line of what the daemon has to say although it has mounted. */
static void mount_tell(char *words)
{
    char *rest;
    for (char *s = strtok_r(words, "\n", &rest); s; s = strtok_r(NULL, "\n", &rest))
        fprintf(stderr, "zcache: %s\n", s);
}

/* Runs this command again, after zc_daemon_run has returned -ERESTART. Returns only on failure. */
static int mount_restart(void)
{
    char program[PATH_MAX];
    zc_autobuf struct zc_buf words = {0};
    zc_autoclose int fd = open("/proc/self/cmdline", O_RDONLY | O_CLOEXEC);
    for (ssize_t n; (n = read(fd, program, sizeof(program))) > 0;)
        zc_buf_add(&words, program, (size_t)n);
    zc_autofree char **argv = calloc(argz_count(words.p, words.len) + 1, sizeof(*argv));
    if (argv && words.len && !words.failed) {
        sigset_t none;
        sigemptyset(&none);
        pthread_sigmask(SIG_SETMASK, &none, NULL);
        argz_extract(words.p, words.len, argv);
        execv(zc_proc_program(program) == 0 ? program : "/proc/self/exe", argv);
    }
    return zc_cli_fail(ZC_EXIT_FAIL, "cannot restart to recover the mount (%s): mount again",
                       strerror(errno));
}

/* Prints the daemon's lines about waits, and reads its final message. Returns that one's length. */
static ssize_t mount_receive(int fd, char *msg, size_t size)
{
    for (;;) {
        /* Each message fills `size` bytes. That is less than PIPE_BUF, so it arrives in one piece. */
        if (TEMP_FAILURE_RETRY(read(fd, msg, size)) <= 0)
            return 0;
        if (msg[0] != 'W')
            return (ssize_t)strnlen(msg, size - 1);
        mount_tell(msg + 1);
    }
}

static int mount_wait(pid_t pid, int fd)
{
    char msg[sizeof(((struct zc_error *)0)->text) + 1];
    int status = 0;
    ssize_t len = mount_receive(fd, msg, sizeof(msg));
    msg[ZC_MAX(len, (ssize_t)0)] = 0;
    if (msg[0] == 'R') {
        mount_tell(msg + 1);
        return ZC_EXIT_OK;
    }
    TEMP_FAILURE_RETRY(waitpid(pid, &status, 0));
    if (WIFEXITED(status) && WEXITSTATUS(status) == MOUNT_EXIT_RESTART)
        return mount_restart();
    if (len > 1)
        return zc_cli_fail(ZC_EXIT_FAIL, "%s", msg + 1);
    if (WIFSIGNALED(status))
        return zc_cli_fail(ZC_EXIT_FAIL, "the daemon died of signal %d (%s) before it had mounted",
                           WTERMSIG(status), strsignal(WTERMSIG(status)));
    return zc_cli_fail(ZC_EXIT_FAIL, "the daemon exited before it had mounted");
}

/* One read that waits for a store may cost the whole mount. */
static void mount_note_timeout(const struct zc_plan *p)
{
    const char *name = NULL;
    int64_t ns = zc_place_request_timeout(&name), longest = 0;
    for (size_t i = 0; i < p->n; i++)
        longest = ZC_MAX(longest, p->s[i]->o.read_timeout);
    if (ns && ns <= longest)
        fprintf(stderr,
                "zcache: note: the kernel aborts this mount if a read waits for %lld s "
                "(fs.fuse.%s): pass a --read-timeout that is clearly shorter\n",
                (long long)(ns / ZC_NS_PER_S), name);
}

/* Prints a note on access after a successful mount. */
static void mount_notes(const struct mount_job *j)
{
    const char *user = getenv("SUDO_USER");
    if (geteuid() == 0 && user && strcmp(user, "root") != 0 && !j->plan.o.allow_other &&
        !j->cfg.server)
        fprintf(stderr,
                "zcache: note: only root can read this mount; --allow-other lets %s and "
                "others read it\n",
                user);
}

bool mount_writes(const struct mount_job *j)
{
    bool writable = j->plan.o.writable;
    for (size_t i = 0; i < j->plan.n; i++)
        writable |= j->plan.s[i]->o.writable;
    return writable;
}

static void mount_note_hidden_writers(const struct mount_job *j)
{
    struct zc_hidden_writers hidden = zc_daemon_hidden_writers(&j->plan.o);
    if (hidden.cause && mount_writes(j))
        fprintf(stderr, "zcache: note: %s: " ZC_HIDDEN_WRITERS_COST "; %s\n", hidden.cause,
                hidden.remedy);
}

static int mount_fork(struct mount_job *j)
{
    int fds[2];
    if (pipe2(fds, O_CLOEXEC) < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "cannot make a pipe: %s", strerror(errno));
    fflush(NULL);
    pid_t pid = fork();
    if (pid < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "cannot start the daemon: %s", strerror(errno));
    if (pid == 0) {
        close(fds[0]);
        return mount_child(j, fds[1]);
    }
    close(fds[1]);
    mount_unlock_point(j); /* the daemon has it */
    struct sigaction sa = {.sa_handler = mount_interrupted};
    mount_child_pid = pid;
    sigaction(SIGINT, &sa, NULL);
    sigaction(SIGTERM, &sa, NULL);
    int status = mount_wait(pid, fds[0]);
    close(fds[0]);
    if (status == ZC_EXIT_OK) {
        if (geteuid() == 0 && j->cfg.device < 0 && !j->cfg.server && mount_writes(j))
            zc_place_enter(j->point);
        mount_notes(j);
        mount_warn_of_unsent(j);
        if (j->cfg.server)
            printf("serving as %s; stop it with 'zcache umount %s'\n", j->point, j->point);
    }
    return status;
}

int mount_run(struct mount_job *j, const char *point, struct zc_error *err)
{
    int r = mount_prepare(j, point, err);
    if (r < 0) {
        zc_cli_explain(&j->plan, err);
        return r;
    }
    if (j->plan.n == 0 && !j->cfg.handover_fd)
        fprintf(stderr,
                "zcache: note: '%s' names no source, so the mount is empty until 'zcache source "
                "add' adds one\n",
                j->plan.file);
    if (!j->cfg.server) {
        mount_note_timeout(&j->plan);
        mount_note_hidden_writers(j);
    }
    if (getpid() == 1 && !j->plan.o.foreground) {
        fputs("zcache: note: the mount stays in the foreground, as its container ends with this "
              "process\n",
              stderr);
        j->plan.o.foreground = true;
    }
    if (!j->plan.o.foreground)
        return mount_fork(j);
    r = mount_open_log(j, err);
    if (r == 0)
        r = zc_daemon_run(&j->cfg, mount_ready_foreground, j, err);
    if (r >= 0 || !j->cfg.handover_fd)
        return r;
    if (r == -ERESTART)
        mount_restart();
    else
        zc_cli_fail(ZC_EXIT_FAIL, "%s", err->text);
    _exit(j->helper ? MOUNT_EXIT_HELPER : ZC_EXIT_FAIL); /* see zc_daemon_run */
}
