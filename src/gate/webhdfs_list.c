/* SPDX-License-Identifier: Apache-2.0 */
/* GETFILESTATUS, listings as a whole and in pages, and GETCONTENTSUMMARY. */
#include "gate/webhdfs.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define LIST_PAGE 1000 /* names, as HDFS has it */
#define LIST_PIECE ZC_MIB

int webhdfs_status(struct gate_req *r)
{
    struct webhdfs_names names = {0};
    struct zc_node node;
    struct zc_buf b = {0};
    int e = webhdfs_find(r, 0, &node);
    if (e < 0)
        return e;
    zc_buf_adds(&b, "{\"FileStatus\":");
    webhdfs_json_status(r, &b, &names, "", &node);
    zc_buf_addc(&b, '}');
    webhdfs_answer(r, &b);
    return 0;
}

/* ------------------------------------------------------------------ listings */

struct webhdfs_page {
    const char *after; /* the last name of the page before, with a '/' if it is a folder; or "" */
    unsigned most;     /* 0: all */
    bool more;
};

/* Was the entry on an earlier page? Names are in the order of S3's keys, where a folder ends with '/'. */
static bool list_is_before(const char *name, const struct zc_node *node, const char *after)
{
    char key[ZC_NAME_BYTES + 1];
    snprintf(key, sizeof(key), "%s%s", name, node->kind == ZC_KIND_DIR ? "/" : "");
    return strcmp(key, after) <= 0;
}

/* A walk through a folder, from one piece of the answer to the next. */
struct webhdfs_walk {
    struct gate_req *r;
    struct zc_dirh *dh;
    struct webhdfs_names names;
    uint64_t at;
    unsigned n; /* names so far */
};

/* Adds names. 1: there are more, and the piece is full; 0: these were the last ones. */
static int list_entries(struct webhdfs_walk *w, struct webhdfs_page *p, struct zc_buf *b)
{
    struct zc_node node;
    char name[ZC_NAME_BYTES];
    int e;
    for (; (e = gate_readdir(w->dh, w->at, name, &node)) == 1 && !b->failed; w->at++) {
        if (!*name || node.link || (*p->after && list_is_before(name, &node, p->after)))
            continue;
        p->more = p->most && w->n == p->most;
        if (p->more)
            break;
        if (!p->most && b->len > LIST_PIECE)
            return 1;
        zc_buf_adds(b, w->n++ ? "," : "");
        webhdfs_sure(w->r, &node);
        webhdfs_json_status(w->r, b, &w->names, name, &node);
    }
    return e < 0 ? e : b->failed ? -ENOMEM : 0;
}

#define LIST_BEGIN "{\"FileStatuses\":{\"FileStatus\":["
#define LIST_END "]}}"

static int list_open(struct gate_req *r, const struct zc_node *dir, const char *after,
                     struct webhdfs_walk *w)
{
    zc_autobuf struct zc_buf key = {0};
    *w = (struct webhdfs_walk){.r = r};
    if (!gate_key_may(r->user, dir, R_OK | X_OK))
        return -EACCES;
    int e = gate_opendir(r->g->cfg.vfs, dir->id, &w->dh);
    if (e == 0)
        w->at = gate_seek(w->dh, after, &key);
    return e;
}

/* Of a file: its own status. */
static void list_file(struct gate_req *r, const struct zc_node *node, struct zc_buf *b)
{
    struct webhdfs_names names = {0};
    webhdfs_json_status(r, b, &names, "", node);
}

static int list_page(struct gate_req *r, const struct zc_node *node, struct webhdfs_page *p,
                     struct zc_buf *b)
{
    struct webhdfs_walk w;
    int e = 0;
    zc_buf_adds(b, LIST_BEGIN);
    if (node->kind != ZC_KIND_DIR) {
        if (!*p->after)
            list_file(r, node, b);
    } else if ((e = list_open(r, node, p->after, &w)) == 0) {
        e = list_entries(&w, p, b);
        gate_closedir(r->g, w.dh, p->more);
    }
    zc_buf_adds(b, LIST_END);
    return e;
}

/* ------------------------------------------------------------------ a folder as a whole */

static int list_more(void *arg, struct zc_buf *piece)
{
    struct webhdfs_page all = {.after = ""};
    int e = list_entries(arg, &all, piece);
    if (e == 0)
        zc_buf_adds(piece, LIST_END);
    return e;
}

static void list_free(void *arg)
{
    struct webhdfs_walk *w = arg;
    zc_vfs_closedir(w->dh);
    free(w);
}

