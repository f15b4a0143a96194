/* SPDX-License-Identifier: Apache-2.0 */
/* The thread that merges a table with its object in the store: it reads the object if its version
 * has changed, and replaces that version by a conditional PUT. */
#include "backend/attrs/persist.h"

#include "backend/attrs/internal.h"
#include "base/log.h"
#include "base/thread.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define PERSIST_PATH ZC_ATTRS_DIRECTORY "/attributes"
#define PERSIST_TICK_NS ZC_NS_PER_S
/* Each save writes the whole object, so a large one collects changes for longer. */
#define PERSIST_URGENT_NS ZC_NS_PER_S
#define PERSIST_RECORD_NS (ZC_NS_PER_S / 16384)
#define PERSIST_LAZY_NS (300 * ZC_NS_PER_S) /* for times that no application has set */
/* The average rate of the saves for set times, which a heartbeat file requests forever. */
#define PERSIST_TIMES_BYTES_PER_S (16 * (int64_t)ZC_KIB)
#define PERSIST_RETRY_MAX_NS (60 * ZC_NS_PER_S)
#define PERSIST_STALL_NS (30 * ZC_NS_PER_S)
#define PERSIST_RACES 10 /* attempts in a row while other mounts replace the object */
#define PERSIST_RACE_PAUSE_NS (100 * ZC_NS_PER_MS) /* per lost race, and at least */

struct zc_attrs_persist {
    struct zc_attrs_persist_config cfg;
    pthread_t thread;

    pthread_mutex_t lock; /* covers the members up to `req`; taken before the backend's locks */
    pthread_cond_t changed;
    bool stopping, in_flight;
    _Atomic bool flushing;
    _Atomic int64_t replaced_ns;   /* see zc_attrs_persist_status */
    unsigned requested, completed; /* count the requested synchronizations */
    struct zc_req req;

    /* The outcome of the last request. */
    int err;
    char seen[ZC_VERSION_MAX + 1];
    uint64_t size;

    /* The remaining members belong to the thread. */
    char version[ZC_VERSION_MAX + 1]; /* that was merged last; "": there is no object */
    bool foreign;                     /* that version has an unknown format, and must stay */
    int64_t loaded_ns, save_ns;       /* save_ns: when a save is due, or INT64_MAX */
    int64_t paced_ns;                 /* no save for set times is due before this time */
    int64_t retry_ns, retry_delay_ns; /* 0 unless the last synchronization has failed */
};

/* ------------------------------------------------------------------ requests */

static int persist_data(struct zc_req *req, const void *bytes, size_t n)
{
    return zc_buf_add(req->user, bytes, n);
}

static void persist_done(struct zc_req *req, int err)
{
    struct zc_attrs_persist *p = zc_container_of(req, struct zc_attrs_persist, req);
    pthread_mutex_lock(&p->lock);
    if (err == 0 && req->op != ZC_OP_GET) {
        snprintf(p->seen, sizeof(p->seen), "%s", req->result.attr.version);
        p->size = req->result.attr.size;
    }
    p->err = err;
    p->in_flight = false;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->lock);
}

/* Sends a request for the object and waits for it. Unlike zc_backend_wait, it can be cancelled. */
static int persist_call(struct zc_attrs_persist *p, const struct zc_req *req)
{
    pthread_mutex_lock(&p->lock);
    p->req = *req;
    p->req.path = PERSIST_PATH;
    p->req.stall_ns = PERSIST_STALL_NS;
    p->req.done = persist_done;
    p->req.cancelled = p->stopping;
    p->in_flight = true;
    pthread_mutex_unlock(&p->lock);
    zc_backend_submit(p->cfg.be, &p->req);
    pthread_mutex_lock(&p->lock);
    while (p->in_flight)
        pthread_cond_wait(&p->changed, &p->lock);
    pthread_mutex_unlock(&p->lock);
    return p->err;
}

