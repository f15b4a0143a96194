/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Calls into LMDB that survive a disk which cannot be read.
 *
 * LMDB reads its file through a map. Where the disk does not give a page, there is no call that
 * could fail: the kernel sends SIGBUS, which would end the mount. So the thread jumps out of LMDB,
 * back to where it went in. (To put zeros in the place of the page would be worse: LMDB follows
 * what it reads, and writes what follows from it.) What it had taken in LMDB stays taken, memory
 * and the writer's lock, so nobody goes in again: the index has given up.
 *
 * LMDB's table of readers is mapped, too, and its lock must not be left taken, as others may wait
 * for it. Therefore index.c has that table's pages kept in memory.
 */
#include "data/cache/index_priv.h"

#include "base/log.h"

#include <errno.h>
#include <setjmp.h>
#include <signal.h>

/* Where this thread jumps to; NULL: it is not in LMDB. */
static _Thread_local sigjmp_buf *volatile guard_out;
static struct sigaction guard_before;

static void guard_caught(int sig, siginfo_t *info, void *context)
{
    if (guard_out)
        siglongjmp(*guard_out, 1);
    /* Not for us: the access is made again, and meets what was there before. */
    sigaction(sig, &guard_before, NULL);
    if (info->si_code <= 0) /* but this was sent by a process */
        raise(sig);
}

void index_guard_install(void)
{
    struct sigaction is, sa = {.sa_sigaction = guard_caught, .sa_flags = SA_SIGINFO | SA_NODEFER};
    sigemptyset(&sa.sa_mask);
    if (sigaction(SIGBUS, NULL, &is) < 0 || is.sa_sigaction == guard_caught)
        return;
    guard_before = is;
    sigaction(SIGBUS, &sa, NULL);
}

/* Threads of other modules block all signals; this one would then end the process without a
   call. */
static void guard_unblock(void)
{
    static _Thread_local bool done;
    sigset_t set;
    if (done)
        return;
    sigemptyset(&set);
    sigaddset(&set, SIGBUS);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    done = true;
}

/* The disk could not be read: the index gives up. */
static void guard_lose(struct zc_index *x)
{
    if (atomic_exchange(&x->lost, true))
        return;
    pthread_mutex_lock(&x->lock);
    x->broken = true;
    pthread_cond_broadcast(&x->done);
    pthread_mutex_unlock(&x->lock);
    zc_err("%s: disk read error: the index is disabled", x->path);
}

int index_guarded(struct zc_index *x, int (*fn)(struct zc_index *x, void *arg), void *arg)
{
    sigjmp_buf out;
    guard_unblock();
    if (x->lost)
        return -EIO;
    if (sigsetjmp(out, 0)) { /* the mask of signals is as it was: SA_NODEFER */
        guard_out = NULL;
        guard_lose(x);
        return -EIO;
    }
    guard_out = &out;
    int r = fn(x, arg);
    guard_out = NULL;
    return r;
}

void *index_guard_pause(void)
{
    void *out = guard_out;
    guard_out = NULL;
    return out;
}

void index_guard_resume(void *out)
{
    guard_out = out;
}
