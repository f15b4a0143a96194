/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cli.h"
#include "daemon/daemon.h"
#include "daemon/status/status.h"

#include "config/options/mountopts.h"
#include "config/options/fuzzy_match.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>

const struct zc_command zc_commands[] = {
    {"mount", "[OPTIONS] SOURCE... MOUNTPOINT",
     "mount buckets, Hub repositories, HDFS or local directories",
     "SOURCE is s3://BUCKET[/PREFIX], gs://BUCKET[/PREFIX], az://CONTAINER[/PREFIX], "
     "hdfs://NAMESERVICE[/PATH], webhdfs://HOST:PORT[/PATH], "
     "swebhdfs://, hf://ORG/NAME or file:///DIR. Give several as /PATH=SOURCE, or in a "
     "configuration file "
     "(--config). The command returns when the file system is mounted, and a daemon serves it "
     "until it is unmounted. -o OPT[,OPT=VALUE...] takes the options in the syntax of mount(8). "
     "Each option also has an environment variable, such as ZCACHE_CACHE_SIZE=100G, which the "
     "command line overrides.",
     &zc_mount_table, zc_cmd_mount, .parses = true, .heading = "Starting and stopping",
     .example = "s3://my-bucket/imagenet /mnt/data\n"
                "         zcache mount --frozen=/data --writable=/out \\\n"
                "             /data=s3://my-bucket/imagenet /out=s3://my-bucket/runs /mnt/job"},
    {"run", "[OPTIONS] SOURCE... MOUNTPOINT -- COMMAND...",
     "mount, run a command, wait for its uploads and unmount",
     "Takes the sources and options of 'zcache mount'. The mount lasts until COMMAND and its "
     "other processes have exited, so a job can still save after SIGTERM or Ctrl-C. The exit "
     "status is that of COMMAND, or 74 if COMMAND has succeeded but the store lacks a written "
     "file, or 125 if the mount has failed.",
     &zc_run_table, zc_cmd_run, .parses = true},
    {"serve", "[OPTIONS] SOURCE... [@NAME]",
     "run a gateway or cache node without FUSE or privileges",
     "Runs the daemon of 'zcache mount' without a mount. Applications read through its S3 or HDFS "
     "gateway, or from other nodes of its cluster. The other commands take the server's name, by "
     "default @default, in place of a mount point: 'zcache warm @default/train' fills its cache, "
     "and 'zcache umount @default' stops it.",
     &zc_serve_table, zc_cmd_serve, .parses = true,
     .example = "--s3-gateway 9000 --gateway-keys keys s3://my-bucket"},
    {"umount", "[OPTIONS] MOUNTPOINT... | --all", "unmount, or stop a server",
     "Returns when the daemon has exited. It deletes its cache unless this mount or an earlier one "
     "had --keep-cache; a large cache is deleted in the background. For a server, give @NAME.",
     &zc_umount_table, zc_cmd_umount},
    {"warm", "[OPTIONS] PATH... | -f LIST", "download files into the cache before they are read",
     "PATHs are files or directory trees in zcache mounts, or @NAME/PATH in a server. Cached data "
     "is not downloaded again. Ctrl-C stops the download and keeps the data that has arrived.",
     &zc_warm_table, zc_cmd_warm, .heading = "Managing data"},
    {"free", "[OPTIONS] PATH...", "evict files from the cache",
     "The data stays in the store. Open and pinned files are not evicted.", &zc_free_table,
     zc_cmd_free},
    {"refresh", "[OPTIONS] PATH...", "show changes in the store without waiting for the TTL",
     "When the command returns, the mount shows the files that other clients have added, replaced "
     "or deleted at and below the PATHs. Unchanged files stay cached.",
     &zc_refresh_table, zc_cmd_refresh},
    {"pin", "[OPTIONS] PATH...", "download files and protect them from eviction",
     "In a cluster, the pin applies to all nodes, and each holds a share. A pin that does not fit "
     "is refused. The command returns when the data is cached; after Ctrl-C the download "
     "continues. "
     "'zcache status' lists the pins.",
     &zc_pin_table, zc_cmd_pin},
    {"unpin", "PATH...", "remove pins",
     "PATHs are those that were given to 'zcache pin'. Their data stays cached until it is "
     "evicted.",
     &zc_unpin_table, zc_cmd_unpin},
    {"locate", "[OPTIONS] FILE... | -f LIST", "show which node of a cluster owns each file",
     "Prints this node, and then the node that caches each file for the cluster. No file is opened "
     "or downloaded. A file of more than 32 MiB has several owners, and none is shown.",
     &zc_locate_table, zc_cmd_locate},
    {"cache", "list | remove NAME... | prune", "list and delete caches on the local disk",
     "'cache list' shows the size, last use and source of the caches of running mounts, and of "
     "those that earlier mounts kept (--keep-cache). 'cache remove' deletes caches by name. 'cache "
     "prune' deletes kept caches by age or total size.",
     &zc_cache_table, zc_cmd_cache},
    {"source", "add|remove|list ... MOUNTPOINT ...",
     "add, remove and list the sources of a running mount",
     "'source add [OPTIONS] MOUNTPOINT /PATH=SOURCE' adds a source, and takes the per-source "
     "options of 'zcache mount'. 'source remove [--force] MOUNTPOINT /PATH' removes one. 'source "
     "list [--json] MOUNTPOINT' lists them.",
     &zc_source_cmd_table, zc_cmd_source, .parses = true},
    {"staged", "list|retry|save|drop [MOUNTPOINT|DIR] ...",
     "manage written files that are not uploaded yet",
     "Written files stay on the local disk until they are uploaded. 'staged list [MOUNTPOINT]' "
     "lists them with the reason and the remedy. 'staged retry MOUNTPOINT' uploads the complete "
     "ones; with IDs, it uploads those files over any version in the store. "
     "'staged save MOUNTPOINT ID FILE' copies one, and 'staged drop MOUNTPOINT ID...' discards "
     "them, or gives up lost changes. After an unmount, the staging directory DIR takes the "
     "place of MOUNTPOINT.",
     &zc_staged_table, zc_cmd_staged},
    {"snapshot", "save FILE MOUNTPOINT[/PATH] | show FILE",
     "save a mount's metadata, so that others need not list it",
     "'snapshot save' writes the names and attributes of all files in a mount, or in the source "
     "at PATH, to FILE. With "
     "'zcache mount --snapshot FILE', any node then serves them without listing the store. "
     "'snapshot show' describes such a file.",
     &zc_snapshot_table, zc_cmd_snapshot},
    {"status", "[OPTIONS] [MOUNTPOINT | PATH...]",
     "show health, cache usage, hit ratio and bottleneck",
     "Without arguments, shows all mounts and servers. For files and directories, shows how much "
     "of them is cached.",
     &zc_status_table, zc_cmd_status, .heading = "Monitoring and diagnosis"},
    {"list", "[--json]", "list mounts and servers",
     "Prints the mount point or name, state, cache usage and source of each.", &zc_list_table,
     zc_cmd_list},
    {"top", "[OPTIONS] [MOUNTPOINT...]", "show live throughput and waits",
     "Shows opens, hits, bytes by origin and requests to the store per second, and what "
     "applications wait for. On a terminal, it draws graphs, and q quits.",
     &zc_top_table, zc_cmd_top},
    {"metrics", "[OPTIONS]", "export statistics to Prometheus",
     "Prints the statistics of all mounts and servers in Prometheus's text format. A daemon that "
     "is dead or frozen has zcache_up 0.",
     &zc_metrics_table, zc_cmd_metrics},
    {"doctor", "[OPTIONS] SOURCE [MOUNTPOINT | @NAME]", "diagnose a failed mount, or test a store",
     "Checks this machine, the network, the credentials and a read of one object, and suggests a "
     "fix for each failure. It takes the arguments of 'zcache mount', so 'doctor' can replace "
     "'mount' in a command that failed. With @NAME it checks what a server needs. It writes to "
     "the store only with --writable.",
     &zc_doctor_table, zc_cmd_doctor, .parses = true},
    {"upgrade", "[OPTIONS] [MOUNTPOINT...]", "hand running mounts over to a new version",
     "The new daemon takes over the mount and its cache while applications use them: no call "
     "fails, open files stay valid, and nothing is downloaded again. Without MOUNTPOINT, upgrades "
     "all mounts.",
     &zc_upgrade_table, zc_cmd_upgrade, .heading = "Deployment"},
    {"keep", "[OPTIONS] [SOCKET]", "keep mounts alive while their daemons restart",
     "Runs until it is stopped. A daemon that receives SIGTERM hands its mount to the keeper, and "
     "the next 'zcache mount' at that mount point takes it over. Applications block meanwhile, and "
     "their files stay open. SOCKET defaults to " ZC_KEEPER_SOCKET ", where daemons look for it.",
     &zc_keep_table, zc_cmd_keep},
    {"csi", "[OPTIONS] MOUNTPOINT | --controller SOCKET",
     "run the CSI driver for Kubernetes volumes",
     "Runs the CSI node driver until it is stopped. For each volume it adds a source to the mount "
     "at MOUNTPOINT, and bind-mounts that source into the pods. The controller "
     "gives claims their prefixes. The Helm chart runs this command.",
     &zc_csi_table, zc_cmd_csi, .parses = true},
    {NULL},
};

