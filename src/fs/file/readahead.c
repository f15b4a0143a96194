/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-ahead of backing files from the cache disk: of small ones at open, and of large ones during
 * a scan with direct I/O.
 *
 * A process that opens a file through the daemon sleeps meanwhile, and may then have to wait for a
 * CPU behind other readers before it can issue its first read. A process that reads a local disk
 * issues that read immediately. The daemon therefore starts the disk read before it replies to the
 * open, so that the two waits overlap. Files larger than READAHEAD_MAX_SIZE gain little, and their
 * readers may need only a part.
 *
 * readahead(2) on pages that are already cached costs more than checking for them with
 * cachestat(2), which Linux 6.5 introduced.
 *
 * A direct reader has one request in flight, so it waits for whatever the daemon does before a
 * reply, including the kernel's read-ahead of the backing file. The thread that has replied
 * therefore reads the backing file SCAN_LEAD ahead, while another thread serves the next request.
 * Concurrent readers overlap their waits already, and would only be slowed down by this. A direct
 * read of another handle therefore restarts the run that makes a scan.
 */
#include "fs/file/internal.h"

#include <fcntl.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <unistd.h>

#define READAHEAD_MAX_SIZE (512 * ZC_KIB)
#define SCAN_LEAD (4 * ZC_MIB)
/* A shorter run may be one record. This keeps unused read-ahead below the bytes that were read. */
#define SCAN_MIN_RUN (2 * SCAN_LEAD)

/* Older headers lack this system call number. It is the same on all architectures that use the
 * common numbering. */
#if !defined(SYS_cachestat) && (defined(__x86_64__) || defined(__aarch64__) || defined(__riscv))
#define SYS_cachestat 451
#endif

#ifdef SYS_cachestat
struct pages_range { /* struct cachestat_range of linux/mman.h */
    uint64_t off, len;
};
struct pages_counts { /* struct cachestat */
    uint64_t cached, dirty, writeback, evicted, recently_evicted;
};
#endif

static bool pages_are_cached(int fd, uint64_t size)
{
#ifdef SYS_cachestat
    uint64_t page = (uint64_t)sysconf(_SC_PAGESIZE);
    struct pages_range range = {.len = size};
    struct pages_counts counts;
    return syscall(SYS_cachestat, fd, &range, &counts, 0) == 0 &&
           counts.cached >= (size + page - 1) / page;
#else
    return false;
#endif
}

void backing_readahead(int fd, uint64_t size)
{
    if (fd >= 0 && size > 0 && size <= READAHEAD_MAX_SIZE && !pages_are_cached(fd, size))
        readahead(fd, 0, size); /* only a hint; the application's own read reports any error */
}

void backing_readahead_of_scan(const struct handle *h, uint64_t off, size_t len, uint64_t run)
{
    int fd = zc_object_fd(h->o);
    off_t ahead = (off_t)(off + SCAN_LEAD);
    if (fd < 0 || h->fs->dev_null < 0 || run < SCAN_MIN_RUN)
        return;
    if (run - SCAN_MIN_RUN < len) /* once for each scan; doubles the kernel's window */
        posix_fadvise(fd, 0, 0, POSIX_FADV_SEQUENTIAL);
    /* This copies nothing. readahead(2) would fill the page cache with single pages instead of large
     * folios, which takes several times as long. */
    sendfile(h->fs->dev_null, fd, &ahead, len);
}
