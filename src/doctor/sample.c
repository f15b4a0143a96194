/* SPDX-License-Identifier: Apache-2.0 */
/* The choice of the files and directories that the read checks use. The walk lists one page each of a
 * few directories, so its cost does not depend on the size of the source. */
#include "doctor/internal.h"

#include <errno.h>
#include <string.h>

#define SAMPLE_DIRECTORIES 24
#define SAMPLE_BRANCHES 3 /* subdirectories that the walk enters in each directory */
#define LINK_SUFFIX ".rclonelink"

/* Returns true if a mount shows the entry as a readable file of this name. */
static bool sample_is_file(const struct listing *page, const struct listing_entry *e)
{
    for (size_t i = 0; i < page->n; i++) { /* a directory hides an object of the same name */
        if (page->at[i].kind == ZC_KIND_DIR && strcmp(page->at[i].path, e->path) == 0)
            return false;
    }
    return !e->archived && !strstr(e->path, LINK_SUFFIX);
}

static int sample_add_files(struct sample *s, const struct listing *page)
{
    for (size_t i = 0; i < page->n; i++) {
        const struct listing_entry *e = &page->at[i];
        const struct zc_attr attr = {.size = e->size, .version = e->version};
        if (sample_is_file(page, e) && listing_add(&s->files, "", e->path, &attr) < 0)
            return -ENOMEM;
    }
    return 0;
}

/* Walks depth first, because datasets keep their files in the leaves. */
static int sample_walk(struct thorough *t, const char *dir)
{
    struct sample *s = &t->sample;
    auto_listing page = {0};
    int r = store_list(t->reader.daemon.be, dir, 0, 1, &page, &t->text);
    if (r < 0) /* a subdirectory may be private, or just deleted */
        return *dir && (r == -EACCES || r == -ENOENT) ? 0 : r;
    const struct zc_attr attr = {.kind = ZC_KIND_DIR, .size = page.n};
    if (listing_add(&s->directories, "", dir, &attr) < 0 || sample_add_files(s, &page) < 0)
        return zc_error_set(&t->text, -ENOMEM, "out of memory");
    unsigned branches = 0;
    for (size_t i = 0; i < page.n && r == 0; i++) {
        const struct listing_entry *e = &page.at[i];
        if (s->directories.n >= SAMPLE_DIRECTORIES || t->d->interrupted)
            break;
        /* Hidden directories include the scratch directories of other runs. */
        const char *slash = strrchr(e->path, '/'), *name = slash ? slash + 1 : e->path;
        if (e->kind == ZC_KIND_DIR && *name != '.' && (!*dir || branches++ < SAMPLE_BRANCHES))
            r = sample_walk(t, e->path);
    }
    return r;
}

static int sample_compare_sizes(const void *a, const void *b)
{
    const struct listing_entry *x = a, *y = b;
    if (x->size == y->size)
        return strcmp(x->path, y->path);
    return x->size < y->size ? 1 : -1;
}

static void sample_sort(struct listing *l)
{
    if (l->n)
        qsort(l->at, l->n, sizeof(*l->at), sample_compare_sizes);
}

int sample_collect(struct thorough *t)
{
    int r = t->has_scratch ? sample_walk(t, t->d->scratch) : 0;
    if (r == 0)
        r = sample_walk(t, "");
    sample_sort(&t->sample.files);
    sample_sort(&t->sample.directories);
    return r;
}
