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

/* Looks up files in a scattered order, until the store has sent so many pages or the whole
 * listing. */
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

/* Asserts that the mount shows exactly the store's names and sizes, after at most one more pass. */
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
    assert_in_range(t->shop.pages, pages, pages + PAGES);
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
        unsigned stats = t.shop.stats;
        for (unsigned i = 0; i < NT_MANY; i++)
            assert_int_equal(look_up(&t, i, &(struct zc_node){0}), 0);
        /* Only the names that a directory could have hidden at a stop are queried. */
        assert_in_range(t.shop.stats, stats, stats + PAGES);
        assert_int_equal(t.shop.pages, PAGES);
        assert_shows_the_store(&t);
        nt_free(&t);
    }
}

/* The store changes within the first pages. The shop's tokens are positions, so it keeps its
 * size. */
static void replace_names(struct nt_names *t)
{
    free((char *)t->shop.entries[1].name);
    t->shop.entries[1].name = strdup("new");
    nt_put(&t->shop, "f2", "other");
}

/* A frozen source keeps the names and versions that it has seen. */
static void assert_shows_replaced_names(struct nt_names *t)
{
    struct zc_node node;
    bool frozen = t->source->cfg.frozen;
    assert_int_equal(nt_look(t, "new", &node), 0);
    assert_int_equal(nt_look(t, "f1", &node), frozen ? 0 : -ENOENT);
    assert_int_equal(nt_look(t, "f2", &node), 0);
    assert_int_equal(node.size, frozen ? 1 : 10);
}

static void early_entries_expire_with_their_page(void **state)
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

/* Looks up files until the listing continues, and delays its next page. */
static void continue_and_hold(struct nt_names *t)
{
    struct zc_node node;
    t->shop.hold = true;
    for (unsigned i = NT_MANY - 1; !t->shop.held; i--)
        assert_int_equal(look_up(t, i, &node), 0);
}

