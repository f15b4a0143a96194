/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The encoding of handover state, which never changes:
 *
 *     file     "zcstate\n", offset of the names (8 bytes), number of descriptors (4 bytes),
 *              fields, names
 *     field    varint (index of its name * 4 + type), then by type:
 *                0  number: a varint, in two's complement if it is negative
 *                1  bytes:  a varint length, and the bytes
 *                2  record: a length of 5 bytes, and the fields
 *     names    NUL-terminated strings, up to the end of the file
 *
 * Fixed-size numbers are little-endian, and a varint is unsigned LEB128. Each name is stored once,
 * because a state may have millions of records.
 */
#include "base/state.h"

#include "base/buf.h"
#include "base/varint.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#define STATE_MAGIC "zcstate\n"
#define STATE_NAMES_AT 8
#define STATE_FDS_AT 16
#define STATE_HEADER 20
#define STATE_LENGTH 5 /* size of a record's length */
#define STATE_BUFFER ((size_t)ZC_MIB)
#define STATE_NAMES 2048 /* maximum number of distinct field names */

enum field_type { FIELD_NUMBER, FIELD_BYTES, FIELD_RECORD, FIELD_TYPES = 4 };

/* A decoded field. */
struct field {
    uint64_t name; /* index of its name */
    enum field_type type;
    uint64_t number;
    size_t start, end; /* file offsets of its bytes or fields */
};

struct zc_state_names {
    const char *name[STATE_NAMES];
    uint16_t slots[2 * STATE_NAMES]; /* hash table of index + 1; 0 marks a free slot */
    uint16_t n;
};

void zc_state_fail(struct zc_state *s, int err)
{
    if (!s->err)
        s->err = err;
}

/* ------------------------------------------------------------------ names */

/* Returns the slot that has the name, or the free slot where it belongs. */
static uint16_t *name_slot(struct zc_state_names *t, const char *name)
{
    size_t i = 0;
    for (const char *c = name; *c; c++)
        i = i * 31 + (unsigned char)*c;
    for (;; i++) {
        uint16_t *slot = &t->slots[i % ZC_ARRAY_SIZE(t->slots)];
        if (!*slot || strcmp(t->name[*slot - 1], name) == 0)
            return slot;
    }
}

static bool name_add(struct zc_state_names *t, uint16_t *slot, const char *name)
{
    if (t->n == STATE_NAMES)
        return false;
    t->name[t->n++] = name;
    *slot = t->n;
    return true;
}

/* ------------------------------------------------------------------ encoding */

static void write_at(struct zc_state *s, const char *p, size_t n, size_t at)
{
    while (n && !s->err) {
        ssize_t written = TEMP_FAILURE_RETRY(pwrite(s->fd, p, n, (off_t)at));
        if (written < 0) {
            zc_state_fail(s, -errno);
            return;
        }
        p += written;
        at += (size_t)written;
        n -= (size_t)written;
    }
}

static void write_flush(struct zc_state *s)
{
    write_at(s, s->p, s->len, s->flushed);
    s->flushed += s->len;
    s->len = 0;
}

/* Appends bytes. They are never split between the buffer and the file. */
static void write_bytes(struct zc_state *s, const void *p, size_t n)
{
    if (n > STATE_BUFFER - s->len)
        write_flush(s);
    if (n > STATE_BUFFER) {
        write_at(s, p, n, s->flushed);
        s->flushed += n;
    } else if (n) {
        memcpy(s->p + s->len, p, n);
        s->len += n;
    }
}

static void write_varint(struct zc_state *s, uint64_t value)
{
    uint8_t bytes[ZC_VARINT_MAX];
    write_bytes(s, bytes, zc_varint_encode(value, bytes));
}

/* Fills in a fixed-size number for which space was reserved at file offset `at`. */
static void write_fixed(struct zc_state *s, uint64_t value, size_t size, size_t at)
{
    char bytes[sizeof(value)];
    for (size_t i = 0; i < size; i++)
        bytes[i] = (char)(value >> (8 * i));
    if (at >= s->flushed)
        memcpy(s->p + (at - s->flushed), bytes, size);
    else
        write_at(s, bytes, size, at);
}

