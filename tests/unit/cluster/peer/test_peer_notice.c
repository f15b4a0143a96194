/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of change notices: their encoding, their size limit, and when they are sent to which
 * node. */
#include "cluster/peer/notice/notice.h"
#include "cluster/peer/peer_priv.h"
#include "net/client/net_priv.h"
#include "peertest.h"
#include "unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* ------------------------------------------------------------------ encoding */

static void add(struct peer_notice *n, const char *source, const char *path, enum zc_changed what)
{
    peer_notice_add(n, &(struct zc_peer_change){.source = source, .path = path, .what = what});
}

static bool has(const struct peer_notice *n, const char *path, enum zc_changed what)
{
    for (unsigned i = 0; i < n->n; i++) {
        if (strcmp(n->of[i].path, path) == 0 && n->of[i].what == what)
            return true;
    }
    return false;
}

static void a_notice_round_trips_through_its_golden_text(void **state)
{
    static const char golden[] = "ns3://a\0x/y\0n\0z\0fs3://b\0d\0ts3://a\0\0";
    struct peer_notice n = {0}, back = {0};
    struct zc_buf b = {0};
    add(&n, "s3://a", "x/y", ZC_CHANGED_NAME);
    add(&n, "s3://a", "x/y", ZC_CHANGED_NAME); /* a duplicate */
    add(&n, "s3://a", "z", ZC_CHANGED_NAME);
    add(&n, "s3://b", "d", ZC_CHANGED_DIRECTORY);
    add(&n, "s3://b", "d/x", ZC_CHANGED_NAME); /* already covered */
    add(&n, "s3://a", "", ZC_CHANGED_TREE);
    peer_notice_text(&n, &b);
    assert_int_equal(b.len, sizeof(golden) - 1);
    assert_memory_equal(b.p, golden, b.len);
    assert_int_equal(peer_notice_read(&back, b.p, b.len), 0);
    assert_int_equal(back.n, n.n);
    for (unsigned i = 0; i < n.n; i++) {
        assert_string_equal(back.of[i].source, n.of[i].source);
        assert_string_equal(back.of[i].path, n.of[i].path);
        assert_int_equal(back.of[i].what, n.of[i].what);
    }
    peer_notice_clear(&back);
    static const char *const bad[] = {"x", "n", "ns3://a", "n\0x"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(bad); i++)
        assert_int_equal(peer_notice_read(&back, bad[i], i == 3 ? 4 : strlen(bad[i])), -EBADMSG);
    assert_int_equal(back.n, 0);
    peer_notice_clear(&n);
    zc_buf_free(&b);
}

/* A rename record redirects readers on other nodes. Any node with the cluster key can send one, so
 * its paths are validated. */
static void a_rename_record_with_an_invalid_path_is_rejected(void **state)
{
    static const struct {
        const char *source, *path, *from;
    } records[] = {{"s3://a\nold/x\ny", "new", "old/x\ny"},
                   {"s3://a", "new", NULL},
                   {"s3://a\n", "new", NULL},
                   {"s3://a\n/old", "new", NULL},
                   {"s3://a\nold", "new/", NULL},
                   {"s3://a\nold", "", NULL}};
    char identity[PEER_PATH_MAX], long_path[PEER_PATH_MAX];
    for (size_t i = 0; i < ZC_ARRAY_SIZE(records); i++) {
        const struct zc_peer_change c = {records[i].source, records[i].path, ZC_CHANGED_NAME};
        const char *from = peer_notice_moved(&c, identity);
        assert_int_equal(!from, !records[i].from);
        if (from)
            assert_string_equal(from, records[i].from);
    }
    char *source = peer_notice_move("s3://a", "old/x\ny");
    assert_string_equal(source, records[0].source);
    free(source);
    memset(long_path, 'x', sizeof(long_path) - 1);
    long_path[sizeof(long_path) - 1] = '\0';
    assert_null(peer_notice_move("s3://a", long_path));
}

/* Many changed names collapse into their directory, and many directories into their parent.
 * Unrelated changes stay as they are. */
