/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One page of a directory: ListObjectsV2 with a delimiter; without one, of the tree below it. Keys
 * that no path can show (an empty part, "." or "..", more than 255 bytes, a NUL, not UTF-8) are
 * skipped and counted. The key "dir/" is the marker that some tools put there for the directory
 * itself, and no entry. A name that is both a file and a directory is the directory; when the two
 * come in different pages the reader of the pages sees both, and the directory wins there. A page
 * without an entry that is not the last one is not shown: the next one is asked for.
 *
 * A tree's page is of use only from a store that begins where it is told to and keeps to the order
 * of bytes. Not every one does.
 */
#include "backend/s3/internal.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#define LIST_PAGE_MAX 1000

/* Between "a" and the keys that begin with "a/", of which the marker is the first. */
#define LIST_BEFORE ".%F4%8F%BF%BD"

struct s3_list {
    struct s3_op op;
    struct s3_call call;
    struct s3_xml_list xml;
    char *prefix; /* of the keys: "" or "a/b/" */
    char *query;
    char *token;       /* of the page that is asked for, or NULL */
    unsigned skipped;  /* in pages that were not shown */
    bool raw;          /* names are asked for as they are */
    int64_t marker_ns; /* time of the directory's own key; 0: none */
};

/* The entries that a page becomes. */
struct list_page {
    struct zc_entry *entries;
    size_t n;
    char *versions; /* ZC_VERSION_MAX + 1 bytes for each object, as needed */
    unsigned skipped;
};

static void list_free(struct s3_list *l)
{
    s3_call_free(&l->call);
    s3_xml_list_free(&l->xml);
    free(l->prefix);
    free(l->query);
    free(l->token);
    free(l);
}

/* The part of a key below the prefix, or NULL. XML has no control characters: a store that does not
   encode names may put U+FFFD in place of one, and there is no object of that name. The text has
   room for the NUL: a tag stood there, or the next text begins (then its own NUL is put when its
   turn is over), so that names are copied.
 */
static const char *list_below(const struct s3_list *l, struct s3_xml_span key, size_t *n)
{
    size_t skip = strlen(l->prefix);
    const char *s = l->xml.text.p + key.at;
    if (key.len < skip || memcmp(s, l->prefix, skip) != 0)
        return NULL;
    *n = key.len - skip;
    return l->xml.url_encoded || !memmem(s + skip, *n, "\xef\xbf\xbd", 3) ? s + skip : NULL;
}

static int list_by_name(const void *a, const void *b)
{
    return strcmp(((const struct zc_entry *)a)->name, ((const struct zc_entry *)b)->name);
}

/* A directory whose name comes next. */
static struct zc_entry list_dir(const struct zc_buf *names)
{
    return (struct zc_entry){
        .name = names->p + names->len,
        .attr = {.kind = ZC_KIND_DIR,
                 .mode = ZC_ID_UNSET,
                 .uid = ZC_ID_UNSET,
                 .gid = ZC_ID_UNSET,
                 .version = ""},
    };
}

static int list_dirs(struct s3_list *l, struct zc_buf *names, struct list_page *page)
{
    for (size_t i = 0; i < l->xml.n_prefixes; i++) {
        size_t n;
        const char *s = list_below(l, l->xml.prefixes[i], &n);
        if (!s || n == 0 || s[n - 1] != '/' || !s3_text_name_ok(s, n - 1)) {
            page->skipped++;
            continue;
        }
        page->entries[page->n++] = list_dir(names);
        zc_buf_add(names, s, n - 1);
        zc_buf_addc(names, '\0');
    }
    return names->failed ? -ENOMEM : 0;
}

static const char *list_etag(const struct s3_list *l, const struct s3_xml_object *o)
{
    return o->etag.len ? l->xml.text.p + o->etag.at : "";
}

