/* SPDX-License-Identifier: Apache-2.0 */
/* The blocking requests of `zcache doctor` to an S3 store. */
#include "backend/s3/trial_request.h"

#include "backend/layers/layers.h"

#include <errno.h>
#include <stdio.h>

#define TRIAL_ATTEMPTS 3 /* of a request that fails temporarily */

static struct trial_client *client_of(struct s3_call *call)
{
    return zc_container_of(call, struct trial_client, call);
}

static void trial_header(struct s3_call *call, const char *line, size_t n)
{
    struct trial_client *c = client_of(call);
    const char *value;
    size_t len, name = s3_line_split(line, n, &value, &len);
    if (name && s3_one_of(line, name, (const char *const[]){"server", NULL}))
        snprintf(c->server, sizeof(c->server), "%.*s", (int)len, value);
}

static int trial_data(struct s3_call *call, const void *p, size_t n)
{
    int r = zc_buf_add(&client_of(call)->document, p, n);
    return r < 0 ? r : s3_result_data(call, p, n);
}

static void trial_done(struct s3_call *call, int err)
{
    struct trial_client *c = client_of(call);
    c->err = err;
    sem_post(&c->done);
}

static void trial_hashed(struct s3_call *call, int err)
{
    if (err < 0)
        trial_done(call, err);
    else
        s3_call_start(call);
}

static void trial_add_header(struct trial_client *c, const char *name, const char *value)
{
    if (value)
        c->headers[c->call.n_more++] = (struct s3_sign_header){name, value};
}

static void trial_add_headers(struct trial_client *c, const struct trial_request *request)
{
    const struct s3_object_options *o = &c->s3->object_options;
    trial_add_header(c, "x-amz-copy-source", request->source);
    trial_add_header(c, request->condition.name, request->condition.value);
    bool creates = request->query ? strcmp(request->query, "uploads=") == 0
                                  : strcmp(request->method, "PUT") == 0;
    if (!creates)
        return;
    /* A bucket policy may demand the headers of these mount options. */
    trial_add_header(c, "x-amz-server-side-encryption", o->encryption);
    trial_add_header(c, "x-amz-server-side-encryption-aws-kms-key-id", o->kms_key);
    trial_add_header(c, "x-amz-acl", o->acl);
}

static int trial_attempt(struct trial_client *c, const struct trial_request *request)
{
    struct s3_call *call = &c->call;
    s3_call_free(call);
    zc_buf_reset(&c->document);
    c->req.deadline_ns = zc_now_ns() + c->s3->probe_ns;
    *call = (struct s3_call){.s3 = c->s3,
                             .net = c->s3->net,
                             .req = &c->req,
                             .method = request->method,
                             .key = request->key,
                             .query = request->query,
                             .more = c->headers,
                             .copies = request->source != NULL,
                             .header = trial_header,
                             .data = trial_data,
                             .done = trial_done};
    trial_add_headers(c, request);
    sem_init(&c->done, 0, 0);
    if (request->body) {
        c->body = (struct s3_body){.text = request->body, .len = strlen(request->body)};
        call->request_body = &c->body;
        s3_body_prepare(&c->body, call, trial_hashed);
    } else {
        s3_call_start(call);
    }
    TEMP_FAILURE_RETRY(sem_wait(&c->done));
    sem_destroy(&c->done);
    bool has_result = request->source || strcmp(request->method, "POST") == 0;
    return c->err == 0 && has_result ? s3_result_of(call, &c->result) : c->err;
}

int trial_send(struct trial_client *c, struct trial_request request)
{
    int r = trial_attempt(c, &request);
    for (unsigned i = 1; i < TRIAL_ATTEMPTS && zc_error_is_retryable(r) && r != -ETIMEDOUT; i++) {
        usleep(i * 200 * 1000);
        r = trial_attempt(c, &request);
    }
    return r;
}

int trial_delete(struct trial_client *c, const char *key, const char *query)
{
    int r = trial_send(c, (struct trial_request){.method = "DELETE", .key = key, .query = query});
    return r == -ENOENT ? 0 : r;
}

void trial_client_free(struct trial_client *c)
{
    s3_call_free(&c->call);
    zc_buf_free(&c->document);
}
