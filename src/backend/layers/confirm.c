/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The confirm layer determines the outcome of a write whose precondition failed or whose response
 * was lost.
 *
 * Each write names the version that it replaces, at no extra cost, and the store refuses it if
 * another writer was faster. After a refusal or a lost response, one LOOK (HEAD) decides what to
 * do. In stores that keep marks (S3), the object's mark shows who wrote it:
 *
 *     the store has                               the write
 *     the mark of this write                      has succeeded
 *     the expected version                        is retried
 *     an earlier write of the same writer         is retried, and replaces it
 *     another version, older than `overwrite_until_ns`       is retried, and replaces it
 *     another version                             fails with -ESTALE or -EEXIST
 *
 * If the response to a REMOVE is lost and the store has a different file than the one to be
 * removed, that file is new and stays. Only the mark distinguishes two empty lock files, so on a
 * mount that creates such files, a LOOK precedes the REMOVE of an empty file whose mark is unknown.
 *
 * This assumes that a store has completed or dropped a request by the time it answers the next one.
 * A request that is executed later usually has no effect, because the version that it names is
 * gone.
 *
 * Stores without marks (HDFS, directories) compare versions right before they rename a file into
 * place, and handle lost responses themselves. They get a LOOK only for background writes.
 */
#include "backend/layers/layer.h"
#include "backend/layers/layers.h"

#include "base/digest.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define CONFIRM_PAUSE_NS (50 * ZC_NS_PER_MS) /* delay before the second retry; doubles each time */
#define CONFIRM_STALL_NS (60 * ZC_NS_PER_S)
#define CONFIRM_RECENT 256

/* A file that this mount wrote recently. Files with equal content, such as lock files, have equal
 * versions, so only the mark shows who wrote one. */
struct recent_write {
    uint64_t key; /* hash of the path and the version */
    char mark[ZC_MARK_BYTES];
};

struct confirm {
    struct zc_layer layer;
    struct recent_write recent[CONFIRM_RECENT]; /* a hash table; the layer's lock covers it */
    char lock_version[ZC_VERSION_MAX + 1];      /* of the last lock file; under that lock too */
};

struct confirm_req {
    struct zc_layer_req base;
    struct zc_req look;
    int64_t since_ns; /* start of the stall timeout that all attempts and LOOKs share */
    unsigned tries;   /* number of retries so far */
    bool lost;        /* the outcome of the last attempt is unknown */
    bool needs_mark;  /* REMOVE: a LOOK gets the mark before the first attempt */
    int err;          /* error of the last attempt */
    struct zc_error why;
    char mark[ZC_MARK_BYTES]; /* REMOVE: mark of the file to remove; "": unknown */
    /* The version that the LOOK found, which the retry replaces. */
    char expected_version[ZC_VERSION_MAX + 1];
};

static struct confirm_req *confirm_req_of(struct zc_layer_req *base)
{
    return zc_container_of(base, struct confirm_req, base);
}

static struct confirm *confirm_of(const struct confirm_req *r)
{
    return zc_container_of(r->base.layer, struct confirm, layer);
}

static bool confirm_moves(const struct zc_req *req)
{
    return req->op == ZC_OP_RENAME || req->op == ZC_OP_COPY;
}

static bool confirm_wants(struct zc_layer *layer, const struct zc_req *req)
{
    bool writes = req->op == ZC_OP_PUT || req->op == ZC_OP_FINISH;
    return writes || confirm_moves(req) ||
           (req->op == ZC_OP_REMOVE && req->kind == ZC_KIND_FILE && layer->inner->traits.marks);
}

/* ---- recent writes of this mount ---- */

static struct recent_write *recent_slot(struct confirm *c, const char *path, const char *version,
                                        uint64_t *key)
{
    *key = zc_hash64(zc_hash64(0, path, strlen(path)), version, strlen(version));
    return &c->recent[*key % CONFIRM_RECENT];
}

