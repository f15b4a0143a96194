/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The copy of one file to another name. The first of these methods that works is used:
 *
 *   1. COPY (CopyObject), for a small file that may replace the destination.
 *   2. A multipart upload whose parts the store copies. Its completion can have a precondition,
 *      which a copy that must not replace needs, and which a bucket policy may demand.
 *   3. COPY for a large file (Google has no part copies). If the copy must not replace, the store
 *      declines unless method 4 would be no safer.
 *   4. On S3, a relay: a multipart upload whose parts this machine downloads and uploads.
 *   5. Without multipart uploads or on HDFS, one GET and one PUT, for a small file only.
 *
 * A store with traits.whole_copies always starts with COPY, and stores the request's mark, if any.
 * With traits.slow_copies, method 1 is preceded by a concurrent copy of the file's original parts.
 * A copy of a file onto itself, which changes its attributes, uses only method 2.
 */
#include "backend/layers/move.h"

#include "base/buf.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>

#define COPY_OBJECT_MAX                                                                            \
    (1024 * ZC_MIB) /* CopyObject limit; Amazon allows 5 GB, other stores less */
#define COPY_PART (256 * ZC_MIB)
#define COPY_PART_MIN (5 * ZC_MIB) /* S3's limits for the size of a part */
#define COPY_PART_MAX (5120 * ZC_MIB)
#define COPY_MEMORY_MAX (64 * ZC_MIB) /* memory for bytes that pass through this machine */
#define COPY_TRIES 3                  /* uploads to try if a concurrent writer invalidates them */
#define COPY_TRIES_SHARED 21 /* the same with traits.shared_parts, where every rival's write does */

static void copy_upload(struct move_copy *c);
static void copy_whole(struct move_copy *c);

static const struct zc_traits *copy_traits(const struct move_copy *c)
{
    return &c->m->base.layer->inner->traits;
}

static void copy_clear(struct move_copy *c)
{
    for (size_t i = 0; c->texts && i < c->n_parts; i++)
        free(c->texts[i]);
    free(zc_steal_ptr(&c->texts));
    free(zc_steal_ptr(&c->upload));
    free(zc_steal_ptr(&c->lines));
    if (c->fd >= 0)
        close(c->fd);
    c->fd = -1;
}

static void copy_end(struct move_copy *c, int err)
{
    copy_clear(c);
    c->done(c, err);
}

/* Ends a successful copy. `is` describes the new file. */
static void copy_succeed(struct move_copy *c, const struct zc_result *is)
{
    c->attr = is->attr;
    strcpy(c->now, is->attr.version ? is->attr.version : "");
    strcpy(c->made, is->text ? is->text : "");
    c->attr.version = c->now;
    copy_end(c, 0);
}

/* Returns the source's mode and time, to be set on the copy. Stores without POSIX attributes ignore
 * them. */
static struct zc_set copy_attributes(const struct move_copy *c)
{
    return (struct zc_set){.mode_set = c->attr.mode != ZC_ID_UNSET,
                           .mode = c->attr.mode,
                           .mtime_set = copy_traits(c)->owned,
                           .mtime_ns = c->attr.mtime_ns};
}

/* ---- one GET and one PUT ---- */

static void copy_uploaded(void *arg, struct zc_req *req, int err)
{
    if (err < 0)
        copy_end(arg, err);
    else
        copy_succeed(arg, &req->result);
}

static void copy_downloaded(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    const struct zc_req put = {.op = ZC_OP_PUT,
                               .path = c->to,
                               .version = "",
                               .overwrite_until_ns = c->no_replace ? 0 : INT64_MAX,
                               .fd = c->fd,
                               .len = c->attr.size,
                               .set = copy_attributes(c)};
    if (err < 0)
        copy_end(c, err);
    else
        move_submit(c->m, &put, copy_uploaded, c);
}

static int copy_data(struct zc_req *req, const void *p, size_t n)
{
    const struct move_copy *c = zc_container_of(req, struct move_sub, req)->arg;
    return write(c->fd, p, n) == (ssize_t)n ? 0 : -ENOMEM;
}

static void copy_through_memory(struct move_copy *c)
{
    const struct zc_req get = {.op = ZC_OP_GET,
                               .path = c->from,
                               .version = c->version,
                               .len = c->attr.size,
                               .size = c->attr.size,
                               .data = copy_data};
    c->relays = true;
    c->fd = c->attr.size <= COPY_MEMORY_MAX ? memfd_create("copy", MFD_CLOEXEC) : -1;
    if (c->attr.size > COPY_MEMORY_MAX)
        copy_end(c, -EPERM);
    else if (c->fd < 0)
        copy_end(c, -errno);
    else if (c->attr.size == 0)
        copy_downloaded(c, NULL, 0);
    else
        move_submit(c->m, &get, copy_downloaded, c);
}

