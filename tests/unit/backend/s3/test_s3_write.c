/* SPDX-License-Identifier: Apache-2.0 */
/* Files that the S3 source writes: whole, in parts, with conditions, and after lost answers. */
#include "backend/s3/write.h"
#include "backend/layers/layers.h"

#include "s3store.h"
#include "unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static int setup(void **state)
{
    int r = s3t_setup(state);
    struct s3t_fixture *f = *state;
    st_reset();
    f->script = st_serve;
    return r < 0 ? r : zc_confirm_new(f->be, f->net, &f->be);
}

static int teardown(void **state)
{
    int r = s3t_teardown(state); /* with it, the server's threads end */
    st_reset();
    return r;
}

/* A file of the tests' pattern. */
static int file_of(size_t n)
{
    int fd = memfd_create("body", MFD_CLOEXEC);
    zc_autofree unsigned char *p = malloc(n + 1);
    ht_fill(p, 0, n);
    assert_int_equal(write(fd, p, n), n);
    return fd;
}

static void assert_object(const char *key, uint64_t off, uint64_t size)
{
    const struct st_object *o = st_find(key);
    assert_non_null(o);
    assert_int_equal(o->size, size);
    for (uint64_t i = 0; i < size; i++)
        assert_int_equal(o->body[i], ht_byte(off + i));
}

/* What a request told of a file is what a listing and a look tell. */
static void assert_attr(struct s3t_fixture *f, const struct st_call *c, const char *path)
{
    struct s3t_stat_call s;
    assert_int_equal(s3t_stat(f, path, &s), 0);
    assert_int_equal(c->attr.kind, ZC_KIND_FILE);
    assert_int_equal(c->attr.size, s.size);
    assert_int_equal(c->attr.mtime_ns, s.mtime_ns);
    assert_string_equal(c->version, s.version);
}

/* ---- whole files ---- */

static int put(struct s3t_fixture *f, int fd, uint64_t off, uint64_t len, const char *version,
               struct st_call *c)
{
    *c = (struct st_call){.req = {.op = ZC_OP_PUT,
                                  .path = "d/a b",
                                  .fd = fd,
                                  .off = off,
                                  .len = len,
                                  .version = version}};
    return st_run(f, c);
}

static void a_put_stores_exactly_the_given_range(void **state)
{
    static const uint64_t sizes[] = {0, 1, 100000, 3 << 20};
    struct s3t_fixture *f = *state;
    struct st_call c;
    zc_autoclose int fd = file_of(4 << 20);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sizes); i++) {
        assert_int_equal(put(f, fd, 7, sizes[i], NULL, &c), 0);
        assert_object("pre/fix/d/a b", 7, sizes[i]);
        assert_attr(f, &c, "d/a b");
    }
    assert_int_equal(f->be->stats->puts, 4);
    assert_int_equal(f->be->stats->sent_bytes, 1 + 100000 + (3 << 20));
    /* The store's ETags are known to differ: there is nothing to look at. */
    st.log[0] = '\0';
    assert_int_equal(put(f, fd, 0, 77, NULL, &c), 0);
    assert_int_equal(st_logged("HEAD"), 0);
    assert_attr(f, &c, "d/a b");
}

/* No request has room for them. It must not leave without its condition, which comes last. */
static void too_many_properties_are_refused(void **state)
{
    struct s3t_fixture *f = *state;
    zc_autobuf struct zc_buf headers = {0};
    zc_autoclose int fd = file_of(10);
    for (int i = 0; i < 150; i++)
        zc_buf_addf(&headers, "x-amz-meta-%d: v\n", i);
    zc_buf_addc(&headers, '\0');
    struct st_call c = {.req = {.op = ZC_OP_PUT,
                                .path = "a",
                                .fd = fd,
                                .len = 10,
                                .version = "",
                                .headers = headers.p}};
    assert_int_equal(st_run(f, &c), -E2BIG);
    assert_int_equal(st_logged("PUT"), 0);
}

/* The same bytes again and again, which looks like a store whose ETags prove nothing. */
static void equal_rewrites_keep_the_version(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    zc_autoclose int fd = file_of(100);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(put(f, fd, 0, 100, NULL, &c), 0);
        assert_attr(f, &c, "d/a b");
        assert_int_equal(c.version[0], 'e'); /* another one would be another file to programs */
        st.time_s += 100;
    }
}

