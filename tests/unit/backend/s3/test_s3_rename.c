/* SPDX-License-Identifier: Apache-2.0 */
/* Tests of namespace changes on S3: directory markers, removals, and renames by copying. */
#include "backend/s3/write.h"
#include "backend/layers/layers.h"

#include "s3store.h"
#include "unit.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static int setup(void **state)
{
    int r = s3t_setup(state);
    struct s3t_fixture *f = *state;
    const struct zc_retry_config retry = {.base_ns = ZC_NS_PER_MS, .deadline_ns = 60 * ZC_NS_PER_S};
    st_reset();
    f->script = st_serve;
    if (r == 0)
        r = zc_retry_new(f->be, f->net, &retry, &f->be);
    if (r == 0)
        r = zc_confirm_new(f->be, f->net, &f->be);
    return r < 0 ? r : zc_move_new(f->be, f->net, &(struct zc_move_config){0}, &f->be);
}

static int teardown(void **state)
{
    int r = s3t_teardown(state); /* also stops the server's threads */
    st_reset();
    return r;
}

static int change(struct s3t_fixture *f, enum zc_op op, enum zc_kind kind, const char *path,
                  const char *to, struct st_call *c)
{
    struct st_call own;
    c = c ? c : &own;
    *c = (struct st_call){.req = {.op = op, .path = path, .kind = kind, .to = to}};
    return st_run(f, c);
}

static void fill_dir(unsigned n)
{
    char key[100];
    st_put("pre/fix/d/", "", 0);
    for (unsigned i = 0; i < n; i++) {
        snprintf(key, sizeof(key), "pre/fix/d/sub%u/%u", i % 7, i);
        st_put(key, "x", 1);
    }
}

static unsigned count(const char *prefix)
{
    unsigned n = 0;
    for (size_t i = 0; i < ST_OBJECTS; i++)
        n += strncmp(st.objects[i].key, prefix, strlen(prefix)) == 0;
    return n;
}

static void directories_are_markers(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    assert_int_equal(change(f, ZC_OP_MKDIR, 0, "d", NULL, NULL), 0);
    assert_int_equal(change(f, ZC_OP_MKDIR, 0, "d", NULL, NULL), 0);
    assert_int_equal(st_find("pre/fix/d/")->size, 0);
    st_put("pre/fix/d/x", "x", 1);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "d", NULL, &c), -EEXIST);
    assert_non_null(strstr(c.req.err.text, "not empty"));
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "d/x", NULL, NULL), 0);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "d/x", NULL, NULL), 0);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "d", NULL, NULL), 0);
    assert_null(st_find("pre/fix/d/"));
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "d", NULL, NULL), 0);
    assert_int_equal(change(f, ZC_OP_SET, ZC_KIND_DIR, "d", NULL, NULL), 0);
}

static int remove_any(struct s3t_fixture *f, unsigned refusals)
{
    struct st_call c = {.req = {.op = ZC_OP_REMOVE,
                                .kind = ZC_KIND_FILE,
                                .path = "a",
                                .version = "e\"x\"",
                                .overwrite_until_ns = INT64_MAX}};
    st_put("pre/fix/a", "abc", 3);
    st.fail = "DELETE";
    st.fail_times = refusals;
    st.fail_status = 403;
    st.fail_code = "AccessDenied";
    return st_run(f, &c);
}

/* A policy may forbid conditional removals, which are then sent unconditionally. A removal that is
 * denied in both forms says nothing about that policy. */
static void removals_name_a_version_if_they_may(void **state)
{
    struct s3t_fixture *f = *state;
    assert_int_equal(remove_any(f, 1000), -EACCES);
    assert_int_equal(remove_any(f, 0), 0);
    assert_non_null(strstr(f->last, "If-Match"));
    assert_int_equal(remove_any(f, 1), 0);
    assert_int_equal(remove_any(f, 0), 0);
    assert_null(strstr(f->last, "If-Match"));
}

