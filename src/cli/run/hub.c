/* SPDX-License-Identifier: Apache-2.0 */
/* The variables of the Hub's client for a mount with --hub-cache. The daemon names the sources,
 * because the option may come from a configuration file that can be read only once. */
#include "cli/run/hub.h"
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

/* Returns the parent directory of a source with --hub-cache, which the caller frees, or NULL. */
static char *hub_cache_of(const char *point, const json_t *source)
{
    const char *path = zc_json_text(source, "path");
    if (!zc_json_flag(source, "options.hub-cache") || *path != '/')
        return NULL;
    return zc_text_format("%s%.*s", point, (int)(strrchr(path, '/') - path), path);
}

/* Returns the directory of models that HF_HUB_CACHE names, or else the first one, or NULL. */
static char *hub_choose_cache(const char *point, const json_t *sources)
{
    const char *given = getenv("HF_HUB_CACHE");
    char *first = NULL;
    for (size_t i = 0; i < json_array_size(sources); i++) {
        char *cache = hub_cache_of(point, json_array_get(sources, i));
        if (cache && given && hub_is_same_directory(given, cache)) {
            free(first);
            return cache;
        }
        if (first)
            free(cache);
        else
            first = cache;
    }
    return first;
}

static void hub_note_other_caches(const char *point, const json_t *sources, const char *used)
{
    for (size_t i = 0; i < json_array_size(sources); i++) {
        const json_t *source = json_array_get(sources, i);
        zc_autofree char *cache = hub_cache_of(point, source);
        if (cache && strcmp(cache, used) != 0)
            fprintf(stderr,
                    "zcache: note: HF_HUB_CACHE is '%s', but the model %s is in '%s': keep all "
                    "models in one directory\n",
                    used, strrchr(zc_json_text(source, "path"), '/') + 1, cache);
    }
}

/* An offline client would load whichever commit another cache happens to have. */
static int hub_set_variables(const char *cache)
{
    /* The Hub's client reads the first two, transformers 4 the next three, and Sentence
     * Transformers the last. */
    static const char *const names[] = {"HF_HUB_CACHE",
                                        "HUGGINGFACE_HUB_CACHE",
                                        "TRANSFORMERS_CACHE",
                                        "PYTORCH_TRANSFORMERS_CACHE",
                                        "PYTORCH_PRETRAINED_BERT_CACHE",
                                        "SENTENCE_TRANSFORMERS_HOME"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        const char *given = getenv(names[i]);
        if (!given || (*given == '/' && hub_is_same_directory(given, cache)))
            continue;
        if (*given)
            fprintf(stderr, "zcache: note: --hub-cache changes %s from '%s' to '%s'\n", names[i],
                    given, cache);
        if (setenv(names[i], cache, 1) < 0)
            return -1;
    }
    const char *offline = getenv("HF_HUB_OFFLINE");
    if (setenv("HF_HUB_CACHE", cache, 0) < 0)
        return -1;
    return offline && *offline ? 0 : setenv("HF_HUB_OFFLINE", "1", 1);
}

static int hub_use_sources(const char *point, struct zc_error *err)
{
    zc_autofree char *socket = zc_cli_socket(point, err);
    json_auto_t *reply = socket ? zc_client_json(socket, ZCACHE_CONTROL_SOURCES, NULL, err) : NULL;
    if (!reply)
        return -EIO;
    const json_t *sources = json_object_get(reply, "sources");
    zc_autofree char *cache = hub_choose_cache(point, sources);
    if (!cache)
        return 0;
    hub_note_other_caches(point, sources, cache);
    return hub_set_variables(cache) < 0 ? zc_error_set(err, -ENOMEM, "out of memory") : 0;
}

void run_hub_environment(const char *point)
{
    struct zc_error err = {0};
    if (hub_use_sources(point, &err) < 0)
        fprintf(stderr, "zcache: note: cannot check the mount for --hub-cache: %s\n", err.text);
}
