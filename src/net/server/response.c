/* SPDX-License-Identifier: Apache-2.0 */
/* The responses that a handler can set: text, bytes, streams and ranges of files. */
#include "net/server/internal.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#define SERVER_FILE_BLOCK (128U << 10)

static int server_set(struct zc_server_req *q, unsigned status, struct MHD_Response *r)
{
    assert(!q->response);
    q->status = status;
    q->response = r;
    return r ? 0 : -ENOMEM;
}

void zc_server_text(struct zc_server_req *q, unsigned status, const char *text)
{
    server_set(q, status,
               MHD_create_response_from_buffer(strlen(text), (void *)text, MHD_RESPMEM_MUST_COPY));
}

void zc_server_bytes(struct zc_server_req *q, unsigned status, const char *type, char *p, size_t n)
{
    if (server_set(q, status, MHD_create_response_from_buffer(n, p, MHD_RESPMEM_MUST_FREE)) < 0)
        free(p);
    else if (type)
        zc_server_header(q, MHD_HTTP_HEADER_CONTENT_TYPE, type);
}

_Static_assert(ZC_SERVER_END == (ssize_t)MHD_CONTENT_READER_END_OF_STREAM, "passed on as it is");
_Static_assert(ZC_SERVER_BREAK == (ssize_t)MHD_CONTENT_READER_END_WITH_ERROR, "passed on as it is");

_Static_assert(ZC_SERVER_UNKNOWN_LENGTH == MHD_SIZE_UNKNOWN, "likewise");

int zc_server_stream(struct zc_server_req *q, unsigned status, uint64_t len, size_t block,
                     ssize_t (*read)(void *arg, uint64_t pos, char *buf, size_t max),
                     void (*free)(void *arg), void *arg)
{
    int r = server_set(q, status, MHD_create_response_from_callback(len, block, read, arg, free));
    if (r < 0)
        free(arg);
    return r;
}

struct server_file {
    int fd;
    uint64_t off;
};

static ssize_t server_file_read(void *arg, uint64_t pos, char *buf, size_t max)
{
    const struct server_file *f = arg;
    ssize_t n = pread(f->fd, buf, max, (off_t)(f->off + pos));
    return n > 0 ? n : ZC_SERVER_BREAK;
}

static void server_file_free(void *arg)
{
    struct server_file *f = arg;
    close(f->fd);
    free(f);
}

/* Returns a copy of a range of a file, or NULL. */
static char *server_file_copy(int fd, uint64_t off, size_t len)
{
    zc_autofree char *p = malloc(len);
    return p && pread(fd, p, len, (off_t)off) == (ssize_t)len ? zc_steal_ptr(&p) : NULL;
}

/* Responds with a file range over TLS, in large blocks. It cannot use sendfile(2), and
 * libmicrohttpd's own fallback would read, encrypt and send only 4 KiB at a time. */
static int server_file_tls(struct zc_server_req *q, unsigned status, int fd, uint64_t off,
                           uint64_t len)
{
    /* A single block needs no stream, whose buffer libmicrohttpd would first fill with zeros. */
    char *block = len <= SERVER_FILE_BLOCK ? server_file_copy(fd, off, len) : NULL;
    if (block) {
        close(fd);
        zc_server_bytes(q, status, NULL, block, len);
        return q->response ? 0 : -ENOMEM;
    }
    struct server_file *f = malloc(sizeof(*f));
    if (!f) {
        close(fd);
        return -ENOMEM;
    }
    *f = (struct server_file){fd, off};
    return zc_server_stream(q, status, len, (size_t)ZC_MIN(len, (uint64_t)SERVER_FILE_BLOCK),
                            server_file_read, server_file_free, f);
}

int zc_server_file(struct zc_server_req *q, unsigned status, int fd, uint64_t off, uint64_t len)
{
    if (q->s->cfg.tls && len)
        return server_file_tls(q, status, fd, off, len);
    int r = server_set(q, status, MHD_create_response_from_fd_at_offset64(len, fd, off));
    if (r < 0)
        close(fd);
    return r;
}

static ssize_t server_no_body(void *arg, uint64_t pos, char *buf, size_t max)
{
    return ZC_SERVER_BREAK;
}

void zc_server_head(struct zc_server_req *q, unsigned status, uint64_t len)
{
    server_set(q, status, MHD_create_response_from_callback(len, 1, server_no_body, NULL, NULL));
}

void zc_server_header(struct zc_server_req *q, const char *name, const char *value)
{
    if (q->response)
        MHD_add_response_header(q->response, name, value);
}
