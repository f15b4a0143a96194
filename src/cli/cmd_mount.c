/* SPDX-License-Identifier: Apache-2.0 */
/* The command lines of `zcache mount`, `zcache serve` and mount.zcache. */
#include "cli/cli.h"
#include "cli/mount_job.h"
#include "control/client/ctl_path.h"
#include "control/client/job.h"
#include "control/client/target.h"

#include "base/path.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define MOUNT_TAKES                                                                                \
    "mount takes a SOURCE (or several as /PATH=SOURCE, or --config FILE) and a MOUNTPOINT"

static void mount_job_free(struct mount_job *j)
{
    mount_unlock_point(j);
    zc_plan_free(&j->plan);
    free(j->point);
    free(j->cache_dir);
    free(j->log_dir);
    free(j->log_file);
}

/* An option between two of the `n` sources looks as if it belonged to one of them. */
static void mount_note_shared_options(const struct zc_plan *p, size_t n)
{
    for (size_t i = 0; i < zc_source_table.n; i++) {
        const struct zc_opt *o = &zc_source_table.opts[i];
        if (p->args.position[i] == 0 || p->args.position[i] >= n)
            continue;
        fprintf(stderr, "zcache: note: --%s applies to all sources, wherever it stands; ", o->name);
        if (o->type == ZC_OPT_FLAG)
            fprintf(stderr, "for one source, write --%s=/PATH\n", o->name);
        else
            fputs("zcache.conf(5) sets it for one source\n", stderr);
    }
}

/* The words are SOURCE, or /PATH=SOURCE of each. */
static int mount_understand(struct mount_job *j, char *const *words, size_t n, struct zc_error *err)
{
    int r = zc_plan_check_flag_words(&j->plan, words, n, err);
    for (size_t i = 0; i < n && r == 0; i++)
        r = zc_plan_add_word(&j->plan, words[i], err);
    if (r == 0 && j->plan.o.config)
        r = zc_plan_read(&j->plan, j->plan.o.config, err);
    if (r == 0 && j->plan.n == 0 && !j->plan.file)
        r = zc_error_set(err, -EINVAL, MOUNT_TAKES);
    if (r == 0)
        r = zc_plan_scope_flags(&j->plan, err);
    if (r == 0)
        mount_note_shared_options(&j->plan, n);
    if (r == 0 && j->plan.args.ro && zc_plan_read_only(&j->plan))
        fputs("zcache: note: mounted read-only, because 'ro' overrides 'writable'\n", stderr);
    bool writable = j->plan.o.writable; /* zc_plan_finish may drop a variable */
    if (r == 0)
        r = zc_plan_finish(&j->plan, geteuid(), err);
    for (size_t i = 0; i < j->plan.n && r == 0 && writable; i++) {
        struct zc_error note;
        if (zc_plan_source_skips_writable(j->plan.s[i], &note))
            fprintf(stderr, "zcache: note: %s\n", note.text);
    }
    if (r < 0)
        zc_cli_explain(&j->plan, err);
    return r;
}

static void mount_note_rw(const struct mount_job *j)
{
    if (j->plan.args.rw && !mount_writes(j))
        fputs("zcache: note: mounted read-only, because mount(8) passes 'rw' by default; the "
              "option 'writable' allows writes\n",
              stderr);
}

/* Removes the argument by which `zcache run` names its socket. Returns that name, or NULL. */
static const char *mount_take_supervisor(struct zc_cli *c)
{
    size_t length = strlen(ZC_SUPERVISOR_ARGUMENT);
    if (c->argc < 2 || strncmp(c->argv[1], ZC_SUPERVISOR_ARGUMENT, length) != 0)
        return NULL;
    c->argc--;
    c->argv++;
    return c->argv[0] + length;
}

int zc_cmd_mount(struct zc_cli *c)
{
    __attribute__((cleanup(mount_job_free))) struct mount_job j = {0};
    struct zc_opt_args *args = &j.plan.args;
    zc_plan_init(&j.plan);
    j.cfg.supervisor = mount_take_supervisor(c);
    int r = zc_opt_parse(zc_mount_table, true, c->argc, c->argv, &j.plan.o, args, &c->err);
    if (r == 0 && (c->args.help = args->help))
        return ZC_EXIT_OK;
    if (r == 0 && args->rw && !j.plan.o.read_only)
        r = zc_opt_set(zc_mount_table, "writable", NULL, &j.plan.o, args, &c->err);
    if (r < 0 || zc_cli_variables(&j.plan, args->pos, args->n_pos, 0, &c->err) < 0)
        return ZC_EXIT_USAGE;
    if (args->n_pos < (j.plan.o.config ? 1 : 2))
        return zc_cli_usage(c, MOUNT_TAKES ", %zu given", args->n_pos);
    const char *point = args->pos[args->n_pos - 1];
    if (strstr(point, "://"))
        return zc_cli_usage(c, "'%.300s' is a source; the MOUNTPOINT comes last", point);
    if (args->rw && j.plan.o.read_only)
        return zc_cli_usage(c, "-o rw and --read-only exclude each other");
    if (mount_understand(&j, args->pos, args->n_pos - 1, &c->err) < 0)
        return ZC_EXIT_USAGE;
    return mount_run(&j, point, &c->err);
}

