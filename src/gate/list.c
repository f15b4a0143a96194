/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which keys a page of a listing has. Directories are read in the order of S3's keys (vfs/order.c), so a
 * walk through them brings all keys in the order of their bytes. It begins at the directory in which the
 * prefix ends, passes over what lies before `start`, and ends behind the last key that can have the prefix: the
 * store may take minutes to send all names of a directory.
 *
 * With '/' as the delimiter a directory is one common prefix, and is not opened. Any other delimiter is
 * looked for in whole keys.
 *
 * A directory has a key that ends with '/', as S3's tools make them, if S3 has one for it (its marker). In a
 * store that has folders one without names does, and one whose marker a client has put.
 */
#include "gate/internal.h"

#include <errno.h>
#include <string.h>

#define LIST_TRIES 10 /* a file is replaced again and again */

static bool list_begins(const char *s, const char *with)
{
    return strncmp(s, with, strlen(with)) == 0;
}

/* ------------------------------------------------------------------ one key */

/* of NULL: a folder. 1: the page is full. */
static int list_add(struct gate_list *l, const char *key, size_t len, bool prefix,
                    const struct zc_stored *of)
{
    if (l->n == l->max) {
        l->more = true;
        return 1;
    }
    struct gate_item *i = &l->items[l->n];
    i->key = strndup(key, len);
    i->prefix = prefix;
    if (of)
        i->of = *of;
    l->n += i->key != NULL;
    return i->key ? 0 : -ENOMEM;
}

/* Does it lie below the last common prefix? */
static bool list_is_told(const struct gate_list *l, const char *key)
{
    return l->n && l->items[l->n - 1].prefix && list_begins(key, l->items[l->n - 1].key);
}

static int list_key(struct gate_list *l, const char *key, const struct zc_stored *of)
{
    if (!list_begins(key, l->prefix) || strcmp(key, l->start) <= 0)
        return 0;
    const char *cut = *l->delimiter ? strstr(key + strlen(l->prefix), l->delimiter) : NULL;
    if (!cut)
        return list_add(l, key, strlen(key), false, of);
    size_t len = (size_t)(cut - key) + strlen(l->delimiter);
    /* The page before may have ended with it. */
    bool told =
        list_is_told(l, key) || (strlen(l->start) == len && memcmp(l->start, key, len) == 0);
    return told ? 0 : list_add(l, key, len, true, NULL);
}

/* ------------------------------------------------------------------ a directory */

/* Does the entry, and all that is in it, come before `start`? Its key is in `key`. */
static bool list_is_before(const struct gate_list *l, const char *key, bool dir)
{
    return strcmp(key, l->start) <= 0 && !(dir && list_begins(l->start, key));
}

/* Does no key behind this one begin with the prefix? len: without the '/' of a directory, which may be in the
   place of a file of its name. */
static bool list_is_past(const struct gate_list *l, const char *key, size_t len)
{
    return memcmp(key, l->prefix, ZC_MIN(len, strlen(l->prefix))) > 0;
}

/* The key of an entry, behind the first `n` bytes of `key`. */
static int list_name(struct zc_buf *key, size_t n, const char *name, bool dir)
{
    key->len = n;
    zc_buf_adds(key, name);
    if (dir)
        zc_buf_addc(key, '/');
    return key->failed ? -ENOMEM : 0;
}

uint64_t gate_seek(struct zc_dirh *dh, const char *start, struct zc_buf *key)
{
    char name[ZC_NAME_BYTES];
    struct zc_node node;
    size_t n = key->len;
    uint64_t low = 0, step = 1;
    bool grows = true;
    while (*start && step) {
        bool before = zc_vfs_readdir(dh, low + step, false, name, &node) == 1 && *name &&
                      list_name(key, n, name, node.kind == ZC_KIND_DIR) == 0 &&
                      strcmp(key->p, start) <= 0;
        if (before)
            low += step;
        grows = grows && before;
        step = grows ? step * 2 : step / 2;
    }
    key->len = n;
    return low;
}

static int list_dir(struct gate_list *l, const struct zc_node *dir, struct zc_buf *key);

