/* SPDX-License-Identifier: Apache-2.0 */
/* Checks whether another process uses a backing file or has changed it. That process may be an
 * application that maps the file, or the other daemon of a handover (handover.c). */
#include "data/cache/cache_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>

int cache_lock_exclusive(int fd)
{
    /* If another process opens the file while the lease is held, the kernel sends a signal. Select
     * SIGURG, which is ignored by default. */
    return fcntl(fd, F_SETSIG, SIGURG) < 0 || fcntl(fd, F_SETLEASE, F_WRLCK) < 0 ? -errno : 0;
}

bool handover_file_shared(struct zc_cobj *o)
{
    if (o->shared && cache_lock_exclusive(o->fd) == 0) {
        fcntl(o->fd, F_SETLEASE, F_UNLCK);
        o->shared = false;
    }
    return o->shared;
}

bool handover_file_changed(const struct zc_cache *c, const struct stat *st)
{
    int64_t since = c->handover_ns;
    return since && st->st_ctim.tv_sec * ZC_NS_PER_S + st->st_ctim.tv_nsec >= since;
}

/* Each link that another cache adds or removes changes the ctime too. */
bool cache_is_changed(const struct zc_cache *c, const struct stat *st)
{
    if (st->st_ctim.tv_sec * ZC_NS_PER_S + st->st_ctim.tv_nsec < c->sealed_ns)
        return false;
    return !store_is_frozen(st) ||
           st->st_mtim.tv_sec * ZC_NS_PER_S + st->st_mtim.tv_nsec >= c->sealed_ns ||
           !offers_read_flag(c, OFFERS_HAVE_LINKS);
}
