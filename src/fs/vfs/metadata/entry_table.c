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
#include "fs/vfs/metadata/dentry_sweep.h"
#include "fs/vfs/metadata/symlink_names.h"
#include "backend/shared_mtimes.h"
#include "base/log.h"
#include "base/timestamp.h"
#include "fs/vfs/metadata/listing.h"
#include "fs/vfs/metadata/recorded_attrs.h"
#include "fs/vfs/metadata/version_codec.h"
#include "fs/vfs/metadata/staged_table.h"
#include "fs/vfs/metadata/listing_age.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define TEXT_FIRST 256u            /* initial size of the text buffer, in bytes */
#define ENTRIES_FIRST 8u           /* initial number of entries */
#define MIGRATE_FIRST 4096u        /* entries that are rehashed when the index doubles */
#define MIGRATE_STEP 8u            /* entries that each later insertion rehashes */
#define OWNERS_MAX VFS_LOCAL_MTIME /* the higher bits of vfs_entry.owner are flags */
#define OWNER_FLAGS (VFS_EXPLICIT_INO | VFS_LOCAL_MTIME)

/* Tolerance for mtimes of one version. An upload's response gives the time at which it ended, but
 * some stores date the file by its start. Applications have already seen the first time and would
 * mistake the second for a change, so a difference up to this size is ignored. The same applies to
 * a directory in which this node has changed a name. */
#define MTIME_TOLERANCE_NS (60 * ZC_NS_PER_S)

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
    e->flags &= (uint8_t) ~(VFS_MTIME_NS | VFS_DIGEST);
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

static bool entry_has_version(const struct vfs_dir *d, const struct vfs_entry *e,
                              const char *version)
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

bool vfs_entry_time_differs(const struct vfs_dir *d, const struct vfs_entry *e, int64_t mtime_ns)
{
    /* An mtime that an application has set holds for this version of a file. In a directory, it
     * holds until the store shows a later change. */
    if (e->owner & VFS_LOCAL_MTIME && d->src && d->src->keys_only &&
        (!(e->flags & VFS_DIR) || mtime_ns <= d->local_attrs_ns + MTIME_TOLERANCE_NS))
        return false;
    if (e->flags & VFS_DIR && (!mtime_ns || !(e->owner & VFS_LOCAL_MTIME)))
        return mtime_ns != 0;
    return zc_timestamp_distance(mtime_ns, vfs_entry_mtime(d, e)) > MTIME_TOLERANCE_NS;
}

/* ------------------------------------------------------------------ the hash index */

static uint64_t name_hash(const struct vfs_dir *d, const char *name, size_t len)
{
    return zc_hash64(d->path_hash, name, len);
}

/* Returns an entry's share of vfs_dir.names_sum, which is the same after a rename of d. */
static uint32_t name_summand(const struct vfs_dir *d, const struct vfs_entry *e)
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
    return d->state == VFS_LISTED && vfs_negative_ttl_ns(v, d, d->listed_s) > 0;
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
            e->flags &= (uint8_t) ~(VFS_MTIME_NS | VFS_DIGEST);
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
        d->names_sum += e.flags & VFS_GONE ? 0 : name_summand(d, &e);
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

/* ------------------------------------------------------------------ merging the store's
 * responses */

/* Returns the value of vfs_entry.owner for these attributes, and adds them to v->owners if they are
 * new. `was` is the previous value (0 for a new entry). Its flags are kept, and so is its index if
 * memory is short. If the store reports no mode, the previous one stays. */
