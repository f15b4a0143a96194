/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the CSI driver's trust boundary: the protobuf reader, the allow-list of attributes, and
 * the isolation of tenants. */
#include "unit.h"

#include "backend/aws/profile.h"
#include "control/csi/volume.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define ENDPOINTS "https://a.example.org,https://b.example.org:9000"
#define KEYS "{'AWS_ACCESS_KEY_ID':'id','AWS_SECRET_ACCESS_KEY':'secret'}"
#define K8S CSI_KUBELET_PREFIX
#define ROLE "'role-arn':'arn:aws:iam::1:role/r'"

enum kind { INLINE, PERSISTENT };

/* The result of one publish request. */
struct published {
    struct csi_request request;
    struct csi_volume v;
    struct zc_error err;
};

static void published_free(struct published *p)
{
    csi_volume_free(&p->v);
    csi_request_free(&p->request);
}
#define autopublished __attribute__((cleanup(published_free)))

/* Parses JSON that is written with single quotes. */
static json_t *parse(const char *text)
{
    zc_autofree char *copy = strdup(text);
    for (char *c = copy; (c = strchr(c, '\''));)
        *c = '"';
    json_t *v = json_loads(copy, 0, NULL);
    if (!v)
        fail_msg("not JSON: %s", copy);
    return v;
}

/* Builds the request for a volume with the source s3://bucket, changed by `attributes`. */
static void prepare(struct published *p, enum kind kind, const char *attributes,
                    const char *secrets)
{
    json_auto_t *changes = parse(attributes);
    p->request = (struct csi_request){
        .volume_id = strdup("data"),
        .group = strdup(""),
        .secrets = parse(secrets),
        .context =
            json_pack("{s:s,s:s,s:s,s:s,s:s}", "source", "s3://bucket", K8S "pod.namespace", "ml",
                      K8S "ephemeral", kind == INLINE ? "true" : "false", K8S "serviceAccount.name",
                      "train", K8S "serviceAccount.tokens", "{\"sts\":{\"token\":\"a.b.c\"}}"),
    };
    json_object_update(p->request.context, changes);
}

static int translate(struct published *p)
{
    int r = csi_volume_from_request(&p->request, ENDPOINTS, &p->v, &p->err);
    return r < 0 ? r : csi_volume_add_credentials(&p->v, &p->request, "/state", NULL, &p->err);
}

static int publish(struct published *p, enum kind kind, const char *attributes, const char *secrets)
{
    prepare(p, kind, attributes, secrets);
    return translate(p);
}

/* Checks that a request is accepted if `refusal` is NULL, and otherwise refused with that text. */
static void expect(enum kind kind, const char *attributes, const char *secrets, const char *refusal)
{
    autopublished struct published p = {0};
    int r = publish(&p, kind, attributes, secrets);
    if (refusal ? r != -EINVAL || !strstr(p.err.text, refusal) : r != 0)
        fail_msg("%s volume %s with %s: %d (%s)", kind == INLINE ? "inline" : "persistent",
                 attributes, secrets, r, p.err.text);
}

static void the_reader_rejects_malformed_messages(void **state)
{
#define BYTES(s) {(const uint8_t *)(s), sizeof(s) - 1}
    static const struct zc_pb_bytes malformed[] = {
        BYTES("\x08"),                                         /* no value */
        BYTES("\x08\x80"),                                     /* an unfinished varint */
        BYTES("\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02"), /* a varint of 65 bits */
        BYTES("\x12\x02z"),                                    /* a length beyond the end */
        BYTES("\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"), /* a length that would wrap */
        BYTES("\x11\x01\x02\x03"),                             /* a short fixed64 */
        BYTES("\x15\x01\x02\x03"),                             /* a short fixed32 */
        BYTES("\x13\x14"),                                     /* a group */
        BYTES("\x00\x01"),                                     /* field 0 */
        BYTES("\x88\x80\x80\x80\x80\x01\x01"),                 /* field 2^32 + 1 */
        BYTES("\x0a\x01z"),                                    /* field 1 with another type */
    };
    struct zc_pb_field field;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(malformed); i++) {
        if (zc_pb_find(malformed[i], 1, ZC_PB_VARINT, &field) != -EBADMSG)
            fail_msg("message %zu is accepted", i);
    }
    struct zc_pb_bytes valid = BYTES("\x08\x01\x15wxyz\x12\x01z\x08\xac\x02");
    assert_int_equal(zc_pb_find(valid, 1, ZC_PB_VARINT, &field), 1);
    assert_int_equal(field.varint, 300);
    assert_int_equal(zc_pb_find(valid, 7, ZC_PB_VARINT, &field), 0);
}