/* What does not fit into one piece is sent while it is read: a folder may have millions of names. */
static int list_folder(struct gate_req *r, const struct zc_node *node, struct zc_buf *b)
{
    struct webhdfs_walk *w = malloc(sizeof(*w));
    int e = w ? list_open(r, node, "", w) : -ENOMEM;
    if (e < 0) {
        free(w);
        return e;
    }
    e = list_more(w, b);
    if (e == 1) {
        e = zc_server_pages(r->q, 200, b, list_more, list_free, w);
        if (webhdfs_type(r))
            zc_server_header(r->q, "Content-Type", webhdfs_type(r));
        return e;
    }
    list_free(w);
    if (e == 0)
        webhdfs_answer(r, b);
    return e;
}

int webhdfs_list(struct gate_req *r)
{
    struct zc_node node;
    zc_autobuf struct zc_buf b = {0};
    int e = webhdfs_find(r, 0, &node);
    zc_buf_adds(&b, LIST_BEGIN);
    if (e < 0 || node.kind == ZC_KIND_DIR)
        return e < 0 ? e : list_folder(r, &node, &b);
    list_file(r, &node, &b);
    zc_buf_adds(&b, LIST_END);
    webhdfs_answer(r, &b);
    return 0;
}

/* startAfter is a name alone. One that has gone meanwhile counts as a file, so no name is left out. */
static char *list_after(struct gate_req *r, const struct zc_node *dir, const char *name)
{
    struct zc_node node;
    char *after;
    bool folder =
        *name && gate_lookup(r, dir->id, name, false, &node) == 0 && node.kind == ZC_KIND_DIR;
    return asprintf(&after, "%s%s", name, folder ? "/" : "") < 0 ? NULL : after;
}

int webhdfs_list_batch(struct gate_req *r)
{
    struct webhdfs_page page = {.most = LIST_PAGE};
    const char *start = gate_target_get(&r->target, "startafter");
    struct zc_node node;
    struct zc_buf b = {0};
    int e = webhdfs_find(r, 0, &node);
    if (e < 0)
        return e;
    zc_autofree char *after = list_after(r, &node, start ? start : "");
    if (!after)
        return -ENOMEM;
    page.after = after;
    zc_buf_adds(&b, "{\"DirectoryListing\":{\"partialListing\":");
    e = list_page(r, &node, &page, &b);
    /* Clients only look whether anything remains. */
    zc_buf_addf(&b, ",\"remainingEntries\":%d}}", page.more);
    if (e == 0)
        webhdfs_answer(r, &b);
    else
        zc_buf_free(&b);
    return e;
}

/* ------------------------------------------------------------------ summaries */

struct webhdfs_summary {
    uint64_t folders, files, bytes;
};

static int summary_dir(struct gate_req *r, const struct zc_node *dir, struct webhdfs_summary *s)
{
    struct zc_dirh *dh;
    struct zc_node node;
    char name[ZC_NAME_BYTES];
    s->folders++;
    if (!gate_key_may(r->user, dir, R_OK | X_OK))
        return -EACCES;
    int e = gate_opendir(r->g->cfg.vfs, dir->id, &dh);
    if (e < 0)
        return e == -ENOENT || e == -ESTALE ? 0 : e; /* it has just gone */
    for (uint64_t at = 0; (e = gate_readdir(dh, at, name, &node)) == 1; at++) {
        if (!*name || node.link)
            continue;
        if (node.kind == ZC_KIND_DIR) {
            e = summary_dir(r, &node, s);
            if (e < 0)
                break;
            continue;
        }
        webhdfs_sure(r, &node);
        s->files++;
        s->bytes += node.size;
    }
    zc_vfs_closedir(dh);
    return e;
}

int webhdfs_summary(struct gate_req *r)
{
    struct webhdfs_summary s = {0};
    struct zc_node node;
    struct zc_buf b = {0};
    int e = webhdfs_find(r, 0, &node);
    if (e == 0 && node.kind == ZC_KIND_DIR)
        e = summary_dir(r, &node, &s);
    else if (e == 0)
        s = (struct webhdfs_summary){.files = 1, .bytes = node.size};
    if (e < 0)
        return e;
    zc_buf_addf(&b,
                "{\"ContentSummary\":{\"directoryCount\":%" PRIu64 ",\"fileCount\":%" PRIu64
                ",\"length\":%" PRIu64 ",\"quota\":-1,\"spaceConsumed\":%" PRIu64
                ",\"spaceQuota\":-1,\"typeQuota\":{}}}",
                s.folders, s.files, s.bytes, s.bytes);
    webhdfs_answer(r, &b);
    return 0;
}
