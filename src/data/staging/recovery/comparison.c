/* SPDX-License-Identifier: Apache-2.0 */
/* The comparison of a fragment with the store, which shows whether a later change has superseded it. */
#include "data/staging/recovery/comparison.h"

#include "base/text.h"
#include "data/staging/file.h"
#include "data/staging/policy/series.h"
#include "data/staging/policy/temp_names.h"

#include <errno.h>
#include <string.h>

#define COMPARISON_INTERVAL_MAX_NS (1800 * ZC_NS_PER_S)

struct fragment_facts fragment_facts_of(const struct zc_staged *f)
{
    zc_assert_locked(&f->lock);
    struct fragment_facts facts = {.written_ns = f->time.written_ns,
                                   .base_known = f->precondition.base.known,
                                   .inherited = f->inherited,
                                   .directory_seen = f->diagnosis.directory[DIRECTORY_SEEN],
                                   .directory_changed = atomic_load(&f->fragment.directory_changed),
                                   .directory_renamed = f->diagnosis.directory[DIRECTORY_RENAMED]};
    memcpy(facts.mark, f->precondition.mark, sizeof(facts.mark));
    return facts;
}

/* A file with another number may be another shard or run, so it counts only for an earlier mount's
 * temporary file, which no application reads. */
bool fragment_yields_to(const char *path, bool inherited, const char *saved)
{
    size_t parent_len = stage_parent_len(path);
    if (stage_parent_len(saved) != parent_len || strncmp(saved, path, parent_len) != 0)
        return false;
    zc_autofree char *final = stage_final_path(path);
    if (strcmp(saved, path) == 0 || (final && strcmp(saved, final) == 0))
        return true;
    return inherited && zc_staged_is_temporary(path) &&
           (stage_is_nameless(path) || (final && order_series(saved) == order_series(final)));
}

bool fragment_is_below(const char *path, const char *dir)
{
    size_t n = strlen(dir);
    return n == 0 || (strncmp(path, dir, n) == 0 && path[n] == '/');
}

int64_t comparison_next_interval(int64_t interval_ns)
{
    return ZC_MIN(2 * interval_ns, COMPARISON_INTERVAL_MAX_NS);
}

/* ------------------------------------------------------------------ requests */

static int comparison_request(struct comparison *c, struct zc_req *req,
                              void (*seen)(struct zc_req *))
{
    req->deadline_ns = c->deadline_ns;
    req->user = c;
    return zc_backend_wait(c->be, req, seen);
}

static void comparison_saw_file(struct zc_req *req)
{
    struct comparison *c = req->user;
    const struct zc_result *found = &req->result;
    c->stored = found->attr;
    c->stored.version = NULL;
    c->same = found->same || strcmp(found->attr.version, c->base) == 0;
    c->own = found->mark && strncmp(found->mark, c->facts.mark, ZC_MARK_TOKEN) == 0;
    /* From here on, the time is that of the store's clock, as far as that is known. */
    c->facts.written_ns += ZC_MAX(found->clock_lead_ns, (int64_t)0);
}

int comparison_look(struct comparison *c)
{
    struct zc_req req = {.op = ZC_OP_LOOK, .path = c->path, .version = *c->base ? c->base : NULL};
    return comparison_request(c, &req, comparison_saw_file);
}

static void comparison_saw_page(struct zc_req *req)
{
    struct comparison *c = req->user;
    for (size_t i = 0; i < req->result.n && !c->succeeded; i++) {
        const struct zc_entry *e = &req->result.entries[i];
        if (e->attr.kind != ZC_KIND_FILE || e->attr.mtime_ns <= c->facts.written_ns)
            continue;
        zc_autofree char *path =
            zc_text_format("%.*s%s", (int)stage_parent_len(c->path), c->path, e->name);
        c->succeeded = path && strcmp(path, c->path) != 0 &&
                       fragment_yields_to(c->path, c->facts.inherited, path);
    }
}

static void comparison_saw_marker(struct zc_req *req)
{
    struct comparison *c = req->user;
    c->marker_found = req->result.attr.version[0];
}

static void comparison_find_marker(struct comparison *c)
{
    zc_autofree char *marker = strndup(c->path, stage_parent_len(c->path));
    if (marker)
        comparison_request(c, &(struct zc_req){.op = ZC_OP_LOOK, .path = marker},
                           comparison_saw_marker);
}

/* The base comes from the metadata cache, so it may have been outdated from the start. */
bool comparison_found_later_save(const struct comparison *c)
{
    if (c->own)
        return false;
    if (!c->facts.base_known)
        return c->stored.mtime_ns > c->facts.written_ns;
    /* Stores with marks date each upload, in whole seconds. In others a rename keeps an old time. */
    return !c->same &&
           (!c->be->traits.marks || c->stored.mtime_ns > c->facts.written_ns - ZC_NS_PER_S);
}

const char *comparison_run(struct comparison *c)
{
    int r = comparison_look(c);
    bool missing = r == -ENOENT || r == -ENOTDIR;
    if (r < 0 && (!missing || c->facts.directory_renamed))
        return NULL;
    if (r == 0 && comparison_found_later_save(c))
        return SUPERSEDED_BY_SAVE;
    if (missing && c->facts.base_known && *c->base)
        return "the deletion of the file";

    size_t parent_len = stage_parent_len(c->path);
    zc_autofree char *parent = strndup(c->path, parent_len ? parent_len - 1 : 0);
    if (!parent)
        return NULL;
    if (missing && *parent) {
        bool seen = c->be->traits.directories || c->facts.directory_seen;
        r = comparison_request(c, &(struct zc_req){.op = ZC_OP_STAT, .path = parent}, NULL);
        if (r == 0 && !seen)
            comparison_find_marker(c);
        if ((r == -ENOENT || r == -ENOTDIR) && (seen || c->facts.directory_changed))
            return "the removal of its directory";
    }
    /* The first page bounds the cost in a large directory. */
    if (zc_staged_is_temporary(c->path))
        comparison_request(c, &(struct zc_req){.op = ZC_OP_LIST, .path = parent},
                           comparison_saw_page);
    return c->succeeded ? SUPERSEDED_BY_SAVE : NULL;
}
