/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the HDFS backend behind a gateway like Knox, which has an address with a path,
 * requires a login, and redirects to itself. The mock gateway has one file. Proxy users are
 * tested here too. */
#include "unit.h"

#include "backend/hdfs/hdfs.h"
#include "httptest.h"
#include "net/client/net.h"

#include <errno.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define SIZE (((uint64_t)4 << 20) + 1000)
#define VERSION "7:5:4195304" /* file ID, modification time, length */
#define NO_ENTRIES "{\"FileStatuses\":{\"FileStatus\":[]}}"
#define GATEWAY "/gateway/default/webhdfs/"

struct gateway {
    struct ht_server *server;
    struct zc_net *net;
    struct zc_backend *be;
    const char *calls_itself; /* the name that the gateway uses for itself in redirects */
    const char *accepts;      /* the required Authorization header; NULL: none */
    const char *leads_to;     /* the path in its redirects; NULL: the requested path */
    atomic_uint refused, read;
    atomic_bool strange; /* a request arrived that no gateway would understand */
    char login[40];      /* path of the login file */
};

/* Serves a redirected read. A redirect's query is opaque to clients; this mock encodes the offset
 * and length in it. */
static bool serve_data(struct gateway *g, int fd, const struct ht_request *req)
{
    unsigned long long off, len;
    const char *query = strchr(req->target, '?');
    if (!query || sscanf(query, "?_=%llu-%llu", &off, &len) != 2 || off + len > SIZE)
        return ht_reply(fd, 400, NULL, NULL, 0);
    zc_autofree unsigned char *body = malloc(len);
    ht_fill(body, off, len);
    atomic_fetch_add(&g->read, 1);
    return ht_reply(fd, 200, NULL, body, len);
}

static bool serve(void *user, int fd, const struct ht_request *req)
{
    struct gateway *g = user;
    char text[400], value[1024];
    const char *login = ht_header(req, "Authorization", value);
    if (g->accepts && (!login || strcmp(login, g->accepts) != 0)) {
        atomic_fetch_add(&g->refused, 1);
        return ht_reply(fd, 401, "WWW-Authenticate: BASIC realm=\"application\"\r\n", NULL, 0);
    }
    if (strncmp(req->target, GATEWAY "data/", strlen(GATEWAY "data/")) == 0)
        return serve_data(g, fd, req);
    const char *path = req->target + strlen(GATEWAY "v1");
    int path_len = (int)strcspn(path, "?");
    if (strncmp(req->target, GATEWAY "v1/", strlen(GATEWAY "v1/")) != 0 ||
        strstr(req->target, "user.name"))
        atomic_store(&g->strange, true);
    if (strstr(req->target, "op=LISTSTATUS_BATCH"))
        return ht_reply(fd, 200, NULL, NO_ENTRIES, strlen(NO_ENTRIES));
    if (strstr(req->target, "op=GETFILESTATUS")) {
        int n = snprintf(text, sizeof(text),
                         "{\"FileStatus\":{\"type\":\"FILE\",\"fileId\":7,\"length\":%llu,"
                         "\"modificationTime\":5}}",
                         (unsigned long long)SIZE);
        return ht_reply(fd, 200, NULL, text, (size_t)n);
    }
    const char *off = strstr(req->target, "offset="), *len = strstr(req->target, "length=");
    if (!off || !len)
        return ht_reply(fd, 400, NULL, NULL, 0);
    if (g->leads_to) {
        path = g->leads_to;
        path_len = (int)strlen(path);
    }
    snprintf(text, sizeof(text),
             "Location: http://%s:%u" GATEWAY "data/v1/webhdfs/v1%.*s?_=%llu-%llu\r\n",
             g->calls_itself, ht_port(g->server), path_len, path, strtoull(off + 7, NULL, 10),
             strtoull(len + 7, NULL, 10));
    return ht_reply(fd, 307, text, NULL, 0);
}

