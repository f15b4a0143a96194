/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the files of the HDFS source share: hdfs.c (op table, listings, attributes), find.c (a new
 * source's NameNodes), view.c (viewfs://), trust.c (ssl-client.xml), get.c (reads), path.c (paths
 * and versions as text), namenode.c (one question to the NameNodes), datanode.c (one request
 * to a DataNode), nodes.c (DataNodes and where blocks are), auth.c (who we are), gss.c (Kerberos),
 * login.c (gateways), ids.c (owners). Writes have a header of their own, write.h.
 *
 * Locks, none of which is held over a call that blocks: hdfs.lock (what an op has in flight), then
 * hdfs_auth.lock; each alone: hdfs_nodes.lock, hdfs_ids.lock.
 */
#ifndef ZC_BACKEND_HDFS_INTERNAL_H
#define ZC_BACKEND_HDFS_INTERNAL_H

#include "backend/hdfs/hdfs.h"
#include "backend/hdfs/conf.h"
#include "backend/hdfs/json.h"
#include "base/buf.h"
#include "base/worker.h"
#include "net/net.h"
#include "net/text.h"
#include "net/waiters.h"

#include <pthread.h>
#include <stdatomic.h>

/* Of one NameNode, where there is another to ask. */
#define HDFS_CONNECT_NS (4 * ZC_NS_PER_S)
#define HDFS_STALL_NS (10 * ZC_NS_PER_S)

#define HDFS_ANSWER_MAX ((size_t)64 << 20) /* bytes of a listing */
#define HDFS_SMALL_MAX                                                                             \
    ((size_t)4 << 20) /* bytes of another answer, and of a gateway's piece of a file */

/* Follows viewfs://, also where fs.defaultFS has it: sets scheme, authority and path to those of the
   file system that has the source. *own: what they then point to; caller frees. -EINVAL with a
   message that names the file systems of a directory that is in several. */
int hdfs_view(const struct hdfs_conf *c, struct zc_hdfs_config *cfg, char **own,
              struct zc_error *err);
/* Reads Hadoop's configuration, and finds the NameNodes of a source. Blocks on the disk. */
int hdfs_find(const struct zc_hdfs_config *cfg, struct hdfs_target *out, struct zc_error *err);

/* Reads the key stores that ssl-client.xml of the folder names. Blocks on the disk. */
void hdfs_trust_load(struct hdfs_conf *c, const char *dir, struct hdfs_target *t);

/* ---- owners ---- */

struct hdfs_ids;
struct hdfs_id {
    uint32_t uid, gid; /* ZC_ID_UNSET: no such name here */
};

struct hdfs_ids *hdfs_ids_new(void);
void hdfs_ids_free(struct hdfs_ids *ids);
/* What is remembered; false when the name services must be asked. Names may be NULL. */
bool hdfs_ids_known(struct hdfs_ids *ids, const char *owner, const char *group,
                    struct hdfs_id *out);
/* Asks them: blocks. */
struct hdfs_id hdfs_ids_find(struct hdfs_ids *ids, const char *owner, const char *group);
/* The other way round; NULL: it has none. Blocks. Caller frees. */
char *hdfs_ids_name(uint32_t id, bool group);

/* ---- Kerberos ---- */

struct hdfs_login {
    const char *keytab, *principal; /* or NULL */
    const char *cache;              /* name of a ticket cache in memory, used with a keytab */
};
/* The value of an Authorization header for HTTP@host. Blocks on the KDC. With words: -EACCES;
 * -EAGAIN when no KDC answers. Caller frees. */
int hdfs_gss_negotiate(const struct hdfs_login *l, const char *host, char **header,
                       struct zc_error *err);
/* Destroys a ticket cache in memory and what is in it. */
void hdfs_gss_forget(const char *cache);

/* ---- a login for gateways ---- */

/* The header "Authorization: ..." for what a login file has: USER:PASSWORD, a token, or JSON with
   an access_token. -EBADMSG: none of these. Caller frees. */
int hdfs_login_parse(const char *text, size_t n, char **header);
/* The same for the file. Blocks on the disk. -EACCES with a message. */
int hdfs_login_read(const char *path, char **header, struct zc_error *err);

/* ---- who we are ---- */

struct hdfs;
struct hdfs_auth;

int hdfs_auth_new(struct hdfs *h, const struct zc_hdfs_config *cfg, struct hdfs_auth **out,
                  struct zc_error *err);
/* Some seconds at most, when a KDC or NameNode hangs. */
void hdfs_auth_free(struct hdfs_auth *a);
/* Adds "&user.name=..." or "&delegation=..." to an URL, or the login for a gateway to `header`: 1,
   and *gen names the token or login. 0: it has to be obtained first; the waiter
   gets 0 then, or an error. -errno. */
int hdfs_auth_query(struct hdfs_auth *a, struct zc_buf *url, struct zc_buf *header,
                    const struct zc_wait *wait, uint64_t *gen);
/* The server did not take what hdfs_auth_query gave as `gen`: a token will not be given again.
   negotiate: it offers a login by Kerberos. false: there is nothing else to give. */
