/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include "config/source/source.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static void s3_urls_yield_bucket_and_prefix(void **state)
{
    static const struct {
        const char *url, *bucket, *prefix;
    } cases[] = {
        {"s3://my-bucket", "my-bucket", ""},
        {"s3://my-bucket/", "my-bucket", ""},
        {"s3://my.bucket/a/b", "my.bucket", "a/b"},
        {"s3://tenant:bkt/a", "tenant:bkt", "a"},
        {"s3://:bkt/a", ":bkt", "a"},
        {"s3://my-bucket/a/b///", "my-bucket", "a/b"},
        {"s3://Old_Bucket/x y+%20?#", "Old_Bucket", "x y+%20?#"},
        {"s3a://my-bucket/a", "my-bucket", "a"},
        {"S3://my-bucket/a", "my-bucket", "a"},
        {"s3://arn:aws:s3:r-1:123456789012:accesspoint/ap/a/b",
         "arn:aws:s3:r-1:123456789012:accesspoint:ap", "a/b"},
        {"s3://arn:aws:s3:r-1:123456789012:accesspoint:ap",
         "arn:aws:s3:r-1:123456789012:accesspoint:ap", ""},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source s;
        assert_int_equal(zc_source_parse(cases[i].url, &s, NULL), 0);
        assert_string_equal(s.kind->scheme, "s3");
        assert_string_equal(s.bucket, cases[i].bucket);
        assert_string_equal(s.prefix, cases[i].prefix);
        zc_source_free(&s);
    }
}

static void file_urls_yield_their_path(void **state)
{
    struct zc_source s;
    assert_int_equal(zc_source_parse("file:///data/set 1", &s, NULL), 0);
    assert_string_equal(s.kind->scheme, "file");
    assert_string_equal(s.path, "/data/set 1");
    zc_source_free(&s);
}

