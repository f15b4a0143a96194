/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the S3 gateway's parsers: request targets, ranges, ETags, part lists, key files and
 * aws-chunked bodies. */
#include "unit.h"

#include "gateway/webhdfs/webhdfs.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

static void targets_as_they_are_signed(void **state)
{
    struct gateway_target t;
    zc_autobuf struct zc_buf q = {0};
    assert_int_equal(
        gateway_target_parse("/data/a%20b+c?uploadId=x%2Fy&partNumber=2&a-b=1&a=2&empty", &t), 0);
    assert_string_equal(t.path, "/data/a b+c");
    assert_string_equal(gateway_target_get(&t, "uploadId"), "x/y");
    assert_string_equal(gateway_target_get(&t, "empty"), "");
    assert_null(gateway_target_get(&t, "other"));
    gateway_target_query(&t, NULL, &q);
    assert_string_equal(q.p, "a=2&a-b=1&empty=&partNumber=2&uploadId=x%2Fy");
    gateway_target_free(&t);
    for (const char *const *bad = (const char *const[]){"data", "/a%2", "/a%00b", "/?x=%zz", NULL};
         *bad; bad++) {
        assert_int_equal(gateway_target_parse(*bad, &t), -EINVAL);
        gateway_target_free(&t);
    }
}

static void json(const char *text, const char *want)
{
    zc_autobuf struct zc_buf b = {0};
    webhdfs_json_text(&b, text);
    assert_string_equal(b.p, want);
}

/* A single name with invalid UTF-8 would make a client reject the whole listing. */
static void names_in_json(void **state)
{
    json("a \"b\"\\c\t", "\"a \\\"b\\\"\\\\c\\t\"");
    json("ü日\xf0\x9f\x98\x80", "\"ü日\xf0\x9f\x98\x80\"");
    json("\xfc.jpg", "\"\ufffd.jpg\"");
    json("\xc0\xaf\xed\xa0\x80", "\"\ufffd\ufffd\ufffd\ufffd\ufffd\"");
    json("\xe6\x97", "\"\ufffd\ufffd\"");
}

static void xml(const char *text, const char *want)
{
    zc_autobuf struct zc_buf b = {0};
    gateway_xml_text(&b, text);
    assert_string_equal(b.p, want);
}

static void names_in_xml(void **state)
{
    xml("a <b>&\"\t\r", "a &lt;b&gt;&amp;&quot;&#9;&#13;");
    xml("ü日\xf0\x9f\x98\x80", "ü日\xf0\x9f\x98\x80");
    xml("\xfc\x01.jpg\xe6\x97", "\ufffd\ufffd.jpg\ufffd\ufffd");
}

static void range(const char *text, uint64_t size, int r, uint64_t off, uint64_t len)
{
    uint64_t o, l;
    assert_int_equal(gateway_range(text, size, &o, &l), r);
    if (r >= 0) {
        assert_int_equal(o, off);
        assert_int_equal(l, len);
    }
}

static void ranges(void **state)
{
    range("bytes=0-0", 10, 1, 0, 1);
    range("bytes=3-", 10, 1, 3, 7);
    range("bytes=-4", 10, 1, 6, 4);
    range("bytes=-40", 10, 1, 0, 10);
    range("bytes=8-99999999999999999999999", 10, 1, 8, 2);
    range("bytes=10-", 10, -ERANGE, 0, 0);
    range("bytes=-0", 10, -ERANGE, 0, 0);
    range("bytes=5-3", 10, 0, 0, 10);
    range("bytes=1-2,4-5", 10, 0, 0, 10);
    range("lines=1-2", 10, 0, 0, 10);
    range(NULL, 10, 0, 0, 10);
}

static void etags(void **state)
{
    char out[GATEWAY_ETAG_BYTES];
    gateway_etag("e\"abc\"", out);
    assert_string_equal(out, "\"abc\"");
    gateway_etag("123:456:789", out);
    assert_string_equal(out + strlen(out) - 3, "-1\"");
    assert_true(gateway_etag_matches("\"abc\"", "\"abc\""));
    assert_true(gateway_etag_matches("\"x\", abc", "\"abc\""));
    assert_true(gateway_etag_matches("*", "\"abc\""));
    assert_false(gateway_etag_matches("\"abcd\", \"ab\"", "\"abc\""));
}

