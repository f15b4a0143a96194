/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of own links: a tree of directories and links, so that the rename of a directory
 * changes one node. Nodes contain hashes instead of names and targets, which gives them a fixed
 * size. The hashes are cryptographic, because other clients of the store choose what they are
 * compared with.
 *
 * The file is an array of records, one for each node. A record never crosses a page, so its write
 * is atomic even if the daemon is killed. A directory is written before its children and erased
 * after them, so the file is a valid tree at all times.
 */
#define OPENSSL_SUPPRESS_DEPRECATED /* for SHA256_Init, which needs no lookup of the algorithm */
#include "fs/vfs/metadata/symlinks/own_links.h"

#include "base/buf.h"
#include "base/log.h"

#include <errno.h>
#include <openssl/sha.h>
#include <pthread.h>
#include <search.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#define OWN_NAME_BUCKETS 4096u
#define OWN_DEPTH_MAX 4096u /* more components than any path has */
#define OWN_SLOTS_MAX (1u << 28)

/* The first bytes of a SHA-256 hash. */
struct own_hash {
    uint8_t bytes[14];
};

/* This layout is shared between releases, and never changes. Slot 0 stands for the mount's root,
 * and is not written. */
struct own_record {
    uint32_t parent;        /* the slot of the directory, in the machine's byte order */
    struct own_hash name;   /* all zeros in a free slot */
    struct own_hash target; /* all zeros for a directory */
};
_Static_assert(sizeof(struct own_record) == 32, "shared between releases");

struct own_node {
    struct own_record record;
    uint32_t slot;
    void *children; /* a tsearch(3) tree, ordered by name */
};

struct own_links {
    pthread_mutex_t lock;
    int fd;
    struct own_node **nodes; /* indexed by slot; NULL for a free slot */
    size_t n, cap;
    uint32_t *free_slots;
    size_t n_free, free_cap;
    _Atomic uint64_t generation;
    _Atomic uint32_t names[OWN_NAME_BUCKETS]; /* the number of links, by the hash of their name */
};

/* ------------------------------------------------------------------ hashes */

static struct own_hash hash_of(const char *text, size_t n)
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    struct own_hash h;
    SHA256_CTX ctx;
    SHA256_Init(&ctx);
    SHA256_Update(&ctx, text, n);
    SHA256_Final(digest, &ctx);
    memcpy(h.bytes, digest, sizeof(h.bytes));
    return h;
}

static bool hash_is_set(struct own_hash h)
{
    return memcmp(&h, &(struct own_hash){0}, sizeof(h)) != 0;
}

static _Atomic uint32_t *name_count(struct own_links *t, struct own_hash name)
{
    return &t->names[(name.bytes[0] * 256U + name.bytes[1]) % OWN_NAME_BUCKETS];
}

/* ------------------------------------------------------------------ nodes */

static int node_compare(const void *a, const void *b)
{
    const struct own_node *x = a, *y = b;
    return memcmp(&x->record.name, &y->record.name, sizeof(x->record.name));
}

static struct own_node *node_child(const struct own_node *dir, struct own_hash name)
{
    const struct own_node key = {.record.name = name};
    struct own_node *const *found = tfind(&key, &dir->children, node_compare);
    return found ? *found : NULL;
}

/* Enters a node into the directory that its record names. -EBADMSG: its name is taken. */
static int node_attach(struct own_links *t, struct own_node *node)
{
    struct own_node **at = tsearch(node, &t->nodes[node->record.parent]->children, node_compare);
    if (!at)
        return -ENOMEM;
    if (*at != node)
        return -EBADMSG;
    *name_count(t, node->record.name) += hash_is_set(node->record.target);
    t->generation++;
    return 0;
}

static void node_detach(struct own_links *t, const struct own_node *node)
{
    tdelete(node, &t->nodes[node->record.parent]->children, node_compare);
    *name_count(t, node->record.name) -= hash_is_set(node->record.target);
    t->generation++;
}

static bool slot_write(const struct own_links *t, uint32_t slot, const struct own_record *record)
{
    return pwrite(t->fd, record, sizeof(*record), (off_t)slot * (off_t)sizeof(*record)) ==
           (ssize_t)sizeof(*record);
}

/* Without memory, the slot is merely not used again. */
static void slot_recycle(struct own_links *t, uint32_t slot)
{
    t->nodes[slot] = NULL;
    if (zc_grow(t->free_slots, t->free_cap, t->n_free + 1))
        t->free_slots[t->n_free++] = slot;
}

