/* SPDX-License-Identifier: Apache-2.0 */
/* The functions by which a handler reads its request's headers and parameters, and postpones its answer. */
#include "net/server/internal.h"

#include <assert.h>
#include <strings.h>

void zc_server_defer(struct zc_server_req *q)
{
    assert(!q->may_block);
    q->defers = true;
}

void zc_server_on_end(struct zc_server_req *q, void (*ended)(void *user, void *arg), void *arg)
{
    q->ended = ended;
    q->ended_arg = arg;
}

void zc_server_suspend(struct zc_server_req *q)
{
    MHD_suspend_connection(q->conn);
}

struct server_params {
    bool (*fn)(void *arg, const char *key, size_t key_len, const char *value, size_t value_len);
    void *arg;
};

static enum MHD_Result server_param(void *cls, enum MHD_ValueKind kind, const char *key,
                                    size_t key_len, const char *value, size_t value_len)
{
    const struct server_params *p = cls;
    return p->fn(p->arg, key, key_len, value, value_len) ? MHD_YES : MHD_NO;
}

int zc_server_socket(struct zc_server_req *q)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(q->conn, MHD_CONNECTION_INFO_CONNECTION_FD);
    return info ? info->connect_fd : -1;
}

const char *zc_server_request_header(struct zc_server_req *q, const char *name)
{
    if (q->host && strcasecmp(name, MHD_HTTP_HEADER_HOST) == 0)
        return q->host;
    return MHD_lookup_connection_value(q->conn, MHD_HEADER_KIND, name);
}

void zc_server_headers(struct zc_server_req *q,
                       bool (*fn)(void *arg, const char *name, size_t name_len, const char *value,
                                  size_t value_len),
                       void *arg)
{
    struct server_params p = {fn, arg};
    MHD_get_connection_values_n(q->conn, MHD_HEADER_KIND, server_param, &p);
}

void zc_server_trailers(struct zc_server_req *q,
                        bool (*fn)(void *arg, const char *name, size_t name_len, const char *value,
                                   size_t value_len),
                        void *arg)
{
    struct server_params p = {fn, arg};
    MHD_get_connection_values_n(q->conn, MHD_FOOTER_KIND, server_param, &p);
}

void zc_server_params(struct zc_server_req *q,
                      bool (*fn)(void *arg, const char *key, size_t key_len, const char *value,
                                 size_t value_len),
                      void *arg)
{
    struct server_params p = {fn, arg};
    MHD_get_connection_values_n(q->conn, MHD_GET_ARGUMENT_KIND, server_param, &p);
}
