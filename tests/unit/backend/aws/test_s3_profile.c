/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the configuration files and environment variables that the AWS tools share, and of their
 * time formats. */
#include "backend/aws/provider.h"

#include "base/timestamp.h"
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct fixture {
    char dir[64], credentials[80], config[80];
};

static int setup(void **state)
{
    static const char *const vars[] = {"AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_SESSION_TOKEN",
                                       "AWS_ENDPOINT_URL", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"};
    struct fixture *f = calloc(1, sizeof(*f));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(vars); i++)
        unsetenv(vars[i]);
    strcpy(f->dir, "/tmp/zcache-profile-XXXXXX");
    if (!mkdtemp(f->dir))
        return -1;
    snprintf(f->credentials, sizeof(f->credentials), "%s/credentials", f->dir);
    snprintf(f->config, sizeof(f->config), "%s/config", f->dir);
    setenv("AWS_SHARED_CREDENTIALS_FILE", f->credentials, 1);
    setenv("AWS_CONFIG_FILE", f->config, 1);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    unlink(f->credentials);
    unlink(f->config);
    rmdir(f->dir);
    free(f);
    return 0;
}

static void put(const char *path, const char *text)
{
    zc_autoclose int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
}

/* ---- the format ---- */

static int collect(void *arg, const char *section, const char *key, const char *value)
{
    char *out = arg;
    size_t n = strlen(out);
    snprintf(out + n, 4000 - n, "%s|%s|%s\n", section, key ? key : "-", value ? value : "-");
    return 0;
}

static void format(void **state)
{
    static const char text[] = "stray = 1\n"
                               "# comment\n"
                               "[default]\r\n"
                               "Region = eu-west-1 # where\r\n"
                               "secret = a#b;c/+=x\n"
                               "s3 =\n"
                               "  addressing_style = path\n"
                               "\tmax_concurrent_requests=20 ; many\n"
                               "output = json\n"
                               "  nested = no\n"
                               "no equals sign\n"
                               "[ profile  two words ]\n"
                               "empty =\n"
                               "= novalue\n"
                               "[broken\n"
                               "ignored = 1\n"
                               "[last]\n"
                               "x=y";
    char out[4000] = "";
    assert_int_equal(s3_ini_parse(text, strlen(text), collect, out), 0);
    assert_string_equal(out, "default|-|-\n"
                             "default|region|eu-west-1\n"
                             "default|secret|a#b;c/+=x\n"
                             "default|s3|\n"
                             "default|s3.addressing_style|path\n"
                             "default|s3.max_concurrent_requests|20\n"
                             "default|output|json\n"
                             "profile  two words|-|-\n"
                             "profile  two words|empty|\n"
                             "last|-|-\n"
                             "last|x|y\n");
}

