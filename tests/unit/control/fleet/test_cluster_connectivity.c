/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the log messages and the `status --cluster` output for nodes that gossip sees but whose
 * data port is unreachable. */
#include "staticcluster.h"
#include "unit.h"

#include "base/log.h"
#include "cli/cluster_check.h"
#include "control/fleet/connectivity.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define S ZC_NS_PER_S
#define NODES 40

static char log_path[] = "/tmp/zcache-contacts-XXXXXX";

/* A test cluster in which this node is the first node, and the scripted responses of the other
 * nodes. */
struct bench {
    struct zc_cluster *cluster;
    struct zc_contacts *contacts;
    int fails;    /* 0, or the -errno with which all calls fail */
    int delay_ms; /* how long a response takes */
    const char *answer;
    unsigned asked, by_node[NODES];
};

static int bench_ask(void *user, const struct zc_cluster_node *to, const char *op, const char *body,
                     size_t n, int timeout_ms, struct zc_buf *reply, struct zc_error *err)
{
    struct bench *b = user;
    assert_string_equal(op, "hello");
    __atomic_add_fetch(&b->asked, 1, __ATOMIC_RELAXED);
    __atomic_add_fetch(&b->by_node[to->id[0]], 1, __ATOMIC_RELAXED);
    if (b->delay_ms > timeout_ms)
        return zc_error_set(err, -ETIMEDOUT, "the deadline has passed");
    return b->fails ? zc_error_set(err, b->fails, "Connection refused")
                    : zc_buf_adds(reply, b->answer);
}

static json_t *bench_view(void *user)
{
    return json_pack("{s:i s:s s:[s]}", "nodes", 2, "ring", "1", "sources", "s3://data");
}

static void bench_new(struct bench *b, unsigned nodes)
{
    struct zc_cluster_node n[NODES] = {0};
    *b = (struct bench){.answer = "{\"sources\":[\"s3://data\"],\"trouble\":\"\"}"};
    for (unsigned i = 0; i < nodes; i++) {
        n[i].id[0] = (uint8_t)i;
        n[i].weight = n[i].nominal = 10;
        n[i].is_self = i == 0;
        snprintf(n[i].name, sizeof(n[i].name), "n%u", i);
    }
    assert_int_equal(static_cluster_new(n, nodes, &b->cluster), 0);
    struct zc_contacts_config cfg = {.calls = {.cluster = b->cluster, .ask = bench_ask, .user = b},
                                     .view = bench_view};
    b->contacts = zc_contacts_new(&cfg);
    assert_non_null(b->contacts);
}

static void bench_free(struct bench *b)
{
    zc_contacts_free(b->contacts);
    zc_cluster_free(b->cluster);
}

static unsigned lines(const char *word)
{
    char line[1024];
    unsigned n = 0;
    FILE *f = fopen(log_path, "r");
    assert_non_null(f);
    while (fgets(line, sizeof(line), f))
        n += strstr(line, word) != NULL;
    fclose(f);
    return n;
}

static int log_begin(void **state)
{
    strcpy(log_path + sizeof(log_path) - 7, "XXXXXX");
    int fd = mkstemp(log_path);
    return fd >= 0 && close(fd) == 0 ? zc_log_open(log_path) : -1;
}

static int log_end(void **state)
{
    return unlink(log_path);
}

static const char *trouble(struct bench *b, uint8_t node, char buf[ZC_CONTACTS_TEXT])
{
    uint8_t id[ZC_NODE_ID] = {node};
    return zc_contacts_trouble(b->contacts, id, buf);
}

/* A port blocked by a firewall is logged once until it is reachable again, and the blocked node is
 * informed too. */
