/* SPDX-License-Identifier: Apache-2.0 */
/* The driver's state directory. It is the driver's only state, so the driver can be killed at any
 * time. It belongs on the node's /run, where secrets reach no disk and a reboot clears it together
 * with the mounts.
 *
 *     aws-config             the profiles of all volumes; the daemon's AWS_CONFIG_FILE
 *     volumes/KEY/profile    one volume's section of aws-config
 *     volumes/KEY/NAME       its other files with credentials
 *     targets/HASH           {"target": a pod's directory, "path": its source's path in the mount,
 *                            "names": see csi_volume_names; release 0.8.0 omits and ignores it}
 *     controls/HASH          {"target", "names"} of a control volume
 *     sockets/HASH/          the contents of that volume
 *
 * All functions are thread-safe, and return 0 or a negative errno with a message. Files are replaced
 * atomically. */
#ifndef ZC_CSI_STATE_H
#define ZC_CSI_STATE_H

#include "control/csi/volume.h"

#include <pthread.h>

struct csi_state {
    int dir;
    char *volumes;        /* the absolute path of volumes/ */
    char *sockets;        /* the absolute path of sockets/ */
    pthread_mutex_t lock; /* serializes all access to the directory */
};

/* Creates the directory if necessary, and locks it against other drivers until the process exits. */
int csi_state_open(struct csi_state *s, const char *path, struct zc_error *err);

/* Writes a volume's profile and files, unless they are up to date. */
int csi_state_save_credentials(struct csi_state *s, const struct csi_volume *v,
                               struct zc_error *err);
int csi_state_remove_credentials(struct csi_state *s, const char *key, struct zc_error *err);

enum csi_record { CSI_RECORD_VOLUME, CSI_RECORD_CONTROL };

/* Writes the record of its member "target". Returns 1 if that has changed the stored record. */
int csi_state_add_record(struct csi_state *s, enum csi_record kind, json_t *record,
                         struct zc_error *err);
int csi_state_remove_record(struct csi_state *s, enum csi_record kind, const char *target,
                            struct zc_error *err);
/* Returns a new JSON array of all records of a kind. */
int csi_state_list_records(struct csi_state *s, enum csi_record kind, json_t **out,
                           struct zc_error *err);
/* Stores the path of a target's source in `path`, or "" if the target is not recorded. */
int csi_state_find_target(struct csi_state *s, const char *target, char path[CSI_PATH_SIZE],
                          struct zc_error *err);

#endif