static void attributes_are_an_allow_list(void **state)
{
    static const struct {
        const char *attributes;
        const char *inline_refusal, *persistent_refusal;
    } cases[] = {
        {"{}"},
        {"{'writable':'true','uid':'1000','file-mode':'0640','metadata-ttl':'indefinite'}"},
        {"{'warm':'train/a'}"},
        {"{'persist-attributes':'true','allow-external-links':'true'}"},
        {"{'writable':'true','global-locks':'true'}"},
        {"{'warm':'.'}"},
        {"{'endpoint-url':'https://b.example.org:9000'}"},
        {"{'endpoint-url':'https://b.example.org'}", "endpoints"},
        {"{'endpoint-url':'https://a.example.org.example.net'}", "endpoints"},
        {"{'endpoint-url':'https://a.example.org@example.net'}", "endpoints"},
        {"{'endpoint-url':'" ENDPOINTS "'}", "endpoints"},
        {"{'cache-scope':'public'}", "PersistentVolume"},
        {"{'write-back':'true'}", "PersistentVolume"},
        {"{'max-connections':'1024'}", "PersistentVolume"},
        {"{'hdfs-proxy-user':'hdfs'}", "PersistentVolume"},
        {"{'node-credentials':'false'}", "PersistentVolume"},
        {"{'cache-scope':'../namespace/other'}", "PersistentVolume", "lower-case"},
        {"{'source':'file:///etc'}", "must begin", "must begin"},
        {"{'source':'FILE:///etc'}", "must begin", "must begin"},
        {"{'source':'s3a://bucket'}", "write s3://"},
        {"{'source':'https://example.org/bucket'}", "must begin", "must begin"},
        {"{'source':'/etc'}", "must begin", "must begin"},
        {"{'source':' s3://bucket'}", "must begin", "must begin"},
        {"{'source':'s3://bucket/a\\nb'}", "one line", "one line"},
        {"{'region':''}", "one line", "one line"},
        {"{'writable':'yes'}", "\"true\"", "\"true\""},
        {"{'uid':'root'}", "a number", "a number"},
        {"{'warm':'../other'}", "relative", "relative"},
        {"{'warm':'a/../..'}", "relative", "relative"},
        {"{'warm':'/other'}", "relative", "relative"},
        {"{'" K8S "pod.namespace':'../other'}", "podInfoOnMount", "podInfoOnMount"},
        {"{'" K8S "pod.namespace':''}", "podInfoOnMount", "podInfoOnMount"},
    };
    /* The daemon would accept the other spellings at the end as options. */
    static const char *const forbidden[] = {
        "profile",     "no-verify-ssl", "credential_process", "ca-bundle",  "sse-c-key", "snapshot",
        "hadoop-conf", "hdfs-keytab",   "hdfs-token",         "hdfs-login", "cache-dir", "config",
        "cache_scope", "endpoint_url",  "Endpoint-URL",       "--profile",  "no-region", "",
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        expect(INLINE, cases[i].attributes, KEYS, cases[i].inline_refusal);
        expect(PERSISTENT, cases[i].attributes, KEYS, cases[i].persistent_refusal);
    }
    for (size_t i = 0; i < ZC_ARRAY_SIZE(forbidden); i++) {
        char attributes[100];
        snprintf(attributes, sizeof(attributes), "{'%s':'true'}", forbidden[i]);
        expect(INLINE, attributes, KEYS, "is not allowed;");
        expect(PERSISTENT, attributes, KEYS, "is not allowed;");
    }
}

