/* SPDX-License-Identifier: Apache-2.0 */
/* Detection of a client's hangup, with which long work on its request ends early. Threads: any. */
#ifndef ZC_HANGUP_H
#define ZC_HANGUP_H

#include "base/base.h"

#include <poll.h>

struct zc_hangup {
    int socket;      /* a Unix socket, which the caller keeps open */
    bool half_close; /* a shutdown of the client's sending side counts too */
};

/* Returns true if the client has hung up, and false for NULL. Does not block. */
static inline bool zc_has_hung_up(const struct zc_hangup *client)
{
    if (!client)
        return false;
    struct pollfd p = {.fd = client->socket, .events = client->half_close ? POLLRDHUP : 0};
    return poll(&p, 1, 0) > 0;
}

#endif
