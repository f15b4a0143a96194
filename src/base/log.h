/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Logging: one line per event, written to stderr until zc_log_open() redirects it.
 *
 * Any thread may log; each line is written with a single write(2).
 */
#ifndef ZC_LOG_H
#define ZC_LOG_H

#include "base/base.h"

enum zc_log_level { ZC_LOG_ERR, ZC_LOG_WARN, ZC_LOG_INFO, ZC_LOG_DEBUG };

/* Sets the most verbose level that is logged. The default is ZC_LOG_WARN. */
void zc_log_set_level(enum zc_log_level level);
/* Redirects the log to the file `path` (appending), or to the system log if path is NULL. Returns 0
 * or -errno. */
int zc_log_open(const char *path);
/* Reopens the log file, for log rotation. On failure it returns -errno, and logging continues in
 * the old file. */
int zc_log_reopen(void);
/* Makes a crash leave a line in the log. With `capture_stderr`, a log file also replaces stderr, and
 * so gets the C library's reports, such as a failed assertion. Call it after zc_log_open. */
void zc_log_crashes(bool capture_stderr);

/* Writes a log line. Errors and warnings are rate-limited to ten lines per minute for each format
 * string; a summary line later reports how many were suppressed. */
void zc_log_write(enum zc_log_level level, const char *fmt, ...) ZC_PRINTF(2, 3);
/* Writes the summaries of suppressed messages: those whose one-minute interval has ended, or all of
 * them if `all` is set. Call it periodically and at exit. */
void zc_log_flush_suppressed(bool all);
/* Returns true if stderr is the systemd journal, which reads a line's priority from a prefix such
 * as "<4>". */
bool zc_log_is_journal(void);
extern enum zc_log_level zc_log_level_now;

#define zc_log_at(lvl, ...)                                                                        \
    do {                                                                                           \
        if ((lvl) <= zc_log_level_now)                                                             \
            zc_log_write((lvl), __VA_ARGS__);                                                      \
    } while (0)
#define zc_err(...) zc_log_at(ZC_LOG_ERR, __VA_ARGS__)
#define zc_warn(...) zc_log_at(ZC_LOG_WARN, __VA_ARGS__)
#define zc_info(...) zc_log_at(ZC_LOG_INFO, __VA_ARGS__)
#define zc_debug(...) zc_log_at(ZC_LOG_DEBUG, __VA_ARGS__)

#endif
