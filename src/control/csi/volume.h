/* SPDX-License-Identifier: Apache-2.0 */
/* The translation of a publish request into a source of the daemon. This is the trust boundary
 * between tenants and the node: any user who can create a pod chooses the attributes of an inline
 * volume and the contents of its Secret. These functions do no I/O. */
#ifndef ZC_CSI_VOLUME_H
#define ZC_CSI_VOLUME_H

#include "config/source/source.h"
#include "control/csi/request.h"

#define CSI_KUBELET_PREFIX "csi.storage.k8s.io/"     /* context entries that the kubelet sets */
#define CSI_CLAIM_NAME CSI_KUBELET_PREFIX "pvc/name" /* set by the controller */
#define CSI_NAMESPACE_MAX 83
#define CSI_KEY_LEN 32
#define CSI_PATH_SIZE (CSI_NAMESPACE_MAX + CSI_KEY_LEN + 3)
#define CSI_FILES_MAX 6

/* A file with credentials, which the daemon reads from the volume's directory. */
struct csi_file {
    const char *name; /* a constant; never text from the request */
    struct zc_buf contents;
};

struct csi_volume {
    /* A hash of everything that defines the source, except the contents of the Secret, which may
     * change. It names the source's AWS profile and its directory of credentials. */
    char key[CSI_KEY_LEN + 1];
    char path[CSI_PATH_SIZE]; /* of the source in the mount: "/NAMESPACE/KEY" */
    const char *source;       /* the URL; points into the request */
    const char *warm;         /* the path to prefetch, or NULL; points into the request */
    json_t *options;          /* the source's options, for the control socket */
    const struct zc_source_kind *kind;
    bool is_inline;
    bool is_control;       /* it has a socket instead of a source; only is_inline is also set */
    bool read_only;        /* the bind mount is read-only */
    struct zc_buf profile; /* a section of the AWS config file; empty if there is none */
    struct csi_file files[CSI_FILES_MAX];
    size_t n_files;
};

/* Validates the attributes of a request and fills in `out`, except for the credentials. `endpoints`
 * lists the endpoints that inline volumes may use, separated by commas; it may be NULL.
 * Returns 0, or a negative errno with a message. `out` must be zeroed before the call, and freed
 * after it, also on failure. */
int csi_volume_from_request(const struct csi_request *request, const char *endpoints,
                            struct csi_volume *out, struct zc_error *err);
/* Adds the request's credentials to a volume. Options refer to its files as `dir`/KEY/NAME. `agent`
 * is the URL of the EKS Pod Identity Agent, or NULL. Returns 0, or a negative errno with a message
 * that contains no secret. */
int csi_volume_add_credentials(struct csi_volume *v, const struct csi_request *request,
                               const char *dir, const char *agent, struct zc_error *err);
/* Returns {"namespace", "pod", "uid", "volume", "claim"} for a request that csi_volume_from_request has
 * accepted, without the names that it lacks. Returns NULL if memory is exhausted. */
json_t *csi_volume_names(const struct csi_volume *v, const struct csi_request *request);
void csi_volume_free(struct csi_volume *v);
#define csi_autovolume __attribute__((cleanup(csi_volume_free)))

/* Hashes text to a key. The hash is cryptographic, so that a tenant cannot construct a volume that
 * has the key of another tenant's volume. */
void csi_hash(const char *text, char key[CSI_KEY_LEN + 1]);

/* Returns a member of an object of strings, or NULL. */
static inline const char *csi_text(const json_t *map, const char *name)
{
    return json_string_value(json_object_get(map, name));
}

/* Returns true if a member of an object of strings is "true". */
static inline bool csi_is_true(const json_t *map, const char *name)
{
    return zc_json_is(map, name, "true");
}

#endif
