/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies a file to another name:
 *
 *   a small one that may replace others   COPY, where the store has it (S3)
 *   else                                  an upload whose parts the store copies: its end has a condition
 *   the store copies nothing (HDFS)       its bytes come here, if they are few
 *
 * A policy of a bucket may ask for conditions, and then refuses COPY, which has none.
 */
#include "backend/move.h"

#include "base/buf.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#define COPY_WHOLE (1024 * ZC_MIB) /* S3 takes 5 GB, others less */
#define COPY_PART (256 * ZC_MIB)
#define COPY_HERE (64 * ZC_MIB)
#define COPY_TRIES 3 /* uploads that have gone: another writer was in the way */

static void copy_upload(struct move_copy *c);

static void copy_clear(struct move_copy *c)
{
    for (size_t i = 0; c->texts && i < c->parts.n; i++)
        free(c->texts[i]);
    free(zc_steal_ptr(&c->texts));
    free(zc_steal_ptr(&c->upload));
    free(zc_steal_ptr(&c->lines));
}

static void copy_end(struct move_copy *c, int err)
{
    copy_clear(c);
    if (c->fd >= 0)
        close(c->fd);
    c->done(c, err);
}

/* The copy is there. */
static void copy_made(struct move_copy *c, const struct zc_result *is)
{
    c->attr = is->attr;
    strcpy(c->now, is->attr.version ? is->attr.version : "");
    strcpy(c->made, is->text ? is->text : "");
    c->attr.version = c->now;
    copy_end(c, 0);
}

/* Stores without owners pass over it. */
static struct zc_set copy_set(const struct move_copy *c)
{
    return (struct zc_set){.mode_set = c->attr.mode != ZC_ID_UNSET,
                           .mode = c->attr.mode,
                           .mtime_set = c->m->base.layer->inner->traits.owned,
                           .mtime_ns = c->attr.mtime_ns};
}

/* ---- by way of this machine ---- */

static void copy_put(void *arg, struct zc_req *req, int err)
{
    if (err < 0)
        copy_end(arg, err);
    else
        copy_made(arg, &req->result);
}

static void copy_got(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    const struct zc_req put = {.op = ZC_OP_PUT,
                               .path = c->to,
                               .version = "",
                               .wins_ns = c->no_replace ? 0 : INT64_MAX,
                               .fd = c->fd,
                               .len = c->attr.size,
                               .set = copy_set(c)};
    if (err < 0)
        copy_end(c, err);
    else
        move_ask(c->m, &put, copy_put, c);
}

static int copy_data(struct zc_req *req, const void *p, size_t n)
{
    const struct move_copy *c = zc_container_of(req, struct move_sub, req)->arg;
    return write(c->fd, p, n) == (ssize_t)n ? 0 : -ENOMEM;
}

static void copy_here(struct move_copy *c)
{
    const struct zc_req get = {.op = ZC_OP_GET,
                               .path = c->from,
                               .version = c->version,
                               .len = c->attr.size,
                               .size = c->attr.size,
                               .data = copy_data};
    c->fd = c->attr.size <= COPY_HERE ? memfd_create("copy", MFD_CLOEXEC) : -1;
    if (c->attr.size > COPY_HERE)
        copy_end(c, -EPERM);
    else if (c->fd < 0)
        copy_end(c, -errno);
    else if (c->attr.size == 0)
        copy_got(c, NULL, 0);
    else
        move_ask(c->m, &get, copy_got, c);
}

/* ---- in parts ---- */

static void copy_aborted(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    copy_clear(c);
    if (c->err == -ENOTSUP)
        copy_here(c);
    else if (c->err == -ENOENT && ++c->tries < COPY_TRIES)
        copy_upload(c);
    else
        copy_end(c, c->err == -ENOENT ? -EIO : c->err);
}

static void copy_abort(struct move_copy *c, int err)
{
    const struct zc_req req = {.op = ZC_OP_ABORT, .path = c->to, .upload = c->upload};
    c->err = err;
    move_ask(c->m, &req, copy_aborted, c);
}

static void copy_finished(void *arg, struct zc_req *req, int err)
{
    if (err < 0)
        copy_abort(arg, err);
    else
        copy_made(arg, &req->result);
}

