/* SPDX-License-Identifier: Apache-2.0 */
/* A list may have millions of lines and a request has a limit: a group's paths become several
   requests, sent one after the other. */
#include "cli/paths.h"

#include "base/text.h"
#include "base/text_file.h"
#include "control/client/pod.h"
#include "control/client/target.h"
#include "daemon/ctl_body.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#define PATHS_BODY (8 * ZC_MIB)
#define PATHS_LINE (4 * ZC_CTL_PATH_MAX) /* leaves room for a mount point, quotes and padding */

/* Returns the group for a new mount with this socket, which it takes, or NULL without memory. */
static struct zc_path_group *paths_group_at(struct zc_paths *p, const struct zc_mnt *m, char *take)
{
    zc_autofree char *socket = take;
    for (size_t i = 0; p->by_daemon && i < p->n; i++) {
        if (strcmp(p->groups[i].socket, socket) == 0)
            return &p->groups[i];
    }
    if (!zc_resize(p->groups, p->n + 1))
        return NULL;
    struct zc_path_group *g = &p->groups[p->n++];
    *g =
        (struct zc_path_group){.mnt = m, .socket = zc_steal_ptr(&socket), .list.max = SIZE_MAX / 4};
    return g;
}

static struct zc_path_group *paths_group(struct zc_paths *p, const struct zc_mnt *m,
                                         struct zc_error *err)
{
    for (size_t i = 0; i < p->n; i++) {
        for (size_t j = 0; j < p->groups[i].n_mounts; j++) {
            if (p->groups[i].mounts[j] == m)
                return &p->groups[i];
        }
    }
    char *socket = zc_target_socket(&p->mnts, m, err);
    if (!socket)
        return NULL;
    struct zc_path_group *g = paths_group_at(p, m, socket);
    if (!g || !zc_resize(g->mounts, g->n_mounts + 1) ||
        zc_buf_addf(&g->points, "%s%s", g->n_mounts ? ", " : "", m->point) < 0) {
        zc_error_set(err, -ENOMEM, "no memory");
        return NULL;
    }
    g->mounts[g->n_mounts++] = m;
    return g;
}

static int paths_record(struct zc_paths *p, const char *path, size_t group, struct zc_error *err)
{
    if (!p->keeps_order)
        return 0;
    zc_buf_add(&p->order, &group, sizeof(group));
    zc_buf_add(&p->order, path, strlen(path) + 1);
    return p->order.failed ? zc_error_set(err, -ENOMEM, "no memory") : 0;
}

const char *zc_paths_next(const struct zc_paths *p, size_t *at, size_t *group)
{
    if (*at == p->order.len)
        return NULL;
    memcpy(group, p->order.p + *at, sizeof(*group));
    const char *path = p->order.p + *at + sizeof(*group);
    *at += sizeof(*group) + strlen(path) + 1;
    return path;
}

static int paths_add(struct zc_paths *p, const char *path, struct zc_error *err)
{
    struct zc_target t;
    int r = zc_target_find(&p->mnts, path, &t, err);
    if (r < 0)
        return p->lenient ? paths_record(p, path, ZC_PATHS_NO_GROUP, err) : r;
    zc_autofree char *rel = t.rel;
    if (strlen(rel) > ZC_CTL_PATH_MAX)
        return zc_error_set(err, -ENAMETOOLONG, "'%.200s...' is too long", path);
    struct zc_path_group *g = paths_group(p, t.mnt, err);
    if (!g)
        return -ENOTCONN;
    json_auto_t *v = json_string(rel);
    zc_autofree char *text = v ? json_dumps(v, JSON_ENCODE_ANY) : NULL;
    if (!text)
        return zc_error_set(err, -EILSEQ, "'%.200s' is not UTF-8", path);
    if (zc_buf_addf(&g->list, "%s,\n", text) < 0)
        return zc_error_set(err, -ENOMEM, "no memory");
    return paths_record(p, path, (size_t)(g - p->groups), err);
}

static bool paths_is_in_volume(const struct zc_paths *p, const char *path)
{
    struct zc_target t;
    if (zc_target_find(&p->mnts, path, &t, NULL) < 0)
        return false;
    free(t.rel);
    return zc_pod_is_volume(t.mnt);
}

/* The daemon does not know where a container has its volumes, so it cannot follow absolute links. */
static int paths_add_resolved(struct zc_paths *p, const char *path, struct zc_error *err)
{
    struct stat st;
    zc_autofree char *real = realpath(path, NULL);
    int e = errno;
    zc_autofree char *clean = real ? NULL : zc_path_clean(path); /* lstat follows "link/" */
    if (clean && lstat(clean, &st) == 0 && S_ISLNK(st.st_mode))
        return zc_error_set(err, -e, "cannot follow the link '%s': %s", path, strerror(e));
    return paths_add(p, real ? real : path, err);
}

int zc_paths_init(struct zc_paths *p, const struct zc_opt_args *args, struct zc_error *err)
{
    p->order.max = SIZE_MAX / 4;
    int r = zc_mnts_read_with_servers(&p->mnts, err);
    for (size_t i = 0; i < args->n_pos && r == 0; i++) {
        if (p->resolves_links && paths_is_in_volume(p, args->pos[i]))
            r = paths_add_resolved(p, args->pos[i], err);
        else
            r = paths_add(p, args->pos[i], err);
    }
    return r;
}

