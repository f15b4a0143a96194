/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tries again what may succeed later.
 *
 * The layer's copy of a request is sent again and again. A get goes on behind the bytes that its
 * caller has had already. Waiting between attempts is a timer of the network room; nothing blocks.
 *
 * What ends it: time. It runs from the submission, or from the last byte that arrived: a slow get
 * is not cut off, one that stands still is, whether it waits for its turn while nothing comes for
 * others either, for an answer, or for the next attempt. So an attempt is given what is left of it
 * as its stall_ns. A deadline that the caller set is a deadline.
 *
 * Attempts are counted where a person set a number (those that reached the store), and where the
 * store's answers make no sense: these seldom become better by waiting. A get that moved on counts
 * from the start again.
 *
 * A GET that is much slower than GETs that completed meanwhile has a bad connection. It is aborted,
 * which closes that connection, and its remaining range is requested again at once. This is not a
 * failure: it uses no attempt and does not affect the source's health. If the whole store is slow,
 * there is no faster GET to compare with, and nothing is reissued.
 *
 * Words: the first failure of an outage is told when it is tried again, and its end, and what is
 * given up for good says how long it stood still. All else is for who looks for details.
 */
#include "backend/layers/layer.h"
#include "backend/layers/layers.h"

#include "base/backoff.h"
#include "base/log.h"
#include "base/plural.h"
#include "net/client/net.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define RETRY_ODD 10 /* answers without sense, when no number of attempts is set */
#define RETRY_TELL_NS (30 * ZC_NS_PER_S)  /* outages are told no more often than that */
#define RETRY_ASKED_NS (5 * ZC_NS_PER_S)  /* the most that a store's wish adds to a pause */
#define RETRY_STALL_NS (60 * ZC_NS_PER_S) /* the default timeout */
#define RETRY_PROBES 3
#define RETRY_PROBE_NS (10 * ZC_NS_PER_S)         /* no probe begins after that */
#define RETRY_PROBE_BUSY_NS (30 * ZC_NS_PER_S)    /* the same while the store throttles */
#define RETRY_PROBE_PAUSE_NS (250 * ZC_NS_PER_MS) /* first backoff; doubles */
#define RETRY_PROBE_PAUSE_MAX_NS (2 * ZC_NS_PER_S)
#define RETRY_WINDOW_NS (3 * ZC_NS_PER_S) /* over which the rate of a GET is measured */
/* A gap between bytes counts at most this much, because the process may have been stopped. */
#define RETRY_GAP_NS (500 * ZC_NS_PER_MS)
#define RETRY_SLOW 8            /* a GET is slow below this fraction of the usual rate */
#define RETRY_SAMPLE_MIN ZC_MIB /* shorter GETs measure latency instead of the rate */

/* How each operation is tried again. */
static const struct retry_rule {
    const char *name; /* in the log */
    bool resumes;     /* the next attempt asks for the bytes that are missing */
    const char *lost; /* logged when the request is given up; NULL: the caller logs more itself */
} retry_rules[] = {
    [ZC_OP_LIST] = {.name = "list", .lost = "no listing"},
    [ZC_OP_STAT] = {.name = "look at", .lost = "no look at it"},
    [ZC_OP_GET] = {.name = "get", .resumes = true},
    [ZC_OP_LOOK] = {.name = "look at"}, /* for a change, which confirm.c tells of */
    [ZC_OP_KEYS] = {.name = "list", .lost = "no listing"},
    [ZC_OP_UPLOADS] = {.name = "list the uploads of"},
    [ZC_OP_CHECKSUM] = {.name = "get the checksum of"},
    [ZC_OP_LOCATE] = {.name = "locate"},
    /* Stores look into what an attempt without an answer has done. Those that keep marks
       leave that to confirm.c for files: zc_req.lost. */
    [ZC_OP_PUT] = {.name = "write", .lost = "not written"},
    [ZC_OP_APPEND] = {.name = "append to", .lost = "not appended"},
    [ZC_OP_BEGIN] = {.name = "write", .lost = "not written"},
    [ZC_OP_PART] = {.name = "write", .lost = "not written"},
    [ZC_OP_FINISH] = {.name = "write", .lost = "not written"},
    [ZC_OP_ABORT] = {.name = "give up", .lost = "an unfinished upload may be left"},
    [ZC_OP_REMOVE] = {.name = "remove", .lost = "not removed"},
    [ZC_OP_MKDIR] = {.name = "make", .lost = "not made"},
    [ZC_OP_RENAME] = {.name = "rename", .lost = "not renamed"},
    [ZC_OP_COPY] = {.name = "copy", .lost = "not copied"},
    [ZC_OP_SET] = {.name = "change", .lost = "attributes not set"},
};
static_assert(ZC_ARRAY_SIZE(retry_rules) == ZC_OP_N, "every operation has a rule");

