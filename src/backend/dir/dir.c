/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A local directory as a source.
 *
 * File system calls block (the directory may lie on a slow network file system), so they run on
 * threads of this source's own (pool.c).
 *
 * A version is "inode:mtime:ctime:size". Time stamps move in ticks of up to 10 ms (HZ=100), so a
 * file that was written a moment ago may be written again without a change of its version. A get
 * therefore lets the tick of the file's last change pass before it reads. And a write moves them
 * when it begins, however long it then takes to copy its bytes over those that were there: a get
 * also waits for the write that is under way. What it reads then is the last content that can carry
 * this version, and a write after that is seen by the check that follows each piece, before it is
 * handed on. Clocks of other machines (a network file system's) may be off by more; that is beyond
 * what stat() can tell. docs/reference/store-differences.md has what else changes a file unseen.
 */
#include "backend/dir/dir.h"
#include "backend/dir/internal.h"

#include "base/errtext.h"
#include "base/timestamp.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/vfs.h>

#define DIR_PUT_MOST (16 * ZC_MIB)
#define DIR_WRITE_PART (16 * ZC_MIB)
#define DIR_PARTS_MOST (1 << 20)
#define DIR_TICK_NS (10 * ZC_NS_PER_MS)
#define DIR_WRITE_NS (60 * ZC_NS_PER_S) /* a write that began before that has ended */

/* ---- stat and get, on a worker ---- */

static void dir_stat(struct dir_worker *w, struct zc_req *req)
{
    struct dir_src *src = w->src;
    struct stat st;
    bool hidden;
    char version[DIR_VERSION_BYTES], fingerprint[DIR_VERSION_BYTES];
    bool looks = req->op == ZC_OP_LOOK;
    atomic_fetch_add(&src->stats.heads, 1);
    int r = dir_stat_path(src, req->path, &st, &hidden);
    if (r < 0) {
        r = dir_fail(src, &req->err, req->path, looks && r == -ENOENT && hidden ? -EEXIST : r);
    } else {
        dir_version(&st, version);
        dir_attr(&st, version, &req->result.attr);
        dir_fingerprint(&st, fingerprint);
        req->result.fingerprint = fingerprint;
        if (looks) /* a file that was moved or copied here may have a time from long ago */
            req->result.attr.mtime_ns = zc_timestamp_from_timespec(&st.st_ctim);
    }
    req->done(req, r);
}

/* See the head of this file. Only a file that has changed lately is waited for: two ticks at most,
   and a write that is under way. Linux's file systems lock a file for as long as a write copies,
   and look for data in it under the same lock. */
static void dir_settle(int fd, const struct stat *st)
{
    int64_t age = zc_wall_ns() - ZC_MAX(zc_timestamp_from_timespec(&st->st_ctim),
                                        zc_timestamp_from_timespec(&st->st_mtim));
    if (age >= DIR_WRITE_NS)
        return;
    if (age >= -DIR_TICK_NS && age < DIR_TICK_NS) {
        struct timespec ts = {.tv_nsec = DIR_TICK_NS - age};
        while (nanosleep(&ts, &ts) < 0 && errno == EINTR)
            ;
    }
    lseek(fd, st->st_size - 1, SEEK_DATA);
}

/* *theirs: the error is what data() returned. */
static int dir_read(struct dir_worker *w, struct zc_req *req, bool *theirs)
{
    struct stat st;
    if (!w->block && !(w->block = aligned_alloc(4096, DIR_BLOCK)))
        return -ENOMEM;
    zc_autoclose int fd = dir_open(w->src, req->path, O_RDONLY | O_NONBLOCK | O_NOCTTY);
    if (fd < 0)
        return fd;
    int r = dir_check_version(fd, req->version, &st);
    if (r < 0)
        return r;
    dir_settle(fd, &st);
    if (req->len > DIR_BLOCK)
        posix_fadvise(fd, (off_t)req->off, (off_t)req->len, POSIX_FADV_WILLNEED);
    for (uint64_t off = req->off, left = req->len; left > 0;) {
        if ((r = dir_stop(req)) < 0)
            return r;
        ssize_t n = pread(fd, w->block, ZC_MIN(left, (uint64_t)DIR_BLOCK), (off_t)off);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return -errno;
        if (n == 0)
            return -ESTALE; /* it is shorter than its version says */
        /* A reader may have the bytes as soon as they are handed on: not after a look at the end.
         */
        if ((r = dir_check_version(fd, req->version, &st)) < 0)
            return r;
        atomic_fetch_add(&w->src->stats.bytes, (uint64_t)n);
        if ((r = req->data(req, w->block, (size_t)n)) < 0) {
            *theirs = true;
            return r;
        }
        dir_moved(w);
        off += (uint64_t)n;
        left -= (uint64_t)n;
    }
    return 0;
}

static void dir_get(struct dir_worker *w, struct zc_req *req)
{
    bool theirs = false;
    atomic_fetch_add(&w->src->stats.gets, 1);
    int r = dir_read(w, req, &theirs);
    if (r < 0 && !theirs)
        r = dir_fail(w->src, &req->err, req->path, r);
    if (r == -ENOENT && !theirs) /* a version that was removed is none that there is */
        r = req->err.code = -ESTALE;
    req->done(req, r);
}

static void dir_run(struct dir_worker *w, struct zc_req *req)
{
    int r = dir_root_follow(w->src);
    if (r < 0) {
        req->done(req, dir_fail(w->src, &req->err, req->path, r));
        return;
    }
    switch (req->op) {
    case ZC_OP_LIST:
        dir_list(w, req);
        break;
    case ZC_OP_STAT:
    case ZC_OP_LOOK:
        dir_stat(w, req);
        break;
    case ZC_OP_GET:
        dir_get(w, req);
        break;
    case ZC_OP_PUT:
    case ZC_OP_BEGIN:
    case ZC_OP_PART:
    case ZC_OP_FINISH:
    case ZC_OP_ABORT:
    case ZC_OP_REMOVE:
    case ZC_OP_MKDIR:
    case ZC_OP_RENAME:
    case ZC_OP_SET:
        dir_write(w, req);
        break;
    default:
        zc_req_refuse(&w->src->be, req);
    }
}

/* ---- the op table ---- */

static int dir_op_probe(struct zc_backend *be, struct zc_error *e)
{
    struct dir_src *src = zc_container_of(be, struct dir_src, be);
    int r = dir_root(src);
    if (r == -ENOENT)
        return zc_error_set(e, -ENOENT, "the source directory %s does not exist", src->path);
    if (r == -ENOTDIR)
        return zc_error_set(e, -ENOTDIR, "the source %s is not a directory", src->path);
    DIR *d = NULL;
    int fd = r < 0 ? r : dir_opendir(src, "", &d);
    if (fd == -EACCES || fd == -EPERM)
        return zc_error_set(e, -EACCES, "the source directory %s is not readable by user %u",
                            src->path, (unsigned)geteuid());
    if (fd == -ENOSYS)
        return zc_error_set(e, -ENOSYS,
                            "this system has no openat2, which file:// sources need: use Linux 5.6 "
                            "or later, and allow the call in the sandbox");
    if (fd < 0)
        return zc_error_set(e, fd, "the source directory %s cannot be opened: %s", src->path,
                            zc_errtext(-fd));
    struct statfs fs;
    if (fstatfs(fd, &fs) == 0)
        src->name_most = (size_t)fs.f_namelen;
    errno = 0;
    r = readdir(d) || errno == 0 ? 0 : -errno;
    closedir(d);
    if (r < 0)
        return zc_error_set(e, r, "the source directory %s cannot be listed: %s", src->path,
                            zc_errtext(-r));
    /* Names can be read with 'r' alone; attributes need 'x'. */
    struct stat st;
    bool hidden;
    if (dir_stat_path(src, "", &st, &hidden) == 0 &&
        faccessat(dir_root(src), ".", X_OK, AT_EACCESS) < 0 && errno == EACCES)
        return zc_error_set(e, -EACCES, "the source directory %s cannot be searched by user %u",
                            src->path, (unsigned)geteuid());
    return 0;
}

static const struct zc_backend_ops dir_ops = {
    .name = "file",
    .probe = dir_op_probe,
    .name_ok = dir_name_ok,
    .submit = dir_pool_submit,
    .cancel = dir_pool_cancel,
    .promote = dir_pool_promote,
    .free = dir_pool_free,
};

int zc_dirsrc_new(const struct zc_dir_config *cfg, struct zc_backend **out, struct zc_error *err)
{
    if (cfg->path[0] != '/')
        return zc_error_set(err, -EINVAL, "a directory source needs an absolute path, not '%s'",
                            cfg->path);
    struct dir_src *src = dir_pool_new(cfg->threads ? cfg->threads : 8, dir_run);
    if (!src)
        return zc_error_set(err, -ENOMEM, "out of memory");
    /* One name for one directory, however it was written; one that does not exist is probe()'s to
     * tell. */
    src->path = realpath(cfg->path, NULL);
    if (!src->path)
        src->path = strdup(cfg->path);
    zc_autobuf struct zc_buf url = {0};
    if (src->path) {
        zc_buf_adds(&url, "file://");
        zc_buf_add_urlenc(&url, src->path, strlen(src->path), true);
        src->be.url = zc_buf_steal(&url);
    }
    src->be.ops = &dir_ops;
    src->be.stats = &src->stats;
    src->be.traits.part_size = 8 * ZC_MIB;
    src->be.traits.part_limit = src->max_threads;
    src->be.traits.writes = true;
    src->be.traits.owned = true;
    src->be.traits.directories = true;
    src->be.traits.atomic_renames = true;
    src->be.traits.version_proof = zc_inode_version_proof;
    src->be.traits.put_size_max = DIR_PUT_MOST;
    src->be.traits.write_part = DIR_WRITE_PART;
    src->be.traits.part_count_max = DIR_PARTS_MOST;
    src->be.traits.copies = true;
    if (!src->path || !src->be.url) {
        dir_pool_free(&src->be);
        return zc_error_set(err, -ENOMEM, "out of memory");
    }
    *out = &src->be;
    return 0;
}
