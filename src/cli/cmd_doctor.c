/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `zcache doctor` understands a call as `zcache mount` does, by the same table of options and the
 * same plan: in a command that failed "doctor" can take the place of "mount". It looks at the
 * sources one by one.
 */
#include "cli/cli.h"
#include "cli/doctor_signals.h"
#include "control/client/ctl_path.h"
#include "control/client/target.h"
#include "config/source/doctor.h"
#include "config/source/plan.h"

#include "base/json.h"
#include "base/log.h"
#include "base/plural.h"
#include "base/redact.h"
#include "base/text.h"
#include "daemon/status/status.h"
#include "doctor/thorough.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/utsname.h>

/* What it has besides the options of mount. */
static const struct zc_opt doctor_rows[] = {
    {"json", 0, ZC_OPT_FLAG, 0, NULL, "Print a JSON object for each source."},
    {"thorough", 0, ZC_OPT_FLAG, 0, NULL,
     "Also test file operations on the store, without mounting."},
};
const struct zc_opt_table zc_doctor_table = {doctor_rows, ZC_ARRAY_SIZE(doctor_rows)};

/* ------------------------------------------------------------------ output */

struct doctor_output {
    json_t *steps;     /* NULL: as text */
    const char *group; /* whose name was printed last */
    bool thorough;
    json_t *earlier;   /* the local findings that the reports on earlier sources have printed */
    json_t *findings;  /* collects this source's local findings; NULL after the local checks */
    unsigned repeated; /* the warnings and failures that were omitted as repetitions */
};

static const struct {
    const char *plain, *thorough, *json;
} doctor_words[] = {
    [ZC_DOC_OK] = {"ok", "passed", "ok"},
    [ZC_DOC_NOTE] = {"-", "-", "note"},
    [ZC_DOC_WARNING] = {"warning", "warning", "warning"},
    [ZC_DOC_FAILED] = {"FAILED", "FAILED", "failed"},
    [ZC_DOC_UNTESTED] = {"-", "not tested", "note"},
};

static const char *doctor_text_prefix(const struct zc_doc_step *s)
{
    return s->result == ZC_DOC_UNTESTED ? "not tested: " : "";
}

/* Records a local finding, and returns true if an earlier source had it too. The text of a success
 * is not compared, because it may contain a measurement such as the free space. */
static bool doctor_repeats(struct doctor_output *out, const struct zc_doc_step *s)
{
    bool problem = s->result == ZC_DOC_WARNING || s->result == ZC_DOC_FAILED;
    json_t *finding =
        json_pack("[s i o]", s->name, (int)s->result, zc_json_string(problem ? s->text : ""));
    bool repeats = zc_json_has(out->earlier, finding);
    if (!repeats)
        json_array_append(out->findings, finding);
    json_decref(finding);
    out->repeated += repeats && problem;
    return repeats;
}

static void doctor_print(void *user, const struct zc_doc_step *s)
{
    struct doctor_output *out = user;
    int indent;
    if (out->findings && doctor_repeats(out, s))
        return;
    bool additional = out->findings && json_array_size(out->earlier);
    if (out->group != s->group)
        puts(additional ? "further local checks for this source" : s->group);
    out->group = s->group;
    if (out->thorough)
        indent = printf("  %-10s  %-19s ", doctor_words[s->result].thorough, s->name);
    else
        indent = printf("  %-8s %-19s ", doctor_words[s->result].plain, s->name);
    printf("%s%s", out->thorough ? "" : doctor_text_prefix(s), s->text);
    if (s->ms >= 0)
        printf(s->ms < 10 ? " (%.1f ms)" : " (%.0f ms)", s->ms);
    putchar('\n');
    if (s->consequence)
        printf("%*sconsequence: %s\n", indent, "", s->consequence);
    if (s->fix)
        printf("%*s-> %s\n", indent, "", s->fix);
    fflush(stdout);
}

static void doctor_collect(void *user, const struct zc_doc_step *s)
{
    struct doctor_output *out = user;
    zc_autofree char *text = zc_text_format("%s%s", doctor_text_prefix(s), s->text);
    json_t *o =
        json_pack("{s:s s:s s:s s:o s:s* s:o*}", "group", s->group, "step", s->name, "result",
                  doctor_words[s->result].json, "text", zc_json_string(text ? text : s->text),
                  "consequence", s->consequence, "fix", s->fix ? zc_json_string(s->fix) : NULL);
    if (s->result == ZC_DOC_UNTESTED)
        json_object_set_new(o, "untested", json_true());
    if (s->ms >= 0)
        json_object_set_new(o, "ms", json_real((double)(int64_t)(s->ms * 1000) / 1000));
    json_array_append_new(out->steps, o);
}

/* Takes the steps over. */
static void doctor_end_json(const struct zc_doctor *d, const char *source, json_t *steps)
{
    struct utsname system = {0};
    uname(&system);
    json_auto_t *o = json_pack("{s:o s:s s:s s:o s:b s:i s:i s:i s:o}", "source",
                               zc_json_string(source), "version", zc_daemon_release(), "commit",
                               zc_daemon_commit(), "kernel", zc_json_string(system.release), "ok",
                               !d->failed && !d->interrupted, "failed", (int)d->failed, "warnings",
                               (int)d->warnings, "untested", (int)d->untested, "steps", steps);
    zc_cli_json(o);
}

