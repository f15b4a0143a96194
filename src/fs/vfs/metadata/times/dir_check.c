/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The listing of a watched directory for getattr, which reveals the changes of other clients.
 *
 * The kernel sends the same getattr for stat(2) and for a path that only passes through the
 * directory. Usually the lookup that follows would renew an expired listing anyway, so getattr does
 * that at no extra cost. In a large directory, and without a TTL, lookups query single names. The
 * check is then *deferred*: it runs in the background, and only if no lookup has followed.
 *
 * A *scan*, such as `ls -l`, reads a directory and stats each subdirectory. Its first check starts
 * those of the following siblings, so that it waits for one round of listings. Such a check counts
 * against the parent's budget only when a getattr uses it: an application that stats just a few
 * subdirectories must not lose its own checks to the others.
 */
#include "fs/vfs/metadata/entries/inode_map.h"
#include "fs/vfs/metadata/times/dir_watch.h"
#include "fs/vfs/metadata/listing.h"

/* The longest wait for the listing, and the delay of a deferred check. Health checks stat the root
 * of a mount, and must not hang with the store. */
#define CHECK_WAIT_NS ZC_NS_PER_S
#define CHECK_BUDGET 32U /* checks per period */
/* A getattr belongs to a scan if it follows the parent's opendir within this time. */
#define CHECK_SCAN_NS (2 * ZC_NS_PER_S)
#define CHECK_PERIOD_MIN_S 2
#define CHECK_PERIOD_MAX_S 60

struct check {
    struct vfs_op op; /* lasts until the listing has ended, or a deferred check has run */
    struct vfs_wait wait;
    struct zc_job timer;
    struct zc_list link; /* in check_overdue */
    struct zc_vfs *v;
    struct vfs_dir *d;     /* pinned as long as `op` lasts */
    _Atomic unsigned refs; /* of the listing and the timer */
    bool answered;         /* under check_overdue_lock */
    unsigned lookups;      /* d->lookups when the check was deferred */
    vfs_checked_fn *fn;
    void *user;
};

/* Checks whose listing has outlasted the wait. While a source has one, it gets no further checks,
 * or `ls -l` would take a second per directory with a silent store. The lock is a leaf. */
static struct zc_list check_overdue = ZC_LIST_INIT(check_overdue);
static pthread_mutex_t check_overdue_lock = PTHREAD_MUTEX_INITIALIZER;

static uint32_t check_period_s(const struct zc_vfs_source *s)
{
    int64_t ttl_s = ZC_MIN(s->cfg.ttl_ns / ZC_NS_PER_S, (int64_t)CHECK_PERIOD_MAX_S);
    return (uint32_t)ZC_MAX(ttl_s, (int64_t)CHECK_PERIOD_MIN_S);
}

/* Returns the vfs time of the last listing or check. */
static uint32_t check_last_s(const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    return ZC_MAX(d->check.begun_s, d->listed_s);
}

/* Begins the budget's next period if that is due. */
static void budget_renew(struct vfs_check_budget *budget, const struct zc_vfs_source *s)
{
    uint32_t now_s = vfs_now_s(s->v);
    if (now_s < budget->period_s + check_period_s(s))
        return;
    if (budget->spent < CHECK_BUDGET)
        budget->cycle_s = now_s;
    budget->period_s = now_s;
    budget->spent = budget->ahead = 0;
}

/* The reason for a charge to a budget. */
enum check_charge {
    CHARGE_STAT,  /* a getattr of the directory outside a scan */
    CHARGE_SCAN,  /* the same within a scan */
    CHARGE_AHEAD, /* a getattr of a sibling */
    CHARGE_USED   /* a getattr of the directory, after a sibling's has started the check */
};

/* Takes one check from a budget. While each period exhausts the budget, its directories take turns:
 * one that was checked in the current cycle waits for the next. */
static bool budget_take(struct vfs_check_budget *budget, uint32_t last_s, enum check_charge charge)
{
    bool has_turn = last_s < budget->cycle_s || budget->cycle_s == budget->period_s;
    bool admitted = budget->spent < CHECK_BUDGET && (has_turn || charge == CHARGE_USED);
    if (charge == CHARGE_AHEAD) {
        admitted = admitted && budget->ahead < CHECK_BUDGET - 1;
        budget->ahead += admitted;
    } else {
        budget->spent += admitted;
    }
    return admitted;
}

/* Charges a check to a budget of d's parent. Scans have their own, so that they cannot use up the
 * checks of an importer. */
static bool check_admit(struct zc_vfs *v, struct vfs_dir *d, uint32_t last_s,
                        enum check_charge charge)
{
    uint32_t index;
    struct vfs_dir *parent = vfs_dir_pin_parent(v, d, &index);
    if (!parent)
        return true;
    pthread_mutex_lock(&parent->lock);
    struct vfs_check_budget *budget =
        charge == CHARGE_STAT ? &parent->check_budget : &parent->scan_budget;
    budget_renew(budget, d->src);
    bool admitted = budget_take(budget, last_s, charge);
    vfs_dir_leave(v, parent);
    return admitted;
}

