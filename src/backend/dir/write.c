/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Write operations of the directory backend.
 *
 * A file is written under a temporary name in its target directory, and renamed into place once it
 * is durable. So readers never see a partial file, and a crash leaves the old one. A multipart
 * upload is such a temporary file, with each part written at its offset. Unchanged parts of a large
 * file are copied from the old file, sharing blocks where the file system supports it, because
 * modifying the old file in place would affect its readers.
 *
 * A write follows a symbolic link; a removal or rename affects the link itself. A file with several
 * hard links keeps its inode: the complete temporary file is copied into it, and only in this case
 * can readers see a partial update.
 *
 * A request never ends while its worker is changing names (dir_commit), so its outcome is known. A
 * network file system can still lose a response. If it retries by itself, it may refuse the
 * operation that it has just done, which write_is_there detects. If it gives up, the removal or
 * rename is not retried (names_done), since the name may belong to another machine's file by then.
 */
#include "backend/dir/internal.h"

#include "backend/layers/layers.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>

#define WRITE_STEP (16 * ZC_MIB)  /* bytes copied per system call */
#define WRITE_LOCK_NS ZC_NS_PER_S /* an unrelated process may keep a directory locked */

/* ---- directory entries ---- */

/* A name within an open directory. The descriptor keeps a concurrent change of symbolic links from
 * redirecting the operation. */
struct place {
    int folder;
    const char *name; /* points into the path or into `real`; NULL: the place is not open */
    char *real;       /* the resolved path, if the name was a symbolic link; or NULL */
};

static void place_close(struct place *p)
{
    if (p->name)
        close(p->folder);
    free(p->real);
    *p = (struct place){0};
}
#define autoplace __attribute__((cleanup(place_close)))

static int place_open(struct dir_src *src, const char *path, struct place *out)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash ? slash + 1 : path;
    if (!*name || strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || zc_temp_is(name))
        return -EPERM;
    zc_autofree char *folder = strndup(path, slash ? (size_t)(slash - path) : 0);
    int fd = folder ? dir_open(src, folder, O_RDONLY | O_DIRECTORY) : -ENOMEM;
    if (fd < 0)
        return fd;
    *out = (struct place){.folder = fd, .name = name};
    return 0;
}

