/* SPDX-License-Identifier: Apache-2.0 */
/* Recognition of temporary file names; zc_staged_is_temporary is the public part. */
#ifndef ZC_STAGE_TEMP_NAMES_H
#define ZC_STAGE_TEMP_NAMES_H

#include "base/base.h"

/* Returns the path to which a file with a temporary name will probably be renamed, or a copy of any
 * other path. The caller frees it; NULL without memory. */
char *stage_final_path(const char *path);
/* Returns true for a temporary name from which the final name cannot be derived. */
bool stage_is_nameless(const char *path);
/* Returns true for a name that ends in ".lock". */
bool stage_is_lock(const char *path);
/* Returns the length of a path up to and including its last slash. */
size_t stage_parent_len(const char *path);

#endif
