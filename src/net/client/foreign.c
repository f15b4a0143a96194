/* SPDX-License-Identifier: Apache-2.0 */
/* The error code and the likely cause of a foreign response. */
#include "net/client/foreign.h"

#include "net/client/url.h"

#include <errno.h>
#include <stdio.h>

static bool foreign_is_unavailable(int status)
{
    return status == 408 || status == 429 || (status >= 500 && status != 501 && status != 505);
}

static const char *foreign_cause(int status)
{
    if (status < 300)
        return "a proxy sends its login or maintenance page";
    if (status < 400)
        return "a proxy redirects to its login page or to HTTPS";
    switch (status) {
    case 401:
    case 403:
    case 407:
    case 511:
        return "a proxy requires a login or blocks the request";
    case 404:
        return "a proxy has no route to the server";
    case 413:
        return "a proxy limits the size of uploads (nginx: client_max_body_size)";
    case 429:
        return "a proxy limits the request rate";
    default:
        return foreign_is_unavailable(status) ? "a proxy cannot reach the server"
                                              : "a proxy does not forward this kind of request";
    }
}

int zc_foreign_error(const char *url, int status, const char *expected, struct zc_error *err)
{
    struct zc_url parts;
    char advice[80] = "";
    const char *variable = zc_url_proxy(url);
    if (variable)
        snprintf(advice, sizeof(advice), "; check the proxy that %s names, and no_proxy", variable);
    return zc_error_set(err, foreign_is_unavailable(status) ? -EAGAIN : -EREMOTE,
                        "%s answers HTTP %d, which is not %s: probably %s%s",
                        zc_url_parse(url, &parts) == 0 ? parts.authority : "the server", status,
                        expected, foreign_cause(status), advice);
}