/* Indented files are parsed as Python's configparser parses them. */
static void odd_formats(void **state)
{
    static const struct {
        const char *text, *out;
    } cases[] = {
        {"[a]\n  id = k\n  secret = s\n", "a|-|-\na|id|k\na|secret|s\n"},
        {"[a]\n\tid = k\n\tsecret = s\n[b]\nid = k2\n",
         "a|-|-\na|id|k\na|secret|s\nb|-|-\nb|id|k2\n"},
        {"  [a]\n  id = k\n", "a|-|-\na|id|k\n"},
        {"[a]\nid: k\nsecret:s=/+\nrole = arn:aws:x\n",
         "a|-|-\na|id|k\na|secret|s=/+\na|role|arn:aws:x\n"},
        {"[a]\n  s3 =\n    style = path\n  id = k\n", "a|-|-\na|s3|\na|s3.style|path\na|id|k\n"},
        {"[a]\n  id = k\nsecret = s\n", "a|-|-\na|id|k\na|secret|s\n"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        char out[4000] = "";
        assert_int_equal(s3_ini_parse(cases[i].text, strlen(cases[i].text), collect, out), 0);
        assert_string_equal(out, cases[i].out);
    }
}

static void profiles(void **state)
{
    struct fixture *f = *state;
    struct s3_profile p = {0};
    put(f->config, "[default]\nregion = r0\n[profile a]\nregion = r1\nservices = "
                   "local\nendpoint_url = http://all\n"
                   "s3 =\n  addressing_style = virtual\nmax_attempts = 7\nca_bundle = /x\n"
                   "[a]\nregion = not this\n"
                   "[services local]\ns3 =\n  endpoint_url = http://s3.local\ndynamodb =\n  "
                   "endpoint_url = http://no\n"
                   "[services other]\ns3 =\n  endpoint_url = http://no\n");
    assert_int_equal(s3_profile_read(f->config, true, "a", &p, NULL), 0);
    assert_true(p.found);
    assert_string_equal(p.v[S3_SET_REGION], "r1");
    assert_string_equal(p.v[S3_SET_ENDPOINT_S3], "http://s3.local");
    assert_string_equal(p.v[S3_SET_ENDPOINT], "http://all");
    assert_string_equal(p.v[S3_SET_ADDRESSING_STYLE], "virtual");
    assert_string_equal(p.v[S3_SET_MAX_ATTEMPTS], "7");
    assert_string_equal(p.v[S3_SET_CA_BUNDLE], "/x");
    s3_profile_free(&p);
    assert_int_equal(s3_profile_read(f->config, true, "default", &p, NULL), 0);
    assert_string_equal(p.v[S3_SET_REGION], "r0");
    s3_profile_free(&p);
    assert_int_equal(s3_profile_read(f->config, true, "none", &p, NULL), 0);
    assert_false(p.found);
    /* A profile name that contains spaces is quoted. */
    put(f->config, "[profile 'my team']\nregion = r2\n[profile \"b c\"]\nregion = r3\n[profile "
                   "\"b c']\nregion = r4\n");
    assert_int_equal(s3_profile_read(f->config, true, "my team", &p, NULL), 0);
    assert_string_equal(p.v[S3_SET_REGION], "r2");
    s3_profile_free(&p);
    assert_int_equal(s3_profile_read(f->config, true, "b c", &p, NULL), 0);
    assert_string_equal(p.v[S3_SET_REGION], "r3");
    s3_profile_free(&p);
    /* Settings may also be in the credentials file, where they take precedence. */
    put(f->credentials, "[my team]\nregion = r5\nendpoint_url = http://there\n");
    assert_int_equal(s3_profile_read_both("my team", &p, NULL), 0);
    assert_string_equal(p.v[S3_SET_ENDPOINT], "http://there");
    assert_string_equal(p.v[S3_SET_REGION], "r5");
    s3_profile_free(&p);
    unlink(f->credentials);
    assert_int_equal(s3_profile_read("/nonexistent/file", true, "a", &p, NULL), 0);
    assert_false(p.found);
}

/* An unreadable file counts as absent. The test uses a directory, because root can read any
 * file. */
static void what_cannot_be_read_is_absent(void **state)
{
    struct fixture *f = *state;
    struct s3_profile p = {0};
    assert_int_equal(mkdir(f->credentials, 0700), 0);
    put(f->config, "[default]\nregion = r1\n");
    assert_int_equal(s3_profile_read_both("default", &p, NULL), 0);
    assert_string_equal(p.v[S3_SET_REGION], "r1");
    assert_non_null(strstr(p.unread, f->credentials));
    s3_profile_free(&p);
    /* A lookup of credentials in that file reports the error. */
    struct s3_keys *keys;
    struct zc_error why = {0};
    assert_int_equal(s3_profile_read(f->credentials, false, "default", &p, NULL), 0);
    assert_int_equal(s3_from_static(&p, "default", f->credentials, &keys, &why), -ENOENT);
    assert_non_null(strstr(why.text, "Is a directory"));
    s3_profile_free(&p);
    rmdir(f->credentials);
}

static void variables_as_awss_tools_read_them(void **state)
{
    static const struct {
        const char *set, *path;
    } cases[] = {
        {"$ZC_A/x", "/a/b/x"},
        {"${ZC_A}x", "/a/bx"},
        {"/$ZC_NOBODY/$ZC_A", "/$ZC_NOBODY//a/b"},
        {"/$/${/${ZC_A/$", "/$/${/${ZC_A/$"},
        {"~/x", "/home/me/x"},
        {"$ZC_HOME/x", "/home/me/x"},
        {"", "/home/me/.aws/config"},
    };
    setenv("HOME", "/home/me", 1);
    setenv("ZC_A", "/a/b", 1);
    setenv("ZC_HOME", "~", 1);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        setenv("AWS_CONFIG_FILE", cases[i].set, 1);
        zc_autofree char *path = s3_profile_config_path();
        assert_string_equal(path, cases[i].path);
    }
    assert_null(s3_profile_named());
    setenv("AWS_DEFAULT_PROFILE", "old", 1);
    assert_string_equal(s3_profile_named(), "old");
    setenv("AWS_PROFILE", "new", 1);
    assert_string_equal(s3_profile_named(), "new");
}

static void old_names_and_switches(void **state)
{
    struct fixture *f = *state;
    struct s3_profile p = {0};
    struct s3_keys *keys;
    setenv("AWS_ACCESS_KEY_ID", "A", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "s", 1);
    setenv("AWS_SECURITY_TOKEN", "t", 1);
    assert_int_equal(s3_from_env(&keys, NULL), 0);
    assert_string_equal(keys->token, "t");
    s3_keys_unref(keys);
    /* Values from an environment file with Windows line endings, or with the quotes that docker
     * keeps. */
    setenv("AWS_ACCESS_KEY_ID", "\"A\"", 1);
    setenv("AWS_SECRET_ACCESS_KEY", " 's/+=' \r", 1);
    assert_int_equal(s3_from_env(&keys, NULL), 0);
    assert_string_equal(keys->id, "A");
    assert_string_equal(keys->secret, "s/+=");
    s3_keys_unref(keys);
    setenv("AWS_SECRET_ACCESS_KEY", "two words", 1);
    assert_int_equal(s3_from_env(&keys, NULL), -EINVAL);
    put(f->config,
        "[default]\nendpoint_url = http://all\nignore_configured_endpoint_urls = True\n");
    assert_int_equal(s3_profile_read_both("default", &p, NULL), 0);
    zc_autofree char *url = s3_service_url(&p, "AWS_ENDPOINT_URL_STS", S3_SET_ENDPOINT_STS, "own");
    assert_string_equal(url, "own");
    s3_profile_free(&p);
}

