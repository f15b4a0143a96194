/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Versions in few bytes. Equal versions have equal bytes. `digest`: those are the 16 of
 * an MD5, as S3 has it for most objects; else they tell their own number.
 */
#ifndef ZC_VFS_VERSION_H
#define ZC_VFS_VERSION_H

#include "backend/backend.h"

#define VFS_VERSION_BYTES (ZC_VERSION_MAX + 2)
size_t vfs_version_pack(const char *version, uint8_t out[VFS_VERSION_BYTES], bool *digest);
size_t vfs_version_bytes(const uint8_t *p, bool digest);
void vfs_version_unpack(const uint8_t *p, bool digest, char out[ZC_VERSION_MAX + 1]);

#endif
