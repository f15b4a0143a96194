/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who we are: a name that is believed (simple), a delegation token, or a login for a gateway.
 *
 * A NameNode makes a token, and writes it to its log, for each request that comes with a Kerberos
 * login, and DataNodes take nothing but tokens. So one token is obtained, by one login, and goes
 * with every request; it is renewed while it is in use, and replaced when renewing does not help or
 * a server does not take it any more. A source that was told neither of Kerberos nor of a
 * name learns of it by a 401 that offers a login.
 *
 * Logins block on the KDC and run on a worker of their own, so that listings go on with a token
 * that is still good. A job that still hangs in the time-outs of a KDC when the source goes is left
 * to itself, with its thread and this struct. A request waits for a login for as long as its own
 * time lasts.
 */
#include "backend/hdfs/internal.h"
#include "backend/hdfs/token.h"
#include "backend/layers/layers.h"

#include "base/log.h"
#include "base/timestamp.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define AUTH_HTTP_NS (15 * ZC_NS_PER_S)
#define AUTH_END_NS (2 * ZC_NS_PER_S)      /* for giving back a token */
#define AUTH_PATIENCE_NS (3 * ZC_NS_PER_S) /* at the end, for a login that is under way */
#define AUTH_AGAIN_NS (1 * ZC_NS_PER_S)    /* a login that failed is not tried again for so long */
#define AUTH_RENEW_NS (3600 * ZC_NS_PER_S) /* when the server does not tell a lifetime */
#define AUTH_LATER_NS (10 * ZC_NS_PER_S)   /* after a renewal that failed */
#define AUTH_REFUSED_NS (60 * ZC_NS_PER_S) /* before a gateway sees a login again that it refused */

struct hdfs_auth {
    struct hdfs *h; /* not to be touched once dead */
    struct zc_worker worker;
    char *user_query;        /* "&user.name=..." */
    uint64_t user_principal; /* that of user_query */
    char *doas;              /* "&doas=..." of a proxy user, or "" */
    char *login_file;        /* for a gateway, or NULL; `token` is then a header */
    char *keytab, *principal, *cache;
    struct hdfs_token_file *token_file; /* or NULL */

    pthread_mutex_t lock; /* all below */
    bool kerberos, busy, dead;
    bool named;   /* told who to be by name, and so not by Kerberos */
    bool learned; /* kerberos is the word of a server */
    char *token;
    uint64_t token_principal; /* of the latest token or login, or 0 */
    char *refused;            /* the login that a gateway did not accept, at refused_ns */
    int64_t refused_ns;
    uint64_t gen;        /* of the token; the first is 1 */
    int64_t renew_at_ns; /* the token is renewed from here on */
    int64_t life_ns;     /* that it had when it was new */
    struct zc_list waiters;
    char asked[256];   /* by the job, for words */
    int64_t failed_ns; /* when a login failed last; 0: none did */
    struct zc_error why;
    struct zc_job job;
    struct zc_caller caller; /* of the job */
};

/* ---- HTTP, waited for ---- */

/* What a request that waits for a token is told: what may pass keeps its code, so that it is tried
   again. All else is a matter of access, whatever the server calls it: that it has no such address
   must not become a file that is not there. */
static int auth_code(int err)
{
    bool ours = err == -ECANCELED || err == -ENOMEM || err == -EPROTO || err == -ESHUTDOWN;
    return ours || zc_error_is_retryable(err) ? err : -EACCES;
}

/* Locks, unless the source is gone: that may happen whenever the job waits for a KDC. */
static bool auth_lock_alive(struct hdfs_auth *a)
{
    pthread_mutex_lock(&a->lock);
    if (!a->dead)
        return true;
    pthread_mutex_unlock(&a->lock);
    return false;
}

struct auth_request {
    struct zc_http http;
    struct hdfs_headers headers;
};

static void auth_header(struct zc_http *http, const char *line, size_t n)
{
    hdfs_headers_add(&zc_container_of(http, struct auth_request, http)->headers, line, n);
}

