/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A daemon that goes on with the mount of another one, which has started it: upgrade.c. Both talk
 * over a socket:
 *
 *     successor: "ready 9"        its sources have answered; the number is ZC_STATE_FORMAT, which also counts
 *                                 changes of these words
 *     former:    "sockets"        with open files, and the sockets of the gateways, as often as there are more
 *     former:    "give"           with descriptors: the cache's lock, what is open and known, /dev/fuse.
 *                                 From here on programs wait
 *     successor: "restored 4711"  it has all that, and is this process
 *     former:    "go"             it will not touch the mount any more
 *     successor: "moved"          it serves
 *
 * Whoever finds the socket closed knows that the other one gave up, or was killed. Until "go" the mount is the
 * former daemon's. If that was killed after "give", the successor serves all the same.
 */
#include "daemon/internal.h"

#include "base/log.h"
#include "base/words.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static int successor_say(const struct zc_daemon *d, const char *word, struct zc_error *err)
{
    int r = zc_words_send(d->former, word, NULL, 0);
    return r < 0 ? zc_error_set(err, r, "the daemon that began the upgrade has given it up") : 0;
}

/* All files and sockets, and then the three descriptors of the mount. */
static int successor_hear_all(const struct zc_daemon *d, int **sockets, uint32_t *n,
                              int fd[ZC_WORDS_FDS])
{
    char word[ZC_UPGRADE_WORDS];
    for (;;) {
        int got = zc_words_hear(d->former, word, sizeof(word), fd);
        if (got == ZC_UPGRADE_HELD && strcmp(word, "hold") == 0)
            return got;
        if (got < 0 || strcmp(word, ZC_UPGRADE_SOCKETS) != 0)
            return got == ZC_UPGRADE_FDS || got < 0 ? got : -EPROTO;
        if (!zc_resize(*sockets, *n + (uint32_t)got))
            return -ENOMEM;
        memcpy(*sockets + *n, fd, (size_t)got * sizeof(*fd));
        *n += (uint32_t)got;
    }
}

int zc_successor_take(struct zc_daemon *d, struct zc_error *err)
{
    char word[ZC_UPGRADE_WORDS];
    struct zc_inherited *in = &d->inherited;
    int fd[ZC_WORDS_FDS];
    zc_autofree int *sockets = NULL;
    uint32_t n = 0;
    char session[ZC_KEEPER_SESSION];
    zc_keeper_session(d, session);
    if (d->cfg->kept)
        snprintf(word, sizeof(word), "ready %s", session);
    else
        snprintf(word, sizeof(word), ZC_UPGRADE_READY, ZC_STATE_FORMAT);
    int r = successor_say(d, word, err);
    if (r == 0)
        r = successor_hear_all(d, &sockets, &n, fd);
    if (d->cfg->kept && r < 0 && !n) { /* it has given the mount up: this is a new one */
        close(d->former);
        d->former = 0;
        return 0;
    }
    if (r == -ECANCELED)
        return zc_error_set(err, r, "the daemon that began the upgrade has given it up");
    if (r >= 0) {
        in->killed = r == ZC_UPGRADE_HELD;
        in->lock = in->killed ? 0 : fd[0];
        in->device = fd[r - 1];
        int state = fd[r - 2];
        r = zc_state_load(&in->state, state);
        close(state);
    }
    if (r < 0)
        return zc_error_set(err, r, "the daemon that began the upgrade did not hand its mount on");
    zc_state_bring(&in->state, zc_steal_ptr(&sockets), n);
    zc_daemon_state(d, &in->state, &in->view, &in->gates);
    d->taken++;
    return 0;
}

int zc_successor_restored(struct zc_daemon *d, struct zc_error *err)
{
    char word[ZC_UPGRADE_WORDS];
    int ignored[ZC_WORDS_FDS];
    struct zc_error
        gone; /* then the former daemon was killed; one that gives up kills this process */
    zc_state_end(&d->inherited.state);
    snprintf(word, sizeof(word), ZC_UPGRADE_RESTORED, (int)getpid());
    successor_say(d, word, &gone);
    int n = zc_words_hear(d->former, word, sizeof(word), ignored);
    if (d->inherited.lock)
        close(d->inherited.lock); /* the cache has its own */
    d->inherited.own = n < 0 || strcmp(word, "go") == 0;
    return d->inherited.own
               ? 0
               : zc_error_set(err, -EPROTO, "the daemon that began the upgrade has given it up");
}

void zc_successor_done(struct zc_daemon *d)
{
    struct zc_error err = {0};
    if (successor_say(d, "moved", &err) < 0)
        zc_warn("%s, but the mount is taken over", err.text);
    close(d->former);
}
