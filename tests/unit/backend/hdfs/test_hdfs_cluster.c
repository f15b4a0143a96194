/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the HDFS backend against unusually configured clusters. One mock server acts as both
 * NameNode and DataNode and has one small file. */
#include "unit.h"

#include "backend/hdfs/hdfs.h"
#include "httptest.h"
#include "net/client/net.h"

#include <errno.h>
#include <netdb.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define TEXT "hello\n"
#define VERSION "7:5:6" /* file ID, modification time, length */

enum ids { IDS_GOOD, IDS_NONE, IDS_OTHERS, IDS_FORBIDDEN };

struct cluster {
    struct ht_server *server;
    struct zc_net *net;
    struct zc_backend *be;
    const char *host; /* the DataNode's host name in the NameNode's redirects */
    const char *nn;   /* the NameNode's address; NULL: the mock server's */
    enum ids ids;     /* how the server resolves file IDs */
    bool httpfs;      /* OPEN returns the data, and for an inode path that of another file */
    atomic_uint by_id;
    atomic_bool replaced;
};

static bool answer(int fd, const char *text)
{
    return ht_reply(fd, 200, NULL, text, strlen(text));
}

static bool serve(void *user, int fd, const struct ht_request *req)
{
    static const char gone[] =
        "{\"RemoteException\":{\"exception\":\"FileNotFoundException\",\"message\":\"no\"}}";
    struct cluster *c = user;
    char text[400];
    bool by_id = strstr(req->target, "/.reserved/.inodes/7?");
    if (by_id)
        atomic_fetch_add(&c->by_id, 1);
    if (by_id && c->ids == IDS_NONE)
        return ht_reply(fd, 404, NULL, gone, sizeof(gone) - 1);
    if (by_id && c->ids == IDS_FORBIDDEN && strstr(req->target, "op=OPEN"))
        return ht_reply(fd, 403, NULL, "<html>", 6);
    if (strstr(req->target, "op=LISTSTATUS_BATCH"))
        return answer(fd, "{\"FileStatuses\":{\"FileStatus\":[]}}");
    if (c->httpfs && strstr(req->target, "op=OPEN"))
        return answer(fd, by_id ? "other\n" : TEXT);
    if (strstr(req->target, "op=GETFILESTATUS")) {
        snprintf(text, sizeof(text),
                 "{\"FileStatus\":{\"type\":\"FILE\",\"fileId\":%d,\"length\":6,"
                 "\"modificationTime\":%d}}",
                 atomic_load(&c->replaced) ? 8 : 7, by_id && c->ids == IDS_OTHERS ? 6 : 5);
        return answer(fd, text);
    }
    if (strstr(req->target, "namenoderpcaddress=")) /* acting as the DataNode */
        return answer(fd, TEXT);
    if (strstr(req->target, "op=GET_BLOCK_LOCATIONS")) {
        snprintf(text, sizeof(text),
                 "{\"LocatedBlocks\":{\"fileLength\":6,\"locatedBlocks\":[{\"startOffset\":0,"
                 "\"block\":{\"numBytes\":6},\"locations\":[{\"hostName\":\"%s\",\"ipAddr\":"
                 "\"127.0.0.1\",\"infoPort\":%u}]}]}}",
                 c->host, ht_port(c->server));
        return answer(fd, text);
    }
    if (!strstr(req->target, "op=OPEN"))
        return ht_reply(fd, 400, NULL, NULL, 0);
    snprintf(text, sizeof(text),
             "Location: http://%s:%u/webhdfs/v1/f?op=OPEN&namenoderpcaddress=nn\r\n", c->host,
             ht_port(c->server));
    return ht_reply(fd, 307, text, NULL, 0);
}