static void a_closed_port(void **state)
{
    struct bench b;
    char buf[ZC_CONTACTS_TEXT];
    bench_new(&b, 2);
    b.fails = -ECONNREFUSED;
    zc_contacts_round(b.contacts, S);
    assert_int_equal(lines("cluster:"), 0); /* the node may just have died */
    assert_string_equal(trouble(&b, 1, buf), "");
    for (int i = 2; i < 300; i++)
        zc_contacts_round(b.contacts, i * S);
    assert_int_equal(lines("n1 cannot be reached for data: Connection refused; open"), 1);
    assert_int_equal(lines("cluster:"), 1);
    assert_non_null(strstr(trouble(&b, 1, buf), "Connection refused"));

    json_t *question = json_pack("{s:s}", "from", "01000000000000000000000000000000");
    json_t *v = zc_contacts_answer(b.contacts, question);
    assert_non_null(strstr(json_string_value(json_object_get(v, "trouble")), "refused"));
    json_decref(question);
    json_decref(v);

    b.fails = 0;
    zc_contacts_round(b.contacts, 400 * S);
    assert_int_equal(lines("can be reached for data again"), 1);
    assert_string_equal(trouble(&b, 1, buf), "");
    b.answer = "{\"sources\":[\"s3://data\"],\"trouble\":\"timed out\"}";
    for (int i = 401; i < 800; i++)
        zc_contacts_round(b.contacts, i * S);
    assert_int_equal(lines("n1 cannot reach this node for data: timed out"), 1);
    bench_free(&b);
}

/* A node that is merely overloaded is not reported as unreachable. One that stays silent is, and the
 * report ends soon after it responds again. */
static void a_slow_node(void **state)
{
    static const struct {
        int delay_ms;
        bool reported;
    } cases[] = {{4300, false}, {12000, false}, {60000, true}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct bench b;
        char buf[ZC_CONTACTS_TEXT];
        bench_new(&b, 2);
        b.delay_ms = cases[i].delay_ms;
        for (int s = 1; s <= 10; s++)
            zc_contacts_round(b.contacts, s * S);
        assert_int_equal(*trouble(&b, 1, buf) != 0, cases[i].reported);
        b.delay_ms = 0;
        for (int s = 11; s <= 20; s++)
            zc_contacts_round(b.contacts, s * S);
        assert_string_equal(trouble(&b, 1, buf), "");
        bench_free(&b);
    }
}

static void another_key(void **state)
{
    struct bench b;
    bench_new(&b, 2);
    b.fails = -EPROTO;
    for (int i = 1; i < 100; i++)
        zc_contacts_round(b.contacts, i * S);
    assert_int_equal(lines("--cluster-key"), 1);
    bench_free(&b);
}

static void another_source(void **state)
{
    struct bench b;
    char buf[ZC_CONTACTS_TEXT];
    bench_new(&b, 2);
    b.answer = "{\"sources\":[\"s3://other\"],\"trouble\":\"\"}";
    for (int i = 1; i < 100; i++)
        zc_contacts_round(b.contacts, i * S);
    assert_int_equal(lines("shows another source: s3://other"), 1);
    assert_string_equal(trouble(&b, 1, buf), "shows another source: s3://other");
    b.answer = "{\"sources\":[\"s3://other\",\"s3://data\"],\"trouble\":\"\"}";
    zc_contacts_round(b.contacts, 200 * S);
    assert_string_equal(trouble(&b, 1, buf), "");
    assert_int_equal(lines("cluster:"), 1);
    bench_free(&b);
}

static void a_node_that_rejects_the_probe_is_reachable(void **state)
{
    struct bench b;
    bench_new(&b, 2);
    b.answer = "{\"error\":\"'hello' is nothing that this version answers\"}";
    for (int i = 1; i < 100; i++)
        zc_contacts_round(b.contacts, i * S);
    assert_int_equal(lines("cluster:"), 0);
    assert_in_range(b.asked, 2, 4);
    bench_free(&b);
}

/* Each node probes only a few other nodes, whatever the cluster's size. */
static void few_are_asked(void **state)
{
    struct bench b;
    bench_new(&b, NODES);
    for (int i = 1; i < 60; i++)
        zc_contacts_round(b.contacts, i * S);
    assert_int_equal(b.asked, 2 * ZC_CONTACTS_MAX);
    for (unsigned i = 0; i < NODES; i++)
        assert_int_equal(b.by_node[i], i >= 1 && i <= ZC_CONTACTS_MAX ? 2 : 0);
    bench_free(&b);
}

