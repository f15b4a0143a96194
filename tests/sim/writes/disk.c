/* SPDX-License-Identifier: Apache-2.0 */
/* The simulated disk. It remembers what fsync has made durable in the staging directory, and
 * builds the directory that the next daemon finds. */
#include "sim.h"

#include "../../unit/support/cachetest.h"
#include "data/staging/recovery/record.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define MAX_FILES 256
#define REBOOT_S (20L * 365 * 86400) /* dates a record before the start of this machine */

struct file {
    char name[NAME_BYTES];
    bool linked; /* the last fsync of the directory has included it */
    char *bytes;
    size_t size;
    struct timespec mtime;
};

static struct file durable[MAX_FILES];
static size_t durable_count;

static struct file *durable_file(const char *id, const char *suffix)
{
    struct file wanted = {0};
    snprintf(wanted.name, NAME_BYTES, "%.*s.%s", RECORD_ID, id, suffix);
    for (size_t i = 0; i < durable_count; i++) {
        if (strcmp(durable[i].name, wanted.name) == 0)
            return &durable[i];
    }
    REQUIRE(durable_count < MAX_FILES);
    durable[durable_count] = wanted;
    return &durable[durable_count++];
}

static void file_read(struct file *f, int dir, const char *path)
{
    struct stat st;
    zc_autoclose int fd = openat(dir, path, O_RDONLY);
    REQUIRE(fstat(fd, &st) == 0);
    free(f->bytes);
    f->size = (size_t)st.st_size;
    f->mtime = strstr(f->name, ".rec") ? st.st_mtim : (struct timespec){.tv_sec = START_S};
    f->bytes = malloc(f->size + 1);
    REQUIRE(f->bytes && read(fd, f->bytes, f->size) == st.st_size);
}

static void file_write(const struct file *f, int dir, enum ending ending)
{
    struct timespec mtime = f->mtime;
    if (ending != END_CRASH && strstr(f->name, ".rec") && mtime.tv_sec > REBOOT_S)
        mtime.tv_sec -= REBOOT_S;
    zc_autoclose int fd = openat(dir, f->name, O_WRONLY | O_CREAT, 0600);
    REQUIRE(fd >= 0 && (!f->size || write(fd, f->bytes, f->size) == (ssize_t)f->size));
    futimens(fd, (struct timespec[]){mtime, mtime});
}

void disk_date_record(int dir, const char *id, bool synced)
{
    static long count;
    char name[NAME_BYTES];
    count++;
    const struct timespec now = {START_S + count / ZC_NS_PER_S, count % ZC_NS_PER_S};
    snprintf(name, sizeof(name), "%s.rec", id);
    REQUIRE(utimensat(dir, name, (struct timespec[]){now, now}, 0) == 0);
    if (synced && store_fault != FAULT_DISCONNECTED)
        durable_file(id, "rec")->mtime = now;
}

/* ------------------------------------------------------------------ fsync */

void disk_clear(void)
{
    while (durable_count)
        free(durable[--durable_count].bytes);
}

/* A record's bytes count as durable with its name, as ext4 makes them after a rename. */
static int sync_entry(void *dir, const char *id, const char *suffix)
{
    struct file *f = durable_file(id, suffix);
    f->linked = true;
    if (strcmp(suffix, "data") != 0)
        file_read(f, *(int *)dir, f->name);
    return 0;
}

void disk_sync(int fd)
{
    char link[NAME_BYTES], path[PATH_MAX] = "";
    struct stat st;
    REQUIRE(fstat(fd, &st) == 0);
    if (S_ISDIR(st.st_mode)) {
        for (size_t i = 0; i < durable_count; i++)
            durable[i].linked = false;
        if (stagedir_each(fd, sync_entry, &fd) < 0)
            fatal("the staging directory can be listed");
        return;
    }
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    REQUIRE(readlink(link, path, sizeof(path) - 1) > 0);
    const char *name = strrchr(path, '/') + 1;
    if (strstr(name, ".data"))
        file_read(durable_file(name, "data"), AT_FDCWD, link);
}

/* ------------------------------------------------------------------ the next daemon's directory */

struct image {
    int from, to;
    enum ending ending;
};

/* Reverts each block of the file to its synced bytes, or to zeros. The size and the holes stay. */
static void file_lose_data(struct file *f, const struct file *synced)
{
    for (size_t at = 0; at < f->size; at += BLOCK) {
        if (f->bytes[at] && at < synced->size)
            memcpy(f->bytes + at, synced->bytes + at, BLOCK);
        else
            memset(f->bytes + at, 0, BLOCK);
    }
}

static int image_add(void *user, const char *id, const char *suffix)
{
    const struct image *image = user;
    struct file f = {0};
    snprintf(f.name, NAME_BYTES, "%s.%s", id, suffix);
    if (image->ending == END_HANDOVER)
        return linkat(image->from, f.name, image->to, f.name, 0);
    file_read(&f, image->from, f.name);
    if (image->ending == END_DATA_LOSS && strcmp(suffix, "data") == 0)
        file_lose_data(&f, durable_file(id, suffix));
    file_write(&f, image->to, image->ending);
    free(f.bytes);
    return 0;
}

char *disk_image(const char *staging_dir, enum ending ending)
{
    char *path = ct_mkdir();
    zc_autoclose int from = open(staging_dir, O_RDONLY | O_DIRECTORY);
    zc_autoclose int to = open(path, O_RDONLY | O_DIRECTORY);
    if (ending != END_POWER_LOSS)
        REQUIRE(stagedir_each(from, image_add, &(struct image){from, to, ending}) == 0);
    for (size_t i = 0; ending == END_POWER_LOSS && i < durable_count; i++) {
        if (durable[i].linked)
            file_write(&durable[i], to, ending);
    }
    if (ending == END_DATA_LOSS)
        disk_sync(to);
    return path;
}