/* Merges the version that the last STAT has found. */
static int persist_read(struct zc_attrs_persist *p)
{
    zc_autobuf struct zc_buf bytes = {0};
    const struct zc_req get = {.op = ZC_OP_GET,
                               .version = p->seen,
                               .len = p->size,
                               .size = p->size,
                               .data = persist_data,
                               .user = &bytes};
    bool fits = p->size <= ATTRS_OBJECT_MAX;
    int r = fits && p->size ? persist_call(p, &get) : 0;
    if (r < 0)
        return r;
    /* Another client may have put back an older copy, or a damaged one. The writer of a full object
     * may have evicted records, so only executable files count as missing from it. */
    bool full = bytes.len >= ZC_ATTRS_KEPT * ATTRS_RECORD_BYTES;
    if (fits && attrs_has_known_format(bytes.p, bytes.len))
        attrs_mark_unsaved(p->cfg.table, full ? ZC_ATTRS_EXECUTABLE : ATTRS_FLAGS | ATTRS_OWN);
    r = fits ? attrs_decode(p->cfg.table, bytes.p, bytes.len, true) : -EFBIG;
    memcpy(p->version, p->seen, sizeof(p->version));
    p->foreign = r < 0 && r != -EBADMSG;
    if (p->foreign)
        zc_warn("%s/" PERSIST_PATH " %s, so executable bits and times are neither restored nor "
                "saved; upgrade zcache if a later release wrote it, or else delete it",
                p->cfg.be->url, fits ? "has an unknown format" : "is too large");
    else if (r < 0)
        zc_warn("%s/" PERSIST_PATH " is damaged, so files may lack their executable bits and "
                "times; setting them again replaces it",
                p->cfg.be->url);
    return 0;
}

static int persist_load(struct zc_attrs_persist *p)
{
    const struct zc_req stat = {.op = ZC_OP_STAT, .version = p->version[0] ? p->version : NULL};
    p->loaded_ns = zc_now_ns();
    int r = persist_call(p, &stat);
    if (r == 0 && strcmp(p->seen, p->version) != 0) {
        p->replaced_ns = zc_now_ns();
        r = persist_read(p);
    }
    if (r != -ENOENT)
        return r;
    /* The prefix may have been purged, so a mount that has changed nothing must not write to it. */
    attrs_mark_unsaved(p->cfg.table, ATTRS_OWN);
    p->version[0] = '\0';
    p->foreign = false;
    return 0;
}

static int persist_save(struct zc_attrs_persist *p)
{
    zc_autobuf struct zc_buf bytes = {0};
    zc_autoclose int fd = memfd_create("attributes", MFD_CLOEXEC);
    if (fd < 0)
        return -errno;
    attrs_encode(p->cfg.table, &bytes);
    if (bytes.failed || write(fd, bytes.p, bytes.len) != (ssize_t)bytes.len)
        return -ENOMEM;
    struct zc_req put = {.op = ZC_OP_PUT, .version = p->version, .fd = fd, .len = bytes.len};
    zc_mark_new("", put.mark);
    int r = persist_call(p, &put);
    if (r < 0)
        return r;
    memcpy(p->version, p->seen, sizeof(p->version));
    p->paced_ns = zc_now_ns() + (int64_t)bytes.len * ZC_NS_PER_S / PERSIST_TIMES_BYTES_PER_S;
    return attrs_decode(p->cfg.table, bytes.p, bytes.len, true); /* marks the records as saved */
}

/* ------------------------------------------------------------------ the thread */

static unsigned persist_pending(const struct zc_attrs_persist *p)
{
    unsigned pending = p->cfg.writable ? attrs_pending(p->cfg.table) : 0;
    return p->flushing ? pending : pending & ~ATTRS_RELAYED;
}

static void persist_pause(struct zc_attrs_persist *p, int64_t ns)
{
    pthread_mutex_lock(&p->lock);
    if (!p->stopping)
        zc_cond_wait_until(&p->changed, &p->lock, zc_now_ns() + ns);
    pthread_mutex_unlock(&p->lock);
}

/* The winner of a race has usually saved the records of its whole cluster, so the loser finds
 * nothing left to save. */
static int persist_merge(struct zc_attrs_persist *p, bool saves)
{
    for (int attempt = 1;; attempt++) {
        int r = persist_load(p);
        if (r == 0 && saves && !p->foreign && persist_pending(p))
            r = persist_save(p);
        if (r != -ESTALE && r != -EEXIST && r != -ENOENT)
            return r;
        if (attempt >= PERSIST_RACES && !p->flushing)
            return r;
        /* One mount wins per attempt, so the others pause for the time of a few attempts. */
        int64_t pause_ns = ZC_MAX((zc_now_ns() - p->loaded_ns) / 4, PERSIST_RACE_PAUSE_NS);
        persist_pause(p, zc_jitter(ZC_MIN(attempt, PERSIST_RACES) * pause_ns));
    }
}

static void persist_failed(struct zc_attrs_persist *p, int err)
{
    if (!p->retry_ns && err != -ECANCELED)
        zc_warn("cannot %s %s/" PERSIST_PATH ", so files may lack their executable bits and times "
                "until a retry succeeds: %s",
                p->req.op == ZC_OP_PUT ? "write" : "read", p->cfg.be->url,
                p->req.err.text[0] ? p->req.err.text : strerror(-err));
    p->retry_delay_ns = ZC_MIN(2 * p->retry_delay_ns + PERSIST_TICK_NS, PERSIST_RETRY_MAX_NS);
    p->retry_ns = zc_now_ns() + p->retry_delay_ns;
}

