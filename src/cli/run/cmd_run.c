/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `zcache run`: a mount that lasts as long as one job, which is a command and all its processes.
 *
 * This process runs `zcache mount` and then the command as its children, and supervises the daemon
 * (control/client/job.h). It sends no request to a live mount, so a signal can end each of its waits.
 */
#include "cli/cli.h"
#include "cli/run/daemons.h"
#include "cli/run/helpers.h"
#include "cli/run/hidden_output.h"
#include "cli/run/hub.h"
#include "cli/run/orphans.h"
#include "cli/run/signals.h"
#include "cli/upload_progress.h"

#include "base/path.h"
#include "base/proc.h"
#include "base/units.h"
#include "config/options/mountopts.h"
#include "control/client/client.h"
#include "control/client/place.h"
#include "control/client/target.h"

#include <errno.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/statvfs.h>
#include <sys/wait.h>

#define RUN_EXIT_UNSENT 74    /* EX_IOERR */
#define RUN_EXIT_NO_MOUNT 125 /* this and the next three are as in env(1) and the shells */
#define RUN_EXIT_NOT_EXECUTABLE 126
#define RUN_EXIT_NOT_FOUND 127
#define RUN_EXIT_SIGNAL 128

#define RUN_NOTE_NS (2 * ZC_NS_PER_S) /* a wait is announced after this time */
#define RUN_POLL_MS 500
#define RUN_LINGER_NS (60 * ZC_NS_PER_S)

/* The options besides those of `zcache mount`. */
struct run_options {
    bool no_forward_signals;
    int64_t linger;
};
static const struct zc_opt run_rows[] = {
    {"no-forward-signals", 0, ZC_OPT_FLAG, offsetof(struct run_options, no_forward_signals), NULL,
     "Pass no signals on to the command, because their sender, such as systemd, signals every "
     "process of the job."},
    {"linger", 0, ZC_OPT_DURATION, offsetof(struct run_options, linger), "TIME",
     "How long a writable mount stays for the processes that the command leaves behind, or "
     "'indefinite'. Default: 60s.",
     .flags = ZC_OPT_ENDLESS},
};
const struct zc_opt_table zc_run_table = {run_rows, ZC_ARRAY_SIZE(run_rows)};

struct run {
    char **arguments; /* all that follow "zcache run" */
    char **mount_argv, **command;
    bool forwards;
    int64_t linger_ns;
    struct run_signals signals;
    struct run_daemons daemons;
    pid_t child;       /* the child that is awaited; 0 once it has exited */
    int child_status;  /* as from wait(2) */
    int64_t exited_ns; /* when the command has exited */
    int fatal_signal;  /* the signal that has ended the job, or 0 */
    unsigned n_sigterms;
    struct run_orphans orphans;
    struct run_helpers helpers;
    int64_t progress_ns; /* of the last line about uploads */
};

/* ------------------------------------------------------------------ the command line */

/* Rejects the arguments of `zcache mount` that do not suit a job. That command checks the rest. */
static int run_parse_mount(struct zc_cli *c, struct run *run, int argc, char **argv)
{
    struct zc_mount_opts options;
    zc_mount_opts_init(&options);
    if (zc_opt_parse(zc_mount_table, true, argc, argv, &options, &c->args, &c->err) < 0) {
        if (!run->command)
            zc_error_prefix(&c->err, "'--' and a COMMAND are missing");
        return ZC_EXIT_USAGE;
    }
    if (c->args.help)
        return ZC_EXIT_OK;
    if (!run->command || c->args.n_pos == 0)
        return zc_cli_usage(c, "run takes a SOURCE and a MOUNTPOINT, and then '--' and a COMMAND");
    if (options.foreground)
        return zc_cli_usage(c, "--foreground does not apply to 'zcache run': leave it out");
    const char *point = c->args.pos[c->args.n_pos - 1];
    if (zc_path_fd(point) >= 0)
        return zc_cli_usage(c, "run needs a directory as its MOUNTPOINT, not '%s'", point);
    return ZC_EXIT_OK;
}