static void the_signature_covers_the_bytes(void **state)
{
    static const char sum[] = /* of "abc" */
        "\r\nx-amz-content-sha256: "
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad\r\n";
    struct s3t_fixture *f = *state;
    struct st_call c;
    zc_autoclose int fd = memfd_create("abc", MFD_CLOEXEC);
    assert_int_equal(write(fd, "abc", 3), 3);
    st.knows_no_sums = true;
    assert_int_equal(put(f, fd, 0, 2, NULL, &c), 0);
    assert_int_equal(put(f, fd, 0, 3, NULL, &c), 0);
    assert_non_null(strstr(f->last, sum));
    assert_null(strstr(f->last, "Expect:"));
}

static void the_md5_is_sent_once_a_bucket_requires_it(void **state)
{
    struct st_call c;
    zc_autoclose int fd = file_of(3 << 20);
    st.wants_md5 = true;
    assert_int_equal(put(*state, fd, 0, 3 << 20, NULL, &c), 0);
    assert_object("pre/fix/d/a b", 0, 3 << 20);
    assert_int_equal(st_logged("PUT"), 2);
    assert_int_equal(put(*state, fd, 0, 5, NULL, &c), 0);
    assert_int_equal(st_logged("PUT"), 3);
}

static void a_put_of_a_truncated_file_gives_eagain(void **state)
{
    struct st_call c;
    zc_autoclose int fd = file_of(1000);
    assert_int_equal(put(*state, fd, 0, 1001, NULL, &c), -EAGAIN);
    assert_true(c.req.err.text[0]);
    assert_null(st_find("pre/fix/d/a b"));
}

static void a_cancel_ends_a_write(void **state)
{
    zc_autoclose int fd = file_of(3 << 20);
    st.hang = "PUT";
    for (unsigned i = 0; i < 2; i++) { /* while it is hashed, and while it is sent */
        struct st_call c = {
            .req = {.op = ZC_OP_PUT, .path = i ? "y" : "x", .fd = fd, .len = 3 << 20}};
        assert_int_equal(st_run_cancelled(*state, &c, i), -ECANCELED);
    }
}

/* ---- conditions ---- */

static void a_false_precondition_fails_the_write(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    char version[ZC_VERSION_MAX + 1];
    zc_autoclose int fd = file_of(1000);
    assert_int_equal(put(f, fd, 0, 10, "e\"other\"", &c), -ESTALE);
    assert_int_equal(put(f, fd, 0, 10, "", &c), 0);
    strcpy(version, c.version);
    assert_int_equal(put(f, fd, 0, 20, "", &c), -EEXIST);
    assert_true(c.req.err.text[0]);
    assert_int_equal(put(f, fd, 0, 30, "e\"other\"", &c), -ESTALE);
    assert_object("pre/fix/d/a b", 0, 10);
    assert_int_equal(put(f, fd, 0, 40, version, &c), 0);
    assert_object("pre/fix/d/a b", 0, 40);
}

/* Nobody waits for a file that was written half a minute ago, and the store's clock is behind. */
static void a_put_does_not_replace_a_newer_object(void **state)
{
    zc_autoclose int fd = file_of(10);
    st.time_s -= 100;
    st_put("pre/fix/x", "others", 6);
    struct st_call c = {.req = {.op = ZC_OP_PUT,
                                .path = "x",
                                .fd = fd,
                                .len = 10,
                                .version = "",
                                .overwrite_until_ns = zc_wall_ns() - 30 * ZC_NS_PER_S}};
    assert_int_equal(st_run(*state, &c), -EEXIST);
    assert_int_equal(st_find("pre/fix/x")->size, 6);
    /* S3 reports whole seconds, so a file from the second of our last write may be newer. */
    st.time_s = zc_wall_ns() / ZC_NS_PER_S;
    c.req.overwrite_until_ns = st.time_s * ZC_NS_PER_S + ZC_NS_PER_S / 2;
    assert_int_equal(st_run(*state, &c), -EEXIST);
    c.req.overwrite_until_ns = zc_wall_ns() + 30 * ZC_NS_PER_S;
    assert_int_equal(st_run(*state, &c), 0);
    assert_int_equal(st_find("pre/fix/x")->size, 10);
}