/* ---- multipart upload ---- */

/* Continues with the next method after the store has refused a multipart copy. */
static void copy_without_parts(struct move_copy *c)
{
    if (c->in_place)
        copy_end(c, -ENOTSUP);
    else if (!c->tried_whole)
        copy_whole(c);
    else
        copy_through_memory(c);
}

/* Starts COPY after the store has rejected the upload that was to replace it, so that such an upload
 * needs no permission or feature beyond those of COPY. Returns false if the error stands. */
static bool copy_fall_back(struct move_copy *c, int err)
{
    if (!c->replaces_copy || zc_error_is_retryable(err) || err == -ECANCELED || err == -EOWNERDEAD)
        return false;
    c->replaces_copy = false;
    copy_whole(c);
    return true;
}

static void copy_aborted(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    copy_clear(c);
    if (copy_fall_back(c, c->err))
        return;
    bool empty_part_refused = c->relays && c->attr.size == 0 && c->err == -EIO; /* Garage */
    unsigned tries_max = copy_traits(c)->shared_parts ? COPY_TRIES_SHARED : COPY_TRIES;
    if (c->err == -ENOTSUP || empty_part_refused)
        copy_without_parts(c);
    else if (c->err == -ENOENT && ++c->tries < tries_max)
        copy_upload(c);
    else
        copy_end(c, c->err == -ENOENT ? -EIO : c->err);
}

static void copy_abort(struct move_copy *c, int err)
{
    const struct zc_req req = {.op = ZC_OP_ABORT, .path = c->to, .upload = c->upload};
    c->err = err;
    move_submit(c->m, &req, copy_aborted, c);
}

static void copy_finished(void *arg, struct zc_req *req, int err)
{
    if (err < 0)
        copy_abort(arg, err);
    else
        copy_succeed(arg, &req->result);
}

static void copy_parts(struct move_copy *c);

static void copy_parts_done(struct move_each *e)
{
    struct move_copy *c = zc_container_of(e, struct move_copy, parts);
    zc_autobuf struct zc_buf lines = {0};
    if (e->err == -ENOTSUP && c->tried_whole && !c->relays && !c->in_place &&
        copy_traits(c)->flat) {
        c->relays = true;
        copy_parts(c); /* smaller parts, which replace any that the store has copied */
        return;
    }
    for (size_t i = 0; i < c->n_parts && e->err == 0; i++)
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
                         .overwrite_until_ns = c->no_replace ? 0 : INT64_MAX,
                         .size = c->attr.size,
                         .set = copy_attributes(c)};
    if (c->in_place) {
        req.version = c->version;
        req.overwrite_until_ns = 0;
    }
    strcpy(req.mark, c->upload_mark);
    move_submit(c->m, &req, copy_finished, c);
}

/* Returns the PART request for part `i`, without the origin of its bytes. */
static struct zc_req part_request(const struct move_copy *c, size_t i)
{
    return (struct zc_req){.op = ZC_OP_PART,
                           .path = c->to,
                           .upload = c->upload,
                           .part = (unsigned)i,
                           .off = i * c->part,
                           .len = ZC_MIN(c->part, c->attr.size - i * c->part),
                           .size = c->attr.size};
}

/* Stores the result of a PART request for FINISH. */
static int part_record(struct move_copy *c, const struct zc_req *req)
{
    c->texts[req->part] = strdup(req->result.text ? req->result.text : "");
    return c->texts[req->part] ? 0 : -ENOMEM;
}

static void copy_part_done(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    move_each_done(&c->parts, err < 0 ? err : part_record(c, req));
}

static void copy_part(struct move_each *e, size_t i)
{
    struct move_copy *c = zc_container_of(e, struct move_copy, parts);
    struct zc_req req = part_request(c, i);
    req.source = c->from;
    req.version = c->version;
    move_submit(c->m, &req, copy_part_done, c);
}

/* One of n concurrent lanes of a relay. It transfers every n-th part, one after the other, through
   the part's own range of the sparse memory file c->fd. */
struct relay_lane {
    struct move_copy *copy;
    size_t part;
    uint64_t offset; /* of the next byte to arrive */
};

static void relay_download(struct relay_lane *lane);

static void relay_end(struct relay_lane *lane, int err)
{
    struct move_copy *c = lane->copy;
    free(lane);
    move_each_done(&c->parts, err);
}

