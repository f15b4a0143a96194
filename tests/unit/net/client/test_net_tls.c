/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of buffered TLS reception, and of closed TLS connections. The test's own thread is the server,
 * and decides which bytes of which records the client has received at each step. */
#include "net/client/net.h"

#include "httptest.h"
#include "unit.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define BODY_MAX (300 * ZC_KIB)
#define PATIENCE_NS (60 * ZC_NS_PER_S)

static atomic_uint receives;

/* Overrides the C library's function, which only the client calls. */
ssize_t recv(int fd, void *buf, size_t n, int flags)
{
    receives++;
    return recvfrom(fd, buf, n, flags, NULL, NULL);
}

struct fixture {
    struct zc_net *net;
    int listener, fd;
    SSL_CTX *ctx;
    SSL *ssl; /* writes to memory after the handshake */
    char url[64];
    const char *method;
    struct zc_http req;
    atomic_size_t received, wrong;
    atomic_size_t done;
    int err;
};

static SSL_CTX *server_context(int version)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_server_method());
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *cert = X509_new();
    X509_gmtime_adj(X509_getm_notBefore(cert), 0);
    X509_gmtime_adj(X509_getm_notAfter(cert), 3600);
    X509_set_pubkey(cert, key);
    X509_NAME_add_entry_by_txt(X509_get_subject_name(cert), "CN", MBSTRING_ASC,
                               (const unsigned char *)"test", -1, -1, 0);
    X509_set_issuer_name(cert, X509_get_subject_name(cert));
    assert_true(X509_sign(cert, key, EVP_sha256()) > 0);
    assert_true(SSL_CTX_use_certificate(ctx, cert) == 1 && SSL_CTX_use_PrivateKey(ctx, key) == 1);
    SSL_CTX_set_max_proto_version(ctx, version);
    X509_free(cert);
    EVP_PKEY_free(key);
    return ctx;
}

static void fixture_open(struct fixture *f, int version)
{
    static const struct zc_net_config one = {.loops = 1};
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(at);
    *f = (struct fixture){.listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0),
                          .ctx = server_context(version),
                          .method = "GET"};
    assert_int_equal(bind(f->listener, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(f->listener, 1), 0);
    assert_int_equal(getsockname(f->listener, (struct sockaddr *)&at, &len), 0);
    snprintf(f->url, sizeof(f->url), "https://127.0.0.1:%u/", ntohs(at.sin_port));
    assert_int_equal(zc_net_new(&one, &f->net), 0);
}

static void fixture_close(struct fixture *f)
{
    zc_net_free(f->net);
    SSL_free(f->ssl);
    SSL_CTX_free(f->ctx);
    close(f->fd);
    close(f->listener);
}

static int on_data(struct zc_http *req, const void *p, size_t n)
{
    struct fixture *f = req->user;
    f->wrong += ht_wrong(p, f->received, n);
    f->received += n;
    return 0;
}

static void on_done(struct zc_http *req, int err)
{
    struct fixture *f = req->user;
    f->err = err;
    f->done = 1;
}