/* ---- times ---- */

static void times(void **state)
{
    static const struct {
        const char *text;
        int64_t s; /* seconds since the epoch; 0: invalid */
    } cases[] = {
        {"2026-11-23T16:00:00Z", 1795449600},
        {"2026-11-23T16:00:00UTC", 1795449600},
        {"2026-11-23T16:00:00.987654Z", 1795449600},
        {"2026-11-23T16:00:00+00:00", 1795449600},
        {"2026-11-23T10:30:00-05:30", 1795449600},
        {"2026-11-23 16:00:00Z", 1795449600},
        {"2026-11-23 17:00:00+01:00", 1795449600},
        {"2026-11-23T16:00:00+0000", 1795449600},
        {"2026-11-23 10:30:00.5 -0530", 1795449600},
        {"2026-11-23T17:00:00+01", 1795449600},
        {"2026-11-23 16:00:00 UTC", 1795449600},
        {"20261123T160000Z", 1795449600},
        {"20261123T1600Z", 1795449600},
        {"20261123T170000+0100", 1795449600},
        {"2026-11-23T16:00Z", 1795449600},
        {"2026-11-23T16:00+00:00", 1795449600},
        {"2026-11-23t16:00:00z", 1795449600},
        {"2026-11-23T16:00:00.1234567Z", 1795449600},
        {"2026-11-23T16:00:00.123456789012Z", 1795449600},
        {"2026/11/23 16:00:00 UTC", 1795449600},
        {"2026-11-23 16:00:00 +0000 UTC", 1795449600}, /* Go */
        {"2026-11-23 16:00:00 +0100 UTC", 0},
        {"Mon Nov 23 16:00:00 UTC 2026", 1795449600},    /* date -u */
        {"Mon Nov 23 04:00:00 PM UTC 2026", 1795449600}, /* the same in en_US */
        {"Mon Nov  2 16:00:00 UTC 2026", 1793635200},
        {"Mon, 23 Nov 2026 17:00:00 +0100", 1795449600}, /* date -R */
        {"Mon, 23 Nov 2026 16:00:00 GMT", 1795449600},
        {"Monday, 23-Nov-26 16:00:00 GMT", 1795449600},
        {"23 November 2026 16:00 GMT", 1795449600},
        {"Nov 23, 2026 4:00:00 PM UTC", 1795449600},
        {"12:30 AM UTC Nov 23 2026", 1795393800},
        {"1795449600", 1795449600},
        {"1795449600000", 1795449600},
        {"/Date(1795449600000)/", 1795449600}, /* PowerShell */
        {"9999999999", ZC_TIMESTAMP_MAX_S},
        {"9999999999999", ZC_TIMESTAMP_MAX_S},
        {"/Date(9999999999999)/", ZC_TIMESTAMP_MAX_S},
        {"9999-12-31T23:59:59Z", ZC_TIMESTAMP_MAX_S},
        {"Mon Nov 23 16:00:00 CET 2026", 0},
        {"Mon Nov 23 16:00:00 2026", 0},
        {"2026-11-23", 0},
        {"2026-11-23Z", 0},
        {"2026-13-23T16:00:00Z", 0},
        {"2026-11-32T16:00:00Z", 0},
        {"2026-11-23T24:00:00Z", 0},
        {"23 Nov 2026 13:00 PM UTC", 0},
        {"16:00:00Z", 0},
        {"soon", 0},
        {"2026-11-23T16:00:00", 0},
        {"2026-11-23T16:00:00+1", 0},
        {"2026-11-23T16:00:00+00:0", 0},
        {"2026-11-23T16:00:00+00000", 0},
        {"2026-11-23_16:00:00Z", 0},
        {"2026-11-23T16:00:00+99:00", 0},
        {"", 0},
        {"2026-11-23T16:00:00Z and more that makes it too long to be a time of any kind", 0},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        int64_t ns = 0;
        int r = s3_decode_time(cases[i].text, &ns);
        if (r != (cases[i].s ? 0 : -EINVAL) || (r == 0 && ns / ZC_NS_PER_S != cases[i].s))
            fail_msg("%s: %d, %lld", cases[i].text, r, (long long)(ns / ZC_NS_PER_S));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(format),
        cmocka_unit_test(odd_formats),
        cmocka_unit_test_setup_teardown(profiles, setup, teardown),
        cmocka_unit_test_setup_teardown(what_cannot_be_read_is_absent, setup, teardown),
        cmocka_unit_test_setup_teardown(variables_as_awss_tools_read_them, setup, teardown),
        cmocka_unit_test_setup_teardown(old_names_and_switches, setup, teardown),
        cmocka_unit_test(times),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