static void many_changes_collapse_into_directories_and_trees(void **state)
{
    struct peer_notice n = {0};
    char path[64];
    add(&n, "s", "logs/events", ZC_CHANGED_NAME);
    for (unsigned i = 0; i < 10 * PEER_NOTICE_MAX; i++) {
        snprintf(path, sizeof(path), "data/out/%u", i);
        add(&n, "s", path, ZC_CHANGED_NAME);
    }
    assert_int_equal(n.n, 2);
    assert_true(has(&n, "data/out", ZC_CHANGED_DIRECTORY));
    assert_true(has(&n, "logs", ZC_CHANGED_DIRECTORY));
    for (unsigned i = 0; i < 10 * PEER_NOTICE_MAX; i++) {
        snprintf(path, sizeof(path), "data/out/%u/x", i);
        add(&n, "s", path, ZC_CHANGED_NAME);
        assert_true(n.n <= PEER_NOTICE_MAX);
    }
    assert_true(has(&n, "data/out", ZC_CHANGED_TREE));
    assert_false(has(&n, "", ZC_CHANGED_TREE));
    peer_notice_clear(&n);
}

#define SOURCES (2 * PEER_NOTICE_MAX + 1)

static struct zc_peer_change change_of_source(unsigned i)
{
    static char names[SOURCES][12];
    snprintf(names[i], sizeof(names[i]), "%u", i);
    return (struct zc_peer_change){names[i], "x", ZC_CHANGED_NAME};
}

static void a_notice_grows_only_with_its_sources(void **state)
{
    struct peer_notice n = {0};
    const unsigned each = 5;
    unsigned covered[SOURCES] = {0};
    char path[32];
    for (unsigned i = 0; i < each * SOURCES; i++) {
        snprintf(path, sizeof(path), "%u/x", i);
        add(&n, change_of_source(i % SOURCES).source, path, ZC_CHANGED_NAME);
        assert_true(n.n <= 2 * SOURCES);
    }
    while (n.n) {
        zc_autobuf struct zc_buf body = {0};
        struct peer_notice part = {0};
        peer_notice_pop_text(&n, &body);
        assert_int_equal(peer_notice_read(&part, body.p, body.len), 0);
        for (unsigned i = 0; i < part.n; i++)
            covered[strtoul(part.of[i].source, NULL, 10)] += *part.of[i].path ? 1 : each;
        peer_notice_clear(&part);
    }
    for (unsigned i = 0; i < SOURCES; i++)
        assert_true(covered[i] >= each);
}

/* Many renames also collapse into their directories, although each has an extra record with its new
 * path. */
static void many_renames_collapse_into_their_directories(void **state)
{
    struct peer_notice n = {0};
    char source[64], path[64];
    for (unsigned i = 0; i < 10 * PEER_NOTICE_MAX; i++) {
        snprintf(source, sizeof(source), "s\nold/%u", i);
        snprintf(path, sizeof(path), "new/%u", i);
        add(&n, source, path, ZC_CHANGED_NAME);
        add(&n, "s", source + 2, ZC_CHANGED_NAME);
        add(&n, "s", path, ZC_CHANGED_NAME);
        assert_true(n.n <= PEER_NOTICE_MAX);
    }
    assert_true(has(&n, "old", ZC_CHANGED_DIRECTORY));
    assert_true(has(&n, "new", ZC_CHANGED_DIRECTORY));
    assert_false(has(&n, "", ZC_CHANGED_TREE));
    peer_notice_clear(&n);
}

static void the_last_writer_is_found_by_path_or_directory(void **state)
{
    struct peer_writers w = {0};
    const uint8_t one[ZC_NODE_ID] = {1}, two[ZC_NODE_ID] = {2};
    uint8_t got[ZC_NODE_ID];
    peer_writers_init(&w);
    assert_false(peer_writers_find(&w, "s", "d/x", got));
    peer_writers_note(&w, &(struct zc_peer_change){"s", "d/x", ZC_CHANGED_NAME}, one);
    peer_writers_note(&w, &(struct zc_peer_change){"s", "d/y", ZC_CHANGED_NAME}, two);
    assert_true(peer_writers_find(&w, "s", "d/x", got));
    assert_memory_equal(got, one, sizeof(got));
    /* falls back to the directory's last writer */
    assert_true(peer_writers_find(&w, "s", "d/other", got));
    assert_memory_equal(got, two, sizeof(got));
    assert_false(peer_writers_find(&w, "s", "e/x", got));
    assert_false(peer_writers_find(&w, "t", "d/x", got));
    peer_writers_note(&w, &(struct zc_peer_change){"s", "e", ZC_CHANGED_DIRECTORY}, one);
    assert_true(peer_writers_find(&w, "s", "e/x", got));
    peer_writers_free(&w);
}

