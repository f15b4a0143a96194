/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of overtaken reads: the rule on simulated servers, and the two transfers on a real one. */
#include "net/client/net.h"
#include "net/client/overtaking.h"

#include "httptest.h"
#include "unit.h"

#include <errno.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* ---- the rule ---- */

#define URL "http://store/key"
#define READS 400
#define TICK_MS 100
#define NEVER 1000000

static struct net_read read_of(const char *url, enum zc_http_read kind, uint64_t number, int64_t ms)
{
    return (struct net_read){url, kind, number, ms * ZC_NS_PER_MS};
}

static void only_a_late_read_behind_a_later_one_is_resent(void **state)
{
    static const struct {
        const char *url;
        enum zc_http_read kind;
        unsigned number, answer_ms, waited_ms; /* of another read; the waiting one is number 5 */
        bool resends;
    } cases[] = {
        {"http://store/other", ZC_HTTP_READ_DATA, 6, 200, 1500, true},
        {URL, ZC_HTTP_READ_DATA, 6, 1, 1400, false},
        {URL, ZC_HTTP_READ_DATA, 4, 200, 14000, false},
        {"http://store:81/key", ZC_HTTP_READ_DATA, 6, 200, 14000, false},
        {URL, ZC_HTTP_READ_DATA, 6, 2000, 7900, false},
        {URL, ZC_HTTP_READ_DATA, 6, 2000, 8000, true},
        {URL, ZC_HTTP_READ_LISTING, 6, 2000, 2100, true},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct net_overtaking o = {.lock = PTHREAD_MUTEX_INITIALIZER};
        struct net_read other = read_of(cases[i].url, cases[i].kind, cases[i].number,
                                        cases[i].answer_ms),
                        waiting = read_of(URL, ZC_HTTP_READ_DATA, 5, cases[i].waited_ms);
        net_overtaking_answered(&o, &other);
        if (net_overtaking_resends(&o, &waiting) != cases[i].resends)
            fail_msg("case %zu", i);
    }
}

/* Returns the copies for reads that start gap_ms apart, and are answered after wait_ms(number). */
static unsigned copies_on(int gap_ms, int (*wait_ms)(int))
{
    struct net_overtaking o = {.lock = PTHREAD_MUTEX_INITIALIZER};
    bool answered[READS] = {0}, resent[READS] = {0};
    unsigned copies = 0;
    for (int now_ms = 0; now_ms < READS * gap_ms + 15000; now_ms += TICK_MS) {
        for (int i = 0; i < READS && i * gap_ms <= now_ms; i++) {
            int waited_ms = ZC_MIN(now_ms - i * gap_ms, wait_ms(i));
            struct net_read r = read_of(URL, ZC_HTTP_READ_DATA, (uint64_t)i + 1, waited_ms);
            if (answered[i])
                continue;
            answered[i] = waited_ms == wait_ms(i);
            if (answered[i])
                net_overtaking_answered(&o, &r);
            else if (!resent[i] && (resent[i] = net_overtaking_resends(&o, &r)))
                copies++;
        }
    }
    return copies;
}

static int loses_few(int i)
{
    return i % 20 == 7 ? NEVER : 200;
}

static int loses_half(int i)
{
    return i % 2 ? 200 : NEVER;
}

static int reorders_its_queue(int i)
{
    return 300 * ((i ^ 3) + 1);
}

static int is_uneven(int i)
{
    return 1000 + i * 7919 % 7000;
}

static void copies_are_few_on_any_server(void **state)
{
    for (int gap_ms = 10; gap_ms <= 160; gap_ms *= 4) {
        assert_int_equal(copies_on(gap_ms, loses_few), READS / 20);
        assert_in_range(copies_on(gap_ms, loses_half), 1, READS / 10);
        assert_in_range(copies_on(gap_ms, reorders_its_queue), 0, 2);
        assert_in_range(copies_on(gap_ms, is_uneven), 0, READS / 50);
    }
}

/* ---- the transfers ---- */

/* What the server does with the first request for a key, and with its copy. */
enum reply {
    SILENCE,
    ANSWER,
    ANSWER_AFTER_COPY, /* waits until the copy has had its reply */
    HALF_AN_ANSWER,
    REFUSAL,
    HANGUP,
};

enum ending { BY_ITSELF, BY_CANCEL, BY_SHUTDOWN };

static const struct scene {
    enum reply first, copy;
    enum ending ending;
    int err;
} scenes[] = {
    {SILENCE, ANSWER, BY_ITSELF, 0},
    {ANSWER_AFTER_COPY, SILENCE, BY_ITSELF, 0},
    {ANSWER_AFTER_COPY, ANSWER, BY_ITSELF, 0},
    {ANSWER_AFTER_COPY, REFUSAL, BY_ITSELF, 0},
    {ANSWER_AFTER_COPY, HANGUP, BY_ITSELF, 0},
    {SILENCE, SILENCE, BY_CANCEL, -ECANCELED},
    {SILENCE, HALF_AN_ANSWER, BY_CANCEL, -ECANCELED},
    {SILENCE, SILENCE, BY_SHUTDOWN, -ECANCELED},
    {SILENCE, HALF_AN_ANSWER, BY_SHUTDOWN, -ECANCELED},
};
#define SCENES ZC_ARRAY_SIZE(scenes)