/* Puts a file behind the last entry, not yet counted. False: it has no version. */
static bool list_file(const struct s3_list *l, const struct s3_xml_object *o, const char *name,
                      size_t n, struct zc_buf *names, struct list_page *page)
{
    char version[ZC_VERSION_MAX + 1];
    struct zc_entry *e = &page->entries[page->n];
    if (!s3_list_attr(l->call.s3, &l->xml, o, version, &e->attr))
        return false;
    e->name = names->p + names->len;
    zc_buf_add(names, name, n);
    zc_buf_addc(names, '\0');
    e->attr.version = names->p + names->len;
    zc_buf_add(names, version, strlen(version) + 1);
    return true;
}

static int list_files(struct s3_list *l, struct zc_buf *names, struct list_page *page)
{
    size_t n_dirs = page->n;
    if (n_dirs && l->xml.n_objects)
        qsort(page->entries, n_dirs, sizeof(page->entries[0]), list_by_name);
    for (size_t i = 0; i < l->xml.n_objects; i++) {
        const struct s3_xml_object *o = &l->xml.objects[i];
        size_t n;
        const char *s = list_below(l, o->key, &n);
        if (s && n == 0) {
            l->marker_ns = o->mtime_ns;
            continue;
        }
        if (!s || !s3_text_name_ok(s, n) || !list_file(l, o, s, n, names, page)) {
            page->skipped++;
            continue;
        }
        const struct zc_entry *e = &page->entries[page->n];
        if (n_dirs && bsearch(e, page->entries, n_dirs, sizeof(*e), list_by_name))
            page->skipped++;
        else
            page->n++;
    }
    return names->failed ? -ENOMEM : 0;
}

/* How much of a path its directories are whose names can be shown; *name: where what follows
 * begins. */
static size_t list_shown(const char *s, size_t n, size_t *name)
{
    size_t at = 0;
    const char *slash;
    while ((slash = memchr(s + at, '/', n - at)) &&
           s3_text_name_ok(s + at, (size_t)(slash - s) - at))
        at = (size_t)(slash - s) + 1;
    *name = at;
    return at ? at - 1 : 0;
}

/* Does a path come before all that is in this directory? */
static bool list_before(const char *s, size_t n, const char *dir)
{
    size_t len = strlen(dir);
    int order = memcmp(s, dir, ZC_MIN(n, len));
    return order < 0 || (order == 0 && (n <= len || (unsigned char)s[len] < '/'));
}

/* A key that cannot be shown still shows the directories above it, as does a directory's marker. */
static int list_tree(struct s3_list *l, struct zc_buf *names, struct list_page *page)
{
    struct s3_xml_span last = {0};
    for (size_t i = 0; i < l->xml.n_objects; i++) {
        const struct s3_xml_object *o = &l->xml.objects[i];
        size_t n, name;
        const char *s = list_below(l, o->key, &n), *before = l->xml.text.p + last.at;
        int order = memcmp(before, l->xml.text.p + o->key.at, ZC_MIN(last.len, o->key.len));
        if (!s || order > 0 || (order == 0 && last.len >= o->key.len) ||
            (i == 0 && list_before(s, n, l->call.req->from)))
            return -ENOTSUP;
        last = o->key;
        size_t dirs = list_shown(s, n, &name);
        if (s3_text_name_ok(s + name, n - name) && list_file(l, o, s, n, names, page)) {
            page->n++;
            continue;
        }
        page->skipped += name < n;
        if (!dirs)
            continue;
        page->entries[page->n] = list_dir(names);
        if (name == n) /* the directory's marker */
            page->entries[page->n].attr.mtime_ns = o->mtime_ns;
        page->n++;
        zc_buf_add(names, s, dirs);
        zc_buf_addc(names, '\0');
    }
    return names->failed ? -ENOMEM : 0;
}

/* Bytes of all names and versions: reserved before, so that pointers into the buffer stay good. */
static size_t list_room(const struct s3_list *l)
{
    size_t room = 1;
    for (size_t i = 0; i < l->xml.n_prefixes; i++)
        room += l->xml.prefixes[i].len + 1;
    for (size_t i = 0; i < l->xml.n_objects; i++)
        room += l->xml.objects[i].key.len + 1 + ZC_MAX(l->xml.objects[i].etag.len + 3, (size_t)48) +
                1 + l->xml.objects[i].version.len + 2;
    return room;
}

