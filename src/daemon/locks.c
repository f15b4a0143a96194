/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lock table of a daemon, and the stores for leases.
 *
 * A source's leases use a second backend with its own connections and without layers. Renewals thus
 * never queue behind uploads, and cause no notices in a cluster.
 */
#include "daemon/locks.h"
#include "daemon/sources/lazy_probe.h"

#define LEASE_CONNECTIONS 32

struct zc_lease_store {
    struct zc_daemon *d;
    struct zc_mount_opts options;
    struct zc_net *net;
    struct zc_backend *be;
    bool lazy;                      /* `be` is the wrapper of lazy_probe.h */
    struct zc_locks_source *source; /* while it is in the table */
};

bool zc_daemon_wants_locks(const struct zc_daemon *d)
{
    bool wanted = d->cfg->plan->o.global_locks; /* for sources that are added later */
    for (size_t i = 0; i < d->cfg->plan->n; i++)
        wanted = wanted || d->cfg->plan->s[i]->o.global_locks;
    return wanted && !d->cfg->server;
}

int zc_daemon_locks_start(struct zc_daemon *d)
{
    if (!zc_daemon_wants_locks(d))
        return 0;
    d->locks = zc_locks_new();
    return d->locks ? 0 : -ENOMEM;
}

static int lease_store_connect(struct zc_lease_store *l, const struct zc_source *src, bool lazy,
                               struct zc_error *err)
{
    const struct zc_net_config net = {.loops = 1, .connections = LEASE_CONNECTIONS};
    struct zc_source_store store;
    zc_source_open_fn *open_store = src->kind->open_lazy ? src->kind->open_lazy : src->kind->open;
    if (zc_net_new(&net, &l->net) < 0)
        return zc_error_set(err, -ENOMEM, "cannot start the network");
    int r = open_store(l->net, src, &l->options, &store, err);
    if (r < 0)
        return r;
    l->be = store.be;
    if (!lazy)
        return zc_backend_probe(l->be, err);
    if (zc_lazy_probe_new(store.be, l->net, &l->be) < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    l->lazy = true;
    return 0;
}

static int lease_store_open(struct zc_daemon *d, struct zc_daemon_source *s, bool lazy,
                            struct zc_error *err)
{
    if (d->cfg->server)
        return zc_error_set(err, -EINVAL, "a server has no mount on which to lock files; omit it");
    if (!zc_daemon_wants_locks(d))
        return zc_error_set(err, -ENOTSUP,
                            "the mount was made without this option, so the kernel keeps its "
                            "locks; mount again with --global-locks");
    int r = zc_locks_check_traits(s->be, err);
    if (r < 0)
        return r;
    struct zc_lease_store *l = s->leases = malloc(sizeof(*l));
    if (!l)
        return zc_error_set(err, -ENOMEM, "out of memory");
    *l = (struct zc_lease_store){.d = d, .options = s->plan->o};
    l->options.storage_class = NULL; /* others charge for a minimum size and duration */
    r = lease_store_connect(l, &s->plan->src, lazy, err);
    /* A takeover relies on the first daemon's test. */
    bool tested = lazy || (d->handover_fd && !d->inherited.own);
    return r < 0 || tested ? r : zc_locks_probe(l->be, ZC_LOCKS_DIRECTORY, err);
}

int zc_lease_store_open(struct zc_daemon *d, struct zc_daemon_source *s, bool lazy,
                        struct zc_error *err)
{
    int r = s->plan->o.global_locks ? lease_store_open(d, s, lazy, err) : 0;
    if (r < 0)
        zc_error_prefix(err, "--global-locks");
    return r;
}

static void lease_store_expire(void *user)
{
    const struct zc_daemon_source *s = user;
    const struct zc_vfs_scope all = {.source = s->identity, .path = "", .tree = true};
    zc_vfs_expire(s->leases->d->vfs, &all);
}

int zc_lease_store_attach(struct zc_daemon_source *s)
{
    struct zc_lease_store *l = s->leases;
    if (!l)
        return 0;
    const struct zc_locks_source_config cfg = {.at = s->plan->at,
                                               .directory = ZC_LOCKS_DIRECTORY,
                                               .be = l->be,
                                               .timeout_ns = s->plan->o.write_timeout,
                                               .expire = lease_store_expire,
                                               .user = s};
    return zc_locks_add_source(l->d->locks, &cfg, &l->source);
}

void zc_lease_store_close(struct zc_daemon_source *s)
{
    struct zc_lease_store *l = s->leases;
    if (!l)
        return;
    if (l->source)
        zc_locks_remove_source(l->d->locks, l->source);
    if (l->lazy)
        zc_lazy_probe_stop(l->be);
    zc_backend_free(l->be);
    if (l->net)
        zc_net_free(l->net);
    free(zc_steal_ptr(&s->leases));
}

void zc_lease_store_add_stats(const struct zc_daemon_source *s, struct zc_backend_stats *out)
{
    if (s->leases)
        zc_stats_add(&zc_backend_stat_table, s->leases->be->stats, out);
}