/* An unreliable ETag cannot serve as a precondition, so a HEAD compares the version instead. */
static void a_version_without_an_etag_is_removed(void **state)
{
    struct s3t_fixture *f = *state;
    struct s3t_stat_call s;
    for (int others = 0; others < 2; others++) {
        strcpy(st_put("pre/fix/a", "abc", 3)->etag, "\"00000000000000000000000000000000-1\"");
        assert_int_equal(s3t_stat(f, "a", &s), 0);
        assert_int_not_equal(s.version[0], 'e');
        struct st_call c = {
            .req = {.op = ZC_OP_REMOVE, .kind = ZC_KIND_FILE, .path = "a", .version = s.version}};
        st.time_s += 100 * others;
        assert_int_equal(st_run(f, &c), others ? -ESTALE : 0);
        assert_int_equal(st_find("pre/fix/a") != NULL, others);
    }
}

static void a_file_gets_another_name(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    struct s3t_stat_call s;
    st_put("pre/fix/a b", "abc", 3);
    st_put("pre/fix/c", "former", 6);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "a b", "c", &c), 0);
    assert_null(st_find("pre/fix/a b"));
    assert_memory_equal(st_find("pre/fix/c")->body, "abc", 3);
    assert_int_equal(s3t_stat(f, "c", &s), 0);
    assert_string_equal(c.version, s.version);
    assert_int_equal(c.attr.size, 3);
    assert_int_equal(c.attr.mtime_ns, s.mtime_ns);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "a b", "c", &c), -ENOENT);
}

static void a_name_is_only_taken_if_it_is_free(void **state)
{
    struct s3t_fixture *f = *state;
    st_put("pre/fix/a", "abc", 3);
    st_put("pre/fix/c", "former", 6);
    struct st_call c = {.req = {.op = ZC_OP_RENAME, .path = "a", .to = "c", .no_replace = true}};
    assert_int_equal(st_run(f, &c), -EEXIST);
    assert_memory_equal(st_find("pre/fix/c")->body, "former", 6);
    assert_memory_equal(st_find("pre/fix/a")->body, "abc", 3);
    /* Another machine creates the name at the last moment, so the store's precondition decides. */
    c.req.to = "late";
    st.rival = "POST pre/fix/late?uploadId";
    st.rival_key = "pre/fix/late";
    assert_int_equal(st_run(f, &c), -EEXIST);
    assert_memory_equal(st_find("pre/fix/late")->body, "theirs", 6);
    c.req.to = "new";
    assert_int_equal(st_run(f, &c), 0);
    assert_null(st_find("pre/fix/a"));
    assert_memory_equal(st_find("pre/fix/new")->body, "abc", 3);
}

static void a_file_gets_a_second_name(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call s,
        c = {.req = {.op = ZC_OP_COPY, .path = "b", .source = "a", .no_replace = true}};
    char version[ZC_VERSION_MAX + 1];
    static const char *const bodies[] = {"abc", ""};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(bodies); i++) {
        st_reset();
        st_put("pre/fix/a", bodies[i], strlen(bodies[i]));
        s = (struct st_call){.req = {.op = ZC_OP_LOOK, .path = "a"}};
        assert_int_equal(st_run(f, &s), 0);
        strcpy(version, s.version);
        c.req.version = version;
        assert_int_equal(st_run(f, &c), 0);
        assert_int_equal(st_find("pre/fix/b")->size, strlen(bodies[i]));
        assert_non_null(st_find("pre/fix/a"));
        assert_int_equal(st_run(f, &c), -EEXIST);
        c.req.version = "e\"other\"";
        assert_int_equal(st_run(f, &c), -ESTALE);
    }
}

/* The daemon was killed after some copies and removals. A file that another machine has written
 * since then is newer under its old name. */
static void an_earlier_rename_is_completed(void **state)
{
    struct st_call c = {.req = {.op = ZC_OP_RENAME, .kind = ZC_KIND_DIR, .path = "d", .to = "e"}};
    fill_dir(5);
    st_put("pre/fix/e/sub0/0", "x", 1);
    st_put("pre/fix/e/gone", "x", 1);
    st_put("pre/fix/e/sub1/1", "former", 6);
    st_put("pre/fix/d/sub1/1", "newer", 5)->later_s = 1;
    assert_int_equal(st_run(*state, &c), -EEXIST);
    c.req.resumes = true;
    st.log[0] = '\0';
    assert_int_equal(st_run(*state, &c), 0);
    assert_int_equal(count("pre/fix/d/"), 0);
    assert_int_equal(count("pre/fix/e/"), 7);
    assert_memory_equal(st_find("pre/fix/e/sub1/1")->body, "newer", 5);
    assert_int_equal(st_logged("PUT pre/fix/e/sub0/0"), 0);
    assert_int_equal(st_run(*state, &c), 0); /* resuming a finished rename succeeds too */
}

