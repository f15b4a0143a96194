/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parser for names of directory buckets and ARNs of access points.
 *
 * A directory bucket (S3 Express One Zone) is served from the availability zone at the end of its
 * name. An access point's ARN contains its region and account. Both have their own host names,
 * which follow the endpoint rules of the AWS SDKs, and differ in how requests are signed.
 */
#include "backend/s3/bucket.h"

#include "backend/s3/s3.h"
#include "base/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define ARN_ACCOUNT 12 /* digits */

/* ---- ARNs ---- */

struct arn_part {
    const char *s;
    size_t n;
};

/* A parsed ARN: arn:PARTITION:SERVICE:REGION:ACCOUNT:accesspoint/NAME. For S3 on Outposts,
 * outpost/ID/ precedes "accesspoint". */
struct arn {
    struct arn_part service, region, account, outpost, name;
    bool global; /* a Multi-Region Access Point */
    size_t len;
};

static bool arn_is(struct arn_part p, const char *word)
{
    return p.n == strlen(word) && memcmp(p.s, word, p.n) == 0;
}

/* Returns the field at *s, up to one of the characters in `ends`, and advances *s past it. */
static struct arn_part arn_next(const char **s, const char *ends)
{
    struct arn_part p = {*s, strcspn(*s, ends)};
    *s += p.n + (p.s[p.n] != '\0');
    return p;
}

/* Is the field a valid DNS label? */
static bool arn_label(struct arn_part p)
{
    static const char ok[] = "abcdefghijklmnopqrstuvwxyz0123456789-";
    return p.n > 0 && p.n <= 63 && strspn(p.s, ok) >= p.n;
}

static int arn_read(const char *text, struct arn *a, struct zc_error *err)
{
    static const char global[] = ".mrap";
    const char *s = text;
    *a = (struct arn){0};
    arn_next(&s, ":/"); /* skip "arn" */
    arn_next(&s, ":/"); /* skip the partition, which the region implies */
    a->service = arn_next(&s, ":/");
    a->region = arn_next(&s, ":");
    a->account = arn_next(&s, ":");
    struct arn_part what = arn_next(&s, ":/");
    if (arn_is(a->service, "s3") && a->account.n == 0 && what.n)
        return zc_error_set(err, -EINVAL,
                            "'%.200s' is the ARN of a bucket: write its name, s3://%.*s", text,
                            (int)what.n, what.s);
    if (arn_is(a->service, "s3-object-lambda"))
        return zc_error_set(err, -EINVAL,
                            "'%.200s' is an access point of S3 Object Lambda, whose answers need "
                            "not have the length that listings show: name the access point that it "
                            "uses",
                            text);
    if (arn_is(a->service, "s3express"))
        return zc_error_set(err, -EINVAL,
                            "'%.200s' is an access point of a directory bucket: write its name, "
                            "which ends in --xa-s3, as the bucket",
                            text);
    if (arn_is(a->service, "s3-outposts") && arn_is(what, "outpost")) {
        a->outpost = arn_next(&s, ":/");
        what = arn_next(&s, ":/");
    }
    a->name = arn_next(&s, ":/");
    /* A Multi-Region Access Point has no region, and is named ALIAS.mrap. */
    a->global = a->region.n == 0 && a->name.n > strlen(global) &&
                memcmp(a->name.s + a->name.n - strlen(global), global, strlen(global)) == 0;
    size_t label = a->name.n - (a->global ? strlen(global) : 0);
    if (!arn_is(what, "accesspoint") || !arn_label((struct arn_part){a->name.s, label}) ||
        (!a->global && !arn_label(a->region)) || a->account.n != ARN_ACCOUNT ||
        strspn(a->account.s, "0123456789") != ARN_ACCOUNT ||
        (arn_is(a->service, "s3-outposts") ? !arn_label(a->outpost) : !arn_is(a->service, "s3")))
        return zc_error_set(err, -EINVAL,
                            "'%.200s' is not the ARN of an access point, which is "
                            "arn:aws:s3:REGION:ACCOUNT:accesspoint/NAME",
                            text);
    a->len = (size_t)(a->name.s + a->name.n - text);
    return 0;
}

