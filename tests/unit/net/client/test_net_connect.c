/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of hosts with addresses that drop connection attempts. Times are on the idle clock. */
#include "net/client/net.h"

#include "httptest.h"
#include "unit.h"

#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define REQUESTS 24

/* Overrides the C library's function, for libcurl too. Each digit of a name like 12.lan is an address:
 * 127.0.0.1 is the server, and the others are silent. */
int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints,
                struct addrinfo **out)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    int r = 0;
    for (; r == 0 && *node != '.'; node++) {
        char address[16];
        snprintf(address, sizeof(address), "127.0.0.%c", *node);
        r = real(address, service, hints, out);
        while (r == 0 && *out)
            out = &(*out)->ai_next;
    }
    return r;
}

/* A listener whose full queue makes the kernel drop further handshakes. */
struct silent {
    int listener, filler;
};

static struct silent silent_open(unsigned number, unsigned port)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_port = htons((uint16_t)port),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK - 1 + number)};
    struct silent s = {socket(AF_INET, SOCK_STREAM, 0), socket(AF_INET, SOCK_STREAM, 0)};
    assert_int_equal(bind(s.listener, (struct sockaddr *)&at, sizeof(at)), 0);
    assert_int_equal(listen(s.listener, 0), 0);
    assert_int_equal(connect(s.filler, (struct sockaddr *)&at, sizeof(at)), 0);
    assert_int_equal(poll(&(struct pollfd){.fd = s.listener, .events = POLLIN}, 1, -1), 1);
    return s;
}

struct fixture {
    struct ht_server *server;
    struct zc_net *net;
    struct silent silent[2];
};

static bool serve(void *user, int fd, const struct ht_request *req)
{
    return ht_reply(fd, 200, "Connection: close\r\n", "", 0) && false;
}

static int setup(void **state)
{
    static struct fixture f;
    f.server = ht_start(serve, NULL);
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(f.silent); i++)
        f.silent[i] = silent_open(2 + i, ht_port(f.server));
    *state = &f;
    return zc_net_new(&(struct zc_net_config){.loops = 2}, &f.net);
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    zc_net_free(f->net);
    ht_stop(f->server);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(f->silent); i++) {
        close(f->silent[i].filler);
        close(f->silent[i].listener);
    }
    return 0;
}

struct call {
    struct zc_http http;
    char url[64];
    int err;
    _Atomic int64_t ended_ns;
};

static void on_done(struct zc_http *http, int err)
{
    struct call *c = http->user;
    c->err = err;
    c->ended_ns = zc_now_ns();
}

static void call_start(struct fixture *f, struct call *c, const char *method, const char *host,
                       int timeout_s)
{
    snprintf(c->url, sizeof(c->url), "http://%s:%u/", host, ht_port(f->server));
    c->ended_ns = 0;
    c->http = (struct zc_http){.method = method,
                               .url = c->url,
                               .direct = true,
                               .connect_timeout_ns = timeout_s * ZC_NS_PER_S,
                               .stall_ns = 1000 * ZC_NS_PER_S,
                               .done = on_done,
                               .user = c};
    assert_int_equal(zc_net_start(f->net, &c->http), 0);
}

static int call_wait(const struct call *c)
{
    while (!c->ended_ns)
        usleep(10000);
    return c->err;
}

/* Runs REQUESTS at once, and returns the time that they take. curl's timeouts run on the real clock,
 * so they are too long to expire. */
static int64_t connect_all(struct fixture *f, const char *host)
{
    static struct call calls[REQUESTS];
    int64_t began_ns = zc_now_ns();
    for (int i = 0; i < REQUESTS; i++)
        call_start(f, &calls[i], i & 1 ? "POST" : "GET", host, 200);
    for (int i = 0; i < REQUESTS; i++)
        assert_int_equal(call_wait(&calls[i]), 0);
    return zc_now_ns() - began_ns;
}

static void a_silent_address_costs_a_second_once(void **state)
{
    struct fixture *f = *state;
    /* The order of the addresses is random, so one round may not meet the silent one. */
    for (int round = 0; round < 2; round++)
        assert_in_range(connect_all(f, "12.lan"), 0, 2 * ZC_NS_PER_S);
    assert_in_range(connect_all(f, "12.lan"), 0, ZC_NS_PER_S);
    assert_int_equal(ht_requests(f->server), 3 * REQUESTS);
}

/* A host's only address is not avoided, although a handshake with it was lost. */
static void an_address_that_returns_is_used_at_once(void **state)
{
    struct fixture *f = *state;
    struct call lost, later;
    struct pollfd queue = {.fd = f->silent[0].listener, .events = POLLIN};
    call_start(f, &lost, "GET", "2.lan", 200);
    usleep(1500000);
    zc_net_cancel(f->net, &lost.http);
    assert_int_equal(call_wait(&lost), -ECANCELED);
    assert_int_equal(listen(queue.fd, 8), 0);
    close(accept(queue.fd, NULL, NULL));
    call_start(f, &later, "POST", "2.lan", 200);
    while (poll(&queue, 1, 10) == 0)
        assert_false(later.ended_ns);
    zc_net_cancel(f->net, &later.http);
    assert_int_equal(call_wait(&later), -ECANCELED);
}

/* Its addresses may only be slow, so the request must not fail early, or with another error. */
static void a_silent_host_has_the_whole_connect_timeout(void **state)
{
    static const char *const hosts[] = {"2.lan", "23.lan", "127.0.0.2"};
    static struct call calls[ZC_ARRAY_SIZE(hosts)];
    for (size_t i = 0; i < ZC_ARRAY_SIZE(hosts); i++)
        call_start(*state, &calls[i], "GET", hosts[i], 4);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(hosts); i++)
        assert_int_equal(call_wait(&calls[i]), -ETIMEDOUT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_silent_address_costs_a_second_once, setup, teardown),
        cmocka_unit_test_setup_teardown(an_address_that_returns_is_used_at_once, setup, teardown),
        cmocka_unit_test_setup_teardown(a_silent_host_has_the_whole_connect_timeout, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
