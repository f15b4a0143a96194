/* SPDX-License-Identifier: Apache-2.0 */
/* Unit tests of HDFS writes, against a mock server that acts as NameNode, DataNode and HttpFS,
 * keeps a few files in memory, and drops connections on demand. */
#include "unit.h"

#include "backend/hdfs/hdfs.h"
#include "backend/layers/layers.h"
#include "base/buf.h"
#include "base/date.h"
#include "httptest.h"
#include "net/client/net.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define ROOT "/webhdfs/v1"
#define FILES 16
#define HADOOP_HEADERS                                                                             \
    "Pragma: no-cache\r\nExpires: 0\r\nContent-Type: application/octet-stream\r\n"

struct file {
    char path[100];
    char data[32];
    unsigned long id, mtime, mode;
    bool dir, encrypted;
    const char *group, *list; /* list: the entries of the file's ACL; or NULL */
    unsigned copies;
};

struct cluster {
    struct ht_server *server;
    struct zc_net *net;
    struct zc_backend *be;
    int fd; /* the file to upload, which holds the alphabet */

    pthread_mutex_t lock;
    struct file files[FILES]; /* a slot with an empty path is free */
    unsigned long ids;
    bool httpfs, joins_not, safe; /* joins_not: CONCAT fails; safe: the NameNode is in safe mode */
    const char *xattrs;           /* extended attributes of every file, as JSON; or NULL */
    bool superuser;
    char set[600];    /* log of the attributes that were set */
    const char *lose; /* the operation that loses its connection */
    unsigned losses;  /* how many more times it does */
    bool late;        /* the operation is executed first */
    /* Another writer appends BEFORE or AFTER each append, or ONCE; HALF cuts the append short. */
    enum { NOBODY, BEFORE, AFTER, HALF, ONCE } also;
    time_t date;     /* the NameNode's clock; 0: responses have no Date header */
    char said[2000]; /* log of the operations; those of a DataNode are in lower case */
};

/* ---- the server ---- */

static struct file *find(struct cluster *c, const char *path)
{
    unsigned long id = 0;
    sscanf(path, "/.reserved/.inodes/%lu", &id);
    for (size_t i = 0; i < FILES; i++)
        if (id ? c->files[i].path[0] && c->files[i].id == id : !strcmp(c->files[i].path, path))
            return &c->files[i];
    return NULL;
}

static struct file *make(struct cluster *c, const char *path, const char *data, size_t n)
{
    struct file *f = find(c, path);
    if (!f)
        f = find(c, "");
    if (!f)
        abort();
    memset(f, 0, sizeof(*f));
    snprintf(f->path, sizeof(f->path), "%s", path);
    memcpy(f->data, data, n);
    f->id = ++c->ids;
    f->mtime = 1000 + f->id;
    f->mode = 0644;
    return f;
}

/* Returns a query argument of the request, without decoding it. */
static const char *arg(const struct ht_request *req, const char *name, char out[100])
{
    char key[40];
    snprintf(key, sizeof(key), "&%s=", name);
    const char *p = strstr(req->target, key);
    snprintf(out, 100, "%.*s", p ? (int)strcspn(p + strlen(key), "&") : 0,
             p ? p + strlen(key) : "");
    return out;
}

static bool refuse(int fd, const char *exception, const char *message)
{
    char text[300];
    int n = snprintf(text, sizeof(text),
                     "{\"RemoteException\":{\"exception\":\"%s\",\"message\":\"%s\"}}", exception,
                     message);
    return ht_reply(fd, 403, NULL, text, (size_t)n);
}

static bool say(int fd, const char *text)
{
    return ht_reply(fd, 200, NULL, text, strlen(text));
}

static int status(const struct file *f, const char *name, char *out, size_t n)
{
    return snprintf(
        out, n,
        "{\"type\":\"%s\",\"fileId\":%lu,\"length\":%zu,\"modificationTime\":%lu,"
        "\"permission\":\"%lo\",\"owner\":\"nobody\",\"group\":\"%s\",\"replication\":%u,"
        "\"pathSuffix\":\"%s\"%s%s}",
        f->dir ? "DIRECTORY" : "FILE", f->id, strlen(f->data), f->mtime, f->mode,
        f->group ? f->group : "all", f->copies, name, f->encrypted ? ",\"encBit\":true" : "",
        f->list ? ",\"aclBit\":true" : "");
}

static bool serve_rename(struct cluster *c, int fd, const struct ht_request *req, struct file *f)
{
    char to[100], options[100];
    struct file *old = find(c, arg(req, "destination", to));
    bool replace = strcmp(arg(req, "renameoptions", options), "OVERWRITE") == 0 && !c->httpfs;
    if (!f && c->httpfs)
        return say(fd, "{\"boolean\":false}");
    if (!f)
        return refuse(fd, "FileNotFoundException", "rename source is not found");
    if (old && !replace)
        return c->httpfs ? say(fd, "{\"boolean\":false}")
                         : refuse(fd, "FileAlreadyExistsException", "exists");
    if (old)
        old->path[0] = '\0';
    strcpy(f->path, to);
    return c->httpfs ? say(fd, "{\"boolean\":true}") : ht_reply(fd, 200, HADOOP_HEADERS, NULL, 0);
}