static void begin(struct cluster *c)
{
    struct zc_net_config net_cfg = {.loops = 1};
    struct zc_error err;
    char authority[40];
    if (!c->host)
        c->host = "127.0.0.1";
    c->server = ht_start(serve, c);
    snprintf(authority, sizeof(authority), "127.0.0.1:%u", ht_port(c->server));
    if (c->nn)
        snprintf(authority, sizeof(authority), "%s", c->nn);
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

struct got {
    sem_t ended;
    int err;
    char text[100];
    size_t n;
};

static int on_data(struct zc_req *req, const void *p, size_t n)
{
    struct got *g = req->user;
    assert_true(n < sizeof(g->text) - g->n);
    memcpy(g->text + g->n, p, n);
    g->n += n;
    return 0;
}

static void on_done(struct zc_req *req, int err)
{
    struct got *g = req->user;
    g->err = err;
    sem_post(&g->ended);
}

/* Reads the file. Returns 0 if its data was correct, or the error. */
static int read_file(struct cluster *c)
{
    struct got g = {0};
    sem_init(&g.ended, 0, 0);
    struct zc_req req = {.op = ZC_OP_GET,
                         .user = &g,
                         .path = "f",
                         .version = VERSION,
                         .len = strlen(TEXT),
                         .data = on_data,
                         .done = on_done};
    zc_backend_submit(c->be, &req);
    sem_wait(&g.ended);
    if (g.err == 0)
        assert_string_equal(g.text, TEXT);
    return g.err;
}

static void a_proxy_for_the_internet_is_not_used(void **state)
{
    struct cluster c = {0};
    unsetenv("no_proxy");
    unsetenv("NO_PROXY");
    setenv("http_proxy", "http://127.0.0.1:1", 1);
    begin(&c);
    assert_int_equal(read_file(&c), 0);
    end(&c);
    unsetenv("http_proxy");
}

/* Overrides the resolver, so that no DNS query leaves this machine. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **out)
{
    if (strcmp(name, "slow.invalid") == 0)
        sleep(4); /* longer than the initial timeout for a DataNode */
    return EAI_NONAME;
}

/* The cluster's names do not resolve, so it is reachable only through a proxy, which the mock
 * server plays. */
static void a_proxy_that_is_the_only_way_is_used(void **state)
{
    struct cluster c = {.host = "dn.invalid", .nn = "nn.invalid:9870"};
    struct zc_error err;
    char proxy[60];
    begin(&c);
    snprintf(proxy, sizeof(proxy), "http://127.0.0.1:%u", ht_port(c.server));
    assert_int_equal(zc_backend_probe(c.be, &err), -EHOSTUNREACH);
    setenv("http_proxy", proxy, 1);
    assert_int_equal(zc_backend_probe(c.be, &err), -ENOTDIR); /* the server has only one file */
    assert_int_equal(read_file(&c), 0);
    end(&c);
    unsetenv("http_proxy");
}

/* As with containers, the DataNode's host name resolves only inside the cluster. */
static void a_datanode_without_a_known_name_is_found(void **state)
{
    static const char *const hosts[] = {"dn.invalid", "slow.invalid"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(hosts); i++) {
        struct cluster c = {.host = hosts[i]};
        begin(&c);
        for (int k = 0; k < 3; k++)
            assert_int_equal(read_file(&c), 0);
        end(&c);
    }
}

/* Files are read by path if reading by file ID fails. Routers resolve IDs in only one nameservice,
 * and some servers have path-based access rules. */
static void files_that_ids_do_not_lead_to_are_read_by_name(void **state)
{
    for (enum ids ids = IDS_GOOD; ids <= IDS_FORBIDDEN; ids++) {
        struct cluster c = {.ids = ids};
        begin(&c);
        assert_int_equal(read_file(&c), 0);
        unsigned n = c.by_id;
        assert_true(n > 0);
        assert_int_equal(read_file(&c), 0);
        /* IDs are not tried again after a failure */
        assert_int_equal(c.by_id > n, ids == IDS_GOOD);
        atomic_store(&c.replaced, true);
        assert_int_equal(read_file(&c), -ESTALE);
        end(&c);
    }
}

static void httpfs_may_hide_a_router(void **state)
{
    struct cluster c = {.httpfs = true};
    begin(&c);
    assert_int_equal(read_file(&c), 0);
    end(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_proxy_for_the_internet_is_not_used),
        cmocka_unit_test(a_proxy_that_is_the_only_way_is_used),
        cmocka_unit_test(a_datanode_without_a_known_name_is_found),
        cmocka_unit_test(httpfs_may_hide_a_router),
        cmocka_unit_test(files_that_ids_do_not_lead_to_are_read_by_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
