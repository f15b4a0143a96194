/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Declarations shared by the HDFS write operations. write.c has their common steps, send.c
 * transfers data to DataNodes, and namespace.c, put.c, append.c and multipart.c implement the
 * operations.
 */
#ifndef ZC_BACKEND_HDFS_WRITE_H
#define ZC_BACKEND_HDFS_WRITE_H

#include "backend/hdfs/internal.h"

#define HDFS_TEXT_BYTES 40

struct hdfs_write;
typedef void hdfs_write_fn(struct hdfs_write *);
typedef void hdfs_call_fn(struct hdfs_write *, int err);

/* The state of a data transfer to a DataNode or a gateway. */
struct hdfs_send {
    bool appends;  /* append to the request's path; otherwise create w->temp */
    bool by_inode; /* an append may name w->file to a DataNode by its inode ID */
    bool tried;    /* a server may have received some of the bytes */
    bool late;     /* a connection broke, and its server may still create w->temp */
    bool avoids;   /* the last NameNode call excluded the DataNodes that have failed */
    bool any;      /* the next NameNode call must not exclude any DataNode */
    unsigned tries;
    hdfs_call_fn *done;
};

/* Attributes that a new file still has to inherit from the file that it replaces. */
struct hdfs_keep {
    uint32_t mode; /* the mode that the new file may have */
    unsigned replication;
    char *group;     /* the group to set; or NULL */
    bool acl, clear; /* acl: copy the old file's ACL; clear: remove an inherited ACL */
    json_t *xattrs;  /* the response to GETXATTRS */
    size_t next;     /* index of the next extended attribute to copy */
    bool asked;      /* GETXATTRS has been sent */
};

struct hdfs_write {
    struct hdfs_op op;
    hdfs_call_fn *answered; /* callback of the in-flight call */
    hdfs_write_fn *later;   /* the step to run after a backoff */
    struct zc_job job;
    /* the JSON that `file` points into; NULL: the result has no attributes */
    json_t *doc;
    struct hdfs_file file; /* status of the file that is written, renamed or changed */
    struct zc_set set;     /* attributes that are still to be set */
    hdfs_write_fn *then;   /* the next step, for example after the attributes are set */
    int err;               /* the error to report after a status check or a cleanup */
    struct zc_error why;
    struct hdfs_keep keep;
    void (*kept)(struct hdfs_write *, uint32_t mode);
    char *temp;   /* the temporary path, or NULL */
    bool created; /* `temp` may exist, and is deleted if the operation fails */
    unsigned cleanings;
    bool cleared; /* RENAME: the target has been deleted first, as HttpFS requires */
    /* Multipart uploads. */
    char *folder;    /* the upload's directory, deleted recursively after a success */
    uint64_t joined; /* length of the file before the last attempt to extend it */
    uint64_t most;   /* with `copies`: the largest length that this attempt can produce */
    bool copies;     /* that attempt copied the part with hdfs_join instead of CONCAT */
    struct hdfs_join *join;
    char text[HDFS_TEXT_BYTES]; /* storage for result.text */
    struct hdfs_send send;
};

static inline struct hdfs_write *hdfs_write_of(struct hdfs_op *op)
{
    return zc_container_of(op, struct hdfs_write, op);
}

/* ---- common steps ---- */

/* Allocates the state of a write. Returns NULL after failing the request, for example for an
 * invalid name. */
struct hdfs_write *hdfs_write_new(struct hdfs *h, struct zc_req *req);
/* Completes the request successfully, with the attributes of `file` if `doc` is set. */
hdfs_write_fn hdfs_write_end;
/* Fails the request, after deleting the temporary file if it may exist. */
void hdfs_write_fail(struct hdfs_write *w, int err);
/* Calls hdfs_write_fail if err is negative, otherwise hdfs_write_end. */
hdfs_call_fn hdfs_write_done;
/* hdfs_write_save_error saves an error and its message in `err` and `why`, while further calls find
 * out the outcome. hdfs_write_fail_saved fails the request with the saved error. */
hdfs_call_fn hdfs_write_save_error;
hdfs_write_fn hdfs_write_fail_saved;
/* Runs `then` after a backoff. Returns false if the request's deadline would pass before that. */
bool hdfs_write_later(struct hdfs_write *w, hdfs_write_fn *then);

/* Returns the path of `name` in the directory of the request's path. The caller frees it; NULL
 * without memory. */
char *hdfs_write_sibling(const struct hdfs_write *w, const char *name);
/* Sends the NameNode operation `name` for a path in the source. Takes ownership of `args`. */
void hdfs_write_call(struct hdfs_write *w, const char *name, const char *path, char *args,
                     hdfs_call_fn *done);
/* Sends GETFILESTATUS for a path. */
void hdfs_write_stat(struct hdfs_write *w, const char *path, hdfs_call_fn *done);
/* Decodes the response to hdfs_write_stat into `file`. Returns err, or the decoding error. */
int hdfs_write_status(struct hdfs_write *w, int err);
/* Returns true if the response is {"boolean":false}. */
bool hdfs_write_refused(const struct hdfs_write *w);
/* Applies the remaining attributes in `set` to the temporary file, or else to the request's path,
 * and then calls `then`. */
hdfs_write_fn hdfs_write_set;

/* ---- data transfer ---- */

/* Transfers the request's bytes, and calls `done` with the result. A new file is retried on other
 * DataNodes. An append is repeated only if it is certain that no server has received it. */
void hdfs_send(struct hdfs_write *w, bool appends, hdfs_call_fn *done);

/* ---- copying parts ---- */

/* Appends bytes of the part at `path`, starting at offset `from`, to the temporary file, whose
 * status is in `file`. Then calls `then`, with the result in `err` and `why`. Takes ownership of
 * `path`. */
void hdfs_join(struct hdfs_write *w, char *path, uint64_t from);

/* ---- attribute inheritance ---- */

/* Copies the attributes of the file `old` to the temporary file that replaces it, whose status is
 * in `file`. Then calls kept() with the mode that the new file may have. */
void hdfs_keep(struct hdfs_write *w, const struct hdfs_file *old,
               void (*kept)(struct hdfs_write *, uint32_t mode));
/* ---- entry points of the operations ---- */

hdfs_write_fn hdfs_put, hdfs_append, hdfs_rename, hdfs_remove, hdfs_mkdir, hdfs_set;
hdfs_write_fn hdfs_begin, hdfs_part, hdfs_finish, hdfs_abort;
/* Publishes the complete temporary file, whose status is in `file`: sets its attributes and renames
 * it. */
hdfs_write_fn hdfs_put_whole;
/* Uploads the request's bytes to a new file at `temp`, verifies its length, and calls `then`. */
void hdfs_put_temp(struct hdfs_write *w, hdfs_write_fn *then);
/* Renames the file described by `file`: the temporary file if there is one, otherwise the request's
 * path. */
hdfs_write_fn hdfs_rename_file;

#endif
