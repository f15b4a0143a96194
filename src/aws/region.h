/* SPDX-License-Identifier: Apache-2.0 */
/* What AWS's services are called in a region. */
#ifndef ZC_AWS_REGION_H
#define ZC_AWS_REGION_H

#include "base/base.h"

/* The end of their host names: "amazonaws.com", or what the region's partition has in its place. */
const char *s3_region_domain(const char *region);
/* That of the names that IPv6 reaches, too; S3's own are below the other domain. */
const char *s3_region_dual_domain(const char *region);

#endif
