/* SPDX-License-Identifier: Apache-2.0 */
/* What commits are made of: request.c and outcome.c, which commit.c puts together. */
#ifndef ZC_STAGE_COMMIT_H
#define ZC_STAGE_COMMIT_H

#include "stage/internal.h"

struct stage_request {
    struct zc_req req;
    struct zc_list link; /* zc_staged.requests */
    struct stage_request *next;
    struct zc_staged *f;              /* referenced */
    struct stage_upload *up;          /* NULL: PUT */
    uint64_t changes;                 /* those up to here are in what it sends */
    struct zc_latest latest;          /* PUT, APPEND */
    uint64_t longest;                 /* PUT: what an attempt has sent of a file that has changed */
    char *text;                       /* of its arguments; owned */
    char version[ZC_VERSION_MAX + 1]; /* of the file that a part is copied from */
    int64_t began_ns;                 /* since the epoch */
};

/* What commit_step does without the lock. */
struct todo {
    struct stage_request *first, **end;
    void (*done)(struct zc_req *, int err); /* of these */
    struct zc_list answers;                 /* struct stage_waiter */
    bool record, settle, bring, unname, over;
};

/* request.c. Under the lock. take_text: argument that the request owns, or NULL. */
struct stage_request *request_add(struct zc_staged *f, struct todo *todo, enum zc_op op,
                                  struct stage_upload *up, char *take_text);
void requests_promote(struct zc_staged *f);
/* Those of one upload, or (NULL) all that send bytes. What has left goes on, or nobody would know what
   the store has; at the end of a mount the next one finds out. */
void requests_drop(struct zc_staged *f, const struct stage_upload *up);
void upload_drop(struct zc_staged *f);
/* Does only the upload have some of the file? */
bool upload_is_dear(const struct zc_staged *f);
/* The next commit begins another one; or goes on with this one, where it is all that there is. */
void upload_give_up(struct zc_staged *f);
/* Once nothing of it is under way, the store is told. That of an earlier mount waits for its source.
 */
void uploads_end(struct zc_staged *f, struct todo *todo);

/* outcome.c. Under the lock. */
void outcome_failed(struct zc_staged *f, int err, const char *why);
/* The answer to a request. */
void outcome_take(struct zc_staged *f, struct stage_request *r, int err);

#endif
