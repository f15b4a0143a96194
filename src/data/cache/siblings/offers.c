/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of offers.
 *
 * The table is one sparse file with a hard link in each cache, so it disappears with the last one.
 * Its first page has one byte for each offers_flag. The offers of blocks
 * follow, with one page for each recent chunk. Then come the offers of chunks, in several levels of
 * pages, each eight times as long as the last. An offer goes to the first level in which its page has
 * space, so the file grows with its contents.
 *
 * Daemons do not lock it against each other: a torn entry
 * fails its check, and a lost one costs a download.
 */
#include "data/cache/cache_priv.h"

#include "base/log.h"
#include "data/cache/store_priv.h"
#include "data/cache/trash.h"

#include <errno.h>
#include <stdio.h>
#include <sys/file.h>

#define PAGE_BYTES 4096
#define PAGE_OFFERS (PAGE_BYTES / sizeof(struct offer))
#define FIRST_PAGES ((uint64_t)OFFER_LOCKS) /* so that each page has one lock */
#define WINDOW_OFFERS 24                    /* the part of its page in which an offer can lie */
#define BLOCK_PAGES 4096
#define LEVEL_GROWTH 8
#define LEVELS_MIN 2
#define LEVELS_MAX 5  /* 21 million offers in 1.1 GiB; further ones replace others */
#define DISK_SHARE 32 /* the last level takes at most this fraction of the disk */
#define DIRECTORY_WAIT_NS ZC_NS_PER_S
#define DIRECTORY_POLL_US 2000

static_assert(sizeof(struct offer) == 56, "a stored format");

/* ------------------------------------------------------------------ the file */

/* Without a boot ID the result is random, so that siblings verify each file. */
static uint64_t offers_boot(void)
{
    char text[64] = "";
    zc_autoclose int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
    if (fd < 0 || read(fd, text, sizeof(text)) <= 0)
        arc4random_buf(text, sizeof(text));
    return zc_hash64(0, text, sizeof(text));
}

static unsigned offers_levels(uint64_t disk_size)
{
    unsigned levels = 1;
    uint64_t bytes = FIRST_PAGES * PAGE_BYTES;
    while (levels < LEVELS_MAX && (bytes *= LEVEL_GROWTH) <= disk_size / DISK_SHARE)
        levels++;
    return ZC_MAX(levels, (unsigned)LEVELS_MIN);
}

struct table_search {
    ino_t inode; /* the lowest, so that all daemons choose the same one among copies; 0: none */
    char path[STORE_DIR_NAME_MAX + sizeof(OFFERS_FILE)];
};

