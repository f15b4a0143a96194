/* SPDX-License-Identifier: Apache-2.0 */
/* Change notices: merging, size limiting, encoding and decoding. notice.h describes the format. */
#include "cluster/peer/notice/notice.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static const char notice_letters[ZC_CHANGED_N] = {
    [ZC_CHANGED_NAME] = 'n', [ZC_CHANGED_DIRECTORY] = 'f', [ZC_CHANGED_TREE] = 't'};

/* Returns the length of the prefix of `path` that is its parent directory. */
static size_t notice_parent(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash ? (size_t)(slash - path) : 0;
}

static bool notice_below(const char *path, const char *dir)
{
    size_t n = strlen(dir);
    return n == 0 || (strncmp(path, dir, n) == 0 && path[n] == '/');
}

bool peer_notice_is_mtime(const struct zc_peer_change *c)
{
    return strcmp(c->source, PEER_NOTICE_MTIME) == 0;
}

bool peer_notice_is_attrs(const struct zc_peer_change *c)
{
    return strcmp(c->source, PEER_NOTICE_ATTRS) == 0;
}

bool peer_notice_is_extra(const struct zc_peer_change *c)
{
    return strchr(c->source, '\n') != NULL;
}

bool peer_notice_dir_record(const struct zc_peer_change *c, struct zc_dir_record *out)
{
    return peer_notice_is_mtime(c) && zc_shared_mtimes_parse_dir(c->path, out);
}

/* If `c` is a directory's time and the notice has another for that directory, keeps the later one
 * in its place and returns true. */
static bool notice_merge_dir_record(struct peer_notice *n, const struct zc_peer_change *c)
{
    struct zc_dir_record added, known;
    if (!peer_notice_dir_record(c, &added))
        return false;
    for (unsigned i = 0; i < n->n; i++) {
        const struct zc_peer_change *other = &n->of[i];
        /* The text begins with the key, so most records need no parsing. */
        if (strncmp(other->path, c->path, 2 * sizeof(added.key)) != 0 ||
            !peer_notice_dir_record(other, &known))
            continue;
        if (added.sequence > known.sequence)
            memcpy((char *)other->path, c->path, ZC_MTIME_RECORD_CHARS);
        return true;
    }
    return false;
}

/* Returns true if change `a` makes change `b` redundant. A rename record never does, because the
 * same rename can happen twice. */
static bool notice_covers(const struct zc_peer_change *a, const struct zc_peer_change *b)
{
    bool same = strcmp(a->path, b->path) == 0;
    if (strcmp(a->source, b->source) != 0 || peer_notice_is_extra(a))
        return false;
    if (a->what == ZC_CHANGED_TREE)
        return notice_below(b->path, a->path) || (same && b->what != ZC_CHANGED_NAME);
    if (a->what == b->what)
        return same;
    return a->what == ZC_CHANGED_DIRECTORY && b->what == ZC_CHANGED_NAME &&
           notice_below(b->path, a->path) && notice_parent(b->path) == strlen(a->path);
}

/* Returns a change that owns its strings, for the first n bytes of `path`. Its source is NULL if
 * memory is exhausted. */
static struct zc_peer_change notice_copy(const char *source, const char *path, size_t n,
                                         enum zc_changed what)
{
    size_t head = strlen(source) + 1;
    char *text = malloc(head + n + 1);
    if (!text)
        return (struct zc_peer_change){0};
    memcpy(text, source, head);
    memcpy(text + head, path, n);
    text[head + n] = '\0';
    return (struct zc_peer_change){.source = text, .path = text + head, .what = what};
}

/* Takes ownership of a result of notice_copy. */
static void notice_append(struct peer_notice *to, struct zc_peer_change c)
{
    if (c.source && zc_grow(to->of, to->cap, to->n + 1))
        to->of[to->n++] = c;
    else
        free((char *)c.source);
}

/* Adds a change for the first n bytes of `path`, unless an existing change covers it. */
static void notice_put(struct peer_notice *to, const char *source, const char *path, size_t n,
                       enum zc_changed what)
{
    const struct zc_peer_change c = notice_copy(source, path, n, what);
    for (unsigned i = 0; c.source && i < to->n; i++) {
        if (notice_covers(&to->of[i], &c)) {
            free((char *)c.source);
            return;
        }
    }
    notice_append(to, c);
}

/* Returns the number of components in the path. */
static unsigned notice_depth(const char *path)
{
    unsigned depth = path[0] != '\0';
    for (; *path; path++)
        depth += *path == '/';
    return depth;
}

/* Makes the notice coarser: replaces each changed name by its parent directory, and drops extra
 * records. If `depth` is not 0, each path of that depth is replaced by the whole tree of its
 * parent. */
static void notice_coarsen(struct peer_notice *n, unsigned depth)
{
    struct peer_notice old = *n;
    bool drops_attrs = false;
    *n = (struct peer_notice){0};
    for (unsigned i = 0; i < old.n; i++) {
        const struct zc_peer_change *c = &old.of[i];
        drops_attrs |= peer_notice_is_attrs(c);
        if (peer_notice_is_extra(c))
            continue;
        bool name = c->what == ZC_CHANGED_NAME, deep = depth && notice_depth(c->path) == depth;
        if (deep)
            notice_put(n, c->source, c->path, notice_parent(c->path), ZC_CHANGED_TREE);
        else if (name)
            notice_put(n, c->source, c->path, notice_parent(c->path), ZC_CHANGED_DIRECTORY);
        else
            notice_put(n, c->source, c->path, strlen(c->path), c->what);
    }
    if (drops_attrs)
        notice_put(n, PEER_NOTICE_ATTRS, "", 0, ZC_CHANGED_NAME);
    peer_notice_clear(&old);
}

