/* SPDX-License-Identifier: Apache-2.0 */
/* The layout of text for a terminal or a pipe. A screen collects its lines in sections, so that it
 * can shorten the longest sections when it is printed, instead of scrolling its top away. */
#include "cli/screen.h"

#include "base/text.h"
#include "base/utf8.h"

#include <assert.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>

/* The size of a terminal that reports none, such as a serial console. */
#define DEFAULT_COLUMNS 80
#define DEFAULT_ROWS 24
#define GAUGE_WIDTH 16
#define GRAPH_LEVELS 7      /* a full block would touch the graph above it */
#define SECTION_MIN_LINES 3 /* including the line that counts the omitted ones */
#define RESET "\033[0m"

static const char *const style_codes[] = {
    [SCREEN_BOLD] = "\033[1m",     [SCREEN_DIM] = "\033[2m",     [SCREEN_RED] = "\033[31m",
    [SCREEN_GREEN] = "\033[32m",   [SCREEN_YELLOW] = "\033[33m", [SCREEN_BLUE] = "\033[34m",
    [SCREEN_MAGENTA] = "\033[35m", [SCREEN_CYAN] = "\033[36m",
};

static const char *variable(const char *name)
{
    const char *value = getenv(name);
    return value ? value : "";
}

/* Reads the variables instead of calling setlocale, because containers often lack the locale. */
static bool locale_is_utf8(void)
{
    static const char *const names[] = {"LC_ALL", "LC_CTYPE", "LANG"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        const char *locale = variable(names[i]);
        if (*locale)
            return strcasestr(locale, "utf-8") || strcasestr(locale, "utf8");
    }
    return false;
}

struct screen screen_new(void)
{
    struct screen s = {.columns = INT_MAX, .rows = INT_MAX, .sections[0].weight = SCREEN_MAJOR};
    struct winsize size = {0};
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) < 0)
        return s;
    s.terminal = true;
    s.columns = size.ws_col ? size.ws_col : DEFAULT_COLUMNS;
    s.rows = size.ws_row ? size.ws_row : DEFAULT_ROWS;
    s.addressable = strcmp(variable("TERM"), "dumb") != 0;
    s.color = s.addressable && !*variable("NO_COLOR");
    s.unicode = locale_is_utf8();
    return s;
}

void screen_free(struct screen *s)
{
    for (size_t i = 0; i <= s->last; i++)
        zc_buf_free(&s->sections[i].text);
}

/* ------------------------------------------------------------------ characters */

/* Returns the bytes of the first character. A byte that is not valid UTF-8 stands alone. */
static size_t char_length(const char *text)
{
    return ZC_MAX(zc_utf8_length(text), (size_t)1);
}

static bool char_is_printable(const char *text)
{
    return zc_utf8_length(text) > 0 && zc_text_control_length(text) == 0;
}

/* Returns the bytes of the longest prefix of the text that fits in `width` columns. */
static size_t prefix_length(const char *text, size_t width)
{
    size_t n = 0;
    for (; text[n] && zc_utf8_width(text + n) <= width; n += char_length(text + n))
        width -= zc_utf8_width(text + n);
    return n;
}

size_t screen_width(const char *text)
{
    size_t width = 0;
    for (; *text; text += char_length(text))
        width += zc_utf8_width(text);
    return width;
}

/* ------------------------------------------------------------------ lines */

size_t screen_remaining(const struct screen *s, size_t reserved)
{
    return s->columns - ZC_MIN(s->column + reserved, s->columns);
}

