/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bodies in frames (aws-chunked): "SIZE[;chunk-signature=HEX]", the bytes, and so on up to a frame of none,
 * behind which there may be trailers. Each signature covers the one before it.
 *
 * The frames are taken out of the file in place: what is written always lies before what is read next.
 */
#include "gate/internal.h"

#include "aws/sign.h"
#include "base/hex.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define FRAME_LINE 4096
#define FRAME_PIECE (64U << 10)
#define FRAME_TRAILERS 16
#define FRAME_SIGNATURE "chunk-signature="

struct frames {
    FILE *in;
    int fd;
    struct gate_seal *seal; /* NULL: the frames are not signed */
    EVP_MD_CTX *sum;
    uint64_t size;
    char line[FRAME_LINE];
    char piece[FRAME_PIECE];
};

/* A line without its end, which is LF alone where minio-go writes trailers. */
static int frames_line(struct frames *f)
{
    if (!fgets(f->line, sizeof(f->line), f->in))
        return -ENODATA;
    size_t n = strcspn(f->line, "\n");
    if (f->line[n] != '\n')
        return -EINVAL;
    f->line[n && f->line[n - 1] == '\r' ? n - 1 : n] = '\0';
    return 0;
}

/* Is it the signature of what was hashed? Then it is the one that the next one covers. */
static int frames_check(struct frames *f, const char *kind, bool empty, const char *signature)
{
    unsigned char md[EVP_MAX_MD_SIZE];
    unsigned n = 0;
    char hash[65], text[512], own[65];
    struct gate_seal *s = f->seal;
    if (!EVP_DigestFinal_ex(f->sum, md, &n))
        return -EIO;
    zc_hex(hash, md, n);
    int len =
        snprintf(text, sizeof(text), "AWS4-HMAC-SHA256-%s\n%s\n%s\n%s\n%s%s%s", kind, s->stamp,
                 s->scope, s->signature, empty ? s3_empty_hash : "", empty ? "\n" : "", hash);
    if (len < 0 || (size_t)len >= sizeof(text) ||
        !HMAC(EVP_sha256(), s->key, sizeof(s->key), (unsigned char *)text, (size_t)len, md, &n))
        return -EIO;
    zc_hex(own, md, n);
    if (strlen(signature) != 64 || CRYPTO_memcmp(own, signature, 64) != 0)
        return -EACCES;
    memcpy(s->signature, own, sizeof(own));
    return EVP_DigestInit_ex(f->sum, EVP_sha256(), NULL) ? 0 : -EIO;
}

static int frames_bytes(struct frames *f, uint64_t left)
{
    while (left) {
        size_t n = fread(f->piece, 1, (size_t)ZC_MIN(left, (uint64_t)sizeof(f->piece)), f->in);
        if (n == 0)
            return -ENODATA;
        if (pwrite(f->fd, f->piece, n, (off_t)f->size) != (ssize_t)n)
            return -EIO;
        if (f->seal && !EVP_DigestUpdate(f->sum, f->piece, n))
            return -EIO;
        f->size += n;
        left -= n;
    }
    return 0;
}

/* 1: the last one. */
static int frames_next(struct frames *f)
{
    char *rest, signature[65] = "";
    int r = frames_line(f);
    if (r < 0)
        return r;
    errno = 0;
    uint64_t n = strtoull(f->line, &rest, 16);
    if (errno || rest == f->line || f->line[0] == '-' || (*rest && *rest != ';'))
        return -EINVAL;
    if (f->seal && strncmp(rest + (*rest == ';'), FRAME_SIGNATURE, strlen(FRAME_SIGNATURE)) != 0)
        return -EACCES;
    if (f->seal)
        snprintf(signature, sizeof(signature), "%s", strchr(rest, '=') + 1);
    r = frames_bytes(f, n);
    if (r == 0 && f->seal)
        r = frames_check(f, "PAYLOAD", true, signature);
    if (r == 0 && n > 0) {
        r = frames_line(f);
        r = r == 0 && f->line[0] ? -EINVAL : r;
    }
    return r < 0 ? r : n == 0;
}

/* Lines "name:value" for the caller. */
static int frames_trailers(struct frames *f, struct zc_buf *out)
{
    static const char sealed[] = "x-amz-trailer-signature:";
    bool good = !f->seal;
    for (int i = 0; i < FRAME_TRAILERS; i++) {
        int r = frames_line(f);
        bool ends = good || !out->len;
        if (r == -ENODATA || (r == 0 && !f->line[0] && ends))
            return ends ? 0 : -EACCES;
        if (r < 0)
            return r;
        if (!f->line[0]) /* comes before the signature, too, as AWS's manual has it */
            continue;
        if (strncasecmp(f->line, sealed, strlen(sealed)) == 0) {
            if (f->seal && (r = frames_check(f, "TRAILER", false, f->line + strlen(sealed))) < 0)
                return r;
            good = true;
            continue;
        }
        if (!strchr(f->line, ':') || zc_buf_addf(out, "%s\n", f->line) < 0)
            return -EINVAL;
        if (f->seal && (!EVP_DigestUpdate(f->sum, f->line, strlen(f->line)) ||
                        !EVP_DigestUpdate(f->sum, "\n", 1)))
            return -EIO;
    }
    return -EINVAL;
}

int gate_frames_unpack(int fd, struct gate_seal *seal, uint64_t *size, struct zc_buf *trailers)
{
    zc_autofree struct frames *f = calloc(1, sizeof(*f));
    zc_autoclose int copy = dup(fd);
    if (!f || copy < 0 || lseek(copy, 0, SEEK_SET) != 0 || !(f->in = fdopen(copy, "r")))
        return -ENOMEM;
    zc_steal_fd(&copy); /* f->in has it */
    f->fd = fd;
    f->seal = seal;
    f->sum = EVP_MD_CTX_new();
    int r = f->sum && EVP_DigestInit_ex(f->sum, EVP_sha256(), NULL) ? 0 : -ENOMEM;
    while (r == 0)
        r = frames_next(f);
    if (r == 1)
        r = frames_trailers(f, trailers);
    if (r == 0 && ftruncate(fd, (off_t)f->size) < 0)
        r = -errno;
    *size = f->size;
    (void)fclose(f->in);
    EVP_MD_CTX_free(f->sum);
    return r;
}
