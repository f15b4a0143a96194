/* SPDX-License-Identifier: Apache-2.0 */
/* Hadoop's configuration files, and the resolution of a source's NameNodes from them. */
#ifndef ZC_BACKEND_HDFS_CONF_H
#define ZC_BACKEND_HDFS_CONF_H

#include "backend/hdfs/hdfs.h"
#include "net/client/keystore.h"
#include "net/client/url.h"

struct hdfs_conf;

/* Returns an empty configuration, or NULL without memory. */
struct hdfs_conf *hdfs_conf_new(void);
void hdfs_conf_free(struct hdfs_conf *c);
/* Sets a property unless it is final. Takes ownership of `value`, even on failure. */
int hdfs_conf_set(struct hdfs_conf *c, const char *name, char *value, bool final);
/* Adds the properties of one XML file; later values override earlier ones that are not final.
 * `name` is the file's path, against which included files are resolved; reading those blocks on the
 * disk. Returns -EBADMSG or the like, with an error message that names the line. */
int hdfs_conf_parse(struct hdfs_conf *c, const char *xml, size_t n, const char *name,
                    struct zc_error *err);
/* Reads core-site.xml and hdfs-site.xml from a directory; one of them may be missing. Blocks on the
 * disk. */
int hdfs_conf_load(struct hdfs_conf *c, const char *dir, struct zc_error *err);
/* Adds the properties of one file in a directory. Returns 1, 0 if the file is missing, or negative
 * errno. */
int hdfs_conf_add(struct hdfs_conf *c, const char *dir, const char *file, struct zc_error *err);
/* Returns a property's value with ${...} expanded, which the caller frees. Returns NULL if the
 * property is not set, or without memory. */
char *hdfs_conf_get(const struct hdfs_conf *c, const char *name);
char *hdfs_conf_getf(const struct hdfs_conf *c, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Returns the name of property i, or NULL after the last one. */
const char *hdfs_conf_name(const struct hdfs_conf *c, size_t i);

struct hdfs_addr {
    char *host; /* without the brackets of an IPv6 address */
    char *url;  /* the URL before "/webhdfs/v1": "http://host:port", plus a gateway's path */
    char *name; /* display name: "nn1 at host:port" or "host:port" */
};

struct hdfs_target {
    struct hdfs_addr *nn; /* NameNodes or gateways, in the order to try them */
    size_t n;
    /* Canonical authority: a nameservice or a comma-separated list of host:port, plus a gateway's
     * path. */
    char *name;
    char *path; /* the source's path in the file system: "" or "a/b" */
    enum zc_hdfs_scheme scheme;
    uint64_t block_size; /* dfs.blocksize; 0: the servers decide */
    bool gateway;        /* the addresses have a path, as those of Knox do */
    bool tls;
    bool kerberos;     /* the configuration enables Kerberos */
    bool port_guessed; /* no HTTP port is configured, so the default port is used */
    bool guessed;      /* a name that is in no configuration was taken for a host name */
    bool known;        /* the configuration describes this cluster */
    struct zc_keystore trusted, client; /* from ssl-client.xml: the CAs, and the client's key */
};

/* Resolves a source's authority to its NameNodes or gateways. `c` may be empty. In a list of
 * gateway addresses, the last may be followed by a path. The caller sets out->path. Returns -EINVAL
 * with an error message. */
int hdfs_resolve(const struct hdfs_conf *c, enum zc_hdfs_scheme scheme, const char *authority,
                 struct hdfs_target *out, struct zc_error *err);
void hdfs_target_free(struct hdfs_target *t);

/* Parses "host:port", "[::1]:port" or "host" (port 0), and sets only out->host and out->port.
 * Returns 0 or -EINVAL. Unlike zc_url_parse it keeps the host's spelling, because it may name a
 * nameservice. */
int hdfs_hostport(const char *s, size_t n, struct zc_url *out);

#endif
