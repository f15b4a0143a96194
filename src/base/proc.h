/* SPDX-License-Identifier: Apache-2.0 */
/* Processes and settings, as the kernel's files tell them. A process may have ended, or be another user's:
   then nothing is found. */
#ifndef ZC_PROC_H
#define ZC_PROC_H

#include "base/base.h"

#include <dirent.h>
#include <limits.h>
#include <sys/types.h>

/* All of a text file, whose path is formatted. NULL with errno when it is empty or cannot be read.
   Caller frees. */
char *zc_proc_text(const char *fmt, ...) ZC_PRINTF(1, 2);
/* The number of a line "NAME: 1234" in that file; 0: there is none. */
uint64_t zc_proc_number(const char *path, const char *name);

/* The next process of opendir("/proc"), which may have failed. 0 after the last one, and *all is closed. */
pid_t zc_proc_next(DIR **all);
/* The number of its namespace of a kind, such as "mnt"; 0: not known. */
ino_t zc_proc_namespace(pid_t pid, const char *kind);
/* Is that known to be this process's own? */
bool zc_proc_shares(pid_t pid, const char *kind);
/* Is its folder, root, program or one of its open files at or below that path? found: which one. This reads
   links by their text: a stat(2) would wait for the file's mount. */
bool zc_proc_uses(pid_t pid, const char *below, char found[PATH_MAX]);

/* The path that this process was started from. 1: that file was removed or replaced since; 0; or -errno. */
int zc_proc_program(char path[PATH_MAX]);
/* Lets this process open as many files as its hard limit allows. */
void zc_proc_more_files(void);

#endif
