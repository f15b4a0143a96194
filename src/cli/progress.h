/* SPDX-License-Identifier: Apache-2.0 */
/* Progress output for a warm job: a bar on a terminal, periodic plain lines otherwise, and a final
 * summary. */
#ifndef ZC_CLI_PROGRESS_H
#define ZC_CLI_PROGRESS_H

#include "base/base.h"
#include "base/buf.h"

struct zc_warm_stats;

/* Estimates the transfer rate over the last few seconds from a series of samples. */
struct zc_rate {
    struct {
        int64_t ns;
        uint64_t bytes;
    } at[16];
    unsigned n;
};
void zc_rate_add(struct zc_rate *r, int64_t now_ns, uint64_t bytes);
/* Returns the rate in bytes per second, or 0 while it is unknown. */
uint64_t zc_rate_now(const struct zc_rate *r);

/* Formats a count like "12,345" into a buffer of at least 32 bytes. */
const char *zc_format_count(uint64_t n, char *buf, size_t size);
/* Formats a count with its noun, like "1 file", "2 misses" or "1,000 retries". The macro's text is
 * valid until the end of the block. */
const char *zc_format_counted(uint64_t n, const char *noun, char *buf, size_t size);
#define ZC_COUNTED(n, noun) zc_format_counted(n, noun, (char[56]){0}, 56)
/* Formats a duration like "3:07" or "2:03:07"; from two days on, like "41 days". */
const char *zc_format_time(uint64_t seconds, char *buf, size_t n);
/* Appends one progress line with a bar, at most `columns` wide and without a newline. */
void zc_progress_bar(const struct zc_warm_stats *p, const struct zc_rate *r, unsigned columns,
                     struct zc_buf *out);
void zc_progress_line(const struct zc_warm_stats *p, const struct zc_rate *r, struct zc_buf *out);
void zc_progress_summary(const struct zc_warm_stats *p, int64_t took_ns, bool cancelled,
                         struct zc_buf *out);

#endif
