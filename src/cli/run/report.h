/* SPDX-License-Identifier: Apache-2.0 */
/* The report at the end of `zcache run`: unsent files, transferred bytes and waits. */
#ifndef ZC_CLI_RUN_REPORT_H
#define ZC_CLI_RUN_REPORT_H

#include "base/error.h"
#include "base/json.h"

#include <limits.h>

/* Initialize it to zero. */
struct run_report {
    char point[PATH_MAX];       /* absolute and resolved */
    char staging_dir[PATH_MAX]; /* empty if the mount is read-only */
    json_t *old_fragments;      /* the IDs of the incomplete files that earlier mounts have left */
    json_t *counters;           /* an array with the last status of each daemon */
    bool stopped;               /* the last daemon has shut down in order */
    bool abandoned;             /* a signal has ended the wait for that */
    struct zc_error failure;    /* of the shutdown */
};

void run_report_free(struct run_report *report);
/* Takes one message of the supervisor protocol. May read the staging directory. */
void run_report_add_message(struct run_report *report, const char *message);
/* Takes ownership of a daemon's last status, which may be NULL. */
void run_report_add_counters(struct run_report *report, json_t *take);
/* Returns true if the store has all saves. Prints the unsent files and their remedies to stderr. */
bool run_report_check_saves(const struct run_report *report);
/* For a job that has failed: names --writable on stderr if the mount may have refused its writes. */
void run_report_suggest_writable(const struct run_report *report);
/* Prints two lines and any advice to stderr, unless no daemon has sent its counters. */
void run_report_print_summary(const struct run_report *report);

#endif