struct retry {
    struct zc_layer layer;
    struct zc_retry_config cfg;
    _Atomic uint64_t failures;     /* changed under the lock, as the rest of the health */
    struct zc_retry_health health; /* all but the failures */
    int64_t told_ns;               /* when a person was told of an outage, under the lock as well */
    bool told;                     /* of this one */
    _Atomic uint64_t rate;         /* moving average of completed GETs, in bytes per second */
    _Atomic int64_t rate_ns;       /* when the last of them completed */
};

struct retry_req {
    struct zc_layer_req base;
    unsigned attempts;           /* that failed at the store since it last moved on */
    unsigned odd;                /* of these, answers without sense */
    unsigned rounds;             /* attempts of any kind since it last moved on: for the back-off */
    int64_t sent_ns;             /* when the attempt began */
    int64_t since_ns;            /* submission, its turn, or the last byte */
    _Atomic int64_t promoted_ns; /* since when somebody waits; 0: who submitted it, or nobody */
    uint64_t got;                /* bytes of a get that the caller has had */
    int64_t moved_ns;            /* when the last of them came */
    uint64_t got_before;         /* and when the attempt began */
    int theirs;                  /* what the caller's data() returned */
    bool lost;                   /* perhaps the store has done what an earlier attempt asked for */
    struct zc_error last;        /* of the attempt before this one */
    int64_t window_ns;           /* time over which window_bytes arrived */
    uint64_t window_bytes;
    bool slow; /* this attempt is being aborted, in order to reissue the rest */
};

bool zc_error_is_retryable(int err)
{
    return err == -EAGAIN || err == -ETIMEDOUT || err == -ECONNREFUSED || err == -ECONNRESET ||
           err == -EHOSTUNREACH || err == -EBADMSG || err == -EREMOTE || err == -EKEYEXPIRED;
}

static struct retry *retry_of(const struct zc_layer_req *base)
{
    return zc_container_of(base->layer, struct retry, layer);
}

static struct retry_req *retry_req_of(struct zc_layer_req *base)
{
    return zc_container_of(base, struct retry_req, base);
}

static int64_t retry_stall_ns(const struct retry_req *req)
{
    const struct zc_req *o = req->base.outer;
    int64_t ns = retry_of(&req->base)->cfg.deadline_ns;
    if (ns == ZC_STALL_UNLIMITED && o->op >= ZC_OP_WRITES) /* an unmount may wait for a write */
        ns = RETRY_STALL_NS;
    return o->stall_ns ? o->stall_ns : ns;
}

static int64_t retry_give_up_ns(const struct retry_req *req)
{
    const struct zc_req *o = req->base.outer;
    int64_t since = ZC_MAX(req->since_ns, atomic_load(&req->promoted_ns));
    since = ZC_MAX(since, zc_backend_paused_until(&req->base.layer->be));
    int64_t still = since + retry_stall_ns(req);
    return o->deadline_ns ? ZC_MIN(o->deadline_ns, still) : still;
}

/* ---- the end ---- */

/* Says what the last failure was, and that the request is given up. */
static void retry_give_up(struct retry_req *req, int err, const struct zc_error *why)
{
    const char *lost = retry_rules[req->base.in.op].lost;
    zc_error_set(&req->base.in.err, err,
                 "%.850s; given up after %.1f s without progress (attempts: %u)",
                 why->text[0] ? why->text : strerror(-err),
                 (double)(zc_now_ns() - req->since_ns) / ZC_NS_PER_S, ZC_MAX(req->rounds, 1u));
    if (lost)
        zc_warn("%s/%s: %s: %s", req->base.layer->be.url, req->base.in.path, lost,
                req->base.in.err.text);
}

