/* SPDX-License-Identifier: Apache-2.0 */
/* The variables of the Hub's client for a mount with --hub-cache. The daemon names the sources,
 * because the option may come from a configuration file that can be read only once. */
#include "cli/run_hub.h"
#include "cli/cli.h"

#include "base/json.h"
#include "base/text.h"
#include "control/client/client.h"

#include <zcache/control.h>

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

static bool hub_is_same_directory(const char *a, const char *b)
{
    struct stat x, y;
    return stat(a, &x) == 0 && stat(b, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

static int hub_set_default(const char *name, const char *value)
{
    const char *given = getenv(name);
    return given && *given ? 0 : setenv(name, value, 1);
}

/* `path` is that of a source in the mount, and starts with a slash. */
static int hub_use_source(const char *point, const char *path, struct zc_error *err)
{
    zc_autofree char *cache =
        zc_text_format("%s%.*s", point, (int)(strrchr(path, '/') - path), path);
    if (!cache || hub_set_default("HF_HUB_CACHE", cache) < 0 ||
        hub_set_default("HF_HUB_OFFLINE", "1") < 0)
        return zc_error_set(err, -ENOMEM, "out of memory");
    const char *used = getenv("HF_HUB_CACHE");
    if (used && !hub_is_same_directory(used, cache))
        fprintf(stderr,
                "zcache: note: HF_HUB_CACHE is '%s', but the model %s is in '%s': unset the "
                "variable, or keep all models in the directory that it names\n",
                used, strrchr(path, '/') + 1, cache);
    return 0;
}

static int hub_use_sources(const char *point, struct zc_error *err)
{
    zc_autofree char *socket = zc_cli_socket(point, err);
    json_auto_t *reply = socket ? zc_client_json(socket, ZCACHE_CONTROL_SOURCES, NULL, err) : NULL;
    if (!reply)
        return -EIO;
    const json_t *sources = json_object_get(reply, "sources");
    int r = 0;
    for (size_t i = 0; i < json_array_size(sources) && r == 0; i++) {
        const json_t *source = json_array_get(sources, i);
        const char *path = zc_json_text(source, "path");
        if (zc_json_flag(source, "options.hub-cache") && *path == '/')
            r = hub_use_source(point, path, err);
    }
    return r;
}

void run_hub_environment(const char *point)
{
    struct zc_error err = {0};
    if (hub_use_sources(point, &err) < 0)
        fprintf(stderr, "zcache: note: cannot check the mount for --hub-cache: %s\n", err.text);
}