void zc_cli_help_text(const struct zc_command *c, enum zc_help length, struct zc_buf *out)
{
    zc_buf_addf(out, "Usage: zcache %s %s\n\n", c->name, c->usage);
    zc_opt_wrap(out, c->detail, 0, ZC_HELP_WIDTH);
    zc_opt_help(*c->table, length, out);
}

static const struct zc_command *cli_find(const char *name)
{
    for (const struct zc_command *c = zc_commands; c->name; c++) {
        if (strcmp(c->name, name) == 0)
            return c;
    }
    return NULL;
}

/* What other programs call a command that has another name here. */
static const char *const cli_meant[][2] = {
    {"ls", "list"},
    {"ps", "list"},
    {"df", "list"},
    {"stat", "status"},
    {"stats", "status"},
    {"info", "status"},
    {"prometheus", "metrics"},
    {"prefetch", "warm"},
    {"warmup", "warm"},
    {"preload", "warm"},
    {"fetch", "warm"},
    {"load", "warm"},
    {"evict", "free"},
    {"drop", "free"},
    {"purge", "free"},
    {"check", "doctor"},
    {"test", "doctor"},
    {"diagnose", "doctor"},
    {"verify", "doctor"},
    {"stop", "umount"},
    {"eject", "umount"},
    {"start", "mount"},
    {"exec", "run"},
    {"gateway", "serve"},
    {"update", "upgrade"},
    {"reload", "upgrade"},
    {"restart", "upgrade"},
    {"add", "source add"},
    {"gc", "cache prune"},
    {"caches", "cache list"},
};