static bool check_follows_readdir(struct zc_vfs *v, struct vfs_dir *d)
{
    uint32_t index;
    struct vfs_dir *parent = vfs_dir_pin_parent(v, d, &index);
    if (!parent)
        return false;
    pthread_mutex_lock(&parent->lock);
    int64_t read_ns = parent->check.read_ns;
    vfs_dir_leave(v, parent);
    return read_ns && zc_now_ns() - read_ns <= CHECK_SCAN_NS;
}

static struct check *check_new(struct zc_vfs *v, struct vfs_dir *d)
{
    struct check *c = calloc(1, sizeof(*c));
    if (!c || vfs_op_begin(v, &c->op, d->src, NULL) < 0) {
        free(c);
        return NULL;
    }
    c->v = v;
    c->d = d;
    vfs_dir_pin(d);
    return c;
}

static void check_end(struct check *c)
{
    vfs_dir_unpin(c->v, c->d);
    vfs_op_end(c->v, &c->op);
}

/* ------------------------------------------------------------------ checks that getattr awaits */

static bool check_is_overdue(const struct zc_vfs_source *s)
{
    bool overdue = false;
    pthread_mutex_lock(&check_overdue_lock);
    zc_list_each (const struct check, c, &check_overdue, link) {
        overdue = c->d->src == s;
        if (overdue)
            break;
    }
    pthread_mutex_unlock(&check_overdue_lock);
    return overdue;
}

/* The answer is not cached, so the next getattr finds the validity of the new listing. */
static void check_answer(struct check *c, bool listed)
{
    pthread_mutex_lock(&check_overdue_lock);
    bool first = !c->answered;
    c->answered = true;
    if (first && !listed)
        zc_list_push_back(&check_overdue, &c->link);
    else if (!first && listed)
        zc_list_del(&c->link);
    pthread_mutex_unlock(&check_overdue_lock);
    if (first)
        c->fn(c->user, 0);
}

static void check_unref(struct check *c)
{
    if (atomic_fetch_sub(&c->refs, 1) == 1)
        free(c);
}

static void check_listed(struct vfs_wait *w, int err)
{
    struct check *c = zc_container_of(w, struct check, wait);
    check_answer(c, true);
    check_end(c);
    check_unref(c);
}

static void check_timed_out(struct zc_job *job, bool ending)
{
    struct check *c = zc_container_of(job, struct check, timer);
    check_answer(c, false);
    check_unref(c);
}

/* Starts or joins a check. Returns true if fn will be called. */
static bool check_await(struct zc_vfs *v, struct vfs_dir *d, vfs_checked_fn *fn, void *user)
{
    struct check *c = check_new(v, d);
    if (!c)
        return false;
    c->refs = 2;
    c->fn = fn;
    c->user = user;
    c->wait.done = check_listed;
    c->timer.run = check_timed_out;
    pthread_mutex_lock(&d->lock);
    d->check.begun_s = vfs_now_s(v);
    if (d->check.until_ns <= zc_now_ns())
        d->check.until_ns = zc_now_ns() + CHECK_WAIT_NS;
    int64_t until_ns = d->check.until_ns;
    pthread_mutex_unlock(&d->lock);
    vfs_list(v, d, &c->wait);
    if (!zc_worker_post(&v->check_worker, &c->timer, until_ns))
        check_timed_out(&c->timer, true);
    return true;
}

/* ------------------------------------------------------------------ the siblings of a scan */

/* Returns the inode of the first subdirectory after *index whose check a getattr would await, and
 * advances *index to it. Returns 0 if there is none. */
static uint64_t sibling_next(struct zc_vfs *v, struct vfs_dir *parent, uint32_t *index)
{
    uint64_t node = 0;
    pthread_mutex_lock(&parent->lock);
    while (!node && ++*index < parent->n) {
        const struct vfs_entry *e = &parent->entries[*index];
        if (vfs_entry_mtime_is_watched(parent, e) && !(e->watch & VFS_WATCH_BIG))
            node = vfs_number_of(v, vfs_node(parent->id, *index), NULL);
    }
    pthread_mutex_unlock(&parent->lock);
    return node;
}

static void sibling_check(struct zc_vfs *v, struct vfs_dir *d)
{
    pthread_mutex_lock(&d->lock);
    uint32_t last_s = check_last_s(d);
    bool due = !vfs_dir_dead(d) && d->live <= VFS_BIG_DIR && !vfs_valid_ns(v, d, last_s);
    pthread_mutex_unlock(&d->lock);
    if (!due || !check_admit(v, d, last_s, CHARGE_AHEAD))
        return;
    pthread_mutex_lock(&d->lock);
    d->check.begun_s = vfs_now_s(v);
    d->check.ahead = true;
    pthread_mutex_unlock(&d->lock);
    vfs_list(v, d, NULL);
}