/* ------------------------------------------------------------------ sending */

struct told {
    struct peer_notification told;
    _Atomic bool done;
    int64_t began_ns, took_ns;
};

static void on_told(struct peer_notification *w)
{
    struct told *t = zc_container_of(w, struct told, told);
    t->took_ns = zc_now_ns() - t->began_ns;
    t->done = true;
}

/* Announces a changed path and waits for the completion. Returns the time taken, in
 * milliseconds. */
static int64_t change(struct pt_world *w, const char *path)
{
    struct told t = {
        .told = {.of = {{"s", path, ZC_CHANGED_NAME}}, .n = 1, .waits = true, .done = on_told},
        .began_ns = zc_now_ns()};
    peer_tell(w->peer->tell, &t.told);
    while (!t.done)
        usleep(1000);
    return t.took_ns / ZC_NS_PER_MS;
}

/* Waits until a fake node has received n notices. On a busy machine, a change may complete before
 * its notice arrives. */
static void wait_for_notices(struct pt_fake *f, unsigned n)
{
    for (unsigned i = 0; i < 10000 && f->notices < n; i++)
        usleep(1000);
    assert_true(f->notices >= n);
}

static void a_change_sends_one_notice_to_each_peer(void **state)
{
    struct pt_world *w = *state;
    static const char text[] = "ns\0x\0";
    change(w, "x");
    wait_for_notices(&w->fakes[1], 1);
    wait_for_notices(&w->fakes[2], 1);
    assert_int_equal(w->fakes[1].notice_len, sizeof(text) - 1);
    assert_memory_equal(w->fakes[1].notice, text, sizeof(text) - 1);
    assert_int_equal(pt_stats(w).notices_out, 2);
}

static void a_change_waits_for_a_busy_node(void **state)
{
    struct pt_world *w = *state;
    w->fakes[1].late_ms = 1000;
    w->fakes[1].mode = FAKE_LATE;
    assert_true(change(w, "x") >= 900);
    assert_int_equal(pt_stats(w).notices_late, 0);
}

/* A writer waits three seconds for a late node, and only once. That node still receives all changes
 * eventually. */
static void a_late_node_delays_only_the_first_change(void **state)
{
    struct pt_world *w = *state;
    char path[8];
    w->fakes[1].late_ms = 4500;
    w->fakes[1].mode = FAKE_LATE;
    assert_in_range(change(w, "0"), 3000, 4000);
    for (unsigned i = 1; i < 10; i++) {
        snprintf(path, sizeof(path), "%u", i);
        change(w, path);
    }
    assert_int_equal(w->fakes[1].notices, 1);
    w->fakes[1].mode = FAKE_GOOD;
    wait_for_notices(&w->fakes[1], 2);
    struct peer_notice n = {0};
    assert_int_equal(peer_notice_read(&n, w->fakes[1].notice, w->fakes[1].notice_len), 0);
    assert_int_equal(n.n, 9);
    peer_notice_clear(&n);
}

/* A restarted node no longer counts as late, so the first change after the restart reaches it
 * immediately. */
static void a_restarted_node_is_notified_immediately(void **state)
{
    struct pt_world *w = *state;
    w->fakes[1].mode = FAKE_BROKEN;
    change(w, "x");
    unsigned heard = w->fakes[1].notices;
    w->fakes[1].mode = FAKE_GOOD;
    pt_nodes(w, 1, 1);
    int64_t began = zc_now_ns();
    change(w, "y");
    wait_for_notices(&w->fakes[1], heard + 1);
    int64_t took = (zc_now_ns() - began) / ZC_NS_PER_MS;
    assert_in_range(took, 0, 500); /* a late node would be notified only after a second */
}

/* A joining node receives the recent changes, because it may have cached metadata before the writer
 * knew of it. */
static void a_joining_node_receives_recent_changes(void **state)
{
    struct pt_world *w = *state;
    static const char text[] = "ns\0x\0";
    pt_nodes(w, 2, 1);
    change(w, "x");
    wait_for_notices(&w->fakes[2], 1);
    assert_int_equal(w->fakes[1].notices, 0);
    pt_nodes(w, 1, 1);
    wait_for_notices(&w->fakes[1], 1);
    assert_int_equal(w->fakes[1].notice_len, sizeof(text) - 1);
    assert_memory_equal(w->fakes[1].notice, text, sizeof(text) - 1);
}

