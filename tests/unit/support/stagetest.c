/* SPDX-License-Identifier: Apache-2.0 */
/* The mock store and the mount fixture for tests of staged files. */
#include "stagetest.h"

#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

/* ------------------------------------------------------------------ the store */

struct st_op {
    struct zc_list link;
    struct zc_req *req;
};

static struct st_store *store_of(struct zc_backend *be)
{
    return zc_container_of(be, struct st_store, be);
}

/* Builds the local path of a store's file. Slashes in the name become '|'. */
static void store_path(const struct st_store *s, const char *kind, const char *name, char out[400])
{
    int n = snprintf(out, 400, "%s/%s", s->dir, kind);
    snprintf(out + n, 400 - (size_t)n, "%s", name);
    for (char *c = strchr(out + n, '/'); c; c = strchr(c, '/'))
        *c = '|';
}

static int store_copy(int from, uint64_t off, uint64_t len, int to)
{
    static __thread char buf[64 * 1024];
    while (len) {
        ssize_t n = pread(from, buf, ZC_MIN(len, (uint64_t)sizeof(buf)), (off_t)off);
        if (n <= 0)
            return n < 0 ? -errno : -EAGAIN; /* the file was truncated */
        if (write(to, buf, (size_t)n) != n)
            return -errno;
        off += (uint64_t)n;
        len -= (uint64_t)n;
    }
    return 0;
}

/* Gets a file's attributes. Its version is the hash of its bytes. */
static void store_attr(const char *path, struct zc_attr *out, char version[40])
{
    struct stat st;
    zc_autoclose int fd = open(path, O_RDONLY);
    assert_int_equal(fstat(fd, &st), 0);
    char *all = malloc((size_t)st.st_size + 1);
    assert_int_equal(pread(fd, all, (size_t)st.st_size, 0), st.st_size);
    zc_digest_hex(version, zc_digest_of(1, all, (size_t)st.st_size));
    free(all);
    *out = (struct zc_attr){.size = (uint64_t)st.st_size,
                            .mtime_ns = st.st_mtim.tv_sec * ZC_NS_PER_S + st.st_mtim.tv_nsec,
                            .version = version};
}

/* Returns true if the store's file has this version; "" matches a missing file. */
static bool store_is(struct st_store *s, const char *name, const char *version)
{
    char path[400], is[40] = "";
    struct zc_attr attr;
    store_path(s, "file-", name, path);
    if (access(path, F_OK) == 0)
        store_attr(path, &attr, is);
    return strcmp(is, version) == 0;
}

static int store_put(struct st_store *s, struct zc_req *req)
{
    char path[400], temporary[440];
    store_path(s, "file-", req->path, path);
    snprintf(temporary, sizeof(temporary), "%s.%p", path, (void *)req);
    pthread_mutex_lock(&s->lock);
    strcpy(s->crc32c, req->crc32c);
    pthread_mutex_unlock(&s->lock);
    if (req->version && !req->version[0] && !req->overwrite_until_ns && access(path, F_OK) == 0)
        return -EEXIST;
    if (s->strict && req->version && !store_is(s, req->path, req->version))
        return -ESTALE;
    zc_autoclose int fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    int r = zc_req_latest(req);
    if (r == 0)
        r = store_copy(req->fd, req->off, req->len, fd);
    if (r == 0)
        r = rename(temporary, path) < 0 ? -errno : 0;
    else
        unlink(temporary);
    return r;
}

static int store_append(struct st_store *s, struct zc_req *req)
{
    char path[400], is[40];
    struct zc_attr attr;
    store_path(s, "file-", req->path, path);
    if (access(path, F_OK) < 0)
        return -ESTALE;
    store_attr(path, &attr, is);
    if (strcmp(is, req->version) != 0)
        return -ESTALE;
    assert_int_equal(attr.size, req->off);
    zc_autoclose int fd = open(path, O_WRONLY | O_APPEND);
    int r = zc_req_latest(req);
    return r < 0 ? r : store_copy(req->fd, req->off, req->len, fd);
}

/* Opens the store's file, or returns -ESTALE if it has another version. */
static int store_version(struct st_store *s, const char *name, const char *version)
{
    char path[400], is[40];
    struct zc_attr attr;
    store_path(s, "file-", name, path);
    if (access(path, F_OK) < 0)
        return -ESTALE;
    store_attr(path, &attr, is);
    return strcmp(is, version) == 0 ? open(path, O_RDONLY) : -ESTALE;
}

