/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The entry table of a directory. With a name of ten bytes, an entry takes about 55 bytes: 24 for
 * the struct, its text, and 5 to 10 in the hash index.
 *
 * An entry's text consists of its mtime in nanoseconds (only with VFS_MTIME_NS), its st_ino (only
 * with VFS_EXPLICIT_INO), its NUL-terminated name and its packed version. All texts of a directory
 * lie in one buffer, which moves when it grows.
 *
 * The hash index uses open addressing. An empty slot is 0. Otherwise the low bits hold the entry's
 * index + 1, and the remaining bits hold a part of the name's hash, which avoids most string
 * comparisons. The index is rehashed incrementally, because the directory's lock blocks readers:
 * after it has doubled, each insertion migrates a few entries, and lookups search both tables.
 */
#include "fs/vfs/metadata/entries/entry_table.h"

#include "fs/vfs/metadata/dentry_sweep.h"
#include "fs/vfs/metadata/entries/entries.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/staged/staged_table.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"
#include "fs/vfs/metadata/entries/version_codec.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define TEXT_FIRST 256u     /* initial size of the text buffer, in bytes */
#define ENTRIES_FIRST 8u    /* initial number of entries */
#define MIGRATE_FIRST 4096u /* entries that are rehashed when the index doubles */
#define MIGRATE_STEP 8u     /* entries that each later insertion rehashes */

/*
 * Entries, text and index of at least this size are allocated with mmap, and so are zeroed. The
 * kernel then remaps pages instead of copying them, commits no memory for the unused part, and
 * takes all of it back when it is freed.
 */
#define TABLE_LARGE ((size_t)1 << 20)

static void table_release(void *p, size_t size)
{
    if (size < TABLE_LARGE)
        free(p);
    else
        munmap(p, size);
}

/* Like realloc(3), for memory whose current size is `old`. */
static void *table_resize(void *p, size_t old, size_t size)
{
    if (ZC_MAX(old, size) < TABLE_LARGE)
        return realloc(p, size);
    void *to;
    if (size < TABLE_LARGE)
        to = malloc(size);
    else if (old < TABLE_LARGE)
        to = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    else
        to = mremap(p, old, size, MREMAP_MAYMOVE);
    if (!to || to == MAP_FAILED)
        return NULL;
    if (old < TABLE_LARGE || size < TABLE_LARGE) {
        if (p)
            memcpy(to, p, ZC_MIN(old, size));
        table_release(p, old);
    }
    return to;
}

/* ------------------------------------------------------------------ the text */

static int text_resize(struct vfs_dir *d, uint32_t cap)
{
    char *text = table_resize(d->text, d->text_cap, cap);
    if (!text)
        return -ENOMEM;
    d->text = text;
    d->text_cap = cap;
    return 0;
}

/* Makes space for n more bytes of text. */
static int text_grow(struct vfs_dir *d, size_t n)
{
    size_t need = d->text_len + n, cap = ZC_MAX((size_t)d->text_cap, TEXT_FIRST);
    if (need <= d->text_cap)
        return 0;
    while (cap < need)
        cap += cap / 2;
    return need > UINT32_MAX ? -ENOMEM : text_resize(d, (uint32_t)ZC_MIN(cap, (size_t)UINT32_MAX));
}

static bool mtime_needs_ns(int64_t mtime_ns)
{
    return mtime_ns % ZC_NS_PER_S || mtime_ns < 0 || mtime_ns / ZC_NS_PER_S > UINT32_MAX;
}

/* Returns the explicit st_ino in the entry's text, or 0 if it has none. */
static uint64_t text_ino(const struct vfs_dir *d, const struct vfs_entry *e)
{
    uint64_t ino = 0;
    if (e->owner & VFS_EXPLICIT_INO)
        memcpy(&ino, vfs_entry_text(d, e) - sizeof(ino), sizeof(ino));
    return ino;
}

/* Appends a text for the entry to the buffer. `name` must not point into that buffer. An `ino` of 0
 * means that st_ino is derived from the name and version. */
