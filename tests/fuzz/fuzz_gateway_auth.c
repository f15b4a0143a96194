/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzz target for the gateway's parsers of SigV4 and SigV2 signatures. The input is a request target,
 * followed by lines "Name:value". No input knows the secret key, so none may be accepted.
 *
 * Signatures expire, so three characters stand for the current time: '^' for the date, '`' for the
 * timestamp, and '|' for the seconds since the epoch in an hour.
 */
#include "backend/aws/sign.h"
#include "gateway/internal.h"

#include <string.h>
#include <strings.h>

struct request {
    struct zc_server_req q;
    struct {
        char *name, *value;
    } headers[100];
    size_t n;
};

// NOLINTBEGIN(bugprone-reserved-identifier): the linker sets the names
const char *__wrap_zc_server_request_header(struct zc_server_req *q, const char *name)
{
    const struct request *r = zc_container_of(q, struct request, q);
    for (size_t i = 0; i < r->n; i++) {
        if (strcasecmp(r->headers[i].name, name) == 0)
            return r->headers[i].value;
    }
    return NULL;
}

void __wrap_zc_server_headers(struct zc_server_req *q,
                              bool (*fn)(void *, const char *, size_t, const char *, size_t),
                              void *arg)
{
    const struct request *r = zc_container_of(q, struct request, q);
    for (size_t i = 0; i < r->n; i++) {
        const char *name = r->headers[i].name, *value = r->headers[i].value;
        if (!fn(arg, name, strlen(name), value, strlen(value)))
            break;
    }
}
// NOLINTEND(bugprone-reserved-identifier)

static char *insert_times(const uint8_t *data, size_t size)
{
    zc_autobuf struct zc_buf text = {0};
    char stamp[17];
    int64_t now = zc_wall_ns() / ZC_NS_PER_S;
    s3_sign_date(now, stamp);
    for (size_t i = 0; i < size; i++) {
        if (data[i] == '^')
            zc_buf_add(&text, stamp, 8);
        else if (data[i] == '`')
            zc_buf_adds(&text, stamp);
        else if (data[i] == '|')
            zc_buf_addf(&text, "%lld", (long long)now + 3600);
        else
            zc_buf_addc(&text, (char)data[i]);
    }
    return zc_buf_steal(&text);
}

static void authenticate(struct zc_server_req *q)
{
    char keys[] = "client a-secret-that-no-input-has";
    struct gateway_req r = {.q = q};
    if (gateway_keys_parse(keys, "keys", false, &r.keys, NULL) < 0)
        abort();
    if (gateway_target_parse(q->target, &r.target) == 0) {
        r.key = r.target.path;
        if (gateway_auth_check(&r) == GATEWAY_OK)
            abort();
    }
    free(r.requested);
    gateway_target_free(&r.target);
    gateway_keys_unref(r.keys);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    zc_autofree char *text = insert_times(data, size);
    if (!text)
        return 0;
    char *rest = text, *line;
    struct request r = {.q = {.method = "GET", .target = strsep(&rest, "\n")}};
    for (; r.n < ZC_ARRAY_SIZE(r.headers) && (line = strsep(&rest, "\n")); r.n++) {
        r.headers[r.n].name = strsep(&line, ":");
        /* A copy of its own, so that the sanitizer detects an overread. */
        r.headers[r.n].value = strdup(line ? line : "");
    }
    authenticate(&r.q);
    for (size_t i = 0; i < r.n; i++)
        free(r.headers[i].value);
    return 0;
}
