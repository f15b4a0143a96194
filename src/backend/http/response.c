/* SPDX-License-Identifier: Apache-2.0 */
/* Access to a call's headers, and the messages for foreign and missing responses. */
#include "backend/http/store.h"

#include "base/errtext.h"
#include "net/client/foreign.h"
#include "net/client/url.h"

#include <errno.h>
#include <string.h>

static const char *header_value(const struct zc_buf *lines, const char *name)
{
    for (size_t at = 0; at < lines->len;) {
        const char *value;
        size_t len, n = strlen(lines->p + at);
        if (zc_http_header_is(lines->p + at, n, name, &value, &len))
            return value;
        at += n + 1;
    }
    return "";
}

const char *http_request_header(const struct http_call *c, const char *name)
{
    return header_value(&c->headers, name);
}

const char *http_response_header(const struct http_call *c, const char *name)
{
    return header_value(&c->response_headers, name);
}

int http_response_foreign(struct http_call *c)
{
    const struct http_protocol *protocol = c->op->store->protocol;
    struct zc_error why;
    int r = zc_foreign_error(c->target.p, c->http.status, protocol->response_name, &why);
    if (c->keys) /* the page may replace the store's rejection of the credentials */
        s3_creds_reload_if_changed(c->op->store->creds);
    return zc_error_set(&c->message, r, "%s; otherwise check %s", why.text,
                        protocol->endpoint_setting);
}

int http_response_missing(struct http_call *c, int err)
{
    struct zc_url url;
    const char *host = zc_url_parse(c->target.p, &url) == 0 ? url.authority : "the server";
    const char *why = c->http.why[0] ? c->http.why : zc_errtext(-err);
    const char *setting = c->op->store->protocol->endpoint_setting;
    const char *proxy = zc_url_proxy(c->target.p);
    bool unreachable = err == -ECONNREFUSED || err == -EHOSTUNREACH;
    if (unreachable && proxy)
        return zc_error_set(&c->message, err,
                            "the proxy that %s names cannot be reached (%s): check its address, or "
                            "add %s to no_proxy",
                            proxy, why, host);
    if (unreachable)
        return zc_error_set(&c->message, err, "%s cannot be reached (%s): check the network and %s",
                            host, why, setting);
    if (err == -EPROTO && strstr(why, "certificate"))
        return zc_error_set(&c->message, err,
                            "no TLS connection with %s (%s): if a private authority has signed its "
                            "certificate, pass --ca-bundle FILE",
                            host, why);
    if (err == -EPROTO || err == -EBADMSG)
        return zc_error_set(&c->message, err,
                            "%s uses another protocol (%s): check http:// or https:// in %s", host,
                            why, setting);
    return zc_error_set(&c->message, err, "no complete response from %s (%s)", host, why);
}