static bool serve_delete(struct cluster *c, int fd, const struct ht_request *req, const char *path,
                         struct file *f)
{
    char recursive[100];
    bool all = strcmp(arg(req, "recursive", recursive), "true") == 0;
    size_t n = strlen(path);
    for (size_t i = 0; i < FILES; i++)
        if (strncmp(c->files[i].path, path, n) != 0 || c->files[i].path[n] != '/')
            continue;
        else if (all)
            c->files[i].path[0] = '\0';
        else
            return refuse(fd, "PathIsNotEmptyDirectoryException", "not empty");
    if (f)
        f->path[0] = '\0';
    return say(fd, f ? "{\"boolean\":true}" : "{\"boolean\":false}");
}

static bool serve_list(struct cluster *c, int fd, const char *path)
{
    zc_autobuf struct zc_buf b = {0};
    char one[300];
    size_t n = strlen(path);
    const char *comma = "";
    zc_buf_adds(&b, "{\"FileStatuses\":{\"FileStatus\":[");
    for (size_t i = 0; i < FILES; i++) {
        if (strncmp(c->files[i].path, path, n) != 0 || c->files[i].path[n] != '/')
            continue;
        status(&c->files[i], c->files[i].path + n + 1, one, sizeof(one));
        zc_buf_addf(&b, "%s%s", comma, one);
        comma = ",";
    }
    zc_buf_adds(&b, "]}}");
    return ht_reply(fd, 200, NULL, b.p, b.len);
}

static bool serve_create(struct cluster *c, int fd, const struct ht_request *req, const char *path)
{
    char text[4400], type[1024], mode[100];
    if (!strstr(req->target, "namenoderpcaddress=") && !strstr(req->target, "&data=true")) {
        snprintf(text, sizeof(text), "Location: http://127.0.0.1:%u%s%s\r\n", ht_port(c->server),
                 req->target, c->httpfs ? "&data=true" : "&namenoderpcaddress=nn");
        return ht_reply(fd, 307, text, NULL, 0);
    }
    assert_string_equal(ht_header(req, "Content-Type", type), "application/octet-stream");
    struct file *f = make(c, path, req->body, req->body_len);
    if (*arg(req, "permission", mode))
        f->mode = strtoul(mode, NULL, 8);
    return ht_reply(fd, 201, NULL, NULL, 0);
}

/* Serves a read or append: the NameNode's redirect, or with `data` the DataNode's response. */
static bool serve_file(struct cluster *c, int fd, const struct ht_request *req, bool data,
                       struct file *f)
{
    char text[4400], value[100];
    if (!data) {
        snprintf(text, sizeof(text), "Location: http://127.0.0.1:%u%s%s\r\n", ht_port(c->server),
                 req->target, c->httpfs ? "&data=true" : "&namenoderpcaddress=nn");
        return ht_reply(fd, 307, text, NULL, 0);
    }
    if (strcmp(req->method, "GET") == 0) {
        size_t off = strtoul(arg(req, "offset", value), NULL, 10);
        size_t len = strtoul(arg(req, "length", value), NULL, 10);
        return ht_reply(fd, 200, NULL, f->data + off, len);
    }
    assert_string_equal(req->method, "POST");
    if (c->also == BEFORE)
        strcat(f->data, "!");
    strncat(f->data, req->body, req->body_len - (c->also == HALF));
    if (c->also == AFTER || c->also == ONCE)
        strcat(f->data, "!");
    c->also = c->also == ONCE ? NOBODY : c->also;
    f->mtime++;
    return ht_reply(fd, 200, NULL, NULL, 0);
}

static bool serve_concat(struct cluster *c, int fd, const struct ht_request *req, struct file *f)
{
    char sources[400], *rest = sources;
    const char *from = strstr(req->target, "&sources=");
    if (c->joins_not)
        return refuse(fd, "SnapshotException", "Concat: the source file is in snapshot");
    snprintf(sources, sizeof(sources), "%.*s", (int)strcspn(from + 9, "&"), from + 9);
    for (char *path; (path = strsep(&rest, ",")) != NULL;) {
        struct file *part = find(c, path);
        if (!part)
            return refuse(fd, "FileNotFoundException", path);
        strcat(f->data, part->data);
        part->path[0] = '\0';
    }
    return ht_reply(fd, 200, NULL, NULL, 0);
}

