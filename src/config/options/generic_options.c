/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lists of generic -o options that zcache ignores or rejects. Users copy fstab lines from other
 * file systems and from the output of findmnt(8). An option that holds anyway is ignored; an option
 * that would silently have no effect is rejected.
 */
#include "config/options/generic_options.h"

#include <errno.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

static const char *const options_ignored[] = {
    /* meant for mount(8), systemd and init */
    "defaults",
    "auto",
    "noauto",
    "nofail",
    "_netdev",
    "_rnetdev",
    "user",
    "nouser",
    "users",
    "owner",
    "noowner",
    "group",
    "nogroup",
    "bootwait",
    "nobootwait",
    /* Always true, because a mount has no set-user-ID programs, no device files and one timestamp
     * per file. */
    "nosuid",
    "nodev",
    "noatime",
    "relatime",
    "norelatime",
    "strictatime",
    "nostrictatime",
    "nodiratime",
    "diratime",
    "lazytime",
    "nolazytime",
    "nosymfollow",
    "symfollow",
    "async",
    "silent",
    "loud",
    "nomand",
    "noiversion",
    /* FUSE options that findmnt shows or that guides recommend */
    "default_permissions",
    "seclabel",
    "nonempty",
    "subtype=zcache",
    "big_writes",
    "async_read",
    "auto_cache",
    "kernel_cache",
    "intr",
    "nointr",
    "atomic_o_trunc",
    "splice_read",
    "splice_write",
    "splice_move",
};

static const struct {
    const char *word, *why; /* a name that ends in '=' matches any value */
} options_rejected[] = {
    {"suid", "set-user-ID programs are never run from a zcache mount"},
    {"dev", "a zcache mount has no device files"},
    {"remount", "a zcache mount cannot be changed while it is mounted; unmount it first"},
    {"sync", "written data reaches the store when the file is closed or synced, not before"},
    {"dirsync", "directory changes always reach the store immediately"},
    {"auto_unmount", "leave it out: the daemon unmounts when it exits, and after a crash the next "
                     "mount replaces the dead one"},
    {"fsname=", "leave it out: the mount is listed by the name of its source"},
    {"subtype=", "leave it out: the type of the mount is fuse.zcache"},
    {"max_read=", "leave it out: zcache and the kernel agree on the size of requests"},
};

/* Handles "user_id=N" and "group_id=N", which findmnt shows for the mounting user. They are
 * accepted if they name this process's own IDs. Any other ID is rejected, because the user probably
 * wants to set the owner of the files. */
static int option_mounter_id(const char *word, struct zc_error *err)
{
    static const char *const names[] = {"user_id=", "group_id="};
    for (int group = 0; group < 2; group++) {
        size_t n = strlen(names[group]);
        if (strncmp(word, names[group], n) != 0)
            continue;
        if (strtoul(word + n, NULL, 10) == (group ? getegid() : geteuid()))
            return 1;
        return zc_error_set(
            err, -EINVAL,
            "-o %.60s: the mount belongs to the mounting user; '%s=' sets the owner of its files",
            word, group ? "gid" : "uid");
    }
    return 0;
}

int zc_mount_generic_option(const char *word, struct zc_error *err)
{
    for (size_t i = 0; i < ZC_ARRAY_SIZE(options_ignored); i++) {
        if (strcmp(options_ignored[i], word) == 0)
            return 1;
    }
    if (strncasecmp(word, "x-", 2) == 0 || strncmp(word, "comment=", 8) == 0 ||
        strncmp(word, "user=", 5) == 0)
        return word[2] != 0;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(options_rejected); i++) {
        const char *w = options_rejected[i].word;
        size_t n = strlen(w);
        if (w[n - 1] == '=' ? strncmp(w, word, n) == 0 : strcmp(w, word) == 0)
            return zc_error_set(err, -EINVAL, "-o %.60s: %s", word, options_rejected[i].why);
    }
    return option_mounter_id(word, err);
}
