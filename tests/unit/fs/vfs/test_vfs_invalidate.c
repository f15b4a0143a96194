/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of invalidation: cached names become invalid when another node changes them. */
#include "namestest.h"
#include "unit.h"

#include "fs/vfs/metadata/dentry_sweep.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static struct nt_names t;

/* The invalidations that the kernel has received. */
static struct {
    unsigned n, sweeps, dir_attrs;
    bool dir_there;
    char name[ZC_NAME_BYTES];
} expired;

static void on_expire(void *user, uint64_t dir, const char *name, bool dir_there)
{
    expired.sweeps += !name;
    expired.dir_attrs += name && !*name;
    if (!name || !*name)
        return;
    expired.n++;
    expired.dir_there = dir_there;
    strcpy(expired.name, name);
}

static void changed(const char *path, enum zc_changed what)
{
    zc_vfs_invalidate(t.w.v, t.source, path, what);
}

/* Passes at most `limit` names of the dentry sweep to the kernel. */
static void sweep(unsigned limit)
{
    struct zc_vfs_dentry e;
    for (uint32_t cursor = 0; limit && zc_vfs_sweep_next(t.w.v, &cursor, &e); limit--)
        on_expire(NULL, e.dir, e.name, e.dir_there);
}

static int setup(void **state)
{
    struct zc_vfs_source_config cfg = nt_believed;
    cfg.ttl_ns = ZC_TTL_INDEFINITE; /* so that no TTL can hide a missing invalidation */
    nt_new(&t, cfg);
    memset(&expired, 0, sizeof(expired));
    zc_vfs_on_invalidate_dentry(t.w.v, on_expire, NULL);
    nt_put(&t.shop, "a", "1");
    nt_put(&t.shop, "b", "1");
    nt_put(&t.shop, "dir", NULL);
    return 0;
}

static int teardown(void **state)
{
    nt_free(&t);
    return 0;
}

static void an_invalidated_name_is_looked_up_in_the_store(void **state)
{
    struct zc_node a, b, dir, now;
    nt_listed(&t);
    assert_int_equal(nt_look(&t, "a", &a), 0);
    assert_int_equal(nt_look(&t, "b", &b), 0);
    assert_int_equal(nt_look(&t, "dir", &dir), 0);
    assert_int_equal(nt_look(&t, "new", &now), -ENOENT);

    nt_put(&t.shop, "a", "2");
    nt_put(&t.shop, "new", "1");
    assert_int_equal(nt_look(&t, "a", &now), 0);
    assert_int_equal(now.id, a.id);
    changed("a", ZC_CHANGED_NAME);
    assert_int_equal(expired.n, 1);
    assert_string_equal(expired.name, "a");
    assert_int_equal(expired.dir_attrs, 1);
    assert_false(expired.dir_there);
    assert_int_equal(nt_look(&t, "a", &now), 0);
    assert_int_not_equal(now.id, a.id);
    assert_true(now.valid_ns == ZC_TTL_INDEFINITE);

    changed("new", ZC_CHANGED_NAME);
    assert_int_equal(nt_look(&t, "new", &now), 0);
    nt_drop(&t.shop, "b");
    changed("b", ZC_CHANGED_NAME);
    assert_int_equal(nt_look(&t, "b", &now), -ENOENT);
    /* The directory keeps its inode, so no process loses its working directory. */
    changed("dir", ZC_CHANGED_NAME);
    assert_true(expired.dir_there);
    assert_int_equal(nt_look(&t, "dir", &now), 0);
    assert_int_equal(now.id, dir.id);
}

/* Another node has replaced a file that was being written here: the kernel's entry is
 * invalidated. */
static void a_remote_change_during_a_write_invalidates_the_dentry(void **state)
{
    struct zc_node a;
    int64_t began = zc_now_ns();
    assert_int_equal(nt_look(&t, "a", &a), 0);
    struct vfs_dir *root = t.w.v->root;
    for (unsigned i = 0; i < 2; i++) {
        if (i)
            changed("a", ZC_CHANGED_NAME);
        expired.n = 0;
        pthread_mutex_lock(&root->lock);
        vfs_invalidate_if_raced(t.w.v, root, (uint32_t)a.id, began);
        pthread_mutex_unlock(&root->lock);
        assert_int_equal(expired.n, i);
    }
}

