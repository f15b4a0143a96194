/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From what a person writes to the HTTP addresses of NameNodes.
 *
 * webhdfs:// and swebhdfs:// name HTTP addresses themselves; hdfs:// names a nameservice or the
 * address of NameNode RPC, as Hadoop's own tools take it, and the cluster's configuration tells the
 * HTTP addresses. Clients of a federation know its Routers by their RPC addresses alone, and a
 * NameNode may run beside each Router, with the tree of one subcluster: a Router is known by its
 * RPC port, and asked at its own HTTP port.
 */
#include "backend/hdfs/conf.h"

#include "base/units.h"
#include "net/client/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define RESOLVE_PORT 9870     /* dfs.namenode.http-address */
#define RESOLVE_PORT_TLS 9871 /* dfs.namenode.https-address */
#define RESOLVE_RPC_PORT 8020 /* dfs.namenode.rpc-address */
#define ROUTER_RPC_PORT 8888  /* dfs.federation.router.rpc-address */
#define ROUTER_PORT 50071     /* dfs.federation.router.http-address */
#define ROUTER_PORT_TLS 50072 /* dfs.federation.router.https-address */
#define RESOLVE_NN_MAX 32     /* they are bits of an unsigned */

int hdfs_hostport(const char *s, size_t n, struct zc_url *out)
{
    static const char name[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._";
    bool brackets = n && *s == '[';
    const char *host = s + brackets, *end = s + n, *at = memchr(s, brackets ? ']' : ':', n);
    size_t len = (size_t)((at ? at : end) - host);
    uint64_t port = 0;
    if ((brackets && !at) || len == 0 || len >= sizeof(out->host))
        return -EINVAL;
    *(char *)mempcpy(out->host, host, len) = '\0';
    at = host + len + brackets;
    if (at < end &&
        (*at != ':' || zc_parse_uintn(at + 1, (size_t)(end - at - 1), 1, UINT16_MAX, &port) < 0))
        return -EINVAL;
    out->port = (unsigned)port;
    return out->host[strspn(out->host, brackets ? "0123456789abcdefABCDEF:." : name)] ? -EINVAL : 0;
}

void hdfs_target_free(struct hdfs_target *t)
{
    for (size_t i = 0; i < t->n; i++) {
        free(t->nn[i].host);
        free(t->nn[i].url);
        free(t->nn[i].name);
    }
    free(t->nn);
    free(t->name);
    free(t->path);
    zc_keystore_free(&t->trusted);
    zc_keystore_free(&t->client);
    memset(t, 0, sizeof(*t));
}

/* Adds an address; label NULL: it has no name but itself. path: of a gateway, or "". Returns 1. */
static int target_add(struct hdfs_target *t, const struct zc_url *at, const char *label,
                      const char *path, struct zc_error *err)
{
    char address[sizeof(at->authority)];
    if (t->n >= RESOLVE_NN_MAX || !zc_resize(t->nn, t->n + 1))
        return zc_error_set(err, -ENOMEM, "out of memory, or more than %d addresses",
                            RESOLVE_NN_MAX);
    struct hdfs_addr *nn = &t->nn[t->n++];
    snprintf(address, sizeof(address), strchr(at->host, ':') ? "[%s]:%u" : "%s:%u", at->host,
             at->port);
    nn->host = strdup(at->host);
    nn->url = zc_text_format("http%s://%s%s", t->tls ? "s" : "", address, path);
    nn->name = label ? zc_text_format("%s at %s", label, address) : strdup(address);
    return nn->host && nn->url && nn->name ? 1 : zc_error_set(err, -ENOMEM, "out of memory");
}

static unsigned target_port(const struct hdfs_target *t)
{
    return t->tls ? RESOLVE_PORT_TLS : RESOLVE_PORT;
}

/* The port of an address in the configuration, 0 without one. */
static unsigned conf_port(const struct hdfs_conf *c, const char *name)
{
    zc_autofree char *address = hdfs_conf_get(c, name);
    struct zc_url at;
    return address && hdfs_hostport(address, strlen(address), &at) == 0 ? at.port : 0;
}

/* The HTTP port of what speaks Hadoop's protocol at rpc_port (0: not known). */
static unsigned resolve_guess(const struct hdfs_conf *c, struct hdfs_target *t, unsigned rpc_port)
{
    unsigned router = conf_port(c, "dfs.federation.router.rpc-address");
    t->port_guessed = true;
    if (!rpc_port || rpc_port != (router ? router : ROUTER_RPC_PORT))
        return target_port(t);
    unsigned port = conf_port(c, t->tls ? "dfs.federation.router.https-address"
                                        : "dfs.federation.router.http-address");
    return port ? port : t->tls ? ROUTER_PORT_TLS : ROUTER_PORT;
}

/* The address in dfs.namenode.KIND-address with a suffix; the host stays "" where there is none. */
static int resolve_address(const struct hdfs_conf *c, const char *kind, const char *suffix,
                           struct zc_url *out, struct zc_error *err)
{
    zc_autofree char *text = hdfs_conf_getf(c, "dfs.namenode.%s-address%s", kind, suffix);
    if (text && *text && hdfs_hostport(text, strlen(text), out) < 0)
        return zc_error_set(
            err, -EINVAL,
            "Hadoop's configuration: dfs.namenode.%s-address%s '%.100s' is not an address", kind,
            suffix, text);
    return 0;
}

/* The HTTP address that belongs to a suffix of keys (".ns.nn1", ".ns", ""). 1 found, 0 not. */
static int resolve_keyed(const struct hdfs_conf *c, struct hdfs_target *t, const char *suffix,
                         const char *label, struct zc_error *err)
{
    struct zc_url http = {0}, rpc = {0};
    if (resolve_address(c, "rpc", suffix, &rpc, err) < 0 ||
        resolve_address(c, t->tls ? "https" : "http", suffix, &http, err) < 0)
        return -EINVAL;
    /* "Any address" is where a daemon listens, not where it is to be found. */
    if ((!http.host[0] || strcmp(http.host, "0.0.0.0") == 0) && rpc.host[0])
        strcpy(http.host, rpc.host);
    if (!http.host[0])
        return 0;
    if (!http.port)
        http.port = resolve_guess(c, t, rpc.port);
    return target_add(t, &http, label, "", err);
}

static bool resolve_in_list(const char *list, const char *word)
{
    size_t n = strlen(word);
    for (const char *s = list; s && *s;) {
        s += strspn(s, ", \t\r\n");
        size_t len = strcspn(s, ", \t\r\n");
        if (len == n && memcmp(s, word, n) == 0)
            return true;
        s += len;
    }
    return false;
}

/* The NameNodes of a nameservice. 1 found, 0 it is none. */
static int resolve_service(const struct hdfs_conf *c, struct hdfs_target *t, const char *ns,
                           struct zc_error *err)
{
    zc_autofree char *services = hdfs_conf_get(c, "dfs.nameservices");
    zc_autofree char *ids = hdfs_conf_getf(c, "dfs.ha.namenodes.%s", ns);
    char suffix[600];
    if (!resolve_in_list(services, ns) && !ids)
        return 0;
    if (!ids || !*ids) {
        snprintf(suffix, sizeof(suffix), ".%s", ns);
        int r = resolve_keyed(c, t, suffix, NULL, err);
        if (r == 0) /* one service, and keys without its name */
            r = resolve_keyed(c, t, "", NULL, err);
        if (r == 0)
            return zc_error_set(err, -EINVAL,
                                "Hadoop's configuration has no dfs.namenode.http-address for the "
                                "nameservice %s",
                                ns);
        return r;
    }
    for (char *rest, *label = strtok_r(ids, ", \t\r\n", &rest); label;
         label = strtok_r(NULL, ", \t\r\n", &rest)) {
        if (snprintf(suffix, sizeof(suffix), ".%s.%s", ns, label) >= (int)sizeof(suffix))
            return zc_error_set(
                err, -EINVAL,
                "Hadoop's configuration: dfs.ha.namenodes.%.100s has a name that is too long", ns);
        int r = resolve_keyed(c, t, suffix, label, err);
        if (r < 0)
            return r;
        if (r == 0)
            return zc_error_set(err, -EINVAL,
                                "Hadoop's configuration has no dfs.namenode.http-address%s, though "
                                "dfs.ha.namenodes.%s names %s",
                                suffix, ns, label);
    }
    if (t->n == 0)
        return zc_error_set(err, -EINVAL, "Hadoop's configuration: dfs.ha.namenodes.%s is empty",
                            ns);
    return 1;
}

static bool resolve_same(const char *address, size_t n, const char *authority)
{
    struct zc_url a, b;
    return hdfs_hostport(address, n, &a) == 0 &&
           hdfs_hostport(authority, strlen(authority), &b) == 0 &&
           strcasecmp(a.host, b.host) == 0 &&
           (a.port ? a.port : RESOLVE_RPC_PORT) == (b.port ? b.port : RESOLVE_RPC_PORT);
}

/* The suffix of the keys (as for resolve_keyed) of the NameNode that has this RPC address. NULL:
   the configuration does not know it. Caller frees. */
static char *resolve_suffix(const struct hdfs_conf *c, const char *authority)
{
    static const char key[] = "dfs.namenode.rpc-address";
    const size_t len = sizeof(key) - 1;
    const char *name;
    for (size_t i = 0; (name = hdfs_conf_name(c, i)); i++) {
        if (strncmp(name, key, len) != 0 || (name[len] && name[len] != '.'))
            continue;
        zc_autofree char *rpc = hdfs_conf_get(c, name);
        if (rpc && resolve_same(rpc, strlen(rpc), authority))
            return strdup(name + len);
    }
    zc_autofree char *fs = hdfs_conf_get(c, "fs.defaultFS");
    if (fs && strncmp(fs, "hdfs://", 7) == 0 &&
        resolve_same(fs + 7, strcspn(fs + 7, "/"), authority))
        return strdup("");
    return NULL;
}

/* The host and port of NameNode RPC: its HTTP address where the configuration has it, else the
 * usual port. */
static int resolve_rpc(const struct hdfs_conf *c, struct hdfs_target *t, const char *authority,
                       struct zc_error *err)
{
    zc_autofree char *suffix = resolve_suffix(c, authority);
    t->known = suffix != NULL;
    if (suffix) {
        int r = resolve_keyed(c, t, suffix, NULL, err);
        if (r != 0)
            return r;
    }
    struct zc_url at;
    if (hdfs_hostport(authority, strlen(authority), &at) < 0)
        return zc_error_set(
            err, -EINVAL,
            "'%.200s' is neither a host with a port nor a nameservice that Hadoop's "
            "configuration knows (--hadoop-conf, HADOOP_CONF_DIR)",
            authority);
    t->guessed = !suffix && at.port == 0;
    at.port = resolve_guess(c, t, at.port);
    return target_add(t, &at, NULL, "", err);
}

/* "host:port", or several with commas, and the path that a gateway has. */
static int resolve_http(struct hdfs_target *t, const char *authority, struct zc_error *err)
{
    const char *path = authority + strcspn(authority, "/");
    unsigned usual = !*path ? target_port(t) : t->tls ? 443 : 80;
    t->gateway = *path;
    for (const char *s = authority;; s++) {
        size_t n = strcspn(s, ",/");
        struct zc_url at;
        if (hdfs_hostport(s, n, &at) < 0)
            return zc_error_set(err, -EINVAL, "'%.*s' is not a NameNode address; write host:port",
                                (int)ZC_MIN(n, (size_t)200), s);
        at.port = at.port ? at.port : usual;
        int r = target_add(t, &at, NULL, path, err);
        s += n;
        if (r < 0 || s == path)
            return r;
    }
}

static int resolve_name(struct hdfs_target *t, const char *service, const char *path,
                        struct zc_error *err)
{
    zc_autobuf struct zc_buf b = {0};
    if (service)
        zc_buf_adds(&b, service);
    for (size_t i = 0; !service && i < t->n; i++)
        zc_buf_addf(&b, "%s%s", i ? "," : "", t->nn[i].name);
    zc_buf_adds(&b, path);
    t->name = zc_buf_steal(&b);
    return t->name ? 0 : zc_error_set(err, -ENOMEM, "out of memory");
}

int hdfs_resolve(const struct hdfs_conf *c, enum zc_hdfs_scheme scheme, const char *authority,
                 struct hdfs_target *out, struct zc_error *err)
{
    struct hdfs_target t = {.scheme = scheme, .tls = scheme == ZC_HDFS_SWEBHDFS};
    zc_autofree char *policy = hdfs_conf_get(c, "dfs.http.policy");
    zc_autofree char *auth = hdfs_conf_get(c, "hadoop.security.authentication");
    zc_autofree char *fs = NULL;
    int r = 0;

    t.kerberos = auth && strcasecmp(auth, "kerberos") == 0;
    if (scheme == ZC_HDFS_HDFS) {
        t.tls = policy && strcasecmp(policy, "HTTPS_ONLY") == 0;
        if (!*authority) {
            fs = hdfs_conf_get(c, "fs.defaultFS");
            if (!fs || strncmp(fs, "hdfs://", 7) != 0 || !fs[7] || fs[7] == '/')
                return zc_error_set(err, -EINVAL, "hdfs:/// stands for fs.defaultFS, which %s",
                                    fs ? "is no hdfs:// address in Hadoop's configuration"
                                       : "no configuration sets (--hadoop-conf, HADOOP_CONF_DIR)");
            fs[7 + strcspn(fs + 7, "/")] = 0;
            authority = fs + 7;
        }
    } else if (!*authority) {
        return zc_error_set(err, -EINVAL, "the source names no host; write %s://host:port/path",
                            t.tls ? "swebhdfs" : "webhdfs");
    }
    /* Hadoop takes nameservices with each of its schemes. */
    r = resolve_service(c, &t, authority, err);
    bool service = r == 1;
    t.known = service;
    if (r == 0)
        r = scheme == ZC_HDFS_HDFS ? resolve_rpc(c, &t, authority, err)
                                   : resolve_http(&t, authority, err);
    if (r == 1)
        r = service || scheme == ZC_HDFS_HDFS
                ? resolve_name(&t, authority, "", err)
                : resolve_name(&t, NULL, authority + strcspn(authority, "/"), err);
    if (r < 0) {
        hdfs_target_free(&t);
        return r;
    }
    *out = t;
    return 0;
}