/* Another writer comes between the look and the write. */
static void a_rejected_create_fails_only_if_the_object_exists(void **state)
{
    struct st_call c;
    zc_autoclose int fd = file_of(1000);
    st.fail = "PUT";
    st.fail_times = 1;
    st.fail_status = 412;
    st.fail_code = "PreconditionFailed";
    assert_int_equal(put(*state, fd, 0, 10, "", &c), 0); /* ... and has gone again */
    st_put("pre/fix/d/a b", "others", 6);
    assert_int_equal(put(*state, fd, 0, 10, "", &c), -EEXIST);
    st_reset();
    st.fail = "PUT";
    st.fail_times = 1;
    st.fail_status = 409;
    st.fail_code = "ConditionalRequestConflict";
    assert_int_equal(put(*state, fd, 0, 10, "", &c), -EAGAIN);
    st.fail_times = 1;
    st.fail_status = 501; /* it takes no conditions at all */
    st.fail_code = "NotImplemented";
    assert_int_equal(put(*state, fd, 0, 10, "", &c), 0);
}

static void a_head_resolves_a_lost_put(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    zc_autoclose int fd = file_of(1000);
    st.lose = "PUT";
    st.lose_times = 2;
    assert_int_equal(put(f, fd, 0, 1000, "", &c), 0);
    assert_object("pre/fix/d/a b", 0, 1000);
    assert_attr(f, &c, "d/a b");
    /* What others have written meanwhile is not ours. */
    st_put("pre/fix/d/a b", "others", 6);
    assert_int_equal(st_run(f, &c), -EEXIST);
}

/* With keys that may write and not read. The store has the file, and refuses it the second time. */
static void a_lost_put_fails_if_its_head_is_denied(void **state)
{
    struct st_call c;
    zc_autoclose int fd = file_of(10);
    st.lose = "PUT";
    st.lose_times = 1;
    st.fail = "HEAD";
    st.fail_times = 1000;
    st.fail_status = 403;
    st.fail_code = "AccessDenied";
    assert_int_equal(put(*state, fd, 0, 10, "", &c), -EACCES);
    assert_object("pre/fix/d/a b", 0, 10);
}

/* ---- parts ---- */

enum { PART = 100000, LAST = 5 };

/* Of the upload: an object is known by it. */
static char mark[ZC_MARK_BYTES];

static int begin_keeping(struct s3t_fixture *f, enum zc_keep keep, char *upload)
{
    struct st_call c = {.req = {.op = ZC_OP_BEGIN, .path = "big", .keep = keep}};
    zc_mark_new("", mark);
    strcpy(c.req.mark, mark);
    int r = st_run(f, &c);
    strcpy(upload, c.text);
    return r;
}

static int begin(struct s3t_fixture *f, char *upload)
{
    return begin_keeping(f, ZC_KEEP_NONE, upload);
}

static int part(struct s3t_fixture *f, int fd, const char *upload, unsigned n, char *lines)
{
    struct st_call c = {.req = {.op = ZC_OP_PART,
                                .path = "big",
                                .upload = upload,
                                .fd = fd,
                                .part = n,
                                .off = (uint64_t)n * PART,
                                .len = n == 2 ? LAST : PART}};
    int r = st_run(f, &c);
    strcat(strcat(lines, c.text), "\n");
    return r;
}

static int finish(struct s3t_fixture *f, const char *upload, const char *lines, const char *version,
                  struct st_call *c)
{
    *c = (struct st_call){.req = {.op = ZC_OP_FINISH,
                                  .path = "big",
                                  .upload = upload,
                                  .parts = lines,
                                  .version = version,
                                  .size = 2 * PART + LAST}};
    strcpy(c->req.mark, mark);
    return st_run(f, c);
}

/* An upload that lacks its end. */
static void send_parts(struct s3t_fixture *f, char *upload, char *lines)
{
    char other[200] = "";
    zc_autoclose int fd = file_of(2 * PART + LAST);
    lines[0] = '\0';
    assert_int_equal(begin(f, upload), 0);
    assert_string_equal(upload, " up/1+");
    assert_int_equal(part(f, fd, upload, 0, lines), 0);
    assert_int_equal(part(f, fd, upload, 2, other), 0);
    assert_int_equal(part(f, fd, upload, 1, lines), 0);
    assert_int_equal(part(f, fd, upload, 2, lines), 0);
}

static void a_file_is_written_in_parts(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    char upload[100], lines[1000];
    send_parts(f, upload, lines);
    assert_int_equal(st_logged("PUT pre/fix/big?partNumber=3&uploadId=up%2F1%2B"), 2);
    assert_int_equal(finish(f, upload, lines, "", &c), 0);
    assert_object("pre/fix/big", 0, 2 * PART + LAST);
    assert_attr(f, &c, "big");
}