static int opens(const struct zc_node *node)
{
    struct zc_object *o;
    int r = zc_vfs_open(t.w.v, node->id, &o);
    if (r == 0)
        zc_object_close(o);
    return r;
}

/* An open that has waited during a handover is sent back to repeat its lookup, but only once. */
static void an_open_after_an_invalidation_repeats_its_lookup_once(void **state)
{
    struct zc_node a, now;
    assert_int_equal(nt_look(&t, "a", &a), 0);
    uint64_t epoch = zc_vfs_epoch(t.w.v);
    assert_int_equal(opens(&a), 0);
    changed("", ZC_CHANGED_TREE);
    assert_int_equal(opens(&a), -ESTALE);
    assert_int_equal(zc_vfs_serial(t.w.v, a.id), 0);
    assert_int_not_equal(zc_vfs_epoch(t.w.v), epoch);
    assert_int_equal(nt_look(&t, "a", &now), 0);
    assert_int_equal(now.id, a.id);
    assert_int_equal(opens(&a), 0);
    usleep(2000);
    changed("a", ZC_CHANGED_NAME); /* between the lookup and the open that follows it */
    assert_int_equal(opens(&a), 0);
}

static void an_invalidated_name_renews_the_listing_of_its_directory(void **state)
{
    char names[100];
    assert_int_equal(vt_list(&t.w, ZC_NODE_ROOT, names), 0);
    assert_string_equal(names, "a b dir ");
    nt_put(&t.shop, "c", "1");
    assert_int_equal(vt_list(&t.w, ZC_NODE_ROOT, names), 0);
    assert_string_equal(names, "a b dir ");
    changed("c", ZC_CHANGED_NAME);
    assert_int_equal(vt_list(&t.w, ZC_NODE_ROOT, names), 0);
    assert_string_equal(names, "a b c dir ");
    assert_int_equal(t.shop.lists, 2);
}

/* Replaces the file while a response with its old attributes is in flight. */
static void replace_a(struct nt_shop *s)
{
    nt_put(s, "a", "2")->size = 20;
    changed("a", ZC_CHANGED_NAME);
}

static void a_request_in_flight_during_an_invalidation_is_repeated(void **state)
{
    struct zc_node now;
    t.shop.meanwhile = replace_a;
    assert_int_equal(nt_look(&t, "a", &now), 0);
    assert_int_equal(now.size, 20);
    assert_int_equal(t.shop.stats, 2);

    /* A page of a listing can be out of date in the same way; the directory is then listed
     * again. */
    char names[100];
    struct vt_answer opened = VT_ANSWER;
    t.shop.hold = true;
    zc_vfs_opendir(t.w.v, ZC_NODE_ROOT, vt_on_opendir, &opened);
    changed("b", ZC_CHANGED_NAME);
    nt_release(&t.shop);
    assert_int_equal(vt_answer_get(&opened), 0);
    vt_names(opened.dh, names);
    assert_string_equal(names, "a b dir ");
    zc_vfs_closedir(opened.dh);
    assert_int_equal(t.shop.lists, 2);
}

/* When a node changes many names, its notices name only directories or whole trees. */
static void only_the_invalidation_of_a_tree_reaches_subdirectories(void **state)
{
    struct zc_node now;
    char names[100];
    t.shop.deep = true;
    nt_listed(&t);
    assert_int_equal(nt_look(&t, "dir", &now), 0);
    assert_int_equal(vt_list(&t.w, now.id, names), 0);
    for (unsigned i = 0; i < 2; i++) { /* first the root's entries, then those of "dir" */
        assert_int_equal(nt_look(&t, "new", &now), i ? 0 : -ENOENT);
        assert_int_equal(nt_look(&t, "dir/new", &now), -ENOENT);
        nt_put(&t.shop, "new", "1");
        changed("", i ? ZC_CHANGED_TREE : ZC_CHANGED_DIRECTORY);
        sweep(UINT32_MAX);
        assert_int_equal(expired.n,
                         i + 1 + i); /* entries that the kernel holds: "dir", then "new" as well */
    }
    assert_int_equal(nt_look(&t, "dir/new", &now), 0);
}

