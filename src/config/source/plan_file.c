/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a configuration file into a plan. */
#include "config/options/config.h"
#include "config/source/plan_internal.h"

#include <errno.h>
#include <string.h>
#include <strings.h>

struct plan_reader {
    struct zc_plan *p;
    struct zc_plan_source *at; /* whose section it is; NULL: [mount] */
};

static int plan_section_end(struct plan_reader *k, struct zc_error *err)
{
    if (k->at && !k->at->text)
        return zc_error_set(err, -EINVAL, "the section [/%.200s] before has no 'source = ...'",
                            k->at->at);
    return 0;
}

static int plan_section(void *user, const char *name, unsigned line, struct zc_error *err)
{
    struct plan_reader *k = user;
    struct zc_plan_source *s;
    int r = plan_section_end(k, err);
    if (r < 0)
        return r;
    k->at = NULL;
    if (strcmp(name, "mount") == 0) {
        if (k->p->mount_line)
            return zc_error_set(err, -EEXIST, "[mount] was in line %u already", k->p->mount_line);
        k->p->mount_line = line;
        return 0;
    }
    if (name[0] != '/')
        return zc_error_set(err, -EINVAL,
                            "[%.200s] is not a valid section: use [mount], or a source's path in "
                            "the mount, such as [/data]",
                            name);
    r = zc_plan_source_new(name, NULL, &s, err);
    if (r < 0)
        return r;
    s->line = line;
    r = plan_add(k->p, s, err);
    if (r == 0)
        k->at = s;
    return r;
}

static int plan_no_path(const struct zc_opt *o, const char *value, struct zc_error *err)
{
    if (o->type == ZC_OPT_PATH && value[0] != '/')
        return zc_error_set(err, -EINVAL, "%s '%.200s' must begin with '/'", o->name, value);
    return 0;
}

static int plan_once(unsigned *seen, const char *name, unsigned line, struct zc_error *err)
{
    if (*seen)
        return zc_error_set(err, -EEXIST, "%s was given in line %u already", name, *seen);
    *seen = line;
    return 0;
}

static int plan_mount_setting(struct zc_plan *p, const char *name, const char *value, unsigned line,
                              struct zc_error *err)
{
    const struct zc_opt *o = zc_opt_find(zc_mount_table, name);
    if (!o && strcasecmp(name, "source") == 0)
        return zc_error_set(err, -EINVAL,
                            "source belongs in a section that is named after its path in the "
                            "mount, such as [/data]");
    if (!o)
        return zc_opt_unknown(zc_mount_table, name, err);
    if (o->flags & ZC_OPT_NO_FILE)
        return zc_error_set(err, -EINVAL, "%s is for the command line only", o->name);
    size_t row = (size_t)(o - zc_mount_table.opts);
    int r = plan_once(&p->option_line[row], o->name, line, err);
    if (r == 0)
        r = plan_no_path(o, value, err);
    if (r < 0)
        return r;
    /* The command line has the last word; a wrong value is wrong all the same. */
    struct zc_mount_opts unused = p->o;
    bool given = p->args.given >> row & 1;
    return zc_opt_set(zc_mount_table, name, value, given ? &unused : &p->o, &p->args, err);
}

static int plan_source_setting(struct zc_plan_source *s, const char *name, const char *value,
                               unsigned line, struct zc_error *err)
{
    if (strcasecmp(name, "source") == 0) {
        if (s->text)
            return zc_error_set(err, -EEXIST, "the section has a source already");
        return plan_source_set(s, value, err);
    }
    const struct zc_opt *o = zc_opt_find(zc_mount_table, name);
    if (!o)
        return zc_opt_unknown(zc_source_table, name, err);
    if (!(o->flags & ZC_OPT_SOURCE))
        return zc_error_set(err, -EINVAL,
                            o->flags & ZC_OPT_NO_FILE
                                ? "%s is for the command line only"
                                : "%s is an option of the mount: it belongs in [mount]",
                            o->name);
    int r = plan_once(&s->option_line[o - zc_mount_table.opts], o->name, line, err);
    if (r == 0)
        r = plan_no_path(o, value, err);
    return r < 0 ? r : zc_opt_set(zc_source_table, name, value, &s->o, &s->args, err);
}

static int plan_setting(void *user, const char *name, const char *value, unsigned line,
                        struct zc_error *err)
{
    struct plan_reader *k = user;
    return k->at ? plan_source_setting(k->at, name, value, line, err)
                 : plan_mount_setting(k->p, name, value, line, err);
}

int zc_plan_read(struct zc_plan *p, const char *file, struct zc_error *err)
{
    static const struct zc_config_ops ops = {.section = plan_section, .setting = plan_setting};
    struct plan_reader k = {.p = p};
    p->file = strdup(file);
    if (!p->file)
        return zc_error_set(err, -ENOMEM, "no memory");
    int r = zc_config_read(file, &ops, &k, err);
    if (r == 0 && (r = plan_section_end(&k, err)) < 0)
        zc_error_prefix(err, "%s:%u", file, k.at->line);
    return r;
}
