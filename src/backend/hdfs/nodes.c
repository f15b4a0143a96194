/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DataNodes, and which of them has which block.
 *
 * A NameNode offers a DataNode that died for ten more minutes, so that we remember for ourselves
 * which ones did not answer, and ask for all replicas of a block once there is a reason to choose.
 * Locations are a hint and no more: a DataNode asked for a block that it does not have fetches it
 * from one that does.
 */
#include "backend/hdfs/internal.h"

#include "base/digest.h"

#include <errno.h>
#include <search.h>
#include <stdio.h>
#include <string.h>

#define NODES_MAX 65536u
#define NODES_RECENT 64u
#define NODES_BAD_NS (5 * ZC_NS_PER_S) /* after the first failure; doubles */
#define BLOCKS_WINDOW                                                                              \
    ((uint64_t)4 << 30)    /* bytes of a file whose locations are asked for at once */
#define BLOCKS_FILES 4096u /* windows remembered */
#define BLOCKS_MAX 65536u  /* blocks of a window, replicas of one counted each */
#define BLOCKS_TTL_NS (600 * ZC_NS_PER_S)
#define BLOCKS_BUCKETS 1024u

struct nodes_replica {
    size_t block;
    uint64_t off, end;
    struct hdfs_dn *dn;
};

struct nodes_file {
    struct zc_list hash, age; /* age: oldest use first */
    struct hdfs_key key;
    uint64_t from;
    int64_t until_ns;
    struct nodes_replica *r; /* by offset, as the NameNode gives them */
    size_t n;
};

struct hdfs_nodes {
    pthread_mutex_t lock;
    void *dns; /* of tsearch */
    size_t n_dn;
    struct hdfs_dn *recent[NODES_RECENT]; /* a ring */
    uint64_t recent_adds, recent_picks;
    struct zc_list buckets[BLOCKS_BUCKETS], age;
    size_t n_files;
};

struct hdfs_nodes *hdfs_nodes_new(void)
{
    struct hdfs_nodes *n = calloc(1, sizeof(*n));
    if (!n)
        return NULL;
    pthread_mutex_init(&n->lock, NULL);
    zc_list_init(&n->age);
    for (size_t i = 0; i < BLOCKS_BUCKETS; i++)
        zc_list_init(&n->buckets[i]);
    return n;
}

static void nodes_file_free(struct hdfs_nodes *n, struct nodes_file *f)
{
    zc_list_del(&f->hash);
    zc_list_del(&f->age);
    n->n_files--;
    free(f->r);
    free(f);
}

void hdfs_nodes_free(struct hdfs_nodes *n)
{
    if (!n)
        return;
    while (!zc_list_empty(&n->age))
        nodes_file_free(n, zc_list_entry(n->age.next, struct nodes_file, age));
    tdestroy(n->dns, free);
    pthread_mutex_destroy(&n->lock);
    free(n);
}

/* ---- nodes ---- */

static int nodes_order(const void *a, const void *b)
{
    return strcmp(((const struct hdfs_dn *)a)->authority, ((const struct hdfs_dn *)b)->authority);
}

struct nodes_walk {
    zc_hdfs_node_fn *fn;
    void *arg;
};

/* twalk(3) passes no argument to its callback, and twalk_r needs glibc 2.30. */
static _Thread_local struct nodes_walk nodes_walking;

static void nodes_visit(const void *at, VISIT when, int depth)
{
    const struct hdfs_dn *dn = *(struct hdfs_dn *const *)at;
    const struct nodes_walk *w = &nodes_walking;
    if (when == postorder || when == leaf)
        w->fn(w->arg, dn->authority, hdfs_node_is_bad(dn));
}

void hdfs_nodes_each(struct hdfs_nodes *n, zc_hdfs_node_fn *fn, void *arg)
{
    pthread_mutex_lock(&n->lock);
    nodes_walking = (struct nodes_walk){fn, arg};
    twalk(n->dns, nodes_visit);
    pthread_mutex_unlock(&n->lock);
}

struct hdfs_dn *hdfs_node(struct hdfs_nodes *n, const char *authority, size_t len)
{
    struct hdfs_dn *dn = calloc(1, sizeof(*dn) + len + 1);
    if (!dn)
        return NULL;
    dn->authority = memcpy(dn + 1, authority, len);
    pthread_mutex_lock(&n->lock);
    struct hdfs_dn **at =
        n->n_dn < NODES_MAX ? tsearch(dn, &n->dns, nodes_order) : tfind(dn, &n->dns, nodes_order);
    struct hdfs_dn *found = at ? *at : NULL;
    n->n_dn += found == dn;
    pthread_mutex_unlock(&n->lock);
    if (found != dn)
        free(dn);
    return found;
}