/* A node that has left is still notified, because its new daemon serves applications before gossip
 * announces it. */
static void a_node_that_has_left_is_notified_and_waited_for(void **state)
{
    struct pt_world *w = *state;
    pt_left(w);
    w->fakes[1].late_ms = 100;
    w->fakes[1].mode = FAKE_LATE;
    assert_true(change(w, "x") >= 90);
    wait_for_notices(&w->fakes[1], 1);
}

struct removal {
    struct zc_req req;
    _Atomic bool done;
};

static void on_removed(struct zc_req *req, int err)
{
    zc_container_of(req, struct removal, req)->done = true;
}

/* The second node of a cluster also receives the changes made while the first node was alone. */
static void a_joining_node_receives_changes_made_without_peers(void **state)
{
    struct pt_world *w = *state;
    struct removal r = {.req = {.op = ZC_OP_REMOVE, .path = "x", .done = on_removed}};
    pt_nodes(w, 3, 1);
    zc_backend_submit(w->be, &r.req);
    while (!r.done)
        usleep(1000);
    pt_nodes(w, 1, 1);
    wait_for_notices(&w->fakes[1], 1);
}

/* A busy node's notice is resent, and the writer waits for it. */
static void a_notice_to_a_busy_node_is_resent(void **state)
{
    struct pt_world *w = *state;
    w->fakes[1].mode = FAKE_BUSY;
    change(w, "x");
    wait_for_notices(&w->fakes[1], 3);
}

/* Writing thousands of small files causes only a bounded number of short notices. */
static void many_changes_are_batched_into_few_notices(void **state)
{
    struct pt_world *w = *state;
    static struct told all[2000];
    static char paths[ZC_ARRAY_SIZE(all)][16];
    int64_t began = zc_now_ns();
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all); i++) {
        snprintf(paths[i], sizeof(paths[i]), "d/%zu", i);
        all[i] = (struct told){
            .told = {
                .of = {{"s", paths[i], ZC_CHANGED_NAME}}, .n = 1, .waits = true, .done = on_told}};
        peer_tell(w->peer->tell, &all[i].told);
    }
    for (size_t i = 0; i < ZC_ARRAY_SIZE(all); i++) {
        while (!all[i].done)
            usleep(1000);
    }
    wait_for_notices(&w->fakes[1], 1);
    /* With three nodes, a round starts at most every 6 ms. */
    int64_t rounds = (zc_now_ns() - began) / (6 * ZC_NS_PER_MS) + 1;
    assert_in_range(w->fakes[1].notices, 1, rounds);
}

static void a_joining_node_receives_the_changes_of_all_sources(void **state)
{
    struct pt_world *w = *state;
    static struct told all[SOURCES];
    pt_nodes(w, 3, 1);
    for (unsigned i = 0; i < SOURCES; i++) {
        all[i].told = (struct peer_notification){
            .of = {change_of_source(i)}, .n = 1, .waits = true, .done = on_told};
        peer_tell(w->peer->tell, &all[i].told);
    }
    for (unsigned i = 0; i < SOURCES; i++) {
        while (!all[i].done)
            usleep(1000);
    }
    pt_nodes(w, 2, 1);
    wait_for_notices(&w->fakes[2], 3);
    assert_int_equal(w->fakes[2].changes, SOURCES);
}

struct timer_count {
    struct zc_net *net;
    atomic_int n; /* -1 until the loop has counted */
};

static void count_timers(void *arg, bool shutting_down)
{
    struct timer_count *count = arg;
    count->n = (int)count->net->loops[0].timers.n;
}

static void superseded_timers_are_not_rearmed(void **state)
{
    struct pt_world *w = *state;
    struct timer_count count = {.net = w->peer->net, .n = -1};
    for (unsigned i = 0; i < 10; i++)
        change(w, "x");
    /* This timer fires after the deadlines of all rounds. */
    assert_int_equal(zc_net_timer(count.net, 0, 4 * ZC_NS_PER_S, count_timers, &count), 0);
    while (count.n < 0)
        usleep(10000);
    assert_in_range(count.n, 0, 1);
}

struct reader {
    struct zc_waiter w;
    _Atomic int done; /* 1 on success, else the error */
};

static void on_read(struct zc_waiter *w, int err)
{
    zc_container_of(w, struct reader, w)->done = err ? err : 1;
}