/* Starts a field. Returns false after an error. */
static bool write_field(struct zc_state *s, const char *name, enum field_type type)
{
    uint16_t *slot = name_slot(s->names, name);
    if (!*slot && !name_add(s->names, slot, name))
        zc_state_fail(s, -E2BIG);
    if (!s->err)
        write_varint(s, (uint64_t)(*slot - 1) * FIELD_TYPES + type);
    return !s->err;
}

static void write_string(struct zc_state *s, const char *name, const void *p, size_t n)
{
    if (!write_field(s, name, FIELD_BYTES))
        return;
    write_varint(s, n);
    write_bytes(s, p, n);
}

/* ------------------------------------------------------------------ decoding */

static uint64_t read_fixed(const struct zc_state *s, size_t at, size_t size)
{
    uint64_t value = 0;
    for (size_t i = 0; i < size; i++)
        value |= (uint64_t)(uint8_t)s->p[at + i] << (8 * i);
    return value;
}

/* Decodes the varint at *at and advances *at. Returns false if it does not end before `end`. */
static bool read_varint(const struct zc_state *s, size_t *at, size_t end, uint64_t *value)
{
    size_t n = *at < end ? zc_varint_decode(s->p + *at, end - *at, value) : 0;
    *at += n;
    return n > 0;
}

/* Decodes the field at `at`. Returns false if it is malformed or does not end by `end`. */
static bool read_field(const struct zc_state *s, size_t at, size_t end, struct field *f)
{
    uint64_t key, len = 0;
    if (!read_varint(s, &at, end, &key))
        return false;
    *f = (struct field){.name = key / FIELD_TYPES, .type = (enum field_type)(key % FIELD_TYPES)};
    bool valid = false;
    if (f->type == FIELD_NUMBER) {
        valid = read_varint(s, &at, end, &f->number);
    } else if (f->type == FIELD_BYTES) {
        valid = read_varint(s, &at, end, &len);
    } else if (f->type == FIELD_RECORD && end - at >= STATE_LENGTH) {
        len = read_fixed(s, at, STATE_LENGTH);
        at += STATE_LENGTH;
        valid = true;
    }
    f->start = at;
    f->end = at + len;
    return valid && len <= end - at;
}

/* Searches the file offsets [at, end) for a field, which must have this type. */
static bool read_search(struct zc_state *s, const char *name, enum field_type type, size_t at,
                        size_t end, struct field *f)
{
    uint16_t slot = s->err || at >= end ? 0 : *name_slot(s->names, name);
    for (; slot && at < end; at = f->end) {
        if (!read_field(s, at, end, f) || (f->name == slot - 1U && f->type != type)) {
            zc_state_fail(s, -EBADMSG);
            return false;
        }
        if (f->name == slot - 1U)
            return true;
    }
    return false;
}

/* Finds a field of the open record. The search starts after the field that was found last, because
   fields are usually loaded in the order in which they were saved. */
static bool read_find(struct zc_state *s, const char *name, enum field_type type, struct field *f)
{
    struct zc_state_level *l = &s->levels[s->depth];
    if (!read_search(s, name, type, l->next, l->end, f) &&
        !read_search(s, name, type, l->start, l->next, f))
        return false;
    l->next = f->end;
    return true;
}

/* Finds a string that has no NUL and fewer than `size` bytes. */
static bool read_string(struct zc_state *s, const char *name, size_t size, struct field *f)
{
    if (!read_find(s, name, FIELD_BYTES, f))
        return false;
    size_t len = f->end - f->start;
    if (len >= size || memchr(s->p + f->start, 0, len))
        zc_state_fail(s, -EBADMSG);
    return !s->err;
}

