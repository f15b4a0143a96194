/* SPDX-License-Identifier: Apache-2.0 */
/*
 * NameNode discovery for a new source: reads Hadoop's configuration, and warns about guessed
 * addresses.
 */
#include "backend/hdfs/internal.h"

#include "base/log.h"
#include "base/units.h"

#include <errno.h>
#include <string.h>

/* Rejects TLS options for a source that resolved to plain HTTP, where they would have no effect. */
static int find_check_tls(const struct hdfs_target *t, const struct zc_hdfs_config *cfg,
                          struct zc_error *err)
{
    if (t->tls || cfg->tls_if_any || !(cfg->ca_bundle || cfg->no_verify_ssl))
        return 0;
    return zc_error_set(err, -EINVAL,
                        "--%s has no effect: the NameNodes of '%s' are accessed without TLS%s",
                        cfg->ca_bundle ? "ca-bundle" : "no-verify-ssl", t->name,
                        t->scheme == ZC_HDFS_HDFS ? " (dfs.http.policy is not HTTPS_ONLY)" : "");
}

static int find_in(const char *dir, const struct zc_hdfs_config *cfg, struct hdfs_target *out,
                   struct zc_error *err)
{
    struct hdfs_conf *c = hdfs_conf_new();
    struct zc_hdfs_config at = *cfg;
    zc_autofree char *own = NULL;
    int r = c ? 0 : zc_error_set(err, -ENOMEM, "out of memory");
    if (r == 0 && dir)
        r = hdfs_conf_load(c, dir, err);
    if (r == 0)
        r = hdfs_view(c, &at, &own, err);
    if (r == 0)
        r = hdfs_resolve(c, at.scheme, at.authority, out, err);
    if (r == 0 && dir && out->tls && !cfg->ca_bundle && !cfg->no_verify_ssl)
        hdfs_trust_load(c, dir, out);
    zc_autofree char *block_size = r == 0 ? hdfs_conf_get(c, "dfs.blocksize") : NULL;
    if (block_size && zc_parse_size(block_size, &out->block_size) < 0)
        zc_warn("%s: dfs.blocksize is ignored, because '%.50s' is not a size", dir, block_size);
    hdfs_conf_free(c);
    if (r < 0)
        return r;
    out->known = out->known || own;
    out->path = strdup(at.path);
    if (!out->path) {
        hdfs_target_free(out);
        return zc_error_set(err, -ENOMEM, "out of memory");
    }
    return 0;
}

/* Tries this machine's installed configuration, in the places where Hadoop's own tools look. The
 * user did not ask for it, so it is used only for clusters that it describes, and its errors are
 * fatal only if the source cannot be resolved without a configuration. Returns 1 if it was used, 0
 * if not. */
static int find_installed(const struct zc_hdfs_config *cfg, struct hdfs_target *out,
                          struct zc_error *err)
{
    const char *home = getenv("HADOOP_HOME");
    zc_autofree char *of_home = home && *home ? zc_text_format("%s/etc/hadoop", home) : NULL;
    const char *const dirs[] = {of_home, "/etc/hadoop/conf"};
    bool needed = cfg->scheme == ZC_HDFS_VIEWFS || !*cfg->authority;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(dirs); i++) {
        struct zc_error why = {0};
        int r = dirs[i] ? find_in(dirs[i], cfg, out, &why) : -ENOENT;
        if (r == 0 && out->known)
            return 1;
        if (r == 0)
            hdfs_target_free(out);
        else if (r != -ENOENT && needed)
            return zc_error_set(err, r, "%s", why.text);
        else if (r != -ENOENT)
            zc_info("the Hadoop configuration of this machine is not used: %s", why.text);
    }
    return 0;
}

/* Accepts a full WebHDFS URL such as "host:port/gateway/NAME/webhdfs/v1/a/b", by moving the part
 * before "/webhdfs/v1" from the source's path to its authority. cfg then points into *own. */
static int find_split(struct zc_hdfs_config *cfg, char **own, struct zc_error *err)
{
    static const char api[] = "webhdfs/v1";
    const size_t n = sizeof(api) - 1;
    bool http = cfg->scheme == ZC_HDFS_WEBHDFS || cfg->scheme == ZC_HDFS_SWEBHDFS;
    const char *s = http ? strstr(cfg->path, api) : NULL;
    while (s && ((s != cfg->path && s[-1] != '/') || (s[n] && s[n] != '/')))
        s = strstr(s + 1, api);
    if (!s)
        return 0;
    int before = s == cfg->path ? 0 : (int)(s - 1 - cfg->path);
    *own = zc_text_format("%s%s%.*s", cfg->authority, before ? "/" : "", before, cfg->path);
    if (!*own)
        return zc_error_set(err, -ENOMEM, "out of memory");
    cfg->authority = *own;
    cfg->path = s + n + (s[n] == '/');
    return 0;
}

int hdfs_find(const struct zc_hdfs_config *written, struct hdfs_target *out, struct zc_error *err)
{
    struct zc_hdfs_config copy = *written, *cfg = &copy;
    const char *dir = cfg->conf_dir ? cfg->conf_dir : getenv("HADOOP_CONF_DIR");
    bool named = dir && *dir;
    struct hdfs_target t = {0};
    zc_autofree char *own = NULL;
    int r = find_split(cfg, &own, err);
    if (r == 0 && !named)
        r = find_installed(cfg, &t, err);
    if (r == 0)
        r = find_in(named ? dir : NULL, cfg, &t, err);
    if (r >= 0)
        r = find_check_tls(&t, cfg, err);
    if (r < 0) {
        hdfs_target_free(&t);
        return r;
    }
    if (t.port_guessed)
        zc_warn("hdfs://%s: no Hadoop configuration has its HTTP port, so zcache uses %s; if that "
                "is not the NameNode or Router that you mean, write webhdfs://HOST:PORT",
                t.name, t.nn[0].url);
    *out = t;
    return 0;
}
