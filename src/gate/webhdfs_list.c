/* SPDX-License-Identifier: Apache-2.0 */
/* GETFILESTATUS, listings as a whole and in pages, and GETCONTENTSUMMARY. */
#include "gate/webhdfs.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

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
    return webhdfs_answer(r, &b);
}

/* ------------------------------------------------------------------ listings */

#define LIST_BEGIN "{\"FileStatuses\":{\"FileStatus\":["

/* A walk through a folder, from one piece of the answer to the next. */
struct webhdfs_walk {
    struct zc_gate *g;
    struct gate_req *r; /* ends before the walk is freed */
    struct gate_dir d;
    struct webhdfs_names names;
    char after[ZC_NAME_BYTES + 1]; /* the last name of the page before, as list_key has it; or "" */
    bool page, more;               /* more: another page follows */
    unsigned n;                    /* names so far */
};

/* Names are in the order of S3's keys, where a folder ends with '/'. */
static void list_key(char key[ZC_NAME_BYTES + 1], const char *name, bool folder)
{
    snprintf(key, ZC_NAME_BYTES + 1, "%.*s%s", ZC_NAME_BYTES - 1, name, folder ? "/" : "");
}

static void list_end(struct zc_buf *b, bool page, bool more)
{
    zc_buf_adds(b, "]}}");
    if (page) /* clients only look whether anything remains */
        zc_buf_addf(b, ",\"remainingEntries\":%d}}", more);
}

/* Adds names. 1: there are more, and the piece is full; 0: these were the last ones. */
static int list_more(void *arg, struct zc_buf *b)
{
    struct webhdfs_walk *w = arg;
    char key[ZC_NAME_BYTES + 1];
    int e;
    while ((e = gate_readdir(&w->d)) == 1 && !b->failed) {
        list_key(key, w->d.name, w->d.node.kind == ZC_KIND_DIR);
        if (w->d.node.link || strcmp(key, w->after) <= 0)
            continue;
        w->more = w->page && w->n == LIST_PAGE;
        if (w->more)
            break;
        zc_buf_adds(b, w->n++ ? "," : "");
        webhdfs_sure(w->r, &w->d.node);
        webhdfs_json_status(w->r, b, &w->names, w->d.name, &w->d.node);
        if (b->len > LIST_PIECE)
            return 1;
    }
    list_end(b, w->page, w->more);
    return e < 0 ? e : b->failed ? -ENOMEM : 0;
}

static void list_free(void *arg)
{
    struct webhdfs_walk *w = arg;
    gate_closedir(w->g, &w->d, w->more);
    free(w);
}

/* What does not fit into one piece is sent while it is read: a folder may have millions of names. */
static int list_folder(struct gate_req *r, const struct zc_node *dir, bool page, const char *after,
                       struct zc_buf *b)
{
    struct zc_node node;
    zc_autobuf struct zc_buf key = {0};
    struct webhdfs_walk *w = malloc(sizeof(*w));
    if (!w)
        return -ENOMEM;
    *w = (struct webhdfs_walk){.g = r->g, .r = r, .page = page};
    int e = gate_opendir(r, dir, &w->d);
    if (e < 0) {
        free(w);
        return e;
    }
    /* A name that has gone meanwhile counts as a file, so that none is left out. */
    list_key(w->after, after,
             *after && gate_lookup(r, dir->id, after, false, &node) == 0 &&
                 node.kind == ZC_KIND_DIR);
    w->d.at = gate_seek(w->d.dh, w->after, &key);
    e = list_more(w, b);
    if (e != 1) {
        list_free(w);
        return e < 0 ? e : webhdfs_answer(r, b);
    }
    e = zc_server_pages(r->q, 200, b, list_more, list_free, w);
    if (webhdfs_type(r))
        zc_server_header(r->q, "Content-Type", webhdfs_type(r));
    return e;
}

/* LISTSTATUS, and LISTSTATUS_BATCH for a page. That of a file has the file itself. */
int webhdfs_list(struct gate_req *r)
{
    struct webhdfs_names names = {0};
    struct zc_node node;
    zc_autobuf struct zc_buf b = {0};
    bool page = strcasecmp(gate_param(r, "op"), "LISTSTATUS_BATCH") == 0;
    const char *after = page ? gate_param(r, "startafter") : "";
    int e = webhdfs_find(r, 0, &node);
    if (e < 0)
        return e;
    zc_buf_adds(&b, page ? "{\"DirectoryListing\":{\"partialListing\":" LIST_BEGIN : LIST_BEGIN);
    if (node.kind == ZC_KIND_DIR)
        return list_folder(r, &node, page, after, &b);
    if (!*after)
        webhdfs_json_status(r, &b, &names, "", &node);
    list_end(&b, page, false);
    return webhdfs_answer(r, &b);
}

/* ------------------------------------------------------------------ summaries */

struct webhdfs_summary {
    uint64_t folders, files, bytes;
};

static int summary_add(struct gate_req *r, struct zc_node *node, struct webhdfs_summary *s)
{
    struct gate_dir d;
    if (node->kind != ZC_KIND_DIR) {
        webhdfs_sure(r, node);
        s->files++;
        s->bytes += node->size;
        return 0;
    }
    s->folders++;
    int e = gate_opendir(r, node, &d);
    if (e < 0)
        return e == -ENOENT || e == -ESTALE ? 0 : e; /* it has just gone */
    while (e == 0 && (e = gate_readdir(&d)) == 1)
        e = d.node.link ? 0 : summary_add(r, &d.node, s);
    gate_closedir(r->g, &d, false);
    return e;
}

int webhdfs_summary(struct gate_req *r)
{
    struct webhdfs_summary s = {0};
    struct zc_node node;
    struct zc_buf b = {0};
    int e = webhdfs_find(r, 0, &node);
    if (e == 0)
        e = summary_add(r, &node, &s);
    if (e < 0)
        return e;
    zc_buf_addf(&b,
                "{\"ContentSummary\":{\"directoryCount\":%" PRIu64 ",\"fileCount\":%" PRIu64
                ",\"length\":%" PRIu64 ",\"quota\":-1,\"spaceConsumed\":%" PRIu64
                ",\"spaceQuota\":-1,\"typeQuota\":{}}}",
                s.folders, s.files, s.bytes, s.bytes);
    return webhdfs_answer(r, &b);
}