/* Returns how many arguments, from `word` on, form one option of run_rows: 0, 1 or 2. */
static int run_option_length(const char *word)
{
    for (const struct zc_opt *o = run_rows; o < run_rows + ZC_ARRAY_SIZE(run_rows); o++) {
        size_t n = strlen(o->name);
        if (strncmp(word, "--", 2) != 0 || strncmp(word + 2, o->name, n) != 0)
            continue;
        if (word[n + 2] == '=')
            return 1;
        if (word[n + 2] == '\0')
            return o->arg ? 2 : 1;
    }
    return 0;
}

static int run_parse_own(struct zc_cli *c, struct run *run, int argc, char **argv)
{
    struct run_options options = {.linger = RUN_LINGER_NS};
    struct zc_opt_args args = {0};
    int r = zc_opt_parse(zc_run_table, false, argc, argv, &options, &args, &c->err);
    zc_opt_args_free(&args);
    run->forwards = !options.no_forward_signals;
    run->linger_ns = options.linger;
    return r;
}

/* Divides the arguments among this command, `zcache mount` and the job's command. */
static int run_parse(struct zc_cli *c, struct run *run)
{
    zc_autofree char **own = calloc((size_t)c->argc + 1, sizeof(*own));
    char **mount = run->mount_argv = calloc((size_t)c->argc + 3, sizeof(*mount));
    if (!own || !mount)
        return -ENOMEM;
    int end = 1, n_own = 0, n_mount = 0;
    own[n_own++] = c->argv[0];
    mount[n_mount++] = "zcache";
    mount[n_mount++] = "mount";
    mount[n_mount++] = run->daemons.argument;
    for (int pending = 0; end < c->argc && strcmp(c->argv[end], "--") != 0; end++) {
        pending = pending > 1 ? 1 : run_option_length(c->argv[end]);
        if (pending)
            own[n_own++] = c->argv[end];
        else
            mount[n_mount++] = c->argv[end];
    }
    run->arguments = c->argv + 1;
    run->command = end + 1 < c->argc ? c->argv + end + 1 : NULL;
    if (run_parse_own(c, run, n_own, own) < 0)
        return ZC_EXIT_USAGE;
    return run_parse_mount(c, run, n_mount - 2, mount + 2);
}

/* ------------------------------------------------------------------ child processes */

static int child_mount(const struct run *run)
{
    char program[PATH_MAX];
    sigprocmask(SIG_SETMASK, &run->signals.mask, NULL);
    unsetenv("ZCACHE_FOREGROUND");
    execv(zc_proc_program(program) == 0 ? program : "/proc/self/exe", run->mount_argv);
    return zc_cli_fail(ZC_EXIT_FAIL, "cannot run 'zcache mount': %s", strerror(errno));
}

static int child_command(const struct run *run)
{
    run_hub_environment(run->daemons.report.point);
    run_signals_restore(&run->signals);
    /* A working directory that predates the mount refers to the local disk below it. */
    zc_autofree char *cwd = getcwd(NULL, 0);
    if (cwd && zc_path_below(cwd, run->daemons.report.point) && chdir(cwd) < 0)
        return zc_cli_fail(RUN_EXIT_NO_MOUNT,
                           "cannot enter the working directory '%s' in the mount (%s): start from "
                           "another directory",
                           cwd, strerror(errno));
    execvp(run->command[0], run->command);
    return zc_cli_fail(errno == ENOENT ? RUN_EXIT_NOT_FOUND : RUN_EXIT_NOT_EXECUTABLE,
                       "cannot run '%s': %s", run->command[0], strerror(errno));
}

/* The kernel releases an exited process's files asynchronously, and an unmount quarantines files
 * that still seem open. A request that is never cached follows those releases in the queue. */
static int child_flush_releases(const struct run *run)
{
    struct statvfs st;
    return statvfs(run->daemons.report.point, &st) < 0;
}

/* Starts a child that does not outlive this process, because the mount does not either. */
static void run_start_child(struct run *run, int (*body)(const struct run *run))
{
    pid_t parent = getpid();
    run->child = fork();
    if (run->child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        _exit(getppid() == parent ? body(run) : RUN_EXIT_NO_MOUNT);
    }
    if (run->child < 0) {
        zc_cli_fail(0, "cannot start a process: %s", strerror(errno));
        run->child = 0;
        run->child_status = W_EXITCODE(RUN_EXIT_NO_MOUNT, 0);
    }
}

/* Returns true for the signals after which a job may make a last save: those of schedulers, Ctrl-C and
 * a hang-up. */
