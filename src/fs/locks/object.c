/* SPDX-License-Identifier: Apache-2.0 */
/* Encoding and decoding of the lease objects. */
#include "fs/locks/object.h"

#include "base/digest.h"
#include "base/hex.h"
#include "base/text.h"

#include <ctype.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#define RELEASED_PREFIX "released "
#define RELEASED_BYTES (sizeof(RELEASED_PREFIX) - 1 + ZC_MARK_BYTES) /* with the newline */
#define HOST_PREFIX "\nhost "
#define MD5_HEX 32

char *lease_object_path(const char *directory, const char *lock_file)
{
    char hex[ZC_DIGEST_HEX + 1];
    zc_digest_hex(hex, zc_digest_of(0, lock_file, strlen(lock_file)));
    return zc_text_format("%s/%s", directory, hex);
}

int lease_object_prepare_write(struct zc_req *req, const char *lock_file)
{
    char host[OBJECT_HOST_BYTES] = "";
    int n = -1;
    gethostname(host, sizeof(host) - 1);
    req->fd = memfd_create("zcache-lease", MFD_CLOEXEC);
    if (req->fd >= 0 && lock_file)
        n = dprintf(req->fd, "held %s" HOST_PREFIX "%s\npath %s\n", req->mark, host, lock_file);
    else if (req->fd >= 0)
        n = dprintf(req->fd, RELEASED_PREFIX "%s\n", req->mark);
    if (n < 0)
        return zc_error_set(&req->err, -errno, "cannot prepare a lease: %s", strerror(errno));
    req->op = ZC_OP_PUT;
    req->len = (uint64_t)n;
    req->strict = true;
    return 0;
}

const char *lease_object_version(const struct zc_result *result)
{
    if (result->text && result->text[0])
        return result->text;
    return result->attr.version ? result->attr.version : "";
}

/* Returns true if the version looks like an MD5 ETag, unless it and the size both show a lease
 * released by `writer`. Stores with other versions keep them in one record with the size. */
static bool version_is_doubtful(const char *version, const char *writer, bool held)
{
    char text[RELEASED_BYTES + 1], hex[2 * EVP_MAX_MD_SIZE + 1];
    uint8_t md5[EVP_MAX_MD_SIZE];
    unsigned n = 0;
    const char *quote = strchr(version, '"');
    if (!quote || strspn(quote + 1, "0123456789abcdef") != MD5_HEX)
        return false;
    snprintf(text, sizeof(text), RELEASED_PREFIX "%s\n", writer);
    if (held || !EVP_Digest(text, strlen(text), md5, &n, EVP_md5(), NULL))
        return true;
    zc_hex(hex, md5, n);
    return strncmp(quote + 1, hex, MD5_HEX) != 0;
}

struct lease_object lease_object_interpret(const struct zc_result *result, const char *mark)
{
    const char *writer = result->mark ? result->mark : "";
    int64_t written_ns = result->attr.mtime_ns;
    bool held = result->attr.size != RELEASED_BYTES;
    return (struct lease_object){
        .version = lease_object_version(result),
        .held = held,
        .ours = zc_mark_same_writer(mark, writer),
        .last_write = strcmp(mark, writer) == 0,
        .age_ns = written_ns ? zc_wall_ns() + result->clock_lead_ns - written_ns : 0,
        .doubtful = version_is_doubtful(lease_object_version(result), writer, held)};
}

void lease_object_host(const char *text, char host[OBJECT_HOST_BYTES])
{
    const char *line = strstr(text, HOST_PREFIX);
    const char *name = line ? line + strlen(HOST_PREFIX) : "";
    size_t n = ZC_MIN(strcspn(name, "\n"), (size_t)OBJECT_HOST_BYTES - 1);
    for (size_t i = 0; i < n; i++)
        host[i] = isascii(name[i]) && isprint((unsigned char)name[i]) ? name[i] : '?';
    host[n] = '\0';
}
