/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Another program takes over the mount while it is in use. This daemon runs it as `zcache mount`,
 * with the options of the mount. Once the new daemon's sources have answered, this one holds all requests of
 * programs, and hands on the cache, the open /dev/fuse, and what the kernel knows (base/state.h). When the
 * new one has all that, this process ends. No mount moves, and programs have waited for a moment. successor.c
 * is the other side, and has what both say.
 *
 * Until the word "go" the mount is this daemon's, and a new one that fails, hangs or is killed changes nothing.
 * But it leaves the cache as a crash does. No code here takes a cache back: this daemon runs its own program in
 * the same way, which the kernel has even when the file is gone.
 *
 *     what comes in between                              what follows
 *     the new daemon is killed before "go"               this one runs its own program
 *     it is killed after "go"                            the mount is dead, as after any crash
 *     this one is killed before "give"                   the new one ends, and the mount is dead
 *     ... after "give"                                   the new one serves
 *     a second upgrade, or a change of the sources       waits, or is refused, until this one has ended
 */
#include "daemon/cluster.h"
#include "daemon/upgrade_call.h"

#include "base/log.h"
#include "base/proc.h"
#include "base/words.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#define UPGRADE_SOCKET_FD 3
#define UPGRADE_LOOK_MS 100
#define UPGRADE_END_NS (5 * ZC_NS_PER_S)
#define UPGRADE_OWN "/proc/self/exe"
/* How long programs wait at most while all is brought to rest, first those that close what they have written.
   If that is not enough they go on for several times as long. */
#define UPGRADE_SENT_NS (4 * ZC_NS_PER_S)
#define UPGRADE_REST_NS (2 * ZC_NS_PER_S)
#define UPGRADE_SOON_NS (200 * ZC_NS_PER_MS)
#define UPGRADE_CLIENTS_NS                                                                         \
    (20 * ZC_NS_PER_S) /* the most for clients of a gateway; theirs wait a minute */
#define UPGRADE_PAUSE 4
#define UPGRADE_PAUSE_NS (100 * ZC_NS_PER_MS)
/* For the new daemon to load the index and all that is open, while programs wait. */
#define UPGRADE_LOAD_NS (30 * ZC_NS_PER_S)

extern char **environ;

struct upgrade {
    struct zc_daemon *d;
    int sock;      /* to the new daemon */
    int said;      /* what its command writes to standard error */
    pid_t pid;     /* the command; 0: it has ended */
    pid_t group;   /* of the command, and of the new daemon until it has the mount */
    int status;    /* then */
    int64_t until; /* the patience ends */
    int64_t timeout;
    int state;    /* what is handed on, while all is at rest; else negative */
    int *sockets; /* likewise, and files; they stay their owners' */
    uint32_t n_sockets;
    bool given;    /* the cache, to any new daemon */
    bool ended;    /* no new daemon can touch it any more */
    bool gone;     /* the mount is the new daemon's */
    bool keeper;   /* there is no new daemon yet */
    int successor; /* its process; 0 until it says so */
};

/* ------------------------------------------------------------------ running the program */

/* The environment of this process, and where the socket is. The strings stay where they are. */
static char **upgrade_environment(char *variable)
{
    size_t n = 0, k = 0;
    while (environ[n])
        n++;
    char **env = calloc(n + 2, sizeof(*env));
    for (size_t i = 0; env && i < n; i++) {
        if (strncmp(environ[i], ZC_FORMER_VARIABLE "=", strlen(ZC_FORMER_VARIABLE) + 1) != 0)
            env[k++] = environ[i];
    }
    if (env)
        env[k] = variable;
    return env;
}

/* Moves a descriptor out of the way of the numbers that the program gets. */
static int upgrade_high(int fd)
{
    return fd < 0 ? -1 : fcntl(fd, F_DUPFD_CLOEXEC, 16);
}