static void relay_uploaded(void *arg, struct zc_req *req, int err)
{
    struct relay_lane *lane = arg;
    struct move_copy *c = lane->copy;
    if (err == 0)
        err = part_record(c, req);
    lane->part += c->parts.n;
    pthread_mutex_lock(move_lock(c->m));
    bool other_lane_failed = c->parts.err < 0;
    pthread_mutex_unlock(move_lock(c->m));
    if (err == 0 && req->len &&
        fallocate(c->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)req->off,
                  (off_t)req->len) < 0)
        err = -errno;
    if (err < 0 || other_lane_failed || lane->part >= c->n_parts)
        relay_end(lane, err);
    else
        relay_download(lane);
}

static void relay_downloaded(void *arg, struct zc_req *get, int err)
{
    struct relay_lane *lane = arg;
    struct zc_req req = part_request(lane->copy, lane->part);
    req.fd = lane->copy->fd;
    if (err < 0)
        relay_end(lane, err);
    else
        move_submit(lane->copy->m, &req, relay_uploaded, lane);
}

static int relay_data(struct zc_req *req, const void *p, size_t n)
{
    struct relay_lane *lane = zc_container_of(req, struct move_sub, req)->arg;
    if (pwrite(lane->copy->fd, p, n, (off_t)lane->offset) != (ssize_t)n)
        return -ENOMEM;
    lane->offset += n;
    return 0;
}

static void relay_download(struct relay_lane *lane)
{
    const struct move_copy *c = lane->copy;
    const struct zc_req part = part_request(c, lane->part);
    const struct zc_req get = {.op = ZC_OP_GET,
                               .path = c->from,
                               .version = c->version,
                               .lane = (unsigned)(lane->part % c->parts.n),
                               .off = part.off,
                               .len = part.len,
                               .size = c->attr.size,
                               .data = relay_data};
    lane->offset = part.off;
    if (part.len == 0)
        relay_downloaded(lane, NULL, 0);
    else
        move_submit(c->m, &get, relay_downloaded, lane);
}

static void relay_start(struct move_each *e, size_t i)
{
    struct relay_lane *lane = malloc(sizeof(*lane));
    if (!lane) {
        move_each_done(e, -ENOMEM);
        return;
    }
    *lane = (struct relay_lane){.copy = zc_container_of(e, struct move_copy, parts), .part = i};
    relay_download(lane);
}

/* Returns the part size with which the source was probably uploaded, or 0. A multipart ETag ends
 * with the number of parts, and depends only on their bytes. A copy with the same parts therefore
 * keeps the version, and other machines keep their cached data and open files. */
static uint64_t copy_original_part(const struct move_copy *c)
{
    const char *dash = strrchr(c->version, '-');
    uint64_t n = dash ? strtoull(dash + 1, NULL, 10) : 0, size = c->attr.size;
    if (n == 0 || n > copy_traits(c)->part_count_max)
        return 0;
    uint64_t smallest = (size + n * ZC_MIB - 1) / (n * ZC_MIB) * ZC_MIB, part = ZC_MIB;
    while (part < smallest)
        part *= 2;
    /* Most clients use a power of two, and nearly all a multiple of 1 MiB. */
    if ((n - 1) * part >= size)
        part = smallest;
    return part >= COPY_PART_MIN && part <= COPY_PART_MAX ? part : 0;
}

/* Divides the file into parts, and copies or relays them into the open upload. */
static void copy_parts(struct move_copy *c)
{
    const struct zc_traits *traits = copy_traits(c);
    uint64_t unit = c->relays ? traits->write_part : COPY_PART;
    for (size_t i = 0; c->texts && i < c->n_parts; i++)
        free(c->texts[i]);
    free(c->texts);
    /* The smallest multiple of the unit that stays within the store's number of parts. */
    c->part = unit;
    if (traits->part_count_max)
        c->part *= c->attr.size / unit / traits->part_count_max + 1;
    if ((c->in_place || c->replaces_copy) && copy_original_part(c))
        c->part = copy_original_part(c);
    c->n_parts = ZC_MAX((c->attr.size + c->part - 1) / c->part, UINT64_C(1));
    c->texts = calloc(c->n_parts, sizeof(*c->texts));
    c->parts =
        (struct move_each){.m = c->m, .n = c->n_parts, .one = copy_part, .all = copy_parts_done};
    if (c->relays) {
        uint64_t lanes = ZC_MAX(COPY_MEMORY_MAX / c->part, UINT64_C(1));
        c->parts.n = ZC_MIN(c->n_parts, (size_t)lanes);
        c->parts.one = relay_start;
        c->fd = memfd_create("copy", MFD_CLOEXEC);
    }
    if (c->relays && c->fd < 0)
        copy_abort(c, -errno);
    else if (!c->texts)
        copy_abort(c, -ENOMEM);
    else
        move_each(&c->parts);
}

