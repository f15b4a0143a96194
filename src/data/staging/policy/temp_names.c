/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognition of temporary file names. A wrong guess is cheap either way: a file mistaken for
 * temporary is uploaded a few seconds late, and a temporary file that is not recognized is copied
 * in the store when it is renamed.
 */
#include "data/staging/internal.h"

#include <string.h>

#define NAMES_DOWNLOAD_ID 8 /* hexadecimal digits */
#define NAMES_RANDOM 6      /* length of the random suffix from mkstemp(3) */

static const char digits[] = "0123456789";
static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";

static bool ends_with(const char *s, size_t n, const char *end, size_t *left)
{
    size_t m = strlen(end);
    if (n <= m || memcmp(s + n - m, end, m) != 0)
        return false;
    *left = n - m;
    return true;
}

/* Matches names like "x.tmp.4711" (Python libraries) and "x.tempstate8316" (TensorFlow). */
static bool is_numbered(const char *s, size_t n, const char *mark, size_t *left)
{
    const char *at = strstr(s, mark);
    if (!at || at == s)
        return false;
    const char *tail = at + strlen(mark);
    if (strcspn(tail, digits) == strlen(tail) || strspn(tail, letters) != strlen(tail))
        return false;
    *left = (size_t)(at - s);
    return *left < n;
}

/* Matches a random suffix like "a8Fk2q". Unlike a word, it has a capital letter or a digit. */
static bool is_random(const char *s)
{
    return strspn(s, letters) == NAMES_RANDOM &&
           strspn(s, "abcdefghijklmnopqrstuvwxyz") < NAMES_RANDOM;
}

/* Matches rsync's temporary names, such as ".x.a8Fk2q". */
static bool is_rsync(const char *s, size_t n)
{
    return n > NAMES_RANDOM + 2 && s[0] == '.' && s[n - NAMES_RANDOM - 1] == '.' &&
           is_random(s + n - NAMES_RANDOM);
}

/* Matches "tmp_obj_a8Fk2q" (git), "zia8Fk2q" (zip) and ".tmpa8Fk2q" (Rust's tempfile, which
 * safetensors uses). None contains the final name. */
static bool is_nameless(const char *s, size_t n)
{
    if (n == NAMES_RANDOM + 4 && strncmp(s, ".tmp", 4) == 0)
        return strspn(s + 4, letters) == NAMES_RANDOM;
    bool git = n > NAMES_RANDOM + 5 && strncmp(s, "tmp_", 4) == 0 && s[n - NAMES_RANDOM - 1] == '_';
    bool zip = n == NAMES_RANDOM + 2 && strncmp(s, "zi", 2) == 0;
    return (git || zip) && is_random(s + n - NAMES_RANDOM);
}

/* Returns the length of the first n bytes of a name without a final ".a5922d4e", by which
 * huggingface_hub keeps concurrent downloads of one file apart. */
static size_t without_download_id(const char *s, size_t n)
{
    bool has_id = n > NAMES_DOWNLOAD_ID + 1 && s[n - NAMES_DOWNLOAD_ID - 1] == '.' &&
                  strspn(s + n - NAMES_DOWNLOAD_ID, "0123456789abcdef") == NAMES_DOWNLOAD_ID;
    return has_id ? n - NAMES_DOWNLOAD_ID - 1 : n;
}

/* Returns true for a temporary name. [*from, *to) is then the part of it that is the likely final
 * name. */
static bool names_match(const char *name, size_t *from, size_t *to)
{
    static const char *const ends[] = {".tmp", ".temp", ".part", ".partial", "._COPYING_"};
    size_t n = strlen(name);
    *from = 0;
    if (ends_with(name, n, ".incomplete", to)) {
        *to = without_download_id(name, *to);
        return true;
    }
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ends); i++) {
        if (ends_with(name, n, ends[i], to))
            return true;
    }
    if (is_numbered(name, n, ".tmp.", to) || is_numbered(name, n, ".tempstate", to))
        return true;
    *to = n;
    if (is_nameless(name, n))
        return true;
    if (!is_rsync(name, n))
        return false;
    *from = 1;
    *to = n - NAMES_RANDOM - 1;
    return true;
}

static const char *names_last(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash ? slash + 1 : path;
}

size_t stage_parent_len(const char *path)
{
    return (size_t)(names_last(path) - path);
}

bool zc_staged_is_temporary(const char *path)
{
    size_t from, to;
    return names_match(names_last(path), &from, &to);
}

bool stage_is_nameless(const char *path)
{
    const char *name = names_last(path);
    return is_nameless(name, strlen(name));
}

char *stage_final_path(const char *path)
{
    const char *name = names_last(path);
    size_t from, to, dir = (size_t)(name - path);
    /* `hf download --local-dir` renames its files out of this directory, to unrelated names. */
    if (!names_match(name, &from, &to) || strstr(path, ".cache/huggingface/download/"))
        return strdup(path);
    char *final = malloc(dir + to - from + 1);
    if (!final)
        return NULL;
    memcpy(final, path, dir);
    memcpy(final + dir, name + from, to - from);
    final[dir + to - from] = '\0';
    return final;
}

bool stage_is_lock(const char *path)
{
    const char *suffix = strrchr(path, '.');
    return suffix && strcmp(suffix, ".lock") == 0;
}
