/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A list for `zcache warm` may name a million files, and realpath(3) would look each of them up
 * through the mount. So a path is first placed by its text; only one that lies in no mount of ours
 * that way (a link leads there, or it has a "..") is resolved.
 */
#include "control/client/target.h"

#include "base/buf.h"
#include "base/text.h"
#include "control/client/client.h"
#include "control/client/ctl_path.h"
#include "control/client/pod.h"

#include <errno.h>
#include <libgen.h>
#include <string.h>
#include <sys/stat.h>

#define TARGET_NO_SERVER "this user has no server '%.*s'; 'zcache list' shows the servers"
#define TARGET_CONTAINER                                                                           \
    "a container needs the mount at the daemon's own path, and the socket's directory (-v "        \
    "/run/zcache:/run/zcache)"

char *zc_path_clean(const char *path)
{
    zc_autobuf struct zc_buf b = {0};
    if (path[0] != '/') {
        zc_autofree char *cwd = getcwd(NULL, 0);
        if (!cwd)
            return NULL;
        zc_buf_adds(&b, strcmp(cwd, "/") == 0 ? "" : cwd);
    }
    while (*path) {
        size_t n = strcspn(path, "/");
        if (n == 2 && path[0] == '.' && path[1] == '.') {
            errno = EINVAL;
            return NULL;
        }
        if (n && !(n == 1 && path[0] == '.')) {
            zc_buf_addc(&b, '/');
            zc_buf_add(&b, path, n);
        }
        path += n;
        path += strspn(path, "/");
    }
    if (!b.len)
        zc_buf_addc(&b, '/');
    return zc_buf_steal(&b);
}

/* Returns the part of a URL below a source, or NULL if it lies elsewhere. */
static const char *url_below(const char *url, const char *source)
{
    size_t len = strlen(source);
    while (len && source[len - 1] == '/')
        len--;
    if (!strstr(source, "://") || strncmp(source, url, len) != 0 || (url[len] && url[len] != '/'))
        return NULL;
    return strcmp(url + len, "/") == 0 ? "" : url + len;
}

/* Appends the path of a URL in the source at `at` of a mount. Buckets at different endpoints may have
 * the same name, so it adds the endpoint, and skips the source if the environment selects another. */
static void target_suggest_source(const struct zc_mnt *m, const char *at, const char *source,
                                  const char *endpoint, const char *url, struct zc_buf *paths)
{
    const char *rest = url_below(url, source), *wanted = getenv("AWS_ENDPOINT_URL_S3");
    bool is_s3 = strncmp(url, "s3", 2) == 0;
    if (!wanted || !*wanted)
        wanted = getenv("AWS_ENDPOINT_URL");
    if (!rest || (is_s3 && *endpoint && wanted && *wanted && !url_below(wanted, endpoint)))
        return;
    zc_buf_addf(paths, "%s%s%s%s", paths->len ? " or " : "", m->point,
                strcmp(at, "/") == 0 ? "" : at, rest);
    if (is_s3)
        zc_buf_addf(paths, " (endpoint: %s)", *endpoint ? endpoint : "unknown");
}

/* Appends the paths of a URL in a mount. The mount table names only a single source, so the daemon
 * is asked unless that source is another one. */
static void target_suggest(const struct zc_mnts *mnts, const struct zc_mnt *m, const char *url,
                           struct zc_buf *paths)
{
    bool named = url_below(url, m->source);
    if (!zc_mnt_is_ours(m) || strcmp(m->root, "/") != 0 || zc_mnts_of(mnts, m->point) != m ||
        (!named && strstr(m->source, "://")))
        return;
    zc_autofree char *socket = zc_target_socket(mnts, m, NULL);
    json_auto_t *status = socket ? zc_client_status(socket, NULL) : NULL;
    const json_t *sources = json_object_get(status, "sources");
    if (named) {
        target_suggest_source(m, "/", m->source,
                              zc_json_text(json_array_get(sources, 0), "endpoint"), url, paths);
        return;
    }
    for (size_t i = 0; i < json_array_size(sources); i++) {
        const json_t *s = json_array_get(sources, i);
        target_suggest_source(m, zc_json_text(s, "path"), zc_json_text(s, "source"),
                              zc_json_text(s, "endpoint"), url, paths);
    }
}

