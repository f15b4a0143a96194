/* SPDX-License-Identifier: Apache-2.0 */
/* See wire.h. */
#include "cluster/peer/wire.h"

#include "base/units.h"

#include <endian.h>
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <strings.h>

#define HELD_KEY 16 /* hex digits */

/* ------------------------------------------------------------------ numbers */

static int wire_number(const char *s, size_t n, uint64_t *out)
{
    return n > 19 || zc_parse_uintn(s, n, 0, INT64_MAX, out) < 0 ? -EINVAL : 0;
}

/* Exactly 32 hex digits. */
static int wire_hex(const char *s, size_t n, struct zc_digest *out)
{
    char text[ZC_DIGEST_HEX + 1];
    if (n != ZC_DIGEST_HEX)
        return -EINVAL;
    memcpy(text, s, n);
    text[n] = 0;
    return zc_digest_parse(text, out);
}

/* ------------------------------------------------------------------ questions */

enum param_kind { PARAM_TEXT, PARAM_NUMBER, PARAM_FLAG, PARAM_REACH, PARAM_PRIO, PARAM_NODE };

#define FIELD(name) offsetof(struct peer_request, name), sizeof(((struct peer_request *)0)->name)
#define PARAMS_NEEDED 0x3fU /* the first six */
static const struct param {
    const char *name;
    enum param_kind kind;
    size_t offset, size;
} params[] = {
    {"source", PARAM_TEXT, FIELD(source)},
    {"path", PARAM_TEXT, FIELD(path)},
    {"version", PARAM_TEXT, FIELD(version)},
    {"size", PARAM_NUMBER, FIELD(size)},
    {"off", PARAM_NUMBER, FIELD(off)},
    {"len", PARAM_NUMBER, FIELD(len)},
    {"direct", PARAM_FLAG, FIELD(direct)},
    {"exact", PARAM_FLAG, FIELD(exact)},
    {"take", PARAM_FLAG, FIELD(take)},
    {"full", PARAM_FLAG, FIELD(full)},
    {"pull", PARAM_FLAG, FIELD(pull)},
    {"doubt", PARAM_FLAG, FIELD(doubt)},
    {"yield", PARAM_FLAG, FIELD(yields)},
    {"keep", PARAM_FLAG, FIELD(keep)},
    {"fits", PARAM_FLAG, FIELD(fits)},
    {"reach", PARAM_REACH},
    {"prio", PARAM_PRIO},
    {"node", PARAM_NODE},
    {"principal", PARAM_NUMBER, FIELD(principal)},
    {"lacks", PARAM_NUMBER, FIELD(lacks)},
};

static const char *const reaches[] = {
    [ZC_REACH_PRESENT] = "held", [ZC_REACH_IN_FLIGHT] = "coming", [ZC_REACH_OWNER] = "owner"};
static const char *const states[] = {[PEER_STATE_HIT] = "hit", [PEER_STATE_FILLING] = "filling"};

/* The place of the text among the words, or -EINVAL. */
static int wire_word(const char *const *words, size_t count, const char *s, size_t n)
{
    for (size_t i = 0; i < count; i++) {
        if (words[i] && strlen(words[i]) == n && memcmp(words[i], s, n) == 0)
            return (int)i;
    }
    return -EINVAL;
}