/* Paths that are not cached need no invalidation, because their next lookup queries the store. */
static void invalidating_uncached_or_malformed_paths_is_harmless(void **state)
{
    char longest[600];
    struct zc_node now;
    memset(longest, 'x', sizeof(longest) - 1);
    longest[sizeof(longest) - 1] = '\0';
    nt_listed(&t);
    const char *paths[] = {"", "/", "a/b", "dir/x", "dir//x", "none/at/all", longest};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(paths); i++) {
        for (int what = 0; what < ZC_CHANGED_N; what++)
            changed(paths[i], (enum zc_changed)what);
    }
    assert_int_equal(nt_look(&t, "a", &now), 0);
}

/* The listing in progress has passed the place of the new name. */
static void opendir_does_not_join_an_outdated_listing(void **state)
{
    struct vt_answer early = VT_ANSWER, late = VT_ANSWER;
    char name[ZC_NAME_BYTES];
    struct zc_node node;
    for (unsigned i = 0; i < 2 * NT_PAGE; i++) {
        snprintf(name, sizeof(name), "f%04u", i);
        nt_put(&t.shop, name, "1");
    }
    t.source->in_order = t.shop.hold = t.shop.hold_next = true;
    zc_vfs_opendir(t.w.v, ZC_NODE_ROOT, vt_on_opendir, &early);
    nt_release(&t.shop);
    assert_int_equal(vt_answer_get(&early), 0);
    *(char *)t.shop.entries[0].name = 'A';
    changed("a", ZC_CHANGED_NAME);
    changed("A", ZC_CHANGED_NAME);
    zc_vfs_opendir(t.w.v, ZC_NODE_ROOT, vt_on_opendir, &late);
    nt_release(&t.shop);
    assert_int_equal(vt_answer_get(&late), 0);
    assert_int_equal(zc_vfs_readdir(late.dh, 0, false, name, &node), 1);
    zc_vfs_closedir(early.dh);
    zc_vfs_closedir(late.dh);
    assert_string_equal(name, "A");
}

static void the_age_of_a_shared_listing_counts_toward_the_ttl(void **state)
{
    struct zc_node before, after;
    t.source->cfg.ttl_ns = 6000 * ZC_NS_PER_S;
    nt_later(&t, 5000);
    t.shop.listed_ns = zc_now_ns() - 4000 * ZC_NS_PER_S;
    nt_listed(&t);
    t.shop.listed_ns = 0;
    nt_put(&t.shop, "a", "2");
    assert_int_equal(nt_look(&t, "a", &before), 0);
    assert_in_range(before.valid_ns, 1, 2000 * ZC_NS_PER_S);
    nt_later(&t, 2000);
    assert_int_equal(nt_look(&t, "a", &after), 0);
    assert_int_not_equal(after.id, before.id);
    assert_true(after.valid_ns > 4000 * ZC_NS_PER_S);
}

static void a_shared_listing_does_not_undo_later_lookups(void **state)
{
    const char *names[] = {"a", "b"};
    struct vt_answer found[] = {VT_ANSWER, VT_ANSWER};
    struct zc_node node;
    t.shop.listed_ns = zc_now_ns() - 1;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        zc_vfs_revalidate(t.w.v, ZC_NODE_ROOT, names[i], vt_on_lookup, &found[i]);
        assert_int_equal(vt_answer_get(&found[i]), 0);
    }
    nt_put(&t.shop, "a", "earlier");
    nt_drop(&t.shop, "b");
    nt_listed(&t);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(names); i++) {
        assert_int_equal(nt_look(&t, names[i], &node), 0);
        assert_int_equal(node.id, found[i].node.id);
    }
}