/* Explains a path that cannot be resolved. Users often give a URL in place of its path. */
static int target_missing(const char *path, int e, struct zc_error *err)
{
    zc_automnts struct zc_mnts mnts = {0};
    zc_autobuf struct zc_buf paths = {0};
    if (zc_is_server_name(path) && e == ENOENT)
        return zc_error_set(err, -e, TARGET_NO_SERVER, (int)strcspn(path, "/"), path);
    if (!strstr(path, "://") || e != ENOENT)
        return zc_error_set(err, -e, "'%s': %s", path, strerror(e));
    if (zc_mnts_read_with_servers(&mnts, NULL) == 0) {
        for (size_t i = 0; i < mnts.n; i++)
            target_suggest(&mnts, &mnts.m[i], path, &paths);
    }
    if (paths.len)
        return zc_error_set(err, -ENOENT,
                            "'%s' is a source, and a path in its mount is expected: %s", path,
                            paths.p);
    return zc_error_set(
        err, -ENOENT,
        "'%s' is a source, and a path in a mount is expected; 'zcache status' lists the "
        "mounts, and the servers, whose paths are written @NAME/PATH",
        path);
}

/* Does the daemon of that mount hold whoever looks at its files? */
static bool target_stalls(const struct zc_mnts *mnts, const struct zc_mnt *m)
{
    zc_autofree char *sock = zc_target_socket(mnts, m, NULL);
    return sock && !zc_client_answers(sock);
}

/* The path is where one of our mounts is, or in one whose daemon stalls: then it is taken by its text, as
   lstat(2) would wait for the daemon. */
static bool target_by_text(const char *path)
{
    zc_automnts struct zc_mnts mnts = {0};
    if (zc_mnts_read(&mnts, NULL) < 0)
        return false;
    const struct zc_mnt *m = zc_mnts_of(&mnts, path);
    bool text = zc_mnt_is_ours(m) && (strcmp(m->point, path) == 0 || target_stalls(&mnts, m));
    return text;
}

char *zc_target_resolve_parent(const char *path)
{
    zc_autofree char *one = strdup(path), *other = strdup(path);
    const char *last = one && other ? basename(one) : ".";
    if (strcmp(last, "/") == 0 || strcmp(last, ".") == 0 || strcmp(last, "..") == 0)
        return NULL;
    zc_autofree char *real = realpath(dirname(other), NULL);
    return real ? zc_text_format("%s/%s", strcmp(real, "/") == 0 ? "" : real, last) : NULL;
}

int zc_target_point(const char *path, char **out, struct zc_error *err)
{
    struct stat st;
    if (!*path)
        return zc_error_set(err, -ENOENT, "the mount point is an empty name");
    zc_autofree char *clean = zc_path_clean(path);
    if (clean && target_by_text(clean)) {
        *out = zc_steal_ptr(&clean);
        return 0;
    }
    zc_autofree char *in = zc_target_resolve_parent(path);
    if (in && (target_by_text(in) || lstat(in, &st) < 0 || !S_ISLNK(st.st_mode)))
        *out = zc_steal_ptr(&in);
    else
        *out = realpath(path, NULL);
    return *out ? 0 : target_missing(path, errno, err);
}

/* Returns the server whose name starts `path`, or NULL. */
static const struct zc_mnt *target_server(const struct zc_mnts *mnts, const char *path)
{
    return zc_is_server_name(path) ? zc_mnts_of(mnts, path) : NULL;
}

static int target_in_server(const struct zc_mnt *server, const char *path, struct zc_target *out,
                            struct zc_error *err)
{
    const char *rest = path + strlen(server->point);
    zc_autofree char *clean = zc_path_clean(*rest ? rest : "/");
    if (!clean && errno == EINVAL)
        return zc_error_set(err, -EINVAL, "'%s': a path in a server cannot contain '..'", path);
    *out = (struct zc_target){server, clean ? strdup(clean + 1) : NULL};
    return out->rel ? 0 : zc_error_set(err, -ENOMEM, "no memory");
}

