/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Periodic probes of other nodes' data ports (see connectivity.h). A dead node does not respond
 * either, and gossip needs a few seconds to report its death. So a failure counts only if a second
 * probe fails a few seconds later and gossip still considers the node alive.
 */
#include "control/fleet/connectivity.h"
#include "base/json.h"
#include "base/log.h"
#include "base/worker.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#define CONTACT_TICK_NS (2 * ZC_NS_PER_S)
#define CONTACT_SOON_NS (10 * ZC_NS_PER_S)   /* after the first probe, and after a failure */
#define CONTACT_CONFIRM_NS (5 * ZC_NS_PER_S) /* delay before confirming a failure */
#define CONTACT_INTERVAL_NS (60 * ZC_NS_PER_S)
/* Long, because either node may be overloaded. A blocked port fails earlier, when connecting. */
#define CONTACT_TIMEOUT_MS 15000

struct contact {
    uint8_t id[ZC_NODE_ID];
    int64_t next_ns;
    int64_t failed_ns; /* time of the first failure since the last success; 0: none */
    unsigned probes;
    bool logged, logged_reverse, logged_sources;
    char why[ZC_CONTACTS_TEXT]; /* why its data port is unreachable; "" if no problem is known */
    char sources[ZC_CONTACTS_TEXT];
};

struct zc_contacts {
    struct zc_contacts_config cfg;
    struct zc_worker worker;
    struct zc_job job;
    pthread_mutex_t lock;                  /* protects the members below */
    struct contact nodes[ZC_CONTACTS_MAX]; /* only the worker thread writes these */
    unsigned n;
};

/* ------------------------------------------------------------------ choosing nodes */

static struct contact *contact_find(struct contact *nodes, unsigned n, const uint8_t id[ZC_NODE_ID])
{
    for (unsigned i = 0; i < n; i++) {
        if (memcmp(nodes[i].id, id, ZC_NODE_ID) == 0)
            return &nodes[i];
    }
    return NULL;
}

/* Selects the nodes that follow this node in ID order, so that every node is probed by the same
 * number of nodes. */
static unsigned contact_neighbours(struct zc_contacts *r,
                                   struct zc_cluster_node out[ZC_CONTACTS_MAX])
{
    struct zc_cluster *c = r->cfg.calls.cluster;
    unsigned n = zc_cluster_count(c), self = 0, found = 0;
    zc_autofree struct zc_cluster_node *all = calloc(n + 1, sizeof(*all));
    if (!all)
        return 0;
    n = zc_cluster_nodes(c, all, n);
    while (self < n && !all[self].is_self)
        self++;
    for (unsigned i = 1; i < n && found < ZC_CONTACTS_MAX; i++)
        out[found++] = all[(self + i) % n];
    return found;
}

/* Replaces the list of probed nodes, keeping the state of the nodes that remain in it. */
static void contact_update(struct zc_contacts *r, const struct zc_cluster_node *now, unsigned n)
{
    struct contact nodes[ZC_CONTACTS_MAX];
    for (unsigned i = 0; i < n; i++) {
        const struct contact *known = contact_find(r->nodes, r->n, now[i].id);
        if (known) {
            nodes[i] = *known;
        } else {
            nodes[i] = (struct contact){0};
            memcpy(nodes[i].id, now[i].id, ZC_NODE_ID);
        }
    }
    pthread_mutex_lock(&r->lock);
    memcpy(r->nodes, nodes, n * sizeof(nodes[0]));
    r->n = n;
    pthread_mutex_unlock(&r->lock);
}

/* ------------------------------------------------------------------ handling responses */

/* Returns the first source that a node was started with, or NULL if all were added later. */
static const char *contact_configured_source(const json_t *view)
{
    size_t i;
    const json_t *v;
    json_array_foreach(json_object_get(view, "sources"), i, v)
    {
        if (!zc_json_has(json_object_get(view, "added"), v))
            return json_string_value(v);
    }
    return NULL;
}

