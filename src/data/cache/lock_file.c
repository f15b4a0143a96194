/* SPDX-License-Identifier: Apache-2.0 */
/* Locking, parsing and writing of a cache directory's `lock` file. lock_file.h describes the
 * format. */
#include "data/cache/lock_file.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>

#define MARKER_MAGIC "zcache 1\n"
#define MARKER_ENDING "ending " /* the second line, followed by one digit */
#define MARKER_RETRY_US 5000

int marker_lock(int dir_fd, int fd)
{
    struct stat mine, named;
    int r = flock(fd, LOCK_EX | LOCK_NB);
    if (r < 0 && errno == EWOULDBLOCK) { /* a command that lists caches holds it briefly */
        usleep(MARKER_RETRY_US);
        r = flock(fd, LOCK_EX | LOCK_NB);
    }
    if (r < 0)
        return errno == EWOULDBLOCK ? -EWOULDBLOCK : -errno;
    if (fstat(fd, &mine) < 0)
        return -errno;
    if (fstatat(dir_fd, MARKER_NAME, &named, AT_SYMLINK_NOFOLLOW) < 0)
        return errno == ENOENT ? 0 : -errno;
    return mine.st_ino == named.st_ino && mine.st_dev == named.st_dev && named.st_nlink > 0;
}

/* Returns the value on the line that starts with `name`, or NULL if there is no such line. */
static const char *marker_line(const char *text, const char *name)
{
    size_t n = strlen(name);
    for (const char *s = text; (s = strchr(s, '\n')); s++) {
        if (strncmp(s + 1, name, n) == 0 && s[1 + n] == ' ')
            return s + n + 2;
    }
    return NULL;
}

static uint64_t marker_number(const char *text, const char *name, int base)
{
    const char *s = marker_line(text, name);
    return s ? strtoull(s, NULL, base) : 0;
}

bool marker_read(int fd, struct marker *out)
{
    char text[MARKER_TEXT + 256];
    ssize_t n = pread(fd, text, sizeof(text) - 1, 0);
    if (n <= 0)
        return false;
    text[n] = '\0';
    if (strncmp(text, MARKER_MAGIC, strlen(MARKER_MAGIC)) != 0)
        return false;
    *out = (struct marker){0};
    out->removing = marker_line(text, "removing") != NULL;
    /* The identity may contain a path with a newline, so ignore all lines after it. */
    const char *identity = marker_line(text, "identity");
    if (identity) {
        snprintf(out->identity, sizeof(out->identity), "%.*s", (int)strcspn(identity, "\n"),
                 identity);
        text[identity - text - 1] = '\0';
    }
    out->ending = marker_number(text, "ending", 10) == 1;
    out->keep = marker_number(text, "keep", 10) == 1;
    out->read_only = marker_number(text, "read-only", 10) == 1;
    out->shares = marker_number(text, "shares", 10) == 1;
    out->pid = (long)marker_number(text, "pid", 10);
    out->chunk = marker_number(text, "chunk", 10);
    out->machine = marker_number(text, "machine", 16);
    out->inode = marker_number(text, "inode", 10);
    return true;
}

int marker_write(int fd, const struct marker *m, const char *identity)
{
    zc_autofree char *text = NULL;
    struct stat st;
    if (fstat(fd, &st) < 0)
        return -errno;
    int n = asprintf(&text,
                     MARKER_MAGIC MARKER_ENDING
                     "0\npid %ld\nkeep %d\nchunk %llu\nmachine %llx\ninode %llu\nread-only %d\n"
                     "shares 1\nidentity %s\n",
                     (long)getpid(), m->keep, (unsigned long long)m->chunk,
                     (unsigned long long)m->machine, (unsigned long long)st.st_ino, m->read_only,
                     identity);
    if (n < 0) {
        text = NULL;
        return -ENOMEM;
    }
    if (ftruncate(fd, 0) < 0)
        return -errno;
    ssize_t w = pwrite(fd, text, (size_t)n, 0);
    if (w < 0)
        return -errno;
    return w == n ? 0 : -ENOSPC;
}

int marker_ending(int fd)
{
    return pwrite(fd, "1", 1, (off_t)strlen(MARKER_MAGIC MARKER_ENDING)) < 0 ? -errno : 0;
}

void marker_note_no_writer(int fd)
{
    char text[MARKER_TEXT];
    if (flock(fd, LOCK_SH | LOCK_NB) < 0)
        return;
    ssize_t n = pread(fd, text, sizeof(text) - 1, 0);
    text[ZC_MAX(n, (ssize_t)0)] = '\0';
    const char *digit = marker_line(text, "read-only");
    const char *identity = marker_line(text, "identity");
    if (digit && identity && digit < identity && pwrite(fd, "1", 1, digit - text) < 0)
        return; /* commands then take the directory for a writer's until it is removed */
}

void marker_removing(int fd)
{
    static const char line[] = "removing 0 0\n";
    struct stat st;
    if (fstat(fd, &st) < 0 || pwrite(fd, line, strlen(line), st.st_size) < 0)
        return; /* the line is only informational */
}
