/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The startup and shutdown of the HTTP server, which is built on libmicrohttpd.
 *
 * Replaying a recorded TLS connection has no effect, because every handshake creates new keys.
 * GnuTLS issues no session tickets unless they are enabled, and without a ticket there is neither
 * session resumption nor early data (RFC 8446, section 8), the only data that could be replayed.
 */
#include "net/server/internal.h"

#include "base/log.h"
#include "base/state.h"
#include "base/thread.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define SERVER_MEMORY (64U << 10) /* per connection; request targets can be long */
#define SERVER_STACK (256U << 10) /* stack size of a connection's thread */

static void server_log(void *cls, const char *fmt, va_list ap)
{
    const struct zc_server *s = cls;
    char line[512];
    vsnprintf(line, sizeof(line), fmt, ap);
    line[strcspn(line, "\n")] = 0;
    zc_debug("server for %s: %s", s->cfg.name, line);
}

static int server_listen(struct zc_server *s, struct zc_error *err)
{
    struct stat st;
    if (!s->cfg.path)
        return server_listen_tcp(s->cfg.bind, s->cfg.name, &s->port, err);
    int fd = server_listen_unix(&s->cfg, err);
    if (fd < 0)
        return fd;
    s->path = lstat(s->cfg.path, &st) == 0 ? strdup(s->cfg.path) : NULL;
    if (!s->path) {
        close(fd);
        return zc_error_set(err, -ENOMEM, "no memory");
    }
    s->dev = st.st_dev;
    s->ino = st.st_ino;
    return fd;
}

/* Starts a libmicrohttpd instance and takes ownership of the listening socket `fd`, even on
 * failure. If fd is -1, loop.c runs the instance and accepts its clients. */
static struct MHD_Daemon *server_start(struct zc_server *s, int fd)
{
    const struct zc_server_config *cfg = &s->cfg;
    /* Peers, which authenticate with certificates, must use TLS 1.3. Other clients may be older and
     * may use TLS 1.2. */
    struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *)server_certificate},
        {MHD_OPTION_HTTPS_PRIORITIES, 0,
         s->tls.trusts ? "NORMAL:-VERS-ALL:+VERS-TLS1.3"
                       : "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2"},
        {s->tls.trusts ? MHD_OPTION_HTTPS_MEM_TRUST : MHD_OPTION_END, 0, (void *)s->tls.ca},
        {MHD_OPTION_END, 0, NULL},
    };
    struct MHD_OptionItem threads[] = {
        {MHD_OPTION_LISTEN_SOCKET, fd, NULL},
        {MHD_OPTION_THREAD_STACK_SIZE, SERVER_STACK, NULL},
        {MHD_OPTION_END, 0, NULL},
    };
    /* When it runs on the application's threads, libmicrohttpd uses sendfile(2) only if it is told
     * that SIGPIPE is handled. */
    struct MHD_OptionItem ours[] = {
        {MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1, NULL},
        {MHD_OPTION_END, 0, NULL},
    };
    struct MHD_OptionItem none[] = {{MHD_OPTION_END, 0, NULL}};
    unsigned flags = MHD_USE_ITC | MHD_USE_ERROR_LOG | (cfg->tls ? MHD_USE_TLS : 0);
    if (fd < 0)
        flags |= MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME;
    else
        flags |= MHD_USE_THREAD_PER_CONNECTION | MHD_USE_INTERNAL_POLLING_THREAD | MHD_USE_POLL;
    return MHD_start_daemon(
        flags, 0, NULL, NULL, server_request, s, MHD_OPTION_EXTERNAL_LOGGER, server_log, s,
        MHD_OPTION_CONNECTION_LIMIT, cfg->connections, MHD_OPTION_PER_IP_CONNECTION_LIMIT,
        cfg->threads ? cfg->per_address / cfg->threads : cfg->per_address,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)SERVER_MEMORY, MHD_OPTION_CONNECTION_TIMEOUT,
        (unsigned)SERVER_IDLE_S, MHD_OPTION_NOTIFY_CONNECTION, server_connection_event, s,
        MHD_OPTION_NOTIFY_COMPLETED, server_completed, s, MHD_OPTION_URI_LOG_CALLBACK, server_line,
        s, MHD_OPTION_ARRAY, fd < 0 ? ours : threads, MHD_OPTION_ARRAY, cfg->tls ? tls : none,
        MHD_OPTION_END);
}

static struct MHD_Daemon *server_start_loop(void *s)
{
    return server_start(s, -1);
}

/* Starts listening and serves clients, either on the shared threads of loop.c or on libmicrohttpd's
 * per-connection threads. */
static int server_serve(struct zc_server *s, struct zc_error *err)
{
    const struct zc_server_config *cfg = &s->cfg;
    if (cfg->threads &&
        !(s->loops = server_loops_new(cfg->threads, cfg->connections, cfg->thread_name)))
        return zc_error_set(err, -ENOMEM, "no memory");
    int fd = cfg->state ? -1 : server_listen(s, err), r = 0;
    if (!cfg->state && fd < 0)
        return fd;
    if (cfg->state) {
        server_loops_state(s->loops, cfg->state);
        r = cfg->state->err;
    }
    if (!s->loops)
        r = (s->mhd = server_start(s, fd)) ? 0 : -EIO;
    else if (r == 0)
        r = server_loops_start(s->loops, fd, server_start_loop, s);
    return r < 0 ? zc_error_set(err, r, "cannot start the server for %s", cfg->name) : 0;
}

int zc_server_new(const struct zc_server_config *cfg, struct zc_server **out, struct zc_error *err)
{
    struct zc_server *s = calloc(1, sizeof(*s));
    if (!s)
        return zc_error_set(err, -ENOMEM, "no memory");
    s->cfg = *cfg;
    if (cfg->tls)
        s->tls = *cfg->tls;
    pthread_mutex_init(&s->lock, NULL);
    zc_cond_init(&s->idle);
    int r = server_serve(s, err);
    if (r < 0) {
        zc_server_free(s);
        return r;
    }
    *out = s;
    return 0;
}

int zc_server_quiesce(struct zc_server *s, int64_t until_ns)
{
    return server_loops_quiesce(s->loops, until_ns);
}

void zc_server_disconnect(struct zc_server *s)
{
    server_loops_disconnect(s->loops);
}

void zc_server_start_accepting(struct zc_server *s)
{
    server_loops_resume(s->loops);
}

void zc_server_state(struct zc_server *s, struct zc_state *st)
{
    server_loops_state(s->loops, st);
}

uint16_t zc_server_port(const struct zc_server *s)
{
    return s->port;
}

void zc_server_unlink(struct zc_server *s)
{
    struct stat st;
    if (s->path && lstat(s->path, &st) == 0 && st.st_dev == s->dev && st.st_ino == s->ino)
        unlink(s->path);
    free(s->path);
    s->path = NULL;
}

void zc_server_free(struct zc_server *s)
{
    if (!s)
        return;
    s->stopping = true;
    zc_server_unlink(s);
    pthread_mutex_lock(&s->lock);
    while (s->blocking + s->streaming)
        pthread_cond_wait(&s->idle, &s->lock);
    pthread_mutex_unlock(&s->lock);
    if (s->mhd)
        MHD_stop_daemon(s->mhd); /* closes the listening socket, and joins the threads */
    server_loops_free(s->loops);
    pthread_cond_destroy(&s->idle);
    pthread_mutex_destroy(&s->lock);
    free(s);
}
