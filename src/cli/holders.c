/* SPDX-License-Identifier: Apache-2.0 */
/* Reads links and maps under /proc by their text: a stat(2) on an open file would wait for the
 * mount in question. */
#include "cli/holders.h"

#include "client/mntinfo.h"

#include <ctype.h>
#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

static bool holder_link(const char *link, const char *point, char *found, size_t n)
{
    ssize_t len = readlink(link, found, n - 1);
    if (len <= 0)
        return false;
    found[len] = 0;
    return zc_path_below(found, point);
}

static bool holder_maps(const char *pid, const char *point, char *found, size_t n)
{
    char path[64], line[PATH_MAX + 128];
    snprintf(path, sizeof(path), "/proc/%.20s/maps", pid);
    FILE *f = fopen(path, "re");
    bool hit = false;
    while (f && !hit && fgets(line, sizeof(line), f)) {
        char *s = strchr(line, '/');
        if (!s)
            continue;
        s[strcspn(s, "\n")] = 0;
        hit = zc_path_below(s, point);
        if (hit)
            snprintf(found, n, "%s", s);
    }
    if (f)
        fclose(f);
    return hit;
}

static bool holder_check(const char *pid, const char *point, char *found, size_t n)
{
    static const char *const links[] = {"cwd", "root", "exe"};
    char path[PATH_MAX];
    for (size_t i = 0; i < ZC_ARRAY_SIZE(links); i++) {
        snprintf(path, sizeof(path), "/proc/%.20s/%s", pid, links[i]);
        if (holder_link(path, point, found, n))
            return true;
    }
    snprintf(path, sizeof(path), "/proc/%.20s/fd", pid);
    DIR *d = opendir(path);
    bool hit = false;
    for (struct dirent *e; d && !hit && (e = readdir(d));) {
        if (e->d_name[0] == '.')
            continue;
        snprintf(path, sizeof(path), "/proc/%.20s/fd/%.20s", pid, e->d_name);
        hit = holder_link(path, point, found, n);
    }
    if (d)
        closedir(d);
    return hit || holder_maps(pid, point, found, n);
}

static void holder_comm(const char *pid, char comm[32])
{
    char path[64];
    snprintf(path, sizeof(path), "/proc/%.20s/comm", pid);
    snprintf(comm, 32, "?");
    FILE *f = fopen(path, "re");
    if (f && fgets(comm, 32, f))
        comm[strcspn(comm, "\n")] = 0;
    if (f)
        fclose(f);
}

/* ------------------------------------------------------------------ mount namespaces */

/* Was the process's namespace looked at before? It is noted. */
static bool holder_known(const char *pid, struct zc_buf *seen)
{
    struct stat st;
    char path[64];
    snprintf(path, sizeof(path), "/proc/%.20s/ns/mnt", pid);
    if (stat(path, &st) < 0)
        return true;
    for (size_t i = 0; i < seen->len; i += sizeof(st.st_ino)) {
        if (memcmp(seen->p + i, &st.st_ino, sizeof(st.st_ino)) == 0)
            return true;
    }
    zc_buf_add(seen, &st.st_ino, sizeof(st.st_ino));
    return false;
}

/* Where the process has the device's file system mounted. */
static bool holder_mounted(const char *pid, unsigned major, unsigned minor, char *at, size_t n)
{
    zc_autofree char *line = NULL;
    size_t cap = 0;
    char path[64];
    bool hit = false;
    snprintf(path, sizeof(path), "/proc/%.20s/mountinfo", pid);
    FILE *f = fopen(path, "re");
    while (f && !hit && getline(&line, &cap, f) > 0) {
        unsigned a, b;
        int point = 0;
        if (sscanf(line, "%*u %*u %u:%u %*s %n", &a, &b, &point) < 2 || a != major || b != minor ||
            !point)
            continue;
        snprintf(at, n, "%.*s", (int)strcspn(line + point, " "), line + point);
        hit = true;
    }
    if (f)
        fclose(f);
    return hit;
}

/* Does the process see the mount at all? In a container the path may be another folder's. */
static bool holder_sees(const char *pid, const struct zc_mnts *mnts, const char *point)
{
    struct stat own, its;
    char path[64], at[PATH_MAX];
    snprintf(path, sizeof(path), "/proc/%.20s/ns/mnt", pid);
    if (stat("/proc/self/ns/mnt", &own) < 0 || stat(path, &its) < 0 || own.st_ino == its.st_ino)
        return true;
    for (size_t i = 0; i < mnts->n; i++) {
        const struct zc_mnt *m = &mnts->m[i];
        if (zc_mnt_is_ours(m) && strcmp(m->point, point) == 0 &&
            holder_mounted(pid, m->major, m->minor, at, sizeof(at)))
            return true;
    }
    return false;
}

size_t zc_holders(const char *point, size_t max, struct zc_buf *out)
{
    size_t count = 0;
    zc_automnts struct zc_mnts mnts = {0};
    zc_mnts_read(&mnts, NULL);
    DIR *d = opendir("/proc");
    for (struct dirent *e; d && (e = readdir(d));) {
        char found[PATH_MAX], comm[32];
        if (!isdigit((unsigned char)e->d_name[0]) || atoi(e->d_name) == getpid() ||
            !holder_check(e->d_name, point, found, sizeof(found)) ||
            !holder_sees(e->d_name, &mnts, point))
            continue;
        if (count++ >= max)
            continue;
        holder_comm(e->d_name, comm);
        zc_buf_addf(out, "  %s (%s): %s\n", e->d_name, comm, found);
    }
    if (d)
        closedir(d);
    return count;
}

size_t zc_holders_mounted(unsigned major, unsigned minor, size_t max, struct zc_buf *out)
{
    zc_autobuf struct zc_buf seen = {0};
    size_t count = 0;
    DIR *d = opendir("/proc");
    for (struct dirent *e; d && (e = readdir(d));) {
        char at[PATH_MAX], comm[32];
        if (!isdigit((unsigned char)e->d_name[0]) || holder_known(e->d_name, &seen) ||
            !holder_mounted(e->d_name, major, minor, at, sizeof(at)) || count++ >= max)
            continue;
        holder_comm(e->d_name, comm);
        zc_buf_addf(out, "  %s (%s): %s\n", e->d_name, comm, at);
    }
    if (d)
        closedir(d);
    return count;
}
