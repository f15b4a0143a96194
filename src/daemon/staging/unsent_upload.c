/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The upload and removal of staged files that no mount has.
 *
 * For each source in the staging directory, an embedded daemon recovers the files as a mount does.
 * The recovery records name the store, the cache scope and the credential options in every release,
 * and the directory's origin adds the other store options. The daemon has a temporary cache, so a
 * kept cache of the instance stays as it is.
 */
#include "daemon/staging/unsent.h"

#include "base/text.h"
#include "daemon/embedded.h"
#include "daemon/staging/staged.h"
#include "daemon/staging/staging_dir.h"
#include "net/client/text.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

/* The files of one source with one set of credentials. */
struct upload_group {
    char *identity;
    char *credentials; /* NULL if the records name none */
    json_t *ids;       /* maps the ID of each file and rename to whether recovery resumes it */
};

struct upload_groups {
    struct upload_group *at;
    size_t n;
};

static void groups_free(struct upload_groups *all)
{
    for (size_t i = 0; i < all->n; i++) {
        free(all->at[i].identity);
        free(all->at[i].credentials);
        json_decref(all->at[i].ids);
    }
    free(all->at);
}

static bool group_matches(const struct upload_group *group, const struct zc_staged_info *file)
{
    if (strcmp(group->identity, file->source) != 0)
        return false;
    if (!group->credentials || !file->credentials)
        return !group->credentials && !file->credentials;
    return strcmp(group->credentials, file->credentials) == 0;
}

static int groups_add(void *user, const struct zc_staged_info *file)
{
    struct upload_groups *all = user;
    size_t i = 0;
    while (i < all->n && !group_matches(&all->at[i], file))
        i++;
    if (i == all->n) {
        if (!zc_resize(all->at, all->n + 1))
            return -ENOMEM;
        all->at[all->n++] = (struct upload_group){
            .identity = strdup(file->source),
            .credentials = file->credentials ? strdup(file->credentials) : NULL,
            .ids = json_object()};
    }
    const struct upload_group *group = &all->at[i];
    if (!group->identity || (file->credentials && !group->credentials))
        return -ENOMEM;
    bool resumes = file->to || (file->confirmed && !file->lost);
    return json_object_set_new(group->ids, file->id, json_boolean(resumes)) < 0 ? -ENOMEM : 0;
}

/* The files that a request uploads although recovery alone would not, oldest first. */
struct upload_choice {
    const json_t **files; /* rows of zc_unsent_dir.files */
    size_t n;
};

static void choice_free(struct upload_choice *choice)
{
    free(choice->files);
}

static bool choice_includes(const json_t *file, char *const *ids)
{
    if (!*ids)
        return zc_unsent_is_retried(file) && !zc_json_flag(file, "confirmed");
    while (*ids && !zc_json_is(file, "id", *ids))
        ids++;
    return *ids && !zc_json_flag(file, "lost");
}

static int choice_make(const json_t *files, char *const *ids, struct upload_choice *out)
{
    out->files = calloc(json_array_size(files) + 1, sizeof(json_t *));
    if (!out->files)
        return -ENOMEM;
    for (size_t i = 0; i < json_array_size(files); i++) {
        if (choice_includes(json_array_get(files, i), ids))
            out->files[out->n++] = json_array_get(files, i);
    }
    qsort(out->files, out->n, sizeof(json_t *), zc_unsent_compare_age);
    return 0;
}

/* Returns the ID of the chosen file `i` if it belongs to the group, and otherwise NULL. */
static const char *choice_id(const struct upload_choice *choice, size_t i,
                             const struct upload_group *group)
{
    const char *id = zc_json_text(choice->files[i], "id");
    return json_object_get(group->ids, id) ? id : NULL;
}

/* A source that the request does not need may be unreachable, and is left alone. */
static bool group_is_needed(const struct upload_group *group, const struct upload_choice *choice)
{
    const char *id;
    const json_t *resumes;
    for (size_t i = 0; i < choice->n; i++) {
        if (choice_id(choice, i, group))
            return true;
    }
    json_object_foreach(group->ids, id, resumes)
    {
        if (json_is_true(resumes))
            return true;
    }
    return false;
}

/* ------------------------------------------------------------------ the source of a group */

/* The recorded options become defaults of the mount, which a source ignores where they do not apply,
 * or where its own options contradict them. */
