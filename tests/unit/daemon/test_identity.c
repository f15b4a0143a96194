/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the normalization of source identities. */
#include "unit.h"

#include "base/base.h"
#include "daemon/sources/identity.h"

#include <string.h>

static void check(const char *url, const char *service, const char *want)
{
    zc_autofree char *got = zc_source_identity(url, service);
    assert_string_equal(got, want);
}

/* Normalized URLs must stay unchanged, because kept caches and other releases identify sources by
 * them. */
static void plain_spellings_stay(void **state)
{
    check("s3://data/set", NULL, "s3://data/set");
    check("s3://data", "http://store:9000", "s3://data at http://store:9000");
    check("s3://Data/Set", "https://s3.example.com/path",
          "s3://Data/Set at https://s3.example.com/path");
    check("s3://data", "http://[fd00::7]:9000", "s3://data at http://[fd00::7]:9000");
    check("s3://data", "http://10.0.0.7:443", "s3://data at http://10.0.0.7:443");
    check("file:///Data/set", NULL, "file:///Data/set");
    check("hdfs://Service/Data", NULL, "hdfs://Service/Data");
    check("webhdfs://nn1:9870,nn2:9870/Data", NULL, "webhdfs://nn1:9870,nn2:9870/Data");
}

static void spellings_of_one_url(void **state)
{
    static const char *const same[] = {"http://store:80/", "HTTP://store",  "http://STORE",
                                       "http://store:80",  "http://store:", "http://store///"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(same); i++)
        check("s3://data", same[i], "s3://data at http://store");
    check("s3://data", "https://store:443/", "s3://data at https://store");
    check("s3://data", "https://store:80/A/", "s3://data at https://store:80/A");
    check("s3://data", "http://[FD00:0:0::7]:80/", "s3://data at http://[fd00::7]");
    check("s3://data", "http://[fd00::80]", "s3://data at http://[fd00::80]");
    check("hdfs://NN1:8020/Data", NULL, "hdfs://nn1:8020/Data");
    check("webhdfs://NN1:9870,nn2:9870/Data:1", NULL, "webhdfs://nn1:9870,nn2:9870/Data:1");
    check("file:///hdfs://A:1/B", NULL, "file:///hdfs://A:1/B");
}

static void as_the_first_release_spelled_it(void **state)
{
    zc_autofree char *s3 = zc_source_identity_as_spelled("s3://data", "http://STORE:80/");
    zc_autofree char *dir = zc_source_identity_as_spelled("file:///Data", NULL);
    assert_string_equal(s3, "s3://data at http://STORE:80/");
    assert_string_equal(dir, "file:///Data");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(plain_spellings_stay),
        cmocka_unit_test(spellings_of_one_url),
        cmocka_unit_test(as_the_first_release_spelled_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
