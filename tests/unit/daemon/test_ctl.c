/* SPDX-License-Identifier: Apache-2.0 */
/* The control socket with a file system that is only pretended, asked by the real client. */
#include "unit.h"

#include "base/buf.h"
#include "control/client/client.h"
#include "control/client/ctl_path.h"
#include "daemon/control/ctl_server.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

struct zc_daemon {
    struct zc_ctl *ctl;
    char dir[64], sock[128];
    _Atomic int started, ended, polls;
    int steps; /* a job finishes after so many; -1: never */
    char last[256];
};

static json_t *fake_status(struct zc_daemon *f, const struct zc_ctl_body *req, struct zc_error *err)
{
    return json_pack("{s:i}", "answer", 42);
}

static int fake_warm_start(struct zc_daemon *f, const struct zc_ctl_body *req, void **job,
                           struct zc_error *err)
{
    if (strcmp(req->paths[0], "nothere") == 0)
        return zc_error_set(err, -ENOENT, "'nothere' \xff is not there");
    snprintf(f->last, sizeof(f->last), "%s %zu %u%s", req->paths[req->n - 1], req->n, req->parallel,
             req->cluster ? " all" : "");
    f->started++;
    f->polls = 0;
    *job = f;
    return 0;
}

static json_t *fake_warm_poll(void *job, int timeout_ms)
{
    struct zc_daemon *f = job;
    usleep(5000);
    int i = ++f->polls;
    return json_pack("{s:i s:b}", "files_done", i, "finished", i == f->steps);
}

static void fake_warm_end(void *job)
{
    struct zc_daemon *f = job;
    f->ended++;
}

static json_t *fake_free(struct zc_daemon *f, const struct zc_ctl_body *req, struct zc_error *err)
{
    return json_pack("{s:i}", "files", (int)req->n);
}

static json_t *fake_cluster(struct zc_daemon *f, const struct zc_ctl_body *req,
                            struct zc_error *err)
{
    if (req->n && strcmp(req->paths[0], "nothere") == 0) {
        zc_error_set(err, -EINVAL, "no such path");
        return NULL;
    }
    return json_pack("{s:i}", "paths", req->n ? (int)req->n : -1);
}

static const struct zc_ctl_ops fake_ops = {
    .answer[ZC_CTL_STATUS] = fake_status,
    .answer[ZC_CTL_FREE] = fake_free,
    .answer[ZC_CTL_CLUSTER] = fake_cluster,
    .answer[ZC_CTL_CLUSTER_PATHS] = fake_cluster,
    .warm_start = fake_warm_start,
    .warm_poll = fake_warm_poll,
    .warm_end = fake_warm_end,
};

static int setup(void **state)
{
    struct zc_daemon *f = calloc(1, sizeof(*f));
    struct zc_error err = {0};
    strcpy(f->dir, "/tmp/zc-ctl-XXXXXX");
    if (!mkdtemp(f->dir))
        return -1;
    snprintf(f->sock, sizeof(f->sock), "%s/run/x.sock", f->dir);
    f->steps = 3;
    *state = f;
    return zc_ctl_new(&(struct zc_ctl_config){.path = f->sock}, &fake_ops, f, &f->ctl, &err);
}

static int teardown(void **state)
{
    struct zc_daemon *f = *state;
    char run[128];
    zc_ctl_free(f->ctl);
    assert_int_equal(access(f->sock, F_OK), -1);
    snprintf(run, sizeof(run), "%s/run", f->dir);
    rmdir(run);
    rmdir(f->dir);
    free(f);
    return 0;
}

