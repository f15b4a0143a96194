/* SPDX-License-Identifier: Apache-2.0 */
/* The driver's state directory: credentials for the daemon, and records of published targets. */
#include "control/csi/state.h"

#include "base/path.h"
#include "base/replace.h"
#include "base/text.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>

#define STATE_NAME_SIZE 320
/* The daemon reads no larger AWS config file, so exceeding this would affect all volumes. */
#define STATE_CONFIG_MAX (4 * ZC_MIB - 1)

static int state_error(int r, const char *action, struct zc_error *err)
{
    if (r >= 0)
        return 0;
    return zc_error_set(err, r, "cannot %s in the driver's state directory: %s", action,
                        strerror(-r));
}

/* Appends the contents of a file to `out`. */
static int state_read(int dir, const char *name, struct zc_buf *out)
{
    char block[4096];
    ssize_t n;
    zc_autoclose int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    while ((n = read(fd, block, sizeof(block))) > 0) {
        int r = zc_buf_add(out, block, (size_t)n);
        if (r < 0)
            return r;
    }
    return n < 0 ? -errno : 0;
}

static bool state_has(struct csi_state *s, const char *name, const char *p, size_t n)
{
    zc_autobuf struct zc_buf old = {0};
    return state_read(s->dir, name, &old) == 0 && old.len == n && (!n || memcmp(old.p, p, n) == 0);
}

/* Replaces a file unless it has these contents already, because the daemon reloads credentials
 * whenever their file changes. */
static int state_write(struct csi_state *s, const char *name, const char *p, size_t n)
{
    if (state_has(s, name, p, n))
        return 0;
    /* A temporary file beside `name` would be listed as an entry after a crash. */
    return zc_replace(&(struct zc_replacement){s->dir, name, .temporary = "new"}, p, n);
}

static int state_is_entry(const struct dirent *entry)
{
    return entry->d_name[0] != '.';
}

/* Calls `visit` with the name of each entry of a subdirectory, in sorted order, until it fails. */
static int state_each(struct csi_state *s, const char *subdir,
                      int (*visit)(struct csi_state *s, const char *name, void *user), void *user)
{
    zc_autofree struct dirent **entries = NULL;
    int n = scandirat(s->dir, subdir, &entries, state_is_entry, alphasort);
    int r = n < 0 ? -errno : 0;
    for (int i = 0; i < n; i++) {
        char name[STATE_NAME_SIZE];
        snprintf(name, sizeof(name), "%s/%s", subdir, entries[i]->d_name);
        if (r == 0)
            r = visit(s, name, user);
        free(entries[i]);
    }
    return r;
}

static int state_mkdir(struct csi_state *s, const char *name)
{
    return mkdirat(s->dir, name, 0700) < 0 && errno != EEXIST ? -errno : 0;
}

static int state_unlink(struct csi_state *s, const char *name, void *user)
{
    return unlinkat(s->dir, name, 0) < 0 && errno != ENOENT ? -errno : 0;
}

int csi_state_open(struct csi_state *s, const char *path, struct zc_error *err)
{
    pthread_mutex_init(&s->lock, NULL);
    s->volumes = zc_text_format("%s/volumes", path);
    s->sockets = zc_text_format("%s/sockets", path);
    if (!s->volumes || !s->sockets)
        return zc_error_set(err, -ENOMEM, "out of memory");
    zc_path_make_parents(s->volumes, 0700);
    s->dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (s->dir < 0 || fchmod(s->dir, 0700) < 0)
        return zc_error_set(err, -errno, "cannot use the state directory '%.300s': %s", path,
                            strerror(errno));
    if (flock(s->dir, LOCK_EX | LOCK_NB) < 0)
        return zc_error_set(err, -EBUSY,
                            "another driver uses the state directory '%.300s'; stop it, or use "
                            "another --state-dir",
                            path);
    static const char *const directories[] = {"volumes", "targets", "controls", "sockets"};
    int r = 0;
    for (size_t i = 0; r == 0 && i < ZC_ARRAY_SIZE(directories); i++)
        r = state_mkdir(s, directories[i]);
    return state_error(r, "create a directory", err);
}

/* ------------------------------------------------------------------ credentials */

struct state_config {
    struct zc_buf text;
    const char *changed;          /* the directory of the volume whose profile changes */
    const struct zc_buf *profile; /* that volume's new profile, or NULL if it has none */
};

static int state_collect_profile(struct csi_state *s, const char *volume, void *user)
{
    struct state_config *config = user;
    char name[STATE_NAME_SIZE + 16];
    if (strcmp(volume, config->changed) == 0)
        return config->profile ? zc_buf_add(&config->text, config->profile->p, config->profile->len)
                               : 0;
    snprintf(name, sizeof(name), "%s/profile", volume);
    int r = state_read(s->dir, name, &config->text);
    return r == -ENOENT ? 0 : r;
}

/* Rewrites aws-config with one volume's profile replaced, or removed if `profile` is NULL. */
static int state_write_config(struct csi_state *s, const char *volume, const struct zc_buf *profile)
{
    struct state_config config = {
        .text.max = STATE_CONFIG_MAX, .changed = volume, .profile = profile};
    int r = state_each(s, "volumes", state_collect_profile, &config);
    if (r == 0)
        r = state_write(s, "aws-config", config.text.p, config.text.len);
    zc_buf_free(&config.text);
    return r;
}

