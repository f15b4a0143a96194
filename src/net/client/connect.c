/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The change from a silent address of a host to its next address.
 *
 * Before version 8.16, curl gives the first address half of the connect timeout. The loop instead
 * aborts a TCP handshake that has had no answer when the kernel would first repeat it, and curl then
 * takes the next address. Other connections avoid the silent address for a while.
 *
 * curl does not tell whether there is another address. If none works, the transfer therefore starts
 * again with all of them, and waits for the rest of its connect timeout. No byte of the request has
 * been sent by then, so this is safe for every method.
 */
#include "net/client/net_priv.h"

#include "net/client/url.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#define CONNECT_SILENCE_NS ZC_NS_PER_S /* TCP's initial retransmission timeout */
/* More silent addresses suggest a slow path to the host, on which each change loses a handshake. */
#define CONNECT_SKIPS 2u
#define CONNECT_AVOID_NS (60 * ZC_NS_PER_S)

static struct net_silent_address *connect_entry(const struct net_loop *l, uint64_t address)
{
    return &l->net->silent[address % NET_SILENT_ADDRESSES];
}

bool net_connect_avoids(struct zc_http_priv *p, uint64_t address)
{
    struct net_silent_address *entry = connect_entry(p->loop, address);
    if (entry->address != address || entry->until_ns <= p->loop->now_ns || p->begun)
        return false;
    if (p->restarted) {
        entry->until_ns = 0;
        return false;
    }
    p->avoided = true;
    return true;
}

static bool connect_is_unanswered(int fd)
{
    struct tcp_info info;
    socklen_t size = sizeof(info);
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
           info.tcpi_state == TCP_SYN_SENT;
}

static bool connect_has_host_name(const char *url)
{
    struct zc_url u;
    struct in6_addr address;
    return zc_url_parse(url, &u) == 0 && inet_pton(AF_INET, u.host, &address) != 1 &&
           inet_pton(AF_INET6, u.host, &address) != 1;
}

/* With IPv4 and IPv6, curl tries both at once, and a lost handshake may be the only one that could
 * succeed. */
static bool connect_is_sole_attempt(const struct zc_http_priv *p)
{
    unsigned attempts = 0;
    for (const struct net_sock *s = p->loop->socks; s < p->loop->socks + p->loop->n_socks; s++)
        attempts += s->request == p && s->wanted;
    return attempts == 1;
}

static bool connect_skips(const struct zc_http_priv *p, const struct net_sock *s)
{
    return s->ours && !p->restarted && p->skips < CONNECT_SKIPS &&
           p->loop->now_ns - s->opened_ns >= CONNECT_SILENCE_NS &&
           net_connect_left_ns(p) >= CONNECT_SILENCE_NS && connect_is_unanswered(p->fd) &&
           connect_has_host_name(p->req->url) && connect_is_sole_attempt(p);
}

void net_connect_check(struct net_loop *l, struct zc_http_priv *p)
{
    if (p->begun)
        return;
    const struct net_sock *s = p->fd < 0 ? NULL : &l->socks[p->fd];
    if (!s || s->request != p || !s->wanted) {
        /* After an address has failed, curl 7.88 waits for its next timer before it tries another.
           The end of a pause makes it run the transfer. */
        curl_easy_pause(p->easy->curl, CURLPAUSE_RECV);
        curl_easy_pause(p->easy->curl, CURLPAUSE_CONT);
    } else if (connect_skips(p, s)) {
        struct net_silent_address *entry = connect_entry(l, s->address);
        entry->address = s->address;
        entry->until_ns = l->now_ns + CONNECT_AVOID_NS;
        p->avoided = true;
        p->skips++;
        shutdown(p->fd, SHUT_RDWR); /* curl sees a reset */
    }
}

bool net_connect_starts_again(struct zc_http_priv *p, CURLcode result)
{
    if (result != CURLE_COULDNT_CONNECT || p->begun || !p->avoided || p->restarted)
        return false;
    p->restarted = true;
    return true;
}
