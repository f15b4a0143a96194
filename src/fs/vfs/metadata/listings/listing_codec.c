/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The encoding of listings in the cache index and in snapshots.
 *
 * A listing is a sequence of pages. A page has the magic "ZL1\0" ("ZLE\0" in the last page) and the
 * wall-clock time of the listing (u64, ns), followed by entries: u8 flags (1: directory), u16 name
 * length, u16 version length, u64 size, i64 mtime (ns), u32 mode, u32 uid, u32 gid, name, version.
 * Integers are little-endian. A page exceeds PAGE_BYTES by at most one entry. A listing without its
 * last page was truncated by a crash and is not used. An unknown mode, uid or gid is ffffffff.
 */
#include "base/buf.h"
#include "fs/vfs/metadata/listings/bookmark.h"
#include "fs/vfs/metadata/listings/listing_codec.h"
#include "fs/vfs/metadata/entries/entries.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

#define PAGE_BYTES ((size_t)60 << 10)
#define PAGE_MAGIC "ZL1"
#define PAGE_LAST "ZLE"

static void put(struct zc_buf *b, uint64_t value, size_t bytes)
{
    uint64_t le = htole64(value);
    zc_buf_add(b, &le, bytes);
}

static uint64_t get(const uint8_t *p, size_t bytes)
{
    uint64_t le = 0;
    memcpy(&le, p, bytes);
    return le64toh(le);
}

#define ENTRY_FIXED 33

static void page_entry(struct zc_vfs *v, struct zc_buf *b, const struct vfs_dir *d,
                       const struct vfs_entry *e)
{
    char version[ZC_VERSION_MAX + 1];
    bool is_dir = e->flags & VFS_DIR;
    vfs_entry_version(d, e, version);
    size_t vlen = strlen(version);
    const struct vfs_owner o = vfs_entry_owner(v, e);
    put(b, is_dir, 1);
    put(b, e->name_len, 2);
    put(b, vlen, 2);
    put(b, is_dir ? 0 : e->size, 8);
    put(b, (uint64_t)vfs_entry_mtime(d, e), 8);
    put(b, o.mode, 4);
    put(b, o.uid, 4);
    put(b, o.gid, 4);
    zc_buf_add(b, vfs_entry_text(d, e), e->name_len);
    zc_buf_add(b, version, vlen);
}

int vfs_page_time(const uint8_t *p, size_t n, int64_t *wall_ns)
{
    if (n < 12 || (memcmp(p, PAGE_MAGIC, 4) != 0 && memcmp(p, PAGE_LAST, 4) != 0))
        return -EBADMSG;
    *wall_ns = (int64_t)get(p + 4, 8);
    return 0;
}

int vfs_page_decode(const uint8_t *p, size_t n, int64_t *wall_ns,
                    int (*fn)(void *user, const char *name, const struct zc_attr *a), void *user)
{
    char name[256], version[ZC_VERSION_MAX + 1];
    if (vfs_page_time(p, n, wall_ns) < 0)
        return -EBADMSG;
    p += 12;
    n -= 12;
    while (n) {
        if (n < ENTRY_FIXED)
            return -EBADMSG;
        size_t nlen = get(p + 1, 2), vlen = get(p + 3, 2);
        if (p[0] > 1 || nlen == 0 || nlen > 255 || vlen > ZC_VERSION_MAX ||
            n - ENTRY_FIXED < nlen + vlen)
            return -EBADMSG;
        struct zc_attr a = {
            .kind = p[0] ? ZC_KIND_DIR : ZC_KIND_FILE,
            .size = get(p + 5, 8),
            .mtime_ns = (int64_t)get(p + 13, 8),
            .mode = (uint32_t)get(p + 21, 4),
            .uid = (uint32_t)get(p + 25, 4),
            .gid = (uint32_t)get(p + 29, 4),
            .version = version,
        };
        p += ENTRY_FIXED;
        memcpy(name, p, nlen);
        name[nlen] = '\0';
        memcpy(version, p + nlen, vlen);
        version[vlen] = '\0';
        if (memchr(name, '/', nlen) || memchr(name, '\0', nlen) || memchr(version, '\0', vlen) ||
            strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
            return -EBADMSG;
        int r = fn(user, name, &a);
        if (r < 0)
            return r;
        p += nlen + vlen;
        n -= ENTRY_FIXED + nlen + vlen;
    }
    return 0;
}

int vfs_pages_make(struct zc_vfs *v, struct vfs_dir *d, vfs_page_fn *fn, void *user)
{
    zc_autobuf struct zc_buf b = {0};
    uint64_t now = (uint64_t)zc_wall_ns();
    uint32_t page = 0, i = 0;
    bool more = true;
    int r = 0;

    while (more && r == 0) {
        zc_buf_reset(&b);
        zc_buf_add(&b, PAGE_MAGIC, 4);
        put(&b, now, 8);
        pthread_mutex_lock(&d->lock);
        /* A listing that was invalidated in the meantime may lack a name, and must not be
         * persisted. */
        bool stands = d->state == VFS_LISTED && d->listed_s;
        for (; i < d->n && b.len < PAGE_BYTES; i++) {
            stands = stands && !vfs_entry_is_staged(&d->entries[i]);
            if (!(d->entries[i].flags & VFS_GONE))
                page_entry(v, &b, d, &d->entries[i]);
        }
        more = i < d->n;
        pthread_mutex_unlock(&d->lock);
        if (!more && !b.failed)
            memcpy(b.p, PAGE_LAST, 4);
        if (!stands)
            return -EAGAIN;
        r = b.failed ? -ENOMEM : fn(user, page++, b.p, b.len);
    }
    return r;
}

static int pages_entry(void *user, const char *name, const struct zc_attr *a)
{
    struct vfs_pages *r = user;
    uint32_t index;
    return ZC_MIN(vfs_dir_merge_response(r->v, r->d, 0, name, a, &index), 0);
}

/* Rejects pages that are out of sequence or have different times. If a listing is written while it
 * is being dropped, or by two threads at once, the index may lack its first pages or mix two
 * listings. */
int vfs_pages_take(void *user, uint32_t page, const void *p, size_t n)
{
    struct vfs_pages *r = user;
    int64_t wall = 0;
    int err = vfs_page_decode(p, n, &wall, pages_entry, r);
    if (err < 0)
        return err;
    if (page != r->next || (page && wall != r->wall_ns) || r->whole)
        return -EBADMSG;
    r->next++;
    r->wall_ns = wall;
    r->whole = memcmp(p, PAGE_LAST, 4) == 0;
    return 0;
}

void vfs_pages_end(struct vfs_pages *r, bool good, uint32_t listed_s)
{
    zc_assert_locked(&r->d->lock);
    struct zc_vfs *v = r->v;
    struct vfs_dir *d = r->d;
    vfs_bookmark_drop(d);
    if (good) {
        vfs_dir_sweep(v, d);
        vfs_dir_shrink(d);
        d->state = VFS_LISTED;
        d->only_continued = false;
        d->listed_s = listed_s;
    }
    for (uint32_t i = 0; i < d->n; i++) {
        if (vfs_entry_is_staged(&d->entries[i]))
            continue;
        if (!good && d->entries[i].flags & VFS_SEEN)
            vfs_dir_forget(v, d, i);
        else if (good && !(d->entries[i].flags & VFS_GONE))
            d->entries[i].checked_s = listed_s;
    }
    if (!good)
        vfs_dir_clear_seen(d);
}
