/* SPDX-License-Identifier: Apache-2.0 */
/* The simulated store. It answers reads at once. A write waits for store_step, and reads its local
 * file only then. Preconditions follow backend/layers/confirm.c. The real orphan layer
 * lies between the queue and the objects, so its check and the write are one step. */
#include "sim.h"

#include "backend/layers/layers.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define OBJECTS 8
#define UPLOADS 256
#define QUEUE 256

struct object {
    char path[NAME_BYTES]; /* "": the slot is free */
    struct content content;
    char version[NAME_BYTES]; /* "INODE.BLOCKS" */
    char mark[ZC_MARK_BYTES];
    unsigned long inode;
    int64_t mtime_ns;
};

struct upload {
    bool open;
    char path[NAME_BYTES];
    struct content content;
};

enum store_fault store_fault;
static struct zc_backend backend, unqueued, *orphan_layer;
static struct object objects[OBJECTS];
static struct upload uploads[UPLOADS];
static struct zc_req *queue[QUEUE];
static size_t queued, upload_count;
static unsigned long last_inode;

void block_fill(char *block, char letter)
{
    memset(block, letter, BLOCK - 1);
    block[BLOCK - 1] = '\0'; /* binary data, which is not taken for a log */
}

char block_letter(const char *block)
{
    if (!block[0] || memcmp(block, block + 1, BLOCK - 2) != 0)
        return '?';
    return block[0];
}

static struct object *object_find(const char *path)
{
    for (size_t i = 0; i < OBJECTS; i++) {
        if (strcmp(objects[i].path, path) == 0)
            return &objects[i];
    }
    return NULL;
}

static struct zc_attr object_attr(const struct object *o)
{
    return (struct zc_attr){.size = strlen(o->content.blocks) * BLOCK,
                            .mtime_ns = o->mtime_ns,
                            .mode = ZC_ID_UNSET,
                            .uid = ZC_ID_UNSET,
                            .gid = ZC_ID_UNSET,
                            .version = o->version};
}

static struct object *object_write(const char *path, const char *blocks, unsigned long inode)
{
    struct object *o = object_find(path) ? object_find(path) : object_find("");
    *o = (struct object){.inode = inode, .mtime_ns = zc_wall_ns()};
    strcpy(o->path, path);
    strcpy(o->content.blocks, blocks);
    snprintf(o->version, sizeof(o->version), "%lu.%zu", inode, strlen(blocks));
    return o;
}

static bool object_has_version(const struct object *o, const char *version)
{
    return strcmp(o ? o->version : "", version) == 0;
}

void store_put(const char *path, const char *blocks)
{
    object_write(path, blocks, ++last_inode);
}

const char *store_get(const char *path)
{
    const struct object *o = object_find(path);
    return o ? o->content.blocks : NULL;
}

void store_clear(void)
{
    memset(objects, 0, sizeof(objects));
    upload_count = 0;
}

/* ------------------------------------------------------------------ writes */

static int read_body(struct zc_req *req, struct content *into)
{
    char block[BLOCK];
    int r = zc_req_latest(req);
    for (uint64_t at = req->off; r == 0 && at < req->off + req->len; at += BLOCK) {
        if (pread(req->fd, block, BLOCK, (off_t)at) != BLOCK)
            return -EAGAIN;
        into->blocks[at / BLOCK] = block_letter(block);
    }
    return r;
}

static int check_precondition(const struct zc_req *req, const struct object *o)
{
    if (!req->version || object_has_version(o, req->version))
        return 0;
    if (o && o->mark[0] && zc_mark_same_writer(o->mark, req->mark))
        return 0;
    if (req->overwrite_until_ns && (!o || o->mtime_ns <= req->overwrite_until_ns))
        return 0;
    return req->version[0] ? -ESTALE : -EEXIST;
}

static int publish(struct zc_req *req, const struct content *content, unsigned long inode)
{
    job_observe_publication(req->path, content->blocks);
    struct object *o = object_write(req->path, content->blocks, inode);
    if (backend.traits.marks)
        strcpy(o->mark, req->mark);
    else if (req->publishing)
        req->publishing->fn(req->publishing, o->version);
    req->result.attr = object_attr(o);
    req->lost = store_fault != FAULT_NONE;
    if (store_fault == FAULT_CRASH)
        machine_crash(END_CRASH);
    else
        store_fault = FAULT_NONE;
    return req->lost ? -ETIMEDOUT : 0;
}

