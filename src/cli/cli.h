/* SPDX-License-Identifier: Apache-2.0 */
/* The command-line interface. Each command is one source file with one entry function and a table
 * of options. */
#ifndef ZC_CLI_H
#define ZC_CLI_H

#include "base/json.h"
#include "cli/progress.h"
#include "config/options/opt.h"

#include <signal.h>
#include <stdio.h>

#define ZC_EXIT_OK 0
#define ZC_EXIT_FAIL 1  /* the operation failed */
#define ZC_EXIT_USAGE 2 /* the command line is invalid */
#define ZC_EXIT_SIGINT 130

struct zc_doctor;
struct zc_plan;
#define zc_autoplan __attribute__((cleanup(zc_plan_free)))

/* One invocation of a command. */
struct zc_cli {
    int argc; /* argv[0] is the command's name */
    char **argv;
    struct zc_opt_args args;
    struct zc_error err;
    /* The option values of all commands. Each command's table selects the options that it
     * accepts. */
    bool json, cluster, cached, all, force, lazy, drain, follow, dry_run, no_wait;
    bool check;                               /* of `zcache staged` */
    const char *options;                      /* likewise */
    bool abort_connection, read_only_if_busy; /* -f and -r of umount(8) */
    const char *cache_dir, *list, *output, *listen, *program, *since;
    int64_t timeout, interval, limit, max_age;
    uint64_t max_size, count, parallel, replicas;
};
#define ZC_CLI(field) offsetof(struct zc_cli, field)

struct zc_command {
    const char *name;
    const char *usage;   /* the synopsis after "zcache NAME" */
    const char *summary; /* one line */
    const char *detail;  /* a paragraph for --help */
    const struct zc_opt_table *table;
    /* Runs the command and returns its exit status or a negative errno. For a negative errno or
     * ZC_EXIT_USAGE, the caller prints the message in c->err, if there is one. */
    int (*run)(struct zc_cli *c);
    bool parses;         /* `run` parses c->argv itself and sets c->args.help for --help */
    const char *heading; /* set if the command starts a group in the list of commands */
    const char *example; /* set if -h shows this and the common options instead of all */
};

/* The table of commands, terminated by an entry with a NULL name. */
extern const struct zc_command zc_commands[];

int zc_cli_main(int argc, char **argv);

int zc_cmd_mount(struct zc_cli *c);
int zc_cmd_run(struct zc_cli *c);
int zc_cmd_serve(struct zc_cli *c);
int zc_cmd_umount(struct zc_cli *c);
int zc_cmd_upgrade(struct zc_cli *c);
int zc_cmd_keep(struct zc_cli *c);
int zc_cmd_csi(struct zc_cli *c);
int zc_cmd_warm(struct zc_cli *c);
int zc_cmd_free(struct zc_cli *c);
int zc_cmd_refresh(struct zc_cli *c);
int zc_cmd_locate(struct zc_cli *c);
int zc_cmd_pin(struct zc_cli *c);
int zc_cmd_unpin(struct zc_cli *c);
int zc_cmd_status(struct zc_cli *c);
int zc_cmd_doctor(struct zc_cli *c);
int zc_cmd_source(struct zc_cli *c);
int zc_cmd_cache(struct zc_cli *c);
int zc_cmd_staged(struct zc_cli *c);
int zc_cmd_snapshot(struct zc_cli *c);
int zc_cmd_metrics(struct zc_cli *c);
int zc_cmd_list(struct zc_cli *c);
int zc_cmd_top(struct zc_cli *c);
/* The entry point for mount(8): mount.zcache SOURCE DIR [-sfnv] [-o OPTIONS]. */
int zc_cmd_mount_helper(struct zc_cli *c);
/* The entry point for mount.fuse with the type "fuse.zcache": zcache SOURCE DIR -o OPTIONS. By
 * default mount.fuse adds the options "dev" and "suid", which are ignored here. */
int zc_cmd_mount_fuse(struct zc_cli *c);
/* The entry point for umount(8): umount.fuse.zcache DIR [-flnrv] [-N NAMESPACE] [-t TYPE]. */
int zc_cmd_umount_helper(struct zc_cli *c);
/* `zcache warm --follow`: streams the paths of a list to the daemons of their mounts, until the
 * reading application has reached the end of the list. */