static int store_get(struct st_store *s, struct zc_req *req)
{
    char buf[10000];
    zc_autoclose int fd = store_version(s, req->path, req->version);
    int r = fd < 0 ? fd : 0;
    for (uint64_t at = 0; at < req->len && r == 0;) {
        ssize_t n =
            pread(fd, buf, ZC_MIN(req->len - at, (uint64_t)sizeof(buf)), (off_t)(req->off + at));
        assert_true(n > 0);
        r = req->data(req, buf, (size_t)n);
        at += (uint64_t)n;
    }
    pthread_mutex_lock(&s->lock);
    s->got += req->len;
    pthread_mutex_unlock(&s->lock);
    return r;
}

static int store_part(struct st_store *s, struct zc_req *req, char text[40])
{
    char path[400], name[100];
    zc_autoclose int source = req->source ? store_version(s, req->source, req->version) : -1;
    if (req->source && (source < 0 || s->no_copies))
        return source < 0 ? source : -ENOTSUP;
    snprintf(name, sizeof(name), "%s-%u", req->upload, req->part);
    store_path(s, "part-", name, path);
    zc_autoclose int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    snprintf(text, 40, "part%u", req->part);
    pthread_mutex_lock(&s->lock);
    s->copied += source >= 0;
    pthread_mutex_unlock(&s->lock);
    return store_copy(source >= 0 ? source : req->fd, req->off, req->len, fd);
}

