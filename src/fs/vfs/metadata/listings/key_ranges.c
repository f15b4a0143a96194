/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parallel listing of a large directory by key ranges.
 *
 * The first range, the head, is the ordinary listing. The other ranges are speculative: each starts
 * after a guessed name (key_split.c), follows the store's continuation tokens, and buffers its
 * pages. A range stops once it has reached the first entry of its successor.
 *
 * When the head has reached its successor, the two overlap. If they have the same names there, the
 * successor becomes the head. Otherwise the successor is dropped, and the head lists that part
 * itself. So a store that ignores or refuses the start of a range, or a change in the directory,
 * costs time but cannot make the listing skip a name. Only an error of the head ends the listing.
 *
 * Each split costs about one extra request, and must be earned by a page that the head or another
 * range has received. The number of buffered entries is limited to the size of the directory cache.
 *
 * One thread at a time, in ranges_run, starts requests and delivers pages, so that buffered pages
 * and immediate responses cause no recursion.
 */
#include "fs/vfs/metadata/listings/key_ranges.h"

#include "base/text.h"
#include "fs/vfs/metadata/listings/key_split.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/listings/listing_age.h"

#include <errno.h>
#include <string.h>

#define RANGES_PARALLEL 32u    /* requests in flight */
#define RANGES_FIRST_SPLITS 8u /* splits that need not be earned */

/* A copy of a response, with its entries sorted. The strings follow the entries. */
struct range_page {
    struct zc_list link;
    const char *token; /* NULL on the directory's last page */
    unsigned skipped;
    int64_t listed_ns;
    size_t n;
    size_t overlap; /* leading entries that the previous range has delivered */
    struct zc_entry entries[];
};

struct range {
    struct zc_list link;
    char *after; /* the name after which the range starts; NULL for the original listing */
    char *until; /* the name before which the range may be split; NULL: no bound */
    char *token; /* for the next request; NULL before the first response */
    struct zc_list pages;
    char last[ZC_NAME_BYTES]; /* the last entry received; "" before the first */
    bool last_is_dir;
    bool ended;  /* the store has no further page */
    bool failed; /* a speculative request failed; the range continues when it is the head */
    struct range_request *request; /* in flight, or NULL */
};

struct range_request {
    struct vfs_op op;
    bool registered; /* `op` has begun */
    struct zc_req req;
    struct vfs_ranges *all;
    struct range *range; /* NULL if the response is not needed */
    char *start;         /* owns req.token or req.after */
};

struct vfs_ranges {
    struct zc_vfs *v;
    struct zc_vfs_source *src;
    char *path;
    pthread_mutex_t lock; /* a leaf lock; protects the members below, and the ranges */
    unsigned refs;        /* the user, each request, and each call of ranges_run */
    bool running, closed;
    struct zc_list ranges;        /* in key order, starting with the head */
    struct range_page *delivered; /* the most recently delivered page */
    struct zc_req *waiting;       /* the user's request for the next page */
    uint64_t buffered;            /* entries in the pages of all ranges */
    unsigned in_flight;
    unsigned splits;   /* earned and not used */
    bool no_splitting; /* the store has refused or misplaced a range */
    struct vfs_alphabet alphabet;
    struct zc_error error; /* of the head; error.code is 0 if there is none */
};

/* ------------------------------------------------------------------ pages */

static int page_compare(const void *a, const void *b)
{
    const struct zc_entry *x = a, *y = b;
    return vfs_name_order(x->name, x->attr.kind == ZC_KIND_DIR, y->name,
                          y->attr.kind == ZC_KIND_DIR);
}

/* Copies `text`, which may be NULL, to *at and advances *at. */
static const char *page_add_text(char **at, const char *text)
{
    if (!text)
        return NULL;
    char *copy = *at;
    *at = stpcpy(copy, text) + 1;
    return copy;
}

static struct range_page *page_copy(const struct zc_result *result)
{
    size_t text = result->next_token ? strlen(result->next_token) + 1 : 0;
    for (size_t i = 0; i < result->n; i++)
        text += strlen(result->entries[i].name) + strlen(result->entries[i].attr.version) + 2;
    struct range_page *p = malloc(sizeof(*p) + result->n * sizeof(p->entries[0]) + text);
    if (!p)
        return NULL;
    *p = (struct range_page){
        .n = result->n, .skipped = result->skipped, .listed_ns = result->listed_ns};
    char *at = (char *)&p->entries[p->n];
    p->token = page_add_text(&at, result->next_token);
    for (size_t i = 0; i < p->n; i++) {
        struct zc_entry *e = &p->entries[i];
        *e = result->entries[i];
        e->name = page_add_text(&at, e->name);
        e->attr.version = page_add_text(&at, e->attr.version);
    }
    qsort(p->entries, p->n, sizeof(p->entries[0]), page_compare);
    return p;
}

