/* SPDX-License-Identifier: Apache-2.0 */
/* The CRCs of S3's checksums and of gossip packets. Any thread may call these functions. */
#ifndef ZC_CRC_H
#define ZC_CRC_H

#include "base/base.h"

enum zc_crc_kind { ZC_CRC64_NVME, ZC_CRC32C, ZC_CRC32 };

/* Extends `crc`, the CRC of the preceding bytes, by n bytes. The CRC of no bytes is 0. */
uint64_t zc_crc(enum zc_crc_kind kind, uint64_t crc, const void *p, size_t n);
/* Returns the CRC of two concatenated messages, given the CRC of each and the second's length. */
uint64_t zc_crc_combine(enum zc_crc_kind kind, uint64_t first, uint64_t second, uint64_t len);

#endif
