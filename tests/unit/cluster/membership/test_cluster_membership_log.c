/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the log messages about nodes that join and leave, and about misconfigured hosts. */
#include "unit.h"

#include "base/log.h"
#include "cluster/membership/membership_log.h"
#include "cluster/gossip/misconfigured.h"

#include <stdio.h>
#include <string.h>

#define MANY 300

static char log_path[] = "/tmp/zcache-news-XXXXXX";

/* Counts the log lines that contain `word`. */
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
    zc_log_set_level(ZC_LOG_INFO);
    return fd >= 0 && close(fd) == 0 ? zc_log_open(log_path) : -1;
}

static int log_end(void **state)
{
    return unlink(log_path);
}

/* Fills in a minimal description of a live member. */
static void member(struct zc_cluster_member *m, unsigned i, unsigned life)
{
    *m = (struct zc_cluster_member){.standing = ZC_CLUSTER_IN, .state = ZC_CLUSTER_ALIVE};
    snprintf(m->name, sizeof(m->name), "n%04u-%u", i, life);
    snprintf(m->node.name, sizeof(m->node.name), "n%04u", i);
    memcpy(m->node.id, &i, sizeof(i));
    m->node.addr.in.sin_family = AF_INET;
    m->node.addr.in.sin_addr.s_addr = htonl(0x0a000001 + i);
    m->node.weight = m->node.nominal = 10;
    m->node.is_self = i == 0;
}

/* Builds a reading whose view contains all live members. */
static struct cluster_reading reading(struct zc_cluster_member *m, unsigned n)
{
    struct zc_cluster_node nodes[MANY + 1];
    struct cluster_reading r = {.members = m, .n = n};
    unsigned in = 0;
    for (unsigned i = 0; i < n; i++) {
        if (m[i].standing == ZC_CLUSTER_IN)
            nodes[in++] = m[i].node;
    }
    assert_int_equal(cluster_view_new(nodes, in, &r.view), 0);
    return r;
}

static void a_line_for_each(void **state)
{
    struct zc_cluster_member was[3], is[3];
    struct cluster_news news = {0};
    for (unsigned i = 0; i < 3; i++)
        member(&was[i], i, 1);
    struct cluster_reading r = reading(was, 3);
    cluster_news_read(&news, was, 1, &r, 1);
    assert_int_equal(lines(" joined"), 2);
    assert_int_equal(lines("n0002 (10.0.0.3) joined; the cluster has 3 nodes"), 1);
    cluster_view_unref(r.view);

    memcpy(is, was, sizeof(is));
    is[1].standing = is[2].standing = ZC_CLUSTER_ABSENT;
    is[1].state = ZC_CLUSTER_LEFT;
    is[2].state = ZC_CLUSTER_DEAD;
    r = reading(is, 3);
    cluster_news_read(&news, was, 3, &r, 2);
    assert_int_equal(lines("n0001 (10.0.0.2) left"), 1);
    assert_int_equal(lines("n0002 (10.0.0.3) does not answer any more"), 1);
    cluster_news_read(&news, is, 3, &r, 3);
    assert_int_equal(lines("cluster:"), 4);
    cluster_view_unref(r.view);
}

/* The old instance of a restarted node is not reported as a lost node. */
static void started_again(void **state)
{
    struct zc_cluster_member was[2], is[3];
    struct cluster_news news = {0};
    for (unsigned i = 0; i < 2; i++) {
        member(&was[i], i, 1);
        is[i] = was[i];
    }
    is[1].standing = ZC_CLUSTER_ABSENT;
    is[1].state = ZC_CLUSTER_DEAD;
    member(&is[2], 1, 2);
    struct cluster_reading r = reading(is, 3);
    cluster_news_read(&news, was, 2, &r, 1);
    assert_int_equal(lines("joined"), 1);
    assert_int_equal(lines("cluster:"), 1);
    cluster_view_unref(r.view);
}

