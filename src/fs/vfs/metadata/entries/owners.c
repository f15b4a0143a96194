/* SPDX-License-Identifier: Apache-2.0 */
/* The mount's table of distinct owners and modes, to which an entry refers by a 16-bit index. */
#include "fs/vfs/metadata/entries/entry_table.h"

#include "base/log.h"
#include "fs/vfs/metadata/entries/entries.h"

#include <string.h>

uint16_t vfs_owner_intern(struct zc_vfs *v, const struct vfs_dir *d, const struct zc_attr *a,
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

static struct vfs_owner owner_of(struct zc_vfs *v, const struct vfs_entry *e)
{
    pthread_mutex_lock(&v->owners_lock);
    struct vfs_owner o = v->owners[e->owner & ~OWNER_FLAGS];
    pthread_mutex_unlock(&v->owners_lock);
    return o;
}

struct vfs_owner vfs_entry_owner(struct zc_vfs *v, const struct vfs_entry *e)
{
    struct vfs_owner o = owner_of(v, e);
    if (o.mode != ZC_ID_UNSET)
        o.mode &= ~OWNER_MODE_RECORDED;
    return o;
}

bool vfs_entry_has_own_mode(struct zc_vfs *v, const struct vfs_entry *e)
{
    uint32_t mode = owner_of(v, e).mode;
    return mode != ZC_ID_UNSET && !(mode & OWNER_MODE_RECORDED);
}
