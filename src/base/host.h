/* SPDX-License-Identifier: Apache-2.0 */
/* Information about the local machine: its file system types, mount privilege and identity. */
#ifndef ZC_HOST_H
#define ZC_HOST_H

#include "base/base.h"

enum zc_fs_kind {
    ZC_FS_DISK,    /* on a local disk */
    ZC_FS_MEMORY,  /* tmpfs, ramfs */
    ZC_FS_OVERLAY, /* a container's overlay, deleted with the container */
    ZC_FS_SHARED,  /* visible to other machines, which may not see this one's locks */
};

struct zc_fs {
    enum zc_fs_kind kind;
    char name[40]; /* for messages: "ext4", "NFS", "fuse.sshfs" */
};

/* Identifies the file system that contains an existing path. Returns 0 or a negative errno. */
int zc_fs_at(const char *path, struct zc_fs *out);
/* Returns true if the file system of a writable directory is known to refuse O_DIRECT, as ramfs
 * does. Creates an unnamed file to find out. */
bool zc_fs_refuses_o_direct(const char *dir);
/* Classifies a file system without system calls. `magic` is statfs's f_type, `block_device` says
 * whether a block device backs the file system, and `type` is its name in mountinfo, or NULL. */
struct zc_fs zc_fs_describe(uint64_t magic, bool block_device, const char *type);

/* Returns true if this process may mount (has CAP_SYS_ADMIN). In a container, root may lack that
 * capability. */
bool zc_may_mount(void);
/* Returns true if this process is in a user namespace, whose root has no privileges on the host. */
bool zc_in_user_namespace(void);

/* The directory of sysfs that has an entry MAJOR:MINOR for each FUSE file system. */
#define ZC_SYSFS_BDI "/sys/class/bdi"

/* Checks that this process has overlayfs and the system calls that the kernel view needs.
 * Returns NULL if it can, or else the reason. Nothing is mounted. */
const char *zc_overlay_obstacle(void);

/* Returns the limit on this process's address space (ulimit -v) in bytes, or UINT64_MAX. */
uint64_t zc_address_space_limit(void);

/* Returns a machine ID that is stable across restarts. It hashes /etc/machine-id together with the
 * host name, because machines cloned from one image share their /etc/machine-id. */
uint64_t zc_machine_id(void);

#endif
