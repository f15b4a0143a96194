/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parser of mountinfo. proc(5) has this example of a line:
 *     36 35 98:0 /mnt1 /mnt2 rw,noatime master:1 - ext3 /dev/root rw,errors=continue
 * Single spaces separate the fields. A space, tab, newline or backslash in a field is written as a
 * backslash and three octal digits.
 */
#include "base/mountinfo.h"

#include "base/path.h"
#include "base/proc.h"
#include "base/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>

char *zc_mountinfo_read(void)
{
    return zc_proc_text("/proc/self/mountinfo");
}

/* Returns the next field, which it decodes in place, or NULL at the end of the line. */
static char *mountinfo_field(char **line)
{
    char *field = *line && **line ? strsep(line, " ") : NULL;
    if (!field)
        return NULL;
    char *to = field;
    for (const char *s = field; *s;) {
        if (s[0] == '\\' && s[1] >= '0' && s[1] <= '3' && s[2] >= '0' && s[2] <= '7' &&
            s[3] >= '0' && s[3] <= '7') {
            *to++ = (char)((s[1] - '0') * 64 + (s[2] - '0') * 8 + (s[3] - '0'));
            s += 4;
        } else {
            *to++ = *s++;
        }
    }
    *to = '\0';
    return field;
}

static bool mountinfo_parse_line(char *line, struct zc_mountinfo *out)
{
    enum { ID, PARENT, DEVICE, ROOT, POINT, MOUNT_OPTIONS, LEADING_FIELDS };
    char *fields[LEADING_FIELDS];
    for (size_t i = 0; i < LEADING_FIELDS; i++) {
        fields[i] = mountinfo_field(&line);
        if (!fields[i])
            return false;
    }
    for (const char *tag; (tag = mountinfo_field(&line)) && strcmp(tag, "-") != 0;)
        continue;
    const char *fstype = mountinfo_field(&line);
    const char *source = mountinfo_field(&line);
    const char *options = mountinfo_field(&line);
    *out = (struct zc_mountinfo){.id = strtoull(fields[ID], NULL, 10),
                                 .parent = strtoull(fields[PARENT], NULL, 10),
                                 .root = fields[ROOT],
                                 .point = fields[POINT],
                                 .fstype = fstype,
                                 .source = source ? source : "",
                                 .options = options ? options : ""};
    return fstype && out->point[0] == '/' &&
           sscanf(fields[DEVICE], "%u:%u", &out->major, &out->minor) == 2;
}

bool zc_mountinfo_next(char **rest, struct zc_mountinfo *out)
{
    for (char *line; (line = strsep(rest, "\n"));) {
        if (mountinfo_parse_line(line, out))
            return true;
    }
    return false;
}

int zc_mountinfo_view(const struct zc_mountinfo *m, dev_t *device, char **root)
{
    unsigned major, minor;
    int path = 0;
    if (strcmp(m->fstype, "overlay") != 0 || !m->minor ||
        sscanf(m->source, ZC_VIEW_SOURCE "%n", &major, &minor, &path) != 2 ||
        m->source[path] != '/')
        return 0;
    *root = zc_text_format("%s%s", m->source + path, strcmp(m->root, "/") == 0 ? "" : m->root);
    *device = makedev(major, minor);
    return *root ? 1 : -ENOMEM;
}

uint64_t zc_mountinfo_id(int fd)
{
    char path[48];
    snprintf(path, sizeof(path), "/proc/self/fdinfo/%d", fd);
    return zc_proc_number(path, "mnt_id");
}
