/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Folders of releases that kept less in a record:
 *
 *     ID.base   mark and base of a file that a program believes to be safe; the disk has its bytes for good
 *     slots     records of files that no program believes to be safe, 1 KiB each: an id, a newline, the record
 */
#include "base/log.h"
#include "stage/record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define FORMER_SLOTS "slots"
#define FORMER_SLOT ((size_t)1024)
#define FORMER_BASE "zcache-base 1\n"

/* ------------------------------------------------------------------ slots */

static int slot_tell(int dir, const char *text, size_t n,
                     int (*fn)(void *user, const char *id, const struct stage_record *r),
                     void *user)
{
    char id[RECORD_ID + 1] = "";
    struct stage_record r = {0};
    int e = 0;
    if (strspn(text, "0123456789abcdef") != RECORD_ID || text[RECORD_ID] != '\n')
        return 0;
    memcpy(id, text, RECORD_ID);
    if (folder_has(dir, id, "data") && !folder_has(dir, id, "rec") &&
        stage_record_decode(text + RECORD_ID + 1, n - RECORD_ID - 1, &r) == 0 && !r.to)
        e = fn(user, id, &r);
    stage_record_free(&r);
    return e;
}

int former_each(int dir, int (*fn)(void *user, const char *id, const struct stage_record *r),
                void *user)
{
    char text[FORMER_SLOT + 1];
    zc_autoclose int fd = openat(dir, FORMER_SLOTS, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    int e = 0;
    ssize_t n = 0;
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    for (off_t at = 0; e == 0 && (n = pread(fd, text, FORMER_SLOT, at)) > 0;
         at += (off_t)FORMER_SLOT) {
        text[n] = '\0';
        if (text[0])
            e = slot_tell(dir, text, strlen(text), fn, user);
    }
    return n < 0 ? -errno : e;
}

static int slot_take_over(void *user, const char *id, const struct stage_record *r)
{
    return folder_write_record(*(int *)user, id, r, false);
}

/* ------------------------------------------------------------------ bases */

/* The next line -> a text; NULL: there is none. Moves *p. */
static char *base_line(const char **p)
{
    const char *end = strchr(*p, '\n');
    char *line = end ? strndup(*p, (size_t)(end - *p)) : NULL;
    *p = end ? end + 1 : *p;
    return line;
}

static int base_record(int dir, const char *id)
{
    char name[FOLDER_NAME], text[512] = "";
    struct stage_record r = {0};
    snprintf(name, sizeof(name), "%s.base", id);
    zc_autoclose int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    const char *p = text + strlen(FORMER_BASE);
    if (fd < 0 || read(fd, text, sizeof(text) - 1) < 0 || !folder_has(dir, id, "rec"))
        return 0;
    int e = folder_read_record(dir, id, "rec", &r);
    if (e == 0 && !r.mark && strncmp(text, FORMER_BASE, strlen(FORMER_BASE)) == 0) {
        zc_autofree char *mark = base_line(&p), *version = base_line(&p);
        if (mark && strlen(mark) == ZC_MARK_BYTES - 1 && version && version[0]) {
            r.mark = zc_steal_ptr(&mark);
            r.base = version[0] == '=' ? strdup(version + 1) : NULL;
            r.synced = true;
            e = folder_write_record(dir, id, &r, true);
        }
    }
    stage_record_free(&r);
    return e;
}

static int base_take_over(void *user, const char *id, const char *suffix)
{
    int dir = *(int *)user;
    if (strcmp(suffix, "base") != 0)
        return 0;
    int e = base_record(dir, id);
    if (e < 0)
        zc_warn("%s.base: what is known of a file cannot be kept: %s", id, strerror(-e));
    else
        folder_remove(dir, id, suffix);
    return 0;
}

bool former_take_over(int dir)
{
    int e = former_each(dir, slot_take_over, &dir);
    if (e < 0)
        zc_warn("records of files that were being written cannot be kept: %s", strerror(-e));
    else
        unlinkat(dir, FORMER_SLOTS, 0);
    folder_each(dir, base_take_over, &dir);
    return e == 0;
}