/* The store copies a part from another file, or from the former version of this one. */
static int copy(struct s3t_fixture *f, const char *upload, unsigned n, const char *version,
                char *lines)
{
    struct st_call c = {.req = {.op = ZC_OP_PART,
                                .path = "big",
                                .upload = upload,
                                .source = "d/a b",
                                .version = version,
                                .fd = -1,
                                .part = n,
                                .off = (uint64_t)n * PART,
                                .len = PART}};
    int r = st_run(f, &c);
    strcat(strcat(lines, c.text), "\n");
    return r;
}

static void a_part_copy_succeeds_or_reports_the_cause(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    char upload[100], lines[1000] = "", none[1000] = "", version[ZC_VERSION_MAX + 1];
    zc_autoclose int fd = file_of(2 * PART + LAST);
    assert_int_equal(put(f, fd, 0, 2 * PART, NULL, &c), 0);
    strcpy(version, c.version);
    assert_int_equal(begin_keeping(f, ZC_KEEP_BYTES, upload), 0);
    st.fail = "PUT pre/fix/big";
    st.fail_times = 1;
    st.fail_status = 200; /* after which comes an error */
    st.fail_code = "InternalError";
    assert_int_equal(copy(f, upload, 0, version, none), -EAGAIN);
    st.lose = "PUT pre/fix/big";
    st.lose_times = 1;
    assert_int_equal(copy(f, upload, 0, version, lines), 0);
    assert_int_equal(copy(f, upload, 1, version, lines), 0);
    assert_int_equal(part(f, fd, upload, 2, lines), 0);
    assert_int_equal(finish(f, upload, lines, NULL, &c), 0);
    assert_object("pre/fix/big", 0, 2 * PART + LAST);

    /* The caller sends the bytes, or begins again. */
    assert_int_equal(begin(f, upload), 0);
    assert_int_equal(copy(f, upload, 0, version, none), -ENOTSUP);
    assert_int_equal(begin_keeping(f, ZC_KEEP_BYTES, upload), 0);
    assert_int_equal(copy(f, upload, 0, "e\"other\"", none), -ESTALE);
    assert_int_equal(copy(f, upload, 0, "t1-2", none), -ENOTSUP);
    st.open = false;
    assert_int_equal(copy(f, upload, 0, version, none), -ENOENT);
    st.fail_times = 2; /* with the source's ETag, and without */
    st.fail_status = 501;
    st.fail_code = "NotImplemented";
    assert_int_equal(copy(f, upload, 0, version, none), -ENOTSUP);
}

static void connect_with_key(struct s3t_fixture *f)
{
    char file[] = "/tmp/zcache-key-XXXXXX";
    zc_autoclose int key = mkstemp(file);
    assert_int_equal(write(key, "0123456789abcdef0123456789abcdef", 32), 32);
    zc_backend_free(f->be);
    s3t_connect(f, (struct zc_s3_config){.prefix = "pre/fix", .customer_key = file});
    unlink(file);
}

/* Both what is read and what is written is encrypted with the customer's key. */
static void a_part_copy_sends_both_sse_c_keys(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    char upload[100], lines[1000] = "";
    zc_autoclose int fd = file_of(PART);
    connect_with_key(f);
    assert_int_equal(put(f, fd, 0, PART, NULL, &c), 0);
    assert_int_equal(begin_keeping(f, ZC_KEEP_BYTES, upload), 0);
    /* No HEAD follows the copy then, so the copy is the last request. */
    s3_capability_set(&zc_container_of(f->be, struct s3, be)->capabilities,
                      S3_CAP_PART_COPY_IF_MATCH, ZC_S3_SUPPORTED);
    assert_int_equal(copy(f, upload, 0, c.version, lines), 0);
    assert_non_null(strstr(f->last, "x-amz-copy-source-server-side-encryption-customer-key: MDEy"));
    assert_non_null(strstr(f->last, "\nx-amz-server-side-encryption-customer-key: MDEy"));
    assert_non_null(strstr(f->last, "x-amz-copy-source-server-side-encryption-customer-key;"));
}