static int read_header(struct zc_state *s)
{
    uint64_t names = read_fixed(s, STATE_NAMES_AT, sizeof(uint64_t));
    if (memcmp(s->p, STATE_MAGIC, strlen(STATE_MAGIC)) != 0 || names < STATE_HEADER ||
        names > s->len || (names < s->len && s->p[s->len - 1]))
        return -EBADMSG;
    for (size_t at = names; at < s->len; at += strlen(s->p + at) + 1) {
        uint16_t *slot = name_slot(s->names, s->p + at);
        if (*slot || !name_add(s->names, slot, s->p + at))
            return -EBADMSG;
    }
    s->fds_used = (uint32_t)read_fixed(s, STATE_FDS_AT, sizeof(uint32_t));
    s->levels[0] = (struct zc_state_level){STATE_HEADER, names, STATE_HEADER};
    return 0;
}

/* ------------------------------------------------------------------ whole states */

int zc_state_save(struct zc_state *s)
{
    static const char header[STATE_HEADER] = STATE_MAGIC;
    *s = (struct zc_state){.names = calloc(1, sizeof(*s->names))};
    if (!s->names)
        return -ENOMEM;
    s->p = malloc(STATE_BUFFER);
    s->fd = memfd_create("zcache-state", MFD_CLOEXEC);
    if (s->fd < 0 || !s->p) {
        int r = s->fd < 0 ? -errno : -ENOMEM;
        zc_state_end(s);
        return r;
    }
    write_bytes(s, header, sizeof(header));
    return 0;
}

int *zc_state_fds(struct zc_state *s, uint32_t *n)
{
    *n = s->n_fds;
    return zc_steal_ptr(&s->fds);
}

int zc_state_saved(struct zc_state *s)
{
    write_fixed(s, s->flushed + s->len, sizeof(uint64_t), STATE_NAMES_AT);
    write_fixed(s, s->n_fds, sizeof(uint32_t), STATE_FDS_AT);
    for (size_t i = 0; i < s->names->n; i++)
        write_bytes(s, s->names->name[i], strlen(s->names->name[i]) + 1);
    write_flush(s);
    int r = s->err ? s->err : zc_steal_fd(&s->fd);
    zc_state_end(s);
    return r;
}

int zc_state_load(struct zc_state *s, int fd)
{
    struct stat st;
    *s = (struct zc_state){.loads = true, .fd = -1};
    if (fstat(fd, &st) < 0)
        return s->err = -errno;
    if (st.st_size < STATE_HEADER)
        return s->err = -EBADMSG;
    s->names = calloc(1, sizeof(*s->names));
    void *p = s->names ? mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0) : MAP_FAILED;
    if (p == MAP_FAILED) {
        s->err = -errno;
    } else {
        s->p = p;
        s->len = (size_t)st.st_size;
        s->err = read_header(s);
    }
    if (s->err)
        zc_state_end(s);
    return s->err;
}

uint32_t zc_state_fd_count(const struct zc_state *s)
{
    return s->fds_used;
}

void zc_state_bring(struct zc_state *s, int *take, uint32_t n)
{
    s->fds = take;
    s->n_fds = n;
}

void zc_state_end(struct zc_state *s)
{
    if (!s->names)
        return;
    if (s->loads && s->p)
        munmap(s->p, s->len);
    else
        free(s->p);
    if (s->fd >= 0)
        close(s->fd);
    for (uint32_t i = 0; i < s->n_fds && s->loads; i++) {
        if (s->fds[i] >= 0)
            close(s->fds[i]);
    }
    free(s->fds);
    free(s->names);
    *s = (struct zc_state){.loads = s->loads, .err = s->err, .fd = -1};
}

/* ------------------------------------------------------------------ records */

static bool record_push(struct zc_state *s, size_t start, size_t end)
{
    if (s->depth + 1 == ZC_STATE_DEPTH) {
        zc_state_fail(s, -E2BIG);
        return false;
    }
    s->levels[++s->depth] = (struct zc_state_level){start, end, start};
    return true;
}

bool zc_state_enter(struct zc_state *s, const char *name)
{
    static const char length[STATE_LENGTH];
    struct field f;
    if (s->loads)
        return read_find(s, name, FIELD_RECORD, &f) && record_push(s, f.start, f.end);
    if (!write_field(s, name, FIELD_RECORD))
        return false;
    write_bytes(s, length, sizeof(length));
    return record_push(s, s->flushed + s->len, 0);
}

