/* SPDX-License-Identifier: Apache-2.0 */
/* WebHDFS operations on file data: OPEN, block locations and GETFILECHECKSUM. */
#include "gateway/webhdfs/webhdfs.h"

#include "base/crc.h"
#include "base/hex.h"
#include "fs/vfs/identify.h"

#include <endian.h>
#include <errno.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <string.h>
#include <strings.h>

/* OPEN. A read beyond the end of the file returns no bytes, like read(2). After an error, Hadoop's
 * client would refuse all further reads, even at valid offsets. */
int webhdfs_read(struct gateway_req *r)
{
    struct zc_stored of;
    struct zc_node node;
    uint64_t off, len;
    if (webhdfs_number(r, "offset", 0, &off) < 0 ||
        webhdfs_number(r, "length", UINT64_MAX, &len) < 0)
        return -EINVAL;
    int e = webhdfs_find(r, R_OK, &node);
    if (e == 0)
        e = webhdfs_revalidate(r);
    if (e == 1)
        e = webhdfs_find(r, R_OK, &node);
    if (e == 0)
        e = node.kind == ZC_KIND_DIR ? -EISDIR : webhdfs_read_staged(r, &node, off, len);
    if (e == 1) {
        e = webhdfs_open(r, off, &len, &of);
        if (e == 0 && len)
            e = gateway_range_send(r, 200, off, len);
        else if (e == 0)
            zc_server_text(r->q, 200, "");
    }
    if (e == 0)
        zc_server_header(r->q, "Content-Type", "application/octet-stream");
    return e;
}

/* ---- block locations ---- */

typedef char read_hosts[ZC_GATEWAY_HOSTS][ZC_GATEWAY_HOST_BYTES];

/* Returns the length of a location. Schedulers take the hosts of a location for replicas, so it
 * must not span pieces. File statuses and checksums use HDFS_BLOCK regardless, for DistCp. */
static uint64_t read_location_size(const struct gateway_req *r)
{
    return r->g->cfg.piece_size ? r->g->cfg.piece_size : HDFS_BLOCK;
}

/* Finds a block's hosts without opening the file, which would start prefetch: a query planner asks
 * about many files that it never reads. */
static unsigned read_hosts_of(struct gateway_req *r, uint64_t off, read_hosts hosts)
{
    const struct zc_gateway_config *cfg = &r->g->cfg;
    struct zc_vfs_identity file;
    if (!cfg->hosts) {
        strcpy(hosts[0], "localhost");
        return 1;
    }
    if (zc_vfs_identify(cfg->vfs, r->node, &file) < 0) /* Only this node has a staged file. */
        return cfg->hosts(cfg->user, NULL, off, true, hosts);
    return cfg->hosts(cfg->user, &file.id, off, file.cached, hosts);
}

/* Appends a BlockLocation object. */
static void read_block(struct gateway_req *r, struct zc_buf *b, uint64_t off, uint64_t len)
{
    static const char *const members[] = {"hosts", "names", "topologyPaths"};
    read_hosts hosts;
    unsigned n = read_hosts_of(r, off, hosts);
    zc_buf_addf(b, "{\"offset\":%" PRIu64 ",\"length\":%" PRIu64 ",\"corrupt\":false", off, len);
    for (size_t m = 0; m < ZC_ARRAY_SIZE(members); m++) {
        zc_buf_addf(b, ",\"%s\":[", members[m]);
        for (unsigned i = 0; i < n; i++) {
            zc_autobuf struct zc_buf one = {0};
            zc_buf_addf(&one, "%s%s", m == 2 ? "/default-rack/" : "", hosts[i]);
            zc_buf_adds(b, i ? "," : "");
            webhdfs_json_text(b, one.failed ? "" : one.p);
        }
        zc_buf_addc(b, ']');
    }
    zc_buf_adds(b, ",\"cachedHosts\":[],\"storageIds\":[],\"storageTypes\":[]}");
}

/* Appends a LocatedBlock object, the format of a NameNode's own protocol. Clients use only the
 * hosts, but fail if the other members are missing. */