static int cli_unknown(const char *word)
{
    struct zc_near near = zc_near_to(word, strlen(word));
    for (const struct zc_command *c = zc_commands; c->name; c++)
        zc_near_consider(&near, c->name);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cli_meant); i++)
        near.best = strcmp(word, cli_meant[i][0]) == 0 ? cli_meant[i][1] : near.best;
    if (word[0] == '-')
        zc_cli_fail(0, "unknown option '%s'; a command comes first: zcache COMMAND %s", word, word);
    else if (near.best)
        zc_cli_fail(0, "unknown command '%s'; did you mean 'zcache %s'?", word, near.best);
    else
        zc_cli_fail(0, "unknown command '%s'", word);
    fputs("Try 'zcache --help'.\n", stderr);
    return ZC_EXIT_USAGE;
}

static int cli_help(const struct zc_command *c, enum zc_help length)
{
    zc_autobuf struct zc_buf b = {0};
    if (length == ZC_HELP_BRIEF && c->example) {
        zc_buf_addf(&b, "Usage: zcache %s %s\n", c->name, c->usage);
        zc_buf_addf(&b, "Example: zcache %s %s\n\nCommon options:\n", c->name, c->example);
        zc_opt_help_brief(*c->table, &b);
        zc_buf_addf(&b, "\n'zcache %s --help' lists more options.\n", c->name);
    } else {
        zc_cli_help_text(c, length, &b);
    }
    fputs(b.p ? b.p : "", stdout);
    return ZC_EXIT_OK;
}

