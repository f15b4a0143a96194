/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal declarations of the HDFS backend: hdfs.c (operations, listings, attributes), discover.c
 * (NameNode discovery), viewfs.c (viewfs://), trust_store.c (ssl-client.xml), get.c (reads), path.c
 * (paths and versions as text), namenode.c (requests to NameNodes), datanode.c (requests to
 * DataNodes), nodes.c (DataNodes and block locations), auth.c (authentication), gss.c (Kerberos),
 * login.c (gateway logins) and ids.c (owners). Writes are declared in write.h.
 *
 * Lock order: hdfs.lock, which covers the in-flight requests of operations, then hdfs_auth.lock.
 * hdfs_nodes.lock and hdfs_ids.lock are leaf locks. No lock is held across a blocking call.
 */
#ifndef ZC_BACKEND_HDFS_INTERNAL_H
#define ZC_BACKEND_HDFS_INTERNAL_H

#include "backend/hdfs/hdfs.h"
#include "backend/hdfs/conf.h"
#include "backend/hdfs/evidence.h"
#include "base/buf.h"
#include "base/worker.h"
#include "net/client/net.h"
#include "net/client/text.h"
#include "net/client/waiters.h"

#include <pthread.h>
#include <stdatomic.h>

/* Timeouts for one NameNode, used when there is another one to fail over to. */
#define HDFS_CONNECT_NS (4 * ZC_NS_PER_S)
#define HDFS_STALL_NS (10 * ZC_NS_PER_S)

#define HDFS_ANSWER_MAX ((size_t)64 << 20) /* largest listing response, in bytes */
#define HDFS_SMALL_MAX                                                                             \
    ((size_t)4 << 20) /* largest other response, and largest piece read through a gateway */

/* Resolves a viewfs:// source, including one that comes from fs.defaultFS: sets the scheme,
 * authority and path in cfg to those of the underlying file system. They point into *own, which the
 * caller frees. If the directory spans several file systems, returns -EINVAL with a message that
 * lists them. */
int hdfs_view(const struct hdfs_conf *c, struct zc_hdfs_config *cfg, char **own,
              struct zc_error *err);
/* Reads Hadoop's configuration, and finds the NameNodes of a source. Blocks on the disk. */
int hdfs_find(const struct zc_hdfs_config *cfg, struct hdfs_target *out, struct zc_error *err);

/* Reads the key stores named by ssl-client.xml in the directory. Blocks on the disk. */
void hdfs_trust_load(struct hdfs_conf *c, const char *dir, struct hdfs_target *t);

/* ---- owners ---- */

struct hdfs_ids;
struct hdfs_id {
    uint32_t uid, gid; /* ZC_ID_UNSET: the name is unknown on this machine */
};

struct hdfs_ids *hdfs_ids_new(void);
void hdfs_ids_free(struct hdfs_ids *ids);
/* Looks up cached IDs for an owner and a group, either of which may be NULL. Returns false if the
 * name services must be queried. */
bool hdfs_ids_known(struct hdfs_ids *ids, const char *owner, const char *group,
                    struct hdfs_id *out);
/* Looks up the IDs, querying the name services if necessary. Blocks. */
struct hdfs_id hdfs_ids_find(struct hdfs_ids *ids, const char *owner, const char *group);
/* Returns the name of a user or group ID, which the caller frees; NULL if it has none. Blocks. */
char *hdfs_ids_name(uint32_t id, bool group);

/* ---- Kerberos ---- */

struct hdfs_login {
    const char *keytab, *principal; /* each may be NULL */
    const char *cache;              /* name of an in-memory ticket cache, used with a keytab */
};
/* Builds the value of an Authorization header for the service HTTP@host; the caller frees it.
 * Blocks on the KDC. Returns -EACCES, or -EAGAIN if no KDC answers, with an error message. */
int hdfs_gss_negotiate(const struct hdfs_login *l, const char *host, char **header,
                       struct zc_error *err);
/* Destroys an in-memory ticket cache and its tickets. */
void hdfs_gss_forget(const char *cache);

/* ---- gateway login ---- */

/* Builds the "Authorization: ..." header from the content of a login file: USER:PASSWORD, a token,
 * or JSON with an access_token. The caller frees the header. Returns -EBADMSG for other content. */
int hdfs_login_parse(const char *text, size_t n, char **header);
/* Like hdfs_login_parse, but reads the file. Blocks on the disk. Returns -EACCES with an error
 * message. */
int hdfs_login_read(const char *path, char **header, struct zc_error *err);

/* ---- authentication ---- */

struct hdfs;
struct hdfs_auth;

int hdfs_auth_new(struct hdfs *h, const struct zc_hdfs_config *cfg, struct hdfs_auth **out,
                  struct zc_error *err);
/* Frees the credentials. Blocks for a few seconds at most if a KDC or NameNode hangs. */
void hdfs_auth_free(struct hdfs_auth *a);
/* Implements zc_backend_local_principal. */
uint64_t hdfs_auth_principal(struct hdfs_auth *a);
/* Adds credentials to a request: "&user.name=..." or "&delegation=..." to `url`, or a gateway login
 * to `header`. Returns 1 and sets *gen to the generation of the credentials. Returns 0 if they must
 * be obtained first; the waiter is then called with 0 or an error. Otherwise returns negative
 * errno. */
int hdfs_auth_query(struct hdfs_auth *a, struct zc_buf *url, struct zc_buf *header,
                    const struct zc_wait *wait, uint64_t *gen);
/* Reports that the server refused the credentials of generation `gen`; a refused token is not used
 * again. negotiate: the server offers Kerberos. Returns false if there are no other credentials to
 * try. */
bool hdfs_auth_refused(struct hdfs_auth *a, uint64_t gen, bool negotiate);
/* Returns true once requests have carried a token or a gateway's login. */
bool hdfs_auth_had_credentials(struct hdfs_auth *a);
/* Cancels a waiter like zc_waiters_cancel. The caller may hold hdfs.lock. */
void hdfs_auth_cancel(struct hdfs_auth *a, void *arg);
/* Gets the error message of the last failed login, or with `late` of a login that is taking too
 * long. */
void hdfs_auth_why(struct hdfs_auth *a, bool late, struct zc_error *out);

/* ---- DataNodes and blocks ---- */

struct hdfs_nodes;

struct hdfs_dn {
    char *authority; /* "host:port" */
    _Atomic int64_t bad_until_ns;
    atomic_uint fails;   /* consecutive failures */
    atomic_uint reads;   /* this source's reads in flight */
    atomic_bool prompt;  /* its last read did not wait in a queue */
    atomic_bool sole;    /* since it was last prompt, a read has found no other replica */
    atomic_bool unknown; /* its host name does not resolve on this machine */
};

struct hdfs_key { /* a parsed version of a file */
    uint64_t inode, length;
    int64_t mtime_ms;
};

struct hdfs_nodes *hdfs_nodes_new(void);
void hdfs_nodes_free(struct hdfs_nodes *n);
/* Calls fn for each known DataNode, with hdfs_nodes.lock held. */
void hdfs_nodes_each(struct hdfs_nodes *n, zc_hdfs_node_fn *fn, void *arg);
/* Returns the DataNode with this "host:port", which lives as long as the source; NULL without
 * memory. */
struct hdfs_dn *hdfs_node(struct hdfs_nodes *n, const char *authority, size_t len);
void hdfs_node_good(struct hdfs_dn *dn);
void hdfs_node_bad(struct hdfs_dn *dn);
bool hdfs_node_is_bad(const struct hdfs_dn *dn);
/* Adds a DataNode that has served a read to the choices of hdfs_nodes_pick_recent. */
void hdfs_nodes_add_recent(struct hdfs_nodes *n, struct hdfs_dn *dn);
/* Picks one of the recently used DataNodes in turn, or another one that has fewer reads in flight.
 * Returns NULL if the one in turn has failed, and periodically, so that the caller asks the
 * NameNode and the load spreads to further DataNodes. */
struct hdfs_dn *hdfs_nodes_pick_recent(struct hdfs_nodes *n);
/* Returns true if a recently used DataNode other than `dn` answers promptly. */
bool hdfs_nodes_have_prompt(struct hdfs_nodes *n, const struct hdfs_dn *dn);
/* Computes the window around `off`: the range of a file whose block locations are requested
 * together. */
void hdfs_blocks_window(uint64_t off, uint64_t length, uint64_t *from, uint64_t *len);
/* Caches the block locations of the window around `off` from a response. Without TLS, a DataNode
 * whose name does not resolve is stored by its IP address. Returns 0 or negative errno; -ESTALE if
 * the file has another length. */
int hdfs_blocks_put(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off, bool tls,
                    const char *json, size_t len);
/* Invalidates the cached block locations of a file around `off`. */
void hdfs_blocks_drop(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off);
/* Picks a DataNode that has the byte at `off`: a healthy one without a backlog if possible, and
 * never one in avoid[]. Returns NULL if there is none. Sets *known if the block's locations are
 * cached. */
struct hdfs_dn *hdfs_blocks_pick(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off,
                                 unsigned turn, struct hdfs_dn *const *avoid, size_t n_avoid,
                                 bool *known);

/* ---- the source ---- */

enum hdfs_server { HDFS_SERVER_UNKNOWN, HDFS_SERVER_NAMENODE, HDFS_SERVER_OTHER };

struct hdfs {
    struct zc_backend be;
    struct zc_backend_stats stats;
    struct zc_net *net;
    /* from --ca-bundle or the system; from ssl-client.xml */
    struct zc_net_tls tls_system, tls_store;
    _Atomic(const struct zc_net_tls *) tls; /* whichever of the two is in use */
    char *ca_bundle;
    struct hdfs_target target;
    char *root;              /* "" or "/a/b", not percent-encoded */
    atomic_uint active;      /* index of the NameNode that answered last */
    atomic_uint observers;   /* one bit for each NameNode that reported to be an observer */
    _Atomic int64_t look_ns; /* when to check the role of the active NameNode again */
    atomic_uint turn;        /* spreads reads over replicas */
    atomic_bool gateway;     /* the server is HttpFS, whose OPEN returns the data itself */
    _Atomic int64_t name_ns; /* until this time files are read by name, as reading by inode fails */
    atomic_bool no_batch;    /* the server does not support LISTSTATUS_BATCH */
    atomic_bool logged_in;   /* a probe has succeeded with a token or a gateway's login */
    atomic_bool refused;     /* the last request failed on authentication */
    atomic_bool by_proxy;    /* requests use the proxy from the environment */
    atomic_bool sees_hadoop_headers; /* see struct hdfs_response */
    bool frozen;
    int64_t probe_ns;
    _Atomic enum hdfs_server server; /* decides whether inode IDs are used (inodes.c) */
    struct zc_worker worker; /* decodes listings and resolves owners; hdfs_auth has its own */
    struct hdfs_ids *ids;
    struct hdfs_auth *auth;
    struct hdfs_nodes *nodes;
    pthread_mutex_t rpc_lock;
    /* The percent-encoded namenoderpcaddress from redirects; NULL before the first redirect. */
    char *rpc;

    /* Covers priv[0] of requests, hdfs_op.http, and the start of a wait for credentials. */
    pthread_mutex_t lock;
};

struct hdfs_op;

/* One NameNode call, which is sent to one NameNode after another until one answers. */
struct hdfs_call {
    const char *method, *op;
    char *path; /* after /webhdfs/v1, percent-encoded; owned */
    char *args; /* the query arguments, "&name=value..." or ""; owned */
    size_t max; /* largest response, in bytes */
    uint64_t expect;
    _Atomic uint64_t *counter;
    /* If err is 0, `status` is 200 or 307, and `body` holds the response. */
    void (*done)(struct hdfs_op *, int err);

    int status;
    bool unproven; /* the success is HDFS_UNPROVEN */
    struct zc_buf body;
    char *location;
    struct hdfs_fault fault; /* from the last error response */
    int64_t asked_ns;        /* when the last request was sent, by this machine's clock */

    struct zc_http http;
    struct zc_buf url;
    bool looks_by_write; /* the last check of a NameNode's role did not use JMX */
    unsigned nn, tried, auth_tries;
    unsigned asked; /* one bit for each NameNode that was tried */
    struct hdfs_headers headers;
    uint64_t gen;
    int worst;          /* the error to report if all NameNodes fail */
    struct zc_buf said; /* the error messages of all NameNodes tried */
};

/* A request that transfers file data from or to a DataNode or a gateway. */
struct hdfs_node_call {
    struct hdfs_dn *dn;
    char *rpc;      /* namenoderpcaddress from the redirect; NULL if `location` is set */
    char *location; /* a gateway's Location, which is followed unchanged */
    struct zc_http http;
    struct hdfs_headers headers;
    struct zc_buf url, said; /* `said` holds the start of an error response */
    uint64_t gen;
    unsigned auth_tries;
};

/* A backend request in progress. It has at most one HTTP request in flight. */
struct hdfs_op {
    struct hdfs *h;
    struct zc_req *req;
    /* Called after a wait for credentials. On an error, the request has its error message. */
    void (*resume)(struct hdfs_op *, int err);
    void (*identified)(struct hdfs_op *); /* the step after hdfs_inodes_identify */
    struct zc_net *net;
    unsigned lane;
    int64_t deadline_ns;    /* the request's deadline, or else the end of its stall timeout */
    int64_t excused_ns;     /* the part of req->silence.excused_ns that deadline_ns includes */
    struct zc_http *http;   /* the in-flight HTTP request; h->lock covers it */
    bool has_response;      /* one of its HTTP requests has got a response */
    bool cleans;            /* the operation has failed, and is deleting its temporary files */
    struct zc_buf login;    /* for a gateway: "Authorization: ..."; else empty */
    const char *headers[6]; /* the request's own headers, plus the login */
    struct hdfs_call call;
    struct hdfs_node_call node;
};

/* Allocates `size` bytes that start with a struct hdfs_op. Returns NULL after failing the request,
 * if memory is short or HDFS cannot represent its path. */
void *hdfs_op_new(struct hdfs *h, struct zc_req *req, size_t size);
/* Notes progress, which restarts the operation's stall timeout. */
void hdfs_op_moved(struct hdfs_op *op);
/* Returns the stall timeout for one HTTP request: most_ns, or the operation's remaining time if
 * less. */
int64_t hdfs_op_stall_ns(const struct hdfs_op *op, int64_t most_ns);
/* Completes the request and frees the members of `op`. The caller then frees the enclosing
 * struct. */
void hdfs_op_end(struct hdfs_op *op, int err);
void hdfs_op_cancel(struct zc_backend *be, struct zc_req *req);
bool hdfs_op_cancelled(const struct hdfs_op *op);
/* Starts the cleanup of a failed operation. Its further requests ignore cancellation, and may take
 * most_ns in total. */
void hdfs_op_clean(struct hdfs_op *op, int64_t most_ns);
/* Starts an HTTP request, whose done() must first call hdfs_op_ended. The gateway login is sent
 * only to the source's own addresses. */
int hdfs_op_start(struct hdfs_op *op, struct zc_http *http);
void hdfs_op_ended(struct hdfs_op *op);
/* Returns the IDs of a file's owner and group. Blocks on the name services if they are not cached.
 * A late or cancelled request skips that lookup, because other requests are queued behind it. */
struct hdfs_id hdfs_owner(const struct hdfs_op *op, const struct hdfs_file *f);
/* Calls hdfs_auth_query for this operation. Returns 1, 0 if op->resume() will be called, or
 * negative errno. */
int hdfs_op_auth(struct hdfs_op *op, struct zc_buf *url, uint64_t *gen);
/* Sets the request's error message unless it has one. Returns err. */
int hdfs_op_fail(struct hdfs_op *op, int err, const char *text);
/* Returns the error for a failed login. A ticket or token that has worked can be renewed, so its
 * refusal is an outage (-EKEYEXPIRED). */
int hdfs_login_error(const struct hdfs *h, int err);

/* Starts a NameNode call. Takes ownership of `path` and `args`; NULL for either means that memory
 * was short. done() may be called before this function returns. */
void hdfs_call_start(struct hdfs_op *op, const char *name, char *path, char *args, size_t max,
                     _Atomic uint64_t *counter, void (*done)(struct hdfs_op *, int err));

/* Addressing by inode ID. */
/* Records what the result of a LISTSTATUS_BATCH call shows about the server. */
void hdfs_inodes_note(struct hdfs_op *op, int err);
/* Calls then(), after one request to identify the server if no listing has done so. */
void hdfs_inodes_identify(struct hdfs_op *op, void (*then)(struct hdfs_op *));
/* Returns true if an inode path leads to the nameservice that has the source's files. */
bool hdfs_inodes_usable(const struct hdfs *h);

/* Requests to DataNodes. */
/* Sets op->node from the redirect that the NameNode call returned. Returns 0, or an error with a
 * message. */
int hdfs_node_redirected(struct hdfs_op *op);
/* Builds the URL of the request to op->node. NULL for `path` or `args` means that memory was short.
 * Returns the same values as hdfs_op_auth. */
int hdfs_node_url(struct hdfs_op *op, const char *name, const char *path, const char *args);
/* The header callback of op->node.http. */
void hdfs_node_header(struct zc_http *http, const char *line, size_t n);
/* Judges the DataNode's complete response to the operation `name`. Returns 0 or fault->err. */
int hdfs_node_judge(struct hdfs_op *op, const char *name, struct hdfs_fault *fault);
/* Collects the body of an error response from the DataNode. */
void hdfs_node_said(struct hdfs_op *op, const void *p, size_t n);
/* Returns true if the DataNode refused the credentials and there are others to try. */
bool hdfs_node_tries_again(struct hdfs_op *op, const struct hdfs_fault *f);

/* Returns the percent-encoded absolute path for a path in the source; NULL without memory. */
char *hdfs_path(const struct hdfs *h, const char *path);
char *hdfs_inode_path(uint64_t inode);
/* hdfs_path_ok checks that HDFS can represent a path, with the results of zc_backend_name_ok.
 * hdfs_name_ok also rejects the temporary names that zcache reserves. */
int hdfs_path_ok(const struct hdfs *h, const char *path, struct zc_error *err);
int hdfs_name_ok(struct zc_backend *be, const char *path, enum zc_kind kind, struct zc_error *err);
/* Size of the buffer for a version, which is "fileId:mtime:length". */
#define HDFS_VERSION_BYTES 64
void hdfs_version(const struct hdfs_file *f, char out[HDFS_VERSION_BYTES]);
int hdfs_version_parse(const char *s, struct hdfs_key *out);
/* Converts a FileStatus to the attributes that the mount shows. */
void hdfs_attr(const struct hdfs_file *f, struct hdfs_id id, const char *version,
               struct zc_attr *out);
/* Extracts the "host:port" and the still encoded namenoderpcaddress from a Location, as pointers
 * into it. *rpc is NULL if a gateway has rewritten the Location. Returns -EBADMSG for a malformed
 * Location. */
int hdfs_location(const char *location, bool tls, const char **authority, size_t *len,
                  const char **rpc, size_t *rpc_len);

/* Returns true if a Location refers to this file system path, regardless of percent-encoding. */
bool hdfs_leads_to(const char *location, const char *path);
/* Returns true if the URL has one of the source's own addresses. */
bool hdfs_is_own(const struct hdfs *h, const char *url);

/* Chooses between the system's certificate authorities and Hadoop's trust store, and sets h->tls.
 * Blocks on the network for a few seconds at most. Does nothing if there is no trust store. */
void hdfs_trust(struct hdfs *h);

void hdfs_get(struct hdfs *h, struct zc_req *req);

#endif
