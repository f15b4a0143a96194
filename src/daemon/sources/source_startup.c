/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and mounting the sources when a daemon starts.
 *
 * A new mount probes every store first, so that a mistake fails the command. So does an upgrade for
 * the sources of the plan, because the old daemon keeps serving meanwhile. All other sources are
 * opened lazily, without a request. Applications are blocked while the keeper holds their mount, so
 * one slow or refusing store must not delay the others.
 */
#include "daemon/sources/source_startup.h"

#include "base/json.h"
#include "base/log.h"
#include "base/thread.h"
#include "daemon/ctl_body.h"
#include "daemon/locks.h"
#include "daemon/sources/manifest_loader.h"
#include "daemon/sources/source_record.h"

#include <errno.h>
#include <string.h>

/* One source to open: either `plan` or `entry` is set. */
struct startup_source {
    struct zc_daemon *d;
    struct zc_plan_source *plan;
    const json_t *record; /* the source record, or NULL */
    const json_t *entry;  /* an element of the record's "added" */
    bool removed;         /* the record lists the plan's source as removed */
    struct zc_daemon_source *opened;
    int r;
    struct zc_error err;
};

/* Opens a source that an earlier daemon added. Its options may inherit different defaults from this
 * daemon. It must still be the same data, because applications have its files open. */
static int startup_restore(struct startup_source *s)
{
    zc_autobody struct zc_ctl_body req = {0};
    json_t *more = json_object_get(s->entry, "more_options");
    if (json_object_size(more) &&
        json_object_update(zc_json_at(s->entry, "request.options"), more) < 0)
        return zc_error_set(&s->err, -EINVAL, "its options cannot be restored");
    zc_autofree char *body = json_dumps(json_object_get(s->entry, "request"), 0);
    int r = zc_ctl_body_parse(ZC_CTL_SOURCE_ADD, body, body ? strlen(body) : 0, &req, &s->err);
    if (r == 0)
        r = zc_daemon_source_open_added(s->d, &req, s->record, &s->opened, &s->err);
    if (r < 0)
        return r;
    json_auto_t *identity = zc_json_string(s->opened->identity);
    if (json_equal(identity, json_object_get(s->entry, "identity")))
        return 0;
    r = zc_error_set(&s->err, -EINVAL, "it was %.300s, and would become %.300s",
                     zc_json_text(s->entry, "identity"), s->opened->identity);
    zc_daemon_source_close(zc_steal_ptr(&s->opened));
    return r;
}

/* Without the record, an upgrade could change a source's commit under running applications. */
static bool startup_lacks_commit(const struct startup_source *s)
{
    return s->d->handover_fd && !s->d->cfg->kept && s->plan->src.revision &&
           !s->plan->src.commit[0];
}

/* An upgrade lists what the cache will lack while the old daemon still serves. */
static int startup_probe(struct startup_source *s)
{
    int r = zc_daemon_source_open(s->d, s->plan, &s->opened, &s->err);
    if (r < 0 || !s->d->handover_fd || zc_source_record_has_manifest(s->record, s->opened))
        return r;
    return zc_manifest_preload(s->opened, &s->err);
}

static void startup_open_one(void *all, size_t i)
{
    struct startup_source *s = (struct startup_source *)all + i;
    bool lazy = s->removed || (s->d->handover_fd && s->d->cfg->kept);
    if (s->entry)
        s->r = startup_restore(s);
    else if (startup_lacks_commit(s))
        s->r = zc_error_set(&s->err, -EIO,
                            "the commit of %.300s is not recorded next to the control socket: "
                            "check the log, and try again",
                            s->plan->text);
    else if (lazy)
        s->r = zc_daemon_source_open_lazy(s->d, s->plan, &s->opened, &s->err);
    else
        s->r = startup_probe(s);
}

static void startup_log_lost(const char *at, const struct zc_error *why)
{
    zc_err("cannot restore the added source /%.300s: %s; add it again with 'zcache source add'", at,
           why->text);
}

