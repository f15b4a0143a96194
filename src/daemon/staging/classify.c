/* SPDX-License-Identifier: Apache-2.0 */
/* The classification of staged files, which decides what every command advises and uploads. It works
 * on JSON rows, so that it is the same for a daemon's files and for recovery records. */
#include "daemon/staging/unsent.h"

#include "base/text.h"

#include <errno.h>

static const char *const state_names[] = {
    [ZC_UNSENT_WRITING] = "writing",       [ZC_UNSENT_PENDING] = "pending",
    [ZC_UNSENT_COMPLETE] = "complete",     [ZC_UNSENT_DOUBTFUL] = "doubtful",
    [ZC_UNSENT_INCOMPLETE] = "incomplete", [ZC_UNSENT_LOST] = "lost",
    [ZC_UNSENT_SUPERSEDED] = "superseded"};

enum zc_unsent_state zc_unsent_state_of(const json_t *file)
{
    if (zc_json_flag(file, "superseded"))
        return ZC_UNSENT_SUPERSEDED;
    if (zc_json_flag(file, "writing"))
        return ZC_UNSENT_WRITING;
    if (zc_json_flag(file, "pending"))
        return ZC_UNSENT_PENDING;
    if (zc_json_flag(file, "lost"))
        return ZC_UNSENT_LOST;
    if (zc_json_flag(file, "uploadable"))
        return ZC_UNSENT_COMPLETE;
    return zc_json_flag(file, "incomplete") ? ZC_UNSENT_INCOMPLETE : ZC_UNSENT_DOUBTFUL;
}

bool zc_unsent_is_retried(const json_t *file)
{
    enum zc_unsent_state state = zc_unsent_state_of(file);
    /* The daemon's own retry of a complete file may be running, and the command must await it. */
    if (state == ZC_UNSENT_PENDING)
        return zc_json_flag(file, "uploadable") && json_object_get(file, "error");
    return state == ZC_UNSENT_COMPLETE;
}

int zc_unsent_compare_age(const void *a, const void *b)
{
    json_int_t x = json_integer_value(json_object_get(*(const json_t *const *)a, "since_ns"));
    json_int_t y = json_integer_value(json_object_get(*(const json_t *const *)b, "since_ns"));
    return (x > y) - (x < y);
}

static bool classify_may_reach_store(const json_t *file)
{
    enum zc_unsent_state state = zc_unsent_state_of(file);
    return state == ZC_UNSENT_WRITING || state == ZC_UNSENT_PENDING || state == ZC_UNSENT_COMPLETE;
}

/* A failed save stays uploadable only if no later save of its path may reach the store. Recovery
 * itself chooses among confirmed files. */
static int classify_exclude_older_saves(json_t *files)
{
    json_auto_t *newest = json_object();
    for (size_t i = 0; i < json_array_size(files); i++) {
        json_t *file = json_array_get(files, i);
        if (!classify_may_reach_store(file))
            continue;
        zc_autofree char *key =
            zc_text_format("%s\n%s", zc_json_text(file, "source"), zc_json_text(file, "path"));
        if (!key)
            return -ENOMEM;
        json_t *older = json_object_get(newest, key);
        if (older && zc_unsent_compare_age(&file, &older) < 0)
            older = file;
        else if (json_object_set(newest, key, file) < 0)
            return -ENOMEM;
        if (older && !zc_json_flag(older, "confirmed"))
            json_object_set_new(older, "uploadable", json_false());
    }
    return 0;
}

int zc_unsent_classify(json_t *files)
{
    int r = classify_exclude_older_saves(files);
    for (size_t i = 0; i < json_array_size(files) && r == 0; i++) {
        json_t *file = json_array_get(files, i);
        const char *name = state_names[zc_unsent_state_of(file)];
        if (json_object_set_new(file, "state", json_string(name)) < 0)
            r = -ENOMEM;
    }
    return r;
}