/* ------------------------------------------------------------------ status --cluster */

#define MEMBER(name, id, address, standing, more)                                                  \
    "{\"node\":\"" name "\",\"id\":\"" id "\",\"address\":\"" address                              \
    "\",\"standing\":\"" standing "\"" more "}"
#define SEES(nodes, ring, source)                                                                  \
    ",\"status\":{\"sees\":{\"nodes\":" nodes ",\"ring\":\"" ring "\",\"sources\":[\"" source      \
    "\"]}}"

static void check(const char *members, const char *want)
{
    zc_autobuf struct zc_buf b = {0};
    zc_buf_addf(
        &b, "{\"id\":\"1\",\"nodes\":2,\"ring\":\"r\",\"shows\":[\"s3://a\"],\"members\":[%s%s]}",
        MEMBER("n1", "1", "10.0.0.1:7947", "in", ",\"self\":true") ",", members);
    json_t *v = json_loadb(b.p, b.len, 0, NULL);
    assert_non_null(v);
    json_t *all = zc_cluster_check(v);
    assert_int_equal(json_array_size(all), want ? 1 : 0);
    if (want)
        assert_string_equal(json_string_value(json_array_get(all, 0)), want);
    json_decref(all);
    json_decref(v);
}

static void what_does_not_fit(void **state)
{
    check(MEMBER("n2", "2", "10.0.0.2:7947", "in", SEES("2", "r", "s3://a")), NULL);
    check(MEMBER("n2", "2", "10.0.0.2:7947", "in", ",\"status\":{}"), NULL);
    check(MEMBER("n2", "2", "10.0.0.2:7947", "in", SEES("2", "r", "s3://b")),
          "n2 (10.0.0.2:7947) shows another source: s3://b, not s3://a");
    check(MEMBER("n2", "2", "10.0.0.2:7947", "in", SEES("3", "q", "s3://a")),
          "n2 (10.0.0.2:7947) sees 3 nodes, but this node sees 2");
    check(MEMBER("n2", "2", "127.0.0.1:7947", "in", SEES("2", "r", "s3://a")),
          "n2 (127.0.0.1:7947) advertises a loopback address: start it with --advertise");
    check(MEMBER("n2", "2", "10.0.0.2:7947", "in",
                 ",\"error\":\"node n2: timed out\",\"reason\":\"timed out\""),
          "n2 (10.0.0.2:7947) does not answer: timed out");
    check(MEMBER("n2", "2", "10.0.0.2:7947", "in",
                 ",\"status\":{\"sees\":{\"nodes\":2,\"ring\":\"r\",\"sources\":[\"s3://a\"],"
                 "\"unreached\":{\"1\":\"timed out\"}}}"),
          "n2 (10.0.0.2:7947) cannot reach this node for data: timed out");
    check(MEMBER("n2", "2", "10.0.0.2:7947", "another version of zcache", ""),
          "n2 (10.0.0.2:7947) is another version of zcache, and shares nothing");
    check(MEMBER("n1", "1", "10.0.0.1:7947", "not here any more", ""), NULL);
}

/* An isolated node has no other view to compare with, so its status must never be "ok". */
static void a_node_that_is_alone(void **state)
{
    static const struct {
        const char *more;    /* additional members of the response */
        const char *members; /* the members other than this node */
        const char *want[3];
    } cases[] = {
        {"", "", {"n1 (a) is alone: it sees no other node, and reads everything from the store"}},
        {",\"trouble\":[\"give both the same key\"]",
         "",
         {"give both the same key", "n1 (a) is alone"}},
        {",\"trouble\":[]",
         "," MEMBER("n2", "2", "b", "not here any more", ",\"state\":\"dead\""),
         {"n1 (a) is alone", "n2 (b) was declared dead"}},
        {"",
         "," MEMBER("n2", "2", "b", "not here any more", ",\"state\":\"left\""),
         {"n1 (a) is alone"}},
        {"",
         "," MEMBER("n2", "2", "b", "another program", ""),
         {"n1 (a) is alone", "n2 (b) is another"}},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        zc_autobuf struct zc_buf b = {0};
        zc_buf_addf(&b, "{\"nodes\":1,\"members\":[%s%s]%s}",
                    MEMBER("n1", "1", "a", "in", ",\"self\":true"), cases[i].members,
                    cases[i].more);
        json_t *v = json_loadb(b.p, b.len, 0, NULL);
        assert_non_null(v);
        json_t *all = zc_cluster_check(v);
        size_t n = 0;
        for (; n < ZC_ARRAY_SIZE(cases[i].want) && cases[i].want[n]; n++)
            assert_non_null(strstr(json_string_value(json_array_get(all, n)), cases[i].want[n]));
        assert_int_equal(json_array_size(all), n);
        json_decref(all);
        json_decref(v);
    }
}