/* Appends up to n bytes of the text, and returns the number that fit in the line. */
static size_t put(struct screen *s, enum screen_style style, const char *text, size_t n)
{
    struct zc_buf *out = &s->sections[s->last].text;
    n = ZC_MIN(n, prefix_length(text, screen_remaining(s, 0)));
    bool styled = n && s->color && style != SCREEN_PLAIN;
    if (styled)
        zc_buf_adds(out, style_codes[style]);
    for (const char *c = text; c < text + n; c += char_length(c)) {
        if (s->terminal && !char_is_printable(c))
            zc_buf_addc(out, '?');
        else
            zc_buf_add(out, c, char_length(c));
        s->column += zc_utf8_width(c);
    }
    if (styled)
        zc_buf_adds(out, RESET);
    return n;
}

static void put_text(struct screen *s, enum screen_style style, const char *text)
{
    put(s, style, text, SIZE_MAX);
}

static void pad_to(struct screen *s, size_t column)
{
    while (s->column < ZC_MIN(column, s->columns))
        put_text(s, SCREEN_PLAIN, " ");
}

/* Replaces the middle of a long text, because both ends of a path or URL identify it. */
static void put_shortened(struct screen *s, enum screen_style style, const char *text, size_t width)
{
    const char *ellipsis = s->unicode ? "…" : "..";
    size_t rest = screen_width(text);
    if (rest > width) {
        width -= ZC_MIN(width, screen_width(ellipsis));
        put(s, style, text, prefix_length(text, width / 3));
        put_text(s, style, ellipsis);
        for (; rest > width - width / 3; text += char_length(text))
            rest -= zc_utf8_width(text);
    }
    put_text(s, style, text);
}

void screen_newline(struct screen *s)
{
    struct screen_section *section = &s->sections[s->last];
    struct zc_buf *text = &section->text;
    while (text->len && text->p[text->len - 1] == ' ')
        text->len--;
    if (zc_buf_addc(text, '\0') == 0) /* in a pipe, a line may contain a newline */
        section->lines++;
    s->column = 0;
}

void screen_label(struct screen *s, const char *label)
{
    pad_to(s, SCREEN_MARGIN);
    put_text(s, SCREEN_CYAN, label);
    pad_to(s, ZC_MAX(s->column + 1, (size_t)SCREEN_INDENT));
}

void screen_cell(struct screen *s, enum screen_style style, int width, const char *text)
{
    size_t columns = (size_t)abs(width), end = s->column + SCREEN_MARGIN + columns;
    pad_to(s, end - (width < 0 ? columns : ZC_MIN(screen_width(text), columns)));
    if (width < 0 || end <= s->columns) /* a part of a number would mislead */
        put_shortened(s, style, text, columns);
    pad_to(s, end);
}

void screen_title(struct screen *s, const char *title, const char *note)
{
    put_shortened(s, SCREEN_BOLD, title, s->columns);
    if (screen_width(note) <= screen_remaining(s, SCREEN_MARGIN)) {
        pad_to(s, s->columns - screen_width(note));
        put_text(s, SCREEN_DIM, note);
    }
    screen_newline(s);
}

void screen_gauge(struct screen *s, enum screen_style style, double share)
{
    for (int i = 0; i < GAUGE_WIDTH; i++) {
        if (share > 0 && (i == 0 || i + 0.5 <= share * GAUGE_WIDTH))
            put_text(s, style, s->unicode ? "■" : "#");
        else
            put_text(s, SCREEN_DIM, s->unicode ? "·" : ".");
    }
    pad_to(s, s->column + SCREEN_MARGIN);
}

void screen_graph(struct screen *s, enum screen_style style, const double *values, size_t n,
                  double full)
{
    static const char *const blocks[GRAPH_LEVELS + 1] = {".", "▁", "▂", "▃", "▄", "▅", "▆", "▇"};
    static const char *const ascii[GRAPH_LEVELS + 1] = {".", "_", ":", "-", "=", "+", "*", "#"};
    pad_to(s, s->column + SCREEN_MARGIN);
    for (size_t i = 0; i < n; i++) {
        int level = 0;
        while (level < GRAPH_LEVELS && values[i] > full * level / GRAPH_LEVELS)
            level++;
        if (values[i] < 0)
            put_text(s, SCREEN_PLAIN, " ");
        else
            put_text(s, level ? style : SCREEN_DIM, (s->unicode ? blocks : ascii)[level]);
    }
}

