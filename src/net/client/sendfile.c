/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Zero-copy uploads: large request bodies go from a file to an unencrypted connection with
 * sendfile(2). libcurl would copy the data into its buffer and from there into the kernel.
 *
 * libcurl sees a request that has a Content-Length header but no body. Once libcurl has sent the
 * headers and waits for the response, the event loop sends the body on the same socket. Reuse of
 * the connection is forbidden until the whole body is sent, because an early response ends the
 * request.
 */
#include "net/client/net_priv.h"

#include "base/progress.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/sendfile.h>
#include <sys/socket.h>

#define PUSH_MIN_BYTES ((size_t)1 << 20)
#define PUSH_STEP ((size_t)1 << 20) /* bytes per call, so other requests get a turn */

bool net_push_applies(const struct zc_http *req)
{
    return req->body_in_file && req->body_len >= PUSH_MIN_BYTES && !req->body_fills &&
           !req->body_before && strncasecmp(req->url, "http:", 5) == 0;
}

void net_push_prepare(struct zc_http_priv *p)
{
    snprintf(p->length, sizeof(p->length), "Content-Length: %zu", p->req->body_len);
    curl_easy_setopt(p->easy->curl, CURLOPT_FORBID_REUSE, 1L);
}

void net_push_head(struct zc_http_priv *p, const char *text, size_t n)
{
    if (n < 4 || memcmp(text + n - 4, "\r\n\r\n", 4) != 0)
        return;
    p->headers_sent = true;
    p->sent = 0;
    p->err = 0;
}

bool net_push_is_due(const struct zc_http_priv *p)
{
    return p && p->headers_sent && p->err == 0 && p->sent < p->req->body_len;
}

void net_push(struct zc_http_priv *p, int fd)
{
    const struct zc_http *req = p->req;
    off_t at = (off_t)(req->body_off + p->sent);
    ssize_t n = sendfile(fd, req->body_fd, &at, ZC_MIN(req->body_len - p->sent, PUSH_STEP));
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return;
    if (n > 0) {
        p->sent += (size_t)n;
        zc_progress_note(req->progress, p->sent, p->loop->now_ns);
        net_moved(p);
        if (p->sent == req->body_len)
            curl_easy_setopt(p->easy->curl, CURLOPT_FORBID_REUSE, 0L);
        return;
    }
    if (n < 0 && (errno == EPIPE || errno == ECONNRESET)) { /* the server may have responded */
        p->sent = SIZE_MAX;
        return;
    }
    p->err = n == 0 ? -EAGAIN : -errno;
    shutdown(fd, SHUT_RDWR); /* libcurl notices this on its next read */
}
