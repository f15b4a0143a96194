/* SPDX-License-Identifier: Apache-2.0 */
#include "base/log.h"

#include "base/plural.h"
#include "base/redact.h"
#include "base/text.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <syslog.h>

enum zc_log_level zc_log_level_now = ZC_LOG_WARN;
static int log_fd = STDERR_FILENO;
static _Atomic bool log_to_syslog;
static bool log_captures_stderr;
static char log_path[4096]; /* "": none */

static const char *const level_words[] = {"error", "warn", "info", "debug"};

void zc_log_set_level(enum zc_log_level level)
{
    zc_log_level_now = level;
}

int zc_log_open(const char *path)
{
    if (!path) {
        openlog("zcache", LOG_PID, LOG_DAEMON);
        log_to_syslog = true;
        return 0;
    }
    int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0640);
    if (fd < 0)
        return -errno;
    if (log_fd == STDERR_FILENO) {
        log_fd = fd;
    } else { /* other threads may be writing to this number */
        dup3(fd, log_fd, O_CLOEXEC);
        close(fd);
    }
    if (log_captures_stderr)
        dup2(log_fd, STDERR_FILENO);
    if (path != log_path)
        snprintf(log_path, sizeof(log_path), "%s", path);
    log_to_syslog = false;
    return 0;
}

int zc_log_reopen(void)
{
    return log_path[0] && !log_to_syslog ? zc_log_open(log_path) : 0;
}

/* ------------------------------------------------------------------ crashes */

static const struct {
    int number;
    const char *name;
} crash_signals[] = {{SIGABRT, "SIGABRT"},
                     {SIGBUS, "SIGBUS"},
                     {SIGFPE, "SIGFPE"},
                     {SIGILL, "SIGILL"},
                     {SIGSEGV, "SIGSEGV"}};

/* The crashed thread may hold any lock, which rules out syslog(3) and formatting the time. */
static void crash_caught(int number)
{
    static const struct sockaddr_un system_log = {.sun_family = AF_UNIX, .sun_path = "/dev/log"};
    char line[160];
    char *end = stpcpy(line, log_to_syslog ? "<26>zcache: " : ""); /* LOG_DAEMON | LOG_CRIT */
    end = stpcpy(end, "fatal error: the daemon has crashed with ");
    for (size_t i = 0; i < ZC_ARRAY_SIZE(crash_signals); i++) {
        if (crash_signals[i].number == number)
            end = stpcpy(end, crash_signals[i].name);
    }
    end = stpcpy(end, "; mount again, and report this bug\n");
    if (log_to_syslog) {
        zc_autoclose int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        sendto(fd, line, (size_t)(end - line), MSG_DONTWAIT, (const struct sockaddr *)&system_log,
               sizeof(system_log));
    } else {
        ssize_t written = write(log_fd, line, (size_t)(end - line));
        (void)written;
    }
    raise(number);
}

void zc_log_crashes(bool capture_stderr)
{
    const struct sigaction action = {.sa_handler = crash_caught, .sa_flags = SA_RESETHAND};
    log_captures_stderr = capture_stderr;
    if (capture_stderr)
        dup2(log_fd, STDERR_FILENO);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(crash_signals); i++) {
        struct sigaction old;
        /* A sanitizer's handler gives a better report. */
        if (sigaction(crash_signals[i].number, NULL, &old) == 0 && old.sa_handler == SIG_DFL)
            sigaction(crash_signals[i].number, &action, NULL);
    }
}

/* ------------------------------------------------------------------ how often */

/* An outage makes each reader fail with the same warning about another file. So each warning, known
   by its format, gets LIMIT_LINES lines in LIMIT_NS; the rest is counted, and told in one line. */
#define LIMIT_LINES 10
#define LIMIT_NS (60 * ZC_NS_PER_S)
#define LIMIT_KINDS 64
#define LIMIT_TEXT 600

struct limit {
    const char *fmt; /* NULL: free */
    enum zc_log_level level;
    int64_t since_ns;
    unsigned lines, more;  /* written and not written since then */
    char text[LIMIT_TEXT]; /* the last one that was not written */
};
static pthread_mutex_t limit_lock = PTHREAD_MUTEX_INITIALIZER;
static struct limit limits[LIMIT_KINDS];

/* The entry of a format. A new format evicts the oldest entry that has no suppressed lines to
 * report. NULL if there is none. */
static struct limit *limit_of(const char *fmt, enum zc_log_level level, int64_t now)
{
    struct limit *old = NULL;
    for (size_t i = 0; i < LIMIT_KINDS; i++) {
        if (limits[i].fmt == fmt)
            return &limits[i];
        if (!limits[i].more && (!old || limits[i].since_ns < old->since_ns))
            old = &limits[i];
    }
    if (old)
        *old = (struct limit){.fmt = fmt, .level = level, .since_ns = now};
    return old;
}

