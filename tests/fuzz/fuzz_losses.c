/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the decoder of the journal of lost changes. Each line is tried as it is and with a valid sum.
 * The entries must survive encoding and decoding unchanged. */
#include "base/digest.h"
#include "data/staging/losses/format.h"

#include <stdio.h>
#include <string.h>

static void apply_lines(struct loss_table *t, const char *p, size_t size, bool add_sums)
{
    for (const char *end = p + size; p < end;) {
        const char *feed = memchr(p, '\n', (size_t)(end - p));
        size_t n = (size_t)((feed ? feed : end) - p);
        zc_autobuf struct zc_buf line = {0};
        if (add_sums)
            zc_buf_addf(&line, "%08x ", (unsigned)zc_digest_of(0, p, n).lo);
        if (zc_buf_add(&line, p, n) == 0 && line.p)
            (void)loss_format_apply_line(t, line.p, line.len); /* most lines are invalid */
        p = feed ? feed + 1 : end;
    }
}

static void encode(const struct loss_table *t, struct zc_buf *out)
{
    for (size_t i = 0; i < t->n; i++)
        loss_format_add_line(out, t->at[i], false);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    autotable table = {0};
    autotable again = {0};
    zc_autobuf struct zc_buf text = {0}, same = {0};
    size = ZC_MIN(size, (size_t)RECORD_MAX / 4); /* so that the encoded lines fit */
    apply_lines(&table, (const char *)data, size, false);
    apply_lines(&table, (const char *)data, size, true);
    if (loss_table_inherit(&table) < 0 || table.n == 0)
        return 0;
    encode(&table, &text);
    apply_lines(&again, text.p, text.len, false);
    encode(&again, &same);
    if (same.len != text.len || memcmp(same.p, text.p, text.len) != 0)
        __builtin_trap();
    return 0;
}
