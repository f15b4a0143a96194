/* SPDX-License-Identifier: Apache-2.0 */
/* Listings in memory, and the blocking backend requests that fill and use them. */
#include "doctor/listing.h"

#include "base/text.h"

#include <errno.h>
#include <stdio.h>

void listing_free(struct listing *l)
{
    for (size_t i = 0; i < l->n; i++)
        free(l->at[i].path);
    free(l->at);
    *l = (struct listing){0};
}

int listing_add(struct listing *l, const char *dir, const char *name, const struct zc_attr *attr)
{
    zc_autofree char *path = zc_text_format("%s%s%s", dir, *dir ? "/" : "", name);
    if (!path || !zc_grow(l->at, l->cap, l->n + 1))
        return -ENOMEM;
    struct listing_entry *e = &l->at[l->n++];
    *e = (struct listing_entry){.kind = attr->kind, .size = attr->size, .archived = attr->archived};
    e->path = zc_steal_ptr(&path);
    snprintf(e->version, sizeof(e->version), "%s", attr->version ? attr->version : "");
    return 0;
}

const struct listing_entry *listing_find(const struct listing *l, const char *path)
{
    for (size_t i = 0; i < l->n; i++) {
        if (strcmp(l->at[i].path, path) == 0)
            return &l->at[i];
    }
    return NULL;
}

const char *listing_difference(const struct listing *a, const struct listing *b)
{
    for (size_t i = 0; i < a->n; i++) {
        if (!listing_find(b, a->at[i].path))
            return a->at[i].path;
    }
    return NULL;
}

int store_request(struct zc_backend *be, struct zc_req req, void (*seen)(struct zc_req *),
                  struct zc_error *err)
{
    int r = zc_backend_wait(be, &req, seen);
    if (r < 0 && req.err.text[0])
        return zc_error_set(err, r, "%s", req.err.text);
    return r < 0 ? zc_error_set(err, r, "'%.300s': %s", req.path, strerror(-r)) : 0;
}

struct page {
    struct listing *out;
    char *next_token;
    int err;
};

static void page_seen(struct zc_req *req)
{
    struct page *page = req->user;
    const struct zc_result *got = &req->result;
    for (size_t i = 0; i < got->n && page->err == 0; i++)
        page->err = listing_add(page->out, req->path, got->entries[i].name, &got->entries[i].attr);
    if (got->next_token && !(page->next_token = strdup(got->next_token)))
        page->err = -ENOMEM;
}

int store_list(struct zc_backend *be, const char *dir, unsigned page_size, unsigned max_pages,
               struct listing *out, struct zc_error *err)
{
    zc_autofree char *token = NULL;
    do {
        struct page page = {.out = out};
        const struct zc_req req = {
            .op = ZC_OP_LIST, .path = dir, .token = token, .max = page_size, .user = &page};
        int r = store_request(be, req, page_seen, err);
        free(token);
        token = page.next_token;
        if (r < 0)
            return r;
        if (page.err < 0)
            return zc_error_set(err, page.err, "out of memory");
        out->pages++;
    } while (token && --max_pages);
    out->truncated = token != NULL;
    return 0;
}

static int read_data(struct zc_req *req, const void *p, size_t n)
{
    return zc_buf_add(req->user, p, n);
}

int store_read(struct zc_backend *be, const struct listing_entry *file, uint64_t off, uint64_t len,
               struct zc_buf *out, struct zc_error *err)
{
    const struct zc_req req = {.op = ZC_OP_GET,
                               .path = file->path,
                               .version = file->version,
                               .size = file->size,
                               .off = off,
                               .len = len,
                               .data = read_data,
                               .user = out};
    return store_request(be, req, NULL, err);
}