static void copy_begun(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    if (err == 0 && !(c->upload = strdup(req->result.text)))
        err = -ENOMEM;
    if (err < 0 && copy_fall_back(c, err))
        return;
    if (err == 0)
        copy_parts(c);
    else if (err == -ENOTSUP)
        copy_without_parts(c);
    else
        copy_end(c, err);
}

static void copy_upload(struct move_copy *c)
{
    struct zc_req req = {.op = ZC_OP_BEGIN,
                         .path = c->to,
                         .source = c->from,
                         .version = copy_traits(c)->flat ? c->version : NULL,
                         .same_bytes = c->in_place != NULL,
                         .replaces_copy = c->replaces_copy,
                         .keep = ZC_KEEP_BYTES};
    if (!copy_traits(c)->copies) {
        c->tried_whole = true;
        copy_without_parts(c);
        return;
    }
    if (c->in_place)
        req.set = *c->in_place;
    /* As after COPY, the file's writer can recognize the copy as its own. */
    bool keeps_writer = c->replaces_copy && strlen(c->mark) > ZC_MARK_TOKEN;
    zc_mark_new(keeps_writer ? c->mark : "", c->upload_mark);
    strcpy(req.mark, c->upload_mark);
    move_submit(c->m, &req, copy_begun, c);
}

/* ---- COPY ---- */

/* Checks whether the destination is a copy of the source. A copy has the source's mark, and usually
 * also its ETag. */
static void copy_looked(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    const struct zc_result *is = &req->result;
    if (err == 0 && is->attr.size == c->attr.size &&
        ((c->version[0] && strcmp(is->attr.version, c->version) == 0) ||
         (c->mark[0] && is->mark && strcmp(is->mark, c->mark) == 0)))
        copy_succeed(c, is);
    else
        copy_end(c, c->err);
}

/* Handles the result of COPY. A store can report a missing or changed source although it made the
 * copy, if another client removed or replaced the source just afterwards. That happens when the
 * first response was lost, or when the store copies tags last (versitygw). After a lost response,
 * an existing destination may be the copy, too. A LOOK at the destination decides. */
static void copy_whole_done(void *arg, struct zc_req *req, int err)
{
    struct move_copy *c = arg;
    const struct zc_req look = {.op = ZC_OP_LOOK, .path = c->to};
    c->err = err;
    if (err == -EACCES || err == -ENOTSUP)
        copy_upload(c);
    else if (err == -ENOENT || err == -ESTALE || err == -EEXIST)
        move_submit(c->m, &look, copy_looked, c);
    else if (err < 0)
        copy_end(c, err);
    else
        copy_succeed(c, &req->result);
}

static void copy_whole(struct move_copy *c)
{
    struct zc_req req = {.op = ZC_OP_COPY,
                         .path = c->to,
                         .source = c->from,
                         .version = c->version,
                         .headers = c->class,
                         .no_replace = c->no_replace,
                         .size = c->attr.size};
    /* With the source's mark, a rival's copy of the same file would pass for this one. */
    if (c->no_replace && copy_traits(c)->whole_copies) {
        zc_mark_new("", c->mark);
        strcpy(req.mark, c->mark);
    }
    c->tried_whole = true;
    move_submit(c->m, &req, copy_whole_done, c);
}

/* Returns true if concurrent copies of the original parts at least halve the time of the copy, and
 * if that saves more than their further round trips take. */
static bool copy_gains_from_parts(const struct move_copy *c)
{
    const struct zc_traits *traits = copy_traits(c);
    uint64_t part = traits->slow_copies && !c->is_one_of_many ? copy_original_part(c) : 0;
    return part && c->attr.size >= 2 * ZC_MAX(part, traits->write_part);
}

void move_copy(struct move_copy *c)
{
    c->fd = -1;
    bool is_small = c->attr.size <= copy_traits(c)->put_size_max;
    bool fits = copy_traits(c)->whole_copies || (!c->no_replace && c->attr.size <= COPY_OBJECT_MAX);
    c->tried_whole = !copy_traits(c)->flat || (c->no_replace && is_small) || c->in_place;
    bool allows_whole = copy_traits(c)->flat && !c->in_place && fits;
    c->replaces_copy = allows_whole && copy_gains_from_parts(c);
    if (allows_whole && !c->replaces_copy)
        copy_whole(c);
    else
        copy_upload(c);
}
