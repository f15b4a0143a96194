/* SPDX-License-Identifier: Apache-2.0 */
/* Encoding and decoding of the journal of lost changes, in the text format that format.h describes. */
#include "data/staging/losses/format.h"

#include "base/digest.h"
#include "data/staging/recovery/record.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

#define SUM_DIGITS 8

enum field {
    FIELD_KIND,
    FIELD_SOURCE,
    FIELD_PATH,
    FIELD_CREDENTIALS, /* a line that ends an entry lacks this field and the following ones */
    FIELD_VERSION,
    FIELD_TIME,
    FIELD_MARK,
    FIELD_FLAGS,
    FIELDS
};

static const char *const kind_names[ZC_LOSS_KINDS] = {
    [ZC_LOSS_WRITE] = "write",          [ZC_LOSS_MAPPING] = "mapping",
    [ZC_LOSS_DELETION] = "deletion",    [ZC_LOSS_EMPTY_FILE] = "empty",
    [ZC_LOSS_FRAGMENT] = "fragment",    [ZC_LOSS_DEFERRED] = "deferred",
    [ZC_LOSS_UNRECORDED] = "unrecorded"};

static const struct {
    char letter;
    size_t offset; /* of a bool in struct fragment_facts */
} flags[] = {{'b', offsetof(struct fragment_facts, base_known)},
             {'i', offsetof(struct fragment_facts, inherited)},
             {'s', offsetof(struct fragment_facts, directory_seen)},
             {'r', offsetof(struct fragment_facts, directory_renamed)}};

static void format_sum(const char *text, size_t n, char out[SUM_DIGITS + 1])
{
    snprintf(out, SUM_DIGITS + 1, "%08" PRIx32, (uint32_t)zc_digest_of(0, text, n).lo);
}

/* ------------------------------------------------------------------ writing */

static void encode_field(struct zc_buf *out, const char *value)
{
    zc_buf_addc(out, ' ');
    record_add_value(out, value ? value : "");
}

static void encode_details(struct zc_buf *out, const struct loss *loss)
{
    encode_field(out, loss->credentials);
    encode_field(out, loss->version);
    zc_buf_addf(out, " %" PRId64, loss->time_ns);
    encode_field(out, loss->facts.mark);
    zc_buf_addc(out, ' ');
    for (size_t i = 0; i < ZC_ARRAY_SIZE(flags); i++) {
        if (*(const bool *)((const char *)&loss->facts + flags[i].offset))
            zc_buf_addc(out, flags[i].letter);
    }
}

void loss_format_add_line(struct zc_buf *out, const struct loss *loss, bool ends)
{
    char sum[SUM_DIGITS + 1];
    size_t start = out->len, text = start + SUM_DIGITS + 1;
    zc_buf_addf(out, "%*s %c%s", SUM_DIGITS, "", ends ? '-' : '+', kind_names[loss->kind]);
    encode_field(out, loss->identity);
    encode_field(out, loss->path);
    if (!ends)
        encode_details(out, loss);
    if (zc_buf_addc(out, '\n') < 0)
        return;
    format_sum(out->p + text, out->len - 1 - text, sum);
    memcpy(out->p + start, sum, SUM_DIGITS);
}

