/* SPDX-License-Identifier: Apache-2.0 */
/* The modes, keys and signals of a full-screen command. A separate thread receives the signals, so
 * that Ctrl-C also works while the command is blocked by a mount that does not respond. */
#include "cli/terminal.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/eventfd.h>

/* These switch the alternate screen, the cursor and the wrapping of long lines. */
#define ENTER "\033[?1049h\033[?25l\033[?7l"
#define LEAVE "\033[?7h\033[?25h\033[?1049l"
#define CURSOR_HOME "\033[H"
#define ERASE_LINE "\033[K"
#define ERASE_BELOW "\033[J"

static void terminal_enter(struct terminal *t)
{
    /* The kernel stops a background process, as under timeout(1), that changes the mode. */
    t->has_keyboard =
        tcgetpgrp(STDIN_FILENO) == getpgrp() && tcgetattr(STDIN_FILENO, &t->saved) == 0;
    if (t->has_keyboard) {
        struct termios mode = t->saved;
        mode.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
        mode.c_cc[VMIN] = mode.c_cc[VTIME] = 0;
        tcsetattr(STDIN_FILENO, TCSANOW, &mode);
    }
    fputs(ENTER, stdout);
    fflush(stdout);
}

static void terminal_leave(struct terminal *t)
{
    if (t->has_keyboard)
        tcsetattr(STDIN_FILENO, TCSANOW, &t->saved);
    fputs(LEAVE, stdout);
    fflush(stdout);
}

/* Lets a signal end or stop the process with the terminal restored. */
static void terminal_deliver(struct terminal *t, int number)
{
    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, number);
    terminal_leave(t);
    pthread_sigmask(SIG_UNBLOCK, &only, NULL);
    raise(number);
    pthread_sigmask(SIG_BLOCK, &only, NULL);
    terminal_enter(t);
}

static void *terminal_receive_signals(void *user)
{
    struct terminal *t = user;
    bool closed = false;
    for (int number; !closed && sigwait(&t->signals, &number) == 0;) {
        pthread_mutex_lock(&t->lock);
        if (number == SIGWINCH)
            closed = t->closing;
        else
            terminal_deliver(t, number);
        pthread_mutex_unlock(&t->lock);
        eventfd_write(t->redraw_fd, 1);
    }
    return NULL;
}

static void terminal_release(struct terminal *t)
{
    terminal_leave(t);
    close(t->redraw_fd);
    pthread_sigmask(SIG_SETMASK, &t->old_mask, NULL);
}

int terminal_open(struct terminal *t)
{
    static const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGWINCH};
    *t = (struct terminal){.lock = PTHREAD_MUTEX_INITIALIZER, .redraw_fd = eventfd(0, EFD_CLOEXEC)};
    if (t->redraw_fd < 0)
        return -errno;
    sigemptyset(&t->signals);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(numbers); i++)
        sigaddset(&t->signals, numbers[i]);
    pthread_sigmask(SIG_BLOCK, &t->signals, &t->old_mask);
    setvbuf(stdout, NULL, _IOFBF, 0); /* a write for each line would flicker */
    terminal_enter(t);
    int r = zc_thread_start(&t->thread, terminal_receive_signals, t);
    if (r < 0)
        terminal_release(t);
    return r;
}

void terminal_close(struct terminal *t)
{
    pthread_mutex_lock(&t->lock);
    t->closing = true;
    pthread_kill(t->thread, SIGWINCH);
    pthread_mutex_unlock(&t->lock);
    pthread_join(t->thread, NULL);
    terminal_release(t);
}

void terminal_draw(struct terminal *t, const struct screen *s)
{
    pthread_mutex_lock(&t->lock);
    if (!t->has_keyboard && tcgetpgrp(STDIN_FILENO) == getpgrp()) { /* `fg` sends no signal */
        terminal_leave(t);
        terminal_enter(t);
    }
    fputs(CURSOR_HOME, stdout);
    screen_print(s, s->rows - 1, ERASE_LINE); /* a newline in the last row would scroll */
    fputs(ERASE_BELOW, stdout);
    fflush(stdout);
    pthread_mutex_unlock(&t->lock);
}

enum terminal_event terminal_wait(struct terminal *t, int64_t deadline_ns)
{
    pthread_mutex_lock(&t->lock);
    struct pollfd fds[] = {{.fd = t->redraw_fd, .events = POLLIN},
                           {.fd = t->has_keyboard ? STDIN_FILENO : -1, .events = POLLIN}};
    pthread_mutex_unlock(&t->lock);
    int64_t left_ms = ZC_MAX(deadline_ns - zc_now_ns(), (int64_t)0) / ZC_NS_PER_MS;
    if (poll(fds, ZC_ARRAY_SIZE(fds), (int)left_ms) == 0)
        return TERMINAL_DEADLINE;
    char key = 0;
    if (fds[0].revents)
        eventfd_read(t->redraw_fd, &(eventfd_t){0});
    else if (fds[1].revents & POLLHUP || (fds[1].revents && read(STDIN_FILENO, &key, 1) < 0))
        return TERMINAL_QUIT;
    return key == 'q' || key == 'Q' ? TERMINAL_QUIT : TERMINAL_REDRAW;
}