/* Returns how many entries at the end of `a` are also the first entries of `b`. 0 if `b` does not
 * continue `a` in this way. */
static size_t page_overlap(const struct range_page *a, const struct range_page *b)
{
    const struct zc_entry *from =
        bsearch(&b->entries[0], a->entries, a->n, sizeof(*from), page_compare);
    size_t n = from ? (size_t)(a->entries + a->n - from) : 0;
    if (n > b->n)
        return 0;
    for (size_t i = 0; i < n; i++) {
        if (page_compare(&from[i], &b->entries[i]) != 0)
            return 0;
    }
    return n;
}

/* ------------------------------------------------------------------ ranges, under the lock */

/* Returns the range after the list node `at`, or NULL. */
static struct range *range_after(struct vfs_ranges *all, struct zc_list *at)
{
    return at->next == &all->ranges ? NULL : zc_list_entry(at->next, struct range, link);
}

static struct range *range_head(struct vfs_ranges *all)
{
    return range_after(all, &all->ranges);
}

static struct range_page *range_first_page(struct range *r)
{
    return zc_list_empty(&r->pages) ? NULL : zc_list_entry(r->pages.next, struct range_page, link);
}

static struct range *range_new(struct zc_list *prev)
{
    struct range *r = calloc(1, sizeof(*r));
    if (r) {
        zc_list_init(&r->pages);
        zc_list_insert(prev, &r->link);
    }
    return r;
}

static void range_abandon_request(struct range *r)
{
    if (r->request)
        r->request->range = NULL;
    r->request = NULL;
}

static void range_free(struct vfs_ranges *all, struct range *r)
{
    range_abandon_request(r);
    zc_list_drain (struct range_page, p, &r->pages, link) {
        all->buffered -= p->n;
        free(p);
    }
    zc_list_del(&r->link);
    free(r->after);
    free(r->until);
    free(r->token);
    free(r);
}

/* Drops a speculative range that may have entries, which its predecessor then lists. */
static void range_merge_back(struct vfs_ranges *all, struct range *r)
{
    struct range *prev = zc_list_entry(r->link.prev, struct range, link);
    free(prev->until);
    prev->until = zc_steal_ptr(&r->until);
    range_free(all, r);
}

static bool range_has_reached(const struct range *r, const struct zc_entry *e)
{
    return vfs_name_order(r->last, r->last_is_dir, e->name, e->attr.kind == ZC_KIND_DIR) >= 0;
}

/* Returns true if the range has to list more in order to reach its successor. */
static bool range_is_unfinished(struct vfs_ranges *all, struct range *r)
{
    struct range *next = range_after(all, &r->link);
    if (r->ended || !next)
        return !r->ended;
    const struct range_page *first = range_first_page(next);
    return first ? !range_has_reached(r, &first->entries[0]) : strcmp(r->last, next->after) < 0;
}

/* Returns how many requests may be in flight. A store that answers late has no capacity for the
 * extra requests that more ranges would cost. */
static unsigned ranges_width(const struct vfs_ranges *all)
{
    const _Atomic unsigned *window = all->src->cfg.be->list_window;
    return window ? ZC_MIN(atomic_load(window), RANGES_PARALLEL) : RANGES_PARALLEL;
}

/* Splits the part of r that follows its newest page, as far as requests are available. */
static void range_split(struct vfs_ranges *all, struct range *r, const struct range_page *p)
{
    struct vfs_split at[RANGES_PARALLEL];
    unsigned idle = ranges_width(all);
    zc_list_each (struct range, other, &all->ranges, link)
        idle -= idle && range_is_unfinished(all, other);
    size_t n =
        vfs_key_split(&all->alphabet, p->entries, p->n, r->until, at, ZC_MIN(idle, all->splits));
    while (n-- > 0) {
        zc_autofree char *after = zc_text_format("%.*s%c", (int)at[n].keep, r->last, at[n].next);
        zc_autofree char *until = after ? strdup(after) : NULL;
        struct range *rest = until ? range_new(&r->link) : NULL;
        if (!rest)
            return;
        rest->after = zc_steal_ptr(&after);
        rest->until = r->until;
        r->until = zc_steal_ptr(&until);
        all->splits--;
    }
}

