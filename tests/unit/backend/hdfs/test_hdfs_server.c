/* SPDX-License-Identifier: Apache-2.0 */
/* The HDFS source against a server that is NameNode and DataNode in one, for what real ones seldom
 * do at the moment that is wanted. */
#include "unit.h"

#include "backend/hdfs/hdfs.h"
#include "httptest.h"
#include "net/client/net.h"

#include <errno.h>
#include <pwd.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#define SIZE ((size_t)1 << 20) /* too much to be held back until the end */

struct cluster {
    struct ht_server *server;
    struct zc_net *net;
    struct zc_backend *be;
    atomic_bool replaced;
    atomic_uint opens; /* of a DataNode */
};

/* A snapshot holds the file that was replaced, so that its id leads to the new one. */
static bool serve(void *user, int fd, const struct ht_request *req)
{
    struct cluster *c = user;
    char text[300];
    if (strstr(req->target, "op=GETFILESTATUS")) {
        int n = snprintf(text, sizeof(text),
                         "{\"FileStatus\":{\"type\":\"FILE\",\"fileId\":%d,\"length\":%zu,"
                         "\"modificationTime\":5}}",
                         atomic_load(&c->replaced) ? 8 : 7, SIZE);
        return ht_reply(fd, 200, NULL, text, (size_t)n);
    }
    if (strstr(req->target, "op=LISTSTATUS")) {
        static const char page[] =
            "{\"DirectoryListing\":{\"partialListing\":{\"FileStatuses\":{\"FileStatus\":["
            "{\"type\":\"DIRECTORY\",\"pathSuffix\":\"a\",\"owner\":\"ann\"},"
            "{\"type\":\"DIRECTORY\",\"pathSuffix\":\"b\",\"owner\":\"bob\"},"
            "{\"type\":\"DIRECTORY\",\"pathSuffix\":\"c\",\"owner\":\"ann\"}"
            "]}},\"remainingEntries\":0}}";
        return ht_reply(fd, 200, NULL, page, sizeof(page) - 1);
    }
    if (strstr(req->target, "op=OPEN") && strstr(req->target, "namenoderpcaddress=")) {
        if (atomic_fetch_add(&c->opens, 1) == 0) {
            atomic_store(&c->replaced, true);
            return ht_reply(fd, 503, NULL, NULL, 0);
        }
        zc_autofree char *body = calloc(1, SIZE);
        return ht_reply(fd, 200, NULL, body, SIZE);
    }
    if (strstr(req->target, "op=OPEN")) {
        snprintf(text, sizeof(text),
                 "Location: http://127.0.0.1:%u/webhdfs/v1/f?op=OPEN&namenoderpcaddress=nn\r\n",
                 ht_port(c->server));
        return ht_reply(fd, 307, text, NULL, 0);
    }
    return ht_reply(fd, 400, NULL, NULL, 0);
}

struct got {
    sem_t ended;
    int err;
    size_t n;
    uint32_t uid[3];
};

static int on_data(struct zc_req *req, const void *p, size_t n)
{
    struct got *g = req->user;
    g->n += n;
    return 0;
}

static void on_done(struct zc_req *req, int err)
{
    struct got *g = req->user;
    g->err = err;
    sem_post(&g->ended);
}

static void begin(struct cluster *c)
{
    struct zc_net_config net_cfg = {.loops = 1};
    struct zc_error err;
    char authority[40];
    c->server = ht_start(serve, c);
    snprintf(authority, sizeof(authority), "127.0.0.1:%u", ht_port(c->server));
    struct zc_hdfs_config cfg = {
        .scheme = ZC_HDFS_WEBHDFS, .authority = authority, .path = "", .user = "me"};
    assert_int_equal(zc_net_new(&net_cfg, &c->net), 0);
    assert_int_equal(zc_hdfs_new(c->net, &cfg, &c->be, &err), 0);
}

static void end(struct cluster *c)
{
    zc_backend_free(c->be);
    zc_net_free(c->net);
    ht_stop(c->server);
}

/* While the first DataNode failed, the file was replaced. */
static void another_datanode_may_see_another_file(void **state)
{
    struct cluster c = {0};
    struct got g = {0};
    begin(&c);
    sem_init(&g.ended, 0, 0);
    struct zc_req req = {.op = ZC_OP_GET,
                         .user = &g,
                         .path = "f",
                         .version = "7:5:1048576",
                         .len = SIZE,
                         .data = on_data,
                         .done = on_done};
    zc_backend_submit(c.be, &req);
    sem_wait(&g.ended);
    assert_int_equal(g.err, -ESTALE);
    assert_int_equal(g.n, 0);
    assert_int_equal(c.opens, 1);
    end(&c);
}

/* The name service of this machine: it takes until the request is late. */
static int64_t late_ns;
static atomic_uint asked;

int getpwnam_r(const char *name, struct passwd *p, char *buf, size_t n, struct passwd **found)
{
    atomic_fetch_add(&asked, 1);
    while (zc_now_ns() < late_ns)
        usleep(1000);
    p->pw_uid = 1234;
    *found = p;
    return 0;
}

static void on_list(struct zc_req *req, int err)
{
    struct got *g = req->user;
    g->err = err;
    g->n = req->result.n;
    for (size_t i = 0; i < g->n && i < 3; i++)
        g->uid[i] = req->result.entries[i].attr.uid;
    sem_post(&g->ended);
}

