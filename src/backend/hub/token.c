/* SPDX-License-Identifier: Apache-2.0 */
/* The provider of the Hub's access token. Without an option it looks where huggingface_hub does. A
 * file is read again whenever the Hub rejects a request.
 *
 * The token of `hf auth login` expires, and the Hub then refuses even public repositories, so it is
 * suspended after a rejection. Only huggingface_hub renews it, because that rewrites the user's files. */
#include "backend/aws/provider.h"
#include "backend/hub/internal.h"
#include "base/log.h"
#include "base/text.h"
#include "base/text_file.h"
#include "net/client/text.h"

#include <sys/stat.h>

#define TOKEN_MAX 8192

struct token_provider {
    struct s3_provider provider;
    const char *variable;      /* the name of the variable that has the token, or NULL */
    char *file;                /* or NULL */
    bool required;             /* a missing or empty file is an error, and not anonymous access */
    _Atomic uint64_t rejected; /* the principal of the token to suspend, or 0 */
    uint64_t reported;         /* that of the last warning */
};

static const char *token_getenv(const char *name)
{
    const char *value = getenv(name);
    return value && *value ? value : NULL;
}

static bool token_is_disabled(void)
{
    const char *value = token_getenv("HF_HUB_DISABLE_IMPLICIT_TOKEN");
    return value && (strcmp(value, "1") == 0 || strcasecmp(value, "true") == 0 ||
                     strcasecmp(value, "yes") == 0 || strcasecmp(value, "on") == 0);
}

static char *token_default_file(void)
{
    static const char *const places[][2] = {
        {"HF_TOKEN_PATH", ""}, {"HF_HOME", "/token"}, {"XDG_CACHE_HOME", "/huggingface/token"}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(places); i++) {
        const char *value = token_getenv(places[i][0]);
        if (!value)
            continue;
        zc_autofree char *path = zc_text_format("%s%s", value, places[i][1]);
        if (path && strncmp(path, "~/", 2) == 0)
            return s3_profile_home_path(path + 1);
        return zc_steal_ptr(&path);
    }
    return s3_profile_home_path("/.cache/huggingface/token");
}

/* huggingface_hub takes whitespace for no token. `echo $HF_TOKEN >FILE` can leave a line break. */
static bool token_is_blank(const char *text, size_t n)
{
    return zc_text_decode(&text, &n, NULL) == 0 && strspn(text, " \t\r\n") == n;
}

static bool token_has_variable(const char *name)
{
    const char *value = token_getenv(name);
    return value && !token_is_blank(value, strlen(value));
}

/* A file that cannot be read counts, so that its error is reported. */
static bool token_has_file(const struct token_provider *p)
{
    zc_autosecret struct zc_buf text = {0};
    struct stat st;
    if (!p->file || p->required)
        return p->required;
    if (stat(p->file, &st) < 0 || st.st_size == 0)
        return false;
    return zc_secret_read(p->file, TOKEN_MAX, &text) < 0 || !token_is_blank(text.p, text.len);
}

void hub_token_rejected(struct s3_provider *provider, const struct s3_keys *keys)
{
    struct token_provider *p = zc_container_of(provider, struct token_provider, provider);
    if (p->file && !p->required)
        p->rejected = keys->secret[0] ? keys->principal : 0;
}

/* Makes new credentials anonymous. They keep their principal, so that what the token has obtained is
 * not shared with anonymous nodes. */
static void token_suspend(struct token_provider *p, struct s3_keys *keys)
{
    explicit_bzero(keys->secret, strlen(keys->secret));
    if (p->reported != keys->principal)
        zc_warn(ZC_HUB_SUSPENDED_WARNING, p->file);
    p->reported = keys->principal;
}

static int token_load(struct s3_provider *provider, struct s3_keys **out, struct zc_error *why)
{
    struct token_provider *p = zc_container_of(provider, struct token_provider, provider);
    zc_autosecret_string char *token = NULL;
    const char *value = p->variable ? getenv(p->variable) : NULL, *origin = "";
    if (value) {
        token = strndup(value, strcspn(value, "\r\n")); /* a Secret often ends with a line break */
        origin = p->variable;
        if (token && !s3_token_ok(token, TOKEN_MAX))
            return zc_error_set(
                why, -EACCES,
                "%s is not a token, which is one word of printable ASCII: correct or unset it",
                origin);
    } else if (token_has_file(p)) {
        int r = s3_token_file(p->file, "the Hugging Face token", &token, why);
        if (r < 0)
            return r;
        origin = p->file;
    } else {
        token = strdup("");
    }
    *out = token ? s3_keys_new("hub", token, NULL, 0, origin) : NULL;
    if (*out && p->rejected && (*out)->principal == p->rejected)
        token_suspend(p, *out);
    return *out ? 0 : zc_error_set(why, -ENOMEM, "out of memory");
}

/* Reading the file costs little more than finding out whether it has changed. */
static bool token_may_have_changed(struct s3_provider *provider)
{
    return zc_container_of(provider, struct token_provider, provider)->file;
}

static void token_free(struct s3_provider *provider)
{
    struct token_provider *p = zc_container_of(provider, struct token_provider, provider);
    free(p->file);
    free(p);
}

struct s3_provider *hub_token_provider(const struct zc_hub_config *cfg)
{
    struct token_provider *p = calloc(1, sizeof(*p));
    if (!p)
        return NULL;
    p->provider = (struct s3_provider){token_load, token_may_have_changed, token_free};
    p->required = cfg->token_file;
    if (cfg->token_file)
        p->file = strdup(cfg->token_file);
    else if (cfg->anonymous || token_is_disabled())
        return &p->provider;
    else if (token_has_variable("HF_TOKEN"))
        p->variable = "HF_TOKEN";
    else if (token_has_variable("HUGGING_FACE_HUB_TOKEN"))
        p->variable = "HUGGING_FACE_HUB_TOKEN";
    else
        p->file = token_default_file();
    if (p->required && !p->file) {
        free(p);
        return NULL;
    }
    return &p->provider;
}
