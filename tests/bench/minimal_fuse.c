/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A minimal FUSE server, which shows what the kernel's FUSE path costs without any work of zcache.
 *
 *     minimal_fuse FILE DIRECTORY
 *
 * It mounts DIRECTORY, in which every name refers to FILE, and serves reads through the page cache
 * until it is unmounted. It speaks the kernel's protocol directly, and needs root.
 */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#define THREADS 4
#define PAGE 4096
#define REQUEST_PAGES 128
#define PIPE_BYTES (2 * REQUEST_PAGES * PAGE)
#define FILE_NODE 2
#define TIMEOUT_S 3600

static int device, file;
static off_t file_size;

static void reply(const struct fuse_in_header *in, int error, void *body, size_t len)
{
    struct fuse_out_header out = {
        .len = (uint32_t)(sizeof(out) + len), .error = -error, .unique = in->unique};
    const struct iovec iov[] = {{&out, sizeof(out)}, {body, len}};
    if (writev(device, iov, 2) < 0 && errno != ENOENT) /* ENOENT: the request was aborted */
        err(1, "reply");
}

/* Copies a single page, and splices longer ranges, as zcache does. */
static void reply_read(const struct fuse_in_header *in, const struct fuse_read_in *request,
                       const int pipe_fds[2])
{
    off_t off = (off_t)request->offset;
    size_t len = off + request->size <= file_size ? request->size : (size_t)(file_size - off);
    if (len <= PAGE) {
        char page[PAGE];
        if (pread(file, page, len, off) != (ssize_t)len)
            err(1, "pread");
        reply(in, 0, page, len);
        return;
    }
    struct fuse_out_header out = {.len = (uint32_t)(sizeof(out) + len), .unique = in->unique};
    if (write(pipe_fds[1], &out, sizeof(out)) < 0)
        err(1, "write");
    while (len) {
        ssize_t n = splice(file, &off, pipe_fds[1], NULL, len, 0);
        if (n <= 0)
            err(1, "splice from the file");
        len -= (size_t)n;
    }
    if (splice(pipe_fds[0], NULL, device, NULL, out.len, 0) < 0)
        err(1, "splice to the device");
}

static struct fuse_attr attr_of(uint64_t node)
{
    return (struct fuse_attr){.ino = node,
                              .size = (uint64_t)file_size,
                              .mode = node == FILE_NODE ? S_IFREG | 0444 : S_IFDIR | 0555,
                              .nlink = 1};
}

static void answer(const struct fuse_in_header *in, const int pipe_fds[2])
{
    if (in->opcode == FUSE_READ) {
        reply_read(in, (const void *)(in + 1), pipe_fds);
    } else if (in->opcode == FUSE_INIT) {
        struct fuse_init_out out = {.major = FUSE_KERNEL_VERSION,
                                    .minor = 31,
                                    .max_readahead = REQUEST_PAGES * PAGE,
                                    .flags = FUSE_ASYNC_READ | FUSE_MAX_PAGES,
                                    .max_write = PAGE,
                                    .max_pages = REQUEST_PAGES};
        reply(in, 0, &out, sizeof(out));
    } else if (in->opcode == FUSE_LOOKUP) {
        struct fuse_entry_out out = {.nodeid = FILE_NODE,
                                     .entry_valid = TIMEOUT_S,
                                     .attr_valid = TIMEOUT_S,
                                     .attr = attr_of(FILE_NODE)};
        reply(in, 0, &out, sizeof(out));
    } else if (in->opcode == FUSE_GETATTR) {
        struct fuse_attr_out out = {.attr_valid = TIMEOUT_S, .attr = attr_of(in->nodeid)};
        reply(in, 0, &out, sizeof(out));
    } else if (in->opcode == FUSE_OPEN) {
        struct fuse_open_out out = {.open_flags = FOPEN_KEEP_CACHE};
        reply(in, 0, &out, sizeof(out));
    } else if (in->opcode != FUSE_FORGET && in->opcode != FUSE_BATCH_FORGET) {
        reply(in, ENOSYS, NULL, 0);
    }
}

static void *serve(void *unused)
{
    struct fuse_in_header request[FUSE_MIN_READ_BUFFER / sizeof(struct fuse_in_header) + 1];
    int pipe_fds[2];
    if (pipe2(pipe_fds, O_CLOEXEC) < 0 || fcntl(pipe_fds[1], F_SETPIPE_SZ, PIPE_BYTES) < 0)
        err(1, "pipe");
    for (;;) {
        if (read(device, request, sizeof(request)) > 0)
            answer(request, pipe_fds);
        else if (errno == ENODEV || errno == ECONNABORTED) /* unmounted */
            return NULL;
        else
            err(1, "read");
    }
}

int main(int argc, char **argv)
{
    if (argc != 3)
        errx(2, "usage: minimal_fuse FILE DIRECTORY");
    file = open(argv[1], O_RDONLY | O_CLOEXEC);
    if (file < 0)
        err(1, "%s", argv[1]);
    file_size = lseek(file, 0, SEEK_END);
    device = open("/dev/fuse", O_RDWR | O_CLOEXEC);
    char options[64];
    snprintf(options, sizeof(options), "fd=%d,rootmode=40000,user_id=0,group_id=0", device);
    if (device < 0 || mount("minimal", argv[2], "fuse", MS_RDONLY, options) < 0)
        err(1, "cannot mount %s", argv[2]);
    for (int i = 1; i < THREADS; i++) {
        pthread_t thread;
        if (pthread_create(&thread, NULL, serve, NULL) != 0)
            errx(1, "cannot start a thread");
    }
    serve(NULL);
    return 0;
}