static int text_add(struct vfs_dir *d, struct vfs_entry *e, const char *name, const char *version,
                    int64_t mtime_ns, uint64_t ino)
{
    uint8_t packed[VFS_VERSION_BYTES];
    bool digest = false, fine = mtime_needs_ns(mtime_ns);
    size_t len = strlen(name), n = vfs_version_pack(version, packed, &digest);
    int r = text_grow(d, sizeof(mtime_ns) + sizeof(ino) + len + 1 + n);
    if (r < 0)
        return r;
    e->text = d->text_len;
    e->name_len = (uint8_t)len;
    e->flags &= (uint8_t)~(VFS_MTIME_NS | VFS_DIGEST);
    e->flags |= (uint8_t)((fine ? VFS_MTIME_NS : 0) | (digest ? VFS_DIGEST : 0));
    e->owner = (uint16_t)((e->owner & ~VFS_EXPLICIT_INO) | (ino ? VFS_EXPLICIT_INO : 0));
    char *p = d->text + d->text_len;
    if (fine)
        p = mempcpy(p, &mtime_ns, sizeof(mtime_ns));
    else
        e->mtime_s = (uint32_t)(mtime_ns / ZC_NS_PER_S);
    if (ino)
        p = mempcpy(p, &ino, sizeof(ino));
    p = mempcpy(p, name, len + 1);
    p = mempcpy(p, packed, n);
    d->text_len = (uint32_t)(p - d->text);
    return 0;
}

static const uint8_t *text_version(const struct vfs_dir *d, const struct vfs_entry *e)
{
    return (const uint8_t *)vfs_entry_text(d, e) + e->name_len + 1;
}

void vfs_entry_version(const struct vfs_dir *d, const struct vfs_entry *e,
                       char out[ZC_VERSION_MAX + 1])
{
    vfs_version_unpack(text_version(d, e), e->flags & VFS_DIGEST, out);
}

bool vfs_entry_has_version(const struct vfs_dir *d, const struct vfs_entry *e, const char *version)
{
    uint8_t packed[VFS_VERSION_BYTES];
    bool digest = false;
    size_t n = vfs_version_pack(version, packed, &digest);
    const uint8_t *own = text_version(d, e);
    return digest == !!(e->flags & VFS_DIGEST) && n == vfs_version_bytes(own, digest) &&
           memcmp(own, packed, n) == 0;
}

int64_t vfs_entry_mtime(const struct vfs_dir *d, const struct vfs_entry *e)
{
    int64_t ns = e->mtime_s * ZC_NS_PER_S;
    if (e->flags & VFS_MTIME_NS)
        memcpy(&ns, d->text + e->text, sizeof(ns));
    return ns;
}

/* Gives an entry a new text with the same name. A NULL version keeps the current version. */
static int text_replace(struct vfs_dir *d, struct vfs_entry *e, const char *version,
                        int64_t mtime_ns, uint64_t ino)
{
    char name[ZC_NAME_BYTES], own[ZC_VERSION_MAX + 1];
    memcpy(name, vfs_entry_text(d, e), (size_t)e->name_len + 1);
    vfs_entry_version(d, e, own);
    return text_add(d, e, name, version ? version : own, mtime_ns, ino);
}

/* Sets the entry's mtime, which may change while the version stays. If memory is short, the old
 * mtime is kept. */
static void entry_set_mtime(struct vfs_dir *d, struct vfs_entry *e, int64_t mtime_ns)
{
    if (e->flags & VFS_MTIME_NS)
        memcpy(d->text + e->text, &mtime_ns, sizeof(mtime_ns));
    else if (!mtime_needs_ns(mtime_ns))
        e->mtime_s = (uint32_t)(mtime_ns / ZC_NS_PER_S);
    else
        text_replace(d, e, NULL, mtime_ns, text_ino(d, e));
}

void vfs_entry_set_mtime(struct vfs_dir *d, uint32_t index, int64_t mtime_ns)
{
    entry_set_mtime(d, &d->entries[index], mtime_ns);
    d->entries[index].owner &= (uint16_t)~VFS_LOCAL_MTIME;
}

/* ------------------------------------------------------------------ the hash index */

static uint64_t name_hash(const struct vfs_dir *d, const char *name, size_t len)
{
    return zc_hash64(d->path_hash, name, len);
}

uint32_t vfs_entry_name_summand(const struct vfs_dir *d, const struct vfs_entry *e)
{
    return (uint32_t)zc_hash64(e->flags & VFS_DIR, vfs_entry_text(d, e), e->name_len);
}

