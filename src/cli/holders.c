/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/holders.h"

#include "base/proc.h"
#include "base/text.h"
#include "control/client/job.h"
#include "control/client/mntinfo.h"

#include <stdio.h>
#include <string.h>

static bool holder_maps(pid_t pid, const char *point, char found[PATH_MAX])
{
    zc_autofree char *maps = zc_proc_text("/proc/%d/maps", (int)pid);
    for (char *rest = maps, *line; (line = strsep(&rest, "\n"));) {
        const char *file = strchr(line, '/');
        if (file && zc_path_below(file, point)) {
            snprintf(found, PATH_MAX, "%s", file);
            return true;
        }
    }
    return false;
}

static void holder_add(struct zc_buf *out, pid_t pid, const char *path)
{
    struct zc_proc_stat stat;
    zc_autofree char *job = zc_job_command(pid);
    if (job) {
        zc_buf_addf(out, "  %d (zcache run): the job '%s'\n", (int)pid, job);
        return;
    }
    zc_buf_addf(out, "  %d (", (int)pid);
    zc_text_add_escaped(out, zc_proc_stat_read(&stat, "/proc/%d/stat", (int)pid) ? stat.name : "?");
    zc_buf_adds(out, "): ");
    zc_text_add_escaped(out, path);
    zc_buf_addc(out, '\n');
}

/* Where the process has the device's file system mounted; NULL: nowhere. Caller frees. */
static char *holder_mounted(pid_t pid, unsigned major, unsigned minor)
{
    zc_automnts struct zc_mnts mnts = {0};
    zc_autofree char *text = zc_proc_text("/proc/%d/mountinfo", (int)pid);
    const struct zc_mnt *m =
        text && zc_mnts_parse(text, &mnts) == 0 ? zc_mnts_device(&mnts, major, minor) : NULL;
    return m ? strdup(m->point) : NULL;
}

/* Does the process see the mount at all? In a container the path may be another folder's. */
static bool holder_sees(pid_t pid, const struct zc_mnts *mnts, const char *point)
{
    bool sees = !zc_proc_namespace(pid, "mnt") || zc_proc_shares(pid, "mnt");
    for (size_t i = 0; i < mnts->n && !sees; i++) {
        const struct zc_mnt *m = &mnts->m[i];
        zc_autofree char *at = m->ours && strcmp(m->point, point) == 0
                                   ? holder_mounted(pid, m->major, m->minor)
                                   : NULL;
        sees = at != NULL;
    }
    return sees;
}

size_t zc_holders(const char *point, pid_t except, size_t max, struct zc_buf *out)
{
    zc_automnts struct zc_mnts mnts = {0};
    char found[PATH_MAX];
    size_t count = 0;
    zc_mnts_read(&mnts, NULL);
    DIR *all = opendir("/proc");
    for (pid_t pid; (pid = zc_proc_next(&all));) {
        bool uses = pid != getpid() && pid != except &&
                    (zc_proc_uses(pid, point, found) || holder_maps(pid, point, found));
        if (uses && holder_sees(pid, &mnts, point) && count++ < max)
            holder_add(out, pid, found);
    }
    return count;
}

/* Was the process's namespace looked at before? It is noted. */
static bool holder_known(pid_t pid, struct zc_buf *seen)
{
    ino_t ns = zc_proc_namespace(pid, "mnt");
    bool known = !ns;
    for (size_t i = 0; i < seen->len && !known; i += sizeof(ns))
        known = memcmp(seen->p + i, &ns, sizeof(ns)) == 0;
    if (!known)
        zc_buf_add(seen, &ns, sizeof(ns));
    return known;
}

size_t zc_holders_mounted(unsigned major, unsigned minor, size_t max, struct zc_buf *out)
{
    zc_autobuf struct zc_buf seen = {0};
    size_t count = 0;
    DIR *all = opendir("/proc");
    for (pid_t pid; (pid = zc_proc_next(&all));) {
        zc_autofree char *at = holder_known(pid, &seen) ? NULL : holder_mounted(pid, major, minor);
        if (at && count++ < max)
            holder_add(out, pid, at);
    }
    return count;
}
