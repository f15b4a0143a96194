/* SPDX-License-Identifier: Apache-2.0 */
/* The diagnosis of a staged file, and its conversion to and from the stored error message. */
#include "data/staging/policy/diagnosis.h"

#include "base/text.h"

#include <string.h>

static const char *const prefixes[] = {[DIAGNOSIS_NONE] = "",
                                       [DIAGNOSIS_FAILURE] = "",
                                       [DIAGNOSIS_FRAGMENT] = "incomplete: ",
                                       [DIAGNOSIS_SUPERSEDED] = "incomplete: superseded by "};
static const char *const notes[DIRECTORY_FACTS] = {
    [DIRECTORY_SEEN] = "; the store has its directory",
    [DIRECTORY_RENAMED] = "; its directory was renamed"};

void diagnosis_set(struct diagnosis *d, enum diagnosis_kind kind, const char *cause)
{
    free(d->cause);
    *d = (struct diagnosis){.kind = kind, .cause = strdup(cause)};
}

void diagnosis_clear(struct diagnosis *d)
{
    free(d->cause);
    *d = (struct diagnosis){.kind = DIAGNOSIS_NONE};
}

void diagnosis_move(struct diagnosis *to, struct diagnosis *from)
{
    *to = *from;
    *from = (struct diagnosis){.kind = DIAGNOSIS_NONE};
}

void diagnosis_note_directory(struct diagnosis *d, enum directory_fact fact)
{
    if (d->kind == DIAGNOSIS_NONE)
        diagnosis_set(d, DIAGNOSIS_FRAGMENT, "its save was interrupted");
    d->directory[fact] = true;
}

/* ------------------------------------------------------------------ the message */

static const char *diagnosis_note(const struct diagnosis *d, enum directory_fact fact)
{
    return d->directory[fact] ? notes[fact] : "";
}

char *diagnosis_format(const struct diagnosis *d)
{
    if (d->kind == DIAGNOSIS_NONE)
        return NULL;
    return zc_text_format("%s%s%s%s", prefixes[d->kind], d->cause ? d->cause : "out of memory",
                          diagnosis_note(d, DIRECTORY_SEEN), diagnosis_note(d, DIRECTORY_RENAMED));
}

static bool message_has_kind(const char *message, enum diagnosis_kind kind)
{
    return strncmp(message, prefixes[kind], strlen(prefixes[kind])) == 0;
}

enum diagnosis_kind diagnosis_kind_of(const char *message)
{
    if (!message)
        return DIAGNOSIS_NONE;
    if (message_has_kind(message, DIAGNOSIS_SUPERSEDED))
        return DIAGNOSIS_SUPERSEDED;
    return message_has_kind(message, DIAGNOSIS_FRAGMENT) ? DIAGNOSIS_FRAGMENT : DIAGNOSIS_FAILURE;
}

/* Removes a note from the cause, and returns true if it was there. */
static bool cause_take_note(char *cause, const char *note)
{
    char *found = cause ? strstr(cause, note) : NULL;
    if (!found)
        return false;
    const char *rest = found + strlen(note);
    memmove(found, rest, strlen(rest) + 1);
    return true;
}

void diagnosis_parse(struct diagnosis *d, const char *message)
{
    if (!message) {
        diagnosis_clear(d);
        return;
    }
    enum diagnosis_kind kind = diagnosis_kind_of(message);
    diagnosis_set(d, kind, message + strlen(prefixes[kind]));
    for (int fact = 0; kind == DIAGNOSIS_FRAGMENT && fact < DIRECTORY_FACTS; fact++)
        d->directory[fact] = cause_take_note(d->cause, notes[fact]);
}