/* Sends one request that has a Kerberos login to NameNode i. */
static int auth_send(struct hdfs_auth *a, size_t i, const char *login, const char *op,
                     const char *args, struct zc_buf *body, struct zc_error *err)
{
    const char *const headers[] = {login, NULL};
    struct auth_request request = {
        .http = {.method = hdfs_method(op), .headers = headers, .header = auth_header}};
    struct zc_http *http = &request.http;
    if (!auth_lock_alive(a))
        return -ECANCELED;
    struct hdfs *h = a->h;
    zc_autosecret_string char *url =
        zc_text_format("%s/webhdfs/v1/?op=%s%s%s", h->target.nn[i].url, op, args, a->doas);
    /* One of several has its share of the time that a mount has. */
    int64_t share_ns = ZC_MIN(HDFS_STALL_NS, h->probe_ns / (int64_t)h->target.n);
    http->url = url;
    http->tls = atomic_load(&h->tls);
    http->direct = !atomic_load(&h->by_proxy); /* as all requests (hdfs_op_start) */
    http->connect_timeout_ns = h->target.n > 1 ? HDFS_CONNECT_NS : 0;
    http->deadline_ns = zc_now_ns() + (h->target.n > 1 ? share_ns : AUTH_HTTP_NS);
    snprintf(a->asked, sizeof(a->asked), "%.200s", h->target.nn[i].name);
    zc_stat_count(&h->stats.others, 1);
    pthread_mutex_unlock(&a->lock);

    struct hdfs_fault f;
    zc_buf_reset(body);
    int r = url ? zc_caller_run(&a->caller, http, body) : -ENOMEM;
    if (r < 0)
        return zc_error_set(err, r == -EMSGSIZE ? -EBADMSG : r, "%s: %s", a->asked, http->why);
    const struct hdfs_response response = {
        .op = op, .http = http, .headers = &request.headers, .body = body};
    if (hdfs_judge(&response, &f) != HDFS_FAILED)
        return 0;
    if (http->status == 401 && f.err == -EACCES)
        return zc_error_set(err, -EACCES, "%s rejects the Kerberos login (HTTP status 401)",
                            a->asked);
    return zc_error_set(err, f.err, "%s: %s", a->asked, f.text);
}

/* Logs in for NameNode i, and asks it. One that answers is asked first from now on. */
static int auth_ask(struct hdfs_auth *a, size_t i, const char *op, const char *args,
                    struct zc_buf *body, struct zc_error *err)
{
    const struct hdfs_login login = {
        .keytab = a->keytab, .principal = a->principal, .cache = a->cache};
    zc_autosecret_string char *header = NULL;
    char host[256];
    if (!auth_lock_alive(a))
        return -ECANCELED;
    snprintf(host, sizeof(host), "%s", a->h->target.nn[i].host);
    snprintf(a->asked, sizeof(a->asked), "a KDC, asked for HTTP/%.200s,", host);
    pthread_mutex_unlock(&a->lock);
    int r = hdfs_gss_negotiate(&login, host, &header, err);
    if (r == 0)
        r = auth_send(a, i, header, op, args, body, err);
    if (r == 0 && auth_lock_alive(a)) {
        atomic_store(&a->h->active, (unsigned)i);
        pthread_mutex_unlock(&a->lock);
    }
    return r;
}

/* Each NameNode once, beginning with the one that answered last. */
static int auth_ask_any(struct hdfs_auth *a, const char *op, const char *args, struct zc_buf *body,
                        struct zc_error *err)
{
    int worst = -EAGAIN;
    struct zc_error one, said = {0};
    if (!auth_lock_alive(a))
        return -ECANCELED;
    size_t n = a->h->target.n, first = atomic_load(&a->h->active);
    pthread_mutex_unlock(&a->lock);
    body->max = ZC_MIB;
    for (size_t i = 0; i < n; i++) {
        int r = auth_ask(a, (first + i) % n, op, args, body, &one);
        if (r == 0 || r == -ECANCELED)
            return r;
        r = auth_code(r);
        /* As with other questions: several that are of no use now change hands, and a cause that
         * names itself outweighs "try again". */
        if (n == 1 || r == -EREMOTE || !zc_error_is_retryable(r))
            worst = r;
        if (!said.text[0])
            said = one;
        else if (strlen(said.text) + strlen(one.text) + 3 < sizeof(said.text))
            strcat(strcat(said.text, "; "), one.text);
    }
    if (err) {
        *err = said;
        err->code = worst;
    }
    return worst;
}

/* ---- tokens ---- */

/* *life_ns: how long it lives from now on, by the server's word; 0: it does not say. */
static int auth_renew(struct hdfs_auth *a, const char *token, int64_t *life_ns)
{
    zc_autosecret_string char *args = zc_text_format("&token=%s", token);
    zc_autobuf struct zc_buf body = {0};
    int64_t ms;
    int r = args ? auth_ask_any(a, "RENEWDELEGATIONTOKEN", args, &body, NULL) : -ENOMEM;
    bool told = r == 0 && hdfs_json_long(body.p, body.len, &ms) == 0;
    *life_ns = told && ms > 0 ? zc_timestamp_from_ms(ms) - zc_wall_ns() : 0;
    return r;
}