static void a_learned_refusal_expires(void **state)
{
    struct s3_capabilities t = {0};
    s3_capabilities_init(&t, "s3://b", "store.lan", &(struct s3_bucket){.signs_as = "s3"});
    s3_capability_set(&t, S3_CAP_PUT_IF_MATCH, ZC_S3_REFUSED);
    assert_true(s3_capability_refused(&t, S3_CAP_PUT_IF_MATCH));
    t.entries[S3_CAP_PUT_IF_MATCH].expires_ns -= S3_REFUSAL_NS;
    assert_int_equal(s3_capability_get(&t, S3_CAP_PUT_IF_MATCH), ZC_S3_UNKNOWN);
}

static void only_amazon_is_trusted_without_evidence(void **state)
{
    static const struct {
        const char *host, *service;
        bool all_regions;
        enum zc_s3_support part_copy;
    } rows[] = {
        {"b.s3.eu-west-1.amazonaws.com", "s3", false, ZC_S3_SUPPORTED},
        {"b.s3.cn-north-1.amazonaws.com.cn", "s3", false, ZC_S3_SUPPORTED},
        {"b.s3express-use1-az4.us-east-1.amazonaws.com", "s3express", false, ZC_S3_SUPPORTED},
        {"a.mrap.accesspoint.s3-global.amazonaws.com", "s3", true, ZC_S3_REFUSED},
        {"a.op-1.s3-outposts.us-east-1.amazonaws.com", "s3-outposts", false, ZC_S3_UNKNOWN},
        {"ec2-10-0-0-1.compute-1.amazonaws.com", "s3", false, ZC_S3_UNKNOWN},
        {"s3.ceph-1.elb.us-east-1.amazonaws.com", "s3", false, ZC_S3_UNKNOWN},
        {"s3.amazonaws.com.example", "s3", false, ZC_S3_UNKNOWN},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(rows); i++) {
        struct s3_capabilities t = {0};
        struct s3_bucket bucket = {.signs_as = rows[i].service, .all_regions = rows[i].all_regions};
        s3_capabilities_init(&t, "s3://b", rows[i].host, &bucket);
        assert_int_equal(s3_capability_get(&t, S3_CAP_PART_COPY), rows[i].part_copy);
    }
}

/* Stores answer 400 for much else than a wrong key, and to reads of objects that have none. */
static void writes_keep_the_sse_c_key_after_an_error(void **state)
{
    static const char *const refused[] = {"HEAD", "PUT", "PUT pre/fix/big", "POST"};
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s;
    zc_autoclose int fd = file_of(2 * PART + LAST);
    connect_with_key(f);
    st.keyless = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(refused); i++) {
        struct st_call c;
        char upload[100], lines[1000] = "";
        st.fail = refused[i];
        st.fail_times = 1;
        st.fail_status = 400;
        st.fail_code = "RequestTimeout";
        s3t_stat(f, "d/a b", &s);
        for (unsigned n = 0; n < 2; n++)
            put(f, fd, 0, PART, NULL, &c);
        for (unsigned n = 0; n < 2; n++)
            begin(f, upload);
        for (unsigned n = 0; n < 3; n++)
            part(f, fd, upload, n, lines);
        assert_int_equal(st.fail_times, 0);
        assert_int_equal(st.keyless, 0);
    }
    assert_object("pre/fix/d/a b", 0, PART);
}

static void an_error_after_status_200_fails_the_write(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    char upload[100], lines[1000];
    send_parts(f, upload, lines);
    st.fail = "POST";
    st.fail_times = 1;
    st.fail_status = 200;
    st.fail_code = "InternalError";
    assert_int_equal(finish(f, upload, lines, NULL, &c), 0); /* it was looked for, and sent again */
    assert_int_equal(st_logged("POST pre/fix/big?uploadId"), 2);
    assert_object("pre/fix/big", 0, 2 * PART + LAST);
}

static void a_head_resolves_a_lost_completion(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    char upload[100], lines[1000];
    struct s3t_stat_call other;
    for (int i = 0; i < 3; i++) {
        st_reset();
        st.odd_etags = i == 2;
        /* With one ETag alone, at two times, that would prove nothing (etag.h). */
        st_put("pre/fix/other", "other", 5);
        assert_int_equal(s3t_stat(f, "other", &other), 0);
        send_parts(f, upload, lines);
        st.lose = "POST";
        st.lose_times = 2;
        assert_int_equal(finish(f, upload, lines, i ? "" : NULL, &c), 0);
        assert_attr(f, &c, "big");
    }
    /* Of the same size, but not ours. */
    zc_autofree char *others = calloc(1, 2 * PART + LAST);
    st_put("pre/fix/big", others, 2 * PART + LAST);
    assert_int_equal(finish(f, upload, lines, NULL, &c), -ENOENT);
    assert_int_equal(st_run(f, &c), -ENOENT);
}

