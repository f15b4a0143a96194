/* SPDX-License-Identifier: Apache-2.0 */
/* Declarations of the tables that crash recovery uses: the open files (open_table.c), and the
 * inodes of earlier incarnations (old_inodes.c). */
#ifndef ZC_FUSE_RECOVERY_H
#define ZC_FUSE_RECOVERY_H

#include "fs/fuse/internal.h"

#include <sys/stat.h>

/* A file handle of an inode from an earlier incarnation carries the incarnation that opened it, in
 * bits that zc_files leaves at 0. Any other handle belongs to the incarnation of its node ID. */
#define FUSE_HANDLE_TAG_SHIFT 24
#define FUSE_HANDLE_TAG ((uint64_t)0xff << FUSE_HANDLE_TAG_SHIFT)

static inline uint64_t fuse_handle_incarnation(uint64_t number, uint64_t handle)
{
    uint64_t tag = (handle & FUSE_HANDLE_TAG) >> FUSE_HANDLE_TAG_SHIFT;
    return tag ? tag : number >> FUSE_INCARNATION_SHIFT;
}

static inline bool fuse_is_old_id(const struct zc_fuse *f, uint64_t number)
{
    return number > FUSE_ROOT_ID && number >> FUSE_INCARNATION_SHIFT != f->incarnation;
}

/* ------------------------------------------------------------------ open_table.c */

/* Special values of fuse_open.version. */
#define FUSE_VERSION_NONE 0     /* not recorded */
#define FUSE_VERSION_UNSTORED 1 /* the content is not a version in the store */

/* An open file. This layout is shared between releases, and never changes. */
struct fuse_open {
    uint64_t number;  /* the kernel's node ID; 0 marks a free slot */
    uint64_t version; /* see fuse_open_version */
    uint32_t backing; /* the kernel's backing ID, or 0 without passthrough */
    uint32_t writes;  /* 1 if the file is open for writing, else 0 */
};

/* Maps the current incarnation's table, in the previous daemon's memory file if f->open_table_fd is
 * set. After a failure, open files are not recorded. */
void fuse_open_table_new(struct zc_fuse *f);
void fuse_open_table_free(struct zc_fuse *f);
/* Identifies the current content of the vfs inode `node`, as seen through the node ID `number`. */
uint64_t fuse_open_version(struct zc_fuse *f, uint64_t number, uint64_t node);
/* Records an open that is about to be answered with `fi`. */
void fuse_open_table_add(struct zc_fuse *f, uint64_t number, const struct zc_opened *o,
                         const struct fuse_file_info *fi);
/* Removes a handle of the current incarnation, before it is released. */
void fuse_open_table_remove(struct zc_fuse *f, uint64_t handle);
/* The kernel retries an open only once after ESTALE, so a retry must not be refused by the next
 * daemon after a crash. The first function notes a refusal. The second is called for each open, and
 * returns true if it retries one that a crashed daemon has refused. The third is called once after
 * a crash. */
void fuse_open_table_refuse(struct zc_fuse *f, uint32_t thread);
bool fuse_open_table_note_request(struct zc_fuse *f, uint32_t thread, uint64_t request);
void fuse_open_table_inherit_retries(struct zc_fuse *f);
/* Returns true if a handle of an earlier incarnation was omitted, and its version is in doubt. */
bool fuse_open_table_lacks_version(struct zc_fuse *f, uint64_t number, uint64_t handle);
/* Removes a handle of an earlier incarnation. Returns false if it was not recorded. */
bool fuse_open_table_remove_old(struct zc_fuse *f, uint64_t number, uint64_t handle);
/* Calls `fn` for each open file of an inode from an earlier incarnation. `current` means that the
 * current incarnation has opened it. */
typedef void fuse_open_fn(struct zc_fuse *f, const struct fuse_open *open, bool current);
void fuse_open_table_each_old(struct zc_fuse *f, fuse_open_fn *fn);

/* ------------------------------------------------------------------ old_inodes.c */

/* Asks the kernel for the cached path and attributes of a node ID. Returns the inode's generation,
 * or a negative errno. */
typedef int fuse_locate_fn(struct zc_fuse *f, uint64_t number, char path[PATH_MAX],
                           struct statx *st);

/* What is known of a node ID from an earlier incarnation. */
struct fuse_old_inode {
    uint64_t node;   /* the vfs inode that it is bound to, or 0 */
    uint64_t handle; /* a read handle that all earlier opens share; 0 until their first read */
    bool written;    /* it had content that the store lacks, so earlier opens cannot be read */
    bool shared;     /* it is still open, so new opens of its path use it too */
};

/* Creates the table from the recorded open files. Returns 0 or -ENOMEM. */
int fuse_old_inodes_new(struct zc_fuse *f);
void fuse_old_inodes_free(struct zc_fuse *f);
/* Saves or loads the bindings for a handover. */
void fuse_old_inodes_state(struct zc_fuse *f, struct zc_state *s);
/* Finds the paths of the inodes that are open. Must run before any file is returned to the
 * kernel. */
void fuse_old_inodes_locate(struct zc_fuse *f, fuse_locate_fn *locate);
/* Shares and locates a file that was not open, because it may belong to a kernel view. */
void fuse_old_inode_share(struct zc_fuse *f, uint64_t number, fuse_locate_fn *locate);
/* Unregisters the backing IDs up to `last`, except those of inodes that are open. */
void fuse_old_inodes_close_backing(struct zc_fuse *f, int last);

/* Returns all zeros for an unknown node ID. */
struct fuse_old_inode fuse_old_inode_get(struct zc_fuse *f, uint64_t number);
/* Binds a node ID, whose attributes in the kernel are `st`, to the vfs inode at its path. Returns
 * false if that is another file or version. */
bool fuse_old_inode_bind(struct zc_fuse *f, uint64_t number, const struct statx *st,
                         const struct zc_node *node);
/* Sets the read handle of a bound node ID, and takes ownership of it. */
void fuse_old_inode_set_handle(struct zc_fuse *f, uint64_t number, uint64_t handle);
void fuse_old_inode_forget(struct zc_fuse *f, uint64_t number);

/* Counts a new open of a bound node ID. Returns false if the kernel's inode cannot serve it. */
bool fuse_old_inode_open(struct zc_fuse *f, uint64_t number, bool writes);
/* Fills in the reply to that open, and records it. */
void fuse_old_inode_opened(struct zc_fuse *f, uint64_t number, const struct zc_opened *o,
                           struct fuse_file_info *fi);
/* Counts a close. `current` means that fuse_old_inode_open has counted the open. */
void fuse_old_inode_close(struct zc_fuse *f, uint64_t number, bool current);
/* Like fuse_dir_set_entry_id, for a file. */
bool fuse_old_inode_set_entry_id(struct zc_fuse *f, const struct zc_node *node,
                                 struct fuse_entry_param *e);

#endif
