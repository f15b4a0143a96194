/* SPDX-License-Identifier: Apache-2.0 */
/* See id.h. The file holds 32 hex digits and a newline, and is replaced by rename. */
#include "cluster/membership/id.h"

#include "base/replace.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>

#define ID_TEXT (ZC_DIGEST_HEX + 1)

_Static_assert(ZC_NODE_ID == ZC_DIGEST_BYTES, "an id is written as a digest is");

static int id_read(const char *file, uint8_t id[ZC_NODE_ID])
{
    char text[ID_TEXT + 1] = {0};
    struct zc_digest d;
    zc_autoclose int fd = open(file, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return -errno;
    ssize_t n = read(fd, text, ID_TEXT);
    if (n < 0)
        return -errno;
    if (n != ID_TEXT || text[ZC_DIGEST_HEX] != '\n' || zc_digest_parse(text, &d) < 0)
        return -EBADMSG;
    zc_digest_store(id, d);
    return 0;
}

int cluster_id_renew(const char *file, uint8_t id[ZC_NODE_ID], struct zc_error *err)
{
    uint8_t drawn[ZC_NODE_ID];
    char text[ID_TEXT + 1];
    if (getrandom(drawn, sizeof(drawn), 0) != (ssize_t)sizeof(drawn))
        return zc_error_set(err, -EIO, "cannot generate an id for this node: %s", strerror(errno));
    zc_digest_hex(text, zc_digest_load(drawn));
    strcpy(text + ZC_DIGEST_HEX, "\n");
    int r = zc_replace(&(struct zc_replacement){AT_FDCWD, file, .sync = true}, text, ID_TEXT);
    if (r < 0)
        return zc_error_set(err, r, "cannot save this node's id in '%.300s': %s", file,
                            strerror(-r));
    memcpy(id, drawn, ZC_NODE_ID);
    return 0;
}

uint64_t cluster_id_created_ms(const char *file)
{
    struct stat st;
    if (stat(file, &st) < 0)
        return 0;
    return (uint64_t)st.st_mtim.tv_sec * 1000 + (uint64_t)(st.st_mtim.tv_nsec / ZC_NS_PER_MS);
}

int cluster_id_load(const char *file, uint8_t id[ZC_NODE_ID], struct zc_error *err)
{
    int r = id_read(file, id);
    if (r == 0)
        return 0;
    if (r != -ENOENT && r != -EBADMSG)
        return zc_error_set(err, r, "cannot read this node's id in '%.300s': %s", file,
                            strerror(-r));
    return cluster_id_renew(file, id, err);
}