static bool serve_op(struct cluster *c, int fd, const struct ht_request *req, const char *op,
                     const char *path)
{
    char text[300], one[280], value[100], date[30];
    struct file *f = find(c, path);
    if (strcmp(op, "CREATE") == 0)
        return serve_create(c, fd, req, path);
    if (strcmp(op, "RENAME") == 0)
        return serve_rename(c, fd, req, f);
    if (strcmp(op, "DELETE") == 0 && c->safe)
        return refuse(fd, "SafeModeException", "Name node is in safe mode.");
    if (strcmp(op, "DELETE") == 0)
        return serve_delete(c, fd, req, path, f);
    if (strcmp(op, "LISTSTATUS") == 0 /* also LISTSTATUS_BATCH */)
        return serve_list(c, fd, path);
    if (strcmp(op, "MKDIRS") == 0) {
        make(c, path, "", 0)->dir = true;
        return say(fd, "{\"boolean\":true}");
    }
    if (!f)
        return refuse(fd, "FileNotFoundException", "not there");
    if (strcmp(op, "CONCAT") == 0)
        return serve_concat(c, fd, req, f);
    if (strcmp(op, "APPEND") == 0 || strcmp(op, "OPEN") == 0)
        return serve_file(c, fd, req, false, f);
    if (strcmp(op, "bytes") == 0)
        return serve_file(c, fd, req, true, f);
    if (strcmp(op, "SETPERMISSION") == 0)
        f->mode = strtoul(arg(req, "permission", value), NULL, 8);
    if (strcmp(op, "SETTIMES") == 0)
        f->mtime = strtoul(arg(req, "modificationtime", value), NULL, 10);
    if (strncmp(op, "SETX", 4) == 0 || strncmp(op, "SETA", 4) == 0 || strncmp(op, "SETR", 4) == 0 ||
        (strcmp(op, "SETOWNER") == 0 && c->superuser)) {
        const char *args = strstr(req->target, op) + strlen(op);
        const char *user = strstr(args, "&user.name=");
        snprintf(text, sizeof(text), "%.*s", user ? (int)(user - args) : 250, args);
        strcat(c->set, text);
        strcat(c->set, "\n");
        return say(fd, strcmp(op, "SETREPLICATION") == 0 ? "{\"boolean\":true}" : "");
    }
    if (strcmp(op, "GETXATTRS") == 0) {
        snprintf(text, sizeof(text), "{\"XAttrs\":[%s]}", c->xattrs ? c->xattrs : "");
        return say(fd, text);
    }
    if (strcmp(op, "GETACLSTATUS") == 0) {
        snprintf(text, sizeof(text), "{\"AclStatus\":{\"entries\":[%s]}}", f->list);
        return say(fd, text);
    }
    if (strcmp(op, "SETOWNER") == 0)
        return refuse(fd, "AccessControlException", "not a superuser");
    if (strcmp(op, "GETFILESTATUS") != 0)
        return ht_reply(fd, 200, NULL, NULL, 0);
    status(f, "", one, sizeof(one));
    int n = snprintf(text, sizeof(text), "{\"FileStatus\":%s}", one);
    zc_date_format_http(c->date, date);
    snprintf(value, sizeof(value), "Date: %s\r\n", date);
    return ht_reply(fd, 200, c->date ? value : NULL, text, (size_t)n);
}

static bool serve(void *user, int fd, const struct ht_request *req)
{
    struct cluster *c = user;
    char path[100], op[40];
    bool data = strstr(req->target, "namenoderpcaddress=") || strstr(req->target, "&data=true");
    assert_int_equal(sscanf(req->target, ROOT "%99[^?]?op=%39[A-Z]", path, op), 2);
    if (data)
        strcpy(op, "bytes");
    pthread_mutex_lock(&c->lock);
    size_t n = strlen(c->said);
    snprintf(c->said + n, sizeof(c->said) - n, "%s%s", n ? " " : "", op);
    bool lost = c->lose && strcmp(c->lose, op) == 0 && c->losses && c->losses--;
    bool more = false;
    if (!lost || c->late)
        more = serve_op(c, lost ? -1 : fd, req,
                        strcmp(req->method, "PUT") == 0 && data ? "CREATE" : op, path);
    pthread_mutex_unlock(&c->lock);
    return more && !lost;
}

/* ---- requests ---- */

struct end {
    sem_t ended;
    int err;
    struct zc_attr attr;
    char version[ZC_VERSION_MAX + 1];
    char text[1024]; /* the error message, or the result's text */
};

static void on_done(struct zc_req *req, int err)
{
    struct end *e = req->user;
    e->err = err;
    e->attr = req->result.attr;
    if (err == 0 && e->attr.version)
        snprintf(e->version, sizeof(e->version), "%s", e->attr.version);
    snprintf(e->text, sizeof(e->text), "%s",
             err < 0            ? req->err.text
             : req->result.text ? req->result.text
                                : "");
    sem_post(&e->ended);
}

static struct end ask(struct cluster *c, struct zc_req req)
{
    struct end e = {0};
    sem_init(&e.ended, 0, 0);
    req.done = on_done;
    req.user = &e;
    pthread_mutex_lock(&c->lock);
    c->said[0] = '\0';
    pthread_mutex_unlock(&c->lock);
    zc_backend_submit(c->be, &req);
    sem_wait(&e.ended);
    assert_true(e.err == 0 || e.text[0]);
    assert_int_equal(c->be->stats->in_flight, 0);
    return e;
}

static struct zc_req put(const struct cluster *c, const char *path, uint64_t n)
{
    return (struct zc_req){.op = ZC_OP_PUT, .path = path, .fd = c->fd, .len = n};
}

static int setup(void **state)
{
    struct cluster *c = calloc(1, sizeof(*c));
    struct zc_net_config net_cfg = {.loops = 1};
    struct zc_error err;
    char authority[40];
    pthread_mutex_init(&c->lock, NULL);
    c->fd = memfd_create("letters", 0);
    assert_int_equal(write(c->fd, "abcdefghijklmnopqrstuvwxyz", 26), 26);
    c->server = ht_start(serve, c);
    snprintf(authority, sizeof(authority), "127.0.0.1:%u", ht_port(c->server));
    struct zc_hdfs_config cfg = {
        .scheme = ZC_HDFS_WEBHDFS, .authority = authority, .path = "r", .user = "me"};
    assert_int_equal(zc_net_new(&net_cfg, &c->net), 0);
    assert_int_equal(zc_hdfs_new(c->net, &cfg, &c->be, &err), 0);
    *state = c;
    return 0;
}

