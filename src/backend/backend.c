/* SPDX-License-Identifier: Apache-2.0 */
/* The doorways: what every backend may take for granted is checked here once. */
#include "backend/backend.h"

#include <assert.h>
#include <errno.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

const struct zc_stat_table zc_backend_stat_table = ZC_STAT_TABLE(ZC_BACKEND_STATS);

/* A path is relative. Only a key in a flat store can end in a slash. */
static bool backend_path_ok(const struct zc_backend *be, const char *path)
{
    size_t n = strlen(path);
    return n == 0 || (path[0] != '/' && (be->traits.flat || path[n - 1] != '/'));
}

static bool backend_args_ok(const struct zc_backend *be, const struct zc_req *req)
{
    uint64_t end;
    switch (req->op) {
    case ZC_OP_GET:
        return req->len > 0 && !ckd_add(&end, req->off, req->len) && req->version &&
               strlen(req->version) <= ZC_VERSION_MAX;
    case ZC_OP_RENAME:
        return req->path[0] && req->to && req->to[0] && backend_path_ok(be, req->to);
    case ZC_OP_PART:
    case ZC_OP_ABORT:
        return req->upload;
    case ZC_OP_FINISH:
        return req->upload && req->parts;
    case ZC_OP_COPY:
        return req->path[0] && req->source && req->version;
    default:
        return true;
    }
}

/* Paths, versions and sizes come from stores, peers and recovery records, so an invalid one is an
   error and not an assertion. */
static int backend_check_args(const struct zc_backend *be, struct zc_req *req)
{
    assert(req->op < ZC_OP_N && req->prio < ZC_PRIO_N);
    assert(req->done && (req->data || req->op != ZC_OP_GET));
    if (backend_path_ok(be, req->path) && backend_args_ok(be, req))
        return 0;
    req->result.answered_locally = true;
    return zc_error_set(&req->err, -EINVAL, "%s/%.300s: invalid path, version or range", be->url,
                        req->path);
}

/* -ECANCELED or -ETIMEDOUT for a request that need not be tried any more. */
static int backend_check_time(const struct zc_backend *be, struct zc_req *req)
{
    if (atomic_load(&req->cancelled))
        return zc_error_set(&req->err, -ECANCELED, "cancelled");
    if (req->deadline_ns && zc_now_ns() >= req->deadline_ns)
        return zc_error_set(&req->err, -ETIMEDOUT, "%s: the deadline has passed", be->url);
    return 0;
}

int zc_backend_probe(struct zc_backend *be, struct zc_error *err)
{
    return be->ops->probe(be, err);
}

int zc_backend_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind,
                       struct zc_error *err)
{
    return be->ops->name_ok ? be->ops->name_ok(be, path, kind, err) : 0;
}

bool zc_backend_accept_page(struct zc_backend *be, const struct zc_result *page)
{
    return !be->ops->accept_page || be->ops->accept_page(be, page);
}

uint64_t zc_backend_local_principal(struct zc_backend *be)
{
    if (be->ops->local_principal)
        return be->ops->local_principal(be);
    return !be->traits.networked; /* the kernel checks the user's access */
}

uint64_t zc_backend_principal(struct zc_backend *be)
{
    return be->ops->principal ? be->ops->principal(be) : 0;
}

void zc_backend_submit(struct zc_backend *be, struct zc_req *req)
{
    assert(!req->priv[be->layer]);
    /* Wrappers submit a request again, with what the last attempt left in it. */
    req->err.code = 0;
    req->err.text[0] = '\0';
    req->lost = false;
    req->result = (struct zc_result){0};
    atomic_store(&req->begun_ns, 0);
    int r = backend_check_args(be, req);
    if (r == 0)
        r = backend_check_time(be, req);
    if (r < 0)
        req->done(req, r);
    else
        be->ops->submit(be, req);
}

struct backend_wait {
    struct zc_req req;
    void (*seen)(struct zc_req *);
    sem_t ended;
    int err;
};

static void backend_waited(struct zc_req *req, int err)
{
    struct backend_wait *w = zc_container_of(req, struct backend_wait, req);
    if (err == 0 && w->seen)
        w->seen(req);
    w->err = err;
    sem_post(&w->ended);
}