static int plan_set_default(struct zc_plan *p, const char *name, const char *value,
                            struct zc_error *err)
{
    int r = zc_opt_set(zc_source_table, name, value, &p->o, &p->args, err);
    p->args.given = 0;
    return r;
}

/* STORAGE_EMULATOR_HOST selects anonymous access too, unless an option names the endpoint. */
static bool endpoint_is_emulator(const char *option, const char *endpoint)
{
    const char *emulator = getenv("STORAGE_EMULATOR_HOST");
    return strcmp(option, "gcs-endpoint") == 0 && emulator && strcmp(emulator, endpoint) == 0;
}

/* Adds the source of an identity, which has the form "[SCOPE] URL at ENDPOINT". The scope and the
 * endpoint are optional. Modifies `identity`. */
static int plan_add_identity(struct zc_plan *p, char *identity, struct zc_error *err)
{
    char *url = identity, *scope_end = *identity == '[' ? strstr(identity, "] ") : NULL;
    char *endpoint = NULL;
    const char *endpoint_option = NULL;
    int r = 0;
    if (scope_end) {
        *scope_end = '\0';
        url = scope_end + strlen("] ");
        r = plan_set_default(p, "cache-scope", identity + 1, err);
    }
    const struct zc_source_kind *kind = zc_source_kind_of(url);
    for (const struct zc_source_option *o = kind ? kind->options : NULL; o && o->name; o++) {
        if (o->role == ZC_ROLE_ENDPOINT)
            endpoint_option = o->name;
    }
    for (char *at = url; endpoint_option && (at = strstr(at, " at http")); at++) {
        const char *rest = at + strlen(" at http");
        if (strncmp(rest + (*rest == 's'), "://", 3) == 0)
            endpoint = at;
    }
    if (endpoint) {
        *endpoint = '\0';
        endpoint += strlen(" at ");
    }
    if (r == 0 && endpoint && !endpoint_is_emulator(endpoint_option, endpoint))
        r = plan_set_default(p, endpoint_option, endpoint, err);
    if (strncmp(url, "file://", strlen("file://")) == 0) /* the only type with an encoded URL */
        url[zc_percent_decode(url, strlen(url))] = '\0';
    zc_autofree char *word = zc_text_format("/staged=%s", url);
    if (r == 0 && !word)
        r = zc_error_set(err, -ENOMEM, "out of memory");
    return r < 0 ? r : zc_plan_add_word(p, word, err);
}

/* Sets the options "NAME=VALUE\0..." as defaults. Modifies the text. */
static int plan_add_options(struct zc_plan *p, struct zc_buf *options, struct zc_error *err)
{
    int r = 0;
    for (size_t at = 0; at < options->len && r == 0;) {
        char *value = options->p + at;
        at += strlen(value) + 1;
        const char *name = strsep(&value, "=");
        r = plan_set_default(p, name, value, err);
    }
    return r;
}

/* Converts the text of zc_source_credentials to "NAME=VALUE\0...". Values may contain spaces. */
static void credentials_split(const struct zc_source_kind *kind, const char *credentials,
                              struct zc_buf *out)
{
    if (strcmp(credentials, "default") == 0 || zc_buf_adds(out, credentials) < 0)
        return;
    for (char *space = out->p; (space = strchr(space, ' ')); space++) {
        zc_source_each_option (option, kind) {
            size_t n = strlen(option->name);
            if (strncmp(space + 1, option->name, n) == 0 && space[1 + n] == '=')
                *space = '\0';
        }
    }
}

static int plan_add_group(struct zc_plan *p, const struct zc_unsent_request *req,
                          const struct upload_group *group, struct zc_error *err)
{
    zc_autobuf struct zc_buf options = {0};
    zc_autofree char *identity = strdup(group->identity);
    int r = identity ? plan_add_identity(p, identity, err)
                     : zc_error_set(err, -ENOMEM, "out of memory");
    if (r < 0)
        return r;
    struct zc_plan_source *s = p->s[0];
    enum zc_origin origin =
        zc_staging_options(req->dir, group->identity, group->credentials, &options);
    bool recorded = origin == ZC_ORIGIN_RECORDED;
    if (origin == ZC_ORIGIN_MIXED && !req->options)
        return zc_error_set(err, -EINVAL,
                            "mounts with different options have left these files: name the options "
                            "for the upload, as in -o sse=aws:kms, or give -o writable for none");
    if (!recorded && group->credentials)
        credentials_split(s->src.kind, group->credentials, &options);
    else if (!recorded && p->o.cache_scope && !req->options && s->src.kind->options)
        return zc_error_set(err, -EPERM,
                            "the credentials of this cache scope are not recorded: name them with "
                            "-o, as in -o profile=NAME");
    r = options.failed ? zc_error_set(err, -ENOMEM, "out of memory")
                       : plan_add_options(p, &options, err);
    if (r == 0 && req->options)
        r = zc_opt_parse_o(zc_source_table, req->options, false, &s->o, &s->args, err);
    return r < 0 ? r : zc_opt_set(zc_source_table, "writable", NULL, &s->o, &s->args, err);
}