static int teardown(void **state)
{
    struct cluster *c = *state;
    zc_backend_free(c->be);
    zc_net_free(c->net);
    ht_stop(c->server);
    close(c->fd);
    free(c);
    return 0;
}

static void has(struct cluster *c, const char *path, const char *data)
{
    const struct file *f = find(c, path);
    assert_non_null(f);
    assert_string_equal(f->data, data);
}

static unsigned files(const struct cluster *c)
{
    unsigned n = 0;
    for (size_t i = 0; i < FILES; i++)
        n += c->files[i].path[0] != '\0';
    return n;
}

/* ---- tests ---- */

static void a_file_gets_its_name_when_it_is_whole(void **state)
{
    struct cluster *c = *state;
    struct zc_req req = put(c, "d/x", 3);
    req.off = 1;
    req.version = "";
    struct end e = ask(c, req);
    assert_int_equal(e.err, 0);
    assert_string_equal(c->said, "CREATE bytes GETFILESTATUS RENAME");
    has(c, "/r/d/x", "bcd");
    assert_string_equal(e.version, "1:1001:3");
    assert_int_equal(c->be->stats->sent_bytes, 3);
    assert_int_equal(ask(c, req).err, -EEXIST);
    has(c, "/r/d/x", "bcd");

    /* The new file inherits the old file's mode. */
    find(c, "/r/d/x")->mode = 0750;
    e = ask(c, put(c, "d/x", 2));
    assert_int_equal(e.err, 0);
    assert_string_equal(c->said,
                        "CREATE bytes GETFILESTATUS GETFILESTATUS GETXATTRS SETPERMISSION RENAME");
    has(c, "/r/d/x", "ab");
    assert_int_equal(find(c, "/r/d/x")->mode, 0750);

    req = put(c, "d/x", 0);
    req.set = (struct zc_set){
        .mode_set = true, .mode = 0600, .mtime_set = true, .mtime_ns = 7 * ZC_NS_PER_MS};
    e = ask(c, req);
    assert_string_equal(c->said, "CREATE bytes GETFILESTATUS SETTIMES RENAME");
    assert_int_equal(e.attr.mtime_ns, 7 * ZC_NS_PER_MS);
    assert_int_equal(e.attr.mode, 0600);
    assert_int_equal(find(c, "/r/d/x")->mtime, 7);
    has(c, "/r/d/x", "");
    assert_int_equal(files(c), 1);
}

static void conditions_hold(void **state)
{
    struct cluster *c = *state;
    struct zc_req req = put(c, "x", 3);
    req.version = "1:2:3";
    assert_int_equal(ask(c, req).err, -ESTALE);
    struct end e = ask(c, put(c, "x", 3));
    assert_int_equal(ask(c, req).err, -ESTALE);
    req.version = e.version;
    req.len = 2;
    assert_int_equal(ask(c, req).err, 0);
    has(c, "/r/x", "ab");
    req = (struct zc_req){.op = ZC_OP_REMOVE, .path = "x", .version = e.version};
    assert_int_equal(ask(c, req).err, -ESTALE);
    has(c, "/r/x", "ab");
    make(c, "/r/d", "", 0)->dir = true;
    assert_int_equal(ask(c, put(c, "d", 3)).err, -EISDIR);
    assert_int_equal(files(c), 2); /* the failed writes left no temporary files */
}

/* A background upload of a file written 30 s ago leaves a newer file, although the NameNode's clock
 * is behind. */
static void what_was_written_later_stays(void **state)
{
    struct cluster *c = *state;
    struct zc_req req = put(c, "x", 3);
    assert_int_equal(zc_confirm_new(c->be, c->net, &c->be), 0);
    c->date = time(NULL) - 100;
    make(c, "/r/x", "theirs", 6)->mtime = (unsigned long)c->date * 1000;
    req.version = "";
    req.overwrite_until_ns = zc_wall_ns() - 30 * ZC_NS_PER_S;
    assert_int_equal(ask(c, req).err, -EEXIST);
    has(c, "/r/x", "theirs");
    req.overwrite_until_ns += 60 * ZC_NS_PER_S;
    assert_int_equal(ask(c, req).err, 0);
    has(c, "/r/x", "abc");
}

/* After a lost response to RENAME, the backend finds out whether the rename has happened. */
static void a_lost_answer_to_a_rename_is_looked_into(void **state)
{
    struct cluster *c = *state;
    c->lose = "RENAME";
    for (int late = 0; late < 2; late++) {
        c->late = late;
        c->losses = 1;
        struct zc_req req = put(c, "x", 3);
        req.version = "";
        assert_int_equal(ask(c, req).err, 0);
        has(c, "/r/x", "abc");
        c->losses = 1;
        req = (struct zc_req){.op = ZC_OP_RENAME, .path = "x", .to = "y"};
        assert_int_equal(ask(c, req).err, 0);
        has(c, "/r/y", "abc");
        assert_int_equal(files(c), 1);
        assert_int_equal(c->losses, 0);
    }
    /* Another writer's file is not mistaken for the renamed one. */
    make(c, "/r/x", "abc", 3);
    c->losses = 1;
    c->late = false;
    struct zc_req req = put(c, "x", 3);
    req.version = "";
    assert_int_equal(ask(c, req).err, -EEXIST);
    assert_int_equal(files(c), 2);
    req = (struct zc_req){.op = ZC_OP_RENAME, .path = "x", .to = "y", .no_replace = true};
    assert_int_equal(ask(c, req).err, -EEXIST);
    assert_int_equal(files(c), 2);
}

