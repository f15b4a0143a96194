/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lookup of one key by a listing, for when a request to the object itself is inconclusive. A key
 * sorts before all others that start with it, so the first page with any entry decides.
 */
#include "backend/s3/internal.h"

#include <stdio.h>

#define LOOKUP_PAGE 10 /* more than one, for stores that sort "a/" like "a" */

const struct s3_xml_object *s3_page_find(const struct s3_page *p, const char *key)
{
    size_t n = strlen(key);
    for (size_t i = 0; i < p->xml.n_objects; i++) {
        const struct s3_xml_object *o = &p->xml.objects[i];
        if (o->key.len == n && memcmp(p->xml.text.p + o->key.at, key, n) == 0)
            return o;
    }
    return NULL;
}

/* A directory bucket lists only whole directories, and --version-at lists past versions. */
static bool lookup_is_possible(const struct s3 *s)
{
    return !s->where.zone[0] && !s->at_s;
}

static void lookup_listed(struct s3_page *p, int err)
{
    struct s3_lookup *l = zc_container_of(p, struct s3_lookup, page);
    if (err < 0 || !lookup_is_possible(p->call.s3) || s3_page_check(p) < 0) {
        l->done(l, err);
        return;
    }
    if (p->xml.truncated && p->xml.n_objects + p->xml.n_prefixes == 0) {
        s3_page_next(p);
        return;
    }
    const struct s3_xml_object *o = s3_page_find(p, p->prefix);
    l->presence = o ? S3_KEY_PRESENT : S3_KEY_ABSENT;
    if (o)
        snprintf(l->etag, sizeof(l->etag), "%.*s", (int)o->etag.len, p->xml.text.p + o->etag.at);
    l->done(l, 0);
}

void s3_lookup_start(struct s3_lookup *l, const char *key)
{
    const struct s3 *s = l->page.call.s3;
    l->page.prefix = lookup_is_possible(s) ? key : s->prefix;
    l->page.max = LOOKUP_PAGE;
    l->page.raw = s3_capability_refused(&s->capabilities, S3_CAP_ENCODED_LISTINGS);
    l->page.done = lookup_listed;
    s3_page_request(&l->page);
}