/* Sets d->name and d->configured_sources from the sources of the plan. */
static int startup_describe(struct zc_daemon *d, struct zc_error *err)
{
    const struct zc_plan *p = d->cfg->plan;
    zc_autobuf struct zc_buf name = {0}, lines = {0};
    bool writable = false;
    for (size_t i = 0; i < p->n; i++) {
        const struct zc_daemon_source *s = d->opened[i];
        if (*s->plan->at)
            zc_buf_addf(&name, "%s/%s=", i ? " " : "", s->plan->at);
        zc_buf_adds(&name, s->be->url);
        zc_buf_addf(&lines, "/%s %d %s\n", s->plan->at, s->plan->o.writable, s->identity);
        writable |= s->plan->o.writable;
    }
    if (p->o.writable && !writable) /* no source shows that the mount is writable */
        zc_buf_adds(&lines, "writable\n");
    if (zc_daemon_wants_locks(d))
        zc_buf_adds(&lines, "global-locks\n");
    free(d->name);
    free(d->configured_sources);
    d->name = strdup(p->n && name.p ? name.p : "a mount without configured sources");
    d->configured_sources = strdup(lines.p ? lines.p : "");
    if (name.failed || lines.failed || !d->name || !d->configured_sources)
        return zc_error_set(err, -ENOMEM, "out of memory");
    return 0;
}

int zc_daemon_sources_open(struct zc_daemon *d, struct zc_error *err)
{
    const struct zc_plan *p = d->cfg->plan;
    json_auto_t *record = d->handover_fd ? zc_source_record_read(d->cfg->mountpoint) : NULL;
    const json_t *added = json_object_get(record, "added");
    size_t n = p->n + json_array_size(added);
    zc_autofree struct startup_source *all = calloc(n + 1, sizeof(*all));
    d->opened = calloc(n + 1, sizeof(struct zc_daemon_source *));
    if (!d->opened || !all)
        return zc_error_set(err, -ENOMEM, "out of memory");
    d->n_opened = n;
    for (size_t i = 0; i < p->n; i++) {
        json_auto_t *at = zc_source_record_key(p->s[i]->at);
        zc_source_record_restore_commit(record, p->s[i]);
        all[i] =
            (struct startup_source){.d = d,
                                    .plan = p->s[i],
                                    .record = record,
                                    .removed = zc_json_has(json_object_get(record, "removed"), at)};
    }
    for (size_t i = p->n; i < n; i++)
        all[i] = (struct startup_source){
            .d = d, .record = record, .entry = json_array_get(added, i - p->n)};

    if (n > 0) /* in parallel, so that a slow store costs only its own time */
        zc_thread_each(n, n, startup_open_one, all);

    int r = 0;
    for (size_t i = 0; i < n; i++) {
        d->opened[i] = all[i].opened;
        if (all[i].r == 0)
            d->opened[i]->leaving = all[i].removed;
        else if (all[i].entry && all[i].r != -ECANCELED)
            startup_log_lost(zc_json_text(all[i].entry, "request.path"), &all[i].err);
        else if (r == 0)
            r = zc_error_set(err, all[i].r, "%s", all[i].err.text);
    }
    return r < 0 ? r : startup_describe(d, err);
}

int zc_daemon_sources_reopen(struct zc_daemon *d, struct zc_error *err)
{
    zc_daemon_sources_close_opened(d);
    return zc_daemon_sources_open(d, err);
}

int zc_daemon_sources_mount(struct zc_daemon *d, struct zc_error *err)
{
    for (size_t i = 0; i < d->n_opened; i++) {
        struct zc_daemon_source *s = zc_steal_ptr(&d->opened[i]);
        struct zc_error why = {0};
        if (!s || s->leaving) {
            zc_daemon_source_close(s);
            continue;
        }
        int r = zc_daemon_source_mount(d, s, &why);
        if (r < 0 && !s->own_plan) {
            zc_manifest_loader_stop(s);
            d->opened[i] = s;
            return zc_error_set(err, r, "%s", why.text);
        }
        if (r < 0) {
            startup_log_lost(s->plan->at, &why);
            zc_daemon_source_close(s);
        }
    }
    if (d->handover_fd) /* applications are blocked, so manifests load in the background */
        return 0;
    zc_list_each (struct zc_daemon_source, s, &d->sources, link) {
        int r = zc_daemon_source_wait(d, s, err);
        if (r < 0)
            return r;
    }
    return 0;
}

void zc_daemon_sources_close_opened(struct zc_daemon *d)
{
    for (size_t i = 0; i < d->n_opened; i++)
        zc_daemon_source_close(d->opened[i]);
    free(zc_steal_ptr(&d->opened));
    d->n_opened = 0;
}