/* Writers resend their recent notices to a new daemon, possibly before it reads a waiting open. */
static void a_notice_after_a_handover_admits_no_waiting_open(void **state)
{
    struct zc_node a;
    assert_int_equal(nt_look(&t, "a", &a), 0);
    changed("", ZC_CHANGED_TREE);
    changed("a", ZC_CHANGED_NAME);
    assert_int_equal(opens(&a), -ESTALE);
    changed("dir", ZC_CHANGED_DIRECTORY);
    assert_int_equal(opens(&a), -ESTALE);
}

static void repeated_sweeps_advance_and_admit_retries(void **state)
{
    struct zc_node a, b;
    assert_int_equal(nt_look(&t, "a", &a), 0);
    assert_int_equal(nt_look(&t, "b", &b), 0);
    changed("", ZC_CHANGED_TREE);
    sweep(1);
    nt_later(&t, 100);
    assert_int_equal(opens(&a), -ESTALE);
    t.w.v->start_ns += 100 * ZC_NS_PER_S; /* so that the retry is in time on a slow machine */
    assert_int_equal(nt_look(&t, "a", &a), 0);
    assert_int_equal(nt_look(&t, "b", &b), 0);
    changed("", ZC_CHANGED_TREE);
    assert_int_equal(opens(&a), 0);
    assert_int_equal(opens(&b), -ESTALE);
    sweep(UINT32_MAX);
    assert_int_equal(expired.n, 2);
    assert_int_equal(expired.sweeps, 3);
    sweep(UINT32_MAX);
    assert_int_equal(expired.n, 4);
}

static void put_many(void)
{
    nt_drop(&t.shop, "a");
    nt_drop(&t.shop, "b");
    nt_drop(&t.shop, "dir");
    nt_put_many(&t.shop);
}

static void colliding_retries_are_admitted_and_swept(void **state)
{
    struct zc_node nodes[2 * SWEEP_REFUSAL_SLOTS];
    const unsigned n = ZC_ARRAY_SIZE(nodes);
    put_many();
    nt_listed(&t);
    for (unsigned i = 0; i < n; i++)
        assert_int_equal(nt_look(&t, t.shop.entries[i].name, &nodes[i]), 0);
    changed("", ZC_CHANGED_TREE);
    nt_later(&t, 100);
    for (unsigned i = 0; i < n; i++)
        assert_int_equal(opens(&nodes[i]), -ESTALE);
    t.w.v->start_ns += 100 * ZC_NS_PER_S; /* so that the retries are in time on a slow machine */
    for (unsigned i = 0; i < n; i++)
        assert_int_equal(nt_look(&t, t.shop.entries[i].name, &nodes[i]), 0);
    changed("", ZC_CHANGED_TREE);
    for (unsigned i = 0; i < n; i++)
        assert_int_equal(opens(&nodes[i]), 0);
    sweep(UINT32_MAX);
    assert_int_equal(expired.n, n);
}

static void a_large_directory_is_swept(void **state)
{
    const unsigned referenced = 25;
    struct zc_node node;
    put_many();
    nt_listed(&t);
    for (unsigned i = 1; i <= referenced; i++)
        assert_int_equal(nt_look(&t, t.shop.entries[i * NT_MANY / referenced - 1].name, &node), 0);
    vfs_expire(t.w.v, t.source, "", false);
    assert_int_equal(opens(&node), 0);
    changed("", ZC_CHANGED_DIRECTORY);
    vfs_expire(t.w.v, t.source, "", false);
    assert_int_equal(expired.n, 0);
    assert_int_equal(expired.sweeps, 3);
    sweep(10); /* interrupted, as by a handover that fails */
    assert_int_equal(opens(&node), -ESTALE);
    sweep(UINT32_MAX);
    assert_int_equal(expired.n, referenced);
    assert_string_equal(expired.name, t.shop.entries[NT_MANY - 1].name);
}

