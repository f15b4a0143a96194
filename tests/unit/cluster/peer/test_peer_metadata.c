/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of relayed notices and shared listings among real peer servers with a static membership. */
#include "backend/change_times.h"
#include "cluster/peer/listing/listing_wire.h"
#include "cluster/peer/notice/notice.h"
#include "cluster/peer/notice/notice_relay.h"
#include "cluster/peer/peer_priv.h"
#include "cluster/peer/client/post.h"
#include "peertest.h"
#include "staticcluster.h"
#include "unit.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>

#define NODES 12
#define WRITER (NODES - 1) /* node 0 has the lowest ID, and so is the relay */

#define AWAIT(condition)                                                                           \
    while (!(condition))                                                                           \
    usleep(1000)

static struct node {
    struct zc_cluster *cluster;
    struct zc_peer *peer;
    struct zc_backend store, *top;
    _Atomic uint64_t principal;
    atomic_uint changes;
    atomic_bool has_second; /* it has applied the second change of expect_barriers */
    atomic_bool stalls;     /* it does not acknowledge notices */
} nodes[NODES];
static struct zc_cluster_node members[NODES];
static int dead_socket = -1; /* see disconnect */

static atomic_uint store_lists;
static atomic_bool store_holds; /* the next listing goes to store_held */
static _Atomic(struct zc_req *) store_held;

/* Each principal sees one file, whose size is that principal. */
static void store_answer(struct zc_req *req, uint64_t principal)
{
    const struct zc_entry entry = {"file", {.size = principal, .version = "v"}};
    req->result = (struct zc_result){.entries = &entry, .n = 1};
    req->done(req, 0);
}

static uint64_t store_principal(struct zc_backend *be)
{
    return zc_container_of(be, struct node, store)->principal;
}

static void store_submit(struct zc_backend *be, struct zc_req *req)
{
    store_lists++;
    if (atomic_exchange(&store_holds, false))
        store_held = req;
    else
        store_answer(req, store_principal(be));
}

static void store_free(struct zc_backend *be)
{
}

static void on_changed(void *user, const struct zc_peer_change *list, size_t n)
{
    struct node *node = user;
    AWAIT(!node->stalls);
    if (strcmp(list[n - 1].path, "d/2") == 0)
        node->has_second = true;
    node->changes += (unsigned)n;
}

/* Gives a node a view of the first n members. */
static void set_view(unsigned self, unsigned n)
{
    struct zc_cluster *made = NULL;
    for (unsigned i = 0; i < NODES; i++)
        members[i].is_self = i == self;
    if (static_cluster_new(members, n, &made) < 0)
        abort();
    if (!nodes[self].cluster) {
        nodes[self].cluster = made;
        return;
    }
    struct cluster_reading view = {
        .members = zc_steal_ptr(&made->members), .n = n, .view = zc_steal_ptr(&made->view)};
    cluster_publish(nodes[self].cluster, &view);
    cluster_free(made);
}

static void set_views(void)
{
    for (unsigned i = 0; i < NODES; i++)
        set_view(i, NODES);
}

