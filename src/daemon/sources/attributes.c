/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of the attribute tables. Only S3 sources have one, and only if a cluster or the
 * store takes its records. */
#include "daemon/sources/attributes.h"
#include "daemon/control/ctl_server.h"
#include "daemon/view/kernel_view.h"

#include "backend/attrs/persist.h"
#include "backend/attrs/recorder.h"
#include "base/log.h"
#include "config/options/clusteropts.h"

#include <errno.h>

#define ATTRIBUTES_WAIT_NS (15 * ZC_NS_PER_S) /* for a silent store */
/* An unmount without unsaved records only checks that the store still has them. */
#define ATTRIBUTES_CHECK_NS (3 * ZC_NS_PER_S)
#define ATTRIBUTES_RACES_NS (300 * ZC_NS_PER_S) /* for an unmount while other mounts save */
#define ATTRIBUTES_POLL_US 2000

static void attributes_announce(void *user, const struct zc_attrs_notice *notice)
{
    const struct zc_daemon *d = user;
    zc_peer_announce_attrs(d->peer, notice);
}

/* A NULL table stands for all. */
static void attributes_merged(void *user, struct zc_attrs *table)
{
    struct zc_daemon *d = user;
    pthread_mutex_lock(&d->sources_lock);
    if (d->applies_attrs) {
        zc_list_each (const struct zc_daemon_source, s, &d->sources, link) {
            if (!table || s->attrs == table)
                zc_vfs_apply_attrs(s->vfs);
        }
    }
    pthread_mutex_unlock(&d->sources_lock);
}

int zc_attributes_start(struct zc_daemon *d, struct zc_state *state)
{
    const struct zc_attrs_hooks hooks = {
        .announce = zc_cluster_wanted(&d->cfg->plan->o) ? attributes_announce : NULL,
        .merged = attributes_merged,
        .user = d};
    d->attrs = zc_attrs_registry_new(&hooks);
    if (d->attrs && state)
        zc_attrs_state(d->attrs, state);
    return d->attrs ? 0 : -ENOMEM;
}

static void attributes_set_applying(struct zc_daemon *d, bool applies)
{
    pthread_mutex_lock(&d->sources_lock);
    d->applies_attrs = applies;
    pthread_mutex_unlock(&d->sources_lock);
}

void zc_attributes_ready(struct zc_daemon *d)
{
    attributes_set_applying(d, true);
    attributes_merged(d, NULL);
}

/* Returns true if the flush that began at since_ns is still worth waiting for. Each new version of
 * the object shows that the store works, and that one of the competing mounts has finished. */
static bool attributes_is_flushing(struct zc_daemon_source *s, int64_t since_ns)
{
    const struct zc_attrs_persist_status status = zc_attrs_persist_status(s->persist);
    int64_t until_ns = since_ns + (status.unsaved ? ATTRIBUTES_WAIT_NS : ATTRIBUTES_CHECK_NS);
    if (status.replaced_ns > since_ns)
        until_ns = ZC_MIN(status.replaced_ns + ATTRIBUTES_WAIT_NS, since_ns + ATTRIBUTES_RACES_NS);
    return status.busy && zc_now_ns() < until_ns;
}

static int attributes_check_saved(struct zc_daemon_source *s, struct zc_error *err)
{
    if (!s->persist || !zc_attrs_persist_status(s->persist).incomplete)
        return 0;
    return zc_error_set(err, -EIO,
                        "%.500s/" ZC_ATTRS_DIRECTORY "/attributes could not be written, so other "
                        "mounts lack executable bits or times that applications have set; the log "
                        "has the cause; set them again in the next mount",
                        s->be->url);
}

