/* SPDX-License-Identifier: Apache-2.0 */
/* The kinds of sources, and the helpers that their implementations share. */
#ifndef ZC_SOURCE_KINDS_H
#define ZC_SOURCE_KINDS_H

#include "config/source/source.h"

struct zc_s3_config;

extern const struct zc_source_kind source_s3, source_hdfs, source_webhdfs, source_swebhdfs,
    source_viewfs, source_gcs, source_azure, source_hub, source_dir;

/* The options of every kind that can use TLS. */
// clang-format off
#define SOURCE_TLS_OPTIONS \
    {"ca-bundle", ZC_ROLE_SETTING, .secret = "ca-bundle"}, \
    {"no-verify-ssl", ZC_ROLE_SETTING, .excludes = {"ca-bundle"}}
// clang-format on

/* Strips trailing slashes from `p`, and checks that the rest is a valid relative path of at most
 * `max_bytes` bytes. `what` names it in error messages, such as "prefix". Returns 0, or -EINVAL
 * with a message. */
int source_check_prefix(char *p, const char *what, size_t max_bytes, struct zc_error *err);

void source_s3_doctor(struct zc_doctor *d, const struct zc_s3_config *cfg);
void source_hdfs_doctor(struct zc_doctor *d);
void source_dir_doctor(struct zc_doctor *d);

#endif