static struct sockaddr_in loopback(void)
{
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static void mount_source(struct node *node, bool any_credentials)
{
    if (node->top)
        zc_backend_free(node->top);
    assert_int_equal(
        zc_peer_share_listings(node->peer, &node->store, "s", any_credentials, &node->top), 0);
}

static int setup(void **state)
{
    static const struct zc_backend_ops ops = {
        .principal = store_principal, .submit = store_submit, .free = store_free};
    const struct pt_world *world = *state;
    store_lists = 0;
    store_held = NULL;
    memset(nodes, 0, sizeof(nodes));
    for (unsigned i = 0; i < NODES; i++) {
        members[i] = (struct zc_cluster_node){
            .id = {(uint8_t)(i + 1)}, .addr.in = loopback(), .weight = 100, .nominal = 100};
    }
    set_views();
    for (unsigned i = 0; i < NODES; i++) {
        const struct zc_peer_config cfg = {.cluster = nodes[i].cluster,
                                           .fetch = world->fetch,
                                           .bind = &members[i].addr.sa,
                                           .threads = 1,
                                           .net_loops = i == 0 ? 3 : 1,
                                           .listing_memory = ZC_MIB,
                                           .changed = on_changed,
                                           .user = &nodes[i]};
        assert_int_equal(zc_peer_new(&cfg, &nodes[i].peer, &(struct zc_error){0}), 0);
        members[i].addr.in.sin_port = htons(zc_peer_port(nodes[i].peer));
        nodes[i].store.ops = &ops;
        nodes[i].principal = 1;
        mount_source(&nodes[i], false);
    }
    set_views();
    return 0;
}

static int teardown(void **state)
{
    for (unsigned i = 0; i < NODES; i++) {
        nodes[i].stalls = false;
        zc_peer_cancel_requests(nodes[i].peer);
    }
    for (unsigned i = 0; i < NODES; i++) {
        zc_peer_free(nodes[i].peer);
        if (nodes[i].top)
            zc_backend_free(nodes[i].top);
        zc_cluster_free(nodes[i].cluster);
    }
    if (dead_socket >= 0)
        close(zc_steal_fd(&dead_socket));
    return 0;
}

/* Points a member at a socket that refuses connections, or that never responds. */
static void disconnect(unsigned node, bool silent)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    socklen_t size = sizeof(struct sockaddr_in);
    members[node].addr.in = loopback();
    assert_int_equal(bind(fd, &members[node].addr.sa, size), 0);
    assert_int_equal(getsockname(fd, &members[node].addr.sa, &size), 0);
    if (silent)
        assert_int_equal(listen(fd, 4 * NODES), 0);
    set_views();
    dead_socket = fd;
}

/* ------------------------------------------------------------------ notices */

struct change {
    struct peer_notification notification;
    char path[16];
    atomic_bool done;
};

static void on_acknowledged(struct peer_notification *notification)
{
    zc_container_of(notification, struct change, notification)->done = true;
}

static void change_start(struct change *c, unsigned writer, const char *source, unsigned number)
{
    *c = (struct change){.notification = {.of = {{source, c->path, ZC_CHANGED_NAME}},
                                          .n = 1,
                                          .waits = true,
                                          .done = on_acknowledged}};
    snprintf(c->path, sizeof(c->path), "d/%u", number);
    peer_tell(nodes[writer].peer->tell, &c->notification);
}

/* Makes two changes in a row, which all nodes but `dead` must have applied when they complete. */
static void expect_barriers(unsigned writer, unsigned dead)
{
    for (unsigned step = 1; step <= 2; step++) {
        struct change c;
        change_start(&c, writer, "s", step);
        AWAIT(c.done);
        for (unsigned i = 0; i < NODES; i++)
            assert_int_equal(nodes[i].changes, i == writer || i == dead ? 0 : step);
    }
}

static void a_writer_sends_one_request_per_change(void **state)
{
    expect_barriers(WRITER, NODES);
    assert_int_equal(nodes[WRITER].peer->stats.notices_out, 2);
}

static void the_relay_can_be_the_writer(void **state)
{
    expect_barriers(0, NODES);
}

static void the_writer_notifies_nodes_that_the_relay_omits(void **state)
{
    set_view(0, NODES - 1);
    expect_barriers(1, NODES);
    assert_int_equal(nodes[1].peer->stats.notices_out, 2 * 2);
}

static void an_exited_relay_is_replaced(void **state)
{
    disconnect(0, false);
    expect_barriers(WRITER, 0);
    assert_int_equal(nodes[1].peer->stats.notices_relayed, 2);
}

static void a_silent_relay_is_waited_for_once(void **state)
{
    disconnect(0, true);
    expect_barriers(WRITER, 0);
    assert_int_equal(nodes[1].peer->stats.notices_relayed, 2);
    assert_int_equal(nodes[WRITER].peer->stats.notices_late, 1);
}

static void a_stalled_node_is_waited_for_once_and_catches_up(void **state)
{
    nodes[5].stalls = true;
    expect_barriers(WRITER, 5);
    assert_int_equal(nodes[WRITER].peer->stats.notices_late, 1);
    nodes[5].stalls = false;
    AWAIT(nodes[5].has_second);
}

/* Makes a change while node 5 stalls for three round timeouts, and checks that the writer waits.
 * `meanwhile` may be NULL, and is called once that node has been sent the notice directly. */
