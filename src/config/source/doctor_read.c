/* SPDX-License-Identifier: Apache-2.0 */
/* A listing, a stat and a ranged read of a source, each waited for and timed. */
#include "config/source/doctor.h"

#include "backend/manifest.h"
#include "base/units.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define READ_TIME_NS (30 * ZC_NS_PER_S)
#define READ_BYTES ZC_MIB
#define READ_TRIES 4
#define READ_DEPTH 8 /* folders that are gone down into to find a file */

bool zc_doc_again(int err, unsigned *tries)
{
    const struct timespec moment = {.tv_nsec = 200 * ZC_NS_PER_MS};
    if (err != -EAGAIN || ++*tries == READ_TRIES)
        return false;
    nanosleep(&moment, NULL);
    return true;
}

/* One request, and what has come of it. */
struct read {
    struct zc_req req;
    int64_t start_ns, first_ns; /* first: when the first byte came */
    double ms;
    size_t entries;
    char file[256], dir[256]; /* a name of each kind in a listing, or "" */
    uint64_t size;            /* of the file */
    char version[ZC_VERSION_MAX + 1];
};

static void read_seen(struct zc_req *req)
{
    struct read *r = req->user;
    const struct zc_result *got = &req->result;
    if (req->op == ZC_OP_STAT) {
        r->size = got->attr.size;
        snprintf(r->version, sizeof(r->version), "%s", got->attr.version ? got->attr.version : "");
    }
    r->entries = got->n;
    for (const struct zc_entry *e = got->entries; e && e < got->entries + got->n; e++) {
        if (e->attr.kind == ZC_KIND_DIR && !r->dir[0])
            snprintf(r->dir, sizeof(r->dir), "%s", e->name);
        /* A file with bytes tells more than an empty one. */
        if (e->attr.kind == ZC_KIND_FILE && (!r->file[0] || (!r->size && e->attr.size))) {
            snprintf(r->file, sizeof(r->file), "%s", e->name);
            r->size = e->attr.size;
        }
    }
}

static int read_data(struct zc_req *req, const void *p, size_t n)
{
    struct read *r = req->user;
    if (!r->first_ns)
        r->first_ns = zc_now_ns();
    return 0;
}

/* Sends r->req, which has a message after a failure. */
static int read_ask(struct zc_backend *be, struct read *r)
{
    unsigned tries = 0;
    int err;
    r->start_ns = zc_now_ns();
    r->req.deadline_ns = r->start_ns + READ_TIME_NS;
    r->req.user = r;
    do
        err = zc_backend_wait(be, &r->req, read_seen);
    while (zc_doc_again(err, &tries));
    r->ms = zc_doc_ms(r->start_ns);
    r->req.err.code = err;
    if (err < 0 && !r->req.err.text[0])
        zc_error_set(&r->req.err, err, "%s", strerror(-err));
    return err;
}

static void read_file(struct zc_doctor *d, struct zc_backend *be, const char *path, const char *fix)
{
    char a[32], b[32];
    struct read s = {.req = {.op = ZC_OP_STAT, .path = path}};
    if (read_ask(be, &s) < 0) {
        zc_doc_step(d, "stat", ZC_DOC_FAILED, s.ms, fix, "%s", s.req.err.text);
        return;
    }
    zc_doc_step(d, "stat", ZC_DOC_OK, s.ms, NULL, "%.200s has %s", path,
                zc_format_size(s.size, a, sizeof(a)));
    uint64_t len = ZC_MIN(s.size, READ_BYTES);
    struct read g = {
        .req = {
            .op = ZC_OP_GET, .path = path, .version = s.version, .len = len, .data = read_data}};
    if (len == 0)
        zc_doc_step(d, "read", ZC_DOC_UNTESTED, -1, NULL, "%.200s is empty", path);
    else if (read_ask(be, &g) < 0)
        zc_doc_step(d, "read", ZC_DOC_FAILED, g.ms, fix, "%s", g.req.err.text);
    else
        zc_doc_step(
            d, "read", ZC_DOC_OK, g.ms, NULL, "%s of %.200s, first byte after %.1f ms, %s/s",
            zc_format_size(len, a, sizeof(a)), path,
            (double)(g.first_ns - g.start_ns) / (double)ZC_NS_PER_MS,
            zc_format_size((uint64_t)((double)len * 1000 / ZC_MAX(g.ms, 0.001)), b, sizeof(b)));
}

bool zc_doc_read(struct zc_doctor *d, struct zc_backend *be, const char *fix, struct zc_error *err)
{
    zc_autobuf struct zc_buf path = {0};
    struct read l = {.req = {.op = ZC_OP_LIST, .path = "", .max = 1000}};
    if (read_ask(be, &l) < 0) {
        *err = l.req.err;
        return false;
    }
    d->listed = true;
    if (!l.entries) {
        zc_doc_step(d, "list", ZC_DOC_WARNING, l.ms,
                    "check the source's prefix: a prefix without objects is an empty directory",
                    "the source is empty");
        zc_doc_step(d, "read", ZC_DOC_UNTESTED, -1, NULL, "no file was found");
        return true;
    }
    zc_doc_step(d, "list", ZC_DOC_OK, l.ms, NULL, "%zu name%s in the first page", l.entries,
                l.entries == 1 ? "" : "s");
    for (int depth = 1; !l.file[0] && l.dir[0] && depth < READ_DEPTH; depth++) {
        if (zc_buf_addf(&path, "%s%s", path.len ? "/" : "", l.dir) < 0)
            break;
        l = (struct read){.req = {.op = ZC_OP_LIST, .path = path.p, .max = 1000}};
        if (read_ask(be, &l) < 0)
            zc_doc_step(d, "list", ZC_DOC_WARNING, l.ms, NULL, "%s", l.req.err.text);
    }
    if (l.file[0] && zc_buf_addf(&path, "%s%s", path.len ? "/" : "", l.file) == 0)
        read_file(d, be, path.p, fix);
    else
        zc_doc_step(d, "read", ZC_DOC_UNTESTED, -1, NULL, "no file was found");
    return true;
}

int zc_doc_probe(struct zc_backend *be, struct zc_error *err)
{
    unsigned tries = 0;
    int r;
    do
        r = zc_backend_probe(be, err);
    while (zc_doc_again(r, &tries));
    while (r == 0 && be->manifest && !be->manifest->complete) {
        struct zc_req req = {.op = ZC_OP_LIST, .path = "", .extends_manifest = true};
        tries = 0;
        do
            r = zc_backend_wait(be, &req, NULL);
        while (zc_doc_again(r, &tries));
        *err = req.err;
    }
    return r;
}
