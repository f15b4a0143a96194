/* SPDX-License-Identifier: Apache-2.0 */
/* The comparison of the bare directory before and after a job. It is read through a descriptor that
 * predates the mount, because its path may lead into this mount or into that of a later job. */
#include "cli/run/bare.h"

#include "base/plural.h"
#include "base/text.h"
#include "cli/cli.h"

#include <dirent.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#define BARE_MAX_ENTRIES 100000 /* a larger directory would delay the start and end of each job */
#define BARE_MAX_DEPTH 100
#define BARE_SHOWN 10

struct bare_walk {
    json_t *files; /* maps a relative path to the file's inode number, size and time */
    dev_t device;
    size_t entries;
};

static void bare_walk(struct bare_walk *w, int parent, const char *name, const char *prefix,
                      unsigned depth)
{
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    if (!dir) {
        if (fd >= 0)
            close(fd);
        return;
    }
    for (const struct dirent *e; w->entries < BARE_MAX_ENTRIES && (e = readdir(dir));) {
        struct stat st;
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0 ||
            fstatat(fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT) < 0)
            continue;
        w->entries++;
        zc_autofree char *path = zc_text_format("%s/%s", prefix, e->d_name);
        if (path && S_ISDIR(st.st_mode) && st.st_dev == w->device && depth < BARE_MAX_DEPTH)
            bare_walk(w, fd, e->d_name, path, depth + 1);
        if (path && S_ISREG(st.st_mode))
            json_object_set_new_nocheck(w->files, path,
                                        json_sprintf("%ju %jd %jd.%ld", (uintmax_t)st.st_ino,
                                                     (intmax_t)st.st_size, (intmax_t)st.st_mtime,
                                                     st.st_mtim.tv_nsec));
    }
    closedir(dir);
}

/* Returns false if the directory is too large, so that *files has only some of its files. */
static bool bare_read(int bare, json_t **files)
{
    struct stat st = {0};
    fstat(bare, &st);
    struct bare_walk w = {.files = json_object(), .device = st.st_dev};
    bare_walk(&w, bare, ".", "", 0);
    *files = w.files;
    return w.entries < BARE_MAX_ENTRIES;
}

void run_bare_watch(struct run_bare *b, const char *point)
{
    if (bare_read(b->fd, &b->files))
        return;
    json_decref(zc_steal_ptr(&b->files));
    fprintf(stderr,
            "zcache: note: the mount hides too many local files in '%s' to check that the job "
            "changes none of them: use an empty directory\n",
            point);
}

bool run_bare_check(const struct run_bare *b, const char *point)
{
    json_auto_t *files = NULL;
    const char *path;
    json_t *state;
    if (!b->files)
        return true;
    bare_read(b->fd, &files);
    json_object_foreach(b->files, path, state)
    {
        if (json_equal(state, json_object_get(files, path)))
            json_object_del(files, path);
    }
    size_t n = json_object_size(files), shown = 0;
    if (n == 0)
        return true;
    zc_cli_fail(0,
                "%zu file%s went to the local disk below '%s', and not to the store: move such "
                "files elsewhere, and copy them into a mount",
                n, zc_plural(n), point);
    json_object_foreach(files, path, state)
    {
        if (shown++ == BARE_SHOWN) {
            fprintf(stderr, "  and %zu more\n", n - BARE_SHOWN);
            break;
        }
        fputs("  ", stderr);
        zc_text_print_escaped(stderr, path + 1);
        fputc('\n', stderr);
    }
    return false;
}

void run_bare_free(struct run_bare *b)
{
    zc_cleanup_close(&b->fd);
    json_decref(b->files);
}
