/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of option parsing with the spellings that users type, or copy from fstab and from other
 * tools. */
#include "unit.h"

#include "config/options/mountopts.h"
#include "config/source/source.h"

#include <errno.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>

/* Parses a command line that has one option. */
static int type(const char *word, const char *value, struct zc_mount_opts *o,
                struct zc_opt_args *args, struct zc_error *err)
{
    char *argv[] = {"mount", (char *)word, (char *)value, NULL};
    zc_mount_opts_init(o);
    *args = (struct zc_opt_args){0};
    return zc_opt_parse(zc_mount_table, true, value ? 3 : 2, argv, o, args, err);
}

/* Each pair of spellings must give the same value. */
static void same_values(void **state)
{
    static const struct {
        const char *typed, *value, *as;
    } cases[] = {
        {"--read-timeout", "30", "30s"},
        {"--write-timeout", "30", "30s"},
        {"--drain-time", "30", "30s"},
        {"--read-timeout", "2hrs", "2h"},
        {"--metadata-ttl", "30secs", "30s"},
        {"--metadata-ttl", "1w", "7d"},
        {"--metadata-ttl", "1.5", "1500ms"},
        {"--metadata-ttl", "infinite", "indefinite"},
        {"--metadata-ttl", "forever", "indefinite"},
        {"--metadata-ttl", "-1", "indefinite"},
        {"--cache-size", "107374182400", "100GiB"},
        {"--chunk-size", "4194304", "4MiB"},
        {"--memory-target", "268435456", "256MiB"},
        {"--passthrough", "on", "auto"},
        {"--passthrough", "yes", "auto"},
        {"--passthrough", "no", "off"},
        {"--passthrough", "0", "off"},
        {"--passthrough", "Disabled", "off"},
        {"--prefetch", "true", "auto"},
        {"--prefetch", "1", "auto"},
        {"--prefetch", "none", "off"},
        {"--kernel-view", "true", "on"},
        {"--kernel-view", "default", "auto"},
        {"--kernel-view", "yes", "on"},
        {"--kernel-view", "n", "off"},
        {"--log-level", "warning", "warn"},
        {"--log-level", "WARNING", "warn"},
        {"--log-level", "err", "error"},
        {"--log-level", "notice", "info"},
        {"--log-level", "trace", "debug"},
        {"--free-space-ratio", "0,2", "0.2"},
        {"--free-space-ratio", "20%", "0.2"},
        {"--file-mode", "0o640", "0640"},
        {"--writable=y", NULL, "yes"},
        {"--writable=enabled", NULL, "yes"},
        {"--keep-cache=n", NULL, "no"},
        {"--cache-size", "\"100 GiB\"", "100GiB"},
        {"--read-timeout", "'30s' ", "30s"},
        {"--kernel-view=“off”", NULL, "off"},
        {"–-keep-cache", NULL, "yes"},
        {"—chunk-size", "8MiB", "8MiB"},
        {"--no-keep-cache", NULL, "no"},
        {"--no-prefetch", NULL, "off"},
        {"--no-kernel-view", NULL, "off"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_mount_opts typed, as;
        struct zc_opt_args a = {0}, b = {0};
        struct zc_error err = {0};
        const char *name = cases[i].typed + strcspn(cases[i].typed, "abcdefghijklmnopqrstuvwxyz");
        char plain[40];
        if (strncmp(name, "no-", 3) == 0)
            name += 3;
        snprintf(plain, sizeof(plain), "%.*s", (int)strcspn(name, "="), name);
        if (type(cases[i].typed, cases[i].value, &typed, &a, &err) < 0)
            fail_msg("%s %s: %s", cases[i].typed, cases[i].value ? cases[i].value : "", err.text);
        zc_mount_opts_init(&as);
        assert_int_equal(zc_opt_set(zc_mount_table, plain, cases[i].as, &as, &b, &err), 0);
        if (memcmp(&typed, &as, sizeof(as)) != 0)
            fail_msg("%s %s is not %s", cases[i].typed, cases[i].value ? cases[i].value : "",
                     cases[i].as);
        zc_opt_args_free(&a);
        zc_opt_args_free(&b);
    }
}

/* A leading '~' that no shell has expanded becomes the home directory. */
static void home_folders(void **state)
{
    static const struct {
        const char *typed, *path;
    } cases[] = {
        {"--cache-dir=~/zc", "/home/me/zc"},   {"--cache-dir=~", "/home/me"},
        {"-ocache_dir=~/zc", "/home/me/zc"},   {"--config=~/a b", "/home/me/a b"},
        {"--cache-dir=~root/x", NULL},         {"--cache-dir=./~/x", "./~/x"},
        {"--cache-dir=/a~/x", "/a~/x"},        {"-ocache_dir=\"/a b\"", "/a b"},
        {"--cache-dir='~/zc'", "/home/me/zc"},
    };
    const struct passwd *root = getpwnam("root");
    char roots[300];
    assert_non_null(root);
    snprintf(roots, sizeof(roots), "%s/x", root->pw_dir);
    setenv("HOME", "/home/me", 1);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_mount_opts o;
        struct zc_opt_args args;
        struct zc_error err = {0};
        assert_int_equal(type(cases[i].typed, NULL, &o, &args, &err), 0);
        assert_string_equal(o.config ? o.config : o.cache_dir,
                            cases[i].path ? cases[i].path : roots);
        zc_opt_args_free(&args);
    }
    struct zc_mount_opts o;
    struct zc_opt_args args;
    struct zc_error err = {0};
    assert_int_equal(type("--cache-dir=~no-such-user/x", NULL, &o, &args, &err), -EINVAL);
    assert_non_null(strstr(err.text, "write an absolute path"));
    zc_opt_args_free(&args);
}