/* Copies the times of the last PEER_NOTICE_DIRS directories of a notice. */
static struct peer_notice notice_dir_records(const struct peer_notice *n)
{
    struct peer_notice kept = {0};
    struct zc_dir_record record;
    unsigned first = n->n;
    for (unsigned found = 0; first > 0 && found < PEER_NOTICE_DIRS;)
        found += peer_notice_dir_record(&n->of[--first], &record);
    for (unsigned i = first; i < n->n; i++) {
        const struct zc_peer_change *c = &n->of[i];
        if (peer_notice_dir_record(c, &record))
            notice_append(&kept, notice_copy(c->source, c->path, strlen(c->path), c->what));
    }
    return kept;
}

static void notice_shorten(struct peer_notice *n)
{
    unsigned deepest = 0;
    /* The times come first, so that the receiver has them when it invalidates the directories. */
    struct peer_notice shorter = notice_dir_records(n);
    notice_coarsen(n, 0);
    for (unsigned i = 0; i < n->n; i++)
        deepest = ZC_MAX(deepest, notice_depth(n->of[i].path));
    for (; n->n > PEER_NOTICE_MAX / 2 && deepest; deepest--)
        notice_coarsen(n, deepest);
    for (unsigned i = 0; i < n->n; i++)
        notice_append(&shorter, n->of[i]);
    free(n->of);
    *n = shorter;
    n->shortened = n->n;
}

void peer_notice_add(struct peer_notice *n, const struct zc_peer_change *c)
{
    if (notice_merge_dir_record(n, c))
        return;
    if (n->n >= PEER_NOTICE_MAX && n->n >= 2 * n->shortened)
        notice_shorten(n);
    notice_put(n, c->source, c->path, strlen(c->path), c->what);
}

void peer_notice_clear(struct peer_notice *n)
{
    for (unsigned i = 0; i < n->n; i++)
        free((char *)n->of[i].source); /* the path shares this allocation */
    free(n->of);
    *n = (struct peer_notice){0};
}

/* ------------------------------------------------------------------ renames */

char *peer_notice_move(const char *identity, const char *from)
{
    char *text;
    if (strlen(identity) + 1 + strlen(from) >= PEER_PATH_MAX ||
        asprintf(&text, "%s\n%s", identity, from) < 0)
        return NULL;
    return text;
}

/* Returns true if the path is valid in a request: not empty, and without a leading or trailing
 * slash. */
static bool notice_path_ok(const char *path)
{
    size_t n = strlen(path);
    return n && path[0] != '/' && path[n - 1] != '/';
}

const char *peer_notice_moved(const struct zc_peer_change *c, char identity[PEER_PATH_MAX])
{
    const char *from = strchr(c->source, '\n');
    if (!from || c->what != ZC_CHANGED_NAME || !notice_path_ok(from + 1) ||
        !notice_path_ok(c->path) || from - c->source >= PEER_PATH_MAX)
        return NULL;
    memcpy(identity, c->source, (size_t)(from - c->source));
    identity[from - c->source] = '\0';
    return from + 1;
}

/* ------------------------------------------------------------------ the body */

void peer_notice_text(const struct peer_notice *n, struct zc_buf *b)
{
    const char *source = "";
    for (unsigned i = 0; i < n->n && i < PEER_NOTICE_MAX; i++) {
        const struct zc_peer_change *c = &n->of[i];
        bool same = strcmp(source, c->source) == 0;
        source = c->source;
        zc_buf_addc(b, notice_letters[c->what]);
        zc_buf_add(b, same ? "" : source, same ? 1 : strlen(source) + 1);
        zc_buf_add(b, c->path, strlen(c->path) + 1);
    }
}

void peer_notice_pop_text(struct peer_notice *n, struct zc_buf *b)
{
    peer_notice_text(n, b);
    if (n->n <= PEER_NOTICE_MAX) {
        peer_notice_clear(n);
        return;
    }
    for (unsigned i = 0; i < PEER_NOTICE_MAX; i++)
        free((char *)n->of[i].source);
    n->n -= PEER_NOTICE_MAX;
    memmove(n->of, n->of + PEER_NOTICE_MAX, n->n * sizeof(*n->of));
}

/* Returns the NUL-terminated string at *p and advances *p past it. Returns NULL if it is
 * unterminated or too long. */
static const char *notice_take(const char **p, const char *end)
{
    const char *text = *p, *nul = memchr(text, '\0', (size_t)(end - text));
    if (!nul || nul - text >= PEER_PATH_MAX)
        return NULL;
    *p = nul + 1;
    return text;
}

int peer_notice_read(struct peer_notice *n, const char *p, size_t size)
{
    const char *end = p + size, *source = "";
    for (unsigned i = 0; p < end; i++) {
        const char *letter = memchr(notice_letters, *p++, sizeof(notice_letters));
        const char *own = letter ? notice_take(&p, end) : NULL;
        const char *path = own ? notice_take(&p, end) : NULL;
        if (own && *own)
            source = own;
        if (!path || !*source || i == PEER_NOTICE_MAX)
            return -EBADMSG;
        peer_notice_add(
            n, &(struct zc_peer_change){.source = source,
                                        .path = path,
                                        .what = (enum zc_changed)(letter - notice_letters)});
    }
    return 0;
}
