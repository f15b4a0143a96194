/* SPDX-License-Identifier: Apache-2.0 */
/* The requests for leases. A response only changes the memory and wakes the worker, so it may
 * arrive while the table is paused. */
#include "fs/locks/internal.h"

#include "backend/layers/layers.h"
#include "base/log.h"

#include <stdio.h>
#include <string.h>

/* Only the status needs the holder's host, so short waits do not download it. */
#define HOST_DELAY_NS ZC_NS_PER_S
#define HOST_RETRY_NS (5 * ZC_NS_PER_S)
#define HOST_READ_BYTES 160

struct lease_request {
    struct zc_req req;
    struct zc_list link; /* in the list of unsent requests */
    struct zc_locks *all;
    struct path_lease *lease;
    enum lease_action action; /* LEASE_WAIT for a download */
    char version[ZC_VERSION_MAX + 1];
    char text[HOST_READ_BYTES + 1]; /* of a download */
    size_t received;
};

static struct lease_request *request_new(struct zc_locks *all, struct path_lease *p,
                                         void (*done)(struct zc_req *, int), struct zc_list *unsent)
{
    struct lease_request *r = calloc(1, sizeof(*r));
    if (!r)
        return NULL;
    r->req = (struct zc_req){.path = p->object,
                             .deadline_ns = zc_now_ns() + LEASE_REQUEST_NS,
                             .fd = -1,
                             .done = done,
                             .user = r};
    r->all = all;
    r->lease = p;
    zc_list_push_back(unsent, &r->link);
    return r;
}

/* Ends a response's callback, and unlocks the table. Its source may be freed from then on. */
static void request_end(struct lease_request *r)
{
    struct zc_locks *all = r->all;
    locks_wake(all);
    pthread_cond_broadcast(&all->changed);
    pthread_mutex_unlock(&all->lock);
    if (r->req.fd >= 0)
        close(r->req.fd);
    free(r);
}

/* ------------------------------------------------------------------ the holder's host */

static void holder_note(struct lease_holder *h, const struct zc_result *result, int64_t now)
{
    const char *mark = result->mark ? result->mark : "";
    if (!zc_mark_same_writer(mark, h->mark)) {
        snprintf(h->mark, sizeof(h->mark), "%s", mark);
        h->host[0] = '\0';
        h->read_ns = mark[0] ? now + HOST_DELAY_NS : INT64_MAX;
    }
    snprintf(h->version, sizeof(h->version), "%s", result->attr.version);
    h->size = result->attr.size;
}

static int host_receive(struct zc_req *req, const void *p, size_t n)
{
    struct lease_request *r = req->user;
    n = ZC_MIN(n, HOST_READ_BYTES - r->received);
    memcpy(r->text + r->received, p, n);
    r->received += n;
    return 0;
}

static void host_done(struct zc_req *req, int err)
{
    struct lease_request *r = req->user;
    struct lease_holder *h = &r->lease->holder;
    pthread_mutex_lock(&r->all->lock);
    h->request = NULL;
    if (err == 0 && strstr(r->text, h->mark)) { /* the holder may have changed meanwhile */
        lease_object_host(r->text, h->host);
        h->read_ns = INT64_MAX;
    }
    request_end(r);
}

void request_prepare_host(struct zc_locks *all, struct path_lease *p, struct zc_list *unsent)
{
    struct lease_holder *h = &p->holder;
    if (p->state.owner != LEASE_THEIRS || h->request || !h->size || zc_now_ns() < h->read_ns)
        return;
    struct lease_request *r = request_new(all, p, host_done, unsent);
    h->read_ns = zc_now_ns() + HOST_RETRY_NS;
    if (!r)
        return;
    memcpy(r->version, h->version, sizeof(r->version));
    r->req.op = ZC_OP_GET;
    r->req.version = r->version;
    r->req.size = h->size;
    r->req.len = ZC_MIN(h->size, (uint64_t)HOST_READ_BYTES);
    r->req.data = host_receive;
    h->request = &r->req;
}

/* ------------------------------------------------------------------ looks and writes */