static int serve_put(struct zc_req *req, const struct object *o)
{
    struct content content = {0};
    int r = read_body(req, &content);
    if (r == 0)
        r = check_precondition(req, o);
    return r < 0 ? r : publish(req, &content, ++last_inode);
}

static int serve_append(struct zc_req *req, const struct object *o)
{
    if (!o || !object_has_version(o, req->version))
        return -ESTALE;
    struct content content = o->content;
    int r = read_body(req, &content);
    return r < 0 ? r : publish(req, &content, o->inode);
}

static int serve_begin(struct zc_req *req)
{
    static char id[NAME_BYTES];
    REQUIRE(upload_count < UPLOADS);
    uploads[upload_count] = (struct upload){.open = true};
    strcpy(uploads[upload_count].path, req->path);
    snprintf(id, sizeof(id), "%zu", upload_count++);
    req->result.text = id;
    return 0;
}

static struct upload *upload_of(const struct zc_req *req)
{
    struct upload *up = &uploads[strtoul(req->upload, NULL, 10)];
    return up->open && strcmp(up->path, req->path) == 0 ? up : NULL;
}

static int serve_part(struct zc_req *req)
{
    struct upload *up = upload_of(req);
    req->result.text = "part";
    if (!up)
        return -ENOENT;
    if (!req->source)
        return read_body(req, &up->content);
    const struct object *from = object_find(req->source);
    if (!from || !object_has_version(from, req->version))
        return -ESTALE;
    memcpy(up->content.blocks + req->off / BLOCK, from->content.blocks + req->off / BLOCK,
           req->len / BLOCK);
    return 0;
}

static int serve_finish(struct zc_req *req, const struct object *o)
{
    struct upload *up = upload_of(req);
    if (!up && o && strcmp(o->mark, req->mark) == 0) {
        req->result.attr = object_attr(o);
        return 0;
    }
    int r = up ? check_precondition(req, o) : -ENOENT;
    if (r < 0)
        return r;
    up->open = false;
    up->content.blocks[req->size / BLOCK] = '\0';
    return publish(req, &up->content, ++last_inode);
}

static int serve_remove(const struct zc_req *req, struct object *o)
{
    int r = o ? check_precondition(req, o) : 0;
    if (o && r == 0) {
        job_observe_deletion(req->path);
        o->path[0] = '\0';
    }
    return r;
}

static int serve_rename(struct zc_req *req, struct object *o)
{
    struct object *target = object_find(req->to);
    if (!o)
        return -ENOENT;
    job_observe_loss(req->path);
    job_observe_loss(req->to);
    if (target)
        target->path[0] = '\0';
    strcpy(o->path, req->to);
    req->result.same = object_has_version(o, req->version);
    req->result.attr = object_attr(o);
    return 0;
}

/* ------------------------------------------------------------------ reads */

static int serve_list(struct zc_req *req)
{
    static struct zc_entry entries[OBJECTS];
    req->result.entries = entries;
    for (size_t i = 0; i < OBJECTS; i++) {
        if (objects[i].path[0])
            entries[req->result.n++] = (struct zc_entry){objects[i].path, object_attr(&objects[i])};
    }
    return 0;
}

static int serve_stat(struct zc_req *req, const struct object *o)
{
    if (!req->path[0]) {
        req->result.attr = (struct zc_attr){.kind = ZC_KIND_DIR, .version = ""};
        return 0;
    }
    if (!o)
        return -ENOENT;
    req->result.attr = object_attr(o);
    req->result.mark = backend.traits.marks ? o->mark : NULL;
    req->result.fingerprint = backend.traits.marks ? NULL : o->version;
    req->result.appended = req->version && strtoul(req->version, NULL, 10) == o->inode;
    return 0;
}

static int serve_get(struct zc_req *req, const struct object *o)
{
    char block[BLOCK];
    int r = o && object_has_version(o, req->version) ? 0 : -ESTALE;
    for (uint64_t at = req->off; r == 0 && at < req->off + req->len; at += BLOCK) {
        block_fill(block, o->content.blocks[at / BLOCK]);
        r = req->data(req, block, BLOCK);
    }
    return r;
}

