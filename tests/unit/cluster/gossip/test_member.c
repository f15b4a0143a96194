/* SPDX-License-Identifier: Apache-2.0 */
/* Membership with sockets: nodes on loopback, each with its threads. */
#include "unit.h"

#include "cluster/gossip/member.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#define PATIENCE (60 * ZC_NS_PER_S)

#define HEX_A "000102030405060708090a0b0c0d0e0f\n"
#define HEX_B "101112131415161718191a1b1c1d1e1f\n"

/* The machine sleeps when a test says so. */
static atomic_int slept_s;

int clock_gettime(clockid_t id, struct timespec *ts)
{
    int r = (int)syscall(SYS_clock_gettime, id, ts);
    if (id == CLOCK_BOOTTIME)
        ts->tv_sec += atomic_load(&slept_s);
    return r;
}

struct opts {
    const char *name, *key;
    uint16_t seed;
    atomic_uint *changes;
};

struct at {
    struct zc_member *m;
    char key_file[32]; /* "": none */
    uint16_t port;
};

static void note(void *user)
{
    atomic_fetch_add((atomic_uint *)user, 1);
}

static void put(const char *path, const char *text)
{
    FILE *f = fopen(path, "w");
    assert_non_null(f);
    fputs(text, f);
    fclose(f);
}

static struct at start(const struct opts *o)
{
    struct sockaddr_in bind = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    char seeds[64] = "";
    struct zc_error err = {0};
    struct at a = {0};
    if (o->key) {
        strcpy(a.key_file, "/tmp/zc-member-XXXXXX");
        close(mkstemp(a.key_file));
        put(a.key_file, o->key);
    }
    if (o->seed)
        snprintf(seeds, sizeof(seeds), "127.0.0.1:%u", o->seed);
    struct zc_member_config c = {
        .name = o->name,
        .meta = (const uint8_t *)"zc\x01first",
        .meta_len = 8,
        .bind = (struct sockaddr *)&bind,
        .seeds = seeds,
        .key_file = o->key ? a.key_file : NULL,
        .changed = o->changes ? note : NULL,
        .user = o->changes,
    };
    int r = zc_member_start(&c, &a.m, &err);
    if (r < 0)
        fail_msg("%s", err.text);
    struct zc_member_view *v = zc_member_view(a.m);
    a.port = v->members[0].node->addr.port; /* this node is the first */
    zc_member_view_unref(v);
    return a;
}

static void stop(struct at *a)
{
    zc_member_stop(a->m);
    if (*a->key_file)
        unlink(a->key_file);
}

/* Members in that state whose name begins so. */
static unsigned count(const struct at *a, const char *name, enum zc_swim_state state)
{
    unsigned n = 0;
    struct zc_member_view *v = zc_member_view(a->m);
    for (unsigned i = 0; i < v->n; i++)
        n += v->members[i].state == state &&
             strncmp(v->members[i].node->name, name, strlen(name)) == 0;
    zc_member_view_unref(v);
    return n;
}

static void expect(const struct at *a, const char *name, enum zc_swim_state state, unsigned n)
{
    int64_t until = zc_now_ns() + PATIENCE;
    while (count(a, name, state) != n) {
        if (zc_now_ns() > until)
            fail_msg("%u of %s in state %d, not %u", count(a, name, state), name, state, n);
        usleep(5000);
    }
}

/* Three nodes: they meet, tell, leave and die. */
static void lives(const struct opts *how)
{
    struct opts o = *how;
    atomic_uint changes = 0;
    struct at n[3];
    o.name = "one";
    o.changes = &changes;
    n[0] = start(&o);
    assert_int_equal(count(&n[0], "one", ZC_SWIM_ALIVE), 1);
    o.changes = NULL;
    o.seed = n[0].port;
    o.name = "two";
    n[1] = start(&o);
    o.name = "three";
    n[2] = start(&o);
    for (int i = 0; i < 3; i++)
        expect(&n[i], "", ZC_SWIM_ALIVE, 3);
    assert_true(atomic_load(&changes) > 0);

    uint8_t meta[ZC_WIRE_META_MAX + 1] = "zc\x01";
    memset(meta + 3, 'm', sizeof(meta) - 3);
    assert_int_equal(zc_member_set_meta(n[1].m, meta, sizeof(meta)), -EMSGSIZE);
    assert_int_equal(zc_member_set_meta(n[1].m, meta, ZC_WIRE_META_MAX), 0);
    int64_t until = zc_now_ns() + PATIENCE;
    for (bool seen = false; !seen;) {
        struct zc_member_view *v = zc_member_view(n[2].m);
        for (unsigned i = 0; i < v->n; i++)
            seen |= v->members[i].node->meta_len == ZC_WIRE_META_MAX &&
                    memcmp(v->members[i].node->meta, meta, ZC_WIRE_META_MAX) == 0 &&
                    strncmp(v->members[i].node->name, "two", 3) == 0;
        zc_member_view_unref(v);
        assert_true(zc_now_ns() < until);
        usleep(5000);
    }

    zc_member_leave(n[1].m);
    expect(&n[0], "two", ZC_SWIM_LEFT, 1);
    expect(&n[2], "two", ZC_SWIM_LEFT, 1);
    stop(&n[1]);
    stop(&n[2]);
    expect(&n[0], "three", ZC_SWIM_DEAD, 1);
    assert_int_equal(count(&n[0], "", ZC_SWIM_ALIVE), 1);
    stop(&n[0]);
}

