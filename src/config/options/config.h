/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parser for configuration files, which reports sections and settings with their line numbers.
 *
 *     # a comment; '#' or ';' after whitespace also starts a comment
 *     [section]
 *     name = value
 *     name = "a quoted value may contain # and end in spaces "
 */
#ifndef ZC_OPTIONS_CONFIG_H
#define ZC_OPTIONS_CONFIG_H

#include "base/base.h"
#include "base/error.h"

#define ZC_CONFIG_MAX ZC_MIB    /* maximum file size */
#define ZC_CONFIG_LINE_MAX 8192 /* maximum line length */

struct zc_config_ops {
    /* The strings are valid only during the callback. A negative result stops the parser, which
     * adds the line number to the error message. */
    int (*section)(void *user, const char *name, unsigned line, struct zc_error *err);
    int (*setting)(void *user, const char *name, const char *value, unsigned line,
                   struct zc_error *err);
};

/* Reads and parses a configuration file. Returns 0, an error of zc_text_read, -EINVAL with a
 * message that starts with "file:line: ", or a callback's error. */
int zc_config_read(const char *file, const struct zc_config_ops *ops, void *user,
                   struct zc_error *err);

#endif
