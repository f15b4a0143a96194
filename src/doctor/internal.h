/* SPDX-License-Identifier: Apache-2.0 */
/* The state of a thorough test, and the tables of its checks. */
#ifndef ZC_DOCTOR_INTERNAL_H
#define ZC_DOCTOR_INTERNAL_H

#include "config/source/doctor.h"
#include "doctor/client.h"

#include <stdio.h>

#define THOROUGH_PARALLEL 16 /* concurrent requests of one check */

/* A bounded part of the source's tree, for the checks that only read. */
struct sample {
    struct listing files;       /* readable files, the largest first */
    struct listing directories; /* likewise; the size is the number of entries on the first page */
};

struct thorough {
    struct zc_doctor *d;
    struct client writer, rival; /* only for a writable source */
    /* Reads everything back. It writes no file and caches no names, so it sees only the store. */
    struct client reader;
    struct zc_backend *store; /* without layers, for the functions of d->store; or NULL */
    bool has_scratch;         /* d->scratch may exist in the store */
    bool directory_renamed;
    struct sample sample;
    char *large_data; /* contents of the large file, once it is stored */
    size_t large_size;

    FILE *log;            /* reads what the daemons log */
    const char *obstacle; /* why the following checks cannot run, or NULL */
    double failed_ms;     /* time spent in checks that failed */
    struct zc_error text; /* the finding of the current check */
    /* If the current check knows the cause of its failure, this entry replaces its own. */
    const struct check *diagnosis;
};

#define CHECK_UNTESTED 1
#define CHECK_INTERRUPTED "the command was interrupted"

struct check {
    const char *name; /* NULL ends a table */
    /* Returns 0, CHECK_UNTESTED or a negative errno, and sets t->text. */
    int (*run)(struct thorough *t);
    const char *consequence, *remedy; /* of a failure */
    const char *blocks;               /* the obstacle that a failure puts up, or NULL */
    bool minor;                       /* a failure is only a warning */
};

#define REMEDY_REPORT "report this with the output of --json"

extern const struct check write_checks[], rival_checks[], lease_checks[], read_checks[];

/* ---- check.c ---- */

/* Returns the reason why no check can run, or NULL. */
const char *check_obstacle(const struct thorough *t);
/* Runs and reports the checks of a table. */
void check_all(struct thorough *t, const char *group, const struct check *checks);
/* These set t->text, and return the result of a check. */
int check_passed(struct thorough *t, const char *fmt, ...) ZC_PRINTF(2, 3);
int check_untested(struct thorough *t, const char *reason);
#define check_failed(t, ...) zc_error_set(&(t)->text, -EIO, __VA_ARGS__)
/* Calls fn for each i below n in parallel. Skips the rest after a failure, which it returns. */
typedef int check_item_fn(struct thorough *t, const void *items, size_t i, struct zc_error *err);
int check_each(struct thorough *t, const void *items, size_t n, check_item_fn *fn);

/* These fail with a message unless the reader finds exactly this state. */
int expect_data(struct thorough *t, const char *path, const void *data, size_t len,
                struct zc_error *err);
int expect_text(struct thorough *t, const char *path, const char *text);
int expect_missing(struct thorough *t, const char *path);

/* ---- sample.c ---- */

/* Fills t->sample. Returns 0, or a negative errno with a message in t->text. */
int sample_collect(struct thorough *t);

/* ---- cleanup.c ---- */

/* Removes the scratch directory, and reports that. Only the reader may still be running. */
void cleanup_scratch(struct thorough *t);

#endif
