/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of configuration files as editors, web pages and Windows save them. Each file must be read
 * correctly, or rejected with a message that says how to save it. The samples use the settings from
 * the examples in the AWS CLI user guide and in Hadoop's page on HDFS with several NameNodes.
 */
#include "backend/hdfs/conf.h"
#include "backend/hdfs/internal.h"
#include "backend/hdfs/token.h"
#include "backend/aws/profile.h"
#include "config/source/plan.h"
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* ---- encodings and line endings ---- */

/* Appends s to `out`, replacing each `from` with `to`. */
static void put(struct zc_buf *out, const char *s, const char *from, const char *to)
{
    for (const char *at; (at = strstr(s, from)); s = at + strlen(from)) {
        zc_buf_add(out, s, (size_t)(at - s));
        zc_buf_adds(out, to);
    }
    zc_buf_adds(out, s);
}

static void as_it_is(struct zc_buf *out, const char *s)
{
    zc_buf_adds(out, s);
}

static void with_a_mark(struct zc_buf *out, const char *s)
{
    zc_buf_adds(out, "\xef\xbb\xbf");
    zc_buf_adds(out, s);
}

static void on_windows(struct zc_buf *out, const char *s)
{
    put(out, s, "\n", "\r\n");
}

static void on_an_old_mac(struct zc_buf *out, const char *s)
{
    put(out, s, "\n", "\r");
}

static void without_a_last_newline(struct zc_buf *out, const char *s)
{
    zc_buf_add(out, s, strlen(s) - 1);
}

static void with_blanks_at_the_ends(struct zc_buf *out, const char *s)
{
    put(out, s, "\n", " \t\n");
}

static void copied_from_a_page(struct zc_buf *out, const char *s)
{
    put(out, s, " = ", "\xc2\xa0=\xc2\xa0");
}

static void in_utf16(struct zc_buf *out, const char *s)
{
    zc_buf_add(out, "\xff\xfe", 2);
    for (; *s; s++)
        zc_buf_add(out, (char[]){*s, 0}, 2);
}

static void in_utf16_without_a_mark(struct zc_buf *out, const char *s)
{
    for (; *s; s++)
        zc_buf_add(out, (char[]){0, *s}, 2);
}

static const struct {
    const char *name;
    void (*save)(struct zc_buf *out, const char *s);
    bool refused; /* the reader may reject it, with a message that names UTF-8 */
} ways[] = {
    {"as it is", as_it_is, false},
    {"with a byte order mark", with_a_mark, false},
    {"with the lines of Windows", on_windows, false},
    {"with the lines of old Macs", on_an_old_mac, false},
    {"without a newline at the end", without_a_last_newline, false},
    {"with blanks at the ends of lines", with_blanks_at_the_ends, false},
    {"with no-break spaces", copied_from_a_page, false},
    {"in UTF-16", in_utf16, true},
    {"in UTF-16 without a mark", in_utf16_without_a_mark, true},
};

/* Saves the sample in each encoding and reads it back. `read` returns 0 if all values are correct,
 * or a negative errno with a message. */
static void in_all_ways(const char *sample, int (*read)(const char *path, struct zc_error *err))
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ways); i++) {
        char path[] = "/tmp/zcache-saved-XXXXXX";
        zc_autobuf struct zc_buf text = {0};
        struct zc_error err = {0};
        ways[i].save(&text, sample);
        zc_autoclose int fd = mkstemp(path);
        assert_int_equal(write(fd, text.p, text.len), text.len);
        int r = read(path, &err);
        unlink(path);
        if (r < 0 && !(ways[i].refused && strstr(err.text, "UTF-8")))
            fail_msg("%s: %s", ways[i].name, err.text);
    }
}

/* ---- AWS ---- */

static const char credentials[] =
    "[default]\n"
    "aws_access_key_id = AKIAIOSFODNN7EXAMPLE\n"
    "aws_secret_access_key = wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY\n"
    "\n"
    "# the team's\n"
    "[user1]\n"
    "aws_access_key_id = AKIAI44QH8DHBEXAMPLE\n"
    "aws_secret_access_key = \"je7MtGbClwBF/2Zp9Utk/h3yCo8nvbEXAMPLEKEY\"\n"
    "aws_session_token = IQoJb3JpZ2luX2IQoJb3JpZ2luX2==\n";

static int read_credentials(const char *path, struct zc_error *err)
{
    struct s3_profile p = {0};
    int r = s3_profile_read(path, false, "user1", &p, err);
    if (r < 0)
        return r;
    assert_string_equal(p.v[S3_SET_KEY_ID], "AKIAI44QH8DHBEXAMPLE");
    assert_string_equal(p.v[S3_SET_SECRET], "je7MtGbClwBF/2Zp9Utk/h3yCo8nvbEXAMPLEKEY");
    assert_string_equal(p.v[S3_SET_TOKEN], "IQoJb3JpZ2luX2IQoJb3JpZ2luX2==");
    s3_profile_free(&p);
    return 0;
}

static const char config[] = "[default]\n"
                             "region = us-west-2\n"
                             "[profile user1]\n"
                             "region = us-east-1\n"
                             "services = local\n"
                             "credential_process = \"/opt/my tool\" --as \"user1\"\n"
                             "s3 =\n"
                             "  addressing_style = path\n"
                             "[services local]\n"
                             "s3 =\n"
                             "  endpoint_url = http://localhost:4567\n";

