/* SPDX-License-Identifier: Apache-2.0 */
#include "control/client/mntinfo.h"

#include "base/mountinfo.h"
#include "base/path.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>

static uid_t mnt_user(const char *options)
{
    const char *s = strstr(options, "user_id=");
    unsigned long v = s ? strtoul(s + 8, NULL, 10) : 0;
    return v < UINT32_MAX ? (uid_t)v : 0;
}

/* Translates the entry if it is the kernel view of one source. */
static void mnt_translate_view(const struct zc_mountinfo *line, struct zc_mnt *m)
{
    dev_t fuse;
    char *root;
    if (zc_mountinfo_view(line, &fuse, &root) <= 0)
        return;
    m->root = root;
    m->view = makedev(m->major, m->minor);
    m->major = major(fuse);
    m->minor = minor(fuse);
    m->ours = true;
}

static void mnt_line(const struct zc_mountinfo *line, struct zc_mnt *m)
{
    *m = (struct zc_mnt){.id = line->id,
                         .parent = line->parent,
                         .major = line->major,
                         .minor = line->minor,
                         .root = line->root,
                         .point = line->point,
                         .fstype = line->fstype,
                         .source = line->source,
                         .shared = strstr(line->options, "allow_other"),
                         .uid = mnt_user(line->options)};
    m->ours = strcmp(m->fstype, ZC_FSTYPE) == 0 ||
              (strcmp(m->fstype, "overlay") == 0 && strstr(line->options, "/" ZC_VIEW_DIR));
    mnt_translate_view(line, m);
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
    struct zc_mountinfo line;
    for (char *rest = out->text; zc_mountinfo_next(&rest, &line);)
        mnt_line(&line, &out->m[out->n++]);
    return 0;
}

int zc_mnts_read(struct zc_mnts *out, struct zc_error *err)
{
    zc_autofree char *text = zc_mountinfo_read();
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
