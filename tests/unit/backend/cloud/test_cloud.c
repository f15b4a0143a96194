/* SPDX-License-Identifier: Apache-2.0 */
/* Addresses, listings and untrusted credentials of gs:// and az:// sources. The backends get no network
 * client, so they cannot send a request. */
#include "unit.h"

#include "backend/azure/internal.h"
#include "backend/gcs/internal.h"
#include "config/source/source.h"

#define GOOGLE "https://storage.googleapis.com"
#define AZURE "https://acct.blob.core.windows.net"

static int open_source(const char *url, const struct zc_mount_opts *o, struct zc_source_store *out,
                       struct zc_error *err)
{
    struct zc_source src = {0};
    int r = zc_source_parse(url, &src, err);
    if (r == 0)
        r = src.kind->check(&src, o, err);
    if (r == 0)
        r = src.kind->open(NULL, &src, o, out, err);
    zc_source_free(&src);
    return r;
}

static void url_and_environment_select_the_endpoint(void **state)
{
    static const struct {
        const char *text, *url, *endpoint;
        char *variable;
    } cases[] = {
        {"gs://b_k.t/a%20b?/", "gs://b_k.t/a%20b?", GOOGLE},
        {"GCS://bkt", "gs://bkt", GOOGLE},
        {GOOGLE "/bkt/a%20b", "gs://bkt/a b", GOOGLE},
        {"https://storage.cloud.google.com/bkt/", "gs://bkt", GOOGLE},
        {"gs://bkt", "gs://bkt", "http://localhost:1", "STORAGE_EMULATOR_HOST=localhost:1/"},
        {"az://box/a@b", "az://box/a@b", AZURE, "AZURE_STORAGE_ACCOUNT=acct"},
        {"abfs://$web", "az://$web", AZURE, "AZURE_STORAGE_ACCOUNT_NAME=acct"},
        {"wasb://box@acct.blob.core.windows.net", "az://box", AZURE},
        {"abfss://box@acct.dfs.core.windows.net/a", "az://box/a", AZURE,
         "AZURE_STORAGE_ACCOUNT=other"},
        {"az://acct.blob.core.chinacloudapi.cn/box", "az://box",
         "https://acct.blob.core.chinacloudapi.cn"},
        {AZURE "/box/a%2Bb", "az://box/a+b", AZURE,
         "AZURE_STORAGE_BLOB_ENDPOINT=http://a.test/other"},
        {AZURE "/box", "az://box", AZURE, "AZURE_STORAGE_BLOB_ENDPOINT=http://a.test"},
        {AZURE "/box", "az://box", "http://a.test/acct",
         "AZURE_STORAGE_BLOB_ENDPOINT=http://a.test/acct"},
        {"az://box", "az://box", "https://acct.blob.a.test",
         "AZURE_STORAGE_CONNECTION_STRING=accountname=acct;AccountKey=AAAA;EndpointSuffix=a.test"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source_store store = {0};
        struct zc_error err = {0};
        clearenv();
        if (cases[i].variable)
            putenv(cases[i].variable);
        if (open_source(cases[i].text, &(struct zc_mount_opts){0}, &store, &err) != 0) {
            fail_msg("%s: %s", cases[i].text, err.text);
            return;
        }
        assert_string_equal(store.be->url, cases[i].url);
        assert_string_equal(store.service, cases[i].endpoint);
        zc_backend_free(store.be);
    }
}

static void bad_sources_are_refused_without_their_secrets(void **state)
{
    static const struct {
        const char *text, *message;
        struct zc_mount_opts options;
    } cases[] = {
        {"gs://", "not a bucket name"},
        {"gs://Bucket", "not a bucket name"},
        {"gs://bkt/a/../b", "'..'"},
        {GOOGLE "/bkt/a%00", "%00"},
        {GOOGLE "/bkt/a?X-Goog-Signature=hush", "mount table"},
        {"gs://bkt", "give one of them", {.gcs_credentials = "/f", .no_sign_request = true}},
        {"az://box", "--azure-account"},
        {"az://box?sv=1&sig=hush", "AZURE_STORAGE_SAS_TOKEN"},
        {AZURE "?sv=1&sig=hush", "AZURE_STORAGE_SAS_TOKEN"},
        {AZURE, "not a container name"},
        {"az://box@acct.blob.core.windows.net.a.test", "not a host"},
        {"az://box@acct.blob.core.windows.net:8", "not a host"},
        {"az://box", "3 to 24", {.azure_account = "a.test/"}},
        {AZURE "/box", "contradicts", {.azure_account = "acc"}},
        {"az://box", "without a user or a query", {.azure_endpoint = AZURE "?sig=hush"}},
    };
    clearenv();
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_source_store store;
        struct zc_error err = {0};
        assert_int_equal(open_source(cases[i].text, &cases[i].options, &store, &err), -EINVAL);
        if (!strstr(err.text, cases[i].message) || strstr(err.text, "hush"))
            fail_msg("%s: %s", cases[i].text, err.text);
    }
}

