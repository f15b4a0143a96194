/* SPDX-License-Identifier: Apache-2.0 */
/* The rules that recognize a job which moves, deletes or uploads many small files, or waits in
 * calls that --write-back does not shorten. Like the other rules of bottleneck.c, they work on the
 * status document alone. */
#include "daemon/status/write_hints.h"

#include "base/json.h"

#define HINT_MANY_CALLS 10
#define HINT_SMALL_FILE ZC_MIB /* on average; its upload takes little more than a round trip */
/* A call that takes longer on average waits for more than its own request, such as earlier saves. */
#define HINT_SHORT_CALL_S 1.0

static const struct zc_write_hint hint_rename = {
    "max-connections", "a directory rename is copying and deleting each key; its speed follows "
                       "--max-connections"};
static const struct zc_write_hint hint_deletions = {
    "", "each deletion waits for one request; delete several directories in parallel, or use "
        "'rclone delete' and then 'zcache refresh'"};
static const struct zc_write_hint hint_small_files = {
    "write-back", "each small file waits for its own requests; mount with --write-back, or use "
                  "'rclone copy' and then 'zcache refresh'"};
static const struct zc_write_hint hint_write_back = {
    "",
    "small files wait for the cache disk, and each mkdir or rename for the store; write several "
    "directories in parallel, or use 'rclone copy' and then 'zcache refresh'; rsync also needs "
    "--defer-renames"};

static const struct zc_write_hint hint_small_renames = {
    "defer-renames", "each small file waits for the store in its rename; mount with --write-back "
                     "--defer-renames, unless the node can be lost before the uploads end"};
static const struct zc_write_hint hint_saves = {
    "", "rename or fsync waits until the store has the file, even with --write-back; call it in a "
        "background thread"};

static bool is_renaming(const json_t *source)
{
    return json_array_size(json_object_get(source, "renames")) > 0;
}

static bool writes_through(const json_t *source)
{
    return zc_json_flag(source, "options.writable") && !zc_json_flag(source, "options.write-back");
}

static bool any_source(const json_t *status, bool (*has)(const json_t *source))
{
    const json_t *sources = json_object_get(status, "sources");
    for (size_t i = 0; i < json_array_size(sources); i++) {
        if (has(json_array_get(sources, i)))
            return true;
    }
    return false;
}

const struct zc_write_hint *zc_write_hint_find(const json_t *status)
{
    uint64_t calls = zc_json_count(status, "waits.uploads.count");
    uint64_t files = zc_json_count(status, "stage.commits");
    double waited_s = zc_json_real(status, "waits.uploads.total_s");
    if (any_source(status, is_renaming))
        return &hint_rename;
    double renames_s = zc_json_real(status, "fuse.rename_wait_us") / 1e6;
    double syncs_s = zc_json_real(status, "fuse.fsync_wait_us") / 1e6;
    const struct zc_write_hint *saves = renames_s + syncs_s > waited_s / 2 ? &hint_saves : NULL;
    if (calls < HINT_MANY_CALLS || waited_s > HINT_SHORT_CALL_S * (double)calls)
        return saves;
    if (zc_json_real(status, "fuse.deletion_wait_us") / 1e6 > waited_s / 2)
        return &hint_deletions;
    if (files < HINT_MANY_CALLS ||
        zc_json_count(status, "stage.commit_bytes") / files > HINT_SMALL_FILE)
        return saves;
    if (saves && any_source(status, writes_through))
        return renames_s > syncs_s ? &hint_small_renames : saves;
    return any_source(status, writes_through) ? &hint_small_files : &hint_write_back;
}
