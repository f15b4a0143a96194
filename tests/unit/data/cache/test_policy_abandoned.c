/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of which residents the eviction policy gives to a new data set as time passes. */
#include "data/cache/policy.h"
#include "unit.h"

#define RESIDENTS 2048U
#define SIZE ZC_MIB
#define NONE UINT32_MAX
#define NEW (2 * RESIDENTS) /* the first object of the new job */

/* A cache of equal objects. An object's number is also its slot and its key. */
struct world {
    struct zc_policy *p;
    unsigned cached;
    uint32_t open; /* the object that is being added */
};

static bool may_evict(void *user, uint32_t slot)
{
    return slot != ((const struct world *)user)->open;
}

static void use(struct world *w, uint32_t object, bool fits)
{
    if (zc_policy_knows(w->p, object)) {
        zc_policy_touch(w->p, object);
        return;
    }
    w->open = object;
    assert_int_equal(zc_policy_add(w->p, object, object, 0), 0);
    zc_policy_touch(w->p, object);
    zc_policy_set_fits(w->p, object, fits);
    if (w->cached == RESIDENTS)
        zc_policy_remove(w->p, zc_policy_victim(w->p, object, may_evict, w));
    else
        w->cached++;
    zc_policy_resize(w->p, object, SIZE);
    w->open = NONE;
}

static void use_range(struct world *w, uint32_t from, uint32_t n, bool fits)
{
    for (uint32_t object = from; object < from + n; object++)
        use(w, object, fits);
}

static void age(struct world *w, unsigned steps)
{
    while (steps--)
        zc_policy_age(w->p);
}

static unsigned count_cached(const struct world *w, uint32_t from, uint32_t n)
{
    unsigned cached = 0;
    for (uint32_t object = from; object < from + n; object++)
        cached += zc_policy_knows(w->p, object);
    return cached;
}

/* What happens between the earlier job's epoch and the new job. */
static void pauses_briefly(struct world *w)
{
    age(w, ZC_POLICY_STEPS);
}

static void ends(struct world *w)
{
    age(w, ZC_POLICY_STEPS + 1);
}

static void keeps_running_slowly(struct world *w)
{
    for (uint32_t object = 0; object < 10; object++) {
        use(w, object, true);
        age(w, ZC_POLICY_STEPS);
    }
}

/* Its data exceeds the cache, and its second epoch has only reached evicted objects. */
static void returns_to_evicted_data(struct world *w)
{
    zc_policy_remove(w->p, 0);
    w->cached--;
    ends(w);
    use(w, 0, false);
}

static void closes_a_file_at_last(struct world *w)
{
    ends(w);
    zc_policy_note_close(w->p, 0);
}

static void has_warmed_all(struct world *w)
{
    for (uint32_t object = 0; object < RESIDENTS; object++)
        zc_policy_renew(w->p, object);
    ends(w);
}

static void has_warmed_the_oldest(struct world *w)
{
    for (uint32_t object = 0; object < RESIDENTS / 4 * 3; object++)
        zc_policy_insist(w->p, object);
    ends(w);
}

static void has_pinned_the_oldest(struct world *w)
{
    for (uint32_t object = 0; object < RESIDENTS / 4 * 3; object++)
        zc_policy_exempt(w->p, object, true);
    zc_policy_set_capacity(w->p, RESIDENTS / 4 * SIZE);
    ends(w);
}

static void keeps_using_the_newest(struct world *w)
{
    for (unsigned i = 0; i <= ZC_POLICY_STEPS + 1; i++) {
        use_range(w, RESIDENTS / 4, RESIDENTS / 4 * 3, true);
        age(w, 1);
    }
}

static void only_abandoned_data_gives_way(void **state)
{
    static const struct {
        void (*earlier_job)(struct world *w);
        bool fits;
        uint32_t kept_from, kept; /* the earlier objects that must stay; the others are abandoned */
    } cases[] = {
        {ends, true, 0, 0},
        {ends, false, 0, RESIDENTS},
        {pauses_briefly, true, 0, RESIDENTS},
        {keeps_running_slowly, true, 0, RESIDENTS},
        {returns_to_evicted_data, true, 0, RESIDENTS},
        {closes_a_file_at_last, true, 0, RESIDENTS},
        {has_warmed_all, true, 0, RESIDENTS},
        {has_warmed_the_oldest, true, 0, RESIDENTS / 4 * 3},
        {has_pinned_the_oldest, true, 0, RESIDENTS / 4 * 3},
        {keeps_using_the_newest, true, RESIDENTS / 4, RESIDENTS / 4 * 3},
    };
    const uint32_t window = RESIDENTS / 64, size = RESIDENTS / 2;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        struct world w = {.open = NONE};
        assert_int_equal(zc_policy_new(RESIDENTS * SIZE, &w.p), 0);
        use_range(&w, 0, RESIDENTS, true);
        cases[i].earlier_job(&w);
        use_range(&w, NEW, size, cases[i].fits);
        unsigned kept = count_cached(&w, cases[i].kept_from, cases[i].kept);
        unsigned gained = count_cached(&w, NEW, size);
        if (kept + window < cases[i].kept ||
            gained + window < ZC_MIN(size, RESIDENTS - cases[i].kept))
            fail_msg("case %zu: %u earlier objects are kept, and %u new ones", i, kept, gained);
        zc_policy_free(w.p);
    }
}

