/* SPDX-License-Identifier: Apache-2.0 */
/* What lies in a folder of staging files, as commands see it: from outside, whether a mount uses the folder
   or not. */
#include "stage/record.h"
#include "stage/stage.h"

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

static int left_tell(void *user, const char *id, const struct stage_record *r)
{
    const struct left *l = user;
    struct stat st;
    char name[FOLDER_NAME];
    zc_autofree char *file = NULL;
    folder_data_name(id, name);
    if (r->to || fstatat(l->dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return 0;
    if (asprintf(&file, "%s/%s", l->path, name) < 0) {
        file = NULL;
        return -ENOMEM;
    }
    const struct zc_staged_info i = {.id = id,
                                     .source = r->source,
                                     .path = r->path,
                                     .file = file,
                                     .size = (uint64_t)st.st_size,
                                     .since_ns = r->since_ns,
                                     .error = r->error ? r->error : ""};
    return l->fn(l->user, &i);
}

static int left_found(void *user, const char *id, const char *suffix)
{
    const struct left *l = user;
    struct stage_record record = {0};
    bool file = strcmp(suffix, "rec") == 0 && folder_read_record(l->dir, id, suffix, &record) == 0;
    int r = file ? left_tell(user, id, &record) : 0;
    stage_record_free(&record);
    return r;
}

int zc_stage_left(const char *dir, int (*fn)(void *user, const struct zc_staged_info *i),
                  void *user)
{
    zc_autoclose int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct left l = {.dir = fd, .path = dir, .fn = fn, .user = user};
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    int r = folder_each(fd, left_found, &l);
    return r == 0 ? former_each(fd, left_tell, &l) : r;
}