static uint16_t dir_owner(struct zc_vfs *v, const struct vfs_dir *d, const struct zc_attr *a,
                          uint32_t was)
{
    struct vfs_owner o = {.mode = a->mode, .uid = a->uid, .gid = a->gid, .archived = a->archived};
    uint32_t i, now = was & ~OWNER_FLAGS;
    pthread_mutex_lock(&v->owners_lock);
    if (o.mode == ZC_ID_UNSET && !v->owners[now].archived)
        o.mode = v->owners[now].mode;
    if (o.uid == ZC_ID_UNSET && d->src && d->src->keys_only) /* keep the creator */
        o.uid = v->owners[now].uid;
    bool same = memcmp(&v->owners[now], &o, sizeof(o)) == 0;
    for (i = same ? now + 1 : v->owners_n; i-- > 0;) {
        if (memcmp(&v->owners[i], &o, sizeof(o)) == 0)
            break;
    }
    /* The last slot is for all that do not fit. Default permissions could expose a private file. */
    if (i == UINT32_MAX && v->owners_n == OWNERS_MAX - 1) {
        o = (struct vfs_owner){.mode = 0700, .uid = ZC_ID_UNSET, .gid = ZC_ID_UNSET};
        zc_warn("the mount has %u combinations of owner, group and mode, which is the limit: files "
                "with further ones get the mount's owner and mode 0700; mount fewer directories",
                v->owners_n);
    }
    if (i == UINT32_MAX && v->owners_n >= OWNERS_MAX) {
        /* A table from an earlier release has a real owner in that slot. */
        i = v->owners[OWNERS_MAX - 1].uid == ZC_ID_UNSET ? OWNERS_MAX - 1 : now;
    } else if (i == UINT32_MAX) {
        struct vfs_owner *p = realloc(v->owners, (v->owners_n + 1) * sizeof(*p));
        if (p) {
            v->owners = p;
            v->owners[v->owners_n] = o;
            i = v->owners_n++;
        } else {
            i = now;
        }
    }
    pthread_mutex_unlock(&v->owners_lock);
    return (uint16_t)(i | (was & OWNER_FLAGS));
}

struct vfs_owner vfs_entry_owner(struct zc_vfs *v, const struct vfs_entry *e)
{
    pthread_mutex_lock(&v->owners_lock);
    struct vfs_owner o = v->owners[e->owner & ~OWNER_FLAGS];
    pthread_mutex_unlock(&v->owners_lock);
    return o;
}

struct zc_attr vfs_entry_attr(struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e,
                              char version[ZC_VERSION_MAX + 1])
{
    const struct vfs_owner o = vfs_entry_owner(v, e);
    bool is_dir = e->flags & VFS_DIR;
    vfs_entry_version(d, e, version);
    return (struct zc_attr){.kind = is_dir ? ZC_KIND_DIR : ZC_KIND_FILE,
                            .size = is_dir ? 0 : e->size,
                            .mtime_ns = vfs_entry_mtime(d, e),
                            .mode = o.mode,
                            .uid = o.uid,
                            .gid = o.gid,
                            .version = version};
}

static int table_add(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a)
{
    bool is_dir = a->kind == ZC_KIND_DIR;
    int r = table_grow(d);
    if (r < 0)
        return r;
    struct vfs_entry *e = &d->entries[d->n];
    *e = (struct vfs_entry){
        .size = is_dir ? 0 : a->size,
        .checked_s = vfs_now_s(v),
        .owner = dir_owner(v, d, a, 0),
        .flags = (uint8_t)(VFS_SEEN | (is_dir ? VFS_DIR : 0)),
    };
    r = text_add(d, e, name, is_dir ? "" : a->version, a->mtime_ns, 0);
    if (r < 0)
        return r;
    index_put(d, d->n++);
    index_migrate(d, MIGRATE_STEP);
    d->live++;
    d->names_sum += name_summand(d, e);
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

/* Schedules the file's cached object for eviction, because this version will not be opened
 * again. */
static void table_retire(struct zc_vfs *v, const struct vfs_dir *d, const struct vfs_entry *e)
{
    char version[ZC_VERSION_MAX + 1];
    if (e->flags & VFS_DIR || !d->src || !v->cache)
        return;
    vfs_entry_version(d, e, version);
    zc_autofree char *path = *version ? vfs_entry_path(d, vfs_entry_text(d, e)) : NULL;
    if (path)
        zc_fetch_retire(d->src->fetch, path, version, e->size);
}

/* Counts a difference between the store and a cached listing in the statistics. */
static void table_changed(struct zc_vfs *v, const struct vfs_dir *d)
{
    if (d->state != VFS_LISTED)
        return;
    zc_stat_count(&v->stats.changes, 1);
    atomic_store(&v->changed_ns, zc_now_ns());
}

/* Replaces the store's mtime with the one that the file's writer shows, if the cluster knows it. */
static bool attr_use_shared_mtime(const struct vfs_dir *d, const char *name, struct zc_attr *a)
{
    if (a->kind != ZC_KIND_FILE || !d->src || zc_shared_mtimes_is_empty(d->src->cfg.mtimes))
        return false;
    uint64_t key = zc_shared_mtimes_key(d->src->identity, d->path, name);
    return zc_shared_mtimes_find(d->src->cfg.mtimes, key, a, &a->mtime_ns);
}

bool vfs_attrs_apply(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                     const struct zc_attr *stored)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    if (!d->src || zc_attrs_is_empty(d->src->cfg.attrs) || e->flags & VFS_DIR || !*stored->version)
        return false;
    const struct zc_attrs_value value =
        zc_attrs_find(d->src->cfg.attrs, zc_attrs_key(d->path, vfs_entry_text(d, e)), stored);
    /* A file that is deleted and saved again with equal bytes keeps its version and its entry. */
    if (!value.flags && !value.revoked)
        return false;
    const struct vfs_owner owner = vfs_entry_owner(v, e);
    bool executes = value.flags & ZC_ATTRS_EXECUTABLE;
    bool new_mode = !owner.archived && executes != vfs_mode_executes(owner.mode);
    bool new_time = value.flags & ZC_ATTRS_TIME && value.mtime_ns != vfs_entry_mtime(d, e);
    if (new_mode) {
        uint32_t mode = vfs_owner_shown(v, d->src, false, owner).mode;
        mode = executes ? vfs_mode_executable(mode) : mode & ~0111U;
        vfs_entry_set_owner(v, d, index, &(struct zc_set){.mode_set = true, .mode = mode});
    }
    if (new_time)
        vfs_entry_set_mtime(d, index, value.mtime_ns);
    return new_mode || new_time;
}

