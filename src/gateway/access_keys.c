/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway's access keys, and the permission checks for their users.
 *
 * The key file has one line per client:
 *
 *   ACCESS_KEY SECRET_KEY [ro] [user=NAME]
 *
 * If several lines have the same access key, the last one wins, because people append a line to
 * replace a key. A key has the file permissions of its user, who is the daemon's user unless the
 * line names another.
 */
#include "gateway/internal.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/plural.h"
#include "base/text.h"
#include "base/text_file.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define KEYS_FILE_MAX (1U << 20)
#define KEYS_SECRET_MIN 8
#define KEYS_GROUPS_MAX 65536
#define KEYS_RELOAD_NS ZC_NS_PER_S

/* Allocates a key set with capacity for n keys. Returns NULL if memory is short. */
static struct gateway_keys *keys_new(size_t n)
{
    struct gateway_keys *keys = calloc(1, sizeof(*keys) + n * sizeof(keys->k[0]));
    if (keys) {
        keys->refs = 1;
        pthread_mutex_init(&keys->lock, NULL);
    }
    return keys;
}

void gateway_keys_unref(struct gateway_keys *keys)
{
    if (!keys || atomic_fetch_sub(&keys->refs, 1) != 1)
        return;
    for (size_t i = 0; i < keys->n; i++) {
        if (keys->k[i].secret)
            explicit_bzero(keys->k[i].secret, strlen(keys->k[i].secret));
        free(keys->k[i].secret);
        free(keys->k[i].groups);
    }
    pthread_mutex_destroy(&keys->lock);
    free(keys);
}

/* Gives a key the user and groups of the daemon. */
static int keys_self(struct gateway_key *k)
{
    int n = getgroups(0, NULL);
    k->uid = geteuid();
    k->groups = calloc((size_t)ZC_MAX(n, 0) + 1, sizeof(*k->groups));
    if (!k->groups)
        return -ENOMEM;
    n = getgroups(n, k->groups);
    k->n_groups = ZC_MAX(n, 0);
    k->groups[k->n_groups++] = getegid();
    return 0;
}

static int keys_user(struct gateway_key *k, const char *name, struct zc_error *err)
{
    struct passwd *found, p;
    char text[4096];
    int n = 64;
    if (getpwnam_r(name, &p, text, sizeof(text), &found) != 0 || !found)
        return zc_error_set(err, -ENOENT, "there is no user '%.100s'", name);
    k->uid = p.pw_uid;
    do {
        free(k->groups);
        k->n_groups = n;
        k->groups = calloc((size_t)n, sizeof(*k->groups));
        if (!k->groups)
            return zc_error_set(err, -ENOMEM, "out of memory");
        n *= 2;
    } while (getgrouplist(name, p.pw_gid, k->groups, &k->n_groups) < 0 && n < KEYS_GROUPS_MAX);
    /* getgrouplist reports the total number of groups, which may exceed the buffer. */
    k->n_groups = ZC_MIN(k->n_groups, n / 2);
    return 0;
}

static int keys_line(struct gateway_key *k, char *line, bool allow_other, struct zc_error *err)
{
    char *rest, *id = strtok_r(line, " \t", &rest), *secret = strtok_r(NULL, " \t", &rest), *word;
    const char *user = NULL;
    if (!secret)
        return zc_error_set(err, -EINVAL, "expected ACCESS_KEY SECRET_KEY, separated by a space");
    if (strlen(id) >= GATEWAY_ID_BYTES || strpbrk(id, "/,="))
        return zc_error_set(err, -EINVAL, "'%.40s' cannot be an access key", id);
    if (strlen(secret) < KEYS_SECRET_MIN)
        return zc_error_set(err, -EINVAL, "the secret key has fewer than %d characters",
                            KEYS_SECRET_MIN);
    strcpy(k->id, id);
    k->writes = true;
    k->secret = strdup(secret);
    if (!k->secret)
        return zc_error_set(err, -ENOMEM, "out of memory");
    while ((word = strtok_r(NULL, " \t", &rest))) {
        if (strcmp(word, "ro") == 0)
            k->writes = false;
        else if (strncmp(word, "user=", 5) == 0)
            user = word + 5;
        else
            return zc_error_set(err, -EINVAL, "'%.40s' is neither 'ro' nor 'user=NAME'", word);
    }
    int r = user ? keys_user(k, user, err) : keys_self(k);
    if (r == 0 && k->uid != geteuid() && !allow_other)
        return zc_error_set(err, -EPERM,
                            "'user=%.100s' needs --allow-other, without which only the mounting "
                            "user may read the mount",
                            user);
    return r;
}

static size_t keys_count(const char *text)
{
    size_t n = 1;
    for (; *text; text++)
        n += *text == '\n' || *text == '\r';
    return n;
}

