/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Creation of listening sockets, Unix and TCP. The Unix socket is created here instead of by
 * libmicrohttpd so that it never has the wrong permissions: bind(2) gives the socket file the mode
 * previously set with fchmod.
 */
#include "net/server/internal.h"

#include "base/text.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>

#define LISTEN_BACKLOG 512

/* ------------------------------------------------------------------ Unix sockets */

/* Creates a directory for sockets. An existing directory must belong to this user or to root,
 * because in /tmp any user could have created it. */
static int listen_mkdir(const char *dir, const char *name, struct zc_error *err)
{
    struct stat st;
    if (mkdir(dir, 0700) < 0 && errno != EEXIST)
        return zc_error_set(err, -errno, "cannot create the directory '%s' of %s: %s", dir, name,
                            strerror(errno));
    if (lstat(dir, &st) < 0)
        return zc_error_set(err, -errno, "cannot stat '%s': %s", dir, strerror(errno));
    if (!S_ISDIR(st.st_mode) || (st.st_uid != geteuid() && st.st_uid != 0) ||
        ((st.st_mode & 022) && !(st.st_mode & S_ISVTX)))
        return zc_error_set(
            err, -EPERM,
            "the directory '%s' of %s belongs to another user, or others may write to it", dir,
            name);
    return 0;
}

/* Creates the socket's parent and grandparent directories, because an unprivileged user may have no
 * run directory yet. If `shared` is set, other users may traverse the parent directory but not list
 * it. */
static int listen_make_dirs(const char *path, const char *name, bool shared, struct zc_error *err)
{
    zc_autofree char *dir = strdup(path);
    if (!dir)
        return zc_error_set(err, -ENOMEM, "no memory");
    char *slash = strrchr(dir, '/');
    if (!slash || slash == dir)
        return 0;
    *slash = 0;
    char *up = strrchr(dir, '/');
    if (up && up != dir) {
        *up = 0;
        struct stat st;
        if (stat(dir, &st) < 0 || strncmp(dir, "/tmp/", 5) == 0) {
            int r = listen_mkdir(dir, name, err);
            if (r < 0)
                return r;
        }
        *up = '/';
    }
    int r = listen_mkdir(dir, name, err);
    if (r == 0 && shared)
        chmod(dir, 0711);
    return r;
}

/* Returns the process that listens on the socket: 0 if there is none, or -1 if it is not visible in
 * this PID namespace. */
static pid_t listen_owner(const struct sockaddr_un *sa)
{
    struct ucred peer = {0};
    socklen_t n = sizeof(peer);
    zc_autoclose int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, (const struct sockaddr *)sa, sizeof(*sa)) < 0)
        return 0;
    getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &n);
    return peer.pid ? peer.pid : -1;
}

/* Listens at a path, and replaces any file there. Returns 0 or a negative errno. */
static int listen_at(int fd, const char *path, mode_t mode)
{
    struct sockaddr_un sa = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof(sa.sun_path))
        return -ENAMETOOLONG;
    memcpy(sa.sun_path, path, strlen(path));
    unlink(path);
    fchmod(fd, mode);
    if (bind(fd, (struct sockaddr *)&sa, sizeof(sa)) < 0 || chmod(path, mode) < 0 ||
        listen(fd, LISTEN_BACKLOG) < 0)
        return -errno;
    return 0;
}

/* Replaces a live socket by a rename, so that clients find a listener at every moment. /proc/net/unix
 * keeps the name of the bind, by whose last component commands find a daemon whose socket was removed.
 * The socket therefore has its final name in a temporary directory. The path through /proc fits into
 * a socket address, however long that directory's own path is. */
static int listen_replace(int fd, const char *path, mode_t mode)
{
    zc_autofree char *temp = zc_text_format("%s.new", path);
    if (!temp)
        return -ENOMEM;
    if (mkdir(temp, 0700) < 0 && errno != EEXIST) /* a killed process may have left it */
        return -errno;
    zc_autoclose int dir = open(temp, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (dir < 0)
        return -errno;
    zc_autofree char *bound = zc_text_format("/proc/self/fd/%d/%s", dir, basename(path));
    int r = bound ? listen_at(fd, bound, mode) : -ENOMEM;
    if (r == 0 && rename(bound, path) < 0)
        r = -errno;
    unlinkat(dir, basename(path), 0);
    rmdir(temp);
    return r;
}

int server_listen_unix(const struct zc_server_config *cfg, struct zc_error *err)
{
    struct sockaddr_un sa = {.sun_family = AF_UNIX};
    const char *path = cfg->path, *name = cfg->name;
    mode_t mode = cfg->shared ? 0666 : 0600;
    int r = listen_make_dirs(path, name, cfg->shared, err);
    if (r < 0)
        return r;
    if (strlen(path) >= sizeof(sa.sun_path))
        return zc_error_set(err, -ENAMETOOLONG,
                            "the path '%s' of %s is too long; XDG_RUNTIME_DIR is too deep", path,
                            name);
    strcpy(sa.sun_path, path);

    pid_t other = listen_owner(&sa);
    if (other && other != cfg->replaces)
        return zc_error_set(err, -EADDRINUSE, "another daemon listens on %s '%s'", name, path);

    zc_autoclose int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return zc_error_set(err, -errno, "cannot create a socket for %s: %s", name,
                            strerror(errno));
    r = other ? listen_replace(fd, path, mode) : listen_at(fd, path, mode);
    if (r < 0)
        return zc_error_set(err, r, "cannot listen on %s '%s': %s", name, path, strerror(-r));
    return zc_steal_fd(&fd);
}

/* ------------------------------------------------------------------ TCP */

int server_listen_tcp(const struct sockaddr *bind_to, const char *name, uint16_t *port,
                      struct zc_error *err)
{
    union {
        struct sockaddr sa;
        struct sockaddr_in in;
        struct sockaddr_in6 in6;
    } a = {0};
    bool ipv6 = bind_to->sa_family == AF_INET6;
    socklen_t n = ipv6 ? sizeof(a.in6) : sizeof(a.in);
    int one = 1, off = 0;
    memcpy(&a, bind_to, n);
    unsigned requested = ntohs(ipv6 ? a.in6.sin6_port : a.in.sin_port);
    zc_autoclose int fd = socket(a.sa.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return zc_error_set(err, -errno, "cannot create a socket for %s: %s", name,
                            strerror(errno));
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    if (ipv6) /* accept IPv4 too, regardless of the system's default */
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof(off));
    if (bind(fd, &a.sa, n) < 0 || listen(fd, LISTEN_BACKLOG) < 0)
        return zc_error_set(err, -errno, "cannot listen for %s on port %u: %s", name, requested,
                            strerror(errno));
    if (getsockname(fd, &a.sa, &n) < 0)
        return zc_error_set(err, -errno, "cannot read the address of the socket for %s: %s", name,
                            strerror(errno));
    *port = ntohs(ipv6 ? a.in6.sin6_port : a.in.sin_port);
    return zc_steal_fd(&fd);
}
