/* SPDX-License-Identifier: Apache-2.0 */
/* Access to a staging directory by commands. Inspection only reads the recovery records, so it works
 * whether or not a mount is using the directory. */
#include "data/staging/content/spans.h"
#include "data/staging/policy/diagnosis.h"
#include "data/staging/recovery/record.h"
#include "data/staging/stage.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

struct left {
    int dir;
    const char *path;
    int (*fn)(void *user, const struct zc_staged_info *i);
    void *user;
};

static uint64_t inspect_nonresident(const struct stage_record *r)
{
    uint64_t bytes = 0;
    for (const char *span = r->away; span && *span; span++)
        bytes += *span == SPAN_RESIDENT ? 0 : r->span;
    return bytes;
}

/* An unconfirmed file without an error was still being written when its daemon stopped. */
static bool inspect_is_fragment(const struct stage_record *r)
{
    return !r->safe && diagnosis_kind_of(r->error) != DIAGNOSIS_FAILURE;
}

/* An error alone does not show that the writer has finished: it may have continued after an fsync. */
static bool inspect_is_finished(int dir, const char *id, const struct stage_record *r,
                                const struct stat *data)
{
    return r->finished && r->sealed == (uint64_t)data->st_size &&
           (r->synced || !stagedir_predates_boot(stagedir_record_time(dir, id)));
}

static int inspect_record(void *user, const char *id, const struct stage_record *r)
{
    const struct left *l = user;
    struct stat st;
    char name[STAGEDIR_NAME_BYTES];
    zc_autofree char *file = NULL;
    stagedir_data_name(id, name);
    if (r->to || fstatat(l->dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return 0;
    if (asprintf(&file, "%s/%s", l->path, name) < 0) {
        file = NULL;
        return -ENOMEM;
    }
    const struct zc_staged_info i = {.id = id,
                                     .source = r->source,
                                     .credentials = r->credentials,
                                     .path = r->path,
                                     .file = file,
                                     .size = (uint64_t)st.st_size,
                                     .nonresident = inspect_nonresident(r),
                                     .since_ns = r->since_ns,
                                     .confirmed = r->safe,
                                     .finished = inspect_is_finished(l->dir, id, r, &st),
                                     .lost = r->away && strchr(r->away, SPAN_UPLOAD),
                                     .fragment = inspect_is_fragment(r),
                                     .superseded =
                                         diagnosis_kind_of(r->error) == DIAGNOSIS_SUPERSEDED,
                                     .error = r->error ? r->error : ""};
    return l->fn(l->user, &i);
}

static int inspect_entry(void *user, const char *id, const char *suffix)
{
    const struct left *l = user;
    struct stage_record record = {0};
    bool file =
        strcmp(suffix, "rec") == 0 && stagedir_read_record(l->dir, id, suffix, &record) == 0;
    int r = file ? inspect_record(user, id, &record) : 0;
    stage_record_free(&record);
    return r;
}

int zc_stage_inspect(const char *dir, int (*fn)(void *user, const struct zc_staged_info *i),
                     void *user)
{
    zc_autoclose int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct left l = {.dir = fd, .path = dir, .fn = fn, .user = user};
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    int r = stagedir_each(fd, inspect_entry, &l);
    return r == 0 ? legacy_each_record(fd, inspect_record, &l) : r;
}

static int inspect_move(void *user, const char *id, const char *suffix)
{
    const struct left *l = user;
    struct stage_record record = {0};
    int r = 0;
    if (strcmp(suffix, "move") == 0 && stagedir_read_record(l->dir, id, suffix, &record) == 0 &&
        record.to)
        r = l->fn(l->user, &(struct zc_staged_info){.id = id,
                                                    .source = record.source,
                                                    .credentials = record.credentials,
                                                    .path = record.path,
                                                    .to = record.to,
                                                    .inherited = true,
                                                    .error = ""});
    stage_record_free(&record);
    return r;
}

int zc_stage_inspect_moves(const char *dir, int (*fn)(void *user, const struct zc_staged_info *i),
                           void *user)
{
    zc_autoclose int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct left l = {.dir = fd, .path = dir, .fn = fn, .user = user};
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    return stagedir_each(fd, inspect_move, &l);
}

struct unreadable {
    int dir;
    size_t n;
};

static int inspect_count_unreadable(void *user, const char *id, const char *suffix)
{
    struct unreadable *count = user;
    struct stage_record record = {0};
    bool move = strcmp(suffix, "move") == 0;
    int r = move || strcmp(suffix, "rec") == 0
                ? stagedir_read_record(count->dir, id, suffix, &record)
                : 0;
    count->n += r < 0 && r != -ENOENT && (move || stagedir_has(count->dir, id, "data"));
    stage_record_free(&record);
    return 0;
}

int zc_stage_count_unreadable(const char *dir, size_t *out)
{
    zc_autoclose int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct unreadable count = {.dir = fd};
    if (fd < 0 && errno != ENOENT)
        return -errno;
    int r = fd < 0 ? 0 : stagedir_each(fd, inspect_count_unreadable, &count);
    if (r == 0)
        *out = count.n;
    return r;
}

int zc_stage_confirm(const char *dir, const char *id)
{
    struct stage_record record = {0};
    struct stat st;
    zc_autoclose int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    zc_autoclose int data = fd < 0 ? -errno : stagedir_open(fd, id);
    if (data < 0)
        return data;
    if (fstat(data, &st) < 0)
        return -errno;
    int r = stagedir_read_record(fd, id, "rec", &record);
    if (r == 0 && !inspect_is_finished(fd, id, &record, &st))
        r = -ESTALE;
    record.safe = true;
    record.finished = false;
    if (r == 0)
        r = stagedir_write_record(fd, id, &record, record.synced);
    stage_record_free(&record);
    return r;
}
