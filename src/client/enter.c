/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table is /run/mount/utab, and libmount's own. mount(8) writes it without mounting anything (-f),
 * and without a helper (-i). A line that stays behind says nothing about later mounts of other sources.
 */
#include "client/mntinfo.h"
#include "client/place.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>

static void enter_run(const char *source, const char *point)
{
    const char *argv[] = {"mount",   "-i", "-f",   "-t",  ZC_FSTYPE, "-o",
                          "_netdev", "--", source, point, NULL};
    posix_spawn_file_actions_t fa;
    pid_t pid;
    int status;
    posix_spawn_file_actions_init(&fa);
    posix_spawn_file_actions_addopen(&fa, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
    posix_spawn_file_actions_addopen(&fa, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
    int r = posix_spawnp(&pid, argv[0], &fa, NULL, (char **)argv, environ);
    posix_spawn_file_actions_destroy(&fa);
    while (r == 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
        ;
}

void zc_place_enter(const char *point)
{
    zc_automnts struct zc_mnts mnts = {0};
    if (zc_mnts_read(&mnts, NULL) < 0)
        return;
    const struct zc_mnt *m = zc_mnts_at(&mnts, point);
    if (zc_mnt_is_ours(m))
        enter_run(m->source, point);
}
