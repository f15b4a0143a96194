/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The probe of a new source, which shows that its store evaluates both preconditions of a write.
 *
 * Each probe has an object of its own, because Google limits the rate of writes to one name, and the
 * nodes of a job mount at the same moment. The false If-Match names a version that the probe has
 * replaced, so it is well-formed on every store. The probe cannot show that the store evaluates a
 * precondition atomically with the write.
 */
#include "fs/locks/locks.h"
#include "fs/locks/object.h"

#include "backend/layers/layers.h"
#include "base/text.h"

#include <stdio.h>
#include <string.h>

#define PROBE_NS (20 * ZC_NS_PER_S) /* temporary failures are retried for this long */
#define PROBE_PAUSE_NS ZC_NS_PER_S

struct probe {
    struct zc_backend *be;
    const char *path;
    int64_t until_ns;
    char version[ZC_VERSION_MAX + 1]; /* the last one seen; "": there is no object */
    bool has_mark;
    struct zc_error err;
};

int zc_locks_check_traits(const struct zc_backend *be, struct zc_error *err)
{
    if (be->traits.writes && be->traits.marks && be->traits.flat)
        return 0;
    return zc_error_set(err, -ENOTSUP,
                        "%.300s cannot replace a file on a condition that holds for all machines; "
                        "keep the lock files in an object store",
                        be->url);
}

static void probe_seen(struct zc_req *req)
{
    struct probe *p = req->user;
    snprintf(p->version, sizeof(p->version), "%s", lease_object_version(&req->result));
    if (req->op == ZC_OP_LOOK)
        p->has_mark = req->result.mark && req->result.mark[0];
}

static int probe_send(struct probe *p, struct zc_req *req)
{
    req->path = p->path;
    req->user = p;
    req->deadline_ns = zc_now_ns() + LEASE_REQUEST_NS;
    int r = zc_backend_wait(p->be, req, probe_seen);
    p->err = req->err;
    return r;
}

static int probe_look(struct probe *p)
{
    p->version[0] = '\0';
    int r = probe_send(p, &(struct zc_req){.op = ZC_OP_LOOK});
    return r == -ENOENT ? 0 : r;
}

/* Returns 1 if the store has accepted the write, 0 if it has refused it, or a negative errno. */
static int probe_write(struct probe *p, const char *version)
{
    struct zc_req req = {.version = version};
    zc_mark_new("", req.mark);
    int r = lease_object_prepare_write(&req, NULL);
    p->err = req.err;
    if (r == 0)
        r = probe_send(p, &req);
    zc_cleanup_close(&req.fd);
    if (r == -EEXIST || r == -ESTALE)
        return 0;
    return r < 0 ? r : 1;
}

/* Pauses and returns true if a step with this result should be repeated. */
static bool probe_retries(const struct probe *p, int r)
{
    if (r >= 0 || !zc_error_is_retryable(r) || zc_now_ns() >= p->until_ns)
        return false;
    usleep((useconds_t)((PROBE_PAUSE_NS + zc_jitter(PROBE_PAUSE_NS)) / 1000));
    return true;
}

/* Makes the object have another version than `old`. */
static int probe_advance(struct probe *p, const char *old)
{
    int r = probe_look(p);
    if (r < 0 || strcmp(p->version, old) != 0)
        return r;
    r = probe_write(p, old);
    if (r == 0)
        r = probe_look(p);
    if (r >= 0 && strcmp(p->version, old) == 0)
        return zc_error_set(&p->err, -ENOTSUP,
                            "the store refuses a write although its precondition is true");
    return ZC_MIN(r, 0);
}

/* Moves the object on from the version `old`, and then tries to write over that version. */
static int probe_precondition(struct probe *p, const char *old, const char *name)
{
    int r;
    do
        r = probe_advance(p, old);
    while (probe_retries(p, r));
    if (r < 0)
        return r;
    do
        r = probe_write(p, old);
    while (probe_retries(p, r));
    return r == 1 ? zc_error_set(&p->err, -ENOTSUP, "the store ignores %s", name) : r;
}

/* An object that remains only takes space, so a refusal does not fail the probe. */
static void probe_remove(const struct probe *p)
{
    struct zc_req req;
    int r;
    do {
        req = (struct zc_req){
            .op = ZC_OP_REMOVE, .path = p->path, .deadline_ns = zc_now_ns() + LEASE_REQUEST_NS};
        r = zc_backend_wait(p->be, &req, NULL);
    } while (probe_retries(p, r));
}

int zc_locks_probe(struct zc_backend *be, const char *directory, struct zc_error *err)
{
    char first[ZC_VERSION_MAX + 1], unique[ZC_MARK_BYTES];
    zc_mark_new("", unique);
    zc_autofree char *path = zc_text_format("%s/%.*s.probe", directory, ZC_MARK_TOKEN, unique);
    if (!path)
        return zc_error_set(err, -ENOMEM, "out of memory");
    struct probe p = {.be = be, .path = path, .until_ns = zc_now_ns() + PROBE_NS};
    int r = probe_precondition(&p, "", "If-None-Match");
    memcpy(first, p.version, sizeof(first));
    if (r == 0)
        r = probe_precondition(&p, first, "If-Match");
    if (first[0])
        probe_remove(&p);
    if (r == 0 && !p.has_mark)
        r = zc_error_set(&p.err, -ENOTSUP, "the store does not keep the metadata of objects");
    if (r == -ENOTSUP)
        return zc_error_set(err, r,
                            "%.600s, so lock files cannot exclude other mounts; use "
                            "another store for them",
                            p.err.text);
    if (r < 0)
        return zc_error_set(err, r,
                            "cannot write to %.200s/%s, which keeps the leases of lock "
                            "files: %.600s",
                            be->url, directory, p.err.text);
    return 0;
}
