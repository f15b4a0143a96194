/* SPDX-License-Identifier: Apache-2.0 */
/* The encoding and validation of requests and responses for shared listings. */
#include "cluster/peer/listing/listing_wire.h"

#include <endian.h>
#include <errno.h>
#include <limits.h>
#include <string.h>

#define LISTING_TEXT_MAX 8192
#define LISTING_DIRECTORY 1U
#define LISTING_ARCHIVED 2U

static void listing_put_number(struct zc_buf *out, uint64_t value, size_t bytes)
{
    value = htole64(value);
    zc_buf_add(out, &value, bytes);
}

static void listing_put_text(struct zc_buf *out, const char *text)
{
    zc_buf_add(out, text, strlen(text) + 1);
}

static uint64_t listing_get_number(struct listing_reader *in, size_t bytes)
{
    uint64_t value = 0;
    if (in->n < bytes) {
        in->failed = true;
        return 0;
    }
    memcpy(&value, in->p, bytes);
    in->p += bytes;
    in->n -= bytes;
    return le64toh(value);
}

static const char *listing_get_text(struct listing_reader *in, size_t max)
{
    const char *text = in->p;
    size_t n = in->n ? strnlen(text, in->n) : 0;
    if (n == in->n || n > max) {
        in->failed = true;
        return "";
    }
    in->p += n + 1;
    in->n -= n + 1;
    return text;
}

/* Returns true for a file name, or if `nested` is set for a relative path of file names. */
static bool listing_name_is_valid(const char *name, bool nested)
{
    for (;;) {
        size_t n = strcspn(name, "/");
        if (n > NAME_MAX || (n <= 2 && strspn(name, ".") == n))
            return false;
        if (!name[n] || !nested)
            return !name[n];
        name += n + 1;
    }
}

void peer_listing_encode_query(const struct listing_query *query, struct zc_buf *out)
{
    listing_put_number(out, query->group, 8);
    listing_put_number(out, (uint64_t)query->max_age_ns, 8);
    listing_put_number(out, query->kind, 1);
    listing_put_text(out, query->source);
    listing_put_text(out, query->path);
    listing_put_text(out, query->start);
}

int peer_listing_decode_query(const char *p, size_t n, struct listing_query *out)
{
    struct listing_reader in = {.p = p, .n = n};
    struct listing_query query;
    query.group = listing_get_number(&in, 8);
    query.max_age_ns = (int64_t)listing_get_number(&in, 8);
    query.kind = (enum listing_kind)listing_get_number(&in, 1);
    query.source = listing_get_text(&in, LISTING_TEXT_MAX);
    query.path = listing_get_text(&in, LISTING_TEXT_MAX);
    query.start = listing_get_text(&in, LISTING_TEXT_MAX);
    if (in.failed || !query.group || query.max_age_ns < 0 || query.kind >= LISTING_KINDS)
        return -EBADMSG;
    if (*query.path && !listing_name_is_valid(query.path, true))
        return -EBADMSG;
    if (query.kind == LISTING_TREE && !listing_name_is_valid(query.start, false))
        return -EBADMSG;
    *out = query;
    return 0;
}

void peer_listing_encode_entry(const struct zc_entry *entry, struct zc_buf *out)
{
    const struct zc_attr *attr = &entry->attr;
    unsigned flags = attr->kind == ZC_KIND_DIR ? LISTING_DIRECTORY : 0;
    if (attr->archived)
        flags |= LISTING_ARCHIVED;
    listing_put_text(out, entry->name);
    listing_put_text(out, attr->version ? attr->version : "");
    listing_put_number(out, flags, 1);
    listing_put_number(out, attr->size, 8);
    listing_put_number(out, (uint64_t)attr->mtime_ns, 8);
    listing_put_number(out, attr->mode, 4);
    listing_put_number(out, attr->uid, 4);
    listing_put_number(out, attr->gid, 4);
}

bool peer_listing_decode_entry(struct listing_reader *in, struct zc_entry *out)
{
    *out = (struct zc_entry){.name = listing_get_text(in, LISTING_TEXT_MAX)};
    out->attr.version = listing_get_text(in, ZC_VERSION_MAX);
    uint64_t flags = listing_get_number(in, 1);
    out->attr.kind = flags & LISTING_DIRECTORY ? ZC_KIND_DIR : ZC_KIND_FILE;
    out->attr.archived = flags & LISTING_ARCHIVED;
    out->attr.size = listing_get_number(in, 8);
    out->attr.mtime_ns = (int64_t)listing_get_number(in, 8);
    out->attr.mode = (uint32_t)listing_get_number(in, 4);
    out->attr.uid = (uint32_t)listing_get_number(in, 4);
    out->attr.gid = (uint32_t)listing_get_number(in, 4);
    return !in->failed;
}

void peer_listing_encode_head(const struct zc_result *page, int64_t age_ns, struct zc_buf *out)
{
    listing_put_number(out, LISTING_READY, 1);
    listing_put_number(out, (uint64_t)age_ns, 8);
    listing_put_number(out, (uint64_t)page->attr.mtime_ns, 8);
    listing_put_number(out, page->skipped, 4);
    listing_put_text(out, page->next_token ? page->next_token : "");
}

static int listing_decode_entries(struct listing_reader *in, bool nested, struct zc_result *page)
{
    zc_autofree struct zc_entry *entries = NULL;
    size_t cap = 0;
    while (zc_grow(entries, cap, page->n + 1)) {
        if (in->n == 0) {
            page->entries = zc_steal_ptr(&entries);
            return 0;
        }
        struct zc_entry *entry = &entries[page->n++];
        if (!peer_listing_decode_entry(in, entry) || !listing_name_is_valid(entry->name, nested) ||
            entry->attr.size > INT64_MAX)
            return -EBADMSG;
    }
    return -ENOMEM;
}

int peer_listing_decode_response(const char *p, size_t n, enum listing_kind kind,
                                 struct zc_result *page, int64_t *age_ns)
{
    struct listing_reader in = {.p = p, .n = n};
    struct zc_result result = {0};
    uint64_t status = listing_get_number(&in, 1);
    if (status == LISTING_PENDING || status == LISTING_MISSING)
        return (int)status;
    int64_t age = (int64_t)listing_get_number(&in, 8);
    result.attr.mtime_ns = (int64_t)listing_get_number(&in, 8);
    result.skipped = (unsigned)listing_get_number(&in, 4);
    const char *token = listing_get_text(&in, LISTING_TEXT_MAX);
    result.next_token = *token ? token : NULL;
    if (in.failed || status != LISTING_READY || age < 0)
        return -EBADMSG;
    int r = listing_decode_entries(&in, kind == LISTING_TREE, &result);
    if (r < 0)
        return r;
    *page = result;
    *age_ns = age;
    return LISTING_READY;
}

void peer_manifest_encode_state(const struct zc_manifest *manifest, struct zc_buf *out)
{
    /* In this order, so that a leader that is just finishing does not look as if it had given up. */
    enum zc_manifest_role role = manifest->role;
    listing_put_number(out, manifest->pages, 4);
    listing_put_number(out, role, 1);
}

bool peer_manifest_decode_state(struct listing_reader *in, struct manifest_state *out)
{
    uint64_t pages = listing_get_number(in, 4), role = listing_get_number(in, 1);
    if (in->failed || role > ZC_MANIFEST_LEADER)
        return false;
    *out = (struct manifest_state){(uint32_t)pages, (enum zc_manifest_role)role};
    return true;
}
