/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The HDFS backend talks WebHDFS over HTTP, to NameNodes and DataNodes or to an HttpFS gateway.
 *
 * A version is "fileId:mtime:length". A NameNode's files are read by inode ID, so a file that has
 * taken over the name is never read by mistake. Through a Router or HttpFS, files are read by name,
 * and each piece is held back until a status request has confirmed the version.
 */
#ifndef ZC_BACKEND_HDFS_HDFS_H
#define ZC_BACKEND_HDFS_HDFS_H

#include "backend/backend.h"

struct zc_net;
struct zc_net_tls;

enum zc_hdfs_scheme {
    ZC_HDFS_HDFS,     /* hdfs://: nameservice or NameNode, resolved by Hadoop's configuration */
    ZC_HDFS_WEBHDFS,  /* webhdfs://: an HTTP address */
    ZC_HDFS_SWEBHDFS, /* swebhdfs://: an HTTPS address */
    /* viewfs://: a mount table in Hadoop's configuration that maps to the other schemes */
    ZC_HDFS_VIEWFS,
};

struct zc_hdfs_config {
    enum zc_hdfs_scheme scheme;
    /* "host[:port]", a comma-separated list of these, or a nameservice. With hdfs://, "" means
     * fs.defaultFS. */
    const char *authority;
    /* "" or "a/b", with no slash at either end. With an HTTP address it may also be
     * "[GATEWAY-PATH/]webhdfs/v1[/a/b]". */
    const char *path;
    const char *conf_dir; /* directory of the *-site.xml files; NULL: HADOOP_CONF_DIR, if set */
    /* user name without Kerberos; NULL: HADOOP_USER_NAME, or else the process's user */
    const char *user;
    const char *keytab;     /* Kerberos keytab to log in with; NULL: use the ticket cache */
    const char *principal;  /* Kerberos principal; NULL: the first in the keytab or ticket cache */
    const char *token_file; /* delegation token file; NULL: HADOOP_TOKEN_FILE_LOCATION, if set */
    const char *login_file; /* file with USER:PASSWORD or a token for a gateway; or NULL */
    const char *proxy_user; /* user to impersonate; NULL: HADOOP_PROXY_USER, if set */
    const char *ca_bundle;  /* certificate authorities to trust; NULL: the system's */
    bool no_verify_ssl;
    bool frozen; /* files are declared never to change, which saves version checks */
    /* The two TLS options are shared with other sources, so they are no error if this source does
     * not use TLS. */
    bool tls_if_any;
    int64_t probe_ns; /* timeout of the first request; 0 or more than 30 s: 30 s */
};

/* Creates the backend. Returns -EINVAL or the like, with an error message, for an invalid authority
 * or an unreadable configuration. Does not use the network; probe() does. */
int zc_hdfs_new(struct zc_net *net, const struct zc_hdfs_config *cfg, struct zc_backend **out,
                struct zc_error *err);

/* ---- diagnostics for zcache doctor ---- */

struct zc_hdfs_view {
    size_t n;          /* number of NameNodes or gateways */
    size_t active;     /* index of the one that answered last */
    bool kerberos;     /* the configuration enables Kerberos */
    bool guessed;      /* the source's name is in no configuration, and was taken for a host name */
    bool gateway;      /* the server has turned out to be HttpFS */
    bool login_failed; /* the last login failed, or the server refused the credentials */
    const struct zc_net_tls *tls; /* TLS settings of the requests; owned by the source */
    const char *root;             /* "" or "/a/b" */
};
/* Makes the decisions that the first request would make, such as which certificate authorities to
 * trust. Blocks on the network for a few seconds at most. */
void zc_hdfs_settle(struct zc_backend *be);
void zc_hdfs_look(struct zc_backend *be, struct zc_hdfs_view *out);
/* Gets the URL ("http://host:port") and display name of NameNode i. The source owns both
 * strings. */
void zc_hdfs_look_namenode(struct zc_backend *be, size_t i, const char **url, const char **name);
/* Calls fn for each DataNode used so far, with its "host:port" and whether its last request
 * failed. */
typedef void zc_hdfs_node_fn(void *arg, const char *authority, bool bad);
void zc_hdfs_look_datanodes(struct zc_backend *be, zc_hdfs_node_fn *fn, void *arg);

#endif
