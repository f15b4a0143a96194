/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading and writing the JSON of daemons, which may be of other releases or nodes: a member that is
 * missing, or has another type, reads as "", 0 or false. v may be NULL.
 *
 * A path is a member's name, or several with dots between them: "cache.dir".
 */
#ifndef ZC_JSON_H
#define ZC_JSON_H

#include "base/base.h"

#include <jansson.h>

json_t *zc_json_at(const json_t *v, const char *path); /* borrowed; NULL: there is none */
const char *zc_json_text(const json_t *v, const char *path);
uint64_t zc_json_count(const json_t *v, const char *path); /* a negative number is 0, too */
double zc_json_real(const json_t *v, const char *path);
bool zc_json_flag(const json_t *v, const char *path);
/* Is the member this text? */
bool zc_json_is(const json_t *v, const char *path, const char *text);
/* Has the array an element that equals this one? */
bool zc_json_has(const json_t *array, const json_t *element);

/* A JSON string of any bytes: those that are not UTF-8 are shown as '?'. New reference; NULL without
   memory. */
json_t *zc_json_string(const char *s);
/* Takes the reference over and returns its text in one line. NULL for NULL, or without memory. Caller
   frees. */
char *zc_json_line(json_t *take);

#endif
