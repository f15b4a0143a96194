/* SPDX-License-Identifier: Apache-2.0 */
/*
 * HDFS over WebHDFS: Hadoop's configuration, each NameNode by itself (a mount asks the second only
 * when the first fails, so that it may be down for long before anybody notices), what state it is
 * in, who we are, the path, and the DataNodes that a read goes to.
 */
#include "config/source/doctor.h"
#include "base/text.h"
#include "config/source/kinds.h"

#include "backend/hdfs/hdfs.h"

#include <errno.h>
#include <jansson.h>
#include <string.h>

struct hdfs_seen {
    unsigned answered, active, standby;
};

/* One attribute of a bean of NameNode's JMX; NULL when it does not tell. Caller frees. */
static char *hdfs_bean(struct zc_doctor *d, const char *url, const struct zc_net_tls *tls,
                       const char *bean, const char *attribute)
{
    zc_autofree char *full =
                         zc_text_format("%s/jmx?qry=Hadoop:service=NameNode,name=%s", url, bean),
                     *body = NULL;
    struct zc_http http;
    if (!full || zc_doc_fetch(d, full, tls, &http, &body) < 0 || http.status != 200)
        return NULL;
    json_t *doc = json_loads(body, 0, NULL);
    const json_t *first = json_array_get(json_object_get(doc, "beans"), 0);
    const char *s = json_string_value(json_object_get(first, attribute));
    char *value = s ? strdup(s) : NULL;
    json_decref(doc);
    return value;
}

static void hdfs_state(struct zc_doctor *d, const char *name, const char *url,
                       const struct zc_net_tls *tls, struct hdfs_seen *seen)
{
    zc_autofree char *state = hdfs_bean(d, url, tls, "NameNodeStatus", "State");
    zc_autofree char *safe = hdfs_bean(d, url, tls, "NameNodeInfo", "Safemode");
    if (!state) {
        zc_doc_step(d, "state", ZC_DOC_NOTE, -1, NULL,
                    "%s does not report its state (it is a gateway, or requires a login for that)",
                    name);
        return;
    }
    seen->active += strcmp(state, "active") == 0;
    seen->standby += strcmp(state, "standby") == 0;
    zc_doc_step(d, "state", ZC_DOC_OK, -1, NULL, "%s is %.40s", name, state);
    if (safe && safe[0])
        zc_doc_step(d, "safe mode", ZC_DOC_WARNING, -1,
                    "safe mode ends once the DataNodes have reported, or with hdfs dfsadmin "
                    "-safemode leave",
                    "%s is in safe mode: %.200s", name, safe);
}

/* A NameNode or gateway by itself: does it answer, and is it the one that answers for the rest? */
static void hdfs_namenode(struct zc_doctor *d, struct zc_backend *be, size_t i,
                          const struct zc_net_tls *tls, struct hdfs_seen *seen)
{
    const char *url, *name;
    struct zc_hdfs_view v;
    int64_t skew_ns;
    zc_hdfs_look(be, &v);
    zc_hdfs_look_namenode(be, i, &url, &name);
    zc_autofree char *ask = zc_text_format("%s/webhdfs/v1/?op=GETFILESTATUS", url);
    if (!ask ||
        !zc_doc_url(d, name, url, tls,
                    v.guessed ? "a nameservice needs --hadoop-conf DIR (or HADOOP_CONF_DIR); a "
                                "host needs its NameNode up"
                              : "is the NameNode up, and is that its HTTP address "
                                "(dfs.namenode.http-address)?",
                    "the address must be the name that the certificate is for"))
        return;
    int status = zc_doc_get(d, name, ask, tls, &skew_ns);
    if (status < 0)
        return;
    if (status == 404) {
        zc_doc_step(d, "WebHDFS", ZC_DOC_FAILED, -1,
                    "check that this is the HTTP port (by default 9870) and not the RPC port, that "
                    "dfs.webhdfs.enabled is true, and that a proxy has a route to the server",
                    "%s does not know WebHDFS", name);
        return;
    }
    if (seen->answered++ == 0)
        zc_doc_clock(d, skew_ns, "where there is Kerberos, tickets may look expired or too new");
    hdfs_state(d, name, url, tls, seen);
}