bool zc_state_require(struct zc_state *s, const char *name)
{
    if (zc_state_enter(s, name))
        return true;
    zc_state_fail(s, -EBADMSG);
    return false;
}

bool zc_state_next(struct zc_state *s, const char *name, size_t *at)
{
    const struct zc_state_level *l = &s->levels[s->depth];
    struct field f;
    if (!s->loads || !read_search(s, name, FIELD_RECORD, ZC_MAX(*at, l->start), l->end, &f))
        return false;
    *at = f.end;
    return record_push(s, f.start, f.end);
}

size_t zc_state_count(struct zc_state *s, const char *name)
{
    size_t n = 0;
    for (size_t at = 0; zc_state_next(s, name, &at); zc_state_leave(s))
        n++;
    return n;
}

void zc_state_leave(struct zc_state *s)
{
    size_t start = s->levels[s->depth--].start;
    if (!s->loads)
        write_fixed(s, s->flushed + s->len - start, STATE_LENGTH, start - STATE_LENGTH);
}

/* ------------------------------------------------------------------ numbers */

bool zc_state_number(struct zc_state *s, const char *name, uint64_t *value)
{
    struct field f;
    if (!s->loads && write_field(s, name, FIELD_NUMBER))
        write_varint(s, *value);
    if (!s->loads || !read_find(s, name, FIELD_NUMBER, &f))
        return false;
    *value = f.number;
    return true;
}

/* Reads a variable atomically, because other threads may be updating it. */
static uint64_t integer_get(const void *p, size_t size)
{
    switch (size) {
    case sizeof(uint8_t):
        return __atomic_load_n((const uint8_t *)p, __ATOMIC_SEQ_CST);
    case sizeof(uint16_t):
        return __atomic_load_n((const uint16_t *)p, __ATOMIC_SEQ_CST);
    case sizeof(uint32_t):
        return __atomic_load_n((const uint32_t *)p, __ATOMIC_SEQ_CST);
    default:
        return __atomic_load_n((const uint64_t *)p, __ATOMIC_SEQ_CST);
    }
}

static void integer_set(void *p, size_t size, uint64_t value)
{
    switch (size) {
    case sizeof(uint8_t):
        __atomic_store_n((uint8_t *)p, (uint8_t)value, __ATOMIC_RELEASE);
        break;
    case sizeof(uint16_t):
        __atomic_store_n((uint16_t *)p, (uint16_t)value, __ATOMIC_RELEASE);
        break;
    case sizeof(uint32_t):
        __atomic_store_n((uint32_t *)p, (uint32_t)value, __ATOMIC_RELEASE);
        break;
    default:
        __atomic_store_n((uint64_t *)p, value, __ATOMIC_RELEASE);
    }
}

/* Truncates a number to a variable's range, and extends it to 64 bits again. */
static uint64_t integer_fit(uint64_t value, size_t size, enum zc_state_range range)
{
    uint64_t sign = (uint64_t)1 << (8 * size - 1);
    if (range == ZC_STATE_BOOL)
        return value != 0;
    value &= 2 * sign - 1;
    return range == ZC_STATE_SIGNED ? (value ^ sign) - sign : value;
}

void zc_state_integer(struct zc_state *s, const char *name, void *p, size_t size,
                      enum zc_state_range range)
{
    uint64_t value = s->loads ? 0 : integer_fit(integer_get(p, size), size, range);
    if (!zc_state_number(s, name, &value))
        return;
    if (integer_fit(value, size, range) == value)
        integer_set(p, size, value);
    else
        zc_state_fail(s, -EBADMSG);
}

static void array_save(struct zc_state *s, const char *name, const char *array, size_t size,
                       uint32_t n)
{
    uint8_t bytes[ZC_VARINT_MAX];
    size_t len = 0;
    for (uint32_t i = 0; i < n; i++)
        len += zc_varint_encode(integer_get(array + i * size, size), bytes);
    if (!write_field(s, name, FIELD_BYTES))
        return;
    write_varint(s, len);
    for (uint32_t i = 0; i < n; i++)
        write_varint(s, integer_get(array + i * size, size));
}