void hdfs_node_good(struct hdfs_dn *dn)
{
    if (atomic_load_explicit(&dn->fails, memory_order_relaxed) == 0)
        return;
    atomic_store(&dn->fails, 0);
    atomic_store(&dn->bad_until_ns, 0);
    atomic_store(&dn->unknown, false);
}

void hdfs_node_bad(struct hdfs_dn *dn)
{
    unsigned fails = atomic_fetch_add(&dn->fails, 1);
    atomic_store(&dn->bad_until_ns, zc_now_ns() + (NODES_BAD_NS << ZC_MIN(fails, 6u)));
}

bool hdfs_node_is_bad(const struct hdfs_dn *dn)
{
    int64_t until = atomic_load_explicit(&dn->bad_until_ns, memory_order_relaxed);
    return until && zc_now_ns() < until;
}

void hdfs_nodes_add_recent(struct hdfs_nodes *n, struct hdfs_dn *dn)
{
    pthread_mutex_lock(&n->lock);
    n->recent[n->recent_adds++ % NODES_RECENT] = dn;
    pthread_mutex_unlock(&n->lock);
}

/* Returns `dn`, unless `other` has clearly fewer reads in flight. */
static struct hdfs_dn *nodes_less_busy(struct hdfs_dn *dn, struct hdfs_dn *other)
{
    return atomic_load(&dn->reads) > atomic_load(&other->reads) + 1 ? other : dn;
}

struct hdfs_dn *hdfs_nodes_pick_recent(struct hdfs_nodes *n)
{
    struct hdfs_dn *dn = NULL;
    pthread_mutex_lock(&n->lock);
    uint64_t turn = n->recent_picks++ % (NODES_RECENT + 1);
    if (n->recent_adds && turn < NODES_RECENT)
        dn = n->recent[turn % n->recent_adds];
    if (dn && atomic_load(&dn->fails))
        dn = NULL;
    for (size_t i = 0; dn && i < ZC_MIN(n->recent_adds, (uint64_t)NODES_RECENT); i++) {
        if (atomic_load(&n->recent[i]->fails) == 0)
            dn = nodes_less_busy(dn, n->recent[i]);
    }
    pthread_mutex_unlock(&n->lock);
    return dn;
}

bool hdfs_nodes_have_prompt(struct hdfs_nodes *n, const struct hdfs_dn *dn)
{
    bool found = false;
    pthread_mutex_lock(&n->lock);
    for (size_t i = 0; !found && i < ZC_MIN(n->recent_adds, (uint64_t)NODES_RECENT); i++) {
        const struct hdfs_dn *other = n->recent[i];
        found = other != dn && atomic_load(&other->prompt) && atomic_load(&other->fails) == 0;
    }
    pthread_mutex_unlock(&n->lock);
    return found;
}

/* ---- blocks ---- */

void hdfs_blocks_window(uint64_t off, uint64_t length, uint64_t *from, uint64_t *len)
{
    *from = off - off % BLOCKS_WINDOW;
    *len = ZC_MIN(BLOCKS_WINDOW, length - ZC_MIN(*from, length));
}

static bool nodes_same(const struct nodes_file *f, const struct hdfs_key *key, uint64_t off)
{
    return f->key.inode == key->inode && f->key.length == key->length &&
           f->key.mtime_ms == key->mtime_ms && f->from == off - off % BLOCKS_WINDOW;
}

static struct zc_list *nodes_bucket(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off)
{
    uint64_t id[2] = {key->inode, off / BLOCKS_WINDOW};
    return &n->buckets[zc_hash64(0, id, sizeof(id)) % BLOCKS_BUCKETS];
}

/* Locked. */
static struct nodes_file *nodes_find(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off)
{
    zc_list_each (struct nodes_file, f, nodes_bucket(n, key, off), hash) {
        if (nodes_same(f, key, off))
            return f;
    }
    return NULL;
}

struct blocks_read {
    struct hdfs_nodes *nodes;
    struct nodes_file *file;
    size_t cap;
    bool tls;
};

