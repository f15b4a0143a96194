/* SPDX-License-Identifier: Apache-2.0 */
/*
 * JSON helpers for messages between daemons. The sender may run another release, so the accessors
 * are lenient: a member that is missing or has the wrong type reads as "", 0 or false, and `v` may
 * be NULL.
 *
 * A path is a member name, or several names separated by dots, such as "cache.dir".
 */
#ifndef ZC_JSON_H
#define ZC_JSON_H

#include "base/base.h"

#include <jansson.h>

json_t *zc_json_at(const json_t *v, const char *path); /* borrowed reference, or NULL */
const char *zc_json_text(const json_t *v, const char *path);
uint64_t zc_json_count(const json_t *v, const char *path); /* a negative number reads as 0 */
double zc_json_real(const json_t *v, const char *path);
bool zc_json_flag(const json_t *v, const char *path);
/* Returns true if the member at `path` equals the string `text`. */
bool zc_json_is(const json_t *v, const char *path, const char *text);
/* Returns true if `array` contains a value equal to `element`. */
bool zc_json_has(const json_t *array, const json_t *element);

/* Creates a JSON string from arbitrary bytes. Each byte that is not valid UTF-8 becomes U+FFFD.
 * Returns a new reference, or NULL if memory is exhausted. */
json_t *zc_json_string(const char *s);
/* Serializes a value to one line and releases the caller's reference to it. The caller frees the
 * result. Returns NULL if `take` is NULL or memory is exhausted. */
char *zc_json_line(json_t *take);

#endif
