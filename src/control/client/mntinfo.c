/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A line of mountinfo, as proc(5) has it:
 *     36 35 98:0 /mnt1 /mnt2 rw,noatime master:1 - ext3 /dev/root rw,errors=continue
 * Fields are parted by single spaces; a blank, tab, newline or backslash in one is written as three
 * octal digits.
 */
#include "control/client/mntinfo.h"

#include "base/path.h"
#include "base/proc.h"
#include "base/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>

/* The next field, its octal escapes undone in place; NULL at the end of the line. */
static char *mnt_field(char **line)
{
    char *s = *line && **line ? strsep(line, " ") : NULL;
    if (!s)
        return NULL;
    char *w = s;
    for (char *r = s; *r;) {
        if (r[0] == '\\' && r[1] >= '0' && r[1] <= '3' && r[2] >= '0' && r[2] <= '7' &&
            r[3] >= '0' && r[3] <= '7') {
            *w++ = (char)((r[1] - '0') * 64 + (r[2] - '0') * 8 + (r[3] - '0'));
            r += 4;
        } else {
            *w++ = *r++;
        }
    }
    *w = 0;
    return s;
}

static uid_t mnt_user(const char *options)
{
    const char *s = strstr(options, "user_id=");
    unsigned long v = s ? strtoul(s + 8, NULL, 10) : 0;
    return v < UINT32_MAX ? (uid_t)v : 0;
}

/* Translates the entry if it is the kernel view of one source. */
static void mnt_translate_view(struct zc_mnt *m)
{
    unsigned major, minor;
    int path = 0;
    if (strcmp(m->fstype, "overlay") != 0 || !m->minor ||
        sscanf(m->source, ZC_VIEW_SOURCE "%n", &major, &minor, &path) != 2 ||
        m->source[path] != '/')
        return;
    char *root = zc_text_format("%s%s", m->source + path, strcmp(m->root, "/") == 0 ? "" : m->root);
    if (!root)
        return;
    m->root = root;
    m->view = makedev(m->major, m->minor);
    m->major = major;
    m->minor = minor;
    m->ours = true;
}

/* False: the line cannot be understood. */
static bool mnt_line(char *line, struct zc_mnt *m)
{
    char *id = mnt_field(&line), *parent = mnt_field(&line), *dev = mnt_field(&line);
    char *root = mnt_field(&line), *point = mnt_field(&line), *options = mnt_field(&line);
    if (!id || !parent || !dev || !root || !point || !options || point[0] != '/')
        return false;
    char *f;
    while ((f = mnt_field(&line)) && strcmp(f, "-") != 0)
        ;
    char *type = mnt_field(&line), *source = mnt_field(&line), *super = mnt_field(&line);
    if (!f || !type)
        return false;
    *m = (struct zc_mnt){.id = strtoull(id, NULL, 10),
                         .parent = strtoull(parent, NULL, 10),
                         .root = root,
                         .point = point,
                         .fstype = type,
                         .source = source ? source : "",
                         .shared = super && strstr(super, "allow_other"),
                         .uid = super ? mnt_user(super) : 0};
    m->ours = strcmp(type, ZC_FSTYPE) == 0 ||
              (strcmp(type, "overlay") == 0 && super && strstr(super, "/" ZC_VIEW_DIR));
    if (sscanf(dev, "%u:%u", &m->major, &m->minor) != 2)
        return false;
    mnt_translate_view(m);
    return true;
}

int zc_mnts_parse(const char *text, struct zc_mnts *out)
{
    size_t lines = 1;
    for (const char *s = text; (s = strchr(s, '\n')); s++)
        lines++;
    *out = (struct zc_mnts){.m = calloc(lines, sizeof(*out->m)), .text = strdup(text)};
    if (!out->m || !out->text) {
        zc_mnts_free(out);
        return -ENOMEM;
    }
    for (char *rest = out->text, *line; (line = strsep(&rest, "\n"));)
        out->n += mnt_line(line, &out->m[out->n]);
    return 0;
}

int zc_mnts_read(struct zc_mnts *out, struct zc_error *err)
{
    zc_autofree char *text = zc_proc_text("/proc/self/mountinfo");
    int r = text ? zc_mnts_parse(text, out) : -errno;
    return r < 0 ? zc_error_set(err, r, "cannot read /proc/self/mountinfo: %s", strerror(-r)) : 0;
}

void zc_mnts_free(struct zc_mnts *m)
{
    for (size_t i = 0; i < m->n; i++) {
        if (m->m[i].server)
            free(m->m[i].point);
        if (m->m[i].view)
            free(m->m[i].root);
    }
    free(m->m);
    free(m->text);
    *m = (struct zc_mnts){0};
}

const struct zc_mnt *zc_mnts_device(const struct zc_mnts *m, unsigned major, unsigned minor)
{
    for (size_t i = 0; i < m->n; i++) {
        if (m->m[i].major == major && m->m[i].minor == minor)
            return &m->m[i];
    }
    return NULL;
}

/* Does another mount lie on the root of this one? A mount that was moved may be listed before the
   one that it covers. */
static bool mnts_covered(const struct zc_mnts *m, const struct zc_mnt *e)
{
    for (size_t i = 0; i < m->n; i++) {
        const struct zc_mnt *o = &m->m[i];
        if (o != e && o->parent == e->id && strcmp(o->point, e->point) == 0)
            return true;
    }
    return false;
}

const struct zc_mnt *zc_mnts_at(const struct zc_mnts *m, const char *path)
{
    const struct zc_mnt *last = NULL;
    for (size_t i = m->n; i-- > 0;) {
        if (strcmp(m->m[i].point, path) != 0)
            continue;
        if (!mnts_covered(m, &m->m[i]))
            return &m->m[i];
        if (!last)
            last = &m->m[i];
    }
    return last; /* a list in which they cover each other in a circle */
}

const struct zc_mnt *zc_mnts_of(const struct zc_mnts *m, const char *path)
{
    const struct zc_mnt *best = NULL;
    for (size_t i = m->n; i-- > 0;) {
        const struct zc_mnt *e = &m->m[i];
        if (zc_path_below(path, e->point) && (!best || strlen(e->point) > strlen(best->point)))
            best = e;
    }
    return best ? zc_mnts_at(m, best->point) : NULL;
}

bool zc_mnt_is_ours(const struct zc_mnt *m)
{
    return m && m->ours;
}

bool zc_mnt_is_inner_view(const struct zc_mnts *all, const struct zc_mnt *m)
{
    for (size_t i = 0; m->view && i < all->n; i++) {
        const struct zc_mnt *parent = &all->m[i];
        if (parent->id == m->parent)
            return !parent->view && parent->major == m->major && parent->minor == m->minor &&
                   strcmp(parent->point, m->point) != 0;
    }
    return false;
}
