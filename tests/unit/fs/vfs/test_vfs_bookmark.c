/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the listing of a large directory that only lookups need, which stops and continues. */
#include "fs/vfs/metadata/entries/entries.h"
#include "namestest.h"
#include "unit.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#define TTL_S 60U
#define PAGES (NT_MANY / NT_PAGE)

static bool is_listed(struct nt_names *t)
{
    return t->w.v->root->state == VFS_LISTED;
}

static int look_up(struct nt_names *t, unsigned number, struct zc_node *node)
{
    char name[20];
    snprintf(name, sizeof(name), "f%u", number);
    return nt_look(t, name, node);
}

/* Looks up files in a scattered order, until the store has sent so many pages or the whole listing. */
static void look_up_until(struct nt_names *t, unsigned pages)
{
    struct zc_node node;
    for (unsigned i = 1; t->shop.pages < pages && !is_listed(t); i++) {
        assert_true(i < NT_MANY);
        assert_int_equal(look_up(t, NT_MANY - 1 - i * 7919 % (NT_MANY - NT_PAGE), &node), 0);
    }
}

/* Mounts a store whose listing has stopped after a few pages. */
static void start(struct nt_names *t, struct zc_vfs_source_config cfg, bool in_order)
{
    nt_new(t, cfg);
    nt_put_many(&t->shop);
    t->source->cfg.writable = !cfg.frozen;
    atomic_store(&t->source->in_order, in_order);
    look_up_until(t, 1);
    assert_false(is_listed(t) || t->w.v->root->listing);
}

/* Asserts that the mount shows exactly the store's names and sizes, without a further listing. */
static void assert_shows_the_store(struct nt_names *t)
{
    char name[ZC_NAME_BYTES];
    struct zc_node node;
    unsigned pages = t->shop.pages, n = 0;
    struct zc_dirh *dh = nt_opened(t);
    while (zc_vfs_readdir(dh, n, false, name, &node) == 1)
        n++;
    zc_vfs_closedir(dh);
    assert_int_equal(n, t->shop.n);
    for (unsigned i = 0; i < t->shop.n; i++) {
        assert_int_equal(nt_look(t, t->shop.entries[i].name, &node), 0);
        assert_int_equal(node.size, t->shop.entries[i].attr.size);
    }
    assert_int_equal(t->shop.pages, pages);
}

static void lookups_request_each_page_once(void **state)
{
    for (unsigned cell = 0; cell < 4; cell++) {
        struct nt_names t;
        struct zc_vfs_source_config cfg = nt_believed;
        cfg.frozen = cell & 1;
        cfg.ttl_ns = cfg.frozen ? ZC_TTL_INDEFINITE : cfg.ttl_ns;
        start(&t, cfg, cell & 2);
        look_up_until(&t, UINT_MAX);
        assert_int_equal(t.shop.lists, 1);
        assert_int_equal(t.shop.pages, PAGES);
        assert_shows_the_store(&t);
        nt_free(&t);
    }
}

/* The store changes within the first pages. The shop's tokens are positions, so it keeps its size. */
static void replace_names(struct nt_names *t)
{
    free((char *)t->shop.entries[1].name);
    t->shop.entries[1].name = strdup("new");
    nt_put(&t->shop, "f2", "other");
}

static void assert_shows_replaced_names(struct nt_names *t)
{
    struct zc_node node;
    assert_int_equal(nt_look(t, "new", &node), 0);
    assert_int_equal(nt_look(t, "f1", &node), -ENOENT);
    assert_int_equal(nt_look(t, "f2", &node), 0);
    assert_int_equal(node.size, 10);
}

static void a_continued_listing_expires_with_its_first_page(void **state)
{
    static const struct {
        unsigned cached_s,
            paused_s; /* the first pages' age in the cluster's cache, and then here */
    } ages[] = {{0, 10}, {0, 40}, {20, 20}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(ages); i++) {
        struct nt_names t;
        struct zc_node node;
        int64_t left_ns = (TTL_S - ages[i].cached_s - ages[i].paused_s) * ZC_NS_PER_S;
        nt_new(&t, nt_believed);
        nt_put_many(&t.shop);
        nt_later(&t, TTL_S);
        t.shop.listed_ns = ages[i].cached_s ? zc_now_ns() - ages[i].cached_s * ZC_NS_PER_S : 0;
        look_up_until(&t, 1);
        t.shop.listed_ns = 0;
        replace_names(&t);
        nt_later(&t, ages[i].paused_s);
        look_up_until(&t, UINT_MAX);
        assert_int_equal(t.shop.lists, 1);
        assert_int_equal(nt_look(&t, "f1", &node), 0);
        assert_in_range(node.valid_ns, 1, left_ns);
        nt_later(&t, (unsigned)(left_ns / ZC_NS_PER_S));
        assert_shows_replaced_names(&t);
        nt_free(&t);
    }
}

static void on_done(void *user, int err)
{
    vt_answer_set(user, err, NULL, NULL);
}

static void time_passes(struct nt_names *t)
{
    nt_later(t, TTL_S);
}

