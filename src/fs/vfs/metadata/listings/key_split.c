/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The choice of split points for a parallel listing.
 *
 * Names are treated as numbers whose digits are characters. The first position at which the names
 * of a page differ shows how far one page reaches. Counting up at any earlier position therefore
 * skips at least a page: after "img_01999" the candidates are "img_02" to "img_09", then "img_1" to
 * "img_9". They get exponentially farther, so evenly spaced candidates cover directories of any
 * size.
 */
#include "fs/vfs/metadata/listings/key_split.h"

#include <string.h>

struct split_search {
    const struct vfs_alphabet *alphabet;
    const char *last, *until;
    size_t shared; /* length of the prefix that all names of the page have */
};

static bool split_is_digit(const struct vfs_alphabet *alphabet, unsigned char c)
{
    return (c >= '0' && c <= '9') || (c < sizeof(alphabet->has) && alphabet->has[c]);
}

static bool split_is_before(const struct split_search *s, struct vfs_split at)
{
    int order = s->until ? strncmp(s->last, s->until, at.keep) : -1;
    return order < 0 || (order == 0 && (unsigned char)at.next < (unsigned char)s->until[at.keep]);
}

/* Advances *at to the next candidate. Returns false after the last one. Only ASCII characters are
 * replaced, so a candidate is valid UTF-8. */
static bool split_advance(const struct split_search *s, struct vfs_split *at)
{
    for (;;) {
        if (at->keep < s->shared && split_is_digit(s->alphabet, (unsigned char)s->last[at->keep])) {
            while (at->next < '~') {
                if (split_is_digit(s->alphabet, (unsigned char)++at->next))
                    return split_is_before(s, *at);
            }
        }
        if (at->keep == 0)
            return false;
        at->next = s->last[--at->keep];
    }
}

size_t vfs_key_split(struct vfs_alphabet *alphabet, const struct zc_entry *page, size_t n,
                     const char *until, struct vfs_split *out, size_t max)
{
    struct split_search s = {.alphabet = alphabet, .last = page[n - 1].name, .until = until};
    while (s.last[s.shared] && s.last[s.shared] == page[0].name[s.shared])
        s.shared++;
    for (size_t i = 0; i < n; i++) {
        const char *name = page[i].name;
        unsigned char c = (unsigned char)name[strnlen(name, s.shared)];
        if (c > ' ' && c <= '~')
            alphabet->has[c] = true;
    }

    size_t candidates = 0, chosen = 0, seen = 0;
    struct vfs_split at = {.keep = s.shared};
    while (split_advance(&s, &at))
        candidates++;
    max = ZC_MIN(max, candidates);
    at = (struct vfs_split){.keep = s.shared};
    while (chosen < max && split_advance(&s, &at)) {
        if (seen++ == (chosen + 1) * candidates / (max + 1))
            out[chosen++] = at;
    }
    return chosen;
}