static uint32_t index_find(const struct vfs_dir *d, const uint32_t *index, uint32_t cap,
                           const char *name)
{
    if (!index)
        return UINT32_MAX;
    size_t len = strlen(name);
    uint64_t hash = name_hash(d, name, len);
    uint32_t mask = cap - 1, tag = (uint32_t)(hash >> 32) & ~mask;
    for (uint32_t s = (uint32_t)hash & mask; index[s]; s = (s + 1) & mask) {
        if ((index[s] & ~mask) != tag)
            continue;
        uint32_t i = (index[s] & mask) - 1;
        const struct vfs_entry *e = &d->entries[i];
        if (!(e->flags & VFS_GONE) && e->name_len == len &&
            memcmp(vfs_entry_text(d, e), name, len) == 0)
            return i;
    }
    return UINT32_MAX;
}

uint32_t vfs_dir_find(struct vfs_dir *d, const char *name)
{
    zc_assert_locked(&d->lock);
    uint32_t i = index_find(d, d->index, d->index_cap, name);
    return i == UINT32_MAX ? index_find(d, d->old_index, d->index_cap / 2, name) : i;
}

uint32_t vfs_link_find(struct vfs_dir *d, const char *name)
{
    char own[2 * ZC_NAME_BYTES];
    int n = snprintf(own, sizeof(own), "%s%s", name, VFS_LINK_SUFFIX);
    uint32_t i = d->src && n < ZC_NAME_BYTES ? vfs_dir_find(d, own) : UINT32_MAX;
    return i != UINT32_MAX && d->entries[i].flags & VFS_DIR ? UINT32_MAX : i;
}

uint32_t vfs_dir_find_shown(struct vfs_dir *d, const char *name)
{
    uint32_t i = vfs_dir_find(d, name);
    return i == UINT32_MAX ? vfs_link_find(d, name) : i;
}

bool vfs_dir_can_answer(struct zc_vfs *v, struct vfs_dir *d, const char *name)
{
    if (!d->src)
        return true;
    uint32_t i = vfs_dir_find_shown(d, name);
    /* A checked_s of 0 means that the entry was invalidated, and no listing has confirmed it
     * since. */
    if (i != UINT32_MAX) {
        uint32_t checked_s = d->entries[i].checked_s;
        return vfs_entry_is_staged(&d->entries[i]) || (checked_s && vfs_dir_fresh(v, d)) ||
               vfs_fresh(v, d, checked_s);
    }
    return vfs_dir_is_complete(d) && vfs_negative_ttl_ns(v, d, d->listed_s) > 0;
}

static void index_put(struct vfs_dir *d, uint32_t i)
{
    const struct vfs_entry *e = &d->entries[i];
    uint64_t hash = name_hash(d, vfs_entry_text(d, e), e->name_len);
    uint32_t mask = d->index_cap - 1, s = (uint32_t)hash & mask;
    while (d->index[s])
        s = (s + 1) & mask;
    d->index[s] = (i + 1) | ((uint32_t)(hash >> 32) & ~mask);
}

/* Returns an empty hash table, or NULL. A large one is prefaulted, because the first insertions
 * would otherwise take a read fault and a write fault on each of its pages. */
static uint32_t *index_allocate(uint32_t cap)
{
    size_t size = cap * sizeof(uint32_t);
    if (size < TABLE_LARGE)
        return calloc(1, size);
    void *index =
        mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    return index == MAP_FAILED ? NULL : index;
}

static void index_free_old(struct vfs_dir *d)
{
    if (d->old_index)
        table_release(zc_steal_ptr(&d->old_index), d->index_cap / 2 * sizeof(*d->index));
}

/* Rehashes up to n entries into the current index. */
static void index_migrate(struct vfs_dir *d, uint32_t n)
{
    for (; n && d->unmigrated; n--) {
        uint32_t i = --d->unmigrated;
        if (!(d->entries[i].flags & VFS_GONE))
            index_put(d, i);
    }
    if (!d->unmigrated)
        index_free_old(d);
}

/* Grows the hash index if it has no space for one more entry. The previous migration has ended by
 * then, because the number of entries has doubled since it began. */