/* ------------------------------------------------------------------ the embedded daemon */

struct upload_daemon {
    struct zc_plan plan;
    char cache_name[32];
    char *cache_dir;
    struct zc_daemon_config config;
    struct zc_embedded embedded;
};

static void upload_daemon_stop(struct upload_daemon *u)
{
    zc_embedded_stop(&u->embedded);
    zc_plan_free(&u->plan);
    free(u->cache_dir);
}

/* Configures a daemon for the staging directory, with the source of `group`, which may be NULL. */
static int upload_daemon_configure(struct upload_daemon *u, const struct zc_unsent_request *req,
                                   const struct upload_group *group, struct zc_error *err)
{
    struct zc_plan *p = &u->plan;
    zc_plan_init(p);
    snprintf(u->cache_name, sizeof(u->cache_name), "staged-%d", (int)getpid());
    u->cache_dir = strndup(req->dir, (size_t)(strrchr(req->dir, '/') + 1 - req->dir));
    if (!u->cache_dir)
        return zc_error_set(err, -ENOMEM, "out of memory");
    p->o.cache_name = u->cache_name;
    p->o.writable = !group;
    p->o.allow_tmpfs = true;   /* the files are on that disk already, */
    p->o.free_space_ratio = 0; /* and their upload frees its space */
    int r = group ? plan_add_group(p, req, group, err) : 0;
    if (r == 0)
        r = zc_plan_finish(p, geteuid(), err);
    if (r == 0 && group)
        r = zc_plan_source_resolve(p->s[0], err);
    if (r < 0)
        return r;
    u->config = (struct zc_daemon_config){
        .plan = p,
        .device = -1,
        .mountpoint = "@staged",
        .server = true,
        .cache_dir = u->cache_dir,
        .resume = {req->dir, group ? group->identity : NULL, group ? group->credentials : NULL}};
    return 0;
}

/* Lets recovery upload the chosen failed saves, which then replace only their base versions. */
static int upload_confirm(const struct zc_unsent_request *req, const struct upload_group *group,
                          const struct upload_choice *choice, struct zc_error *err)
{
    for (size_t i = 0; i < choice->n; i++) {
        const char *id = choice_id(choice, i, group);
        int r = id ? zc_stage_confirm(req->dir, id) : 0;
        if (r < 0)
            return zc_error_set(err, r, "cannot update %s/%s.rec: %s", req->dir, id, strerror(-r));
    }
    return 0;
}

/* Stopping the daemon waits for the uploads of the confirmed files. */
static void upload_group(const struct zc_unsent_request *req, const struct upload_group *group,
                         const struct upload_choice *choice)
{
    __attribute__((cleanup(upload_daemon_stop))) struct upload_daemon u = {0};
    struct zc_error err = {0};
    bool overwrites = *req->ids != NULL;
    if (upload_daemon_configure(&u, req, group, &err) < 0 ||
        (!overwrites && upload_confirm(req, group, choice, &err) < 0) ||
        zc_embedded_start(&u.config, &u.embedded, &err) < 0) {
        zc_error_prefix(&err, "cannot upload to %.300s", group->identity);
        req->failed(req->user, err.text);
        return;
    }
    if (zc_stage_abandoned_moves(u.embedded.stage))
        req->failed(req->user, "a rename was abandoned, and its directory keeps the old name");
    for (size_t i = 0; overwrites && i < choice->n; i++) {
        json_auto_t *replaced = NULL;
        const char *id = choice_id(choice, i, group);
        if (!id)
            continue;
        if (zc_daemon_staged_retry(u.embedded.daemon, id, &replaced, &err) < 0)
            req->failed(req->user, err.text);
        else if (replaced)
            req->replaced(req->user, id, replaced);
    }
}

/* ------------------------------------------------------------------ requests */