int loss_format_open(int dir, const char *id)
{
    char name[STAGEDIR_NAME_BYTES];
    stagedir_name(id, JOURNAL_SUFFIX, name);
    int fd = openat(dir, name, O_WRONLY | O_APPEND | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

int loss_format_append(int fd, const struct zc_buf *lines, bool torn)
{
    if (lines->failed)
        return -ENOMEM;
    ssize_t n = torn && write(fd, "\n", 1) < 0 ? -1 : write(fd, lines->p, lines->len);
    if (n < 0)
        return -errno;
    return (size_t)n < lines->len ? -ENOSPC : 0;
}

/* ------------------------------------------------------------------ reading */

struct fields {
    char *at[FIELDS];
    size_t n;
};

static void fields_free(struct fields *f)
{
    while (f->n)
        free(f->at[--f->n]);
}

static int fields_parse(const char *line, size_t n, struct fields *out)
{
    char sum[SUM_DIGITS + 1];
    if (n <= SUM_DIGITS || n >= RECORD_MAX || line[SUM_DIGITS] != ' ' || memchr(line, '\0', n))
        return -EBADMSG;
    const char *p = line + SUM_DIGITS + 1, *end = line + n;
    format_sum(p, (size_t)(end - p), sum);
    if (memcmp(line, sum, SUM_DIGITS) != 0)
        return -EBADMSG;
    while (p && out->n < FIELDS) {
        const char *space = memchr(p, ' ', (size_t)(end - p));
        int r = record_parse_value(p, (size_t)((space ? space : end) - p), &out->at[out->n]);
        if (r < 0)
            return r;
        out->n++;
        p = space ? space + 1 : NULL;
    }
    return 0;
}

/* The entry borrows the texts of the fields. */
static bool decode_details(const struct fields *f, struct loss *loss)
{
    char *end;
    if (f->n < FIELDS || strlen(f->at[FIELD_VERSION]) > ZC_VERSION_MAX ||
        strlen(f->at[FIELD_MARK]) >= sizeof(loss->facts.mark))
        return false;
    loss->credentials = *f->at[FIELD_CREDENTIALS] ? f->at[FIELD_CREDENTIALS] : NULL;
    loss->version = f->at[FIELD_VERSION];
    strcpy(loss->facts.mark, f->at[FIELD_MARK]);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(flags); i++)
        *(bool *)((char *)&loss->facts + flags[i].offset) =
            strchr(f->at[FIELD_FLAGS], flags[i].letter) != NULL;
    errno = 0;
    loss->time_ns = loss->facts.written_ns = strtoll(f->at[FIELD_TIME], &end, 10);
    return !errno && !*end && end != f->at[FIELD_TIME];
}

int loss_format_apply_line(struct loss_table *t, const char *line, size_t n)
{
    __attribute__((cleanup(fields_free))) struct fields f = {0};
    int r = fields_parse(line, n, &f);
    if (r < 0)
        return r;
    if (f.n <= FIELD_PATH || !*f.at[FIELD_KIND] || !record_is_path(f.at[FIELD_PATH]))
        return -EBADMSG;
    struct loss loss = {.identity = f.at[FIELD_SOURCE], .path = f.at[FIELD_PATH]};
    while (loss.kind < ZC_LOSS_KINDS && strcmp(kind_names[loss.kind], f.at[FIELD_KIND] + 1) != 0)
        loss.kind++;
    if (loss.kind == ZC_LOSS_KINDS)
        return -EBADMSG;
    if (*f.at[FIELD_KIND] == '-') {
        loss_table_remove(t, loss_table_find(t, loss.identity, loss.path, loss.kind), NULL, NULL);
        return 0;
    }
    if (*f.at[FIELD_KIND] != '+' || !decode_details(&f, &loss))
        return -EBADMSG;
    return loss_table_insert(t, loss_copy(&loss)) ? 0 : -ENOMEM;
}

/* A line that exceeds the buffer arrives in pieces, none of which has a valid sum. */
static int format_apply_file(struct loss_table *t, FILE *file)
{
    zc_autofree char *line = malloc(RECORD_MAX);
    if (!line)
        return -ENOMEM;
    while (fgets(line, RECORD_MAX, file)) {
        if (loss_format_apply_line(t, line, strcspn(line, "\n")) == -ENOMEM)
            return -ENOMEM;
    }
    return ferror(file) ? -errno : 0;
}

int loss_format_read(int dir, const char *id, struct loss_table *t)
{
    autotable own = {0};
    char name[STAGEDIR_NAME_BYTES];
    stagedir_name(id, JOURNAL_SUFFIX, name);
    zc_autoclose int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
    if (!file)
        return -errno;
    zc_steal_fd(&fd);
    int r = format_apply_file(&own, file);
    fclose(file);
    for (size_t i = 0; i < own.n && r == 0; i++)
        r = loss_table_insert(t, loss_copy(own.at[i])) ? 0 : -ENOMEM;
    return r;
}