static void the_store_refuses_the_token(struct nt_names *t)
{
    continue_and_hold(t);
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
    start(&t, nt_believed, true);
    continue_and_hold(&t);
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

enum { CELL_INDEFINITE = 1, CELL_FROZEN = 2, CELL_IN_ORDER = 4, CELLS = 8 };

/* Like start, but another client then changes the first pages. */
static void start_and_change(struct nt_names *t, unsigned cell)
{
    struct zc_vfs_source_config cfg = nt_believed;
    cfg.frozen = cell & CELL_FROZEN;
    if (cell & (CELL_INDEFINITE | CELL_FROZEN))
        cfg.ttl_ns = ZC_TTL_INDEFINITE;
    start(t, cfg, cell & CELL_IN_ORDER);
    replace_names(t);
}

static void a_lookup_finds_the_new_name(struct nt_names *t)
{
    struct zc_node node;
    assert_int_equal(nt_look(t, "new", &node), 0);
}

static void a_readdir_lists_again(struct nt_names *t)
{
    nt_listed(t);
    unsigned stats = t->shop.stats;
    assert_shows_replaced_names(t);
    assert_int_equal(t->shop.stats, stats);
    assert_int_equal(t->shop.pages, 2 * PAGES);
}

static void an_unreachable_store_proves_no_absence(struct nt_names *t)
{
    struct zc_node node;
    struct vt_answer opened = VT_ANSWER;
    t->shop.down = -EIO;
    vfs_mark_unreachable(t->w.v, t->source);
    assert_int_equal(nt_look(t, "new", &node), -EIO);
    zc_vfs_opendir(t->w.v, ZC_NODE_ROOT, vt_on_opendir, &opened);
    assert_int_equal(vt_answer_get(&opened), -EIO);
}

static int ignore_page(void *user, uint32_t page, const void *p, size_t n)
{
    return 0;
}

static void nothing_is_saved(struct nt_names *t)
{
    assert_int_equal(vfs_pages_make(t->w.v, t->w.v->root, ignore_page, NULL), -EAGAIN);
}

static void a_continued_listing_is_not_complete(void **state)
{
    static void (*const checks[])(struct nt_names *) = {
        a_lookup_finds_the_new_name, a_readdir_lists_again, an_unreachable_store_proves_no_absence,
        nothing_is_saved};
    for (unsigned i = 0; i < CELLS * ZC_ARRAY_SIZE(checks); i++) {
        struct nt_names t;
        start_and_change(&t, i % CELLS);
        look_up_until(&t, UINT_MAX);
        assert_int_equal(t.shop.lists, 1);
        checks[i / CELLS](&t);
        nt_free(&t);
    }
}

/* Continues the listing, and delays its next page or its last one. */
static void hold_page(struct nt_names *t, bool last)
{
    continue_and_hold(t);
    while (last && t->shop.pages < PAGES - 1) {
        t->shop.hold_next = true;
        nt_release(&t->shop);
        if (!t->shop.held)
            continue_and_hold(t);
    }
}

static void a_readdir_does_not_join_a_continued_listing(void **state)
{
    for (unsigned i = 0; i < 2 * CELLS; i++) {
        struct nt_names t;
        struct zc_node node;
        struct vt_answer opened = VT_ANSWER;
        char name[ZC_NAME_BYTES];
        bool found = false;
        start_and_change(&t, i % CELLS);
        hold_page(&t, i >= CELLS);
        unsigned pages = t.shop.pages;
        zc_vfs_opendir(t.w.v, ZC_NODE_ROOT, vt_on_opendir, &opened);
        nt_release(&t.shop);
        assert_int_equal(vt_answer_get(&opened), 0);
        for (unsigned at = 0; zc_vfs_readdir(opened.dh, at, false, name, &node) == 1; at++)
            found = found || strcmp(name, "new") == 0;
        zc_vfs_closedir(opened.dh);
        assert_true(found);
        assert_int_equal(t.shop.pages, pages + 1 + PAGES);
        nt_free(&t);
    }
}

struct walker {
    struct vfs_wait wait;
    struct vt_answer listed;
};

static void on_listed(struct vfs_wait *w, int err)
{
    on_done(&zc_container_of(w, struct walker, wait)->listed, err);
}

static void a_walk_does_not_join_a_continued_listing(void **state)
{
    for (int last = 0; last < 2; last++) {
        struct nt_names t;
        struct walker w = {{.background = true, .done = on_listed}, VT_ANSWER};
        start_and_change(&t, 0);
        hold_page(&t, last);
        vfs_list(t.w.v, t.w.v->root, &w.wait);
        nt_release(&t.shop);
        assert_int_equal(vt_answer_get(&w.listed), 0);
        assert_int_not_equal(vfs_dir_find(t.w.v->root, "new"), UINT32_MAX);
        assert_shows_replaced_names(&t);
        nt_free(&t);
    }
}

static void prefetch_joins_a_continued_listing(void **state)
{
    for (unsigned i = 0; i < 2 * CELLS; i++) {
        struct nt_names t;
        struct walker w = {{.first = true, .background = true, .done = on_listed}, VT_ANSWER};
        start_and_change(&t, i % CELLS);
        hold_page(&t, i >= CELLS);
        vfs_list(t.w.v, t.w.v->root, &w.wait);
        nt_release(&t.shop);
        assert_int_equal(vt_answer_get(&w.listed), 0);
        assert_int_equal(t.shop.lists, 1);
        nt_free(&t);
    }
}

static void missing_names_cost_one_more_pass(void **state)
{
    for (unsigned cell = 0; cell < CELLS; cell++) {
        struct nt_names t;
        struct zc_node node;
        start_and_change(&t, cell);
        look_up_until(&t, UINT_MAX);
        unsigned paid = NT_MANY / VFS_ENTRIES_PER_SINGLE_LOOKUP, stats = t.shop.stats;
        for (unsigned i = 0; i < 10 * paid; i++) {
            assert_int_equal(look_up(&t, NT_MANY + i, &node), -ENOENT);
            if (i < paid)
                assert_int_equal(t.shop.pages, PAGES);
        }
        assert_int_equal(t.shop.pages, 2 * PAGES);
        /* Each query of a missing name also asks for a symbolic link. */
        assert_in_range(t.shop.stats - stats, paid, 2 * (paid + 2));
        assert_shows_replaced_names(&t);
        nt_free(&t);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lookups_request_each_page_once),
        cmocka_unit_test(early_entries_expire_with_their_page),
        cmocka_unit_test(doubtful_pages_are_listed_again),
        cmocka_unit_test(a_change_during_the_first_pages_leaves_no_bookmark),
        cmocka_unit_test(a_name_that_a_lookup_has_found_outranks_the_earlier_pages),
        cmocka_unit_test(a_file_before_the_bookmark_stays_unless_a_directory_hides_it),
        cmocka_unit_test(a_continued_listing_is_not_complete),
        cmocka_unit_test(a_readdir_does_not_join_a_continued_listing),
        cmocka_unit_test(a_walk_does_not_join_a_continued_listing),
        cmocka_unit_test(prefetch_joins_a_continued_listing),
        cmocka_unit_test(missing_names_cost_one_more_pass),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
