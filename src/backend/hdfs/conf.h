/* SPDX-License-Identifier: Apache-2.0 */
/* Hadoop's configuration, as far as finding NameNodes takes it. */
#ifndef ZC_BACKEND_HDFS_CONF_H
#define ZC_BACKEND_HDFS_CONF_H

#include "backend/hdfs/hdfs.h"
#include "net/keystore.h"
#include "net/url.h"

struct hdfs_conf;

/* An empty configuration; NULL when memory is short. */
struct hdfs_conf *hdfs_conf_new(void);
void hdfs_conf_free(struct hdfs_conf *c);
/* Sets a property unless it is final. Takes `value` over, also on failure. */
int hdfs_conf_set(struct hdfs_conf *c, const char *name, char *value, bool final);
/* Adds the properties of one file; later ones win unless an earlier one is final. `name` is the
   file's path, which the files that it includes are relative to: blocks on the disk where there are
   some. -EBADMSG and the like with a message that names the line. */
int hdfs_conf_parse(struct hdfs_conf *c, const char *xml, size_t n, const char *name,
                    struct zc_error *err);
/* Reads core-site.xml and hdfs-site.xml of a folder; one of them may be missing. Blocks on the
 * disk. */
int hdfs_conf_load(struct hdfs_conf *c, const char *dir, struct zc_error *err);
/* Adds the properties of one file of a folder. 1, 0 when there is none, -errno. */
int hdfs_conf_add(struct hdfs_conf *c, const char *dir, const char *file, struct zc_error *err);
/* The property with ${...} filled in, NULL when there is none (or memory is short). Caller frees.
 */
char *hdfs_conf_get(const struct hdfs_conf *c, const char *name);
char *hdfs_conf_getf(const struct hdfs_conf *c, const char *fmt, ...) ZC_PRINTF(2, 3);
/* The name of property i, NULL behind the last one. */
const char *hdfs_conf_name(const struct hdfs_conf *c, size_t i);

struct hdfs_addr {
    char *host; /* without brackets */
    char *url;  /* "http://host:port", of a gateway with its path: what is before "/webhdfs/v1" */
    char *name; /* for people: "nn1 at host:port", "host:port" */
};

struct hdfs_target {
    struct hdfs_addr *nn; /* NameNodes or gateways, in the order to try them */
    size_t n;
    char *name; /* canonical authority: nameservice, or host:port (several with commas), with the
                   path of a gateway */
    char *path; /* in the file system: "" or "a/b" */
    enum zc_hdfs_scheme scheme;
    bool gateway; /* the addresses have a path, as those of Knox do */
    bool tls;
    bool kerberos;     /* the configuration says so */
    bool port_guessed; /* an HTTP port is in no configuration, and the usual one was taken */
    bool guessed;      /* a name that no configuration has was taken for a host */
    bool known;        /* the configuration has this cluster */
    struct zc_keystore trusted, client; /* of ssl-client.xml: authorities; a key for clients */
};

/* Who answers for the source. c may be empty. The HTTP addresses of a gateway may have a path
   behind the last one. Leaves out->path to the caller. -EINVAL with words. */
int hdfs_resolve(const struct hdfs_conf *c, enum zc_hdfs_scheme scheme, const char *authority,
                 struct hdfs_target *out, struct zc_error *err);
void hdfs_target_free(struct hdfs_target *t);

/* As zc_url_host, for names that Hadoop takes. */
int hdfs_hostport(const char *s, size_t n, struct zc_url *out);

#endif