static int request_param(struct peer_request *r, const struct param *p, const char *value, size_t n)
{
    char *field = (char *)r + p->offset;
    struct zc_digest id = {0};
    uint64_t number = 0;
    int e;
    switch (p->kind) {
    case PARAM_TEXT:
        if (n >= p->size || memchr(value, 0, n))
            return -EINVAL;
        *(char *)mempcpy(field, value, n) = '\0';
        return 0;
    case PARAM_NUMBER:
        return wire_number(value, n, (uint64_t *)(void *)field);
    case PARAM_FLAG:
        *(bool *)field = n == 1 && *value == '1';
        return n == 1 && (*value == '0' || *value == '1') ? 0 : -EINVAL;
    case PARAM_REACH:
        e = wire_word(reaches, ZC_ARRAY_SIZE(reaches), value, n);
        r->reach = e < 0 ? r->reach : (enum zc_reach)e;
        return ZC_MIN(e, 0);
    case PARAM_PRIO:
        if (wire_number(value, n, &number) < 0 || number >= ZC_PRIO_N)
            return -EINVAL;
        r->prio = (enum zc_prio)number;
        return 0;
    default:
        r->has_node = wire_hex(value, n, &id) == 0;
        zc_digest_store(r->node, id);
        return r->has_node ? 0 : -EINVAL;
    }
}

int peer_request_set(struct peer_request *r, const char *key, const char *value, size_t n)
{
    for (unsigned i = 0; i < ZC_ARRAY_SIZE(params); i++) {
        if (strcmp(key, params[i].name) != 0)
            continue;
        if (r->seen & 1U << i)
            return -EINVAL;
        r->seen |= 1U << i;
        return request_param(r, &params[i], value, n);
    }
    return 0;
}

/* As names of a listing are: backends take no others. */
static bool request_path_ok(const char *path)
{
    for (const char *p = path;; p++) {
        size_t n = strcspn(p, "/");
        if (n == 0 || n > NAME_MAX || (n == 1 && *p == '.') || (n == 2 && memcmp(p, "..", 2) == 0))
            return false;
        p += n;
        if (!*p)
            return true;
    }
}

int peer_request_check(const struct peer_request *r)
{
    if ((r->seen & PARAMS_NEEDED) != PARAMS_NEEDED || !r->source[0] || !request_path_ok(r->path))
        return -EINVAL;
    return r->len > 0 && r->off < r->size && r->len <= r->size - r->off ? 0 : -EINVAL;
}

static void request_escape(struct zc_buf *b, const char *s)
{
    zc_buf_add_urlenc(b, s, strlen(s), true);
}

void peer_request_target(const struct peer_request *r, struct zc_buf *b)
{
    zc_buf_adds(b, PEER_TARGET "?source=");
    request_escape(b, r->source);
    zc_buf_adds(b, "&path=");
    request_escape(b, r->path);
    zc_buf_adds(b, "&version=");
    request_escape(b, r->version);
    zc_buf_addf(b, "&size=%llu&off=%llu&len=%llu&prio=%d", (unsigned long long)r->size,
                (unsigned long long)r->off, (unsigned long long)r->len, (int)r->prio);
    if (r->reach != ZC_REACH_STORE)
        zc_buf_addf(b, "&reach=%s", reaches[r->reach]);
    for (const struct param *p = params; p < params + ZC_ARRAY_SIZE(params); p++) {
        if (p->kind == PARAM_FLAG && *((const char *)r + p->offset))
            zc_buf_addf(b, "&%s=1", p->name);
    }
    if (r->principal)
        zc_buf_addf(b, "&principal=%llu", (unsigned long long)r->principal);
    if (r->lacks)
        zc_buf_addf(b, "&lacks=%llu", (unsigned long long)r->lacks);
    if (r->has_node) {
        char hex[ZC_DIGEST_HEX + 1];
        zc_digest_hex(hex, zc_digest_load(r->node));
        zc_buf_addf(b, "&node=%s", hex);
    }
}

/* ------------------------------------------------------------------ answers */

static bool answer_is(const char *line, size_t n, const char *name, const char **v, size_t *vn)
{
    size_t k = strlen(name);
    if (n <= k || line[k] != ':' || strncasecmp(line, name, k) != 0)
        return false;
    *v = line + k + 1;
    *vn = n - k - 1;
    while (*vn && (**v == ' ' || **v == '\t')) {
        (*v)++;
        (*vn)--;
    }
    while (*vn && ((*v)[*vn - 1] == ' ' || (*v)[*vn - 1] == '\t'))
        (*vn)--;
    return true;
}

