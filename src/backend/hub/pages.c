/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The Hub's manifest, and the format in which caches store its pages and nodes exchange them.
 *
 * An encoded page is a series of NUL-terminated strings: the query that requested it, the query of
 * the next page or "", and then each file's path, version and decimal size.
 */
#include "backend/hub/pages.h"

#include "base/units.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define PAGES_MAX 50000
#define PAGES_BYTES_MAX (256 * ZC_MIB)

static struct hub_pages *pages_of(struct zc_manifest *manifest)
{
    return zc_container_of(manifest, struct hub_pages, manifest);
}

static const char *pages_query_of(const struct hub_pages *all, uint32_t page)
{
    return page ? all->at[page - 1].next : HUB_FIRST_QUERY;
}

const char *hub_pages_query(const struct hub_pages *all)
{
    return pages_query_of(all, all->manifest.pages);
}

void hub_page_free(struct hub_page *page)
{
    hub_tree_free(&page->files);
    free(page->next);
}

static void pages_build_table(struct hub_pages *all)
{
    for (uint32_t page = 0; page < all->manifest.pages; page++) {
        const struct hub_tree *part = &all->at[page].files;
        for (size_t i = 0; i < part->n; i++)
            all->tree.files[all->tree.n++] = part->files[i];
    }
    hub_tree_finish(&all->tree);
    all->manifest.complete = true;
}

int hub_pages_add(struct hub_pages *all, struct hub_page *page, struct zc_error *err)
{
    struct zc_manifest *m = &all->manifest;
    size_t files = m->files + page->files.n;
    size_t bytes = all->bytes + page->files.bytes + (page->next ? strlen(page->next) : 0);
    bool last = !page->next;
    if (bytes > PAGES_BYTES_MAX || m->pages == PAGES_MAX)
        return zc_error_set(
            err, -EFBIG, "the repository has too many files (at least %zu): mount a subdirectory",
            files);
    if (last && !zc_resize(all->tree.files, files + 1))
        return zc_error_set(err, -ENOMEM, "out of memory");
    pthread_mutex_lock(&all->lock);
    bool fits = zc_grow(all->at, all->capacity, m->pages + 1);
    if (fits)
        all->at[m->pages++] = *page;
    pthread_mutex_unlock(&all->lock);
    if (!fits)
        return zc_error_set(err, -ENOMEM, "out of memory");
    *page = (struct hub_page){0};
    all->bytes = bytes;
    m->files = files;
    if (last)
        pages_build_table(all);
    return 0;
}

static void pages_encode(struct zc_manifest *m, uint32_t number, struct zc_buf *out)
{
    struct hub_pages *all = pages_of(m);
    pthread_mutex_lock(&all->lock);
    if (number < m->pages) {
        const struct hub_page *page = &all->at[number];
        zc_buf_addf(out, "%s%c%s%c", pages_query_of(all, number), 0, page->next ? page->next : "",
                    0);
        for (size_t i = 0; i < page->files.n; i++) {
            const struct hub_file *file = page->files.files[i];
            zc_buf_addf(out, "%s%c%s%c%" PRIu64 "%c", file->path, 0, file->version, 0, file->size,
                        0);
        }
    }
    pthread_mutex_unlock(&all->lock);
}

/* Consumes one string of an input that ends with a NUL. Returns NULL at its end. */
static const char *pages_take(const char **p, const char *end)
{
    const char *text = *p;
    if (text == end)
        return NULL;
    *p += strlen(text) + 1;
    return text;
}

static int pages_append(struct zc_manifest *m, const char *p, size_t n)
{
    __attribute__((cleanup(hub_page_free))) struct hub_page page = {0};
    if (n == 0 || p[n - 1])
        return -EBADMSG;
    const char *end = p + n, *query = pages_take(&p, end), *next = pages_take(&p, end);
    if (!query || !next)
        return -EBADMSG;
    if (m->complete || strcmp(query, hub_pages_query(pages_of(m))) != 0)
        return -ESTALE;
    if (*next && !(page.next = strdup(next)))
        return -ENOMEM;
    while (p < end) {
        const char *path = pages_take(&p, end), *version = pages_take(&p, end);
        const char *digits = pages_take(&p, end);
        uint64_t size;
        if (!digits || zc_parse_uint(digits, 0, INT64_MAX, &size) < 0)
            return -EBADMSG;
        int r = hub_tree_add_file(&page.files, path, version, size);
        if (r < 0)
            return r;
    }
    return hub_pages_add(pages_of(m), &page, NULL);
}

static void pages_reset(struct zc_manifest *m)
{
    struct hub_pages *all = pages_of(m);
    pthread_mutex_lock(&all->lock);
    while (m->pages > 0)
        hub_page_free(&all->at[--m->pages]);
    pthread_mutex_unlock(&all->lock);
    m->files = all->bytes = 0;
    all->paging = (struct zc_paging){0};
}

void hub_pages_init(struct hub_pages *all)
{
    all->manifest.append = pages_append;
    all->manifest.encode = pages_encode;
    all->manifest.reset = pages_reset;
    all->tree.borrows = true;
    pthread_mutex_init(&all->lock, NULL);
}

void hub_pages_free(struct hub_pages *all)
{
    pages_reset(&all->manifest);
    hub_tree_free(&all->tree);
    free(all->at);
    pthread_mutex_destroy(&all->lock);
}