/* ------------------------------------------------------------------ the backend */

static int serve(struct zc_req *req)
{
    struct object *o = object_find(req->path);
    if (store_fault == FAULT_DISCONNECTED ||
        (store_fault == FAULT_OUTAGE && req->op >= ZC_OP_WRITES))
        return -ETIMEDOUT;
    if (store_fault == FAULT_REJECTION && req->op >= ZC_OP_WRITES && req->op != ZC_OP_REMOVE)
        return -EACCES;
    switch (req->op) {
    case ZC_OP_LIST:
        return serve_list(req);
    case ZC_OP_STAT:
    case ZC_OP_LOOK:
        return serve_stat(req, o);
    case ZC_OP_GET:
        return serve_get(req, o);
    case ZC_OP_PUT:
        return serve_put(req, o);
    case ZC_OP_APPEND:
        return serve_append(req, o);
    case ZC_OP_BEGIN:
        return serve_begin(req);
    case ZC_OP_PART:
        return serve_part(req);
    case ZC_OP_FINISH:
        return serve_finish(req, o);
    case ZC_OP_REMOVE:
        return serve_remove(req, o);
    case ZC_OP_RENAME:
        return serve_rename(req, o);
    case ZC_OP_ABORT:
        if (upload_of(req))
            upload_of(req)->open = false;
        return 0;
    default:
        return -ENOTSUP;
    }
}

static void trace_request(const struct zc_req *req, int result)
{
    const struct zc_set *set = &req->set;
    /* Whether an application's read finds its bytes in the cache depends on the cache's threads. */
    if (req->op == ZC_OP_GET && !req->mark[0])
        return;
    trace("    operation %d on %s: %d", req->op, req->path, result);
    if (req->op < ZC_OP_WRITES)
        return;
    trace("      version %s or older than %" PRId64 ", bytes %" PRIu64 "+%" PRIu64 " of %" PRIu64
          ", mark %s, keep %d, same bytes %d, CRC %s",
          req->version ? req->version : "any", req->overwrite_until_ns, req->off, req->len,
          req->size, req->mark, req->keep, req->same_bytes, req->crc32c);
    trace("      priority %d, stall %" PRId64 ", mode %o, mtime %" PRId64 ", shown %" PRId64
          ", named %" PRId64,
          req->prio, req->stall_ns, set->mode_set ? set->mode : 0,
          set->mtime_set ? set->mtime_ns : 0, req->shown_mtime_ns, req->named_ns);
}

static void answer(struct zc_backend *be, struct zc_req *req)
{
    req->result = (struct zc_result){0};
    int r = serve(req);
    trace_request(req, r);
    req->done(req, r);
}

bool store_step(void)
{
    if (!queued)
        return false;
    struct zc_req *req = queue[0];
    memmove(queue, queue + 1, --queued * sizeof(struct zc_req *));
    zc_backend_submit(orphan_layer, req);
    return true;
}

static void submit(struct zc_backend *be, struct zc_req *req)
{
    REQUIRE(queued < QUEUE);
    if (req->op < ZC_OP_WRITES || store_fault == FAULT_DISCONNECTED)
        answer(be, req);
    else
        queue[queued++] = req;
}

struct zc_backend *store_backend(enum store_kind kind)
{
    static const struct zc_backend_ops ops = {.name = "sim", .submit = submit};
    static const struct zc_backend_ops unqueued_ops = {.name = "sim", .submit = answer};
    static struct zc_backend_stats stats;
    static char url[] = "sim:";
    backend = (struct zc_backend){.ops = &ops,
                                  .url = url,
                                  .stats = &stats,
                                  .traits = {.part_size = ZC_MIB,
                                             .part_limit = 8,
                                             .pages_cheap = true,
                                             .writes = true,
                                             .put_size_max = 2 * BLOCK,
                                             .write_part = BLOCK,
                                             .owned = kind != STORE_S3,
                                             .directories = kind != STORE_S3,
                                             .marks = kind == STORE_S3,
                                             .copies = kind != STORE_HDFS,
                                             .appends = kind == STORE_HDFS}};
    unqueued = backend;
    unqueued.ops = &unqueued_ops;
    REQUIRE(orphan_layer || zc_orphan_new(&unqueued, NULL, &orphan_layer) == 0);
    return &backend;
}