/* Digests, one space between two. Returns how many, or -EINVAL. */
static int answer_digests(const char *v, size_t n, struct zc_digest *out, unsigned max)
{
    size_t count = (n + 1) / (ZC_DIGEST_HEX + 1);
    if (count > max || (n + 1) % (ZC_DIGEST_HEX + 1) != 0)
        return -EINVAL;
    for (size_t i = 0; i < count; i++, v += ZC_DIGEST_HEX + 1) {
        if (wire_hex(v, ZC_DIGEST_HEX, &out[i]) < 0 || (i > 0 && v[-1] != ' '))
            return -EINVAL;
    }
    return (int)count;
}

/* "bytes 0-99/1000" */
static int answer_range(struct peer_answer *a, const char *v, size_t n)
{
    const char *dash = memchr(v, '-', n), *slash = memchr(v, '/', n);
    uint64_t first, last, size;
    if (n < 6 || memcmp(v, "bytes ", 6) != 0 || !dash || !slash || slash < dash)
        return -EINVAL;
    if (wire_number(v + 6, (size_t)(dash - v - 6), &first) < 0 ||
        wire_number(dash + 1, (size_t)(slash - dash - 1), &last) < 0 ||
        wire_number(slash + 1, (size_t)(v + n - slash - 1), &size) < 0)
        return -EINVAL;
    if (last < first || last >= size)
        return -EINVAL;
    a->off = first;
    a->len = last - first + 1;
    a->has_range = true;
    return 0;
}

/* A key: 16 hex digits. */
static int answer_key(const char *v, uint64_t *out)
{
    *out = 0;
    for (unsigned i = 0; i < HELD_KEY; i++) {
        static const char digits[] = "0123456789abcdef";
        const char *digit = memchr(digits, v[i], 16);
        if (!digit)
            return -EINVAL;
        *out = *out << 4 | (uint64_t)(digit - digits);
    }
    return 0;
}

/* Nodes, each followed by keys. More than there is space for are passed over. */
static int answer_held(struct peer_answer *a, const char *v, size_t n)
{
    struct zc_digest node = {0};
    bool named = false;
    while (n) {
        const char *end = memchr(v, ' ', n);
        size_t len = end ? (size_t)(end - v) : n;
        struct peer_held held;
        if (len == ZC_DIGEST_HEX && wire_hex(v, len, &node) == 0) {
            named = true;
        } else if (len == HELD_KEY && named && answer_key(v, &held.key) == 0) {
            zc_digest_store(held.node, node);
            if (a->n_told < PEER_HOLDERS_PER_RESPONSE)
                a->told[a->n_told++] = held;
        } else {
            return -EINVAL;
        }
        v += len + (end != NULL);
        n -= len + (end != NULL);
    }
    return 0;
}

void peer_held_text(const struct peer_held *held, unsigned n, struct zc_buf *b)
{
    for (unsigned i = 0; i < n; i++) {
        if (i == 0 || memcmp(held[i].node, held[i - 1].node, ZC_NODE_ID) != 0) {
            char hex[ZC_DIGEST_HEX + 1];
            zc_digest_hex(hex, zc_digest_load(held[i].node));
            zc_buf_addf(b, i ? " %s" : "%s", hex);
        }
        zc_buf_addf(b, " %016llx", (unsigned long long)held[i].key);
    }
}