static void small_directories_of_a_large_tree_are_swept_too(void **state)
{
    struct zc_node a, small, large;
    struct vt_answer opened = {0};
    char names[100];
    t.shop.deep = true;
    assert_int_equal(nt_look(&t, "dir", &small), 0);
    assert_int_equal(vt_list(&t.w, small.id, names), 0);
    assert_int_equal(nt_look(&t, "dir/a", &a), 0);
    assert_int_equal(nt_look(&t, "dir/dir", &large), 0);
    put_many();
    nt_put(&t.shop, "dir", NULL);
    zc_vfs_opendir(t.w.v, large.id, vt_on_opendir, &opened);
    assert_int_equal(vt_answer_get(&opened), 0);
    zc_vfs_closedir(opened.dh);
    changed("dir", ZC_CHANGED_TREE);
    assert_int_equal(opens(&a), -ESTALE);
}

static void a_full_owner_table_exposes_no_file(void **state)
{
    struct zc_vfs *v = t.w.v;
    struct zc_node node;
    v->owners = reallocarray(v->owners, VFS_LOCAL_MTIME, sizeof(*v->owners));
    assert_non_null(v->owners);
    for (; v->owners_n < VFS_LOCAL_MTIME - 1; v->owners_n++)
        v->owners[v->owners_n] = (struct vfs_owner){.mode = 0666, .uid = v->owners_n};
    nt_find(&t.shop, "a")->mode = 0600;
    nt_find(&t.shop, "b")->mode = 0400;
    assert_int_equal(nt_look(&t, "a", &node), 0);
    assert_int_equal(nt_look(&t, "b", &node), 0);
    assert_int_equal(node.mode, 0700);
}

static void colliding_paths_hide_no_change(void **state)
{
    struct zc_node a;
    char name[16];
    assert_int_equal(nt_look(&t, "a", &a), 0);
    /* Each notice below is overtaken by one with a later time. */
    for (unsigned i = 0; i < VFS_REMOTE_CHANGE_SLOTS; i++)
        t.w.v->remote_changes[i] = INT64_MAX;
    for (unsigned i = 0; i < 10 * VFS_REMOTE_CHANGE_SLOTS; i++) {
        snprintf(name, sizeof(name), "%u", i);
        changed(name, ZC_CHANGED_NAME);
    }
    pthread_mutex_lock(&t.w.v->root->lock);
    vfs_invalidate_if_raced(t.w.v, t.w.v->root, (uint32_t)a.id, INT64_MAX);
    pthread_mutex_unlock(&t.w.v->root->lock);
    assert_string_equal(expired.name, "a");
}

static void a_directory_without_a_number_is_not_empty_or_missing(void **state)
{
    struct zc_vfs *v = t.w.v;
    struct zc_node dir, node;
    char names[100];
    t.shop.deep = true;
    assert_int_equal(nt_look(&t, "dir", &dir), 0);
    v->free_ids[v->free_n++] = VFS_DIRS_MAX; /* the next number */
    assert_int_equal(vt_list(&t.w, dir.id, names), -ESTALE);
    assert_int_equal(nt_look(&t, "dir/a", &node), -ESTALE);
    v->free_n--;
    assert_int_equal(vt_list(&t.w, dir.id, names), 0);
    assert_string_equal(names, "a b dir ");
}

static int revalidate(const char *name)
{
    struct vt_answer answer = VT_ANSWER;
    zc_vfs_revalidate(t.w.v, ZC_NODE_ROOT, name, vt_on_lookup, &answer);
    return vt_answer_get(&answer);
}

/* Reads the root and its subdirectory, and returns the number of listings that this took. */
static unsigned listings_of_a_walk(void)
{
    char names[256];
    struct zc_node dir;
    unsigned before = t.shop.lists;
    nt_listed(&t);
    assert_int_equal(nt_look(&t, "dir", &dir), 0);
    assert_int_equal(vt_list(&t.w, dir.id, names), 0);
    return t.shop.lists - before;
}

