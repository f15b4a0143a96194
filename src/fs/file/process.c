/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Inspection of calling processes through /proc: the process and user of a thread, its descriptors
 * of a file, and the cause of its exit. No function here sends a request to the mount.
 *
 * A process is not visible if it is outside the mount's PID namespace (FUSE then reports thread 0),
 * or if the daemon may not trace it.
 */
#include "fs/file/internal.h"

#include "base/proc.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#define PROCESS_SIGNAL_STATUS 128 /* plus N is the exit status that reports signal N */
#define PROCESS_EXITING_FLAG 0x4  /* PF_EXITING in the flags field of /proc/PID/stat */

/* Parses the number that follows `key` in a /proc file. Returns false if the file or the key is
 * missing. */
static bool process_field(const char *name, const char *key, int base, uint64_t *out)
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

static bool process_has_thread(pid_t thread, pid_t process)
{
    char name[60];
    snprintf(name, sizeof(name), "/proc/%d/task/%d", process, thread);
    return process && access(name, F_OK) == 0;
}

/* Whether the thread is the main thread of its process, whose ID is the process ID. pidfd_open
 * succeeds only for such a thread. */
static bool process_is_main_thread(pid_t thread)
{
    zc_autoclose int fd = (int)syscall(SYS_pidfd_open, thread, 0);
    return fd >= 0;
}

/* Packs a cache entry: the time of the lookup, the thread ID and the process ID. An entry is valid
 * for at most two seconds, because thread IDs are reused. Linux IDs have at most 22 bits. */
static uint64_t process_cache_entry(int64_t second, pid_t thread, pid_t process)
{
    return (uint64_t)second << 44 | (uint64_t)thread << 22 | (uint64_t)process;
}

/* Returns the thread's process if the cache has a recent entry for it, else 0. */
static pid_t process_from_cache(struct zc_files *fs, pid_t thread, int64_t second)
{
    uint64_t is =
        atomic_load_explicit(&fs->thread_cache[thread % FILE_THREAD_CACHE], memory_order_relaxed);
    pid_t process = (pid_t)(is & 0x3fffff);
    return process && (is == process_cache_entry(second, thread, process) ||
                       is == process_cache_entry(second - 1, thread, process))
               ? process
               : 0;
}

static pid_t process_from_proc(struct zc_files *fs, pid_t thread)
{
    char name[40];
    uint64_t id = (uint64_t)thread;
    /* Try the previous result first. Writers are often threads of one process, and reading the
     * status file takes ten times as long as this check. */
    pid_t last = atomic_load_explicit(&fs->last_process, memory_order_relaxed);
    if (process_has_thread(thread, last))
        return last;
    snprintf(name, sizeof(name), "/proc/%d/status", thread);
    if (!process_is_main_thread(thread) && !process_field(name, "\nTgid:", 10, &id))
        return 0;
    atomic_store_explicit(&fs->last_process, (pid_t)id, memory_order_relaxed);
    return (pid_t)id;
}

pid_t process_of_thread(struct zc_files *fs, pid_t thread)
{
    if (thread <= 0 || !fs->proc_usable)
        return 0;
    int64_t second = zc_now_ns() / ZC_NS_PER_S;
    pid_t process = process_from_cache(fs, thread, second);
    if (!process && (process = process_from_proc(fs, thread)) > 0)
        atomic_store_explicit(&fs->thread_cache[thread % FILE_THREAD_CACHE],
                              process_cache_entry(second, thread, process), memory_order_relaxed);
    return process;
}

/* The owner of /proc/PID is the effective user of the process. Reading the user from the status
 * file takes several times as long, and every open waits for this function. */
uint32_t process_uid(pid_t thread)
{
    char name[40];
    struct stat st;
    snprintf(name, sizeof(name), "/proc/%d", thread);
    return thread > 0 && stat(name, &st) == 0 ? st.st_uid : ZC_ID_UNSET;
}

/* ------------------------------------------------------------------ descriptors */

/* Whether the target of a link in /proc/PID/fd can be a file called `name`. The kernel appends
   " (deleted)" once it has dropped the directory entry, even if the file still exists. */
static bool process_link_matches(const char *target, const char *name)
{
    const char *slash = strrchr(target, '/');
    size_t len = strlen(name);
    if (!slash || strncmp(slash + 1, name, len) != 0)
        return false;
    const char *suffix = slash + 1 + len;
    return !*suffix || strcmp(suffix, " (deleted)") == 0;
}

/* Returns 1 if the link `fd` of /proc/PID/fd is open for writing to the file, 0 if not, or -EACCES.
   The permission bits of the link itself show the descriptor's access mode. */