static bool run_requests_save(int sig)
{
    return sig == SIGTERM || sig == SIGUSR1 || sig == SIGUSR2 || sig == SIGINT || sig == SIGHUP;
}

/* Waits for the next event, and returns true if it is a signal. A child is reaped only after the
 * signals and messages that have preceded its exit. */
static bool run_wait(struct run *run, int timeout_ms, struct signalfd_siginfo *info)
{
    int status;
    siginfo_t exited = {0};
    waitid(P_ALL, 0, &exited, WEXITED | WNOHANG | WNOWAIT);
    run_daemons_poll(&run->daemons, run->signals.fd, exited.si_pid ? 0 : timeout_ms);
    if (run_signals_next(&run->signals, info)) {
        run->n_sigterms += info->ssi_signo == SIGTERM;
        bool from_command = run->child && (pid_t)info->ssi_pid == run->child;
        if (run_requests_save((int)info->ssi_signo) && !from_command)
            run_orphans_set_signal(&run->orphans, info);
        return true;
    }
    if (exited.si_pid && waitpid(exited.si_pid, &status, 0) == run->child) {
        run->child = 0;
        run->child_status = status;
    }
    return false;
}

/* ------------------------------------------------------------------ after the command */

/* A scheduler's SIGTERM starts a grace period, which the uploads may use. Slurm sends a second one to
 * all processes in a preemption. */
static bool run_ends_wait(const struct run *run, int sig)
{
    bool stops =
        sig == SIGINT || sig == SIGQUIT || (sig == SIGTERM && run->forwards && run->n_sigterms > 1);
    return stops && run_signals_is_fatal(sig);
}

/* Waits while `busy` is true. Once the wait has lasted a moment, it calls `note` repeatedly, the first
 * time with `first` set. Returns false if a signal has ended the wait. */
static bool run_wait_while(struct run *run, bool (*busy)(struct run *run),
                           void (*note)(struct run *run, bool first))
{
    struct signalfd_siginfo info;
    int64_t note_at = zc_now_ns() + RUN_NOTE_NS;
    for (bool first = true; busy(run);) {
        if (zc_now_ns() >= note_at) {
            note(run, first);
            first = false;
            note_at = zc_now_ns() + RUN_NOTE_NS;
        }
        if (run_wait(run, RUN_POLL_MS, &info) && run_ends_wait(run, (int)info.ssi_signo))
            return false;
    }
    return true;
}

static void run_announce_wait(const struct run *run, const char *what)
{
    fprintf(stderr, "zcache: waiting for %s; %sSIGINT ends the wait\n", what,
            run->forwards ? "a second SIGTERM or " : "");
}

static void run_note_daemon(struct run *run, bool first)
{
    if (first)
        run_announce_wait(run, run->child ? "the daemon to respond" : "the daemon to exit");
}

static void run_note_uploads(struct run *run, bool first)
{
    pid_t pid;
    if (first)
        run_announce_wait(run, "uploads and the unmount");
    zc_autofree char *sock = zc_target_daemon(geteuid(), run->daemons.report.point, &pid);
    upload_progress_report(sock, &run->progress_ns);
}

static bool run_has_child(struct run *run)
{
    return run->child != 0;
}

static bool run_has_daemon(struct run *run)
{
    return run->daemons.n > 0;
}

static bool run_is_serving(struct run *run)
{
    return run_has_daemon(run) && !run->daemons.report.stopped;
}

static bool run_is_writable(const struct run *run)
{
    return *run->daemons.report.staging_dir;
}

static bool run_serves_writers(struct run *run)
{
    return run_is_writable(run) && run_is_serving(run);
}

static bool run_watch_orphans(struct run *run)
{
    bool lingers = run_serves_writers(run) && zc_now_ns() - run->exited_ns < run->linger_ns;
    bool found = run_orphans_find(&run->orphans, &run->daemons, lingers);
    if (run->forwards) {
        run_helpers_protect_ranks(&run->helpers, &run->orphans);
        run_orphans_forward(&run->orphans);
        run_helpers_stop(&run->helpers, &run->orphans);
    }
    return found;
}

