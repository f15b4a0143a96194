/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fill thread, which makes the cache match the layout. A pass lists the pinned paths, retains
 * this node's pieces, and downloads the missing ones with a warm job, which asks peers first.
 *
 * A pass runs when the layout changes, when retained data is lost, after an incomplete pass, and
 * periodically to find new files. If the pins outgrow the cache, the oldest rules get the space.
 */
#include "control/fleet/pins/internal.h"

#include "base/units.h"
#include "control/fleet/warm.h"

#include <errno.h>
#include <string.h>

#define FILL_PERIOD_NS (600 * ZC_NS_PER_S)
#define FILL_RETRY_NS (100 * ZC_NS_PER_MS) /* doubles with each retry */
#define FILL_RETRIES_MAX 13U
#define FILL_ERROR_RETRIES 3 /* before a pin with an error counts as failed */
#define FILL_QUIET_RETRIES                                                                         \
    8                 /* the same without an error, as when chunks are still being recorded */
#define FILL_PAUSE 10 /* losses make the thread plan for at most a tenth of the time */
#define FILL_POLL_MS 200

/* This node's share of one rule. */
struct share {
    struct pass *pass;
    const json_t *rule;
    struct pin_walk walk;
    size_t first, end; /* its range in pass.pieces */
    uint64_t bytes, cached;
    uint64_t charge, shortfall; /* the space that it got, and that it did not get */
    bool unlisted;              /* a listing has failed */
    bool downloads;             /* this pass has to download some of it */
    struct zc_error err;
};

struct pass {
    struct zc_pins *p;
    uint64_t generation;
    char self[PIN_NODE_SIZE];
    uint64_t space;  /* bytes that may still be retained */
    bool overflowed; /* an earlier rule did not fit */
    struct pin_pieces pieces;
};

static bool pass_is_cancelled(const struct pass *pass)
{
    return pass->p->stopped || pass->p->generation != pass->generation;
}

/* ------------------------------------------------------------------ planning */

static int share_add(void *user, const char *node, const struct zc_retained *piece, uint64_t charge)
{
    struct share *s = user;
    if (pass_is_cancelled(s->pass))
        return -ECANCELED;
    if (strcmp(node, s->pass->self) != 0)
        return 0;
    s->bytes += piece->bytes;
    if (s->pass->overflowed) /* the earlier rule that covers the piece may not have paid for it */
        charge = zc_retained_charge(piece);
    if (s->charge + charge > s->pass->space) {
        s->shortfall += charge;
        return 0;
    }
    s->charge += charge;
    return pin_pieces_add(&s->pass->pieces, piece);
}

/* Falls back to the pieces of the previous pass, so that an outage of the store releases nothing. */
static int share_restore(struct share *s)
{
    struct pin_pieces *pieces = &s->pass->pieces;
    pieces->n = s->first;
    s->bytes = s->charge = s->shortfall = 0;
    int r = pin_storage_copy(s->pass->p, pin_rule_tag(s->rule), pieces);
    for (size_t i = s->first; i < pieces->n; i++) {
        s->bytes += pieces->at[i].bytes;
        s->charge += zc_retained_charge(&pieces->at[i]);
    }
    return r;
}

static int share_plan(struct share *s, struct pass *pass, const json_t *layout, size_t index)
{
    char size[24];
    *s = (struct share){.pass = pass,
                        .rule = json_array_get(layout, index),
                        .walk = {.layout = layout, .index = index, .replica = share_add, .user = s},
                        .first = pass->pieces.n};
    int r = pin_walk(pass->p, &s->walk, &s->err);
    if (pass_is_cancelled(pass))
        return -ECANCELED;
    s->unlisted = r < 0 && r != -ENOENT;
    r = s->unlisted ? share_restore(s) : 0;
    if (s->shortfall)
        zc_error_set(&s->err, -ENOSPC, "the cache is short of %s: unpin data, %s",
                     zc_format_size(s->shortfall, size, sizeof(size)),
                     pin_space_remedy(pin_is_disk_limited(pass->p)));
    s->end = pass->pieces.n;
    pass->space -= ZC_MIN(pass->space, s->charge);
    pass->overflowed = pass->overflowed || s->shortfall;
    return r;
}

/* ------------------------------------------------------------------ downloading */

/* Updates s->cached. Returns true if all retained pieces of the share are resident. */
static bool share_measure(struct share *s)
{
    uint64_t retained = 0;
    s->cached = 0;
    for (size_t i = s->first; i < s->end; i++) {
        retained += s->pass->pieces.at[i].bytes;
        s->cached += zc_cache_piece_bytes(s->pass->p->cache, &s->pass->pieces.at[i]);
    }
    return s->cached == retained;
}

static bool share_is_complete(const struct share *s)
{
    return !s->err.code && s->cached == s->bytes;
}

static void share_report(const struct share *s, const char *state)
{
    char id[PIN_ID_SIZE];
    struct zc_pins *p = s->pass->p;
    json_t *report = json_pack("{s:s s:o}", "state", state, "error", zc_json_string(s->err.text));
    pin_json_set(report, "generation", s->pass->generation);
    pin_json_set(report, "files", s->walk.files);
    pin_json_set(report, "bytes", s->walk.bytes);
    pin_json_set(report, "assigned_bytes", s->bytes);
    pin_json_set(report, "cached_bytes", s->cached);
    pin_json_set(report, "reserved_bytes", s->charge);
    zc_links_json(report, &s->walk.links);
    pthread_mutex_lock(&p->lock);
    json_object_set_new(p->reports, pin_rule_id(s->rule, id), report);
    pthread_mutex_unlock(&p->lock);
}

