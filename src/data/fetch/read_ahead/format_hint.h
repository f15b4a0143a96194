/* SPDX-License-Identifier: Apache-2.0 */
/* Format hints, which tell read-ahead how much of a file its readers usually need. A hint affects
 * only how much is downloaded early, never the data that a read returns. */
#ifndef ZC_FETCH_FORMAT_HINT_H
#define ZC_FETCH_FORMAT_HINT_H

#include <stdbool.h>

struct zc_object;

#define FORMAT_TRAILER_BYTES 4

enum format_hint {
    FORMAT_PENDING, /* the first bytes have not arrived */
    FORMAT_UNKNOWN,
    FORMAT_MODEL,    /* model weights, which are read completely but in any order */
    FORMAT_COLUMNAR, /* a table whose footer has been read; queries need only some columns */
};

/* Returns the hint that the magic numbers at the object's beginning and end give. Only bytes that
 * are already present are examined, so the hint may change later. May wait for the cache disk.
 * Any thread, without locks. */
enum format_hint fetch_format_hint(struct zc_object *o);
/* Returns true if fetch_format_hint has seen the last FORMAT_TRAILER_BYTES, which identify a table. */
bool fetch_format_has_trailer(const struct zc_object *o);

#endif
