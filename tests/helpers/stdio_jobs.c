/* SPDX-License-Identifier: Apache-2.0 */
/* The C programs of the differential test (tests/it/support/differential). Like many programs,
 * most of them leave their files for the exit to close. */
#include <err.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define HALF ((size_t)8192)
#define CHECK(condition) ((condition) ? (void)0 : err(2, "%s", #condition))

static const char *run, *ending;

static void stop(void)
{
    if (strcmp(ending, "failure") == 0)
        exit(1);
    if (strcmp(ending, "success") != 0)
        kill(0, strcmp(ending, "SIGTERM") == 0 ? SIGTERM : SIGKILL);
}

static void write_log(FILE *log)
{
    static char buffer[4 * HALF]; /* the default size depends on the file system */
    CHECK(log && setvbuf(log, buffer, _IOFBF, sizeof(buffer)) == 0);
    for (int step = 0; step < 2000; step++)
        fprintf(log, "run %s step %d loss 0.1\n", run, step);
    stop();
    fputs("done\n", log);
}

static void save(FILE *file)
{
    const char half[HALF] = {run[0]};
    CHECK(file && fwrite(half, HALF, 1, file) == 1 && fflush(file) == 0);
    stop();
    CHECK(fwrite(half, HALF, 1, file) == 1 && fflush(file) == 0);
}

static void save_and_rename(void)
{
    FILE *file = fopen("out.tmp", "w");
    save(file);
    CHECK(fsync(fileno(file)) == 0 && fclose(file) == 0 && rename("out.tmp", "out") == 0);
}

static void update_mapping(void)
{
    int fd = open("out", O_RDWR | O_CREAT, 0644);
    CHECK(fd >= 0 && ftruncate(fd, 2 * HALF) == 0);
    char *map = mmap(NULL, 2 * HALF, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    CHECK(map != MAP_FAILED);
    memset(map, run[0], HALF);
    stop();
    memset(map + HALF, run[0], HALF);
    CHECK(msync(map, 2 * HALF, MS_SYNC) == 0);
}

int main(int argc, char **argv)
{
    run = getenv("N");
    ending = getenv("ENDING");
    if (argc != 2 || !run || !ending)
        errx(2, "usage: N=GENERATION ENDING=ENDING stdio_jobs PROGRAM");
    if (strcmp(argv[1], "log") == 0)
        write_log(fopen("log", "w"));
    else if (strcmp(argv[1], "append") == 0)
        write_log(fopen("log", "a"));
    else if (strcmp(argv[1], "save") == 0)
        save(fopen("out", "w"));
    else if (strcmp(argv[1], "to_stdout") == 0)
        save(stdout);
    else if (strcmp(argv[1], "save_and_rename") == 0)
        save_and_rename();
    else if (strcmp(argv[1], "mapping") == 0)
        update_mapping();
    else
        errx(2, "unknown program: %s", argv[1]);
    return 0;
}