static int upgrade_spawn(struct upgrade *u, const char *program, const struct zc_upgrade_call *call,
                         int peer)
{
    posix_spawn_file_actions_t fa;
    posix_spawnattr_t at;
    sigset_t none, all;
    char variable[40];
    snprintf(variable, sizeof(variable), ZC_FORMER_VARIABLE "=%d", UPGRADE_SOCKET_FD);
    zc_autofree char **env = upgrade_environment(variable);
    zc_autoclose int sock = upgrade_high(peer), file = upgrade_high(call->file),
                     said = upgrade_high(u->said);
    if (!env || sock < 0 || said < 0 || (file < 0 && call->file >= 0))
        return -ENOMEM;
    sigemptyset(&none);
    sigfillset(&all);
    posix_spawn_file_actions_init(&fa);
    posix_spawnattr_init(&at);
    int r = posix_spawn_file_actions_addopen(&fa, 0, "/dev/null", O_RDWR, 0);
    r = r ? r : posix_spawn_file_actions_adddup2(&fa, 0, 1);
    r = r ? r : posix_spawn_file_actions_adddup2(&fa, said, 2);
    r = r ? r : posix_spawn_file_actions_adddup2(&fa, sock, UPGRADE_SOCKET_FD);
    if (file >= 0)
        r = r ? r : posix_spawn_file_actions_adddup2(&fa, file, ZC_UPGRADE_FILE_FD);
    r = r ? r : posix_spawn_file_actions_addclosefrom_np(&fa, UPGRADE_SOCKET_FD + 1 + (file >= 0));
    r = r ? r : posix_spawnattr_setsigmask(&at, &none);
    r = r ? r : posix_spawnattr_setsigdefault(&at, &all);
    r = r ? r : posix_spawnattr_setpgroup(&at, 0);
    r = r ? r
          : posix_spawnattr_setflags(&at, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                                              POSIX_SPAWN_SETPGROUP);
    r = r ? r : posix_spawn(&u->pid, program, &fa, &at, call->argv, env);
    posix_spawn_file_actions_destroy(&fa);
    posix_spawnattr_destroy(&at);
    u->group = r ? 0 : u->pid;
    u->pid = u->group;
    return -r;
}

static int upgrade_start(struct upgrade *u, const char *program, struct zc_error *err)
{
    struct zc_upgrade_call call;
    int pair[2] = {-1, -1};
    int r = zc_upgrade_call_make(u->d, &call, err);
    if (r == 0) {
        u->said = memfd_create("zcache-upgrade", MFD_CLOEXEC);
        if (u->said < 0 || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) < 0)
            r = -errno;
        else
            r = upgrade_spawn(u, program, &call, pair[1]);
        if (r < 0)
            zc_error_set(err, r, "cannot run '%.500s': %s", program, strerror(-r));
    }
    u->sock = pair[0];
    if (pair[1] >= 0)
        close(pair[1]);
    zc_upgrade_call_free(&call);
    return r;
}

/* Has the command ended? Waits for it as long as it is told to. */
static bool upgrade_ended(struct upgrade *u, int64_t wait_ns)
{
    int64_t until = zc_now_ns() + wait_ns;
    while (u->pid) {
        pid_t r = waitpid(u->pid, &u->status, WNOHANG);
        if (r == u->pid || (r < 0 && errno != EINTR))
            u->pid = 0;
        else if (zc_now_ns() >= until)
            return false;
        else
            usleep(5000);
    }
    return true;
}

/* One message. 0 or less: nobody has the other end. */
static ssize_t upgrade_hear(struct upgrade *u, char text[ZC_UPGRADE_WORDS])
{
    ssize_t n = recv(u->sock, text, ZC_UPGRADE_WORDS - 1, 0);
    text[ZC_MAX(n, (ssize_t)0)] = '\0';
    return n;
}

/* Ends a new daemon that did not take over. It may write to the cache as long as it has the socket
   open. False: it does not end. */
static bool upgrade_kill(struct upgrade *u)
{
    struct pollfd p = {.fd = u->sock, .events = POLLIN};
    int64_t until = zc_now_ns() + UPGRADE_END_NS;
    char text[ZC_UPGRADE_WORDS];
    if (u->group <= 0)
        return true;
    kill(-u->group, SIGKILL);
    while (zc_now_ns() < until) {
        if (poll(&p, 1, UPGRADE_LOOK_MS) > 0 && upgrade_hear(u, text) <= 0)
            return true;
    }
    return false;
}

/* After that only the command is left to end; the new daemon is in a session of its own. */
static bool upgrade_end(struct upgrade *u)
{
    bool ended = u->gone || upgrade_kill(u);
    if (!upgrade_ended(u, UPGRADE_END_NS)) {
        kill(u->pid, SIGKILL);
        upgrade_ended(u, UPGRADE_END_NS);
    }
    if (u->sock >= 0)
        close(zc_steal_fd(&u->sock));
    if (u->said >= 0)
        close(zc_steal_fd(&u->said));
    return ended;
}

/* ------------------------------------------------------------------ listening to it */

