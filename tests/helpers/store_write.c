/* SPDX-License-Identifier: Apache-2.0 */
/*
 * store_write STORE COMMAND PATH ...: performs one operation through a backend, without a mount.
 * STORE is the address of WebHDFS, or a bucket whose endpoint and credentials are in the
 * environment.
 *
 *     put PATH FILE [VERSION]      VERSION is the version to replace, or "new" for none
 *     parts PATH FILE MIB WIDTH    multipart upload with parts of MIB MiB, WIDTH at a time
 *     mkdir|rmdir|remove PATH
 *     rename|move PATH TO          "rename" is for a file, "move" for a directory
 *     stat PATH
 *
 * Prints "0 SIZE VERSION SECONDS", or the errno name and the error message.
 */
#include "backend/hdfs/hdfs.h"
#include "backend/s3/s3.h"
#include "backend/layers/layers.h"
#include "base/buf.h"
#include "net/client/net.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define PARTS_MOST 10000

struct call {
    struct zc_req req;
    sem_t *ended;
    int err;
    uint64_t size;
    char text[2100];
};

static struct zc_backend *store;

static void on_done(struct zc_req *req, int err)
{
    struct call *c = zc_container_of(req, struct call, req);
    bool uploads = req->op == ZC_OP_BEGIN || req->op == ZC_OP_PART;
    const char *text = uploads ? req->result.text : req->result.attr.version;
    c->err = err;
    c->size = req->result.attr.size;
    snprintf(c->text, sizeof(c->text), "%s", err < 0 ? req->err.text : text ? text : "");
    sem_post(c->ended);
}

static void start(struct call *c, sem_t *ended)
{
    c->ended = ended;
    c->req.done = on_done;
    zc_backend_submit(store, &c->req);
}

static int run(struct call *c)
{
    sem_t ended;
    sem_init(&ended, 0, 0);
    start(c, &ended);
    sem_wait(&ended);
    sem_destroy(&ended);
    return c->err;
}

static int open_file(const char *name, uint64_t *size)
{
    struct stat st;
    int fd = open(name, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0) {
        perror(name);
        exit(2);
    }
    *size = (uint64_t)st.st_size;
    return fd;
}

static int put(struct call *c, char **args)
{
    const char *version = args[2];
    c->req.op = ZC_OP_PUT;
    c->req.fd = open_file(args[1], &c->req.len);
    c->req.version = version && strcmp(version, "new") == 0 ? "" : version;
    return run(c);
}

/* Uploads the parts, `width` at a time. Returns the first error, and stores its message in *c. */
static int send_parts(struct call *c, const char *upload, const char *file, uint64_t part,
                      unsigned width, struct zc_buf *lines)
{
    uint64_t size;
    int err = 0, fd = open_file(file, &size);
    unsigned n = (unsigned)((size + part - 1) / part);
    struct call *calls = calloc(n, sizeof(*calls));
    sem_t ended;
    sem_init(&ended, 0, 0);
    for (unsigned i = 0; i < n + width; i++) {
        if (i >= width)
            sem_wait(&ended);
        if (i >= n)
            continue;
        calls[i].req = (struct zc_req){.op = ZC_OP_PART,
                                       .path = c->req.path,
                                       .upload = upload,
                                       .fd = fd,
                                       .part = i,
                                       .off = i * part,
                                       .len = ZC_MIN(part, size - i * part)};
        start(&calls[i], &ended);
    }
    for (unsigned i = 0; i < n; i++) {
        zc_buf_addf(lines, "%s\n", calls[i].text);
        if (calls[i].err < 0 && err == 0) {
            err = calls[i].err;
            strcpy(c->text, calls[i].text);
        }
    }
    free(calls);
    close(fd);
    c->req.size = size;
    return err;
}

static int put_parts(struct call *c, char **args)
{
    uint64_t part = strtoull(args[2], NULL, 10) * ZC_MIB;
    unsigned width = (unsigned)strtoul(args[3], NULL, 10);
    zc_autobuf struct zc_buf lines = {0};
    c->req.op = ZC_OP_BEGIN;
    if (run(c) < 0)
        return c->err;
    zc_autofree char *upload = strdup(c->text);
    int err = send_parts(c, upload, args[1], part, width, &lines);
    if (err < 0)
        return err;
    c->req.op = ZC_OP_FINISH;
    c->req.upload = upload;
    c->req.parts = lines.p;
    return run(c);
}

static int change(struct call *c, const char *command, char **args)
{
    static const struct {
        const char *command;
        enum zc_op op;
        enum zc_kind kind;
    } commands[] = {
        {"mkdir", ZC_OP_MKDIR, ZC_KIND_DIR},    {"rmdir", ZC_OP_REMOVE, ZC_KIND_DIR},
        {"remove", ZC_OP_REMOVE, ZC_KIND_FILE}, {"rename", ZC_OP_RENAME, ZC_KIND_FILE},
        {"move", ZC_OP_RENAME, ZC_KIND_DIR},    {"stat", ZC_OP_STAT, ZC_KIND_FILE},
    };
    c->req.path = args[0];
    if (strcmp(command, "put") == 0)
        return put(c, args);
    if (strcmp(command, "parts") == 0)
        return put_parts(c, args);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(commands); i++) {
        if (strcmp(commands[i].command, command) != 0)
            continue;
        c->req.op = commands[i].op;
        c->req.kind = commands[i].kind;
        c->req.to = c->req.op == ZC_OP_RENAME ? args[1] : NULL;
        return run(c);
    }
    fprintf(stderr, "unknown command: %s\n", command);
    exit(2);
}

static int open_store(struct zc_net *net, const char *name, struct zc_error *err)
{
    const struct zc_s3_config s3 = {.bucket = name, .prefix = ""};
    const struct zc_hdfs_config hdfs = {
        .scheme = ZC_HDFS_WEBHDFS, .authority = name, .path = "", .user = "root"};
    return strchr(name, ':') ? zc_hdfs_new(net, &hdfs, &store, err)
                             : zc_s3_new(net, &s3, &store, err);
}

int main(int argc, char **argv)
{
    const struct zc_net_config net_config = {0};
    const struct zc_retry_config retry = {.deadline_ns = 20 * ZC_NS_PER_S};
    struct zc_error err = {0};
    struct zc_net *net;
    struct call c = {0};
    if (argc < 4) {
        fprintf(stderr, "usage: store_write STORE COMMAND PATH ...\n");
        return 2;
    }
    if (zc_net_new(&net_config, &net) < 0 || open_store(net, argv[1], &err) < 0 ||
        zc_retry_new(store, net, &retry, &store) < 0 || zc_confirm_new(store, net, &store) < 0 ||
        zc_move_new(store, net, &(struct zc_move_config){0}, &store) < 0) {
        fprintf(stderr, "%s\n", err.text);
        return 1;
    }
    int64_t began_ns = zc_now_ns();
    int r = change(&c, argv[2], argv + 3);
    double seconds = (double)(zc_now_ns() - began_ns) / ZC_NS_PER_S;
    if (r < 0)
        printf("%s %s\n", strerrorname_np(-r), c.text);
    else
        printf("0 %llu %s %.3f\n", (unsigned long long)c.size, c.text[0] ? c.text : "-", seconds);
    zc_backend_free(store);
    zc_net_free(net);
    return 0;
}
