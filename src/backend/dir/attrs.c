/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Attribute inheritance in a directory source. New content is written to a new file, which gets the
 * owner, mode, ACL and extended attributes of the old file before it is renamed into place. An
 * attribute is skipped if this process may not set it or the file system lacks it; the new file
 * then grants fewer permissions than the old one, never more.
 */
#include "backend/dir/internal.h"

#include "base/timestamp.h"

#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#define ATTRS_ACL "system.posix_acl_access"
#define ATTRS_MAX ((size_t)64 << 10) /* the kernel's limit for an xattr list or value */
#define ACL_ENTRY 8
#define ACL_GROUP_OBJ 0x04
#define ACL_MASK 0x10

void dir_times(int64_t ns, struct timespec ts[2])
{
    ts[0] = (struct timespec){.tv_nsec = UTIME_OMIT};
    ts[1] = zc_timestamp_to_timespec(ns);
}

/* ---- access control lists ---- */

/* Returns the permission bits of the ACL entry with this tag, or 7 if there is no such entry. */
static unsigned acl_entry(const uint8_t *acl, size_t n, unsigned tag)
{
    for (size_t at = 4; at + ACL_ENTRY <= n;
         at += ACL_ENTRY) /* little-endian entries follow a 4-byte version */
        if ((acl[at] | (unsigned)acl[at + 1] << 8) == tag)
            return acl[at + 2] & 7u;
    return 7;
}

/* Copies the old file's ACL to the new file, and returns the mode that the new file may have. With
 * an ACL, the group bits of the mode are the ACL's mask, so if the copy fails they are reduced to
 * the owning group's real permissions. */
static mode_t attrs_acl(const char *old, int fd, mode_t mode, uint8_t *acl)
{
    ssize_t n = getxattr(old, ATTRS_ACL, acl, ATTRS_MAX);
    if (n <= 0) {
        fremovexattr(fd, ATTRS_ACL); /* drop an ACL inherited from the directory */
        return mode;
    }
    if (fsetxattr(fd, ATTRS_ACL, acl, (size_t)n, 0) == 0)
        return mode;
    unsigned group = acl_entry(acl, (size_t)n, ACL_GROUP_OBJ) & acl_entry(acl, (size_t)n, ACL_MASK);
    return mode & (~(mode_t)070 | group << 3);
}

/* ---- all attributes ---- */

/* Returns true if an extended attribute is copied to the new file. Capabilities and integrity
 * labels belong to the old content, and are lost as they would be by a write in place. */
static bool attrs_stays(const char *name)
{
    return strncmp(name, "system.", 7) != 0 && strcmp(name, "security.capability") != 0 &&
           strcmp(name, "security.ima") != 0 && strcmp(name, "security.evm") != 0;
}

static void attrs_copy(const char *old, int fd, char *names, uint8_t *value)
{
    ssize_t n = listxattr(old, names, ATTRS_MAX);
    for (const char *name = names; n > 0 && name < names + n; name += strlen(name) + 1) {
        ssize_t len = attrs_stays(name) ? getxattr(old, name, value, ATTRS_MAX) : -1;
        if (len >= 0)
            fsetxattr(fd, name, value, (size_t)len, 0);
    }
}

/* Sets the owner and group, and returns the mode that is safe for the result. If the owner cannot
 * be set, the setuid bit is dropped; if the group cannot be set, so are setgid and the group's
 * permissions. */
static mode_t attrs_own(int fd, uid_t uid, gid_t gid, mode_t mode, const struct stat *old)
{
    struct stat now;
    if (fchown(fd, uid, gid) == 0)
        return mode;
    if (fchown(fd, (uid_t)-1, gid) == 0)
        return mode & 03777;
    bool other = old && (fstat(fd, &now) < 0 || now.st_gid != old->st_gid);
    return mode & (other ? 01707 : 01777);
}

void dir_attributes(const struct zc_set *set, int folder, int fd, enum zc_kind kind,
                    const struct stat *old, int old_fd)
{
    bool dir = kind == ZC_KIND_DIR;
    uid_t uid = old ? old->st_uid : (uid_t)-1;
    gid_t gid = old ? old->st_gid : (gid_t)-1;
    if (set->uid_set)
        uid = set->uid;
    if (set->gid_set)
        gid = set->gid;
    mode_t mode = dir ? 0755 : 0644;
    if (set->mode_set && !(old && set->made))
        mode = set->mode;
    else if (old)
        mode = old->st_mode;
    struct stat above;
    struct timespec ts[2];
    if (!old && fstat(folder, &above) == 0 && above.st_mode & S_ISGID) {
        gid = (gid_t)-1; /* new entries inherit the group of a setgid directory */
        mode |= dir ? S_ISGID : 0;
    }
    mode_t own = attrs_own(fd, uid, gid, mode, old);
    mode = dir ? mode : own;
    zc_autofree char *room = old ? malloc(2 * ATTRS_MAX) : NULL;
    if (room) {
        char path[40]; /* fgetxattr does not work on an O_PATH descriptor */
        uint8_t *value = (uint8_t *)room + ATTRS_MAX;
        snprintf(path, sizeof(path), "/proc/self/fd/%d", old_fd);
        attrs_copy(path, fd, room, value);
        mode = attrs_acl(path, fd, mode, value);
    }
    fchmod(fd, dir_safe_mode(mode, dir));
    /* Set the mtime with nanosecond precision. Files written in quick succession can get equal
     * kernel timestamps and even the same inode number, and would then have equal versions. */
    dir_times(set->mtime_set ? set->mtime_ns : zc_wall_ns(), ts);
    futimens(fd, ts);
}