const struct zc_mnt *zc_target_mount(const struct zc_mnts *mnts, const char *path,
                                     struct zc_error *err)
{
    zc_autofree char *point = NULL;
    const struct zc_mnt *server = target_server(mnts, path);
    if (server) {
        const char *rest = path + strlen(server->point);
        if (!rest[strspn(rest, "/")])
            return server;
        zc_error_set(err, -EINVAL, "'%s' is a path in a server: name the server, '%s'", path,
                     server->point);
        return NULL;
    }
    if (zc_target_point(path, &point, err) < 0)
        return NULL;
    const struct zc_mnt *m = zc_mnts_of(mnts, point);
    zc_autofree char *above = m && zc_mnt_is_inner_view(mnts, m) ? strdup(m->point) : NULL;
    if (above)
        m = zc_mnts_of(mnts, dirname(above));
    if (!zc_mnt_is_ours(m) && zc_is_server_name(path))
        zc_error_set(err, -EINVAL, TARGET_NO_SERVER, (int)strcspn(path, "/"), path);
    else if (!zc_mnt_is_ours(m))
        zc_error_set(err, -EINVAL, "'%s' is not a mount of zcache", point);
    else if (strcmp(m->point, point) != 0)
        zc_error_set(err, -EINVAL, "'%s' is not a mount point, but is inside the mount '%s'", point,
                     m->point);
    else
        return m;
    return NULL;
}

static bool target_set(const struct zc_mnts *mnts, const char *path, struct zc_target *out)
{
    const struct zc_mnt *m = zc_mnts_of(mnts, path);
    if (!zc_mnt_is_ours(m))
        return false;
    const char *rest = path + strlen(m->point), *root = m->root + strspn(m->root, "/");
    rest += strspn(rest, "/");
    *out = (struct zc_target){m, zc_text_format("%s%s%s", root, *root && *rest ? "/" : "", rest)};
    return out->rel != NULL;
}

int zc_target_find(const struct zc_mnts *mnts, const char *path, struct zc_target *out,
                   struct zc_error *err)
{
    const struct zc_mnt *server = target_server(mnts, path);
    if (server)
        return target_in_server(server, path, out, err);
    zc_autofree char *clean = zc_path_clean(path);
    if (clean && target_set(mnts, clean, out))
        return 0;
    zc_autofree char *real = realpath(path, NULL);
    if (!real)
        return target_missing(path, errno, err);
    if (target_set(mnts, real, out))
        return 0;
    return zc_error_set(err, -ENODEV, "'%s' is not in a zcache mount", path);
}

char *zc_target_daemon(uid_t uid, const char *point, pid_t *pid)
{
    zc_autofree char *dead = NULL;
    *pid = 0;
    for (unsigned place = 0; place < ZC_CTL_PLACES; place++) {
        struct stat st;
        zc_autofree char *path = zc_ctl_path_of(uid, point, place);
        if (!path || stat(path, &st) < 0 || access(path, W_OK) < 0 || !S_ISSOCK(st.st_mode) ||
            st.st_uid != uid)
            continue; /* in /tmp anyone could have made it */
        *pid = zc_client_pid(path, NULL);
        if (*pid)
            return zc_steal_ptr(&path);
        if (!dead)
            dead = zc_steal_ptr(&path);
    }
    return zc_steal_ptr(&dead);
}

static void target_explain_no_socket(const struct zc_mnt *m, struct zc_error *err)
{
    bool foreign = geteuid() != 0 && m->uid != geteuid();
    if (zc_pod_is_volume(m))
        zc_pod_lacks_socket(m, err);
    else if (foreign && !m->shared)
        zc_error_set(
            err, -EACCES,
            "the mount at '%s' belongs to user %u, and only that user and root may control it",
            m->point, (unsigned)m->uid);
    else if (foreign)
        zc_error_set(err, -EACCES,
                     "the control socket of the mount at '%s' is missing, or in a directory that "
                     "only user %u can enter; " TARGET_CONTAINER,
                     m->point, (unsigned)m->uid);
    else
        zc_error_set(err, -ENOTCONN,
                     "the daemon of the mount at '%s' does not answer: its control socket is "
                     "missing; " TARGET_CONTAINER,
                     m->point);
}

char *zc_target_socket(const struct zc_mnts *mnts, const struct zc_mnt *m, struct zc_error *err)
{
    pid_t pid;
    for (size_t i = 0; i < mnts->n; i++) {
        const struct zc_mnt *e = &mnts->m[i];
        if (e != m && (m->server || e->major != m->major || e->minor != m->minor ||
                       strcmp(e->root, "/") != 0))
            continue;
        char *found = zc_target_daemon(m->uid, e->point, &pid);
        if (found)
            return found;
    }
    char *pod = zc_pod_is_volume(m) ? zc_pod_socket() : NULL;
    if (!pod)
        target_explain_no_socket(m, err);
    return pod;
}
