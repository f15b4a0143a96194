/* SPDX-License-Identifier: Apache-2.0 */
/* The parser for a page of List Blobs. blobfuse2, Hadoop and hierarchical namespaces represent a
 * directory as an empty blob without a trailing slash, whose metadata has hdi_isfolder=true. */
#include "backend/azure/internal.h"

#include "base/date.h"
#include "base/units.h"
#include "base/xml.h"

#include <strings.h>

#define LIST_ROOT "EnumerationResults/"

/* The Blob or BlobPrefix element that is being parsed. */
struct list_item {
    struct cloud_object object;
    uint64_t size;
    bool has_size, is_directory, archived;
    bool encoded; /* the name has characters that XML forbids, and is percent-encoded */
};

struct list_parser {
    struct cloud_page *page;
    struct zc_buf name;
    struct list_item item;
    bool has_blobs;
};

static int list_end_item(struct list_parser *x, bool is_prefix)
{
    const struct list_item *item = &x->item;
    struct cloud_object *o = &x->item.object;
    int r = 0;
    o->attr = http_attr(o->version, item->size, o->exact_mtime_ns, item->archived);
    if (!x->name.len ||
        (is_prefix ? x->page->on_object != NULL : !item->has_size || !o->version[0]))
        return -EBADMSG;
    size_t n = item->encoded ? zc_percent_decode(x->name.p, x->name.len) : x->name.len;
    x->name.p[n] = '\0';
    if ((item->is_directory || o->is_folder) && item->size == 0 && x->name.p[n - 1] != '/')
        o->attr = http_attr(NULL, 0, 0, false);
    if (is_prefix)
        http_listing_add_prefix(&x->page->listing, x->name.p, n);
    else
        r = cloud_page_add(x->page, x->name.p, n, o);
    x->item = (struct list_item){0};
    zc_buf_reset(&x->name);
    return r;
}

static int list_item_field(struct list_parser *x, const char *path, const char *text)
{
    struct list_item *item = &x->item;
    if (strcmp(path, "Name") == 0)
        return zc_buf_adds(&x->name, text);
    if (strcmp(path, "Properties/Etag") == 0 && text[0])
        return azure_version(text, &item->object);
    if (strcmp(path, "Name/@Encoded") == 0)
        item->encoded = strcmp(text, "true") == 0;
    else if (strcmp(path, "Properties/Content-Length") == 0)
        item->has_size = zc_parse_uint(text, 0, INT64_MAX, &item->size) == 0;
    else if (strcmp(path, "Properties/Last-Modified") == 0)
        zc_date_parse(text, strlen(text), &item->object.exact_mtime_ns);
    else if (strcmp(path, "Properties/AccessTier") == 0)
        item->archived = strcmp(text, "Archive") == 0;
    else if (strcmp(path, "Properties/ResourceType") == 0)
        item->object.is_folder = strcmp(text, "directory") == 0;
    else if (strcasecmp(path, "Metadata/" AZURE_FOLDER) == 0)
        item->is_directory |= strcasecmp(text, "true") == 0;
    return 0;
}

/* Returns the rest of a path that starts with `prefix`, or NULL. */
static const char *list_below(const char *path, const char *prefix)
{
    return strncmp(path, prefix, strlen(prefix)) == 0 ? path + strlen(prefix) : NULL;
}

static int list_element(void *user, const char *path, const char *text)
{
    struct list_parser *x = user;
    const char *field;
    if (!(path = list_below(path, LIST_ROOT)))
        return 0;
    if ((field = list_below(path, "Blobs/Blob/")) ||
        (field = list_below(path, "Blobs/BlobPrefix/")))
        return list_item_field(x, field, text);
    if (strcmp(path, "Blobs/Blob") == 0)
        return list_end_item(x, false);
    if (strcmp(path, "Blobs/BlobPrefix") == 0)
        return list_end_item(x, true);
    x->has_blobs |= strcmp(path, "Blobs") == 0;
    if (strcmp(path, "NextMarker") != 0 || !text[0])
        return 0;
    free(x->page->next_token);
    x->page->next_token = strdup(text);
    return x->page->next_token ? 0 : -ENOMEM;
}

int azure_parse_page(struct cloud_page *page, const char *p, size_t n)
{
    struct list_parser x = {.page = page};
    int r = zc_xml_read_with_attributes(p, n, list_element, &x);
    zc_buf_free(&x.name);
    if (r == -ENOMEM)
        return r;
    return r == 0 && x.has_blobs ? 0 : -EBADMSG;
}