static void a_slow_name_service_is_not_asked_for_ever(void **state)
{
    struct cluster c = {0};
    struct got g = {0};
    begin(&c);
    sem_init(&g.ended, 0, 0);
    late_ns = zc_now_ns() + ZC_NS_PER_S;
    struct zc_req req = {
        .op = ZC_OP_LIST, .user = &g, .deadline_ns = late_ns, .path = "", .done = on_list};
    zc_backend_submit(c.be, &req);
    sem_wait(&g.ended);
    assert_int_equal(g.err, 0);
    assert_int_equal(g.n, 3);
    assert_int_equal(g.uid[0], 1234);
    assert_int_equal(g.uid[1], ZC_ID_UNSET);
    assert_int_equal(g.uid[2], 1234); /* remembered */
    assert_int_equal(asked, 1);
    end(&c);
}

/* A NameNode of several: what it says that it is, and how often it was asked for a file. */
struct namenode {
    struct ht_server *server;
    const char *_Atomic state;
    bool hides_jmx;
    atomic_uint asked, looked;
};

static bool serve_namenode(void *user, int fd, const struct ht_request *req)
{
    static const char standby[] =
        "{\"RemoteException\":{\"exception\":\"StandbyException\",\"message\":\"standby\"}}";
    static const char file[] = "{\"FileStatus\":{\"type\":\"FILE\",\"fileId\":7,\"length\":1,"
                               "\"modificationTime\":5}}";
    struct namenode *nn = user;
    const char *state = atomic_load(&nn->state);
    char text[200];
    if (strstr(req->target, "/jmx?") && nn->hides_jmx)
        return ht_reply(fd, 401, "WWW-Authenticate: Negotiate\r\n", NULL, 0);
    if (strcmp(req->method, "PUT") == 0) {
        int n = snprintf(text, sizeof(text), "WRITE is not supported in state %s.", state);
        atomic_fetch_add(&nn->looked, 1);
        return ht_reply(fd, 403, NULL, text, strcmp(state, "active") == 0 ? 0 : (size_t)n);
    }
    if (strstr(req->target, "/jmx?")) {
        int n = snprintf(text, sizeof(text),
                         "{\"beans\" : [ {\n \"NNRole\" : \"NameNode\",\n \"State\" : \"%s\" } ]}",
                         state);
        atomic_fetch_add(&nn->looked, 1);
        return ht_reply(fd, 200, NULL, text, (size_t)n);
    }
    if (strcmp(state, "standby") == 0)
        return ht_reply(fd, 403, NULL, standby, sizeof(standby) - 1);
    atomic_fetch_add(&nn->asked, 1);
    return ht_reply(fd, 200, NULL, file, sizeof(file) - 1);
}

static void on_stat(struct zc_req *req, int err)
{
    struct got *g = req->user;
    g->err = err;
    sem_post(&g->ended);
}

static int look_at_file(struct zc_backend *be)
{
    struct got g = {0};
    sem_init(&g.ended, 0, 0);
    struct zc_req req = {.op = ZC_OP_STAT, .user = &g, .path = "f", .done = on_stat};
    zc_backend_submit(be, &req);
    sem_wait(&g.ended);
    return g.err;
}

static void check_observers(bool hides_jmx)
{
    struct namenode nn[4] = {
        {.state = "observer"}, {.state = "standby"}, {.state = "observer"}, {.state = "active"}};
    struct zc_net_config net_cfg = {.loops = 1};
    struct zc_net *net;
    struct zc_backend *be;
    struct zc_error err;
    char authority[100] = "";
    for (int i = 0; i < 4; i++) {
        size_t n = strlen(authority);
        nn[i].hides_jmx = hides_jmx;
        nn[i].server = ht_start(serve_namenode, &nn[i]);
        snprintf(authority + n, sizeof(authority) - n, "%s127.0.0.1:%u", i ? "," : "",
                 ht_port(nn[i].server));
    }
    struct zc_hdfs_config cfg = {
        .scheme = ZC_HDFS_WEBHDFS, .authority = authority, .path = "", .user = "me"};
    assert_int_equal(zc_net_new(&net_cfg, &net), 0);
    assert_int_equal(zc_hdfs_new(net, &cfg, &be, &err), 0);
    for (int i = 0; i < 5; i++)
        assert_int_equal(look_at_file(be), 0);
    assert_int_equal(nn[0].asked + nn[2].asked, 0);
    assert_int_equal(nn[3].asked, 5);
    assert_true(nn[0].looked + nn[1].looked + nn[2].looked + nn[3].looked <= 5); /* not each time */
    /* It is better than none. */
    atomic_store(&nn[3].state, "standby");
    assert_int_equal(look_at_file(be), 0);
    assert_int_equal(nn[0].asked + nn[2].asked, 1);
    atomic_store(&nn[1].state, "active");
    assert_int_equal(look_at_file(be), 0);
    assert_int_equal(nn[1].asked, 1);
    zc_backend_free(be);
    zc_net_free(net);
    for (int i = 0; i < 4; i++)
        ht_stop(nn[i].server);
}

static void an_observer_is_the_last_to_be_asked(void **state)
{
    check_observers(false);
    check_observers(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(another_datanode_may_see_another_file),
        cmocka_unit_test(an_observer_is_the_last_to_be_asked),
        cmocka_unit_test(a_slow_name_service_is_not_asked_for_ever),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