static bool fill_wants(void *user, struct zc_objid id, uint64_t off)
{
    return zc_cache_retains(user, id, off);
}

static void share_download(struct share *s)
{
    struct zc_pins *p = s->pass->p;
    const char *path = zc_json_text(s->rule, "path");
    const struct zc_warm_part part = {.mine = fill_wants,
                                      .user = p->cache,
                                      .piece = zc_cache_piece_size(p->cache),
                                      .retained = true};
    struct zc_warm_stats stats = {0};
    struct zc_warm *job;
    uint64_t before = s->cached;
    int r = zc_warm_start(p->vfs, &path, 1, 0, &part, p->mark, &job);
    if (r < 0) {
        zc_error_set(&s->err, r, "cannot start the download: %s", strerror(-r));
        return;
    }
    while (!stats.finished && !pass_is_cancelled(s->pass)) {
        zc_warm_poll(job, FILL_POLL_MS, &stats);
        s->cached = ZC_MIN(before + stats.bytes_done - stats.bytes_hit, s->bytes);
        share_report(s, "filling");
    }
    zc_warm_end(job);
    p->mark = stats.mark;
    if (!share_measure(s) && stats.failed)
        zc_error_set(&s->err, -EIO, "%s", stats.error);
    if (s->cached > before)
        p->retries = 0;
}

/* Reports the result of the pass. Returns true if another pass should follow soon. */
static bool share_conclude(struct share *s)
{
    unsigned retries = s->pass->p->retries;
    if (share_is_complete(s)) {
        /* A staged file may be about to be promoted, or may stay open for days. */
        share_report(s, s->walk.staged && retries < FILL_ERROR_RETRIES ? "filling" : "complete");
        return s->walk.staged > 0;
    }
    if (!s->err.code && retries >= FILL_QUIET_RETRIES)
        zc_error_set(&s->err, -ENOSPC,
                     "the cache does not keep the data: check for a full or failing disk");
    share_report(s, s->err.code && retries >= FILL_ERROR_RETRIES ? "failed" : "filling");
    return true;
}

/* Returns true if another pass should follow soon. */
static bool pass_run(struct pass *pass, const json_t *layout)
{
    struct zc_pins *p = pass->p;
    size_t n = json_array_size(layout);
    int64_t began = zc_now_ns();
    bool again = false;
    zc_autofree struct share *shares = calloc(n + 1, sizeof(*shares));
    int r = shares ? 0 : -ENOMEM;
    for (size_t i = 0; i < n && r == 0; i++)
        r = share_plan(&shares[i], pass, layout, i);
    if (r < 0 || pin_storage_retain(p, &pass->pieces, pass->generation) < 0)
        return true;
    p->pass_earliest_ns = began + ZC_MIN(FILL_PAUSE * (zc_now_ns() - began), FILL_PERIOD_NS);
    for (struct share *s = shares; s < shares + n; s++) {
        s->downloads = !share_measure(s) && !s->unlisted;
        if (s->downloads)
            share_report(s, "filling");
        else
            again |= share_conclude(s);
    }
    for (struct share *s = shares; s < shares + n && !pass_is_cancelled(pass); s++) {
        if (s->downloads) {
            share_download(s);
            again |= share_conclude(s);
        }
    }
    return again;
}

static bool fill_is_due(const struct zc_pins *p)
{
    int64_t now = zc_now_ns();
    return p->generation != p->pass_generation || now >= p->pass_due_ns ||
           (zc_cache_retain_losses(p->cache) != p->pass_losses && now >= p->pass_earliest_ns);
}

void pin_fill_run(struct zc_job *job, bool ending)
{
    struct zc_pins *p = zc_container_of(job, struct zc_pins, fill);
    if (ending || p->stopped || !fill_is_due(p))
        return;
    struct zc_cluster_node self = pin_self(p);
    struct pass pass = {.p = p, .space = zc_cache_retain_limit(p->cache)};
    pin_node_id(&self, pass.self);
    pthread_mutex_lock(&p->lock);
    pass.generation = p->generation;
    json_auto_t *layout = json_deep_copy(p->layout);
    pthread_mutex_unlock(&p->lock);
    if (!layout)
        return;
    if (pass.generation != p->pass_generation)
        p->retries = 0;
    p->pass_generation = pass.generation;
    p->pass_losses = zc_cache_retain_losses(p->cache);
    bool again = pass_run(&pass, layout);
    free(pass.pieces.at);
    int64_t pause = again ? ZC_MIN(FILL_RETRY_NS << p->retries, FILL_PERIOD_NS) : FILL_PERIOD_NS;
    p->retries = again ? ZC_MIN(p->retries + 1, FILL_RETRIES_MAX) : 0;
    p->pass_due_ns = zc_now_ns() + pause;
    if (again)
        zc_worker_post(&p->filler, job, p->pass_due_ns);
}