static void hdfs_datanode(void *arg, const char *authority, bool bad)
{
    struct zc_doctor *d = arg;
    if (bad)
        zc_doc_step(d, "DataNode", ZC_DOC_WARNING, -1,
                    "can this machine resolve and reach it? It answers readers directly "
                    "(dfs.datanode.hostname, dfs.datanode.http.address)",
                    "%s did not answer", authority);
    else
        zc_doc_step(d, "DataNode", ZC_DOC_OK, -1, NULL, "%s answers", authority);
}

/* Logging in, the path, and a read. */
static void hdfs_source(struct zc_doctor *d, struct zc_backend *be)
{
    struct zc_error err = {0};
    struct zc_hdfs_view v;
    zc_doc_group(d, "file system");
    int64_t start = zc_now_ns();
    int r = zc_backend_probe(be, &err);
    double ms = zc_doc_ms(start);
    if (r < 0) {
        zc_hdfs_look(be, &v);
        zc_doc_step(
            d, v.login_failed ? "login" : "path", ZC_DOC_FAILED, ms,
            v.login_failed
                ? "run kinit (klist shows the tickets), or pass --hdfs-keytab and "
                  "--hdfs-principal, or --hdfs-token; a gateway such as Knox takes --hdfs-login"
            : r == -ENOENT ? "check the source's path"
            : r == -EACCES ? "hdfs dfs -ls shows the permissions; on a cluster without Kerberos, "
                             "--hdfs-user sets the user"
                           : NULL,
            "%s", err.text);
        return;
    }
    zc_doc_step(d, "path", ZC_DOC_OK, ms, NULL, "%s", be->url);
    if (!zc_doc_read(d, be, "a read goes to a DataNode: see those below, and hdfs dfsadmin -report",
                     &err))
        zc_doc_step(d, "list", ZC_DOC_FAILED, -1,
                    err.code == -EACCES
                        ? "hdfs dfs -ls shows the permissions; --hdfs-user sets the user"
                        : NULL,
                    "%s", err.text);
    zc_hdfs_look_datanodes(be, hdfs_datanode, d);
}

void source_hdfs_doctor(struct zc_doctor *d)
{
    struct zc_source_store store;
    struct zc_error err = {0};
    struct zc_hdfs_view v;
    struct hdfs_seen seen = {0};
    d->direct = true;
    d->store.replace_races = true; /* HDFS has no conditional rename or append */
    zc_doc_group(d, "name nodes");
    if (d->src->kind->open(d->net, d->src, d->o, &store, &err) < 0) {
        zc_doc_step(d, "configuration", ZC_DOC_FAILED, -1,
                    strcmp(d->src->kind->scheme, "hdfs") == 0
                        ? "--hadoop-conf DIR (or HADOOP_CONF_DIR) with core-site.xml and "
                          "hdfs-site.xml"
                        : NULL,
                    "%s", err.text);
        return;
    }
    struct zc_backend *be = store.be;
    if (d->o->hdfs_login && strcmp(d->src->kind->scheme, "webhdfs") == 0)
        zc_doc_step(d, "login", ZC_DOC_WARNING, -1, "write swebhdfs:// when the gateway has TLS",
                    "the login in %.300s is sent in clear text", d->o->hdfs_login);
    zc_hdfs_settle(be);
    zc_hdfs_look(be, &v);
    unsigned failed = d->failed;
    for (size_t i = 0; i < v.n; i++)
        hdfs_namenode(d, be, i, v.tls, &seen);
    if (v.n > 1 && seen.answered && !seen.active && seen.standby == seen.answered)
        zc_doc_step(d, "active", ZC_DOC_FAILED, -1, "hdfs haadmin -transitionToActive NODE",
                    "no NameNode is active");
    if (seen.answered || d->failed == failed)
        hdfs_source(d, be);
    zc_backend_free(be);
}
