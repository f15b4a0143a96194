/* SPDX-License-Identifier: Apache-2.0 */
/* The daemon's side of the keeper protocol, which cli/cmd_keep.c describes, and the messages that
 * carry a mount to a keeper or a new daemon. */
#include "daemon/internal.h"
#include "base/release.h"
#include "daemon/frontend.h"

#include "base/digest.h"
#include "base/fd_message.h"
#include "base/host.h"
#include "base/lock.h"
#include "base/text.h"
#include "control/client/ctl_path.h"
#include "control/client/mntinfo.h"
#include "fs/fuse/overlay.h"
#include "fs/vfs/view.h"

#include <errno.h>
#include <limits.h>
#include <linux/sockios.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/un.h>

#define KEEPER_TIMEOUT_S 10 /* for connecting, sending, and the answer to "take" */
/* The first word of a session ID. A keeper unmounts if the IDs of two daemons differ, so neither
 * this number nor the hash after it may change between releases. */
#define KEEPER_PROTOCOL 10

/* ------------------------------------------------------------------ connecting */

char *zc_keeper_user_socket(const char *control_socket)
{
    if (!control_socket)
        return NULL;
    int directory = (int)(strrchr(control_socket, '/') - control_socket);
    return zc_text_format("%.*s/keeper/socket", directory, control_socket);
}

/* Connects to a keeper that runs as this user. */
static int keeper_connect_at(const char *path)
{
    const struct timeval timeout = {.tv_sec = KEEPER_TIMEOUT_S};
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    struct ucred peer;
    socklen_t len = sizeof(peer);
    if (!path || strlen(path) >= sizeof(at.sun_path))
        return -ENOENT;
    memcpy(at.sun_path, path, strlen(path));
    zc_autoclose int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)) < 0 ||
        connect(fd, (const struct sockaddr *)&at, sizeof(at)) < 0 ||
        getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) < 0)
        return -errno;
    return peer.uid == geteuid() ? zc_steal_fd(&fd) : -EPERM;
}

int zc_keeper_connect(void)
{
    int fd = keeper_connect_at(ZC_KEEPER_SOCKET);
    for (unsigned place = 0; fd < 0 && fd != -EAGAIN && place < ZC_CTL_PLACES; place++) {
        zc_autofree char *control = zc_ctl_path_of(geteuid(), "", place);
        zc_autofree char *path = zc_keeper_user_socket(control);
        fd = keeper_connect_at(path);
    }
    return fd;
}

/* Decides about a new mount when the keeper does not answer. If a mount of ours is at the path, the
 * keeper may be holding it, and any access to it would block. */
static int keeper_is_silent(const char *mountpoint, struct zc_error *err)
{
    zc_automnts struct zc_mnts mnts = {0};
    const struct zc_mnt *m = zc_mnts_read(&mnts, NULL) == 0 ? zc_mnts_at(&mnts, mountpoint) : NULL;
    if (m && zc_mnt_is_ours(m))
        return zc_error_set(err, -ETIMEDOUT,
                            "the keeper has not answered for %d s, and may be holding the mount at "
                            "'%s': resume or restart the process 'zcache keep'",
                            KEEPER_TIMEOUT_S, mountpoint);
    fprintf(stderr,
            "zcache: note: the keeper has not answered for %d s; resume or restart the process "
            "'zcache keep'\n",
            KEEPER_TIMEOUT_S);
    return 0;
}

int zc_keeper_take(const char *mountpoint, struct zc_error *err)
{
    char message[PATH_MAX + 8];
    int ignored[ZC_FD_MESSAGE_MAX_FDS];
    zc_autoclose int fd = zc_keeper_connect();
    if (fd == -EAGAIN) /* its listen queue is full */
        return keeper_is_silent(mountpoint, err);
    snprintf(message, sizeof(message), "take %s", mountpoint);
    if (fd < 0 || zc_fd_message_send(fd, message, NULL, 0) < 0)
        return 0;
    if (poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, KEEPER_TIMEOUT_S * 1000) == 0)
        return keeper_is_silent(mountpoint, err);
    if (zc_fd_message_receive(fd, message, sizeof(message), ignored) != 0)
        return 0;
    if (strcmp(message, "busy") == 0)
        return zc_error_set(err, -EBUSY, "another daemon is just taking over the mount at '%s'",
                            mountpoint);
    return strcmp(message, "kept") == 0 ? zc_steal_fd(&fd) : 0;
}

