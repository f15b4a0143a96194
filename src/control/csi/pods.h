/* SPDX-License-Identifier: Apache-2.0 */
/* Control volumes, each of which gives one pod a socket for commands. All functions are thread-safe.
 *
 * pods.c creates and removes the sockets, pod_server.c answers their requests, pod_caller.c finds
 * what a caller may name, and pod_limits.c bounds the work of a pod and of its namespace. */
#ifndef ZC_CSI_PODS_H
#define ZC_CSI_PODS_H

#include "base/list.h"
#include "control/csi/state.h"

#define POD_FOLLOW_JOBS 32
#define POD_MARKS 8

struct csi_pods {
    const char *mountpoint;
    struct csi_state *state;
    _Atomic uint64_t generation; /* changes whenever a volume is published or unpublished */
    pthread_mutex_t changing;    /* serializes the creation and removal of sockets */
    pthread_mutex_t lock;        /* protects `all`, and the usage and handles of each pod */
    struct zc_list all;          /* changed under both locks */
};

enum pod_resource {
    POD_USES_REQUEST, /* one that may wait for the store */
    POD_USES_STATUS,
    POD_USES_POLL, /* a request of a follow job */
    POD_USES_WARM,
    POD_USES_FOLLOW,
    POD_RESOURCES
};

/* The daemon numbers the follow jobs and cache marks of all tenants in sequence, and its successor
 * starts again. So a pod gets a random handle, which is valid only on its socket and for one daemon. */
struct pod_handle {
    uint32_t handle;
    uint64_t value;   /* the daemon's number */
    uint64_t daemon;  /* see csi_daemon_instance */
    uint64_t waiting; /* of a follow job: the paths that it has not reached */
    int64_t until_ns; /* the entry is free afterwards */
};

struct csi_pod {
    struct zc_list link;
    struct csi_pods *pods;
    json_t *record;            /* see state.h; constant */
    char key[CSI_KEY_LEN + 1]; /* the name of the socket's directory */
    struct zc_server *server;
    _Atomic bool closing;
    unsigned used[POD_RESOURCES]; /* follow jobs are counted in `jobs` instead */
    struct pod_handle jobs[POD_FOLLOW_JOBS], marks[POD_MARKS];

    pthread_mutex_t volumes_lock; /* protects the members below */
    json_t *volumes;              /* see pod_caller.c */
    uint64_t volumes_generation;
};

/* pods.c: these return 0, or a negative errno with a message. */
/* Listens again on the sockets of the recorded control volumes. The arguments must live until the
 * process exits. */
int csi_pods_init(struct csi_pods *pods, const char *mountpoint, struct csi_state *state,
                  struct zc_error *err);
/* `names` is the result of csi_volume_names. The caller has locked the target. */
int csi_pods_publish(struct csi_pods *pods, const char *target, json_t *names,
                     struct zc_error *err);
/* Cancels the requests of a control volume and removes it, if the target is one. */
int csi_pods_remove(struct csi_pods *pods, const char *target, struct zc_error *err);
bool csi_pods_has(struct csi_pods *pods, const char *target);

/* pod_server.c */
int pod_server_start(struct csi_pod *pod, const char *path, struct zc_error *err);

/* pod_caller.c: returns the scope (pod_request.h) of the process that has connected to `socket`, or
 * NULL with a message. */
json_t *pod_caller_scope(struct csi_pod *pod, int socket, struct zc_error *err);

/* pod_limits.c: the functions that can fail return -EAGAIN with a message at a limit. */
int pod_acquire(struct csi_pod *pod, enum pod_resource resource, struct zc_error *err);
void pod_release(struct csi_pod *pod, enum pod_resource resource);
/* Copies the follow job with this handle, or reserves one if the handle is 0. Returns -ESRCH if the
 * pod has no such job in this daemon. pod_job_end must follow a success. */
int pod_job_begin(struct csi_pod *pod, uint32_t handle, uint64_t daemon, struct pod_handle *out,
                  struct zc_error *err);
/* Records the daemon's response to a follow request, which is NULL after a failure. */
void pod_job_end(struct csi_pod *pod, uint32_t handle, const json_t *response);
/* Translate between cache marks and their handles. An unknown handle is the mark 0. */
uint64_t pod_mark_of(struct csi_pod *pod, uint32_t handle, uint64_t daemon);
uint32_t pod_mark_handle(struct csi_pod *pod, uint64_t mark, uint64_t daemon);

#endif