/* Flushes all sources at once. It polls, because a source may be removed meanwhile. */
static void attributes_flush_all(struct zc_daemon *d)
{
    int64_t since_ns = zc_now_ns();
    for (bool first = true;; first = false) {
        bool busy = false;
        pthread_mutex_lock(&d->sources_lock);
        zc_list_each (struct zc_daemon_source, s, &d->sources, link) {
            if (s->persist && first)
                zc_attrs_persist_flush(s->persist);
            busy = busy || (s->persist && attributes_is_flushing(s, since_ns));
        }
        pthread_mutex_unlock(&d->sources_lock);
        d->saving_attrs = busy;
        if (!busy)
            return;
        usleep(ATTRIBUTES_POLL_US);
    }
}

void zc_attributes_stop(struct zc_daemon *d)
{
    attributes_set_applying(d, false);
    attributes_flush_all(d);
    pthread_mutex_lock(&d->sources_lock);
    zc_list_each (struct zc_daemon_source, s, &d->sources, link) {
        if (attributes_check_saved(s, &d->lost_attrs) < 0)
            break;
    }
    pthread_mutex_unlock(&d->sources_lock);
}

void zc_attributes_reload(struct zc_daemon *d, const json_t *identities)
{
    int64_t until_ns = zc_now_ns() + ATTRIBUTES_WAIT_NS;
    for (bool first = true; zc_now_ns() < until_ns; first = false) {
        bool busy = false;
        pthread_mutex_lock(&d->sources_lock);
        zc_list_each (const struct zc_daemon_source, s, &d->sources, link) {
            if (!s->persist || zc_source_is_frozen(s) || !json_object_get(identities, s->identity))
                continue;
            if (first)
                zc_attrs_persist_sync(s->persist);
            busy = busy || zc_attrs_persist_status(s->persist).busy;
        }
        pthread_mutex_unlock(&d->sources_lock);
        if (!busy)
            return;
        usleep(ATTRIBUTES_POLL_US);
    }
}

/* Returns false if the store takes too long. */
static bool attributes_await(struct zc_daemon_source *s)
{
    int64_t until_ns = zc_now_ns() + ATTRIBUTES_WAIT_NS;
    while (zc_attrs_persist_status(s->persist).busy) {
        if (zc_now_ns() >= until_ns)
            return false;
        usleep(ATTRIBUTES_POLL_US);
    }
    return true;
}

static int attributes_persist(struct zc_daemon_source *s)
{
    const struct zc_mount_opts *o = &s->plan->o;
    const struct zc_attrs_persist_config cfg = {
        .table = s->attrs,
        .be = s->be,
        .ttl_ns = zc_source_is_frozen(s) || o->version_at ? INT64_MAX : zc_mount_opts_ttl_ns(o),
        .writable = o->writable};
    return zc_attrs_persist_start(&cfg, &s->persist);
}

int zc_attributes_attach(struct zc_daemon *d, struct zc_daemon_source *s)
{
    const struct zc_mount_opts *o = &s->plan->o;
    if (!s->be->traits.flat || (!d->peer && !o->persist_attributes))
        return 0;
    s->attrs = zc_attrs_open(d->attrs, s->identity);
    if (!s->attrs)
        return -ENOMEM;
    int r = o->persist_attributes ? attributes_persist(s) : 0;
    bool blocks_applications = d->handover_fd && !d->inherited.own;
    if (s->persist && !blocks_applications && !attributes_await(s))
        zc_warn("%s: files lack their executable bits and times until the store has "
                "sent " ZC_ATTRS_DIRECTORY "/attributes",
                s->be->url);
    return r == 0 && o->writable ? zc_attrs_wrap(s->attrs, o->persist_attributes, &s->be) : r;
}

int zc_attributes_flush(struct zc_daemon_source *s, struct zc_error *err)
{
    int64_t since_ns = zc_now_ns();
    if (!s->persist)
        return 0;
    zc_attrs_persist_flush(s->persist);
    while (attributes_is_flushing(s, since_ns))
        usleep(ATTRIBUTES_POLL_US);
    return attributes_check_saved(s, err);
}

void zc_attributes_detach(struct zc_daemon_source *s)
{
    zc_attrs_persist_stop(zc_steal_ptr(&s->persist));
    zc_attrs_close(zc_steal_ptr(&s->attrs));
}
