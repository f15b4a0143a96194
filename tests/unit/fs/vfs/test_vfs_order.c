/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the readdir order, of reading a directory while it is being listed, and of trimming the
 * directory cache. */
#include "fs/vfs/metadata/entries/entries.h"
#include "namestest.h"
#include "unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static void names_are_in_the_order_of_keys(void **state)
{
    static const struct {
        const char *name;
        bool dir;
    } sorted[] = {{"A", true}, {"a", false}, {"a ", true},  {"a-b", false},      {"a.txt", false},
                  {"a", true}, {"a0", true}, {"ab", false}, {"\xc3\xa4", false}, {"\xff", false}};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(sorted); i++) {
        for (size_t k = 0; k < ZC_ARRAY_SIZE(sorted); k++) {
            int r = vfs_name_order(sorted[i].name, sorted[i].dir, sorted[k].name, sorted[k].dir);
            assert_int_equal((r > 0) - (r < 0), (i > k) - (i < k));
        }
    }
}

static void versions_come_back_as_they_were(void **state)
{
    static const struct {
        const char *version;
        size_t most; /* maximum packed size in bytes */
    } cases[] = {{"", 1},
                 {"e\"0123456789abcdef0123456789abcdef\"", 16},
                 {"e\"0123456789ABCDEF0123456789abcdef\"", 36},
                 {"e\"0123456789abcdef0123456789abcdef-12\"", 39},
                 {"e0123456789abcdef0123456789abcdef12", 36},
                 {"t1767225600:7", 14},
                 {"16387:1767225600123456789:1767225600123456789:105000", 28},
                 {"-1:0", 3}};
    uint8_t packed[VFS_VERSION_BYTES], other[VFS_VERSION_BYTES];
    char out[ZC_VERSION_MAX + 1], text[ZC_VERSION_MAX + 1];
    bool digest;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        size_t n = vfs_version_pack(cases[i].version, packed, &digest);
        assert_true(n <= cases[i].most);
        assert_int_equal(vfs_version_bytes(packed, digest), n);
        vfs_version_unpack(packed, digest, out);
        assert_string_equal(out, cases[i].version);
    }
    for (unsigned kind = 0; kind < 2; kind++) { /* digits, then other text, each in every length */
        for (size_t len = 0; len <= ZC_VERSION_MAX; len++) {
            memset(text, kind ? 'x' : '7', len);
            text[len] = '\0';
            size_t n = vfs_version_pack(text, packed, &digest);
            assert_true(n <= sizeof(packed) && !digest);
            assert_int_equal(vfs_version_bytes(packed, digest), n);
            vfs_version_unpack(packed, digest, out);
            assert_string_equal(out, text);
            text[len ? len - 1 : 0] = '8';
            text[len ? len : 1] = '\0';
            if (len)
                assert_true(vfs_version_pack(text, other, &digest) != n ||
                            memcmp(packed, other, n) != 0);
        }
    }
}

/* ------------------------------------------------------------------ readdir during a listing */

/* Opens a directory of `pages` pages, of which only the first has arrived. */
static struct zc_dirh *first_page(struct nt_names *t, unsigned pages)
{
    struct vt_answer a = VT_ANSWER;
    char name[20];
    nt_new(t, nt_believed);
    t->source->in_order = true;
    for (unsigned i = 0; i < pages * NT_PAGE; i++) {
        snprintf(name, sizeof(name), "%05u", i);
        nt_put(&t->shop, name, "1");
    }
    t->shop.hold = true;
    zc_vfs_opendir(t->w.v, ZC_NODE_ROOT, vt_on_opendir, &a);
    assert_false(a.done);
    t->shop.hold_next = true;
    nt_release(&t->shop);
    assert_int_equal(vt_answer_get(&a), 0);
    return a.dh;
}

/* Reads entries from *at on, asserts that they are in order, and returns their number. */
static unsigned read_on(struct zc_dirh *dh, uint64_t *at, char last[ZC_NAME_BYTES], int *end)
{
    char name[ZC_NAME_BYTES];
    struct zc_node node;
    unsigned n = 0;
    while ((*end = zc_vfs_readdir(dh, *at, false, name, &node)) == 1) {
        ++*at;
        if (!name[0])
            continue;
        assert_true(strcmp(last, name) < 0);
        strcpy(last, name);
        n++;
    }
    return n;
}