static void a_datanode_that_fails_is_replaced(void **state)
{
    struct cluster *c = *state;
    make(c, "/r/x", "old", 3);
    c->lose = "bytes";
    c->losses = 2;
    assert_int_equal(ask(c, put(c, "x", 5)).err, 0);
    has(c, "/r/x", "abcde");
    /* If every attempt fails, the old file stays. */
    c->losses = 100;
    c->late = true;
    assert_int_equal(ask(c, put(c, "x", 4)).err, -ECONNRESET);
    has(c, "/r/x", "abcde");
    assert_int_equal(files(c), 1);
    /* A local file that cannot be read is not uploaded. */
    c->losses = 0;
    assert_int_equal(ask(c, put(c, "x", 27)).err, -EAGAIN);
    has(c, "/r/x", "abcde");
}

static void httpfs_takes_the_bytes_itself(void **state)
{
    struct cluster *c = *state;
    c->httpfs = true;
    make(c, "/r/x", "old", 3);
    assert_int_equal(ask(c, put(c, "x", 5)).err, 0);
    assert_string_equal(c->said, "CREATE bytes GETFILESTATUS GETFILESTATUS GETXATTRS RENAME "
                                 "GETFILESTATUS DELETE RENAME");
    has(c, "/r/x", "abcde");
    struct zc_req req = put(c, "x", 3);
    req.version = "";
    assert_int_equal(ask(c, req).err, -EEXIST);
    has(c, "/r/x", "abcde");
    assert_int_equal(files(c), 1);
}

/* HttpFS renames the file, the response is lost, and curl repeats the request. The target must not
 * be deleted. */
static void httpfs_renames_once(void **state)
{
    struct cluster *c = *state;
    c->httpfs = c->late = true;
    c->lose = "RENAME";
    c->losses = 1;
    assert_int_equal(ask(c, put(c, "x", 5)).err, 0);
    has(c, "/r/x", "abcde");
    c->losses = 1;
    assert_int_equal(ask(c, (struct zc_req){.op = ZC_OP_RENAME, .path = "x", .to = "y"}).err, 0);
    has(c, "/r/y", "abcde");
    assert_int_equal(c->losses, 0);
}

/* HttpFS reports no file IDs, and the target has the same length and mtime as the source, as after
 * cp -p. */
static void httpfs_replaces_what_looks_the_same(void **state)
{
    struct cluster *c = *state;
    struct file *x = make(c, "/r/x", "new", 3), *y = make(c, "/r/y", "old", 3);
    c->httpfs = true;
    x->id = y->id = 0;
    y->mtime = x->mtime;
    assert_int_equal(ask(c, (struct zc_req){.op = ZC_OP_RENAME, .path = "x", .to = "y"}).err, 0);
    has(c, "/r/y", "new");
    assert_int_equal(files(c), 1);
}

/* A failed RENAME is not taken for done because the target looks like the source. */
static void httpfs_confirms_no_rename_by_length_and_time(void **state)
{
    struct cluster *c = *state;
    struct file *x = make(c, "/r/x", "new", 3), *y = make(c, "/r/y", "old", 3);
    struct zc_req req = {.op = ZC_OP_RENAME, .path = "x", .to = "y", .no_replace = true};
    c->httpfs = true;
    x->id = y->id = 0;
    y->mtime = x->mtime;
    assert_int_equal(ask(c, req).err, -EEXIST);
    has(c, "/r/y", "old");
    req.no_replace = false;
    c->lose = "RENAME";
    c->losses = 2; /* curl repeats a request once by itself */
    assert_int_equal(ask(c, req).err, 0);
    has(c, "/r/y", "new");
    assert_int_equal(files(c), 1);
}

static void a_directory_name_is_created_once(void **state)
{
    struct cluster *c = *state;
    struct zc_req req = {.op = ZC_OP_MKDIR, .path = "d", .version = ""};
    c->lose = "RENAME";
    c->losses = 1;
    c->late = true;
    assert_int_equal(ask(c, req).err, 0);
    assert_true(find(c, "/r/d")->dir);
    assert_int_equal(ask(c, req).err, -EEXIST);
    make(c, "/r/e", "", 0)->dir = true;
    req = (struct zc_req){
        .op = ZC_OP_RENAME, .path = "e", .to = "d", .kind = ZC_KIND_DIR, .no_replace = true};
    assert_int_equal(ask(c, req).err, -EEXIST);
    assert_int_equal(files(c), 2);
}

static void a_directory_replaces_an_empty_one(void **state)
{
    struct cluster *c = *state;
    struct zc_req req = {.op = ZC_OP_RENAME, .path = "d", .to = "e", .kind = ZC_KIND_DIR};
    make(c, "/r/d", "", 0)->dir = true;
    make(c, "/r/e", "", 0)->dir = true;
    make(c, "/r/e/x", "", 0);
    assert_int_equal(ask(c, req).err, -EEXIST);
    find(c, "/r/e/x")->path[0] = '\0';
    assert_int_equal(ask(c, req).err, 0);
    assert_string_equal(c->said, "GETFILESTATUS GETFILESTATUS DELETE RENAME");
    assert_int_equal(files(c), 1);
    make(c, "/r/x", "file", 4);
    req = (struct zc_req){.op = ZC_OP_RENAME, .path = "e", .to = "x", .kind = ZC_KIND_DIR};
    assert_int_equal(ask(c, req).err, -ENOTDIR);
    has(c, "/r/x", "file");
}

