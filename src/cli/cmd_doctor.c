/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `zcache doctor` understands a call as `zcache mount` does, by the same table of options and the
 * same plan: in a command that failed "doctor" can take the place of "mount". It looks at the
 * sources one by one.
 */
#include "cli/cli.h"
#include "control/client/ctl_path.h"
#include "control/client/target.h"
#include "config/source/doctor.h"
#include "config/source/plan.h"

#include "base/json.h"
#include "base/log.h"
#include "daemon/status.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

/* What it has besides the options of mount. */
static const struct zc_opt doctor_rows[] = {
    {"json", 0, ZC_OPT_FLAG, 0, NULL, "Print a JSON object for each source."},
};
const struct zc_opt_table zc_doctor_table = {doctor_rows, ZC_ARRAY_SIZE(doctor_rows)};

/* ------------------------------------------------------------------ output */

struct doctor_output {
    json_t *steps;     /* NULL: as text */
    const char *group; /* whose name was printed last */
};

static const char *const doctor_words[] = {"ok", "-", "warning", "FAILED"};

static void doctor_print(void *user, const struct zc_doc_step *s)
{
    struct doctor_output *out = user;
    if (out->group != s->group)
        printf("%s\n", s->group);
    out->group = s->group;
    printf("  %-8s %-19s %s", doctor_words[s->result], s->name, s->text);
    if (s->ms >= 0)
        printf(s->ms < 10 ? " (%.1f ms)" : " (%.0f ms)", s->ms);
    putchar('\n');
    if (s->fix)
        printf("  %-8s %-19s -> %s\n", "", "", s->fix);
    fflush(stdout);
}

static void doctor_collect(void *user, const struct zc_doc_step *s)
{
    static const char *const results[] = {"ok", "note", "warning", "failed"};
    struct doctor_output *out = user;
    json_t *o = json_pack("{s:s s:s s:s s:o s:o*}", "group", s->group, "step", s->name, "result",
                          results[s->result], "text", zc_json_string(s->text), "fix",
                          s->fix ? zc_json_string(s->fix) : NULL);
    if (s->ms >= 0)
        json_object_set_new(o, "ms", json_real((double)(int64_t)(s->ms * 1000) / 1000));
    json_array_append_new(out->steps, o);
}

/* Takes the steps over. */
static void doctor_end_json(const struct zc_doctor *d, const char *source, json_t *steps)
{
    json_auto_t *o = json_pack("{s:o s:s s:b s:i s:i s:o}", "source", zc_json_string(source),
                               "version", zc_daemon_release(), "ok", d->failed == 0, "failed",
                               (int)d->failed, "warnings", (int)d->warnings, "steps", steps);
    zc_cli_json(o);
}

static void doctor_end_text(const struct zc_doctor *d)
{
    if (d->failed)
        printf("\n%u failed, %u warning%s\n", d->failed, d->warnings, d->warnings == 1 ? "" : "s");
    else if (d->warnings)
        printf("\nit would mount; %u warning%s\n", d->warnings, d->warnings == 1 ? "" : "s");
    else
        printf("\nall is well\n");
}

/* ------------------------------------------------------------------ the command */

struct doctor_call {
    struct zc_plan plan;
    const char *point; /* NULL: none was named */
    bool json;
};

static int doctor_run(const struct doctor_call *c, const struct zc_plan_source *s,
                      const char *source)
{
    const struct zc_source *src = &s->src;
    bool json = c->json;
    struct zc_net_config net = {.loops = 1};
    struct doctor_output out = {.steps = json ? json_array() : NULL};
    struct zc_doctor d = {
        .o = &s->o, .src = src, .report = json ? doctor_collect : doctor_print, .user = &out};
    signal(SIGPIPE, SIG_IGN);
    zc_log_set_level(ZC_LOG_ERR);
    int r = zc_net_new(&net, &d.net);
    if (r < 0) {
        json_decref(out.steps);
        return zc_cli_fail(ZC_EXIT_FAIL, "cannot start the network's thread: %s", strerror(-r));
    }
    if (!json)
        printf("zcache %s looks at %s\n\n", zc_daemon_release(), source);
    zc_doc_local(&d, c->point);
    src->kind->doctor(&d);
    if (json)
        doctor_end_json(&d, source, out.steps);
    else
        doctor_end_text(&d);
    zc_net_free(d.net);
    return d.failed ? ZC_EXIT_FAIL : ZC_EXIT_OK;
}

