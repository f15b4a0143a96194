/* SPDX-License-Identifier: Apache-2.0 */
/* Service notifications to systemd, using the protocol of sd_notify(3). */
#include "daemon/daemon.h"

#include "base/log.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>

bool zc_notify_wanted(void)
{
    const char *path = getenv("NOTIFY_SOCKET");
    return path && *path;
}

void zc_notify(const char *fmt, ...)
{
    struct sockaddr_un sa = {.sun_family = AF_UNIX};
    const char *path = getenv("NOTIFY_SOCKET");
    size_t len = path ? strlen(path) : 0;
    char text[1024];
    if (len == 0 || len >= sizeof(sa.sun_path))
        return;
    memcpy(sa.sun_path, path, len);
    if (path[0] == '@')
        sa.sun_path[0] = 0;
    va_list ap;
    va_start(ap, fmt);
    int n = vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    zc_autoclose int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || n < 0 ||
        sendto(fd, text, ZC_MIN((size_t)n, sizeof(text) - 1), MSG_NOSIGNAL, (struct sockaddr *)&sa,
               (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len)) < 0)
        zc_warn("cannot notify systemd of the service's state: %s", strerror(errno));
}