static void parts(void **state)
{
    char out[GATEWAY_PART_BYTES];
    uint64_t size;
    assert_int_equal(gateway_part_parse("\"0f-1-s77\"", out, &size), 0);
    assert_string_equal(out, "\"0f-1\"");
    assert_int_equal(size, 77);
    assert_int_equal(gateway_part_parse("0f-s8388608-yZRlqg==", out, &size), 0);
    assert_string_equal(out, "\"0f\" yZRlqg==");
    assert_int_equal(size, 8388608);
    assert_int_equal(gateway_part_parse("\"0f\"", out, &size), -EINVAL);
    assert_int_equal(gateway_part_parse("0f</ETag>-s7", out, &size), -EINVAL);
}

static void keys(const char *text, int r, const char *words)
{
    struct gateway_keys *k = NULL;
    struct zc_error err = {0};
    zc_autofree char *copy = strdup(text);
    assert_int_equal(gateway_keys_parse(copy, "FILE", false, &k, &err), r);
    if (r == 0) {
        assert_int_equal(k->n, 2);
        assert_false(gateway_keys_find(k, "two")->writes);
        assert_true(gateway_keys_find(k, "one")->writes);
    } else if (!strstr(err.text, words)) {
        fail_msg("'%s' has no '%s'", err.text, words);
    }
    gateway_keys_unref(k);
}

static void files_of_keys(void **state)
{
    keys("# clients\r\none onesecret\r\n\r\n  two twosecret ro  \r\n", 0, "");
    keys("", -EINVAL, "has no keys");
    keys("one onesecret\none", -EINVAL, "FILE:2: expected ACCESS_KEY SECRET_KEY");
    keys("one short", -EINVAL, "fewer than 8");
    keys("one onesecret rw", -EINVAL, "neither 'ro' nor");
}

static int frames(const char *text, const char *want, const char *trailers)
{
    zc_autobuf struct zc_buf found = {0};
    zc_autoclose int fd = memfd_create("frames", MFD_CLOEXEC);
    uint64_t size;
    char got[100] = "";
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    int r = gateway_chunked_decode(fd, NULL, &size, &found);
    if (r == 0) {
        assert_int_equal(pread(fd, got, sizeof(got) - 1, 0), size);
        assert_string_equal(got, want);
        assert_string_equal(found.p ? found.p : "", trailers);
    }
    return r;
}

static void bodies_in_frames(void **state)
{
    assert_int_equal(frames("5\r\nhello\r\n6\r\n world\r\n0\r\n\r\n", "hello world", ""), 0);
    assert_int_equal(frames("b;x=y\r\nhello\r\n wor\r\n0\r\na:b\r\n\r\n", "hello\r\n wor", "a:b\n"),
                     0);
    assert_int_equal(frames("5\r\nhello\r\n", "", ""), -ENODATA);
    assert_int_equal(frames("9\r\nhello\r\n0\r\n\r\n", "", ""), -EINVAL);
    assert_int_equal(frames("hello", "", ""), -EINVAL);
}

/* SDKs retry after InternalError, so a body that is too large for the store must get a different
 * error. */
static void errors_of_the_store(void **state)
{
    assert_int_equal(gateway_error_of_write(-EFBIG), GATEWAY_TOO_LARGE);
    assert_int_equal(gateway_error_of_upload(NULL, -EFBIG), GATEWAY_TOO_LARGE);
    assert_int_equal(gateway_error_of_write(-EIO), GATEWAY_INTERNAL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(targets_as_they_are_signed),
        cmocka_unit_test(names_in_json),
        cmocka_unit_test(names_in_xml),
        cmocka_unit_test(ranges),
        cmocka_unit_test(etags),
        cmocka_unit_test(parts),
        cmocka_unit_test(files_of_keys),
        cmocka_unit_test(bodies_in_frames),
        cmocka_unit_test(errors_of_the_store),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
