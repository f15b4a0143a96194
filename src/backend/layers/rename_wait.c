/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rename-wait layer holds requests back while another mount renames a directory in an object
 * store, so that no caller sees a part of its files.
 *
 * It finds locks only in the responses to its callers' own requests: in a page of a listing, or in the
 * listings of a directory rename. It then polls the lock, and repeats the request once the lock is
 * gone. Until then, the source's table of locks makes all further requests below that directory poll
 * first. Each request polls for itself, so a cancellation leaves nothing running.
 *
 * If the rename has stalled, its directory is incomplete, and requests fail. But a program can remove
 * a directory only if it can list it and look up its names. A writable source therefore allows
 * these two requests, and the vfs refuses everything else (fs/vfs/metadata/remote_renames.c).
 */
#include "backend/layers/layer.h"
#include "backend/layers/layers.h"
#include "backend/paging.h"
#include "backend/rename_locks.h"

#include "base/log.h"
#include "base/text.h"

#include <stdckdint.h>
#include <string.h>

/* The pause between two polls is a tenth of the time waited, within these limits. */
#define POLL_MIN_NS (50 * ZC_NS_PER_MS)
#define POLL_MAX_NS (2 * ZC_NS_PER_S)

struct wait_layer {
    struct zc_layer layer;
    struct zc_rename_wait_config cfg;
};

struct wait_req {
    struct zc_layer_req base;
    struct zc_found_lock found_lock;
    int64_t began_ns;
    int64_t timeout_ns; /* the caller's deadline, which applies to each request alone; 0: none */
    size_t checked;     /* the locks of the path's shorter prefixes have stalled or are gone */
    bool repeats;       /* a rename has ended since the caller submitted the request */
    int64_t gone_ns;    /* since when polls find no lock, although responses show one; or 0 */

    /* The lock that is being polled. */
    char *dir, *lock_path;
    struct zc_req look, keys;
    struct rename_write lock;
    int64_t clock_lead_ns, newest_key_ns;
    char *token;
    struct zc_paging paging;
};

static void wait_advance(struct wait_req *r);
static void wait_poll(struct zc_layer_req *base);

static struct wait_req *wait_req_of(struct zc_layer_req *base)
{
    return zc_container_of(base, struct wait_req, base);
}

static const struct zc_rename_wait_config *wait_config(const struct zc_layer *layer)
{
    return &zc_container_of(layer, struct wait_layer, layer)->cfg;
}

/* Returns the length of the innermost directory whose lock concerns the request. */
static size_t request_dir_length(const struct zc_req *req)
{
    if (req->op != ZC_OP_STAT)
        return strlen(req->path);
    const char *slash = strrchr(req->path, '/');
    return slash ? (size_t)(slash - req->path) : 0;
}

static void wait_submit(struct wait_req *r, struct zc_req *req)
{
    req->deadline_ns = r->timeout_ns ? zc_now_ns() + r->timeout_ns : 0;
    if (atomic_load(&r->base.in.cancelled))
        atomic_store(&req->cancelled, true);
    zc_backend_submit(r->base.layer->inner, req);
}

static void wait_fail(struct wait_req *r, int err, const char *why)
{
    zc_layer_end(&r->base, zc_error_set(&r->base.in.err, err, "%s/%.300s: %.600s",
                                        r->base.layer->be.url, r->dir ? r->dir : "", why));
}

static void wait_pause(struct wait_req *r, void (*then)(struct zc_layer_req *))
{
    int64_t pause_ns = (zc_now_ns() - r->began_ns) / 10;
    zc_layer_wait(&r->base, ZC_MIN(ZC_MAX(pause_ns, POLL_MIN_NS), POLL_MAX_NS), then);
}

/* ---- the outcomes of a poll ---- */

static void wait_resume(struct zc_layer_req *base)
{
    wait_advance(wait_req_of(base));
}

