/* SPDX-License-Identifier: Apache-2.0 */
/* Diagnosis of fusermount3, the set-user-id program through which users other than root mount. */
#ifndef ZC_FUSERMOUNT_H
#define ZC_FUSERMOUNT_H

#include "base/base.h"

#include <limits.h>

/* Stores the path of the fusermount3 in PATH, or returns false if there is none. */
bool zc_fusermount_find(char path[PATH_MAX]);
/* Returns true if the owner and mode of a directory let this user mount there. */
bool zc_fusermount_accepts(const char *point);
/* Returns a static text with the likely reason why fusermount3 has refused to mount at `point`, and
 * the remedy. Blocks if the file system at `point` does. */
const char *zc_fusermount_remedy(const char *point);

#endif
