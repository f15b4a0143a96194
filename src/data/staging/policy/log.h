/* SPDX-License-Identifier: Apache-2.0 */
/* Recognition of logs among staged files. */
#ifndef ZC_STAGE_LOG_H
#define ZC_STAGE_LOG_H

#include "data/staging/policy/publication.h"
#include "data/staging/stage.h"

/* How far a file's content shows it to be a log. The code compares these values. */
enum log_evidence {
    LOG_NONE,       /* the file is binary, is bulk data, or was not written from front to back */
    LOG_TEXT,       /* all bytes are text, and were written from front to back */
    LOG_GRADUAL,    /* the text arrives gradually */
    LOG_ESTABLISHED /* a periodic commit has started, so the content no longer matters */
};

/* The evidence that a file is a log, and the timer of its periodic commits. */
struct staged_log {
    enum log_evidence evidence;
    uint64_t end;           /* the end of the last write */
    int64_t first_write_ns; /* by zc_now_ns() */
    int64_t since_ns;       /* since when an open log has waited for a commit; 0: it does not */
    bool conflict;          /* a periodic commit has found another writer's version */
    /* The latest run of O_APPEND writes: the changes after appends_from, up to appends_to. */
    uint64_t appends_from, appends_to;
    bool appends_text; /* no write of that run has contained a NUL */
};

/* Logs. All functions that take a file are called under the lock. */
/* Returns true for the name of a TensorBoard event file, which is a log although it is binary. */
bool log_is_event_file(const char *path);
/* Returns true for the names of SQLite's journals and their index, which are valid at any length. */
bool log_is_journal(const char *path);
/* Returns true if the staging file is not empty, and starts like text. Reads the cache disk. */
bool log_is_text(int fd);
/* Starts the search for evidence in a file that is empty. */
void log_restart(struct zc_staged *f);
/* Notes that a periodic commit has found another writer's version, or that a commit has succeeded. */
void log_set_conflict(struct zc_staged *f, bool conflict);
/* Examines the write that has just got the last change number, before the file's size is updated.
 * p: its bytes, or NULL if they are not known. appends: it was made with O_APPEND. */
void log_note_write(struct zc_staged *f, uint64_t off, const void *p, size_t len, bool appends);
/* Returns true if all unsealed changes are writes with O_APPEND. */
bool log_is_appended(const struct zc_staged *f);
/* Returns true if all changes that the store lacks are writes of text with O_APPEND. */
bool log_has_only_appended_text(const struct zc_staged *f);
/* Classifies a modified working copy as a kind of log, or else as WORKING_SAVE. */
enum working_state log_working_state(const struct zc_staged *f);
/* Returns true if the interval between periodic commits has passed, and starts the next one. */
bool log_timer_expires(struct zc_staged *f);

#endif
