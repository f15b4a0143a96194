/* SPDX-License-Identifier: Apache-2.0 */
/* Many directories listed by one request: what is asked of the store, and what of a page that does
 * not say all. */
#include "unit.h"

#include "fs/vfs/metadata/entries/entries.h"
#include "vfstest.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define DIRS 300u

/* A store of DIRS directories "d000" and on, each with `files` files and a directory "in" with one.
 */
struct forest {
    struct zc_backend be;
    struct zc_backend_stats counters;
    unsigned files;
    unsigned long_one;       /* this one has a thousand */
    unsigned gone;           /* this one was deleted */
    bool both;               /* beside each directory "in" is a file of that name */
    unsigned singles, trees; /* requests so far */
    int refuses;             /* errno that trees end with, or 0 */
    bool away;               /* nothing answers */
    int64_t deadline_ns;     /* of the last request */
    bool hold;
    struct zc_req *held;
};

struct page {
    struct zc_entry entries[1100];
    char names[1100][80];
    size_t n;
};

static void page_add(struct page *p, enum zc_kind kind, const char *name)
{
    snprintf(p->names[p->n], sizeof(p->names[0]), "%s", name);
    p->entries[p->n] = (struct zc_entry){.name = p->names[p->n],
                                         .attr = {.kind = kind,
                                                  .size = kind == ZC_KIND_FILE,
                                                  .version = kind == ZC_KIND_FILE ? "v" : ""}};
    p->n++;
}

/* Of directory d, names behind `before`; false when the page is full. */
static bool page_dir(struct page *p, const struct forest *f, unsigned d, const char *before,
                     bool tree, unsigned max)
{
    unsigned files = d == f->long_one ? 1050 : f->files;
    char name[80];
    for (unsigned i = 0; i <= files; i++) {
        if (p->n + 1 >= max)
            return false;
        if (i == files && tree && f->both) {
            snprintf(name, sizeof(name), "%sin", before);
            page_add(p, ZC_KIND_FILE, name);
        }
        if (i < files)
            snprintf(name, sizeof(name), "%s%04u", before, i);
        else
            snprintf(name, sizeof(name), tree ? "%sin/it" : "%sin", before);
        page_add(p, i < files || tree ? ZC_KIND_FILE : ZC_KIND_DIR, name);
    }
    return true;
}

static void forest_answer(struct forest *f, struct zc_req *req)
{
    struct page *p = calloc(1, sizeof(*p));
    char name[40];
    unsigned d = 0;
    bool whole = true;
    if (req->from) {
        f->trees++;
        assert_string_equal(req->path, "");
        for (d = (unsigned)strtoul(req->from + 1, NULL, 10); d < DIRS && whole; d++) {
            snprintf(name, sizeof(name), "d%03u/", d);
            whole = page_dir(p, f, d, name, true, req->max);
        }
    } else {
        f->singles++;
        if (!*req->path) {
            for (; d < DIRS; d++) {
                snprintf(name, sizeof(name), "d%03u", d);
                if (d != f->gone)
                    page_add(p, ZC_KIND_DIR, name);
            }
        } else if (strlen(req->path) > 4) {
            page_add(p, ZC_KIND_FILE, "it");
        } else {
            page_dir(p, f, (unsigned)strtoul(req->path + 1, NULL, 10), "", false, 1100);
        }
    }
    req->result =
        (struct zc_result){.entries = p->entries, .n = p->n, .next_token = whole ? NULL : "more"};
    req->done(req, req->from ? f->refuses : 0);
    free(p);
}

static void forest_submit(struct zc_backend *be, struct zc_req *req)
{
    struct forest *f = zc_container_of(be, struct forest, be);
    if (req->op != ZC_OP_LIST) {
        req->done(req, req->op == ZC_OP_STAT ? -ENOENT : -EIO);
        return;
    }
    f->deadline_ns = req->deadline_ns;
    if (f->away) {
        f->singles++;
        req->done(req, -ECONNREFUSED);
    } else if (f->hold && req->from)
        f->held = req;
    else
        forest_answer(f, req);
}

static int forest_probe(struct zc_backend *be, struct zc_error *err)
{
    return 0;
}