/* Returns true for the exclusive creation of an empty file. */
static bool confirm_creates_lock(const struct zc_req *req)
{
    return req->op == ZC_OP_PUT && req->len == 0 && req->version && !req->version[0] &&
           !req->overwrite_until_ns;
}

static void recent_add(const struct confirm_req *r, const char *version)
{
    struct confirm *c = confirm_of(r);
    uint64_t key;
    pthread_mutex_lock(&c->layer.lock);
    if (confirm_moves(&r->base.in)) { /* a rename or copy moves marks to other paths */
        memset(c->recent, 0, sizeof(c->recent));
    } else if (version) {
        struct recent_write *at = recent_slot(c, r->base.in.path, version, &key);
        at->key = r->base.in.op == ZC_OP_REMOVE ? 0 : key;
        strcpy(at->mark, r->base.in.mark);
        if (confirm_creates_lock(r->base.outer))
            snprintf(c->lock_version, sizeof(c->lock_version), "%s", version);
    }
    pthread_mutex_unlock(&c->layer.lock);
}

static void recent_find(struct confirm_req *r)
{
    struct confirm *c = confirm_of(r);
    uint64_t key;
    pthread_mutex_lock(&c->layer.lock);
    const struct recent_write *at = recent_slot(c, r->base.in.path, r->base.in.version, &key);
    if (at->key == key)
        strcpy(r->mark, at->mark);
    else if (c->lock_version[0] && !r->base.in.mark[0])
        r->needs_mark = strcmp(r->base.in.version, c->lock_version) == 0;
    pthread_mutex_unlock(&c->layer.lock);
}

/* ---- requests ---- */

static void confirm_end(struct confirm_req *r, int err)
{
    r->base.in.err = r->why;
    r->base.in.lost = r->lost;
    zc_layer_end(&r->base, err);
}

/* Completes the request successfully, with the result of `answer`. */
static void confirm_succeed(struct confirm_req *r, const struct zc_req *answer)
{
    const struct zc_req *in = &r->base.in;
    recent_add(r, in->op == ZC_OP_REMOVE ? r->base.outer->version : answer->result.attr.version);
    zc_layer_end_as(&r->base, answer, 0);
}

static int64_t confirm_timeout_ns(const struct confirm_req *r)
{
    return r->base.outer->stall_ns ? r->base.outer->stall_ns : CONFIRM_STALL_NS;
}

static int64_t confirm_time_left_ns(const struct confirm_req *r)
{
    return zc_stall_left_ns(confirm_timeout_ns(r), zc_now_ns() - r->since_ns);
}

/* Restarts the timeout at the last progress of the attempt that has just failed. The first attempt
 * may have queued behind other uploads, or have sent data without reporting its progress. */
static void confirm_note_progress(struct confirm_req *r)
{
    const struct zc_req *in = &r->base.in;
    int64_t at = 0;
    bool unreported = !in->progress && in->len > 0;
    if (!r->err && (!in->lost || unreported))
        at = zc_now_ns();
    else if (in->progress)
        at = r->err ? in->progress->last_ns : atomic_load(in->progress->source_ns);
    r->since_ns = ZC_MAX(r->since_ns, at);
}

static void confirm_look(struct confirm_req *r)
{
    r->look.stall_ns = confirm_time_left_ns(r);
    atomic_store(&r->look.cancelled, atomic_load(&r->base.in.cancelled));
    zc_backend_submit(r->base.layer->inner, &r->look);
}

static void confirm_send(struct zc_layer_req *base)
{
    zc_backend_submit(base->layer->inner, &base->in);
}

static void confirm_retry(struct confirm_req *r)
{
    if (r->err && zc_now_ns() - r->since_ns >= confirm_timeout_ns(r)) {
        confirm_end(r, r->err);
        return;
    }
    r->base.in.stall_ns = confirm_time_left_ns(r);
    r->base.in.crc32c[0] = '\0'; /* the file may have changed since the checksum was computed */
    /* Back off, since other writers may keep winning the race, or the store may refuse the version
     * that it has just reported. */
    if (r->tries || atomic_load(&r->base.in.recalled))
        zc_layer_wait(&r->base, CONFIRM_PAUSE_NS << ZC_MIN(r->tries, 6u), confirm_send);
    else
        confirm_send(&r->base);
    r->tries++;
}