/* By default CopyObject would move the copies to the standard storage class, which costs more. */
static void copies_stay_in_their_class(void **state)
{
    static const struct {
        const char *from, *to;
    } classes[] = {{"STANDARD_IA", "STANDARD_IA"},
                   {"INTELLIGENT_TIERING", "INTELLIGENT_TIERING"},
                   {"STANDARD", ""},
                   {"GLACIER", ""}, /* a copy in this class would be unreadable */
                   {"", ""}};
    struct s3t_fixture *f = *state;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(classes); i++) {
        st_reset();
        strcpy(st_put("pre/fix/a", "abc", 3)->class, classes[i].from);
        strcpy(st_put("pre/fix/d/a", "abc", 3)->class, classes[i].from);
        assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "a", "b", NULL), 0);
        assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", NULL), 0);
        assert_string_equal(st_find("pre/fix/b")->class, classes[i].to);
        assert_string_equal(st_find("pre/fix/e/a")->class, classes[i].to);
    }
}

/* For each kind of request in turn, the store executes it but its response is lost. */
static void a_rename_survives_lost_answers(void **state)
{
    static const char *const lost[] = {"HEAD", "PUT", "DELETE"};
    struct s3t_fixture *f = *state;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(lost); i++) {
        st_reset();
        st_put("pre/fix/a", "abc", 3);
        st.lose = lost[i];
        st.lose_times = 1;
        assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "a", "c", NULL), 0);
        assert_int_equal(st.lose_times, 0);
        assert_null(st_find("pre/fix/a"));
        assert_memory_equal(st_find("pre/fix/c")->body, "abc", 3);
    }
}

/* Another machine creates a new file under the old name, after a removal whose response was
 * lost. */
static bool rival(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    bool removes = strcmp(req->method, "DELETE") == 0, more = st_serve(f, fd, req);
    if (removes && f->step++ == 0) {
        st_put("pre/fix/log", "new", 3);
        st.fail = "DELETE"; /* the retry fails its precondition */
        st.fail_times = 1;
        st.fail_status = 412;
        st.fail_code = "PreconditionFailed";
    }
    return more;
}

static void a_new_file_does_not_follow(void **state)
{
    struct s3t_fixture *f = *state;
    f->script = rival;
    st_put("pre/fix/log", "abc", 3);
    st.lose = "DELETE";
    st.lose_times = 1;
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "log", "log.1", NULL), 0);
    assert_memory_equal(st_find("pre/fix/log.1")->body, "abc", 3);
    assert_memory_equal(st_find("pre/fix/log")->body, "new", 3);
}

/* The store makes the copy, and then tells the retry that the source does not exist. */
static bool denier(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    static _Atomic unsigned copies;
    if (strcmp(req->method, "PUT") == 0 && copies++ > 0) {
        st.fail = "PUT";
        st.fail_times = 1;
        st.fail_status = 404;
        st.fail_code = "NoSuchKey";
    }
    return st_serve(f, fd, req);
}

static void a_copy_that_is_denied_is_looked_for(void **state)
{
    struct s3t_fixture *f = *state;
    f->script = denier;
    st_put("pre/fix/a", "abc", 3);
    st.lose = "PUT";
    st.lose_times = 1;
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "a", "c", NULL), 0);
    assert_null(st_find("pre/fix/a"));
    assert_memory_equal(st_find("pre/fix/c")->body, "abc", 3);

    /* A different file of the same size is not mistaken for the copy. */
    st_put("pre/fix/a", "xyz", 3);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "a", "c", NULL), -ENOENT);
    assert_memory_equal(st_find("pre/fix/a")->body, "xyz", 3);
}