static void retry_fail(struct retry_req *req, int err)
{
    /* An attempt that time ran out on tells less than the one before it. */
    bool before = err == -ETIMEDOUT && req->last.code && zc_now_ns() >= retry_give_up_ns(req);
    struct zc_error why = before ? req->last : req->base.in.err;
    if (before)
        err = req->last.code;
    req->base.in.err = why;
    /* Stores that keep marks tell it themselves. */
    if (!req->base.layer->inner->traits.marks)
        req->base.in.lost = req->lost || (zc_error_is_retryable(err) && err != -ECONNREFUSED &&
                                          err != -EHOSTUNREACH);
    if (zc_error_is_retryable(err)) {
        if (req->theirs == 0)
            retry_give_up(req, err, &why);
        zc_stat_count(&req->base.layer->be.stats->errors, 1);
    }
    zc_layer_end(&req->base, err);
}

/* ---- health ---- */

/* An attempt ended. Any answer of the store will do: what there is not, or is refused, is its own
   affair. */
static void retry_note(struct retry *r, int err, const struct zc_error *why)
{
    bool bad = zc_error_is_retryable(err);
    bool over = false;
    uint64_t n = 0;
    int64_t since = 0;
    if (!bad && (err == -ECANCELED || atomic_load(&r->failures) == 0))
        return;
    pthread_mutex_lock(&r->layer.lock);
    if (!bad) {
        n = atomic_exchange(&r->failures, 0);
        over = r->told;
        since = r->health.since_ns;
        r->told = false;
    } else {
        if (atomic_fetch_add(&r->failures, 1) == 0)
            r->health.since_ns = zc_now_ns();
        snprintf(r->health.text, sizeof(r->health.text), "%.599s",
                 why && why->text[0] ? why->text : strerror(-err));
    }
    if (err == -EREMOTE) {
        zc_stat_count(&r->layer.be.stats->foreign_responses, 1);
        r->health.foreign_ns = zc_now_ns();
        strcpy(r->health.foreign_text, r->health.text);
    }
    pthread_mutex_unlock(&r->layer.lock);
    if (over)
        zc_warn("%s answers again, after %" PRIu64 " failure%s in %.1f s", r->layer.be.url, n,
                zc_plural(n), (double)(zc_now_ns() - since) / ZC_NS_PER_S);
}

/* ---- attempts ---- */

static void retry_submit(struct zc_layer_req *base)
{
    struct retry_req *req = retry_req_of(base);
    req->got_before = req->got;
    req->slow = false;
    req->window_ns = 0;
    req->window_bytes = 0;
    base->in.pause_ns = 0;
    base->in.after_timeout |= base->in.silence.timed_out;
    base->in.silence = (struct zc_silence){0};
    req->sent_ns = zc_now_ns();
    base->in.stalled_ns = base->in.after_timeout ? req->sent_ns - req->since_ns : 0;
    base->in.stall_ns = ZC_MAX(retry_give_up_ns(req) - req->sent_ns, (int64_t)1);
    if (retry_rules[base->in.op].resumes) {
        base->in.off = base->outer->off + req->got;
        base->in.len = base->outer->len - req->got;
    }
    zc_backend_submit(base->layer->inner, &base->in);
}

static int64_t retry_backoff(struct retry_req *req)
{
    struct retry *r = retry_of(&req->base);
    int64_t delay = zc_jitter(zc_backoff_ns(r->cfg.base_ns, r->cfg.cap_ns, req->rounds - 1) + 1);
    int64_t paused_ns = zc_backend_paused_until(&r->layer.be) - zc_now_ns();
    if (paused_ns > 0 && req->base.in.err.code == -EAGAIN)
        return paused_ns + delay;
    return ZC_MAX(delay, ZC_MIN(req->base.in.pause_ns, delay + RETRY_ASKED_NS));
}

