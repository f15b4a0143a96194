/* SPDX-License-Identifier: Apache-2.0 */
/* Gateway lifecycle: startup, handover and shutdown, the list of buckets, and the TLS
 * certificate. */
#include "gateway/webhdfs/webhdfs.h"

#include "base/state.h"
#include "base/thread.h"
#include "base/text_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

#define GATEWAY_THREADS_MAX 8
/* Maximum number of concurrent requests that block on the store or list objects. */
#define GATEWAY_BLOCKING 512
#define GATEWAY_CONNECTIONS 4096   /* s5cmd alone opens hundreds of connections. */
#define GATEWAY_FIRST_REQUEST_S 20 /* Idle timeout before a connection's first request. */
#define GATEWAY_PEM_MAX (256U << 10)
#define GATEWAY_POLL_US 2000

const struct zc_stat_table zc_gateway_stat_table = ZC_STAT_TABLE(ZC_GATEWAY_STATS);

void zc_gateway_get_stats(struct zc_gateway *g, struct zc_gateway_stats *out)
{
    *out = (struct zc_gateway_stats){0};
    zc_stats_add(&zc_gateway_stat_table, &g->stats, out);
}

/* ---- buckets ---- */

static void buckets_free(struct gateway_bucket *b, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        free(b[i].name);
        free(b[i].at);
    }
    free(b);
}

static int buckets_compare(const void *a, const void *b)
{
    return strcmp(((const struct gateway_bucket *)a)->name,
                  ((const struct gateway_bucket *)b)->name);
}

int zc_gateway_set_sources(struct zc_gateway *g, const struct zc_gateway_source *all, size_t n)
{
    struct gateway_bucket *b = calloc(n + 1, sizeof(*b)), *old;
    bool good = b != NULL;
    for (size_t i = 0; i < n && good; i++) {
        b[i].at = strdup(all[i].at);
        b[i].name = strdup(*all[i].at ? all[i].at : "data");
        b[i].real_directories = all[i].real_directories;
        good = b[i].at && b[i].name;
        for (char *c = b[i].name; good && (c = strchr(c, '/'));)
            *c = '.';
    }
    if (!good) {
        if (b)
            buckets_free(b, n);
        return -ENOMEM;
    }
    qsort(b, n, sizeof(*b), buckets_compare);
    pthread_mutex_lock(&g->lock);
    old = g->buckets;
    size_t old_n = g->n_buckets;
    g->buckets = b;
    g->n_buckets = n;
    pthread_mutex_unlock(&g->lock);
    buckets_free(old, old_n);
    return 0;
}

/* ---- TLS ---- */

static struct zc_server_cert *gateway_server_cert(void *user)
{
    struct zc_gateway *g = user;
    return g->cert;
}

static int gateway_cert(struct zc_gateway *g, struct zc_error *err)
{
    zc_autosecret struct zc_buf cert = {0}, key = {0};
    int r = zc_text_read(g->cfg.cert, GATEWAY_PEM_MAX, &cert, err);
    if (r == 0)
        r = zc_text_read(g->cfg.key, GATEWAY_PEM_MAX, &key, err);
    return r < 0 ? r : zc_server_cert_new(cert.p, key.p, &g->cert, err);
}

int zc_gateway_check(const struct zc_gateway_config *cfg, struct zc_error *err)
{
    struct zc_gateway g = {.cfg = *cfg};
    int r = cfg->keys ? gateway_keys_load(cfg->keys, cfg->allow_other, &g.keys, err) : 0;
    if (r == 0 && cfg->cert)
        r = gateway_cert(&g, err);
    gateway_keys_unref(g.keys);
    zc_server_cert_free(g.cert);
    return r;
}

/* ---- startup, handover and shutdown ---- */

static int gateway_listen(struct zc_gateway *g, struct zc_error *err)
{
    const struct zc_server_tls tls = {.current_cert = gateway_server_cert};
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    struct zc_server_config http = {
        .name = g->cfg.hdfs ? "the HDFS gateway" : "the S3 gateway",
        .bind = g->cfg.bind,
        .tls = g->cert ? &tls : NULL,
        .routes = g->cfg.hdfs ? webhdfs_routes : gateway_routes,
        .refuse = g->cfg.hdfs ? webhdfs_refuse : gateway_refuse,
        .user = g,
        .threads = (unsigned)ZC_MIN(ZC_MAX(cpus, 2L), (long)GATEWAY_THREADS_MAX),
        .blocking = GATEWAY_BLOCKING,
        .connections = GATEWAY_CONNECTIONS,
        .first_request_s = GATEWAY_FIRST_REQUEST_S,
        .state = g->cfg.state,
    };
    return zc_server_new(&http, &g->http, err);
}