/* The message of a command that failed: its first line that is no note. */
static int upgrade_why(struct upgrade *u, struct zc_error *err)
{
    static const char own[] = "zcache: ", note[] = "zcache: note:";
    char text[4096], *rest = NULL;
    ssize_t n = pread(u->said, text, sizeof(text) - 1, 0);
    text[ZC_MAX(n, (ssize_t)0)] = '\0';
    for (char *s = strtok_r(text, "\n", &rest); s; s = strtok_r(NULL, "\n", &rest)) {
        if (strncmp(s, note, strlen(note)) == 0)
            continue;
        s += strncmp(s, own, strlen(own)) == 0 ? strlen(own) : 0;
        return zc_error_set(err, -EIO, "the new program failed: %.900s", s);
    }
    if (u->pid == 0 && WIFSIGNALED(u->status))
        return zc_error_set(err, -EIO, "the new program was ended by signal %d (%s)",
                            WTERMSIG(u->status), strsignal(WTERMSIG(u->status)));
    return zc_error_set(err, -EIO, "the new program ended without a message");
}

static bool upgrade_is_serving(const struct zc_daemon *d)
{
    return d->exit_fuse != NULL;
}

/* Waits for the next word of the new daemon. */
static int upgrade_listen(struct upgrade *u, char text[ZC_UPGRADE_WORDS], struct zc_error *err)
{
    struct pollfd p = {.fd = u->sock, .events = POLLIN};
    while (poll(&p, 1, UPGRADE_LOOK_MS) <= 0) {
        if (!u->given && !upgrade_is_serving(u->d))
            return zc_error_set(err, -ECANCELED, "the mount is ending");
        if (zc_now_ns() >= u->until)
            return zc_error_set(err, -ETIMEDOUT, "the new program was not ready in time%s",
                                u->given ? "" : " (--timeout)");
    }
    if (upgrade_hear(u, text) > 0)
        return 0;
    upgrade_ended(u, UPGRADE_END_NS); /* what it has to say comes by its command */
    return upgrade_why(u, err);
}

static int upgrade_other_way(const char *text, struct zc_error *err)
{
    return zc_error_set(err, -EPROTO,
                        "the new program upgrades in another way ('%s'): unmount and mount again",
                        text);
}

/* ------------------------------------------------------------------ coming to rest */

/* Serves on. */
static void upgrade_go_on(struct zc_daemon *d)
{
    zc_fuse_go_on(d->fuse);
    if (d->stage)
        zc_stage_thaw(d->stage);
    zc_daemon_gate_go_on(d);
}

/* A file that is on its way to the store, for the message. */
static int rest_file(void *user, const struct zc_staged_info *i)
{
    snprintf(user, ZC_UPGRADE_PATH, "%s", i->path);
    return i->sent > 0;
}

/* Why it does not come to rest. */
static int rest_why(const struct zc_daemon *d, int r, struct zc_error *err)
{
    char path[ZC_UPGRADE_PATH] = "";
    if (r == -ECANCELED)
        return zc_error_set(err, r, "the mount is ending");
    if (r == -EINPROGRESS)
        return zc_error_set(err, r,
                            "a client of a gateway has not got its whole answer, or sends a file: "
                            "try again later, or with a longer --timeout");
    if (r == -EAGAIN)
        return zc_error_set(err, r,
                            "a program reads a folder that is still being listed: try "
                            "again later");
    if (r == -ETXTBSY)
        return zc_error_set(err, r,
                            "a program has mapped a file for writing that it has closed, "
                            "while others read it: try again when it has ended");
    if (r != -ETIMEDOUT && r != -EBUSY)
        return zc_error_set(err, r, "cannot note what is open: %s", strerror(-r));
    if (d->stage)
        zc_stage_each(d->stage, rest_file, path);
    return *path ? zc_error_set(err, r, "the store takes long for '%.300s': try again later", path)
                 : zc_error_set(err, r,
                                "the store has not answered all requests of programs: try "
                                "again later");
}

static int rest_save(struct upgrade *u)
{
    struct zc_daemon *d = u->d;
    struct zc_state s;
    bool view = zc_view_is_on(d->view),
         gates = !u->keeper; /* whose address may end with this process */
    int r = zc_state_save(&s);
    if (r < 0)
        return r;
    zc_daemon_state(d, &s, &view, &gates);
    zc_fetch_state(d->fetch, &s);
    zc_vfs_state(d->vfs, &s);
    zc_fuse_save(d->fuse, &s);
    if (gates)
        zc_daemon_gate_state(d, &s);
    free(u->sockets);
    u->sockets = zc_state_fds(&s, &u->n_sockets);
    return zc_state_saved(&s);
}