static void names_change(void **state)
{
    struct cluster *c = *state;
    make(c, "/r/d", "", 0)->dir = true;
    make(c, "/r/d/.zcache-0123456789abcdef.part", "half", 4);
    make(c, "/r/d/.zcache-0123456789abcdee.part", "half", 4);
    make(c, "/r/d/x", "", 0);
    struct zc_req req = {.op = ZC_OP_REMOVE, .path = "d", .kind = ZC_KIND_DIR};
    assert_int_equal(ask(c, req).err, -EEXIST);
    assert_int_equal(files(c), 4);
    req = (struct zc_req){.op = ZC_OP_REMOVE, .path = "d/x"};
    assert_int_equal(ask(c, req).err, 0);
    assert_int_equal(ask(c, req).err, 0);
    req = (struct zc_req){.op = ZC_OP_REMOVE, .path = "d", .kind = ZC_KIND_DIR};
    assert_int_equal(ask(c, req).err, 0);
    assert_int_equal(files(c), 0);
    req = (struct zc_req){.op = ZC_OP_RENAME, .path = "x", .to = "y"};
    assert_int_equal(ask(c, req).err, -ENOENT);
    /* HDFS itself would misleadingly report that the file does not exist. */
    assert_int_equal(ask(c, put(c, "12:30", 3)).err, -EINVAL);
    assert_int_equal(ask(c, put(c, "\xff", 3)).err, -EILSEQ);
    assert_string_equal(c->said, "");
}

/* The response to a removal is lost, and another writer creates the file again. The new file
 * stays. */
static void a_second_removal_spares_a_new_file(void **state)
{
    struct cluster *c = *state;
    c->lose = "DELETE";
    for (int others = 0; others < 2; others++) {
        struct end e = ask(c, put(c, "x", 3));
        assert_int_equal(e.err, 0);
        if (others)
            make(c, "/r/x", "abc", 3);
        struct zc_req req = {
            .op = ZC_OP_REMOVE, .path = "x", .version = e.version, .overwrite_until_ns = INT64_MAX};
        c->losses = 1;
        for (int i = others; i < 2; i++) /* afterwards the file is gone */
            assert_int_equal(ask(c, req).err, 0);
        assert_int_equal(files(c), others);
    }
    /* A conditional removal leaves a file that has changed. */
    struct end e = ask(c, put(c, "x", 3));
    struct zc_req req = {.op = ZC_OP_REMOVE, .path = "x", .version = e.version};
    find(c, "/r/x")->mtime++;
    assert_int_equal(ask(c, req).err, -ESTALE);
    req.overwrite_until_ns = INT64_MAX;
    assert_int_equal(ask(c, req).err, 0);
    assert_int_equal(files(c), 0);
}

/* A NameNode in safe mode refuses changes but answers queries. */
static void a_removal_waits_for_a_namenode_in_safe_mode(void **state)
{
    struct cluster *c = *state;
    struct end e = ask(c, put(c, "x", 3));
    struct zc_req req = {
        .op = ZC_OP_REMOVE, .path = "x", .version = e.version, .overwrite_until_ns = INT64_MAX};
    c->safe = true;
    /* On a loaded machine, the deadline can pass while the last attempt is in flight. */
    int err = -ETIMEDOUT;
    for (int i = 0; i < 5 && err == -ETIMEDOUT; i++) {
        req.deadline_ns = zc_now_ns() + 2 * ZC_NS_PER_S;
        err = ask(c, req).err;
    }
    assert_int_equal(err, -EAGAIN);
    assert_true(strlen(c->said) < 200);
    c->safe = false;
    req.deadline_ns = 0;
    assert_int_equal(ask(c, req).err, 0);
    assert_int_equal(files(c), 0);
}

static void a_changed_file_keeps_its_attributes(void **state)
{
    struct cluster *c = *state;
    for (int i = 0; i < 2; i++) {
        struct file *f = make(c, "/r/x", "old", 3);
        f->mode = 0660;
        f->group = "staff";
        f->copies = 3;
        f->list = "\"user:bob:rw-\",\"group::---\"";
        c->xattrs = "{\"name\":\"user.owner\",\"value\":\"0x6872\"},{\"name\":\"user.none\","
                    "\"value\":\"\"}";
        c->superuser = i == 0;
        c->set[0] = '\0';
        struct zc_req req = put(c, "x", 5);
        req.keep = ZC_KEEP_BYTES;
        assert_int_equal(ask(c, req).err, 0);
        has(c, "/r/x", "abcde");
        const char *set = c->set;
        assert_non_null(strstr(set, "&replication=3\n"));
        assert_non_null(strstr(set, "&xattr.name=user.owner&xattr.value=0x6872&flag=CREATE\n"));
        assert_non_null(strstr(set, "&xattr.name=user.none&flag=CREATE\n"));
        if (c->superuser) {
            assert_non_null(strstr(set, "&group=staff\n"));
            assert_non_null(strstr(set,
                                   "&aclspec=user%3A%3Arw-%2Cuser%3Abob%3Arw-%2Cgroup%3A%3A---%2C"
                                   "mask%3A%3Arw-%2Cother%3A%3A---\n"));
        } else {
            /* The group could not be set, so the file's actual group gets no access. */
            assert_non_null(strstr(set, "mask%3A%3A---%2Cother"));
        }
    }
}