int zc_backend_wait(struct zc_backend *be, struct zc_req *req, void (*seen)(struct zc_req *))
{
    struct backend_wait w = {.req = *req, .seen = seen};
    w.req.done = backend_waited;
    sem_init(&w.ended, 0, 0);
    zc_backend_submit(be, &w.req);
    TEMP_FAILURE_RETRY(sem_wait(&w.ended));
    sem_destroy(&w.ended);
    req->err = w.req.err;
    return w.err;
}

void zc_backend_cancel(struct zc_backend *be, struct zc_req *req)
{
    atomic_store(&req->cancelled, true);
    if (be->ops->cancel)
        be->ops->cancel(be, req);
}

void zc_backend_promote(struct zc_backend *be, struct zc_req *req)
{
    atomic_store(&req->promoted, true);
    if (be->ops->promote)
        be->ops->promote(be, req);
}

void zc_backend_recall(struct zc_backend *be, struct zc_req *req)
{
    atomic_store(&req->recalled, true);
    if (be->ops->recall)
        be->ops->recall(be, req);
}

void zc_backend_free(struct zc_backend *be)
{
    if (be)
        be->ops->free(be);
}

void *zc_req_copy(const struct zc_req *req, size_t size, size_t at)
{
    static_assert(offsetof(struct zc_req, texts) + sizeof(req->texts) ==
                      offsetof(struct zc_req, max),
                  "texts[] covers every text argument");
    size_t n = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(req->texts); i++)
        n += req->texts[i] ? strlen(req->texts[i]) + 1 : 0;
    char *copy = calloc(1, size + n), *text = copy + size;
    if (!copy)
        return NULL;
    struct zc_req *to = (void *)(copy + at);
    memcpy(to, req, offsetof(struct zc_req, data)); /* the arguments come first */
    for (size_t i = 0; i < ZC_ARRAY_SIZE(req->texts); i++) {
        if (!req->texts[i])
            continue;
        to->texts[i] = text;
        text = stpcpy(text, req->texts[i]) + 1;
    }
    return copy;
}

void zc_req_refuse(struct zc_backend *be, struct zc_req *req)
{
    req->result.answered_locally = true;
    req->done(req, zc_error_set(&req->err, -ENOTSUP, "%s: not supported by this store", be->url));
}

enum zc_proof zc_backend_version_proof(const struct zc_backend *be, const char *version)
{
    return be->traits.version_proof ? be->traits.version_proof(version) : ZC_PROOF_NONE;
}

enum zc_proof zc_inode_version_proof(const char *version)
{
    return version[0] >= '1' && version[0] <= '9' ? ZC_PROOF_ANY_PATH : ZC_PROOF_NONE;
}

int64_t zc_clock_lead_ns(int64_t asked_ns, int64_t date_ns)
{
    /* It was dated between the question and now, in whole seconds. */
    int64_t least = date_ns - zc_wall_ns(), most = date_ns + ZC_NS_PER_S - asked_ns;
    return !date_ns ? 0 : least > 0 ? least : ZC_MIN(most, (int64_t)0);
}

void zc_mark_new(const char *of, char out[ZC_MARK_BYTES])
{
    static _Atomic uint64_t last;
    uint64_t token[2], none = 0, serial;
    /* Later ones are higher, also of the next process. */
    atomic_compare_exchange_strong(&last, &none, (uint64_t)zc_wall_ns());
    serial = atomic_fetch_add(&last, 1) + 1;
    if (of[0]) {
        memmove(out, of, ZC_MARK_TOKEN);
    } else {
        if (getrandom(token, sizeof(token), 0) != sizeof(token))
            token[0] = serial, token[1] = (uint64_t)(uintptr_t)out;
        snprintf(out, ZC_MARK_BYTES, "%016llx%016llx", (unsigned long long)token[0],
                 (unsigned long long)token[1]);
    }
    snprintf(out + ZC_MARK_TOKEN, ZC_MARK_BYTES - ZC_MARK_TOKEN, "-%016llx",
             (unsigned long long)serial);
}

bool zc_mark_same_writer(const char *a, const char *b)
{
    return strlen(a) > ZC_MARK_TOKEN && strncmp(a, b, ZC_MARK_TOKEN + 1) == 0;
}