int vfs_dir_merge(struct zc_vfs *v, struct vfs_dir *d, const char *name, const struct zc_attr *a,
                  uint32_t *index)
{
    bool is_dir = a->kind == ZC_KIND_DIR;
    struct zc_attr shown = *a;
    bool shared = attr_use_shared_mtime(d, name, &shown);
    uint32_t i = vfs_dir_find(d, name);
    if (i != UINT32_MAX) {
        struct vfs_entry *e = &d->entries[i];
        bool was_dir = e->flags & VFS_DIR;
        /* The listing has both a directory and a file of this name: the directory hides the
         * file. */
        if (was_dir && !is_dir && (e->flags & VFS_SEEN)) {
            zc_stat_count(&v->stats.hidden, 1);
            *index = i;
            return 0;
        }
        if (was_dir == is_dir &&
            (is_dir || (e->size == a->size && entry_has_version(d, e, a->version)))) {
            /* Owner and mode can change without a new version, and a directory has no version at
             * all. */
            e->owner = dir_owner(v, d, a, e->owner);
            if ((shared && !(e->owner & VFS_LOCAL_MTIME)) ||
                vfs_entry_time_differs(d, e, shown.mtime_ns))
                vfs_entry_set_mtime(d, i, shown.mtime_ns);
            vfs_attrs_apply(v, d, i, a);
            e->checked_s = vfs_now_s(v);
            e->flags |= VFS_SEEN;
            *index = i;
            return 0;
        }
        if (!was_dir && is_dir && (e->flags & VFS_SEEN)) {
            zc_stat_count(&v->stats.hidden, 1);
            vfs_order_remove(d, i);
        }
        vfs_dir_mark_gone(v, d, i);
    }
    table_changed(v, d);
    int r = table_add(v, d, name, &shown);
    if (r < 0)
        return r;
    *index = d->n - 1;
    vfs_attrs_apply(v, d, *index, a);
    return 0;
}

int vfs_dir_merge_response(struct zc_vfs *v, struct vfs_dir *d, uint32_t asked, const char *name,
                           const struct zc_attr *a, uint32_t *index)
{
    if (vfs_attrs_reserve(d->src, d->path, name))
        return 1;
    uint32_t i = vfs_dir_find(d, name);
    /* A directory hides a file of the same name, however recent the file is. */
    bool newer = i != UINT32_MAX && vfs_list_predates(v, d, &d->entries[i]) &&
                 (a->kind == ZC_KIND_FILE || d->entries[i].flags & VFS_DIR);
    if (!newer && !vfs_changed_since(d, name, asked) &&
        (i == UINT32_MAX || !vfs_entry_is_staged(&d->entries[i]))) {
        int r = vfs_dir_merge(v, d, name, a, index);
        if (r == 0 && vfs_changed_remotely_since(d, name, asked))
            d->entries[*index].checked_s = 0;
        else if (r == 0 && d->list_age_ns)
            d->entries[*index].checked_s = vfs_list_time_s(v, d);
        return r;
    }
    if (i == UINT32_MAX)
        return 1;
    d->entries[i].flags |= VFS_SEEN;
    *index = i;
    return 0;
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
    if (e->size != a->size || !entry_has_version(d, e, a->version))
        table_retire(v, d, e);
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
    e->owner = dir_owner(v, d, a, e->owner);
    e->checked_s = vfs_now_s(v);
    atomic_fetch_add(&v->epoch, 1);
    return 0;
}