static void a_volume_has_exactly_one_kind_of_credentials(void **state)
{
#define HDFS "'source':'hdfs://cluster/data'"
    static const struct {
        const char *attributes, *secrets;
        const char *inline_refusal, *persistent_refusal;
    } cases[] = {
        {"{" ROLE "}", "{}"},
        {"{'no-sign-request':'true'}", "{}"},
        {"{'node-credentials':'true'}", "{}", "PersistentVolume"},
        {"{}", "{}", "exactly one", "exactly one"},
        {"{}", "{'key':'id','secret':'secret'}", "exactly one", "exactly one"},
        {"{'no-sign-request':'false'}", "{}", "exactly one", "exactly one"},
        {"{" ROLE "}", KEYS, "exactly one", "exactly one"},
        {"{}", "{'AWS_ACCESS_KEY_ID':'id'}", "is missing", "is missing"},
        {"{}", "{'AWS_SECRET_ACCESS_KEY':'secret'}", "is missing", "is missing"},
        {"{" ROLE ",'" K8S "serviceAccount.tokens':''}", "{}", "tokenRequests", "tokenRequests"},
        {"{'role-arn':'#'}", "{}", "role-arn must", "role-arn must"},
        {"{" HDFS ",'hdfs-user':'ml'}", "{}", "PersistentVolume"},
        {"{" HDFS "}", "{'hdfs-token':'t'}", "PersistentVolume"},
        {"{" HDFS "}", KEYS, "PersistentVolume", "exactly one"},
        {"{" HDFS ",'hdfs-principal':'hdfs'}", "{}", "PersistentVolume", "exactly one"},
        {"{" HDFS "}", "{'hdfs-token':''}", "PersistentVolume", "empty"},
        {"{" HDFS "}", "{'hdfs-keytab.base64':'/etc/krb5.keytab'}", "PersistentVolume", "base64"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        expect(INLINE, cases[i].attributes, cases[i].secrets, cases[i].inline_refusal);
        expect(PERSISTENT, cases[i].attributes, cases[i].secrets, cases[i].persistent_refusal);
    }
}

/* Publishes with one value in the Secret replaced. If the driver accepts it, the daemon's parser
 * must read exactly the three keys from the profile. Returns true in that case. */
static bool secret_round_trips(size_t replaced, const char *value)
{
    static const char *const names[] = {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY",
                                        "AWS_SESSION_TOKEN"};
    static const enum s3_setting settings[] = {S3_SET_KEY_ID, S3_SET_SECRET, S3_SET_TOKEN};
    autopublished struct published p = {0};
    zc_autoprofile struct s3_profile profile = {0};
    char path[64];
    prepare(&p, INLINE, "{}", "{}");
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++)
        json_object_set_new(p.request.secrets, names[i], json_string(i == replaced ? value : "x"));
    if (translate(&p) < 0)
        return false;

    FILE *file = tmpfile();
    assert_non_null(file);
    fputs(p.v.profile.p, file);
    fflush(file);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fileno(file));
    assert_int_equal(s3_profile_read(path, true, p.v.key, &profile, NULL), 0);
    fclose(file);
    zc_autofree char *line = strndup(value, strcspn(value, "\r\n"));
    size_t set = 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(profile.v); i++)
        set += profile.v[i] != NULL;
    assert_int_equal(set, ZC_ARRAY_SIZE(settings));
    for (size_t i = 0; i < ZC_ARRAY_SIZE(settings); i++)
        assert_string_equal(profile.v[settings[i]], i == replaced ? line : "x");
    return true;
}

static void secrets_stay_text_in_the_profile(void **state)
{
    static const char *const refused[] = {
        "x\ncredential_process = id",
        "x\r[profile other]",
        "x #y",
        "#x",
        ";x",
        "\"\"",
        "''",
        "\xc2\xa0",
        "\n",
        " ",
    };
    static char too_long[20000];
    memset(too_long, 'x', sizeof(too_long) - 1);
    for (size_t key = 0; key < 3; key++) {
        assert_true(secret_round_trips(key, "wJalr/K7MDENG+bPxRfi==\n"));
        assert_false(secret_round_trips(key, too_long));
        for (size_t i = 0; i < ZC_ARRAY_SIZE(refused); i++)
            assert_false(secret_round_trips(key, refused[i]));
        for (char c = 1; c < 127; c++) {
            secret_round_trips(key, (char[]){c, 0});
            secret_round_trips(key, (char[]){c, 'x', c, 0});
        }
    }
}

