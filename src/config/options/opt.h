/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Table-driven option parsing. The command line, the -o strings of mount(8), --help and validation
 * all use the same table, and a test compares the man pages with it. Each row gives the offset of
 * the option's value in the command's struct.
 */
#ifndef ZC_OPTIONS_OPT_H
#define ZC_OPTIONS_OPT_H

#include "base/base.h"
#include "base/buf.h"
#include "base/error.h"

enum zc_opt_type {
    ZC_OPT_FLAG,     /* bool; without a value, or "yes" or "no"; "--no-NAME" is "no" */
    ZC_OPT_STRING,   /* const char * */
    ZC_OPT_PATH,     /* const char *; not empty; a leading "~" is the home directory */
    ZC_OPT_SIZE,     /* uint64_t; "8MiB", or a number of bytes */
    ZC_OPT_DURATION, /* int64_t; "60s", or a number of seconds */
    ZC_OPT_TTL,      /* int64_t; a duration, "indefinite" (INT64_MAX) or "minimal" (0) */
    ZC_OPT_RATIO,    /* double; "0.1", "10%" */
    ZC_OPT_UINT,     /* uint64_t */
    ZC_OPT_USER,     /* uint32_t; a user name or UID */
    ZC_OPT_GROUP,    /* uint32_t; a group name or GID */
    ZC_OPT_MODE,     /* uint32_t; octal permission bits */
    ZC_OPT_CHOICE,   /* int; index into `choices`; "yes" means "on", or else "auto" */
};

#define ZC_OPT_KINDS 1u    /* applies only to the kinds of sources that list it (config/source) */
#define ZC_OPT_NO_O 2u     /* not allowed in an -o string */
#define ZC_OPT_WRITES 4u   /* does not apply to read-only kinds of sources */
#define ZC_OPT_SOURCE 8u   /* can be set per source */
#define ZC_OPT_NO_FILE 16u /* not allowed in a configuration file */
#define ZC_OPT_CLUSTER 32u /* applies to cluster nodes */
#define ZC_OPT_FUSE 64u    /* has no effect without a mount */
#define ZC_OPT_TUNING 128u /* listed only by --help-all */

#define ZC_OPT_ENDLESS 256u       /* a duration that may also be "indefinite" (INT64_MAX) */
#define ZC_OPT_CLOSE_TO_OPEN 512u /* a TTL that may also be ZC_TTL_CLOSE_TO_OPEN */
#define ZC_OPT_GATEWAY 1024u      /* common only for a server */

#define ZC_TTL_CLOSE_TO_OPEN (-2)
#define ZC_TTL_CLOSE_TO_OPEN_NAME "close-to-open"

struct zc_opt {
    const char *name; /* long name, without the dashes */
    char letter;      /* short name, or 0 */
    enum zc_opt_type type;
    size_t offset;       /* of the value in the command's struct */
    const char *arg;     /* the value's placeholder in --help; NULL for a flag */
    const char *help;    /* one or two sentences */
    uint64_t min, max;   /* bounds, in bytes, nanoseconds or plain units; max 0: no limit */
    const char *choices; /* "auto|off" */
    unsigned flags;
    unsigned group;    /* index into the table's `groups` */
    const char *brief; /* the one-line description of a common option for -h, else NULL */
};

#define ZC_OPT_ROWS 128
typedef unsigned __int128 zc_opt_rows; /* a set of options: bit i stands for table row i */
struct zc_opt_table {
    const struct zc_opt *opts;
    size_t n;                  /* at most ZC_OPT_ROWS */
    const char *const *groups; /* the headings of --help, NULL-terminated; may be NULL */
    unsigned hidden;           /* the help omits options with any of these flags */
    unsigned uncommon;         /* -h also omits those with any of these */
};

enum zc_help { ZC_HELP_NONE, ZC_HELP_BRIEF, ZC_HELP_FULL, ZC_HELP_ALL };

/* The results of parsing other than the option values. Initialize it to zero. */
struct zc_opt_args {
    zc_opt_rows given;             /* the options that were given */
    zc_opt_rows variables;         /* the subset that came from environment variables */
    const char *text[ZC_OPT_ROWS]; /* each option's value as written, or NULL */
    enum zc_help help;             /* -h, --help, --help-all */
    bool rw, ro;                   /* -o rw or -o ro, whichever came last */
    bool noexec;                   /* -o noexec, which fstab's "user" also implies */
    const char *context;           /* SELinux options such as -o context=..., or NULL */
    char **pos;                    /* the positional arguments, in order and NULL-terminated */
    size_t n_pos;
    unsigned position[ZC_OPT_ROWS]; /* the positional arguments that precede each option */
    /* Per-source flags that name a source by its path in the mount, as in --writable=/out. They are
     * not in `given`, and are left to the caller. */
    struct zc_scoped_flag {
        const struct zc_opt *option;
        const char *path;
    } *scoped;
    size_t n_scoped;
    char **own; /* allocated strings that option values point to */
    size_t n_own;
};

/* Parses argv[1] onward into *values, which must hold the defaults. String values point into argv
 * or `args`, so both must outlive *values. "-o LIST" is accepted if `mount_o` is set. Returns 0, or
 * -EINVAL with a message. */
int zc_opt_parse(struct zc_opt_table t, bool mount_o, int argc, char **argv, void *values,
                 struct zc_opt_args *args, struct zc_error *err);
/* Parses one -o string. It may contain options from the table (with '-' or '_') and generic options
 * of mount(8), which are ignored. `\,` is a literal comma in a value. If `sloppy` is set, unknown
 * options are skipped. */
int zc_opt_parse_o(struct zc_opt_table t, const char *list, bool sloppy, void *values,
                   struct zc_opt_args *args, struct zc_error *err);
/* Returns the row with this name, or NULL. '_' in the name matches '-'. */
const struct zc_opt *zc_opt_find(struct zc_opt_table t, const char *name);
/* Sets one option from a configuration file or a control request. `value` is copied; for a flag it
 * is NULL or a word that means yes or no. Error messages name the option without dashes. */
int zc_opt_set(struct zc_opt_table t, const char *name, const char *value, void *values,
               struct zc_opt_args *args, struct zc_error *err);
/* Sets the error message for an unknown option, with a suggestion if there is one. Returns
 * -EINVAL. */
int zc_opt_unknown(struct zc_opt_table t, const char *name, struct zc_error *err);
/* Appends an option's finalized value as text that parses back to the same value. Returns false if
 * the option has no value. */
bool zc_opt_text(const struct zc_opt *o, const void *values, struct zc_buf *out);
/* Copies one option's value from the struct `from` to the struct `to`. */
void zc_opt_copy(const struct zc_opt *o, void *to, const void *from);
/* Transfers ownership of a string to `args` and returns the string. If memory is exhausted, frees
 * it and returns NULL. */
char *zc_opt_own(struct zc_opt_args *args, char *take);
void zc_opt_args_free(struct zc_opt_args *args);

/* Returns true if the option with this name was given. */
bool zc_opt_given(struct zc_opt_table t, const struct zc_opt_args *args, const char *name);
#define ZC_HELP_WIDTH 80
/* Appends a paragraph that is wrapped at `width` and indented to the column `indent`. The output
 * must already be at that column. */
void zc_opt_wrap(struct zc_buf *out, const char *text, size_t indent, size_t width);
/* Appends the options under their headings, for --help or --help-all. */
void zc_opt_help(struct zc_opt_table t, enum zc_help length, struct zc_buf *out);
/* Appends one line for each common option, for -h. */
void zc_opt_help_brief(struct zc_opt_table t, struct zc_buf *out);

#endif