static void test_plain(void **state)
{
    (void)state;
    lives(&(struct opts){0});
}

static void test_encrypted(void **state)
{
    (void)state;
    lives(&(struct opts){.key = HEX_A});
}

/* Another key, none: they stay apart, and it is counted. */
static void test_strangers(void **state)
{
    (void)state;
    struct at home = start(&(struct opts){.name = "home", .key = HEX_A});
    struct opts others[] = {
        {.name = "key", .key = HEX_B, .seed = home.port},
        {.name = "plain", .seed = home.port},
        {.name = "friend", .key = HEX_A, .seed = home.port},
    };
    struct at n[3];
    for (size_t i = 0; i < 3; i++)
        n[i] = start(&others[i]);
    expect(&home, "friend", ZC_SWIM_ALIVE, 1);
    struct zc_member_stats s;
    int64_t until = zc_now_ns() + PATIENCE;
    do {
        usleep(5000);
        zc_member_stats(home.m, &s);
        assert_true(zc_now_ns() < until);
    } while (s.streams_refused < 2);
    assert_int_equal(count(&home, "", ZC_SWIM_ALIVE), 2);
    for (size_t i = 0; i < 2; i++)
        assert_int_equal(count(&n[i], "", ZC_SWIM_ALIVE), 1);
    for (size_t i = 0; i < 3; i++)
        stop(&n[i]);
    stop(&home);
}

static void await_keys(const struct at *a, uint64_t n)
{
    struct zc_member_stats s;
    int64_t until = zc_now_ns() + PATIENCE;
    for (;;) {
        zc_member_stats(a->m, &s);
        if (s.keys_loaded >= n)
            return;
        assert_true(zc_now_ns() < until);
        usleep(5000);
    }
}

/* A key is exchanged while all stay members; who has only the old one is out. */
static void test_rotation(void **state)
{
    (void)state;
    struct at one = start(&(struct opts){.name = "one", .key = HEX_A});
    struct at two = start(&(struct opts){.name = "two", .key = HEX_A, .seed = one.port});
    expect(&one, "", ZC_SWIM_ALIVE, 2);
    static const char *const steps[] = {HEX_A HEX_B, HEX_B HEX_A, HEX_B};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(steps); i++) {
        put(one.key_file, steps[i]);
        put(two.key_file, steps[i]);
        await_keys(&one, i + 1);
        await_keys(&two, i + 1);
        assert_int_equal(count(&one, "", ZC_SWIM_DEAD), 0);
    }
    put(one.key_file, "nonsense\n");
    usleep(1100000); /* it has looked at the file; the former keys stay */
    zc_member_leave(two.m);
    expect(&one, "two", ZC_SWIM_LEFT, 1);
    stop(&two);
    stop(&one);
}

static void test_bad_start(void **state)
{
    (void)state;
    struct sockaddr_in bind = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    static const char *const seeds[] = {"host:",  "host:0", "host:65536",
                                        "host:x", "[::1",   "[::1]x"};
    struct zc_member_config c = {.name = "n", .bind = (struct sockaddr *)&bind};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(seeds); i++) {
        struct zc_member *m = NULL;
        struct zc_error err = {0};
        c.seeds = seeds[i];
        assert_int_equal(zc_member_start(&c, &m, &err), -EINVAL);
        assert_true(err.text[0] != '\0');
    }
    c.seeds = NULL;
    struct zc_member *m = NULL;
    struct zc_error err = {0};
    c.key_file = "/nonexistent/keys";
    assert_int_equal(zc_member_start(&c, &m, &err), -ENOENT);
    c.key_file = NULL;
    c.name = "";
    assert_int_equal(zc_member_start(&c, &m, &err), -EINVAL);
}

