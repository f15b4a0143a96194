/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The search for the busiest readers. The daemon does not see reads through passthrough, the page
 * cache or the kernel view, so the rates come from the kernel's counter in /proc/PID/io, which
 * covers all files of a process.
 *
 * A sample is an object with a member for each process. A loader of small files often has no file
 * open, so a process that was once seen to use a mount keeps that path in later samples.
 */
#include "cli/top_readers.h"

#include "base/proc.h"
#include "cli/status.h"

#include <string.h>

#define READERS_INSPECTED 64 /* in each sample, because a process may have many descriptors */

static void process_compare(json_t *process, const json_t *before, double seconds)
{
    double rate = (zc_json_real(process, "bytes") - zc_json_real(before, "bytes")) / seconds;
    /* When a process reaps a child, the kernel adds all the child's reads and faults to it. */
    if (zc_json_count(process, "child_faults") != zc_json_count(before, "child_faults"))
        rate = ZC_MIN(rate, zc_json_real(before, "bytes_per_s"));
    json_object_set_new(process, "bytes_per_s", json_real(rate));
    if (json_object_get(before, "path"))
        json_object_set(process, "path", json_object_get(before, "path"));
}

static void process_sample(json_t *sample, pid_t pid, const json_t *before, double seconds)
{
    static const char counter[] = "rchar: ";
    zc_autofree char *io = zc_proc_text("/proc/%d/io", (int)pid);
    const char *line = io ? strstr(io, counter) : NULL;
    json_int_t bytes = line ? strtoll(line + strlen(counter), NULL, 10) : 0;
    struct zc_proc_stat stat;
    if (!bytes || !zc_proc_stat_read(&stat, "/proc/%d/stat", (int)pid))
        return;
    char key[48]; /* the start time tells a process from an earlier one with its ID */
    snprintf(key, sizeof(key), "%d %llu", (int)pid, (unsigned long long)stat.start_ticks);
    json_t *process =
        json_pack("{s:i s:o s:I s:I}", "pid", (int)pid, "command", zc_json_string(stat.name),
                  "bytes", bytes, "child_faults", (json_int_t)stat.child_faults);
    if (before)
        process_compare(process, json_object_get(before, key), seconds);
    json_object_set_new(sample, key, process);
}

static void process_find_path(json_t *process, const struct zc_mounted_list *mounts)
{
    char path[PATH_MAX];
    for (size_t i = 0; i < mounts->n; i++) {
        if (zc_proc_uses((pid_t)zc_json_count(process, "pid"), mounts->m[i].at, path)) {
            json_object_set_new(process, "path", zc_json_string(path));
            return;
        }
    }
}

/* Returns the processes that have read, the busiest first. */
static json_t *readers_sorted(const json_t *sample, bool only_with_path)
{
    json_t *readers = json_array(), *process;
    const char *key;
    json_object_foreach((json_t *)sample, key, process)
    {
        if (zc_json_real(process, "bytes_per_s") > 0 &&
            (!only_with_path || json_object_get(process, "path")))
            status_insert_sorted(readers, process, "bytes_per_s");
    }
    return readers;
}

static bool is_own_process(pid_t pid, const struct zc_mounted_list *mounts)
{
    for (size_t i = 0; i < mounts->n; i++) {
        if (mounts->m[i].pid == pid)
            return true;
    }
    return pid == getpid();
}

json_t *top_readers_sample(const json_t *before, double seconds,
                           const struct zc_mounted_list *mounts)
{
    json_t *sample = json_object();
    DIR *all = opendir("/proc");
    for (pid_t pid; (pid = zc_proc_next(&all));) {
        if (!is_own_process(pid, mounts))
            process_sample(sample, pid, before, seconds);
    }
    json_auto_t *readers = readers_sorted(sample, false);
    for (size_t i = 0; i < json_array_size(readers) && i < READERS_INSPECTED; i++)
        process_find_path(json_array_get(readers, i), mounts);
    return sample;
}

json_t *top_readers_busiest(const json_t *sample)
{
    return readers_sorted(sample, true);
}
