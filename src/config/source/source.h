/* SPDX-License-Identifier: Apache-2.0 */
/* Source URLs as the user writes them, and the interface that each kind of source implements. */
#ifndef ZC_SOURCE_SOURCE_H
#define ZC_SOURCE_SOURCE_H

#include "base/base.h"
#include "base/error.h"
#include "config/options/mountopts.h"

struct zc_doctor;
struct zc_net;

struct zc_source {
    const struct zc_source_kind *kind;
    const char *scheme; /* as written, in lower case: the kind's, an alias, "http" or "https" */
    char *bucket;       /* a bucket, container or repository; NULL if the kind has none */
    char *authority;    /* "host[:port]", an HDFS nameservice, or ""; NULL if the kind has none */
    char *prefix;       /* "" or "a/b", with no slash at either end; NULL for file:// */
    char *path;         /* file:// only: the absolute path, as written */
    char *revision;     /* a branch, tag or commit, as written; NULL if the kind has no commits */
    char commit[65];    /* the commit to which a daemon of this mount has resolved it, or "" */
};

/* An opened store, before the retry and limit wrappers are added. */
struct zc_source_store {
    struct zc_backend *be;
    const char *service; /* the endpoint, if the source URL does not identify it; owned by `be` */
    unsigned attempts;   /* maximum attempts per request; 0: retry until the timeout */
};

typedef int zc_source_open_fn(struct zc_net *net, const struct zc_source *src,
                              const struct zc_mount_opts *o, struct zc_source_store *out,
                              struct zc_error *err);

/* The Kubernetes volumes that may use a kind of source, or set an option as an attribute. */
enum zc_volumes {
    ZC_VOLUMES_NONE,
    ZC_VOLUMES_PERSISTENT, /* only PersistentVolumes, which an administrator creates */
    ZC_VOLUMES_ALL,        /* also inline volumes, which any tenant can create */
};

/* The role of an option. The default keeps sources with different values apart. */
enum zc_option_role {
    ZC_ROLE_CREDENTIAL, /* a part of the credentials */
    ZC_ROLE_LOGIN,      /* complete credentials, or anonymous access; a volume needs exactly one */
    ZC_ROLE_ENDPOINT,   /* the server; inline volumes are limited to an administrator's list */
    ZC_ROLE_SETTING,    /* anything else */
};

/* How a kind of source uses a row of zc_source_table that has the flag ZC_OPT_KINDS. Values appear
 * in status output and records, so a secret is always in a file. */
struct zc_source_option {
    const char *name;
    enum zc_option_role role;
    enum zc_volumes volumes; /* must be ZC_VOLUMES_NONE if the value names something on the node */
    /* The key of a volume's Secret that holds the contents of this option's file, or NULL. A key
     * that ends in ".base64" is decoded. */
    const char *secret;
    /* Validates those contents, which a tenant chooses. The message must not quote them.
     * Optional. */
    int (*check_secret)(const char *text, struct zc_error *err);
    /* Contradicting options. A source that sets one of a pair does not inherit the other from the
     * mount. Each pair is listed once. */
    const char *excludes[4];
};

/* One kind of source. Each kind is defined in a file of its own, and listed in the table in
 * source.c. Members marked optional may be NULL. */
struct zc_source_kind {
    const char *scheme;     /* the URL scheme, such as "s3" */
    const char *form;       /* the URL's syntax, for error messages; optional */
    const char *aliases[8]; /* other schemes, which inline volumes cannot use */
    /* Its own options, up to one without a name; optional. The order of the credential options is
     * part of a stored format (zc_source_credentials). */
    const struct zc_source_option *options;
    /* Prefixes of its environment variables, whose values lose stray quotes and whitespace. */
    const char *variable_prefixes[6];
    /* The variables that name files, which are made absolute for the daemon. */
    struct zc_path_variable {
        const char *name;
        bool expands; /* the store's own tools expand $NAME in the value */
    } path_variables[4];
    enum zc_volumes volumes;
    /* The service's own servers, to which it may redirect even an inline volume. Optional. */
    const char *download_endpoints;
    bool aws_credentials; /* a volume's credentials become an AWS profile */
    bool read_only;       /* options for writing are refused */
    /* Only a `writable` of its own makes such a source writable, not that of a mount with several
     * sources, nor a variable. Release 0.5 mounts it read-only in those cases. */
    bool own_writable;
    bool blocks; /* its requests block threads of this process, as file system calls do */
    bool scales; /* the store serves hundreds of connections from one client */
    /* Returns true if `parse` accepts an http:// or https:// URL with this text after "://".
     * Optional. */
    bool (*owns_web_url)(const char *rest);
    /* Parses the text after "://". Returns 0, or -EINVAL with a message. The caller frees *out even
     * after a failure. */
    int (*parse)(const char *rest, struct zc_source *out, struct zc_error *err);
    /* Rejects combinations of options in which an option would have no effect. Optional. */
    int (*check)(const struct zc_source *src, const struct zc_mount_opts *o, struct zc_error *err);
    /* Returns true if requests may use TLS with these options. Optional: by default they do not. */
    bool (*tls)(const struct zc_mount_opts *o);
    /* Makes local paths absolute, and checks that they exist. Optional. */
    int (*resolve)(struct zc_source *src, struct zc_error *err);
    /* Creates the backend, without sending a request to the store. */
    zc_source_open_fn *open;
    /* The same, but credentials are loaded by the backend's probe. Optional: `open` is used if it
     * loads none. */
    zc_source_open_fn *open_lazy;
    /* Returns true with a warning for the user who mounts this probed store. Optional. */
    bool (*warning)(struct zc_backend *store, struct zc_error *out);
    /* Checks the prerequisites of such a source, for `zcache doctor`. */
    void (*doctor)(struct zc_doctor *d);
};

/* All kinds, followed by NULL. */
extern const struct zc_source_kind *const zc_source_kinds[];

#define zc_source_each_option(option, kind)                                                        \
    for (const struct zc_source_option *option = (kind)->options; option && option->name; option++)
/* Returns the kind's own option with exactly this name, or NULL. */
const struct zc_source_option *zc_source_option(const struct zc_source_kind *kind,
                                                const char *name);
/* Returns the options that select a source's credentials as text, such as "profile=ml", or
 * "default". It contains no secret, and is stored with staged files. The caller frees it; NULL
 * without memory. */
char *zc_source_credentials(const struct zc_source_kind *kind, const struct zc_mount_opts *o);

/* Returns the kind that a URL's scheme or web host selects, or NULL. */
const struct zc_source_kind *zc_source_kind_of(const char *url);
/* Parses a source such as "s3://bucket[/prefix]", "file:///dir" or "webhdfs://host:port[/path]".
 * The text after the scheme is not percent-decoded. Returns 0, or -EINVAL with a message. */
int zc_source_parse(const char *s, struct zc_source *out, struct zc_error *err);
void zc_source_free(struct zc_source *s);

/* Does this option of zc_source_table apply to this kind of source? */
bool zc_source_opt_fits(const struct zc_opt *o, const struct zc_source_kind *kind);
/* Rejects options that do not apply to this kind of source. `given` is the set of rows of
 * zc_source_table that the user specified. Returns 0, or -EINVAL with a message. */
int zc_source_opts_fit(zc_opt_rows given, const struct zc_source_kind *kind, struct zc_error *err);
/* Validates all options of a source together: like zc_source_opts_fit, and also rejects
 * contradictory or ineffective combinations. Returns 0, or -EINVAL with a message. */
int zc_source_opts_finish(const struct zc_mount_opts *o, zc_opt_rows given,
                          const struct zc_source *src, struct zc_error *err);

#endif