/* Frees a detached node that has no children. */
static void node_erase(struct own_links *t, struct own_node *node)
{
    slot_write(t, node->slot, &(struct own_record){0}); /* needs no new page, so it cannot fail */
    slot_recycle(t, node->slot);
    free(node);
}

/* Returns NULL without memory. */
static struct own_node *node_create(struct own_links *t, struct own_record record)
{
    struct own_node *node = malloc(sizeof(*node));
    if (!node || (!t->n_free && (t->n == OWN_SLOTS_MAX || !zc_grow(t->nodes, t->cap, t->n + 1)))) {
        free(node);
        return NULL;
    }
    *node = (struct own_node){record, t->n_free ? t->free_slots[--t->n_free] : (uint32_t)t->n++};
    t->nodes[node->slot] = node;
    if (slot_write(t, node->slot, &record) && node_attach(t, node) == 0)
        return node;
    node_erase(t, node);
    return NULL;
}

/* Removes all nodes below `top`. */
static void node_clear(struct own_links *t, struct own_node *top)
{
    for (struct own_node *node = top; top->children;) {
        while (node->children)
            node = *(struct own_node **)node->children;
        struct own_node *parent = t->nodes[node->record.parent];
        node_detach(t, node);
        node_erase(t, node);
        node = parent;
    }
}

/* Removes a node if it has no children, and then each directory that has become empty. */
static void node_prune(struct own_links *t, struct own_node *node)
{
    while (node->slot && !node->children) {
        struct own_node *parent = t->nodes[node->record.parent];
        node_detach(t, node);
        node_erase(t, node);
        node = parent;
    }
}

/* ------------------------------------------------------------------ paths */

/* Returns the directory that contains `path`, and the last component in *name. With `create`, it
 * adds missing directories, which replace links of the same name. */
static struct own_node *path_directory(struct own_links *t, const char *path, bool create,
                                       struct own_hash *name)
{
    struct own_node *dir = t->nodes[0];
    for (size_t n; dir; path += n + 1) {
        n = strcspn(path, "/");
        *name = hash_of(path, n);
        if (!path[n])
            break;
        struct own_node *child = node_child(dir, *name);
        if (create && child && hash_is_set(child->record.target)) {
            node_detach(t, child);
            node_erase(t, zc_steal_ptr(&child));
        }
        if (create && !child)
            child = node_create(t, (struct own_record){dir->slot, *name});
        dir = child;
    }
    return dir;
}

static struct own_node *path_find(struct own_links *t, const char *path)
{
    struct own_hash name;
    struct own_node *dir = t->nodes[0]->children ? path_directory(t, path, false, &name) : NULL;
    return dir ? node_child(dir, name) : NULL;
}

static void path_remove(struct own_links *t, const char *path)
{
    struct own_node *node = path_find(t, path);
    if (!node)
        return;
    node_clear(t, node);
    node_prune(t, node);
}

static void path_warn(const char *path)
{
    zc_warn("out of memory: the symbolic links at /%s no longer count as created by this mount",
            path);
}

static void path_add(struct own_links *t, const char *path, struct own_hash target)
{
    struct own_hash name;
    struct own_node *dir = path_directory(t, path, true, &name);
    if (!dir || !node_create(t, (struct own_record){dir->slot, name, target}))
        path_warn(path);
}

/* Moves a node to a path that is free. */
static void path_move(struct own_links *t, struct own_node *node, const char *to)
{
    struct own_hash name;
    struct own_node *old_dir = t->nodes[node->record.parent];
    struct own_node *dir = path_directory(t, to, true, &name);
    node_detach(t, node);
    if (dir)
        node->record = (struct own_record){dir->slot, name, node->record.target};
    if (!dir || !slot_write(t, node->slot, &node->record) || node_attach(t, node) < 0) {
        node_clear(t, node);
        node_erase(t, node);
        path_warn(to);
    }
    node_prune(t, old_dir);
}

/* ------------------------------------------------------------------ changes and queries */

void own_links_add(struct own_links *t, const char *path, const char *target)
{
    pthread_mutex_lock(&t->lock);
    path_remove(t, path);
    path_add(t, path, hash_of(target, strlen(target)));
    pthread_mutex_unlock(&t->lock);
}

void own_links_remove(struct own_links *t, const char *path)
{
    pthread_mutex_lock(&t->lock);
    path_remove(t, path);
    pthread_mutex_unlock(&t->lock);
}

void own_links_copy(struct own_links *t, const char *from, const char *to)
{
    pthread_mutex_lock(&t->lock);
    path_remove(t, to);
    const struct own_node *node = path_find(t, from);
    if (node && hash_is_set(node->record.target))
        path_add(t, to, node->record.target);
    pthread_mutex_unlock(&t->lock);
}

