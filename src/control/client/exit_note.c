/* SPDX-License-Identifier: Apache-2.0 */
/* The files of exit notes. Root reads them in other users' directories, so no link is followed. */
#include "control/client/exit_note.h"

#include "base/text.h"

#include <errno.h>
#include <fcntl.h>

static char *note_path(const char *socket)
{
    return socket ? zc_text_format("%s.note", socket) : NULL;
}

int zc_exit_note_write(const char *socket, const char *text)
{
    zc_autofree char *path = note_path(socket);
    if (!path)
        return -ENOMEM;
    unlink(path);
    zc_autoclose int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return fd < 0 || write(fd, text, strlen(text)) < 0 ? -errno : 0;
}

int zc_exit_note_take(const char *socket, struct zc_error *err)
{
    char text[sizeof(err->text)];
    zc_autofree char *path = note_path(socket);
    zc_autoclose int fd = path ? open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC) : -1;
    if (fd < 0)
        return 0;
    ssize_t n = read(fd, text, sizeof(text));
    unlink(path);
    if (n <= 0) /* its file system was full */
        return zc_error_set(err, -EIO, "its daemon has failed; see the log");
    return zc_error_set(err, -EIO, "%.*s", (int)n, text);
}
