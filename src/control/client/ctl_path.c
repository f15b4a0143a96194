/* SPDX-License-Identifier: Apache-2.0 */
/* The candidate directories for control sockets, and the checks by which a daemon chooses one. */
#include "control/client/ctl_path.h"

#include "base/digest.h"
#include "base/proc.h"
#include "base/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>

#define CTL_PATH_MAX sizeof(((struct sockaddr_un *)0)->sun_path)

/* Returns $XDG_RUNTIME_DIR if it is a directory that the user owns, else NULL. The variable may
 * have been inherited from an ended login session or from another machine. */
static const char *ctl_run_dir(uid_t uid)
{
    struct stat st;
    const char *run = uid == geteuid() ? getenv("XDG_RUNTIME_DIR") : NULL;
    return run && run[0] == '/' && stat(run, &st) == 0 && S_ISDIR(st.st_mode) && st.st_uid == uid
               ? run
               : NULL;
}

/* ------------------------------------------------------------------ names */

uid_t zc_ctl_outer(const char *map, uid_t uid)
{
    unsigned long inside, outside, count;
    for (const char *s = map; s && sscanf(s, "%lu %lu %lu", &inside, &outside, &count) == 3;) {
        if (uid >= inside && uid - inside < count)
            return (uid_t)(outside + (uid - inside));
        s = strchr(s, '\n');
        s += s != NULL;
    }
    return uid;
}

/* Returns the UID that names a user's socket directory in /tmp: the UID outside the user namespace.
 * Every user is root in a user namespace that they create, and all users share /tmp. */
static uid_t ctl_owner(uid_t uid)
{
    zc_autofree char *map = zc_proc_text("/proc/self/uid_map");
    return zc_ctl_outer(map, uid);
}

enum ctl_place { CTL_NAMED, CTL_RUN, CTL_RUN_USER, CTL_TMP, CTL_SHM };

/* Returns the user's socket directory for one candidate location, or NULL if the location does not
 * apply. The caller frees the result. */
static char *ctl_dir(uid_t uid, enum ctl_place place)
{
    const char *named = getenv(ZC_CTL_VARIABLE), *run;
    switch (place) {
    case CTL_NAMED:
        return named && named[0] == '/' ? zc_text_format("%s", named) : NULL;
    case CTL_RUN:
        if (uid == 0)
            return zc_text_format("/run/zcache");
        run = ctl_run_dir(uid);
        return run ? zc_text_format("%s/zcache", run) : NULL;
    case CTL_RUN_USER:
        return uid ? zc_text_format("/run/user/%u/zcache", (unsigned)uid) : NULL;
    case CTL_TMP:
        return zc_text_format("/tmp/zcache-%u/zcache", (unsigned)ctl_owner(uid));
    case CTL_SHM: /* writable even in containers with a read-only root */
        return zc_text_format("/dev/shm/zcache-%u", (unsigned)ctl_owner(uid));
    }
    return NULL;
}

char *zc_ctl_path_of(uid_t uid, const char *mountpoint, unsigned place)
{
    char hex[ZC_DIGEST_HEX + 1];
    zc_autofree char *dir = ctl_dir(uid, (enum ctl_place)place);
    zc_digest_hex(hex, zc_digest_of(0, mountpoint, strlen(mountpoint)));
    const char *name = zc_is_server_name(mountpoint) ? mountpoint : hex;
    return dir ? zc_text_format("%s/%s.sock", dir, name) : NULL;
}

/* ------------------------------------------------------------------ the daemon's choice */

/* Returns true for a directory that all users share, such as /tmp. Its owner is not checked,
 * because that UID is unmapped in a user namespace. */
static bool ctl_is_shared(const char *dir, const struct stat *st)
{
    return (st->st_mode & S_ISVTX) && strncmp(strrchr(dir, '/'), "/zcache", 7) != 0;
}

/* Checks that this process can create files in the directory and that no other user can modify
 * them. Returns 0 or a negative errno; -ENOENT if the directory does not exist. */
static int ctl_check_dir(const char *dir)
{
    struct stat st;
    if (stat(dir, &st) < 0)
        return -errno;
    if (!S_ISDIR(st.st_mode))
        return -ENOTDIR;
    if (!ctl_is_shared(dir, &st) &&
        ((st.st_uid != geteuid() && st.st_uid != 0) || (st.st_mode & 022)))
        return -EPERM;
    return access(dir, W_OK) < 0 ? -errno : 0;
}

/* Checks that the socket's directory is usable or can be created; up to two levels may be missing.
 * Truncates `path`. */
static int ctl_check(char *path)
{
    int r = -ENOENT;
    for (int up = 0; up < 3 && r == -ENOENT; up++) {
        char *slash = strrchr(path, '/');
        if (!slash || slash == path)
            break;
        *slash = 0;
        r = ctl_check_dir(path);
    }
    return r;
}

char *zc_ctl_choose(const char *mountpoint, struct zc_error *err)
{
    uid_t uid = geteuid();
    const char *named = getenv(ZC_CTL_VARIABLE);
    for (unsigned place = 0; place < ZC_CTL_PLACES; place++) {
        zc_autofree char *path = zc_ctl_path_of(uid, mountpoint, place);
        zc_autofree char *cut = path ? strdup(path) : NULL;
        int r = -ENOENT;
        if (cut)
            r = strlen(cut) >= CTL_PATH_MAX ? -ENAMETOOLONG : ctl_check(cut);
        if (r == 0)
            return zc_steal_ptr(&path);
        if (place == CTL_NAMED && named && *named) {
            const char *why = strerror(-r);
            if (named[0] != '/')
                why = "write an absolute path";
            else if (r == -EPERM)
                why = "the directory belongs to another user, or others may write to it";
            zc_error_set(err, r, "%s '%.300s' cannot hold the control socket: %s", ZC_CTL_VARIABLE,
                         named, why);
            return NULL;
        }
    }
    zc_error_set(
        err, -EROFS,
        "there is no directory for the control socket: %s, /tmp and /dev/shm cannot be written, or "
        "other users own the directories there; name one with %s=DIR, for all zcache commands",
        uid ? "XDG_RUNTIME_DIR" : "/run", ZC_CTL_VARIABLE);
    return NULL;
}

void zc_ctl_each(void (*found)(void *user, const char *path), void *user)
{
    for (unsigned place = 0; place < ZC_CTL_PLACES; place++) {
        char path[512];
        zc_autofree char *dir = ctl_dir(geteuid(), (enum ctl_place)place);
        DIR *d = dir ? opendir(dir) : NULL;
        for (struct dirent *e; d && (e = readdir(d));) {
            struct stat st;
            snprintf(path, sizeof(path), "%s/%s", dir, e->d_name);
            if (stat(path, &st) == 0 && S_ISSOCK(st.st_mode) && st.st_uid == geteuid())
                found(user, path); /* in /tmp, other users could have created sockets */
        }
        if (d)
            closedir(d);
    }
}
