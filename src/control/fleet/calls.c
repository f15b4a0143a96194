/* SPDX-License-Identifier: Apache-2.0 */
/* See calls.h. Threads live as long as one round of questions: these are seldom, and each may wait.
 */
#include "control/fleet/calls.h"
#include "base/json.h"
#include "base/text.h"
#include "base/thread.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#define CALLS_THREADS 16
/* Answers become parts of other trees, which must still be read by those who asked: jansson reads
   2048 levels. */
#define CALL_DEPTH 16

struct round {
    const struct zc_calls *c;
    const char *op;
    int timeout_ms;
    struct zc_call_to *to;
};

struct zc_call_to *zc_calls_others(const struct zc_calls *c, size_t *n)
{
    unsigned count = zc_cluster_count(c->cluster);
    zc_autofree struct zc_cluster_node *nodes = calloc(count + 1, sizeof(*nodes));
    struct zc_call_to *to = calloc(count + 1, sizeof(*to));
    *n = 0;
    if (!nodes || !to) {
        free(to);
        return NULL;
    }
    count = zc_cluster_nodes(c->cluster, nodes, count);
    for (unsigned i = 0; i < count; i++) {
        if (!nodes[i].is_self)
            to[(*n)++].node = nodes[i];
    }
    return to;
}

void zc_calls_free(struct zc_call_to *to, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        free(to[i].body);
        json_decref(to[i].reply);
    }
    free(to);
}

/* Is it nested no deeper than so? */
static bool call_is_flat(const json_t *v, unsigned depth)
{
    size_t i;
    const char *key;
    json_t *in;
    bool flat = depth > 0;
    if (flat && json_is_array(v)) {
        json_array_foreach(v, i, in) flat = flat && call_is_flat(in, depth - 1);
    } else if (flat && json_is_object(v)) {
        json_object_foreach((json_t *)v, key, in) flat = flat && call_is_flat(in, depth - 1);
    }
    return flat;
}

int zc_call_failed(const json_t *reply, struct zc_error *err)
{
    const char *words = json_string_value(json_object_get(reply, "error"));
    if (!words)
        return 0;
    int r = zc_error_set(err, -EREMOTEIO, "%s", *words ? words : "failed without an error message");
    if (err) /* they end on a terminal */
        zc_text_one_line(err->text);
    return r;
}

int zc_call_reply(const char *p, size_t n, json_t **out, struct zc_error *err)
{
    json_error_t je;
    json_t *v = json_loadb(p, n, JSON_REJECT_DUPLICATES, &je);
    int r = 0;
    if (!json_is_object(v) || !call_is_flat(v, CALL_DEPTH))
        r = zc_error_set(err, -EBADMSG, "its response is malformed");
    else if (json_object_size(v) == 1) /* figures may have a member of that name, too */
        r = zc_call_failed(v, err);
    if (r < 0)
        json_decref(v);
    else
        *out = v;
    return r;
}

/* The figures of a job have the error of one file in them: it may be another one than here. */
static void call_name_error(struct zc_call_to *to)
{
    char text[512];
    const char *words = zc_json_text(to->reply, "error");
    if (!*words)
        return;
    snprintf(text, sizeof(text), "node %s: %s", to->node.name, words);
    json_object_set_new(to->reply, "error", zc_json_string(text));
}

static void calls_one(void *user, size_t i)
{
    const struct round *r = user;
    struct zc_call_to *to = &r->to[i];
    if (!to->body)
        return;
    zc_autobuf struct zc_buf reply = {.max = ZC_CALL_BODY_MAX};
    memset(&to->err, 0, sizeof(to->err));
    int e = r->c->ask(r->c->user, &to->node, r->op, to->body, strlen(to->body), r->timeout_ms,
                      &reply, &to->err);
    free(to->body);
    to->body = NULL;
    if (e == 0)
        e = zc_call_reply(reply.p ? reply.p : "", reply.len, &to->reply, &to->err);
    if (e < 0) {
        if (!to->err.text[0])
            zc_error_set(&to->err, e, "%s", strerror(-e));
        zc_error_prefix(&to->err, "node %s", to->node.name);
    } else if (strncmp(r->op, "warm-", 5) == 0) {
        call_name_error(to);
    }
}

void zc_calls_run(const struct zc_calls *c, const char *op, int timeout_ms, struct zc_call_to *to,
                  size_t n)
{
    struct round r = {.c = c, .op = op, .timeout_ms = timeout_ms, .to = to};
    zc_thread_each(n, CALLS_THREADS, calls_one, &r);
}

void zc_calls_all(const struct zc_calls *c, const char *op, int timeout_ms, json_t *take,
                  struct zc_call_to *to, size_t n)
{
    zc_autofree char *body = zc_json_line(take);
    for (size_t i = 0; i < n; i++) {
        to[i].body = body ? strdup(body) : NULL;
        if (!to[i].body)
            zc_error_set(&to[i].err, -ENOMEM, "no memory");
    }
    zc_calls_run(c, op, timeout_ms, to, n);
}