/* ---- decisions after a LOOK ---- */

/* Retries the request with the version that the LOOK found as its precondition. */
static void confirm_replace(struct confirm_req *r, bool there)
{
    strcpy(r->expected_version, there ? r->look.result.text : "");
    r->base.in.version = there && !r->expected_version[0]
                             ? NULL
                             : r->expected_version; /* some stores have no ETags */
    confirm_retry(r);
}

/* Returns true if the change may replace another writer's version, because that version is older.
   Stores with marks report times in whole seconds, so the version may be up to a second newer than
   its time says. */
static bool confirm_wins(const struct confirm_req *r, bool there)
{
    const struct zc_result *is = &r->look.result;
    int64_t until = r->base.outer->overwrite_until_ns;
    int64_t rounding = r->base.layer->inner->traits.marks ? ZC_NS_PER_S : 0;
    return until && (!there || is->attr.mtime_ns + rounding - is->clock_lead_ns <= until);
}

/* Returns true if the LOOK found the file that was to be removed, and not a newer one. */
static bool remove_is_target(const struct confirm_req *r)
{
    const struct zc_result *is = &r->look.result;
    const char *mark = r->base.outer->mark;
    if (mark[0] && strncmp(is->mark, mark, strlen(mark)) == 0)
        return true;
    bool theirs = r->mark[0] && is->mark[0] && strcmp(is->mark, r->mark) != 0;
    return r->look.version ? is->same && !theirs : !mark[0];
}

static void remove_looked(struct confirm_req *r, bool there)
{
    const struct zc_result *is = &r->look.result;
    bool marked = r->base.outer->mark[0];
    if (!there || ((marked || r->lost) && !remove_is_target(r))) {
        confirm_succeed(r, &r->base.in);
    } else if (r->err == -ESTALE && !marked && !remove_is_target(r) && !confirm_wins(r, true)) {
        /* The store cannot check a version that is made of time and size, so this LOOK decides. */
        confirm_end(r, r->err);
    } else { /* remove the version that the LOOK found */
        strcpy(r->mark, is->mark);
        r->lost = false;
        r->look.version = is->text[0] ? r->expected_version : NULL;
        confirm_replace(r, true);
    }
}

/* Sends the first attempt of a REMOVE, unless the LOOK for its mark found the store unreachable. */
static void remove_got_mark(struct confirm_req *r, int err)
{
    r->needs_mark = false;
    if (err == 0 && r->look.result.same)
        strcpy(r->mark, r->look.result.mark);
    if (err == 0 || err == -ENOENT || err == -EACCES) {
        confirm_retry(r);
    } else {
        r->why = r->look.err;
        confirm_end(r, err);
    }
}

static void write_looked(struct confirm_req *r, bool there)
{
    const struct zc_req *in = &r->base.in;
    const char *mark = there ? r->look.result.mark : "", *was = r->base.outer->version;
    bool expected = !was || (was[0] ? there && r->look.result.same : !there);
    r->lost = false;
    if (strcmp(mark, in->mark) == 0) {
        confirm_succeed(r, &r->look);
    } else if (r->err == -ENOENT) { /* the store has lost the multipart upload */
        confirm_end(r, r->err);
    } else if (expected || zc_mark_same_writer(mark, in->mark) || confirm_wins(r, there)) {
        if (!expected && in->len > 0) /* the store's version may have other bytes */
            r->base.in.same_bytes = false;
        confirm_replace(r, there);
    } else {
        r->err = was[0] ? -ESTALE : -EEXIST;
        zc_error_set(&r->why, r->err, "%s/%.300s %s", r->base.layer->be.url, in->path,
                     was[0] ? "has changed in the store" : "already exists");
        confirm_end(r, r->err);
    }
}