int zc_cmd_serve(struct zc_cli *c)
{
    __attribute__((cleanup(mount_job_free))) struct mount_job j = {.cfg.server = true};
    struct zc_opt_args *args = &j.plan.args;
    zc_plan_init(&j.plan);
    int r = zc_opt_parse(zc_mount_table, false, c->argc, c->argv, &j.plan.o, args, &c->err);
    if (r == 0 && (c->args.help = args->help))
        return ZC_EXIT_OK;
    if (r < 0 || zc_cli_variables(&j.plan, args->pos, args->n_pos, ZC_OPT_FUSE, &c->err) < 0)
        return ZC_EXIT_USAGE;
    size_t n = args->n_pos;
    const char *name = ZC_SERVER_DEFAULT;
    if (n > 0 && zc_is_server_name(args->pos[n - 1]))
        name = args->pos[--n];
    if (n == 0 && !j.plan.o.config)
        return zc_cli_usage(c, "serve takes a SOURCE, several as /PATH=SOURCE, or --config FILE");
    if (n > 1 && !strstr(args->pos[n - 1], "://"))
        return zc_cli_usage(c, "'%.300s' is neither a source nor @NAME; serve takes no mount point",
                            args->pos[n - 1]);
    if (zc_servers_check_name(name, &c->err) < 0 ||
        mount_understand(&j, args->pos, n, &c->err) < 0 ||
        zc_serve_opts_check(&j.plan.o, args, &c->err) < 0)
        return ZC_EXIT_USAGE;
    return mount_run(&j, name, &c->err);
}

/* A group of the flags that mount(8) passes on: sloppy, fake, no mtab, verbose. */
static bool mount_helper_flags(const char *a)
{
    return a[0] == '-' && a[1] && strspn(a + 1, "sfnv") == strlen(a + 1);
}

/* With a configuration file, fstab's first field says nothing; it must be some word, though. */
static int mount_helper_understand(struct mount_job *j, char *source, struct zc_error *err)
{
    bool none = strcmp(source, "none") == 0 || strcmp(source, "zcache") == 0;
    if (j->plan.o.config && !none) {
        zc_error_set(
            err, -EINVAL,
            "'%.200s' and -o config both name sources: write 'zcache' in place of the first",
            source);
        zc_cli_explain(&j->plan, err);
        return -EINVAL;
    }
    return mount_understand(j, &source, j->plan.o.config ? 0 : 1, err);
}

/* Takes the word off the end of a list of options. */
static void mount_cut(char *list, const char *word)
{
    size_t n = strlen(list), w = strlen(word);
    if (n > w && list[n - w - 1] == ',' && strcmp(list + n - w, word) == 0)
        list[n - w - 1] = 0;
    else if (strcmp(list, word) == 0)
        list[0] = 0;
}

/* FUSE's helper hands on what is for itself: words that it adds at the end, and the name of a mount that it
   has made already. */
int zc_cmd_mount_fuse(struct zc_cli *c)
{
    char **argv = c->argv;
    bool handed = zc_path_fd(argv[2]) >= 0;
    for (int i = 1; i + 1 < c->argc; i++) {
        if (strcmp(argv[i], "-o") != 0)
            continue;
        mount_cut(argv[i + 1], "suid");
        mount_cut(argv[i + 1], "dev");
        char *name = handed ? strstr(argv[i + 1], "fsname=") : NULL;
        if (name && (name == argv[i + 1] || name[-1] == ',')) {
            size_t n = strcspn(name, ",");
            n += name[n] == ',';
            memmove(name, name + n, strlen(name + n) + 1);
        }
    }
    return zc_cmd_mount_helper(c);
}

/* mount(8) says "rw" unless it was told "ro", also for "defaults"; so it is noted and not refused.
 */
int zc_cmd_mount_helper(struct zc_cli *c)
{
    __attribute__((cleanup(mount_job_free))) struct mount_job j = {.helper = true};
    char **argv = c->argv;
    char *pos[2] = {NULL, NULL};
    size_t n_pos = 0;
    bool sloppy = false, fake = false;
    int r = 0;

    zc_plan_init(&j.plan);
    struct zc_opt_args *args = &j.plan.args;
    /* -s counts wherever it stands. */
    for (int i = 1; i < c->argc; i++)
        sloppy |= mount_helper_flags(argv[i]) && strchr(argv[i], 's');
    for (int i = 1; i < c->argc && r == 0; i++) {
        char *a = argv[i];
        bool has_value = i + 1 < c->argc;
        if (a[0] != '-' && n_pos < 2)
            pos[n_pos++] = a;
        else if (strcmp(a, "-o") == 0 && has_value)
            r = zc_opt_parse_o(zc_mount_table, argv[++i], sloppy, &j.plan.o, args, &c->err);
        else if (strcmp(a, "-t") == 0 && has_value)
            i++;
        else if (strcmp(a, "-N") == 0 && has_value)
            r = zc_cli_enter(argv[++i], &c->err);
        else if (mount_helper_flags(a))
            fake |= strchr(a, 'f') != NULL;
        else if (strcmp(a, "--help") == 0 || strcmp(a, "-h") == 0)
            args->help = ZC_HELP_FULL;
        else
            r = zc_error_set(&c->err, -EINVAL,
                             "mount.zcache: '%s' is not understood; it is called by mount(8)", a);
    }
    if (args->help) {
        puts("Usage: mount.zcache SOURCE MOUNTPOINT [-sfnv] [-N NAMESPACE] [-o "
             "OPTION[,OPTION=VALUE...]]\n"
             "Called by mount(8) for file systems of type zcache. The options are those of 'zcache "
             "mount --help'; with config=FILE the SOURCE is 'none'.");
        return ZC_EXIT_OK;
    }
    if (r < 0 || zc_cli_variables(&j.plan, pos, n_pos, ZC_OPT_NO_O, &c->err) < 0)
        return ZC_EXIT_USAGE;
    if (n_pos != 2)
        return zc_cli_usage(c, "mount.zcache takes a source and a mount point");
    if (mount_helper_understand(&j, pos[0], &c->err) < 0)
        return ZC_EXIT_USAGE;
    if (fake)
        return ZC_EXIT_OK;
    mount_note_rw(&j);
    return mount_run(&j, pos[1], &c->err);
}