/* Endpoint URLs as they appear in files, scripts and web pages. */
static void endpoints(void **state)
{
    static const struct {
        /* url: the expected URL or, if it has a space, part of the error */
        const char *typed, *url;
    } cases[] = {
        {"http://store:9000", "http://store:9000"},
        {"HTTPS://Store", "HTTPS://Store"},
        {" http://store:9000\r", "http://store:9000"},
        {"http://store:9000\n", "http://store:9000"},
        {"\"http://store:9000\"", "http://store:9000"},
        {"‘http://store:9000’", "http://store:9000"},
        {"store:9000", "write https://store:9000,"},
        {"localhost:9000", "write https://localhost:9000,"},
        {"http:/store:9000", "write https://store:9000,"},
        {"http//store:9000", "write https://store:9000,"},
        {"//store:9000/a", "write https://store:9000/a,"},
        {"s3://store", "write https://store,"},
        {"\"\"", "--endpoint-url needs a value"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_mount_opts o;
        struct zc_opt_args args;
        struct zc_error err = {0};
        struct zc_source src = {0};
        assert_int_equal(zc_source_parse("s3://bkt", &src, &err), 0);
        int r = type("--endpoint-url", cases[i].typed, &o, &args, &err);
        r = r < 0 ? r : zc_source_opts_finish(&o, args.given, &src, &err);
        if (strchr(cases[i].url, ' ') ? r != -EINVAL || !strstr(err.text, cases[i].url)
                                      : r < 0 || strcmp(o.endpoint_url, cases[i].url) != 0)
            fail_msg("%s: %d '%s' '%s'", cases[i].typed, r, o.endpoint_url, err.text);
        zc_source_free(&src);
        zc_opt_args_free(&args);
    }
}

/* For an option of another program, or a common guess, the error message names the zcache
 * equivalent. */
static void names_elsewhere(void **state)
{
    static const struct {
        const char *typed, *value, *words;
    } cases[] = {
        {"--ro", NULL, "'--read-only'"},
        {"-r", NULL, "'--read-only'"},
        {"--rw", NULL, "'--writable'"},
        {"--read-write", NULL, "'--writable'"},
        {"--write", NULL, "'--writable'"},
        {"-v", NULL, "'--log-level' (the value is 'info' or 'debug')"},
        {"--verbose", NULL, "'--log-level'"},
        {"--debug", NULL, "'--log-level'"},
        {"--anonymous", NULL, "'--no-sign-request'"},
        {"--prefix", "a", "s3://BUCKET/PREFIX"},
        {"--access-key", "k", "AWS_ACCESS_KEY_ID"},
        {"--cache", "10GiB", "'--cache-size'"},
        {"--cache=10GiB", NULL, "'--cache-size'"},
        {"--cache", "/var/c", "'--cache-dir'"},
        {"--endpoint", "http://h:9000", "'--endpoint-url'"},
        {"-oendpoint=us-east-1", NULL, "'-o region'"},
        {"-oumask=022", NULL, "'-o file-mode' and '-o dir-mode'"},
        {"-oallow_root", NULL, "'-o allow-other'"},
        {"-ouse_path_request_style", NULL, "'-o force-path-style'"},
        {"-ovfs_cache_max_size=1G", NULL, "'-o cache-size'"},
        {"-ourl=http://h", NULL, "'-o endpoint-url'"},
        {"-ouse_cache=/tmp", NULL, "'-o cache-dir'"},
        {"--VFS_Cache_Max_Size", "1G", "'--cache-size'"},
        {"--dir-cache-time", "1h", "'--metadata-ttl'"},
        {"--max-cache-size", "100", "'--cache-size'"},
        {"--allow-delete", NULL, "'--writable'"},
        {"--implicit-dirs", NULL, "leave it out"},
        {"--only-dir", "a", "s3://BUCKET/PREFIX"},
        {"--stat-cache-ttl", "1m", "'--metadata-ttl'"},
        {"--writeback", NULL, "'--write-back'"},
        {"--background", NULL, "leave it out"},
        {"--cache-group", "g", "'--join'"},
        {"-ouser_id=4000000000", NULL, "'uid='"},
        {"-ofsname=x", NULL, "leave it out"},
        {"-oauto_unmount", NULL, "leave it out"},
        {"-ouse_sse=1", NULL, "'-o sse'"},
        {"--max-memory-target", "512", "'--memory-target'"},
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_mount_opts o;
        struct zc_opt_args args;
        struct zc_error err = {0};
        int r = type(cases[i].typed, cases[i].value, &o, &args, &err);
        if (r != -EINVAL || !strstr(err.text, cases[i].words))
            fail_msg("%s: %d '%s' has no %s", cases[i].typed, r, err.text, cases[i].words);
        zc_opt_args_free(&args);
    }
}

/* Every option that a hint suggests must exist. */
static void every_hint_is_an_option(void **state)
{
    static const char *const theirs[] = {"attr-timeout",
                                         "entry-timeout",
                                         "passwd-file",
                                         "parallel-count",
                                         "stat-cache-expire",
                                         "readwrite-timeout",
                                         "mp-umask",
                                         "dbglevel",
                                         "logfile",
                                         "http-timeout",
                                         "sse-c",
                                         "vfs-cache-mode",
                                         "transfers",
                                         "part-size",
                                         "billing-project",
                                         "temp-dir",
                                         "attr-cache",
                                         "negative-entry-cache",
                                         "get-timeout",
                                         "put-timeout",
                                         "no-syslog",
                                         "cache-group-size",
                                         "group-weight",
                                         "insecure",
                                         "cacert",
                                         "size",
                                         "timeout",
                                         "threads",
                                         "owner",
                                         "max-readahead"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(theirs); i++) {
        struct zc_error err = {0};
        assert_int_equal(zc_opt_unknown(zc_mount_table, theirs[i], &err), -EINVAL);
        const char *meant = strstr(err.text, "did you mean '");
        char name[60] = "";
        if (!meant || sscanf(meant, "did you mean '%59[^']", name) != 1)
            fail_msg("%s: '%s'", theirs[i], err.text);
        assert_non_null(zc_opt_find(zc_mount_table, name));
    }
}

/* Generic mount options from fstab lines and from findmnt(8) output are accepted. */
static void words_that_hold_anyway(void **state)
{
    char mounted[200];
    snprintf(
        mounted, sizeof(mounted),
        "rw,nosuid,nodev,relatime,seclabel,user_id=%u,group_id=%u,default_permissions,allow_other",
        geteuid(), getegid());
    const char *const lists[] = {
        mounted,
        "_netdev,nofail,x-systemd.automount,x-gvfs-hide,user,owner,group,comment=a",
        "nonempty,big_writes,kernel_cache,subtype=zcache",
    };
    for (size_t i = 0; i < ZC_ARRAY_SIZE(lists); i++) {
        struct zc_mount_opts o;
        struct zc_opt_args args;
        struct zc_error err = {0};
        if (type("-o", lists[i], &o, &args, &err) < 0)
            fail_msg("%s: %s", lists[i], err.text);
        zc_opt_args_free(&args);
    }
}

/* The last of "ro" and "rw" wins, because mount(8) appends "ro" to the options from fstab. */
static void the_last_of_ro_and_rw_counts(void **state)
{
    static const struct {
        const char *list;
        bool ro, rw;
    } cases[] = {{"ro", true, false},
                 {"rw", false, true},
                 {"rw,writable,ro", true, false},
                 {"ro,rw", false, true},
                 {"writable", false, false}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct zc_mount_opts o;
        struct zc_opt_args args;
        struct zc_error err = {0};
        assert_int_equal(type("-o", cases[i].list, &o, &args, &err), 0);
        assert_true(args.ro == cases[i].ro && args.rw == cases[i].rw);
        zc_opt_args_free(&args);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(same_values),
        cmocka_unit_test(home_folders),
        cmocka_unit_test(endpoints),
        cmocka_unit_test(names_elsewhere),
        cmocka_unit_test(every_hint_is_an_option),
        cmocka_unit_test(words_that_hold_anyway),
        cmocka_unit_test(the_last_of_ro_and_rw_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
