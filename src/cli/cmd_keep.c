/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `zcache keep`, the keeper: it holds mounts open while no daemon serves them. A daemon that is
 * told to stop hands over the same state as in `zcache upgrade` (daemon/handover/predecessor.c),
 * and the next daemon takes it over. Applications block in the kernel meanwhile. The protocol is:
 *
 *     daemon:  "keep 10 HASH 0:53 /mnt/data" protocol version, hash of options and sources,
 *                                            device number and path; then the messages of
 *                                            daemon/handover/successor.c up to "give"
 *     keeper:  "kept"                        the daemon then exits
 *     next:    "take /mnt/data"
 *     keeper:  "kept", "busy" or "none"      after "kept", the keeper acts as the old daemon
 *     next:    "ready 10 HASH"               if both match, it receives the state; otherwise
 *                                            the keeper unmounts
 *     next:    "drop"                        it cannot take over; the keeper unmounts
 *
 * Because a daemon may be killed, it gives the keeper its FUSE session as soon as it starts
 * serving, with "hold" instead of "give". It keeps that connection open, so the keeper notices its
 * death. "free" cancels this arrangement.
 *
 * If the next daemon exits before "restored", the keeper offers the state again. The keeper does
 * not interpret the state, so it may be an older release than the daemons.
 */
#include "cli/cli.h"
#include "control/client/ctl_path.h"
#include "control/client/mntinfo.h"
#include "control/client/place.h"
#include "daemon/daemon.h"

#include "base/list.h"
#include "base/log.h"
#include "base/proc.h"
#include "base/fd_message.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

#define KEEP_PEERS 64 /* maximum number of concurrent connections */
/* A mount is abandoned after KEEP_KILLS daemon crashes within KEEP_KILLS_NS, because the same
 * pending request may be crashing every daemon. */
#define KEEP_KILLS 5
#define KEEP_KILLS_NS (600 * ZC_NS_PER_S)
#define KEEP_SEND_S 5 /* send timeout, in case a daemon does not read */
#define KEEP_LIMIT_NS (120 * ZC_NS_PER_S)
#define KEEP_MESSAGE_MAX (PATH_MAX + 120)

static const struct zc_opt keep_rows[] = {
    {"limit", 0, ZC_OPT_DURATION, ZC_CLI(limit), "TIME",
     "How long applications wait for the next daemon. After that the mount is unmounted, and their "
     "system calls fail. Default: 2m.",
     (uint64_t)ZC_NS_PER_S, 24 * 3600 * (uint64_t)ZC_NS_PER_S},
};
const struct zc_opt_table zc_keep_table = {keep_rows, ZC_ARRAY_SIZE(keep_rows)};

/* A handover message, stored for replay to the next daemon. */
struct keep_part {
    struct zc_list link;
    char message[80];
    int fd[ZC_FD_MESSAGE_MAX_FDS];
    int n;
};

struct keep_mount {
    struct zc_list link;  /* in keeper.mounts */
    struct zc_list parts; /* list of struct keep_part */
    unsigned major, minor;
    char *path;
    char session[80]; /* protocol version and configuration hash */
    int device;       /* /dev/fuse, from the last message; -1 until then */
    int taker;        /* connection to the daemon that is handling the mount, or -1 */
    int64_t until_ns; /* deadline after which the mount is abandoned */
    bool seen;        /* the keeper has seen the mount at its path */
    bool given;       /* the daemon has handed over its state */
    bool served;      /* the daemon on `taker` is serving the mount */
};

/* The times of the most recent daemon crashes of one mount. */
struct keep_kills {
    struct zc_list link; /* in keeper.kills */
    int64_t at_ns[KEEP_KILLS];
    char path[];
};

struct keeper {
    struct zc_list mounts, kills;
    struct pollfd of[2 + KEEP_PEERS]; /* the signalfd, the listener, the connections by age */
    nfds_t n;
    int64_t limit;
};

/* ------------------------------------------------------------------ mounts */

static void keep_free(struct keep_mount *m)
{
    zc_list_drain (struct keep_part, p, &m->parts, link) {
        for (int i = 0; i < p->n; i++)
            close(p->fd[i]);
        free(p);
    }
    zc_list_del(&m->link);
    free(m->path);
    free(m);
}

static bool keep_is_seen(const struct keep_mount *m)
{
    zc_automnts struct zc_mnts mnts = {0};
    const struct zc_mnt *at = zc_mnts_read(&mnts, NULL) == 0 ? zc_mnts_at(&mnts, m->path) : NULL;
    bool seen = at && at->major == m->major && at->minor == m->minor;
    return seen;
}

