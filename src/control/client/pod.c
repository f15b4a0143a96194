/* SPDX-License-Identifier: Apache-2.0 */
/* The client's side of Kubernetes volumes: their recognition, their socket and their names. */
#include "control/client/pod.h"

#include "base/text.h"
#include "control/client/ctl_path.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

#define POD_DIRECTORY "/run/zcache"
#define POD_KEY_LEN 32 /* the driver adds each source at /NAMESPACE/KEY */

bool zc_pod_is_volume(const struct zc_mnt *m)
{
    const char *key = m->ours && m->root[0] == '/' ? strchr(m->root + 1, '/') : NULL;
    return key && strspn(key + 1, "0123456789abcdef") == POD_KEY_LEN &&
           strcspn(key + 1, "/") == POD_KEY_LEN;
}

char *zc_pod_socket(void)
{
    const char *const directories[] = {getenv(ZC_CTL_VARIABLE), POD_DIRECTORY};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(directories); i++) {
        struct stat st;
        zc_autofree char *path =
            directories[i] ? zc_text_format("%s/" ZC_POD_SOCKET, directories[i]) : NULL;
        if (path && stat(path, &st) == 0 && S_ISSOCK(st.st_mode))
            return zc_steal_ptr(&path);
    }
    return NULL;
}

bool zc_pod_is_socket(const char *path)
{
    const char *name = strrchr(path, '/');
    return name && strcmp(name + 1, ZC_POD_SOCKET) == 0;
}

int zc_pod_lacks_socket(const struct zc_mnt *m, struct zc_error *err)
{
    return zc_error_set(
        err, -ENOTCONN,
        "'%.300s' is a Kubernetes volume, and this container has no control socket. Add this to "
        "the pod's volumes:\n"
        "    - {name: zcache, csi: {driver: zcache.csi, volumeAttributes: {control: \"true\"}}}\n"
        "and this to the container's volumeMounts:\n"
        "    - {name: zcache, mountPath: " POD_DIRECTORY "}",
        m->point);
}

void zc_pod_name_sources(const char *socket, json_t *status)
{
    struct stat file, daemon;
    json_t *source;
    size_t i;
    zc_autofree char *path = zc_text_format("%s" ZC_POD_NAMES_SUFFIX, socket);
    zc_autoclose int fd = path ? open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC) : -1;
    /* In a shared directory, another user could have created the file. */
    if (fd < 0 || fstat(fd, &file) < 0 || stat(socket, &daemon) < 0 || file.st_uid != daemon.st_uid)
        return;
    FILE *text = fdopen(fd, "r");
    if (!text)
        return;
    zc_steal_fd(&fd);
    json_auto_t *names = json_loadf(text, 0, NULL);
    fclose(text);
    json_array_foreach(json_object_get(status, "sources"), i, source)
    {
        json_t *entry = json_object_get(names, zc_json_text(source, "path"));
        if (entry)
            json_object_set(source, "kubernetes", entry);
    }
}