static void gateway_state(struct zc_gateway *g, struct zc_state *s)
{
    /* ListBuckets reports this time as each bucket's creation date. */
    ZC_STATE(s, "started_ns", g->started_ns);
    gateway_markers_state(&g->markers, s);
}

int zc_gateway_new(const struct zc_gateway_config *cfg, struct zc_gateway **out,
                   struct zc_error *err)
{
    struct zc_gateway *g = calloc(1, sizeof(*g));
    if (!g)
        return zc_error_set(err, -ENOMEM, "out of memory");
    g->cfg = *cfg;
    g->started_ns = zc_wall_ns();
    /* Local multipart uploads belong to the previous daemon until zc_gateway_resume. */
    g->handed_over = cfg->state != NULL;
    atomic_init(&g->serial, (uint64_t)g->started_ns);
    if (cfg->state)
        gateway_state(g, cfg->state);
    pthread_mutex_init(&g->lock, NULL);
    zc_list_init(&g->writes);
    zc_list_init(&g->reservations);
    zc_worker_init(&g->worker, "zc-gate");
    g->sweep.run = gateway_parts_sweep;
    zc_cond_init(&g->key_released);
    g->keys_file = cfg->keys ? strdup(cfg->keys) : NULL;
    g->domain = cfg->domain ? strdup(cfg->domain) : NULL;
    int r = !cfg->keys == !g->keys_file && !cfg->domain == !g->domain
                ? 0
                : zc_error_set(err, -ENOMEM, "out of memory");
    if (r == 0 && cfg->hdfs) /* WebHDFS paths start at the root of the mount. */
        r = zc_gateway_set_sources(g, &(struct zc_gateway_source){.at = ""}, 1);
    else if (r == 0)
        r = gateway_keys_init(g, err);
    if (r == 0 && cfg->cert)
        r = gateway_cert(g, err);
    if (r == 0)
        gateway_parts_start(g);
    if (r == 0)
        r = gateway_listen(g, err);
    if (r < 0)
        zc_gateway_free(g);
    else
        *out = g;
    return r;
}

/* Is a WebHDFS write still in progress? A write can outlive its request, because a file whose body
 * was cut off is removed afterwards. */
static bool gateway_is_writing(struct zc_gateway *g)
{
    pthread_mutex_lock(&g->lock);
    bool writing = !zc_list_empty(&g->writes);
    pthread_mutex_unlock(&g->lock);
    return writing;
}

int zc_gateway_quiesce(struct zc_gateway *g, int64_t until_ns)
{
    int r = zc_server_quiesce(g->http, until_ns);
    if (r < 0)
        return r;
    while (gateway_is_writing(g) && zc_now_ns() < until_ns)
        usleep(GATEWAY_POLL_US);
    if (!gateway_is_writing(g)) {
        zc_worker_pause(&g->worker, true);
        return 0;
    }
    zc_server_start_accepting(g->http);
    return -EINPROGRESS;
}

void zc_gateway_disconnect(struct zc_gateway *g)
{
    zc_server_disconnect(g->http);
}

void zc_gateway_resume(struct zc_gateway *g)
{
    g->handed_over = false;
    zc_worker_pause(&g->worker, false);
    zc_server_start_accepting(g->http);
}

void zc_gateway_state(struct zc_gateway *g, struct zc_state *s)
{
    g->handed_over = true;
    gateway_state(g, s);
    zc_server_state(g->http, s);
}

void zc_gateway_stop(struct zc_gateway *g)
{
    if (!g)
        return;
    g->stopping = true;
    webhdfs_writes_abort(g);
}

void zc_gateway_free(struct zc_gateway *g)
{
    if (!g)
        return;
    g->stopping = true;
    zc_server_free(g->http);
    zc_worker_end(&g->worker);
    zc_worker_free(&g->worker);
    if (!g->handed_over)
        gateway_parts_end(g);
    zc_server_cert_free(g->cert);
    gateway_keys_unref(g->keys);
    buckets_free(g->buckets, g->n_buckets);
    for (size_t i = 0; i < GATEWAY_METADATA_SLOTS; i++) {
        free(g->metadata[i].name);
        free(g->metadata[i].lines);
    }
    free(g->markers.marked);
    pthread_cond_destroy(&g->key_released);
    pthread_mutex_destroy(&g->lock);
    free(g->keys_file);
    free(g->domain);
    free(g);
}
