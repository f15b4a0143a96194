/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers shared by all commands: error output, signals, atomic file replacement and requests to a
 * daemon. */
#include "cli/cli.h"

#include "base/log.h"
#include "base/redact.h"
#include "base/replace.h"
#include "base/text.h"
#include "control/client/client.h"
#include "control/client/target.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

static const char *cli_error_prefix(void)
{
    return zc_log_is_journal() ? "<3>zcache: " : "zcache: "; /* <3>: error priority */
}

/* Prints a message without its secrets, and escapes the control characters that are not in
 * `line_ends`. */
ZC_PRINTF(3, 0)
static void cli_print(const char *prefix, const char *line_ends, const char *fmt, va_list ap)
{
    zc_autofree char *text = NULL;
    zc_autobuf struct zc_buf out = {0};
    if (vasprintf(&text, fmt, ap) < 0)
        text = NULL;
    else
        zc_redact_text(text);
    for (char *rest = text, *line; (line = strsep(&rest, line_ends));) {
        zc_text_add_escaped(&out, line);
        zc_buf_addc(&out, '\n');
    }
    fprintf(stderr, "%s%s", prefix, text && !out.failed ? out.p : "out of memory\n");
}

int zc_cli_fail(int status, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    cli_print(cli_error_prefix(), "\n", fmt, ap);
    va_end(ap);
    return status;
}

int zc_cli_fail_line(int status, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    cli_print(cli_error_prefix(), "", fmt, ap);
    va_end(ap);
    return status;
}

void zc_cli_note(const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    cli_print("zcache: ", "", fmt, ap);
    va_end(ap);
}

int zc_cli_usage(struct zc_cli *c, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(c->err.text, sizeof(c->err.text), fmt, ap);
    va_end(ap);
    zc_redact_text(c->err.text);
    return ZC_EXIT_USAGE;
}

static volatile sig_atomic_t cli_interrupted;

static void cli_interrupt(int sig)
{
    cli_interrupted = 1;
}

const volatile sig_atomic_t *zc_cli_catch(void)
{
    struct sigaction sa = {.sa_handler = cli_interrupt, .sa_flags = SA_RESETHAND};
    sigaction(SIGINT, &sa, NULL);
    sigaction(SIGTERM, &sa, NULL);
    return &cli_interrupted;
}

void zc_cli_json(const json_t *v)
{
    zc_autofree char *text = json_dumps(v, JSON_INDENT(2));
    puts(text ? text : "");
}

const char *zc_cli_verb(const char *word)
{
    static const char *const aliases[][2] = {
        {"ls", "list"}, {"rm", "remove"}, {"delete", "remove"}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(aliases); i++) {
        if (strcmp(word, aliases[i][0]) == 0)
            return aliases[i][1];
    }
    return word;
}

int zc_cli_enter(const char *namespace, struct zc_error *err)
{
    zc_autoclose int fd = open(namespace, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || setns(fd, CLONE_NEWNS) < 0)
        return zc_error_set(err, -errno, "cannot enter the mount namespace '%.200s': %s", namespace,
                            strerror(errno));
    return 0;
}

struct output_file {
    mode_t mode;
    int (*fill)(void *user, FILE *to, struct zc_error *err);
    void *user;
    struct zc_error *err;
    int filled; /* the result of `fill`, which has its own message */
};

static int output_write(void *user, int fd)
{
    struct output_file *o = user;
    zc_autoclose int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    FILE *to = copy < 0 ? NULL : fdopen(copy, "w");
    if (!to)
        return -errno;
    fchmod(zc_steal_fd(&copy), o->mode);
    int r = o->filled = o->fill(o->user, to, o->err);
    if (r == 0 && (fflush(to) != 0 || ferror(to)))
        r = errno ? -errno : -EIO;
    fclose(to);
    return r;
}

/* The temporary file's name does not end in .prom, so a metrics collector ignores it. */
int zc_cli_replace(const char *path, mode_t mode,
                   int (*fill)(void *user, FILE *to, struct zc_error *err), void *user,
                   struct zc_error *err)
{
    struct output_file o = {mode, fill, user, err};
    int r =
        zc_replace_with(&(struct zc_replacement){AT_FDCWD, path, .shared = true}, output_write, &o);
    if (r < 0 && o.filled == 0)
        return zc_error_set(err, r, "cannot write '%s': %s", path, strerror(-r));
    return r;
}

/* ------------------------------------------------------------------ requests to a daemon */

char *zc_cli_socket(const char *mount, struct zc_error *err)
{
    zc_automnts struct zc_mnts mnts = {0};
    struct zc_target t = {0};
    if (zc_mnts_read_with_servers(&mnts, err) < 0)
        return NULL;
    const struct zc_mnt *m = zc_target_mount(&mnts, mount, err);
    if (m)
        return zc_target_socket(&mnts, m, err);
    zc_target_find(&mnts, mount, &t, err); /* only for its error message */
    free(t.rel);
    return NULL;
}

json_t *zc_cli_get(const char *mount, const char *route, struct zc_error *err)
{
    zc_autofree char *sock = zc_cli_socket(mount, err);
    return sock ? zc_client_json(sock, route, NULL, err) : NULL;
}

json_t *zc_cli_post(const char *mount, const char *route, json_t *take, struct zc_error *err)
{
    json_auto_t *body = take;
    zc_autofree char *sock = zc_cli_socket(mount, err);
    return sock ? zc_client_post(sock, route, zc_steal_ptr(&body), err) : NULL;
}
