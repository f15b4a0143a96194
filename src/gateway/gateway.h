/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateways serve a mount's files through the S3 API, with one bucket per source, or through the
 * HDFS API (WebHDFS).
 *
 * A gateway uses the mount's cache, fetcher and directory cache, so its clients see the same files
 * as applications do. Every S3 request must be signed with one of the gateway's own access keys.
 * The stores' credentials never leave the daemon.
 *
 * Threads: any. zc_gateway_free waits for running request handlers.
 */
#ifndef ZC_GATEWAY_H
#define ZC_GATEWAY_H

#include "fs/file/file.h"
#include <sys/socket.h>

struct zc_gateway;
struct zc_state;

#define ZC_GATEWAY_HOST_BYTES 64 /* Buffer size for a cluster node's host name or address. */
#define ZC_GATEWAY_HOSTS 4       /* The hosts of a piece: two nodes, by name and by address. */

struct zc_gateway_config {
    struct zc_vfs *vfs;
    const struct sockaddr *bind;
    const char *keys; /* Path of the access key file. It is reloaded when it changes. */
    /* Enables virtual-hosted requests ("BUCKET.domain"). NULL: only path-style requests. */
    const char *domain;
    const char *cert, *key; /* Paths of the PEM files for TLS. NULL: plain HTTP. */
    /* Request bodies are stored in the directory `spool` and count against the size of `cache`.
     * NULL if no source is writable. */
    struct zc_cache *cache;
    const char *spool;
    /* Called after each change. It blocks until the kernel's caches are invalidated. May be
     * NULL. */
    void (*flush_invalidations)(void *user);
    void *user;
    bool allow_other; /* Clients may act as users other than the daemon's. */
    /* Serve the HDFS API instead of the S3 API; `keys` and `domain` are then unused. A local client
     * has the permissions of the user who owns its socket. With allow_other, a remote client may
     * read world-readable files. */
    bool hdfs;
    /* HDFS API: the open-file layer of `vfs`, through which clients write. */
    struct zc_files *files;
    /* HDFS API: the unit in which the cluster places data, or 0 without a cluster. */
    uint64_t piece_size;
    /* HDFS API: fills `out` with the names and addresses of the cluster nodes that have or own the
     * piece at `off`. `object` is NULL for a file that exists only on this node. `here` means that
     * this node has the whole file. Returns the number of entries, at least one. The callback is
     * NULL without a cluster. */
    unsigned (*hosts)(void *user, const struct zc_objid *object, uint64_t off, bool here,
                      char out[ZC_GATEWAY_HOSTS][ZC_GATEWAY_HOST_BYTES]);
    /* HDFS API: if the client runs on another cluster node that serves the same files, writes that
     * node's gateway address as "address:port" and returns true. NULL without a cluster. */
    bool (*client_node)(void *user, const struct sockaddr *client, char out[ZC_GATEWAY_HOST_BYTES]);
    /* The state that zc_gateway_state saved in the previous daemon, or NULL. The gateway takes over
     * that daemon's clients at zc_gateway_resume. */
    struct zc_state *state;
};

/* Checks that the configured key file and certificate files are usable. Returns 0, or a negative
 * errno with a message. */
int zc_gateway_check(const struct zc_gateway_config *cfg, struct zc_error *err);
/* Creates a gateway and starts listening. Returns 0, or a negative errno with a message. */
int zc_gateway_new(const struct zc_gateway_config *cfg, struct zc_gateway **out,
                   struct zc_error *err);
/* A source of the mount, which the S3 API presents as a bucket. */
struct zc_gateway_source {
    /* Path in the mount, without leading or trailing slashes. The bucket of "a/b" is named "a.b",
     * and that of "" is named "data". */
    const char *at;
    bool real_directories; /* The store has real directories. */
};
/* Replaces the list of buckets. Returns 0 or -ENOMEM. */
int zc_gateway_set_sources(struct zc_gateway *g, const struct zc_gateway_source *all, size_t n);
/* Quiesces the gateway for a handover. Returns when all started requests are answered; new requests
 * wait. Returns -EINPROGRESS, and resumes serving, if that takes beyond `until_ns`. */
int zc_gateway_quiesce(struct zc_gateway *g, int64_t until_ns);
/* Makes the next zc_gateway_quiesce abort the requests in progress. */
void zc_gateway_disconnect(struct zc_gateway *g);
/* Resumes serving after zc_gateway_quiesce, or starts serving after a takeover. */
void zc_gateway_resume(struct zc_gateway *g);
/* Saves the state that the next daemon needs. The gateway must be quiesced. */
void zc_gateway_state(struct zc_gateway *g, struct zc_state *s);
/* Refuses new requests. NULL is allowed. */
void zc_gateway_stop(struct zc_gateway *g);
/* Frees the gateway. Call it after zc_vfs_shutdown, which wakes the requests that are waiting. NULL
 * is allowed. */
void zc_gateway_free(struct zc_gateway *g);

#define ZC_GATEWAY_STATS(S)                                                                        \
    S(requests, COUNTER, COUNT, "requests that the gateway received")                              \
    S(cached_bytes, COUNTER, BYTES, "data that the gateway sent from cached files")                \
    S(fetched_bytes, COUNTER, BYTES, "data that the gateway sent while fetching it")               \
    S(received_bytes, COUNTER, BYTES, "request bodies that the gateway received")                  \
    S(errors_400, COUNTER, COUNT, "requests that were malformed or invalid")                       \
    S(errors_403, COUNTER, COUNT, "requests with a wrong key or signature, or not permitted")      \
    S(errors_404, COUNTER, COUNT, "requests for buckets, keys or settings that do not exist")      \
    S(errors_412, COUNTER, COUNT, "requests whose precondition failed")                            \
    S(errors_501, COUNTER, COUNT, "requests for unsupported operations")                           \
    S(errors_503, COUNTER, COUNT, "requests that the gateway told the client to retry")            \
    S(errors_500, ERRORS, COUNT, "requests that failed in the gateway")
struct zc_gateway_stats {
    ZC_STAT_MEMBERS(ZC_GATEWAY_STATS)
};
extern const struct zc_stat_table zc_gateway_stat_table;
void zc_gateway_get_stats(struct zc_gateway *g, struct zc_gateway_stats *out);

#endif
