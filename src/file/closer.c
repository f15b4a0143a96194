/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whose close(2) sends a file. A program that writes a checkpoint may start helpers, or end workers, that
 * have inherited the open file, and a shell has its output in several descriptors: the kernel reports the
 * close of each. The store gets the file when neither the process that closes it nor the one that opened it
 * has another descriptor that may write it. So `command > file` changes the file once, when the command has
 * ended.
 */
#include "file/internal.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The number behind `key` in a file of /proc; false: there is none. */
static bool closer_field(const char *name, const char *key, int base, uint64_t *out)
{
    char text[4096];
    zc_autoclose int fd = open(name, O_RDONLY | O_CLOEXEC);
    ssize_t n = fd < 0 ? -1 : read(fd, text, sizeof(text) - 1);
    if (n <= 0)
        return false;
    text[n] = '\0';
    const char *at = strstr(text, key);
    if (!at)
        return false;
    *out = strtoull(at + strlen(key), NULL, base);
    return true;
}

static bool closer_is_in(pid_t thread, pid_t process)
{
    char name[60];
    snprintf(name, sizeof(name), "/proc/%d/task/%d", process, thread);
    return process && access(name, F_OK) == 0;
}

/* The first thread has its process's number, and only for that one a pidfd can be had. */
static bool closer_is_first(pid_t thread)
{
    zc_autoclose int fd = (int)syscall(SYS_pidfd_open, thread, 0);
    return fd >= 0;
}

/* A thread and its process, for a second or two: then the number may be another thread's. Linux has
   numbers of 22 bits. */
static uint64_t closer_pack(int64_t second, pid_t thread, pid_t process)
{
    return (uint64_t)second << 44 | (uint64_t)thread << 22 | (uint64_t)process;
}

/* Its process, if that was looked up a moment ago; else 0. */
static pid_t closer_known(struct zc_files *fs, pid_t thread, int64_t second)
{
    uint64_t is = atomic_load_explicit(&fs->closers[thread % FILE_CLOSERS], memory_order_relaxed);
    pid_t process = (pid_t)(is & 0x3fffff);
    return process && (is == closer_pack(second, thread, process) ||
                       is == closer_pack(second - 1, thread, process))
               ? process
               : 0;
}

static pid_t closer_look(struct zc_files *fs, pid_t thread)
{
    char name[40];
    uint64_t id = (uint64_t)thread;
    /* Many threads of one program may write, and a status takes ten times as long as this. */
    pid_t last = atomic_load_explicit(&fs->writer, memory_order_relaxed);
    if (closer_is_in(thread, last))
        return last;
    snprintf(name, sizeof(name), "/proc/%d/status", thread);
    if (!closer_is_first(thread) && !closer_field(name, "\nTgid:", 10, &id))
        return 0;
    atomic_store_explicit(&fs->writer, (pid_t)id, memory_order_relaxed);
    return (pid_t)id;
}

pid_t closer_process(struct zc_files *fs, pid_t thread)
{
    int64_t second = zc_now_ns() / ZC_NS_PER_S;
    if (thread <= 0)
        return 0;
    pid_t process = closer_known(fs, thread, second);
    if (!process && (process = closer_look(fs, thread)) > 0)
        atomic_store_explicit(&fs->closers[thread % FILE_CLOSERS],
                              closer_pack(second, thread, process), memory_order_relaxed);
    return process;
}

/* The folder's owner is the process's effective user. To read that from `status` takes the kernel several
   times as long, and each open waits for it. */
uint32_t closer_user(pid_t thread)
{
    char name[40];
    struct stat st;
    snprintf(name, sizeof(name), "/proc/%d", thread);
    return thread > 0 && stat(name, &st) == 0 ? st.st_uid : ZC_ID_UNSET;
}

/* May this descriptor write the file of this number? */
static bool closer_writes(pid_t process, const char *fd, uint64_t ino)
{
    char name[60];
    uint64_t number, flags;
    snprintf(name, sizeof(name), "/proc/%d/fdinfo/%.20s", process, fd);
    return closer_field(name, "ino:", 10, &number) && number == ino &&
           closer_field(name, "flags:", 8, &flags) && (flags & O_ACCMODE) != O_RDONLY;
}

/* Does the process have the file open for writing? No request to the mount is made. The links cost a sixth of
   what `fdinfo` does, so that is read only of files with the same name. */
static bool closer_has(pid_t process, const char *file, uint64_t ino)
{
    char name[40], to[PATH_MAX];
    snprintf(name, sizeof(name), "/proc/%d/fd", process);
    DIR *d = opendir(name);
    bool found = false;
    for (const struct dirent *e; d && !found && (e = readdir(d)) != NULL;) {
        ssize_t n = e->d_type == DT_DIR ? 0 : readlinkat(dirfd(d), e->d_name, to, sizeof(to) - 1);
        to[ZC_MAX(n, 0)] = '\0';
        const char *last = strrchr(to, '/');
        found = last && strcmp(last + 1, file) == 0 && closer_writes(process, e->d_name, ino);
    }
    if (d)
        closedir(d);
    return found;
}

bool closer_goes_on(const struct handle *h, pid_t by)
{
    struct zc_vfs *v = h->fs->cfg.vfs;
    char file[ZC_NAME_BYTES];
    enum zc_kind kind;
    pid_t process = h->opener ? closer_process(h->fs, by) : 0;
    /* With several open files of one inode it may be another one that the descriptor belongs to. */
    if (process == 0 || h->n->writers > 1 || zc_vfs_name(v, h->n->node, file, &kind) < 0)
        return false;
    uint64_t ino = content_attr(h->fs, h->n->node).ino;
    return ino && (closer_has(process, file, ino) ||
                   (process != h->opener && closer_has(h->opener, file, ino)));
}

bool closer_was_killed(pid_t by)
{
    char name[40], text[1024];
    snprintf(name, sizeof(name), "/proc/%d/stat", by);
    zc_autoclose int fd = by > 0 ? open(name, O_RDONLY | O_CLOEXEC) : -1;
    ssize_t n = fd < 0 ? -1 : read(fd, text, sizeof(text) - 1);
    text[ZC_MAX(n, 0)] = '\0';
    const char *last = strrchr(text, ' '); /* the exit code, which others of its user may not see */
    int by_signal = last ? (int)strtoul(last, NULL, 10) & 0x7f : 0;
    switch (by_signal) {
    case 0:
    case SIGHUP:
    case SIGINT:
    case SIGPIPE:
    case SIGTERM: /* people and shells end programs so that write for as long as they run */
        return false;
    default:
        return true;
    }
}
