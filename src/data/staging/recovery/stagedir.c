/* SPDX-License-Identifier: Apache-2.0 */
/* File operations in the staging directory, whose layout record.h describes. */
#include "base/digest.h"
#include "base/errtext.h"
#include "base/log.h"
#include "data/staging/recovery/record.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>

#define STAGEDIR_TRIES 100
#define STAGEDIR_SPARE_FDS 64 /* descriptors that staging files must leave free */

void stagedir_name(const char *id, const char *suffix, char out[STAGEDIR_NAME_BYTES])
{
    snprintf(out, STAGEDIR_NAME_BYTES, "%.*s.%s", RECORD_ID, id, suffix);
}

void stagedir_data_name(const char *id, char out[STAGEDIR_NAME_BYTES])
{
    stagedir_name(id, "data", out);
}

/* Returns true if fd, the lowest free descriptor, is close to the process's limit. The last
 * descriptors are reserved for uploads; without them no staged file could ever be closed. */
static bool stagedir_fds_exhausted(int fd)
{
    struct rlimit rl;
    return getrlimit(RLIMIT_NOFILE, &rl) == 0 && (rlim_t)fd + STAGEDIR_SPARE_FDS >= rl.rlim_cur;
}

void stagedir_new_id(char id[RECORD_ID + 1])
{
    static _Atomic uint64_t count;
    const uint64_t key[3] = {(uint64_t)zc_wall_ns(), (uint64_t)getpid(), count++};
    snprintf(id, RECORD_ID + 1, "%012llx",
             (unsigned long long)(zc_hash64(0, key, sizeof(key)) >> 16));
}

