/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A compact encoding of versions, in which equal versions have equal bytes. If `digest` is set, the
 * encoding is the 16 bytes of an MD5 ETag, which most S3 objects have. Otherwise it contains its
 * own length.
 */
#ifndef ZC_VFS_VERSION_CODEC_H
#define ZC_VFS_VERSION_CODEC_H

#include "backend/backend.h"

#define VFS_VERSION_BYTES (ZC_VERSION_MAX + 2)
size_t vfs_version_pack(const char *version, uint8_t out[VFS_VERSION_BYTES], bool *digest);
size_t vfs_version_bytes(const uint8_t *p, bool digest);
void vfs_version_unpack(const uint8_t *p, bool digest, char out[ZC_VERSION_MAX + 1]);

#endif