/* Abandons a mount that no daemon takes over. Root unmounts first to free the mount point, and then
 * closes /dev/fuse, which fails the pending system calls. Other users need fusermount3, which may
 * access the mount, so they close /dev/fuse first. */
static void keep_abandon(struct keep_mount *m, const char *why)
{
    struct zc_error err = {0};
    zc_autofree char *path = keep_is_seen(m) ? strdup(m->path) : NULL;
    bool is_root = geteuid() == 0;
    zc_warn("%s: %s: unmounting", m->path, why);
    if (!is_root)
        keep_free(m);
    if (path && zc_place_unmount(path, ZC_UNMOUNT_DETACH, &err) < 0)
        zc_warn("%s", err.text);
    if (is_root)
        keep_free(m);
}

static struct keep_mount *keep_find(struct keeper *k, const char *path, int taker)
{
    zc_list_each (struct keep_mount, m, &k->mounts, link) {
        if (path ? strcmp(m->path, path) == 0 : m->taker == taker)
            return m;
    }
    return NULL;
}

/* Returns true if the mount has been unmounted. /dev/fuse reports that with POLLERR, but not while
 * a request is pending, so the mount table is checked too. */
static bool keep_is_gone(struct keep_mount *m)
{
    struct pollfd p = {.fd = m->device};
    bool seen = keep_is_seen(m), was = m->seen;
    m->seen = seen;
    return m->device >= 0 && ((was && !seen) || (poll(&p, 1, 0) == 1 && p.revents & POLLERR));
}

/* Drops mounts that were unmounted or have timed out. Returns the poll timeout until the next
 * check, in milliseconds, or -1 if no mount is held. */
static int keep_expire(struct keeper *k)
{
    int64_t now = zc_now_ns(), next = ZC_NS_PER_S;
    zc_list_each_safe (struct keep_mount, m, &k->mounts, link) {
        if (keep_is_gone(m))
            keep_free(m);
        else if (m->served)
            continue;
        else if (now >= m->until_ns)
            keep_abandon(m, "no daemon took it over in time");
        else
            next = ZC_MIN(next, m->until_ns - now);
    }
    return zc_list_empty(&k->mounts) ? -1 : (int)(next / ZC_NS_PER_MS) + 1;
}

/* ------------------------------------------------------------------ messages from daemons */

/* Handles the message "keep ...", with which a daemon starts a handover. */
static int keep_begin(struct keeper *k, int peer, const char *message)
{
    int at = 0;
    struct keep_mount *m = calloc(1, sizeof(*m));
    if (!m)
        return -ENOMEM;
    zc_list_init(&m->parts);
    m->device = -1;
    m->taker = peer;
    m->until_ns = zc_now_ns() + k->limit;
    char hash[sizeof(m->session) - 12];
    unsigned format;
    if (sscanf(message, "keep %u %67s %u:%u %n", &format, hash, &m->major, &m->minor, &at) == 4 &&
        at) {
        snprintf(m->session, sizeof(m->session), "%u %s", format, hash);
        m->path = strdup(message + at);
    }
    if (!m->path) {
        free(m);
        return -EPROTO;
    }
    zc_list_push_back(&k->mounts, &m->link);
    return 0;
}

/* Drops the other mounts at the path of `m`, whose messages are complete. But a daemon's "hold" can
 * arrive after the handover that it began later, and must not replace that. */
static void keep_replace(struct keeper *k, struct keep_mount *m)
{
    bool outdated = false;
    zc_list_each_safe (struct keep_mount, other, &k->mounts, link) {
        if (other == m || strcmp(other->path, m->path) != 0)
            continue;
        bool holds_again = m->served && other->major == m->major && other->minor == m->minor;
        if (holds_again && other->given && other->taker < 0)
            outdated = true;
        else if (!holds_again || other->device >= 0)
            keep_free(other);
    }
    if (outdated)
        keep_free(m);
}

/* Stores one message of a handover, and takes ownership of its descriptors. */
static int keep_add(struct keeper *k, struct keep_mount *m, const char *message, const int *fd,
                    int n)
{
    size_t len = strlen(message);
    struct keep_part *p = len < sizeof(p->message) ? calloc(1, sizeof(*p)) : NULL;
    if (!p) {
        for (int i = 0; i < n; i++)
            close(fd[i]);
        return -ENOMEM;
    }
    memcpy(p->message, message, len + 1);
    memcpy(p->fd, fd, (size_t)n * sizeof(*fd));
    p->n = n;
    zc_list_push_back(&m->parts, &p->link);
    m->served = strcmp(message, "hold") == 0;
    if (!m->served && strcmp(message, "give") != 0)
        return 0;
    m->device = p->fd[n - 1];
    bool given = !m->served;
    m->given = given;
    keep_replace(k, m);
    if (!given)
        return 0;
    int r = zc_fd_message_send(m->taker, "kept", NULL, 0);
    m->taker = -1;
    m->until_ns = zc_now_ns() + k->limit;
    zc_info("%s: held for the next daemon", m->path);
    return r;
}