static void prefetched_newcomers_wait_for_their_reader_for_a_while(void **state)
{
    struct world w = {.open = NONE};
    assert_int_equal(zc_policy_new(RESIDENTS * SIZE, &w.p), 0);
    use_range(&w, 0, RESIDENTS, false);
    uint32_t ahead = 0;
    for (; zc_policy_can_recycle(w.p, SIZE); ahead++) {
        use(&w, NEW + ahead, false);
        zc_policy_set_unread(w.p, NEW + ahead);
    }
    assert_int_equal(ahead, RESIDENTS / 64 / 4 * 3);
    use_range(&w, 2 * NEW, 100000, false);
    assert_int_equal(count_cached(&w, NEW, ahead), ahead);
    for (uint32_t hit = 0; hit < 1U << 20; hit++)
        use(&w, hit % (RESIDENTS / 2), false);
    use_range(&w, 2 * NEW + 100000, RESIDENTS, false);
    assert_int_equal(count_cached(&w, NEW, ahead), 0);
    assert_true(zc_policy_can_recycle(w.p, ahead * SIZE));
    zc_policy_free(w.p);
}

static void warmed_data_is_not_counted_as_abandoned_space(void **state)
{
    struct world w = {.open = NONE};
    assert_int_equal(zc_policy_new(RESIDENTS * SIZE, &w.p), 0);
    use_range(&w, 0, RESIDENTS, false);
    for (uint32_t object = 1; object < RESIDENTS; object++)
        zc_policy_insist(w.p, object);
    ends(&w);
    assert_true(zc_policy_has_abandoned(w.p, SIZE, may_evict, &w));
    assert_false(zc_policy_has_abandoned(w.p, 2 * SIZE, may_evict, &w));
    zc_policy_free(w.p);
}

static void warmed_data_is_at_risk_only_among_the_next_victims(void **state)
{
    struct world w = {.open = NONE};
    assert_int_equal(zc_policy_new(RESIDENTS * SIZE, &w.p), 0);
    use_range(&w, 0, RESIDENTS, false);
    assert_false(zc_policy_reaches_insisting(w.p, RESIDENTS * SIZE, may_evict, &w));
    zc_policy_insist(w.p, 10);
    zc_policy_insist(w.p, 20);
    assert_false(zc_policy_reaches_insisting(w.p, 10 * SIZE, may_evict, &w));
    assert_true(zc_policy_reaches_insisting(w.p, 11 * SIZE, may_evict, &w));
    w.open = 0;
    assert_true(zc_policy_reaches_insisting(w.p, 10 * SIZE, may_evict, &w));
    zc_policy_remove(w.p, 10);
    use(&w, 20, false);
    assert_false(zc_policy_reaches_insisting(w.p, RESIDENTS * SIZE, may_evict, &w));
    zc_policy_free(w.p);
}

/* The cache adds the objects of its index, and records no use of them. */
static void data_from_an_earlier_mount_is_abandoned_after_one_period(void **state)
{
    struct world w = {.open = NONE};
    assert_int_equal(zc_policy_new(RESIDENTS * SIZE, &w.p), 0);
    for (uint32_t object = 0; object < RESIDENTS; object++)
        assert_int_equal(zc_policy_add(w.p, object, object, SIZE), 0);
    age(&w, ZC_POLICY_STEPS);
    assert_false(zc_policy_has_abandoned(w.p, SIZE, may_evict, &w));
    age(&w, 1);
    assert_true(zc_policy_has_abandoned(w.p, SIZE, may_evict, &w));
    zc_policy_free(w.p);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_abandoned_data_gives_way),
        cmocka_unit_test(warmed_data_is_not_counted_as_abandoned_space),
        cmocka_unit_test(warmed_data_is_at_risk_only_among_the_next_victims),
        cmocka_unit_test(data_from_an_earlier_mount_is_abandoned_after_one_period),
        cmocka_unit_test(prefetched_newcomers_wait_for_their_reader_for_a_while),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