static int process_fd_writes(int dir, const char *fd, const struct process_file *file)
{
    char path[PATH_MAX];
    struct statx target;
    struct stat link;
    ssize_t n = readlinkat(dir, fd, path, sizeof(path) - 1);
    if (n < 0)
        return errno == EACCES ? -EACCES : 0;
    path[n] = '\0';
    /* The name is compared first, because a statx may block on another file system. */
    return process_link_matches(path, file->name) &&
           statx(dir, fd, AT_STATX_DONT_SYNC, STATX_INO, &target) == 0 &&
           target.stx_ino == file->ino &&
           makedev(target.stx_dev_major, target.stx_dev_minor) == file->device &&
           fstatat(dir, fd, &link, AT_SYMLINK_NOFOLLOW) == 0 && link.st_mode & S_IWUSR;
}

int process_count_writable_fds(pid_t thread, const struct process_file *file)
{
    char path[40];
    snprintf(path, sizeof(path), "/proc/%d/fd", thread);
    DIR *d = opendir(path);
    if (!d)
        return -errno;
    int count = 0;
    for (const struct dirent *e; count >= 0 && (e = readdir(d)) != NULL;) {
        if (e->d_type == DT_DIR)
            continue;
        int r = process_fd_writes(dirfd(d), e->d_name, file);
        count = r < 0 ? r : count + r;
    }
    closedir(d);
    return count;
}

bool process_outputs_to(pid_t thread, const struct process_file *file)
{
    char path[40];
    for (int fd = STDOUT_FILENO; fd <= STDERR_FILENO; fd++) {
        snprintf(path, sizeof(path), "/proc/%d/fd/%d", thread, fd);
        if (process_fd_writes(AT_FDCWD, path, file) > 0)
            return true;
    }
    return false;
}

bool process_maps(pid_t thread, const struct process_file *file)
{
    char path[40], identity[60];
    snprintf(path, sizeof(path), "/proc/%d/maps", thread);
    snprintf(identity, sizeof(identity), " %02x:%02x %llu ", major(file->device),
             minor(file->device), (unsigned long long)file->ino);
    FILE *maps = fopen(path, "re");
    if (!maps)
        return false;
    zc_autofree char *line = NULL;
    size_t capacity = 0;
    bool found = false;
    while (!found && getline(&line, &capacity, maps) > 0) {
        const char *mode = strchr(line, ' '); /* "RANGE rw-s OFFSET DEVICE INODE PATH" */
        found = mode && strstr(mode, identity) && mode[2] == 'w' && mode[4] == 's';
    }
    fclose(maps);
    return found;
}

/* The command name would not do, because a script has its own. */
bool process_is_shell(pid_t process)
{
    static const char *const shells[] = {"ash", "bash",  "busybox", "csh", "dash", "fish",
                                         "ksh", "ksh93", "mksh",    "sh",  "tcsh", "zsh"};
    char path[40], program[PATH_MAX];
    snprintf(path, sizeof(path), "/proc/%d/exe", process);
    ssize_t n = readlink(path, program, sizeof(program) - 1);
    program[ZC_MAX(n, 0)] = '\0';
    for (size_t i = 0; i < ZC_ARRAY_SIZE(shells); i++) {
        if (process_link_matches(program, shells[i]))
            return true;
    }
    return false;
}

/* ------------------------------------------------------------------ exits */

/* /proc shows exit code 0 for a thread that the daemon may not trace. */
static bool process_is_traceable(pid_t thread)
{
    char path[40], first;
    snprintf(path, sizeof(path), "/proc/%d/root", thread);
    return readlink(path, &first, 1) >= 0 || errno != EACCES;
}

/* The usual ways to stop a command that writes output for as long as it runs. */
static bool signal_terminates(int number)
{
    return number == SIGHUP || number == SIGINT || number == SIGPIPE || number == SIGTERM;
}

enum process_state process_state_after(int status)
{
    if (!WIFEXITED(status))
        return signal_terminates(WTERMSIG(status)) ? PROCESS_TERMINATED : PROCESS_KILLED;
    int number = WEXITSTATUS(status) - PROCESS_SIGNAL_STATUS;
    if (number <= 0 || number >= NSIG)
        return PROCESS_FAILED;
    return signal_terminates(number) ? PROCESS_EXITED_TERMINATED : PROCESS_EXITED_KILLED;
}

enum process_state process_state_of(pid_t thread)
{
    struct zc_proc_stat stat;
    if (!zc_proc_stat_read(&stat, "/proc/%d/stat", thread))
        return PROCESS_HIDDEN;
    if (!(stat.flags & PROCESS_EXITING_FLAG))
        return PROCESS_RUNNING;
    if (stat.exit_status)
        return process_state_after(stat.exit_status);
    return process_is_traceable(thread) ? PROCESS_EXITING : PROCESS_HIDDEN;
}