static void forest_free(struct zc_backend *be)
{
}

static const struct zc_backend_ops forest_ops = {
    .name = "forest", .probe = forest_probe, .submit = forest_submit, .free = forest_free};

struct wood {
    struct vt_world w;
    struct forest f;
};

static void wood_new(struct wood *t, unsigned files)
{
    *t = (struct wood){.f = {.be = {.ops = &forest_ops,
                                    .url = "forest:",
                                    .traits = {.pages_cheap = true, .trees = true}},
                             .files = files,
                             .gone = DIRS,
                             .long_one = DIRS}};
    t->f.be.stats = &t->f.counters;
    vt_new(&t->w);
    struct zc_vfs_source_config cfg = {.at = "",
                                       .be = &t->f.be,
                                       .identity = "forest:",
                                       .ttl_ns = 60 * ZC_NS_PER_S,
                                       .negative_ttl_ns = -1,
                                       .uid = ZC_ID_UNSET,
                                       .gid = ZC_ID_UNSET,
                                       .file_mode = ZC_ID_UNSET,
                                       .dir_mode = ZC_ID_UNSET};
    struct zc_vfs_source *source;
    assert_int_equal(zc_vfs_source_add(t->w.v, &cfg, &source, NULL), 0);
}

static int look(struct wood *t, unsigned d, const char *name)
{
    struct zc_node node;
    char path[40];
    snprintf(path, sizeof(path), "d%03u/%s", d, name);
    return vt_walk(&t->w, path, &node);
}

/* Steps through all directories in some order that is not theirs. */
static void look_everywhere(struct wood *t)
{
    for (unsigned i = 0, d = 7; i < DIRS; i++, d = (d + 101) % DIRS) {
        assert_int_equal(look(t, d, "0001"), 0);
        assert_int_equal(look(t, d, "in/it"), 0);
        assert_int_equal(look(t, d, "0077"), d == t->f.long_one ? 0 : -ENOENT);
        assert_int_equal(look(t, d, "in/0001"), -ENOENT);
    }
}

static void short_directories_come_together(void **state)
{
    struct wood t;
    wood_new(&t, 9);
    look_everywhere(&t);
    /* The root and the first ones by themselves, with what is in them; three thousand names in
     * growing pages. */
    assert_true(t.f.singles <= 10);
    assert_true(t.f.trees >= 4 && t.f.trees <= 16);
    vt_free(&t.w);

    /* Long ones are no use to each other. */
    wood_new(&t, 400);
    for (unsigned d = 0; d < 30; d++)
        assert_int_equal(look(&t, d, "0001"), 0);
    assert_int_equal(t.f.trees, 0);
    vt_free(&t.w);
}

static void one_that_is_longer_than_the_page(void **state)
{
    struct wood t;
    wood_new(&t, 9);
    t.f.long_one = 150;
    look_everywhere(&t);
    assert_int_equal(look(&t, 150, "1049"), 0);
    assert_int_equal(look(&t, 150, "1050"), -ENOENT);
    assert_true(t.f.singles + t.f.trees < 60);
    vt_free(&t.w);
}

static void a_store_that_lists_no_trees(void **state)
{
    const int refusals[] = {-ENOTSUP, -EACCES, -EIO};
    struct wood t;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(refusals); i++) {
        wood_new(&t, 9);
        t.f.refuses = refusals[i];
        look_everywhere(&t);
        assert_int_equal(t.f.trees, 1);
        assert_int_equal(t.f.singles, 1 + 2 * DIRS);
        vt_free(&t.w);
    }
}

/* Who asked is told; the next ones are asked for alone, which may do better. */
static void a_store_that_is_away(void **state)
{
    struct wood t;
    wood_new(&t, 9);
    for (unsigned d = 0; d < 4; d++)
        assert_int_equal(look(&t, d, "0001"), 0);
    t.f.refuses = -ETIMEDOUT;
    assert_int_equal(look(&t, 201, "0001"), -ETIMEDOUT);
    t.f.refuses = 0;
    unsigned before = t.f.trees;
    for (unsigned d = 200; d < 203; d++)
        assert_int_equal(look(&t, d, "0001"), 0);
    assert_int_equal(t.f.trees, before);
    assert_int_equal(look(&t, 203, "0001"), 0);
    assert_int_equal(t.f.trees, before + 1);
    vt_free(&t.w);
}