/* Blanks around a path are seldom a part of it: only when there is a file with them. */
static char *paths_trim(char *s)
{
    struct stat st;
    const char *path = s;
    size_t all = strlen(s), n = all;
    zc_text_trim(&path, &n);
    if (n == all || (n && lstat(s, &st) == 0))
        return s;
    s += path - s;
    s[n] = 0;
    return s;
}

static bool paths_is_quoted(const char *line, size_t n)
{
    return n >= 2 && (line[0] == '"' || line[0] == '\'') && line[n - 1] == line[0];
}

static int paths_add_entry(struct zc_paths *p, char *entry, struct zc_error *err)
{
    size_t n = strlen(entry);
    bool quoted = paths_is_quoted(entry, n);
    entry[n - quoted] = 0;
    const char *path = quoted ? entry + 1 : paths_trim(entry);
    return *path ? paths_add(p, path, err) : 0;
}

/* A carriage return ends a line, unless a file has it in its name. */
static bool paths_has_line_ends(const char *line, size_t n)
{
    struct stat st;
    if (!memchr(line, '\r', n))
        return false;
    size_t quote = paths_is_quoted(line, n);
    zc_autofree char *name = strndup(line + quote, n - 2 * quote);
    return !name || lstat(name, &st) < 0;
}

int zc_paths_add_line(struct zc_paths *p, char *line, size_t n, struct zc_error *err)
{
    const char *text = line;
    if (p->line++ == 0 ? zc_text_decode(&text, &n, NULL) < 0 : memchr(line, 0, n) != NULL)
        return zc_error_set(err, -EINVAL,
                            "the list has a NUL byte or is saved as UTF-16: save it as UTF-8, with "
                            "one path per line");
    line += text - line;
    while (n && (line[n - 1] == '\n' || line[n - 1] == '\r'))
        n--;
    line[n] = 0;
    const char *line_ends = paths_has_line_ends(line, n) ? "\r" : "";
    for (;; p->line++) {
        int r = paths_add_entry(p, strsep(&line, line_ends), err);
        if (r < 0 || !line)
            return r;
    }
}

/* Reads through the next LF. Returns false as soon as a line is longer than any path. */
static bool paths_read_line(FILE *f, struct zc_buf *line)
{
    size_t length = 0;
    line->len = 0;
    for (int c = 0; c != '\n' && (c = getc_unlocked(f)) != EOF;) {
        length = c == '\r' || c == '\n' ? 0 : length + 1;
        if (length > PATHS_LINE)
            return false;
        zc_buf_addc(line, (char)c);
    }
    return true;
}

static int paths_read(struct zc_paths *p, FILE *f, const char *name, struct zc_error *err)
{
    zc_autobuf struct zc_buf line = {.max = SIZE_MAX / 4};
    int r = 0;
    do {
        /* A list with NUL bytes between its paths has a better message. */
        if (!paths_read_line(f, &line) && (line.failed || !memchr(line.p, 0, line.len))) {
            p->line++;
            r = zc_error_set(
                err, -ENAMETOOLONG,
                "the line is longer than any path: name a list with one path per line");
        } else if (line.failed) {
            r = zc_error_set(err, -ENOMEM, "no memory");
        } else if (line.len) {
            r = zc_paths_add_line(p, line.p, line.len, err);
        }
    } while (r == 0 && line.len);
    if (r < 0)
        zc_error_prefix(err, "%s, line %zu", name, p->line);
    return r == 0 && ferror(f) ? zc_error_set(err, -EIO, "cannot read '%s'", name) : r;
}

int zc_paths_add_list(struct zc_paths *p, const char *name, struct zc_error *err)
{
    if (strcmp(name, "-") == 0)
        return paths_read(p, stdin, "standard input", err);
    FILE *f = fopen(name, "re");
    if (!f)
        return zc_error_set(err, -errno, "cannot read the list '%s': %s", name, strerror(errno));
    int r = paths_read(p, f, name, err);
    fclose(f);
    return r;
}

static size_t paths_body(const struct zc_path_group *g)
{
    return zc_pod_is_socket(g->socket) ? ZC_POD_BODY_MAX - ZC_KIB : PATHS_BODY;
}

bool zc_paths_fit(const struct zc_path_group *g)
{
    return g->list.len - g->sent <= paths_body(g);
}

char *zc_paths_request(struct zc_path_group *g, json_t *take)
{
    zc_autofree char *more = zc_json_line(take);
    size_t n = g->list.len - g->sent;
    if (!more || n == 0)
        return zc_steal_ptr(&more);
    const char *from = g->list.p + g->sent, *end = memrchr(from, '\n', ZC_MIN(n, paths_body(g)));
    g->sent += (size_t)(end + 1 - from);
    return zc_text_format("{\"paths\":[%.*s]%s%s", (int)(end - 1 - from), from,
                          more[1] == '}' ? "" : ",", more + 1);
}

void zc_paths_free(struct zc_paths *p)
{
    for (size_t i = 0; i < p->n; i++) {
        free(p->groups[i].socket);
        free(p->groups[i].mounts);
        zc_buf_free(&p->groups[i].points);
        zc_buf_free(&p->groups[i].list);
        json_decref(p->groups[i].answer);
    }
    free(p->groups);
    zc_buf_free(&p->order);
    zc_mnts_free(&p->mnts);
}
