/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Twins: the complete backing files of siblings, and hard links to them.
 *
 * A file with several links must never change, but its owner does not learn of a new link. The owner
 * therefore thaws a file and then counts its links (store.h), and twin_link links a file and then checks
 * that it is frozen. At least one of the two sees the other's step. Earlier releases only count the
 * links, so their files are linked only while their cache is idle.
 */
#include "data/cache/cache_priv.h"

#include "data/cache/lock_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

bool twin_is_older(const struct stat *a, const struct stat *b)
{
    if (a->st_mtim.tv_sec != b->st_mtim.tv_sec)
        return a->st_mtim.tv_sec < b->st_mtim.tv_sec;
    if (a->st_mtim.tv_nsec != b->st_mtim.tv_nsec)
        return a->st_mtim.tv_nsec < b->st_mtim.tv_nsec;
    return a->st_ino < b->st_ino;
}

static int twin_open_lock(const struct zc_cache *c, const struct sibling_file *file)
{
    char path[STORE_DIR_NAME_MAX + sizeof(MARKER_NAME)];
    snprintf(path, sizeof(path), "%s/" MARKER_NAME, file->cache.text);
    return openat(c->store->parent, path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
}

/* Equal files within this cache are left to the deduplication, which charges them once. */
static bool twin_is_linkable(const struct zc_cache *c, const struct zc_shared_file *f,
                             const struct offer *offer, const struct sibling_file *file)
{
    if ((uint64_t)file->st.st_size != f->size || strcmp(file->cache.text, c->store->name) == 0)
        return false;
    if (offer->file != OFFER_COMPLETE || !store_is_thawed(&file->st))
        return store_is_frozen(&file->st);
    zc_autoclose int lock = twin_open_lock(c, file);
    return lock >= 0 && sibling_is_idle(lock);
}

bool twin_find(struct zc_cache *c, const struct zc_shared_file *f, bool oldest, struct twin *out)
{
    struct offers known;
    bool found = false;
    if (!f->links || c->store->machine || !zc_siblings_exist(c))
        return false;
    siblings_offers(c, f, 0, &known);
    for (unsigned i = 0; i < known.n; i++) {
        for (struct sibling_file file = {0}; siblings_next_file(c, f, known.at[i].id, &file);) {
            if (!twin_is_linkable(c, f, &known.at[i], &file))
                continue;
            const struct twin t = {file, known.at[i],
                                   offer_fingerprint(c, &file.st) == known.at[i].file};
            bool suffices = t.verified && !oldest;
            if (!found || suffices || twin_is_older(&file.st, &out->file.st))
                *out = t;
            found = true;
            if (suffices)
                return true;
        }
    }
    return found;
}

/* Checks that the owner cannot change a file that has just got the name `temporary` here. */
static bool twin_is_settled(struct zc_cache *c, const struct twin *t, const char *temporary,
                            struct stat *st)
{
    struct marker m;
    zc_autoclose int lock = twin_open_lock(c, &t->file);
    if (lock < 0 || !marker_read(lock, &m))
        return false;
    bool thaws = m.shares && store_is_frozen(&t->file.st);
    if ((!thaws && !sibling_is_idle(lock)) ||
        fstatat(c->store->dirfd, temporary, st, AT_SYMLINK_NOFOLLOW) < 0 ||
        offer_fingerprint(c, st) != offer_fingerprint(c, &t->file.st))
        return false;
    return store_is_frozen(st) || (!store_is_frozen(&t->file.st) &&
                                   fchmodat(c->store->dirfd, temporary, STORE_FROZEN, 0) == 0);
}

int twin_link(struct zc_cache *c, const struct twin *t, struct zc_objid id)
{
    char temporary[STORE_TEMPORARY_MAX];
    struct stat st;
    if (!offers_set_flag(c, OFFERS_HAVE_LINKS))
        return -ENOSPC;
    int r = store_link_temporary(c->store, c->store->parent, t->file.path, id, temporary);
    if (r < 0)
        return r;
    r = twin_is_settled(c, t, temporary, &st)
            ? store_file_take(c->store, c->store->dirfd, temporary, id)
            : -ESTALE;
    if (r < 0 || st.st_nlink > 2) /* rename(2) keeps both names if an orphan was the same file */
        unlinkat(c->store->dirfd, temporary, 0);
    return r;
}
