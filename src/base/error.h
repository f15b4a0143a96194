/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Error messages that accompany a negative errno. A message tells the user what failed (an option,
 * a credential provider) and how to fix it. A function that can fail for a reason that the user can
 * fix takes a struct zc_error as its last parameter, which may be NULL, and returns the error code.
 */
#ifndef ZC_ERROR_H
#define ZC_ERROR_H

#include "base/base.h"

/* The cause of an error, for callers that need more than its errno. Only people read the message. */
enum zc_cause {
    ZC_CAUSE_OTHER,
    ZC_CAUSE_UNKNOWN_OPTION,
    ZC_CAUSE_INVALID_OPTION, /* zc_error.option has an invalid value, or conflicts with another */
    ZC_CAUSE_NO_PROGRAM,     /* a daemon finds no executable to upgrade to */
};

struct zc_error {
    int code; /* negative errno; 0 if no error was set */
    enum zc_cause cause;
    unsigned prefix_len; /* see zc_error_reason */
    char option[32];     /* the name of an invalid option without its dashes, or "" */
    char text[1000];     /* one or two sentences, without a trailing newline */
};

/* Fills *e (unless NULL) and returns code, which must be negative. */
int zc_error_set(struct zc_error *e, int code, const char *fmt, ...) ZC_PRINTF(3, 4);
/* Reports an invalid option, and returns -EINVAL. The message is "--OPTION " and the formatted text. */
int zc_error_option(struct zc_error *e, const char *option, const char *fmt, ...) ZC_PRINTF(3, 4);
/* Adds the cause to the error that was just set, unless e is NULL. */
void zc_error_set_cause(struct zc_error *e, enum zc_cause cause);
/* Prepends the formatted text and ": " to the error message. The cause stays. */
void zc_error_prefix(struct zc_error *e, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Returns the message as it was before the last call of zc_error_prefix. */
const char *zc_error_reason(const struct zc_error *e);

/* Convert between a cause and its name in control replies. An unknown name is ZC_CAUSE_OTHER. */
const char *zc_cause_name(enum zc_cause cause);
enum zc_cause zc_cause_from_name(const char *name);

#endif
