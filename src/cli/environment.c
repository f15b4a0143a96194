/* SPDX-License-Identifier: Apache-2.0 */
/* Cleanup of the process's environment, and the options of `zcache mount` that come from it
 * (config/options/environment.h). */
#include "cli/cli.h"
#include "daemon/daemon.h"
#include "config/options/environment.h"
#include "config/source/plan.h"
#include "base/text.h"

#include <stdio.h>
#include <string.h>

/* Returns true if zcache or one of its libraries reads this variable. `name` is the length of the
 * variable's name. */
static bool environment_is_ours(const char *entry, size_t name)
{
    static const char proxy[] = "_proxy";
    const size_t n = sizeof(proxy) - 1;
    for (const struct zc_source_kind *const *kind = zc_source_kinds; *kind; kind++) {
        for (size_t i = 0; i < ZC_ARRAY_SIZE((*kind)->variable_prefixes); i++) {
            const char *prefix = (*kind)->variable_prefixes[i];
            if (prefix && strncmp(entry, prefix, strlen(prefix)) == 0)
                return true;
        }
    }
    return strncmp(entry, "SSL_CERT_", 9) == 0 ||
           (name > n && strncasecmp(entry + name - n, proxy, n) == 0);
}

/* docker's --env-file, systemd and many shell exports leave quotes, carriage returns and whitespace
 * around a value, and these are never meant as part of it. */
void zc_cli_environment(void)
{
    for (char **e = environ; e && *e; e++) {
        size_t name = strcspn(*e, "="), n;
        if (!(*e)[name] || !environment_is_ours(*e, name))
            continue;
        const char *value = *e + name + 1, *bare = value;
        n = strlen(value);
        zc_text_unquote(&bare, &n);
        if (n == strlen(value))
            continue;
        zc_autofree char *key = strndup(*e, name), *clean = strndup(bare, n);
        if (key && clean)
            setenv(key, clean, 1); /* replaces the entry in place, so the iteration stays valid */
    }
}

/* Ignores ZCACHE_CONFIG if the command line names a source. The user then wants that source, not
 * the sources in the default configuration file. */
static void variables_config(struct zc_plan *p, char *const *words, size_t n)
{
    const struct zc_opt *config = zc_opt_find(zc_mount_table, "config");
    for (size_t i = 0; i < n; i++) {
        if (strstr(words[i], "://") && (p->args.variables >> (config - zc_mount_table.opts) & 1))
            p->o.config = NULL;
    }
}

int zc_cli_variables(struct zc_plan *p, char *const *words, size_t n, unsigned without,
                     struct zc_error *err)
{
    zc_autobuf struct zc_buf notes = {0};
    if (getenv(ZC_HANDOVER_VARIABLE)) /* in an upgrade, the command line has all options */
        return 0;
    int r = zc_variables_read(zc_mount_table, environ, without, &p->o, &p->args, &notes, err);
    char *rest;
    for (char *s = notes.p ? strtok_r(notes.p, "\n", &rest) : NULL; s;
         s = strtok_r(NULL, "\n", &rest))
        fprintf(stderr, "zcache: warning: %s\n", s);
    variables_config(p, words, n);
    return r;
}

void zc_cli_explain(const struct zc_plan *p, struct zc_error *err)
{
    zc_opt_rows rows = p->args.variables;
    for (size_t i = 0; i < p->n; i++)
        rows &= ~p->s[i]->args.given;
    zc_variables_explain(zc_mount_table, rows, err);
}