void zc_keeper_session(struct zc_daemon *d, char out[ZC_KEEPER_SESSION])
{
    const struct zc_plan *p = d->cfg->plan;
    zc_autobuf struct zc_buf b = {0};
    char hex[ZC_DIGEST_HEX + 1];
    zc_buf_addf(&b, "%d %d %s\n%s\n%s\n%llu\n%s", p->args.noexec, p->o.allow_other,
                p->args.context ? p->args.context : "", d->cfg->cache_dir,
                p->o.cache_name ? p->o.cache_name : "", (unsigned long long)p->o.chunk_size,
                d->configured_sources);
    zc_digest_hex(hex, zc_digest_of(ZC_DAEMON_SEED, b.p, b.len));
    snprintf(out, ZC_KEEPER_SESSION, "%d %s", KEEPER_PROTOCOL, hex);
}

int zc_keeper_begin(struct zc_daemon *d)
{
    char session[ZC_KEEPER_SESSION], message[PATH_MAX + 120];
    unsigned major, minor;
    zc_autoclose int sock = zc_keeper_connect();
    if (sock < 0)
        return sock;
    zc_keeper_session(d, session);
    zc_fuse_device_number(d->fuse, &major, &minor);
    snprintf(message, sizeof(message), "keep %s %u:%u %s", session, major, minor,
             d->cfg->mountpoint);
    int r = zc_fd_message_send(sock, message, NULL, 0);
    return r < 0 ? r : zc_steal_fd(&sock);
}

/* ------------------------------------------------------------------ sending the mount */

void zc_daemon_record_state(struct zc_daemon *d, struct zc_state *record, bool *view, int *root)
{
    ZC_STATE(record, "kernel_view", *view);
    zc_state_socket(record, "covered_root", root);
    ZC_STATE(record, "takeovers", d->takeovers);
    if (record->loads)
        ZC_STATE_CHARS(record, "release", d->inherited.release);
    else
        zc_state_text(record, "release", &(char *){(char *)zc_release_number()});
}

static int send_descriptors(int sock, const int *fds, size_t n)
{
    int r = 0;
    for (size_t at = 0; at < n && r == 0; at += ZC_FD_MESSAGE_MAX_FDS)
        r = zc_fd_message_send(sock, ZC_UPGRADE_SOCKETS, fds + at,
                               ZC_MIN(n - at, (size_t)ZC_FD_MESSAGE_MAX_FDS));
    return r;
}

int zc_handover_send(struct zc_daemon *d, int sock, const struct zc_handover *h)
{
    struct zc_state s;
    zc_autoclose int root = -1;
    bool view = zc_fuse_is_covered(d->fuse, &root);
    uint32_t n;
    int r = zc_state_save(&s);
    if (r < 0)
        return r;
    zc_daemon_record_state(d, &s, &view, &root);
    zc_fuse_save_record(d->fuse, &s);
    zc_autofree int *fds = zc_state_fds(&s, &n);
    zc_autoclose int record = zc_state_saved(&s);
    r = record < 0 ? record : send_descriptors(sock, &record, 1);
    if (r == 0)
        r = send_descriptors(sock, fds, n);
    if (r == 0 && h)
        r = send_descriptors(sock, h->fds, h->n_fds);
    if (r < 0)
        return r;
    int device = zc_fuse_device(d->fuse);
    if (h)
        return zc_fd_message_send(sock, "give", (int[]){h->lock, h->state, device}, ZC_UPGRADE_FDS);
    return zc_fd_message_send(sock, "hold", (int[]){record, device}, ZC_UPGRADE_HELD);
}

/* ------------------------------------------------------------------ protection against a crash */