int stagedir_create(int dir, char id[RECORD_ID + 1])
{
    char name[STAGEDIR_NAME_BYTES];
    for (int i = 0; i < STAGEDIR_TRIES; i++) {
        stagedir_new_id(id);
        stagedir_data_name(id, name);
        int fd = openat(dir, name, O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
        if (fd >= 0 && stagedir_fds_exhausted(fd)) {
            unlinkat(dir, name, 0);
            close(fd);
            zc_warn("cannot create a staging file: %s", zc_errtext(EMFILE));
            return -EMFILE;
        }
        if (fd >= 0 || errno != EEXIST)
            return fd < 0 ? -errno : fd;
    }
    return -EEXIST;
}

bool stagedir_has(int dir, const char *id, const char *suffix)
{
    char name[STAGEDIR_NAME_BYTES];
    stagedir_name(id, suffix, name);
    return faccessat(dir, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

int stagedir_open(int dir, const char *id)
{
    char name[STAGEDIR_NAME_BYTES];
    stagedir_data_name(id, name);
    int fd = openat(dir, name, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

static int stagedir_write(int dir, const char *name, const struct zc_buf *text, bool sync)
{
    zc_autoclose int fd = openat(dir, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    ssize_t n = write(fd, text->p, text->len);
    if (n != (ssize_t)text->len)
        return n < 0 ? -errno : -ENOSPC;
    return sync && fsync(fd) < 0 ? -errno : 0;
}

static int stagedir_write_credentials(int dir, const char *id, const char *credentials)
{
    char name[STAGEDIR_NAME_BYTES];
    stagedir_name(id, "cred", name);
    return symlinkat(credentials, dir, name) < 0 && errno != EEXIST ? -errno : 0;
}

static int stagedir_set_flag(int dir, const char *id, const char *suffix)
{
    char name[STAGEDIR_NAME_BYTES];
    stagedir_name(id, suffix, name);
    zc_autoclose int fd = openat(dir, name, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    return fd < 0 ? -errno : 0;
}

/* Releases without kept saves recover the newest record of a path, so that of a kept save must look
 * older than its successor's. */
static void stagedir_backdate(int dir, const char *name, int64_t before_ns)
{
    const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT},
                                      {.tv_sec = before_ns / ZC_NS_PER_S - 1}};
    utimensat(dir, name, times, AT_SYMLINK_NOFOLLOW);
}

/* The rename is atomic, so a crash leaves either the old record or the new one. */
int stagedir_write_record(int dir, const char *id, const struct stage_record *r, bool sync)
{
    zc_autobuf struct zc_buf text = {.max = RECORD_MAX};
    char name[STAGEDIR_NAME_BYTES], half[STAGEDIR_NAME_BYTES];
    stagedir_name(id, r->to ? "move" : "rec", name);
    stagedir_name(id, r->to ? "to" : "new", half);
    int e = stage_record_encode(r, &text);
    if (e == 0 && r->credentials)
        e = stagedir_write_credentials(dir, id, r->credentials);
    if (e == 0 && r->ordered)
        e = stagedir_set_flag(dir, id, "ord");
    if (e == 0 && r->kept)
        e = stagedir_set_flag(dir, id, "kept");
    if (e == 0)
        e = stagedir_write(dir, half, &text, sync);
    if (e == 0 && r->kept)
        stagedir_backdate(dir, half, r->since_ns);
    if (e == 0 && renameat(dir, half, dir, name) < 0)
        e = -errno;
    if (e < 0)
        unlinkat(dir, half, 0);
    return e == 0 && sync && fsync(dir) < 0 ? -errno : e;
}

int stagedir_remove(int dir, const char *id, const char *suffix)
{
    char name[STAGEDIR_NAME_BYTES];
    stagedir_name(id, suffix, name);
    if (unlinkat(dir, name, 0) < 0 && errno != ENOENT)
        return -errno;
    if (strcmp(suffix, "rec") == 0 || strcmp(suffix, "move") == 0) {
        stagedir_name(id, "cred", name);
        unlinkat(dir, name, 0);
        stagedir_name(id, "ord", name);
        unlinkat(dir, name, 0);
        stagedir_name(id, "kept", name);
        unlinkat(dir, name, 0);
    }
    return 0;
}

void stagedir_discard(int dir, const char *id, const char *suffix)
{
    int r = stagedir_remove(dir, id, suffix);
    if (r < 0)
        zc_warn("%s.%s cannot be removed from the staging directory: %s", id, suffix, strerror(-r));
}

int64_t stagedir_record_time(int dir, const char *id)
{
    struct stat st;
    char name[STAGEDIR_NAME_BYTES];
    stagedir_name(id, "rec", name);
    return fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) < 0
               ? 0
               : st.st_mtim.tv_sec * ZC_NS_PER_S + st.st_mtim.tv_nsec;
}

bool stagedir_predates_boot(int64_t written_ns)
{
    struct timespec up;
    clock_gettime(CLOCK_BOOTTIME, &up);
    return written_ns < zc_wall_ns() - up.tv_sec * ZC_NS_PER_S;
}

/* ------------------------------------------------------------------ reading the directory */

int stagedir_read_credentials(int dir, const char *id, char **out)
{
    char name[STAGEDIR_NAME_BYTES], text[PATH_MAX];
    stagedir_name(id, "cred", name);
    ssize_t n = readlinkat(dir, name, text, sizeof(text));
    if (n < 0)
        return errno == ENOENT ? 0 : -errno;
    *out = strndup(text, (size_t)n);
    return *out ? 0 : -ENOMEM;
}

int stagedir_read_record(int dir, const char *id, const char *suffix, struct stage_record *out)
{
    char name[STAGEDIR_NAME_BYTES];
    stagedir_name(id, suffix, name);
    zc_autofree char *text = malloc(RECORD_MAX);
    zc_autoclose int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (!text || fd < 0)
        return fd < 0 ? -errno : -ENOMEM;
    ssize_t n = read(fd, text, RECORD_MAX);
    int e = n < 0 ? -errno : stage_record_decode(text, (size_t)n, out);
    if (e < 0)
        return e;
    out->ordered = stagedir_has(dir, id, "ord");
    out->kept = stagedir_has(dir, id, "kept");
    return stagedir_read_credentials(dir, id, &out->credentials);
}

int stagedir_each(int dir, int (*fn)(void *user, const char *id, const char *suffix), void *user)
{
    zc_autoclose int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = fd < 0 ? NULL : fdopendir(fd);
    int r = 0;
    if (!d)
        return -errno;
    zc_steal_fd(&fd);
    for (const struct dirent *e; r == 0 && (e = readdir(d)) != NULL;) {
        char id[RECORD_ID + 1] = "";
        if (strspn(e->d_name, "0123456789abcdef") == RECORD_ID && e->d_name[RECORD_ID] == '.')
            r = fn(user, memcpy(id, e->d_name, RECORD_ID), e->d_name + RECORD_ID + 1);
    }
    closedir(d);
    return r;
}