static void read_located(struct gateway_req *r, struct zc_buf *b, uint64_t off, uint64_t len)
{
    read_hosts hosts;
    unsigned n = read_hosts_of(r, off, hosts);
    zc_buf_addf(b,
                "{\"block\":{\"blockPoolId\":\"zcache\",\"blockId\":%" PRIu64
                ",\"generationStamp\":1,\"numBytes\":%" PRIu64 "},\"startOffset\":%" PRIu64
                ",\"isCorrupt\":false,\"blockToken\":{\"urlString\":\"AAAAAA\"},"
                "\"cachedLocations\":[],\"storageTypes\":[",
                off / read_location_size(r), len, off);
    for (unsigned i = 0; i < n; i++)
        zc_buf_adds(b, i ? ",\"DISK\"" : "\"DISK\"");
    zc_buf_adds(b, "],\"locations\":[");
    for (unsigned i = 0; i < n; i++) {
        zc_buf_adds(b, i ? ",{\"ipAddr\":" : "{\"ipAddr\":");
        webhdfs_json_text(b, hosts[i]);
        zc_buf_adds(b, ",\"hostName\":");
        webhdfs_json_text(b, hosts[i]);
        zc_buf_adds(b, ",\"storageID\":\"\",\"xferPort\":9866,\"infoPort\":9864,\"ipcPort\":9867,"
                       "\"networkLocation\":\"/default-rack\",\"adminState\":\"NORMAL\"}");
    }
    zc_buf_adds(b, "]}");
}

/* GET_BLOCK_LOCATIONS and GETFILEBLOCKLOCATIONS. Hadoop before 3.4 knows only the former. */
int webhdfs_locations(struct gateway_req *r)
{
    bool old = strcasecmp(gateway_target_get(&r->target, "op"), "GET_BLOCK_LOCATIONS") == 0;
    struct zc_node node;
    struct zc_buf b = {0};
    uint64_t off, len;
    if (webhdfs_number(r, "offset", 0, &off) < 0 ||
        webhdfs_number(r, "length", UINT64_MAX, &len) < 0)
        return -EINVAL;
    int e = webhdfs_find(r, R_OK, &node);
    if (e < 0)
        return e;
    uint64_t size = node.kind == ZC_KIND_DIR ? 0 : node.size,
             end = off < size ? off + ZC_MIN(len, size - off) : 0;
    const char *between = "";
    if (old)
        zc_buf_addf(&b,
                    "{\"LocatedBlocks\":{\"fileLength\":%" PRIu64
                    ",\"isUnderConstruction\":false,\"isLastBlockComplete\":true,"
                    "\"lastLocatedBlock\":null,\"locatedBlocks\":[",
                    size);
    else
        zc_buf_adds(&b, "{\"BlockLocations\":{\"BlockLocation\":[");
    uint64_t step = read_location_size(r);
    for (uint64_t at = off - off % step; at < end && !b.failed; at += step, between = ",") {
        zc_buf_adds(&b, between);
        (old ? read_located : read_block)(r, &b, at, ZC_MIN(step, size - at));
    }
    zc_buf_adds(&b, "]}}");
    return webhdfs_respond_text(r, &b);
}

/* ---- the checksum ---- */

/*
 * HDFS computes a CRC32C of every 512 bytes, and an MD5 of the CRCs of each block. The file
 * checksum is the MD5 of the block MD5s, padded with zeros to 32, 64, 128, ... bytes. DistCp
 * compares these checksums, so it can verify a copy to an HDFS with the same block size.
 */
#define SUM_CHUNK 512
#define SUM_PIECE (1U << 20)
#define SUM_AHEAD (64 * ZC_MIB)
#define SUM_MD5 16
#define SUM_BLOCK_SUMS (HDFS_BLOCK / SUM_CHUNK)

struct read_sum {
    EVP_MD_CTX *file, *block;
    char *piece;
    uint32_t crcs[SUM_PIECE / SUM_CHUNK];
};

static int sum_fill(struct gateway_req *r, char *to, uint64_t off, size_t len)
{
    for (size_t have = 0; have < len;) {
        int e = gateway_fetch_range(r->o, off + have, len - have);
        ssize_t n = e < 0 ? e : zc_object_read(r->o, to + have, off + have, len - have);
        if (n == -EAGAIN)
            continue;
        if (n <= 0)
            return n < 0 ? (int)n : -EIO;
        have += (size_t)n;
    }
    return 0;
}

