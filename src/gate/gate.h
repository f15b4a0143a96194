/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of a mount by the S3 API, its sources being buckets, or by the HDFS API (WebHDFS). Data come
 * from the cache of the mount and through the same fetch, names from its directories, so a client sees what
 * programs see. Each request of the S3 API is signed with a key of the gateway's own. The stores'
 * credentials stay in the daemon.
 *
 * Threads: any. zc_gate_free waits for functions that run.
 */
#ifndef ZC_GATE_H
#define ZC_GATE_H

#include "file/file.h"
#include <sys/socket.h>

struct zc_gate;
struct zc_state;

#define ZC_GATE_HOST_BYTES 64 /* of a node's name or address */

struct zc_gate_config {
    struct zc_vfs *vfs;
    const struct sockaddr *bind;
    const char *keys;       /* the file of keys, see gate/keys.c; read again when it changes */
    const char *domain;     /* "BUCKET.domain" names a bucket as well; NULL: paths alone do */
    const char *cert, *key; /* PEM files, for TLS; NULL: plain HTTP */
    /* For what clients write: the cache in whose size their bodies count, and its folder, where they lie. NULL: no source takes writes. */
    struct zc_cache *cache;
    const char *spool;
    /* Called after a change, to wait until the kernel knows of it; may be NULL. */
    void (*told)(void *user);
    void *user;
    bool allow_other; /* a client may be another user than the daemon's */
    /* The HDFS API, which has neither keys nor domains, in place of S3's. Its clients are the users whose
       programs connect; those on other machines may read what everybody may, with allow_other. */
    bool hdfs;
    struct zc_files *files; /* for it: through which it writes; the vfs's */
    /* For it: the names and addresses of the nodes that have a range of an object, those with most of it first.
       object NULL: only this node has it. here: this one has all of the range. Returns how many, at least one.
       NULL: there is no cluster. */
    unsigned (*hosts)(void *user, const struct zc_objid *object, uint64_t off, uint64_t len,
                      bool here, char out[][ZC_GATE_HOST_BYTES], unsigned max);
    /* For it: "address:port" of the gateway on a client's own machine, if that is another node that shows the same
       files. NULL: there is no cluster. */
    bool (*near)(void *user, const struct sockaddr *client, char out[ZC_GATE_HOST_BYTES]);
    /* What zc_gate_state has saved in a former daemon, whose clients the gateway gets after zc_gate_go_on.
       NULL: there is none. */
    struct zc_state *state;
};

/* Can the files of keys and of the certificate be used, of those that are named? -errno with a message. */
int zc_gate_check(const struct zc_gate_config *cfg, struct zc_error *err);
/* Listens from now on. -errno with a message. */
int zc_gate_new(const struct zc_gate_config *cfg, struct zc_gate **out, struct zc_error *err);
/* Of the S3 API: the sources are its buckets. 0 or -ENOMEM. */
struct zc_gate_source {
    const char
        *at; /* without slashes at the ends. The bucket of "a/b" is "a.b", that of "" is "data" */
    bool folders; /* its store has them */
};
int zc_gate_set_sources(struct zc_gate *g, const struct zc_gate_source *all, size_t n);
/* Another daemon is to go on. Returns when all requests that have begun are answered; others wait from then on.
   -EINPROGRESS: it took too long, and the gateway goes on. */
int zc_gate_hold(struct zc_gate *g, int64_t until_ns);
void zc_gate_go_on(struct zc_gate *g);
/* Saves what that daemon needs, between these two. */
void zc_gate_state(struct zc_gate *g, struct zc_state *s);
/* Refuses new requests. */
void zc_gate_stop(struct zc_gate *g);
/* After zc_vfs_shutdown, which ends what requests wait for. Both allow NULL. */
void zc_gate_free(struct zc_gate *g);

#define ZC_GATE_STATS(S)                                                                           \
    S(requests, COUNTER, COUNT, "requests of the gateway")                                         \
    S(cached_bytes, COUNTER, BYTES, "sent by the gateway from files that were cached")             \
    S(fetched_bytes, COUNTER, BYTES, "sent by the gateway while they came from elsewhere")         \
    S(received_bytes, COUNTER, BYTES, "bodies that clients sent to the gateway")                   \
    S(errors_400, COUNTER, COUNT, "requests that the gateway did not understand")                  \
    S(errors_403, COUNTER, COUNT, "requests with a wrong key or signature, or without the right")  \
    S(errors_404, COUNTER, COUNT, "requests for buckets, keys or settings that are not there")     \
    S(errors_412, COUNTER, COUNT, "requests whose condition did not hold")                         \
    S(errors_501, COUNTER, COUNT, "requests for what the gateway does not have")                   \
    S(errors_503, COUNTER, COUNT, "requests that the gateway asked to repeat later")               \
    S(errors_500, ERRORS, COUNT, "requests that failed in the gateway")
struct zc_gate_stats {
    ZC_STAT_MEMBERS(ZC_GATE_STATS)
};
extern const struct zc_stat_table zc_gate_stat_table;
void zc_gate_get_stats(struct zc_gate *g, struct zc_gate_stats *out);

#endif
