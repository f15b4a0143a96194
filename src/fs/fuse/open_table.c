/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of open files, which outlives a daemon's crash because it is in a memory file that the
 * keeper holds. It has what the kernel does not reveal: which inodes are open, with which version,
 * and through which backing file.
 *
 * The file has one region per incarnation. A handle's slot in the region follows from its number,
 * so opens and closes need no lock. A handle beyond the last slot is omitted. If it is open for
 * writing, a hash of its node ID is flagged instead, so that recorded handles of that inode do not
 * mix its lost writes with the stored version.
 */
#include "fs/fuse/recovery.h"

#include "base/digest.h"
#include "base/log.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#define TABLE_SLOTS ((size_t)1 << 17U) /* handles beyond this number are not recorded */
#define TABLE_BATCH 256
#define TABLE_THREADS 4096
#define TABLE_WRITER_FLAGS 16381

/* A region. Its size is a multiple of every page size. */
struct fuse_open_table {
    _Atomic uint64_t used; /* no slot from this index on has ever been used */
    /* By thread ID: that ID in the upper half. The lower half is twice the incarnation plus 1 after
     * a refused open, and then the request ID of the retry, which is even. */
    _Atomic uint64_t retries[TABLE_THREADS];
    _Atomic uint8_t omitted_writers[TABLE_WRITER_FLAGS]; /* by node ID; never cleared */
    _Atomic uint8_t warned;
    uint8_t writable; /* a daemon of this incarnation had a writable source */
    char reserved[64 * ZC_KIB - (1 + TABLE_THREADS) * sizeof(uint64_t) - TABLE_WRITER_FLAGS - 2];
    struct fuse_open slots[TABLE_SLOTS];
};

_Static_assert(offsetof(struct fuse_open_table, slots) == 64 * ZC_KIB, "shared between releases");

static off_t table_region(uint64_t incarnation)
{
    return (off_t)(incarnation * sizeof(struct fuse_open_table));
}

static off_t table_offset(uint64_t incarnation, size_t slot)
{
    return table_region(incarnation) +
           (off_t)(offsetof(struct fuse_open_table, slots) + slot * sizeof(struct fuse_open));
}

static size_t table_slot(uint64_t handle)
{
    return (uint32_t)(handle & ~FUSE_HANDLE_TAG);
}

/* ------------------------------------------------------------------ the current incarnation */

uint64_t fuse_open_version(struct zc_fuse *f, uint64_t number, uint64_t node)
{
    uint64_t hash = zc_vfs_version_hash(f->vfs, node);
    /* With the node ID in the hash, a version that lands in a reused slot matches nothing. */
    return hash ? zc_hash64(number, &hash, sizeof(hash)) | 2U : FUSE_VERSION_UNSTORED;
}

static void table_note_omitted(struct fuse_open_table *t, uint64_t number, bool writes)
{
    if (writes)
        t->omitted_writers[number % TABLE_WRITER_FLAGS] = 1;
    if (!t->warned && !atomic_exchange(&t->warned, 1))
        zc_warn("the crash record is full with %zu open files: even with a keeper, further ones "
                "may have to be reopened if the daemon crashes",
                TABLE_SLOTS);
}

void fuse_open_table_add(struct zc_fuse *f, uint64_t number, const struct zc_opened *o,
                         const struct fuse_file_info *fi)
{
    struct fuse_open_table *t = f->open_table;
    size_t i = table_slot(o->handle);
    if (!t)
        return;
    if (i >= TABLE_SLOTS) {
        table_note_omitted(t, number, o->writes);
        return;
    }
    struct fuse_open *slot = &t->slots[i];
    /* The fastest opens skip the version: they use passthrough, so their reads need no daemon. */
    uint64_t version = o->kept ? FUSE_VERSION_NONE : fuse_open_version(f, number, o->inode);
    for (uint64_t used = t->used; used <= i;) {
        if (atomic_compare_exchange_weak(&t->used, &used, i + 1))
            break;
    }
    __atomic_store_n(&slot->version, version, __ATOMIC_RELAXED);
    __atomic_store_n(&slot->backing, (uint32_t)fi->backing_id, __ATOMIC_RELAXED);
    __atomic_store_n(&slot->writes, o->writes, __ATOMIC_RELAXED);
    __atomic_store_n(&slot->number, number, __ATOMIC_RELEASE);
}

void fuse_open_table_remove(struct zc_fuse *f, uint64_t handle)
{
    if (f->open_table && table_slot(handle) < TABLE_SLOTS)
        __atomic_store_n(&f->open_table->slots[table_slot(handle)].number, 0, __ATOMIC_RELEASE);
}

void zc_fuse_record_versions(struct zc_fuse *f)
{
    struct fuse_open_table *t = f->cfg.writable ? f->open_table : NULL;
    for (size_t i = 0; t && i < ZC_MIN((size_t)t->used, TABLE_SLOTS); i++) {
        uint64_t number = __atomic_load_n(&t->slots[i].number, __ATOMIC_ACQUIRE);
        if (!number || fuse_is_old_id(f, number))
            continue;
        uint64_t node = number & (((uint64_t)1 << FUSE_INCARNATION_SHIFT) - 1);
        __atomic_store_n(&t->slots[i].version, fuse_open_version(f, number, node),
                         __ATOMIC_RELAXED);
    }
}