/* If two nodes were both started with sources but have none in common, returns one source from the
 * view `theirs`. Otherwise returns NULL. */
static const char *contact_other_source(const json_t *theirs, const json_t *ours)
{
    size_t i;
    const json_t *v;
    json_array_foreach(json_object_get(theirs, "sources"), i, v)
    {
        if (zc_json_has(json_object_get(ours, "sources"), v))
            return NULL;
    }
    return contact_configured_source(ours) ? contact_configured_source(theirs) : NULL;
}

static void contact_answered(struct contact *n, const struct zc_call_to *to, const json_t *own,
                             int64_t now_ns)
{
    if (n->logged)
        zc_warn("cluster: node %s can be reached for data again", to->node.name);
    n->logged = false;
    n->failed_ns = 0;
    n->why[0] = 0;
    n->next_ns = now_ns + (n->probes++ ? CONTACT_INTERVAL_NS : CONTACT_SOON_NS);
    if (!to->reply)
        return;
    const char *back = json_string_value(json_object_get(to->reply, "trouble"));
    if (back && *back && !n->logged_reverse)
        zc_warn("cluster: node %s cannot reach this node for data: %.200s", to->node.name, back);
    n->logged_reverse = back && *back;
    const char *other = contact_other_source(to->reply, own);
    n->sources[0] = 0;
    if (other)
        snprintf(n->sources, sizeof(n->sources), "shows another source: %.200s", other);
    if (other && !n->logged_sources)
        zc_warn(
            "cluster: node %s shares nothing with this node, since it %s; write the same source "
            "and --endpoint-url on all nodes",
            to->node.name, n->sources);
    n->logged_sources = other != NULL;
}

static void contact_failed(struct zc_contacts *r, struct contact *n, const struct zc_call_to *to,
                           int64_t now_ns)
{
    struct zc_cluster_node now;
    bool key = to->err.code == -EPROTO || to->err.code == -EACCES;
    if (!n->failed_ns)
        n->failed_ns = now_ns;
    n->next_ns = now_ns + CONTACT_CONFIRM_NS;
    if (now_ns - n->failed_ns < CONTACT_CONFIRM_NS ||
        !zc_cluster_find(r->cfg.calls.cluster, n->id, &now) || now.suspect)
        return;
    snprintf(n->why, sizeof(n->why), "%.160s; %s", zc_error_reason(&to->err),
             key ? "give both nodes the same --cluster-key, or valid certificates (--tls-cert)"
                 : "open its port for data (TCP)");
    n->next_ns = now_ns + CONTACT_SOON_NS;
    if (!n->logged)
        zc_warn("cluster: node %s cannot be reached for data: %s", to->node.name, n->why);
    n->logged = true;
}

static void contact_take(struct zc_contacts *r, const struct zc_call_to *to, const json_t *own,
                         int64_t now_ns)
{
    int e = to->reply ? 0 : to->err.code;
    if (e == -ECANCELED || e == -ESHUTDOWN || e == -ENOMEM)
        return; /* a local failure, which says nothing about the node */
    pthread_mutex_lock(&r->lock);
    struct contact *n = contact_find(r->nodes, r->n, to->node.id);
    /* A node that rejects the call (EREMOTEIO) or is too busy for it (EIO) is still reachable. */
    if (n && (e == 0 || e == -EREMOTEIO || e == -EIO || e == -EBADMSG))
        contact_answered(n, to, own, now_ns);
    else if (n)
        contact_failed(r, n, to, now_ns);
    pthread_mutex_unlock(&r->lock);
}

/* ------------------------------------------------------------------ rounds */