static void the_latest_deaths_are_kept_until_the_nodes_return(void **state)
{
    struct zc_cluster_member was[21], is[4];
    struct cluster_news news = {0};
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(was); i++)
        member(&was[i], i, 1);
    struct cluster_reading r = reading(was, 1);
    cluster_news_read(&news, was, ZC_ARRAY_SIZE(was), &r, 1);
    cluster_view_unref(r.view);
    assert_int_equal(news.deaths.n, 16);
    assert_string_equal(news.deaths.list[15].node.name, "n0020");

    is[0] = was[0];
    member(&is[1], 19, 2);
    strcpy(is[1].node.name, "renamed");
    member(&is[2], 20, 2);
    is[2].node.id[8] = 1;
    r = reading(is, 3);
    cluster_news_read(&news, was, 1, &r, 2);
    cluster_view_unref(r.view);
    assert_int_equal(news.deaths.n, 14);
    assert_string_equal(news.deaths.list[13].node.name, "n0018");

    member(&is[3], 30, 1); /* a replacement under another name */
    r = reading(is, 4);
    cluster_news_read(&news, is, 3, &r, 3);
    cluster_view_unref(r.view);
    assert_int_equal(news.deaths.n, 13);
    assert_string_equal(news.deaths.list[12].node.name, "n0018");
}

static void hundreds_at_once(void **state)
{
    static struct zc_cluster_member m[MANY + 1];
    struct cluster_news news = {0};
    for (unsigned i = 0; i <= MANY; i++)
        member(&m[i], i, 1);
    struct cluster_reading r = reading(m, MANY + 1);
    cluster_news_read(&news, m, 1, &r, 1);
    assert_int_equal(lines("cluster:"), CLUSTER_NEWS_LINES);
    cluster_news_flush(&news, 2);
    assert_int_equal(lines("cluster:"), CLUSTER_NEWS_LINES);
    cluster_news_flush(&news, 2 * CLUSTER_NEWS_LINE_NS);
    cluster_news_flush(&news, 9 * CLUSTER_NEWS_LINE_NS);
    assert_int_equal(lines("cluster:"), CLUSTER_NEWS_LINES + 1);
    assert_int_equal(lines("besides these 280 nodes joined, 0 left"), 1);
    cluster_view_unref(r.view);
}

static void an_address_of_one_machine(void **state)
{
    struct zc_cluster_member m[3];
    struct cluster_news news = {0};
    for (unsigned i = 0; i < 3; i++)
        member(&m[i], i, 1);
    m[1].node.addr.in.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    struct cluster_reading r = reading(m, 3);
    cluster_news_read(&news, m, 1, &r, 1);
    assert_int_equal(lines("n0001 is known as 127.0.0.1"), 1);
    assert_int_equal(lines("--advertise"), 1);
    cluster_view_unref(r.view);

    m[0].node.addr.in.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    r = reading(m, 3);
    cluster_news_read(&news, m, 1, &r, 2);
    assert_int_equal(lines("this node is known to others as 127.0.0.1"), 1);
    assert_int_equal(lines("--advertise"), 2);
    cluster_view_unref(r.view);
}

static void machines_that_do_not_fit_in(void **state)
{
    struct misfits s = {0};
    struct zc_swim_addr a = {.ip = {10, 0, 0, 1}, .len = 4, .port = 1}, b = a;
    const int64_t second = ZC_NS_PER_S;
    b.port = 2;
    assert_false(misfits_note(&s, &a, false, "", second));
    assert_false(misfits_note(&s, &a, false, "", 2 * second));
    assert_true(misfits_note(&s, &b, false, "", 4 * second)); /* another port of the same machine */
    assert_false(misfits_note(&s, &a, false, "", 100 * second));
    unsigned told = 0;
    for (unsigned i = 0; i < 1000; i++) { /* a thousand machines within a minute */
        a.ip[2] = (uint8_t)(i / 250);
        a.ip[3] = (uint8_t)(2 + i % 250);
        told += misfits_note(&s, &a, true, "", 200 * second + i * 60 * ZC_NS_PER_MS);
    }
    assert_in_range(told, 5, 7);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_line_for_each, log_begin, log_end),
        cmocka_unit_test_setup_teardown(started_again, log_begin, log_end),
        cmocka_unit_test_setup_teardown(the_latest_deaths_are_kept_until_the_nodes_return,
                                        log_begin, log_end),
        cmocka_unit_test_setup_teardown(hundreds_at_once, log_begin, log_end),
        cmocka_unit_test_setup_teardown(an_address_of_one_machine, log_begin, log_end),
        cmocka_unit_test(machines_that_do_not_fit_in),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