/* ------------------------------------------------------------------ retried opens */

void fuse_open_table_refuse(struct zc_fuse *f, uint32_t thread)
{
    if (f->open_table)
        f->open_table->retries[thread % TABLE_THREADS] =
            (uint64_t)thread << 32U | (2 * f->incarnation + 1);
}

bool fuse_open_table_note_request(struct zc_fuse *f, uint32_t thread, uint64_t request)
{
    if (!f->open_table)
        return false;
    _Atomic uint64_t *slot = &f->open_table->retries[thread % TABLE_THREADS];
    uint64_t was = *slot, retry = (uint64_t)thread << 32U | (uint32_t)request;
    if (was >> 32U != thread || !(was & 1U))
        return was == retry;
    *slot = retry;
    return (uint32_t)was / 2 != f->incarnation;
}

void fuse_open_table_inherit_retries(struct zc_fuse *f)
{
    struct fuse_open_table *t = f->open_table;
    off_t at = table_region(f->incarnation - 1) + (off_t)offsetof(struct fuse_open_table, retries);
    if (t && pread(f->open_table_fd, (void *)t->retries, sizeof(t->retries), at) < 0)
        zc_warn("cannot read the crashed daemon's table of open files: %s", strerror(errno));
}

/* ------------------------------------------------------------------ earlier incarnations */

bool fuse_open_table_lacks_version(struct zc_fuse *f, uint64_t number, uint64_t handle)
{
    if (table_slot(handle) < TABLE_SLOTS)
        return false;
    /* Without a record only st_ino shows the version, and a local write does not change st_ino. */
    uint8_t writable;
    off_t at = table_region(fuse_handle_incarnation(number, handle)) +
               (off_t)offsetof(struct fuse_open_table, writable);
    return f->cfg.writable || pread(f->open_table_fd, &writable, 1, at) != 1 || writable;
}

bool fuse_open_table_remove_old(struct zc_fuse *f, uint64_t number, uint64_t handle)
{
    const struct fuse_open none = {0};
    struct fuse_open slot;
    off_t at = table_offset(fuse_handle_incarnation(number, handle), table_slot(handle));
    return f->open_table && table_slot(handle) < TABLE_SLOTS &&
           pread(f->open_table_fd, &slot, sizeof(slot), at) == sizeof(slot) &&
           slot.number == number &&
           pwrite(f->open_table_fd, &none, sizeof(none), at) == sizeof(none);
}

/* Adds the flags of a crashed incarnation's omitted writers to `all`. */
static void table_merge_writers(struct zc_fuse *f, uint64_t incarnation, uint8_t *all)
{
    uint8_t flags[TABLE_WRITER_FLAGS];
    off_t at = table_region(incarnation) + (off_t)offsetof(struct fuse_open_table, omitted_writers);
    if (pread(f->open_table_fd, flags, sizeof(flags), at) != sizeof(flags))
        return;
    for (size_t i = 0; i < TABLE_WRITER_FLAGS; i++)
        all[i] |= flags[i];
}

static void table_each_old(struct zc_fuse *f, uint64_t incarnation, const uint8_t *writers,
                           fuse_open_fn *fn)
{
    struct fuse_open batch[TABLE_BATCH];
    uint64_t used = 0;
    if (pread(f->open_table_fd, &used, sizeof(used), table_region(incarnation)) != sizeof(used))
        return;
    for (size_t first = 0; first < ZC_MIN((size_t)used, TABLE_SLOTS); first += TABLE_BATCH) {
        off_t at = table_offset(incarnation, first);
        if (pread(f->open_table_fd, batch, sizeof(batch), at) != sizeof(batch))
            return;
        for (size_t i = 0; i < TABLE_BATCH; i++) {
            batch[i].writes |= writers[batch[i].number % TABLE_WRITER_FLAGS];
            if (fuse_is_old_id(f, batch[i].number))
                fn(f, &batch[i], incarnation == f->incarnation);
        }
    }
}

void fuse_open_table_each_old(struct zc_fuse *f, fuse_open_fn *fn)
{
    uint8_t writers[TABLE_WRITER_FLAGS] = {0};
    for (uint64_t i = 0; f->open_table && i < f->incarnation; i++)
        table_merge_writers(f, i, writers);
    for (uint64_t i = 0; f->open_table && i <= f->incarnation; i++)
        table_each_old(f, i, writers, fn);
}

/* ------------------------------------------------------------------ lifecycle */

void fuse_open_table_new(struct zc_fuse *f)
{
    if (f->open_table_fd <= 0)
        f->open_table_fd = memfd_create("zcache-open-files", MFD_CLOEXEC);
    if (f->open_table_fd < 0 || ftruncate(f->open_table_fd, table_region(f->incarnation + 1)) < 0)
        return;
    void *p = mmap(NULL, sizeof(*f->open_table), PROT_READ | PROT_WRITE, MAP_SHARED,
                   f->open_table_fd, table_region(f->incarnation));
    f->open_table = p == MAP_FAILED ? NULL : p;
    if (f->open_table && f->cfg.writable)
        f->open_table->writable = 1;
}

void fuse_open_table_free(struct zc_fuse *f)
{
    if (f->open_table)
        munmap(f->open_table, sizeof(*f->open_table));
    if (f->open_table_fd > 0)
        close(f->open_table_fd);
}
