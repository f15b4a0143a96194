/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the parsers for the Hugging Face Hub. The input is used as a source URL, as response
 * headers, as a page of the listing, and as a stored page. */
#include "backend/hub/headers.h"
#include "backend/hub/pages.h"
#include "config/source/source.h"

#include <string.h>

/* Pages through the root. STAT must find every name that LIST returns. */
static void list_root(const struct hub_tree *tree, const char *from)
{
    char token[HUB_TOKEN_BYTES];
    struct zc_req req = {.path = "", .from = from, .max = 2};
    do {
        struct http_listing listing = {0};
        struct zc_attr attr;
        if (hub_tree_list(tree, &req, &listing, token) < 0)
            __builtin_trap();
        for (size_t i = 0; i < req.result.n; i++) {
            if (hub_tree_stat(tree, req.result.entries[i].name, &attr) < 0)
                __builtin_trap();
        }
        http_listing_free(&listing);
        req.token = req.result.next_token;
    } while (req.token);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    zc_autofree char *text = strndup(size ? (const char *)data : "", size), *link = NULL;
    struct zc_source source = {0};
    if (hub_rate_limit_s(text) > HUB_PAUSE_MAX_S || (hub_next_page(text, &link) == 1) != !!link)
        __builtin_trap();
    /* The repository's name goes into URLs without escaping. */
    if (zc_source_parse(text, &source, NULL) == 0 && source.revision &&
        (strpbrk(source.bucket, "?#%@ ") || strstr(source.bucket, "/.")))
        __builtin_trap();
    zc_source_free(&source);

    json_auto_t *page = json_loads(text, 0, NULL);
    struct hub_tree tree = {0};
    hub_tree_add(&tree, "", page, NULL);
    hub_tree_add(&tree, "a", page, NULL);
    hub_tree_finish(&tree);
    list_root(&tree, NULL);
    list_root(&tree, "a");
    hub_tree_free(&tree);

    struct hub_pages pages = {0};
    hub_pages_init(&pages);
    if (pages.manifest.append(&pages.manifest, (const char *)data, size) == 0)
        list_root(&pages.tree, NULL);
    hub_pages_free(&pages);
    return 0;
}
