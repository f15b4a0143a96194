/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Write workloads for the benchmarks, reduced to their system calls.
 *
 *     writers large FILE SOURCE           copies SOURCE to FILE in writes of 1 MiB
 *     writers synced FILE SOURCE          the same, with an fsync(2) before the close
 *     writers small [-t N] DIR KEYS FROM  copies FROM/KEY to DIR/KEY for each line of KEYS,
 *                                         with N threads (32)
 *     writers rename N DIR SIZE           writes N files of SIZE bytes in sequence, each to a
 *                                         temporary name that is then renamed (not if N < 0)
 *     writers open N DIR SIZE             opens N files, writes SIZE bytes to each, reports
 *                                         that, and closes them when its input ends
 *
 * Each workload prints one JSON object. All files are closed, so the time includes their upload.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define BLOCK ((size_t)1 << 20)

static void die(const char *what)
{
    fprintf(stderr, "writers: %s: %s\n", what, strerror(errno));
    exit(1);
}

static double seconds(void)
{
    struct timespec ts;
    clock_gettime(CLOCK_MONOTONIC, &ts);
    return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

static int create(const char *path)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
    if (fd < 0)
        die(path);
    return fd;
}

static void write_all(int fd, const char *p, size_t n)
{
    while (n) {
        ssize_t k = write(fd, p, n);
        if (k < 0)
            die("write");
        p += k;
        n -= (size_t)k;
    }
}

static uint64_t copy(const char *from, const char *to, char *buf, bool sync)
{
    int in = open(from, O_RDONLY | O_CLOEXEC), out = create(to);
    uint64_t size = 0;
    ssize_t n;
    if (in < 0)
        die(from);
    while ((n = read(in, buf, BLOCK)) > 0) {
        write_all(out, buf, (size_t)n);
        size += (uint64_t)n;
    }
    close(in);
    if (n < 0 || (sync && fsync(out) < 0) || close(out) < 0)
        die(to);
    return size;
}

/* ---- many files ---- */

struct small {
    const char *dir, *from;
    char **keys;
    size_t count;
    _Atomic size_t next;
    _Atomic uint64_t bytes;
};

static void *small_main(void *arg)
{
    struct small *s = arg;
    char from[4096], to[4096], *buf = malloc(BLOCK);
    for (size_t i; (i = atomic_fetch_add(&s->next, 1)) < s->count;) {
        snprintf(from, sizeof(from), "%s/%s", s->from, s->keys[i]);
        snprintf(to, sizeof(to), "%s/%s", s->dir, s->keys[i]);
        atomic_fetch_add(&s->bytes, copy(from, to, buf, false));
    }
    free(buf);
    return NULL;
}

static void read_keys(struct small *s, const char *file)
{
    FILE *f = fopen(file, "re");
    char line[4096];
    if (!f)
        die(file);
    while (fgets(line, sizeof(line), f)) {
        line[strcspn(line, "\n")] = '\0';
        s->keys = reallocarray(s->keys, s->count + 1, sizeof(*s->keys));
        if (!s->keys || !(s->keys[s->count++] = strdup(line)))
            die("memory");
    }
    fclose(f);
}

static uint64_t run_small(struct small *s, unsigned threads)
{
    pthread_t *ids = calloc(threads, sizeof(*ids));
    if (!ids)
        die("memory");
    for (unsigned i = 0; i < threads; i++)
        if (pthread_create(&ids[i], NULL, small_main, s) != 0)
            die("thread");
    for (unsigned i = 0; i < threads; i++)
        pthread_join(ids[i], NULL);
    free(ids);
    return s->bytes;
}

/* ---- files written in sequence ---- */

static uint64_t run_rename(long n, const char *dir, size_t size)
{
    char *buf = calloc(1, size + 1), path[4096], temp[4200];
    int renames = n > 0;
    if (!buf)
        die("memory");
    for (long i = 0; i < labs(n); i++) {
        snprintf(path, sizeof(path), "%s/file-%ld", dir, i);
        snprintf(temp, sizeof(temp), "%s%s", path, renames ? ".tmp" : "");
        int fd = create(temp);
        write_all(fd, buf, size);
        if (close(fd) < 0 || (renames && rename(temp, path) < 0))
            die(path);
    }
    free(buf);
    return (uint64_t)labs(n) * size;
}

static uint64_t run_open(long n, const char *dir, size_t size)
{
    char *buf = calloc(1, BLOCK), path[4096], c;
    int *fds = calloc((size_t)n, sizeof(*fds));
    if (!buf || !fds)
        die("memory");
    for (long i = 0; i < n; i++) {
        snprintf(path, sizeof(path), "%s/open-%ld", dir, i);
        fds[i] = create(path);
        for (size_t at = 0; at < size; at += BLOCK)
            write_all(fds[i], buf, size - at < BLOCK ? size - at : BLOCK);
    }
    puts("open");
    fflush(stdout);
    while (read(0, &c, 1) > 0)
        ;
    for (long i = 0; i < n; i++)
        if (close(fds[i]) < 0)
            die("close");
    return (uint64_t)n * size;
}

int main(int argc, char **argv)
{
    const char *command = argc > 3 ? argv[1] : "";
    unsigned threads = 32;
    uint64_t bytes;
    struct small s = {0};
    double began = seconds();
    if (strcmp(command, "small") == 0 && strcmp(argv[2], "-t") == 0 && argc == 7) {
        threads = (unsigned)atoi(argv[3]);
        argv += 2;
        argc -= 2;
    }
    if (strcmp(command, "large") == 0 || strcmp(command, "synced") == 0) {
        char *buf = malloc(BLOCK);
        bytes = copy(argv[3], argv[2], buf, command[0] == 's');
        free(buf);
    } else if (strcmp(command, "small") == 0 && argc == 5) {
        s.dir = argv[2];
        s.from = argv[4];
        read_keys(&s, argv[3]);
        began = seconds();
        bytes = run_small(&s, threads);
    } else if (strcmp(command, "rename") == 0 && argc == 5) {
        bytes = run_rename(atol(argv[2]), argv[3], (size_t)atoll(argv[4]));
    } else if (strcmp(command, "open") == 0 && argc == 5) {
        bytes = run_open(atol(argv[2]), argv[3], (size_t)atoll(argv[4]));
    } else {
        fprintf(stderr, "usage: writers large|small|rename|open ...\n");
        return 2;
    }
    printf("{\"seconds\": %.6f, \"bytes\": %llu, \"files\": %zu}\n", seconds() - began,
           (unsigned long long)bytes, s.count);
    return 0;
}
