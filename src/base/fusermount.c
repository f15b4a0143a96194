/* SPDX-License-Identifier: Apache-2.0 */
/* Diagnosis of fusermount3. Its messages give only an errno for most refusals, so the remedy comes
 * from the state of this process, of the program and of the mount point. */
#include "base/fusermount.h"

#include "base/host.h"

#include <linux/capability.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#define FUSERMOUNT_UNSHARE "run zcache and its readers under 'unshare -Urm'"

bool zc_fusermount_find(char path[PATH_MAX])
{
    const char *list = getenv("PATH");
    zc_autofree char *copy = strdup(list ? list : "/usr/bin:/bin");
    for (char *rest = copy, *dir; (dir = strsep(&rest, ":"));) {
        if (snprintf(path, PATH_MAX, "%s/fusermount3", dir) < PATH_MAX && access(path, X_OK) == 0)
            return true;
    }
    return false;
}

/* Returns true if fusermount3 is known to start without the privilege to mount. */
static bool fusermount_is_unprivileged(void)
{
    char path[PATH_MAX];
    struct stat st;
    struct statvfs fs;
    if (prctl(PR_CAPBSET_READ, CAP_SYS_ADMIN, 0, 0, 0) == 0)
        return true;
    return zc_fusermount_find(path) && stat(path, &st) == 0 && statvfs(path, &fs) == 0 &&
           (st.st_uid != 0 || !(st.st_mode & S_ISUID) || fs.f_flag & ST_NOSUID);
}

bool zc_fusermount_accepts(const char *point)
{
    struct stat st;
    return access(point, W_OK | X_OK) == 0 && stat(point, &st) == 0 &&
           (!(st.st_mode & S_ISVTX) || st.st_uid == getuid());
}

const char *zc_fusermount_remedy(const char *point)
{
    struct zc_fs fs;
    if (!zc_fusermount_accepts(point))
        return "users other than root can mount only where they may write, and on a sticky "
               "directory only if they own it";
    if (!getpwuid(geteuid()))
        return "fusermount3 mounts only for users that /etc/passwd has, and 'docker run --user' "
               "adds no line there";
    if (prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) == 1)
        return "no_new_privs is set, so fusermount3 has no privileges: " FUSERMOUNT_UNSHARE;
    if (fusermount_is_unprivileged())
        return "fusermount3 must run as root with CAP_SYS_ADMIN; otherwise " FUSERMOUNT_UNSHARE;
    if (zc_fs_at(point, &fs) == 0 && fs.kind == ZC_FS_SHARED)
        return "fusermount3 runs as root, which a network file system may keep out: mount on a "
               "local disk, such as in a directory below /tmp";
    return "a security policy may confine fusermount3, as Ubuntu's AppArmor does: mount in a "
           "directory below /tmp, or ask the administrator to allow this one";
}