static void copy_parts_done(struct move_each *e)
{
    struct move_copy *c = zc_container_of(e, struct move_copy, parts);
    zc_autobuf struct zc_buf lines = {0};
    for (size_t i = 0; i < e->n && e->err == 0; i++)
        zc_buf_addf(&lines, "%s\n", c->texts[i]);
    c->lines = zc_buf_steal(&lines);
    if (e->err < 0 || !c->lines) {
        copy_abort(c, e->err < 0 ? e->err : -ENOMEM);
        return;
    }
    struct zc_req req = {.op = ZC_OP_FINISH,
                         .path = c->to,
                         .upload = c->upload,
                         .parts = c->lines,
                         .version = "",
                         .wins_ns = c->no_replace ? 0 : INT64_MAX,
                         .size = c->attr.size,
                         .set = copy_set(c)};
    strcpy(req.mark, c->mark);
    move_ask(c->m, &req, copy_finished, c);
}

static void copy_part_done(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    if (err == 0 && !(c->texts[req->part] = strdup(req->result.text ? req->result.text : "")))
        err = -ENOMEM;
    move_each_done(&c->parts, err);
}

static void copy_part(struct move_each *e, size_t i)
{
    struct move_copy *c = zc_container_of(e, struct move_copy, parts);
    const struct zc_req req = {.op = ZC_OP_PART,
                               .path = c->to,
                               .upload = c->upload,
                               .source = c->from,
                               .version = c->version,
                               .part = (unsigned)i,
                               .off = i * c->part,
                               .len = ZC_MIN(c->part, c->attr.size - i * c->part)};
    move_ask(c->m, &req, copy_part_done, c);
}

static void copy_begun(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    unsigned most = c->m->base.layer->inner->traits.parts_most;
    if (err < 0) {
        if (err == -ENOTSUP)
            copy_here(c);
        else
            copy_end(c, err);
        return;
    }
    for (c->part = COPY_PART; most && c->attr.size / c->part >= most;)
        c->part *= 2;
    c->parts = (struct move_each){.m = c->m,
                                  .n = ZC_MAX((c->attr.size + c->part - 1) / c->part, UINT64_C(1)),
                                  .one = copy_part,
                                  .all = copy_parts_done};
    c->upload = strdup(req->result.text);
    c->texts = calloc(c->parts.n, sizeof(*c->texts));
    if (c->upload && c->texts)
        move_each(&c->parts);
    else
        copy_end(c, -ENOMEM);
}

static void copy_upload(struct move_copy *c)
{
    struct zc_req req = {
        .op = ZC_OP_BEGIN, .path = c->to, .source = c->from, .keep = ZC_KEEP_BYTES};
    if (!c->m->base.layer->inner->traits.copies) {
        copy_here(c);
        return;
    }
    zc_mark_new("", c->mark);
    strcpy(req.mark, c->mark);
    move_ask(c->m, &req, copy_begun, c);
}

/* ---- as a whole ---- */

/* A copy has the mark of its file, and mostly its ETag. */
static void copy_looked(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    const struct zc_result *is = &req->result;
    if (err == 0 && is->attr.size == c->attr.size &&
        ((c->version[0] && strcmp(is->attr.version, c->version) == 0) ||
         (c->mark[0] && is->mark && strcmp(is->mark, c->mark) == 0)))
        copy_made(c, is);
    else
        copy_end(c, c->err);
}

/* Others may have removed or replaced the file just after the store has copied it. The store says so all
   the same, if the first answer was lost, or if it copies tags last (versitygw). One look tells. */
static void copy_whole_done(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    const struct zc_req look = {.op = ZC_OP_LOOK, .path = c->to};
    c->err = err;
    if (err == -EACCES || err == -ENOTSUP)
        copy_upload(c);
    else if (err == -ENOENT || err == -ESTALE)
        move_ask(c->m, &look, copy_looked, c);
    else if (err < 0)
        copy_end(c, err);
    else
        copy_made(c, &req->result);
}

void move_copy(struct move_copy *c)
{
    const struct zc_req req = {.op = ZC_OP_COPY,
                               .path = c->to,
                               .source = c->from,
                               .version = c->version,
                               .headers = c->class,
                               .size = c->attr.size};
    c->fd = -1;
    if (c->m->base.layer->inner->traits.flat && !c->no_replace && c->attr.size <= COPY_WHOLE)
        move_ask(c->m, &req, copy_whole_done, c);
    else
        copy_upload(c);
}
