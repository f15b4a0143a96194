/* SPDX-License-Identifier: Apache-2.0 */
/* The source kinds for HDFS: hdfs://NAMESERVICE[/PATH], webhdfs://HOST:PORT[/PATH],
 * swebhdfs://HOST:PORT[/PATH] (with TLS), and viewfs://TABLE/PATH, which resolves to one of the
 * others. */
#include "config/source/kinds.h"

#include "backend/hdfs/hdfs.h"

#include <errno.h>
#include <string.h>

#define HDFS_PATH_MAX 4096 /* bytes */

static int hdfs_parse(const char *rest, struct zc_source *out, struct zc_error *err)
{
    size_t n = strcspn(rest, "/");
    if (n == 0 && out->kind != &source_hdfs && out->kind != &source_viewfs)
        return zc_error_set(err, -EINVAL, "the source names no host; write %s://HOST:PORT[/PATH]",
                            out->kind->scheme);
    out->authority = strndup(rest, n);
    out->prefix = strdup(rest + n + strspn(rest + n, "/"));
    if (!out->authority || !out->prefix)
        return zc_error_set(err, -ENOMEM, "out of memory");
    return source_check_prefix(out->prefix, "path", HDFS_PATH_MAX, err);
}

/* TLS is possible. For hdfs:// and viewfs://, Hadoop's configuration decides whether it is used. */
static bool hdfs_tls(const struct zc_mount_opts *o)
{
    return true;
}

/* Returns the name of the first given option that is for a cluster with Kerberos, or NULL. */
static const char *hdfs_kerberos_option(const struct zc_mount_opts *o)
{
    if (o->hdfs_keytab)
        return "hdfs-keytab";
    if (o->hdfs_principal)
        return "hdfs-principal";
    return o->hdfs_token ? "hdfs-token" : NULL;
}

static int hdfs_check(const struct zc_source *src, const struct zc_mount_opts *o,
                      struct zc_error *err)
{
    if (!src->kind->tls && (o->no_verify_ssl || o->ca_bundle))
        return zc_error_option(err, o->ca_bundle ? "ca-bundle" : "no-verify-ssl",
                               "has no effect: %s:// does not use TLS", src->kind->scheme);
    if (o->no_verify_ssl && o->ca_bundle)
        return zc_error_option(err, "ca-bundle",
                               "has no effect with --no-verify-ssl: give one of them");
    const char *kerberos = hdfs_kerberos_option(o);
    if (o->hdfs_login && (o->hdfs_user || kerberos))
        return zc_error_option(err, "hdfs-login",
                               "is all that a gateway needs; it cannot be combined with --%s",
                               o->hdfs_user ? "hdfs-user" : kerberos);
    if (o->hdfs_user && kerberos)
        return zc_error_option(err, "hdfs-user",
                               "is for clusters without Kerberos; it cannot be combined with --%s",
                               kerberos);
    if (o->hdfs_token && o->hdfs_proxy_user)
        return zc_error_option(err, "hdfs-proxy-user",
                               "has no effect with --hdfs-token: the token says "
                               "which user it is for");
    if (o->hdfs_token && (o->hdfs_keytab || o->hdfs_principal))
        return zc_error_option(err, "hdfs-token",
                               "replaces a Kerberos login; it cannot be combined with --%s",
                               kerberos);
    return 0;
}

static enum zc_hdfs_scheme hdfs_scheme(const struct zc_source_kind *kind)
{
    if (kind == &source_hdfs)
        return ZC_HDFS_HDFS;
    if (kind == &source_viewfs)
        return ZC_HDFS_VIEWFS;
    return kind == &source_webhdfs ? ZC_HDFS_WEBHDFS : ZC_HDFS_SWEBHDFS;
}

