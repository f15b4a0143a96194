/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The diagnosis of a staged file: why the store lacks it. It uses no lock, clock or I/O.
 *
 * Recovery records, handover states and `zcache staged` have it as one error message, from which
 * every release reads the same state:
 *
 *     DIAGNOSIS_FAILURE      CAUSE
 *     DIAGNOSIS_FRAGMENT     incomplete: CAUSE[; the store has its directory][; its directory was renamed]
 *     DIAGNOSIS_SUPERSEDED   incomplete: superseded by CAUSE
 */
#ifndef ZC_STAGE_DIAGNOSIS_H
#define ZC_STAGE_DIAGNOSIS_H

#include "base/base.h"

enum diagnosis_kind {
    DIAGNOSIS_NONE,
    DIAGNOSIS_FAILURE,   /* its last commit has failed, or a power failure may have damaged it */
    DIAGNOSIS_FRAGMENT,  /* its writer has not finished it */
    DIAGNOSIS_SUPERSEDED /* it is a fragment that a later change has made obsolete */
};

/* The facts that can become known about a fragment's directory. */
enum directory_fact {
    DIRECTORY_SEEN,    /* an object store has shown its marker */
    DIRECTORY_RENAMED, /* it lives on under another name */
    DIRECTORY_FACTS
};

struct diagnosis {
    enum diagnosis_kind kind;
    bool directory[DIRECTORY_FACTS]; /* only with DIAGNOSIS_FRAGMENT */
    char *cause;                     /* only for messages; NULL without memory */
};

/* Replaces the diagnosis. `cause` is copied. */
void diagnosis_set(struct diagnosis *d, enum diagnosis_kind kind, const char *cause);
void diagnosis_clear(struct diagnosis *d);
/* Moves a diagnosis to a file that has none. */
void diagnosis_move(struct diagnosis *to, struct diagnosis *from);
/* Adds a fact to the diagnosis of a fragment, which may still be DIAGNOSIS_NONE after a crash. */
void diagnosis_note_directory(struct diagnosis *d, enum directory_fact fact);

static inline bool diagnosis_is_incomplete(enum diagnosis_kind kind)
{
    return kind == DIAGNOSIS_FRAGMENT || kind == DIAGNOSIS_SUPERSEDED;
}

/* Returns the message, which the caller frees; NULL for DIAGNOSIS_NONE and without memory. */
char *diagnosis_format(const struct diagnosis *d);
/* Replaces the diagnosis with that of a message, which may be NULL. */
void diagnosis_parse(struct diagnosis *d, const char *message);
/* Returns the kind that diagnosis_parse would find. */
enum diagnosis_kind diagnosis_kind_of(const char *message);

#endif