static int auth_obtain(struct hdfs_auth *a, char **token, int64_t *life_ns, struct zc_error *err)
{
    zc_autobuf struct zc_buf body = {0};
    int r = auth_ask_any(a, "GETDELEGATIONTOKEN", "", &body, err);
    if (r < 0)
        return r;
    r = hdfs_json_token(body.p, body.len, token);
    if (r < 0)
        return zc_error_set(err, r, "the NameNode gave no delegation token");
    /* Renewing at once is how one learns how long it lives. A gateway may refuse: then it is
     * guessed. */
    auth_renew(a, *token, life_ns);
    return 0;
}

/* A gateway may lock a user out who sends a wrong password too often. So a login that it refused is
   not sent again for a while, unless the file has another one. */
static int auth_log_in(struct hdfs_auth *a, char **header, struct zc_error *err)
{
    char *login = NULL;
    int r = hdfs_login_read(a->login_file, &login, err);
    pthread_mutex_lock(&a->lock);
    if (r == 0 && a->refused && strcmp(a->refused, login) == 0 &&
        zc_now_ns() - a->refused_ns < AUTH_REFUSED_NS)
        r = zc_error_set(err, -EACCES, "the gateway does not accept the login in %.300s",
                         a->login_file);
    pthread_mutex_unlock(&a->lock);
    if (r == 0)
        *header = zc_steal_ptr(&login);
    zc_secret_free_string(&login);
    return r;
}

/* ---- the job ---- */

/* Gets a token or login from where it is to be had. *token stays NULL when `old` was renewed. */
static int auth_get(struct hdfs_auth *a, const char *old, char **token, int64_t *life_ns,
                    struct zc_error *err)
{
    if (a->token_file) /* it may be replaced in its file: looked at now and then */
        return hdfs_token_file_read(a->token_file, token, err);
    if (a->login_file)
        return auth_log_in(a, token, err);
    /* A renewal that gains little means that the token comes to its end. */
    if (old && auth_renew(a, old, life_ns) == 0 && *life_ns > a->life_ns / 2)
        return 0;
    return auth_obtain(a, token, life_ns, err);
}

/* Locked. */
static void auth_failed(struct hdfs_auth *a, int r, const struct zc_error *err)
{
    a->why = *err;
    a->why.code = r;
    a->failed_ns = zc_now_ns();
    a->renew_at_ns = a->failed_ns + AUTH_LATER_NS;
    /* Who cannot log in is asked for it again, if it must be. */
    if (r == -EACCES && a->learned && !a->token)
        a->kerberos = a->learned = false;
}

static void auth_run(struct zc_job *job, bool ending)
{
    struct hdfs_auth *a = zc_container_of(job, struct hdfs_auth, job);
    struct zc_list waiters = ZC_LIST_INIT(waiters);
    struct zc_error err = {0};
    char *token = NULL;
    int64_t life_ns = 0;

    pthread_mutex_lock(&a->lock);
    zc_autosecret_string char *old = a->token ? strdup(a->token) : NULL;
    if (a->token_file)
        snprintf(a->asked, sizeof(a->asked), "a name service");
    pthread_mutex_unlock(&a->lock);

    int r = auth_get(a, old, &token, &life_ns, &err);

    pthread_mutex_lock(&a->lock);
    if (token) {
        zc_secret_free_string(&a->token);
        a->token = token;
        a->token_principal =
            a->login_file ? zc_principal_of(a->doas, token, strlen(token)) | ZC_PRINCIPAL_TRANSIENT
                          : hdfs_token_principal(token);
        a->gen++;
        a->life_ns = life_ns;
    }
    a->renew_at_ns = zc_now_ns() + (life_ns > 0 ? life_ns / 4 * 3 : AUTH_RENEW_NS);
    a->failed_ns = 0;
    if (r < 0)
        auth_failed(a, r, &err);
    bool quiet = a->dead;
    a->busy = false;
    zc_list_splice(&waiters, &a->waiters);
    pthread_mutex_unlock(&a->lock);
    if (r < 0 && !quiet)
        zc_warn("%s", err.text);
    zc_waiters_wake(&waiters, r);
}

/* Locked. False: there is no thread for a login. */
static bool auth_start(struct hdfs_auth *a)
{
    a->busy = a->busy || zc_worker_post(&a->worker, &a->job, 0);
    return a->busy;
}

/* ---- for requests ---- */

