/* SPDX-License-Identifier: Apache-2.0 */
/* The lifecycle of a client, and the ways in which its options differ from the user's. */
#include "doctor/client.h"

#include <string.h>

#define CLIENT_TIMEOUT_NS (15 * ZC_NS_PER_S)
#define CLIENT_NETWORK_THREADS ((uint64_t)4)

/* Keeps the client out of the user's cluster and caches, and makes it download only what a check
 * reads. */
static void client_isolate(struct zc_mount_opts *o, const char *cache_name)
{
    o->join = o->bind = NULL;
    o->s3_gateway = o->hdfs_gateway = NULL;
    o->cache_name = cache_name;
    o->keep_cache = false;
    o->allow_tmpfs = true;
    o->no_dedup = true;
    o->prefetch = o->kernel_view = ZC_OFF;
    o->network_threads = ZC_MIN(o->network_threads, CLIENT_NETWORK_THREADS);
}

static bool client_option_given(const struct client_config *cfg, const char *name)
{
    return zc_opt_given(zc_source_table, &cfg->plan->args, name) ||
           zc_opt_given(zc_source_table, &cfg->source->args, name);
}

/* Makes each call return the store's result, and soon, unless the user has chosen a timeout. */
static void client_expose_store(struct zc_mount_opts *o, const struct client_config *cfg)
{
    if (!client_option_given(cfg, "read-timeout"))
        o->read_timeout = CLIENT_TIMEOUT_NS;
    if (!client_option_given(cfg, "write-timeout"))
        o->write_timeout = CLIENT_TIMEOUT_NS;
    o->write_back = o->defer_renames = false;
    o->global_locks = false; /* lease_checks.c keeps its leases in the scratch directory */
    o->snapshot = NULL;
    if (!cfg->caches_metadata)
        o->metadata_ttl = o->negative_metadata_ttl = 0;
}

int client_start(struct client *c, const struct client_config *cfg, struct zc_error *err)
{
    c->source = *cfg->source;
    c->source.at += strlen(c->source.at); /* the source fills the whole mount */
    c->source.line = 0;
    client_expose_store(&c->source.o, cfg);
    c->sources[0] = &c->source;
    c->plan = (struct zc_plan){.o = cfg->plan->o, .s = c->sources, .n = 1};
    client_isolate(&c->plan.o, cfg->cache_name);
    c->config = (struct zc_daemon_config){.plan = &c->plan,
                                          .device = -1,
                                          .mountpoint = "@doctor",
                                          .server = true,
                                          .cache_dir = cfg->cache_dir};
    client_chdir(c, "");
    return zc_embedded_start(&c->config, &c->daemon, err);
}

static int client_collect_id(void *ids, const struct zc_staged_info *file)
{
    return zc_buf_add(ids, file->id, strlen(file->id) + 1);
}

void client_drop_unsent(struct client *c)
{
    zc_autobuf struct zc_buf ids = {0};
    if (c->daemon.stage)
        zc_stage_each(c->daemon.stage, client_collect_id, &ids);
    /* These are test files, and their staging directory is temporary. */
    for (size_t at = 0; at < ids.len; at += strlen(ids.p + at) + 1)
        (void)zc_stage_drop(c->daemon.stage, ids.p + at);
}

void client_stop(struct client *c)
{
    client_drop_unsent(c);
    zc_embedded_stop(&c->daemon);
}