/* A store may list an object that it no longer has, so repetitions are paced and limited too. */
static void wait_ended(struct wait_req *r)
{
    const struct zc_rename_wait_config *cfg = wait_config(r->base.layer);
    cfg->ended(cfg->user, r->dir, rename_locks_forget(cfg->locks, r->dir));
    r->repeats = true;
    if (!r->gone_ns) {
        r->gone_ns = zc_now_ns();
        wait_advance(r);
    } else if (zc_now_ns() - r->gone_ns < ZC_RENAME_STALL_NS) {
        wait_pause(r, wait_resume);
    } else {
        zc_warn(
            "%s/%s: the store keeps listing this lock object, but reports it missing: delete it "
            "with the store's own client",
            r->base.layer->be.url, r->lock_path);
        wait_fail(r, -EUCLEAN, "the store lists a rename's lock object that does not exist");
    }
}

static void wait_stalled(struct wait_req *r)
{
    const struct zc_req *in = &r->base.in;
    if (!wait_config(r->base.layer)->writable || in->op == ZC_OP_RENAME) {
        wait_fail(r, -EUCLEAN, "a rename to this directory has stalled; the log has the remedy");
        return;
    }
    r->checked = strlen(r->dir) + 1;
    wait_advance(r);
}

static void wait_judge(struct wait_req *r, const struct rename_write *newest_key)
{
    const struct zc_rename_wait_config *cfg = wait_config(r->base.layer);
    const struct zc_req *in = &r->base.in;
    int verdict = rename_locks_observe(cfg->locks, r->dir, r->lock, newest_key);
    if (verdict < 0) {
        wait_fail(r, verdict, "out of memory");
        return;
    }
    if (in->op == ZC_OP_LIST)
        cfg->delayed(cfg->user, in->path, r->lock.mtime_ns);
    switch ((enum rename_verdict)verdict) {
    case RENAME_PROGRESSES:
        wait_pause(r, wait_poll);
        break;
    case RENAME_NEEDS_KEYS:
        r->newest_key_ns = 0;
        r->paging = (struct zc_paging){0};
        r->keys.path = r->dir;
        r->keys.token = NULL;
        wait_submit(r, &r->keys);
        break;
    case RENAME_STALLS_UNREPORTED:
        cfg->stalled(cfg->user, r->dir);
        wait_stalled(r);
        break;
    case RENAME_STALLS:
        wait_stalled(r);
        break;
    }
}

/* ---- polling ---- */

static struct rename_write wait_date(const struct wait_req *r, int64_t mtime_ns)
{
    int64_t age_ns;
    if (ckd_sub(&age_ns, zc_wall_ns(), mtime_ns) || ckd_add(&age_ns, age_ns, r->clock_lead_ns) ||
        !mtime_ns)
        age_ns = 0;
    return (struct rename_write){mtime_ns, age_ns};
}

/* Requests the page after the one in r->keys. Returns 0, or a negative errno with a message there. */
static int keys_continue(struct wait_req *r)
{
    const struct zc_result *page = &r->keys.result;
    const char *last = page->n ? page->keys[page->n - 1].name : "";
    int err = zc_paging_advance(&r->paging, page->next_token, page->n, last, &r->keys.err);
    if (err < 0)
        return err;
    free(r->token);
    r->keys.token = r->token = strdup(page->next_token);
    if (!r->token)
        return zc_error_set(&r->keys.err, -ENOMEM, "out of memory");
    wait_submit(r, &r->keys);
    return 0;
}

/* Releases up to 0.10 do not renew their locks, so only their copies show progress. */
static void keys_listed(struct zc_req *keys, int err)
{
    struct wait_req *r = zc_container_of(keys, struct wait_req, keys);
    for (size_t i = 0; err == 0 && i < keys->result.n; i++) {
        const struct zc_key *k = &keys->result.keys[i];
        if (strcmp(k->name, ZC_RENAME_LOCK) != 0)
            r->newest_key_ns = ZC_MAX(r->newest_key_ns, k->attr.mtime_ns);
    }
    if (err == 0 && keys->result.next_token && (err = keys_continue(r)) == 0)
        return;
    const struct rename_write newest = wait_date(r, r->newest_key_ns);
    if (err == 0 || err == -EACCES) /* a policy may allow only listings of single directories */
        wait_judge(r, &newest);
    else
        zc_layer_end_as(&r->base, keys, err);
}

