/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buffered reception of TLS records, for large response bodies.
 *
 * By default OpenSSL calls recv(2) twice for each record of 16 KiB. With its read-ahead option, one
 * call receives several records. libcurl does not know about the records that then wait in
 * OpenSSL's buffer, and waits for the socket although it may never become readable again. The loop
 * therefore makes libcurl read those records before it sleeps.
 */
#include "net/client/net_priv.h"

#include <openssl/ssl.h>

/* OpenSSL 3.0 and 3.5 move the rest of the buffer to its front after each record, so a larger buffer
 * costs more than it saves. */
#define TLS_BUFFER_RECORDS ((size_t)4)
#define TLS_BUFFER_MIN_BODY (32 * ZC_KIB)

void net_tls_buffer_prepare(void *ssl_ctx)
{
    SSL_CTX_set_default_read_buffer_len(ssl_ctx, TLS_BUFFER_RECORDS * SSL3_RT_MAX_PACKET_SIZE);
}

/* Returns the TLS session with the request's server, or NULL if there is none. */
static SSL *tls_session(const struct zc_http_priv *p)
{
    const struct curl_tlssessioninfo *info = NULL;
    if (curl_easy_getinfo(p->easy->curl, CURLINFO_TLS_SSL_PTR, &info) != CURLE_OK || !info)
        return NULL;
    return info->internals;
}

void net_tls_buffer_start(struct zc_http_priv *p)
{
    SSL *ssl = p->loop->net->system_ca.usable ? tls_session(p) : NULL;
    p->tls_buffered = ssl && p->req->expect >= TLS_BUFFER_MIN_BODY;
    if (!ssl)
        return;
    SSL_set_read_ahead(ssl, p->tls_buffered);
    /* Some servers end a body by closing without close_notify. curl still detects a truncated body that
     * has a length or chunks. During the handshake, the option would hide that an error is transient. */
    SSL_set_options(ssl, SSL_OP_IGNORE_UNEXPECTED_EOF);
}

/* Whether curl waits for the socket while OpenSSL may hold a complete record. If the last read
 * failed for lack of data, the buffer holds only the beginning of a record. */
static bool tls_has_record(const struct net_loop *l, const struct zc_http_priv *p)
{
    if (!p->tls_buffered || p->fd < 0 || l->socks[p->fd].wanted != EPOLLIN)
        return false;
    const SSL *ssl = tls_session(p);
    return ssl && SSL_has_pending(ssl) && !SSL_want_read(ssl);
}

bool net_tls_buffer_drain(struct net_loop *l)
{
    bool any = false;
    int running;
    zc_list_each (struct zc_http_priv, p, &l->active, link) {
        /* bounded, because a read may refill the buffer and other connections need their turn */
        for (size_t i = 0; i < TLS_BUFFER_RECORDS && tls_has_record(l, p); i++) {
            curl_multi_socket_action(l->multi, p->fd, CURL_CSELECT_IN, &running);
            any = true;
        }
    }
    return any;
}
