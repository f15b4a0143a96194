/* SPDX-License-Identifier: Apache-2.0 */
/* Readers for process information and kernel settings in /proc and similar files. If a process has
 * exited or belongs to another user, these functions report that nothing was found. */
#ifndef ZC_PROC_H
#define ZC_PROC_H

#include "base/base.h"

#include <dirent.h>
#include <limits.h>
#include <sys/types.h>

/* Returns true if /proc belongs to this process's PID namespace, and so uses the same IDs. */
bool zc_proc_is_usable(void);

/* Reads the whole text file whose path is given by the format string. The caller frees the result.
 * Returns NULL and sets errno if the file is empty or unreadable. */
char *zc_proc_text(const char *fmt, ...) ZC_PRINTF(1, 2);
/* Returns the number on the line "NAME: 1234" of the file at `path`, or 0 if there is no such
 * line. */
uint64_t zc_proc_number(const char *path, const char *name);

/* The fields of /proc/PID/stat that are in use. A field that the kernel lacks is 0. */
struct zc_proc_stat {
    char name[64];         /* may contain any character */
    char state;            /* as in proc_pid_stat(5), such as 'S' for sleeping */
    unsigned flags;        /* the kernel's PF_* bits */
    uint64_t child_faults; /* minor faults of the children that the process has reaped */
    uint64_t cpu_ticks;    /* user and system time, in clock ticks */
    uint64_t start_ticks;  /* since the boot */
    int exit_status;       /* as from wait(2); 0 if the caller may not trace the process */
};
/* Reads the stat file of a process or thread from its start. Does not allocate memory. Returns
 * false, with *out zeroed, if the file is unreadable or malformed. */
bool zc_proc_stat_pread(int fd, struct zc_proc_stat *out);
/* The same for the file whose path is given by the format string. */
bool zc_proc_stat_read(struct zc_proc_stat *out, const char *fmt, ...) ZC_PRINTF(2, 3);

/* Returns the children of a process's main thread, in an array that ends with 0 and that the caller
 * frees. Returns NULL if there are none. A `parent` of 0 stands for the calling thread. */
pid_t *zc_proc_children(pid_t parent);

/* Returns true if a signal mask of /proc/PID/status, such as "SigIgn", contains the signal. */
bool zc_proc_has_signal(pid_t pid, const char *mask, int sig);

/* Returns the next process ID from *all, the result of opendir("/proc"), which may be NULL. After
 * the last process it closes *all and returns 0. */
pid_t zc_proc_next(DIR **all);
/* Returns a thread's process group, or 0 if the thread or the group's leader is not visible. */
pid_t zc_proc_group(pid_t thread);
/* Returns the inode number of the process's namespace of the given kind, such as "mnt", or 0 if it
 * is unknown. */
ino_t zc_proc_namespace(pid_t pid, const char *kind);
/* Returns true if the process is known to be in the same namespace of the given kind as the
 * caller. */
bool zc_proc_shares(pid_t pid, const char *kind);
/* Returns true if the process's working directory, root, executable or an open file is at or below
 * the path `below`, and stores that file's path in `found`. It only reads link targets, because
 * stat(2) could block on the file's mount. */
bool zc_proc_uses(pid_t pid, const char *below, char found[PATH_MAX]);

/* Stores the path of this process's executable. Returns 1 if that file has since been removed or
 * replaced, 0 if not, or -errno. */
int zc_proc_program(char path[PATH_MAX]);
/* Returns the mean processor time, in seconds, of the n busiest threads of this process that have
 * the given name. Threads that do not exist count as idle. */
double zc_proc_busiest_threads_s(const char *name, size_t n);
/* Returns how many more files this process may open. */
uint64_t zc_proc_free_fds(void);
/* Raises this process's soft limit on open files to the hard limit. */
void zc_proc_raise_file_limit(void);

#endif