int peer_answer_line(struct peer_answer *a, const char *line, size_t n)
{
    const char *v;
    size_t vn;
    int r = 0;
    if (answer_is(line, n, "Zcache-State", &v, &vn)) {
        r = wire_word(states, ZC_ARRAY_SIZE(states), v, vn);
        a->state = r < 0 ? a->state : (enum peer_state)r;
    } else if (answer_is(line, n, "Zcache-Object", &v, &vn)) {
        r = wire_hex(v, vn, &a->object);
        a->has_object = r == 0;
    } else if (answer_is(line, n, "Content-Range", &v, &vn)) {
        r = answer_range(a, v, vn);
    } else if (answer_is(line, n, "Zcache-Grid", &v, &vn)) {
        r = wire_number(v, vn, &a->grid);
    } else if (answer_is(line, n, "Zcache-Intake", &v, &vn)) {
        r = wire_number(v, vn, &a->intake);
    } else if (answer_is(line, n, "Zcache-Readers", &v, &vn)) {
        a->has_other_readers = true;
    } else if (answer_is(line, n, "Zcache-Sums", &v, &vn)) {
        r = answer_digests(v, vn, a->sums, PEER_PIECES_MAX);
        a->n_sums = r > 0 ? (unsigned)r : 0;
    } else if (answer_is(line, n, "Zcache-Again", &v, &vn)) {
        uint64_t ms;
        r = wire_number(v, vn, &ms);
        a->again_ms = r == 0 ? (unsigned)ZC_MIN(ms, (uint64_t)PEER_AGAIN_MS) : 0;
    } else if (answer_is(line, n, "Zcache-Refer", &v, &vn)) {
        struct zc_digest ids[PEER_REFERS];
        r = answer_digests(v, vn, ids, PEER_REFERS);
        for (a->n_refers = 0; (int)a->n_refers < r; a->n_refers++)
            zc_digest_store(a->refers[a->n_refers], ids[a->n_refers]);
    } else if (answer_is(line, n, "Zcache-Holders", &v, &vn)) {
        r = answer_held(a, v, vn);
    }
    return r < 0 ? -EBADMSG : 0;
}

uint64_t peer_pieces(uint64_t grid, uint64_t off, uint64_t len)
{
    return (off + len - 1) / grid - off / grid + 1;
}

int peer_answer_check(const struct peer_answer *a, struct zc_digest object, uint64_t off,
                      uint64_t len)
{
    if (!a->has_object || !zc_digest_eq(a->object, object) || !a->has_range || a->off != off ||
        a->len > len)
        return -EBADMSG;
    if (a->state == PEER_STATE_FILLING)
        return 0;
    if (a->state != PEER_STATE_HIT || a->grid == 0 || a->grid > PEER_GRID_MAX)
        return -EBADMSG;
    return peer_pieces(a->grid, a->off, a->len) == a->n_sums ? 0 : -EBADMSG;
}

/* ------------------------------------------------------------------ frames */

void peer_frame_store(uint8_t out[PEER_FRAME_HEAD], const struct peer_frame *f)
{
    const uint32_t head[] = {htole32(f->len), htole32(f->kind)};
    memcpy(out, head, sizeof(head));
    zc_digest_store(out + 8, f->sum);
}

int peer_frame_load(const uint8_t in[PEER_FRAME_HEAD], struct peer_frame *f)
{
    uint32_t head[2];
    memcpy(head, in, sizeof(head));
    uint32_t kind = le32toh(head[1]);
    f->len = le32toh(head[0]);
    f->sum = zc_digest_load(in + 8);
    if (kind > PEER_FRAME_FAILED || f->len > PEER_FRAME_MAX ||
        (f->len == 0) != (kind != PEER_FRAME_DATA))
        return -EBADMSG;
    f->kind = (enum peer_frame_kind)kind;
    return 0;
}

struct zc_digest peer_hit_checksum(struct zc_digest sum, struct zc_digest object, uint64_t off)
{
    uint8_t bytes[2 * ZC_DIGEST_BYTES];
    zc_digest_store(bytes, sum);
    zc_digest_store(bytes + ZC_DIGEST_BYTES, object);
    return zc_digest_of(off, bytes, sizeof(bytes));
}

uint64_t peer_frame_seed(struct zc_digest object, uint64_t off)
{
    return object.hi ^ off * 0x9e3779b97f4a7c15;
}