ssize_t zc_s3_arn_length(const char *text, struct zc_error *err)
{
    struct arn a;
    int r = arn_read(text, &a, err);
    return r < 0 ? r : (ssize_t)a.len;
}

static int bucket_arn(const char *name, struct s3_bucket *out, struct zc_error *err)
{
    struct arn a;
    int r = arn_read(name, &a, err);
    if (r < 0)
        return r;
    bool outpost = a.outpost.n > 0;
    out->host_only = true;
    if (a.global) {
        out->all_regions = true;
        out->host = "accesspoint";
        /* Its host name has "s3-global" where others have the region. */
        snprintf(out->region, sizeof(out->region), "s3-global");
        out->label = strndup(a.name.s, a.name.n);
        return out->label ? 0 : zc_error_set(err, -ENOMEM, "out of memory");
    }
    out->signs_as = outpost ? "s3-outposts" : "s3";
    out->host = outpost ? "s3-outposts" : "s3-accesspoint";
    snprintf(out->region, sizeof(out->region), "%.*s", (int)a.region.n, a.region.s);
    out->label =
        zc_text_format("%.*s-%.*s%s%.*s", (int)a.name.n, a.name.s, ARN_ACCOUNT, a.account.s,
                       outpost ? "." : "", (int)a.outpost.n, outpost ? a.outpost.s : "");
    return out->label ? 0 : zc_error_set(err, -ENOMEM, "out of memory");
}

/* ---- directory buckets ---- */

void s3_zone_region(const char *zone, char out[64])
{
    static const struct {
        const char *letters, *word;
    } directions[] = {
        {"c", "central"},    {"e", "east"},       {"n", "north"},
        {"s", "south"},      {"w", "west"},       {"ne", "northeast"},
        {"nw", "northwest"}, {"se", "southeast"}, {"sw", "southwest"},
    };
    bool gov = strncmp(zone, "usg", 3) == 0;
    size_t area = gov ? 3 : 2, n = strcspn(zone, "0123456789-");
    out[0] = '\0';
    for (size_t i = 0; i < ZC_ARRAY_SIZE(directions) && n > area && zone[n] > '0' && zone[n] <= '9';
         i++)
        if (strlen(directions[i].letters) == n - area &&
            memcmp(directions[i].letters, zone + area, n - area) == 0)
            snprintf(out, 64, "%.2s%s-%s-%c", zone, gov ? "-gov" : "", directions[i].word, zone[n]);
}

/* Recognizes a directory bucket (BASE--ZONE--x-s3) or its access point (BASE--ZONE--xa-s3), and
 * extracts the zone. On a store other than Amazon's, such a name is an ordinary bucket. */
static bool bucket_is_directory(const char *name, const char *endpoint, struct arn_part *zone)
{
    static const char *const ends[] = {"--x-s3", "--xa-s3"};
    size_t n = strlen(name);
    if (endpoint && !strstr(endpoint, "s3express-"))
        return false;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ends); i++) {
        size_t k = strlen(ends[i]), at = n > k ? n - k : 0;
        if (!at || strcmp(name + at, ends[i]) != 0)
            continue;
        *zone = (struct arn_part){name + at, 0};
        while (zone->s > name + 2 && memcmp(zone->s - 2, "--", 2) != 0) {
            zone->s--;
            zone->n++;
        }
        return zone->s > name + 2 && arn_label(*zone);
    }
    return false;
}

int s3_bucket_read(const char *name, const char *endpoint, struct s3_bucket *out,
                   struct zc_error *err)
{
    struct arn_part zone;
    *out = (struct s3_bucket){.signs_as = "s3", .host = "s3"};
    if (strncmp(name, "arn:", 4) == 0)
        return bucket_arn(name, out, err);
    out->label = strdup(name);
    if (!out->label)
        return zc_error_set(err, -ENOMEM, "out of memory");
    if (bucket_is_directory(name, endpoint, &zone)) {
        out->host_only = true;
        out->signs_as = out->host = "s3express";
        snprintf(out->zone, sizeof(out->zone), "%.*s", (int)zone.n, zone.s);
        s3_zone_region(out->zone, out->region);
    }
    return 0;
}
