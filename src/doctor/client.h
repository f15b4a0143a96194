/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client stands for one machine that has mounted the source: an embedded daemon with its own
 * cache and connections, and blocking calls that drive it as the kernel would.
 *
 * The calls return 0, or a negative errno with a message. Several threads may use one client.
 */
#ifndef ZC_DOCTOR_CLIENT_H
#define ZC_DOCTOR_CLIENT_H

#include "daemon/embedded.h"
#include "doctor/listing.h"
#include "fs/file/file.h"

struct client {
    struct zc_embedded daemon;
    /* Shallow copies of the user's plan, with the options of the test. */
    struct zc_plan plan;
    struct zc_plan_source source, *sources[1];
    struct zc_daemon_config config;
    const char *directory;            /* paths are relative to it; "": the source's root */
    _Atomic uint64_t directory_inode; /* 0 until its first use */
};

struct client_config {
    const struct zc_plan *plan;
    const struct zc_plan_source *source;
    const char *cache_dir, *cache_name;
    bool caches_metadata; /* as the user's options say; otherwise every lookup queries the store */
};

/* ---- client.c ---- */

int client_start(struct client *c, const struct client_config *cfg, struct zc_error *err);
/* Discards the files that the store has not accepted, which would hold up later calls. */
void client_drop_unsent(struct client *c);
/* Accepts a zeroed or stopped client. */
void client_stop(struct client *c);

/* ---- client_calls.c ---- */

struct client_file {
    struct client *client;
    const char *path; /* the caller's string */
    uint64_t handle, offset;
    bool appends;
};

/* `directory` must outlive its use, and no other call may be running. */
void client_chdir(struct client *c, const char *directory);
int client_stat(struct client *c, const char *path, struct zc_node *out, struct zc_error *err);
int client_readdir(struct client *c, const char *path, struct listing *out, struct zc_error *err);
int client_mkdir(struct client *c, const char *path, struct zc_error *err);
int client_remove(struct client *c, const char *path, enum zc_kind kind, struct zc_error *err);
int client_rename(struct client *c, const char *from, const char *to, struct zc_error *err);
int client_link(struct client *c, const char *from, const char *to, struct zc_error *err);
int client_symlink(struct client *c, const char *target, const char *path, struct zc_error *err);
int client_readlink(struct client *c, const char *path, struct zc_buf *out, struct zc_error *err);

/* `flags` are those of open(2). */
int client_open(struct client *c, const char *path, int flags, struct client_file *out,
                struct zc_error *err);
int client_write(struct client_file *f, const void *data, size_t len, struct zc_error *err);
/* Uploads a written file. The handle is released even if that fails. */
int client_close(struct client_file *f, struct zc_error *err);
/* Opens a file with O_WRONLY | O_CREAT | flags, writes to it and closes it. */
int client_save(struct client *c, const char *path, int flags, const void *data, size_t len,
                struct zc_error *err);
/* Reads a range of a file into an empty buffer. It is shorter only at the end of the file. */
int client_load(struct client *c, const char *path, uint64_t off, size_t len, struct zc_buf *out,
                struct zc_error *err);

#endif