uint64_t hdfs_auth_principal(struct hdfs_auth *a)
{
    pthread_mutex_lock(&a->lock);
    bool simple = !a->kerberos && !a->token_file && !a->login_file;
    uint64_t principal = simple ? a->user_principal : a->token_principal;
    pthread_mutex_unlock(&a->lock);
    return principal;
}

int hdfs_auth_query(struct hdfs_auth *a, struct zc_buf *url, struct zc_buf *header,
                    const struct zc_wait *wait, uint64_t *gen)
{
    int r = 1;
    pthread_mutex_lock(&a->lock);
    if (!a->kerberos && !a->token_file && !a->login_file) {
        *gen = 0;
        if (zc_buf_adds(url, a->user_query) < 0)
            r = -ENOMEM;
    } else if (a->token) {
        if (zc_now_ns() >= a->renew_at_ns)
            auth_start(a);
        *gen = a->gen;
        zc_buf_adds(url, a->login_file ? a->doas : "&delegation=");
        zc_buf_adds(a->login_file ? header : url, a->token);
        if (url->failed || header->failed)
            r = -ENOMEM;
    } else if (a->failed_ns && zc_now_ns() - a->failed_ns < AUTH_AGAIN_NS) {
        r = a->why.code;
    } else {
        r = auth_start(a) ? zc_waiters_add(&a->waiters, wait) : -EAGAIN;
    }
    pthread_mutex_unlock(&a->lock);
    return r;
}

bool hdfs_auth_refused(struct hdfs_auth *a, uint64_t gen, bool negotiate)
{
    pthread_mutex_lock(&a->lock);
    bool again = gen != 0 || a->kerberos;
    if (!again && negotiate && !a->named) {
        a->kerberos = a->learned = again = true;
    } else if (gen && gen == a->gen && a->token) {
        if (a->login_file) {
            zc_info("%s: the gateway refuses the login; %s is read again", a->h->be.url,
                    a->login_file);
            zc_secret_free_string(&a->refused);
            a->refused = zc_steal_ptr(&a->token);
            a->refused_ns = zc_now_ns();
        } else {
            zc_info("%s: the delegation token was rejected; requesting a new one", a->h->be.url);
        }
        zc_secret_free_string(&a->token);
    }
    pthread_mutex_unlock(&a->lock);
    return again;
}

bool hdfs_auth_had_credentials(struct hdfs_auth *a)
{
    pthread_mutex_lock(&a->lock);
    bool had = a->gen != 0;
    pthread_mutex_unlock(&a->lock);
    return had;
}

void hdfs_auth_cancel(struct hdfs_auth *a, void *arg)
{
    pthread_mutex_lock(&a->lock);
    zc_waiters_cancel(&a->waiters, arg);
    pthread_mutex_unlock(&a->lock);
}

void hdfs_auth_why(struct hdfs_auth *a, bool late, struct zc_error *out)
{
    pthread_mutex_lock(&a->lock);
    if (late)
        zc_error_set(out, -ETIMEDOUT, "the login takes too long: %s has not answered yet",
                     a->asked);
    else if (a->failed_ns)
        *out = a->why;
    pthread_mutex_unlock(&a->lock);
}

/* ---- life ---- */

/* A token would live on for a day and more. Whoever has it may cancel it: that takes no login, and
   so no KDC. */
static void auth_give_back(struct hdfs_auth *a, const char *token)
{
    const struct hdfs_target *t = &a->h->target;
    size_t first = atomic_load(&a->h->active);
    int64_t deadline_ns = zc_now_ns() + AUTH_END_NS;
    for (size_t i = 0; i < t->n; i++) {
        const struct hdfs_addr *nn = &t->nn[(first + i) % t->n];
        zc_autosecret_string char *url =
            zc_text_format("%s/webhdfs/v1/?op=CANCELDELEGATIONTOKEN&token=%s&delegation=%s",
                           nn->url, token, token);
        struct zc_http http = {.method = "PUT",
                               .url = url,
                               .tls = atomic_load(&a->h->tls),
                               .direct = !atomic_load(&a->h->by_proxy),
                               .deadline_ns = deadline_ns};
        zc_stat_count(&a->h->stats.others, 1);
        int r = url ? zc_net_wait(a->h->net, &http, HDFS_SMALL_MAX, NULL, NULL) : -ENOMEM;
        if (r == 0 && http.status == 200)
            return;
        zc_debug("%s: the delegation token stays valid until it expires: %s", nn->name,
                 r < 0 ? strerror(-r) : "the NameNode does not cancel it");
    }
}