/* Returns true if the page continues the range in key order. */
static bool range_is_continued_by(const struct range *r, const struct range_page *p)
{
    const struct zc_entry *e = &p->entries[0];
    if (p->n == 0)
        return true;
    if (r->last[0] || !r->after)
        return !range_has_reached(r, e);
    return vfs_name_order(r->after, false, e->name, e->attr.kind == ZC_KIND_DIR) < 0;
}

/* Returns true if the first response of a speculative range shows that it has no entries. */
static bool range_is_empty(const struct range *r, const struct range_page *p)
{
    return !r->last[0] && (p->n == 0 || (r->until && strcmp(p->entries[0].name, r->until) > 0));
}

/* Takes ownership of a response for r, which may free r. Returns 0, or -ENOMEM. */
static int range_add_page(struct vfs_ranges *all, struct range *r, struct range_page *take)
{
    zc_autofree struct range_page *p = take;
    bool head = r == range_head(all);
    if (!range_is_continued_by(r, p)) {
        all->no_splitting = true;
        while (all->ranges.prev != all->ranges.next)
            range_free(all, zc_list_entry(all->ranges.prev, struct range, link));
        if (!head)
            return 0;
    } else if (!head && range_is_empty(r, p)) {
        range_free(all, r);
        return 0;
    }
    char *token = p->token ? strdup(p->token) : NULL;
    if (p->token && !token)
        return -ENOMEM;
    free(r->token);
    r->token = token;
    r->ended = !token;
    if (p->n) {
        const struct zc_entry *last = &p->entries[p->n - 1];
        *(char *)mempcpy(r->last, last->name, strnlen(last->name, sizeof(r->last) - 1)) = '\0';
        r->last_is_dir = last->attr.kind == ZC_KIND_DIR;
    }
    if (p->n && !all->no_splitting && range_is_unfinished(all, r)) {
        all->splits++;
        range_split(all, r, p);
    }
    all->buffered += p->n;
    zc_list_push_back(&r->pages, &zc_steal_ptr(&p)->link);
    return 0;
}

static void range_fail(struct vfs_ranges *all, struct range *r, int err, const char *why)
{
    if (r == range_head(all)) {
        zc_error_set(&all->error, err, "%s", why);
        return;
    }
    all->no_splitting = true;
    if (r->last[0])
        r->failed = true;
    else
        range_merge_back(all, r);
}

/* Once the head has delivered all its pages, replaces it with the successor that it has reached,
 * or drops successors that it has passed. */
static void ranges_advance_head(struct vfs_ranges *all)
{
    struct range *head = range_head(all), *next;
    while (all->delivered && zc_list_empty(&head->pages) &&
           (next = range_after(all, &head->link))) {
        struct range_page *first = range_first_page(next);
        bool reached = first ? range_has_reached(head, &first->entries[0])
                             : next->until && strcmp(head->last, next->until) >= 0;
        if (!reached)
            return;
        if (first && (first->overlap = page_overlap(all->delivered, first)) > 0) {
            range_free(all, head);
            /* That request may be queued behind read-ahead, and has no deadline. */
            range_abandon_request(next);
            return;
        }
        range_merge_back(all, next);
    }
}

/* Returns the first range that should send a request, or NULL. */
static struct range *ranges_next_to_request(struct vfs_ranges *all)
{
    struct range *head = range_head(all);
    if (all->waiting && !head->request && zc_list_empty(&head->pages))
        return head;
    if (all->in_flight >= ranges_width(all) || all->buffered >= all->v->keep)
        return NULL;
    zc_list_each (struct range, r, &all->ranges, link) {
        if (r != head && !r->request && !r->failed && range_is_unfinished(all, r))
            return r;
    }
    return NULL;
}

/* ------------------------------------------------------------------ requests */

static void ranges_run(struct vfs_ranges *all);

static void request_done(struct zc_req *req, int err)
{
    struct range_request *q = zc_container_of(req, struct range_request, req);
    struct vfs_ranges *all = q->all;
    struct zc_vfs *v = all->v;
    const char *token = req->result.next_token;
    if (err == 0 && token && req->token && strcmp(token, req->token) == 0)
        err = zc_error_set(&req->err, -EBADMSG, "the store keeps returning the same page");
    zc_autofree struct range_page *p = err == 0 ? page_copy(&req->result) : NULL;

    pthread_mutex_lock(&all->lock);
    all->in_flight--;
    if (q->range) {
        q->range->request = NULL;
        if (err == 0)
            err = p ? range_add_page(all, q->range, zc_steal_ptr(&p)) : -ENOMEM;
        if (err < 0)
            range_fail(all, q->range, err, req->err.text);
    }
    ranges_run(all); /* with the request's reference */
    if (q->registered)
        vfs_op_end(v, &q->op);
    free(q->start);
    free(q);
}