/* After the requests of the gateways' clients, which may be for programs' files, or wait for the store. */
static int rest_mount(struct upgrade *u)
{
    struct zc_daemon *d = u->d;
    int r = d->stage ? zc_stage_freeze(d->stage, zc_now_ns() + UPGRADE_SENT_NS) : 0;
    if (r < 0)
        return r;
    int64_t now = zc_now_ns(), until = now + UPGRADE_REST_NS;
    r = zc_fuse_hold(d->fuse, d->stage ? now + UPGRADE_SOON_NS : until);
    if (r == -ETIMEDOUT && d->stage) { /* a rename may wait for a commit that has to begin first */
        zc_stage_thaw(d->stage);
        r = zc_fuse_hold(d->fuse, until);
    }
    if (r == 0 && d->stage) /* what the last requests have begun */
        r = zc_stage_freeze(d->stage, until);
    r = r < 0 ? r : rest_save(u);
    if (r < 0)
        upgrade_go_on(d);
    return r;
}

/* What the new daemon needs, once nothing moves any more; or negative errno, and all goes on. */
static int rest_try(struct upgrade *u, int64_t clients_ns)
{
    /* An unmount waits for the end of the upgrade. */
    int r =
        upgrade_is_serving(u->d) ? zc_daemon_gate_hold(u->d, zc_now_ns() + clients_ns) : -ECANCELED;
    if (r == 0)
        r = rest_mount(u);
    if (r < 0)
        zc_daemon_gate_go_on(u->d);
    return r;
}

static void rest_pause(struct zc_daemon *d, int64_t until_ns)
{
    while (zc_now_ns() < until_ns && upgrade_is_serving(d))
        usleep(UPGRADE_LOOK_MS * 1000);
}

static int upgrade_rest(struct upgrade *u, struct zc_error *err)
{
    zc_view_end(u->d->view);
    int64_t began = zc_now_ns(), clients = UPGRADE_REST_NS;
    int r = rest_try(u, clients);
    while (r < 0 && r != -ECANCELED) {
        /* Programs have not waited for a client of a gateway. */
        int64_t now = zc_now_ns(), times = r == -EINPROGRESS ? 1 : UPGRADE_PAUSE,
                pause = times * (now - began) + UPGRADE_PAUSE_NS;
        if (now + pause >= u->until)
            break;
        rest_pause(u->d, now + pause);
        began = zc_now_ns();
        clients = ZC_MIN(r == -EINPROGRESS ? 2 * clients : clients, UPGRADE_CLIENTS_NS);
        r = rest_try(u, clients);
    }
    if (r < 0 && !u->given)
        zc_view_again(u->d->view);
    u->state = r;
    return r < 0 ? rest_why(u->d, r, err) : 0;
}

/* ------------------------------------------------------------------ handing on */

static int upgrade_send_all(const struct upgrade *u, const int fd[ZC_UPGRADE_FDS])
{
    int r = 0;
    for (size_t at = 0, n; at < u->n_sockets && r == 0; at += n) {
        n = ZC_MIN((size_t)u->n_sockets - at, (size_t)ZC_WORDS_FDS);
        r = zc_words_send(u->sock, ZC_UPGRADE_SOCKETS, u->sockets + at, n);
    }
    return r < 0 ? r : zc_words_send(u->sock, "give", fd, ZC_UPGRADE_FDS);
}

/* From here on this daemon changes nothing in the cache, and is no node of the cluster any more. */
static int upgrade_give(struct upgrade *u, struct zc_error *err)
{
    struct zc_daemon *d = u->d;
    int r = upgrade_rest(u, err);
    if (r < 0)
        return r;
    if (d->cluster && !u->given)
        zc_daemon_cluster_quit(d);
    u->given = true;
    zc_ctl_hold(d->ctl, true);
    u->until = zc_now_ns() + ZC_MIN(u->timeout, UPGRADE_LOAD_NS);
    const int fd[ZC_UPGRADE_FDS] = {zc_cache_hand_over(d->cache), u->state,
                                    zc_fuse_device(d->fuse)};
    r = upgrade_send_all(u, fd);
    return r < 0 ? zc_error_set(err, r, "the new program has ended") : 0;
}

