/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognition of logs, which are uploaded periodically while they are open.
 *
 * A log is a file that only grows at its end, and that is either written with O_APPEND or is text
 * that arrives gradually. No system call tells a log from a document whose writer has stalled, so
 * the second test is a heuristic. A periodic commit therefore replaces no content except the log's
 * own. A wrong guess does matter when the writer dies: a text file that is rewritten slowly counts
 * as a log, so SIGTERM replaces the previous version with its fragment, as on a local disk.
 */
#include "data/staging/internal.h"

#include <string.h>
#include <unistd.h>

#define LOG_INTERVAL_NS (30 * ZC_NS_PER_S) /* between the commits of a log that stays open */
#define LOG_RATE (8 * ZC_MIB)              /* the interval grows by a second for each such amount */
#define LOG_GROWTH_NS (10 * ZC_NS_PER_S)   /* text that grows for this long arrives gradually */
#define LOG_BULK_BYTES (16 * ZC_MIB)       /* text that exceeds this before a commit is bulk data */
#define LOG_SAMPLE_BYTES ZC_MIB            /* a file without a NUL in so many bytes is text */
#define LOG_BUFFER_BYTES 4096              /* the smallest stdio buffer, and the smallest page */

bool log_is_event_file(const char *path)
{
    static const char prefix[] = "events.out.tfevents.";
    const char *slash = strrchr(path, '/');
    return strncmp(slash ? slash + 1 : path, prefix, strlen(prefix)) == 0;
}

/* Returns true for the binary record stream of an experiment tracker: TensorBoard or Weights & Biases. */
static bool log_is_tracker_file(const char *path)
{
    const char *dot = strrchr(path, '.');
    return log_is_event_file(path) || (dot && strcmp(dot, ".wandb") == 0);
}

bool log_is_journal(const char *path)
{
    const char *suffix = strrchr(path, '-');
    return suffix && (strcmp(suffix, "-journal") == 0 || strcmp(suffix, "-wal") == 0 ||
                      strcmp(suffix, "-shm") == 0);
}

bool log_is_text(int fd)
{
    zc_autofree char *start = malloc(LOG_SAMPLE_BYTES);
    ssize_t n = start ? pread(fd, start, LOG_SAMPLE_BYTES, 0) : -1;
    return n > 0 && !memchr(start, '\0', (size_t)n);
}

/* Returns true if a write is a line that the application has flushed, as opposed to a full buffer.
 * The kernel may split a large write at page boundaries, so such fragments do not count. */
static bool write_is_flushed_line(uint64_t off, const void *p, size_t len)
{
    bool fragment = (off > 0 && off % LOG_BUFFER_BYTES == 0) || (off + len) % LOG_BUFFER_BYTES == 0;
    return len < LOG_BUFFER_BYTES && !fragment && (memchr(p, '\n', len) || memchr(p, '\r', len));
}

/* Returns true for the name of a text format that is invalid until its last byte is written. */
static bool log_is_document(const char *path)
{
    static const char *const extensions[] = {".json", ".geojson", ".ipynb", ".xml", ".html",
                                             ".svg",  ".yaml",    ".yml",   ".toml"};
    const char *dot = strrchr(path, '.');
    for (size_t i = 0; dot && i < ZC_ARRAY_SIZE(extensions); i++) {
        if (strcasecmp(dot, extensions[i]) == 0)
            return true;
    }
    return false;
}

static enum log_evidence log_evidence_after(const struct zc_staged *f, uint64_t off, const void *p,
                                            size_t len)
{
    const struct staged_log *log = &f->log;
    if (log->evidence == LOG_NONE || !p || off != log->end || off != f->content.size)
        return LOG_NONE;
    if (log->evidence == LOG_ESTABLISHED)
        return LOG_ESTABLISHED;
    if (off + len > LOG_BULK_BYTES)
        return LOG_NONE;
    if (log_is_tracker_file(f->path))
        return LOG_GRADUAL;
    if (log_is_document(f->path) || memchr(p, '\0', len))
        return LOG_NONE;
    if (write_is_flushed_line(off, p, len) || zc_now_ns() - log->first_write_ns >= LOG_GROWTH_NS)
        return LOG_GRADUAL;
    return log->evidence;
}

void log_restart(struct zc_staged *f)
{
    f->log.evidence = LOG_TEXT;
    f->log.end = 0;
}

void log_set_conflict(struct zc_staged *f, bool conflict)
{
    f->log.conflict = conflict;
}

void log_note_write(struct zc_staged *f, uint64_t off, const void *p, size_t len, bool appends)
{
    if (appends) {
        bool continues = f->log.appends_to == f->change.last - 1;
        if (!continues)
            f->log.appends_from = off == 0 ? 0 : f->change.last - 1;
        f->log.appends_text = (f->log.appends_text || !continues) && p && !memchr(p, '\0', len);
        f->log.appends_to = f->change.last;
    }
    if (off == 0)
        f->log.first_write_ns = zc_now_ns();
    f->log.evidence = log_evidence_after(f, off, p, len);
    f->log.end = off + len;
}

bool log_is_appended(const struct zc_staged *f)
{
    return f->log.appends_to == f->change.last && f->log.appends_from <= file_sealed_change(f);
}

bool log_has_only_appended_text(const struct zc_staged *f)
{
    return log_is_appended(f) && f->log.appends_text && f->log.appends_from <= f->change.stored;
}

enum working_state log_working_state(const struct zc_staged *f)
{
    bool text = f->log.evidence >= LOG_GRADUAL && f->log.end == f->content.size;
    bool replaces =
        (f->precondition.truncated && !f->precondition.base.empty) || f->overwrite.previous;
    if ((replaces && !file_has_seal(f)) || f->log.conflict)
        return text ? WORKING_REPLACING_LOG : WORKING_SAVE;
    if (!text && !log_is_appended(f))
        return WORKING_SAVE;
    return zc_staged_is_temporary(f->path) ? WORKING_TEMPORARY_LOG : WORKING_LOG;
}

bool log_timer_expires(struct zc_staged *f)
{
    int64_t now = zc_now_ns();
    if (!f->writers || f->state != STAGED_LIVE || !file_is_unsent(f) || file_is_committing(f) ||
        log_working_state(f) != WORKING_LOG) {
        f->log.since_ns = 0;
        return false;
    }
    if (!f->log.since_ns)
        f->log.since_ns = now;
    /* A commit uploads or copies the whole file, so the interval grows with its size. */
    int64_t interval = LOG_INTERVAL_NS + (int64_t)(f->content.size / LOG_RATE) * ZC_NS_PER_S;
    if (now - f->log.since_ns < interval)
        return false;
    f->log.since_ns = 0;
    if (f->log.evidence == LOG_GRADUAL)
        f->log.evidence = LOG_ESTABLISHED;
    f->time.reported_ns = f->time.mtime_ns;
    return true;
}