static void run_note_orphans(struct run *run, bool first)
{
    zc_autobuf struct zc_buf what = {0};
    if (!first)
        return;
    zc_buf_adds(&what, "the command's other processes: ");
    run_orphans_describe(&run->orphans, &what);
    bool unlimited = run_orphans_find(&run->orphans, &run->daemons, false);
    if (!unlimited && run->linger_ns != INT64_MAX)
        zc_buf_addf(&what, ", for up to %g s (--linger)", (double)run->linger_ns / 1e9);
    if (!what.failed)
        run_announce_wait(run, what.p);
}

/* Keeps the mount for the rest of the job, and names the processes that lose it. */
static void run_await_orphans(struct run *run)
{
    zc_autobuf struct zc_buf names = {0};
    bool timed_out = run_wait_while(run, run_watch_orphans, run_note_orphans);
    if (!run_serves_writers(run) || !run_orphans_find(&run->orphans, &run->daemons, true))
        return;
    run_orphans_describe(&run->orphans, &names);
    fprintf(stderr,
            "zcache: warning: unmounting '%s' under %s, whose later files go to the local disk%s\n",
            run->daemons.report.point, names.p ? names.p : "other processes",
            timed_out ? "; --linger sets how long the mount stays" : "");
}

/* Kills the daemon. Its staged files stay on the cache disk, as after a crash. */
static void run_abandon_uploads(struct run *run)
{
    pid_t pid;
    zc_autofree char *sock = zc_target_daemon(geteuid(), run->daemons.report.point, &pid);
    run->daemons.report.abandoned = true;
    run_report_add_counters(&run->daemons.report, sock ? zc_client_status(sock, NULL) : NULL);
    run_daemons_kill(&run->daemons);
}

/* Removes the mount and the control socket of a daemon that has not shut down. */
static void run_remove_dead_mount(const struct run *run)
{
    pid_t pid;
    struct zc_error err = {0};
    if (zc_place_check(run->daemons.report.point, &pid, &err) < 0)
        zc_cli_fail(0, "%s", err.text);
    zc_autofree char *sock = zc_target_daemon(geteuid(), run->daemons.report.point, &pid);
    if (sock && pid == 0)
        unlink(sock);
}

/* This also waits for the removal of the cache, which the end of a container or job would cut off. */
static void run_unmount(struct run *run)
{
    run_point_release(&run->daemons.point);
    if (run_is_serving(run))
        run_start_child(run, child_flush_releases);
    bool responds = run_wait_while(run, run_has_child, run_note_daemon);
    run_daemons_stop(&run->daemons);
    if (!responds || !run_wait_while(run, run_is_serving, run_note_uploads))
        run_abandon_uploads(run);
    if (run_wait_while(run, run_has_daemon, run_note_daemon) && !run->daemons.report.stopped)
        run_remove_dead_mount(run);
}

/* ------------------------------------------------------------------ the job */

/* Returns the exit status. A signal that would have ended the command cancels the mount. */
static int run_mount(struct run *run)
{
    struct signalfd_siginfo info;
    run_start_child(run, child_mount);
    while (run->child) {
        if (run_wait(run, -1, &info) && run_signals_is_fatal((int)info.ssi_signo)) {
            run->fatal_signal = (int)info.ssi_signo;
            kill(run->child, SIGKILL);
        }
    }
    if (run->fatal_signal)
        return RUN_EXIT_SIGNAL + run->fatal_signal;
    if (run->child_status == W_EXITCODE(ZC_EXIT_USAGE, 0))
        return ZC_EXIT_USAGE;
    if (run->child_status != 0)
        return zc_cli_fail(RUN_EXIT_NO_MOUNT, "the mount has failed, so '%s' was not started",
                           run->command[0]);
    return ZC_EXIT_OK;
}

/* Forwards signals until the command exits. A signal to all processes may orphan some before this
 * process learns of it, so the detached processes are also recorded periodically beforehand. */
static void run_supervise_command(struct run *run)
{
    struct signalfd_siginfo info;
    int64_t note_at = 0;
    while (run->child) {
        if (!run->orphans.signal.ssi_signo && zc_now_ns() >= note_at) {
            run_orphans_note_detached(&run->orphans, run->child);
            note_at = zc_now_ns() + RUN_POLL_MS * ZC_NS_PER_MS;
        }
        if (run_wait(run, RUN_POLL_MS, &info) && run->forwards) {
            run_orphans_note_detached(&run->orphans, run->child);
            if (info.ssi_signo == SIGTERM && (pid_t)info.ssi_pid != run->child)
                run_helpers_record(&run->helpers, run->child);
            run_signals_forward(&info, run->child);
        }
    }
}

