/* SPDX-License-Identifier: Apache-2.0 */
/* Exit notes: a daemon's last error message, in a file beside its control socket. `zcache umount`
 * is not the daemon's parent, so it cannot learn of a failed shutdown from the exit status. */
#ifndef ZC_CLIENT_EXIT_NOTE_H
#define ZC_CLIENT_EXIT_NOTE_H

#include "base/error.h"

/* Replaces the note for this socket. Returns 0 or a negative errno. */
int zc_exit_note_write(const char *socket, const char *text);
/* Removes the note for this socket, which may be NULL. Returns 0 if there was none, and otherwise
 * -EIO with its text in *err, unless that is NULL. */
int zc_exit_note_take(const char *socket, struct zc_error *err);

#endif