static void expect_wait_for_stall(void (*meanwhile)(void))
{
    struct change c;
    int64_t until_ns = zc_now_ns() + 3 * peer_round_timeout_ns(nodes[WRITER].cluster);
    nodes[5].stalls = true;
    change_start(&c, WRITER, "s", 0);
    AWAIT(nodes[WRITER].peer->stats.notices_out >= 2);
    if (meanwhile)
        meanwhile();
    AWAIT(zc_now_ns() >= until_ns);
    bool returned_early = c.done;
    nodes[5].stalls = false;
    AWAIT(c.done);
    assert_false(returned_early);
    assert_true(nodes[5].changes > 0);
    assert_int_equal(nodes[WRITER].peer->stats.notices_late, 0);
}

static void a_busy_node_is_waited_for_longer_than_the_relay_waits(void **state)
{
    expect_wait_for_stall(NULL);
}

static void a_suspect_node_is_waited_for(void **state)
{
    members[5].suspect = true;
    set_views();
    expect_wait_for_stall(NULL);
}

static void replace_stalled_node(void)
{
    members[5].id[1]++;
    set_view(WRITER, NODES);
}

static void a_node_that_is_declared_dead_during_the_round_is_waited_for(void **state)
{
    expect_wait_for_stall(replace_stalled_node);
}

static void a_suspect_node_that_stays_silent_is_waited_for_once(void **state)
{
    nodes[5].stalls = members[5].suspect = true;
    set_views();
    expect_barriers(WRITER, 5);
    assert_int_equal(nodes[WRITER].peer->stats.notices_late, 1);
}

static void concurrent_writers_share_a_round(void **state)
{
    struct change changes[NODES];
    uint8_t writer[ZC_NODE_ID];
    uint64_t requests = 0;
    nodes[1].stalls = nodes[2].stalls = true;
    for (unsigned i = 0; i < NODES; i++)
        change_start(&changes[i], i, "s", i);
    AWAIT(nodes[0].peer->stats.notices_relayed == NODES);
    nodes[1].stalls = nodes[2].stalls = false;
    for (unsigned i = 0; i < NODES; i++)
        AWAIT(changes[i].done);
    for (unsigned i = 0; i < NODES; i++) {
        assert_int_equal(nodes[i].changes, NODES - 1);
        assert_true(peer_writers_find(&nodes[7].peer->writers, "s", changes[i].path, writer));
        assert_memory_equal(writer, members[i].id, ZC_NODE_ID);
        requests += nodes[i].peer->stats.notices_out;
    }
    assert_int_equal(requests, 3 * NODES); /* one per writer, and two rounds */
}

static void a_burst_of_renames_loses_no_path(void **state)
{
    static struct change renames[2 * PEER_NOTICE_MAX + 1];
    nodes[1].stalls = true;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(renames); i++)
        change_start(&renames[i], WRITER, "s\nold", i);
    nodes[1].stalls = false;
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(renames); i++)
        AWAIT(renames[i].done);
    for (unsigned i = 0; i < WRITER; i++)
        assert_true(nodes[i].changes >= ZC_ARRAY_SIZE(renames));
}

static void a_relay_can_stop_during_a_round(void **state)
{
    struct change c;
    nodes[5].stalls = true;
    change_start(&c, WRITER, "s", 0);
    AWAIT(nodes[0].changes);
    disconnect(0, false);
    zc_peer_stop(nodes[0].peer);
    nodes[5].stalls = false;
    AWAIT(c.done);
    for (unsigned i = 1; i < WRITER; i++)
        assert_true(nodes[i].changes >= 1);
}

static void on_response(void *user, const struct zc_buf *response)
{
    *(atomic_int *)user = response ? 1 : -1;
}

static void malformed_requests_are_rejected(void **state)
{
    const char *targets[] = {PEER_RELAY_TARGET, PEER_RELAYED_TARGET, PEER_LISTING_TARGET};
    zc_autobuf struct zc_buf body = {0};
    zc_buf_adds(&body, "\x0a\x11 a valid node ID?");
    for (size_t i = 0; i < ZC_ARRAY_SIZE(targets); i++) {
        atomic_int outcome = 0;
        const struct peer_post post = {.target = targets[i],
                                       .body = &body,
                                       .timeout_ns = 60 * ZC_NS_PER_S,
                                       .done = on_response,
                                       .user = &outcome};
        assert_int_equal(peer_post_start(nodes[1].peer, &members[0], &post), 0);
        AWAIT(outcome);
        assert_int_equal(outcome, -1);
    }
}

