/* SPDX-License-Identifier: Apache-2.0 */
/* Tests that each invariant of a directory detects a planted fault. */
#include "namestest.h"
#include "unit.h"

#include "base/invariant.h"
#include "fs/vfs/metadata/invariants.h"

#include <string.h>

static struct nt_names t;
static const char *first_broken;

void zc_invariant_broken(const char *invariant)
{
    if (!first_broken)
        first_broken = invariant;
}

static void assert_broken(const char *words)
{
    const char *broken = zc_steal_ptr(&first_broken);
    if (!broken || !strstr(broken, words))
        fail_msg("expected '%s', but got '%s'", words, broken ? broken : "no fault");
}

static void assert_check_finds(const char *words)
{
    vfs_dir_check_invariants(t.w.v, t.w.v->root);
    assert_broken(words);
}

/* Gives a member a wrong value for one check. */
#define PLANT(member, value, words)                                                                \
    ({                                                                                             \
        __typeof__(member) correct = (member);                                                     \
        (member) = (value);                                                                        \
        assert_check_finds(words);                                                                 \
        (member) = correct;                                                                        \
    })

static int setup(void **state)
{
    nt_new(&t, nt_believed);
    return 0;
}

static int teardown(void **state)
{
    nt_free(&t);
    return first_broken ? -1 : 0;
}

static void each_planted_fault_is_found(void **state)
{
    struct vfs_dir *d = t.w.v->root;
    struct zc_list waiter;
    nt_put(&t.shop, "a", "1");
    nt_put(&t.shop, "b", "1");
    nt_listed(&t);
    pthread_mutex_lock(&d->lock);
    PLANT(d->cap, 1, "allocations");
    PLANT(d->index_cap, d->index_cap - 1, "power of two");
    PLANT(d->unmigrated, 1, "old hash index");
    PLANT(d->example, 3, "prefetch");
    PLANT(d->waiters.next, &waiter, "waiters");
    PLANT(d->list_age_ns, 1, "leaves no");
    PLANT(d->changes, (void *)&waiter, "change log");
    PLANT(d->contradiction.before_listed, 1, "contradictions");
    PLANT(d->order->growing, true, "grows");
    PLANT(d->order->n, 1, "a position for each");
    PLANT(d->entries[0].name_len, 2, "recorded length");
    PLANT(d->entries[0].flags, d->entries[0].flags | VFS_ORDERED, "ordered");
    PLANT(d->entries[1].text, d->entries[0].text, "one live entry");
    PLANT(d->entries[0].checked_s, VFS_UNLINKED_S, "not stale");
    PLANT(d->entries[0].checked_s, VFS_STAGED_S, "staged file");
    PLANT(d->live, 1, "count and sum");
    PLANT(d->names_sum, d->names_sum + 1, "count and sum");
    d->state = VFS_UNLISTED;
    PLANT(d->src, NULL, "synthetic");
    pthread_mutex_unlock(&d->lock);
}

static void the_newest_entry_of_a_large_directory_is_checked(void **state)
{
    struct vfs_dir *d = t.w.v->root;
    nt_put_many(&t.shop);
    nt_listed(&t);
    pthread_mutex_lock(&d->lock);
    PLANT(d->entries[NT_MANY - 1].checked_s, VFS_STAGED_S, "staged file");
    pthread_mutex_unlock(&d->lock);
}

static void listings_and_lookups_run_the_check(void **state)
{
    struct vt_answer answer = VT_ANSWER;
    nt_put(&t.shop, "a", "1");
    t.w.v->root->names_sum++;
    nt_listed(&t);
    assert_broken("count and sum");
    zc_vfs_revalidate(t.w.v, ZC_NODE_ROOT, "a", vt_on_lookup, &answer);
    assert_int_equal(vt_answer_get(&answer), 0);
    assert_broken("count and sum");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(each_planted_fault_is_found, setup, teardown),
        cmocka_unit_test_setup_teardown(the_newest_entry_of_a_large_directory_is_checked, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(listings_and_lookups_run_the_check, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
