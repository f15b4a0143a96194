/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A loop: one thread, one epoll set, one curl multi handle, one heap of timers.
 *
 * Posts come in over a lock-free stack; the eventfd is written only by the post that finds it
 * empty, and never by the loop's own callbacks, which may start the next request as one ends.
 * Before it sleeps the loop looks at the stack once more.
 *
 * Stalls and deadlines are looked for by a sweep over what is active: curl's own timers would cost
 * a tree operation for each request, and its idea of "too slow" counts silence before the answer.
 */
#include "net/client/net_priv.h"

#include "base/thread.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>

#define LOOP_EVENTS 128
#define LOOP_LONG ZC_MIB /* a body of so much comes in many packets */
/* A shorter pause does not explain a missed deadline. */
#define LOOP_SILENCE_NS (100 * ZC_NS_PER_MS)

/* The stack of a loop that has ended; never written. */
static struct net_post net_sealed;

/* ---- posts ---- */

void net_loop_wake(struct net_loop *l)
{
    uint64_t one = 1;
    ssize_t n = write(l->evfd, &one, sizeof(one));
    (void)n; /* EAGAIN: it is awake */
}

static int loop_push(struct net_loop *l, struct net_post *post)
{
    struct net_post *head = atomic_load(&l->posts);
    do {
        if (head == &net_sealed)
            return -ESHUTDOWN;
        post->next = head;
    } while (!atomic_compare_exchange_weak(&l->posts, &head, post));
    if (!head && !pthread_equal(pthread_self(), l->thread))
        net_loop_wake(l);
    return 0;
}

int net_loop_post(struct net_loop *l, struct net_post *post)
{
    l->posters++;
    int r = loop_push(l, post);
    l->posters--;
    return r;
}

static void loop_release(struct zc_http_priv *p)
{
    if (p->original) {
        p->original->copy = NULL;
        net_priv_unref(p->original);
    }
    net_priv_unref(p);
}

static void loop_uncount(struct net_loop *l, const struct zc_http_priv *p)
{
    l->n_long -= p->req->expect >= LOOP_LONG;
    l->n_active--;
}

/* Ends the spare transfer of a read that was sent twice. */
static void loop_drop(struct net_loop *l, struct zc_http_priv *p)
{
    if (p->easy) {
        loop_uncount(l, p);
        net_transfer_remove(l, p, CURLE_ABORTED_BY_CALLBACK);
    }
    zc_list_del(&p->link);
    p->req = NULL;
    loop_release(p);
}

static void loop_finish(struct net_loop *l, struct zc_http_priv *p, int err)
{
    struct zc_http *req = p->req;
    struct zc_http_priv *rival = net_resend_rival(p);
    if (p->spare) {
        loop_drop(l, p);
        return;
    }
    if (rival)
        loop_drop(l, rival);
    zc_list_del(&p->link);
    p->req = NULL;
    req->done(req, err);
    loop_release(p);
}

/* Ends an active request. */
static void loop_end(struct net_loop *l, struct zc_http_priv *p, CURLcode result)
{
    if (p->spare) {
        loop_drop(l, p);
        return;
    }
    loop_uncount(l, p);
    loop_finish(l, p, net_transfer_end(l, p, result));
}

/* Since when nothing came of it, or of those that it waits for. */
static int64_t loop_still_ns(const struct zc_http_priv *p)
{
    return p->easy ? p->progress_ns : ZC_MAX(p->progress_ns, p->loop->moved_ns);
}

/* Starts what waits for one of the loop's connections. */
static void loop_admit(struct net_loop *l)
{
    while (l->n_active < l->net->per_loop) {
        struct zc_list *it = zc_list_pop_front(&l->waiting);
        if (!it)
            return;
        struct zc_http_priv *p = zc_list_entry(it, struct zc_http_priv, link);
        p->progress_ns = loop_still_ns(p);
        int r = net_transfer_start(l, p);
        if (r < 0) {
            loop_finish(l, p, r);
            continue;
        }
        zc_list_push_back(&l->active, &p->link);
        l->n_long += p->req->expect >= LOOP_LONG;
        if (l->n_active++ == 0)
            l->sweep_ns = l->now_ns + NET_SWEEP_NS;
    }
}

