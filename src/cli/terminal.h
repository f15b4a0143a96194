/* SPDX-License-Identifier: Apache-2.0 */
/* The terminal of a full-screen command. It is restored when the command ends, also by a signal,
 * and while the command is suspended. */
#ifndef ZC_CLI_TERMINAL_H
#define ZC_CLI_TERMINAL_H

#include "base/thread.h"
#include "cli/screen.h"

#include <signal.h>
#include <termios.h>

struct terminal {
    pthread_t thread; /* receives the signals */
    sigset_t signals, old_mask;
    int redraw_fd;
    pthread_mutex_t lock; /* protects the output and the following members */
    bool closing;
    bool has_keyboard; /* the standard input delivers single keys; `saved` has its earlier mode */
    struct termios saved;
};

enum terminal_event { TERMINAL_DEADLINE, TERMINAL_REDRAW, TERMINAL_QUIT };

/* Switches to the alternate screen. No other thread may exist. Returns 0 or a negative errno. */
int terminal_open(struct terminal *t);
void terminal_close(struct terminal *t);
/* Replaces the terminal's contents. */
void terminal_draw(struct terminal *t, const struct screen *s);
/* Blocks until the deadline (zc_now_ns) or another event. */
enum terminal_event terminal_wait(struct terminal *t, int64_t deadline_ns);

#endif