static void a_large_file_is_copied_in_parts(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    struct s3t_stat_call s;
    st_put("pre/fix/a", NULL, 3000 * ZC_MIB + 1);
    st.fail = "PUT";
    st.fail_times = 3;
    st.fail_status = 200;
    st.fail_code = "InternalError";
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "a", "c", &c), 0);
    assert_null(st_find("pre/fix/a"));
    assert_int_equal(st_find("pre/fix/c")->size, 3000 * ZC_MIB + 1);
    assert_int_equal(st_logged("PUT pre/fix/c?partNumber="), 12 + 3);
    assert_int_equal(s3t_stat(f, "c", &s), 0);
    assert_string_equal(c.version, s.version);
    /* The response to the completion is lost, and the retry is told that the upload does not
     * exist. */
    st_put("pre/fix/big", NULL, 3000 * ZC_MIB + 1);
    st.lose = "POST pre/fix/b2?uploadId=";
    st.lose_times = 1;
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "big", "b2", &c), 0);
    assert_int_equal(st.lose_times, 0);
    assert_null(st_find("pre/fix/big"));
    /* A store without UploadPartCopy copies the file as a whole. */
    st.fail = "PUT pre/fix/d?partNumber=";
    st.fail_times = 1000;
    st.fail_status = 501;
    st.fail_code = "NotImplemented";
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "c", "d", &c), 0);
    assert_false(st.open);
    assert_null(st_find("pre/fix/c"));
    assert_int_equal(st_find("pre/fix/d")->size, 3000 * ZC_MIB + 1);
}

static void a_directory_gets_another_name(void **state)
{
    struct s3t_fixture *f = *state;
    fill_dir(90);
    st_put("pre/fix/e/", "", 0); /* an empty target directory */
    st_put("pre/fix/d2", "", 0);
    st.lose = "DELETE pre/fix/d/";
    st.lose_times = 3;
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", NULL), 0);
    assert_int_equal(count("pre/fix/d/"), 0);
    assert_int_equal(count("pre/fix/e/"), 91);
    assert_int_equal(count("pre/fix/d2"), 1);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_DIR, "d", "g", NULL), -ENOENT);
}

struct told {
    struct zc_copied copied;
    unsigned n, same, right;
};

static void on_copied(struct zc_copied *copied, const char *path, const char *was,
                      const struct zc_attr *now)
{
    struct told *t = zc_container_of(copied, struct told, copied);
    char key[100];
    snprintf(key, sizeof(key), "pre/fix/e%s", path + 1);
    t->n++;
    t->same += strcmp(was, now->version) == 0;
    t->right += st_find(key) && strcmp(st_find(key)->etag, now->version + 1) == 0;
}

/* The rename reports the version of each copy, because readers and writers identify files by
 * version. A copy gets a new version if ETags are not MD5 hashes. */
static void versions_of_copies_are_told(void **state)
{
    for (int odd = 0; odd < 2; odd++) {
        struct told t = {.copied.fn = on_copied};
        st_reset();
        st.odd_etags = odd;
        fill_dir(20);
        struct st_call c = {.req = {.op = ZC_OP_RENAME,
                                    .kind = ZC_KIND_DIR,
                                    .path = "d",
                                    .to = "e",
                                    .copied = &t.copied}};
        assert_int_equal(st_run(*state, &c), 0);
        assert_int_equal(t.n, 20);
        assert_int_equal(t.right, 20);
        assert_int_equal(t.same, odd ? 0 : 20);
    }
}

struct subdirs_seen {
    struct zc_subdirs subdirs;
    char paths[100]; /* each is followed by a space */
};

static void on_subdir(struct zc_subdirs *subdirs, const char *path)
{
    struct subdirs_seen *seen = zc_container_of(subdirs, struct subdirs_seen, subdirs);
    size_t n = strlen(seen->paths);
    snprintf(seen->paths + n, sizeof(seen->paths) - n, "%s ", path);
}

