/* SPDX-License-Identifier: Apache-2.0 */
/* Readers for the kernel's files in /proc: text files, and the state, children, namespaces and
 * links of a process. */
#include "base/proc.h"

#include "base/path.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>

/* Fields of /proc/PID/stat, numbered as in proc_pid_stat(5). */
enum stat_field {
    STAT_STATE = 3,
    STAT_FLAGS = 9,
    STAT_CHILD_FAULTS = 11,
    STAT_USER_TIME = 14,
    STAT_SYSTEM_TIME = 15,
    STAT_START_TIME = 22,
    STAT_EXIT_CODE = 52,
};

bool zc_proc_is_usable(void)
{
    char self[24] = "";
    return readlink("/proc/self", self, sizeof(self) - 1) > 0 && strtol(self, NULL, 10) == getpid();
}

char *zc_proc_text(const char *fmt, ...)
{
    char path[PATH_MAX];
    zc_autofree char *text = NULL;
    size_t cap = 0;
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(path, sizeof(path), fmt, ap);
    va_end(ap);
    FILE *f = fopen(path, "re");
    if (!f)
        return NULL;
    errno = ENODATA;
    bool whole = getdelim(&text, &cap, '\0', f) > 0 && !ferror(f);
    int why = errno;
    fclose(f);
    errno = why;
    return whole ? zc_steal_ptr(&text) : NULL;
}

uint64_t zc_proc_number(const char *path, const char *name)
{
    zc_autofree char *text = zc_proc_text("%s", path);
    size_t n = strlen(name);
    for (char *rest = text, *line; (line = strsep(&rest, "\n"));) {
        if (strncmp(line, name, n) == 0 && line[n] == ':')
            return strtoull(line + n + 1, NULL, 10);
    }
    return 0;
}

bool zc_proc_stat_pread(int fd, struct zc_proc_stat *out)
{
    char text[2048];
    uint64_t fields[STAT_EXIT_CODE + 1] = {0};
    ssize_t n = pread(fd, text, sizeof(text) - 1, 0);
    text[ZC_MAX(n, (ssize_t)0)] = '\0';
    *out = (struct zc_proc_stat){0};
    /* The name is the only field that can contain a space or a parenthesis. */
    const char *name = strchr(text, '('), *end = name ? strrchr(name, ')') : NULL;
    if (!end || end[1] != ' ' || !end[2])
        return false;
    const char *space = end + 1;
    for (int i = STAT_STATE + 1; i <= STAT_EXIT_CODE && (space = strchr(space + 1, ' ')); i++)
        fields[i] = strtoull(space, NULL, 10);
    *out = (struct zc_proc_stat){.state = end[2],
                                 .flags = (unsigned)fields[STAT_FLAGS],
                                 .child_faults = fields[STAT_CHILD_FAULTS],
                                 .cpu_ticks = fields[STAT_USER_TIME] + fields[STAT_SYSTEM_TIME],
                                 .start_ticks = fields[STAT_START_TIME],
                                 .exit_status = (int)fields[STAT_EXIT_CODE]};
    memcpy(out->name, name + 1, ZC_MIN((size_t)(end - name - 1), sizeof(out->name) - 1));
    return true;
}

bool zc_proc_stat_read(struct zc_proc_stat *out, const char *fmt, ...)
{
    char path[64];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(path, sizeof(path), fmt, ap);
    va_end(ap);
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    *out = (struct zc_proc_stat){0};
    return fd >= 0 && zc_proc_stat_pread(fd, out);
}

pid_t *zc_proc_children(pid_t parent)
{
    zc_autofree char *text =
        parent ? zc_proc_text("/proc/%d/task/%d/children", (int)parent, (int)parent)
               : zc_proc_text("/proc/thread-self/children");
    /* Each child takes at least a digit and a space. */
    pid_t *children = text ? calloc(strlen(text) / 2 + 2, sizeof(*children)) : NULL;
    char *rest = text;
    for (pid_t *child = children; child && (*child = (pid_t)strtol(rest, &rest, 10));)
        child++;
    return children;
}

bool zc_proc_has_signal(pid_t pid, const char *mask, int sig)
{
    char field[16];
    snprintf(field, sizeof(field), "\n%s:", mask);
    zc_autofree char *status = zc_proc_text("/proc/%d/status", (int)pid);
    const char *line = status ? strstr(status, field) : NULL;
    return line && strtoull(line + strlen(field), NULL, 16) >> (sig - 1) & 1;
}