/* -ESTALE: the file has been replaced since it was read from the directory, or has gone. */
static int list_entry(struct gate_list *l, const struct zc_node *node, struct zc_buf *key)
{
    struct zc_stored of;
    bool dir = node->kind == ZC_KIND_DIR;
    if (node->link || list_is_before(l, key->p, dir) ||
        !(list_begins(key->p, l->prefix) || (dir && list_begins(l->prefix, key->p))))
        return 0;
    bool common = dir && strcmp(l->delimiter, "/") == 0 && key->len > strlen(l->prefix);
    if (list_is_told(l, key->p) || (common && strcmp(l->start, key->p) == 0))
        return 0;
    if (common && !list_begins(l->start, key->p))
        return list_key(l, key->p, NULL);
    if (dir)
        return list_dir(l, node, key);
    int r = zc_vfs_stored(l->r->g->cfg.vfs, node->id, &of);
    if (r == -ENOENT) /* the store has nothing of it yet */
        return 0;
    return r == -EAGAIN ? -ESTALE : r < 0 ? r : list_key(l, key->p, &of);
}

/* A directory without names. That of an S3 source may be gone with the last of them. */
static int list_folder(struct gate_list *l, const char *key)
{
    struct zc_node node;
    zc_autofree char *path = strndup(key, strlen(key) - 1);
    int r = path ? gate_walk_anew(l->r, l->r->bucket, path, &node) : -ENOMEM;
    if (r < 0)
        return r == -ENOENT ? 0 : r;
    return list_key(l, key, &(struct zc_stored){.mtime_ns = node.mtime_ns});
}

/* key: that of the directory, with a '/' at its end; "" for the bucket's own. */
static int list_dir(struct gate_list *l, const struct zc_node *dir, struct zc_buf *key)
{
    struct gate_dir d;
    size_t n = key->len;
    bool some = false;
    int tries = 0;
    if (!gate_key_may(l->r->user, dir, R_OK | X_OK))
        return 0;
    int r = gate_opendir(l->r, dir, &d);
    if (r < 0)
        return r == -ENOENT || r == -ESTALE ? 0 : r;
    int64_t marker_ns = n ? zc_vfs_marker(d.dh) : 0;
    if (marker_ns < 0)
        marker_ns = gate_folder_is_marked(l->r, key->p, n - 1) ? dir->mtime_ns : 0;
    if (marker_ns)
        r = list_key(l, key->p, &(struct zc_stored){.mtime_ns = marker_ns});
    d.at = gate_seek(d.dh, l->start, key);
    while (r == 0 && (r = gate_readdir(&d)) == 1) {
        some = true;
        r = list_name(key, n, d.name, d.node.kind == ZC_KIND_DIR);
        if (r < 0 || list_is_past(l, key->p, n + strlen(d.name)))
            break;
        r = list_entry(l, &d.node, key);
        if (r == -ESTALE && tries++ < LIST_TRIES)
            d.at--; /* where its successor is */
        else
            tries = 0;
        r = r == -ESTALE ? 0 : r;
    }
    gate_closedir(l->r->g, &d, l->more && l->max > GATE_PROBE);
    key->len = n;
    if (key->p)
        key->p[n] = '\0';
    return r == 0 && !some && n && !marker_ns ? list_folder(l, key->p) : r;
}

/* ------------------------------------------------------------------ a page */

int gate_list(struct gate_list *l)
{
    struct zc_node dir;
    const char *slash = strrchr(l->prefix, '/');
    size_t n = slash ? (size_t)(slash - l->prefix) : 0;
    zc_autofree char *path = strndup(l->prefix, n);
    zc_autobuf struct zc_buf key = {0};
    l->items = calloc((size_t)l->max + 1, sizeof(*l->items));
    if (!path || !l->items)
        return -ENOMEM;
    if (l->max == 0 || l->prefix[0] == '/') /* no key of a mount begins with that */
        return 0;
    int r = gate_walk(l->r, l->r->bucket, path, &dir);
    if (r < 0) /* nothing begins with the prefix */
        return r == -ENOENT || r == -ENAMETOOLONG || r == -ENOTDIR ? 0 : r;
    if (slash)
        zc_buf_add(&key, l->prefix, n + 1);
    r = key.failed ? -ENOMEM : dir.kind == ZC_KIND_DIR ? list_dir(l, &dir, &key) : 0;
    return r < 0 ? r : 0;
}

void gate_list_free(struct gate_list *l)
{
    for (unsigned i = 0; i < l->n; i++)
        free(l->items[i].key);
    free(l->items);
}
