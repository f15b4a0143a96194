/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Local multipart uploads, for sources that are local directories or HDFS.
 *
 * These stores accept a part only together with its file offset, which S3 clients do not send. So
 * the parts are kept in the cache directory, and count against the cache's size, until the client
 * completes the upload. They are then joined, uploaded as one file, and promoted to the cache.
 *
 *   CACHE/uploads/MARK/about    the bucket and the key, one line each, then the object's headers
 *   CACHE/uploads/MARK/00007    a part
 *   CACHE/uploads/MARK/new      a part that is still being stored
 *   CACHE/uploads/MARK/order    the list of parts, once joining has started
 *   CACHE/uploads/MARK/whole    the joined file
 *
 * These files are an upload's entire state, so it survives a daemon upgrade. It is removed at
 * unmount, or a week after its last part.
 *
 * Each part is deleted as soon as it is joined, so that its data does not occupy space twice. If
 * the store rejects the file, the client can retry with the same list.
 *
 * Locks: each request that changes an upload holds flock(2) on the upload's directory.
 */
#include "gateway/s3/local_multipart.h"

#include "base/path.h"
#include "data/cache/cache.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>

#define PARTS_NAME_BYTES 16
#define PARTS_TEXT_MAX (2 * ZC_MIB)
#define PARTS_EXPIRY_NS (7 * 86400 * ZC_NS_PER_S)

/* ---- files ---- */

void parts_each(int dir, bool (*fn)(void *arg, int dir, const char *name), void *arg)
{
    int copy = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *d = copy < 0 ? NULL : fdopendir(copy);
    const struct dirent *e;
    if (!d) {
        if (copy >= 0)
            close(copy);
        return;
    }
    while ((e = readdir(d)))
        if (e->d_name[0] != '.' && !fn(arg, dir, e->d_name))
            break;
    closedir(d);
}

/* Does this file of an upload count against the cache's size? */
static bool parts_is_data(const char *name)
{
    return strcmp(name, "about") != 0 && strcmp(name, "order") != 0;
}

static int parts_write(int dir, const char *name, const char *text)
{
    size_t n = strlen(text);
    zc_autoclose int fd = openat(dir, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    return write(fd, text, n) == (ssize_t)n ? 0 : -ENOSPC;
}

char *parts_read(int dir, const char *name)
{
    struct stat st;
    zc_autoclose int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0 || st.st_size > (off_t)PARTS_TEXT_MAX)
        return NULL;
    char *text = calloc(1, (size_t)st.st_size + 1);
    if (text && read(fd, text, (size_t)st.st_size) != st.st_size)
        free(zc_steal_ptr(&text));
    return text;
}

/* Copies a range with copy_file_range(2), which shares the blocks on file systems that support
 * it. */
static int parts_copy(int from, uint64_t off, uint64_t len, int to, uint64_t at)
{
    off_t in = (off_t)off, out = (off_t)at;
    while (len) {
        ssize_t n = copy_file_range(from, &in, to, &out, len, 0);
        if (n <= 0)
            return n < 0 && errno != ENOSPC ? -errno : -EAGAIN;
        len -= (uint64_t)n;
    }
    return 0;
}

static void parts_drop(struct zc_gateway *g, int dir, const char *name)
{
    struct stat st;
    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && unlinkat(dir, name, 0) == 0 &&
        parts_is_data(name))
        zc_cache_release_external(g->cfg.cache, gateway_disk_size((uint64_t)st.st_size));
}

/* ---- an upload ---- */