/* ------------------------------------------------------------------ listings */

struct listing {
    struct zc_req req;
    int64_t outcome; /* the principal that the store saw, or an error */
    atomic_bool done;
};

static void on_listed(struct zc_req *req, int err)
{
    struct listing *l = zc_container_of(req, struct listing, req);
    l->outcome = err < 0 ? err : (int64_t)req->result.entries[0].attr.size;
    l->done = true;
}

static void list_start(struct listing *l, unsigned node)
{
    *l = (struct listing){
        .req = {.op = ZC_OP_LIST, .path = "d", .max_age_ns = INT64_MAX, .done = on_listed}};
    zc_backend_submit(nodes[node].top, &l->req);
}

static int64_t list_wait(struct listing *l)
{
    AWAIT(l->done);
    return l->outcome;
}

/* Returns the node with this rank for the listed directory. */
static unsigned ranked(unsigned rank)
{
    struct zc_cluster_node ranks[NODES];
    uint64_t key = zc_cluster_key(zc_objid_of("s", "d", "", 0).id, 0);
    assert_int_equal(zc_cluster_rank(nodes[0].cluster, key, ranks, NODES), NODES);
    return ranks[rank].index;
}

/* Waits on the idle clock. A request's travel time counts against a page's age, so a page that is
 * listed right after a mount or change may be rejected. */
static void outlast_travel_time(void)
{
    int64_t until_ns = zc_now_ns() + 300 * ZC_NS_PER_MS;
    AWAIT(zc_now_ns() >= until_ns);
}

/* Lists the directory on each node, and returns the number of requests to the store. */
static unsigned list_everywhere(void)
{
    outlast_travel_time();
    for (unsigned i = 0; i < NODES; i++) {
        struct listing l;
        list_start(&l, i);
        assert_int_equal(list_wait(&l), nodes[i].principal);
    }
    return atomic_exchange(&store_lists, 0);
}

/* Starts a listing on the second-ranked node, and waits until the store holds the owner's request. */
static void list_and_hold(struct listing *l)
{
    store_holds = true;
    list_start(l, ranked(1));
    AWAIT(store_held);
}

static void a_change_or_mount_costs_one_listing(void **state)
{
    assert_int_equal(list_everywhere(), 1);
    assert_int_equal(list_everywhere(), 0);
    expect_barriers(WRITER, NODES);
    assert_int_equal(list_everywhere(), 1);
    mount_source(&nodes[ranked(3)], false);
    assert_int_equal(list_everywhere(), 1);
}

static void concurrent_listings_wait_for_a_slow_store(void **state)
{
    struct listing first, all[NODES];
    outlast_travel_time();
    list_and_hold(&first);
    for (unsigned i = 0; i < NODES; i++)
        list_start(&all[i], i);
    zc_backend_cancel(nodes[ranked(1)].top, &first.req);
    assert_int_equal(list_wait(&first), -ECANCELED); /* after LISTING_PENDING */
    store_answer(store_held, 1);
    for (unsigned i = 0; i < NODES; i++)
        assert_int_equal(list_wait(&all[i]), 1);
    assert_int_equal(store_lists, 1);
}

static void a_listing_in_flight_does_not_hide_a_change(void **state)
{
    struct listing before, after;
    list_and_hold(&before);
    expect_barriers(WRITER, NODES);
    list_start(&after, ranked(2));
    assert_int_equal(list_wait(&after), 1);
    assert_int_equal(nodes[ranked(2)].peer->stats.listing_pages_in, 1);
    store_answer(store_held, 99);
    list_wait(&before);
    list_everywhere();
}

/* Either side's knowledge of a change suffices. To the owner, a requester with a faster clock looks
 * like one that has missed the change. */
