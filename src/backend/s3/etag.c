/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ETag tracker, which detects ETags that do not identify an object's content.
 *
 * Some gateways send the same ETag for every object, or for all files that were placed in their
 * backing directory. Such objects are versioned by time and size instead. An ETag is unreliable if:
 *
 * - it is empty, repeats one character (MinIO's "00000000000000000000000000000000-1"), or is the
 *   MD5 of no bytes although the object is not empty;
 * - it was seen with two different sizes;
 * - it was seen with two different times, and the source has never reported another ETag. If other
 *   ETags exist, equal ETags at different times are just copies, which are common in data sets.
 *
 * Only the last rule can reject a real ETag, if the first objects that a daemon sees are all copies
 * of one file. They then keep their weaker versions until the daemon exits.
 *
 * Observations are kept in a fixed-size hash table, in which a new ETag evicts an older one. That
 * suffices because an ETag that many objects share is soon seen again.
 */
#include "backend/s3/etag.h"

#include "backend/aws/text.h"
#include "base/digest.h"
#include "base/lock.h"

#include <pthread.h>
#include <string.h>

#define ETAG_SLOTS 8192
#define ETAG_PROBES 16
#define ETAG_PLACEHOLDER_RUN 8 /* a run of this many equal characters is not a digest */
#define ETAG_SIZE_MAX ((uint64_t)1 << 62)

struct etag_slot {
    uint64_t tag; /* hash of the ETag; 0 if the slot is free */
    uint64_t size : 63;
    uint64_t unreliable : 1; /* the ETag is unreliable; such a slot is never evicted */
};

struct s3_etags {
    pthread_mutex_t lock;
    uint64_t first_tag;  /* hash of the first ETag of a non-empty object; 0 if none was seen */
    int64_t first_ns[2]; /* the first modification time seen: [0] in headers, [1] in listings */
    bool time_changed;   /* a different modification time has been seen since */
    bool distinct;       /* two different ETags were seen, or one that is known to be a digest */
    struct etag_slot slots[ETAG_SLOTS];
};

struct s3_etags *s3_etags_new(void)
{
    struct s3_etags *e = calloc(1, sizeof(*e));
    if (e)
        pthread_mutex_init(&e->lock, NULL);
    return e;
}

void s3_etags_free(struct s3_etags *e)
{
    if (!e)
        return;
    pthread_mutex_destroy(&e->lock);
    free(e);
}

static uint64_t etag_tag(const char *etag, size_t n)
{
    return zc_digest_of(0, etag, n).lo | 1;
}

/* Returns the slot for an ETag, evicting its previous occupant. Returns NULL if other unreliable
 * ETags occupy all its slots; it cannot be tracked then, and counts as unreliable. */
static struct etag_slot *etag_slot(struct s3_etags *e, uint64_t tag, uint64_t size)
{
    zc_assert_locked(&e->lock);
    for (unsigned i = 0; i < ETAG_PROBES; i++) {
        struct etag_slot *s = &e->slots[((tag >> 1) + i) % ETAG_SLOTS];
        if (s->tag != tag && !s->unreliable)
            *s = (struct etag_slot){.tag = tag, .size = size};
        if (s->tag == tag)
            return s;
    }
    return NULL;
}

static void etag_note_time(struct s3_etags *e, uint64_t tag, int64_t mtime_ns, bool listed)
{
    int64_t *first = &e->first_ns[listed];
    if (!e->first_tag)
        e->first_tag = tag;
    e->distinct |= e->first_tag != tag;
    e->time_changed |= *first && mtime_ns && *first / ZC_NS_PER_S != mtime_ns / ZC_NS_PER_S;
    if (!*first)
        *first = mtime_ns;
}

void s3_etags_record(struct s3_etags *e, const char *etag, size_t n, int64_t mtime_ns,
                     uint64_t size, bool listed)
{
    s3_text_etag(&etag, &n);
    if (n == 0)
        return;
    uint64_t tag = etag_tag(etag, n);
    size = ZC_MIN(size, ETAG_SIZE_MAX);
    pthread_mutex_lock(&e->lock);
    struct etag_slot *s = etag_slot(e, tag, size);
    if (s && s->size != size)
        s->unreliable = true;
    if (size)
        etag_note_time(e, tag, mtime_ns, listed);
    pthread_mutex_unlock(&e->lock);
}

void s3_etags_mark_unreliable(struct s3_etags *e, const char *etag, size_t n)
{
    s3_text_etag(&etag, &n);
    pthread_mutex_lock(&e->lock);
    struct etag_slot *s = etag_slot(e, etag_tag(etag, n), 0);
    if (s)
        s->unreliable = true;
    pthread_mutex_unlock(&e->lock);
}

void s3_etags_trust(struct s3_etags *e)
{
    pthread_mutex_lock(&e->lock);
    e->distinct = true;
    pthread_mutex_unlock(&e->lock);
}

bool s3_etags_differ(struct s3_etags *e)
{
    pthread_mutex_lock(&e->lock);
    bool differ = e->distinct;
    pthread_mutex_unlock(&e->lock);
    return differ;
}

/* Is it evident from the ETag's text that it is not a digest of an object of this size? */
static bool etag_is_placeholder(const char *etag, size_t n, uint64_t size)
{
    static const char empty_md5[] = "d41d8cd98f00b204e9800998ecf8427e";
    const char *dash = memchr(etag, '-', n);
    size_t same = 1, all = dash && dash > etag ? (size_t)(dash - etag) : n;
    while (same < all && etag[same] == etag[0])
        same++;
    return (same == all && all >= ETAG_PLACEHOLDER_RUN) ||
           (size && n == sizeof(empty_md5) - 1 && memcmp(etag, empty_md5, n) == 0);
}

static bool etag_is_reliable(struct s3_etags *e, const char *etag, size_t n, uint64_t size)
{
    s3_text_etag(&etag, &n);
    if (n == 0 || etag_is_placeholder(etag, n, size))
        return false;
    uint64_t tag = etag_tag(etag, n);
    pthread_mutex_lock(&e->lock);
    struct etag_slot *s = etag_slot(e, tag, ZC_MIN(size, ETAG_SIZE_MAX));
    if (s && !e->distinct && e->time_changed && tag == e->first_tag)
        s->unreliable = true;
    bool reliable = s && !s->unreliable;
    pthread_mutex_unlock(&e->lock);
    return reliable;
}

void s3_etags_version(struct s3_etags *e, const char *etag, size_t n, int64_t mtime_ns,
                      uint64_t size, char out[ZC_VERSION_MAX + 1])
{
    /* Without a modification time, even an unreliable ETag is the best version available. */
    if (mtime_ns > 0 && !etag_is_reliable(e, etag, n, size))
        n = 0;
    s3_text_version(etag, n, mtime_ns, size, out);
}

/* Returns the ETag in a version, or "" if it has none. */
static const char *etag_of_version(const char *version)
{
    const char *etag;
    int64_t mtime_s;
    uint64_t size;
    return s3_text_version_parse(version, &etag, &mtime_s, &size) == 0 && etag ? etag : "";
}

bool s3_etags_accept(struct s3_etags *e, const struct zc_entry *entries, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        const struct zc_attr *attr = &entries[i].attr;
        const char *etag = etag_of_version(attr->version);
        s3_etags_record(e, etag, strlen(etag), attr->mtime_ns, attr->size, true);
    }
    for (size_t i = 0; i < n; i++) {
        const struct zc_attr *attr = &entries[i].attr;
        const char *etag = etag_of_version(attr->version);
        if (attr->kind == ZC_KIND_FILE && !etag_is_reliable(e, etag, strlen(etag), attr->size))
            return false;
    }
    return true;
}

bool s3_same_etag(const char *a, size_t n, const char *b)
{
    size_t m = strlen(b);
    s3_text_etag(&a, &n);
    s3_text_etag(&b, &m);
    return n == m && memcmp(a, b, n) == 0;
}