static void attributes_are_set(void **state)
{
    struct cluster *c = *state;
    make(c, "/r/x", "old", 3);
    struct zc_req req = {.op = ZC_OP_SET, .path = "x"};
    req.set = (struct zc_set){.mode_set = true,
                              .mode = 0600,
                              /* the server refuses the owner root, which is ignored */
                              .uid_set = true,
                              .mtime_set = true,
                              .mtime_ns = 5 * ZC_NS_PER_MS + 1};
    struct end e = ask(c, req);
    assert_int_equal(e.err, 0);
    assert_string_equal(c->said, "SETOWNER SETPERMISSION SETTIMES GETFILESTATUS");
    assert_string_equal(e.version, "1:5:3");
    assert_int_equal(e.attr.mode, 0600);
    req.path = "none";
    assert_int_equal(ask(c, req).err, -ENOENT);
}

static struct zc_req append(const struct cluster *c, const char *path, const char *version,
                            uint64_t off, uint64_t n)
{
    return (struct zc_req){
        .op = ZC_OP_APPEND, .path = path, .version = version, .fd = c->fd, .off = off, .len = n};
}

static void an_append_sends_what_is_new(void **state)
{
    struct cluster *c = *state;
    for (int i = 0; i < 2; i++) {
        c->httpfs = i;
        struct end e = ask(c, put(c, "x", 3));
        unsigned long id = find(c, "/r/x")->id;
        e = ask(c, append(c, "x", e.version, 3, 4));
        assert_int_equal(e.err, 0);
        assert_string_equal(strstr(c->said, "GET"),
                            "GETFILESTATUS GETFILESTATUS APPEND bytes GETFILESTATUS");
        has(c, "/r/x", "abcdefg");
        assert_int_equal(e.attr.size, 7);
        assert_int_equal(find(c, "/r/x")->id, id);
        e = ask(c, append(c, "x", e.version, 7, 1));
        assert_int_equal(e.err, 0);
        has(c, "/r/x", "abcdefgh");
    }
    assert_int_equal(c->be->stats->sent_bytes, 2 * 8);
}

/* An append is never sent twice. After a failure, reading the bytes back shows its outcome. */
static void an_append_is_never_made_twice(void **state)
{
    struct cluster *c = *state;
    struct end e = ask(c, put(c, "x", 3));
    c->lose = "bytes";
    c->losses = 1;
    assert_int_equal(ask(c, append(c, "x", e.version, 3, 4)).err, -ESTALE);
    assert_string_equal(c->said,
                        "LISTSTATUS GETFILESTATUS GETFILESTATUS APPEND bytes GETFILESTATUS");
    has(c, "/r/x", "abc");
    c->losses = 1;
    c->late = true;
    e = ask(c, append(c, "x", e.version, 3, 4));
    assert_int_equal(e.err, 0);
    assert_ptr_equal(strstr(c->said, "APPEND bytes GETFILESTATUS OPEN"), strstr(c->said, "APPEND"));
    has(c, "/r/x", "abcdefg");
    c->losses = 1;
    c->also = HALF;
    assert_int_equal(ask(c, append(c, "x", e.version, 7, 4)).err, -ESTALE);
    has(c, "/r/x", "abcdefghij");
}

static void others_append_too(void **state)
{
    struct cluster *c = *state;
    struct end first = ask(c, put(c, "x", 3));
    c->also = AFTER;
    struct end e = ask(c, append(c, "x", first.version, 3, 4));
    assert_int_equal(e.err, 0);
    assert_int_equal(e.attr.size, 8);
    has(c, "/r/x", "abcdefg!");
    assert_int_equal(ask(c, append(c, "x", first.version, 3, 4)).err, -ESTALE);
    assert_string_equal(c->said, "GETFILESTATUS GETFILESTATUS");
    c->also = BEFORE;
    assert_int_equal(ask(c, append(c, "x", e.version, 8, 4)).err, -ESTALE);
    /* An append is refused if it would change the mode, or if the file is missing. */
    e = ask(c, put(c, "x", 3));
    struct zc_req req = append(c, "x", e.version, 3, 4);
    req.set = (struct zc_set){.mode_set = true, .mode = 0600};
    assert_int_equal(ask(c, req).err, -ESTALE);
    find(c, "/r/x")->path[0] = '\0';
    assert_int_equal(ask(c, append(c, "x", e.version, 3, 4)).err, -ESTALE);
}

/* Uploads the parts "abc", "def" and "gh". The middle one is sent twice, as after a
 * modification. */