/* An array is a field of bytes that holds one varint per element. */
void *zc_state_array(struct zc_state *s, const char *name, void *array, size_t size, uint32_t *n)
{
    struct field f;
    if (!s->loads && array)
        array_save(s, name, array, size, *n);
    if (!s->loads || !read_find(s, name, FIELD_BYTES, &f))
        return array;
    size_t count = 0;
    for (size_t at = f.start; at < f.end; at++)
        count += (uint8_t)s->p[at] < 0x80;
    zc_autofree char *loaded = count < UINT32_MAX ? calloc(count + 1, size) : NULL;
    if (!loaded)
        zc_state_fail(s, -ENOMEM);
    for (size_t i = 0, at = f.start; loaded && at < f.end && !s->err; i++) {
        uint64_t value;
        if (read_varint(s, &at, f.end, &value) &&
            integer_fit(value, size, ZC_STATE_UNSIGNED) == value)
            integer_set(loaded + i * size, size, value);
        else
            zc_state_fail(s, -EBADMSG);
    }
    if (s->err)
        return array;
    *n = (uint32_t)count;
    return zc_steal_ptr(&loaded);
}

/* ------------------------------------------------------------------ strings */

void zc_state_bytes(struct zc_state *s, const char *name, void *p, size_t size, size_t *len)
{
    struct field f;
    if (!s->loads)
        write_string(s, name, p, *len);
    if (!s->loads || !read_find(s, name, FIELD_BYTES, &f))
        return;
    if (f.end - f.start > size) {
        zc_state_fail(s, -EBADMSG);
        return;
    }
    *len = f.end - f.start;
    memcpy(p, s->p + f.start, *len);
}

void zc_state_chars(struct zc_state *s, const char *name, char *p, size_t size)
{
    struct field f;
    if (!s->loads)
        write_string(s, name, p, strnlen(p, size));
    else if (read_string(s, name, size, &f))
        *(char *)mempcpy(p, s->p + f.start, f.end - f.start) = '\0';
}

void zc_state_text(struct zc_state *s, const char *name, char **text)
{
    struct field f;
    if (!s->loads && *text)
        write_string(s, name, *text, strlen(*text));
    if (!s->loads || !read_string(s, name, SIZE_MAX, &f))
        return;
    *text = strndup(s->p + f.start, f.end - f.start);
    if (!*text)
        zc_state_fail(s, -ENOMEM);
}

unsigned zc_state_choice(struct zc_state *s, const char *name, unsigned value,
                         const char *const *names)
{
    struct field f;
    if (!s->loads)
        write_string(s, name, names[value], strlen(names[value]));
    if (!s->loads || !read_string(s, name, SIZE_MAX, &f))
        return value;
    size_t len = f.end - f.start;
    for (unsigned i = 0; names[i]; i++) {
        if (strlen(names[i]) == len && memcmp(names[i], s->p + f.start, len) == 0)
            return i;
    }
    zc_state_fail(s, -EBADMSG);
    return value;
}

/* ------------------------------------------------------------------ descriptors */

void zc_state_socket(struct zc_state *s, const char *name, int *fd)
{
    uint64_t index = s->n_fds;
    if (!s->loads && *fd < 0)
        return;
    if (!s->loads && zc_resize(s->fds, s->n_fds + 1))
        s->fds[s->n_fds++] = *fd;
    else if (!s->loads)
        zc_state_fail(s, -ENOMEM);
    if (!zc_state_number(s, name, &index))
        return;
    if (index < s->n_fds && s->fds[index] >= 0)
        *fd = zc_steal_fd(&s->fds[index]);
    else
        zc_state_fail(s, -EBADF);
}

void zc_state_file(struct zc_state *s, const char *name, int *fd)
{
    char path[40];
    zc_autoclose int received = -1;
    zc_state_socket(s, name, s->loads ? &received : fd);
    if (received < 0)
        return;
    snprintf(path, sizeof(path), "/proc/self/fd/%d", received);
    *fd = open(path, (fcntl(received, F_GETFL) & O_ACCMODE) | O_CLOEXEC);
    if (*fd < 0)
        zc_state_fail(s, -errno);
}