void vfs_entry_set_owner(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                         const struct zc_set *set)
{
    struct vfs_entry *e = &d->entries[index];
    const struct vfs_owner o = vfs_entry_owner(v, e);
    const struct zc_attr a = {.mode = set->mode_set ? set->mode : o.mode,
                              .uid = set->uid_set ? set->uid : o.uid,
                              .gid = set->gid_set ? set->gid : o.gid,
                              .archived = o.archived};
    e->owner = dir_owner(v, d, &a, e->owner);
}

void vfs_entry_set_local(struct zc_vfs *v, struct vfs_dir *d, uint32_t index,
                         const struct zc_set *set)
{
    struct vfs_entry *e = &d->entries[index];
    bool is_dir = e->flags & VFS_DIR;
    /* Files never get the set-user-ID or set-group-ID bit. */
    struct zc_set mode = {.mode_set = true, .mode = set->mode & (is_dir ? 07777 : 0777)};
    if (set->mode_set && !vfs_entry_owner(v, e).archived)
        vfs_entry_set_owner(v, d, index, &mode);
    if (set->mtime_set) {
        entry_set_mtime(d, e, set->mtime_ns);
        e->owner |= VFS_LOCAL_MTIME;
    }
    /* The usual modes are not worth keeping the directory in memory. */
    if (set->mtime_set || (set->mode_set && mode.mode != (is_dir ? 0755 : 0644)))
        d->local_attrs_ns = zc_wall_ns();
}

struct zc_set vfs_entry_local(struct zc_vfs *v, const struct vfs_dir *d, uint32_t index)
{
    const struct vfs_entry *e = &d->entries[index];
    const struct vfs_owner o = vfs_entry_owner(v, e);
    return (struct zc_set){.mode_set = o.mode != ZC_ID_UNSET && !o.archived,
                           .mode = o.mode,
                           .mtime_set = e->owner & VFS_LOCAL_MTIME && d->local_attrs_ns,
                           .mtime_ns = vfs_entry_mtime(d, e)};
}

void vfs_dir_mark_gone(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    struct vfs_entry *e = &d->entries[index];
    if (!(e->flags & VFS_GONE)) {
        table_retire(v, d, e);
        if (e->flags & VFS_DIR)
            e->checked_s = VFS_VANISHED_S;
    }
    vfs_dir_forget(v, d, index);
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
    d->names_sum -= name_summand(d, e);
    atomic_fetch_add(&v->epoch, 1);
    bool below = e->flags & VFS_DIR && e->child;
    if ((below || vfs_dir_needs_compaction(d)) && !atomic_exchange(&v->needs_compaction, true))
        vfs_trim_wake(v);
}

void vfs_dir_retire(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    for (uint32_t i = 0; i < d->n; i++) {
        if (!(d->entries[i].flags & VFS_GONE))
            table_retire(v, d, &d->entries[i]);
    }
}

void vfs_dir_mark_unlinked(struct zc_vfs *v, struct vfs_dir *d, uint32_t index)
{
    struct vfs_entry *e = &d->entries[index];
    bool keeps = e->flags & VFS_DIR || !(e->flags & VFS_GONE || vfs_entry_is_staged(e));
    vfs_dir_mark_gone(v, d, index);
    if (keeps)
        e->checked_s = VFS_UNLINKED_S;
}

void vfs_dir_clear_seen(struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    for (uint32_t i = 0; i < d->n; i++)
        d->entries[i].flags &= (uint8_t) ~(VFS_SEEN | VFS_ORDERED);
}

bool vfs_dir_sweep(struct zc_vfs *v, struct vfs_dir *d)
{
    zc_assert_locked(&d->lock);
    bool ordered = true;
    for (uint32_t i = 0; i < d->n; i++) {
        struct vfs_entry *e = &d->entries[i];
        bool missing = !(e->flags & VFS_SEEN) && !vfs_entry_is_staged(e) &&
                       !vfs_list_predates(v, d, e) &&
                       !vfs_changed_since(d, vfs_entry_text(d, e), d->list_log_position);
        if (missing && vfs_entry_is_retained(v, d, i)) {
            e->checked_s = 0; /* the next lookup asks the store again */
            ordered = false;
        } else if (missing) {
            if (!(e->flags & VFS_GONE))
                table_changed(v, d);
            vfs_dir_mark_gone(v, d, i);
        } else if (!(e->flags & (VFS_GONE | VFS_ORDERED))) {
            ordered = false;
        }
        if (!d->torn)
            e->flags &= (uint8_t)~VFS_STALE;
        e->flags &= (uint8_t) ~(VFS_SEEN | VFS_ORDERED);
    }
    return ordered;
}