static void only_the_owner_may_connect(void **state)
{
    struct zc_daemon *f = *state;
    struct stat st;
    char run[128];
    assert_int_equal(stat(f->sock, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
    snprintf(run, sizeof(run), "%s/run", f->dir);
    assert_int_equal(stat(run, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0700);
    assert_int_equal(zc_client_pid(f->sock, NULL), getpid());
}

static void status_and_free(void **state)
{
    struct zc_daemon *f = *state;
    struct zc_error err = {0};
    json_t *v = zc_client_json(f->sock, "/v1/status", NULL, &err);
    assert_int_equal(json_integer_value(json_object_get(v, "answer")), 42);
    json_decref(v);
    v = zc_client_json(f->sock, "/v1/free", "{\"paths\":[\"a\",\"b/c/\"]}", &err);
    assert_int_equal(json_integer_value(json_object_get(v, "files")), 2);
    json_decref(v);
    v = zc_client_json(f->sock, "/v1/cluster", NULL, &err);
    assert_int_equal(json_integer_value(json_object_get(v, "paths")), -1);
    json_decref(v);
    v = zc_client_json(f->sock, "/v1/cluster", "{\"paths\":[\"a\"]}", &err);
    assert_int_equal(json_integer_value(json_object_get(v, "paths")), 1);
    json_decref(v);
}

static void refusals_have_words(void **state)
{
    static const struct {
        const char *path, *body, *words;
    } cases[] = {
        {"/v1/nothing", NULL, "no such operation"},
        {"/v1/warm", NULL, "wrong method"},
        {"/v1/sources", "{}", "wrong method"},
        {"/v1/free", "", "not JSON"},
        {"/v1/free", "[]", "must be a JSON object"},
        {"/v1/free", "{}", "names no paths"},
        {"/v1/free", "{\"paths\":[]}", "one path or more"},
        {"/v1/free", "{\"paths\":[1]}", "strings only"},
        {"/v1/free", "{\"paths\":[\"a/../b\"]}", "component"},
        {"/v1/free", "{\"paths\":[\"a\"],\"color\":1}", "'color'"},
        {"/v1/warm", "{\"paths\":[\"a\"],\"parallel\":-1}", "from 0 to 1024"},
        {"/v1/warm", "{\"paths\":[\"a\"],\"mark\":65536}", "from 0 to 65535"},
        {"/v1/warm", "{\"paths\":[\"a\"],\"cluster\":1}", "true or false"},
        {"/v1/cluster", "{\"paths\":[\"nothere\"]}", "no such path"},
        {"/v1/follow", "{\"mark\":1}", "'mark'"},
        {"/v1/sources/add", "{\"path\":\"a\"}", "names no source"},
        {"/v1/sources/add", "{\"path\":\"a\",\"source\":\"b\",\"options\":{\"c\":1}}", "or true"},
        {"/v1/sources/remove", "{\"path\":\"a/./b\"}", "component"},
        {"/v1/staged/drop", "{}", "names no id"},
        {"/v1/upgrade", "{\"timeout_s\":0}", "from 1 to"},
        {"/v1/upgrade", "{\"timeout_s\":1,\"program\":\"zcache\"}", "an absolute path"},
        {"/v1/cluster", "{}", "names no paths"},
        {"/v1/warm", "{\"paths\":[\"nothere\"]}", "'nothere' \uFFFD is not there"},
    };
    struct zc_daemon *f = *state;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_error err = {0};
        assert_null(zc_client_json(f->sock, cases[i].path, cases[i].body, &err));
        /* By this the command for upgrades knows a daemon that is too old for one. */
        assert_int_equal(err.code == -ENOSYS, strcmp(cases[i].path, "/v1/nothing") == 0);
        if (!strstr(err.text, cases[i].words))
            fail_msg("%s %s: '%s'", cases[i].path, cases[i].body, err.text);
    }
    assert_int_equal(f->started, 0);
}

static void too_large_a_request(void **state)
{
    struct zc_daemon *f = *state;
    struct zc_error err = {0};
    char *body = malloc(17 << 20);
    memset(body, ' ', 17 << 20);
    body[(17 << 20) - 1] = 0;
    assert_null(zc_client_json(f->sock, "/v1/free", body, &err));
    assert_non_null(strstr(err.text, "16 MiB"));
    free(body);
}

struct lines {
    int n;
    bool finished;
};

static void one_line(struct zc_call *c, const char *line, size_t n)
{
    struct lines *l = c->user;
    json_t *v = json_loadb(line, n, 0, NULL);
    assert_non_null(v);
    l->n++;
    l->finished = json_is_true(json_object_get(v, "finished"));
    json_decref(v);
}

static void warm_tells_each_step(void **state)
{
    struct zc_daemon *f = *state;
    struct lines l = {0};
    struct zc_call c = {.socket = f->sock,
                        .path = "/v1/warm",
                        .body = "{\"paths\":[\"/a/b/\"],\"parallel\":7}",
                        .line = one_line,
                        .user = &l};
    zc_client_run(&c, 1, NULL, NULL);
    assert_int_equal(c.result, 0);
    assert_int_equal(l.n, 3);
    assert_true(l.finished);
    assert_string_equal(f->last, "a/b 1 7");
    for (int i = 0; i < 100 && !f->ended; i++)
        usleep(10000);
    assert_int_equal(f->ended, 1);
}

static bool hang_up(void *user)
{
    struct zc_daemon *f = user;
    return f->polls > 3;
}

static void hanging_up_cancels(void **state)
{
    struct zc_daemon *f = *state;
    struct zc_call c = {.socket = f->sock, .path = "/v1/warm", .body = "{\"paths\":[\"\"]}"};
    f->steps = -1;
    zc_client_run(&c, 1, hang_up, f);
    assert_int_equal(c.result, -ECANCELED);
    for (int i = 0; i < 300 && !f->ended; i++)
        usleep(10000);
    assert_int_equal(f->ended, 1);
}

static void *run_forever(void *arg)
{
    struct zc_daemon *f = arg;
    struct zc_call c = {.socket = f->sock, .path = "/v1/warm", .body = "{\"paths\":[\"\"]}"};
    zc_client_run(&c, 1, NULL, NULL);
    return (void *)(intptr_t)c.result;
}

static void closing_ends_running_jobs(void **state)
{
    struct zc_daemon *f = *state;
    pthread_t t;
    void *result;
    f->steps = -1;
    assert_int_equal(pthread_create(&t, NULL, run_forever, f), 0);
    while (f->polls < 3)
        usleep(1000);
    zc_ctl_free(f->ctl);
    f->ctl = NULL;
    assert_int_equal(f->ended, 1);
    pthread_join(t, &result);
    assert_true((intptr_t)result < 0);
}

static void a_live_socket_is_not_taken_over(void **state)
{
    struct zc_daemon *f = *state;
    struct zc_ctl *other = NULL;
    struct zc_error err = {0};
    struct zc_ctl_config cfg = {.path = f->sock, .replaces = getppid()};
    assert_int_equal(zc_ctl_new(&cfg, &fake_ops, f, &other, &err), -EADDRINUSE);
    assert_int_equal(zc_client_pid(f->sock, NULL), getpid());
}

/* The old server answers who is connected, and its end leaves the new one's socket. */
static void a_named_process_gives_way(void **state)
{
    struct zc_daemon *f = *state;
    struct zc_ctl *old = f->ctl;
    struct zc_error err = {0};
    struct zc_ctl_config cfg = {.path = f->sock, .replaces = getpid()};
    assert_int_equal(zc_ctl_new(&cfg, &fake_ops, f, &f->ctl, &err), 0);
    zc_ctl_free(old);
    assert_int_equal(zc_client_pid(f->sock, NULL), getpid());
}

static void a_dead_socket_is(void **state)
{
    struct zc_daemon *f = *state;
    struct zc_error err = {0};
    struct sockaddr_un sa = {.sun_family = AF_UNIX};
    zc_ctl_free(f->ctl);
    f->ctl = NULL;
    strcpy(sa.sun_path, f->sock);
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&sa, sizeof(sa)), 0);
    close(fd);
    assert_null(zc_client_json(f->sock, "/v1/status", NULL, &err));
    assert_non_null(strstr(err.text, "daemon is gone"));
    struct zc_ctl_config cfg = {.path = f->sock};
    assert_int_equal(zc_ctl_new(&cfg, &fake_ops, f, &f->ctl, &err), 0);
    assert_int_equal(zc_client_pid(f->sock, NULL), getpid());
}