static void loop_cancel(struct net_loop *l, struct zc_http_priv *original)
{
    struct zc_http_priv *p = original->spare ? original->copy : original;
    if (p && p->req) {
        p->cancelled = true;
        if (p->easy)
            loop_end(l, p, CURLE_ABORTED_BY_CALLBACK);
        else
            loop_finish(l, p, -ECANCELED);
    }
    net_priv_unref(original);
}

static void loop_take(struct net_loop *l, struct net_post *post)
{
    switch (post->kind) {
    case NET_POST_START: {
        struct zc_http_priv *p = zc_container_of(post, struct zc_http_priv, start);
        p->progress_ns = l->now_ns;
        zc_list_push_back(&l->waiting, &p->link);
        break;
    }
    case NET_POST_CANCEL:
        loop_cancel(l, zc_container_of(post, struct zc_http_priv, cancel));
        break;
    case NET_POST_TIMER: {
        struct net_timer_post *t = zc_container_of(post, struct net_timer_post, post);
        struct net_timer timer = t->timer;
        free(t);
        if (net_timers_add(&l->timers, timer.at_ns, timer.fn, timer.arg) < 0)
            timer.fn(timer.arg, true);
        break;
    }
    }
}

/* Takes all posts, in the order in which they came. Leaves `with` behind (NULL or the seal). */
static bool loop_take_posts(struct net_loop *l, struct net_post *with)
{
    struct net_post *post = atomic_exchange(&l->posts, with), *first = NULL;
    if (!post)
        return false;
    while (post) {
        struct net_post *next = post->next;
        post->next = first;
        first = post;
        post = next;
    }
    while (first) {
        struct net_post *next = first->next;
        loop_take(l, first);
        first = next;
    }
    return true;
}

/* ---- curl's timer and results ---- */

static int loop_on_timer(CURLM *multi, long ms, void *loop)
{
    struct net_loop *l = loop;
    l->curl_at_ns = ms < 0 ? INT64_MAX : l->now_ns + ms * ZC_NS_PER_MS;
    return 0;
}

static void loop_collect(struct net_loop *l)
{
    CURLMsg *msg;
    int left;
    while ((msg = curl_multi_info_read(l->multi, &left))) {
        char *easy = NULL;
        CURLcode result = msg->data.result;
        if (msg->msg != CURLMSG_DONE)
            continue;
        curl_easy_getinfo(msg->easy_handle, CURLINFO_PRIVATE, &easy);
        struct zc_http_priv *p = ((struct net_easy *)(void *)easy)->p;
        bool again = p->got_dead || net_connect_starts_again(p, result);
        if (!again || !net_transfer_restart(l, p))
            loop_end(l, p, result);
    }
}

/* ---- time ---- */

/* Advances a time of last progress by how late this sweep is. While the loop is blocked in a
   callback or has no CPU, it sends nothing, so the server is not to blame for the silence. */
static void loop_discount_delay(const struct net_loop *l, int64_t *progress_ns)
{
    *progress_ns = ZC_MIN(*progress_ns + (l->now_ns - l->sweep_ns), l->now_ns);
}

/* A deadline can expire just before the stall timeout, so its message also names a silence. */
static void loop_describe_timeout(struct zc_http_priv *p, bool stalled, int64_t still_ns)
{
    char *text = p->easy ? p->easy->err : p->req->why;
    size_t size = p->easy ? sizeof(p->easy->err) : sizeof(p->req->why);
    if (!stalled && still_ns < LOOP_SILENCE_NS) {
        snprintf(text, size, "the deadline has passed");
        return;
    }
    snprintf(text, size, "%s came for %.1f s%s",
             p->slow_bytes ? "less than 1 KiB a second" : "no byte",
             (double)still_ns / (double)ZC_NS_PER_S, stalled ? "" : " before the deadline");
}

/* Returns true if a request has been silent for its stall timeout. The time until the server's last
   answer to a request ahead of it does not count. */
