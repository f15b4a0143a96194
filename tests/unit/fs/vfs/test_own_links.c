/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of the table of a mount's own symbolic links, and of its file. */
#include "fs/vfs/metadata/symlinks/own_links.h"
#include "unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#define RECORD 32
#define ZEROS "\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
/* The first 14 bytes of the SHA-256 hashes of "a", "b" and "c". */
#define A "\xca\x97\x81\x12\xca\x1b\xbd\xca\xfa\xc2\x31\xb3\x9a\x23"
#define B "\x3e\x23\xe8\x16\x00\x39\x59\x4a\x33\x89\x4f\x65\x64\xe1"
#define C "\x2e\x7d\x2c\x03\xa9\x50\x7a\xe2\x65\xec\xf5\xb5\x35\x68"
#define IN(slot) slot "\0\0\0" /* little endian */
#define FREE IN("\0") ZEROS ZEROS

/* The link a/b -> c. */
static const char golden[] = FREE IN("\0") A ZEROS IN("\1") B C;

static int open_bytes(const char *bytes, size_t n, struct own_links **out)
{
    int fd = memfd_create("links", MFD_CLOEXEC);
    assert_int_equal(write(fd, bytes, n), n);
    return own_links_open(fd, out);
}

static struct own_links *reopen(struct own_links *t)
{
    int fd = dup(own_links_fd(t));
    own_links_close(t);
    assert_int_equal(own_links_open(fd, &t), 0);
    return t;
}

static void the_file_has_the_released_format(void **state)
{
    char bytes[sizeof(golden)];
    struct own_links *t;
    assert_int_equal(own_links_open(-1, &t), 0);
    own_links_add(t, "a/b", "c");
    assert_int_equal(pread(own_links_fd(t), bytes, sizeof(bytes), 0), 3 * RECORD);
    assert_memory_equal(bytes, golden, 3 * RECORD);
    own_links_close(t);

    assert_int_equal(open_bytes(golden, 3 * RECORD, &t), 0);
    assert_true(own_links_has(t, "a/b", "c") && own_links_may_have_name(t, "b"));
    assert_false(own_links_has(t, "a/b", "a") || own_links_has(t, "b", "c") ||
                 own_links_has(t, "a", "") || own_links_may_have_name(t, "a"));
    own_links_close(t);
}

static void a_corrupt_file_is_refused(void **state)
{
    static const char files[][3 * RECORD + 1] = {
        FREE IN("\0") A ZEROS IN("\3") B C,     /* a parent beyond the end */
        FREE FREE IN("\1") B C,                 /* a free parent */
        FREE IN("\0") A C IN("\1") B C,         /* a link as a parent */
        FREE IN("\2") A ZEROS IN("\1") B ZEROS, /* a cycle */
        FREE IN("\0") A B IN("\0") A C,         /* one name twice */
    };
    struct own_links *t;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(files); i++)
        assert_int_equal(open_bytes(files[i], 3 * RECORD, &t), -EBADMSG);
    assert_int_equal(open_bytes(golden, 3 * RECORD - 1, &t), -EBADMSG);
}

/* The model: all paths of one to four components "a" and "b", numbered as a binary heap. */
#define PATHS 31

static void model_path(unsigned i, char out[16])
{
    char *at = out + 15;
    *at = '\0';
    for (; i; i = (i - 1) / 2) {
        *--at = i % 2 ? 'a' : 'b';
        *--at = '/';
    }
    memmove(out, at + 1, strlen(at));
}

static int model_index(const char *path)
{
    unsigned i = 0;
    for (; *path; path++)
        i = *path == '/' ? i : 2 * i + 1 + (*path == 'b');
    return i < PATHS ? (int)i : -1;
}

static bool model_is_within(const char *path, const char *dir)
{
    return strncmp(path, dir, strlen(dir)) == 0;
}

/* Puts a link at `path`, or none if `target` is 0. A link above it has become a directory. */
static void model_set(char targets[PATHS], const char *path, char target)
{
    for (unsigned i = 1; i < PATHS; i++) {
        char other[16];
        model_path(i, other);
        if (model_is_within(other, path) || (target && model_is_within(path, other)))
            targets[i] = 0;
    }
    targets[model_index(path)] = target;
}

static void model_move(char targets[PATHS], const char *from, const char *to)
{
    char before[PATHS];
    memcpy(before, targets, PATHS);
    model_set(targets, from, 0);
    model_set(targets, to, 0);
    for (unsigned i = 1; i < PATHS; i++) {
        char old[16], new[32];
        model_path(i, old);
        if (!before[i] || !model_is_within(old, from))
            continue;
        snprintf(new, sizeof(new), "%s%s", to, old + strlen(from));
        model_set(targets, new, before[i]);
    }
}

static void random_changes_match_a_model_and_leave_no_records(void **state)
{
    char targets[PATHS] = {0};
    unsigned seed = 1;
    struct own_links *t;
    assert_int_equal(own_links_open(-1, &t), 0);
    for (unsigned step = 0; step < 5000; step++) {
        char from[16], to[16], target[2] = {(char)('x' + rand_r(&seed) % 2)};
        model_path(1 + (unsigned)rand_r(&seed) % (PATHS - 1), from);
        model_path(1 + (unsigned)rand_r(&seed) % (PATHS - 1), to);
        bool apart = !model_is_within(from, to) && !model_is_within(to, from);
        int op = rand_r(&seed) % 6;
        if (op == 0) {
            own_links_remove(t, to);
            model_set(targets, to, 0);
        } else if (op == 1 && apart) {
            own_links_copy(t, from, to);
            model_set(targets, to, targets[model_index(from)]);
        } else if (op == 2 && apart && strlen(to) <= strlen(from)) {
            own_links_move(t, from, to);
            model_move(targets, from, to);
        } else if (op == 3) {
            t = reopen(t);
        } else {
            own_links_add(t, to, target);
            model_set(targets, to, *target);
        }
        for (unsigned i = 1; i < PATHS; i++) {
            model_path(i, to);
            assert_int_equal(own_links_has(t, to, "x"), targets[i] == 'x');
            assert_int_equal(own_links_has(t, to, "y"), targets[i] == 'y');
            assert_true(!targets[i] || own_links_may_have_name(t, to + strlen(to) - 1));
        }
    }
    for (unsigned i = PATHS; --i;) {
        char path[16];
        model_path(i, path);
        if (targets[i])
            own_links_remove(t, path);
    }
    char bytes[2 * PATHS * RECORD] = "", zeros[sizeof(bytes)] = "";
    assert_in_range(pread(own_links_fd(t), bytes, sizeof(bytes), 0), 1, sizeof(bytes) - 1);
    assert_memory_equal(bytes, zeros, sizeof(bytes));
    assert_false(own_links_may_have_name(t, "a") || own_links_may_have_name(t, "b"));
    own_links_close(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_file_has_the_released_format),
        cmocka_unit_test(a_corrupt_file_is_refused),
        cmocka_unit_test(random_changes_match_a_model_and_leave_no_records),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