static void files_have_paths_that_the_driver_chooses(void **state)
{
    autopublished struct published p = {0};
    char path[100];
    assert_int_equal(publish(&p, PERSISTENT, "{'source':'swebhdfs://namenode/data'}",
                             "{'hdfs-keytab.base64':'BQIA\\n/w==\\n','../../aws-config':'x',"
                             "'hadoop-conf':'/etc','sse-c-key':'for S3'}"),
                     0);
    assert_int_equal(p.v.n_files, 1);
    assert_int_equal(p.v.files[0].contents.len, 4);
    assert_memory_equal(p.v.files[0].contents.p, "\x05\x02\x00\xff", 4);
    snprintf(path, sizeof(path), "/state/%s/hdfs-keytab", p.v.key);
    assert_string_equal(csi_text(p.v.options, "hdfs-keytab"), path);
    assert_int_equal(json_object_size(p.v.options), 3); /* with writable and cache-scope */
}

static void tenants_have_their_own_sources_and_scopes(void **state)
{
    static const struct {
        enum kind kind;
        const char *attributes, *scope;
    } tenants[] = {
        {INLINE, "{}", "namespace/ml"},
        {PERSISTENT, "{}", "namespace/ml"},
        {INLINE, "{'" K8S "pod.namespace':'other'}", "namespace/other"},
        {PERSISTENT, "{'" K8S "pod.namespace':'other'}", "namespace/other"},
        {PERSISTENT, "{'cache-scope':'other'}", "shared/other"},
        {PERSISTENT, "{'writable':'true'}", "namespace/ml"},
        {PERSISTENT, "{" ROLE "}", "namespace/ml"},
        {PERSISTENT, "{" ROLE ",'" K8S "serviceAccount.name':'eval'}", "namespace/ml"},
    };
    json_auto_t *keys = json_object();
    for (size_t i = 0; i < ZC_ARRAY_SIZE(tenants); i++) {
        autopublished struct published p = {0};
        const char *secrets = strstr(tenants[i].attributes, "role-arn") ? "{}" : KEYS;
        assert_int_equal(publish(&p, tenants[i].kind, tenants[i].attributes, secrets), 0);
        assert_string_equal(csi_text(p.v.options, "cache-scope"), tenants[i].scope);
        assert_string_equal(csi_text(p.v.options, "profile"), p.v.key);
        json_object_set_new(keys, p.v.key, json_null());
    }
    assert_int_equal(json_object_size(keys), ZC_ARRAY_SIZE(tenants));
}

/* The path depends neither on the pod nor on the Secret, and must not change between releases. */
static void the_path_of_a_claim_is_stable(void **state)
{
    static const char *const pods[][2] = {
        {"{}", KEYS},
        {"{'" K8S "pod.name':'b','" K8S "serviceAccount.name':'eval'}",
         "{'AWS_ACCESS_KEY_ID':'new','AWS_SECRET_ACCESS_KEY':'new','ca-bundle':'PEM'}"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(pods); i++) {
        autopublished struct published p = {0};
        assert_int_equal(publish(&p, PERSISTENT, pods[i][0], pods[i][1]), 0);
        assert_string_equal(p.v.path, "/ml/fe0c15bfd521010fdd6cbacca0b19354");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_reader_rejects_malformed_messages),
        cmocka_unit_test(attributes_are_an_allow_list),
        cmocka_unit_test(a_volume_has_exactly_one_kind_of_credentials),
        cmocka_unit_test(secrets_stay_text_in_the_profile),
        cmocka_unit_test(files_have_paths_that_the_driver_chooses),
        cmocka_unit_test(tenants_have_their_own_sources_and_scopes),
        cmocka_unit_test(the_path_of_a_claim_is_stable),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