/* The new daemon has all that there is, and may begin. */
static int upgrade_go(struct upgrade *u, struct zc_error *err)
{
    char text[ZC_UPGRADE_WORDS];
    int r = upgrade_listen(u, text, err);
    if (r == 0 && sscanf(text, ZC_UPGRADE_RESTORED, &u->successor) != 1)
        r = upgrade_other_way(text, err);
    if (r == 0 && zc_words_send(u->sock, "go", NULL, 0) < 0)
        r = zc_error_set(err, -EPIPE, "the new program has ended");
    if (r < 0)
        return r;
    u->gone = true;
    u->until = zc_now_ns() + UPGRADE_LOAD_NS;
    r = upgrade_listen(u, text, err);
    if (r < 0)
        zc_error_prefix(err, "the mount has ended; mount again");
    return r;
}

/* ------------------------------------------------------------------ the whole */

static int upgrade_try(struct upgrade *u, const char *program, int64_t timeout_ns,
                       struct zc_error *err)
{
    char text[ZC_UPGRADE_WORDS], ready[ZC_UPGRADE_WORDS];
    snprintf(ready, sizeof(ready), ZC_UPGRADE_READY, ZC_STATE_FORMAT);
    u->sock = u->said = -1;
    u->pid = u->group = u->successor = 0; /* those of the try before have ended */
    u->timeout = timeout_ns;
    u->until = zc_now_ns() + timeout_ns;
    int r = upgrade_start(u, program, err);
    if (r == 0)
        r = upgrade_listen(u, text, err);
    if (r == 0 && strcmp(text, ready) != 0)
        r = upgrade_other_way(text, err);
    if (r == 0)
        r = upgrade_give(u, err);
    if (r == 0)
        r = upgrade_go(u, err);
    u->ended = upgrade_end(u);
    return r;
}

/* What this release cannot hand on, with what helps. */
static int upgrade_refuse(const struct zc_daemon *d, struct zc_error *err)
{
    const struct zc_plan *p = d->cfg->plan;
    const char *why = d->cfg->device >= 0 ? "another program made the mount"
                      : getpid() == 1     ? "its container would end with the old process"
                      : p->o.foreground && !zc_notify_wanted()
                          ? "it runs in the foreground (--foreground)"
                      : p->args.context ? "the mount has options of SELinux"
                                        : NULL;
    return why ? zc_error_set(err, -EOPNOTSUPP, "%s: unmount and mount again", why) : 0;
}

/* The file that this daemon was started from, or what has its place by now. */
static int upgrade_program(char path[PATH_MAX], struct zc_error *err)
{
    int r = zc_proc_program(path);
    if (r < 0)
        return zc_error_set(err, r, "%s: %s", UPGRADE_OWN, strerror(-r));
    return access(path, X_OK) < 0
               ? zc_error_set(err, -errno, "'%.500s': %s; name the new program with --program",
                              path, strerror(errno))
               : 0;
}