static void on_more(void *user, int err)
{
    vt_answer_set(user, err, NULL, NULL);
}

static void names_come_with_their_page(void **state)
{
    struct nt_names t;
    char last[ZC_NAME_BYTES] = "";
    uint64_t at = 0;
    int end;
    struct zc_dirh *dh = first_page(&t, 3);
    /* The last name is withheld: the next page may reveal a directory of the same name. */
    assert_int_equal(read_on(dh, &at, last, &end), NT_PAGE - 1);
    assert_int_equal(end, -EAGAIN);
    struct vt_answer more = VT_ANSWER;
    zc_vfs_readdir_wait(dh, at, on_more, &more);
    assert_false(more.done);
    t.shop.hold_next = true;
    nt_release(&t.shop);
    assert_int_equal(vt_answer_get(&more), 0);
    assert_int_equal(read_on(dh, &at, last, &end), NT_PAGE);
    nt_release(&t.shop);
    assert_int_equal(read_on(dh, &at, last, &end), NT_PAGE + 1);
    assert_int_equal(end, 0);
    zc_vfs_closedir(dh);
    assert_int_equal(t.shop.pages, 3);
    nt_free(&t);
}

static void a_listing_that_fails_ends_with_its_error(void **state)
{
    struct nt_names t;
    char last[ZC_NAME_BYTES] = "";
    uint64_t at = 0;
    int end;
    struct zc_dirh *dh = first_page(&t, 3);
    t.shop.down = -ETIMEDOUT;
    nt_release(&t.shop);
    assert_int_equal(read_on(dh, &at, last, &end), NT_PAGE);
    assert_int_equal(end, -ETIMEDOUT);
    zc_vfs_closedir(dh);
    nt_free(&t);
}

/* If a later page fails and there is an older listing, readdir continues with its names. */
static void an_old_listing_has_the_rest(void **state)
{
    struct nt_names t;
    char last[ZC_NAME_BYTES] = "";
    uint64_t at = 0;
    int end;
    struct vt_answer a = VT_ANSWER;
    zc_vfs_closedir(first_page(&t, 3));
    nt_release(&t.shop); /* the listing completes without a reader, because it is short */
    nt_listed(&t);
    assert_int_equal(t.shop.lists, 1);
    nt_later(&t, 61);
    nt_drop(&t.shop, "00000");
    nt_put(&t.shop, "02999", "2");
    t.shop.hold = true;
    zc_vfs_opendir(t.w.v, ZC_NODE_ROOT, vt_on_opendir, &a);
    t.shop.hold_next = true;
    nt_release(&t.shop);
    assert_int_equal(vt_answer_get(&a), 0);
    t.shop.denied = -EAGAIN;
    nt_release(&t.shop);
    assert_int_equal(read_on(a.dh, &at, last, &end), 3 * NT_PAGE - 1);
    assert_int_equal(end, 0);
    assert_string_equal(last, "02999");
    zc_vfs_closedir(a.dh);
    nt_free(&t);
}

static void a_big_directory_that_nobody_reads_on_is_left(void **state)
{
    struct nt_names t;
    struct zc_dirh *dh = first_page(&t, 20);
    zc_vfs_closedir(dh);
    nt_release(&t.shop);
    assert_int_equal(t.shop.pages, VFS_BIG_DIR / NT_PAGE + 1);
    assert_false(t.w.v->root->listing);
    nt_free(&t);
}

/* With a store that lists in another order, each name still appears once, and the next reader waits
 * for the whole listing. */
static void a_store_without_order_is_not_followed(void **state)
{
    struct nt_names t;
    char name[ZC_NAME_BYTES], last[ZC_NAME_BYTES] = "";
    struct zc_node node;
    uint64_t at = 0;
    unsigned names = 0;
    int end;
    struct zc_dirh *dh = first_page(&t, 2);
    free((char *)t.shop.entries[NT_PAGE].name);
    t.shop.entries[NT_PAGE].name = strdup("0");
    nt_release(&t.shop);
    for (at = 0; zc_vfs_readdir(dh, at, false, name, &node) == 1; at++)
        names++;
    assert_int_equal(names, 2 * NT_PAGE);
    zc_vfs_closedir(dh);
    assert_false(t.source->in_order);
    nt_later(&t, 61);
    dh = nt_opened(&t);
    at = 0;
    assert_int_equal(read_on(dh, &at, last, &end), 2 * NT_PAGE);
    zc_vfs_closedir(dh);
    nt_free(&t);
}

