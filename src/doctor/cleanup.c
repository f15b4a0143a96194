/* SPDX-License-Identifier: Apache-2.0 */
/* The removal of the scratch directory. It works from the store's listings, so it also finds what
 * failed operations have left. */
#include "doctor/internal.h"

#include "backend/layers/layers.h"

#include <errno.h>

#define CLEANUP_PAGES 100
#define CLEANUP_DEPTH 4 /* more than the checks create */

/* A refusal does not stop the removal of the other entries; the final lookup reports it. */
static int cleanup_remove(struct thorough *t, const char *path, enum zc_kind kind,
                          struct zc_error *err)
{
    /* A marker is deleted even if the store still lists removed subdirectories. */
    const struct zc_req req = {
        .op = ZC_OP_REMOVE, .path = path, .kind = kind, .keep = ZC_KEEP_BYTES};
    int r = store_request(t->reader.daemon.be, req, NULL, err);
    return zc_error_is_retryable(r) ? r : 0;
}

static int cleanup_file(struct thorough *t, const void *items, size_t i, struct zc_error *err)
{
    const struct listing_entry *e = (const struct listing_entry *)items + i;
    return e->kind == ZC_KIND_FILE ? cleanup_remove(t, e->path, e->kind, err) : 0;
}

static int cleanup_tree(struct thorough *t, const char *dir, unsigned depth)
{
    auto_listing entries = {0};
    int r = store_list(t->reader.daemon.be, dir, 0, CLEANUP_PAGES, &entries, &t->text);
    if (r < 0)
        return r == -ENOENT ? 0 : r;
    r = check_each(t, entries.at, entries.n, cleanup_file);
    for (size_t i = 0; i < entries.n && r == 0 && depth > 0; i++) {
        if (entries.at[i].kind == ZC_KIND_DIR)
            r = cleanup_tree(t, entries.at[i].path, depth - 1);
    }
    return r < 0 ? r : cleanup_remove(t, dir, ZC_KIND_DIR, &t->text);
}

static void cleanup_note_kind(struct zc_req *req)
{
    *(enum zc_kind *)req->user = req->result.attr.kind;
}

static int cleanup_verify(struct thorough *t)
{
    enum zc_kind kind = ZC_KIND_DIR;
    const struct zc_req req = {.op = ZC_OP_STAT, .path = t->d->scratch, .user = &kind};
    int r = store_request(t->reader.daemon.be, req, cleanup_note_kind, &t->text);
    if (r == 0 && kind == ZC_KIND_FILE) { /* the store has turned the marker into a file */
        cleanup_remove(t, req.path, kind, NULL);
        r = store_request(t->reader.daemon.be, req, NULL, &t->text);
    }
    if (r == 0)
        return check_failed(t, "the store has refused or ignored a deletion");
    return r == -ENOENT ? 0 : r;
}

void cleanup_scratch(struct thorough *t)
{
    struct zc_doctor *d = t->d;
    struct zc_error retained = {0};
    char text[sizeof(retained.text) + 500];
    struct zc_doc_step step = {.name = "clean-up", .text = text};
    const char *url = t->reader.daemon.be->url;
    int64_t start = zc_now_ns();
    int r = cleanup_tree(t, d->scratch, CLEANUP_DEPTH);
    if (r == 0 && t->store)
        d->store.purge(t->store, d->scratch, &retained);
    if (r == 0)
        r = cleanup_verify(t);
    step.ms = zc_doc_ms(start);
    /* Some stores show a directory for as long as it has old versions. */
    if (retained.code == -ENOTEMPTY || (retained.code && r == 0)) {
        snprintf(text, sizeof(text), "%.300s/%s: %s", url, d->scratch, retained.text);
        step.result = ZC_DOC_WARNING;
        step.fix = "delete them with other credentials, or when their retention period has ended";
    } else if (r < 0) {
        snprintf(text, sizeof(text), "%.300s/%s remains: %s", url, d->scratch, t->text.text);
        step.result = ZC_DOC_FAILED;
        step.fix = "delete that directory with the store's own tools";
    } else {
        snprintf(text, sizeof(text), "removed %s", d->scratch);
    }
    step.consequence = "test data takes space in the store";
    zc_doc_group(d, "clean-up");
    zc_doc_report(d, step);
}