/* Adds the CRCs of the bytes in s->piece to the current block's MD5. */
static bool sum_piece(struct read_sum *s, size_t len)
{
    size_t n = 0;
    for (size_t at = 0; at < len; at += SUM_CHUNK) {
        size_t chunk = ZC_MIN(len - at, (size_t)SUM_CHUNK);
        s->crcs[n++] = htobe32((uint32_t)zc_crc(ZC_CRC32C, 0, s->piece + at, chunk));
    }
    return EVP_DigestUpdate(s->block, s->crcs, n * sizeof(s->crcs[0]));
}

static bool sum_block_ends(struct read_sum *s)
{
    unsigned char md[EVP_MAX_MD_SIZE];
    return EVP_DigestFinal_ex(s->block, md, NULL) && EVP_DigestUpdate(s->file, md, SUM_MD5) &&
           EVP_DigestInit_ex(s->block, EVP_md5(), NULL);
}

static int sum_file(struct gateway_req *r, struct read_sum *s, uint64_t size)
{
    for (uint64_t at = 0; at < size; at += SUM_PIECE) {
        size_t len = (size_t)ZC_MIN((uint64_t)SUM_PIECE, size - at);
        if (at % SUM_AHEAD == 0)
            zc_object_prefetch(r->o, at, ZC_MIN(2 * SUM_AHEAD, size - at), ZC_PRIO_AHEAD);
        int e = sum_fill(r, s->piece, at, len);
        if (e < 0)
            return e;
        bool last = at + len == size || (at + len) % HDFS_BLOCK == 0;
        if (!sum_piece(s, len) || (last && !sum_block_ends(s)))
            return -EIO;
    }
    return 0;
}

/* Adds the zero padding that HDFS's buffer has after the block MD5s. */
static bool sum_pad(struct read_sum *s, uint64_t size)
{
    static const char zeros[SUM_MD5];
    uint64_t blocks = (size + HDFS_BLOCK - 1) / HDFS_BLOCK, room = 2;
    while (room < blocks)
        room *= 2;
    for (; blocks < room; blocks++)
        if (!EVP_DigestUpdate(s->file, zeros, sizeof(zeros)))
            return false;
    return true;
}

/* Responds in HDFS's format, in which an empty file has a different algorithm name. */
static void sum_answer(struct gateway_req *r, uint64_t size, const unsigned char md5[SUM_MD5])
{
    char hex[2 * SUM_MD5 + 1];
    uint64_t sums = size > HDFS_BLOCK ? SUM_BLOCK_SUMS : 0;
    unsigned chunk = size ? SUM_CHUNK : 0;
    zc_hex(hex, md5, SUM_MD5);
    json_t *algorithm =
        json_sprintf("MD5-of-%" PRIu64 "MD5-of-%uCRC32%s", sums, chunk, size ? "C" : "");
    json_t *bytes = json_sprintf("%08x%016" PRIx64 "%s", chunk, sums, hex);
    webhdfs_respond(r, json_pack("{s:{s:o s:o s:i}}", "FileChecksum", "algorithm", algorithm,
                                 "bytes", bytes, "length", 28));
}

int webhdfs_checksum(struct gateway_req *r)
{
    struct zc_stored of;
    unsigned char md5[EVP_MAX_MD_SIZE];
    uint64_t none = 0;
    int e = webhdfs_open(r, 0, &none, &of);
    if (e < 0)
        return e;
    struct read_sum *s = calloc(1, sizeof(*s));
    if (!s)
        return -ENOMEM;
    s->piece = malloc(SUM_PIECE);
    s->file = EVP_MD_CTX_new();
    s->block = EVP_MD_CTX_new();
    bool good = s->piece && s->file && s->block && EVP_DigestInit_ex(s->file, EVP_md5(), NULL) &&
                EVP_DigestInit_ex(s->block, EVP_md5(), NULL);
    e = good ? sum_file(r, s, of.size) : -ENOMEM;
    if (e == 0 && (!sum_pad(s, of.size) || !EVP_DigestFinal_ex(s->file, md5, NULL)))
        e = -EIO;
    EVP_MD_CTX_free(s->file);
    EVP_MD_CTX_free(s->block);
    free(s->piece);
    free(s);
    if (e == 0)
        sum_answer(r, of.size, md5);
    return e;
}