/* Reads a file that the store has renamed before this node receives the notice. */
static int read_renamed(struct pt_world *w, struct zc_fetch_src *src)
{
    struct zc_object *o;
    struct reader r = {.w.done = on_read};
    assert_int_equal(zc_object_open(w->fetch, src, "gone/0/n/100", "v", 100, &o), 0);
    mem_hold(w->mem, true);
    assert_int_equal(zc_object_request(o, 0, 100, false, ZC_PRIO_DEMAND, &r.w), 0);
    while (!mem_held(w->mem))
        usleep(1000);
    mem_hold(w->mem, false);
    mem_release(w->mem, 1);
    struct zc_fetch_move *m = zc_fetch_move_begin(w->fetch, src, "gone/0", "o/0");
    zc_fetch_move_end(w->fetch, m);
    while (!r.done)
        usleep(1000);
    zc_object_close(o);
    return r.done;
}

static void a_reader_waits_for_the_notice_of_a_rename(void **state)
{
    struct pt_world *w = *state;
    struct zc_fetch_src *src;
    struct zc_error err;
    w->fakes[1].mode = w->fakes[2].mode = FAKE_ABSENT;
    w->mem->traits.atomic_renames = true;
    assert_int_equal(zc_backend_probe(w->be, &err), 0);
    assert_int_equal(zc_fetch_src_new(w->fetch, w->be, PT_IDENTITY, &src), 0);
    assert_int_equal(read_renamed(w, src), 1);
}

/* Adds the creation of a file in directory number `dir`. */
static void add_creation(struct peer_notice *n, struct zc_shared_mtimes *table, unsigned dir,
                         int64_t at_ns)
{
    char path[64], record[ZC_MTIME_RECORD_CHARS + 1];
    snprintf(path, sizeof(path), "runs/%u/%lld", dir, (long long)at_ns);
    zc_shared_mtimes_edit_dir(table, zc_shared_mtimes_parent_key("s", path), at_ns, record);
    add(n, PEER_NOTICE_MTIME, record, ZC_CHANGED_NAME);
    add(n, "s", path, ZC_CHANGED_NAME);
}

static void a_shortened_notice_keeps_the_latest_times_of_directories(void **state)
{
    struct zc_shared_mtimes *table = zc_shared_mtimes_new();
    struct peer_notice n = {0};
    struct zc_dir_record record;
    for (unsigned i = 1; i <= 3000; i++)
        add_creation(&n, table, i % 3, i);
    add_creation(&n, table, 0, 7); /* a late upload */
    int64_t sum = 0;
    for (unsigned i = 0; i < n.n; i++)
        sum += peer_notice_dir_record(&n.of[i], &record) ? record.mtime_ns : 0;
    assert_int_equal(n.n, 6);
    assert_int_equal(sum, 2998 + 2999 + 3000);
    for (unsigned i = 0; i < 10 * PEER_NOTICE_DIRS; i++) {
        add_creation(&n, table, i, 4000 + i);
        assert_true(n.n <= 2 * (PEER_NOTICE_DIRS + PEER_NOTICE_MAX));
    }
    peer_notice_clear(&n);
    zc_shared_mtimes_free(table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_notice_round_trips_through_its_golden_text),
        cmocka_unit_test(a_rename_record_with_an_invalid_path_is_rejected),
        cmocka_unit_test(many_changes_collapse_into_directories_and_trees),
        cmocka_unit_test(a_notice_grows_only_with_its_sources),
        cmocka_unit_test(many_renames_collapse_into_their_directories),
        cmocka_unit_test(a_shortened_notice_keeps_the_latest_times_of_directories),
        cmocka_unit_test(the_last_writer_is_found_by_path_or_directory),
        PT_TEST(a_change_sends_one_notice_to_each_peer),
        PT_TEST(a_change_waits_for_a_busy_node),
        PT_TEST(a_late_node_delays_only_the_first_change),
        PT_TEST(a_notice_to_a_busy_node_is_resent),
        PT_TEST(many_changes_are_batched_into_few_notices),
        PT_TEST(a_joining_node_receives_the_changes_of_all_sources),
        PT_TEST(superseded_timers_are_not_rearmed),
        PT_TEST(a_restarted_node_is_notified_immediately),
        PT_TEST(a_joining_node_receives_recent_changes),
        PT_TEST(a_node_that_has_left_is_notified_and_waited_for),
        PT_TEST(a_joining_node_receives_changes_made_without_peers),
        PT_TEST(a_reader_waits_for_the_notice_of_a_rename),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
