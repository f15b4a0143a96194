/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files of the HDFS API (WebHDFS), on top of what the S3 API is made of (internal.h). Each uses only
 * those above it:
 *     webhdfs_user.c      whose program is at the other end of a connection
 *     webhdfs_json.c      answers
 *     webhdfs_find.c      files and folders by the path of a request
 *     webhdfs_staged.c    reads of files that are written here
 *     webhdfs_near.c      readers on the machines of other nodes
 *     webhdfs_read.c      OPEN, checksums, block locations
 *     webhdfs_list.c      listings and summaries
 *     webhdfs_asks.c      questions about the file system
 *     webhdfs_change.c    folders, deletions, renames, attributes
 *     webhdfs_write.c     CREATE, APPEND
 *     webhdfs.c           which function answers a request
 *
 * Functions that answer a request run on a thread of their own, and may block. They return 0 when they have
 * answered, or a negative errno, of which the client is told by an exception of Hadoop's.
 */
#ifndef ZC_GATE_WEBHDFS_H
#define ZC_GATE_WEBHDFS_H

#include "gate/internal.h"

#define HDFS_PREFIX "/webhdfs/v1"
#define HDFS_BLOCK                                                                                 \
    ((uint64_t)128 << 20) /* by which Spark and MapReduce divide a file among tasks */

/* ------------------------------------------------------------------ webhdfs_user.c */

/* The user whose socket is connected to this one. ZC_ID_UNSET: no program of this machine has it. */
uint32_t webhdfs_user_of(int fd);
/* The user whose rights the request has: the client's, or the one in `doas`, for whom Hadoop's services ask.
   Only root and the mounting user may do that, as they can read all that the mount shows in any case. A name
   without an account, and a client on another machine, have the rights of everybody (ZC_ID_UNSET). False: the
   request was refused. May ask a directory service. */
bool webhdfs_person(struct gate_req *r, uint32_t *uid);

/* ------------------------------------------------------------------ webhdfs_json.c */

/* With quotes. Bytes that are no UTF-8 become U+FFFD. */
void webhdfs_json_text(struct zc_buf *b, const char *s);
/* The Content-Type of answers. NULL, none, for Hadoop's client: in the jars that Spark brings along it lacks the
   class that reads one, and it takes an answer without. */
const char *webhdfs_type(struct gate_req *r);
/* Answers with a document, and frees it. Returns 0. */
int webhdfs_answer(struct gate_req *r, struct zc_buf *json);
void webhdfs_fail(struct gate_req *r, int err);
/* The same with an exception and message of its own. */
void webhdfs_fail_as(struct gate_req *r, unsigned status, const char *java_class,
                     const char *message);

/* The names of owners, of which a listing has few. */
struct webhdfs_names {
    bool known;
    uint32_t uid, gid;
    char user[64], group[64];
};
/* A FileStatus. name: its pathSuffix. */
void webhdfs_json_status(struct gate_req *r, struct zc_buf *b, struct webhdfs_names *names,
                         const char *name, const struct zc_node *node);

/* ------------------------------------------------------------------ webhdfs_find.c */

/* Takes out slashes that mean nothing. */
void webhdfs_bare(char *path);
/* What the request's path names, if its user may do `how` (R_OK, ...) with it. It becomes r->node. */
int webhdfs_find(struct gate_req *r, int how, struct zc_node *node);
/* Asks for a time that is a guess. */
void webhdfs_sure(struct gate_req *r, struct zc_node *node);
/* Opens the version that the store has of the file that the path names as r->o, and waits for the first bytes of a range, which is cut at the
   end of the file; len 0: for none. -EISDIR. */
int webhdfs_open(struct gate_req *r, uint64_t off, uint64_t *len, struct zc_stored *of);
/* A parameter that is a number; `none` where it is missing. -EINVAL. */
int webhdfs_number(struct gate_req *r, const char *name, uint64_t none, uint64_t *out);

/* ------------------------------------------------------------------ webhdfs_staged.c */

/* Answers with bytes of a file that is written here. 1: it is none; or negative errno. */
int webhdfs_read_staged(struct gate_req *r, const struct zc_node *node, uint64_t off, uint64_t len);

/* ------------------------------------------------------------------ webhdfs_near.c */

/* Is the client on the machine of another node, which it has not failed to reach? Then adds the address of the
   gateway there, and what the request has to tell it. After webhdfs_find. */
bool webhdfs_near(struct gate_req *r, struct zc_buf *host, struct zc_buf *params);
/* The other side of it: asks the store for the file if the client knows of another version. 1: it did, and
   webhdfs_find is to be called again. Blocks. */
int webhdfs_arrived(struct gate_req *r);

/* ------------------------------------------------------------------ webhdfs_change.c */

/* The kernel looks a changed name up again, and has heard of it when this returns. */
void webhdfs_tell(struct gate_req *r, uint64_t dir, const char *name, bool folder);
/* The folder at a path, which is made if it is missing, with those above it. */
int webhdfs_folder(struct gate_req *r, const char *path, uint32_t mode, struct zc_node *out);
/* The folder in which a path lies, if the user may change it; *name points into the path.
   makes: as webhdfs_folder. */
int webhdfs_parent(struct gate_req *r, const char *path, bool makes, struct zc_node *dir,
                   const char **name);
/* The parameter `permission`. -EINVAL. */
int webhdfs_mode(struct gate_req *r, uint32_t none, uint32_t *mode);

/* ------------------------------------------------------------------ webhdfs_write.c */

/* CREATE and APPEND, before the body is read. */
int webhdfs_write_begin(struct gate_req *r);
/* Its pieces: the first function does not block, and returns how many bytes it had room for. The second one
   makes room, and may wait for space in the cache. */
size_t webhdfs_take(struct gate_req *r, const void *p, size_t n);
void webhdfs_store(struct gate_req *r);
void webhdfs_write_end(struct webhdfs_write *w); /* NULL is allowed; does not block */
/* The mount ends: files whose bodies are still coming go again. */
void webhdfs_writes_end(struct zc_gate *g);

/* ------------------------------------------------------------------ operations */

int webhdfs_read(struct gate_req *r);
int webhdfs_locations(struct gate_req *r);
int webhdfs_checksum(struct gate_req *r);

int webhdfs_status(struct gate_req *r);
int webhdfs_list(struct gate_req *r);
int webhdfs_summary(struct gate_req *r);

int webhdfs_access(struct gate_req *r);
int webhdfs_home(struct gate_req *r);
int webhdfs_trash(struct gate_req *r);
int webhdfs_defaults(struct gate_req *r);
int webhdfs_space(struct gate_req *r);
int webhdfs_token(struct gate_req *r);

int webhdfs_written(struct gate_req *r); /* after the body */
int webhdfs_mkdirs(struct gate_req *r);
int webhdfs_delete(struct gate_req *r);
int webhdfs_rename(struct gate_req *r);
int webhdfs_set_mode(struct gate_req *r);
int webhdfs_set_owner(struct gate_req *r);
int webhdfs_set_times(struct gate_req *r);
int webhdfs_set_copies(struct gate_req *r);
int webhdfs_truncate(struct gate_req *r);

/* ------------------------------------------------------------------ webhdfs.c */

extern const struct zc_server_route webhdfs_routes[];
void webhdfs_refuse(void *user, struct zc_server_req *q, unsigned status);

#endif
