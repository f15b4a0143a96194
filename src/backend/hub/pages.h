/* SPDX-License-Identifier: Apache-2.0 */
/* The Hub's manifest: the pages of a commit's listing, and the table that is built from them. */
#ifndef ZC_HUB_PAGES_H
#define ZC_HUB_PAGES_H

#include "backend/hub/tree.h"
#include "backend/manifest.h"
#include "backend/paging.h"

#include <pthread.h>

#define HUB_FIRST_QUERY "recursive=true"

struct hub_page {
    struct hub_tree files;
    char *next; /* the query of the next page's URL; NULL on the last page */
};

struct hub_pages {
    struct zc_manifest manifest;
    pthread_mutex_t lock; /* held to change the array, or to read it on another thread */
    struct hub_page *at;
    size_t capacity;
    size_t bytes;            /* the sum of hub_tree.bytes */
    struct zc_paging paging; /* of the pages that came from the Hub */
    struct hub_tree tree;    /* all files, once the manifest is complete */
};

/* Initializes a zeroed struct. */
void hub_pages_init(struct hub_pages *all);
void hub_pages_free(struct hub_pages *all);
void hub_page_free(struct hub_page *page);
/* Returns the query that requests the next page of an incomplete manifest. */
const char *hub_pages_query(const struct hub_pages *all);
/* Moves the page's contents into the manifest. Returns 0, or -EFBIG or -ENOMEM with a message. */
int hub_pages_add(struct hub_pages *all, struct hub_page *page, struct zc_error *err);

#endif