static void only_a_contradicting_lookup_renews_the_listings_below(void **state)
{
    static const struct {
        const char *name, *version; /* a NULL version means that the store lacks the name */
        bool notified;
        unsigned listings;
    } cases[] = {
        {"a", "1", false, 0}, {"missing", NULL, false, 0}, {"new", "1", false, 2},
        {"a", "2", false, 2}, {"b", NULL, false, 2},       {"notified", "1", true, 1},
    };
    listings_of_a_walk();
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        if (cases[i].version)
            nt_put(&t.shop, cases[i].name, cases[i].version);
        else if (nt_find(&t.shop, cases[i].name))
            nt_drop(&t.shop, cases[i].name);
        if (cases[i].notified)
            changed(cases[i].name, ZC_CHANGED_NAME);
        assert_int_equal(revalidate(cases[i].name), cases[i].version ? 0 : -ENOENT);
        assert_int_equal(listings_of_a_walk(), cases[i].listings);
        assert_int_equal(listings_of_a_walk(), 0);
    }
}

static void a_lookup_of_another_marker_can_contradict_a_listing(void **state)
{
    struct zc_node node;
    t.source->cfg.negative_ttl_ns = 0;
    listings_of_a_walk();
    nt_put(&t.shop, "success", "1");
    for (unsigned before = t.shop.lists; t.shop.lists == before;)
        assert_int_equal(nt_look(&t, "failure", &node), -ENOENT);
    assert_int_equal(listings_of_a_walk(), 2);
}

static void opendir_does_not_join_a_listing_from_before_a_contradiction(void **state)
{
    struct vt_answer reader = VT_ANSWER;
    struct zc_node node;
    nt_listed(&t);
    t.source->in_order = t.shop.hold = true;
    vfs_list(t.w.v, t.w.v->root, NULL);
    nt_put(&t.shop, "marker", "1");
    assert_int_equal(revalidate("marker"), 0);
    zc_vfs_opendir(t.w.v, ZC_NODE_ROOT, vt_on_opendir, &reader);
    assert_int_equal(nt_look(&t, "a", &node), 0); /* a known name does not wait */
    nt_release(&t.shop);
    assert_int_equal(vt_answer_get(&reader), 0);
    zc_vfs_closedir(reader.dh);
    assert_int_equal(t.shop.lists, 3);
}

static void a_contradicted_listing_is_used_until_an_outage_ends(void **state)
{
    listings_of_a_walk();
    nt_put(&t.shop, "marker", "1");
    assert_int_equal(revalidate("marker"), 0);
    t.shop.down = -ETIMEDOUT;
    listings_of_a_walk();
    t.shop.down = 0;
    assert_int_equal(listings_of_a_walk(), 0);
    nt_later(&t, 11);
    assert_int_equal(listings_of_a_walk(), 2);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(an_invalidated_name_is_looked_up_in_the_store),
        T(a_remote_change_during_a_write_invalidates_the_dentry),
        T(an_open_after_an_invalidation_repeats_its_lookup_once),
        T(a_notice_after_a_handover_admits_no_waiting_open),
        T(repeated_sweeps_advance_and_admit_retries),
        T(colliding_retries_are_admitted_and_swept),
        T(a_large_directory_is_swept),
        T(small_directories_of_a_large_tree_are_swept_too),
        T(a_full_owner_table_exposes_no_file),
        T(an_invalidated_name_renews_the_listing_of_its_directory),
        T(a_request_in_flight_during_an_invalidation_is_repeated),
        T(only_the_invalidation_of_a_tree_reaches_subdirectories),
        T(invalidating_uncached_or_malformed_paths_is_harmless),
        T(opendir_does_not_join_an_outdated_listing),
        T(the_age_of_a_shared_listing_counts_toward_the_ttl),
        T(a_shared_listing_does_not_undo_later_lookups),
        T(only_a_contradicting_lookup_renews_the_listings_below),
        T(a_lookup_of_another_marker_can_contradict_a_listing),
        T(opendir_does_not_join_a_listing_from_before_a_contradiction),
        T(a_contradicted_listing_is_used_until_an_outage_ends),
        T(colliding_paths_hide_no_change),
        T(a_directory_without_a_number_is_not_empty_or_missing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
