/* SPDX-License-Identifier: Apache-2.0 */
/* The search for staged files in cache directories. A command reads the staging directories itself,
 * with the rights of its user, so no daemon shows one user the names of another. */
#include "cli/unsent.h"

#include "base/text.h"
#include "cli/cli.h"
#include "config/options/environment.h"
#include "config/options/mountopts.h"
#include "control/client/place.h"

#include <errno.h>

int unsent_cache_dir(const char *given, char **out, struct zc_error *err)
{
    const char *value = getenv("ZCACHE_CACHE_DIR");
    if (given || !value)
        return zc_place_cache(given, out, err);
    struct zc_mount_opts o;
    struct zc_opt_args args = {0};
    zc_autobuf struct zc_buf notes = {0};
    zc_autofree char *variable = zc_text_format("ZCACHE_CACHE_DIR=%s", value);
    if (!variable)
        return zc_error_set(err, -ENOMEM, "out of memory");
    zc_mount_opts_init(&o);
    int r =
        zc_variables_read(zc_mount_table, (char *[]){variable, NULL}, 0, &o, &args, &notes, err);
    if (r == 0)
        r = zc_place_cache(o.cache_dir, out, err);
    zc_opt_args_free(&args);
    return r;
}

char *unsent_cache_dir_of(const json_t *status)
{
    const char *instance = zc_json_text(status, "cache.dir"), *slash = strrchr(instance, '/');
    return slash ? strndup(instance, (size_t)(slash - instance) + (slash == instance)) : NULL;
}

/* Prints the error of a search, if it has failed. Returns true if it has succeeded. */
static bool unsent_check_search(int r, const struct zc_error *err)
{
    if (r < 0)
        zc_cli_fail(0, "warning: %s", err->text);
    return r == 0;
}

bool unsent_find(const char *cache_dir, uid_t owner, struct zc_unsent *all)
{
    struct zc_error err = {0};
    return !cache_dir ||
           unsent_check_search(zc_unsent_scan_unmounted(cache_dir, owner, all, &err), &err);
}

static bool unsent_find_all(const char *cache_dir, struct zc_unsent *all, json_t *searched)
{
    struct zc_error err = {0};
    if (cache_dir && searched)
        json_object_set_new_nocheck(searched, cache_dir, json_true());
    return !cache_dir || unsent_check_search(zc_unsent_scan(cache_dir, all, &err), &err);
}

bool unsent_belongs_to(const struct zc_unsent_dir *dir, const json_t *status)
{
    const char *instance = zc_json_text(status, "cache.dir");
    size_t n = strlen(instance);
    return json_object_get(status, "stage") && n && strncmp(dir->path, instance, n) == 0 &&
           dir->path[n] == '.';
}

bool unsent_is_served(const struct zc_unsent_dir *dir, const struct zc_mounted_list *mounts)
{
    for (size_t i = 0; i < mounts->n && dir->in_use; i++) {
        if (mounts->m[i].state == ZC_MOUNT_SERVING && unsent_belongs_to(dir, mounts->m[i].v))
            return true;
    }
    return false;
}

bool unsent_find_unserved(const char *cache_dir, const struct zc_mounted_list *mounts,
                          struct zc_unsent *all, json_t *searched)
{
    bool complete = unsent_find_all(cache_dir, all, searched);
    if (!cache_dir) {
        zc_autofree char *standard = NULL, *configured = NULL;
        struct zc_error err = {0};
        if (zc_place_cache(NULL, &standard, NULL) == 0)
            complete &= unsent_find_all(standard, all, searched);
        complete &= unsent_check_search(unsent_cache_dir(NULL, &configured, &err), &err);
        if (configured && !(standard && strcmp(configured, standard) == 0))
            complete &= unsent_find_all(configured, all, searched);
    }
    for (size_t i = 0; i < mounts->n && !cache_dir; i++) {
        zc_autofree char *dir = unsent_cache_dir_of(mounts->m[i].v);
        if (dir && access(dir, R_OK) == 0) /* else the mount is another user's or container's */
            complete &= unsent_find_all(dir, all, searched);
    }
    for (size_t i = 0; i < all->n; i++) {
        struct zc_unsent_dir *dir = &all->dirs[i];
        if (!unsent_is_served(dir, mounts))
            continue;
        json_array_clear(dir->files);
        dir->in_use = false;
        dir->served = true;
    }
    return complete;
}