static void freshness_needs_no_agreement_of_clocks(void **state)
{
    static const struct {
        unsigned informed_rank;
        bool in_flight;
    } cases[] = {{0, false}, {0, true}, {2, false}, {2, true}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct listing before, after;
        mount_source(&nodes[ranked(1)], false); /* it rejects the pages of earlier cases */
        outlast_travel_time();
        store_held = NULL;
        list_and_hold(&before);
        if (!cases[i].in_flight)
            store_answer(store_held, 99);
        outlast_travel_time();
        struct zc_peer *informed = nodes[ranked(cases[i].informed_rank)].peer;
        zc_change_times_note(informed->changes, "s", "d/file", ZC_CHANGED_NAME);
        list_start(&after, ranked(2));
        outlast_travel_time();
        if (cases[i].in_flight)
            store_answer(store_held, 99);
        list_wait(&before);
        assert_int_equal(list_wait(&after), 1);
    }
}

static void a_change_ends_the_wait_for_a_slow_listing(void **state)
{
    struct listing l;
    struct zc_peer *requester = nodes[ranked(1)].peer;
    outlast_travel_time();
    list_and_hold(&l);
    zc_change_times_note(requester->changes, "s", "d/file", ZC_CHANGED_NAME);
    zc_change_times_note(nodes[ranked(0)].peer->changes, "s", "d/file", ZC_CHANGED_NAME);
    int64_t outcome = list_wait(&l);
    store_answer(store_held, 99);
    assert_int_equal(outcome, 1);
    assert_int_equal(requester->stats.listing_pages_in, 0);
}

static void listings_stay_with_their_credentials(void **state)
{
    for (unsigned i = 0; i < NODES; i++)
        nodes[i].principal = i % 4; /* 0 is comparable with no other node */
    assert_int_equal(list_everywhere(), 3 + NODES / 4);
    for (unsigned i = 0; i < NODES; i++) {
        nodes[i].store.tenant = nodes[i].principal != 0;
        mount_source(&nodes[i], true);
    }
    assert_int_equal(list_everywhere(), 3 + 1);
}

static void a_page_from_replaced_credentials_is_discarded(void **state)
{
    struct listing l;
    list_and_hold(&l);
    nodes[ranked(0)].principal = 2;
    store_answer(store_held, 2);
    assert_int_equal(list_wait(&l), 1);
}

static void a_silent_owner_is_bypassed(void **state)
{
    struct listing l;
    disconnect(ranked(0), true);
    list_start(&l, ranked(2));
    assert_int_equal(list_wait(&l), 1);
    assert_int_equal(nodes[ranked(2)].peer->stats.listing_pages_in, 1);
}

/* To the requester, an owner that is busy with handshakes is silent too. */
static void a_burst_of_listings_opens_two_connections_before_the_first_response(void **state)
{
    struct listing burst[32];
    unsigned connections = 0;
    disconnect(ranked(0), true);
    outlast_travel_time();
    for (size_t i = 0; i < ZC_ARRAY_SIZE(burst); i++)
        list_start(&burst[i], ranked(2));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(burst); i++)
        assert_int_equal(list_wait(&burst[i]), 1);
    assert_int_equal(store_lists, 1);
    assert_int_equal(fcntl(dead_socket, F_SETFL, O_NONBLOCK), 0);
    for (int fd; (fd = accept(dead_socket, NULL, NULL)) >= 0; connections++)
        close(fd);
    assert_int_equal(connections, 2);
}

/* Plays an owner that leaves the listing to the requester. */
static void answer_missing(int fd)
{
    static const char response[] =
        "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n\2";
    char request[1024];
    assert_true(read(fd, request, sizeof(request)) > 0);
    assert_int_equal(write(fd, response, sizeof(response) - 1), sizeof(response) - 1);
}

static void an_owner_that_answers_other_requests_is_asked_again(void **state)
{
    struct listing first, second;
    disconnect(ranked(0), true);
    list_start(&first, ranked(2));
    zc_autoclose int answered = accept(dead_socket, NULL, NULL);
    list_start(&second, ranked(2));
    int silent = accept(dead_socket, NULL, NULL);
    answer_missing(answered);
    assert_int_equal(list_wait(&first), 1);
    struct pollfd again = {.fd = dead_socket, .events = POLLIN};
    AWAIT(second.done || poll(&again, 1, 0) == 1);
    assert_false(second.done);
    zc_autoclose int retried = accept(dead_socket, NULL, NULL);
    answer_missing(retried);
    close(silent);
    assert_int_equal(list_wait(&second), 1);
}