/* Does nobody want the answer any more? */
static bool retry_is_over(const struct retry_req *req)
{
    const struct zc_req *in = &req->base.in;
    return atomic_load(&in->cancelled) || atomic_load(&in->recalled);
}

/* Is another attempt allowed after this failure? *delay_ns: when. */
static bool retry_again(struct retry_req *req, int err, int64_t *delay_ns)
{
    struct retry *r = retry_of(&req->base);
    int64_t now = zc_now_ns();
    if (req->theirs || !zc_error_is_retryable(err) || retry_is_over(req))
        return false;
    /* The first attempt may wait for its turn for long, as long as others get theirs. */
    if (req->rounds == 0)
        req->since_ns = ZC_MAX(req->since_ns, atomic_load(&req->base.in.begun_ns));
    req->since_ns = ZC_MIN(req->since_ns + req->base.in.silence.excused_ns, now);
    if (req->base.in.progress)
        req->since_ns = ZC_MAX(req->since_ns, req->base.in.progress->last_ns);
    if (req->got > req->got_before) {
        req->attempts = req->odd = req->rounds = 0;
        req->since_ns = ZC_MAX(req->since_ns, req->moved_ns);
        if (req->got == req->base.outer->len)
            return false; /* there is nothing left to ask for */
    }
    req->rounds++;
    req->attempts += err != -ECONNREFUSED && err != -EHOSTUNREACH;
    req->odd += err == -EBADMSG;
    if (r->cfg.attempts ? req->attempts >= r->cfg.attempts : req->odd >= RETRY_ODD)
        return false;
    int64_t left = retry_give_up_ns(req) - now;
    if (left <= r->cfg.base_ns)
        return false;
    /* No time is given away: what comes back just before the end is still found. */
    *delay_ns = retry_backoff(req);
    if (*delay_ns >= left)
        *delay_ns = zc_jitter(left);
    return true;
}

static void retry_tell(struct retry_req *req, int err, int64_t delay_ns)
{
    struct retry *r = retry_of(&req->base);
    struct zc_error *why = &req->base.in.err;
    int64_t now = zc_now_ns();
    pthread_mutex_lock(&r->layer.lock);
    bool tell = !r->told && (!r->told_ns || now - r->told_ns >= RETRY_TELL_NS);
    if (tell) {
        r->told = true;
        r->told_ns = now;
    }
    pthread_mutex_unlock(&r->layer.lock);
    if (!why->text[0])
        zc_error_set(why, err, "%s: %s", r->layer.be.url, strerror(-err));
    /* An outer layer may have subtracted its own waits from an unlimited timeout. */
    if (tell && retry_give_up_ns(req) - now > ZC_STALL_UNLIMITED / 2)
        zc_warn("%s; retrying until the store responds", why->text);
    else if (tell)
        zc_warn("%s; retrying for up to %.0f s without progress", why->text,
                (double)(retry_give_up_ns(req) - now) / ZC_NS_PER_S);
    else
        zc_debug("%s; retrying in %.3f s", why->text, (double)delay_ns / ZC_NS_PER_S);
}

/* ---- slow connections ---- */

/* Adds a successful attempt to the source's usual rate. Concurrent updates may lose a sample. */
static void retry_sample_rate(const struct retry_req *req)
{
    struct retry *r = retry_of(&req->base);
    uint64_t bytes = req->got - req->got_before;
    if (req->base.in.op != ZC_OP_GET || bytes < RETRY_SAMPLE_MIN)
        return;
    int64_t now = zc_now_ns();
    int64_t took_ns = now - ZC_MAX(req->sent_ns, atomic_load(&req->base.in.begun_ns));
    uint64_t rate = (uint64_t)((double)bytes * ZC_NS_PER_S / (double)ZC_MAX(took_ns, (int64_t)1));
    uint64_t usual = atomic_load(&r->rate);
    atomic_store(&r->rate, usual ? (3 * usual + rate) / 4 : rate);
    atomic_store(&r->rate_ns, now);
}

