/* SPDX-License-Identifier: Apache-2.0 */
/* The object that a copy is made of, as x-amz-copy-source names it. */
#include "gate/internal.h"

#include <errno.h>
#include <string.h>

/* "/bucket/key?versionId=null", percent-encoded. *key points into *text. */
static enum gate_error source_parse(const char *given, char **text, char **key)
{
    char *s = *text = strdup(given + (*given == '/'));
    if (!s)
        return GATE_INTERNAL;
    char *version = strstr(s, "?versionId=");
    if (version && strcmp(version, "?versionId=null") != 0)
        return GATE_NOT_IMPLEMENTED;
    if (version)
        *version = '\0';
    if (!gate_decode(s, false) || !(*key = strchr(s, '/')) || !(*key)[1])
        return GATE_INVALID_ARGUMENT;
    *(*key)++ = '\0';
    return GATE_OK;
}

static enum gate_error source_condition(struct gate_req *r, const struct zc_stored *of)
{
    const char *match = gate_given(r, "x-amz-copy-source-if-match"),
               *none = gate_given(r, "x-amz-copy-source-if-none-match");
    char etag[GATE_ETAG_BYTES];
    gate_etag(of->version, etag);
    if (gate_given(r, "x-amz-copy-source-if-modified-since") ||
        gate_given(r, "x-amz-copy-source-if-unmodified-since"))
        return GATE_NOT_IMPLEMENTED;
    return (match && !gate_etag_among(match, etag)) || (none && gate_etag_among(none, etag))
               ? GATE_PRECONDITION
               : GATE_OK;
}

enum gate_error gate_source_open(struct gate_req *r, struct gate_source *s)
{
    const char *given = gate_given(r, "x-amz-copy-source");
    zc_autofree char *text = NULL;
    char *key;
    struct zc_node node;
    enum gate_error e = source_parse(given ? given : "", &text, &key);
    if (e != GATE_OK)
        return e;
    /* The marker of a folder can become that of another one, as when a client renames the folder. */
    bool folder = gate_is_folder(key) && gate_is_folder(r->key);
    s->path = strdup(key);
    key[strlen(key) - folder] = '\0';
    /* The store copies the version that is named to it, and no other. */
    int err = gate_walk_anew(r, text, key, &node);
    if (err == 0 && !gate_key_may(r->user, &node, R_OK))
        err = -EACCES;
    if (err == 0)
        err = !folder ? gate_open(r, node.id, &s->of) : node.kind == ZC_KIND_DIR ? 0 : -ENOENT;
    s->same = strcmp(text, r->bucket) == 0;
    s->bucket = strdup(text);
    return err < 0                  ? gate_error_of(err)
           : !s->bucket || !s->path ? GATE_INTERNAL
                                    : source_condition(r, &s->of);
}

void gate_source_free(struct gate_source *s)
{
    free(s->bucket);
    free(s->path);
}

enum gate_error gate_source_headers(struct gate_req *r, const struct gate_source *s,
                                    struct zc_buf *headers)
{
    const struct gate_object of = {s->bucket, s->path, &s->of};
    zc_autofree char *lines = NULL;
    int e = gate_about(r, &of, true, &lines);
    return gate_error_of(e == 0 ? gate_about_copy(lines, headers) : e);
}

int gate_source_file(struct gate_req *r, uint64_t off, uint64_t len, int *fd)
{
    int e = len ? gate_want(r->o, off, len) : 0;
    *fd = zc_object_fd(r->o);
    return e < 0 || !len || zc_object_in_file(r->o, off, len) ? e : -EAGAIN;
}