static int index_grow(struct vfs_dir *d)
{
    uint32_t cap = ZC_MAX(d->index_cap, 2 * ENTRIES_FIRST);
    while ((uint64_t)(d->n + 1) * 5 >= (uint64_t)cap * 4)
        cap *= 2;
    if (cap == d->index_cap)
        return 0;
    uint32_t *index = index_allocate(cap);
    if (!index)
        return -ENOMEM;
    d->old_index = d->index;
    d->index = index;
    d->index_cap = cap;
    d->unmigrated = d->n;
    /* A table from a handover has no old index in which to find its entries meanwhile. */
    index_migrate(d, d->old_index ? MIGRATE_FIRST : d->n);
    return 0;
}

static int entries_resize(struct vfs_dir *d, uint32_t cap)
{
    struct vfs_entry *e = table_resize(d->entries, d->cap * sizeof(*e), cap * sizeof(*e));
    if (!e)
        return -ENOMEM;
    d->entries = e;
    d->cap = cap;
    return 0;
}

static int table_grow(struct vfs_dir *d)
{
    int r = d->n < d->cap ? 0 : entries_resize(d, d->cap ? d->cap + d->cap / 2 + 1 : ENTRIES_FIRST);
    return r < 0 ? r : index_grow(d);
}

void vfs_dir_shrink(struct vfs_dir *d)
{
    if (d->cap - d->n > d->cap / 16)
        entries_resize(d, ZC_MAX(d->n, 1u));
    if (d->text_cap - d->text_len > d->text_cap / 16)
        text_resize(d, ZC_MAX(d->text_len, 1u));
}

/* Returns the offset just after the entry's text. */
static size_t text_end(const struct vfs_dir *d, const struct vfs_entry *e)
{
    const uint8_t *version = text_version(d, e);
    return (size_t)(version - (const uint8_t *)d->text) +
           vfs_version_bytes(version, e->flags & VFS_DIGEST);
}

/* Returns false for a deleted file that the kernel no longer references, because its text is never
 * read again. */
static bool text_is_needed(const struct vfs_dir *d, const struct vfs_entry *e)
{
    return !(e->flags & VFS_GONE) || e->flags & VFS_STALE || vfs_entry_is_staged(e) ||
           (e->flags & VFS_KERNEL_REF && atomic_load(&d->krefs));
}

void vfs_dir_compact(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    uint8_t none[1 + VFS_VERSION_BYTES] = {0};
    bool digest;
    size_t first = 1 + vfs_version_pack("", none + 1, &digest), len = first;
    for (uint32_t i = 0; i < d->n; i++) {
        const struct vfs_entry *e = &d->entries[i];
        len += text_is_needed(d, e) ? text_end(d, e) - e->text : 0;
    }
    char *text =
        d->listing || d->partial_order || len > d->text_len / 2 ? NULL : table_resize(NULL, 0, len);
    if (!text)
        return;
    memcpy(text, none, first);
    len = first;
    for (uint32_t i = 0; i < d->n; i++) {
        struct vfs_entry *e = &d->entries[i];
        if (text_is_needed(d, e)) {
            size_t n = text_end(d, e) - e->text;
            memcpy(text + len, d->text + e->text, n);
            e->text = (uint32_t)len;
            len += n;
        } else {
            e->text = e->name_len = 0;
            e->flags &= (uint8_t)~(VFS_MTIME_NS | VFS_DIGEST);
            e->owner &= (uint16_t)~VFS_EXPLICIT_INO;
        }
    }
    table_release(d->text, d->text_cap);
    d->text = text;
    d->text_len = d->text_cap = (uint32_t)len;
}

/* Saves or loads one bit of an entry's flags, and returns the flags. A clear bit is not saved. */
static unsigned entry_bit_state(struct zc_state *s, const char *name, unsigned flags, unsigned bit)
{
    bool set = flags & bit;
    if (s->loads || set)
        ZC_STATE(s, name, set);
    return set ? flags | bit : flags;
}

/* Saves `e`, which is a copy of an entry, or loads the next entry of the table into it. The special
 * values of checked_s are part of the handover format. */