static int list_page(struct s3_list *l, struct zc_buf *names, struct list_page *page)
{
    page->entries = calloc(l->xml.n_objects + l->xml.n_prefixes + 1, sizeof(*page->entries));
    if (!page->entries || zc_buf_reserve(names, list_room(l)) < 0)
        return -ENOMEM;
    for (size_t i = 0; i < l->xml.n_objects; i++) {
        const struct s3_xml_object *o = &l->xml.objects[i];
        s3_etags_note(l->call.s3->etags, list_etag(l, o), o->etag.len, o->mtime_ns, o->size, true);
    }
    if (l->call.req->from)
        return list_tree(l, names, page);
    int r = list_dirs(l, names, page);
    return r < 0 ? r : list_files(l, names, page);
}

static int list_data(struct s3_call *c, const void *p, size_t n)
{
    return s3_xml_list_feed(&zc_container_of(c, struct s3_list, call)->xml, p, n);
}

/* Names and values in the order that signing asks for. */
static int list_query(struct s3_list *l)
{
    const struct zc_req *req = l->call.req;
    zc_autobuf struct zc_buf q = {0};
    if (l->call.s3->at_s) {
        s3_versions_query(&q, l->token, true, l->prefix, LIST_PAGE_MAX);
    } else {
        l->raw = atomic_load(&l->call.s3->raw_names);
        s3_query_page(&q, l->token, !req->from, l->raw);
        if (req->max)
            zc_buf_addf(&q, "&max-keys=%u", ZC_MIN(req->max, (unsigned)LIST_PAGE_MAX));
        zc_query_add(&q, "&prefix=", l->prefix);
    }
    if (req->from && !l->token) {
        zc_query_add(&q, "&start-after=", l->prefix);
        zc_buf_add_urlenc(&q, req->from, strlen(req->from), false);
        zc_buf_adds(&q, LIST_BEFORE);
    }
    free(l->query);
    l->query = zc_buf_steal(&q);
    l->call.query = l->query;
    return l->query ? s3_xml_list_init(&l->xml) : -ENOMEM;
}

/* Asks for a page once more, or for the next one. 1 or -ENOMEM. */
static int list_ask(struct s3_list *l)
{
    s3_xml_list_free(&l->xml);
    int r = list_query(l);
    if (r < 0)
        return r;
    s3_call_start(&l->call);
    return 1;
}

/* After a page without entries: 1 when there is another, which has been asked for. With one entry
   at most a caller wants to know whether the store answers, and how. */
static int list_go_on(struct s3_list *l, struct list_page *page)
{
    if (page->n || !l->xml.truncated || (l->call.req->max == 1 && !l->call.s3->at_s))
        return 0;
    int r = s3_xml_next_token(&l->xml, &l->token);
    if (r == -EBADMSG)
        return zc_error_set(&l->call.words, r,
                            "s3://%s/%.300s: the store goes on with the same page for ever",
                            l->call.s3->bucket, l->prefix);
    if (r < 0)
        return r;
    l->skipped += page->skipped;
    free(zc_steal_ptr(&page->entries));
    return list_ask(l);
}

/* Would it be another name, if it were encoded? */
static bool list_has_escape(const struct s3_list *l, struct s3_xml_span name)
{
    const char *s = l->xml.text.p + name.at;
    for (size_t i = 0; i < name.len; i++) {
        if (s[i] == '+' || (s[i] == '%' && name.len - i > 2 && isxdigit((unsigned char)s[i + 1]) &&
                            isxdigit((unsigned char)s[i + 2])))
            return true;
    }
    return false;
}

/* Some stores encode names and do not say so, others do not encode them, and "a%20b" may be either. From the first
   such name on the store is asked for names as they are. Returns as list_go_on. */
