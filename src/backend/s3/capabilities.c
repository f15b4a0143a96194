/* SPDX-License-Identifier: Apache-2.0 */
/* The capability table of an S3 source: its initial values, updates and descriptions. */
#include "backend/s3/internal.h"

#include "base/log.h"

#define TRIAL_RETRY_CHECKS 1024 /* between two trials, if the first was inconclusive */
#define CHECKS_FIRST "zcache checks with a HEAD first, so two simultaneous writers can both succeed"

static const struct capability_row {
    const char *name;
    const char *feature;
    const char *if_refused; /* the fallback, and its cost */
    const char *if_ignored; /* likewise; NULL if the feature is not a precondition */
    bool protects;          /* the feature protects data from concurrent writers */
    bool permanent;         /* a refusal does not expire */
} capability_rows[S3_CAP_N] = {
    [S3_CAP_PUT_IF_NONE_MATCH] =
        {
            .name = "create",
            .feature = "If-None-Match on PutObject",
            .if_refused = CHECKS_FIRST,
            .if_ignored = CHECKS_FIRST,
            .protects = true,
        },
    [S3_CAP_PUT_IF_MATCH] =
        {
            .name = "replace",
            .feature = "If-Match on PutObject",
            .if_refused = CHECKS_FIRST,
            .if_ignored = CHECKS_FIRST,
            .protects = true,
        },
    [S3_CAP_COMPLETE_IF_NONE_MATCH] =
        {
            .name = "create large",
            .feature = "If-None-Match on CompleteMultipartUpload",
            .if_refused = CHECKS_FIRST,
            .if_ignored = CHECKS_FIRST,
            .protects = true,
        },
    [S3_CAP_COMPLETE_IF_MATCH] =
        {
            .name = "replace large",
            .feature = "If-Match on CompleteMultipartUpload",
            .if_refused = CHECKS_FIRST,
            .if_ignored = CHECKS_FIRST,
            .protects = true,
        },
    [S3_CAP_DELETE_IF_MATCH] =
        {
            .name = "delete",
            .feature = "If-Match on DeleteObject",
            .if_refused = CHECKS_FIRST,
            .if_ignored = CHECKS_FIRST,
            .protects = true,
        },
    [S3_CAP_QUOTED_ETAGS] =
        {
            .name = "ETag quotes",
            .feature = "a quoted ETag in If-Match",
            .if_refused = "zcache sends ETags without quotes",
        },
    [S3_CAP_OBJECT_COPY] =
        {
            .name = "copy",
            .feature = "CopyObject",
            .if_refused = "a rename uses a multipart upload",
        },
    [S3_CAP_PART_COPY] =
        {
            .name = "part copy",
            .feature = "UploadPartCopy",
            .if_refused = "a rename uses CopyObject, or downloads and uploads the file",
        },
    [S3_CAP_PART_COPY_IF_MATCH] =
        {
            .name = "copy source",
            .feature = "x-amz-copy-source-if-match on UploadPartCopy",
            .if_refused = "zcache checks the source with a HEAD after each part",
            .if_ignored = "zcache checks the source with a HEAD after each part",
        },
    [S3_CAP_UPLOAD_WITHOUT_MD5] =
        {
            .name = "no MD5",
            .feature = "an upload without Content-MD5",
            .if_refused = "zcache computes the MD5 of every upload",
            .permanent = true,
        },
    [S3_CAP_ENCODED_LISTINGS] =
        {
            .name = "encoded keys",
            .feature = "encoding-type=url on listings",
            .if_refused = "zcache lists without it, which hides names with control characters",
            .permanent = true,
        },
};

static bool host_is_amazon(const char *host)
{
    static const char *const domains[] = {".amazonaws.com", ".amazonaws.com.cn"};
    size_t n = strlen(host);
    /* Instances and load balancers in these domains run their owners' software. */
    if (strstr(host, ".compute") || strstr(host, ".elb.") || !strstr(host, "s3"))
        return false;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(domains); i++) {
        size_t len = strlen(domains[i]);
        if (n > len && strcmp(host + n - len, domains[i]) == 0)
            return true;
    }
    return false;
}