/* A daemon that was stopped, or has no descriptor left: its socket is there, and nobody takes calls. */
static void who_does_not_answer(void **state)
{
    char path[] = "/tmp/zc-silent-XXXXXX";
    struct sockaddr_un sa = {.sun_family = AF_UNIX};
    int held[64], n = 0;
    close(mkstemp(path));
    unlink(path);
    strcpy(sa.sun_path, path);
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&sa, sizeof(sa)), 0);
    assert_int_equal(listen(fd, 3), 0);
    assert_int_equal(zc_client_pid(path, NULL), getpid());
    struct zc_call all[] = {{.socket = path, .path = "/v1/status", .timeout_ms = 300},
                            {.socket = ((struct zc_daemon *)*state)->sock, .path = "/v1/status"}};
    int64_t began = zc_now_ns();
    zc_client_run(all, 2, NULL, NULL);
    assert_true(zc_now_ns() - began < 20 * ZC_NS_PER_S);
    assert_null(all[0].reply);
    assert_non_null(strstr(all[0].err.text, "does not answer"));
    assert_int_equal(json_integer_value(json_object_get(all[1].reply, "answer")), 42);
    json_decref(all[1].reply);
    do /* until there is no room for more calls, which would wait */
        held[n] = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    while (connect(held[n++], (struct sockaddr *)&sa, sizeof(sa)) == 0 && n < 64);
    assert_int_equal(errno, EAGAIN);
    assert_int_equal(zc_client_pid(path, NULL), -1);
    zc_client_run(all, 1, NULL, NULL);
    assert_null(all[0].reply);
    assert_non_null(strstr(all[0].err.text, "does not answer"));
    while (n)
        close(held[--n]);
    close(fd);
    unlink(path);
}