/* ------------------------------------------------------------------ memory */

struct kernel {
    struct zc_vfs *v;
    _Atomic unsigned asked;
};

static void let_go(void *user, const struct zc_vfs_prune *l)
{
    struct kernel *k = user;
    for (size_t i = 0; i < l->n; i++)
        zc_vfs_forget(k->v, l->nodes[i], 1);
    atomic_fetch_add(&k->asked, (unsigned)l->n);
}

static void wait_for_entries(struct nt_names *t, uint64_t most)
{
    struct zc_vfs_stats s;
    for (unsigned i = 0; i < 1000; i++) {
        zc_vfs_get_stats(t->w.v, &s);
        if (s.entries <= most)
            return;
        usleep(10000);
    }
    assert_in_range(s.entries, 0, most);
}

/* Opens a directory and takes kernel references to its first n entries. */
static void read_names(struct nt_names *t, uint64_t dir, unsigned n)
{
    struct vt_answer a = VT_ANSWER;
    struct zc_node node;
    char name[ZC_NAME_BYTES];
    zc_vfs_opendir(t->w.v, dir, vt_on_opendir, &a);
    assert_int_equal(vt_answer_get(&a), 0);
    for (uint64_t at = 0; at < n; at++)
        assert_int_equal(zc_vfs_readdir(a.dh, at, true, name, &node), 1);
    zc_vfs_closedir(a.dh);
}

/* Thirty idle directories are dropped, although the kernel still references some of their
 * entries. */
static void what_nobody_uses_is_given_back(void **state)
{
    struct nt_names t;
    struct zc_node node;
    char name[20];
    nt_new(&t, nt_believed);
    struct kernel k = {.v = t.w.v};
    zc_vfs_on_prune(t.w.v, let_go, &k);
    t.w.v->keep = 200;
    t.shop.deep = true;
    for (unsigned i = 0; i < 130; i++) {
        snprintf(name, sizeof(name), "%c%03u", i < 30 ? 'd' : 'f', i);
        nt_put(&t.shop, name, i < 30 ? NULL : "1");
    }
    for (unsigned i = 0; i < 30; i++) {
        snprintf(name, sizeof(name), "d%03u", i);
        assert_int_equal(nt_look(&t, name, &node), 0);
        read_names(&t, node.id, 50);
    }
    wait_for_entries(&t, 130);
    assert_int_equal(atomic_load(&k.asked), 30 * 50);
    t.source->pages_cheap = true;
    /* the dropped directory is listed again */
    assert_int_equal(nt_look(&t, "d007/f031", &node), 0);
    nt_free(&t);
}

static uint32_t text_of(struct vfs_dir *d)
{
    pthread_mutex_lock(&d->lock);
    uint32_t len = d->text_len;
    pthread_mutex_unlock(&d->lock);
    return len;
}

/* The names of deleted files are freed even in the root, and even while the kernel references one
 * live and one deleted file there. */
static void names_of_removed_files_take_no_memory(void **state)
{
    struct nt_names t;
    struct zc_node there, open, now;
    nt_new(&t, nt_believed);
    nt_put_many(&t.shop);
    nt_listed(&t);
    struct vfs_dir *d = t.w.v->root;
    uint32_t before = text_of(d), index = 0;
    assert_int_equal(nt_look(&t, "f100", &there), 0);
    assert_int_equal(nt_look(&t, "f200", &open), 0);
    pthread_mutex_lock(&d->lock);
    for (uint32_t i = 0; i < d->n; i++) {
        if (i != (uint32_t)there.id)
            vfs_dir_mark_gone(t.w.v, d, i);
    }
    pthread_mutex_unlock(&d->lock);
    for (unsigned i = 0; i < 1000 && text_of(d) > before / 100; i++)
        usleep(10000);
    assert_in_range(text_of(d), 1, before / 100);
    pthread_mutex_lock(&d->lock);
    index = vfs_dir_find(d, "f100");
    assert_string_equal(vfs_entry_text(d, &d->entries[(uint32_t)open.id]), "f200");
    pthread_mutex_unlock(&d->lock);
    assert_int_equal(index, (uint32_t)there.id);
    assert_int_equal(vt_attr(&t.w, there.id, &now), 0);
    assert_int_equal(now.ino, there.ino);
    zc_vfs_forget_all(t.w.v, open.id, 1);
    zc_vfs_forget_all(t.w.v, there.id, 1);
    nt_free(&t);
}

