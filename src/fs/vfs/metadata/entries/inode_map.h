/* SPDX-License-Identifier: Apache-2.0 */
/* The inode map, which tracks renamed inodes (struct vfs_moves). Inode numbers and positions both
 * have the format of vfs_node. */
#ifndef ZC_VFS_INODE_MAP_H
#define ZC_VFS_INODE_MAP_H

#include "fs/vfs/internal.h"

/* Returns the current position of the inode with this number. */
uint64_t vfs_position_of(struct zc_vfs *v, uint64_t number);
/* Returns the number of the inode at a position. If the inode was renamed, also sets *serial to the
 * serial of the directory in which it got its number. */
uint64_t vfs_number_of(struct zc_vfs *v, uint64_t place, uint64_t *serial);
/* Records that the inode at entry `from` of d has moved to entry `index` of `to`, which may be the
 * same directory. Under d->lock. If memory is short, the inode gets a new number. */
void vfs_moved_to(struct zc_vfs *v, struct vfs_dir *d, uint32_t from, struct vfs_dir *to,
                  uint32_t index);
/* Counts a kernel reference to the renamed inode at a position. Returns false if the inode there
 * was not renamed. */
bool vfs_moved_ref(struct zc_vfs *v, uint64_t place);
/* Drops the mapping of a deleted file whose number the kernel has forgotten. */
void vfs_moved_end(struct zc_vfs *v, uint64_t number);
/* Drops the mappings of the inodes that were renamed out of d, if the kernel has no references to
 * d's numbers any more. */
void vfs_moved_forget(struct zc_vfs *v, struct vfs_dir *d);
void vfs_moves_free(struct zc_vfs *v);

#endif