static int blocks_node(struct hdfs_nodes *nodes, const char *host, unsigned port,
                       struct hdfs_dn **out)
{
    char authority[300];
    int n =
        snprintf(authority, sizeof(authority), strchr(host, ':') ? "[%s]:%u" : "%s:%u", host, port);
    struct zc_url check;
    if (n < 0 || (size_t)n >= sizeof(authority) || hdfs_hostport(authority, (size_t)n, &check) < 0)
        return -EBADMSG;
    *out = hdfs_node(nodes, authority, (size_t)n);
    return *out ? 0 : -ENOMEM;
}

static int blocks_replica(void *arg, size_t block, uint64_t off, uint64_t len, const char *host,
                          const char *ip, unsigned port)
{
    struct blocks_read *b = arg;
    struct hdfs_dn *dn;
    if (port == 0)
        return 0;
    int found = blocks_node(b->nodes, host, port, &dn);
    /* A certificate is for the name. */
    if (found == 0 && ip && !b->tls && atomic_load(&dn->unknown))
        found = blocks_node(b->nodes, ip, port, &dn);
    if (found < 0)
        return found;
    if (b->file->n == BLOCKS_MAX)
        return -EFBIG;
    if (!zc_grow(b->file->r, b->cap, b->file->n + 1))
        return -ENOMEM;
    b->file->r[b->file->n++] =
        (struct nodes_replica){.block = block, .off = off, .end = off + len, .dn = dn};
    return 0;
}

int hdfs_blocks_put(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off, bool tls,
                    const char *json, size_t len)
{
    struct nodes_file *f = calloc(1, sizeof(*f));
    if (!f)
        return -ENOMEM;
    struct blocks_read b = {.nodes = n, .file = f, .tls = tls};
    uint64_t length;
    int r = hdfs_json_blocks(json, len, tls, blocks_replica, &b, &length);
    if (r == 0 && length != key->length)
        r = -ESTALE;
    if (r < 0) {
        free(f->r);
        free(f);
        return r;
    }
    f->key = *key;
    f->from = off - off % BLOCKS_WINDOW;
    f->until_ns = zc_now_ns() + BLOCKS_TTL_NS;
    pthread_mutex_lock(&n->lock);
    struct nodes_file *old = nodes_find(n, key, off);
    if (old)
        nodes_file_free(n, old);
    if (n->n_files >= BLOCKS_FILES)
        nodes_file_free(n, zc_list_entry(n->age.next, struct nodes_file, age));
    zc_list_push_back(nodes_bucket(n, key, off), &f->hash);
    zc_list_push_back(&n->age, &f->age);
    n->n_files++;
    pthread_mutex_unlock(&n->lock);
    return 0;
}

void hdfs_blocks_drop(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off)
{
    pthread_mutex_lock(&n->lock);
    struct nodes_file *f = nodes_find(n, key, off);
    if (f)
        nodes_file_free(n, f);
    pthread_mutex_unlock(&n->lock);
}

static bool blocks_avoided(const struct hdfs_dn *dn, struct hdfs_dn *const *avoid, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (avoid[i] == dn)
            return true;
    }
    return false;
}

/* Locked. First replica whose block ends behind off. */
static size_t blocks_first(const struct nodes_file *f, uint64_t off)
{
    size_t lo = 0, hi = f->n;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        if (f->r[mid].end <= off)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

struct hdfs_dn *hdfs_blocks_pick(struct hdfs_nodes *n, const struct hdfs_key *key, uint64_t off,
                                 unsigned turn, struct hdfs_dn *const *avoid, size_t n_avoid,
                                 bool *known)
{
    struct hdfs_dn *good = NULL, *bad = NULL;
    *known = false;
    pthread_mutex_lock(&n->lock);
    struct nodes_file *f = nodes_find(n, key, off);
    if (f && zc_now_ns() >= f->until_ns) {
        nodes_file_free(n, f);
        f = NULL;
    }
    size_t first = f ? blocks_first(f, off) : 0, count = 0;
    while (f && first + count < f->n && f->r[first + count].off <= off &&
           f->r[first + count].block == f->r[first].block)
        count++;
    if (count) {
        *known = true;
        zc_list_del(&f->age);
        zc_list_push_back(&n->age, &f->age);
    }
    for (size_t i = 0; i < count; i++) {
        struct hdfs_dn *dn = f->r[first + (turn + i) % count].dn;
        if (blocks_avoided(dn, avoid, n_avoid))
            continue;
        if (!hdfs_node_is_bad(dn))
            good = good ? nodes_less_busy(good, dn) : dn;
        else if (!bad || atomic_load(&dn->fails) < atomic_load(&bad->fails))
            bad = dn;
    }
    pthread_mutex_unlock(&n->lock);
    return good ? good : bad;
}