/* Is this source asked for? Without names all are. */
static bool doctor_named(const struct zc_plan_source *s, char *const *names, size_t n)
{
    size_t at = strlen(s->at);
    for (size_t i = 0; i < n; i++) {
        if (names[i][0] != '/' || strncmp(names[i] + 1, s->at, at) != 0)
            continue;
        const char *rest = names[i] + 1 + at;
        if (!rest[strspn(rest, "/")])
            return true;
    }
    return n == 0;
}

/* People name the mount that troubles them. */
static int doctor_mounted(const char *word, struct zc_error *err)
{
    zc_automnts struct zc_mnts mnts = {0};
    if (strstr(word, "://") || zc_mnts_read(&mnts, NULL) < 0 || !zc_target_mount(&mnts, word, NULL))
        return 0;
    return zc_error_set(err, -EINVAL,
                        "'%.300s' is a mount: 'zcache status %.300s' shows its state; doctor takes "
                        "the SOURCE and options of 'zcache mount'",
                        word, word);
}

/* The words are sources, or with a file the paths of some of it; the last may be a mount point. *n
   becomes how many there are of the former. */
static int doctor_understand(struct doctor_call *c, size_t *n, struct zc_error *err)
{
    struct zc_plan *p = &c->plan;
    char *const *words = p->args.pos;
    struct stat st;
    int r = p->o.config ? zc_plan_read(p, p->o.config, err) : 0;
    for (size_t i = 0; i < *n && r == 0; i++) {
        bool last = i + 1 == *n, found = false;
        for (size_t k = 0; k < p->n && p->o.config; k++)
            found |= doctor_named(p->s[k], &words[i], 1);
        if (found)
            continue;
        if (last && !strstr(words[i], "://") &&
            (zc_is_server_name(words[i]) ||
             (p->o.config ? stat(words[i], &st) == 0 && S_ISDIR(st.st_mode) : i > 0)))
            c->point = words[i];
        else if (p->o.config)
            r = zc_error_set(err, -ENOENT, "%.300s has no section [%.300s]", p->o.config, words[i]);
        else if ((r = doctor_mounted(words[i], err)) == 0)
            r = zc_plan_add_word(p, words[i], err);
    }
    if (r == 0 && p->n == 0 && p->o.config)
        r = zc_error_set(
            err, -EINVAL,
            "'%.300s' names no source, so there is nothing to check: add a section such as [/data]",
            p->o.config);
    else if (r == 0 && p->n == 0)
        r = zc_error_set(err, -EINVAL, "doctor takes a SOURCE, or --config FILE");
    *n -= c->point != NULL;
    return r == 0 ? zc_plan_finish(p, geteuid(), err) : r;
}

static int doctor_all(const struct doctor_call *c, size_t n)
{
    const struct zc_plan *p = &c->plan;
    int status = ZC_EXIT_OK;
    for (size_t i = 0, shown = 0; i < p->n; i++) {
        const struct zc_plan_source *s = p->s[i];
        zc_autobuf struct zc_buf name = {0};
        if (p->o.config && !doctor_named(s, p->args.pos, n))
            continue;
        if (*s->at || s->line)
            zc_buf_addf(&name, "/%s=", s->at);
        zc_buf_adds(&name, s->text);
        if (shown++ && !c->json)
            putchar('\n');
        if (doctor_run(c, s, name.p ? name.p : s->text) != ZC_EXIT_OK)
            status = ZC_EXIT_FAIL;
    }
    return status;
}

static int doctor_parse(struct zc_cli *c, struct doctor_call *call)
{
    struct zc_opt_args *args = &call->plan.args;
    int words = 0;
    for (int i = 0; i < c->argc; i++) { /* its own option goes, and mount's remain */
        if (strcmp(c->argv[i], "--json") == 0)
            call->json = true;
        else
            c->argv[words++] = c->argv[i];
    }
    if (zc_opt_parse(zc_mount_table, true, words, c->argv, &call->plan.o, args, &c->err) < 0)
        return ZC_EXIT_USAGE;
    if ((c->args.help = args->help))
        return ZC_EXIT_OK;
    if (zc_cli_variables(&call->plan, args->pos, args->n_pos, 0, &c->err) < 0)
        return ZC_EXIT_USAGE;
    size_t n = args->n_pos;
    if (doctor_understand(call, &n, &c->err) == 0)
        return doctor_all(call, n);
    zc_cli_explain(&call->plan, &c->err);
    return ZC_EXIT_USAGE;
}

int zc_cmd_doctor(struct zc_cli *c)
{
    struct doctor_call call = {0};
    zc_plan_init(&call.plan);
    int status = doctor_parse(c, &call);
    zc_plan_free(&call.plan);
    return status;
}