static void wait_looked(struct zc_req *look, int err)
{
    struct wait_req *r = zc_container_of(look, struct wait_req, look);
    if (err == -ENOENT || (err == 0 && !zc_rename_is_lock(look->path, &look->result.attr))) {
        wait_ended(r);
    } else if (err < 0) {
        zc_layer_end_as(&r->base, look, err);
    } else {
        r->gone_ns = 0;
        r->clock_lead_ns = look->result.clock_lead_ns;
        r->lock = wait_date(r, look->result.attr.mtime_ns);
        wait_judge(r, NULL);
    }
}

static void wait_poll(struct zc_layer_req *base)
{
    struct wait_req *r = wait_req_of(base);
    if (base->in.caller && atomic_load(&base->in.caller->gone))
        wait_fail(r, -EBUSY, "the caller has stopped waiting for another rename");
    else
        wait_submit(r, &r->look);
}

/* Selects the lock of the directory in the first `len` bytes of `path`. Leaves r->dir NULL without
 * memory. */
static void wait_select(struct wait_req *r, const char *path, size_t len)
{
    free(r->dir);
    free(r->lock_path);
    r->lock_path = zc_text_format("%.*s%s" ZC_RENAME_LOCK, (int)len, path, len ? "/" : "");
    r->dir = r->lock_path ? strndup(path, len) : NULL;
    r->look.path = r->lock_path;
}

static void wait_start(struct wait_req *r)
{
    if (!r->dir) {
        wait_fail(r, -ENOMEM, "out of memory");
        return;
    }
    zc_debug("%s/%s: waiting for a rename to this directory", r->base.layer->be.url, r->dir);
    wait_poll(&r->base);
}

/* ---- the caller's request ---- */

/* Polls the next known lock above the request's path, or sends the request if there is none. */
static void wait_advance(struct wait_req *r)
{
    struct zc_req *in = &r->base.in;
    size_t len = r->checked;
    if (rename_locks_find(wait_config(r->base.layer)->locks, in->path, request_dir_length(in),
                          &len)) {
        wait_select(r, in->path, len);
        wait_start(r);
        return;
    }
    free(zc_steal_ptr(&r->dir));
    wait_submit(r, in);
}

static void wait_found_lock(struct zc_found_lock *hook, const char *path)
{
    struct wait_req *r = zc_container_of(hook, struct wait_req, found_lock);
    wait_select(r, path, strlen(path) - strlen("/" ZC_RENAME_LOCK));
}

/* Returns true if two entries of a recursive listing belong to the same child of its directory. */
static bool entries_share_child(const struct zc_entry *a, const struct zc_entry *b)
{
    size_t n = strcspn(a->name, "/");
    return n == strcspn(b->name, "/") && memcmp(a->name, b->name, n) == 0;
}

/* Ends a recursive listing without the children that have a lock in or below them, because the other
 * children must not wait. The caller lists a missing child by itself. */
static void wait_end_tree(struct wait_req *r)
{
    struct zc_result *page = &r->base.in.result;
    zc_autofree struct zc_entry *kept = malloc(page->n * sizeof(*kept));
    size_t n = 0;
    if (!kept) {
        wait_fail(r, -ENOMEM, "out of memory");
        return;
    }
    for (size_t first = 0, end; first < page->n; first = end) {
        bool locked = false;
        for (end = first;
             end < page->n && entries_share_child(&page->entries[first], &page->entries[end]);
             end++)
            locked |= zc_rename_is_lock(page->entries[end].name, &page->entries[end].attr);
        for (size_t i = first; i < end && !locked; i++)
            kept[n++] = page->entries[i];
    }
    page->entries = kept;
    page->n = n;
    zc_layer_end(&r->base, 0);
}