/* Accounts for n bytes that arrived after a gap. Returns true if the GET should be reissued. */
static bool retry_is_slow(struct retry_req *req, size_t n, int64_t gap_ns)
{
    struct retry *r = retry_of(&req->base);
    req->window_ns += ZC_MIN(gap_ns, RETRY_GAP_NS);
    req->window_bytes += n;
    if (req->window_ns < RETRY_WINDOW_NS)
        return false;
    uint64_t bytes = req->window_bytes, left = req->base.outer->len - req->got;
    req->window_ns = 0;
    req->window_bytes = 0;
    uint64_t usual = atomic_load(&r->rate) * (RETRY_WINDOW_NS / ZC_NS_PER_S);
    return r->layer.inner->traits.networked && atomic_load(&r->rate_ns) >= req->sent_ns &&
           bytes < usual / RETRY_SLOW && left > bytes;
}

/* ---- the wrapper ---- */

static void retry_init(struct zc_layer_req *base)
{
    retry_req_of(base)->since_ns = zc_now_ns();
}

static int retry_data(struct zc_layer_req *base, const void *p, size_t n)
{
    struct retry_req *req = retry_req_of(base);
    int64_t now = zc_now_ns(), gap_ns = req->got > req->got_before ? now - req->moved_ns : 0;
    req->got += n;
    req->moved_ns = now;
    req->theirs = base->outer->data(base->outer, p, n);
    if (req->theirs || base->in.op != ZC_OP_GET)
        return req->theirs;
    req->slow = req->slow || retry_is_slow(req, n, gap_ns);
    return req->slow ? -ECANCELED : 0;
}

/* Each attempt, for --log-level debug. */
static void retry_trace(const struct retry_req *req, int err)
{
    const struct zc_req *in = &req->base.in;
    char bytes[64] = "";
    if (in->op == ZC_OP_GET)
        snprintf(bytes, sizeof(bytes), " [%" PRIu64 ", %" PRIu64 ")", in->off, in->off + in->len);
    zc_debug("%s %s/%s%s: %s, %.1f ms", retry_rules[in->op].name, req->base.layer->be.url, in->path,
             bytes, err ? strerror(-err) : "done", (double)(zc_now_ns() - req->sent_ns) / 1e6);
}

static void retry_done(struct zc_layer_req *base, int err)
{
    struct retry_req *req = retry_req_of(base);
    struct retry *r = retry_of(base);
    bool cancelled = atomic_load(&base->outer->cancelled);
    int64_t delay;
    if (zc_log_level_now >= ZC_LOG_DEBUG)
        retry_trace(req, err);
    if (err == 0) {
        if (!base->in.result.answered_locally)
            retry_note(r, 0, NULL);
        retry_sample_rate(req);
        zc_layer_end(base, 0);
        return;
    }
    if (req->slow && req->theirs == 0 && !retry_is_over(req)) {
        zc_stat_count(&r->layer.be.stats->reissued, 1);
        req->attempts = req->odd = req->rounds = 0;
        req->since_ns = req->moved_ns;
        zc_layer_wait(base, 0, retry_submit);
        return;
    }
    bool shows_health = zc_error_is_retryable(err) || !base->in.result.answered_locally;
    if (req->theirs == 0 && !cancelled && shows_health)
        retry_note(r, err, &base->in.err);
    if (base->in.lost) { /* confirm.c looks what has become of it */
        zc_layer_end(base, err);
        return;
    }
    if (!retry_again(req, err, &delay)) {
        retry_fail(req, retry_is_over(req) && zc_error_is_retryable(err) ? -ECANCELED : err);
        return;
    }
    zc_stat_count(&r->layer.be.stats->retries, 1);
    retry_tell(req, err, delay);
    req->last = base->in.err;
    req->last.code = err;
    req->lost = req->lost || (err != -ECONNREFUSED && err != -EHOSTUNREACH);
    base->in.crc32c[0] = '\0'; /* the file may have changed */
    zc_layer_wait(base, delay, retry_submit);
}

/* One that waits for its next attempt goes on waiting: the store is in trouble. */
static void retry_promote(struct zc_layer_req *base)
{
    atomic_store(&retry_req_of(base)->promoted_ns, zc_now_ns());
}

