/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache staged list`, for a mount, a staging directory or the whole machine. It says that the
 * store has all files only if it has read every staging directory and asked every daemon concerned. */
#include "cli/staged_list.h"

#include "base/text.h"
#include "cli/unsent.h"
#include "control/client/client.h"
#include "control/client/place.h"
#include "control/client/target.h"
#include <zcache/control.h>

#include <errno.h>

#define STAGED_ASK_MS 5000
#define STAGED_NONE "the store has all files that programs wrote"

/* The result of a search. Its reporter has already warned of anything that makes it incomplete. */
struct staged_listing {
    json_t *reply;           /* the JSON output; its "files" are those of the mounts or of DIR */
    struct zc_unsent others; /* the staging directories that no queried mount has */
    bool incomplete;
};

static void listing_free(struct staged_listing *l)
{
    json_decref(l->reply);
    zc_unsent_free(&l->others);
}

static size_t listing_count_others(const struct staged_listing *l)
{
    size_t n = 0;
    for (size_t i = 0; i < l->others.n; i++)
        n += unsent_count(&l->others.dirs[i]);
    return n;
}

/* Tells how to upload the files that the daemon does not retry by itself. */
static void listing_suggest_retry(const json_t *files, const char *mount)
{
    for (size_t i = 0; i < json_array_size(files); i++) {
        const json_t *file = json_array_get(files, i);
        if (!(zc_json_flag(file, "left") || json_object_get(file, "error")) ||
            zc_json_flag(file, "uploading") || zc_json_flag(file, "superseded"))
            continue;
        fflush(stdout);
        fputs("zcache: note: to upload a file over the store's version, run: zcache staged retry ",
              stderr);
        unsent_print_word(stderr, mount);
        fputs(" ID\n", stderr);
        return;
    }
}

static void listing_print_files(const json_t *files)
{
    for (size_t i = 0; i < json_array_size(files); i++)
        unsent_print_file(stdout, json_array_get(files, i));
}

/* Adds the unreadable records of a mount's own staging directory, which its daemon does not list. */
static void listing_add_unreadable(const json_t *status, struct staged_listing *l)
{
    zc_autounsent struct zc_unsent own = {0};
    zc_autofree char *path =
        zc_text_format("%s" ZC_STAGING_SUFFIX, zc_json_text(status, "cache.dir"));
    if (!path || zc_unsent_read(path, &own, NULL) < 0 || own.n == 0 || !own.dirs[0].in_use ||
        own.dirs[0].unreadable == 0)
        return;
    l->incomplete = true;
    zc_cli_fail(0, "warning: %s has staged files whose records cannot be read; see the log", path);
}

/* Root may list another user's mount, and then sees that user's unmounted instances. */
static uid_t staged_mounting_user(const char *mount)
{
    zc_automnts struct zc_mnts mnts = {0};
    const struct zc_mnt *m =
        zc_mnts_read_with_servers(&mnts, NULL) == 0 ? zc_target_mount(&mnts, mount, NULL) : NULL;
    return m && geteuid() == 0 ? m->uid : geteuid();
}

static int list_mount(struct zc_cli *c, const char *mount, struct staged_listing *l)
{
    l->reply = zc_cli_get(mount, ZCACHE_CONTROL_STAGED, &c->err);
    json_auto_t *status = l->reply ? zc_cli_get(mount, ZCACHE_CONTROL_STATUS, &c->err) : NULL;
    if (!status)
        return c->err.code;
    const json_t *files = json_object_get(l->reply, "files");
    zc_autofree char *cache_dir = unsent_cache_dir_of(status);
    l->incomplete = !unsent_find(cache_dir, staged_mounting_user(mount), &l->others);
    listing_add_unreadable(status, l);
    if (c->json)
        return 0;
    listing_print_files(files);
    if (json_array_size(files) == 0)
        puts(l->incomplete || listing_count_others(l) ? "this mount lists no staged files"
                                                      : STAGED_NONE);
    listing_suggest_retry(files, mount);
    unsent_warn(&l->others);
    return 0;
}

/* Warns of directories whose daemon could not be asked, because it may have files without records. */
static void listing_doubt_used(struct staged_listing *l)
{
    for (size_t i = 0; i < l->others.n; i++) {
        if (!l->others.dirs[i].in_use)
            continue;
        l->incomplete = true;
        zc_cli_fail(0, "warning: %s is in use by a mount that may have further staged files",
                    l->others.dirs[i].path);
    }
}

static void listing_print_others(const struct staged_listing *l)
{
    size_t n = json_array_size(json_object_get(l->reply, "files"));
    for (size_t i = 0; i < l->others.n; i++)
        n += json_array_size(l->others.dirs[i].files) + l->others.dirs[i].unreadable;
    unsent_print_all(&l->others);
    if (n == 0 && !l->incomplete)
        puts(STAGED_NONE);
}

static int list_directory(struct zc_cli *c, const char *dir, struct staged_listing *l)
{
    if (access(dir, F_OK) < 0)
        return zc_error_set(&c->err, -errno, "cannot read %s: %s; see 'zcache staged list'", dir,
                            strerror(errno));
    int r = zc_unsent_read(dir, &l->others, &c->err);
    if (r < 0)
        return r;
    l->reply = json_pack("{s:[]}", "files");
    listing_doubt_used(l);
    if (!c->json && l->others.n)
        unsent_print_all(&l->others);
    else if (!c->json)
        puts("this directory has no staged files");
    return 0;
}

/* Adds the files of a running mount, each with its "mountpoint". */
static void listing_add_mount(const struct zc_cli *c, const struct zc_mounted *m,
                              struct staged_listing *l)
{
    struct zc_error err = m->err;
    bool serving = m->state == ZC_MOUNT_SERVING;
    if (serving && !json_object_get(m->v, "stage"))
        return;
    json_auto_t *v = serving ? zc_client_json(m->socket, ZCACHE_CONTROL_STAGED, NULL, &err) : NULL;
    json_t *files = json_object_get(v, "files");
    if (!v) {
        l->incomplete = true;
        zc_cli_fail(0, "warning: the staged files of %s are unknown: %s", m->at, err.text);
    }
    for (size_t i = 0; i < json_array_size(files); i++)
        json_object_set_new(json_array_get(files, i), "mountpoint", zc_json_string(m->at));
    json_array_extend(json_object_get(l->reply, "files"), files);
    if (c->json || json_array_size(files) == 0)
        return;
    fputs("in the mount ", stdout);
    unsent_print_word(stdout, m->at);
    puts(":");
    listing_print_files(files);
    listing_suggest_retry(files, m->at);
}

static int list_machine(struct zc_cli *c, struct staged_listing *l)
{
    zc_autolist struct zc_mounted_list mounts = {0};
    zc_autofree char *only = NULL;
    int r = c->cache_dir ? zc_place_absolute(c->cache_dir, &only, &c->err) : 0;
    if (r == 0)
        r = zc_mounted_query(STAGED_ASK_MS, &mounts, &c->err);
    if (r < 0)
        return r;
    l->reply = json_pack("{s:[]}", "files");
    for (size_t i = 0; i < mounts.n; i++) {
        zc_autofree char *cache_dir = unsent_cache_dir_of(mounts.m[i].v);
        if (!only || (cache_dir && strcmp(cache_dir, only) == 0))
            listing_add_mount(c, &mounts.m[i], l);
    }
    l->incomplete |= !unsent_find_unserved(only, &mounts, &l->others);
    listing_doubt_used(l);
    if (!c->json)
        listing_print_others(l);
    return 0;
}

int staged_list(struct zc_cli *c, const char *word, const char *dir)
{
    __attribute__((cleanup(listing_free))) struct staged_listing l = {0};
    int r;
    if (dir)
        r = list_directory(c, dir, &l);
    else if (word)
        r = list_mount(c, word, &l);
    else
        r = list_machine(c, &l);
    if (r < 0)
        return r;
    size_t n = unsent_count_files(json_object_get(l.reply, "files")) + listing_count_others(&l);
    if (c->json) {
        unsent_add_json(&l.others, l.reply);
        if (l.incomplete)
            json_object_set_new(l.reply, "incomplete", json_true());
        zc_cli_json(l.reply);
    }
    fflush(stdout);
    if (c->check && n)
        return zc_cli_fail(ZC_EXIT_FAIL, "the store does not have %zu staged file%s", n,
                           n == 1 ? "" : "s");
    if (c->check && l.incomplete)
        return zc_cli_fail(ZC_EXIT_FAIL, "the store may lack staged files that cannot be listed");
    return ZC_EXIT_OK;
}
