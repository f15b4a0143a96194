/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What operations that write share. write.c: their beginning, questions, attributes and end; send.c:
 * bytes to DataNodes; names.c, put.c, append.c, parts.c: the operations.
 */
#ifndef ZC_BACKEND_HDFS_WRITE_H
#define ZC_BACKEND_HDFS_WRITE_H

#include "backend/hdfs/internal.h"

#define HDFS_TEXT_BYTES 40

struct hdfs_write;
typedef void hdfs_write_fn(struct hdfs_write *);
typedef void hdfs_call_fn(struct hdfs_write *, int err);

/* Bytes on their way to a DataNode, or to a gateway. */
struct hdfs_send {
    bool appends; /* to w->file, by its id; else w->temp is created */
    bool tried;   /* a server may have got some of the bytes */
    bool late;    /* a connection has broken; the server behind it may still create w->temp */
    bool avoids;  /* the NameNode was asked for none of the DataNodes that have failed */
    bool any;     /* it is not to be asked for that */
    unsigned tries;
    hdfs_call_fn *done;
};

/* What a new file is to get of the one that it replaces (keep.c). */
struct hdfs_keep {
    uint32_t mode; /* that the new file may have */
    unsigned replication;
    char *group; /* to be set, or NULL */
    bool acl,
        clear; /* it has an ACL; the new file has one of its folder's, which it must not have */
    json_t *xattrs; /* answer to GETXATTRS */
    size_t next;    /* of these */
    bool asked;     /* for them */
};

struct hdfs_write {
    struct hdfs_op op;
    hdfs_call_fn *answered; /* the call in flight */
    hdfs_write_fn *later;   /* after a pause */
    struct zc_job job;
    json_t *doc;           /* what `file` points into; NULL: there is none to tell of */
    struct hdfs_file file; /* what is written, renamed or changed */
    struct zc_set set;     /* its attributes that are still to be set, */
    hdfs_write_fn *then;   /* and what comes after them */
    int err;               /* what it ends with after another look, or after cleaning up */
    struct zc_error why;
    struct hdfs_keep keep;
    void (*kept)(struct hdfs_write *, uint32_t mode);
    char *temp;   /* the temporary path, or NULL */
    bool created; /* it may be there, and goes when the operation fails */
    unsigned cleanings;
    bool cleared; /* RENAME: its target was deleted, for HttpFS */
    /* parts.c */
    char *folder;    /* of an upload: goes with all that is in it when the operation succeeds */
    uint64_t joined; /* bytes of the file before the last attempt to add to it */
    uint64_t most;   /* and after it at most, if ... */
    bool copies;     /* ... it was hdfs_join */
    struct hdfs_join *join;
    char text[HDFS_TEXT_BYTES]; /* the result's */
    struct hdfs_send send;
};

static inline struct hdfs_write *hdfs_write_of(struct hdfs_op *op)
{
    return zc_container_of(op, struct hdfs_write, op);
}

/* ---- write.c ---- */

/* NULL: the request has ended, since HDFS takes no such name. */
struct hdfs_write *hdfs_write_new(struct hdfs *h, struct zc_req *req);
/* The request succeeds, and tells of `file` if there is a `doc`. */
hdfs_write_fn hdfs_write_end;
/* It fails, once the temporary file is gone. */
void hdfs_write_fail(struct hdfs_write *w, int err);
/* One of the two, by err. */
hdfs_call_fn hdfs_write_done;
/* Keeps a failure and its message in err and why, while another look decides; and fails with
   that. */
hdfs_call_fn hdfs_write_note;
hdfs_write_fn hdfs_write_fail_noted;
/* Goes on after a pause. False: the request's time would be over by then. */
bool hdfs_write_later(struct hdfs_write *w, hdfs_write_fn *then);

/* The path of that name in the folder of the request's path. Caller frees; NULL without memory. */
char *hdfs_write_beside(const struct hdfs_write *w, const char *name);
/* Asks the NameNode to change something at a path of the source; takes over args. */
void hdfs_write_call(struct hdfs_write *w, const char *name, const char *path, char *args,
                     hdfs_call_fn *done);
/* Asks for the attributes of a path. */
void hdfs_write_look(struct hdfs_write *w, const char *path, hdfs_call_fn *done);
/* Takes the answer to that into `file`. Returns err, or what is wrong with the answer. */
int hdfs_write_status(struct hdfs_write *w, int err);
/* Is the answer {"boolean":false}? */
bool hdfs_write_refused(const struct hdfs_write *w);
/* Sets what is left in `set` of the temporary file, or of the request's path, and goes on with
   `then`. */
hdfs_write_fn hdfs_write_set;

/* ---- send.c ---- */

/* Sends the request's bytes, and calls `done` with what came of it. A new file is tried at several
   DataNodes; an append is sent once, unless it is certain that nobody has got it. */
void hdfs_send(struct hdfs_write *w, bool appends, hdfs_call_fn *done);

/* ---- join.c ---- */

/* Appends bytes of the part at `path`, from `from` on, to the temporary file, whose status is in
   `file`. Goes on with `then`, and err and why say how it went. Takes over path. */
void hdfs_join(struct hdfs_write *w, char *path, uint64_t from);

/* ---- keep.c ---- */

/* Gives the temporary file, whose status is in `file`, what the file has that it replaces. kept() gets
   the mode that it may have then. */
void hdfs_keep(struct hdfs_write *w, const struct hdfs_file *old,
               void (*kept)(struct hdfs_write *, uint32_t mode));
/* ---- operations, each from the beginning ---- */

hdfs_write_fn hdfs_put, hdfs_append, hdfs_rename, hdfs_remove, hdfs_mkdir, hdfs_set;
hdfs_write_fn hdfs_begin, hdfs_part, hdfs_finish, hdfs_abort;
/* put.c: the temporary file has all bytes, as `file` says, and gets its attributes and its name. */
hdfs_write_fn hdfs_put_whole;
/* put.c: sends the bytes to a new file at `temp`, and goes on once it is seen to have all. */
void hdfs_put_temp(struct hdfs_write *w, hdfs_write_fn *then);
/* names.c: renames `file`: the temporary one, or else the one at the request's path. */
hdfs_write_fn hdfs_rename_file;

#endif
