/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lookup of a daemon whose control socket has been unlinked, for example by the removal of its
 * directory. /proc/net/unix still lists the socket's path and inode, and the process that has this
 * inode open is the daemon.
 */
#include "control/client/target.h"

#include "base/proc.h"
#include "control/client/ctl_path.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define LOST_LISTENS 0x10000 /* the "listening" flag in /proc/net/unix */

/* Returns the inode of the listening socket whose path contains `part` and ends with `tail`, or 0 if
 * there is none. */
static unsigned long lost_inode(const char *part, const char *tail)
{
    unsigned long found = 0;
    size_t n = strlen(tail);
    zc_autofree char *text = zc_proc_text("/proc/net/unix");
    for (char *rest = text, *line; (line = strsep(&rest, "\n"));) {
        unsigned long flags, inode;
        size_t len = strlen(line);
        if (len > n && strcmp(line + len - n, tail) == 0 && strstr(line, part) &&
            sscanf(line, "%*s %*s %*s %lx %*s %*s %lu", &flags, &inode) == 2 &&
            (flags & LOST_LISTENS))
            found = inode;
    }
    return found;
}

bool zc_target_listens(const char *socket)
{
    /* A daemon that has taken over has bound its socket through /proc (net/server/listen.c). */
    const char *name = strrchr(socket, '/');
    return lost_inode("", socket) || (name && lost_inode(" /proc/self/fd/", name));
}

/* Returns the process of user `uid` that has the socket inode open, or 0 if none is visible. */
static pid_t lost_process(uid_t uid, unsigned long inode)
{
    char socket[40], path[40], link[PATH_MAX];
    struct stat st;
    pid_t found = 0;
    snprintf(socket, sizeof(socket), "socket:[%lu]", inode);
    DIR *all = opendir("/proc");
    for (pid_t pid; (pid = zc_proc_next(&all));) {
        snprintf(path, sizeof(path), "/proc/%d", (int)pid);
        if (!found && stat(path, &st) == 0 && st.st_uid == uid && zc_proc_uses(pid, socket, link))
            found = pid;
    }
    return found;
}

pid_t zc_target_lost(const struct zc_mnts *mnts, const struct zc_mnt *m)
{
    pid_t pid = 0;
    for (size_t i = 0; i < mnts->n && !pid; i++) {
        const struct zc_mnt *e = &mnts->m[i];
        if (e->server || e->major != m->major || e->minor != m->minor)
            continue;
        zc_autofree char *path = zc_ctl_path_of(m->uid, e->point, ZC_CTL_PLACES - 1);
        unsigned long inode = path ? lost_inode("", strrchr(path, '/')) : 0;
        pid = inode ? lost_process(m->uid, inode) : 0;
    }
    return pid;
}
