/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gossip service that the daemon uses: the SWIM core (swim.h) combined with sockets and a
 * thread.
 *
 * One thread owns the core and its sockets, UDP and TCP on the same port. A second thread resolves
 * the names of the seeds, because DNS can be slow. Other code sees the membership as a view, an
 * immutable reference-counted snapshot that is replaced after a change, at most every 20 ms.
 *
 * Any thread may call these functions. The `changed` callback may only call zc_member_view.
 */
#ifndef ZC_MEMBER_MEMBER_H
#define ZC_MEMBER_MEMBER_H

#include "cluster/gossip/crypt.h"
#include "cluster/gossip/swim.h"

#include <stdatomic.h>
#include <sys/socket.h>

#define ZC_MEMBER_PORT 7946 /* memberlist's default port */
#define ZC_MEMBER_KNOWN 6

struct zc_member;

struct zc_member_config {
    const char *name;    /* 1 to 200 printable bytes; each start appends a random number */
    const uint8_t *meta; /* this node's metadata, at most ZC_WIRE_META_MAX bytes */
    size_t meta_len;
    const struct sockaddr *bind;      /* IPv4 or IPv6; port 0 selects any free port */
    const struct sockaddr *advertise; /* NULL: same as `bind`; port 0: the listening port */
    /* HOST[:PORT],... or NULL. A host name stands for all its addresses and is resolved
     * periodically. An IPv6 literal with a port needs brackets. */
    const char *seeds;
    /* Up to ZC_MEMBER_KNOWN numeric addresses in the same form, or NULL. They are contacted only
     * once, because they may later belong to another cluster. */
    const char *known;
    /* Gossip is encrypted with the first key in this file; NULL disables encryption. The file is
     * read at startup and whenever it changes. If a later read fails or finds invalid contents, the
     * previous keys stay in use. */
    const char *key_file;
    /* Optional callback for keys loaded from key_file. It runs on the caller's thread at startup
     * and on the socket thread later, where it must not block. The key ring is valid only during
     * the call. */
    void (*keys_taken)(void *user, const struct zc_keyring *keys);
    void *keys_user;
    /* Optional callback for a new view. It runs on the socket thread and must not block. */
    void (*changed)(void *user);
    void *user;
};

struct zc_member_view {
    atomic_uint refs;
    unsigned n;
    /* This node, the other live members, and for half a minute those that died or left. The node
     * descriptions are valid as long as the view. `since` is a zc_now_ns value. */
    struct zc_swim_view members[];
};

struct zc_member_stats {
    struct zc_swim_stats swim;
    uint64_t packets_refused; /* wrong key or label, or corrupt */
    uint64_t streams_refused; /* too many, too large, timed out, wrong key or label, or corrupt */
    uint64_t keys_loaded;     /* successful loads of the key file */
};

/* Starts listening and starts the threads. All of *c is copied. Returns 0, or -errno with a
 * message. */
int zc_member_start(const struct zc_member_config *c, struct zc_member **out, struct zc_error *err);
/* Reads a key file as zc_member_start does. The caller frees the key ring. Error messages name the
 * file. */
int zc_member_keys_load(const char *file, struct zc_keyring **out, struct zc_error *err);
/* Announces to the other members that this node is leaving, and waits up to about two seconds until
 * the announcement is sent. */
void zc_member_leave(struct zc_member *m);
/* Stops gossip without announcing it, and frees the service. NULL is allowed. */
void zc_member_stop(struct zc_member *m);

/* Returns the current view, never NULL. Release it with zc_member_view_unref. */
struct zc_member_view *zc_member_view(struct zc_member *m);
void zc_member_view_unref(struct zc_member_view *v);

/* Replaces this node's metadata asynchronously. Returns 0 or -EMSGSIZE. */
int zc_member_set_meta(struct zc_member *m, const uint8_t *meta, size_t n);
void zc_member_stats(struct zc_member *m, struct zc_member_stats *out);
/* zc_member_trouble describes current connectivity problems, one sentence per line: mismatched
 * keys, unresponsive nodes and seed names that do not resolve. It fills at most `max` lines and
 * returns their number. */
#define ZC_MEMBER_LINE 300
unsigned zc_member_trouble(struct zc_member *m, char lines[][ZC_MEMBER_LINE], unsigned max);
/* Returns true, with a message, if another node has recently rejected this node's gossip. */
bool zc_member_rejection(struct zc_member *m, char line[ZC_MEMBER_LINE]);

/* Tests whether some of the seeds accept the key in `key_file` (NULL: no key), without joining
 * their cluster. Blocks for a few seconds at most, apart from DNS. Returns 0 if a seed accepts it.
 * Otherwise returns, with a message, -EKEYREJECTED if a seed rejects it, -EHOSTUNREACH if none
 * responds, or an error of zc_member_keys_load. */
int zc_member_probe_seeds(const char *seeds, const char *key_file, struct zc_error *err);

#endif