static void offers_consider(struct table_search *search, const char *cache, int dir)
{
    struct stat st;
    if (fstatat(dir, OFFERS_FILE, &st, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISREG(st.st_mode) ||
        (search->inode && st.st_ino >= search->inode))
        return;
    search->inode = st.st_ino;
    snprintf(search->path, sizeof(search->path), "%.*s/" OFFERS_FILE, STORE_DIR_NAME_MAX - 1,
             cache);
}

static void offers_consider_sibling(struct zc_cache *c, const struct sibling *k, void *user)
{
    offers_consider(user, k->name, k->dir);
}

/* Links the siblings' table into this cache, or creates one. Returns its descriptor or -errno. */
static int offers_open_file(struct zc_cache *c)
{
    struct table_search search = {0};
    int dir = c->store->dirfd;
    /* Of the mounts that start together, only one may create a table. */
    zc_autoclose int lock = cache_dir_open(c->store->parent, ".");
    int64_t until = zc_now_ns() + DIRECTORY_WAIT_NS;
    while (flock(lock, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK && zc_now_ns() < until)
        usleep(DIRECTORY_POLL_US);
    offers_consider(&search, c->store->name, dir);
    ino_t own = search.inode;
    siblings_each(c, offers_consider_sibling, &search);
    if (search.inode != own) {
        unlinkat(dir, OFFERS_FILE, 0);
        linkat(c->store->parent, search.path, dir, OFFERS_FILE, 0);
    }
    int fd = openat(dir, OFFERS_FILE, O_RDWR | O_CREAT | O_NOFOLLOW | O_NOATIME | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM);
    fcntl(fd, F_OFD_SETLK,
          &(struct flock){.l_type = F_RDLCK, .l_start = RUNNING_LOCK_OFFSET, .l_len = 1});
    return fd;
}

void offers_open(struct zc_cache *c)
{
    struct siblings *s = &c->siblings;
    if (s->table < 0) {
        s->boot = offers_boot();
        s->levels = offers_levels(c->disk_size);
        s->table = offers_open_file(c);
        if (s->table < 0)
            zc_warn("cannot open %s/" OFFERS_FILE " (%s), so this mount shares no data with others",
                    c->store->path, strerror(-s->table));
    } else if (!c->store->removed && !store_is_named(c->store->dirfd, OFFERS_FILE, s->table)) {
        zc_autoclose int fd = offers_open_file(c);
        if (fd >= 0 && dup3(fd, s->table, O_CLOEXEC) >= 0)
            s->flags = 0;
    }
    for (enum offers_flag flag = 0; flag < OFFERS_FLAGS; flag++)
        s->flags |= (unsigned)offers_read_flag(c, flag) << flag;
}

bool offers_are_usable(const struct zc_cache *c)
{
    return c->siblings.table >= 0 && !zc_cache_is_bypassed(c);
}

bool offers_set_flag(struct zc_cache *c, enum offers_flag flag)
{
    if (!(c->siblings.flags & 1U << flag) && pwrite(c->siblings.table, "\1", 1, flag) != 1)
        return false;
    c->siblings.flags |= 1U << flag;
    return true;
}

bool offers_read_flag(const struct zc_cache *c, enum offers_flag flag)
{
    uint8_t byte = 0;
    return c->siblings.flags & 1U << flag ||
           (c->siblings.table >= 0 && pread(c->siblings.table, &byte, 1, flag) == 1 && byte);
}

/* ------------------------------------------------------------------ entries */

static struct zc_digest offers_key(const struct zc_cache *c, struct zc_digest name, uint32_t chunk)
{
    return zc_digest_of((uint64_t)c->shift << 32 | chunk, &name, sizeof(name));
}

/* The low 16 bits come from the key alone, so a search hashes few entries. */
static uint64_t offer_check(struct zc_digest key, struct offer offer)
{
    offer.check = key.lo;
    return (zc_hash64(key.hi, &offer, sizeof(offer)) | 1) << 16 | (uint16_t)key.hi;
}

uint64_t offer_fingerprint(const struct zc_cache *c, const struct stat *st)
{
    const int64_t parts[] = {(int64_t)st->st_ino, st->st_size, st->st_mtim.tv_sec,
                             st->st_mtim.tv_nsec};
    return zc_hash64(c->siblings.boot, parts, sizeof(parts)) | 1;
}

/* Appends the offers with this key to `out`, and their offsets to `places` unless it is NULL. Returns the
 * offset for a new offer, or -1. */
static off_t offers_search(struct zc_cache *c, struct zc_digest key, struct offers *out,
                           off_t *places)
{
    off_t place = -1;
    uint64_t first = 1 + BLOCK_PAGES, pages = FIRST_PAGES;
    for (unsigned level = 0; level < c->siblings.levels; level++) {
        struct offer window[WINDOW_OFFERS];
        off_t at = (off_t)((first + key.lo % pages) * PAGE_BYTES +
                           (key.hi >> 16) % (PAGE_OFFERS / WINDOW_OFFERS) * sizeof(window));
        ssize_t n = pread(c->siblings.table, window, sizeof(window), at);
        if (n < 0)
            return -1;
        for (size_t step = 0; step < WINDOW_OFFERS; step++) {
            size_t i = ((key.hi >> 32) + step) % WINDOW_OFFERS;
            place = at + (off_t)(i * sizeof(*window));
            if (i >= (size_t)n / sizeof(*window) || !window[i].check)
                return place;
            if ((uint16_t)window[i].check != (uint16_t)key.hi || out->n == OFFERS_MAX ||
                window[i].check != offer_check(key, window[i]))
                continue;
            if (places)
                places[out->n] = place;
            out->at[out->n++] = window[i];
        }
        first += pages;
        pages *= LEVEL_GROWTH;
    }
    return place;
}

void offers_find(struct zc_cache *c, struct zc_digest name, uint32_t chunk, struct offers *out)
{
    if (offers_are_usable(c))
        offers_search(c, offers_key(c, name, chunk), out, NULL);
}

static void offers_write(struct zc_cache *c, struct zc_digest key, struct offer offer, off_t place)
{
    offer.check = offer_check(key, offer);
    if (pwrite(c->siblings.table, &offer, sizeof(offer), place) < 0)
        zc_debug("cannot offer data to other mounts: %s", strerror(errno));
}

/* Transient principals replace each other, because there may be a new one for each job. */
static bool offer_replaces(const struct offer *a, const struct offer *b)
{
    return zc_digest_eq(a->id.id, b->id.id) &&
           (a->principal == b->principal || a->principal & b->principal & PRINCIPAL_TRANSIENT);
}

void offers_put(struct zc_cache *c, struct zc_digest name, uint32_t chunk, struct offer offer)
{
    struct offers known;
    off_t places[OFFERS_MAX];
    if (!offers_are_usable(c))
        return;
    struct zc_digest key = offers_key(c, name, chunk);
    pthread_mutex_t *lock = &c->siblings.put_locks[key.lo % OFFER_LOCKS];
    const struct offer *old = NULL;
    known.n = 0;
    pthread_mutex_lock(lock);
    off_t place = offers_search(c, key, &known, places);
    if (known.n == OFFERS_MAX)
        place = places[(offer.principal ^ offer.id.id.lo) % OFFERS_MAX];
    for (unsigned i = 0; i < known.n && !old; i++) {
        if (!offer_replaces(&offer, &known.at[i]))
            continue;
        old = &known.at[i];
        place = places[i];
    }
    if (old && !offer.file && zc_digest_eq(old->sum, offer.sum))
        offer.file = old->file;
    if (place >= 0 && (!old || old->check != offer_check(key, offer)))
        offers_write(c, key, offer, place);
    pthread_mutex_unlock(lock);
}

/* ------------------------------------------------------------------ blocks */

static off_t offers_block_page(struct zc_digest key)
{
    return (off_t)(1 + key.lo % BLOCK_PAGES) * PAGE_BYTES;
}

void offers_find_blocks(struct zc_cache *c, struct zc_digest name, uint32_t chunk,
                        struct offer out[ZC_BLOCKS])
{
    static_assert(ZC_BLOCKS <= PAGE_OFFERS);
    struct zc_digest key = offers_key(c, name, chunk);
    ssize_t n = pread(c->siblings.table, out, ZC_BLOCKS * sizeof(*out), offers_block_page(key));
    for (size_t i = 0; i < ZC_BLOCKS; i++) {
        if ((ssize_t)((i + 1) * sizeof(*out)) > n ||
            (out[i].check && out[i].check != offer_check(key, out[i])))
            out[i].check = 0;
    }
}

void offers_put_block(struct zc_cache *c, struct zc_digest name, uint32_t chunk, unsigned block,
                      struct offer offer)
{
    struct zc_digest key = offers_key(c, name, chunk);
    offers_write(c, key, offer, offers_block_page(key) + (off_t)(block * sizeof(offer)));
}