static void the_state_of_a_cluster(void **state)
{
#define DEAD(name, since)                                                                          \
    "," MEMBER(name, name, name, "not here any more", ",\"state\":\"dead\",\"since_s\":" since)
    static const struct {
        const char *nodes, *members, *want;
    } cases[] = {
        {"1", "", "alone"},
        {"3", DEAD("n4", "100.5"), "trouble"},
        {"3", DEAD("n4", "100.5") DEAD("n5", "500.5"), "trouble"},
        {"3", DEAD("n4", "100.5") DEAD("n5", "104.5"), "split"},
        {"1", DEAD("n4", "900.5") DEAD("n5", "104.5") DEAD("n6", "101.5"), "split"},
        {"2", "", "ok"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        zc_autobuf struct zc_buf b = {0};
        zc_buf_addf(&b, "{\"nodes\":%s,\"members\":[%s%s]}", cases[i].nodes,
                    MEMBER("n1", "1", "a", "in", ",\"self\":true"), cases[i].members);
        json_t *v = json_loadb(b.p, b.len, 0, NULL), *wrong = zc_cluster_check(v);
        assert_string_equal(zc_cluster_state(v, wrong), cases[i].want);
        json_decref(wrong);
        json_decref(v);
    }
}

static void former_lives(void **state)
{
#define GONE(name, id, address, state, since)                                                      \
    MEMBER(name, id, address, "not here any more", ",\"state\":\"" state "\",\"since_s\":" since)
    static const struct {
        const char *member;
        bool former;
    } cases[] = {
        {GONE("n1", "1", "a", "left", "9.5"), true}, /* it kept its cache */
        {MEMBER("n1", "1", "a", "in", ""), false},
        {GONE("n1", "7", "a", "dead", "30.5"), true},  /* it lost its cache and its ID */
        {GONE("n1", "8", "c", "left", "40.5"), true},  /* likewise, with a new address */
        {GONE("n1", "9", "d", "dead", "50.5"), false}, /* may be another machine with that name */
        {GONE("n2", "2", "b", "left", "5.5"), false},  /* it never returned */
        {GONE("n2", "3", "b", "left", "60.5"), true},
    };
    zc_autobuf struct zc_buf b = {0};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++)
        zc_buf_addf(&b, "%c%s", i ? ',' : '[', cases[i].member);
    zc_buf_addc(&b, ']');
    json_t *members = json_loadb(b.p, b.len, 0, NULL);
    assert_non_null(members);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++)
        if (zc_cluster_is_old_instance(members, json_array_get(members, i)) != cases[i].former)
            fail_msg("%s", cases[i].member);
    json_decref(members);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_closed_port, log_begin, log_end),
        cmocka_unit_test_setup_teardown(a_slow_node, log_begin, log_end),
        cmocka_unit_test_setup_teardown(another_key, log_begin, log_end),
        cmocka_unit_test_setup_teardown(another_source, log_begin, log_end),
        cmocka_unit_test_setup_teardown(a_node_that_rejects_the_probe_is_reachable, log_begin,
                                        log_end),
        cmocka_unit_test(few_are_asked),
        cmocka_unit_test(what_does_not_fit),
        cmocka_unit_test(a_node_that_is_alone),
        cmocka_unit_test(the_state_of_a_cluster),
        cmocka_unit_test(former_lives),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