pid_t zc_proc_next(DIR **all)
{
    for (const struct dirent *e; *all && (e = readdir(*all));) {
        pid_t pid = (pid_t)strtol(e->d_name, NULL, 10);
        if (pid > 0)
            return pid;
    }
    if (*all)
        closedir(zc_steal_ptr(all));
    return 0;
}

pid_t zc_proc_group(pid_t thread)
{
    pid_t group = thread > 0 ? getpgid(thread) : 0;
    return ZC_MAX(group, 0);
}

ino_t zc_proc_namespace(pid_t pid, const char *kind)
{
    char path[64];
    struct stat st;
    snprintf(path, sizeof(path), "/proc/%d/ns/%s", (int)pid, kind);
    return stat(path, &st) == 0 ? st.st_ino : 0;
}

bool zc_proc_shares(pid_t pid, const char *kind)
{
    char path[64];
    struct stat own;
    snprintf(path, sizeof(path), "/proc/self/ns/%s", kind);
    return stat(path, &own) == 0 && own.st_ino == zc_proc_namespace(pid, kind);
}

static bool proc_link(int dir, const char *name, const char *below, char found[PATH_MAX])
{
    ssize_t n = readlinkat(dir, name, found, PATH_MAX - 1);
    found[ZC_MAX(n, (ssize_t)0)] = '\0';
    return n > 0 && zc_path_below(found, below);
}

bool zc_proc_uses(pid_t pid, const char *below, char found[PATH_MAX])
{
    static const char *const links[] = {"../cwd", "../root", "../exe"};
    char path[40];
    bool uses = false;
    snprintf(path, sizeof(path), "/proc/%d/fd", (int)pid);
    DIR *d = opendir(path);
    if (!d)
        return false;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(links) && !uses; i++)
        uses = proc_link(dirfd(d), links[i], below, found);
    for (const struct dirent *e; !uses && (e = readdir(d));)
        uses = proc_link(dirfd(d), e->d_name, below, found);
    closedir(d);
    return uses;
}

int zc_proc_program(char path[PATH_MAX])
{
    static const char gone[] = " (deleted)";
    ssize_t n = readlink("/proc/self/exe", path, PATH_MAX - 1), tail = sizeof(gone) - 1;
    if (n < 0)
        return -errno;
    path[n] = '\0';
    bool removed = n > tail && strcmp(path + n - tail, gone) == 0 && access(path, F_OK) < 0;
    if (removed)
        path[n - tail] = '\0';
    return removed;
}

/* Returns the processor time of a thread in clock ticks, or 0 if it has another name. */
static uint64_t proc_thread_ticks(pid_t thread, const char *name)
{
    struct zc_proc_stat stat;
    zc_proc_stat_read(&stat, "/proc/self/task/%d/stat", (int)thread);
    return strcmp(stat.name, name) == 0 ? stat.cpu_ticks : 0;
}

double zc_proc_busiest_threads_s(const char *name, size_t n)
{
    zc_autofree uint64_t *busiest = n ? calloc(n, sizeof(*busiest)) : NULL;
    if (!busiest)
        return 0;
    DIR *all = opendir("/proc/self/task");
    uint64_t sum = 0;
    for (pid_t thread; (thread = zc_proc_next(&all));) {
        uint64_t ticks = proc_thread_ticks(thread, name), *least = busiest;
        for (size_t i = 1; i < n; i++) {
            if (busiest[i] < *least)
                least = &busiest[i];
        }
        if (ticks > *least) {
            sum += ticks - *least;
            *least = ticks;
        }
    }
    return (double)sum / (double)n / (double)sysconf(_SC_CLK_TCK);
}

uint64_t zc_proc_free_fds(void)
{
    struct rlimit files = {.rlim_cur = RLIM_INFINITY};
    getrlimit(RLIMIT_NOFILE, &files);
    DIR *all = opendir("/proc/self/fd");
    if (!all)
        return errno == EMFILE ? 0 : files.rlim_cur;
    uint64_t used = 0;
    for (const struct dirent *e; (e = readdir(all));)
        used += e->d_name[0] != '.';
    closedir(all);
    return files.rlim_cur - ZC_MIN(used, (uint64_t)files.rlim_cur);
}

void zc_proc_raise_file_limit(void)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < files.rlim_max) {
        files.rlim_cur = files.rlim_max;
        setrlimit(RLIMIT_NOFILE, &files);
    }
}