static void hdfs_urls_yield_authority_and_path(void **state)
{
    static const struct {
        const char *url, *scheme, *authority, *prefix;
    } cases[] = {
        {"hdfs:///data", "hdfs", "", "data"},
        {"hdfs://nameservice/data/set/", "hdfs", "nameservice", "data/set"},
        {"webhdfs://nn:9870", "webhdfs", "nn:9870", ""},
        {"swebhdfs://nn:9871/a b", "swebhdfs", "nn:9871", "a b"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source s;
        assert_int_equal(zc_source_parse(cases[i].url, &s, NULL), 0);
        assert_string_equal(s.kind->scheme, cases[i].scheme);
        assert_string_equal(s.authority, cases[i].authority);
        assert_string_equal(s.prefix, cases[i].prefix);
        zc_source_free(&s);
    }
}

static void invalid_sources_are_refused_with_a_remedy(void **state)
{
    static const struct {
        const char *url, *words;
    } cases[] = {
        {"", "no scheme"},
        {"Some words", "write s3://BUCKET[/PREFIX], hdfs://NAMESERVICE[/PATH], "},
        {"/data", "write file:///data"},
        {"://x", "no scheme"},
        {"ftp://nn/x",
         "unknown source scheme 'ftp'; there are s3, hdfs, webhdfs, swebhdfs, viewfs, "},
        {"https://knox:8443/gateway/x/webhdfs/v1/data", "write swebhdfs://"},
        {"https://minio:9000/bucket", "--endpoint-url"},
        {"webhdfs:///x", "names no host"},
        {"hdfs://nn/a/../b", "'..'"},
        {"nfs://nas/export", "mount that file system first"},
        {"//nas/no such share", "mount that file system first"},
        {"none", "config=FILE"},
        {"data", "for a directory write file:///absolute/path"},
        {"yes", "write --keep-cache or --keep-cache=yes"},
        {"\u2013region", "long dash"},
        {"s3://", "names no bucket"},
        {"s3:///key", "names no bucket"},
        {"s3://ab", "3 to 255"},
        {"s3://buck et/x", "letters, digits"},
        {"s3://-bucket", "begins and ends"},
        {"s3://a..b", "two dots"},
        {"s3://arn:aws:s3:eu-west-1:1:accesspoint/x", "accesspoint/NAME"},
        {"s3://arn:aws:s3:eu-west-1:123456789012:accesspoint/", "accesspoint/NAME"},
        {"s3://arn:aws:s3:eu-west-1:123456789012:accesspoint/a.b", "accesspoint/NAME"},
        {"s3://arn:aws:s3:eu-west-1:123456789012:job/x", "accesspoint/NAME"},
        {"s3://arn:aws:sqs:eu-west-1:123456789012:accesspoint/x", "accesspoint/NAME"},
        {"s3://arn:aws:s3", "accesspoint/NAME"},
        {"s3://arn:", "accesspoint/NAME"},
        {"s3://arn:aws:s3:::bkt/a/b", "write its name, s3://bkt/a/b"},
        {"s3://arn:aws:s3::123456789012:accesspoint/m", "accesspoint/NAME"},
        {"s3://arn:aws:s3::123456789012:accesspoint/.mrap", "accesspoint/NAME"},
        {"s3://arn:aws:s3-object-lambda:eu-west-1:123456789012:accesspoint/x", "Object Lambda"},
        {"s3://arn:aws:s3express:eu-west-1:123456789012:accesspoint/x--z--xa-s3", "--xa-s3"},
        {"s3://a:b:bucket", "letters, digits"},
        {"s3://tenant:", "3 to 255"},
        {"s3://bucket//a", "empty"},
        {"s3://bucket/a//b", "empty"},
        {"s3://bucket/a/../b", "'..'"},
        {"s3://bucket/./b", "'.'"},
        {"file://host/dir", "three slashes"},
        {"file://", "three slashes"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source s;
        struct zc_error err = {0};
        assert_int_equal(zc_source_parse(cases[i].url, &s, &err), -EINVAL);
        if (!strstr(err.text, cases[i].words))
            fail_msg("%s: '%s' has no '%s'", cases[i].url, err.text, cases[i].words);
    }
}

/* What stands in a browser, a console, a policy or another tool's command, and what to write here. */
static void pasted_addresses_get_a_suggested_source(void **state)
{
#define LOCAL "--endpoint-url http://127.0.0.1:9000 "
    static const struct {
        const char *text, *write;
    } cases[] = {
        /* Amazon's */
        {"https://bkt.s3.amazonaws.com/a", "s3://bkt/a"},
        {"https://bkt.s3.amazonaws.com", "s3://bkt"},
        {"HTTPS://bkt.s3.amazonaws.com/a/b/", "s3://bkt/a/b"},
        {"https://my.bkt.s3.us-west-2.amazonaws.com/a", "--region us-west-2 s3://my.bkt/a"},
        {"https://s3.us-west-2.amazonaws.com/bkt/a", "--region us-west-2 s3://bkt/a"},
        {"https://s3.amazonaws.com/bkt/a%20b/", "'s3://bkt/a b'"},
        {"https://s3-eu-west-1.amazonaws.com/bkt", "--region eu-west-1 s3://bkt"},
        {"https://bkt.s3-ap-southeast-1.amazonaws.com/a", "--region ap-southeast-1 s3://bkt/a"},
        {"https://bkt.s3.dualstack.eu-west-1.amazonaws.com/a", "--region eu-west-1 s3://bkt/a"},
        {"https://bkt.s3-accelerate.amazonaws.com/a", "s3://bkt/a"},
        {"http://bkt.s3-website-us-east-1.amazonaws.com/", "--region us-east-1 s3://bkt"},
        {"http://bkt.s3-website.eu-central-1.amazonaws.com/a", "--region eu-central-1 s3://bkt/a"},
        {"https://bkt.s3-fips.us-gov-west-1.amazonaws.com/a", "--region us-gov-west-1 s3://bkt/a"},
        {"https://bkt.s3.cn-north-1.amazonaws.com.cn/a", "--region cn-north-1 s3://bkt/a"},
        {"https://bkt--use1-az4--x-s3.s3express-use1-az4.us-east-1.amazonaws.com/a",
         "--region us-east-1 s3://bkt--use1-az4--x-s3/a"},
        {"https://bkt.s3.amazonaws.com/a/f?X-Amz-Signature=0&X-Amz-Date=1", "s3://bkt/a/f"},
        {"bkt.s3.amazonaws.com/a", "s3://bkt/a"},
        {"s3://bkt.s3.amazonaws.com/a", "s3://bkt/a"},
        {"s3://s3.us-west-2.amazonaws.com/bkt/a", "--region us-west-2 s3://bkt/a"},
        {"s3://https://bkt.s3.amazonaws.com/a", "s3://bkt/a"},
        {"https://s3.console.aws.amazon.com/s3/buckets/bkt?region=us-west-2&prefix=a/b/"
         "&showversions=false",
         "--region us-west-2 s3://bkt/a/b"},
        {"https://us-east-1.console.aws.amazon.com/s3/buckets/"
         "bkt?region=us-east-1&bucketType=general&tab=objects",
         "--region us-east-1 s3://bkt"},
        {"https://us-east-1.console.aws.amazon.com/s3/object/bkt?region=us-east-1&prefix=a/f%20g",
         "--region us-east-1 's3://bkt/a/f g'"},
        {"https://console.aws.amazon.com/s3/buckets/bkt/a/?region=eu-west-1",
         "--region eu-west-1 s3://bkt/a"},
        {"arn:aws:s3:::bkt/a", "s3://bkt/a"},
        {"arn:aws:s3:::bkt", "s3://bkt"},
        {"arn:aws:s3:::bkt/a/*", "s3://bkt/a"},
        {"arn:aws-cn:s3:::bkt/*", "s3://bkt"},
        {"arn:aws:s3:r-1:123456789012:accesspoint/ap",
         "s3://arn:aws:s3:r-1:123456789012:accesspoint/ap"},
        /* other services, named by host or by path */
        {"http://127.0.0.1:9000/bkt/a", LOCAL "s3://bkt/a"},
        {"http://127.0.0.1:9000", LOCAL "s3://BUCKET"},
        {"s3://127.0.0.1:9000/bkt/a", LOCAL "s3://bkt/a"},
        {"https://minio.example.org/bkt", "--endpoint-url https://minio.example.org s3://bkt"},
        {"http://127.0.0.1:9001/browser/bkt/a%2Fb%2F", LOCAL "s3://bkt/a/b"},
        {"http://127.0.0.1:9001/browser/bkt/YS9iLw==", LOCAL "s3://bkt"},
        {"http://127.0.0.1:9000/browser/a", LOCAL "s3://browser/a"},
        {"https://bkt.storage.googleapis.com/a", "gs://bkt/a"},
        {"https://console.cloud.google.com/storage/browser/bkt/a;tab=objects?project=p",
         "gs://bkt/a"},
        {"gs:/bkt/a", "gs://bkt/a"},
        {"https://0a1b.r2.cloudflarestorage.com/bkt/a",
         "--endpoint-url https://0a1b.r2.cloudflarestorage.com s3://bkt/a"},
        {"https://bkt.nyc3.digitaloceanspaces.com/a",
         "--endpoint-url https://nyc3.digitaloceanspaces.com s3://bkt/a"},
        {"https://s3.us-west-004.backblazeb2.com/bkt",
         "--endpoint-url https://s3.us-west-004.backblazeb2.com s3://bkt"},
        {"https://bkt.s3.us-west-004.backblazeb2.com/a",
         "--endpoint-url https://s3.us-west-004.backblazeb2.com s3://bkt/a"},
        {"https://s3.wasabisys.com/bkt/a", "--endpoint-url https://s3.wasabisys.com s3://bkt/a"},
        {"https://bkt.s3.wasabisys.com/a", "--endpoint-url https://s3.wasabisys.com s3://bkt/a"},
        {"https://bkt.s3.eu-central-1.wasabisys.com/a",
         "--endpoint-url https://s3.eu-central-1.wasabisys.com s3://bkt/a"},
        {"r2://bkt/a", "--endpoint-url https://ACCOUNT.r2.cloudflarestorage.com s3://bkt/a"},
        /* marks mistyped */
        {"s3:bkt", "s3://bkt"},
        {"s3:bkt/a", "s3://bkt/a"},
        {"s3:/bkt/a", "s3://bkt/a"},
        {"s3//bkt", "s3://bkt"},
        {"s3:///bkt/a", "s3://bkt/a"},
        {"S3:/bkt", "s3://bkt"},
        {"s3;//bkt", "s3://bkt"},
        {"file:/etc", "file:///etc"},
        {"file//etc", "file:///etc"},
        {"hdfs:/data", "hdfs:///data"},
        {"hdfs//nn/data", "hdfs://nn/data"},
        /* Hadoop's web pages */
        {"http://nn:9870/webhdfs/v1/data?op=LISTSTATUS", "webhdfs://nn:9870/data"},
        {"https://nn:9871/explorer.html#/data/set", "swebhdfs://nn:9871/data/set"},
        {"https://knox:8443/gateway/x/webhdfs/v1/data",
         "swebhdfs://knox:8443/gateway/x/webhdfs/v1/data"},
        /* as other tools take a bucket or a folder */
        {"bkt", "s3://bkt"},
        {"bkt/a", "s3://bkt/a"},
        {"openai-community/gpt2",
         "hf://openai-community/gpt2, and for a bucket write s3://openai-community/gpt2"},
        {"Qwen/Qwen2.5-7B@main", "hf://Qwen/Qwen2.5-7B@main"},
        {"bkt/a/b", "source; write s3://bkt/a/b"},
        {"share/doc", "source; write file:///usr/share/doc"},
        {"bkt:/a", "s3://bkt/a"},
        {"/no/such folder", "'file:///no/such folder'"},
        {".", "file:///"},
    };
    assert_int_equal(chdir("/usr"), 0); /* A path with a space would be suggested in quotes. */
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source s;
        struct zc_error err = {0};
        char want[400];
        if (zc_source_parse(cases[i].text, &s, &err) != -EINVAL)
            fail_msg("%s was taken", cases[i].text);
        snprintf(want, sizeof(want), " %s", cases[i].write);
        const char *found = strstr(err.text, want);
        if (!found || (found[strlen(want)] && strcmp(cases[i].text, ".") != 0))
            fail_msg("%s: '%s' does not end in '%s'", cases[i].text, err.text, cases[i].write);
    }
    static const char *const foreign[] = {"https://www.kaggle.com/x", "https://github.com/x/y"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(foreign); i++) {
        struct zc_source s;
        struct zc_error err = {0};
        assert_int_equal(zc_source_parse(foreign[i], &s, &err), -EINVAL);
        if (!strstr(err.text, "does not speak S3") || strstr(err.text, "s3://"))
            fail_msg("%s: '%s'", foreign[i], err.text);
    }
}

static void an_overlong_prefix_is_refused(void **state)
{
    char url[1200] = "s3://bucket/";
    struct zc_source s;
    memset(url + 12, 'a', 1025);
    assert_int_equal(zc_source_parse(url, &s, NULL), -EINVAL);
    url[12 + 1024] = 0;
    assert_int_equal(zc_source_parse(url, &s, NULL), 0);
    zc_source_free(&s);
}

static void every_kind_specific_option_is_declared_safely(void **state)
{
    zc_opt_rows declared = 0;
    for (size_t i = 0; zc_source_kinds[i]; i++) {
        zc_source_each_option (option, zc_source_kinds[i]) {
            const struct zc_opt *row = zc_opt_find(zc_source_table, option->name);
            assert_non_null(row);
            declared |= (zc_opt_rows)1 << (row - zc_source_table.opts);
            if (row->type == ZC_OPT_PATH)
                assert_int_equal(option->volumes, ZC_VOLUMES_NONE);
            else
                assert_null(option->secret);
            if (option->role != ZC_ROLE_SETTING)
                assert_in_range(row->type, ZC_OPT_FLAG, ZC_OPT_PATH);
            for (size_t k = 0; k < ZC_ARRAY_SIZE(option->excludes) && option->excludes[k]; k++)
                assert_non_null(zc_source_option(zc_source_kinds[i], option->excludes[k]));
        }
    }
    for (size_t i = 0; i < zc_source_table.n; i++)
        assert_int_equal(declared >> i & 1, !!(zc_source_table.opts[i].flags & ZC_OPT_KINDS));
}

static void credential_identities_keep_their_stored_format(void **state)
{
    static const struct {
        const char *url, *expected;
        struct zc_mount_opts o;
    } cases[] = {
        {"file:///", "default"},
        {"s3://bucket",
         "default",
         {.region = "r", .endpoint_url = "e", .sse_c_key = "/k", .ca_bundle = "/c"}},
        {"s3://bucket", "profile=p no-sign-request=yes", {.profile = "p", .no_sign_request = true}},
        {"hdfs:///",
         "hdfs-user=u hdfs-keytab=/k hdfs-principal=p hdfs-token=/t hdfs-login=/l "
         "hdfs-proxy-user=x",
         {.hadoop_conf = "/c",
          .hdfs_user = "u",
          .hdfs_keytab = "/k",
          .hdfs_principal = "p",
          .hdfs_token = "/t",
          .hdfs_login = "/l",
          .hdfs_proxy_user = "x"}},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source s;
        assert_int_equal(zc_source_parse(cases[i].url, &s, NULL), 0);
        zc_autofree char *text = zc_source_credentials(s.kind, &cases[i].o);
        assert_string_equal(text, cases[i].expected);
        zc_source_free(&s);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_kind_specific_option_is_declared_safely),
        cmocka_unit_test(credential_identities_keep_their_stored_format),
        cmocka_unit_test(s3_urls_yield_bucket_and_prefix),
        cmocka_unit_test(file_urls_yield_their_path),
        cmocka_unit_test(hdfs_urls_yield_authority_and_path),
        cmocka_unit_test(invalid_sources_are_refused_with_a_remedy),
        cmocka_unit_test(pasted_addresses_get_a_suggested_source),
        cmocka_unit_test(an_overlong_prefix_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