bool hdfs_auth_refused(struct hdfs_auth *a, uint64_t gen, bool negotiate);
/* As zc_waiters_cancel. The caller may hold hdfs.lock. */
void hdfs_auth_cancel(struct hdfs_auth *a, void *arg);
/* The message of the last login that failed; late: of the one that goes on for too long. */
void hdfs_auth_why(struct hdfs_auth *a, bool late, struct zc_error *out);

/* ---- DataNodes and blocks ---- */

struct hdfs_nodes;

struct hdfs_dn {
    char *authority; /* "host:port" */
    _Atomic int64_t bad_until_ns;
    atomic_uint fails;   /* in a row */
    atomic_bool unknown; /* its name leads nowhere on this machine */
};

struct hdfs_key { /* a version of a file */
    uint64_t inode, length;
    int64_t mtime_ms;
};

struct hdfs_nodes *hdfs_nodes_new(void);
void hdfs_nodes_free(struct hdfs_nodes *n);
/* Calls fn for each, under the lock. */
void hdfs_nodes_each(struct hdfs_nodes *n, zc_hdfs_node_fn *fn, void *arg);
/* The node of an authority; lives as long as the source. NULL when memory is short. */
struct hdfs_dn *hdfs_node(struct hdfs_nodes *n, const char *authority, size_t len);
void hdfs_node_good(struct hdfs_dn *dn);
void hdfs_node_bad(struct hdfs_dn *dn);
bool hdfs_node_is_bad(const struct hdfs_dn *dn);
/* Block locations: which part of a file is asked for at once, around off. */
void hdfs_blocks_window(uint64_t off, uint64_t length, uint64_t *from, uint64_t *len);
/* Remembers the answer about the window around off. Without TLS a node whose name is unknown here
 * stands there by its IP address. -errno; -ESTALE when the file has another length. */
int hdfs_blocks_put(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off, bool tls,
                    const char *json, size_t len);
/* Forgets a file's. */
void hdfs_blocks_drop(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off);
/* A node that has the byte at off: a good one, else a bad one, never one of avoid[]. NULL: none.
 *known: the block is remembered. */
struct hdfs_dn *hdfs_blocks_pick(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off,
                                 unsigned turn, struct hdfs_dn *const *avoid, size_t n_avoid,
                                 bool *known);

/* ---- the source ---- */

struct hdfs {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct zc_net *net;
    struct zc_net_tls tls_system, tls_store; /* by --ca-bundle or the system; by ssl-client.xml */
    _Atomic(const struct zc_net_tls *) tls;  /* one of them */
    char *ca_bundle;
    struct hdfs_target target;
    char *root;              /* "" or "/a/b", as it is */
    atomic_uint active;      /* the NameNode that answered last */
    atomic_uint observers;   /* a bit for each NameNode that said to be one */
    _Atomic int64_t look_ns; /* when to ask the active one what it is */
    atomic_uint turn;        /* spreads reads over replicas */
    atomic_bool gateway;     /* HttpFS: OPEN answers with the data */
    _Atomic int64_t name_ns; /* until then files are read by name, since ids do not lead to them */
    atomic_bool no_batch;    /* LISTSTATUS_BATCH is not to be had */
    atomic_bool refused;     /* the last question failed because of who asks */
    atomic_bool by_proxy;    /* requests take the proxy of the environment */
    int64_t probe_ns;
    struct zc_worker worker; /* listings and owners; hdfs_auth has its own */
    struct hdfs_ids *ids;
    struct hdfs_auth *auth;
    struct hdfs_nodes *nodes;
    pthread_mutex_t rpc_lock;
    /* namenoderpcaddress, as redirects carry it, percent-encoded; NULL until the first */
    char *rpc;

    pthread_mutex_t lock; /* priv[0] of requests, hdfs_op.http, entering a wait for credentials */
};

struct hdfs_op;

/* One question to the NameNodes: asked of one after the other until one answers. */
struct hdfs_call {
    const char *method, *op;
    char *path; /* after /webhdfs/v1, percent-encoded; owned */
    char *args; /* "&name=value..." or ""; owned */
    size_t max; /* bytes of the answer */
    uint64_t expect;
    _Atomic uint64_t *counter;
    /* err 0: status is 200, 201 or 307, body what came with it. */
    void (*done)(struct hdfs_op *, int err);

    int status;
    struct zc_buf body;
    char *location;
    struct hdfs_fault fault; /* of the last answer that was none */
    int64_t asked_ns;        /* the last question, by this machine's clock */

    struct zc_http http;
    struct zc_buf url;
    unsigned nn, tried, auth_tries;
    unsigned asked; /* a bit for each NameNode */
    bool negotiate; /* the last answer offered a login by Kerberos */
    bool password;  /* or by a password or token */
    uint64_t gen;
    int worst;          /* what to say when all have failed */
    struct zc_buf said; /* what each of them said */
};

/* The DataNode, or the gateway, that an op's bytes come from or go to. */
struct hdfs_node_call {
    struct hdfs_dn *dn;
    char *rpc;      /* namenoderpcaddress, or else ... */
    char *location; /* ... that of a gateway, which is followed as it is */
    struct zc_http http;
    struct zc_buf url, said; /* said: the beginning of a refusal */
    uint64_t gen;
    unsigned auth_tries;
};