void own_links_move(struct own_links *t, const char *from, const char *to)
{
    pthread_mutex_lock(&t->lock);
    path_remove(t, to);
    struct own_node *node = path_find(t, from);
    if (node)
        path_move(t, node, to);
    pthread_mutex_unlock(&t->lock);
}

bool own_links_has(struct own_links *t, const char *path, const char *target)
{
    pthread_mutex_lock(&t->lock);
    const struct own_node *node = path_find(t, path);
    const struct own_hash recorded = node ? node->record.target : (struct own_hash){0};
    pthread_mutex_unlock(&t->lock);
    if (!hash_is_set(recorded))
        return false;
    const struct own_hash actual = hash_of(target, strlen(target));
    return memcmp(&recorded, &actual, sizeof(actual)) == 0;
}

bool own_links_may_have_name(struct own_links *t, const char *name)
{
    return *name_count(t, hash_of(name, strlen(name))) != 0;
}

uint64_t own_links_generation(const struct own_links *t)
{
    return t->generation;
}

/* ------------------------------------------------------------------ the file */

/* Creates the nodes of the file's records, without attaching them. */
static int file_read(struct own_links *t, size_t slots)
{
    struct own_record page[128];
    for (size_t slot = 0; slot < slots; slot++) {
        size_t i = slot % ZC_ARRAY_SIZE(page);
        size_t bytes = ZC_MIN(slots - slot, ZC_ARRAY_SIZE(page)) * sizeof(*page);
        if (i == 0 && pread(t->fd, page, bytes, (off_t)(slot * sizeof(*page))) != (ssize_t)bytes)
            return -EBADMSG;
        if (slot == 0)
            continue;
        t->n = slot + 1;
        if (!hash_is_set(page[i].name)) {
            slot_recycle(t, (uint32_t)slot);
            continue;
        }
        t->nodes[slot] = malloc(sizeof(struct own_node));
        if (!t->nodes[slot])
            return -ENOMEM;
        *t->nodes[slot] = (struct own_node){page[i], (uint32_t)slot};
    }
    return 0;
}

/* Returns true if a chain of directories leads from the root to the node. */
static bool file_reaches(const struct own_links *t, const struct own_node *node)
{
    for (unsigned depth = 0; node->slot && depth < OWN_DEPTH_MAX; depth++) {
        node = node->record.parent < t->n ? t->nodes[node->record.parent] : NULL;
        if (!node || hash_is_set(node->record.target))
            return false;
    }
    return node->slot == 0;
}

static int file_load(struct own_links *t)
{
    struct stat st;
    if (t->fd < 0 || fstat(t->fd, &st) < 0)
        return -errno;
    size_t slots = (size_t)st.st_size / sizeof(struct own_record);
    if (slots > OWN_SLOTS_MAX || slots * sizeof(struct own_record) != (size_t)st.st_size)
        return -EBADMSG;
    if (!zc_grow(t->nodes, t->cap, slots + 1))
        return -ENOMEM;
    t->nodes[t->n++] = calloc(1, sizeof(struct own_node));
    int r = t->nodes[0] ? file_read(t, slots) : -ENOMEM;
    for (size_t slot = 1; r == 0 && slot < t->n; slot++) {
        if (t->nodes[slot])
            r = file_reaches(t, t->nodes[slot]) ? node_attach(t, t->nodes[slot]) : -EBADMSG;
    }
    return r;
}

int own_links_open(int fd, struct own_links **out)
{
    zc_autoclose int inherited = fd;
    struct own_links *t = calloc(1, sizeof(*t));
    if (!t)
        return -ENOMEM;
    pthread_mutex_init(&t->lock, NULL);
    t->fd = fd >= 0 ? zc_steal_fd(&inherited) : memfd_create("zcache-links", MFD_CLOEXEC);
    int r = file_load(t);
    if (r < 0)
        own_links_close(t);
    else
        *out = t;
    return r;
}

int own_links_fd(const struct own_links *t)
{
    return t->fd;
}

static void node_keep(void *node)
{
}

void own_links_close(struct own_links *t)
{
    if (!t)
        return;
    for (size_t slot = 0; slot < t->n; slot++) {
        if (t->nodes[slot])
            tdestroy(t->nodes[slot]->children, node_keep);
        free(t->nodes[slot]);
    }
    if (t->fd >= 0)
        close(t->fd);
    pthread_mutex_destroy(&t->lock);
    free(t->nodes);
    free(t->free_slots);
    free(t);
}