static void a_removed_source_takes_its_names_along(void **state)
{
    struct nt_names t;
    struct zc_node node, inside;
    struct zc_vfs_source_config cfg = nt_believed;
    cfg.at = "x";
    nt_new(&t, cfg);
    struct kernel k = {.v = t.w.v};
    zc_vfs_on_prune(t.w.v, let_go, &k);
    nt_put(&t.shop, "a", "1");
    nt_put(&t.shop, "b", "1");
    assert_int_equal(nt_look(&t, "x", &node), 0);
    assert_int_equal(nt_look(&t, "x/a", &inside), 0);
    assert_int_equal(zc_vfs_source_remove(t.w.v, t.source, false, NULL), 0);
    /* one prune request for "x" covers everything below it */
    assert_int_equal(atomic_load(&k.asked), 1);
    struct vt_answer a = VT_ANSWER;
    zc_vfs_lookup(t.w.v, node.id, "b", vt_on_lookup, &a);
    assert_int_equal(vt_answer_get(&a), -ESTALE);
    zc_vfs_forget(t.w.v, inside.id, 1);
    wait_for_entries(&t, 1);
    zc_vfs_lookup(t.w.v, node.id, "b", vt_on_lookup, &a);
    assert_int_equal(vt_answer_get(&a), -ESTALE);
    nt_free(&t);
}

static uint32_t find_numbered(struct vfs_dir *d, uint32_t number)
{
    char name[16];
    snprintf(name, sizeof(name), "f%u", number);
    return vfs_dir_find(d, name);
}

static void names_are_found_during_a_rehash(void **state)
{
    const struct zc_attr attr = {.kind = ZC_KIND_FILE, .version = ""};
    struct nt_names t;
    char name[16];
    uint32_t index, rehashes = 0;
    nt_new(&t, nt_believed);
    struct vfs_dir *d = t.w.v->root;
    pthread_mutex_lock(&d->lock);
    for (uint32_t n = 0; n < NT_MANY && rehashes < 2; n++) {
        bool migrating = d->old_index;
        snprintf(name, sizeof(name), "f%u", n);
        assert_int_equal(vfs_dir_merge(t.w.v, d, name, &attr, &index), 0);
        if (migrating == !!d->old_index)
            continue;
        if (!migrating) /* delete an entry that only the old index has */
            vfs_dir_forget(t.w.v, d, rehashes++);
        for (uint32_t i = 0; i <= n; i++)
            assert_int_equal(find_numbered(d, i), i < rehashes ? UINT32_MAX : i);
    }
    pthread_mutex_unlock(&d->lock);
    assert_int_equal(rehashes, 2);
    nt_free(&t); /* with both indexes */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_are_in_the_order_of_keys),
        cmocka_unit_test(versions_come_back_as_they_were),
        cmocka_unit_test(names_come_with_their_page),
        cmocka_unit_test(a_listing_that_fails_ends_with_its_error),
        cmocka_unit_test(an_old_listing_has_the_rest),
        cmocka_unit_test(a_big_directory_that_nobody_reads_on_is_left),
        cmocka_unit_test(a_store_without_order_is_not_followed),
        cmocka_unit_test(what_nobody_uses_is_given_back),
        cmocka_unit_test(names_of_removed_files_take_no_memory),
        cmocka_unit_test(a_removed_source_takes_its_names_along),
        cmocka_unit_test(names_are_found_during_a_rehash),
    };
    return cmocka_run_group_tests_name("vfs_order", tests, NULL, NULL);
}
