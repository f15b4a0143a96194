/* SPDX-License-Identifier: Apache-2.0 */
/* The commands. Each is one file with one function and a table of options. */
#ifndef ZC_CLI_H
#define ZC_CLI_H

#include "base/json.h"
#include "cli/progress.h"
#include "options/opt.h"

#include <signal.h>
#include <stdio.h>

#define ZC_EXIT_OK 0
#define ZC_EXIT_FAIL 1  /* it was tried and did not work */
#define ZC_EXIT_USAGE 2 /* it was not understood */
#define ZC_EXIT_SIGINT 130

struct zc_doctor;
struct zc_plan;
#define zc_autoplan __attribute__((cleanup(zc_plan_free)))

/* One call of a command. */
struct zc_cli {
    int argc; /* argv[0] is the command's name */
    char **argv;
    struct zc_opt_args args;
    struct zc_error err;
    /* Values of options. A command's table says which ones it takes. */
    bool json, cluster, cached, all, force, lazy, drain, follow, dry_run;
    const char *cache_dir, *list, *output, *listen, *program;
    int64_t timeout, interval, limit, max_age;
    uint64_t max_size, count, parallel;
};
#define ZC_CLI(field) offsetof(struct zc_cli, field)

struct zc_command {
    const char *name;
    const char *usage;   /* what follows "zcache NAME" */
    const char *summary; /* one line */
    const char *detail;  /* a paragraph for --help */
    const struct zc_opt_table *table;
    /* Returns the exit status, or negative errno. For that and for ZC_EXIT_USAGE the message in c->err
       is printed. */
    int (*run)(struct zc_cli *c);
    bool parses; /* `run` reads c->argv itself, and sets c->args.help for --help */
};

/* NULL name at the end. */
extern const struct zc_command zc_commands[];

int zc_cli_main(int argc, char **argv);

int zc_cmd_mount(struct zc_cli *c);
int zc_cmd_umount(struct zc_cli *c);
int zc_cmd_upgrade(struct zc_cli *c);
int zc_cmd_keep(struct zc_cli *c);
int zc_cmd_warm(struct zc_cli *c);
int zc_cmd_free(struct zc_cli *c);
int zc_cmd_status(struct zc_cli *c);
int zc_cmd_doctor(struct zc_cli *c);
int zc_cmd_source(struct zc_cli *c);
int zc_cmd_cache(struct zc_cli *c);
int zc_cmd_staged(struct zc_cli *c);
int zc_cmd_snapshot(struct zc_cli *c);
int zc_cmd_metrics(struct zc_cli *c);
int zc_cmd_list(struct zc_cli *c);
int zc_cmd_top(struct zc_cli *c);
/* As mount(8) calls it: mount.zcache SOURCE DIR [-sfnv] [-o OPTIONS]. */
int zc_cmd_mount_helper(struct zc_cli *c);
/* As mount.fuse calls it for the type "fuse.zcache": zcache SOURCE DIR -o OPTIONS. It adds "dev"
   and "suid" to them, unless told otherwise, which mean nothing here. */
int zc_cmd_mount_fuse(struct zc_cli *c);
/* As umount(8) calls it: umount.fuse.zcache DIR [-flnrv] [-N NAMESPACE] [-t TYPE]. */
int zc_cmd_umount_helper(struct zc_cli *c);
/* `zcache warm --follow`: hands the paths of a list to the daemons of their mounts while they come, until
   the reader has come to the end. */
int zc_cmd_follow(struct zc_cli *c);

extern const struct zc_opt_table zc_umount_table, zc_warm_table, zc_free_table, zc_status_table,
    zc_source_cmd_table, zc_cache_table, zc_staged_table, zc_snapshot_table, zc_doctor_table,
    zc_metrics_table, zc_list_table, zc_top_table, zc_upgrade_table, zc_keep_table;

/* Goes into the mount namespace that mount(8) or umount(8) was told to work in (-N). */
int zc_cli_enter(const char *namespace, struct zc_error *err);

/* The control socket of a mount, named by its mount point. NULL with a message. Caller frees. */
char *zc_cli_socket(const char *mount, struct zc_error *err);
/* Ask its daemon, as zc_client_json and zc_client_post do. */
json_t *zc_cli_get(const char *mount, const char *route, struct zc_error *err);
json_t *zc_cli_post(const char *mount, const char *route, json_t *take, struct zc_error *err);

/* Prints what GET /v1/cluster gives, and what is wrong with it: from zc_cluster_check. */
void zc_status_cluster_print(const json_t *v, const json_t *wrong);
/* Prints a line for each large file that the mount is fetching. */
void zc_status_loading_print(const json_t *v);
/* Lines of `zcache status` for one of its sources. named: with its path, and all figures. */
void zc_status_source_rows(const json_t *source, bool named);

/* Files of any mount, each with its source and the local file; nothing for an empty list. */
void zc_unsent_print(const json_t *files);

/* Has `zcache doctor` look at this machine: the kernel, limits, the folder of the cache, the files and ports
   that options name, and the mount point (NULL: none was named). Changes nothing there. */
void zc_doc_local(struct zc_doctor *d, const char *point);

/* Takes quotes and blanks off the variables that zcache reads. Before the first thread starts. */
void zc_cli_environment(void);
/* Gives the options of `zcache mount` that were not on the command line the values of their variables,
   and warns of variables that stand for none. words: the n arguments that are no options. by_mount:
   mount(8) has called. -EINVAL with a message. */
int zc_cli_variables(struct zc_plan *p, char *const *words, size_t n, bool by_mount,
                     struct zc_error *err);
/* Has a message name the variables that options came from. */
void zc_cli_explain(const struct zc_plan *p, struct zc_error *err);

/* "zcache: words" to stderr. Returns the status it was given. */
int zc_cli_fail(int status, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Sets the message of a wrong call, and returns ZC_EXIT_USAGE. */
int zc_cli_usage(struct zc_cli *c, const char *fmt, ...) ZC_PRINTF(2, 3);
/* From now on SIGINT and SIGTERM set this, once: the next one ends the process. */
const volatile sig_atomic_t *zc_cli_catch(void);
/* Prints JSON for people and programs. */
void zc_cli_json(const json_t *v);
/* Has `fill` write a file that then takes the place of `path` as a whole. -errno with a message. */
int zc_cli_replace(const char *path, mode_t mode,
                   int (*fill)(void *user, FILE *to, struct zc_error *err), void *user,
                   struct zc_error *err);
/* The verb of "source", "cache" and "staged" that a word stands for, as people know it from a
   shell: "ls" is "list", "rm" is "remove". Others are returned as they are. */
const char *zc_cli_verb(const char *word);
/* All of --help for one command; appended to out. */
void zc_cli_help_text(const struct zc_command *c, struct zc_buf *out);

#endif
