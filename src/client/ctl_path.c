/* SPDX-License-Identifier: Apache-2.0 */
/* See ctl_path.h. */
#include "client/ctl_path.h"

#include "base/digest.h"
#include "base/proc.h"
#include "base/text.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>

#define CTL_PATH_MAX sizeof(((struct sockaddr_un *)0)->sun_path)

/* The variable may have been inherited from a login that is over, or from another machine. */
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

/* Whoever makes a user namespace is root in it, and /tmp belongs to all: there a folder has the number
   that its owner has outside. */
static uid_t ctl_owner(uid_t uid)
{
    zc_autofree char *map = zc_proc_text("/proc/self/uid_map");
    return zc_ctl_outer(map, uid);
}

enum ctl_place { CTL_NAMED, CTL_RUN, CTL_RUN_USER, CTL_TMP, CTL_SHM };

/* NULL: this user has none there. Caller frees. */
static char *ctl_folder(uid_t uid, enum ctl_place place)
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
    case CTL_SHM: /* containers with a read-only root have it */
        return zc_text_format("/dev/shm/zcache-%u", (unsigned)ctl_owner(uid));
    }
    return NULL;
}

char *zc_ctl_path_of(uid_t uid, const char *mountpoint, unsigned place)
{
    char hex[ZC_DIGEST_HEX + 1];
    zc_autofree char *dir = ctl_folder(uid, (enum ctl_place)place);
    zc_digest_hex(hex, zc_digest_of(0, mountpoint, strlen(mountpoint)));
    return dir ? zc_text_format("%s/%s.sock", dir, hex) : NULL;
}

/* ------------------------------------------------------------------ the daemon's choice */

/* Is it a folder like /tmp, which belongs to all? In a user namespace its owner has no number. */
static bool ctl_is_shared(const char *dir, const struct stat *st)
{
    return (st->st_mode & S_ISVTX) && strncmp(strrchr(dir, '/'), "/zcache", 7) != 0;
}

/* May this process make files there, and nobody else change them? 0, or negative errno; -ENOENT: it is
   not there. */
static int ctl_check_folder(const char *dir)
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

/* Can the socket's folder be used, or be made? As many as two may be missing. Cuts the path. */
static int ctl_check(char *path)
{
    int r = -ENOENT;
    for (int up = 0; up < 3 && r == -ENOENT; up++) {
        char *slash = strrchr(path, '/');
        if (!slash || slash == path)
            break;
        *slash = 0;
        r = ctl_check_folder(path);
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
        int r = !cut ? -ENOENT : strlen(cut) >= CTL_PATH_MAX ? -ENAMETOOLONG : ctl_check(cut);
        if (r == 0)
            return zc_steal_ptr(&path);
        if (place == CTL_NAMED && named && *named) {
            zc_error_set(
                err, r, "%s '%.300s' cannot have the control socket: %s", ZC_CTL_VARIABLE, named,
                named[0] != '/' ? "write the whole path"
                : r == -EPERM   ? "the folder belongs to someone else, or others may write to it"
                                : strerror(-r));
            return NULL;
        }
    }
    zc_error_set(
        err, -EROFS,
        "there is no folder for the control socket: %s, /tmp and /dev/shm cannot be written, or "
        "others own the folders there; name one with %s=DIR, for all commands of zcache",
        uid ? "XDG_RUNTIME_DIR" : "/run", ZC_CTL_VARIABLE);
    return NULL;
}

void zc_ctl_each(void (*found)(void *user, const char *path), void *user)
{
    for (unsigned place = 0; place < ZC_CTL_PLACES; place++) {
        char path[512];
        zc_autofree char *dir = ctl_folder(geteuid(), (enum ctl_place)place);
        DIR *d = dir ? opendir(dir) : NULL;
        for (struct dirent *e; d && (e = readdir(d));) {
            struct stat st;
            snprintf(path, sizeof(path), "%s/%s", dir, e->d_name);
            if (stat(path, &st) == 0 && S_ISSOCK(st.st_mode) && st.st_uid == geteuid())
                found(user, path); /* in /tmp anyone could have made others */
        }
        if (d)
            closedir(d);
    }
}