static ZC_PRINTF(3, 0) void wrap(struct screen *s, enum screen_style style, const char *fmt,
                                 va_list ap)
{
    size_t indent = ZC_MIN((size_t)SCREEN_INDENT, s->columns / 2);
    char *text;
    if (vasprintf(&text, fmt, ap) < 0)
        text = NULL;
    for (const char *at = text; at && *at;) {
        size_t spaces = strspn(at, " "), n = strcspn(at + spaces, " ");
        if (s->column > indent && prefix_length(at, screen_remaining(s, 0)) < spaces + n) {
            screen_newline(s);
            pad_to(s, indent);
        } else {
            pad_to(s, s->column + spaces);
        }
        at += spaces;
        n = put(s, strncmp(at, "--", 2) == 0 ? SCREEN_BOLD : style, at, n);
        if (!n) /* the text has ended, or the terminal is narrower than a character */
            break;
        at += n;
    }
    free(text);
    screen_newline(s);
}

void screen_wrap(struct screen *s, enum screen_style style, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    wrap(s, style, fmt, ap);
    va_end(ap);
}

void screen_row(struct screen *s, const char *label, const char *fmt, ...)
{
    autoscreen single = {0};
    if (!s) {
        single = screen_new();
        single.color = false; /* like the rows around it, which printf writes */
        s = &single;
    }
    va_list ap;
    va_start(ap, fmt);
    screen_label(s, label);
    wrap(s, SCREEN_PLAIN, fmt, ap);
    va_end(ap);
    if (s == &single)
        screen_print(s, SIZE_MAX, "");
}

/* ------------------------------------------------------------------ sections */

void screen_section(struct screen *s, enum screen_weight weight)
{
    assert(s->last + 1 < SCREEN_SECTIONS);
    s->sections[++s->last].weight = weight;
}

/* Divides the height among the sections, by shortening the longest relative to its weight. */
static void divide_height(const struct screen *s, size_t height, size_t lines[SCREEN_SECTIONS])
{
    size_t total = 0;
    for (size_t i = 0; i <= s->last; i++) {
        lines[i] = s->sections[i].lines;
        if (s->sections[i].weight != SCREEN_FILLER)
            total += lines[i];
        else if (total + SECTION_MIN_LINES > height)
            lines[i] = 0;
    }
    for (; total > height; total--) {
        size_t *longest = NULL;
        double most = 0;
        for (size_t i = 0; i <= s->last; i++) {
            if (lines[i] <= SECTION_MIN_LINES)
                continue;
            double length = (double)lines[i] / s->sections[i].weight;
            if (length >= most) {
                longest = &lines[i];
                most = length;
            }
        }
        if (!longest)
            return;
        --*longest;
    }
}

static void print_omission(const struct screen *s, size_t lines, const char *prefix)
{
    char text[64];
    snprintf(text, sizeof(text), "%*s(%zu more lines)", SCREEN_INDENT, "", lines);
    printf("%s%s%.*s%s\n", prefix, s->color ? style_codes[SCREEN_DIM] : "", (int)s->columns, text,
           s->color ? RESET : "");
}

void screen_print(const struct screen *s, size_t height, const char *prefix)
{
    size_t lines[SCREEN_SECTIONS];
    divide_height(s, height, lines);
    for (size_t i = 0; i <= s->last; i++) {
        const struct screen_section *section = &s->sections[i];
        const char *line = section->text.p;
        for (size_t k = 0; k < lines[i] && height; k++, height--) {
            if (k + 1 == lines[i] && lines[i] < section->lines)
                print_omission(s, section->lines - k, prefix);
            else
                printf("%s%s\n", prefix, line);
            line += strlen(line) + 1;
        }
    }
}
