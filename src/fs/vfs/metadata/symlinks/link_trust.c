/* SPDX-License-Identifier: Apache-2.0 */
/* The trusted symbolic links: upkeep of the table of own links, and its handover. */
#include "fs/vfs/metadata/symlinks/link_trust.h"

#include "base/log.h"
#include "base/text.h"
#include "fs/vfs/metadata/symlinks/own_links.h"
#include "fs/vfs/metadata/symlinks/symlink_names.h"

/* The table has a link of this impossible name in the root of each source with
 * `links_unrecorded`. */
#define TRUST_UNRECORDED "."

/* Returns the path in the mount, or NULL without memory. */
static char *trust_path(const struct zc_vfs_source *s, const char *path)
{
    return zc_text_format("%s%s%s", s->at, *s->at && *path ? "/" : "", path);
}

/* Like trust_path, but returns NULL if the table cannot contain the path. */
static char *trust_known_path(const struct zc_vfs_source *s, const char *path)
{
    return own_links_generation(s->v->own_links) ? trust_path(s, path) : NULL;
}

void vfs_links_created(struct zc_vfs_source *s, const char *path, const char *target)
{
    zc_autofree char *at = s->cfg.allow_external_links ? NULL : trust_path(s, path);
    if (at)
        own_links_add(s->v->own_links, at, target);
}

void vfs_links_copied(struct zc_vfs_source *s, const char *from, const char *to)
{
    zc_autofree char *old = trust_known_path(s, from), *new = trust_known_path(s, to);
    if (old && new)
        own_links_copy(s->v->own_links, old, new);
}

void vfs_links_renamed(struct zc_vfs_source *s, const char *from, const char *to)
{
    zc_autofree char *old = trust_known_path(s, from), *new = trust_known_path(s, to);
    if (old && new)
        own_links_move(s->v->own_links, old, new);
}

void vfs_links_removed(struct zc_vfs_source *s, const char *path)
{
    zc_autofree char *at = trust_known_path(s, path);
    if (at)
        own_links_remove(s->v->own_links, at);
}

void vfs_links_removed_entry(const struct vfs_dir *d, const char *name)
{
    struct own_links *own = d->src->v->own_links;
    zc_autofree char *at = own_links_generation(own) ? vfs_mount_path(d, name) : NULL;
    if (at)
        own_links_remove(own, at);
}

bool vfs_link_is_own(struct zc_vfs_source *s, const char *path, const char *target)
{
    zc_autofree char *at = trust_known_path(s, path);
    return at && own_links_has(s->v->own_links, at, target);
}

/* A link can be looked up with or without its suffix. */
static bool trust_may_be_own(struct own_links *own, const char *name, size_t n)
{
    char stored[ZC_NAME_BYTES + sizeof(VFS_LINK_SUFFIX)];
    size_t shown;
    if (n >= ZC_NAME_BYTES)
        return false;
    *(char *)mempcpy(stored, name, n) = '\0';
    if (vfs_link_is(name, n, &shown) && own_links_may_have_name(own, stored))
        return true;
    strcpy(stored + n, VFS_LINK_SUFFIX);
    return own_links_may_have_name(own, stored);
}

bool vfs_links_may_meet_trusted(const struct zc_vfs_source *s, const char *names)
{
    /* Any name but the last may be a link into another source, unless `s` is confined. */
    if (s->v->has_trusted_sources && !s->cfg.tenant_len && strchr(names, '/'))
        return true;
    if (!own_links_generation(s->v->own_links))
        return false;
    for (size_t n; *names; names += n + (names[n] == '/')) {
        n = strcspn(names, "/");
        if (trust_may_be_own(s->v->own_links, names, n))
            return true;
    }
    return false;
}

/* ------------------------------------------------------------------ handover */

static void trust_inherit(struct zc_vfs *v, int fd)
{
    struct own_links *inherited;
    int r = own_links_open(fd, &inherited);
    if (r < 0) {
        zc_err("cannot load the table of symbolic links that this mount has created (%s): create "
               "those that lead out of the mount again",
               strerror(-r));
        return;
    }
    own_links_close(v->own_links);
    v->own_links = inherited;
}

void zc_vfs_own_links_state(struct zc_vfs *v, struct zc_state *record)
{
    int fd = record->loads ? -1 : own_links_fd(v->own_links);
    zc_state_socket(record, "own_links", &fd);
    if (!record->loads)
        return;
    if (fd >= 0)
        trust_inherit(v, fd);
    zc_list_each (struct zc_vfs_source, s, &v->sources, link) {
        if (fd < 0)
            vfs_links_created(s, TRUST_UNRECORDED, "");
        s->links_unrecorded = vfs_link_is_own(s, TRUST_UNRECORDED, "");
        if (s->links_unrecorded)
            v->has_trusted_sources = true;
    }
}
