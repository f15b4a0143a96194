/* SPDX-License-Identifier: Apache-2.0 */
/* The search for a sibling's chunks, which decides whose data a file's credentials may use. */
#include "data/cache/cache_priv.h"

static enum zc_offered lookup_judge(const struct zc_shared_file *f, const struct offer *offer)
{
    if (offer->principal == offer_principal(f))
        return ZC_OFFERED_YES;
    bool incomparable = offer->principal == PRINCIPAL_LEGACY ||
                        (f->transient && offer->principal & PRINCIPAL_TRANSIENT);
    if (!incomparable)
        return ZC_OFFERED_NO;
    return f->confirmed ? ZC_OFFERED_YES : ZC_OFFERED_UNCONFIRMED;
}

/* Earlier releases have recorded no versions, so their data is offered under its object ID. */
static void lookup_all(struct zc_cache *c, const struct zc_shared_file *f, uint32_t chunk,
                       struct offers *out)
{
    out->n = 0;
    offers_find(c, f->name, chunk, out);
    if (c->siblings.flags & 1U << OFFERS_HAVE_LEGACY && !zc_digest_eq(f->name, f->id.id))
        offers_find(c, f->id.id, chunk, out);
}

void siblings_offers(struct zc_cache *c, const struct zc_shared_file *f, uint32_t chunk,
                     struct offers *out)
{
    unsigned n = 0;
    lookup_all(c, f, chunk, out);
    for (unsigned i = 0; i < out->n; i++) {
        if (lookup_judge(f, &out->at[i]) == ZC_OFFERED_YES)
            out->at[n++] = out->at[i];
    }
    out->n = n;
}

static bool lookup_has(struct zc_cache *c, const struct zc_shared_file *f, struct zc_objid id,
                       uint32_t chunk)
{
    for (struct sibling_file file = {0}; siblings_next_file(c, f, id, &file);) {
        if (store_is_frozen(&file.st))
            return true;
        zc_autoclose int fd = sibling_file_open(c, &file, (off_t)chunk << c->shift);
        if (fd >= 0)
            return true;
    }
    return false;
}

enum zc_offered zc_siblings_find(struct zc_cache *c, const struct zc_shared_file *f, uint32_t chunk)
{
    struct offers known;
    enum zc_offered best = ZC_OFFERED_NO;
    lookup_all(c, f, chunk, &known);
    for (unsigned i = 0; i < known.n; i++) {
        enum zc_offered offered = lookup_judge(f, &known.at[i]);
        if (offered > best && lookup_has(c, f, known.at[i].id, chunk))
            best = offered;
    }
    return best;
}

void zc_siblings_confirm(struct zc_cache *c, const struct zc_shared_file *f)
{
    for (uint32_t chunk = 0; chunk < cache_nchunks(f->size, c->shift); chunk++) {
        struct offers known;
        siblings_offers(c, f, chunk, &known);
        for (unsigned i = 0; i < known.n; i++) {
            known.at[i].principal = offer_principal(f);
            offers_put(c, f->name, chunk, known.at[i]);
        }
    }
}

void zc_siblings_rename(struct zc_cache *c, const struct zc_shared_file *from,
                        const struct zc_shared_file *to)
{
    if (from->size != to->size || !zc_siblings_exist(c))
        return;
    for (uint32_t chunk = 0; chunk < cache_nchunks(from->size, c->shift); chunk++) {
        struct offers known;
        lookup_all(c, from, chunk, &known);
        for (unsigned i = 0; i < known.n; i++) {
            if (lookup_judge(from, &known.at[i]) != ZC_OFFERED_NO)
                offers_put(c, to->name, chunk, known.at[i]);
        }
    }
}

bool zc_siblings_read(struct zc_cache *c, const struct zc_shared_file *f, uint32_t chunk,
                      uint64_t wanted, uint8_t *out)
{
    struct offers known;
    off_t off = (off_t)chunk << c->shift;
    size_t len = cache_chunk_len(f->size, c->shift, chunk);
    siblings_offers(c, f, chunk, &known);
    for (unsigned i = 0; i < known.n; i++) {
        for (struct sibling_file file = {0}; siblings_next_file(c, f, known.at[i].id, &file);) {
            zc_autoclose int fd = sibling_file_open(c, &file, off);
            if (fd >= 0 && pread(fd, out, len, off) == (ssize_t)len &&
                zc_digest_eq(zc_digest_of(c->seed, out, len), known.at[i].sum)) {
                zc_stat_count(&c->stats.sibling_bytes, wanted);
                return true;
            }
        }
    }
    return false;
}