static void an_aborted_upload_accepts_no_parts(void **state)
{
    struct s3t_fixture *f = *state;
    char upload[100], lines[1000];
    send_parts(f, upload, lines);
    for (int i = 0; i < 2; i++) {
        struct st_call c = {.req = {.op = ZC_OP_ABORT, .path = "big", .upload = upload}};
        assert_int_equal(st_run(f, &c), 0);
        assert_false(st.open);
    }
    zc_autoclose int fd = file_of(PART);
    assert_int_equal(part(f, fd, upload, 0, lines), -ENOENT);
}

/* Another machine takes the lock as soon as the first DELETE has released it. */
static bool contender(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    bool more = st_serve(f, fd, req);
    if (strcmp(req->method, "DELETE") == 0 && f->step++ == 0)
        zc_mark_new("", st_put("pre/fix/d/a b", "", 0)->mark);
    return more;
}

static void a_lock_whose_mark_was_evicted_is_released_once(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call lock;
    zc_autoclose int fd = file_of(0);
    f->script = contender;
    assert_int_equal(put(f, fd, 0, 0, "", &lock), 0);
    for (unsigned i = 0; i < ST_OBJECTS - 1; i++) { /* one of these takes the slot of the mark */
        char path[16];
        snprintf(path, sizeof(path), "%u", i);
        struct st_call other = {.req = {.op = ZC_OP_PUT, .path = path, .fd = fd}};
        assert_int_equal(st_run(f, &other), 0);
    }
    struct st_call release = {.req = {.op = ZC_OP_REMOVE,
                                      .path = lock.req.path,
                                      .version = lock.version,
                                      .overwrite_until_ns = INT64_MAX}};
    st.log[0] = '\0';
    st.lose = "DELETE";
    st.lose_times = 1;
    assert_int_equal(st_run(f, &release), 0);
    assert_non_null(st_find("pre/fix/d/a b"));
    assert_int_equal(st_logged("DELETE"), 1);
    assert_int_equal(st_logged("HEAD"), 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_put_stores_exactly_the_given_range, setup, teardown),
        cmocka_unit_test_setup_teardown(too_many_properties_are_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(equal_rewrites_keep_the_version, setup, teardown),
        cmocka_unit_test_setup_teardown(the_signature_covers_the_bytes, setup, teardown),
        cmocka_unit_test_setup_teardown(the_md5_is_sent_once_a_bucket_requires_it, setup, teardown),
        cmocka_unit_test_setup_teardown(a_put_of_a_truncated_file_gives_eagain, setup, teardown),
        cmocka_unit_test_setup_teardown(a_cancel_ends_a_write, setup, teardown),
        cmocka_unit_test_setup_teardown(a_false_precondition_fails_the_write, setup, teardown),
        cmocka_unit_test_setup_teardown(a_put_does_not_replace_a_newer_object, setup, teardown),
        cmocka_unit_test_setup_teardown(a_rejected_create_fails_only_if_the_object_exists, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_head_resolves_a_lost_put, setup, teardown),
        cmocka_unit_test_setup_teardown(a_lost_put_fails_if_its_head_is_denied, setup, teardown),
        cmocka_unit_test_setup_teardown(a_file_is_written_in_parts, setup, teardown),
        cmocka_unit_test_setup_teardown(a_part_copy_succeeds_or_reports_the_cause, setup, teardown),
        cmocka_unit_test_setup_teardown(a_part_copy_sends_both_sse_c_keys, setup, teardown),
        cmocka_unit_test_setup_teardown(writes_keep_the_sse_c_key_after_an_error, setup, teardown),
        cmocka_unit_test_setup_teardown(an_error_after_status_200_fails_the_write, setup, teardown),
        cmocka_unit_test_setup_teardown(a_head_resolves_a_lost_completion, setup, teardown),
        cmocka_unit_test_setup_teardown(an_aborted_upload_accepts_no_parts, setup, teardown),
        cmocka_unit_test(a_learned_refusal_expires),
        cmocka_unit_test(only_amazon_is_trusted_without_evidence),
        cmocka_unit_test_setup_teardown(a_lock_whose_mark_was_evicted_is_released_once, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