static void cli_overview(FILE *f)
{
    fputs("Usage: zcache COMMAND ...\n\n"
          "Mounts S3, HDFS, Google Cloud Storage, Azure Blob Storage and the Hugging Face\n"
          "Hub as a file system, and caches the data on a local disk.\n",
          f);
    for (const struct zc_command *c = zc_commands; c->name; c++) {
        if (c->heading)
            fprintf(f, "\n%s:\n", c->heading);
        fprintf(f, "  zcache %-9s %s\n", c->name, c->summary);
    }
    fputs("\n'zcache COMMAND --help' describes a command, and 'zcache --version' the build.\n\n"
          "Example:\n"
          "  mkdir -p ~/data\n"
          "  zcache mount s3://my-bucket/imagenet ~/data\n"
          "  zcache warm ~/data/train\n"
          "  zcache umount ~/data\n",
          f);
}

/* Who started us may have closed 0 to 2. The next file or pipe would take such a number, and what
   is meant for the terminal would go there. */
static void cli_open_missing(void)
{
    int fd;
    do
        fd = open("/dev/null", O_RDWR);
    while (fd >= 0 && fd <= STDERR_FILENO);
    if (fd >= 0)
        close(fd);
}

static bool cli_is_version(const char *word)
{
    static const char *const words[] = {"--version", "-V", "-v", "version", "-version"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(words); i++) {
        if (strcmp(word, words[i]) == 0)
            return true;
    }
    return false;
}

static int cli_run(const struct zc_command *cmd, int argc, char **argv)
{
    struct zc_cli c = {.argc = argc, .argv = argv, .timeout = 60 * ZC_NS_PER_S};
    int status = ZC_EXIT_USAGE;
    if (cmd->parses || zc_opt_parse(*cmd->table, false, argc, argv, &c, &c.args, &c.err) == 0)
        status = c.args.help ? ZC_EXIT_OK : cmd->run(&c);
    if (status == ZC_EXIT_USAGE && c.err.text[0])
        fprintf(stderr, "zcache: %s\nTry 'zcache %s --help'.\n", c.err.text, cmd->name);
    else if (status < 0)
        status = zc_cli_fail(ZC_EXIT_FAIL, "%s", c.err.text[0] ? c.err.text : strerror(-status));
    else if (c.args.help)
        cli_help(cmd, c.args.help);
    zc_opt_args_free(&c.args);
    return status;
}

/* mount(8) and umount(8) hand the status of their helpers on, and have other numbers than our commands. */
static int cli_helper(const char *name, int (*run)(struct zc_cli *c), int argc, char **argv)
{
    int status =
        cli_run(&(struct zc_command){.name = name, .run = run, .parses = true}, argc, argv);
    return status == ZC_EXIT_USAGE ? 1 : status == ZC_EXIT_FAIL ? 32 : status;
}

int zc_cli_main(int argc, char **argv)
{
    cli_open_missing();
    if (argc < 2 || strcmp(argv[1], "run") != 0) /* a job gets its environment unchanged */
        zc_cli_environment();
    const char *self = argc ? argv[0] : "zcache";
    const char *slash = strrchr(self, '/'), *name = slash ? slash + 1 : self;
    if (strcmp(name, "mount.zcache") == 0)
        return cli_helper("mount", zc_cmd_mount_helper, argc, argv);
    if (strcmp(name, "umount.zcache") == 0 || strcmp(name, "umount.fuse.zcache") == 0)
        return cli_helper("umount", zc_cmd_umount_helper, argc, argv);
    if (argc < 2) {
        cli_overview(stderr);
        return ZC_EXIT_USAGE;
    }
    const char *word = argv[1];
    if (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "help") == 0) {
        const struct zc_command *named = argc > 2 ? cli_find(argv[2]) : NULL;
        if (named)
            return cli_help(named, ZC_HELP_FULL);
        if (argc > 2)
            return cli_unknown(argv[2]);
        cli_overview(stdout);
        return ZC_EXIT_OK;
    }
    if (cli_is_version(word)) {
        const char *commit = zc_daemon_commit();
        printf(*commit ? "zcache %s (%s)\n" : "zcache %s\n", zc_daemon_release(), commit);
        return ZC_EXIT_OK;
    }
    const struct zc_command *c = cli_find(word);
    if (c)
        return cli_run(c, argc - 1, argv + 1);
    bool source = strstr(word, "://") || strcmp(word, "zcache") == 0 || strcmp(word, "none") == 0;
    return source && argc > 2 ? cli_helper("mount", zc_cmd_mount_fuse, argc, argv)
                              : cli_unknown(word);
}