static void request_failed(struct path_lease *p, const struct zc_req *req, int err, int64_t now)
{
    bool writes = p->state.request != LEASE_LOOK;
    if (writes && (err == -EEXIST || err == -ESTALE)) {
        lease_failed(&p->state, LEASE_REFUSED, 0, now);
        return;
    }
    free(p->error);
    p->error = strdup(req->err.text[0] ? req->err.text : strerror(-err));
    if (writes && err == -EAGAIN)
        p->source->throttled_ns = now;
    if (err == -EACCES || err == -EROFS || err == -ENOTSUP || err == -EDQUOT || err == -ENOSPC)
        p->denied_ns = now;
    /* Only an answer of the store shows that a write will not be carried out. */
    bool lost = req->lost || (zc_error_is_retryable(err) && err != -EAGAIN);
    lease_failed(&p->state, lost ? LEASE_LOST : LEASE_FAILED, req->pause_ns, now);
}

static void request_looked(struct path_lease *p, const struct zc_result *result, int64_t now)
{
    const struct lease_object object =
        result ? lease_object_interpret(result, p->mark) : (struct lease_object){.version = ""};
    if (object.held && !object.ours)
        holder_note(&p->holder, result, now);
    lease_looked(&p->state, &object, now);
}

static void request_count(struct zc_locks *all, const struct path_lease *p, enum lease_owner before)
{
    if (p->state.owner != LEASE_OURS || before == LEASE_OURS || before == LEASE_UNKNOWN)
        return;
    zc_stat_count(&all->stats.acquired, 1);
    if (before != LEASE_THEIRS)
        return;
    zc_stat_count(&all->stats.taken_over, 1);
    zc_warn("took over the lock file /%.300s from %s, which had stopped renewing its lease",
            p->path, p->holder.host[0] ? p->holder.host : "another mount");
}

static void request_done(struct zc_req *req, int err)
{
    struct lease_request *r = req->user;
    struct path_lease *p = r->lease;
    if (err == 0 && !lease_object_version(&req->result)[0]) {
        req->lost = true;
        err = zc_error_set(&req->err, -EBADMSG, "the store reports no version for the lease");
    }
    pthread_mutex_lock(&r->all->lock);
    int64_t now = zc_now_ns();
    enum lease_owner before = p->state.owner;
    p->request = NULL;
    if (r->action == LEASE_LOOK && (err == 0 || err == -ENOENT))
        request_looked(p, err == 0 ? &req->result : NULL, now);
    else if (err == 0)
        lease_written(&p->state, lease_object_version(&req->result), now);
    else
        request_failed(p, req, err, now);
    if (p->state.failing_ns == LEASE_NEVER)
        free(zc_steal_ptr(&p->error));
    request_count(r->all, p, before);
    request_end(r);
}

void request_prepare(struct zc_locks *all, struct path_lease *p, struct zc_list *unsent)
{
    zc_assert_locked(&all->lock);
    struct lease_request *r = request_new(all, p, request_done, unsent);
    if (!r) {
        lease_failed(&p->state, LEASE_FAILED, 0, zc_now_ns());
        return;
    }
    p->request = &r->req;
    r->action = p->state.request;
    r->req.op = ZC_OP_LOOK;
    if (r->action == LEASE_LOOK)
        return;
    memcpy(r->version, p->state.version, sizeof(r->version));
    r->req.version = r->version;
    zc_mark_new(p->mark, r->req.mark);
    memcpy(p->mark, r->req.mark, sizeof(p->mark));
}

void requests_submit(struct zc_list *unsent)
{
    zc_list_drain (struct lease_request, r, unsent, link) {
        const struct zc_locks_source_config *source = &r->lease->source->cfg;
        int err = 0;
        if (r->action == LEASE_HOLD)
            err = lease_object_prepare_write(&r->req, name_below(r->lease->path, source->at));
        else if (r->action == LEASE_RELEASE)
            err = lease_object_prepare_write(&r->req, NULL);
        if (err < 0)
            request_done(&r->req, err);
        else
            zc_backend_submit(source->be, &r->req);
    }
}