static bool upgrade_is_own(const char *path)
{
    struct stat a, b;
    return stat(path, &a) == 0 && stat(UPGRADE_OWN, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

/* Another daemon has the mount, and this process ends. */
static void upgrade_leave(const struct upgrade *u)
{
    struct zc_daemon *d = u->d;
    if (u->keeper) {
        zc_info("the keeper has the mount");
    } else {
        zc_info("upgrade: process %d has the mount", u->successor);
        zc_keeper_free(d); /* the new one does the same */
        zc_notify("MAINPID=%d", u->successor);
    }
    d->replaced = true;
    zc_fuse_leave(d->fuse);
}

/* No daemon has the cache, but this one, which cannot add to it. */
static void upgrade_be_left(const struct upgrade *u, struct zc_error *err)
{
    if (u->state >= 0)
        upgrade_go_on(u->d);
    zc_ctl_hold(u->d->ctl, false);
    if (u->ended)
        zc_cache_left_over(u->d->cache);
    zc_error_prefix(err, "nothing new is cached until the next mount or upgrade");
    zc_err("upgrade: %s", err->text);
}

/* Whoever has the mount now goes on with it. */
static void upgrade_finish(struct upgrade *u, struct zc_error *err)
{
    if (u->gone)
        upgrade_leave(u);
    else if (u->given)
        upgrade_be_left(u, err);
    if (u->state >= 0)
        close(u->state);
    free(u->sockets);
}

static int upgrade_run(struct zc_daemon *d, const char *program, int64_t timeout_ns,
                       struct zc_error *err)
{
    struct upgrade u = {.d = d, .state = -1};
    struct zc_error trouble = {0};
    zc_info("upgrade: running '%s'", program);
    int r = upgrade_try(&u, program, timeout_ns, err);
    if (r < 0 && u.given && u.ended && !u.gone) {
        zc_warn("upgrade: %s; running this release again", err->text);
        close(zc_steal_fd(&u.state));
        upgrade_go_on(d); /* programs do not wait for it to start */
        if (upgrade_try(&u, UPGRADE_OWN, ZC_MAX(timeout_ns, UPGRADE_LOAD_NS), &trouble) < 0)
            zc_err("upgrade: %s", trouble.text);
    }
    upgrade_finish(&u, err);
    return r;
}

/* Waits for an upgrade that is under way. */
static int upgrade_lock(struct zc_daemon *d, int64_t timeout_ns, struct zc_error *err)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec += timeout_ns / ZC_NS_PER_S;
    return pthread_mutex_clocklock(&d->upgrading, CLOCK_MONOTONIC, &until) == 0
               ? 0
               : zc_error_set(err, -EALREADY, "another upgrade is under way; try again later");
}

/* Under `upgrading`. */
static int upgrade_locked(struct zc_daemon *d, const char *program, int64_t timeout_ns,
                          struct zc_error *err)
{
    if (d->replaced) /* meanwhile, which is what the caller wants */
        return 0;
    if (!upgrade_is_serving(d))
        return zc_error_set(err, -ECANCELED, "the mount is ending");
    int r = zc_upgrade_memory(err);
    if (r < 0)
        return r;
    if (pthread_rwlock_trywrlock(&d->changing) != 0)
        return zc_error_set(err, -EBUSY, "a source is being added or removed: try again later");
    r = upgrade_run(d, program, timeout_ns, err);
    pthread_rwlock_unlock(&d->changing);
    return r;
}

json_t *zc_daemon_upgrade(struct zc_daemon *d, const char *program, int64_t timeout_ns,
                          struct zc_error *err)
{
    char path[PATH_MAX];
    int r = upgrade_refuse(d, err);
    if (r == 0 && !program)
        r = upgrade_program(path, err);
    if (r < 0)
        return NULL;
    if (!program && upgrade_is_own(path))
        return json_pack("{s:b}", "current", true);
    if (upgrade_lock(d, timeout_ns, err) < 0)
        return NULL;
    r = upgrade_locked(d, program ? program : path, timeout_ns, err);
    pthread_mutex_unlock(&d->upgrading);
    return r < 0 ? NULL : json_pack("{s:b}", "current", false);
}

/* ------------------------------------------------------------------ the keeper */

/* The same, with the keeper in place of the new daemon, which comes later. */
static int keep_give(struct upgrade *u, struct zc_error *err)
{
    struct zc_daemon *d = u->d;
    char words[ZC_KEEPER_WORDS];
    zc_keeper_words(d, words);
    int r = zc_words_send(u->sock, words, NULL, 0);
    r = r < 0 ? zc_error_set(err, r, "the keeper has ended") : upgrade_give(u, err);
    return r < 0 ? r : upgrade_listen(u, words, err);
}

static bool keep_locked(struct zc_daemon *d, int sock)
{
    struct zc_error err = {0};
    struct upgrade u = {.d = d,
                        .state = -1,
                        .said = -1,
                        .sock = sock,
                        .keeper = true,
                        .ended = true,
                        .timeout = UPGRADE_LOAD_NS,
                        .until = zc_now_ns() + UPGRADE_LOAD_NS};
    u.gone = keep_give(&u, &err) == 0;
    if (!u.gone && !u.given) {
        zc_warn("the keeper does not get what is open: %s", err.text);
        /* It has the session, as after a kill, which costs programs less than an unmount. But a mount that ends
           meanwhile may have files to send. */
        if (upgrade_is_serving(d) && zc_keeper_holds(d))
            _exit(1);
    }
    upgrade_finish(&u, &err);
    return u.gone;
}

bool zc_daemon_keep(struct zc_daemon *d)
{
    struct zc_error err = {0};
    bool kept = false;
    /* Who stops a service of systemd wants its mount to end. */
    bool may = upgrade_is_serving(d) && zc_daemon_may_keep(d) && !zc_notify_wanted();
    zc_autoclose int sock = may ? zc_keeper_connect() : -1;
    if (sock < 0 || upgrade_lock(d, UPGRADE_LOAD_NS, &err) < 0)
        return false;
    if (!d->replaced && pthread_rwlock_trywrlock(&d->changing) == 0) {
        kept = keep_locked(d, sock);
        pthread_rwlock_unlock(&d->changing);
    }
    pthread_mutex_unlock(&d->upgrading);
    return kept;
}