static int hdfs_open(struct zc_net *net, const struct zc_source *src, const struct zc_mount_opts *o,
                     struct zc_source_store *out, struct zc_error *err)
{
    struct zc_hdfs_config cfg = {
        .scheme = hdfs_scheme(src->kind),
        .authority = src->authority,
        .path = src->prefix,
        .conf_dir = o->hadoop_conf,
        .user = o->hdfs_user,
        .keytab = o->hdfs_keytab,
        .principal = o->hdfs_principal,
        .token_file = o->hdfs_token,
        .login_file = o->hdfs_login,
        .proxy_user = o->hdfs_proxy_user,
        .ca_bundle = o->ca_bundle,
        .no_verify_ssl = o->no_verify_ssl,
        .frozen = o->frozen,
        .tls_if_any = o->tls_if_any,
        .probe_ns = o->read_timeout,
    };
    struct zc_backend *be;
    int r = zc_hdfs_new(net, &cfg, &be, err);
    if (r == 0)
        *out = (struct zc_source_store){.be = be};
    return r;
}

static const struct zc_source_option hdfs_options[] = {
    {"hadoop-conf", ZC_ROLE_SETTING},
    SOURCE_TLS_OPTIONS,
    {"hdfs-user", ZC_ROLE_LOGIN, ZC_VOLUMES_PERSISTENT,
     .excludes = {"hdfs-keytab", "hdfs-principal", "hdfs-token"}},
    {"hdfs-keytab", ZC_ROLE_LOGIN, .secret = "hdfs-keytab.base64"},
    {"hdfs-principal", ZC_ROLE_CREDENTIAL, ZC_VOLUMES_PERSISTENT},
    {"hdfs-token", ZC_ROLE_LOGIN, .secret = "hdfs-token",
     .excludes = {"hdfs-keytab", "hdfs-principal", "hdfs-proxy-user"}},
    {"hdfs-login", ZC_ROLE_LOGIN, .secret = "hdfs-login",
     .excludes = {"hdfs-user", "hdfs-keytab", "hdfs-principal", "hdfs-token"}},
    {"hdfs-proxy-user", ZC_ROLE_CREDENTIAL, ZC_VOLUMES_PERSISTENT},
    {0},
};

/* All HDFS kinds are restricted to PersistentVolumes, because a cluster without Kerberos trusts any
 * user name, and a NameNode can redirect the daemon to any address. */
const struct zc_source_kind source_hdfs = {
    .scheme = "hdfs",
    .form = "hdfs://NAMESERVICE[/PATH]",
    .options = hdfs_options,
    .variable_prefixes = {"HADOOP_"},
    .path_variables = {{"HADOOP_CONF_DIR"}, {"HADOOP_TOKEN_FILE_LOCATION"}},
    .volumes = ZC_VOLUMES_PERSISTENT,
    .parse = hdfs_parse,
    .check = hdfs_check,
    .tls = hdfs_tls,
    .open = hdfs_open,
    .doctor = source_hdfs_doctor,
};

const struct zc_source_kind source_viewfs = {
    .scheme = "viewfs",
    .options = hdfs_options,
    .volumes = ZC_VOLUMES_PERSISTENT,
    .parse = hdfs_parse,
    .check = hdfs_check,
    .tls = hdfs_tls,
    .open = hdfs_open,
    .doctor = source_hdfs_doctor,
};

const struct zc_source_kind source_webhdfs = {
    .scheme = "webhdfs",
    .options = hdfs_options,
    .volumes = ZC_VOLUMES_PERSISTENT,
    .parse = hdfs_parse,
    .check = hdfs_check,
    .open = hdfs_open,
    .doctor = source_hdfs_doctor,
};

const struct zc_source_kind source_swebhdfs = {
    .scheme = "swebhdfs",
    .options = hdfs_options,
    .volumes = ZC_VOLUMES_PERSISTENT,
    .parse = hdfs_parse,
    .check = hdfs_check,
    .tls = hdfs_tls,
    .open = hdfs_open,
    .doctor = source_hdfs_doctor,
};