/* Returns for how long records with these flags of ATTRS_PENDING may wait for their save. */
static int64_t persist_delay_ns(const struct zc_attrs_persist *p, unsigned pending, int64_t now_ns)
{
    int64_t urgent_ns = PERSIST_URGENT_NS + p->cfg.table->n * PERSIST_RECORD_NS;
    if (!(pending & ATTRS_URGENT) || p->foreign)
        return PERSIST_LAZY_NS;
    if (pending & ATTRS_PROGRAM)
        return urgent_ns;
    return ZC_MIN(ZC_MAX(urgent_ns, p->paced_ns - now_ns), PERSIST_LAZY_NS);
}

static void persist_step(struct zc_attrs_persist *p, bool requested)
{
    int64_t now_ns = zc_now_ns();
    unsigned pending = persist_pending(p);
    if (pending)
        p->save_ns = ZC_MIN(p->save_ns, now_ns + persist_delay_ns(p, pending, now_ns));
    else
        p->save_ns = INT64_MAX;
    bool saves = requested || now_ns >= p->save_ns;
    bool due = saves || now_ns - p->loaded_ns >= p->cfg.ttl_ns;
    if (!requested && p->retry_ns)
        due = now_ns >= p->retry_ns;
    if (!due)
        return;
    int r = persist_merge(p, saves);
    if (r < 0) {
        persist_failed(p, r);
        return;
    }
    p->retry_ns = p->retry_delay_ns = 0;
    if (saves)
        p->save_ns = INT64_MAX;
}

static void *persist_main(void *arg)
{
    struct zc_attrs_persist *p = arg;
    pthread_mutex_lock(&p->lock);
    while (!p->stopping) {
        unsigned requested = p->requested;
        pthread_mutex_unlock(&p->lock);
        persist_step(p, requested != p->completed);
        pthread_mutex_lock(&p->lock);
        p->completed = requested;
        if (p->requested == requested && !p->stopping)
            zc_cond_wait_until(&p->changed, &p->lock, zc_now_ns() + PERSIST_TICK_NS);
    }
    pthread_mutex_unlock(&p->lock);
    return NULL;
}

static void persist_free(struct zc_attrs_persist *p)
{
    pthread_cond_destroy(&p->changed);
    pthread_mutex_destroy(&p->lock);
    free(p);
}

int zc_attrs_persist_start(const struct zc_attrs_persist_config *cfg, struct zc_attrs_persist **out)
{
    struct zc_attrs_persist *p = malloc(sizeof(*p));
    if (!p)
        return -ENOMEM;
    *p = (struct zc_attrs_persist){.cfg = *cfg, .requested = 1, .save_ns = INT64_MAX};
    pthread_mutex_init(&p->lock, NULL);
    zc_cond_init(&p->changed);
    int r = zc_thread_start(&p->thread, persist_main, p);
    if (r < 0)
        persist_free(p);
    else
        *out = p;
    return r;
}

void zc_attrs_persist_sync(struct zc_attrs_persist *p)
{
    pthread_mutex_lock(&p->lock);
    p->requested++;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->lock);
}

void zc_attrs_persist_flush(struct zc_attrs_persist *p)
{
    if (!p->cfg.writable || zc_attrs_is_empty(p->cfg.table))
        return;
    p->flushing = true;
    zc_attrs_persist_sync(p);
}

struct zc_attrs_persist_status zc_attrs_persist_status(struct zc_attrs_persist *p)
{
    pthread_mutex_lock(&p->lock);
    bool busy = p->completed != p->requested;
    pthread_mutex_unlock(&p->lock);
    unsigned pending = persist_pending(p);
    return (struct zc_attrs_persist_status){.busy = busy,
                                            .unsaved = pending & ATTRS_UNSAVED,
                                            .incomplete = pending & ATTRS_URGENT,
                                            .replaced_ns = p->replaced_ns};
}

void zc_attrs_persist_stop(struct zc_attrs_persist *p)
{
    if (!p)
        return;
    pthread_mutex_lock(&p->lock);
    p->stopping = true;
    if (p->in_flight)
        zc_backend_cancel(p->cfg.be, &p->req);
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->lock);
    pthread_join(p->thread, NULL);
    if (persist_pending(p) & ATTRS_UNSAVED)
        zc_warn("%s/" PERSIST_PATH " lacks the latest executable bits and times; set them again "
                "in the next mount",
                p->cfg.be->url);
    persist_free(p);
}
