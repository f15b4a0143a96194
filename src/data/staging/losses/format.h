/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The format of a journal of lost changes. Each line adds, replaces or ends the entry of one kind and
 * path. Its fields are separated by single spaces, may be empty, and are encoded as in record.h:
 *
 *     SUM +KIND SOURCE PATH CREDENTIALS VERSION TIME_NS MARK FLAGS
 *     SUM -KIND SOURCE PATH
 *
 * SUM is the low 32 bits of the XXH3-128 hash of the text after the first space, in hexadecimal. FLAGS
 * has a letter for each fact about a fragment. A reader ignores further fields and flags. It skips a
 * damaged line, such as a full disk or a power failure leaves. A format that earlier releases must not
 * rewrite therefore needs another suffix.
 */
#ifndef ZC_STAGE_LOSSES_FORMAT_H
#define ZC_STAGE_LOSSES_FORMAT_H

#include "base/buf.h"
#include "data/staging/losses/table.h"

#define JOURNAL_SUFFIX "lost"

/* Appends the line that adds the entry, or that ends it. */
void loss_format_add_line(struct zc_buf *out, const struct loss *loss, bool ends);
/* Applies one line, without its line feed, to a table. Returns 0, -EBADMSG or -ENOMEM. */
[[nodiscard]] int loss_format_apply_line(struct loss_table *t, const char *line, size_t n);
/* Adds the entries of the journal with this ID to a table. Each journal ends only its own entries.
 * Returns 0 or negative errno. */
[[nodiscard]] int loss_format_read(int dir, const char *id, struct loss_table *t);
/* Opens an existing journal for loss_format_append. Returns its descriptor or negative errno. */
[[nodiscard]] int loss_format_open(int dir, const char *id);
/* Appends lines to a journal. `torn`: its last line may be partial. Returns 0 or negative errno. */
[[nodiscard]] int loss_format_append(int fd, const struct zc_buf *lines, bool torn);

#endif