/* Who slept exchanges state each time, not only when it would have done so anyway. */
static void test_sleep(void **state)
{
    (void)state;
    struct zc_member_stats s;
    struct at one = start(&(struct opts){.name = "one"});
    struct at two = start(&(struct opts){.name = "two", .seed = one.port});
    expect(&two, "", ZC_SWIM_ALIVE, 2);
    int64_t until = zc_now_ns() + PATIENCE;
    for (int i = 0; i < 10; i++) {
        zc_member_stats(two.m, &s);
        uint64_t before = s.swim.streams_out;
        for (int ms = 0; s.swim.streams_out == before; ms += 5, usleep(5000)) {
            assert_true(zc_now_ns() < until);
            if (ms % 1000 == 0) { /* two that it notices at once are one to it */
                atomic_fetch_add(&slept_s, 60);
                zc_member_set_meta(two.m, (const uint8_t *)"zc\x01first", 8); /* only wakes it */
            }
            zc_member_stats(two.m, &s);
        }
    }
    stop(&two);
    stop(&one);
}

static int dial(uint16_t port, const char *from)
{
    struct sockaddr_in me = {.sin_family = AF_INET}, to = {.sin_family = AF_INET};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    inet_pton(AF_INET, from, &me.sin_addr);
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    to.sin_port = htons(port);
    assert_int_equal(bind(fd, (struct sockaddr *)&me, sizeof(me)), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&to, sizeof(to)), 0);
    return fd;
}

/* Without a descriptor for who waits at the door the thread rests, and lets him in later. */
static void test_no_descriptors(void **state)
{
    (void)state;
    struct rlimit was, few;
    struct at home = start(&(struct opts){.name = "home"});
    getrlimit(RLIMIT_NOFILE, &was);
    int waits = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    few = was;
    few.rlim_cur = (rlim_t)waits; /* none is free below it, as it got the lowest */
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &few), 0);
    struct sockaddr_in to = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
                             .sin_port = htons(home.port)};
    assert_int_equal(connect(waits, (struct sockaddr *)&to, sizeof(to)), 0);
    clock_t cpu = clock();
    usleep(1000000);
    cpu = clock() - cpu;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &was), 0);
    assert_true(cpu < CLOCKS_PER_SEC / 10);
    /* Whom it hears it hangs up on: what he says is nonsense. */
    assert_int_equal(send(waits, "nonsense", 8, MSG_NOSIGNAL), 8);
    struct pollfd p = {.fd = waits, .events = POLLIN};
    assert_int_equal(poll(&p, 1, 60000), 1);
    close(waits);
    stop(&home);
}

/* Strangers hold as much as all may together: when a member's question comes one of them goes. */
static void test_bytes_held_by_strangers(void **state)
{
    (void)state;
    enum { STRANGERS = 4 };
    /* 20 MiB to come */
    static const uint8_t head[] = {0xf4, 6, 'z', 'c', 'a', 'c', 'h', 'e', 10, 1, 0x3f, 0xff, 0xff};
    static uint8_t zeros[ZC_MIB];
    struct at home = start(&(struct opts){.name = "home", .key = HEX_A});
    struct at friend = start(&(struct opts){.name = "friend", .key = HEX_A, .seed = home.port});
    expect(&home, "", ZC_SWIM_ALIVE, 2);
    struct pollfd p[STRANGERS + 1];
    for (int i = 0; i < STRANGERS; i++) { /* 64 MiB, less a few bytes */
        p[i] = (struct pollfd){.fd = dial(home.port, "127.0.0.2"), .events = POLLIN};
        assert_int_equal(send(p[i].fd, head, sizeof(head), MSG_NOSIGNAL), sizeof(head));
        for (size_t left = 16 * ZC_MIB - 100, n; left; left -= n) {
            n = ZC_MIN(left, sizeof(zeros));
            assert_int_equal(send(p[i].fd, zeros, n, MSG_NOSIGNAL), n);
        }
    }
    usleep(100000); /* it has read them */
    p[STRANGERS] = (struct pollfd){.fd = dial(home.port, "127.0.0.1"), .events = POLLIN};
    assert_int_equal(send(p[STRANGERS].fd, head, sizeof(head), MSG_NOSIGNAL), sizeof(head));
    assert_int_equal(send(p[STRANGERS].fd, zeros, 200000, MSG_NOSIGNAL), 200000);
    assert_true(poll(p, STRANGERS + 1, 60000) > 0);
    assert_int_equal(p[STRANGERS].revents, 0);
    for (int i = 0; i <= STRANGERS; i++)
        close(p[i].fd);
    stop(&friend);
    stop(&home);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_plain),          cmocka_unit_test(test_encrypted),
        cmocka_unit_test(test_strangers),      cmocka_unit_test(test_rotation),
        cmocka_unit_test(test_bad_start),      cmocka_unit_test(test_sleep),
        cmocka_unit_test(test_no_descriptors), cmocka_unit_test(test_bytes_held_by_strangers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