static int keep_take(struct keeper *k, int peer, const char *path)
{
    struct keep_mount *m = keep_find(k, path, -1);
    if (m && m->taker >= 0 && !m->served)
        return zc_fd_message_send(peer, "busy", NULL, 0);
    if (!m || m->served || keep_is_gone(m))
        return zc_fd_message_send(peer, "none", NULL, 0);
    m->taker = peer;
    return zc_fd_message_send(peer, "kept", NULL, 0);
}

/* Replays the stored handover to the next daemon, if that daemon's `session` (protocol version and
 * configuration hash) matches. */
static int keep_give(struct keeper *k, struct keep_mount *m, const char *session)
{
    int r = 0, peer = m->taker;
    if (strcmp(session, m->session) != 0) {
        keep_abandon(m, "the next daemon has other options or other sources");
        return zc_fd_message_send(peer, "other", NULL, 0);
    }
    m->until_ns = zc_now_ns() + k->limit;
    zc_list_each (const struct keep_part, p, &m->parts, link)
        r = r ? r : zc_fd_message_send(m->taker, p->message, p->fd, (size_t)p->n);
    return r;
}

/* Receives and handles one message from a daemon. A negative result closes the connection. */
static int keep_receive(struct keeper *k, int peer)
{
    char message[KEEP_MESSAGE_MAX];
    int fd[ZC_FD_MESSAGE_MAX_FDS], n = zc_fd_message_receive(peer, message, sizeof(message), fd);
    struct keep_mount *m = keep_find(k, NULL, peer);
    if (n > 0 && m && m->device < 0)
        return keep_add(k, m, message, fd, n);
    for (int i = 0; i < n; i++)
        close(fd[i]);
    if (n != 0)
        return n < 0 ? n : -EPROTO;
    if (!m && strncmp(message, "keep ", 5) == 0)
        return keep_begin(k, peer, message);
    if (!m && strncmp(message, "take ", 5) == 0)
        return keep_take(k, peer, message + 5);
    if (!m)
        return strcmp(message, "moved") == 0 ? 0 : -EPROTO; /* the mount is no longer held */
    if (strncmp(message, "ready ", 6) == 0)
        return keep_give(k, m, message + 6);
    if (strncmp(message, "restored ", 9) == 0) {
        zc_info("%s: taken over by the next daemon", m->path);
        keep_free(m);
        return zc_fd_message_send(peer, "go", NULL, 0);
    }
    if (strcmp(message, "free") == 0) {
        keep_free(m);
        return 0;
    }
    if (strcmp(message, "drop") != 0)
        return -EPROTO;
    keep_abandon(m, "the next daemon cannot take it over");
    return 0;
}

/* ------------------------------------------------------------------ connections */

/* Records a daemon crash for the mount at `path`. Returns true if there have been too many
 * recently. */
static bool keep_kill(struct keeper *k, const char *path)
{
    struct keep_kills *found = NULL;
    int64_t now = zc_now_ns();
    zc_list_each (struct keep_kills, s, &k->kills, link)
        found = strcmp(s->path, path) == 0 ? s : found;
    if (!found) {
        found = calloc(1, sizeof(*found) + strlen(path) + 1);
        if (!found)
            return false;
        strcpy(found->path, path);
        zc_list_push_back(&k->kills, &found->link);
    }
    memmove(found->at_ns + 1, found->at_ns, sizeof(found->at_ns) - sizeof(found->at_ns[0]));
    found->at_ns[0] = now;
    int64_t first = found->at_ns[KEEP_KILLS - 1];
    return first && now - first < KEEP_KILLS_NS;
}

static void keep_hang_up(struct keeper *k, nfds_t i)
{
    struct keep_mount *m = keep_find(k, NULL, k->of[i].fd);
    bool served = m && m->served;
    if (m) {
        m->taker = -1;
        m->served = false;
    }
    /* Drop the mount if the handover was incomplete, or if it was unmounted as its daemon
     * exited. */
    if (m && (m->device < 0 || keep_is_gone(m))) {
        keep_free(m);
    } else if (served && keep_kill(k, m->path)) {
        keep_abandon(m, "its daemons are killed repeatedly");
    } else if (served) {
        m->until_ns = zc_now_ns() + k->limit;
        zc_warn("%s: its daemon was killed; held for the next one", m->path);
    }
    close(k->of[i].fd);
    k->n--;
    memmove(k->of + i, k->of + i + 1, (k->n - i) * sizeof(*k->of));
}