static void entry_state(struct zc_state *s, struct vfs_dir *d, struct vfs_entry *e)
{
    char name[ZC_NAME_BYTES], version[ZC_VERSION_MAX + 1];
    int64_t mtime_ns = 0;
    uint64_t ino = 0;
    uint16_t owner = e->owner & ~OWNER_FLAGS;
    name[0] = version[0] = '\0';
    if (!s->loads) {
        memcpy(name, vfs_entry_text(d, e), (size_t)e->name_len + 1);
        vfs_entry_version(d, e, version);
        mtime_ns = vfs_entry_mtime(d, e);
        ino = text_ino(d, e);
    }
    ZC_STATE_CHARS(s, "name", name);
    ZC_STATE_CHARS(s, "version", version);
    ZC_STATE(s, "mtime_ns", mtime_ns);
    ZC_STATE(s, "checked_s", e->checked_s);
    ZC_STATE(s, "owner", owner);
    e->flags = (uint8_t)entry_bit_state(s, "directory", e->flags, VFS_DIR);
    e->flags = (uint8_t)entry_bit_state(s, "gone", e->flags, VFS_GONE);
    e->flags = (uint8_t)entry_bit_state(s, "stale", e->flags, VFS_STALE);
    e->flags = (uint8_t)entry_bit_state(s, "referenced", e->flags, VFS_KERNEL_REF);
    e->owner = (uint16_t)entry_bit_state(s, "local_mtime", e->owner, VFS_LOCAL_MTIME) | owner;
    if (!(e->flags & VFS_DIR))
        ZC_STATE(s, "size", e->size);
    else if (s->loads || e->watch)
        ZC_STATE(s, "watch", e->watch);
    if (s->loads || ino)
        ZC_STATE(s, "ino", ino);
    if (s->loads && text_add(d, e, name, version, mtime_ns, ino) < 0)
        zc_state_fail(s, -ENOMEM);
}

void vfs_table_state(struct zc_vfs *v, struct zc_state *s, struct vfs_dir *d)
{
    for (uint32_t i = 0; !s->loads && i < d->n && zc_state_enter(s, "entry"); i++) {
        struct vfs_entry copy = d->entries[i];
        entry_state(s, d, &copy);
        zc_state_leave(s);
    }
    if (!s->loads)
        return;
    size_t n = zc_state_count(s, "entry");
    if (n && entries_resize(d, (uint32_t)n) < 0)
        zc_state_fail(s, -ENOMEM);
    for (size_t at = 0; zc_state_next(s, "entry", &at); zc_state_leave(s)) {
        struct vfs_entry e = {0};
        entry_state(s, d, &e);
        if ((e.owner & ~OWNER_FLAGS) >= v->owners_n)
            zc_state_fail(s, -EBADMSG);
        if (s->err)
            continue;
        d->entries[d->n++] = e;
        d->live += !(e.flags & VFS_GONE);
        d->names_sum += e.flags & VFS_GONE ? 0 : vfs_entry_name_summand(d, &e);
    }
    vfs_dir_shrink(d);
    if (d->n && index_grow(d) < 0)
        zc_state_fail(s, -ENOMEM);
}

void vfs_table_free(struct vfs_dir *d)
{
    free(d->changes);
    vfs_order_unref(d->order);
    table_release(d->entries, d->cap * sizeof(*d->entries));
    index_free_old(d);
    table_release(d->index, d->index_cap * sizeof(*d->index));
    table_release(d->text, d->text_cap);
}

/* ------------------------------------------------------------------ adding and changing entries */

int vfs_table_add(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a)
{
    bool is_dir = a->kind == ZC_KIND_DIR;
    int r = table_grow(d);
    if (r < 0)
        return r;
    struct vfs_entry *e = &d->entries[d->n];
    *e = (struct vfs_entry){
        .size = is_dir ? 0 : a->size,
        .checked_s = vfs_now_s(v),
        .owner = vfs_owner_intern(v, d, a, 0),
        .flags = (uint8_t)(VFS_SEEN | (is_dir ? VFS_DIR : 0)),
    };
    r = text_add(d, e, name, is_dir ? "" : a->version, a->mtime_ns, 0);
    if (r < 0)
        return r;
    index_put(d, d->n++);
    index_migrate(d, MIGRATE_STEP);
    d->live++;
    d->names_sum += vfs_entry_name_summand(d, e);
    d->disordered = true;
    atomic_fetch_add_explicit(&v->entries, 1, memory_order_relaxed);
    return 0;
}