static void each_subdirectory_is_reported_once(void **state)
{
    static const char *const keys[] = {"pre/fix/d/",    "pre/fix/d/a-b/f",   "pre/fix/d/a/",
                                       "pre/fix/d/a/f", "pre/fix/d/a/x/y/f", "pre/fix/d/a/z",
                                       "pre/fix/d/ab/", "pre/fix/d/f"};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(keys); i++)
        st_put(keys[i], "", 0);
    struct subdirs_seen seen = {.subdirs.fn = on_subdir};
    struct st_call c = {.req = {.op = ZC_OP_RENAME,
                                .kind = ZC_KIND_DIR,
                                .path = "d",
                                .to = "e",
                                .subdirs = &seen.subdirs}};
    assert_int_equal(st_run(*state, &c), 0);
    assert_string_equal(seen.paths, "d/a-b d/a d/a/x d/a/x/y d/ab ");
}

/* As with a lock file, the source is missing when it is to be copied, and then reappears with the
 * same ETag. */
static void a_file_that_comes_back_is_copied(void **state)
{
    fill_dir(20);
    st.fail = "PUT pre/fix/e/sub3/3\n";
    st.fail_times = 1;
    st.fail_status = 404;
    st.fail_code = "NoSuchKey";
    assert_int_equal(change(*state, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", NULL), 0);
    assert_int_equal(st.fail_times, 0);
    assert_int_equal(count("pre/fix/d/"), 0);
    assert_int_equal(count("pre/fix/e/"), 21);
}

/* Another machine replaces a file just after it was copied. */
static bool replacer(struct s3t_fixture *f, int fd, const struct ht_request *req)
{
    if (st_find("pre/fix/e/x") && f->step++ == 0)
        st_put("pre/fix/d/x", "newer", 5);
    return st_serve(f, fd, req);
}

static void a_file_that_is_replaced_is_copied_again(void **state)
{
    struct s3t_fixture *f = *state;
    f->script = replacer;
    st_put("pre/fix/d/x", "old", 3);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", NULL), 0);
    assert_int_equal(count("pre/fix/d/"), 0);
    assert_memory_equal(st_find("pre/fix/e/x")->body, "new", 3);
}

static void a_directory_is_not_replaced(void **state)
{
    struct s3t_fixture *f = *state;
    fill_dir(3);
    st_put("pre/fix/e/x", "", 0);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", NULL), -EEXIST);
    assert_int_equal(count("pre/fix/d/"), 4);
    assert_int_equal(count("pre/fix/e/"), 1);
}

static void a_cancel_ends_it(void **state)
{
    fill_dir(60);
    st.hang = "PUT"; /* the copies, which start when the rename has claimed its target */
    st.hang_after = "pre/fix/e/";
    struct st_call c = {.req = {.op = ZC_OP_RENAME, .kind = ZC_KIND_DIR, .path = "d", .to = "e"}};
    assert_int_equal(st_run_cancelled(*state, &c, 5 + 16), -ECANCELED);
    assert_int_equal(count("pre/fix/d/"), 61);
}

static void a_failed_copy_leaves_the_directory(void **state)
{
    struct s3t_fixture *f = *state;
    struct st_call c;
    fill_dir(60);
    st.fail = "PUT pre/fix/e/sub3";
    st.fail_times = 1000;
    st.fail_status = 403;
    st.fail_code = "AccessDenied";
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", &c), -EACCES);
    assert_non_null(strstr(c.req.err.text, "s3:PutObject"));
    assert_int_equal(count("pre/fix/d/"), 61);
    assert_int_equal(count("pre/fix/e/"), 0);
}

/* A rollback does not remove files that another machine has written at the target in the
 * meantime. */
static void a_failed_copy_spares_other_files(void **state)
{
    static const struct {
        const char *fail, *rival, *key;
    } cases[] = {/* the rename fails before it copies this key */
                 {"PUT pre/fix/e/sub", "PUT pre/fix/e/sub", "pre/fix/e/sub6/6"},
                 {"PUT pre/fix/e/sub6/55", "DELETE pre/fix/e/sub0/0\n", "pre/fix/e/sub0/0"}};
    for (size_t i = 0; i < 2 * ZC_ARRAY_SIZE(cases); i++) {
        st_reset();
        fill_dir(60);
        st.heeds_removals = true;
        st.odd_etags = i % 2;
        st.rival = cases[i / 2].rival;
        st.rival_key = cases[i / 2].key;
        st.fail = cases[i / 2].fail;
        st.fail_times = 1000;
        st.fail_status = 403;
        st.fail_code = "AccessDenied";
        assert_int_equal(change(*state, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", NULL), -EACCES);
        assert_int_equal(count("pre/fix/d/"), 61);
        assert_int_equal(count("pre/fix/e/"), 1);
        assert_memory_equal(st_find(cases[i / 2].key)->body, "theirs", 6);
    }
}

/* versitygw has real directories, and keeps a directory whose marker was removed before it was
 * empty. */
static void markers_go_once_nothing_is_below(void **state)
{
    static const char *const dirs[] = {"", "a/", "a/b/", "a/b/c/", "a/d/", "e/", "e/f/"};
    char key[100];
    for (size_t i = 0; i < ZC_ARRAY_SIZE(dirs); i++) {
        snprintf(key, sizeof(key), "pre/fix/d/%s", dirs[i]);
        st_put(key, "", 0);
    }
    assert_int_equal(change(*state, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", NULL), 0);
    assert_int_equal(count("pre/fix/d/"), 0);
    assert_int_equal(count("pre/fix/e/"), ZC_ARRAY_SIZE(dirs));
    assert_int_equal(st.bared, 0);
}

/* The store refuses to delete the old marker, as MinIO does with Object Lock and a default
 * retention. The rename succeeds, because all files have moved by then. */
static void a_store_keeps_the_marker(void **state)
{
    fill_dir(20);
    st.fail = "DELETE pre/fix/d/\n";
    st.fail_times = 1000;
    st.fail_status = 400;
    st.fail_code = "InvalidRequest";
    assert_int_equal(change(*state, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e", NULL), 0);
    assert_true(st.fail_times < 1000);
    assert_int_equal(count("pre/fix/d/"), 1);
    assert_int_equal(count("pre/fix/e/"), 21);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(directories_are_markers, setup, teardown),
        cmocka_unit_test_setup_teardown(removals_name_a_version_if_they_may, setup, teardown),
        cmocka_unit_test_setup_teardown(a_version_without_an_etag_is_removed, setup, teardown),
        cmocka_unit_test_setup_teardown(a_file_gets_another_name, setup, teardown),
        cmocka_unit_test_setup_teardown(a_name_is_only_taken_if_it_is_free, setup, teardown),
        cmocka_unit_test_setup_teardown(a_file_gets_a_second_name, setup, teardown),
        cmocka_unit_test_setup_teardown(an_earlier_rename_is_completed, setup, teardown),
        cmocka_unit_test_setup_teardown(copies_stay_in_their_class, setup, teardown),
        cmocka_unit_test_setup_teardown(a_rename_survives_lost_answers, setup, teardown),
        cmocka_unit_test_setup_teardown(a_new_file_does_not_follow, setup, teardown),
        cmocka_unit_test_setup_teardown(a_copy_that_is_denied_is_looked_for, setup, teardown),
        cmocka_unit_test_setup_teardown(a_large_file_is_copied_in_parts, setup, teardown),
        cmocka_unit_test_setup_teardown(a_directory_gets_another_name, setup, teardown),
        cmocka_unit_test_setup_teardown(versions_of_copies_are_told, setup, teardown),
        cmocka_unit_test_setup_teardown(each_subdirectory_is_reported_once, setup, teardown),
        cmocka_unit_test_setup_teardown(a_file_that_comes_back_is_copied, setup, teardown),
        cmocka_unit_test_setup_teardown(a_file_that_is_replaced_is_copied_again, setup, teardown),
        cmocka_unit_test_setup_teardown(a_directory_is_not_replaced, setup, teardown),
        cmocka_unit_test_setup_teardown(a_cancel_ends_it, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failed_copy_leaves_the_directory, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failed_copy_spares_other_files, setup, teardown),
        cmocka_unit_test_setup_teardown(markers_go_once_nothing_is_below, setup, teardown),
        cmocka_unit_test_setup_teardown(a_store_keeps_the_marker, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