/* Joins the parts. Unless the traits let parts grow, all but the last must have the same size. */
static int store_finish(struct st_store *s, struct zc_req *req)
{
    char path[400], name[100], temporary[440], want[40];
    unsigned n = 0;
    store_path(s, "file-", req->path, path);
    if (req->version && !req->version[0] && !req->overwrite_until_ns && access(path, F_OK) == 0)
        return -EEXIST;
    snprintf(temporary, sizeof(temporary), "%s.%p", path, (void *)req);
    zc_autoclose int to = open(temporary, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    uint64_t size = 0, first = 0;
    for (const char *line = req->parts; *line; line = strchr(line, '\n') + 1, n++) {
        struct stat st;
        char part[400];
        snprintf(want, sizeof(want), "part%u\n", n);
        assert_memory_equal(line, want, strlen(want));
        snprintf(name, sizeof(name), "%s-%u", req->upload, n);
        store_path(s, "part-", name, part);
        zc_autoclose int from = open(part, O_RDONLY);
        assert_int_equal(fstat(from, &st), 0);
        first = n ? first : (uint64_t)st.st_size;
        assert_true(s->be.traits.write_part_max ||
                    (size == n * first && (uint64_t)st.st_size <= first));
        size += (uint64_t)st.st_size;
        int r = store_copy(from, 0, (uint64_t)st.st_size, to);
        if (r < 0)
            return r;
    }
    assert_true(n > 0 && n <= ST_PARTS && size == req->size);
    return rename(temporary, path) < 0 ? -errno : 0;
}

/* Executes a request without the lock. The result points into `text`. */
static int store_do(struct st_store *s, struct zc_req *req, char text[40])
{
    char path[400];
    int r = 0;
    switch (req->op) {
    case ZC_OP_GET:
        return store_get(s, req);
    case ZC_OP_LOOK:
    case ZC_OP_STAT:
        r = st_size(s, req->path) < 0 ? -ENOENT : 0;
        req->result.appended = s->appended;
        req->result.fingerprint = s->fingerprint;
        break;
    case ZC_OP_PUT:
        r = store_put(s, req);
        break;
    case ZC_OP_APPEND:
        r = store_append(s, req);
        break;
    case ZC_OP_BEGIN:
        snprintf(text, 40, "up%lld", (long long)zc_wall_ns());
        break;
    case ZC_OP_PART:
        r = store_part(s, req, text);
        break;
    case ZC_OP_FINISH:
        r = store_finish(s, req);
        break;
    case ZC_OP_ABORT:
        break;
    default:
        return -ENOTSUP;
    }
    if (r == 0 && (req->op == ZC_OP_LOOK || req->op == ZC_OP_STAT || req->op == ZC_OP_PUT ||
                   req->op == ZC_OP_APPEND || req->op == ZC_OP_FINISH)) {
        store_path(s, "file-", req->path, path);
        store_attr(path, &req->result.attr, text);
    }
    req->result.text = text;
    return r;
}

static void store_run(struct st_store *s, struct zc_req *req)
{
    char text[40];
    int r = 0;
    pthread_mutex_lock(&s->lock);
    bool fails = s->fails && s->fail == req->op, lost = fails && s->lost;
    s->fails -= fails;
    int err = fails ? s->err : atomic_load(&req->cancelled) ? -ECANCELED : 0;
    pthread_mutex_unlock(&s->lock);
    if (!err || lost)
        r = store_do(s, req, text);
    r = err ? err : r;
    req->lost = lost;
    pthread_mutex_lock(&s->lock);
    s->ops[req->op]++;
    s->uploads += req->op == ZC_OP_BEGIN && r == 0;
    s->uploads -= (req->op == ZC_OP_FINISH || req->op == ZC_OP_ABORT) && r == 0;
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    if (r)
        zc_error_set(&req->err, r, "told to fail");
    req->done(req, r);
}

/* Removes the oldest request that is not held from the queue. */
static struct zc_list *store_take(struct st_store *s)
{
    zc_list_each (struct st_op, op, &s->queue, link) {
        if (!(s->held_ops & 1u << op->req->op)) {
            zc_list_del(&op->link);
            return &op->link;
        }
    }
    return NULL;
}

static void *store_main(void *arg)
{
    struct st_store *s = arg;
    pthread_mutex_lock(&s->lock);
    while (!s->end) {
        struct zc_list *it = s->hold ? NULL : store_take(s);
        if (!it) {
            pthread_cond_wait(&s->changed, &s->lock);
            continue;
        }
        struct st_op *op = zc_list_entry(it, struct st_op, link);
        pthread_mutex_unlock(&s->lock);
        store_run(s, op->req);
        free(op);
        pthread_mutex_lock(&s->lock);
    }
    pthread_mutex_unlock(&s->lock);
    return NULL;
}

static void store_submit(struct zc_backend *be, struct zc_req *req)
{
    struct st_store *s = store_of(be);
    struct st_op *op = malloc(sizeof(*op));
    op->req = req;
    pthread_mutex_lock(&s->lock);
    zc_list_push_back(&s->queue, &op->link);
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

/* Releases the held requests, so that the cancelled one ends at once. */
static void store_cancel(struct zc_backend *be, struct zc_req *req)
{
    struct st_store *s = store_of(be);
    pthread_mutex_lock(&s->lock);
    s->hold = false;
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

/* A request that is still queued has not been sent, so a recall cancels it. */
static void store_recall(struct zc_backend *be, struct zc_req *req)
{
    struct st_store *s = store_of(be);
    pthread_mutex_lock(&s->lock);
    zc_list_each (struct st_op, op, &s->queue, link) {
        if (op->req == req)
            atomic_store(&req->cancelled, true);
    }
    pthread_mutex_unlock(&s->lock);
}

static int store_probe(struct zc_backend *be, struct zc_error *err)
{
    return 0;
}

static void store_free(struct zc_backend *be)
{
    struct st_store *s = store_of(be);
    pthread_mutex_lock(&s->lock);
    s->end = true;
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    for (unsigned i = 0; i < ST_THREADS; i++)
        pthread_join(s->threads[i], NULL);
    pthread_mutex_destroy(&s->lock);
    pthread_cond_destroy(&s->changed);
    free(s->dir);
    free(be->url);
    free(s);
}

static const struct zc_backend_ops store_ops = {.name = "script",
                                                .probe = store_probe,
                                                .submit = store_submit,
                                                .cancel = store_cancel,
                                                .recall = store_recall,
                                                .free = store_free};

static struct st_store *store_new(const char *dir)
{
    struct st_store *s = calloc(1, sizeof(*s));
    assert_true(asprintf(&s->dir, "%s/store", dir) > 0);
    mkdir(dir, 0700);
    mkdir(s->dir, 0700);
    s->be = (struct zc_backend){.ops = &store_ops,
                                .url = strdup("script:"),
                                .stats = &s->stats,
                                .traits = {.part_size = ZC_MIB,
                                           .part_limit = 8,
                                           .writes = true,
                                           .put_size_max = ST_PUT,
                                           .write_part = ST_PART,
                                           .copies = true,
                                           .part_count_max = ST_PARTS}};
    zc_list_init(&s->queue);
    pthread_mutex_init(&s->lock, NULL);
    pthread_cond_init(&s->changed, NULL);
    for (unsigned i = 0; i < ST_THREADS; i++)
        assert_int_equal(pthread_create(&s->threads[i], NULL, store_main, s), 0);
    return s;
}

void st_hold(struct st_store *s, bool hold)
{
    pthread_mutex_lock(&s->lock);
    s->hold = hold;
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

void st_hold_ops(struct st_store *s, unsigned ops)
{
    pthread_mutex_lock(&s->lock);
    s->held_ops = ops;
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

bool st_holds_op(struct st_store *s, enum zc_op op)
{
    bool holds = false;
    pthread_mutex_lock(&s->lock);
    zc_list_each (const struct st_op, queued, &s->queue, link)
        holds = holds || queued->req->op == op;
    pthread_mutex_unlock(&s->lock);
    return holds;
}

void st_fail(struct st_store *s, enum zc_op op, unsigned times, int err, bool lost)
{
    pthread_mutex_lock(&s->lock);
    s->fail = op;
    s->fails = times;
    s->err = err;
    s->lost = lost;
    pthread_mutex_unlock(&s->lock);
}

unsigned st_ops(struct st_store *s, enum zc_op op)
{
    pthread_mutex_lock(&s->lock);
    unsigned n = s->ops[op];
    pthread_mutex_unlock(&s->lock);
    return n;
}

void st_await(struct st_store *s, enum zc_op op, unsigned n)
{
    ST_UNTIL(st_ops(s, op) >= n);
}

static bool st_holds_some(struct st_store *s)
{
    pthread_mutex_lock(&s->lock);
    bool some = !zc_list_empty(&s->queue);
    pthread_mutex_unlock(&s->lock);
    return some;
}

void st_await_held(struct st_store *s)
{
    ST_UNTIL(st_holds_some(s));
}

unsigned st_uploads(struct st_store *s)
{
    pthread_mutex_lock(&s->lock);
    unsigned n = s->uploads;
    pthread_mutex_unlock(&s->lock);
    return n;
}

void st_put(struct st_store *s, const char *path, unsigned n, size_t size, struct zc_attr *out,
            char version[40])
{
    char file[400];
    uint8_t *bytes = malloc(size + 1);
    store_path(s, "file-", path, file);
    ct_fill(n, 0, bytes, size);
    zc_autoclose int fd = open(file, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert_int_equal(write(fd, bytes, size), size);
    free(bytes);
    store_attr(file, out, version);
}

int64_t st_size(struct st_store *s, const char *path)
{
    struct stat st;
    char file[400];
    store_path(s, "file-", path, file);
    return stat(file, &st) < 0 ? -1 : st.st_size;
}

bool st_has(struct st_store *s, const char *path, unsigned n, uint64_t off, size_t len)
{
    char file[400];
    uint8_t *want = malloc(len + 1), *is = malloc(len + 1);
    store_path(s, "file-", path, file);
    zc_autoclose int fd = open(file, O_RDONLY);
    ct_fill(n, off, want, len);
    bool same =
        fd >= 0 && pread(fd, is, len, (off_t)off) == (ssize_t)len && memcmp(want, is, len) == 0;
    free(want);
    free(is);
    return same;
}

/* ------------------------------------------------------------------ the mount */

static bool world_settled(struct zc_stage_source *src, struct zc_staged *f,
                          const struct zc_attr *attr)
{
    zc_container_of(src, struct st_world, src)->settled++;
    return true;
}

static void world_unnamed(struct zc_stage_source *src, struct zc_staged *f,
                          struct zc_staged *former)
{
    zc_container_of(src, struct st_world, src)->dropped++;
}

void st_open(struct st_world *w, const char *dir, uint64_t cache, bool write_back)
{
    char staged[300];
    *w = (struct st_world){.dir = strdup(dir), .store = store_new(dir)};
    struct zc_cache_config cfg = ct_config(dir);
    cfg.size = cache ? cache : cfg.size;
    w->cache = ct_open(&cfg);
    struct zc_fetch_config f = {.chunk_size = CT_CHUNK, .seed = CT_SEED};
    assert_int_equal(zc_fetch_new(&f, w->cache, &w->fetch), 0);
    assert_int_equal(zc_fetch_src_new(w->fetch, &w->store->be, "script:", &w->fetch_src), 0);
    w->src = (struct zc_stage_source){.be = &w->store->be,
                                      .fetch = w->fetch_src,
                                      .identity = "script:",
                                      .write_back = write_back,
                                      .promoted = world_settled,
                                      .unnamed = world_unnamed};
    snprintf(staged, sizeof(staged), "%s/staged", dir);
    struct zc_stage_config s = {.dir = staged, .cache = w->cache, .fetch = w->fetch};
    assert_int_equal(zc_stage_new(&s, &w->stage), 0);
}

void st_close(struct st_world *w)
{
    zc_stage_stop(w->stage);
    zc_stage_free(w->stage);
    zc_fetch_free(w->fetch);
    zc_cache_close(w->cache);
    zc_backend_free(&w->store->be);
    free(w->dir);
}

int st_setup(void **state)
{
    struct st_world *w = malloc(sizeof(*w));
    char *dir = ct_mkdir();
    st_open(w, dir, 0, false);
    free(dir);
    *state = w;
    return 0;
}

int st_teardown(void **state)
{
    struct st_world *w = *state;
    char *dir = strdup(w->dir);
    st_close(w);
    ct_rmdir(dir);
    free(w);
    return 0;
}

/* ------------------------------------------------------------------ staged files */

struct zc_staged *st_new(struct st_world *w, const char *path)
{
    struct zc_staged *f = NULL;
    struct zc_staged_config cfg = {.source = &w->src, .path = path};
    assert_int_equal(zc_staged_new(w->stage, &cfg, &f), 0);
    return f;
}

int st_write(struct zc_staged *f, unsigned n, uint64_t off, size_t len)
{
    int r = zc_staged_write_begin(f, off, len);
    if (r < 0)
        return r;
    uint8_t *buf = malloc(len + 1);
    ct_fill(n, off, buf, len);
    assert_int_equal(pwrite(zc_staged_fd(f), buf, len, (off_t)off), len);
    zc_staged_checksum(f, off, buf, len);
    free(buf);
    zc_staged_write_end(f, off, len);
    return 0;
}

void st_answered(void *answer, int err)
{
    struct st_answer *a = answer;
    pthread_mutex_lock(&a->lock);
    assert_false(a->done);
    a->done = true;
    a->err = err;
    pthread_cond_signal(&a->came);
    pthread_mutex_unlock(&a->lock);
}

int st_wait(struct st_answer *a)
{
    pthread_mutex_lock(&a->lock);
    while (!a->done)
        pthread_cond_wait(&a->came, &a->lock);
    int err = a->err;
    pthread_mutex_unlock(&a->lock);
    return err;
}

bool st_is_answered(struct st_answer *a)
{
    pthread_mutex_lock(&a->lock);
    bool done = a->done;
    pthread_mutex_unlock(&a->lock);
    return done;
}

int st_commit(struct zc_staged *f, enum zc_commit how)
{
    struct st_answer a = ST_ANSWER;
    zc_staged_commit(f, how, st_answered, &a);
    return st_wait(&a);
}

void st_leave(struct zc_staged *f)
{
    zc_staged_close(f);
    zc_staged_unref(f);
}

static void enter_none(void *user, struct zc_staged *f, const char *path)
{
}

int st_recover(struct st_world *w)
{
    return zc_stage_recover(w->stage, &w->src, enter_none, NULL);
}

static int send_one(void *user, const struct zc_staged_info *i)
{
    struct st_world *w = user;
    struct st_answer a = ST_ANSWER;
    assert_int_equal(zc_stage_retry(w->stage, i->id, st_answered, &a), 0);
    assert_int_equal(st_wait(&a), 0);
    return 0;
}

void st_send_left(struct st_world *w)
{
    assert_int_equal(zc_stage_each(w->stage, send_one, w), 0);
}