char *vfs_entry_path(const struct vfs_dir *d, const char *name)
{
    const char *path = d->path;
    size_t a = strlen(path), b = strlen(name);
    char *p = malloc(a + b + 2);
    if (!p)
        return NULL;
    memcpy(p, path, a);
    if (a)
        p[a++] = '/';
    memcpy(p + a, name, b + 1);
    return p;
}

void vfs_entry_retire(struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e)
{
    char version[ZC_VERSION_MAX + 1];
    if (e->flags & VFS_DIR || !d->src || !v->cache)
        return;
    vfs_entry_version(d, e, version);
    zc_autofree char *path = *version ? vfs_entry_path(d, vfs_entry_text(d, e)) : NULL;
    if (path)
        zc_fetch_retire(d->src->fetch, path, version, e->size);
}

int vfs_entry_set(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, const struct zc_attr *a)
{
    zc_assert_locked(&d->lock);
    struct vfs_entry *e = &d->entries[index];
    uint8_t packed[VFS_VERSION_BYTES];
    bool digest = false, had = e->flags & VFS_DIGEST;
    size_t n = vfs_version_pack(a->version, packed, &digest);
    uint8_t *own = (uint8_t *)vfs_entry_text(d, e) + e->name_len + 1;
    uint64_t ino = vfs_entry_ino(d, e); /* keep st_ino, because it is still the same file */
    if (e->size != a->size || !vfs_entry_has_version(d, e, a->version))
        vfs_entry_retire(v, d, e);
    if (a->mtime_ns != vfs_entry_mtime(d, e)) /* written since an application set the mtime */
        e->owner &= (uint16_t)~VFS_LOCAL_MTIME;
    if (e->owner & VFS_EXPLICIT_INO && n <= vfs_version_bytes(own, had) &&
        (e->flags & VFS_MTIME_NS || !mtime_needs_ns(a->mtime_ns))) {
        /* Overwrite the old version in place. Otherwise a log that is reopened constantly would
         * grow the text buffer without bound. */
        memcpy(own, packed, n);
        e->flags = (uint8_t)((e->flags & ~VFS_DIGEST) | (digest ? VFS_DIGEST : 0));
        entry_set_mtime(d, e, a->mtime_ns);
    } else if (text_replace(d, e, a->version, a->mtime_ns, ino) < 0) {
        return -ENOMEM;
    }
    e->size = a->size;
    e->owner = vfs_owner_intern(v, d, a, e->owner);
    e->checked_s = vfs_now_s(v);
    atomic_fetch_add(&v->epoch, 1);
    return 0;
}

void vfs_dir_forget(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    struct vfs_entry *e = &d->entries[index];
    if (e->flags & VFS_GONE)
        return;
    e->flags |=
        /* The entry stays in the hash index until that is rebuilt; vfs_dir_find skips it. */
        VFS_GONE;
    d->live--;
    d->names_sum -= vfs_entry_name_summand(d, e);
    atomic_fetch_add(&v->epoch, 1);
    bool below = e->flags & VFS_DIR && e->child;
    if ((below || vfs_dir_needs_compaction(d)) && !atomic_exchange(&v->needs_compaction, true))
        vfs_trim_wake(v);
}

/* ------------------------------------------------------------------ inode numbers */

uint64_t vfs_entry_ino(const struct vfs_dir *d, const struct vfs_entry *e)
{
    uint64_t own = text_ino(d, e), name = name_hash(d, vfs_entry_text(d, e), e->name_len);
    if (own || e->flags & VFS_DIR)
        return own ? own : name;
    /* Include the version, because applications detect a replaced file by a new st_ino. */
    const uint8_t *version = text_version(d, e);
    return zc_hash64(name, version, vfs_version_bytes(version, e->flags & VFS_DIGEST));
}

void vfs_entry_set_ino(struct vfs_dir *d, uint32_t index, uint64_t ino)
{
    struct vfs_entry *e = &d->entries[index];
    if (vfs_entry_ino(d, e) != ino)
        text_replace(d, e, NULL, vfs_entry_mtime(d, e), ino);
}

void vfs_entry_new_ino(struct vfs_dir *d, uint32_t index)
{
    const uint64_t unique[] = {d->serial, index, (uint64_t)zc_wall_ns()};
    vfs_entry_set_ino(d, index, zc_hash64(d->path_hash, unique, sizeof(unique)) | 1);
}
