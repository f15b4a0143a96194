/* SPDX-License-Identifier: Apache-2.0 */
/* Access by commands to the lost changes in a staging directory. It needs no daemon, which could not
 * start on a full disk. */
#include "data/staging/losses/format.h"

#include <errno.h>
#include <fcntl.h>

struct inspection {
    int dir;
    struct loss_table *table;
};

static int inspect_journal(void *user, const char *id, const char *suffix)
{
    const struct inspection *in = user;
    int r = strcmp(suffix, JOURNAL_SUFFIX) == 0 ? loss_format_read(in->dir, id, in->table) : 0;
    return r == -ENOENT ? 0 : r; /* a new mount has taken it over */
}

int zc_stage_inspect_losses(const char *dir, zc_stage_loss_fn *fn, void *user)
{
    autotable table = {0};
    zc_autoclose int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    int r = stagedir_each(fd, inspect_journal, &(struct inspection){fd, &table});
    if (r == 0)
        r = loss_table_inherit(&table);
    if (r < 0)
        return r;
    loss_table_each(&table, fn, user);
    return 0;
}

struct drop {
    int dir;
    bool (*selects)(void *user, const char *id);
    void *user;
    struct zc_buf lines; /* that end the selected entries of the current journal */
};

static bool drop_entry(struct loss *loss, void *user)
{
    struct drop *drop = user;
    char id[RECORD_ID + 1];
    struct loss listed = *loss;
    listed.kind = loss_final_kind(loss);
    loss_get_id(&listed, id);
    bool selected = drop->selects(drop->user, id);
    if (selected)
        loss_format_add_line(&drop->lines, loss, true);
    return selected;
}

static int drop_in_journal(void *user, const char *id, const char *suffix)
{
    struct drop *drop = user;
    autotable table = {0};
    if (strcmp(suffix, JOURNAL_SUFFIX) != 0)
        return 0;
    int r = loss_format_read(drop->dir, id, &table);
    if (r < 0)
        return r;
    zc_buf_reset(&drop->lines);
    loss_table_remove(&table, (struct loss_range){0, table.n}, drop_entry, drop);
    if (table.n == 0)
        return stagedir_remove(drop->dir, id, suffix);
    if (drop->lines.len == 0 && !drop->lines.failed)
        return 0;
    zc_autoclose int fd = loss_format_open(drop->dir, id);
    r = fd < 0 ? fd : loss_format_append(fd, &drop->lines, true);
    return r == 0 && fsync(fd) < 0 ? -errno : r;
}

int zc_stage_drop_losses(const char *dir, bool (*selects)(void *user, const char *id), void *user)
{
    zc_autoclose int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    struct drop drop = {.dir = fd, .selects = selects, .user = user};
    int r = stagedir_each(fd, drop_in_journal, &drop);
    zc_buf_free(&drop.lines);
    return r;
}