void zc_contacts_round(struct zc_contacts *r, int64_t now_ns)
{
    struct zc_cluster_node near[ZC_CONTACTS_MAX], self;
    struct zc_call_to to[ZC_CONTACTS_MAX] = {0};
    char id[ZC_DIGEST_HEX + 1];
    unsigned n = contact_neighbours(r, near), due = 0;
    contact_update(r, near, n);
    zc_cluster_self(r->cfg.calls.cluster, &self);
    zc_digest_hex(id, zc_digest_load(self.id));
    for (unsigned i = 0; i < n; i++) {
        if (r->nodes[i].next_ns <= now_ns)
            to[due++].node = near[i];
    }
    if (due == 0)
        return;
    zc_calls_all(&r->cfg.calls, "hello", CONTACT_TIMEOUT_MS, json_pack("{s:s}", "from", id), to,
                 due);
    json_auto_t *own = r->cfg.view(r->cfg.user);
    for (unsigned i = 0; i < due; i++) {
        contact_take(r, &to[i], own, now_ns);
        json_decref(to[i].reply);
    }
}

static void contact_run(struct zc_job *job, bool ending)
{
    struct zc_contacts *r = zc_container_of(job, struct zc_contacts, job);
    if (ending)
        return;
    zc_contacts_round(r, zc_now_ns());
    zc_worker_post(&r->worker, job, zc_now_ns() + CONTACT_TICK_NS);
}

/* ------------------------------------------------------------------ startup and shutdown */

struct zc_contacts *zc_contacts_new(const struct zc_contacts_config *cfg)
{
    struct zc_contacts *r = calloc(1, sizeof(*r));
    if (!r)
        return NULL;
    r->cfg = *cfg;
    r->job.run = contact_run;
    zc_worker_init(&r->worker, "zc-contacts");
    pthread_mutex_init(&r->lock, NULL);
    return r;
}

int zc_contacts_start(struct zc_contacts *r)
{
    return zc_worker_post(&r->worker, &r->job, zc_now_ns() + CONTACT_TICK_NS) ? 0 : -EAGAIN;
}

void zc_contacts_free(struct zc_contacts *r)
{
    if (!r)
        return;
    zc_worker_end(&r->worker);
    zc_worker_free(&r->worker);
    pthread_mutex_destroy(&r->lock);
    free(r);
}

/* ------------------------------------------------------------------ queries */

const char *zc_contacts_trouble(struct zc_contacts *r, const uint8_t id[ZC_NODE_ID],
                                char buf[ZC_CONTACTS_TEXT])
{
    pthread_mutex_lock(&r->lock);
    const struct contact *n = contact_find(r->nodes, r->n, id);
    const char *problem = "";
    if (n)
        problem = *n->why ? n->why : n->sources;
    snprintf(buf, ZC_CONTACTS_TEXT, "%s", problem);
    pthread_mutex_unlock(&r->lock);
    return buf;
}

json_t *zc_contacts_unreached(struct zc_contacts *r)
{
    char id[ZC_DIGEST_HEX + 1];
    json_t *out = NULL;
    pthread_mutex_lock(&r->lock);
    for (unsigned i = 0; i < r->n; i++) {
        if (!*r->nodes[i].why)
            continue;
        out = out ? out : json_object();
        zc_digest_hex(id, zc_digest_load(r->nodes[i].id));
        json_object_set_new(out, id, zc_json_string(r->nodes[i].why));
    }
    pthread_mutex_unlock(&r->lock);
    return out;
}

json_t *zc_contacts_answer(struct zc_contacts *r, const json_t *question)
{
    char why[ZC_CONTACTS_TEXT] = "", id[ZC_DIGEST_HEX + 1];
    const char *from = json_string_value(json_object_get(question, "from"));
    json_t *v = r->cfg.view(r->cfg.user);
    pthread_mutex_lock(&r->lock);
    for (unsigned i = 0; from && i < r->n; i++) {
        zc_digest_hex(id, zc_digest_load(r->nodes[i].id));
        if (strcmp(id, from) == 0)
            snprintf(why, sizeof(why), "%s", r->nodes[i].why);
    }
    pthread_mutex_unlock(&r->lock);
    json_object_set_new(v, "trouble", json_string(why));
    return v;
}