void s3_capabilities_init(struct s3_capabilities *t, const char *name, const char *host,
                          const struct s3_bucket *bucket)
{
    /* S3 on Outposts implements only a part of the API. */
    t->amazon = host_is_amazon(host) && strcmp(bucket->signs_as, "s3-outposts") != 0;
    t->name = name;
    for (size_t i = 0; i < S3_CAP_N; i++)
        atomic_init(&t->entries[i].support, t->amazon ? ZC_S3_SUPPORTED : ZC_S3_UNKNOWN);
    /* This depends on the bucket: Object Lock requires the MD5. */
    atomic_init(&t->entries[S3_CAP_UPLOAD_WITHOUT_MD5].support, ZC_S3_UNKNOWN);
    /* A Multi-Region Access Point can be the destination of a copy, but not its source. */
    if (bucket->all_regions) {
        atomic_init(&t->entries[S3_CAP_OBJECT_COPY].support, ZC_S3_REFUSED);
        atomic_init(&t->entries[S3_CAP_PART_COPY].support, ZC_S3_REFUSED);
        atomic_init(&t->entries[S3_CAP_PART_COPY_IF_MATCH].support, ZC_S3_UNKNOWN);
    }
}

enum zc_s3_support s3_capability_get(const struct s3_capabilities *t, enum s3_capability which)
{
    enum zc_s3_support support = atomic_load(&t->entries[which].support);
    int64_t expires_ns = atomic_load(&t->entries[which].expires_ns);
    return expires_ns && zc_now_ns() >= expires_ns ? ZC_S3_UNKNOWN : support;
}

void s3_capability_set(struct s3_capabilities *t, enum s3_capability which,
                       enum zc_s3_support support)
{
    const struct capability_row *row = &capability_rows[which];
    bool expires = support == ZC_S3_REFUSED && !row->permanent;
    atomic_store(&t->entries[which].expires_ns, expires ? zc_now_ns() + S3_REFUSAL_NS : 0);
    enum zc_s3_support before = atomic_exchange(&t->entries[which].support, support);
    if (support == ZC_S3_REFUSED && before != support)
        zc_info("%s: the store does not support %s: %s", t->name, row->feature, row->if_refused);
    if (support == ZC_S3_IGNORED && before != support)
        zc_info("%s: the store ignores %s: %s", t->name, row->feature, row->if_ignored);
}

void s3_capability_count_check(struct s3_capabilities *t, enum s3_capability which)
{
    atomic_fetch_add(&t->entries[which].checks, 1);
}

bool s3_capability_claim_trial(struct s3_capabilities *t, enum s3_capability which)
{
    long long checks = atomic_load(&t->entries[which].checks);
    return checks >= S3_CHECKS_BEFORE_TRIAL && s3_capability_get(t, which) == ZC_S3_UNKNOWN &&
           atomic_compare_exchange_strong(&t->entries[which].checks, &checks, -TRIAL_RETRY_CHECKS);
}

bool s3_capability_claim_dry_runs(struct s3_capabilities *t)
{
    return s3_capability_get(t, S3_CAP_PUT_IF_NONE_MATCH) == ZC_S3_UNKNOWN &&
           atomic_fetch_add(&t->creations, 1) % TRIAL_RETRY_CHECKS == S3_CHECKS_BEFORE_TRIAL;
}

bool zc_s3_capability(struct zc_backend *be, size_t index, struct zc_s3_capability *out)
{
    if (index >= S3_CAP_N)
        return false;
    const struct s3 *s = zc_container_of(be, struct s3, be);
    const struct capability_row *row = &capability_rows[index];
    *out = (struct zc_s3_capability){
        .name = row->name,
        .feature = row->feature,
        .support = s3_capability_get(&s->capabilities, (enum s3_capability)index),
        .protects = row->protects,
    };
    if (out->support == ZC_S3_REFUSED)
        out->consequence = row->if_refused;
    else if (out->support == ZC_S3_IGNORED)
        out->consequence = row->if_ignored;
    return true;
}