static void untrusted_credentials_name_no_other_host(void **state)
{
#define GCS zc_gcs_check_untrusted, "{\"type\":\"service_account\""
#define KEY zc_azure_check_untrusted, "AccountKey=AAAA;"
    static const struct {
        int (*check)(const char *, struct zc_error *);
        const char *text;
        bool accepted;
    } cases[] = {
        {GCS "}", true},
        {GCS ",\"token_uri\":\"https://oauth2.googleapis.com/token\"}", true},
        {GCS ",\"token_uri\":\"https://oauth2.googleapis.com.a.test/token\"}", false},
        {GCS ",\"token\\u005furi\":\"https://a.test\"}", false},
        {GCS ",\"type\":\"external_account\"}", false},
        {KEY "DefaultEndpointsProtocol=https;AccountName=acct;EndpointSuffix=core.windows.net",
         true},
        {KEY "BlobEndpoint=" AZURE "/", true},
        {KEY "BlobEndpoint=" AZURE ":8", false},
        {KEY "\n blobendpoint=https://a.test", false},
        {KEY "AccountName=acct;EndpointSuffix=a.test", false},
        {KEY "AccountName=acct;DefaultEndpointsProtocol=http", false},
        {KEY "AccountName=acct;DefaultEndpointsProtocol=https://a.test/", false},
        {KEY "AccountName=a.test/", false},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        if ((cases[i].check(cases[i].text, &(struct zc_error){0}) == 0) != cases[i].accepted)
            fail_msg("%s", cases[i].text);
    }
}

/* These are forms that the emulators never send. */
static void listings_are_decoded_or_refused(void **state)
{
#define BLOBS(xml)                                                                                 \
    azure_parse_page,                                                                              \
        "\xef\xbb\xbf<EnumerationResults><Blobs>" xml "</Blobs><NextMarker/></EnumerationResults>"
#define PROPERTIES(xml)                                                                            \
    "<Properties><Etag>0x1</Etag><Content-Length>0</Content-Length>" xml "</Properties>"
#define OBJECTS(json) gcs_parse_page, "{\"kind\":\"storage#objects\"," json "}"
    static const struct {
        int (*parse)(struct cloud_page *, const char *, size_t);
        const char *text, *name; /* NULL: malformed */
        enum zc_kind kind;
    } cases[] = {
        {BLOBS("<Blob><Name Encoded=\"true\">a%01+</Name>" PROPERTIES("") "</Blob>"), "a\1+"},
        {BLOBS("<Blob><Name> a%01&amp;</Name>" PROPERTIES("") "</Blob>"), " a%01&"},
        {BLOBS("<Blob><Name>a</Name>" PROPERTIES("") "<Metadata><Name>b</Name></Metadata></Blob>"),
         "a"},
        {BLOBS(
             "<Blob><Name>a</Name>" PROPERTIES("<ResourceType>directory</ResourceType>") "</Blob>"),
         "a", ZC_KIND_DIR},
        {BLOBS("<BlobPrefix><Name>a/</Name>" PROPERTIES("") "</BlobPrefix>"), "a", ZC_KIND_DIR},
        {BLOBS("<Blob><Name>a</Name></Blob>")},
        {azure_parse_page, "<EnumerationResults><Containers/></EnumerationResults>"},
        {azure_parse_page, "<EnumerationResults><Blobs/>"},
        {OBJECTS("\"prefixes\":[\"a\\u0000/\",\"b/\"]"), "b", ZC_KIND_DIR},
        {OBJECTS("\"items\":[{\"name\":\"a\",\"size\":\"1\"}]")},
        {OBJECTS("\"items\":{}")},
        {OBJECTS("\"nextPageToken\":1")},
        {gcs_parse_page, "{}"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct cloud_page page = {.listing.prefix = ""};
        struct zc_result result;
        int r = cases[i].parse(&page, cases[i].text, strlen(cases[i].text));
        assert_int_equal(r, cases[i].name ? 0 : -EBADMSG);
        if (r == 0) {
            assert_int_equal(http_listing_finish(&page.listing, &result), 0);
            assert_int_equal(result.n, 1);
            assert_string_equal(result.entries->name, cases[i].name);
            assert_int_equal(result.entries->attr.kind, cases[i].kind);
        }
        cloud_page_free(&page);
    }
}

static int load_token(struct cloud_login *l, struct s3_keys **out, struct zc_error *why)
{
    static const char response[] = "{\"access_token\":\"t\"}";
    return cloud_token_parse(response, strlen(response), 0, "", out, why);
}

static void a_token_is_refused_for_an_endpoint_without_tls(void **state)
{
    for (int tls = 0; tls <= 1; tls++) {
        struct http_store store = {.endpoint = tls ? "https://a.test" : "http://a.test"};
        assert_int_equal(cloud_login_new(&store, load_token, NULL, NULL), 0);
        assert_int_equal(s3_creds_load_first(store.creds, NULL), tls ? 0 : -EACCES);
        s3_creds_free(store.creds);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(url_and_environment_select_the_endpoint),
        cmocka_unit_test(bad_sources_are_refused_without_their_secrets),
        cmocka_unit_test(untrusted_credentials_name_no_other_host),
        cmocka_unit_test(listings_are_decoded_or_refused),
        cmocka_unit_test(a_token_is_refused_for_an_endpoint_without_tls),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