static struct zc_req parts(struct cluster *c, char upload[40], char lines[120])
{
    struct zc_req req = {.op = ZC_OP_BEGIN, .path = "d/x"};
    struct end e = ask(c, req);
    assert_int_equal(e.err, 0);
    strcpy(upload, e.text);
    lines[0] = '\0';
    for (unsigned i = 0; i < 4; i++) {
        unsigned part = i ? i - 1 : 1;
        req = put(c, "d/x", part == 2 ? 2 : 3);
        req.op = ZC_OP_PART;
        req.upload = upload;
        req.part = part;
        req.off = 3 * part;
        e = ask(c, req);
        assert_int_equal(e.err, 0);
        if (i) {
            strcat(lines, e.text);
            strcat(lines, "\n");
        }
    }
    return (struct zc_req){
        .op = ZC_OP_FINISH, .path = "d/x", .upload = upload, .parts = lines, .size = 8};
}

static void a_file_comes_in_parts(void **state)
{
    struct cluster *c = *state;
    char upload[40], lines[120];
    make(c, "/r/d", "", 0)->dir = true;
    c->lose = "CONCAT";
    for (int i = 0; i < 3; i++) { /* plain, with a lost response, and with a lost request */
        struct zc_req req = parts(c, upload, lines);
        /* two directories, the parts, and the old file */
        assert_int_equal(files(c), 2 + 4 + (i > 0));
        c->losses = i > 0;
        c->late = i == 1;
        struct end e = ask(c, req);
        assert_int_equal(e.err, i == 2 ? -ECONNRESET : 0);
        e = i == 2 ? ask(c, req) : e;
        assert_int_equal(e.err, 0);
        assert_int_equal(e.attr.size, 8);
        has(c, "/r/d/x", "abcdefgh");
        assert_int_equal(files(c), 2);
    }
    struct zc_req req = parts(c, upload, lines);
    req.op = ZC_OP_ABORT;
    assert_int_equal(ask(c, req).err, 0);
    assert_int_equal(ask(c, req).err, 0);
    assert_int_equal(files(c), 2);
    req.op = ZC_OP_FINISH;
    assert_int_equal(ask(c, req).err, -ENOENT);
    req.upload = "x"; /* not a valid upload ID */
    req.op = ZC_OP_ABORT;
    assert_int_equal(ask(c, req).err, -ENOENT);
    has(c, "/r/d/x", "abcdefgh");
}

static void some_parts_cannot_be_joined(void **state)
{
    struct cluster *c = *state;
    char upload[40], lines[120];
    make(c, "/r/d", "", 0)->dir = true;
    c->joins_not = true; /* CONCAT fails, so the parts are copied by appending */
    assert_int_equal(ask(c, parts(c, upload, lines)).err, 0);
    has(c, "/r/d/x", "abcdefgh");
    assert_int_equal(files(c), 2);
    /* The joined file is longer than the bytes copied, so neither this attempt nor the next may
     * publish it. */
    struct zc_req req = parts(c, upload, lines);
    c->also = ONCE;
    assert_int_equal(ask(c, req).err, -ENOENT);
    assert_int_equal(ask(c, req).err, -ENOENT);
    has(c, "/r/d/x", "abcdefgh");
    req = (struct zc_req){.op = ZC_OP_BEGIN, .path = "a,b"};
    assert_int_equal(ask(c, req).err, -ENOTSUP);
    find(c, "/r/d")->encrypted = true;
    req.path = "d/y";
    assert_int_equal(ask(c, req).err, -ENOTSUP);
    req.path = "none/y";
    assert_int_equal(ask(c, req).err, -ENOENT);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static void only_a_response_ends_an_outage(void **state)
{
    static const struct zc_req unanswered[] = {
        {.op = ZC_OP_STAT, .path = "x"},
        {.op = ZC_OP_STAT, .path = "\xff"},
        {.op = ZC_OP_MKDIR, .path = "a:b"},
        {.op = ZC_OP_CHECKSUM, .path = "x", .version = "1:5:3"},
    };
    struct cluster *c = *state;
    struct zc_retry_health health;
    const struct zc_retry_config once = {.attempts = 1};
    assert_int_equal(zc_retry_new(c->be, c->net, &once, &c->be), 0);
    c->lose = "GETFILESTATUS";
    c->losses = 100;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(unanswered); i++) {
        ask(c, unanswered[i]);
        zc_retry_get_health(c->be, &health);
        assert_int_equal(health.failures, 1);
    }
    pthread_mutex_lock(&c->lock);
    c->losses = 0;
    pthread_mutex_unlock(&c->lock);
    assert_int_equal(ask(c, unanswered[0]).err, -ENOENT);
    zc_retry_get_health(c->be, &health);
    assert_int_equal(health.failures, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_file_gets_its_name_when_it_is_whole),
        T(conditions_hold),
        T(what_was_written_later_stays),
        T(a_lost_answer_to_a_rename_is_looked_into),
        T(a_datanode_that_fails_is_replaced),
        T(httpfs_takes_the_bytes_itself),
        T(httpfs_renames_once),
        T(a_directory_name_is_created_once),
        T(httpfs_confirms_no_rename_by_length_and_time),
        T(httpfs_replaces_what_looks_the_same),
        T(a_directory_replaces_an_empty_one),
        T(names_change),
        T(a_second_removal_spares_a_new_file),
        T(a_removal_waits_for_a_namenode_in_safe_mode),
        T(a_changed_file_keeps_its_attributes),
        T(attributes_are_set),
        T(an_append_sends_what_is_new),
        T(an_append_is_never_made_twice),
        T(others_append_too),
        T(a_file_comes_in_parts),
        T(some_parts_cannot_be_joined),
        T(only_a_response_ends_an_outage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