/* Returns true if --linger does not apply to the programs of a command that `sig` has killed. Servers
 * survive a hang-up, which leaves no terminal from which to end the wait. */
static bool run_waits_without_limit(const struct run *run, int sig)
{
    return sig == SIGINT ? run_is_writable(run) : sig != SIGHUP;
}

/* Runs the job, and returns the command's exit status. */
static int run_command(struct run *run)
{
    run_orphans_start(&run->orphans);
    run_start_child(run, child_command);
    run_supervise_command(run);
    run->exited_ns = zc_now_ns();
    int sig = run->fatal_signal = WIFSIGNALED(run->child_status) ? WTERMSIG(run->child_status) : 0;
    /* A script or launcher dies of the job's signal at once, but its program still has to save. A
     * command that has handled the signal has decided itself which ranks get it. */
    if (!run_requests_save(sig) || (run->forwards && !run->orphans.signal.ssi_signo))
        run->orphans.signal.ssi_signo = 0;
    else if (run_waits_without_limit(run, sig))
        run->orphans.fatal_signal = sig;
    run_await_orphans(run);
    return sig ? RUN_EXIT_SIGNAL + sig : WEXITSTATUS(run->child_status);
}

/* Guards the new mount. Returns the exit status. */
static int run_guard_point(struct run *run)
{
    const char *point = run->daemons.report.point;
    if (run_is_writable(run) && run_output_is_hidden(point, run->arguments))
        return RUN_EXIT_NO_MOUNT;
    run_point_hold(&run->daemons.point, point);
    if (run_is_writable(run))
        run_bare_watch(&run->daemons.bare, point);
    return ZC_EXIT_OK;
}

/* Returns true unless a process outside the job has taken a writable mount away. */
static bool run_check_mount(const struct run *run)
{
    const struct run_daemons *all = &run->daemons;
    if (!run_is_writable(run) || all->job_unmounts ||
        !(all->report.stopped || run_point_is_detached(&all->point)))
        return true;
    zc_cli_fail(0,
                "'%s' was unmounted while the job ran, so the job's later files have gone to the "
                "local disk or into another mount there; if the job itself unmounts, it must use "
                "'zcache umount'",
                all->report.point);
    return false;
}

static int run_job(struct run *run)
{
    struct zc_error err = {0};
    if (run_daemons_listen(&run->daemons, &err) < 0 || run_signals_start(&run->signals, &err) < 0)
        return zc_cli_fail(RUN_EXIT_NO_MOUNT, "%s", err.text);
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    int status = run_mount(run);
    if (status == ZC_EXIT_OK)
        status = run_guard_point(run);
    if (status != ZC_EXIT_OK) {
        run_daemons_stop(&run->daemons);
        run_wait_while(run, run_has_daemon, run_note_daemon);
        return status;
    }
    status = run_command(run);
    bool saved = run_check_mount(run);
    run_unmount(run);
    saved &= run_report_check_saves(&run->daemons.report);
    saved &= run_bare_check(&run->daemons.bare, run->daemons.report.point);
    if (status != ZC_EXIT_OK && !run->fatal_signal && status != RUN_EXIT_NOT_EXECUTABLE &&
        status != RUN_EXIT_NOT_FOUND)
        run_report_suggest_writable(&run->daemons.report);
    run_report_print_summary(&run->daemons.report);
    return status == ZC_EXIT_OK && !saved ? RUN_EXIT_UNSENT : status;
}

int zc_cmd_run(struct zc_cli *c)
{
    struct run run = {.signals.fd = -1, .daemons = RUN_DAEMONS_INIT};
    int status = run_parse(c, &run);
    if (status == ZC_EXIT_OK && !c->args.help)
        status = run_job(&run);
    run_daemons_free(&run.daemons);
    if (run.signals.fd >= 0)
        close(run.signals.fd);
    free(run.mount_argv);
    run_orphans_free(&run.orphans);
    run_helpers_free(&run.helpers);
    run_signals_raise(run.fatal_signal);
    return status;
}