/* The store holds the page, so each request in the window waits at the owner. */
static void the_window_for_listings_grows_while_the_owner_responds(void **state)
{
    struct listing burst[8];
    struct peer_replies *held = &nodes[ranked(0)].peer->replies;
    size_t most = 0;
    outlast_travel_time();
    list_and_hold(&burst[0]);
    for (size_t i = 1; i < ZC_ARRAY_SIZE(burst); i++)
        list_start(&burst[i], ranked(1));
    while (most < ZC_ARRAY_SIZE(burst) && !burst[0].done) {
        pthread_mutex_lock(&held->lock);
        most = ZC_MAX(most, zc_list_count(&held->suspended));
        pthread_mutex_unlock(&held->lock);
        usleep(1000);
    }
    store_answer(store_held, 1);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(burst); i++)
        assert_int_equal(list_wait(&burst[i]), 1);
    assert_int_equal(most, ZC_ARRAY_SIZE(burst));
}

static void *remove_source(void *be)
{
    zc_backend_free(be);
    return NULL;
}

static void an_owner_can_remove_its_source_during_a_listing(void **state)
{
    struct listing l;
    pthread_t thread;
    list_and_hold(&l);
    struct zc_req *held = store_held;
    struct node *owner = &nodes[ranked(0)];
    assert_int_equal(pthread_create(&thread, NULL, remove_source, zc_steal_ptr(&owner->top)), 0);
    AWAIT(held->cancelled);
    held->done(held, -ECANCELED);
    pthread_join(thread, NULL);
    assert_int_equal(list_wait(&l), 1);
}

static void *free_peer(void *peer)
{
    zc_peer_free(peer);
    return NULL;
}

static void on_network_stopped(void *stopped, bool shutting_down)
{
    *(atomic_bool *)stopped = shutting_down;
}

/* A listing can succeed despite its cancellation, and the reuse layer then sends records. */
static void the_network_outlives_listings_for_other_nodes(void **state)
{
    struct listing l;
    pthread_t thread;
    atomic_bool stopped = false;
    list_and_hold(&l);
    struct zc_req *held = store_held;
    struct zc_peer *owner = zc_steal_ptr(&nodes[ranked(0)].peer);
    assert_int_equal(zc_net_timer(owner->net, 0, 600 * ZC_NS_PER_S, on_network_stopped, &stopped),
                     0);
    assert_int_equal(pthread_create(&thread, NULL, free_peer, owner), 0);
    AWAIT(held->cancelled);
    bool stopped_early = stopped;
    store_answer(held, 1);
    pthread_join(thread, NULL);
    assert_int_equal(list_wait(&l), 1);
    assert_false(stopped_early);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(a_writer_sends_one_request_per_change),
        T(the_relay_can_be_the_writer),
        T(the_writer_notifies_nodes_that_the_relay_omits),
        T(an_exited_relay_is_replaced),
        T(a_silent_relay_is_waited_for_once),
        T(a_stalled_node_is_waited_for_once_and_catches_up),
        T(a_busy_node_is_waited_for_longer_than_the_relay_waits),
        T(a_suspect_node_is_waited_for),
        T(a_node_that_is_declared_dead_during_the_round_is_waited_for),
        T(a_suspect_node_that_stays_silent_is_waited_for_once),
        T(concurrent_writers_share_a_round),
        T(a_burst_of_renames_loses_no_path),
        T(a_relay_can_stop_during_a_round),
        T(malformed_requests_are_rejected),
        T(a_change_or_mount_costs_one_listing),
        T(concurrent_listings_wait_for_a_slow_store),
        T(a_listing_in_flight_does_not_hide_a_change),
        T(freshness_needs_no_agreement_of_clocks),
        T(a_change_ends_the_wait_for_a_slow_listing),
        T(listings_stay_with_their_credentials),
        T(a_page_from_replaced_credentials_is_discarded),
        T(a_silent_owner_is_bypassed),
        T(a_burst_of_listings_opens_two_connections_before_the_first_response),
        T(an_owner_that_answers_other_requests_is_asked_again),
        T(the_window_for_listings_grows_while_the_owner_responds),
        T(an_owner_can_remove_its_source_during_a_listing),
        T(the_network_outlives_listings_for_other_nodes),
    };
    return cmocka_run_group_tests(tests, pt_setup, pt_teardown);
}