/* Who comes for a neighbour meanwhile waits for the page, too. */
static void neighbours_wait_for_the_page(void **state)
{
    struct wood t;
    struct zc_node dir, node;
    struct vt_answer a = VT_ANSWER, b = VT_ANSWER;
    wood_new(&t, 9);
    for (unsigned d = 0; d < 12; d++)
        assert_int_equal(look(&t, d * 10, "0001"), 0);
    assert_int_equal(vt_walk(&t.w, "d205", &dir), 0);
    t.f.hold = true;
    zc_vfs_lookup(t.w.v, dir.id, "0003", vt_on_lookup, &a);
    assert_non_null(t.f.held);
    unsigned asked = t.f.trees + t.f.singles;
    assert_int_equal(vt_walk(&t.w, "d206", &dir), 0);
    zc_vfs_lookup(t.w.v, dir.id, "0004", vt_on_lookup, &b);
    assert_false(b.done);
    forest_answer(&t.f, t.f.held);
    assert_int_equal(vt_answer_get(&a), 0);
    assert_int_equal(vt_answer_get(&b), 0);
    assert_int_equal(t.f.trees + t.f.singles, asked + 1);
    assert_int_equal(vt_walk(&t.w, "d206/0005", &node), 0);
    assert_int_equal(t.f.trees + t.f.singles, asked + 1);
    vt_free(&t.w);
}

/* One that is renamed while the page is on its way has its files under the new name, too. */
static void a_neighbour_is_renamed(void **state)
{
    static const struct zc_attr attr = {.kind = ZC_KIND_DIR,
                                        .mode = ZC_ID_UNSET,
                                        .uid = ZC_ID_UNSET,
                                        .gid = ZC_ID_UNSET,
                                        .version = ""};
    struct wood t;
    struct zc_node dir, node;
    struct vt_answer a = VT_ANSWER;
    wood_new(&t, 9);
    for (unsigned d = 0; d < 12; d++)
        assert_int_equal(look(&t, d * 10, "0001"), 0);
    assert_int_equal(vt_walk(&t.w, "d205", &dir), 0);
    t.f.hold = true;
    zc_vfs_lookup(t.w.v, dir.id, "0003", vt_on_lookup, &a);
    assert_non_null(t.f.held);
    struct vfs_dir *root = t.w.v->root;
    pthread_mutex_lock(&root->lock);
    uint32_t index = vfs_dir_find(root, "d206");
    pthread_mutex_unlock(&root->lock);
    assert_int_equal(vfs_dir_rename(t.w.v, root, index, root, "a206", &attr), 0);
    forest_answer(&t.f, t.f.held);
    assert_int_equal(vt_answer_get(&a), 0);
    t.f.hold = false;
    t.f.refuses = -ENOTSUP; /* it is asked for alone */
    assert_int_equal(vt_walk(&t.w, "a206/0005", &node), 0);
    vt_free(&t.w);
}

static void later(struct wood *t)
{
    t->w.v->start_ns -= 61 * ZC_NS_PER_S;
}

/* Somebody still has a directory that was deleted, and there is a new one of its name. */
static void a_directory_and_its_successor(void **state)
{
    struct wood t;
    struct zc_node old, new;
    struct vt_answer a = VT_ANSWER;
    wood_new(&t, 9);
    look_everywhere(&t);
    for (int i = 0; i < 2; i++) { /* the second time the two are neighbours */
        assert_int_equal(vt_walk(&t.w, "d299", &old), 0);
        t.f.gone = 299;
        later(&t);
        assert_int_equal(vt_walk(&t.w, "d299", &new), -ENOENT);
        t.f.gone = DIRS;
        later(&t);
        assert_int_equal(vt_walk(&t.w, "d299", &new), 0);
        assert_int_not_equal(new.id, old.id);
    }
    for (unsigned d = 0; d < 3; d++) /* after a long listing short ones are asked for alone */
        assert_int_equal(look(&t, d, "0001"), 0);
    zc_vfs_lookup(t.w.v, old.id, "0002", vt_on_lookup, &a);
    assert_int_equal(vt_answer_get(&a), 0);
    assert_int_equal(look(&t, 299, "0003"), 0);
    vt_free(&t.w);
}

