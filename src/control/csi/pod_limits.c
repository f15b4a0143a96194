/* SPDX-License-Identifier: Apache-2.0 */
/* The limits on the work that pods give the daemon, and their handles for that work. A pod can take
 * at most half of its namespace's allowance, and all pods at most 896 of the daemon's 1024
 * connections. */
#include "control/csi/pods.h"

#include <errno.h>
#include <sys/random.h>

#define LIMITS_JOB_NS (10 * ZC_NS_PER_S) /* the daemon ends a follow job that is not polled */
#define LIMITS_MARK_NS (60 * ZC_NS_PER_S)

static const struct {
    const char *name;
    unsigned pod, namespace, node;
} limits[POD_RESOURCES] = {
    [POD_USES_REQUEST] = {"requests", 32, 64, 384},
    [POD_USES_STATUS] = {"requests for the status", 16, 32, 128},
    [POD_USES_POLL] = {"requests of prefetch jobs", POD_FOLLOW_JOBS, 2 * POD_FOLLOW_JOBS, 256},
    [POD_USES_WARM] = {"warm-ups", 2, 4, 128},
    [POD_USES_FOLLOW] = {"prefetch jobs", POD_FOLLOW_JOBS, 2 * POD_FOLLOW_JOBS, 256},
};

static unsigned limits_used(const struct csi_pod *pod, enum pod_resource resource)
{
    unsigned n = pod->used[resource];
    int64_t now = zc_now_ns();
    for (size_t i = 0; resource == POD_USES_FOLLOW && i < POD_FOLLOW_JOBS; i++)
        n += pod->jobs[i].until_ns > now;
    return n;
}

/* The caller holds pods->lock. */
static int limits_check(const struct csi_pod *pod, enum pod_resource resource, struct zc_error *err)
{
    const char *namespace = zc_json_text(pod->record, "names.namespace");
    const char *name = limits[resource].name;
    unsigned in_namespace = 0, on_node = 0;
    if (limits_used(pod, resource) >= limits[resource].pod)
        return zc_error_set(err, -EAGAIN, "this pod already runs %u %s, which is its limit",
                            limits[resource].pod, name);
    zc_list_each (const struct csi_pod, other, &pod->pods->all, link) {
        unsigned n = limits_used(other, resource);
        on_node += n;
        in_namespace += zc_json_is(other->record, "names.namespace", namespace) ? n : 0;
    }
    if (in_namespace >= limits[resource].namespace)
        return zc_error_set(err, -EAGAIN,
                            "this namespace already runs %u %s on the node, which is its limit",
                            limits[resource].namespace, name);
    if (on_node >= limits[resource].node)
        return zc_error_set(err, -EAGAIN, "the node is at its limit of %s", name);
    return 0;
}

int pod_acquire(struct csi_pod *pod, enum pod_resource resource, struct zc_error *err)
{
    pthread_mutex_lock(&pod->pods->lock);
    int r = limits_check(pod, resource, err);
    pod->used[resource] += r == 0;
    pthread_mutex_unlock(&pod->pods->lock);
    return r;
}

void pod_release(struct csi_pod *pod, enum pod_resource resource)
{
    pthread_mutex_lock(&pod->pods->lock);
    pod->used[resource]--;
    pthread_mutex_unlock(&pod->pods->lock);
}

/* ------------------------------------------------------------------ handles */

static struct pod_handle *handle_find(struct pod_handle *table, size_t n, uint32_t handle)
{
    for (size_t i = 0; i < n; i++) {
        if (table[i].handle == handle && table[i].until_ns > zc_now_ns())
            return &table[i];
    }
    return NULL;
}

/* Replaces the entry that expires first. The caller sets its time. */
static struct pod_handle *handle_new(struct pod_handle *table, size_t n, uint64_t daemon)
{
    struct pod_handle *oldest = table;
    uint32_t random;
    if (getrandom(&random, sizeof(random), GRND_NONBLOCK) != sizeof(random))
        random = (uint32_t)zc_now_ns();
    for (size_t i = 1; i < n; i++) {
        if (table[i].until_ns < oldest->until_ns)
            oldest = &table[i];
    }
    *oldest = (struct pod_handle){.handle = random % INT32_MAX + 1, .daemon = daemon};
    return oldest;
}

int pod_job_begin(struct csi_pod *pod, uint32_t handle, uint64_t daemon, struct pod_handle *out,
                  struct zc_error *err)
{
    struct pod_handle *job = NULL;
    pthread_mutex_lock(&pod->pods->lock);
    int r = handle ? 0 : limits_check(pod, POD_USES_FOLLOW, err);
    if (handle)
        job = handle_find(pod->jobs, POD_FOLLOW_JOBS, handle);
    else if (r == 0)
        job = handle_new(pod->jobs, POD_FOLLOW_JOBS, daemon);
    if (job && job->daemon == daemon) {
        job->until_ns = INT64_MAX;
        *out = *job;
    } else if (r == 0) {
        r = zc_error_set(err, -ESRCH, "there is no such job: it has ended");
    }
    pthread_mutex_unlock(&pod->pods->lock);
    return r;
}

void pod_job_end(struct csi_pod *pod, uint32_t handle, const json_t *response)
{
    pthread_mutex_lock(&pod->pods->lock);
    struct pod_handle *job = handle_find(pod->jobs, POD_FOLLOW_JOBS, handle);
    if (job && response) {
        job->value = zc_json_count(response, "job");
        job->waiting = zc_json_count(response, "waiting");
    }
    if (job) {
        bool lives = job->value && !zc_json_flag(response, "finished");
        job->until_ns = lives ? zc_now_ns() + LIMITS_JOB_NS : 0;
    }
    pthread_mutex_unlock(&pod->pods->lock);
}

uint64_t pod_mark_of(struct csi_pod *pod, uint32_t handle, uint64_t daemon)
{
    pthread_mutex_lock(&pod->pods->lock);
    const struct pod_handle *entry = handle_find(pod->marks, POD_MARKS, handle);
    uint64_t mark = entry && entry->daemon == daemon ? entry->value : 0;
    pthread_mutex_unlock(&pod->pods->lock);
    return mark;
}

uint32_t pod_mark_handle(struct csi_pod *pod, uint64_t mark, uint64_t daemon)
{
    struct pod_handle *entry = NULL;
    pthread_mutex_lock(&pod->pods->lock);
    for (size_t i = 0; i < POD_MARKS; i++) {
        if (pod->marks[i].value == mark && pod->marks[i].daemon == daemon)
            entry = &pod->marks[i];
    }
    if (!entry)
        entry = handle_new(pod->marks, POD_MARKS, daemon);
    entry->value = mark;
    entry->until_ns = zc_now_ns() + LIMITS_MARK_NS;
    uint32_t handle = entry->handle;
    pthread_mutex_unlock(&pod->pods->lock);
    return handle;
}