static void doctor_end_text(const struct zc_doctor *d)
{
    const struct doctor_output *out = d->user;
    const char *plural = zc_plural(d->warnings);
    if (out->repeated)
        printf("\nthis source also has %s shown above", ZC_COUNTED(out->repeated, "local problem"));
    if (d->thorough)
        printf("\n%u failed, %u warning%s, %u not tested\n", d->failed, d->warnings, plural,
               d->untested);
    else if (d->failed)
        printf("\n%u failed, %u warning%s\n", d->failed, d->warnings, plural);
    else if (d->warnings)
        printf("\nit would mount; %u warning%s; --thorough tests file operations\n", d->warnings,
               plural);
    else
        printf("\nit would mount; --thorough tests file operations\n");
}

/* ------------------------------------------------------------------ the command */

struct doctor_call {
    struct zc_plan plan;
    const char *point; /* NULL: none was named */
    bool json, thorough;
    json_t *findings; /* the local findings that have been printed */
};

static void doctor_check(struct zc_doctor *d, const struct doctor_call *c, struct zc_plan_source *s)
{
    struct doctor_output *out = d->user;
    out->findings = json_array();
    if (c->thorough && !c->point) { /* a machine without FUSE can test a store too */
        zc_doc_group(d, "this machine");
        zc_doc_step(d, "mounting", ZC_DOC_UNTESTED, -1, NULL, "no MOUNTPOINT was given");
    } else {
        zc_doc_local(d, c->point);
    }
    json_array_extend(out->earlier, out->findings);
    json_decref(zc_steal_ptr(&out->findings));
    unsigned failed = d->failed;
    s->src.kind->doctor(d);
    bool reachable = d->listed || d->failed == failed;
    if (c->thorough)
        zc_doc_thorough(d, &c->plan, s, reachable ? NULL : "the source cannot be listed");
    else if (reachable && s->o.writable && !d->writes_reported)
        zc_doc_step(d, "writes", ZC_DOC_UNTESTED, -1, NULL, "pass --thorough to test them");
}

static int doctor_report(struct zc_doctor *d, const struct doctor_call *c, struct zc_plan_source *s,
                         const char *source)
{
    struct doctor_output *out = d->user;
    int r = zc_net_new(&(struct zc_net_config){.loops = 1}, &d->net);
    if (r < 0)
        return r;
    if (c->json)
        out->steps = json_array();
    else
        printf("zcache %s looks at %s\n\n", zc_daemon_release(), source);
    doctor_check(d, c, s);
    if (c->json)
        doctor_end_json(d, source, out->steps);
    else
        doctor_end_text(d);
    zc_net_free(d->net);
    return 0;
}

static int doctor_run(const struct doctor_call *c, struct zc_plan_source *s, const char *source)
{
    char random[ZC_MARK_BYTES];
    struct doctor_signals signals;
    struct doctor_output out = {.thorough = c->thorough, .earlier = c->findings};
    struct zc_doctor d = {.o = &s->o,
                          .src = &s->src,
                          .thorough = c->thorough,
                          .report = c->json ? doctor_collect : doctor_print,
                          .user = &out};
    zc_mark_new("", random);
    snprintf(d.scratch, sizeof(d.scratch), ".zcache-doctor-%.*s", ZC_MARK_TOKEN, random);
    signal(SIGPIPE, SIG_IGN);
    zc_log_set_level(ZC_LOG_ERR);
    int r = doctor_signals_start(&signals, &d);
    if (r == 0) {
        r = doctor_report(&d, c, s, source);
        doctor_signals_end(&signals);
    }
    if (r < 0)
        return zc_cli_fail(ZC_EXIT_FAIL, "cannot start a thread: %s", strerror(-r));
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
    if (r == 0)
        r = zc_plan_check_flag_words(p, words, *n, err);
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
    if (r == 0)
        r = zc_plan_scope_flags(p, err);
    return r == 0 ? zc_plan_finish(p, geteuid(), err) : r;
}

static int doctor_all(const struct doctor_call *c, size_t n)
{
    const struct zc_plan *p = &c->plan;
    int status = ZC_EXIT_OK;
    for (size_t i = 0, shown = 0; i < p->n; i++) {
        struct zc_plan_source *s = p->s[i];
        zc_autobuf struct zc_buf name = {0};
        if (p->o.config && !doctor_named(s, p->args.pos, n))
            continue;
        if (*s->at || s->line)
            zc_buf_addf(&name, "/%s=", s->at);
        zc_buf_adds(&name, s->text);
        if (name.failed)
            return zc_cli_fail(ZC_EXIT_FAIL, "out of memory");
        zc_redact_text(name.p);
        if (shown++ && !c->json)
            putchar('\n');
        if (doctor_run(c, s, name.p) != ZC_EXIT_OK)
            status = ZC_EXIT_FAIL;
    }
    return status;
}

static int doctor_parse(struct zc_cli *c, struct doctor_call *call)
{
    struct zc_opt_args *args = &call->plan.args;
    int words = 0;
    for (int i = 0; i < c->argc; i++) { /* its own options go, and mount's remain */
        if (strcmp(c->argv[i], "--json") == 0)
            call->json = true;
        else if (strcmp(c->argv[i], "--thorough") == 0)
            call->thorough = true;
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
    json_auto_t *findings = json_array();
    struct doctor_call call = {.findings = findings};
    zc_plan_init(&call.plan);
    int status = doctor_parse(c, &call);
    zc_plan_free(&call.plan);
    return status;
}