/* May this line be written? */
static bool limit_takes(enum zc_log_level level, int64_t now, const char *fmt, va_list ap)
{
    if (level > ZC_LOG_WARN)
        return true;
    pthread_mutex_lock(&limit_lock);
    struct limit *l = limit_of(fmt, level, now);
    if (!l) {
        pthread_mutex_unlock(&limit_lock);
        return true;
    }
    if (now - l->since_ns > LIMIT_NS && !l->more) {
        l->since_ns = now;
        l->lines = 0;
    }
    bool takes = l->lines < LIMIT_LINES;
    if (takes) {
        l->lines++;
    } else {
        l->more++;
        vsnprintf(l->text, sizeof(l->text), fmt, ap);
    }
    pthread_mutex_unlock(&limit_lock);
    return takes;
}

/* Takes the next kind that has lines which were not written, and whose time is over. */
static bool limit_rest(int64_t now, bool all, struct limit *out)
{
    bool found = false;
    pthread_mutex_lock(&limit_lock);
    for (size_t i = 0; i < LIMIT_KINDS && !found; i++) {
        struct limit *l = &limits[i];
        found = l->fmt && l->more && (all || now - l->since_ns > LIMIT_NS);
        if (found) {
            *out = *l;
            *l = (struct limit){.fmt = l->fmt, .level = l->level, .since_ns = now};
        }
    }
    pthread_mutex_unlock(&limit_lock);
    return found;
}

/* ------------------------------------------------------------------ lines */

static const int log_priorities[] = {LOG_ERR, LOG_WARNING, LOG_INFO, LOG_DEBUG};

/* What begins a line: systemd's journal has times of its own, and takes the priority from "<4>". */
static size_t log_begin(char *line, size_t size, enum zc_log_level level)
{
    struct timespec ts;
    struct tm tm;
    if (log_fd == STDERR_FILENO && zc_log_is_journal())
        return (size_t)snprintf(line, size, "<%d>", log_priorities[level]);
    clock_gettime(CLOCK_REALTIME, &ts);
    gmtime_r(&ts.tv_sec, &tm);
    size_t n = strftime(line, size, "%Y-%m-%dT%H:%M:%S", &tm);
    return n + (size_t)snprintf(line + n, size - n, ".%03ldZ %-5s ", ts.tv_nsec / 1000000,
                                level_words[level]);
}

static void log_line(enum zc_log_level level, const char *fmt, va_list ap)
{
    char line[2048];
    bool to_syslog = log_to_syslog;
    size_t n = to_syslog ? 0 : log_begin(line, sizeof(line), level);
    if (vsnprintf(line + n, sizeof(line) - n - 1, fmt, ap) < 0)
        line[n] = '\0';
    zc_redact_text(line + n);
    if (to_syslog) {
        syslog(log_priorities[level], "%s", line);
        return;
    }
    n = strlen(line);
    /* A newline in a name or a server's words must not forge a line of its own. */
    zc_text_one_line(line);
    line[n++] = '\n';
    ssize_t w = write(log_fd, line, n);
    (void)w;
}

static void log_plain(enum zc_log_level level, const char *fmt, ...) ZC_PRINTF(2, 3);
static void log_plain(enum zc_log_level level, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    log_line(level, fmt, ap);
    va_end(ap);
}

bool zc_log_is_journal(void)
{
    struct stat st;
    const char *stream = getenv("JOURNAL_STREAM"); /* DEVICE:INODE */
    unsigned long long dev, ino;
    return stream && sscanf(stream, "%llu:%llu", &dev, &ino) == 2 &&
           fstat(STDERR_FILENO, &st) == 0 && st.st_dev == dev && st.st_ino == ino;
}

void zc_log_flush_suppressed(bool all)
{
    struct limit l;
    int64_t now = zc_now_ns();
    while (limit_rest(now, all, &l))
        log_plain(l.level, "%u more message%s like this one in %.0f s: %s", l.more,
                  zc_plural(l.more), (double)(now - l.since_ns) / 1e9, l.text);
}

void zc_log_write(enum zc_log_level level, const char *fmt, ...)
{
    va_list ap;
    zc_log_flush_suppressed(false);
    va_start(ap, fmt);
    bool takes = limit_takes(level, zc_now_ns(), fmt, ap);
    va_end(ap);
    if (!takes)
        return;
    va_start(ap, fmt);
    log_line(level, fmt, ap);
    va_end(ap);
}