static void wait_listed(struct wait_req *r)
{
    struct zc_req *in = &r->base.in;
    bool locked = false, locked_below = false;
    for (size_t i = 0; i < in->result.n; i++) {
        const struct zc_entry *e = &in->result.entries[i];
        if (zc_rename_is_lock(e->name, &e->attr))
            *(strchr(e->name, '/') ? &locked_below : &locked) = true;
    }
    if (locked && r->checked <= strlen(in->path)) {
        wait_select(r, in->path, strlen(in->path));
        wait_start(r);
    } else if (r->repeats && (in->token || in->after)) {
        zc_layer_end(&r->base, zc_error_set(&in->err, -ERESTART, "earlier pages may lack names"));
    } else if (locked_below) {
        wait_end_tree(r);
    } else {
        zc_layer_end(&r->base, 0);
    }
}

static void wait_done(struct zc_layer_req *base, int err)
{
    struct wait_req *r = wait_req_of(base);
    if (err == 0 && base->in.op == ZC_OP_LIST)
        wait_listed(r);
    else if (r->dir && (err == -EEXIST || err == -EBUSY))
        wait_start(r);
    else
        zc_layer_end(base, err);
}

/* ---- the layer ---- */

static bool wait_wants(struct zc_layer *layer, const struct zc_req *req)
{
    size_t len = 0;
    if (req->op == ZC_OP_STAT)
        return req->path[0] && rename_locks_find(wait_config(layer)->locks, req->path,
                                                 request_dir_length(req), &len);
    return req->op == ZC_OP_LIST ||
           (req->op == ZC_OP_RENAME && req->kind == ZC_KIND_DIR && !req->resumes);
}

static void wait_init(struct zc_layer_req *base)
{
    struct wait_req *r = wait_req_of(base);
    struct zc_req *in = &base->in;
    r->began_ns = zc_now_ns();
    r->timeout_ns = in->deadline_ns ? ZC_MAX(in->deadline_ns - r->began_ns, (int64_t)1) : 0;
    r->look = (struct zc_req){
        .op = ZC_OP_LOOK, .prio = in->prio, .stall_ns = in->stall_ns, .done = wait_looked};
    r->keys = (struct zc_req){
        .op = ZC_OP_KEYS, .prio = in->prio, .stall_ns = in->stall_ns, .done = keys_listed};
    r->found_lock.fn = wait_found_lock;
    in->found_lock = &r->found_lock;
}

static void wait_cancel(struct zc_layer_req *base)
{
    zc_backend_cancel(base->layer->inner, &wait_req_of(base)->look);
    zc_backend_cancel(base->layer->inner, &wait_req_of(base)->keys);
}

static void wait_release(struct zc_layer_req *base)
{
    struct wait_req *r = wait_req_of(base);
    free(r->dir);
    free(r->lock_path);
    free(r->token);
}

static void wait_free(struct zc_layer *layer)
{
    zc_rename_locks_unref(wait_config(layer)->locks);
}

static const struct zc_layer_ops wait_ops = {
    .name = "rename-wait",
    .size = sizeof(struct wait_layer),
    .req_size = sizeof(struct wait_req),
    .wants = wait_wants,
    .init = wait_init,
    .begin = wait_resume,
    .done = wait_done,
    .cancel = wait_cancel,
    .release = wait_release,
    .free = wait_free,
};

int zc_rename_wait_new(struct zc_backend *inner, struct zc_net *net,
                       const struct zc_rename_wait_config *cfg, struct zc_backend **out)
{
    struct wait_layer *w = zc_layer_new(&wait_ops, inner, net);
    if (!w)
        return -ENOMEM;
    w->cfg = *cfg;
    zc_rename_locks_ref(cfg->locks);
    *out = &w->layer.be;
    return 0;
}