static void keep_accept(struct keeper *k)
{
    const struct timeval timeout = {.tv_sec = KEEP_SEND_S};
    struct ucred cred = {0};
    socklen_t len = sizeof(cred);
    int peer = accept4(k->of[1].fd, NULL, NULL, SOCK_CLOEXEC);
    if (peer < 0)
        return;
    if (k->n == ZC_ARRAY_SIZE(k->of) ||
        getsockopt(peer, SOL_SOCKET, SO_PEERCRED, &cred, &len) < 0 || cred.uid != geteuid()) {
        close(peer);
        return;
    }
    setsockopt(peer, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    k->of[k->n++] = (struct pollfd){.fd = peer, .events = POLLIN};
}

/* Handles one event of the oldest connection that has any. A keeper that has fallen behind thus
 * learns of a daemon's messages and of its death before it answers the next daemon. */
static void keep_step(struct keeper *k)
{
    nfds_t i = 2;
    while (i < k->n && !k->of[i].revents)
        i++;
    if (i == k->n && k->of[1].revents)
        keep_accept(k);
    else if (i < k->n && keep_receive(k, k->of[i].fd) < 0)
        keep_hang_up(k, i);
}

/* Runs the event loop until a signal arrives, then releases all mounts. */
static void keep_serve(struct keeper *k)
{
    while (!k->of[0].revents) {
        if (poll(k->of, k->n, keep_expire(k)) > 0)
            keep_step(k);
    }
    zc_list_each_safe (struct keep_mount, m, &k->mounts, link) {
        if (m->served)
            keep_free(m); /* it is still served, and a later keeper may hold it */
        else
            keep_abandon(m, "the keeper is stopping");
    }
    zc_list_drain (struct keep_kills, one, &k->kills, link)
        free(one);
}

/* ------------------------------------------------------------------ the command */

static int keep_listen(const char *path, struct zc_error *err)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    zc_path_make_parents(path, 0700);
    if (strlen(path) >= sizeof(at.sun_path))
        return zc_error_set(err, -ENAMETOOLONG, "the path of the socket is too long: %s", path);
    strcpy(at.sun_path, path);
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, (struct sockaddr *)&at, sizeof(at)) == 0) {
        close(fd);
        return zc_error_set(err, -EADDRINUSE, "another keeper is already listening on %s", path);
    }
    unlink(path);
    mode_t old_umask = umask(0177);
    bool bound = fd >= 0 && bind(fd, (struct sockaddr *)&at, sizeof(at)) == 0;
    umask(old_umask);
    if (bound && listen(fd, KEEP_PEERS) == 0)
        return fd;
    zc_error_set(err, -errno, "cannot listen at %s: %s", path, strerror(errno));
    if (fd >= 0)
        close(fd);
    return err->code;
}

/* Returns the socket's default path, which the caller frees, or NULL with a message. */
static char *keep_default_socket(struct zc_error *err)
{
    zc_path_make_parents(ZC_KEEPER_SOCKET, 0700);
    zc_autofree char *directory = strdup(ZC_KEEPER_SOCKET), *control = NULL;
    if (directory)
        *strrchr(directory, '/') = '\0';
    bool usable = directory && access(directory, W_OK | X_OK) == 0;
    if (!usable && !(control = zc_ctl_choose("", err)))
        return NULL;
    char *path = usable ? strdup(ZC_KEEPER_SOCKET) : zc_keeper_user_socket(control);
    if (!path)
        zc_error_set(err, -ENOMEM, "out of memory");
    return path;
}

int zc_cmd_keep(struct zc_cli *c)
{
    if (c->args.n_pos > 1)
        return zc_cli_usage(c, "keep takes one SOCKET at most");
    zc_autofree char *usual = c->args.n_pos ? NULL : keep_default_socket(&c->err);
    const char *path = c->args.n_pos ? c->args.pos[0] : usual;
    if (!path)
        return c->err.code;
    struct keeper k = {.n = 2, .limit = c->limit ? c->limit : KEEP_LIMIT_NS};
    sigset_t set;
    zc_list_init(&k.mounts);
    zc_list_init(&k.kills);
    zc_proc_raise_file_limit();
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    sigprocmask(SIG_BLOCK, &set, NULL);
    int fd = keep_listen(path, &c->err);
    if (fd < 0)
        return fd;
    k.of[0] = (struct pollfd){.fd = signalfd(-1, &set, SFD_CLOEXEC), .events = POLLIN};
    k.of[1] = (struct pollfd){.fd = fd, .events = POLLIN};
    zc_log_set_level(ZC_LOG_INFO);
    zc_info("holds mounts for %s", path);
    keep_serve(&k);
    unlink(path);
    return 0;
}