static struct call {
    struct zc_http http;
    char url[64];
    atomic_uint requests, open, resent, statuses, bytes, ended;
    atomic_bool copy_replied;
    int err;
} calls[SCENES + 1]; /* The last one may not be sent twice. */

static bool serve(void *user, int fd, const struct ht_request *req)
{
    size_t i = strtoul(req->target + 1, NULL, 10);
    if (i >= ZC_ARRAY_SIZE(calls))
        return ht_reply(fd, 200, "Connection: close\r\n", "", 0) && false;
    struct call *c = &calls[i];
    c->open++;
    bool is_copy = c->requests++ > 0;
    enum reply reply = SILENCE;
    if (i < SCENES)
        reply = is_copy ? scenes[i].copy : scenes[i].first;
    while (reply == ANSWER_AFTER_COPY && !c->copy_replied)
        usleep(10000);
    if (reply == ANSWER || reply == ANSWER_AFTER_COPY || reply == REFUSAL)
        ht_reply(fd, reply == REFUSAL ? 503 : 200, "Connection: close\r\n", "data", 4);
    if (reply == HALF_AN_ANSWER)
        dprintf(fd, "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nda");
    if (is_copy)
        c->copy_replied = true;
    if (reply != HANGUP)
        poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, -1); /* until the client closes */
    c->open--;
    return false;
}

static void on_header(struct zc_http *http, const char *line, size_t n)
{
    ((struct call *)http->user)->statuses += strncmp(line, "HTTP/", 5) == 0;
}

static int on_data(struct zc_http *http, const void *p, size_t n)
{
    ((struct call *)http->user)->bytes += (unsigned)n;
    return 0;
}

static void on_resent(struct zc_http *http)
{
    ((struct call *)http->user)->resent++;
}

static void on_done(struct zc_http *http, int err)
{
    struct call *c = http->user;
    c->err = err;
    c->ended++;
}

static void wait_until(const atomic_uint *value, unsigned want)
{
    int64_t until_ns = zc_now_ns() + 20 * ZC_NS_PER_S;
    while (*value != want && zc_now_ns() < until_ns)
        usleep(2000);
    assert_int_equal(*value, want);
}

static void read_promptly(struct zc_net *net, unsigned port, unsigned count)
{
    char url[64];
    snprintf(url, sizeof(url), "http://127.0.0.1:%u/99", port);
    for (unsigned i = 0; i < count; i++) {
        struct zc_http req = {.method = "GET", .url = url, .read = ZC_HTTP_READ_METADATA};
        assert_int_equal(zc_net_wait(net, &req, 100, NULL, NULL), 0);
    }
}

static void start(struct zc_net *net, unsigned port, size_t i)
{
    struct call *c = &calls[i];
    snprintf(c->url, sizeof(c->url), "http://127.0.0.1:%u/%zu", port, i);
    c->http = (struct zc_http){.method = "GET",
                               .url = c->url,
                               .stall_ns = 1000 * ZC_NS_PER_S,
                               .read = i < SCENES ? ZC_HTTP_READ_DATA : ZC_HTTP_READ_NONE,
                               .resent = on_resent,
                               .loop = (unsigned)i,
                               .header = on_header,
                               .data = on_data,
                               .done = on_done,
                               .user = c};
    assert_int_equal(zc_net_start(net, &c->http), 0);
    wait_until(&c->open, 1);
}

static void the_caller_sees_one_response_and_one_end(void **state)
{
    struct ht_server *server = ht_start(serve, NULL);
    struct zc_net *net;
    assert_int_equal(zc_net_new(&(struct zc_net_config){.loops = 2}, &net), 0);
    read_promptly(net, ht_port(server), 10 * SCENES);
    for (size_t i = 0; i <= SCENES; i++)
        start(net, ht_port(server), i);
    read_promptly(net, ht_port(server), 1);
    for (size_t i = 0; i < SCENES; i++) {
        wait_until(&calls[i].requests, 2);
        if (scenes[i].copy == HALF_AN_ANSWER) {
            wait_until(&calls[i].bytes, 2);
            wait_until(&calls[i].open, 1); /* The first transfer is given up. */
        }
        if (scenes[i].ending == BY_CANCEL)
            zc_net_cancel(net, &calls[i].http);
        if (scenes[i].ending != BY_SHUTDOWN)
            wait_until(&calls[i].open, 0);
    }
    read_promptly(net, ht_port(server), 1);
    usleep(1700000); /* An overtaken copy has no copy of its own. */
    zc_net_free(net);
    ht_stop(server);
    for (size_t i = 0; i < SCENES; i++) {
        const struct call *c = &calls[i];
        bool whole = scenes[i].err == 0;
        if (c->ended != 1 || c->err != scenes[i].err || c->requests != 2 || c->resent != 1 ||
            (whole && (c->statuses != 1 || c->bytes != 4 || c->http.status != 200)))
            fail_msg("scene %zu", i);
    }
    assert_int_equal(calls[SCENES].requests, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_late_read_behind_a_later_one_is_resent),
        cmocka_unit_test(copies_are_few_on_any_server),
        cmocka_unit_test(the_caller_sees_one_response_and_one_end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