static void a_node_changes_a_name(struct nt_names *t)
{
    zc_vfs_invalidate(t->w.v, t->source, "new", ZC_CHANGED_NAME);
}

static void a_node_changes_the_directory(struct nt_names *t)
{
    zc_vfs_invalidate(t->w.v, t->source, "", ZC_CHANGED_DIRECTORY);
}

static void a_version_is_stale(struct nt_names *t)
{
    struct zc_node node;
    assert_int_equal(nt_look(t, "f2", &node), 0);
    zc_vfs_stale(t->w.v, node.id);
}

static void the_mount_removes_a_file(struct nt_names *t)
{
    struct vt_answer removed = VT_ANSWER;
    zc_vfs_remove(t->w.v, ZC_NODE_ROOT, "f3", ZC_KIND_FILE, on_done, &removed);
    assert_int_equal(vt_answer_get(&removed), 0);
}

static void the_store_refuses_the_token(struct nt_names *t)
{
    struct zc_node node;
    t->shop.hold = true;
    for (unsigned i = NT_MANY / 2; !t->shop.held; i++)
        assert_int_equal(look_up(t, i, &node), 0);
    struct zc_req *req = zc_steal_ptr(&t->shop.held);
    t->shop.hold = false;
    req->done(req, -EINVAL);
}

static void doubtful_pages_are_listed_again(void **state)
{
    static void (*const events[])(struct nt_names *) = {
        time_passes,        a_node_changes_a_name,    a_node_changes_the_directory,
        a_version_is_stale, the_mount_removes_a_file, the_store_refuses_the_token};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(events); i++) {
        struct nt_names t;
        start(&t, nt_believed, true);
        replace_names(&t);
        events[i](&t);
        look_up_until(&t, UINT_MAX);
        assert_int_equal(t.shop.lists, 2);
        assert_shows_replaced_names(&t);
        assert_shows_the_store(&t);
        nt_free(&t);
    }
}

static void a_change_during_the_first_pages_leaves_no_bookmark(void **state)
{
    struct nt_names t;
    struct zc_node node;
    start(&t, nt_believed, true);
    t.shop.hold = true;
    for (unsigned i = NT_MANY / 2; !t.shop.held; i++)
        assert_int_equal(look_up(&t, i, &node), 0);
    replace_names(&t);
    a_node_changes_a_name(&t);
    nt_release(&t.shop);
    look_up_until(&t, UINT_MAX);
    assert_shows_the_store(&t);
    nt_free(&t);
}

static void a_name_that_a_lookup_has_found_outranks_the_earlier_pages(void **state)
{
    for (int cached = 0; cached < 2; cached++) {
        struct nt_names t;
        struct zc_node node;
        nt_new(&t, nt_believed);
        nt_put_many(&t.shop);
        char *name = (char *)t.shop.entries[1].name;
        if (cached)
            assert_int_equal(nt_look(&t, name, &node), 0);
        nt_later(&t, TTL_S);
        name[0] = 'g';
        look_up_until(&t, 1);
        name[0] = 'f';
        assert_int_equal(nt_look(&t, name, &node), 0);
        look_up_until(&t, UINT_MAX);
        assert_int_equal(nt_look(&t, name, &node), 0);
        nt_free(&t);
    }
}

/* The listing stops where a directory "m" could still follow, and hide the file. */
static void a_file_before_the_bookmark_stays_unless_a_directory_hides_it(void **state)
{
    for (int hidden = 0; hidden < 2; hidden++) {
        struct nt_names t;
        struct zc_node node;
        nt_new(&t, nt_believed);
        nt_put_many(&t.shop);
        const char *names[] = {"m", "m-1", "m"};
        for (int i = 0; i < 2 + hidden; i++) {
            struct zc_entry *e = &t.shop.entries[VFS_BIG_DIR + NT_PAGE - 2 + i];
            free((char *)e->name);
            e->name = strdup(names[i]);
            e->attr.kind = i == 2 ? ZC_KIND_DIR : ZC_KIND_FILE;
        }
        for (unsigned i = NT_MANY - 1; !is_listed(&t); i--)
            assert_int_equal(look_up(&t, i, &node), 0);
        uint32_t m = vfs_dir_find(t.w.v->root, "m");
        assert_int_not_equal(m, UINT32_MAX);
        assert_int_equal(t.w.v->root->entries[m].flags & VFS_DIR, hidden ? VFS_DIR : 0);
        assert_int_equal(t.w.v->root->live, NT_MANY - hidden);
        nt_free(&t);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lookups_request_each_page_once),
        cmocka_unit_test(a_continued_listing_expires_with_its_first_page),
        cmocka_unit_test(doubtful_pages_are_listed_again),
        cmocka_unit_test(a_change_during_the_first_pages_leaves_no_bookmark),
        cmocka_unit_test(a_name_that_a_lookup_has_found_outranks_the_earlier_pages),
        cmocka_unit_test(a_file_before_the_bookmark_stays_unless_a_directory_hides_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