static bool loop_is_stalled(struct net_loop *l, struct zc_http_priv *p, int64_t still_ns)
{
    if (still_ns - p->excused_ns <= net_stall_ns(p->req))
        return false;
    if (!p->easy || !p->req->silence)
        return true;
    struct net_wait wait = net_wait_of(p);
    int64_t excused_ns = net_backlog_moved_ns(l->net->backlog, &wait) - wait.since_ns;
    if (still_ns - excused_ns > wait.timeout_ns ||
        (p->req->leaves_queue && p->req->leaves_queue(p->req)))
        return true;
    p->req->silence->excused_ns += excused_ns - p->excused_ns;
    p->excused_ns = excused_ns;
    return false;
}

/* Moves what is too late from `list` to `late`, with words. */
static void loop_find_late(struct net_loop *l, struct zc_list *list, struct zc_list *late)
{
    zc_list_each_safe (struct zc_http_priv, p, list, link) {
        loop_discount_delay(l, &p->progress_ns);
        if (p->spare) { /* It ends with the other transfer, unless that one is answered before. */
            if (net_resend_rival(p)->answered)
                loop_drop(l, p);
            continue;
        }
        int64_t still = l->now_ns - loop_still_ns(p);
        bool stalled = loop_is_stalled(l, p, still);
        if (!stalled && !(p->req->deadline_ns && l->now_ns >= p->req->deadline_ns))
            continue;
        p->err = -ETIMEDOUT;
        loop_describe_timeout(p, stalled, still);
        zc_list_del(&p->link);
        zc_list_push_back(late, &p->link);
    }
}

static void loop_sweep(struct net_loop *l)
{
    struct zc_list late = ZC_LIST_INIT(late);
    loop_discount_delay(l, &l->moved_ns);
    loop_find_late(l, &l->active, &late);
    loop_find_late(l, &l->waiting, &late);
    /* Callbacks run now that no list is being walked. */
    zc_list_drain (struct zc_http_priv, p, &late, link) {
        if (p->easy)
            loop_end(l, p, CURLE_OPERATION_TIMEDOUT);
        else
            loop_finish(l, p, -ETIMEDOUT);
    }
    zc_list_each (struct zc_http_priv, p, &l->active, link) {
        net_connect_check(l, p);
        net_resend_check(l, p);
    }
}

static void loop_run_due(struct net_loop *l)
{
    struct net_timer t;
    int running;
    /* Those that are due now; what they add is due later, or the next time round. */
    for (size_t n = l->timers.n; n > 0 && net_timers_take(&l->timers, l->now_ns, &t); n--)
        t.fn(t.arg, false);
    if (l->curl_at_ns <= l->now_ns) {
        l->curl_at_ns = INT64_MAX;
        curl_multi_socket_action(l->multi, CURL_SOCKET_TIMEOUT, 0, &running);
        loop_collect(l);
    }
    if (l->n_active && l->sweep_ns <= l->now_ns) {
        loop_sweep(l);
        l->sweep_ns = l->now_ns + NET_SWEEP_NS;
    }
}

/* Milliseconds to sleep, -1 for as long as it takes. */
static int loop_sleep_ms(struct net_loop *l)
{
    if (atomic_load(&l->posts) || atomic_load(&l->net->closing))
        return 0;
    if (!zc_list_empty(&l->waiting) && l->n_active < l->net->per_loop)
        return 0;
    int64_t at = ZC_MIN(l->curl_at_ns, net_timers_next(&l->timers));
    if (l->n_active)
        at = ZC_MIN(at, l->sweep_ns);
    if (at == INT64_MAX)
        return -1;
    int64_t ms = (at - zc_now_ns() + ZC_NS_PER_MS - 1) / ZC_NS_PER_MS;
    return (int)ZC_MIN(ZC_MAX(ms, (int64_t)0), (int64_t)60000);
}

/* ---- life ---- */

/* Tells everybody who is here of the end. */
static void loop_drain(struct net_loop *l)
{
    struct net_timer t;
    zc_list_drain (struct zc_http_priv, p, &l->active, link) {
        p->cancelled = true;
        loop_end(l, p, CURLE_ABORTED_BY_CALLBACK);
    }
    zc_list_drain (struct zc_http_priv, one, &l->waiting, link)
        loop_finish(l, one, -ECANCELED);
    while (net_timers_take(&l->timers, INT64_MAX, &t))
        t.fn(t.arg, true);
}

int64_t net_loop_starved_ns(struct net_loop *l)
{
    assert(pthread_equal(pthread_self(), l->thread));
    return zc_thread_starved_ns(l->schedfd);
}