static char *auth_user(const struct zc_hdfs_config *cfg, const char *doas)
{
    const char *user = cfg->user ? cfg->user : getenv("HADOOP_USER_NAME");
    zc_autofree char *own = user && *user ? strdup(user) : hdfs_ids_name(geteuid(), false);
    struct zc_buf b = {0};
    if (own)
        zc_query_add(&b, "&user.name=", own);
    else
        zc_buf_addf(&b, "&user.name=%u", (unsigned)geteuid());
    zc_buf_adds(&b, doas ? doas : "");
    return zc_buf_steal(&b);
}

/* Whom the source acts for. A token has that in it. */
static char *auth_doas(const struct zc_hdfs_config *cfg, const char *token_file)
{
    const char *user = cfg->proxy_user ? cfg->proxy_user : getenv("HADOOP_PROXY_USER");
    struct zc_buf b = {0};
    if (user && *user && !(token_file && *token_file))
        zc_query_add(&b, "&doas=", user);
    return zc_buf_steal(&b);
}

int hdfs_auth_new(struct hdfs *h, const struct zc_hdfs_config *cfg, struct hdfs_auth **out,
                  struct zc_error *err)
{
    struct hdfs_auth *a = calloc(1, sizeof(*a));
    if (!a)
        return zc_error_set(err, -ENOMEM, "out of memory");
    const char *token_file = cfg->token_file;
    if (!token_file && !cfg->keytab && !cfg->principal && !cfg->user && !cfg->login_file)
        token_file = getenv("HADOOP_TOKEN_FILE_LOCATION");
    a->h = h;
    a->job.run = auth_run;
    zc_worker_init(&a->worker, "zc-hdfs-login");
    a->named = cfg->user || cfg->login_file;
    a->kerberos = cfg->keytab || cfg->principal || (h->target.kerberos && !a->named);
    pthread_mutex_init(&a->lock, NULL);
    a->caller = (struct zc_caller)ZC_CALLER(h->net);
    zc_list_init(&a->waiters);
    a->doas = auth_doas(cfg, token_file);
    a->user_query = auth_user(cfg, a->doas);
    a->login_file = cfg->login_file ? strdup(cfg->login_file) : NULL;
    a->keytab = cfg->keytab ? strdup(cfg->keytab) : NULL;
    a->principal = cfg->principal ? strdup(cfg->principal) : NULL;
    if (a->login_file && !h->target.tls)
        zc_warn("%s: the login goes over the network in clear text; use swebhdfs:// if the gateway "
                "has TLS",
                h->be.url);
    if (token_file && *token_file)
        a->token_file = hdfs_token_file_new(token_file, &h->target);
    /* Never the name of a source that was before: its tickets would be another's. */
    static atomic_uint caches;
    a->cache = zc_text_format("MEMORY:zcache-%u", atomic_fetch_add(&caches, 1));
    if (!a->doas || !a->user_query || !a->cache || (cfg->keytab && !a->keytab) ||
        (cfg->login_file && !a->login_file) || (cfg->principal && !a->principal) ||
        (token_file && *token_file && !a->token_file)) {
        hdfs_auth_free(a);
        return zc_error_set(err, -ENOMEM, "out of memory");
    }
    a->user_principal = zc_principal_of("user", a->user_query, strlen(a->user_query));
    *out = a;
    return 0;
}

/* An exit handler that skips the destructors of libraries, which would destroy locks that an
 * abandoned login still uses. */
static void auth_exit_early(int status, void *unused)
{
    fflush(NULL);
    _exit(status);
}

void hdfs_auth_free(struct hdfs_auth *a)
{
    if (!a)
        return;
    pthread_mutex_lock(&a->lock);
    a->dead = true;
    pthread_mutex_unlock(&a->lock);
    zc_caller_stop(&a->caller);
    bool idle = zc_worker_flush(&a->worker, zc_now_ns() + AUTH_PATIENCE_NS);
    pthread_mutex_lock(&a->lock);
    zc_autosecret_string char *token = zc_steal_ptr(&a->token);
    pthread_mutex_unlock(&a->lock);
    if (token && !a->token_file && !a->login_file)
        auth_give_back(a, token);
    if (!idle) {
        on_exit(auth_exit_early, NULL);
        return;
    }
    zc_worker_end(&a->worker);
    zc_worker_free(&a->worker);
    if (a->keytab && a->cache)
        hdfs_gss_forget(a->cache);
    free(a->user_query);
    free(a->doas);
    free(a->login_file);
    free(a->keytab);
    free(a->principal);
    free(a->cache);
    hdfs_token_file_free(a->token_file);
    zc_secret_free_string(&a->refused);
    pthread_mutex_destroy(&a->lock);
    free(a);
}