static void others_folders_are_not_trusted(void **state)
{
    struct zc_ctl *c = NULL;
    struct zc_error err = {0};
    char dir[] = "/tmp/zc-open-XXXXXX", sock[64];
    assert_non_null(mkdtemp(dir));
    chmod(dir, 0777);
    snprintf(sock, sizeof(sock), "%s/x.sock", dir);
    assert_int_equal(zc_ctl_new(&(struct zc_ctl_config){.path = sock}, &fake_ops, NULL, &c, &err),
                     -EPERM);
    rmdir(dir);
}

static void sockets_have_one_name_a_mount(void **state)
{
    char *a = zc_ctl_choose("/mnt/a", NULL), *b = zc_ctl_choose("/mnt/b", NULL);
    char *again = zc_ctl_choose("/mnt/a", NULL);
    assert_string_equal(a, again);
    assert_string_not_equal(a, b);
    assert_true(strlen(a) < sizeof(((struct sockaddr_un *)0)->sun_path));
    free(a);
    free(b);
    free(again);
}

static void a_named_folder_comes_first(void **state)
{
    struct zc_error err = {0};
    char dir[] = "/tmp/zc-named-XXXXXX";
    assert_non_null(mkdtemp(dir));
    setenv(ZC_CTL_VARIABLE, dir, 1);
    zc_autofree char *path = zc_ctl_choose("/mnt/a", &err);
    assert_non_null(path);
    assert_memory_equal(path, dir, strlen(dir));
    chmod(dir, 0777);
    assert_null(zc_ctl_choose("/mnt/a", &err));
    assert_non_null(strstr(err.text, "others may write"));
    setenv(ZC_CTL_VARIABLE, "run", 1);
    assert_null(zc_ctl_choose("/mnt/a", &err));
    assert_non_null(strstr(err.text, "an absolute path"));
    unsetenv(ZC_CTL_VARIABLE);
    rmdir(dir);
}

/* Each user is root of its own namespace: the folders below /tmp must differ. */
static void users_outside_of_a_namespace(void **state)
{
    static const struct {
        const char *map;
        uid_t in, out;
    } cases[] = {
        {"         0          0 4294967295\n", 1000, 1000},
        {"         0       1000          1\n", 0, 1000},
        {"0 1000 1\n1 100000 65536\n", 0, 1000},
        {"0 1000 1\n1 100000 65536\n", 33, 100032},
        {"0 1000 1\n", 5, 5},
        {"", 7, 7},
        {"nonsense", 7, 7},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++)
        assert_int_equal(zc_ctl_outer(cases[i].map, cases[i].in), cases[i].out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(only_the_owner_may_connect, setup, teardown),
        cmocka_unit_test_setup_teardown(status_and_free, setup, teardown),
        cmocka_unit_test_setup_teardown(refusals_have_words, setup, teardown),
        cmocka_unit_test_setup_teardown(too_large_a_request, setup, teardown),
        cmocka_unit_test_setup_teardown(warm_tells_each_step, setup, teardown),
        cmocka_unit_test_setup_teardown(hanging_up_cancels, setup, teardown),
        cmocka_unit_test_setup_teardown(closing_ends_running_jobs, setup, teardown),
        cmocka_unit_test_setup_teardown(a_live_socket_is_not_taken_over, setup, teardown),
        cmocka_unit_test_setup_teardown(a_named_process_gives_way, setup, teardown),
        cmocka_unit_test_setup_teardown(a_dead_socket_is, setup, teardown),
        cmocka_unit_test_setup_teardown(who_does_not_answer, setup, teardown),
        cmocka_unit_test(others_folders_are_not_trusted),
        cmocka_unit_test(sockets_have_one_name_a_mount),
        cmocka_unit_test(a_named_folder_comes_first),
        cmocka_unit_test(users_outside_of_a_namespace),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
