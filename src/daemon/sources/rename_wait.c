/* SPDX-License-Identifier: Apache-2.0 */
/* The connection of a source's rename-wait layer to the vfs, and the remedy for a stalled rename. */
#include "daemon/sources/rename_wait.h"

#include "backend/layers/layers.h"
#include "backend/rename_locks.h"
#include "base/buf.h"
#include "base/log.h"
#include "base/text.h"

#include <errno.h>
#include <string.h>

/* Appends the options with which the source reaches its store. They name secrets only by file. */
static void command_add_options(struct zc_buf *out, const struct zc_plan_source *plan)
{
    zc_source_each_option (option, plan->src.kind) {
        const struct zc_opt *row = zc_opt_find(zc_source_table, option->name);
        zc_autobuf struct zc_buf value = {0};
        if (strcmp(option->name, "no-sign-request") == 0 || !zc_opt_text(row, &plan->o, &value) ||
            !value.len || (row->type == ZC_OPT_FLAG && strcmp(value.p, "yes") != 0))
            continue;
        zc_buf_addf(out, " --%s", option->name);
        if (row->type != ZC_OPT_FLAG) {
            zc_buf_addc(out, '=');
            zc_text_add_shell_word(out, value.p);
        }
    }
}

/* The command mounts the source itself, because this one may be read-only, have no mount point, or
 * have ended with its job. It deletes only the lock, because the files may be the only copies. */
static void rename_stalled(void *user, const char *dir)
{
    const struct zc_daemon_source *s = user;
    zc_autobuf struct zc_buf command = {0};
    zc_autofree char *lock = zc_text_format("%s%s" ZC_RENAME_LOCK, dir, *dir ? "/" : "");
    if (!lock)
        return;
    zc_buf_adds(&command, "m=$(mktemp -d) && zcache run --writable");
    command_add_options(&command, s->plan);
    zc_buf_addc(&command, ' ');
    zc_text_add_shell_word(&command, s->plan->text);
    zc_buf_adds(&command, " \"$m\" -- rm \"$m\"/");
    zc_text_add_shell_word(&command, lock);
    if (command.failed)
        return;
    zc_warn("%s/%.300s cannot be read and may lack files, because a rename to it has made no "
            "progress for %d s. If the renaming machine has crashed, its next mount completes the "
            "rename. Otherwise remove the directory if the old one is whole, or keep its present "
            "files by running this with the mount's environment and the right to delete: %s",
            s->be->url, dir, (int)(ZC_RENAME_STALL_NS / ZC_NS_PER_S), command.p);
}

static void rename_delayed(void *user, const char *path, int64_t lock_mtime_ns)
{
    const struct zc_daemon_source *s = user;
    zc_vfs_listing_delayed(s->vfs, path, lock_mtime_ns);
}

static void rename_ended(void *user, const char *dir, bool had_stalled)
{
    const struct zc_daemon_source *s = user;
    zc_vfs_remote_rename_ended(s->vfs, dir, had_stalled);
}

int zc_rename_wait_wrap(struct zc_daemon_source *s)
{
    if (!s->be->traits.flat || s->plan->o.version_at) /* a lock in the past never goes away */
        return 0;
    s->rename_locks = zc_rename_locks_new();
    if (!s->rename_locks)
        return -ENOMEM;
    const struct zc_rename_wait_config cfg = {.locks = s->rename_locks,
                                              .writable = s->plan->o.writable,
                                              .delayed = rename_delayed,
                                              .stalled = rename_stalled,
                                              .ended = rename_ended,
                                              .user = s};
    return zc_rename_wait_new(s->top ? s->top : s->be, s->net, &cfg, &s->top);
}
