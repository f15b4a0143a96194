/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The second transfer of a read that later reads have overtaken (overtaking.h).
 *
 * The first transfer goes on, because it may only be slow, and the transfer that is answered first
 * serves the request. Both point to the caller's request. The one that is `spare` invokes no callback
 * and ends silently; that is the copy, until its response is the first to arrive.
 */
#include "net/client/net_priv.h"

static struct net_read resend_read_of(const struct zc_http_priv *p)
{
    /* progress_ns leaves out the time for which the loop was blocked. */
    int64_t since_ns = ZC_MAX(p->started_ns, p->progress_ns);
    return (struct net_read){p->req->url, p->req->read, p->number, p->loop->now_ns - since_ns};
}

struct zc_http_priv *net_resend_rival(const struct zc_http_priv *p)
{
    if (p->original)
        return p->original->req ? p->original : NULL;
    return p->copy;
}

bool net_resend_answered(struct zc_http_priv *p, int status)
{
    struct zc_http_priv *rival = net_resend_rival(p);
    bool refused = status == 429 || status >= 500; /* quick, but no sign of a working server */
    if (p->spare && (rival->answered || refused))
        return false;
    if (p->req->read && !p->answered && !refused) {
        struct net_read read = resend_read_of(p);
        net_overtaking_answered(&p->loop->net->overtaking, &read);
    }
    p->answered = true;
    p->spare = false;
    if (rival)
        rival->spare = true;
    return true;
}

void net_resend_check(struct net_loop *l, struct zc_http_priv *p)
{
    if (!p->req->read || p->answered || p->resent || l->net->no_resend)
        return;
    struct net_read read = resend_read_of(p);
    if (!net_overtaking_resends(&l->net->overtaking, &read))
        return;
    struct zc_http_priv *copy = calloc(1, sizeof(*copy));
    if (!copy)
        return;
    *copy = (struct zc_http_priv){.refs = 1,
                                  .loop = l,
                                  .req = p->req,
                                  .original = p,
                                  .spare = true,
                                  .resent = true,
                                  .progress_ns = l->now_ns};
    atomic_fetch_add(&p->refs, 1); /* The caller cancels the request through `p`. */
    p->copy = copy;
    p->resent = true;
    zc_list_push_front(&l->waiting, &copy->link);
    if (p->req->resent)
        p->req->resent(p->req);
}