static int read_config(const char *path, struct zc_error *err)
{
    struct s3_profile p = {0};
    int r = s3_profile_read(path, true, "user1", &p, err);
    if (r < 0)
        return r;
    assert_string_equal(p.v[S3_SET_REGION], "us-east-1");
    assert_string_equal(p.v[S3_SET_ADDRESSING_STYLE], "path");
    assert_string_equal(p.v[S3_SET_ENDPOINT_S3], "http://localhost:4567");
    assert_string_equal(p.v[S3_SET_CREDENTIAL_PROCESS], "\"/opt/my tool\" --as \"user1\"");
    s3_profile_free(&p);
    return 0;
}

static void files_of_aws(void **state)
{
    in_all_ways(credentials, read_credentials);
    in_all_ways(config, read_config);
}

/* A profile name in a legacy code page does not match the same name in UTF-8. */
static void a_profile_in_a_code_page(void **state)
{
    char path[] = "/tmp/zcache-saved-XXXXXX";
    static const char text[] = "[B\xfcro]\naws_access_key_id = k\n";
    struct s3_profile p = {0};
    zc_autoclose int fd = mkstemp(path);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    assert_int_equal(s3_profile_read(path, false, "B\xc3\xbcro", &p, NULL), 0);
    unlink(path);
    assert_false(p.found);
    assert_non_null(strstr(p.unread, "is not saved as UTF-8"));
    s3_profile_free(&p);
}

/* ---- Hadoop ---- */

static const char site[] =
    "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"
    "<!-- of this site -->\n"
    "<configuration>\n"
    "<property><name>dfs.nameservices</name><value>mycluster</value></property>\n"
    "<property>\n"
    "  <name>dfs.ha.namenodes.mycluster</name>\n"
    "  <value>\n    nn1,nn2\n  </value>\n"
    "</property>\n"
    "<property>\n"
    "  <name>dfs.namenode.http-address.mycluster.nn1</name>\n"
    "  <value>machine1.example.com:9870</value>\n"
    "</property>\n"
    "</configuration>\n";

static int read_site(const char *path, struct zc_error *err)
{
    struct hdfs_conf *c = hdfs_conf_new();
    char text[4096];
    zc_autoclose int fd = open(path, O_RDONLY);
    ssize_t n = read(fd, text, sizeof(text));
    int r = hdfs_conf_parse(c, text, (size_t)n, path, err);
    if (r == 0) {
        zc_autofree char *nodes = hdfs_conf_get(c, "dfs.ha.namenodes.mycluster"),
                         *address = hdfs_conf_get(c, "dfs.namenode.http-address.mycluster.nn1");
        assert_string_equal(nodes, "nn1,nn2");
        assert_string_equal(address, "machine1.example.com:9870");
    }
    hdfs_conf_free(c);
    return r;
}

static int expect_login(const char *path, const char *want, struct zc_error *err)
{
    zc_autofree char *header = NULL;
    int r = hdfs_login_read(path, &header, err);
    if (r == 0)
        assert_string_equal(header, want);
    return r;
}

static int read_password(const char *path, struct zc_error *err)
{
    return expect_login(path, "Authorization: Basic YW5uOnNlY3JldA==", err);
}

static int read_knox_token(const char *path, struct zc_error *err)
{
    return expect_login(path, "Authorization: Bearer eyJ", err);
}

static int read_delegation_token(const char *path, struct zc_error *err)
{
    zc_autosecret struct zc_buf text = {0};
    zc_autofree char *token = NULL;
    assert_int_equal(zc_secret_read(path, ZC_KIB, &text), 0);
    int r = hdfs_token_parse(text.p, text.len, &(struct hdfs_token_for){0}, &token, err);
    if (r == 0)
        assert_string_equal(token, "HAADYW5uA2FubgCKAY-_");
    return r;
}

static void files_of_hadoop(void **state)
{
    in_all_ways(site, read_site);
    in_all_ways("ann:secret\n", read_password);
    in_all_ways("{\"access_token\":\"eyJ\"}\n", read_knox_token);
    in_all_ways("HAADYW5uA2FubgCKAY-_\n", read_delegation_token);
}

/* ---- zcache ---- */

static const char mount[] = "# for training\n"
                            "[mount]\n"
                            "cache-size = 512MiB\n"
                            "Metadata-TTL = 5m\n"
                            "[/labels]\n"
                            "source = \"file:///srv/my labels\"\n";

static int read_mount(const char *path, struct zc_error *err)
{
    struct zc_plan p;
    zc_plan_init(&p);
    int r = zc_plan_read(&p, path, err);
    if (r == 0) {
        assert_int_equal(p.o.cache_size, 512 * ZC_MIB);
        assert_int_equal(p.o.metadata_ttl, 300 * ZC_NS_PER_S);
        assert_string_equal(p.s[0]->src.path, "/srv/my labels");
    }
    zc_plan_free(&p);
    return r;
}

static void files_of_zcache(void **state)
{
    in_all_ways(mount, read_mount);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(files_of_aws),
        cmocka_unit_test(a_profile_in_a_code_page),
        cmocka_unit_test(files_of_hadoop),
        cmocka_unit_test(files_of_zcache),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