int gateway_keys_parse(char *text, const char *name, bool allow_other, struct gateway_keys **out,
                       struct zc_error *err)
{
    struct gateway_keys *keys = keys_new(keys_count(text));
    if (!keys)
        return zc_error_set(err, -ENOMEM, "out of memory");
    int r = 0;
    size_t left = strlen(text), next;
    unsigned number = 1;
    for (char *at = text; r == 0 && left; at += next, left -= next, number++) {
        const char *line = at;
        size_t n = zc_text_line(at, left, &next);
        /* A concatenation of key files can have a byte order mark on any line. */
        zc_text_decode(&line, &n, NULL);
        zc_text_trim(&line, &n);
        at[line - at + (ptrdiff_t)n] = '\0';
        if (n == 0 || *line == '#')
            continue;
        r = keys_line(&keys->k[keys->n], at + (line - at), allow_other, err);
        if (r == 0 && gateway_keys_find(keys, keys->k[keys->n].id))
            zc_warn("%s:%u: duplicate access key '%s'; this line overrides the earlier one", name,
                    number, keys->k[keys->n].id);
        keys->n++;
        if (r < 0)
            zc_error_prefix(err, "%.300s:%u", name, number);
    }
    if (r == 0 && keys->n == 0)
        r = zc_error_set(err, -EINVAL,
                         "%.300s has no keys: write a line 'ACCESS_KEY SECRET_KEY' for each client",
                         name);
    if (r < 0)
        gateway_keys_unref(keys);
    else
        *out = keys;
    return r;
}

int gateway_keys_load(const char *path, bool allow_other, struct gateway_keys **out,
                      struct zc_error *err)
{
    struct stat st;
    zc_autosecret struct zc_buf text = {0};
    zc_autoclose int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) < 0)
        return zc_error_set(err, -errno, "cannot read %.300s: %s", path, strerror(errno));
    if (S_ISREG(st.st_mode) && st.st_mode & 077)
        return zc_error_set(err, -EPERM,
                            "%.300s can be read by other users: protect the keys with 'chmod 600'",
                            path);
    int r = zc_text_read_fd(fd, path, KEYS_FILE_MAX, &text, err);
    return r < 0 ? r : gateway_keys_parse(text.p, path, allow_other, out, err);
}

struct gateway_keys *gateway_keys_for_uid(uint32_t uid)
{
    struct gateway_keys *keys = keys_new(1);
    struct zc_error err = {0};
    struct passwd *found = NULL, p;
    char text[4096];
    if (!keys)
        return NULL;
    keys->n = 1;
    keys->k->writes = true;
    if (uid == geteuid())
        keys_self(keys->k);
    else if (uid != ZC_ID_UNSET && getpwuid_r(uid, &p, text, sizeof(text), &found) == 0 && found)
        keys_user(keys->k, found->pw_name, &err);
    keys->k->uid = uid;
    if (!keys->k->groups)
        keys->k->n_groups = 0;
    return keys;
}

struct gateway_key *gateway_keys_find(struct gateway_keys *keys, const char *id)
{
    for (size_t i = keys->n; i-- > 0;)
        if (strcmp(keys->k[i].id, id) == 0)
            return &keys->k[i];
    return NULL;
}

bool gateway_key_may(const struct gateway_key *k, const struct zc_node *node, int how)
{
    unsigned shift = 0, want = (unsigned)how & 7;
    if (k->uid == 0)
        return true;
    if (node->uid == k->uid)
        shift = 6;
    for (int i = 0; !shift && i < k->n_groups; i++)
        shift = k->groups[i] == node->gid ? 3 : 0;
    return (node->mode >> shift & want) == want;
}

bool gateway_key_may_remove(const struct gateway_key *k, const struct zc_node *dir,
                            const struct zc_node *node)
{
    return gateway_key_may(k, dir, W_OK | X_OK) &&
           (!(dir->mode & 01000) || k->uid == 0 || k->uid == dir->uid || k->uid == node->uid);
}

/* ---- reloading the key file ---- */

/* Compares the size as well as the time, because truncating and rewriting a file can happen within
 * one timestamp tick. */
static bool key_file_unchanged(const struct stat *a, const struct stat *b)
{
    return a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_mtim.tv_sec == b->st_mtim.tv_sec && a->st_mtim.tv_nsec == b->st_mtim.tv_nsec;
}

/* Reloads the key file if it has changed. An invalid file leaves the current keys in effect, since
 * it may be only half written. */
static void keys_reload(struct zc_gateway *g)
{
    zc_assert_locked(&g->lock);
    struct stat st;
    struct zc_error err = {0};
    struct gateway_keys *keys;
    int64_t now = zc_now_ns();
    if (now - g->keys_checked_ns < KEYS_RELOAD_NS || stat(g->keys_file, &st) < 0)
        return;
    g->keys_checked_ns = now;
    if (key_file_unchanged(&st, &g->keys_stat))
        return;
    g->keys_stat = st;
    if (gateway_keys_load(g->keys_file, g->cfg.allow_other, &keys, &err) < 0) {
        zc_warn("the S3 gateway cannot reload its key file and keeps the previous keys: %s",
                err.text);
        return;
    }
    gateway_keys_unref(g->keys);
    g->keys = keys;
    zc_info("the S3 gateway reloaded its key file: %zu key%s", keys->n, zc_plural(keys->n));
}

struct gateway_keys *gateway_keys_current(struct zc_gateway *g)
{
    pthread_mutex_lock(&g->lock);
    keys_reload(g);
    struct gateway_keys *keys = g->keys;
    atomic_fetch_add(&keys->refs, 1);
    pthread_mutex_unlock(&g->lock);
    return keys;
}

int gateway_keys_init(struct zc_gateway *g, struct zc_error *err)
{
    stat(g->keys_file, &g->keys_stat); /* If stat fails, gateway_keys_load reports the error. */
    return gateway_keys_load(g->keys_file, g->cfg.allow_other, &g->keys, err);
}
