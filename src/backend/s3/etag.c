/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gateways exist that send one ETag for every object, or for all that were put there by hand. Such
 * an ETag proves nothing, and the objects are told apart by time and size instead. It is recognised
 * by
 *
 * - its text: empty, one character again and again ("00000000000000000000000000000000-1" of MinIO),
 *   or the MD5 of nothing for an object that is not empty;
 * - two objects, or one at two times, that have different sizes;
 * - two times, as long as the source has shown no other ETag at all. Where there are others, equal
 *   ETags at different times are copies of the same bytes, which are common in data sets.
 *
 * Real ETags are never doubted by this, so that versions made of them stay what they are. What was
 * seen is kept in a table of fixed size, in which later ETags take the place of earlier ones: an
 * ETag that is shared by many objects is seen again soon.
 */
#include "backend/s3/etag.h"

#include "aws/text.h"
#include "base/digest.h"

#include <pthread.h>
#include <string.h>

#define ETAG_SLOTS 8192
#define ETAG_PLAIN 8 /* so many equal characters are no digest */
#define ETAG_SIZE_MAX ((uint64_t)1 << 62)

struct etag_slot {
    uint64_t tag; /* digest of the text; 0: free */
    uint64_t size : 63;
    uint64_t doubted : 1; /* such a slot is never given away */
};

struct s3_etags {
    pthread_mutex_t lock;
    uint64_t only;      /* the ETag of all objects with bytes so far; 0: there were none */
    int64_t only_ns[2]; /* the time of the first of them, as HEAD and as listings tell it */
    bool moved;         /* another of them had another time */
    bool several;       /* there is more than one ETag, or one that is known to be a digest */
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

/* Its slot, or NULL when a doubted one holds the place. Under the lock. */
static struct etag_slot *etag_slot(struct s3_etags *e, uint64_t tag, uint64_t size)
{
    struct etag_slot *s = &e->slots[(tag >> 1) % ETAG_SLOTS];
    if (s->tag != tag && s->doubted)
        return NULL;
    if (s->tag != tag)
        *s = (struct etag_slot){.tag = tag, .size = size};
    return s;
}

static void etag_note_time(struct s3_etags *e, uint64_t tag, int64_t mtime_ns, bool listed)
{
    int64_t *first = &e->only_ns[listed];
    if (!e->only)
        e->only = tag;
    e->several |= e->only != tag;
    e->moved |= *first && mtime_ns && *first / ZC_NS_PER_S != mtime_ns / ZC_NS_PER_S;
    if (!*first)
        *first = mtime_ns;
}

void s3_etags_note(struct s3_etags *e, const char *etag, size_t n, int64_t mtime_ns, uint64_t size,
                   bool listed)
{
    s3_text_etag(&etag, &n);
    if (n == 0)
        return;
    uint64_t tag = etag_tag(etag, n);
    size = ZC_MIN(size, ETAG_SIZE_MAX);
    pthread_mutex_lock(&e->lock);
    struct etag_slot *s = etag_slot(e, tag, size);
    if (s && s->size != size)
        s->doubted = true;
    if (size)
        etag_note_time(e, tag, mtime_ns, listed);
    pthread_mutex_unlock(&e->lock);
}

void s3_etags_doubt(struct s3_etags *e, const char *etag, size_t n)
{
    s3_text_etag(&etag, &n);
    pthread_mutex_lock(&e->lock);
    struct etag_slot *s = etag_slot(e, etag_tag(etag, n), 0);
    if (s)
        s->doubted = true;
    pthread_mutex_unlock(&e->lock);
}

void s3_etags_trust(struct s3_etags *e)
{
    pthread_mutex_lock(&e->lock);
    e->several = true;
    pthread_mutex_unlock(&e->lock);
}

bool s3_etags_differ(struct s3_etags *e)
{
    pthread_mutex_lock(&e->lock);
    bool differ = e->several;
    pthread_mutex_unlock(&e->lock);
    return differ;
}

/* Does the text tell that it is no digest of an object of this size? */
static bool etag_plain(const char *etag, size_t n, uint64_t size)
{
    static const char nothing[] = "d41d8cd98f00b204e9800998ecf8427e";
    const char *dash = memchr(etag, '-', n);
    size_t same = 1, all = dash && dash > etag ? (size_t)(dash - etag) : n;
    while (same < all && etag[same] == etag[0])
        same++;
    return (same == all && all >= ETAG_PLAIN) ||
           (size && n == sizeof(nothing) - 1 && memcmp(etag, nothing, n) == 0);
}

static bool etag_proves(struct s3_etags *e, const char *etag, size_t n, uint64_t size)
{
    s3_text_etag(&etag, &n);
    if (n == 0 || etag_plain(etag, n, size))
        return false;
    uint64_t tag = etag_tag(etag, n);
    pthread_mutex_lock(&e->lock);
    struct etag_slot *s = etag_slot(e, tag, ZC_MIN(size, ETAG_SIZE_MAX));
    if (s && !e->several && e->moved && tag == e->only)
        s->doubted = true;
    bool proves = !s || !s->doubted;
    pthread_mutex_unlock(&e->lock);
    return proves;
}

void s3_etags_version(struct s3_etags *e, const char *etag, size_t n, int64_t mtime_ns,
                      uint64_t size, char out[ZC_VERSION_MAX + 1])
{
    /* Without a time there is nothing better than the ETag. */
    if (mtime_ns > 0 && !etag_proves(e, etag, n, size))
        n = 0;
    s3_text_version(etag, n, mtime_ns, size, out);
}
