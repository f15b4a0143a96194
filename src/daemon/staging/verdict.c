/* SPDX-License-Identifier: Apache-2.0 */
/* The verdict on whether the store has all files. It decides the result of an unmount, a daemon's exit,
 * a source's removal, a job and `zcache staged list --check`. */
#include "daemon/staging/unsent.h"

#include "base/buf.h"
#include "base/plural.h"
#include "base/text.h"

#include <errno.h>

size_t zc_unsent_count_files(const json_t *files, struct zc_unsent_tally *to)
{
    size_t n = 0;
    for (size_t i = 0; i < json_array_size(files); i++)
        n += zc_unsent_state_of(json_array_get(files, i)) != ZC_UNSENT_SUPERSEDED;
    if (to)
        to->files += n;
    return n;
}

size_t zc_unsent_count(const struct zc_unsent_dir *dir, struct zc_unsent_tally *to)
{
    if (to) {
        to->unreadable += dir->unreadable;
        to->renames += json_array_size(dir->renames);
        to->lost_writes += json_array_size(json_object_get(dir->losses, "lost_writes"));
    }
    return zc_unsent_count_files(dir->files, to) + dir->unreadable + json_array_size(dir->renames);
}

static int verdict_on_files(size_t n, const char *cache_dir, struct zc_error *err)
{
    zc_autobuf struct zc_buf dir = {0};
    if (!cache_dir)
        return zc_error_set(err, -EIO, "the store does not have %zu staged file%s", n,
                            zc_plural(n));
    zc_text_add_shell_word(&dir, cache_dir);
    return zc_error_set(err, -EIO,
                        "the store does not have %zu file%s that applications wrote; 'zcache "
                        "staged list --cache-dir %s' shows them",
                        n, zc_plural(n), dir.failed ? "DIR" : dir.p);
}

int zc_unsent_verdict(const struct zc_unsent_tally *tally, const char *cache_dir,
                      struct zc_error *err)
{
    if (tally->files || tally->unreadable)
        return verdict_on_files(tally->files + tally->unreadable, cache_dir, err);
    if (tally->renames)
        return zc_error_set(err, -EIO, "the rename of a directory is unfinished");
    if (tally->lost_writes)
        return zc_error_set(err, -EIO,
                            "the store lacks writes that have failed or were interrupted");
    if (tally->incomplete)
        return zc_error_set(err, -EIO, "the store may lack staged files that cannot be listed");
    return 0;
}
