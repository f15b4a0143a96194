/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Migration of staging directories in legacy formats, which kept some state outside the records:
 *
 *     ID.base   mark and base version of a confirmed file whose bytes are durable
 *     slots     records of unconfirmed files, 1 KiB each: an ID, a newline, the record
 */
#include "base/log.h"
#include "data/staging/recovery/record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define LEGACY_SLOTS "slots"
#define LEGACY_SLOT_BYTES ((size_t)1024)
#define LEGACY_BASE_HEADER "zcache-base 1\n"

/* ------------------------------------------------------------------ the "slots" file */

static int slot_visit(int dir, const char *text, size_t n,
                      int (*fn)(void *user, const char *id, const struct stage_record *r),
                      void *user)
{
    char id[RECORD_ID + 1] = "";
    struct stage_record r = {0};
    int e = 0;
    if (strspn(text, "0123456789abcdef") != RECORD_ID || text[RECORD_ID] != '\n')
        return 0;
    memcpy(id, text, RECORD_ID);
    if (stagedir_has(dir, id, "data") && !stagedir_has(dir, id, "rec") &&
        stage_record_decode(text + RECORD_ID + 1, n - RECORD_ID - 1, &r) == 0 && !r.to)
        e = fn(user, id, &r);
    stage_record_free(&r);
    return e;
}

int legacy_each_record(int dir, int (*fn)(void *user, const char *id, const struct stage_record *r),
                       void *user)
{
    char text[LEGACY_SLOT_BYTES + 1];
    zc_autoclose int fd = openat(dir, LEGACY_SLOTS, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    int e = 0;
    ssize_t n = 0;
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    for (off_t at = 0; e == 0 && (n = pread(fd, text, LEGACY_SLOT_BYTES, at)) > 0;
         at += (off_t)LEGACY_SLOT_BYTES) {
        text[n] = '\0';
        if (text[0])
            e = slot_visit(dir, text, strlen(text), fn, user);
    }
    return n < 0 ? -errno : e;
}

static int slot_migrate(void *user, const char *id, const struct stage_record *r)
{
    return stagedir_write_record(*(int *)user, id, r, false);
}

/* ------------------------------------------------------------------ ID.base files */

/* Returns a copy of the line at *p and advances *p, or returns NULL if no complete line is left. */
static char *base_line(const char **p)
{
    const char *end = strchr(*p, '\n');
    char *line = end ? strndup(*p, (size_t)(end - *p)) : NULL;
    *p = end ? end + 1 : *p;
    return line;
}

static int base_record(int dir, const char *id)
{
    char name[STAGEDIR_NAME_BYTES], text[512] = "";
    struct stage_record r = {0};
    snprintf(name, sizeof(name), "%s.base", id);
    zc_autoclose int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    const char *p = text + strlen(LEGACY_BASE_HEADER);
    if (fd < 0 || read(fd, text, sizeof(text) - 1) < 0 || !stagedir_has(dir, id, "rec"))
        return 0;
    int e = stagedir_read_record(dir, id, "rec", &r);
    if (e == 0 && !r.mark && strncmp(text, LEGACY_BASE_HEADER, strlen(LEGACY_BASE_HEADER)) == 0) {
        zc_autofree char *mark = base_line(&p), *version = base_line(&p);
        if (mark && strlen(mark) == ZC_MARK_BYTES - 1 && version && version[0]) {
            r.mark = zc_steal_ptr(&mark);
            r.base = version[0] == '=' ? strdup(version + 1) : NULL;
            r.synced = true;
            e = stagedir_write_record(dir, id, &r, true);
        }
    }
    stage_record_free(&r);
    return e;
}

static int base_migrate(void *user, const char *id, const char *suffix)
{
    int dir = *(int *)user;
    if (strcmp(suffix, "base") != 0)
        return 0;
    int e = base_record(dir, id);
    if (e < 0)
        zc_warn("%s.base: cannot convert this legacy recovery record: %s", id, strerror(-e));
    else
        stagedir_discard(dir, id, suffix);
    return 0;
}

bool legacy_migrate(int dir)
{
    int e = legacy_each_record(dir, slot_migrate, &dir);
    if (e < 0)
        zc_warn("cannot convert the legacy recovery records of unconfirmed files: %s",
                strerror(-e));
    else
        unlinkat(dir, LEGACY_SLOTS, 0);
    return stagedir_each(dir, base_migrate, &dir) == 0 && e == 0;
}