/* Starts the checks that are due among the next watched siblings of d. */
static void check_siblings(struct zc_vfs *v, struct vfs_dir *d)
{
    uint32_t index;
    struct vfs_dir *parent = vfs_dir_pin_parent(v, d, &index);
    if (!parent)
        return;
    for (unsigned n = 1; n < CHECK_BUDGET; n++) {
        uint64_t node = sibling_next(v, parent, &index);
        struct vfs_dir *sibling = node ? vfs_dir_of_node(v, node) : NULL;
        if (!sibling)
            break;
        sibling_check(v, sibling);
        vfs_dir_unpin(v, sibling);
    }
    vfs_dir_unpin(v, parent);
}

/* ------------------------------------------------------------------ deferred checks */

/* Returns true if no names are being looked up, and the last listing is old enough for the checks
 * to cost at most VFS_BIG_DIR names per period. */
static bool check_pays(struct zc_vfs *v, const struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    int64_t idle_ns = zc_now_ns() - d->looked_up_ns - CHECK_WAIT_NS;
    uint32_t periods = ZC_MAX(d->live / VFS_BIG_DIR, 1U);
    return !d->listing && zc_list_empty(&d->queries) &&
           (!d->looked_up_ns || idle_ns > d->src->cfg.ttl_ns) &&
           vfs_now_s(v) - check_last_s(d) >= periods * check_period_s(d->src);
}

static void check_run_deferred(struct zc_job *job, bool ending)
{
    zc_autofree struct check *c = zc_container_of(job, struct check, timer);
    struct vfs_dir *d = c->d;
    pthread_mutex_lock(&d->lock);
    bool lists = !ending && !vfs_dir_dead(d) && d->lookups == c->lookups && check_pays(c->v, d);
    if (lists)
        d->check.begun_s = vfs_now_s(c->v);
    pthread_mutex_unlock(&d->lock);
    if (lists)
        vfs_list(c->v, d, NULL);
    check_end(c);
}

static void check_defer(struct zc_vfs *v, struct vfs_dir *d)
{
    struct check *c = check_new(v, d);
    if (!c)
        return;
    c->timer.run = check_run_deferred;
    pthread_mutex_lock(&d->lock);
    c->lookups = d->lookups;
    int64_t until_ns = d->check.until_ns = zc_now_ns() + CHECK_WAIT_NS;
    pthread_mutex_unlock(&d->lock);
    if (!zc_worker_post(&v->check_worker, &c->timer, until_ns))
        check_run_deferred(&c->timer, true);
}

/* ------------------------------------------------------------------ the decision */

static void check_directory(struct zc_vfs *v, struct vfs_dir *d, vfs_checked_fn *fn, void *user)
{
    bool defers = vfs_watch_of(v, d) & VFS_WATCH_BIG || d->src->cfg.ttl_ns == 0;
    bool scan = !defers && check_follows_readdir(v, d);
    pthread_mutex_lock(&d->lock);
    uint32_t last_s = check_last_s(d);
    defers = defers || d->live > VFS_BIG_DIR;
    scan = scan && !defers;
    bool ahead = d->check.ahead;
    d->check.ahead = false;
    int64_t valid_ns = vfs_valid_ns(v, d, last_s);
    bool pending = zc_now_ns() < d->check.until_ns;
    bool joins = (pending || ahead) && !defers && d->listing;
    bool due = !valid_ns && (!defers || (!pending && d->state == VFS_LISTED && check_pays(v, d)));
    pthread_mutex_unlock(&d->lock);
    if (ahead && !due)
        check_admit(v, d, last_s, CHARGE_USED);
    if ((due || joins) && check_is_overdue(d->src)) {
        fn(user, 0);
        return;
    }
    due = joins || (due && check_admit(v, d, last_s, scan ? CHARGE_SCAN : CHARGE_STAT));
    if (due && defers) {
        check_defer(v, d);
    } else if (due && check_await(v, d, fn, user)) {
        if (scan && !joins)
            check_siblings(v, d);
        return;
    }
    /* The kernel must not serve a scan's unchecked time to a later stat, such as an importer's. */
    fn(user, valid_ns || scan ? valid_ns : ZC_TTL_INDEFINITE);
}

void vfs_dir_check(struct zc_vfs *v, uint64_t node, vfs_checked_fn *fn, void *user)
{
    struct vfs_dir *d = vfs_dir_of_node(v, node);
    if (d && !vfs_dir_dead(d))
        check_directory(v, d, fn, user);
    else
        fn(user, ZC_TTL_INDEFINITE);
    if (d)
        vfs_dir_unpin(v, d);
}