static void confirm_looked(struct zc_req *look, int err)
{
    struct confirm_req *r = zc_container_of(look, struct confirm_req, look);
    struct zc_result *is = &look->result;
    if (err == 0 && !is->mark) { /* a store without marks reports only the version */
        is->mark = "";
        is->text = is->attr.version;
        is->same = look->version && strcmp(look->version, is->text) == 0;
    }
    if (r->needs_mark) {
        remove_got_mark(r, err);
    } else if (err == 0 || err == -ENOENT) {
        (r->base.in.op == ZC_OP_REMOVE ? remove_looked : write_looked)(r, err == 0);
    } else if (err == -EACCES && r->lost) { /* the credentials allow writing but not reading */
        confirm_retry(r);
    } else {
        /* The LOOK failed, so the outcome stays unknown: the store may have refused this attempt
         * because an earlier one succeeded. */
        if (!r->lost || err == -ECANCELED) {
            r->why = look->err;
            r->err = err;
        }
        r->lost = r->base.layer->inner->traits.marks;
        confirm_end(r, r->err);
    }
}

/* ---- the layer ---- */

static void confirm_init(struct zc_layer_req *base)
{
    struct confirm_req *r = confirm_req_of(base);
    const struct zc_req *in = &base->in;
    r->since_ns = zc_now_ns();
    r->look = (struct zc_req){.op = ZC_OP_LOOK,
                              .prio = in->prio,
                              .deadline_ns = in->deadline_ns,
                              .path = in->path,
                              .version = in->version,
                              .done = confirm_looked};
}

static void confirm_begin(struct zc_layer_req *base)
{
    struct confirm_req *r = confirm_req_of(base);
    struct zc_req *in = &base->in;
    bool marks = base->layer->inner->traits.marks;
    if (in->op == ZC_OP_REMOVE && in->version)
        recent_find(r);
    else if (in->op != ZC_OP_REMOVE && !confirm_moves(in) && !in->mark[0])
        zc_mark_new("", in->mark);
    if (!marks && in->overwrite_until_ns == INT64_MAX)
        in->version = NULL;
    if (in->op == ZC_OP_REMOVE && (in->mark[0] || r->needs_mark)) /* check who wrote the file */
        confirm_look(r);
    else
        confirm_send(base);
}

static void confirm_done(struct zc_layer_req *base, int err)
{
    struct confirm_req *r = confirm_req_of(base);
    struct zc_req *in = &base->in;
    bool marks = base->layer->inner->traits.marks;
    bool refused = err == -EEXIST || err == -ESTALE || (err == -ENOENT && in->op == ZC_OP_FINISH);
    if (err == 0) {
        confirm_succeed(r, in);
        return;
    }
    confirm_note_progress(r);
    r->err = err;
    r->why = in->err;
    r->lost = in->lost;
    bool looks = marks ? in->lost || refused : refused && in->overwrite_until_ns;
    if (looks && err != -ECANCELED && !confirm_moves(in))
        confirm_look(r);
    else
        confirm_end(r, err);
}

static void confirm_cancel(struct zc_layer_req *base)
{
    zc_backend_cancel(base->layer->inner, &confirm_req_of(base)->look);
}

static void confirm_promote(struct zc_layer_req *base)
{
    zc_backend_promote(base->layer->inner, &confirm_req_of(base)->look);
}

static const struct zc_layer_ops confirm_ops = {
    .name = "confirm",
    .size = sizeof(struct confirm),
    .req_size = sizeof(struct confirm_req),
    .wants = confirm_wants,
    .init = confirm_init,
    .begin = confirm_begin,
    .done = confirm_done,
    .cancel = confirm_cancel,
    .promote = confirm_promote,
};

int zc_confirm_new(struct zc_backend *inner, struct zc_net *net, struct zc_backend **out)
{
    struct confirm *c = zc_layer_new(&confirm_ops, inner, net);
    if (!c)
        return -ENOMEM;
    *out = &c->layer.be;
    return 0;
}
