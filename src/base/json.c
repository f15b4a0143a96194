/* SPDX-License-Identifier: Apache-2.0 */
/* Lenient JSON accessors and one-line serialization, on top of jansson. */
#include "base/json.h"

#include "base/utf8.h"

#include <string.h>

json_t *zc_json_at(const json_t *v, const char *path)
{
    for (const char *dot; (dot = strchr(path, '.')); path = dot + 1)
        v = json_object_getn(v, path, (size_t)(dot - path));
    return json_object_get(v, path);
}

const char *zc_json_text(const json_t *v, const char *path)
{
    const char *s = json_string_value(zc_json_at(v, path));
    return s ? s : "";
}

uint64_t zc_json_count(const json_t *v, const char *path)
{
    json_int_t i = json_integer_value(zc_json_at(v, path));
    return i > 0 ? (uint64_t)i : 0;
}

double zc_json_real(const json_t *v, const char *path)
{
    return json_number_value(zc_json_at(v, path));
}

bool zc_json_flag(const json_t *v, const char *path)
{
    return json_is_true(zc_json_at(v, path));
}

bool zc_json_is(const json_t *v, const char *path, const char *text)
{
    return strcmp(zc_json_text(v, path), text) == 0;
}

bool zc_json_has(const json_t *array, const json_t *element)
{
    for (size_t i = 0; i < json_array_size(array); i++) {
        if (json_equal(json_array_get(array, i), element))
            return true;
    }
    return false;
}

json_t *zc_json_string(const char *s)
{
    json_t *v = json_string(s);
    if (v)
        return v;
    zc_autobuf struct zc_buf valid = {0};
    zc_utf8_add(&valid, s);
    return valid.failed ? NULL : json_string(valid.p);
}

char *zc_json_line(json_t *take)
{
    json_auto_t *v = take;
    return v ? json_dumps(v, JSON_COMPACT) : NULL;
}