/* Starts a request, and returns when the server has read it. All requests share one connection. */
static void request(struct fixture *f, uint64_t expect)
{
    static const struct zc_net_tls tls = {.no_verify = true};
    char head[1024];
    f->received = f->done = 0;
    f->req = (struct zc_http){.method = f->method,
                              .url = f->url,
                              .tls = &tls,
                              .expect = expect,
                              .direct = true,
                              .connect_timeout_ns = PATIENCE_NS,
                              .stall_ns = PATIENCE_NS,
                              .data = on_data,
                              .done = on_done,
                              .user = f};
    assert_int_equal(zc_net_start(f->net, &f->req), 0);
    if (!f->ssl) {
        int on = 1;
        while (poll(&(struct pollfd){.fd = f->listener, .events = POLLIN}, 1, 1) == 0)
            assert_false(f->done);
        f->fd = accept4(f->listener, NULL, NULL, SOCK_CLOEXEC);
        setsockopt(f->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
        f->ssl = SSL_new(f->ctx);
        SSL_set_fd(f->ssl, f->fd);
        assert_int_equal(SSL_accept(f->ssl), 1);
        SSL_set0_wbio(f->ssl, BIO_new(BIO_s_mem()));
    }
    assert_true(SSL_read(f->ssl, head, sizeof(head)) > 0);
}

static void record_text(struct fixture *f, const char *text)
{
    assert_int_equal(SSL_write(f->ssl, text, (int)strlen(text)), strlen(text));
}

/* Encrypts a response whose body has records of `record` bytes. In a chunked one, the framing is in
 * records of its own, for which the client's callbacks do not run. */
static void respond(struct fixture *f, size_t len, size_t record, bool chunked)
{
    static unsigned char body[BODY_MAX];
    char text[64];
    ht_fill(body, 0, len);
    snprintf(text, sizeof(text), "Content-Length: %zu\r\n\r\n", len);
    record_text(f, "HTTP/1.1 200 OK\r\n");
    record_text(f, chunked ? "Transfer-Encoding: chunked\r\n\r\n" : text);
    for (size_t at = 0; at < len; at += record) {
        size_t n = ZC_MIN(record, len - at);
        snprintf(text, sizeof(text), "%s%zx\r\n", at ? "\r\n" : "", n);
        if (chunked)
            record_text(f, text);
        assert_int_equal(SSL_write(f->ssl, body + at, (int)n), n);
    }
    if (chunked)
        record_text(f, "\r\n0\r\n\r\n");
}

/* Sends the encrypted bytes in one call, except the last `keep`. */
static void transmit(struct fixture *f, size_t keep)
{
    BIO *wire = SSL_get_wbio(f->ssl);
    size_t n = BIO_ctrl_pending(wire) - keep;
    zc_autofree char *buf = malloc(n);
    assert_int_equal(BIO_read(wire, buf, (int)n), n);
    assert_int_equal(send(f->fd, buf, n, MSG_NOSIGNAL), n);
}

static void wait_until(const atomic_size_t *value, size_t want)
{
    int64_t until = zc_now_ns() + PATIENCE_NS;
    while (*value != want && zc_now_ns() < until)
        usleep(200);
    assert_int_equal(*value, want);
}

static void finish(struct fixture *f, size_t len)
{
    transmit(f, 0);
    wait_until(&f->done, 1);
    assert_int_equal(f->err, 0);
    assert_int_equal(f->received, len);
    assert_int_equal(f->wrong, 0);
}

/* The connection stays open and silent after each response, so no event prompts a further read. */
static void test_buffered_records_are_delivered(void **state)
{
    static const int versions[] = {TLS1_2_VERSION, TLS1_3_VERSION};
    static const size_t records[] = {200, 5000, 16384}, lengths[] = {1, 40000, BODY_MAX};
    for (size_t v = 0; v < ZC_ARRAY_SIZE(versions); v++) {
        struct fixture f;
        fixture_open(&f, versions[v]);
        for (size_t i = 0; i < 36; i++) { /* buffering is turned on and off between requests */
            size_t len = lengths[i / 4 % 3];
            request(&f, i & 1 ? 0 : ZC_MIB);
            respond(&f, len, records[i / 12], i & 2);
            finish(&f, len);
        }
        fixture_close(&f);
    }
}

static void test_one_call_receives_many_records(void **state)
{
    enum { RECORD = 250, RECORDS = 100, LEN = RECORD * RECORDS };
    struct fixture f;
    fixture_open(&f, TLS1_3_VERSION);
    request(&f, ZC_MIB);
    respond(&f, LEN, RECORD, false);
    receives = 0;
    finish(&f, LEN);
    assert_in_range(receives, 1, RECORDS / 5);
    fixture_close(&f);
}

static void test_the_loop_sleeps_on_an_incomplete_record(void **state)
{
    enum { RECORD = 1000, LEN = 20 * RECORD };
    /* the last record has a header of 5 bytes, and 17 bytes after its data */
    static const size_t missing[] = {1, RECORD, RECORD + 17, RECORD + 20};
    struct fixture f;
    fixture_open(&f, TLS1_3_VERSION);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(missing); i++) {
        request(&f, ZC_MIB);
        respond(&f, LEN, RECORD, false);
        transmit(&f, missing[i]);
        wait_until(&f.received, LEN - RECORD);
        receives = 0;
        usleep(20000);
        assert_in_range(receives, 0, 5);
        finish(&f, LEN);
    }
    fixture_close(&f);
}

enum ending { ALERT_AND_FIN, ALERT_ONLY, RESPONSE_AND_FIN, FIN_ONLY, RESET, ENDINGS };

/* Ends the server's side of the connection. The descriptor stays open, unless it is reset. */
static void end_connection(struct fixture *f, enum ending how)
{
    if (how == RESPONSE_AND_FIN)
        record_text(f, "HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n");
    if (how < FIN_ONLY) {
        SSL_shutdown(f->ssl);
        transmit(f, 0);
    }
    if (how == RESET) {
        setsockopt(f->fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
        close(f->fd);
        f->fd = -1;
    } else if (how != ALERT_ONLY) {
        shutdown(f->fd, SHUT_WR);
    }
    SSL_free(zc_steal_ptr(&f->ssl));
}

static void on_timer(void *fired, bool cancelled)
{
    *(atomic_size_t *)fired = 1;
}

/* Returns when the loop has handled the events that its sockets have now. */
static void let_loop_poll(struct fixture *f)
{
    for (int i = 0; i < 2; i++) { /* The first timer may run in an iteration that began earlier. */
        atomic_size_t fired = 0;
        assert_int_equal(zc_net_timer(f->net, 0, 0, on_timer, &fired), 0);
        wait_until(&fired, 1);
    }
}

static void test_a_closed_idle_connection_is_not_reused(void **state)
{
    static const int versions[] = {TLS1_2_VERSION, TLS1_3_VERSION};
    static const char *const methods[] = {"GET", "PUT", "POST", "DELETE"};
    for (size_t v = 0; v < ZC_ARRAY_SIZE(versions); v++) {
        struct fixture f;
        fixture_open(&f, versions[v]);
        request(&f, 0);
        respond(&f, 1, 1, false);
        finish(&f, 1);
        for (size_t i = 0; i < ENDINGS * ZC_ARRAY_SIZE(methods); i++) {
            end_connection(&f, i % ENDINGS);
            zc_autoclose int ended = f.fd;
            let_loop_poll(&f);
            f.method = methods[i / ENDINGS];
            request(&f, 0);
            respond(&f, 1, 1, false);
            finish(&f, 1);
        }
        fixture_close(&f);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_buffered_records_are_delivered),
        cmocka_unit_test(test_a_closed_idle_connection_is_not_reused),
        cmocka_unit_test(test_one_call_receives_many_records),
        cmocka_unit_test(test_the_loop_sleeps_on_an_incomplete_record),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