bool zc_daemon_may_keep(const struct zc_daemon *d)
{
    return !d->cfg->server && !d->cfg->supervisor && d->cfg->device < 0 &&
           !d->cfg->plan->args.context;
}

/* Returns the reason why the keeper cannot hold this mount after a crash, or NULL. */
static const char *keeper_obstacle(const struct zc_daemon *d)
{
    if (d->cfg->server)
        return ZC_FRONTEND_NO_MOUNT;
    if (d->cfg->supervisor)
        return "off: 'zcache run' does not restart its daemon";
    if (!zc_daemon_may_keep(d))
        return "off: another program made the mount, or it has SELinux options";
    if (!zc_fuse_resends(d->fuse))
        return "off: needs Linux 6.9 or later";
    /* Below an overlay, recovery must find the path of every inode, through the FUSE mount. */
    zc_autoclose int root = -1;
    if ((zc_fuse_is_covered(d->fuse, &root) && root < 0) ||
        (zc_vfs_has_views(d->vfs) && zc_in_user_namespace()))
        return "off: the kernel view is on";
    return NULL;
}

const char *zc_daemon_crash_recovery(const struct zc_daemon *d)
{
    const char *obstacle = keeper_obstacle(d);
    if (obstacle)
        return obstacle;
    if (geteuid() != 0 || zc_in_user_namespace())
        return "limited: without the host's root, open files and directories must be reopened";
    return "on";
}

/* Returns true if the connection to the keeper is still open. The keeper sends nothing on it, so
 * any poll event means that it has closed. */
static bool keeper_lives(const struct zc_daemon *d)
{
    zc_assert_locked(&d->keeper_lock);
    struct pollfd p = {.fd = d->keeper};
    return d->keeper > 0 && poll(&p, 1, 0) == 0;
}

/* Tells the keeper to release the session, and closes the connection. */
static void keeper_free(struct zc_daemon *d)
{
    zc_assert_locked(&d->keeper_lock);
    if (d->keeper <= 0)
        return;
    zc_fd_message_send(d->keeper, "free", NULL, 0);
    close(d->keeper);
    d->keeper = 0;
}

static void keeper_hold(struct zc_daemon *d)
{
    zc_assert_locked(&d->keeper_lock);
    bool may = !keeper_obstacle(d);
    if (!may || !keeper_lives(d))
        keeper_free(d);
    zc_autoclose int sock = d->keeper == 0 && may ? zc_keeper_begin(d) : -1;
    if (sock >= 0 && zc_handover_send(d, sock, NULL) == 0)
        d->keeper = zc_steal_fd(&sock);
}

void zc_keeper_hold(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->keeper_lock);
    if (!d->keeper_reserved)
        keeper_hold(d);
    bool holds = d->keeper > 0 && !d->keeper_reserved;
    pthread_mutex_unlock(&d->keeper_lock);
    if (holds)
        zc_fuse_record_versions(d->fuse);
}

void zc_keeper_renew(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->keeper_lock);
    keeper_free(d);
    pthread_mutex_unlock(&d->keeper_lock);
}

bool zc_keeper_reserve(struct zc_daemon *d)
{
    int unread = 0;
    pthread_mutex_lock(&d->keeper_lock);
    if (keeper_lives(d))
        ioctl(d->keeper, SIOCOUTQ, &unread);
    d->keeper_reserved = unread == 0;
    pthread_mutex_unlock(&d->keeper_lock);
    return unread == 0;
}

void zc_keeper_unreserve(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->keeper_lock);
    d->keeper_reserved = false;
    pthread_mutex_unlock(&d->keeper_lock);
}

bool zc_keeper_holds(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->keeper_lock);
    bool holds = keeper_lives(d);
    pthread_mutex_unlock(&d->keeper_lock);
    return holds;
}

void zc_keeper_free(struct zc_daemon *d)
{
    pthread_mutex_lock(&d->keeper_lock);
    keeper_free(d);
    d->keeper = -1;
    pthread_mutex_unlock(&d->keeper_lock);
}