int zc_cmd_follow(struct zc_cli *c);

extern const struct zc_opt_table zc_umount_table, zc_warm_table, zc_free_table, zc_status_table,
    zc_source_cmd_table, zc_cache_table, zc_staged_table, zc_snapshot_table, zc_doctor_table,
    zc_metrics_table, zc_list_table, zc_top_table, zc_upgrade_table, zc_keep_table, zc_csi_table,
    zc_pin_table, zc_unpin_table, zc_refresh_table, zc_locate_table, zc_run_table;

/* Enters the mount namespace that was passed to mount(8) or umount(8) with -N. */
int zc_cli_enter(const char *namespace, struct zc_error *err);

/* Returns the control socket of the mount at the given mount point, or NULL with a message. The
 * caller frees the path. */
char *zc_cli_socket(const char *mount, struct zc_error *err);
/* These send a request to the daemon of a mount point, like zc_client_json and zc_client_post. */
json_t *zc_cli_get(const char *mount, const char *route, struct zc_error *err);
json_t *zc_cli_post(const char *mount, const char *route, json_t *take, struct zc_error *err);

/* Prints the response to GET /v1/cluster, followed by the problems (`wrong`) that zc_cluster_check
 * found. */
void zc_status_cluster_print(const json_t *v, const json_t *wrong);
/* Prints the lines of `zcache status` for one source. If `named` is set, they include the source's
 * path and all its statistics. */
void zc_status_source_rows(const json_t *source, bool named);

/* Runs the local checks of `zcache doctor`: the kernel, resource limits, the cache directory, the
 * files and ports named in options, and the mount point (if `point` is not NULL). It modifies
 * nothing. */
void zc_doc_local(struct zc_doctor *d, const char *point);

/* Strips quotes and whitespace from the environment variables that zcache reads. Call it before the
 * first thread starts. */
void zc_cli_environment(void);
/* Sets the options of `zcache mount` that are not on the command line from their environment
 * variables, and warns about unknown variables. `words` holds the n positional arguments.
 * Options with a flag in `without` are skipped. Returns 0, or -EINVAL with a message. */
int zc_cli_variables(struct zc_plan *p, char *const *words, size_t n, unsigned without,
                     struct zc_error *err);
/* Rewrites an error message so that options that came from the environment are named by their
 * variables. */
void zc_cli_explain(const struct zc_plan *p, struct zc_error *err);

/* Prints "zcache: MESSAGE" to stderr and returns `status`. It escapes all control characters but
 * newlines. */
int zc_cli_fail(int status, const char *fmt, ...) ZC_PRINTF(2, 3);
/* The same, but escapes newlines too, for a message with names that other users may have chosen. */
int zc_cli_fail_line(int status, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Prints such a line that reports no failure. */
void zc_cli_note(const char *fmt, ...) ZC_PRINTF(1, 2);
/* Stores the message for a usage error in c->err and returns ZC_EXIT_USAGE. */
int zc_cli_usage(struct zc_cli *c, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Installs handlers for SIGINT and SIGTERM that set the returned flag. A second signal of the same
 * kind terminates the process. */
const volatile sig_atomic_t *zc_cli_catch(void);
/* Prints a JSON value with indentation. */
void zc_cli_json(const json_t *v);
/* Replaces the file at `path` atomically with a temporary file that `fill` writes. Returns 0, or
 * -errno with a message. */
int zc_cli_replace(const char *path, mode_t mode,
                   int (*fill)(void *user, FILE *to, struct zc_error *err), void *user,
                   struct zc_error *err);
/* Maps shell-style aliases to the verbs of the commands "source", "cache" and "staged": "ls"
 * becomes "list", and "rm" becomes "remove". Other words are returned unchanged. */
const char *zc_cli_verb(const char *word);
/* Appends the complete --help text of one command to `out`. */
void zc_cli_help_text(const struct zc_command *c, enum zc_help length, struct zc_buf *out);

#endif