/* Like place_open, but follows a symbolic link in the last component of the path. */
static int place_open_file(struct dir_src *src, const char *path, struct place *out)
{
    struct stat st;
    char *real;
    int r = place_open(src, path, out);
    if (r < 0 || fstatat(out->folder, out->name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
        !S_ISLNK(st.st_mode))
        return r;
    place_close(out);
    r = dir_real_path(src, path, &real);
    if (r == -ENOENT || r == -EXDEV || r == -ELOOP)
        r = -EEXIST; /* the name is taken by a link that the source hides */
    if (r == 0)
        r = place_open(src, real, out);
    if (r == 0)
        out->real = real;
    else
        free(real);
    return r;
}

static int place_sync(const struct place *p)
{
    /* EINVAL means that the file system does not support syncing a directory. */
    return fsync(p->folder) < 0 && errno != EINVAL ? -errno : 0;
}

/* Gets the attributes of a path. Returns 1 if it exists, 0 if not, or negative errno. An entry that
 * the source hides gives -EEXIST, so that it is never replaced unnoticed. */
static int place_look(struct dir_src *src, const char *path, struct stat *st)
{
    bool hidden;
    int r = dir_stat_path(src, path, st, &hidden);
    if (r == -ENOENT)
        return hidden ? -EEXIST : 0;
    return r == 0 ? 1 : r;
}

/* ---- files ---- */

/* Copies one block through memory, for file systems without copy_file_range between them. Returns
 * the number of bytes or negative errno. */
static ssize_t copy_block(struct dir_worker *w, int from, loff_t *in, int to, loff_t *out, size_t n)
{
    if (!w->block && !(w->block = aligned_alloc(4096, DIR_BLOCK)))
        return -ENOMEM;
    ssize_t got = pread(from, w->block, ZC_MIN(n, DIR_BLOCK), *in);
    if (got <= 0)
        return got < 0 ? -errno : -EAGAIN; /* the source file was truncated */
    for (ssize_t done = 0; done < got;) {
        ssize_t k = pwrite(to, w->block + done, (size_t)(got - done), *out + done);
        if (k < 0 && errno != EINTR)
            return -errno;
        done += ZC_MAX(k, (ssize_t)0);
    }
    *in += got;
    *out += got;
    return got;
}

/* Copies the request's byte range from the file `from` to offset `out` of the file `fd`. */
static int write_bytes(struct dir_worker *w, const struct zc_req *req, int from, int fd, loff_t out)
{
    loff_t in = (loff_t)req->off;
    bool direct = true;
    for (uint64_t left = req->len; left > 0;) {
        int r = dir_stop(req);
        if (r < 0)
            return r;
        loff_t at = out;
        size_t most = ZC_MIN(left, (uint64_t)WRITE_STEP);
        ssize_t n = direct ? copy_file_range(from, &in, fd, &out, most, 0)
                           : copy_block(w, from, &in, fd, &out, most);
        if (n <= 0 && direct) { /* fall back to read and write, which report any real error */
            direct = false;
            continue;
        }
        if (n < 0 && n != -EINTR)
            return (int)n;
        if (n > 0) {
            sync_file_range(fd, at, n, SYNC_FILE_RANGE_WRITE); /* shortens the final fsync */
            if (!req->source)
                zc_stat_count(&w->src->stats.sent_bytes, (uint64_t)n);
            left -= (uint64_t)n;
        }
        dir_moved(w);
    }
    return 0;
}

/* Checks the request's write precondition. Returns 1 if it replaces the file described by *old, 0
 * if the path does not exist, or negative errno. */
static int write_check(struct dir_src *src, const struct zc_req *req, struct stat *old)
{
    char version[DIR_VERSION_BYTES];
    int there = place_look(src, req->path, old);
    if (there < 0)
        return there;
    if (there && S_ISDIR(old->st_mode))
        return -EISDIR;
    if (!req->version)
        return there;
    if (!*req->version)
        return there ? -EEXIST : 0;
    if (there)
        dir_version(old, version);
    return there && strcmp(version, req->version) == 0 ? 1 : -ESTALE;
}

/* Renames a file, but fails with -EEXIST if the new name exists. */
static int write_name_new(int folder, const char *name, const struct place *to)
{
    if (renameat2(folder, name, to->folder, to->name, RENAME_NOREPLACE) == 0)
        return 0;
    if (errno != EINVAL && errno != ENOSYS)
        return -errno;
    /* Network file systems lack RENAME_NOREPLACE, but link is exclusive as well. */
    if (linkat(folder, name, to->folder, to->name, 0) < 0)
        return -errno;
    unlinkat(folder, name, 0);
    return 0;
}

/* Returns true if the name refers to the inode of `file`. */
static bool write_is_there(const struct place *p, const struct stat *file)
{
    struct stat st;
    return fstatat(p->folder, p->name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
           st.st_ino == file->st_ino && st.st_dev == file->st_dev;
}

static int write_name(const struct zc_req *req, const struct place *p, const char *temp,
                      const struct stat *file)
{
    int r = 0;
    if (req->version && !*req->version)
        r = write_name_new(p->folder, temp, p);
    else if (renameat(p->folder, temp, p->folder, p->name) < 0)
        r = -errno;
    if (r == 0 || !write_is_there(p, file))
        return r;
    unlinkat(p->folder, temp, 0);
    return 0;
}

/* Preallocates a file that is about to be overwritten in place, since running out of space halfway
 * would leave a mix of old and new bytes. */
static int write_allocate(int fd, off_t size)
{
    bool full = size && fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, size) < 0 &&
                (errno == ENOSPC || errno == EDQUOT);
    return full ? -errno : 0;
}

/* Copies a complete temporary file into the existing file, which has several hard links, and
 * removes the temporary file. */
static int write_into(struct dir_worker *w, const struct place *p, const char *temp,
                      const struct stat *old, struct stat *st)
{
    struct stat now;
    loff_t in = 0, out = 0;
    ssize_t n = 1;
    zc_autoclose int from = openat(p->folder, temp, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    zc_autoclose int to =
        openat(p->folder, p->name, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (from < 0 || to < 0 || fstat(to, &now) < 0)
        return -errno;
    if (now.st_ino != old->st_ino || now.st_dev != old->st_dev)
        return -ESTALE;
    int r = write_allocate(to, st->st_size);
    if (r < 0)
        return r;
    /* The kernel clears the set-ID bits on a write only if the writer is unprivileged. */
    if (now.st_mode & (S_ISUID | S_ISGID) && fchmod(to, dir_safe_mode(now.st_mode, false)) < 0 &&
        errno != EPERM)
        return -errno;
    while (out < st->st_size && (n > 0 || n == -EINTR)) {
        size_t left = (size_t)ZC_MIN(st->st_size - out, (off_t)WRITE_STEP);
        n = copy_file_range(from, &in, to, &out, left, 0);
        if (n <= 0)
            n = copy_block(w, from, &in, to, &out, left);
        dir_moved(w);
    }
    const struct timespec ts[2] = {{.tv_nsec = UTIME_OMIT}, st->st_mtim};
    if (n < 0)
        return (int)n;
    if (ftruncate(to, st->st_size) < 0 || futimens(to, ts) < 0 || fsync(to) < 0 ||
        fstat(to, st) < 0)
        return -errno;
    unlinkat(p->folder, temp, 0);
    return 0;
}

/* Locks the directory if the file system allows it, or gives up after WRITE_LOCK_NS. */
static void place_lock(const struct place *p)
{
    int64_t until = zc_now_ns() + WRITE_LOCK_NS;
    while (flock(p->folder, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK && zc_now_ns() < until)
        usleep(200);
}

/* Reports the fingerprint of the temporary file `st` to the requester, and renames the file if the
 * write precondition still holds. No system call replaces a file conditionally, so the directory's
 * lock keeps other mounts from coming between the check and the rename. */
static int write_publish(struct dir_src *src, const struct zc_req *req, const struct place *p,
                         const char *temp, const struct stat *st)
{
    struct stat old;
    char fingerprint[DIR_VERSION_BYTES];
    dir_fingerprint(st, fingerprint);
    bool waited = req->publishing && req->publishing->fn(req->publishing, fingerprint);
    bool replaces = req->version && *req->version;
    if (replaces)
        place_lock(p);
    int r = waited || replaces ? write_check(src, req, &old) : 0;
    if (r >= 0)
        r = write_name(req, p, temp, st);
    if (replaces)
        flock(p->folder, LOCK_UN);
    return r;
}

/* Publishes a complete temporary file: sets its attributes, syncs it, and renames it into place. */
static int write_end(struct dir_worker *w, struct zc_req *req, const struct place *p, int fd,
                     const char *temp, struct stat *st)
{
    struct stat old, now;
    int r = write_check(w->src, req, &old);
    if (r < 0)
        return r;
    zc_autoclose int was = r ? dir_open(w->src, req->path, O_PATH) : -1;
    dir_attributes(&req->set, p->folder, fd, ZC_KIND_FILE, was < 0 ? NULL : &old, was);
    if (fsync(fd) < 0 || fstat(fd, st) < 0)
        return -errno;
    dir_moved(w);
    if (dir_is_detached(w->src, p->folder)) /* copying and syncing may have taken long */
        return -EREMOTE;
    int there = r = write_check(w->src, req, &old);
    if (r < 0 || (r = dir_commit(req)) < 0)
        return r;
    if (there && old.st_nlink > 1)
        return write_into(w, p, temp, &old, st);
    if ((r = write_publish(w->src, req, p, temp, st)) < 0 || (r = place_sync(p)) < 0 ||
        (r = dir_stat_now(fd, &now)) < 0)
        return r;
    /* Take only the new ctime from the rename. If another process has written the file since, the
     * returned version must not match that process's content. */
    st->st_ctim = now.st_ctim;
    return 0;
}

static int write_put(struct dir_worker *w, struct zc_req *req, struct stat *st)
{
    char temp[ZC_TEMP_BYTES];
    autoplace struct place p = {0};
    int r = place_open_file(w->src, req->path, &p);
    if (r < 0)
        return r;
    int fd = dir_temp_open(p.folder, temp);
    r = fd < 0 ? fd : write_check(w->src, req, st);
    if (r >= 0)
        r = write_bytes(w, req, req->fd, fd, 0);
    if (r == 0)
        r = write_end(w, req, &p, fd, temp, st);
    if (fd >= 0 && r < 0)
        unlinkat(p.folder, temp, 0);
    if (fd >= 0)
        close(fd);
    return r;
}

/* ---- multipart uploads ---- */

static int begin(struct dir_src *src, const struct zc_req *req, char temp[ZC_TEMP_BYTES])
{
    autoplace struct place p = {0};
    int r = place_open_file(src, req->path, &p);
    zc_autoclose int fd = r < 0 ? r : dir_temp_open(p.folder, temp);
    return fd < 0 ? fd : 0;
}

/* Opens the temporary file of an upload. The upload ID may come from a recovery record, so it is
 * checked to be a temporary name and not an arbitrary path. */
static int upload_open(struct dir_src *src, const struct zc_req *req, struct place *p)
{
    int r = zc_temp_is(req->upload) ? place_open_file(src, req->path, p) : -ENOENT;
    if (r < 0)
        return r;
    int fd = openat(p->folder, req->upload, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

static int part_write(struct dir_worker *w, const struct zc_req *req)
{
    autoplace struct place p = {0};
    struct stat st;
    zc_autoclose int source =
        req->source ? dir_open(w->src, req->source, O_RDONLY | O_NONBLOCK | O_NOCTTY) : -1;
    int r = 0;
    if (req->source)
        r = source < 0 ? -ESTALE : dir_check_version(source, req->version, &st);
    zc_autoclose int fd = r < 0 ? r : upload_open(w->src, req, &p);
    if (fd < 0)
        return fd;
    r = write_bytes(w, req, req->source ? source : req->fd, fd, (loff_t)req->off);
    return r == 0 && req->source ? dir_check_version(source, req->version, &st) : r;
}

static int finish(struct dir_worker *w, struct zc_req *req, struct stat *st)
{
    autoplace struct place p = {0};
    zc_autoclose int fd = upload_open(w->src, req, &p);
    if (fd < 0)
        return fd;
    /* Parts beyond the final size may have been uploaded before the file was truncated. */
    return ftruncate(fd, (off_t)req->size) < 0 ? -errno
                                               : write_end(w, req, &p, fd, req->upload, st);
}

static int abort_upload(struct dir_src *src, const struct zc_req *req)
{
    autoplace struct place p = {0};
    int fd = upload_open(src, req, &p);
    if (fd < 0)
        return fd == -ENOENT ? 0 : fd;
    close(fd);
    return unlinkat(p.folder, req->upload, 0) < 0 ? -errno : 0;
}

/* ---- names ---- */

/* See zc_result.same. */
static bool write_is_same(const struct zc_req *req, const struct stat *st)
{
    char version[DIR_VERSION_BYTES];
    dir_version(st, version);
    return req->version && strcmp(version, req->version) == 0;
}

/* Maps the error of a removal or rename to one that the retry layer does not retry. */
static int names_done(int r)
{
    return zc_error_is_retryable(r) || r == -EINTR ? -EIO : r;
}

/* Checks the precondition of a REMOVE, if it has one. Returns -ESTALE for another version. */
static int remove_check(struct dir_src *src, const struct zc_req *req)
{
    struct stat st;
    bool any = req->kind == ZC_KIND_DIR || !req->version || req->overwrite_until_ns;
    int there = any ? 0 : place_look(src, req->path, &st);
    if (there <= 0)
        return there;
    return write_is_same(req, &st) ? 0 : -ESTALE;
}

static int write_remove(struct dir_src *src, struct zc_req *req)
{
    bool dir = req->kind == ZC_KIND_DIR;
    autoplace struct place p = {0};
    int r = place_open(src, req->path, &p);
    if (r < 0)
        return r == -ENOENT ? 0 : r;
    r = remove_check(src, req);
    if (r == 0)
        r = dir_commit(req);
    if (r == 0 && unlinkat(p.folder, p.name, dir ? AT_REMOVEDIR : 0) < 0)
        r = names_done(-errno);
    /* ENOTDIR means that the name is a symbolic link to a directory. */
    if (dir && (r == -ENOTEMPTY || r == -ENOTDIR) && dir_temp_clear(src, req->path))
        r = unlinkat(p.folder, p.name, r == -ENOTDIR ? 0 : AT_REMOVEDIR) < 0 ? -errno : 0;
    return r == -ENOENT ? 0 : r;
}

static int write_mkdir(struct dir_src *src, struct zc_req *req)
{
    autoplace struct place p = {0};
    struct stat st;
    int r = place_open(src, req->path, &p);
    if (r < 0)
        return r;
    r = dir_commit(req);
    if (r == 0 && mkdirat(p.folder, p.name, 0755) < 0)
        r = -errno;
    zc_autoclose int fd =
        r < 0 ? r : openat(p.folder, p.name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0)
        dir_attributes(&req->set, p.folder, fd, ZC_KIND_DIR, NULL, -1);
    bool exclusive = req->version && !*req->version;
    if (r == -EEXIST && !exclusive && place_look(src, req->path, &st) == 1 && S_ISDIR(st.st_mode))
        r = 0;
    return r;
}

/* Checks that a rename is allowed. A symbolic link cannot move to another directory (-EXDEV),
 * because a relative target would then refer to another file. */
static int rename_check(struct dir_src *src, const struct zc_req *req, const struct place *from,
                        const struct place *to)
{
    struct stat st, a, b;
    int r = place_look(src, req->to, &st);
    if (r < 0 || (r > 0 && req->no_replace))
        return r < 0 ? r : -EEXIST;
    if (fstatat(from->folder, from->name, &st, AT_SYMLINK_NOFOLLOW) < 0 ||
        fstat(from->folder, &a) < 0 || fstat(to->folder, &b) < 0)
        return -errno;
    bool moves = a.st_dev != b.st_dev || a.st_ino != b.st_ino;
    return S_ISLNK(st.st_mode) && moves ? -EXDEV : 0;
}

static int write_rename(struct dir_src *src, struct zc_req *req, struct stat *st)
{
    bool hidden, known;
    autoplace struct place from = {0}, to = {0};
    int r = place_open(src, req->path, &from);
    if (r < 0 || (r = place_open(src, req->to, &to)) < 0)
        return r;
    r = rename_check(src, req, &from, &to);
    bool there = r == -EEXIST;
    if (r == 0)
        r = dir_commit(req);
    known = r == 0 && dir_stat_path(src, req->path, st, &hidden) == 0;
    req->result.same = known && write_is_same(req, st);
    if (r == 0 && req->no_replace)
        r = names_done(write_name_new(from.folder, from.name, &to));
    else if (r == 0 && renameat(from.folder, from.name, to.folder, to.name) < 0)
        r = names_done(-errno);
    if ((r == -ENOENT || (r == -EEXIST && !there)) && known && write_is_there(&to, st))
        r = r == -EEXIST && unlinkat(from.folder, from.name, 0) < 0 ? names_done(-errno) : 0;
    if (r == 0)
        r = names_done(place_sync(&to));
    if (r == 0)
        r = names_done(place_sync(&from));
    return r < 0 ? r : names_done(dir_stat_path(src, req->to, st, &hidden));
}

/* ---- attributes ---- */

static int write_set(struct dir_src *src, struct zc_req *req, struct stat *st)
{
    const struct zc_set *set = &req->set;
    bool hidden;
    int r = dir_stat_path(src, req->path, st, &hidden);
    zc_autoclose int fd = r < 0 ? r : dir_open(src, req->path, O_PATH);
    if (fd < 0 || (r = dir_commit(req)) < 0)
        return fd < 0 ? fd : r;
    req->result.same = write_is_same(req, st);
    uid_t uid = set->uid_set ? set->uid : (uid_t)-1;
    gid_t gid = set->gid_set ? set->gid : (gid_t)-1;
    /* Ignore an owner that this process may not set, as stores without owners do. */
    if ((set->uid_set || set->gid_set) && fchownat(fd, "", uid, gid, AT_EMPTY_PATH) < 0 &&
        errno != EPERM)
        return -errno;
    struct stat now; /* of the descriptor, since the path may lead to another entry by now */
    if (fstat(fd, &now) < 0)
        return -errno;
    mode_t mode = dir_safe_mode(set->mode, S_ISDIR(now.st_mode));
    char self[40];
    struct timespec ts[2];
    /* fchmod does not accept an O_PATH descriptor */
    snprintf(self, sizeof(self), "/proc/self/fd/%d", fd);
    dir_times(set->mtime_ns, ts);
    if ((set->mode_set && chmod(self, mode) < 0) ||
        (set->mtime_set && utimensat(AT_FDCWD, self, ts, 0) < 0) || fstat(fd, st) < 0)
        return -errno;
    return 0;
}

/* ---- the operations ---- */

void dir_write(struct dir_worker *w, struct zc_req *req)
{
    struct dir_src *src = w->src;
    struct stat st = {0};
    char version[DIR_VERSION_BYTES], temp[ZC_TEMP_BYTES] = "";
    int r = 0;
    zc_stat_count(&src->stats.puts, 1);
    if (req->op == ZC_OP_REMOVE || req->op == ZC_OP_ABORT)
        zc_stat_count(&src->stats.removes, 1);
    atomic_store(&src->written, true);
    switch (req->op) {
    case ZC_OP_PUT:
        r = write_put(w, req, &st);
        break;
    case ZC_OP_BEGIN:
        r = begin(src, req, temp);
        break;
    case ZC_OP_PART:
        r = part_write(w, req);
        break;
    case ZC_OP_FINISH:
        r = finish(w, req, &st);
        break;
    case ZC_OP_ABORT:
        r = abort_upload(src, req);
        break;
    case ZC_OP_REMOVE:
        r = write_remove(src, req);
        break;
    case ZC_OP_MKDIR:
        r = write_mkdir(src, req);
        break;
    case ZC_OP_RENAME:
        r = write_rename(src, req, &st);
        break;
    default:
        r = write_set(src, req, &st);
    }
    if (r == -EXDEV && req->op == ZC_OP_RENAME) {
        r = zc_error_set(&req->err, r, "%s/%s cannot be moved to another file system or directory",
                         src->path, req->path);
    } else if (r < 0) {
        r = dir_fail(src, &req->err, req->path, r);
    } else {
        dir_version(&st, version);
        dir_attr(&st, version, &req->result.attr);
        req->result.text = temp;
    }
    req->done(req, r);
}
