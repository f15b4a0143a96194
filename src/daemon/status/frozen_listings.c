/* SPDX-License-Identifier: Apache-2.0 */
/* The checksums of frozen listings, as JSON. */
#include "daemon/status/frozen_listings.h"

#include "fs/vfs/frozen.h"

#include <inttypes.h>
#include <stdio.h>

#define FROZEN_DIRECTORIES 4096U /* keeps the request to each node near 100 KiB */
#define FROZEN_KEY_BYTES 17

static const char *frozen_key(uint64_t key, char text[FROZEN_KEY_BYTES])
{
    snprintf(text, FROZEN_KEY_BYTES, "%" PRIx64, key);
    return text;
}

static bool frozen_add(void *checksums, uint64_t key, uint32_t names)
{
    char text[FROZEN_KEY_BYTES];
    json_object_set_new(checksums, frozen_key(key, text), json_integer(names));
    return json_object_size(checksums) == FROZEN_DIRECTORIES;
}

json_t *zc_frozen_checksums(struct zc_vfs *v)
{
    json_t *checksums = json_object();
    free(zc_vfs_find_frozen(v, frozen_add, checksums));
    return checksums;
}

static bool frozen_differs(void *checksums, uint64_t key, uint32_t names)
{
    char text[FROZEN_KEY_BYTES];
    const json_t *theirs = json_object_get(checksums, frozen_key(key, text));
    return json_is_integer(theirs) && json_integer_value(theirs) != names;
}

char *zc_frozen_difference(struct zc_vfs *v, json_t *checksums)
{
    return json_object_size(checksums) ? zc_vfs_find_frozen(v, frozen_differs, checksums) : NULL;
}
