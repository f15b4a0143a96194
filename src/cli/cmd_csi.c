/* SPDX-License-Identifier: Apache-2.0 */
/* `zcache csi`: runs the CSI node driver or controller for Kubernetes. */
#include "cli/cli.h"

#include "base/log.h"
#include "control/client/target.h"
#include "control/csi/csi.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <string.h>

#define CSI_NAME_MAX 63
#define AT(field) offsetof(struct zc_csi_config, field)

static const struct zc_opt csi_rows[] = {
    {"driver-name", 0, ZC_OPT_STRING, AT(driver_name), "NAME",
     "The name by which volumes refer to the driver. Default: zcache.csi."},
    {"controller", 0, ZC_OPT_PATH, AT(controller), "SOCKET",
     "Run the controller for dynamic volumes on this socket, instead of a node's driver."},
    {"node-name", 0, ZC_OPT_STRING, AT(node_name), "NAME",
     "The name of this node in Kubernetes. Default: the host name."},
    {"endpoints", 0, ZC_OPT_STRING, AT(endpoints), "URL,...",
     "The endpoints that inline volumes may name or be redirected to. Default: none."},
    {"pod-identity-endpoint", 0, ZC_OPT_STRING, AT(pod_identity_endpoint), "URL",
     "The URL of the EKS Pod Identity Agent, for volumes with pod-identity. Default: none."},
    {"kubelet-dir", 0, ZC_OPT_PATH, AT(kubelet_dir), "DIR",
     "The kubelet's root directory. Default: /var/lib/kubelet."},
    {"state-dir", 0, ZC_OPT_PATH, AT(state_dir), "DIR",
     "The directory for the credentials and records of published volumes. The daemon must have "
     "DIR/aws-config as its AWS_CONFIG_FILE. Default: /run/zcache/csi."},
};
const struct zc_opt_table zc_csi_table = {csi_rows, ZC_ARRAY_SIZE(csi_rows)};

static bool csi_name_is_valid(const char *name)
{
    size_t n = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789.-");
    return n > 0 && n <= CSI_NAME_MAX && !name[n] && isalnum((unsigned char)name[0]) &&
           isalnum((unsigned char)name[n - 1]);
}

/* Normalizes an absolute path in place. The paths need not exist yet, and the mount point must not
 * be accessed, because its daemon may not be running. */
static bool csi_normalize(struct zc_cli *c, const char **path)
{
    char *clean = **path == '/' ? zc_path_clean(*path) : NULL;
    if (!clean || !zc_opt_own(&c->args, clean))
        return false;
    *path = clean;
    return true;
}

static int csi_start(const struct zc_csi_config *config, struct zc_error *err)
{
#ifdef ZC_HAVE_CSI
    if (!config->controller && geteuid() != 0)
        return zc_error_set(err, -EPERM, "the CSI driver mounts volumes, so it must run as root");
    zc_log_set_level(ZC_LOG_INFO);
    return zc_csi_run(config, err);
#else
    return zc_error_set(err, -ENOTSUP,
                        "this zcache was built without the CSI driver; use the container image, "
                        "or install the development files of libnghttp2 and build it again");
#endif
}

int zc_cmd_csi(struct zc_cli *c)
{
    char host[HOST_NAME_MAX + 1] = "";
    gethostname(host, sizeof(host) - 1);
    struct zc_csi_config config = {.driver_name = "zcache.csi",
                                   .node_name = host,
                                   .kubelet_dir = "/var/lib/kubelet",
                                   .state_dir = "/run/zcache/csi"};
    if (zc_opt_parse(zc_csi_table, false, c->argc, c->argv, &config, &c->args, &c->err) < 0)
        return ZC_EXIT_USAGE;
    if (c->args.help)
        return ZC_EXIT_OK;
    if (!csi_name_is_valid(config.driver_name))
        return zc_cli_usage(c,
                            "--driver-name must be a lower-case domain name of at most 63 bytes");
    if (config.controller) {
        /* --driver-name and --controller are the first two rows. */
        if (c->args.n_pos || c->args.given >> 2)
            return zc_cli_usage(
                c, "--controller takes no mount point, and no option but --driver-name");
        return csi_start(&config, &c->err);
    }
    if (c->args.n_pos != 1)
        return zc_cli_usage(c, "csi takes one argument: the mount point of the node's daemon");
    config.mountpoint = c->args.pos[0];
    const char **paths[] = {&config.mountpoint, &config.kubelet_dir, &config.state_dir};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(paths); i++) {
        if (!csi_normalize(c, paths[i]))
            return zc_cli_usage(c, "'%.300s' must be an absolute path without '..'", *paths[i]);
    }
    return csi_start(&config, &c->err);
}