static int list_ask_raw(struct s3_list *l)
{
    bool escape = false;
    if (l->xml.url_encoded || l->call.s3->at_s || l->raw)
        return 0;
    for (size_t i = 0; i < l->xml.n_objects && !escape; i++)
        escape = list_has_escape(l, l->xml.objects[i].key);
    for (size_t i = 0; i < l->xml.n_prefixes && !escape; i++)
        escape = list_has_escape(l, l->xml.prefixes[i]);
    if (!escape)
        return 0;
    atomic_store(&l->call.s3->raw_names, true);
    return list_ask(l);
}

static void list_done(struct s3_call *c, int err)
{
    struct s3_list *l = zc_container_of(c, struct s3_list, call);
    struct zc_req *req = l->call.req;
    struct list_page page = {0};
    zc_autobuf struct zc_buf names = {.max = (size_t)256 << 20};
    zc_autofree char *token = NULL;
    if (err == 0)
        err = s3_xml_list_end(&l->xml);
    if (err == 0 && c->s3->at_s)
        err = s3_versions_pick(&l->xml, c->s3->at_s, l->token);
    if (err == -ENOTSUP && c->s3->at_s)
        zc_error_set(&c->words, err, "s3://%s: the store does not list versions", c->s3->bucket);
    if (err == 0)
        err = list_ask_raw(l);
    if (err == 0)
        err = list_page(l, &names, &page);
    if (err == 0)
        err = list_go_on(l, &page);
    if (err == 1)
        return;
    if (err == -EBADMSG && c->words.code == 0) {
        const char *proxy = zc_url_proxy(c->http.url);
        zc_error_set(
            &c->words, err,
            "s3://%s/%.300s: the answer to a list is not S3's XML: is --endpoint-url right%s%s%s?",
            c->s3->bucket, l->prefix, proxy ? ", and does the proxy that " : "", proxy ? proxy : "",
            proxy ? " names let requests through" : "");
    }
    page.skipped += l->skipped;
    if (err == 0 && l->xml.truncated) {
        token = s3_xml_token(&l->xml);
        err = token ? 0 : -ENOMEM;
    }
    if (err == -EACCES && req->from) /* a policy may allow listings with a delimiter only */
        err = -ENOTSUP;
    if (err < 0)
        req->err = c->words;
    int64_t marker_ns = l->marker_ns;
    s3_op_end(c->s3, req, err);
    list_free(l);
    if (err == 0)
        req->result = (struct zc_result){.entries = page.entries,
                                         .n = page.n,
                                         .next_token = token,
                                         .attr.mtime_ns = marker_ns,
                                         .skipped = page.skipped};
    req->done(req, err);
    free(page.entries);
}

static int list_build(struct s3_list *l, struct s3 *s)
{
    l->call.s3 = s;
    if (l->call.req->path[0]) {
        zc_autofree char *key = s3_key(s, l->call.req->path);
        if (!key || asprintf(&l->prefix, "%s/", key) < 0) {
            l->prefix = NULL;
            return -ENOMEM;
        }
    } else if (!(l->prefix = strdup(s->prefix))) {
        return -ENOMEM;
    }
    if (l->call.req->token && !(l->token = strdup(l->call.req->token)))
        return -ENOMEM;
    return list_query(l);
}

void s3_list(struct s3 *s, struct zc_req *req)
{
    struct s3_list *l = calloc(1, sizeof(*l));
    int r = -ENOMEM;
    if (l) {
        l->call.req = req;
        r = list_build(l, s);
    }
    if (r < 0) {
        if (l)
            list_free(l);
        req->done(req, zc_error_set(&req->err, r, "%s/%s: out of memory", s->be.url, req->path));
        return;
    }
    l->call.method = "GET";
    l->call.expect = 1; /* some hundred kilobytes at the most */
    l->call.lane = atomic_fetch_add_explicit(&s->lane, 1, memory_order_relaxed);
    l->call.data = list_data;
    l->call.done = list_done;
    l->op.n = 1;
    l->op.calls[0] = &l->call;
    s3_op_begin(s, req, &l->op);
    s3_call_start(&l->call);
}
