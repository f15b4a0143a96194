/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The comparison of the caller's environment with a daemon's.
 *
 * The daemon's environment is read from /proc, which works with every release and sends no secret
 * over the control socket. A difference is only a warning, because a script may have set the variable
 * for another program.
 */
#include "cli/source_environment.h"

#include "base/text.h"

#include <ctype.h>
#include <envz.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

/* The variables that an option replaces, besides its own ZCACHE_ variable. */
static const struct selector {
    const char *option;
    const char *variables[12];
} selectors[] = {
    {"endpoint-url",
     {"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"}},
    {"profile",
     {"AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY",
      "AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
      "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"}},
    {"no-sign-request"},
    {"gcs-endpoint", {"STORAGE_EMULATOR_HOST"}},
    {"gcs-credentials", {"GOOGLE_APPLICATION_CREDENTIALS", "CLOUDSDK_CONFIG"}},
    {"azure-endpoint", {"AZURE_STORAGE_BLOB_ENDPOINT"}},
    {"azure-account", {"AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"}},
    {"azure-credentials",
     {"AZURE_STORAGE_CONNECTION_STRING", "AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY",
      "AZURE_STORAGE_ACCESS_KEY", "AZURE_STORAGE_SAS_TOKEN", "AZURE_TENANT_ID", "AZURE_CLIENT_ID",
      "AZURE_CLIENT_SECRET", "AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_FEDERATED_TOKEN_FILE",
      "AZURE_CONFIG_DIR"}},
    {"hadoop-conf", {"HADOOP_CONF_DIR", "HADOOP_HOME"}},
    {"hdfs-user", {"HADOOP_USER_NAME"}},
    {"hdfs-proxy-user", {"HADOOP_PROXY_USER"}},
    {"hdfs-token", {"HADOOP_TOKEN_FILE_LOCATION"}},
    {"hdfs-keytab", {"KRB5CCNAME"}},
    {"hdfs-principal"},
    {"hdfs-login"},
    {"hf-endpoint", {"HF_ENDPOINT"}},
    {"hf-token", {"HF_TOKEN", "HUGGING_FACE_HUB_TOKEN", "HF_TOKEN_PATH", "HF_HOME"}},
};

struct environment {
    struct zc_buf entries; /* in the format of envz_get(3) */
    bool known;
    const json_t *options; /* of the mount, which override its variables */
};

static void environment_read(pid_t pid, struct environment *out)
{
    char path[40], block[4096];
    ssize_t n = -1;
    snprintf(path, sizeof(path), "/proc/%d/environ", (int)pid);
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    while (fd >= 0 && (n = read(fd, block, sizeof(block))) > 0)
        zc_buf_add(&out->entries, block, (size_t)n);
    out->known = n == 0 && !out->entries.failed;
}

static const char *environment_get(const struct environment *e, const char *name)
{
    return envz_get(e->entries.p, e->entries.len, name);
}

/* Adds the variable's name to a list if the caller's value is not the one in effect, which may be
 * NULL. A variable that the caller lacks counts only with `or_unset`. */
static void variable_compare(const char *name, const char *in_effect, bool or_unset,
                             struct zc_buf *names)
{
    const char *values[] = {getenv(name), in_effect};
    size_t lengths[2];
    for (size_t i = 0; i < 2; i++) {
        values[i] = values[i] ? values[i] : "";
        lengths[i] = strlen(values[i]);
        zc_text_unquote(&values[i], &lengths[i]);
    }
    bool equal = lengths[0] == lengths[1] && memcmp(values[0], values[1], lengths[0]) == 0;
    if (!equal && (lengths[0] || or_unset))
        zc_buf_addf(names, "%s%s", names->len ? ", " : "", name);
}

static void environment_report(const struct environment *daemon, const struct zc_buf *names,
                               const char *remedy, const char *option)
{
    if (names->len)
        fprintf(stderr,
                "zcache: warning: the source uses the daemon's configuration, which %s from yours "
                "in %s: "
                "%s --%s\n",
                daemon->known ? "differs" : "may differ", names->p, remedy, option);
}

static void selector_check(const struct selector *s, const struct environment *daemon,
                           bool is_login)
{
    char own[64];
    zc_autobuf struct zc_buf names = {0};
    snprintf(own, sizeof(own), "ZCACHE_%s", s->option);
    for (char *c = own; *c; c++)
        *c = (char)(*c == '-' ? '_' : toupper((unsigned char)*c));
    const char *of_mount = zc_json_text(daemon->options, s->option);
    variable_compare(own, *of_mount ? of_mount : environment_get(daemon, own), false, &names);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(s->variables) && s->variables[i]; i++) {
        const char *name = s->variables[i];
        /* Under sudo or beside a service, the caller usually lacks the daemon's login, and means to
         * use it. A profile can also select the store. */
        bool selects_store = !is_login || strstr(name, "PROFILE");
        if (*of_mount)
            variable_compare(name, of_mount, false, &names);
        else
            variable_compare(name, environment_get(daemon, name), selects_store, &names);
    }
    environment_report(daemon, &names, "to choose, add the source with", s->option);
}

/* These variables decide what a profile means, so no option replaces them. */
static void profile_files_check(const struct environment *daemon)
{
    static const char *const files[] = {"AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"};
    zc_autobuf struct zc_buf names = {0};
    const char *home = getenv("HOME");
    zc_autofree char *defaults = home ? zc_text_format("%s/.aws", home) : NULL;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(files); i++)
        variable_compare(files[i], environment_get(daemon, files[i]), true, &names);
    if (defaults && access(defaults, F_OK) == 0 && environment_get(daemon, "HOME"))
        variable_compare("HOME", environment_get(daemon, "HOME"), false, &names);
    environment_report(daemon, &names, "put a profile into the daemon's files, and name it with",
                       "profile");
}

static bool has_login_option(const struct zc_source_kind *kind, const struct zc_opt_args *args)
{
    zc_source_each_option (option, kind) {
        if (option->role == ZC_ROLE_LOGIN && zc_opt_given(zc_source_table, args, option->name))
            return true;
    }
    return false;
}

void source_environment_warn(pid_t daemon, const json_t *options, const struct zc_source_kind *kind,
                             const struct zc_opt_args *args)
{
    struct environment theirs = {.options = options};
    environment_read(daemon, &theirs);
    for (const struct selector *s = selectors; s < selectors + ZC_ARRAY_SIZE(selectors); s++) {
        const struct zc_source_option *option = zc_source_option(kind, s->option);
        if (!option || zc_opt_given(zc_source_table, args, s->option))
            continue;
        bool is_login = option->role == ZC_ROLE_LOGIN;
        if (!is_login || !has_login_option(kind, args))
            selector_check(s, &theirs, is_login);
    }
    if (kind->aws_credentials)
        profile_files_check(&theirs);
    zc_buf_free(&theirs.entries);
}