/* Who mounts and is kept from it by his own limit is told which one that is. */
static void retry_probe_late(const struct retry *r, int e, int64_t took_ns, struct zc_error *err)
{
    if (!err || (e != -ETIMEDOUT && e != -EAGAIN) || took_ns < r->cfg.deadline_ns)
        return;
    size_t n = strlen(err->text);
    snprintf(err->text + n, sizeof(err->text) - n, "; given up after %.1f s (--read-timeout)",
             (double)took_ns / ZC_NS_PER_S);
}

/* A wrong endpoint must not take a minute to show itself. But a store that throttles (-EAGAIN) is
   the right one, and is busy when many nodes mount at the same time. */
static bool retry_probe_again(const struct retry *r, int e, unsigned attempts, int64_t took_ns)
{
    if (!zc_error_is_retryable(e) || took_ns >= r->cfg.deadline_ns ||
        zc_backend_paused_until(&r->layer.be) > zc_now_ns())
        return false;
    if (e == -EAGAIN && (!r->cfg.attempts || attempts < r->cfg.attempts))
        return took_ns < RETRY_PROBE_BUSY_NS;
    return attempts < RETRY_PROBES && took_ns < RETRY_PROBE_NS;
}

static int retry_probe(struct zc_layer *layer, struct zc_error *err)
{
    struct retry *r = zc_container_of(layer, struct retry, layer);
    int64_t began = zc_now_ns();
    unsigned attempts = 0;
    int e;
    for (unsigned i = 0;; i++) {
        e = zc_backend_probe(layer->inner, err);
        retry_note(r, e, err);
        attempts += e != -EAGAIN || r->cfg.attempts;
        if (!retry_probe_again(r, e, attempts, zc_now_ns() - began))
            break;
        int64_t pause = zc_backoff_ns(RETRY_PROBE_PAUSE_NS, RETRY_PROBE_PAUSE_MAX_NS, i);
        int64_t ns = pause + zc_jitter(pause);
        nanosleep(&(struct timespec){ns / ZC_NS_PER_S, ns % ZC_NS_PER_S}, NULL);
        zc_stat_count(&layer->be.stats->retries, 1);
    }
    retry_probe_late(r, e, zc_now_ns() - began, err);
    return e;
}

static const struct zc_layer_ops retry_ops = {
    .name = "retry",
    .size = sizeof(struct retry),
    .req_size = sizeof(struct retry_req),
    .init = retry_init,
    .begin = retry_submit,
    .data = retry_data,
    .done = retry_done,
    .promote = retry_promote,
    .probe = retry_probe,
};

void zc_retry_get_health(struct zc_backend *be, struct zc_retry_health *out)
{
    struct zc_layer *layer = zc_container_of(be, struct zc_layer, be);
    while (layer->ops != &retry_ops && layer->inner->layer > 0)
        layer = zc_container_of(layer->inner, struct zc_layer, be);
    assert(layer->ops == &retry_ops);
    struct retry *r = zc_container_of(layer, struct retry, layer);
    pthread_mutex_lock(&r->layer.lock);
    *out = r->health;
    out->failures = atomic_load(&r->failures);
    pthread_mutex_unlock(&r->layer.lock);
}

int zc_retry_new(struct zc_backend *inner, struct zc_net *net, const struct zc_retry_config *cfg,
                 struct zc_backend **out)
{
    struct retry *r = zc_layer_new(&retry_ops, inner, net);
    if (!r)
        return -ENOMEM;
    r->cfg.attempts = cfg->attempts;
    /* Few attempts must outlast a store that is busy: the pause of AWS's tools, which the number
       was meant for. */
    int64_t base_ns = cfg->attempts ? ZC_NS_PER_S : 50 * ZC_NS_PER_MS;
    r->cfg.base_ns = cfg->base_ns ? cfg->base_ns : base_ns;
    r->cfg.cap_ns = cfg->cap_ns ? cfg->cap_ns : 5 * ZC_NS_PER_S;
    r->cfg.deadline_ns =
        cfg->deadline_ns ? ZC_MIN(cfg->deadline_ns, ZC_STALL_UNLIMITED) : RETRY_STALL_NS;
    *out = &r->layer.be;
    return 0;
}