static void write_login(const struct gateway *g, const char *text)
{
    FILE *f = fopen(g->login, "w");
    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static void begin(struct gateway *g, const char *login)
{
    struct zc_net_config net_cfg = {.loops = 1};
    struct zc_error err;
    char authority[40], url[100];
    g->calls_itself = g->calls_itself ? g->calls_itself : "127.0.0.1";
    g->server = ht_start(serve, g);
    snprintf(g->login, sizeof(g->login), "/tmp/zc-login-XXXXXX");
    int fd = mkstemp(g->login);
    assert_true(fd >= 0);
    close(fd);
    write_login(g, login);
    snprintf(authority, sizeof(authority), "127.0.0.1:%u", ht_port(g->server));
    struct zc_hdfs_config cfg = {.scheme = ZC_HDFS_WEBHDFS,
                                 .authority = authority,
                                 .path = "gateway/default/webhdfs/v1/data",
                                 .login_file = g->login};
    assert_int_equal(zc_net_new(&net_cfg, &g->net), 0);
    if (zc_hdfs_new(g->net, &cfg, &g->be, &err) < 0)
        fail_msg("%s", err.text);
    snprintf(url, sizeof(url), "webhdfs://%s" GATEWAY "v1/data", authority);
    assert_string_equal(g->be->url, url);
}

static void end(struct gateway *g)
{
    assert_false(g->strange);
    zc_backend_free(g->be);
    zc_net_free(g->net);
    ht_stop(g->server);
    unlink(g->login);
}

struct got {
    sem_t ended;
    int err;
    uint64_t n;
    bool wrong;
    struct zc_error why;
};

static int on_data(struct zc_req *req, const void *p, size_t n)
{
    struct got *g = req->user;
    g->wrong |= ht_wrong(p, g->n, n) > 0;
    g->n += n;
    return 0;
}

static void on_done(struct zc_req *req, int err)
{
    struct got *g = req->user;
    g->err = err;
    g->why = req->err;
    sem_post(&g->ended);
}

static int read_file(struct gateway *g, struct zc_error *why)
{
    struct got got = {0};
    sem_init(&got.ended, 0, 0);
    struct zc_req req = {.op = ZC_OP_GET,
                         .user = &got,
                         .path = "f",
                         .version = VERSION,
                         .len = SIZE,
                         .data = on_data,
                         .done = on_done};
    zc_backend_submit(g->be, &req);
    sem_wait(&got.ended);
    assert_false(got.wrong);
    assert_true(got.err < 0 || got.n == SIZE);
    *why = got.why;
    return got.err;
}

static void redirects_keep_their_query(void **state)
{
    struct gateway g = {.accepts = "Basic YW5uOnNlY3JldA=="};
    struct zc_error why;
    begin(&g, "ann:secret\n");
    if (read_file(&g, &why) < 0)
        fail_msg("%s", why.text);
    assert_int_equal(g.read, 1);
    assert_int_equal(g.refused, 0);
    end(&g);
}

/* A redirect to a different name must not be followed. NameNodes normalize Unicode in redirects, so
 * a decomposed accented letter can become the name of another file. */
static void another_name_is_not_followed(void **state)
{
    struct gateway g = {.leads_to = "/data/%C3%A9"};
    struct zc_error why;
    begin(&g, "ann:secret");
    assert_int_equal(read_file(&g, &why), -EIO);
    assert_non_null(strstr(why.text, "changes the name"));
    assert_int_equal(g.read, 0);
    end(&g);
}

/* A rejected login is not repeated, because gateways lock accounts after too many attempts. */
static void a_wrong_login_is_sent_once(void **state)
{
    struct gateway g = {.accepts = "Bearer eyJ.a.b"};
    struct zc_error why;
    begin(&g, "ann:wrong");
    for (int i = 0; i < 2; i++) {
        assert_int_equal(read_file(&g, &why), -EACCES);
        assert_non_null(strstr(why.text, g.login));
        assert_int_equal(g.refused, 1);
    }
    write_login(&g, "{\"access_token\":\"eyJ.a.b\",\"token_type\":\"Bearer\"}");
    usleep(1100000); /* a failed login is not retried for one second */
    assert_int_equal(read_file(&g, &why), 0);
    assert_int_equal(g.refused, 1);
    end(&g);
}

static void no_other_host_gets_the_login(void **state)
{
    struct gateway g = {.accepts = "Basic YW5uOnNlY3JldA==", .calls_itself = "localhost"};
    struct zc_error why;
    begin(&g, "ann:secret");
    assert_int_equal(read_file(&g, &why), -EACCES);
    assert_non_null(strstr(why.text, "localhost"));
    end(&g);
}

/* ---- proxy users ---- */

/* Rejects every request and records its target. */
static bool serve_nobody(void *user, int fd, const struct ht_request *req)
{
    memcpy(user, req->target, sizeof(req->target));
    return ht_reply(fd, 403, "Set-Cookie: hadoop.auth=\r\n", NULL, 0);
}

static void a_proxy_user_is_named(void **state)
{
    struct zc_net_config net_cfg = {.loops = 1};
    struct zc_net *net;
    struct zc_error err;
    char target[sizeof(((struct ht_request *)0)->target)], authority[40];
    struct ht_server *server = ht_start(serve_nobody, target);
    snprintf(authority, sizeof(authority), "127.0.0.1:%u", ht_port(server));
    assert_int_equal(zc_net_new(&net_cfg, &net), 0);
    for (int i = 0; i < 2; i++) {
        struct zc_hdfs_config cfg = {.scheme = ZC_HDFS_WEBHDFS,
                                     .authority = authority,
                                     .path = "",
                                     .user = "svc",
                                     .proxy_user = i ? "ann b" : NULL};
        struct zc_backend *be;
        setenv("HADOOP_PROXY_USER", "joe", 1);
        assert_int_equal(zc_hdfs_new(net, &cfg, &be, &err), 0);
        assert_int_equal(zc_backend_probe(be, &err), -EACCES);
        assert_non_null(
            strstr(target, i ? "&user.name=svc&doas=ann%20b" : "&user.name=svc&doas=joe"));
        zc_backend_free(be);
    }
    unsetenv("HADOOP_PROXY_USER");
    zc_net_free(net);
    ht_stop(server);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(redirects_keep_their_query),
        cmocka_unit_test(another_name_is_not_followed),
        cmocka_unit_test(a_wrong_login_is_sent_once),
        cmocka_unit_test(no_other_host_gets_the_login),
        cmocka_unit_test(a_proxy_user_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