/* Sends the next request of r. Called with the lock held; drops it temporarily. */
static void request_start(struct vfs_ranges *all, struct range *r)
{
    zc_assert_locked(&all->lock);
    bool head = r == range_head(all);
    struct range_request *q = calloc(1, sizeof(*q));
    char *start = q ? strdup(r->token ? r->token : r->after) : NULL;
    if (!start) {
        free(q);
        range_fail(all, r, -ENOMEM, "");
        return;
    }
    q->req = (struct zc_req){.op = ZC_OP_LIST,
                             .prio = head ? ZC_PRIO_DEMAND : ZC_PRIO_AHEAD,
                             .deadline_ns = head ? all->waiting->deadline_ns : 0,
                             .path = all->path,
                             .max_age_ns = vfs_list_max_age_ns(all->src),
                             .token = r->token ? start : NULL,
                             .after = r->token ? NULL : start,
                             .done = request_done};
    q->all = all;
    q->range = r;
    q->start = start;
    r->request = q;
    all->in_flight++;
    all->refs++;
    pthread_mutex_unlock(&all->lock);
    int err = vfs_op_begin(all->v, &q->op, all->src, &q->req);
    q->registered = err == 0;
    if (err < 0)
        request_done(&q->req, err);
    else
        zc_backend_submit(all->src->cfg.be, &q->req);
    pthread_mutex_lock(&all->lock);
}

/* ------------------------------------------------------------------ delivery */

/* Answers the waiting request with the head's next page or its error. Returns false if there is
 * nothing to do. Called with the lock held; drops it temporarily. */
static bool ranges_deliver(struct vfs_ranges *all)
{
    zc_assert_locked(&all->lock);
    struct range_page *p = range_first_page(range_head(all));
    struct zc_req *req = all->waiting;
    if (!req || (!p && !all->error.code))
        return false;
    if (p) {
        zc_list_del(&p->link);
        all->buffered -= p->n;
        free(all->delivered);
        all->delivered = p;
        if (p->overlap == p->n && p->token)
            return true;
        req->result = (struct zc_result){.entries = p->entries + p->overlap,
                                         .n = p->n - p->overlap,
                                         .next_token = p->token,
                                         .skipped = p->skipped,
                                         .listed_ns = p->listed_ns};
    } else {
        req->err = all->error;
    }
    all->waiting = NULL;
    pthread_mutex_unlock(&all->lock);
    req->done(req, p ? 0 : req->err.code);
    pthread_mutex_lock(&all->lock);
    return true;
}

static void ranges_free(struct vfs_ranges *all)
{
    pthread_mutex_destroy(&all->lock);
    free(all->delivered);
    free(all->path);
    free(all);
}

/* Does all work that is possible. Called with the lock held and a reference; releases both. */
static void ranges_run(struct vfs_ranges *all)
{
    zc_assert_locked(&all->lock);
    if (!all->running) {
        all->running = true;
        while (!all->closed) {
            ranges_advance_head(all);
            struct range *r = all->error.code ? NULL : ranges_next_to_request(all);
            if (r)
                request_start(all, r);
            else if (!ranges_deliver(all))
                break;
        }
        all->running = false;
    }
    bool last = --all->refs == 0;
    pthread_mutex_unlock(&all->lock);
    if (last)
        ranges_free(all);
}

struct vfs_ranges *vfs_ranges_new(struct zc_vfs *v, struct zc_vfs_source *src, const char *path,
                                  const char *token)
{
    struct vfs_ranges *all = malloc(sizeof(*all));
    if (!all)
        return NULL;
    *all = (struct vfs_ranges){
        .v = v, .src = src, .path = strdup(path), .refs = 1, .splits = RANGES_FIRST_SPLITS};
    pthread_mutex_init(&all->lock, NULL);
    zc_list_init(&all->ranges);
    struct range *head = all->path ? range_new(&all->ranges) : NULL;
    if (head)
        head->token = strdup(token);
    if (head && head->token)
        return all;
    vfs_ranges_close(all);
    return NULL;
}

void vfs_ranges_next(struct vfs_ranges *all, struct zc_req *req)
{
    pthread_mutex_lock(&all->lock);
    all->waiting = req;
    all->refs++;
    ranges_run(all);
}

void vfs_ranges_close(struct vfs_ranges *all)
{
    if (!all)
        return;
    pthread_mutex_lock(&all->lock);
    all->closed = true;
    zc_list_each_safe (struct range, r, &all->ranges, link)
        range_free(all, r);
    ranges_run(all); /* with the user's reference */
}
