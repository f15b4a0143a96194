/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Put Block and Put Block From URL. All writers of a blob share its uncommitted blocks, so an ID is
 * random: numbered IDs would let a commit mix the bytes of two writers.
 *
 * All IDs of a blob must have one length. If another client has left blocks with another length, the
 * upload adopts it, because getting rid of those blocks would mean rewriting or deleting the blob.
 */
#include "backend/azure/internal.h"

#include "base/digest.h"
#include "base/hex.h"
#include "base/xml.h"

#include <endian.h>
#include <errno.h>
#include <stdio.h>

#define BLOCK_ID_BYTES 16 /* as in blobfuse2 */
#define BLOCK_ID_MIN 6    /* two bytes hold the part's number, and the others are random */
#define BLOCK_ID_MAX (CLOUD_PART_DIGITS_MAX / 2)
#define BLOCK_HINT_LENGTH UINT64_C(0xff)

void azure_send_file(struct cloud_write *w)
{
    zc_autobuf struct zc_buf text = {0};
    uint64_t crc;
    memcpy(&crc, w->checksum.bytes, sizeof(crc));
    crc = htole64(be64toh(crc));
    zc_base64_add(&text, &crc, sizeof(crc), false);
    w->call.headers.failed |= text.failed;
    w->call.sends_file = true;
    if (!text.failed && w->op.req->len > 0)
        http_call_header(&w->call, "x-ms-content-crc64: %s", text.p);
}

void azure_add_block_id(struct zc_buf *out, const char *hex)
{
    uint8_t id[BLOCK_ID_MAX];
    size_t n = strlen(hex) / 2;
    zc_hex_decode(hex, n, ZC_HEX_LOWER_CASE, id);
    zc_base64_add(out, id, n, false);
}

/* azure.block_hint remembers the last adopted length with the hash of its blob's name, so that only the
 * first blocks of an upload are sent twice. */
static uint64_t block_hint(const struct cloud_write *w, size_t length)
{
    return (zc_hash64(0, w->key, strlen(w->key)) & ~BLOCK_HINT_LENGTH) | length;
}

static void block_send(struct cloud_write *w, size_t id_bytes, cloud_step_fn *next)
{
    const struct zc_req *req = w->op.req;
    struct http_call *c = &w->call;
    zc_autobuf struct zc_buf id = {0};
    int n = snprintf(w->part, sizeof(w->part), "%04x", req->part & 0xffff);
    int r = cloud_random_hex(w->part + n, id_bytes - (size_t)n / 2);
    azure_add_block_id(&id, w->part);
    if (r < 0 || id.failed) {
        cloud_write_end(w, r < 0 ? r : -ENOMEM);
        return;
    }
    http_call_init(c, &w->op, HTTP_CALL_PUT);
    azure_request_object(c, w->key, NULL);
    zc_query_add(&c->url, "?blockid=", id.p);
    zc_buf_adds(&c->url, "&comp=block");
    if (w->source) { /* azure_authorize adds the source's URL */
        c->slow = true;
        http_call_header(c, "x-ms-source-range: bytes=%llu-%llu", (unsigned long long)req->off,
                         (unsigned long long)(req->off + req->len - 1));
        if (req->version)
            http_call_header(c, "x-ms-source-if-match: \"%s\"", req->version);
    } else {
        azure_send_file(w);
    }
    cloud_write_send(w, cloud_check_status, next);
}

/* ---- the length of IDs ---- */

struct block_lengths {
    size_t committed, uncommitted;
    bool is_list;
};

static int block_list_element(void *user, const char *path, const char *text)
{
    struct block_lengths *found = user;
    size_t length = strcspn(text, "=") * 3 / 4;
    if (strcmp(path, "BlockList/CommittedBlocks/Block/Name") == 0)
        found->committed = length;
    else if (strcmp(path, "BlockList/UncommittedBlocks/Block/Name") == 0)
        found->uncommitted = length;
    found->is_list |= strcmp(path, "BlockList") == 0;
    return 0;
}

int azure_parse_block_length(const char *p, size_t n)
{
    struct block_lengths found = {0};
    int r = zc_xml_read(p, n, block_list_element, &found);
    size_t length = found.uncommitted ? found.uncommitted : found.committed;
    if (r == -ENOMEM)
        return r;
    return r < 0 || !found.is_list || length > BLOCK_ID_MAX ? -EBADMSG : (int)length;
}

/* Another client has changed the blocks again, so the next attempt starts over. */
static void block_sent_again(struct cloud_write *w, int err)
{
    cloud_upload_part_end(w, err == -EILSEQ ? -EAGAIN : err);
}

static void block_list_received(struct cloud_write *w, int err)
{
    int length = err == 0 ? azure_parse_block_length(w->call.body.p, w->call.body.len) : err;
    if (length == 0 || length == -ENOENT) /* the other blocks have gone meanwhile */
        length = BLOCK_ID_BYTES;
    if (length > 0 && length < BLOCK_ID_MIN)
        length =
            zc_error_set(&w->call.message, -EACCES,
                         "another client has left blocks whose IDs are too short to be unique: "
                         "delete the blob, or use another name");
    if (length < 0) {
        cloud_write_end(w, length);
        return;
    }
    atomic_store(&azure_of(w->op.store)->block_hint, block_hint(w, (size_t)length));
    block_send(w, (size_t)length, block_sent_again);
}

static void block_sent(struct cloud_write *w, int err)
{
    if (err != -EILSEQ) {
        cloud_upload_part_end(w, err);
        return;
    }
    http_call_init(&w->call, &w->op, HTTP_CALL_OTHER);
    azure_request_object(&w->call, w->key, NULL);
    zc_buf_adds(&w->call.url, "?blocklisttype=all&comp=blocklist");
    cloud_write_send(w, cloud_check_status, block_list_received);
}

void azure_put_block(struct cloud_write *w)
{
    uint64_t hint = atomic_load(&azure_of(w->op.store)->block_hint);
    size_t hinted = (size_t)(hint & BLOCK_HINT_LENGTH);
    if (w->op.req->len > 0) {
        block_send(w, hinted && hint == block_hint(w, hinted) ? hinted : BLOCK_ID_BYTES,
                   block_sent);
        return;
    }
    strcpy(w->part, AZURE_EMPTY_PART);
    cloud_upload_part_end(w, 0);
}