/* A key that is file and directory is the same directory each time. */
static void a_directory_that_is_a_file_too(void **state)
{
    struct wood t;
    struct zc_node first, node;
    wood_new(&t, 9);
    t.f.both = true;
    look_everywhere(&t);
    assert_int_equal(vt_walk(&t.w, "d150/in", &first), 0);
    assert_int_equal(first.kind, ZC_KIND_DIR);
    later(&t);
    look_everywhere(&t);
    assert_int_equal(vt_walk(&t.w, "d150/in", &node), 0);
    assert_int_equal(node.id, first.id);
    vt_free(&t.w);
}

/* What is known is used while the store is away, and each directory need not find that out. */
static void a_store_that_stays_away(void **state)
{
    struct wood t;
    wood_new(&t, 400);
    for (unsigned d = 0; d < 20; d++)
        assert_int_equal(look(&t, d, "0001"), 0);
    later(&t);
    t.f.away = true;
    for (unsigned round = 0; round < 10; round++) {
        unsigned asked = t.f.singles;
        for (unsigned d = 0; d < 20; d++) {
            assert_int_equal(look(&t, d, "0001"), 0);
            assert_int_equal(look(&t, d, "none"), -ENOENT);
        }
        assert_int_equal(t.f.singles, asked + 1);
        int64_t patience = t.f.deadline_ns - zc_now_ns();
        assert_true(patience < 15 * ZC_NS_PER_S);
        assert_int_equal(patience < 2 * ZC_NS_PER_S, round % 8 != 0); /* it may be slow, not away */
        assert_int_equal(look(&t, 50, "0001"), -ECONNREFUSED);        /* nothing is known of it */
        t.w.v->start_ns -= 11 * ZC_NS_PER_S;
    }
    t.f.away = false;
    unsigned asked = t.f.singles;
    for (unsigned d = 0; d < 20; d++)
        assert_int_equal(look(&t, d, "0001"), 0);
    assert_int_equal(t.f.singles, asked + 21);
    vt_free(&t.w);
}

/* A page that was requested before a refresh must not validate any directory that it fills. */
static void a_refresh_overtakes_the_page(void **state)
{
    struct wood t;
    struct zc_node dir;
    struct vt_answer a = VT_ANSWER;
    wood_new(&t, 9);
    for (unsigned d = 0; d < 12; d++)
        assert_int_equal(look(&t, d * 10, "0001"), 0);
    assert_int_equal(vt_walk(&t.w, "d205", &dir), 0);
    t.f.hold = true;
    zc_vfs_lookup(t.w.v, dir.id, "in", vt_on_lookup, &a);
    assert_non_null(t.f.held);
    zc_vfs_expire(t.w.v, &(struct zc_vfs_scope){"forest:", "d205", true});
    t.f.hold = false;
    forest_answer(&t.f, t.f.held);
    assert_true(a.done);
    struct vfs_dir *below = vfs_dir_of_node(t.w.v, a.node.id);
    pthread_mutex_lock(&below->lock);
    assert_false(vfs_dir_can_answer(t.w.v, below, "it") || vfs_dir_can_answer(t.w.v, below, "new"));
    vfs_dir_leave(t.w.v, below);
    vt_free(&t.w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(short_directories_come_together),
        cmocka_unit_test(one_that_is_longer_than_the_page),
        cmocka_unit_test(a_store_that_lists_no_trees),
        cmocka_unit_test(a_store_that_is_away),
        cmocka_unit_test(neighbours_wait_for_the_page),
        cmocka_unit_test(a_neighbour_is_renamed),
        cmocka_unit_test(a_directory_and_its_successor),
        cmocka_unit_test(a_directory_that_is_a_file_too),
        cmocka_unit_test(a_store_that_stays_away),
        cmocka_unit_test(a_refresh_overtakes_the_page),
    };
    return cmocka_run_group_tests_name("vfs_trees", tests, NULL, NULL);
}
