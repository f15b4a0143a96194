/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The folder of one cache and the backing files in it. Knows nothing of chunks or budgets.
 *
 *     DIR/NAME/lock           held by flock(2) while a daemon uses the folder; text: marker.h
 *     DIR/NAME/index.*        the index's
 *     DIR/NAME/objects/XX/HEX backing files
 *     DIR/removed-*           folders that are being removed: aside.h
 *
 * NAME is the identity's hash in 16 hex digits; where a live daemon holds that, NAME-2 to NAME-9.
 *
 * Threads: store_open, store_empty, store_renew and store_close alone; the rest any.
 */
#ifndef ZC_CACHE_STORE_H
#define ZC_CACHE_STORE_H

#include "cache/cache.h"
#include <limits.h>
#include <stdatomic.h>
#include <sys/stat.h>

#define STORE_FOLDER_MAX 24

struct store {
    char path[PATH_MAX];         /* DIR/NAME */
    char name[STORE_FOLDER_MAX]; /* NAME */
    int parent;                  /* descriptor of DIR */
    int dirfd, lockfd;           /* of the folder; of its lock */
    uint64_t machine;            /* as in zc_cache_config */
    bool fresh;                  /* the folder was empty */
    bool adopted; /* an earlier mount was told to keep it, and this one was not: it is kept */
    bool copied;  /* it is a copy of the folder that its last daemon had */
    bool removed; /* somebody has removed it, with all that was in it */
    long beside;  /* process that has this source's cache, so that this is another one; 0: none */
};

/* Makes or takes over a folder. Without keep, what a dead daemon left there is put aside, unless it
   was to be kept. Waits up to a minute for a daemon that is ending in this folder. */
int store_open(const struct zc_cache_config *cfg, struct store **out, struct zc_error *err);
/* Says that store_close follows soon. */
void store_ending(struct store *s);
/* See zc_cache_look. */
void store_look(struct store *s);
/* Gives the folder back; removes it if asked. tidy: then does what
   store_tidy does, to its end. */
void store_close(struct store *s, bool remove, bool tidy);
/* Puts all backing files aside. */
int store_empty(struct store *s);
/* The same with all else that is in the folder. */
int store_renew(struct store *s);
/* Removes what dead daemons left beside this folder and was not to be kept, and what was put aside.
   Blocks; *stop (or NULL) ends it. Returns how many folders other daemons are removing, or
   -ECANCELED. */
int store_tidy(struct store *s, _Atomic bool *stop);
/* Removes what was put aside, because the disk is full. True: there was some. */
bool store_reclaim(struct store *s);
bool store_is_folder_name(const char *name);

/* The name of an object's backing file below dirfd. Returns out. */
#define STORE_NAME_MAX 48
const char *store_file_name(struct zc_objid id, char out[STORE_NAME_MAX]);
/* Descriptor of it, or -errno. */
int store_file_open(struct store *s, struct zc_objid id, int flags);
/* Read-only, and only when the kernel knows the name already: -EAGAIN when it would have to read
   the disk, -EINVAL or -ENOSYS before Linux 5.12. */
int store_file_open_cached(struct store *s, struct zc_objid id);
int store_file_rename(struct store *s, struct zc_objid from, struct zc_objid to);
/* Moves a file from another folder here. */
int store_file_take(struct store *s, int dir, const char *name, struct zc_objid to);
/* 0, also when there is none. */
int store_file_unlink(struct store *s, struct zc_objid id);
/* Without opening it. 0 or -errno. */
int store_file_stat(struct store *s, struct zc_objid id, struct stat *out);

/* Calls fn for each backing file; a return of 1 has it unlinked. What is no backing file goes. */
int store_scan(struct store *s, int (*fn)(void *user, struct zc_objid id, const struct stat *st),
               void *user);

/* Of the file system: bytes a user may still write and files he may still make, and all of each.
   One that does not count files has no end of them, and all_files is 0. */
struct store_room {
    uint64_t bytes, all_bytes;
    uint64_t files, all_files;
};
int store_space(struct store *s, struct store_room *out);

#endif
