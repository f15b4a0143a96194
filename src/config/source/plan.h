/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The mount plan: the options of a mount and its sources. They come from the command line or a
 * configuration file; a single source may also come from a request to a running daemon.
 *
 * A per-source option (ZC_OPT_SOURCE) that is given for the mount is the default for all sources to
 * which it applies. It must apply to at least one.
 */
#ifndef ZC_SOURCE_PLAN_H
#define ZC_SOURCE_PLAN_H

#include "config/options/mountopts.h"
#include "config/source/source.h"

#define ZC_PLAN_SOURCES_MAX 1000 /* sources of one mount */

struct zc_plan_source {
    char *at;   /* path in the mount: "" or "a/b" */
    char *text; /* the source as the user wrote it */
    struct zc_source src;
    struct zc_mount_opts o;  /* after zc_plan_finish: its options, with the mount's as defaults */
    struct zc_opt_args args; /* the options that were given for this source */
    unsigned line;           /* line in the configuration file; 0 if it is not from one */
    unsigned option_line[ZC_OPT_ROWS]; /* line of each option, by row of the option table */
};

struct zc_plan {
    struct zc_mount_opts o;
    struct zc_opt_args args;
    char *file;          /* the configuration file, or NULL */
    unsigned mount_line; /* line of its [mount] section; 0 if there is none */
    unsigned option_line[ZC_OPT_ROWS];
    struct zc_plan_source **s;
    size_t n;
};

void zc_plan_init(struct zc_plan *p);
void zc_plan_free(struct zc_plan *p);

/* Adds a source given as SOURCE or /PATH=SOURCE. With --hub-cache, a model has a default path.
 * Fails with -EINVAL or -EEXIST and an error message. */
int zc_plan_add_word(struct zc_plan *p, const char *word, struct zc_error *err);
/* Reads a configuration file, which need not name a source. Options that `args` lists as given on
 * the command line take precedence. Error messages begin with "file:line: ". */
int zc_plan_read(struct zc_plan *p, const char *file, struct zc_error *err);
/* Gives the flags that name a path, such as --writable=/out, to their sources. Call it after all
 * sources have been added. Returns 0, or -EINVAL with a message. */
int zc_plan_scope_flags(struct zc_plan *p, struct zc_error *err);
/* Refuses "--frozen /data", where --frozen=/data is meant. `words` are the positional arguments. */
int zc_plan_check_flag_words(const struct zc_plan *p, char *const *words, size_t n,
                             struct zc_error *err);
/* Implements the "ro" option of mount(8), which overrides the rest of an fstab line: makes all
 * sources read-only, including those added later. Returns true if any was writable. Call it before
 * zc_plan_finish. */
bool zc_plan_read_only(struct zc_plan *p);
/* Completes the plan: validates the options and their combinations, and gives each source the
 * mount's defaults. `euid` is the user whose privileges the mount has. */
int zc_plan_finish(struct zc_plan *p, uid_t euid, struct zc_error *err);

/* Creates a single source outside a plan. Its options are then set by zc_opt_set, with
 * zc_source_table, &s->o and &s->args. `at` may have leading and trailing slashes. */
int zc_plan_source_new(const char *at, const char *text, struct zc_plan_source **out,
                       struct zc_error *err);
void zc_plan_source_free(struct zc_plan_source *s);
/* Gives such a source the defaults of a finished plan, and validates it. */
int zc_plan_source_finish(const struct zc_plan *p, struct zc_plan_source *s, struct zc_error *err);
/* Returns true if a finished source of a FUSE mount is close-to-open although no option says so. */
bool zc_plan_defaults_to_close_to_open(const struct zc_plan *p, const struct zc_plan_source *s);
/* Returns true, with a note for the user, if a finished source would stay read-only in a mount that is
 * writable (zc_source_kind.own_writable). */
bool zc_plan_source_skips_writable(const struct zc_plan_source *s, struct zc_error *note);
/* Makes the source's paths absolute and checks that they exist. */
int zc_plan_source_resolve(struct zc_plan_source *s, struct zc_error *err);
/* Does the same for the mount's defaults, which sources added later inherit. */
int zc_plan_resolve(struct zc_plan *p, struct zc_error *err);

/* Returns true if one source fills the whole mount. */
static inline bool zc_plan_is_single(const struct zc_plan *p)
{
    return p->n == 1 && !*p->s[0]->at;
}

/* Returns true if the mount's cache is named after its only source, and not after the mount point.
 * A model then finds its kept cache with and without --hub-cache. */
static inline bool zc_plan_has_own_cache(const struct zc_plan *p)
{
    return zc_plan_is_single(p) || (p->n == 1 && p->s[0]->o.hub_cache);
}

#endif