/* A request on its way. One HTTP request at a time. */
struct hdfs_op {
    struct hdfs *h;
    struct zc_req *req;
    void (*resume)(struct hdfs_op *, int err); /* after a wait for credentials; has a message */
    unsigned lane;
    int64_t deadline_ns;    /* the request's; without one, how long it may go on standing still */
    struct zc_http *http;   /* in flight; under h->lock */
    bool cleans;            /* it has failed, and goes on until nothing is left behind */
    struct zc_buf login;    /* for a gateway: "Authorization: ..."; else empty */
    const char *headers[6]; /* a request's own, and the login */
    struct hdfs_call call;
    struct hdfs_node_call node;
};

/* Allocates `size` bytes that begin with an op. NULL: the request has ended, for want of memory or
   since HDFS cannot be asked for its path. */
void *hdfs_op_new(struct hdfs *h, struct zc_req *req, size_t size);
/* Bytes came: it may stand still from now on. */
void hdfs_op_moved(struct hdfs_op *op);
/* How long one HTTP request of it may: most_ns, or what is left. */
int64_t hdfs_op_stall_ns(const struct hdfs_op *op, int64_t most_ns);
/* Ends the request, and frees what the op holds; its caller frees the rest afterwards. */
void hdfs_op_end(struct hdfs_op *op, int err);
void hdfs_op_cancel(struct zc_backend *be, struct zc_req *req);
bool hdfs_op_cancelled(const struct hdfs_op *op);
/* It has failed. What it still asks for is not cancelled, and has most_ns. */
void hdfs_op_clean(struct hdfs_op *op, int64_t most_ns);
/* Starts op->http; its done() must begin with hdfs_op_ended. Only the source's own addresses get
   the login for a gateway. */
int hdfs_op_start(struct hdfs_op *op, struct zc_http *http);
void hdfs_op_ended(struct hdfs_op *op);
/* The numbers of a file's owner. Blocks on the name services for one that is not remembered; but a
   request that is late or cancelled does without, since others wait behind it. */
struct hdfs_id hdfs_owner(const struct hdfs_op *op, const struct hdfs_file *f);
/* hdfs_auth_query for this op: 1, or 0 and op->resume() comes, or -errno. */
int hdfs_op_auth(struct hdfs_op *op, struct zc_buf *url, uint64_t *gen);
/* Words for a failure, unless there are some. Returns err. */
int hdfs_op_fail(struct hdfs_op *op, int err, const char *text);

/* Asks. Takes over path and args, which are NULL when memory is short. done() may come before this
   returns. */
void hdfs_call_start(struct hdfs_op *op, const char *name, char *path, char *args, size_t max,
                     _Atomic uint64_t *counter, void (*done)(struct hdfs_op *, int err));

/* datanode.c */
/* Takes the call's redirect into op->node. 0, or an error with a message. */
int hdfs_node_redirected(struct hdfs_op *op);
/* Makes the URL of the request to op->node; path and args: NULL when memory is short. As
   hdfs_op_auth. */
int hdfs_node_url(struct hdfs_op *op, const char *name, const char *path, const char *args);
/* Keeps bytes of an answer that is a refusal. */
void hdfs_node_said(struct hdfs_op *op, const void *p, size_t n);
/* Was it the credentials that were refused, and are there others to try? */
bool hdfs_node_tries_again(struct hdfs_op *op, const struct hdfs_fault *f);

/* "/a/b" of the source as the path of an URL. NULL when memory is short. */
char *hdfs_path(const struct hdfs *h, const char *path);
char *hdfs_inode_path(uint64_t inode);
/* name.c: could HDFS have this path? 0, or as zc_backend_name_ok; and that itself, by which programs
   do not get the names that zcache uses for itself. */
int hdfs_path_ok(const struct hdfs *h, const char *path, struct zc_error *err);
int hdfs_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err);
/* "fileId:mtime:length" */
#define HDFS_VERSION_BYTES 64
void hdfs_version(const struct hdfs_file *f, char out[HDFS_VERSION_BYTES]);
int hdfs_version_parse(const char *s, struct hdfs_key *out);
/* What a file shows. */
void hdfs_attr(const struct hdfs_file *f, struct hdfs_id id, const char *version,
               struct zc_attr *out);
/* Host and port of a Location, and its namenoderpcaddress as it stands there; NULL: a gateway has
   rewritten the Location. Pointers into it. -EBADMSG. */
int hdfs_location(const char *location, bool tls, const char **authority, size_t *len,
                  const char **rpc, size_t *rpc_len);

/* Does a Location lead to this path of the file system, however either of them is encoded? */
bool hdfs_leads_to(const char *location, const char *path);
/* Does the URL lead to one of the source's addresses? */
bool hdfs_is_own(const struct hdfs *h, const char *url);

/* Decides who may sign the servers' certificates: sets h->tls. Blocks on the network for some
   seconds at most, and does nothing where there is no trust store. */
void hdfs_trust(struct hdfs *h);

void hdfs_get(struct hdfs *h, struct zc_req *req);

#endif