/* A batch thread does not take the processor from who is at work when the first packet of an answer
   wakes it, and finds more of the answer when its turn comes. That pays where answers are short,
   and costs a little where somebody reads a long one as it comes. */
static void loop_set_class(struct net_loop *l)
{
    bool batch = l->n_long == 0;
    if (batch != l->batch)
        zc_thread_batch(batch);
    l->batch = batch;
}

static void *loop_thread(void *arg)
{
    struct net_loop *l = arg;
    struct epoll_event ev[LOOP_EVENTS];
    l->schedfd = open(ZC_THREAD_SCHEDSTAT, O_RDONLY | O_CLOEXEC);
    pthread_setname_np(pthread_self(), "zc-net");
    zc_thread_mark_event_loop();
    while (!atomic_load(&l->net->closing)) {
        int sleep_ms = net_tls_buffer_drain(l) ? 0 : loop_sleep_ms(l);
        int n = epoll_wait(l->epfd, ev, LOOP_EVENTS, sleep_ms);
        l->now_ns = zc_now_ns();
        for (int i = 0; i < n; i++)
            if (ev[i].data.fd != l->evfd) /* edge-triggered: the count need not be read */
                net_socket_event(l, &ev[i]);
        loop_collect(l);
        loop_take_posts(l, NULL);
        loop_admit(l);
        loop_set_class(l);
        loop_run_due(l);
    }
    /* Nothing new is let in by now; what was on its way is told too, and then the door is shut. */
    do
        loop_drain(l);
    while (loop_take_posts(l, NULL));
    loop_take_posts(l, &net_sealed);
    loop_drain(l);
    return NULL;
}

int net_loop_init(struct net_loop *l, struct zc_net *net)
{
    l->net = net;
    l->curl_at_ns = INT64_MAX;
    l->now_ns = zc_now_ns();
    zc_list_init(&l->active);
    zc_list_init(&l->waiting);
    zc_list_init(&l->idle);
    l->epfd = epoll_create1(EPOLL_CLOEXEC);
    l->evfd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (l->epfd < 0 || l->evfd < 0)
        return -errno;
    struct epoll_event ev = {.events = EPOLLIN | EPOLLET, .data.fd = l->evfd};
    if (epoll_ctl(l->epfd, EPOLL_CTL_ADD, l->evfd, &ev) < 0)
        return -errno;
    l->multi = curl_multi_init();
    l->share = curl_share_init();
    if (!l->multi || !l->share)
        return -ENOMEM;
    /* TLS sessions are kept with a handle otherwise, and handles change. One thread: no locks. */
    curl_share_setopt(l->share, CURLSHOPT_SHARE, CURL_LOCK_DATA_SSL_SESSION);
    curl_multi_setopt(l->multi, CURLMOPT_SOCKETFUNCTION, net_socket_wanted);
    curl_multi_setopt(l->multi, CURLMOPT_SOCKETDATA, l);
    curl_multi_setopt(l->multi, CURLMOPT_TIMERFUNCTION, loop_on_timer);
    curl_multi_setopt(l->multi, CURLMOPT_TIMERDATA, l);
    curl_multi_setopt(l->multi, CURLMOPT_PIPELINING, (long)CURLPIPE_NOTHING);
    curl_multi_setopt(l->multi, CURLMOPT_MAXCONNECTS, (long)net->pool_size);
    return 0;
}

int net_loop_start(struct net_loop *l)
{
    return zc_thread_start(&l->thread, loop_thread, l);
}

void net_loop_fini(struct net_loop *l)
{
    /* A message may have been handled, and caused the shutdown, before its sender wakes the loop. */
    while (l->posters)
        usleep(100);
    for (struct zc_list *it; l->idle.next && (it = zc_list_pop_front(&l->idle));)
        net_easy_free(zc_list_entry(it, struct net_easy, link));
    if (l->multi)
        curl_multi_cleanup(l->multi);
    if (l->share)
        curl_share_cleanup(l->share);
    net_timers_free(&l->timers);
    free(l->socks);
    if (l->epfd >= 0)
        close(l->epfd);
    if (l->evfd >= 0)
        close(l->evfd);
    if (l->schedfd >= 0)
        close(l->schedfd);
}