static int state_write_in(struct csi_state *s, const char *volume, const char *file,
                          const struct zc_buf *contents)
{
    char name[STATE_NAME_SIZE];
    snprintf(name, sizeof(name), "%s/%s", volume, file);
    return state_write(s, name, contents->p, contents->len);
}

int csi_state_save_credentials(struct csi_state *s, const struct csi_volume *v,
                               struct zc_error *err)
{
    char volume[16 + CSI_KEY_LEN];
    snprintf(volume, sizeof(volume), "volumes/%s", v->key);
    pthread_mutex_lock(&s->lock);
    int r = state_mkdir(s, volume);
    /* The files come first, so that a profile never refers to a missing token. */
    for (size_t i = 0; r == 0 && i < v->n_files; i++)
        r = state_write_in(s, volume, v->files[i].name, &v->files[i].contents);
    /* A profile that does not fit into aws-config is not stored. */
    if (r == 0 && v->profile.len)
        r = state_write_config(s, volume, &v->profile);
    if (r == 0 && v->profile.len)
        r = state_write_in(s, volume, "profile", &v->profile);
    pthread_mutex_unlock(&s->lock);
    if (r == -EMSGSIZE)
        return zc_error_set(err, r, "the credentials of this node's volumes would exceed 4 MiB");
    return state_error(r, "write credentials", err);
}

int csi_state_remove_credentials(struct csi_state *s, const char *key, struct zc_error *err)
{
    char volume[16 + CSI_KEY_LEN];
    snprintf(volume, sizeof(volume), "volumes/%s", key);
    pthread_mutex_lock(&s->lock);
    int r = state_write_config(s, volume, NULL);
    if (r == 0)
        r = state_each(s, volume, state_unlink, NULL);
    if (r == 0 && unlinkat(s->dir, volume, AT_REMOVEDIR) < 0)
        r = -errno;
    pthread_mutex_unlock(&s->lock);
    return state_error(r == -ENOENT ? 0 : r, "remove credentials", err);
}

/* ------------------------------------------------------------------ records */

static const char *const state_record_dirs[] = {[CSI_RECORD_VOLUME] = "targets",
                                                [CSI_RECORD_CONTROL] = "controls"};

static void state_record_name(enum csi_record kind, const char *target, char name[STATE_NAME_SIZE])
{
    char hash[CSI_KEY_LEN + 1];
    csi_hash(target, hash);
    snprintf(name, STATE_NAME_SIZE, "%s/%s", state_record_dirs[kind], hash);
}

struct state_records {
    enum csi_record kind;
    json_t *array;
};

static int state_collect_record(struct csi_state *s, const char *name, void *user)
{
    const struct state_records *records = user;
    zc_autobuf struct zc_buf text = {0};
    int r = state_read(s->dir, name, &text);
    if (r < 0)
        return r;
    json_auto_t *record = text.p ? json_loadb(text.p, text.len, 0, NULL) : NULL;
    const char *path = zc_json_text(record, "path");
    bool valid = records->kind == CSI_RECORD_VOLUME ? *path == '/' && strlen(path) < CSI_PATH_SIZE
                                                    : *zc_json_text(record, "names.uid");
    if (!valid || !csi_text(record, "target"))
        return -EUCLEAN;
    return json_array_append(records->array, record) < 0 ? -ENOMEM : 0;
}

int csi_state_add_record(struct csi_state *s, enum csi_record kind, json_t *record,
                         struct zc_error *err)
{
    char name[STATE_NAME_SIZE];
    zc_autofree char *text = zc_json_line(json_incref(record));
    if (!text)
        return state_error(-ENOMEM, "write a record", err);
    state_record_name(kind, zc_json_text(record, "target"), name);
    pthread_mutex_lock(&s->lock);
    bool changes = !state_has(s, name, text, strlen(text));
    int r = changes ? state_write(s, name, text, strlen(text)) : 0;
    pthread_mutex_unlock(&s->lock);
    return r < 0 ? state_error(r, "write a record", err) : changes;
}

int csi_state_remove_record(struct csi_state *s, enum csi_record kind, const char *target,
                            struct zc_error *err)
{
    char name[STATE_NAME_SIZE];
    state_record_name(kind, target, name);
    pthread_mutex_lock(&s->lock);
    int r = state_unlink(s, name, NULL);
    pthread_mutex_unlock(&s->lock);
    return state_error(r, "remove a record", err);
}

int csi_state_list_records(struct csi_state *s, enum csi_record kind, json_t **out,
                           struct zc_error *err)
{
    json_auto_t *all = json_array();
    struct state_records records = {kind, all};
    pthread_mutex_lock(&s->lock);
    int r = all ? state_each(s, state_record_dirs[kind], state_collect_record, &records) : -ENOMEM;
    pthread_mutex_unlock(&s->lock);
    if (r == 0)
        *out = zc_steal_ptr(&all);
    return state_error(r, "read the records", err);
}

int csi_state_find_target(struct csi_state *s, const char *target, char path[CSI_PATH_SIZE],
                          struct zc_error *err)
{
    char name[STATE_NAME_SIZE];
    json_auto_t *found = json_array();
    state_record_name(CSI_RECORD_VOLUME, target, name);
    pthread_mutex_lock(&s->lock);
    int r = state_collect_record(s, name, &(struct state_records){CSI_RECORD_VOLUME, found});
    pthread_mutex_unlock(&s->lock);
    snprintf(path, CSI_PATH_SIZE, "%s", zc_json_text(json_array_get(found, 0), "path"));
    return state_error(r == -ENOENT ? 0 : r, "read a record", err);
}