/* ------------------------------------------------------------------ attributes for the kernel */

static uint32_t first_set(uint32_t a, uint32_t b, uint32_t c)
{
    if (a != ZC_ID_UNSET)
        return a;
    return b != ZC_ID_UNSET ? b : c;
}

struct vfs_owner vfs_owner_shown(const struct zc_vfs *v, const struct zc_vfs_source *s, bool is_dir,
                                 struct vfs_owner stored)
{
    uint32_t mode = v->cfg.dir_mode;
    if (s)
        mode = is_dir ? s->cfg.dir_mode : s->cfg.file_mode;
    /* Kubernetes volumes with fsGroup have a file mode, and must be able to hold programs too. */
    if (s && s->cfg.persists_attrs && !is_dir && vfs_mode_executes(stored.mode))
        mode = vfs_mode_executable(mode);
    uint32_t usual = (is_dir ? 0555 : 0444) | (s && s->cfg.writable ? 0200 : 0);
    uint32_t uid = s ? s->cfg.uid : v->cfg.uid;
    if (s && s->keys_only && s->cfg.writable && stored.uid != ZC_ID_UNSET) /* see creator.c */
        uid = stored.uid;
    return (struct vfs_owner){.mode = first_set(mode, stored.mode, usual) & 07777,
                              .uid = first_set(uid, stored.uid, v->uid),
                              .gid = first_set(s ? s->cfg.gid : v->cfg.gid, stored.gid, v->gid)};
}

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

void vfs_entry_ref_node(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_node *out)
{
    /* Count the reference first: from then on the inode number cannot change. */
    d->entries[index].flags |= VFS_KERNEL_REF;
    vfs_sweep_admit(d->sweep, index);
    if (!vfs_moved_ref(v, vfs_node(d->id, index)))
        atomic_fetch_add(&d->krefs, 1);
    vfs_entry_node(v, d, index, out);
}

void vfs_entry_node(struct zc_vfs *v, struct vfs_dir *d, uint32_t index, struct zc_node *out)
{
    zc_assert_locked(&d->lock);
    const struct vfs_entry *e = &d->entries[index];
    bool is_dir = e->flags & VFS_DIR;
    uint32_t checked_s = e->flags & VFS_GONE ? 1 : e->checked_s;
    const struct vfs_owner o = vfs_entry_owner(v, e);
    const uint64_t place = vfs_node(d->id, index);
    uint64_t serial = d->serial, number = vfs_number_of(v, place, &serial);
    /* The entries of a synthetic directory already hold their final owner and mode. */
    const struct vfs_owner shown =
        d->src || o.mode == ZC_ID_UNSET ? vfs_owner_shown(v, d->src, is_dir, o) : o;
    *out = (struct zc_node){
        .id = number,
        .generation = serial,
        .ino = vfs_entry_ino(d, e),
        .kind = is_dir ? ZC_KIND_DIR : ZC_KIND_FILE,
        .size = is_dir ? 0 : e->size,
        .mtime_ns = vfs_entry_mtime(d, e),
        .unlinked = vfs_entry_is_unlinked(e),
        .link = vfs_entry_is_link(d, e),
        .mode = shown.mode,
        .uid = shown.uid,
        .gid = shown.gid,
        .valid_ns = vfs_valid_ns(
            v, d, checked_s && d->state == VFS_LISTED ? ZC_MAX(d->listed_s, checked_s) : checked_s),
    };
    out->mtime_watched = is_dir && e->watch && !(e->flags & VFS_GONE) &&
                         (!d->src || d->src->keys_only || e->owner & VFS_LOCAL_MTIME);
    if (is_dir && !out->mtime_ns && d->src && d->src->keys_only) {
        out->mtime_ns = d->src->since_ns;
        out->mtime_unknown = !(e->flags & VFS_GONE);
    }
    if (vfs_entry_is_staged(e)) {
        zc_staged_attr(vfs_staged_at(v, d, index), &out->size, &out->mtime_ns);
        /* a staged file can change without the kernel's knowledge, for example through another
         * inode */
        out->valid_ns = 0;
    }
}