/* Another user could make the records and the origin name any store and any file of this user. */
static int request_lock(const char *dir, struct zc_staging_lock *lock, struct zc_error *err)
{
    struct stat st;
    if (lstat(dir, &st) == 0 && st.st_uid != geteuid())
        return zc_error_set(err, -EPERM, "%s belongs to user %u: run this command as that user",
                            dir, (unsigned)st.st_uid);
    int r = zc_staging_lock(dir, lock);
    if (r == -ENOENT)
        return zc_error_set(err, r,
                            "%s does not exist: its files were uploaded, or a mount has taken them "
                            "over; see 'zcache staged list'",
                            dir);
    if (r == -EBUSY)
        return zc_error_set(err, r,
                            "%s is in use by a mount or by another 'zcache staged' command: name "
                            "the mount point instead, or wait for that command",
                            dir);
    return r < 0 ? zc_error_set(err, r, "cannot lock %s: %s", dir, strerror(-r)) : 0;
}

static bool groups_have(const struct upload_groups *all, const char *id)
{
    for (size_t i = 0; i < all->n; i++) {
        if (json_object_get(all->at[i].ids, id))
            return true;
    }
    return false;
}

int zc_unsent_upload(const struct zc_unsent_request *req, struct zc_error *err)
{
    zc_autostaging struct zc_staging_lock lock = {0};
    __attribute__((cleanup(groups_free))) struct upload_groups groups = {0};
    __attribute__((cleanup(choice_free))) struct upload_choice choice = {0};
    zc_autounsent struct zc_unsent listed = {0};
    int r = request_lock(req->dir, &lock, err);
    if (r == 0)
        r = zc_unsent_read(req->dir, &listed, err);
    if (r < 0)
        return r;
    r = zc_stage_inspect(req->dir, groups_add, &groups);
    if (r == 0)
        r = zc_stage_inspect_moves(req->dir, groups_add, &groups);
    if (r == 0)
        r = choice_make(listed.n ? listed.dirs[0].files : NULL, req->ids, &choice);
    if (r < 0)
        return zc_error_set(err, r, "cannot read the staged files in %s: %s", req->dir,
                            strerror(-r));
    for (char *const *id = req->ids; *id; id++) {
        if (!groups_have(&groups, *id))
            return zc_error_set(err, -ENOENT, ZC_STAGED_UNKNOWN_ID, *id);
    }
    for (size_t i = 0; i < groups.n; i++) {
        if (group_is_needed(&groups.at[i], &choice))
            upload_group(req, &groups.at[i], &choice);
    }
    return 0;
}

/* `dropped` maps each ID of the request to whether it was a lost change. */
static bool drop_selects_loss(void *dropped, const char *id)
{
    return json_object_get(dropped, id) && json_object_set_new(dropped, id, json_true()) == 0;
}

/* Gives up the request's lost changes. Returns the number of its other IDs, or negative errno. */
static int drop_losses(const struct zc_unsent_request *req, json_t *dropped, struct zc_error *err)
{
    int others = 0;
    for (char *const *id = req->ids; *id; id++)
        json_object_set_new(dropped, *id, json_false());
    int r = zc_stage_drop_losses(req->dir, drop_selects_loss, dropped);
    if (r < 0)
        return zc_error_set(err, r, "cannot update the lost changes in %s: %s", req->dir,
                            strerror(-r));
    for (char *const *id = req->ids; *id; id++)
        others += !json_is_true(json_object_get(dropped, *id));
    if (others == 0)
        rmdir(req->dir); /* succeeds only if it is empty */
    return others;
}

int zc_unsent_drop(const struct zc_unsent_request *req, struct zc_error *err)
{
    zc_autostaging struct zc_staging_lock lock = {0};
    int r = request_lock(req->dir, &lock, err);
    json_auto_t *dropped = json_object();
    if (r == 0)
        r = drop_losses(req, dropped, err);
    if (r <= 0)
        return r;
    __attribute__((cleanup(upload_daemon_stop))) struct upload_daemon u = {0};
    r = upload_daemon_configure(&u, req, NULL, err);
    if (r == 0)
        r = zc_embedded_start(&u.config, &u.embedded, err);
    for (char *const *id = req->ids; *id && r == 0; id++) {
        struct zc_error why = {0};
        if (!json_is_true(json_object_get(dropped, *id)) &&
            zc_daemon_staged_drop(u.embedded.daemon, *id, &why) < 0)
            req->failed(req->user, why.text);
    }
    return r;
}
