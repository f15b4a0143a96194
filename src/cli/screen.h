/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A screen is text that is laid out for the standard output: labelled rows, table cells, gauges and
 * graphs. On a terminal, no line is wider than the terminal, and control characters in the text
 * are replaced. In a pipe, the text is neither wrapped nor changed.
 */
#ifndef ZC_CLI_SCREEN_H
#define ZC_CLI_SCREEN_H

#include "base/buf.h"

#define SCREEN_SECTIONS 12
#define SCREEN_MARGIN 2  /* columns before a label or a cell */
#define SCREEN_INDENT 16 /* columns before the text of a row */

enum screen_style {
    SCREEN_PLAIN,
    SCREEN_BOLD,
    SCREEN_DIM,
    SCREEN_RED,
    SCREEN_GREEN,
    SCREEN_YELLOW,
    SCREEN_BLUE,
    SCREEN_MAGENTA,
    SCREEN_CYAN,
};

/* A section's claim to the lines of a screen that is too short for everything. */
enum screen_weight {
    SCREEN_FILLER = 0, /* for the last section: it gets only the lines that remain */
    SCREEN_MINOR = 1,
    SCREEN_MAJOR = 3,
};

struct screen {
    size_t columns, rows; /* of the terminal; INT_MAX in a pipe */
    bool terminal;
    bool addressable; /* the terminal understands escape sequences */
    bool color, unicode;
    size_t column; /* the width of the current line so far */
    size_t last;   /* the index of the current section */
    struct screen_section {
        struct zc_buf text;
        size_t lines;
        enum screen_weight weight;
    } sections[SCREEN_SECTIONS];
};

/* Returns an empty screen for the current size of the standard output. */
struct screen screen_new(void);
void screen_free(struct screen *s);
#define autoscreen __attribute__((cleanup(screen_free))) struct screen

/* Starts a section, whose last lines may be omitted. The first one is started by screen_new. */
void screen_section(struct screen *s, enum screen_weight weight);
/* Writes at most `height` lines to the standard output, each of them after `prefix`. */
void screen_print(const struct screen *s, size_t height, const char *prefix);

/* Returns the number of columns that a terminal needs for the text, or slightly more. */
size_t screen_width(const char *text);
/* Returns the number of columns that remain in the line, less `reserved`. */
size_t screen_remaining(const struct screen *s, size_t reserved);

/* These append to the current line. */
void screen_label(struct screen *s, const char *label);
/* A cell is aligned like printf's "%*s". A text that is too long loses its middle. */
void screen_cell(struct screen *s, enum screen_style style, int width, const char *text);
/* Draws a bar that is filled to a share between 0 and 1. */
void screen_gauge(struct screen *s, enum screen_style style, double share);
/* Draws one column for each value, relative to `full`. A negative value is unknown. */
void screen_graph(struct screen *s, enum screen_style style, const double *values, size_t n,
                  double full);

/* These end the line. */
void screen_newline(struct screen *s);
/* Wraps the text at SCREEN_INDENT, and emphasizes the options that it names. */
void screen_wrap(struct screen *s, enum screen_style style, const char *fmt, ...) ZC_PRINTF(3, 4);
/* Adds a label and a wrapped text. If `s` is NULL, the row is printed at once. */
void screen_row(struct screen *s, const char *label, const char *fmt, ...) ZC_PRINTF(3, 4);
/* Adds a title, and a note at the right edge if the line has space for it. */
void screen_title(struct screen *s, const char *title, const char *note);

#endif
