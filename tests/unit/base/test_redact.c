/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the removal of secrets from URLs. */
#include "base/redact.h"

#include "base/error.h"
#include "unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static void secrets_are_masked_and_other_text_is_kept(void **state)
{
    static const char *const cases[][2] = {
        {"https://user:hush@host/a@b", "https://***@host/a@b"},
        {"HTTPS://hush@host:443", "HTTPS://***@host:443"},
        {"https://me@example.org:hu@s#h?@host", "https://***@host"},
        {"http://user:hu/sh@[::1]:9000/a", "http://***@[::1]:9000/a"},
        {"webhdfs://user:1234@host", "webhdfs://***@host"},
        {"s3a://AKIAIOSFODNN7EXAMPLE:1/hu+sh@bucket/a", "s3a://***@bucket/a"},
        {"hf://hf_hush@org/name", "hf://***@org/name"},
        {"https://host:443/a b?sv=1&sig=hu%2Bsh=&sp=rl", "https://host:443/a b?sv=1&sig=***&sp=rl"},
        {"gs://b?X-Goog-Credential=hush&amp;x-goog-signature=hush",
         "gs://b?X-Goog-Credential=***&amp;x-goog-signature=***"},
        {"http://nn/a?delegation=hush#access_token=hush",
         "http://nn/a?delegation=***#access_token=***"},
        {"AccountName=a;AccountKey=hush==;", "AccountName=a;AccountKey=***;"},
        {"https://host/a?key=hush&token=hush", "https://host/a?key=***&token=***"},
        {"hf://org/name?token=hf_hush", "hf://org/name?token=***"},
        {"s3://b/a?X-Amz-Security-Token=hush&secret_key=hush",
         "s3://b/a?X-Amz-Security-Token=***&secret_key=***"},
        {"abfss://container@account.dfs.core.windows.net/a"},
        {"s3://tenant:bucket/a@b"},
        {"s3://bucket/key=1/why?"},
        {"s3://arn:aws:s3:us-west-2:123456789012:accesspoint/a/b@c"},
        {"hdfs://nn1:8020,nn2:8020/user/a@REALM"},
        {"http://[::1]:9000/a@b"},
        {"http://host:9000?user=a@b"},
        {"https://host or http://host:port, a@b"},
        {"hf://org/name@main"},
        {"file:///a:b@c"},
        {""},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        const char *given = cases[i][0], *shown = cases[i][1] ? cases[i][1] : given;
        struct zc_error err;
        char expected[400];
        assert_string_equal(zc_redact_url(given).text, shown);
        zc_error_set(&err, -EINVAL, "'%s' is wrong", given);
        zc_error_prefix(&err, "%s", given);
        snprintf(expected, sizeof(expected), "%s: '%s' is wrong", shown, shown);
        assert_string_equal(err.text, expected);
    }
}

static void a_long_login_without_a_scheme_is_masked(void **state)
{
    char url[2000];
    snprintf(url, sizeof(url), "user:x%01500d@host/a", 0);
    assert_string_equal(zc_redact_url(url).text, "***@host/a");
}

static void file_names_with_common_parameters_are_kept(void **state)
{
    static const char *const names[] = {
        "s3://bucket/lr=1&pad_token=0/last.pt", "gs://bucket/image.php?key=7",
        "/mnt/year=1;partition_key=5/part-0",   "az://container/a#monkey=1",
        "hdfs://nn/mu=0&logsig=1/a:b@c",
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        struct zc_error err;
        zc_error_set(&err, -EIO, "%s", names[i]);
        assert_string_equal(err.text, names[i]);
        assert_false(zc_redact_has_secret_query(names[i]));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(secrets_are_masked_and_other_text_is_kept),
        cmocka_unit_test(a_long_login_without_a_scheme_is_masked),
        cmocka_unit_test(file_names_with_common_parameters_are_kept),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