int parts_root(struct zc_gateway *g)
{
    zc_autoclose int spool = open(g->cfg.spool, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (mkdirat(spool, ZC_UPLOADS_DIR, 0700) < 0 && errno != EEXIST)
        return -errno;
    int fd = openat(spool, ZC_UPLOADS_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

static bool parts_is_of(struct gateway_req *r, int dir, const char *key)
{
    zc_autofree char *about = parts_read(dir, "about");
    size_t n = strlen(r->bucket), m = strlen(key);
    return about && strncmp(about, r->bucket, n) == 0 && about[n] == '\n' &&
           strncmp(about + n + 1, key, m) == 0 && about[n + 1 + m] == '\n';
}

int parts_open(struct gateway_req *r, int root, const struct zc_req *req)
{
    const char *mark = req->upload + 1;
    struct stat st;
    if (strlen(mark) != ZC_MARK_BYTES - 1 || strspn(mark, "0123456789abcdef-") != strlen(mark))
        return -ENOENT;
    int dir = openat(root, mark, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0)
        return -errno;
    if (flock(dir, LOCK_EX) == 0 && fstat(dir, &st) == 0 && st.st_nlink > 0 &&
        parts_is_of(r, dir, req->path))
        return dir;
    close(dir);
    return -ENOENT;
}

static bool parts_remove_file(void *arg, int dir, const char *name)
{
    parts_drop(arg, dir, name);
    return true;
}

static void parts_remove(struct zc_gateway *g, int root, int dir, const char *mark)
{
    parts_each(dir, parts_remove_file, g);
    unlinkat(root, mark, AT_REMOVEDIR);
}

static int parts_begin(struct gateway_req *r, int root, const struct zc_req *req,
                       struct gateway_store_result *out)
{
    zc_autobuf struct zc_buf about = {0};
    zc_buf_addf(&about, "%s\n%s\n%s", r->bucket, req->path, req->headers ? req->headers : "");
    if (about.failed || mkdirat(root, req->mark, 0700) < 0)
        return about.failed ? -ENOMEM : -errno;
    zc_autoclose int dir = openat(root, req->mark, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int e = dir < 0 ? -errno : parts_write(dir, "about", about.p);
    if (e < 0) {
        parts_remove(r->g, root, dir, req->mark);
        return e;
    }
    zc_worker_post(&r->g->worker, &r->g->sweep, zc_now_ns() + PARTS_EXPIRY_NS);
    snprintf(out->text, sizeof(out->text), "%c%s", GATEWAY_LOCAL_UPLOAD, req->mark);
    return 0;
}

/* ---- a part ---- */

/* Derives a part's ETag from its inode number and modification time. It says nothing about the
 * content, but changes when the part is uploaded again. */
void parts_etag(const struct stat *st, char out[GATEWAY_PART_BYTES])
{
    snprintf(out, GATEWAY_PART_BYTES, "\"%08llx%016llx\"", (unsigned long long)st->st_ino,
             (unsigned long long)st->st_mtim.tv_sec * ZC_NS_PER_S +
                 (unsigned long)st->st_mtim.tv_nsec);
}

/* Stores a part's data under `name`. The request body's own file is linked; any other file is
 * copied. */
static int parts_store(struct gateway_req *r, int dir, const struct zc_req *req, const char *name)
{
    char from[40];
    bool own = gateway_body_disown(r, req->fd);
    uint64_t space = gateway_disk_size(req->len);
    snprintf(from, sizeof(from), "/proc/self/fd/%d", req->fd);
    if (own && linkat(AT_FDCWD, from, dir, name, AT_SYMLINK_FOLLOW) == 0)
        return 0;
    if (!own && zc_cache_reserve_external(r->g->cfg.cache, space) < 0)
        return -EAGAIN;
    zc_autoclose int to = openat(dir, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    int e = to < 0 ? -errno : parts_copy(req->fd, req->off, req->len, to, 0);
    if (e < 0) {
        unlinkat(dir, name, 0);
        zc_cache_release_external(r->g->cfg.cache, space);
    }
    return e;
}

static int parts_put(struct gateway_req *r, int dir, const struct zc_req *req,
                     struct gateway_store_result *out)
{
    static const char fresh[] = "new";
    char name[PARTS_NAME_BYTES], etag[GATEWAY_PART_BYTES];
    struct stat st;
    if (faccessat(dir, "order", F_OK, 0) == 0)
        /* Joining has started, and a late retry of a part would be appended twice. */
        return -ENOENT;
    parts_drop(r->g, dir, fresh);
    int e = parts_store(r, dir, req, fresh);
    if (e < 0)
        return e;
    snprintf(name, sizeof(name), "%05u", req->part + 1);
    parts_drop(r->g, dir, name);
    if (renameat(dir, fresh, dir, name) < 0 || fstatat(dir, name, &st, 0) < 0)
        return -errno;
    parts_etag(&st, etag);
    snprintf(out->text, sizeof(out->text), "%s", etag);
    return 0;
}

/* ---- completion ---- */

/* Parses one line of zc_req.parts: `"etag"` or `#7 "etag"`. *number is the previous part's number
 * on entry, and this part's on return. Returns the next line, or NULL if there was no line to
 * parse. */
static const char *parts_line(const char *line, unsigned *number, char name[PARTS_NAME_BYTES],
                              const char **etag)
{
    const char *end = strchr(line, '\n');
    if (!end)
        return NULL;
    *number += 1;
    if (*line == '#') {
        *number = (unsigned)strtoul(line + 1, NULL, 10);
        line = strchr(line, ' ') + 1;
    }
    *etag = line;
    snprintf(name, PARTS_NAME_BYTES, "%05u", *number);
    return end + 1;
}

/* Does every listed part exist with the listed ETag? */
static bool parts_match(int dir, const char *list)
{
    char name[PARTS_NAME_BYTES], own[GATEWAY_PART_BYTES];
    const char *etag;
    struct stat st;
    for (unsigned n = 0; (list = parts_line(list, &n, name, &etag));) {
        if (fstatat(dir, name, &st, 0) < 0)
            return false;
        parts_etag(&st, own);
        if (strncmp(etag, own, strlen(own)) != 0)
            return false;
    }
    return true;
}

/* Records the list of parts and starts joining them, or accepts a retry with the same list. Returns
 * -EIO if the list does not match. */
static int parts_start_join(int dir, const char *list)
{
    char name[PARTS_NAME_BYTES];
    const char *etag;
    unsigned n = 0;
    zc_autofree char *before = parts_read(dir, "order");
    if (before)
        return strcmp(before, list) == 0 ? 0 : -EIO;
    if (!parts_line(list, &n, name, &etag) || !parts_match(dir, list))
        return -EIO;
    int e = parts_write(dir, "order", list);
    if (e == 0 && renameat(dir, name, dir, "whole") < 0)
        e = -errno;
    if (e < 0)
        unlinkat(dir, "order", 0);
    return e;
}

static int parts_join_one(struct zc_gateway *g, int dir, const char *name, int whole,
                          uint64_t *size)
{
    struct stat st;
    zc_autoclose int part = openat(dir, name, O_RDONLY | O_CLOEXEC);
    if (part < 0)
        return errno == ENOENT ? 0 : -errno; /* A missing part has already been joined. */
    if (fstat(part, &st) < 0)
        return -errno;
    uint64_t len = (uint64_t)st.st_size;
    zc_cache_fence_file(g->cfg.cache, whole, *size + len);
    int e = parts_copy(part, 0, len, whole, *size);
    if (e < 0)
        return ftruncate(whole, (off_t)*size) < 0 ? -errno : e;
    unlinkat(dir, name, 0);
    zc_cache_release_external(g->cfg.cache, gateway_disk_size(*size) + gateway_disk_size(len) -
                                                gateway_disk_size(*size + len));
    *size += len;
    return 0;
}

static int parts_join(struct zc_gateway *g, int dir, const char *list, int *fd, uint64_t *size)
{
    char name[PARTS_NAME_BYTES];
    const char *etag;
    struct stat st;
    int e = parts_start_join(dir, list);
    if (e < 0)
        return e;
    *fd = openat(dir, "whole", O_RDWR | O_CLOEXEC);
    if (*fd < 0 || fstat(*fd, &st) < 0)
        return -errno;
    *size = (uint64_t)st.st_size;
    for (unsigned n = 0; e == 0 && (list = parts_line(list, &n, name, &etag));)
        e = parts_join_one(g, dir, name, *fd, size);
    return e;
}

static int parts_finish(struct gateway_req *r, int root, int dir, const struct zc_req *req,
                        struct gateway_store_result *out)
{
    struct zc_gateway *g = r->g;
    zc_autoclose int fd = -1;
    zc_autofree char *about = parts_read(dir, "about");
    struct zc_req put = {.op = ZC_OP_PUT, .path = req->path, .version = req->version};
    int e = parts_join(g, dir, req->parts, &fd, &put.len);
    if (e < 0)
        return e;
    put.fd = fd;
    strcpy(put.mark, req->mark);
    gateway_set_time(about, &put.set);
    e = gateway_store_request(r, &put, out);
    if (e < 0)
        return e;
    const struct zc_uploaded_file file = {fd, g->cfg.spool, gateway_disk_size(put.len)};
    if (zc_vfs_cache_upload(g->cfg.vfs, r->node, req->path, &out->of, &file) == 0)
        unlinkat(dir, "whole", 0); /* The cache has taken over the file's space. */
    parts_remove(g, root, dir, req->upload + 1);
    return 0;
}

static int parts_send(struct gateway_req *r, const struct zc_req *req,
                      struct gateway_store_result *out)
{
    zc_autoclose int root = parts_root(r->g);
    if (root < 0 || req->op == ZC_OP_BEGIN)
        return root < 0 ? root : parts_begin(r, root, req, out);
    if (req->op == ZC_OP_PART && req->source)
        return -ENOTSUP;
    zc_autoclose int dir = parts_open(r, root, req);
    if (dir < 0)
        return dir;
    if (req->op == ZC_OP_PART)
        return parts_put(r, dir, req, out);
    if (req->op == ZC_OP_FINISH)
        return parts_finish(r, root, dir, req, out);
    parts_remove(r->g, root, dir, req->upload + 1);
    return 0;
}

int gateway_parts_send(struct gateway_req *r, const struct zc_req *req,
                       struct gateway_store_result *out)
{
    bool begins = req->op == ZC_OP_BEGIN;
    int e = begins || *req->upload != GATEWAY_LOCAL_UPLOAD ? gateway_store_request(r, req, out)
                                                           : -ENOTSUP;
    return e == -ENOTSUP && (begins || *req->upload == GATEWAY_LOCAL_UPLOAD)
               ? parts_send(r, req, out)
               : e;
}

/* ---- expiry, startup and shutdown ---- */

struct parts_sweep {
    struct zc_gateway *g;
    int64_t before_ns; /* Uploads whose last part is older than this are removed. */
    int64_t oldest_ns; /* The earliest last-part time among the remaining uploads. */
};

static bool parts_sweep_one(void *arg, int root, const char *mark)
{
    struct parts_sweep *s = arg;
    struct stat st;
    zc_autoclose int dir = openat(root, mark, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0 || flock(dir, LOCK_EX | LOCK_NB) < 0 || fstat(dir, &st) < 0)
        return true;
    int64_t last_ns = st.st_mtim.tv_sec * ZC_NS_PER_S;
    if (last_ns < s->before_ns)
        parts_remove(s->g, root, dir, mark);
    else
        s->oldest_ns = ZC_MIN(s->oldest_ns, last_ns);
    return true;
}

static int64_t parts_sweep(struct zc_gateway *g, int64_t before_ns)
{
    struct parts_sweep s = {g, before_ns, INT64_MAX};
    zc_autoclose int root = g->cfg.spool ? parts_root(g) : -1;
    if (root >= 0)
        parts_each(root, parts_sweep_one, &s);
    return s.oldest_ns;
}

void gateway_parts_sweep(struct zc_job *job, bool ending)
{
    struct zc_gateway *g = zc_container_of(job, struct zc_gateway, sweep);
    int64_t now = zc_wall_ns(), oldest = ending ? INT64_MAX : parts_sweep(g, now - PARTS_EXPIRY_NS);
    if (oldest != INT64_MAX)
        zc_worker_post(&g->worker, job, zc_now_ns() + oldest + PARTS_EXPIRY_NS - now);
}

static bool parts_reserve_file(void *arg, int dir, const char *name)
{
    struct zc_gateway *g = arg;
    struct stat st;
    if (parts_is_data(name) && fstatat(dir, name, &st, 0) == 0 &&
        zc_cache_reserve_external(g->cfg.cache, gateway_disk_size((uint64_t)st.st_size)) < 0)
        unlinkat(dir, name, 0); /* The client gets InvalidPart when it completes the upload. */
    return true;
}

static bool parts_reserve_upload(void *arg, int root, const char *mark)
{
    zc_autoclose int dir = openat(root, mark, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir >= 0)
        parts_each(dir, parts_reserve_file, arg);
    return true;
}

void gateway_parts_start(struct zc_gateway *g)
{
    zc_autoclose int root = g->cfg.spool ? parts_root(g) : -1;
    if (root < 0)
        return;
    parts_each(root, parts_reserve_upload, g);
    zc_worker_post(&g->worker, &g->sweep, 0);
}

void gateway_parts_end(struct zc_gateway *g)
{
    parts_sweep(g, INT64_MAX);
    zc_autoclose int spool =
        g->cfg.spool ? open(g->cfg.spool, O_PATH | O_DIRECTORY | O_CLOEXEC) : -1;
    if (spool >= 0)
        unlinkat(spool, ZC_UPLOADS_DIR, AT_REMOVEDIR);
}
