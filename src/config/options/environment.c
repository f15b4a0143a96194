/* SPDX-License-Identifier: Apache-2.0 */
/* Options from ZCACHE_* environment variables, and error messages that name those variables. */
#include "config/options/environment.h"

#include "base/text.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#define VARIABLE_PREFIX "ZCACHE_"

/* ------------------------------------------------------------------ names */

/* Appends an option's variable name: "cache-size" becomes "ZCACHE_CACHE_SIZE". */
static void variable_name(const struct zc_opt *o, struct zc_buf *out)
{
    zc_buf_adds(out, VARIABLE_PREFIX);
    for (const char *c = o->name; *c; c++)
        zc_buf_addc(out, (char)(*c == '-' ? '_' : toupper((unsigned char)*c)));
}

/* Returns true for the variables that Kubernetes sets for any service whose name starts with
 * "zcache", such as ZCACHE_SERVICE_HOST, ZCACHE_PORT=tcp://10.0.0.1:80 and
 * ZCACHE_PORT_80_TCP_ADDR. */
static bool variable_of_service(const char *name, const char *value)
{
    const char *port = strstr(name, "PORT");
    return strstr(name, "SERVICE_HOST") || strstr(name, "SERVICE_PORT") ||
           (port && !port[4] && strstr(value, "://")) ||
           (port && port[4] == '_' && isdigit((unsigned char)port[5]));
}

/* Appends a note about a ZCACHE_* variable that matches no option, with a suggestion if there is
 * one. */
static void variable_unknown(struct zc_opt_table t, const char *name, struct zc_buf *notes)
{
    struct zc_error err = {0};
    zc_autofree char *option = strdup(name);
    for (char *c = option; c && *c; c++)
        *c = (char)(*c == '_' ? '-' : tolower((unsigned char)*c));
    zc_opt_unknown(t, option ? option : name, &err);
    zc_buf_addf(notes, VARIABLE_PREFIX "%.100s: %s\n", name, err.text);
}

/* ------------------------------------------------------------------ values */

static bool variable_flag(struct zc_opt_table t, zc_opt_rows from_args, const char *name,
                          const void *values)
{
    const struct zc_opt *o = zc_opt_find(t, name);
    return o && (from_args >> (o - t.opts) & 1) &&
           *(const bool *)((const char *)values + o->offset);
}

/* Returns true if the command line has set this option or its opposite, which overrides the
 * variable. */
static bool variable_overruled(struct zc_opt_table t, const struct zc_opt *o, zc_opt_rows from_args,
                               const void *values, const struct zc_opt_args *args)
{
    if (from_args >> (o - t.opts) & 1)
        return true;
    if (strcmp(o->name, "read-only") == 0)
        return variable_flag(t, from_args, "writable", values);
    if (strcmp(o->name, "writable") == 0 || strcmp(o->name, "write-back") == 0 ||
        strcmp(o->name, "defer-renames") == 0 || strcmp(o->name, "global-locks") == 0)
        return args->ro || variable_flag(t, from_args, "read-only", values);
    return false;
}

int zc_variables_read(struct zc_opt_table t, char *const *variables, unsigned without, void *values,
                      struct zc_opt_args *args, struct zc_buf *notes, struct zc_error *err)
{
    static const size_t prefix = sizeof(VARIABLE_PREFIX) - 1;
    const zc_opt_rows from_args = args->given;
    for (; variables && *variables; variables++) {
        const char *equals = strchr(*variables, '=');
        if (strncmp(*variables, VARIABLE_PREFIX, prefix) != 0 || !equals)
            continue;
        zc_autofree char *name =
            strndup(*variables + prefix, (size_t)(equals - *variables) - prefix);
        if (!name)
            return zc_error_set(err, -ENOMEM, "no memory");
        const char *value = equals + 1, *bare = value;
        size_t n = strlen(value);
        zc_text_unquote(&bare, &n);
        /* ZCACHE_RUN_DIR is not an option; it applies to all commands
         * (control/client/ctl_path.h). */
        if (n == 0 || strcmp(name, "RUN_DIR") == 0 || variable_of_service(name, value))
            continue;
        const struct zc_opt *o = zc_opt_find(t, name);
        if (!o)
            variable_unknown(t, name, notes);
        if (!o || (o->flags & without) || variable_overruled(t, o, from_args, values, args))
            continue;
        int r = zc_opt_set(t, name, value, values, args, err);
        if (r < 0) {
            zc_error_prefix(err, VARIABLE_PREFIX "%s", name);
            return r;
        }
        args->variables |= (zc_opt_rows)1 << (o - t.opts);
    }
    return 0;
}

/* ------------------------------------------------------------------ messages */

/* If s starts with "--NAME" or "-o NAME" for an option in `rows`, stores the option in *o and
 * returns the length of that text. Otherwise returns 0. */
static size_t variable_at(struct zc_opt_table t, zc_opt_rows rows, const char *s,
                          const struct zc_opt **o)
{
    size_t dashes = 0;
    if (strncmp(s, "--", 2) == 0)
        dashes = 2;
    else if (strncmp(s, "-o ", 3) == 0)
        dashes = 3;
    size_t n = dashes ? strspn(s + dashes, "abcdefghijklmnopqrstuvwxyz0123456789-") : 0;
    for (size_t i = 0; n && i < t.n; i++) {
        *o = &t.opts[i];
        if ((rows >> i & 1) && strlen((*o)->name) == n && memcmp((*o)->name, s + dashes, n) == 0)
            return dashes + n;
    }
    return 0;
}

void zc_variables_explain(struct zc_opt_table t, zc_opt_rows rows, struct zc_error *err)
{
    zc_autobuf struct zc_buf out = {0};
    const struct zc_opt *o = NULL;
    for (const char *s = err->text; *s;) {
        size_t n = variable_at(t, rows, s, &o);
        if (n)
            variable_name(o, &out);
        else
            zc_buf_addc(&out, *s);
        s += n ? n : 1;
    }
    if (out.p && !out.failed)
        snprintf(err->text, sizeof(err->text), "%s", out.p);
}
