/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of one writer at a time. Paths are relative to the scratch directory, and the reader
 * verifies every result. */
#include "doctor/internal.h"

#include "base/text.h"
#include "base/units.h"

#include <errno.h>
#include <fcntl.h>

#define LARGE_PUT_MAX (64 * ZC_MIB) /* for stores that take any file in one request */
#define LARGE_APPEND ((size_t)1000)
#define NO_LARGE_FILE "the large file could not be written"
#define NO_WRITES "no file can be created"

static int save(struct thorough *t, const char *path, int flags, const char *text)
{
    return client_save(&t->writer, path, flags, text, strlen(text), &t->text);
}

static int save_and_verify(struct thorough *t, const char *path, int flags, const char *text)
{
    int r = save(t, path, flags, text);
    return r < 0 ? r : expect_text(t, path, text);
}

static int rename_and_verify(struct thorough *t, const char *from, const char *to)
{
    int r = client_rename(&t->writer, from, to, &t->text);
    return r < 0 ? r : expect_missing(t, from);
}

/* ---- the scratch directory ---- */

static int check_scratch(struct thorough *t)
{
    const char *name = t->d->scratch;
    char path[sizeof(t->d->scratch) + 16];
    /* Nothing is written unless it can be deleted. Deleting a missing key tests that permission. */
    snprintf(path, sizeof(path), "%s/missing", name);
    const struct zc_req trial = {.op = ZC_OP_REMOVE, .path = path, .kind = ZC_KIND_FILE};
    struct zc_backend *be = t->writer.daemon.be;
    int r = be->traits.flat ? store_request(be, trial, NULL, &t->text) : 0;
    if (r < 0)
        return r;
    t->has_scratch = true;
    r = client_mkdir(&t->writer, name, &t->text);
    if (r < 0)
        return r;
    client_chdir(&t->writer, name);
    client_chdir(&t->rival, name);
    client_chdir(&t->reader, name);
    return check_passed(t, "created %s", name);
}

/* The store accepts a new file but denies its replacement, as under a retention policy. Further
 * checks would only leave more files that cannot be deleted. */
static const struct check write_once = {
    .name = "create",
    .consequence = "files cannot be replaced, and without --write-back cp and tar leave empty ones",
    .remedy = "mount with --write-back, which stores a new file in one write, and write each file "
              "once under its final name; or lift the retention policy or hold",
    .blocks = "the store does not replace files"};

static int check_create(struct thorough *t)
{
    int r = save_and_verify(t, "new", O_TRUNC, "a new file");
    if (r < 0)
        return r;
    r = save_and_verify(t, "copied", O_EXCL, "cp opens a new file with O_EXCL");
    if (r == -EACCES)
        t->diagnosis = &write_once;
    if (r == 0)
        r = save_and_verify(t, "empty", O_TRUNC, "");
    return r < 0 ? r : check_passed(t, "a file, a file with O_EXCL, and an empty file");
}

/* ---- small files ---- */

static int check_overwrite(struct thorough *t)
{
    int r = save_and_verify(t, "overwritten", O_TRUNC, "version 1");
    if (r == 0)
        r = save_and_verify(t, "overwritten", O_TRUNC, "version 2");
    if (r == 0)
        r = save_and_verify(t, "overwritten", O_TRUNC, "short");
    return r < 0 ? r : check_passed(t, "with the same size, and with another");
}

static int check_append(struct thorough *t)
{
    int r = save(t, "appended", O_APPEND, "one\n");
    if (r == 0)
        r = save(t, "appended", O_APPEND, "two\n");
    if (r == 0)
        r = expect_text(t, "appended", "one\ntwo\n");
    return r < 0 ? r : check_passed(t, "to a new and to an existing file");
}

static int check_versions(struct thorough *t)
{
    struct zc_backend *be = t->reader.daemon.be;
    auto_listing before = {0};
    zc_autobuf struct zc_buf data = {0};
    char path[sizeof(t->d->scratch) + 16];
    snprintf(path, sizeof(path), "%s/replaced", t->d->scratch);
    int r = save(t, "replaced", O_TRUNC, "the old version");
    if (r == 0)
        r = store_list(be, t->d->scratch, 0, 20, &before, &t->text);
    if (r == 0)
        r = save(t, "replaced", O_TRUNC, "the new version");
    if (r < 0)
        return r;
    const struct listing_entry *old = listing_find(&before, path);
    if (!old || old->size != strlen("the old version"))
        return check_failed(t, "a listing does not show the file that was just written");
    r = store_read(be, old, strlen("the "), strlen("old"), &data, &t->text);
    if (r == 0 && strcmp(data.p, "old") != 0)
        return check_failed(t, "a read of a replaced version returns bytes of the new one");
    return r < 0 && r != -ESTALE ? r
                                 : check_passed(t, "a reader of a replaced file gets no new bytes");
}

static int check_delete(struct thorough *t)
{
    int r = save(t, "deleted", O_TRUNC, "deleted");
    if (r == 0)
        r = client_remove(&t->writer, "deleted", ZC_KIND_FILE, &t->text);
    if (r == 0)
        r = expect_missing(t, "deleted");
    if (r == 0)
        r = save_and_verify(t, "deleted", O_EXCL, "created again");
    return r < 0 ? r : check_passed(t, "a deleted file is gone, and its name can be used again");
}

static int check_rename(struct thorough *t)
{
    int r = save(t, "draft", O_TRUNC, "renamed");
    if (r == 0)
        r = rename_and_verify(t, "draft", "re named+%41");
    if (r == 0)
        r = save(t, "target", O_TRUNC, "to be replaced");
    if (r == 0)
        r = rename_and_verify(t, "re named+%41", "target");
    if (r == 0)
        r = expect_text(t, "target", "renamed");
    if (r == 0)
        r = save(t, "target.tmp", O_TRUNC, "saved atomically");
    if (r == 0)
        r = rename_and_verify(t, "target.tmp", "target");
    if (r == 0)
        r = expect_text(t, "target", "saved atomically");
    return r < 0 ? r : check_passed(t, "to a new name, over a file, and from a temporary name");
}

static int check_links(struct thorough *t)
{
    zc_autobuf struct zc_buf target = {0};
    int r = save(t, "original", O_TRUNC, "linked");
    if (r == 0)
        r = client_link(&t->writer, "original", "hard-link", &t->text);
    if (r == 0)
        r = expect_text(t, "hard-link", "linked");
    if (r == 0)
        r = client_symlink(&t->writer, "original", "symlink", &t->text);
    if (r == 0)
        r = client_readlink(&t->reader, "symlink", &target, &t->text);
    if (r == 0 && strcmp(target.p, "original") != 0)
        r = check_failed(t, "another client reads a wrong target from a symbolic link");
    return r < 0 ? r : check_passed(t, "a hard link and a symbolic link");
}

/* ---- names ---- */

static int save_name(struct thorough *t, const void *items, size_t i, struct zc_error *err)
{
    const char *name = ((const char *const *)items)[i];
    return client_save(&t->writer, name, O_TRUNC, name, strlen(name), err);
}

static int verify_name(struct thorough *t, const void *items, size_t i, struct zc_error *err)
{
    const char *name = ((const char *const *)items)[i];
    return expect_data(t, name, name, strlen(name), err);
}

static int check_names(struct thorough *t, const char *const *names, size_t n)
{
    auto_listing listed = {0};
    int r = check_each(t, names, n, save_name);
    if (r == 0)
        r = client_readdir(&t->reader, "", &listed, &t->text);
    for (size_t i = 0; i < n && r == 0; i++) {
        if (!listing_find(&listed, names[i]))
            r = check_failed(t, "'%s' was written, but another client does not list it", names[i]);
    }
    if (r == 0)
        r = check_each(t, names, n, verify_name);
    return r < 0 ? r : check_passed(t, "%zu names, such as '%s'", n, names[0]);
}

static int check_punctuation(struct thorough *t)
{
    static const char *const names[] = {
        "lr=0.1,b&w (1)",   "a b",  "a+b", "a%20b", "100%", "why?#1", "it's~[x]@$!", "caf\u00e9",
        "\u732b\U0001f408", "Case", "case"};
    return check_names(t, names, ZC_ARRAY_SIZE(names));
}

static int check_rare_names(struct thorough *t)
{
    static const char *const names[] = {"back\\slash", " padded ", "dot.", "<\"a;b\"|*>",
                                        "ne\u0301e"};
    return check_names(t, names, ZC_ARRAY_SIZE(names));
}

/* ---- directories ---- */

static int check_empty_directory(struct thorough *t)
{
    auto_listing entries = {0};
    int r = client_mkdir(&t->writer, "vacant", &t->text);
    if (r < 0)
        return r;
    r = client_readdir(&t->reader, "vacant", &entries, &t->text);
    if (r < 0)
        zc_error_prefix(&t->text, "on another client");
    if (r == 0 && entries.n)
        r = check_failed(t, "a new directory contains '%s'", entries.at[0].path);
    if (r == 0)
        r = client_remove(&t->writer, "vacant", ZC_KIND_DIR, &t->text);
    if (r == 0)
        r = expect_missing(t, "vacant");
    return r < 0 ? r : check_passed(t, "it exists from mkdir until rmdir");
}

static int check_directory_rename(struct thorough *t)
{
    static const char *const files[] = {"step/index", "step/shards/0"};
    int r = client_mkdir(&t->writer, "step", &t->text);
    if (r == 0)
        r = client_mkdir(&t->writer, "step/shards", &t->text);
    if (r == 0)
        r = check_each(t, files, ZC_ARRAY_SIZE(files), save_name);
    if (r == 0)
        r = client_rename(&t->writer, "step", "final", &t->text);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(files) && r == 0; i++)
        r = expect_missing(t, files[i]);
    if (r == 0)
        r = expect_text(t, "final/index", files[0]);
    if (r == 0)
        r = expect_text(t, "final/shards/0", files[1]);
    t->directory_renamed = r == 0;
    return r < 0 ? r : check_passed(t, "a directory with a subdirectory");
}

static int check_old_directory(struct thorough *t)
{
    if (!t->directory_renamed)
        return check_untested(t, "no directory could be renamed");
    int r = expect_missing(t, "step");
    return r < 0 ? r : check_passed(t, "a renamed directory disappears under its old name");
}

static int check_reused_name(struct thorough *t)
{
    int r = client_mkdir(&t->writer, "reused", &t->text);
    if (r == 0)
        r = save(t, "reused/file", O_TRUNC, "deleted");
    if (r == 0)
        r = client_remove(&t->writer, "reused/file", ZC_KIND_FILE, &t->text);
    if (r == 0)
        r = client_remove(&t->writer, "reused", ZC_KIND_DIR, &t->text);
    if (r == 0)
        r = save(t, "reused", O_TRUNC, "a file");
    if (r < 0)
        return r;
    for (int64_t until = zc_now_ns() + t->d->store.cleanup_ns; zc_now_ns() < until; usleep(50000)) {
        if (t->d->interrupted)
            return check_untested(t, CHECK_INTERRUPTED);
    }
    r = expect_text(t, "reused", "a file");
    return r < 0 ? r : check_passed(t, "a file takes the name of a removed directory");
}

/* ---- the large file ---- */

/* Returns bytes that do not repeat, so that misplaced parts are noticed; NULL without memory. */
static char *large_generate(size_t size)
{
    size_t n = size / sizeof(uint64_t) + 1;
    uint64_t *words = malloc(n * sizeof(*words));
    for (size_t i = 0; words && i < n; i++)
        words[i] = (i + 1) * UINT64_C(0x9e3779b97f4a7c15);
    return (char *)words;
}

static int check_multipart(struct thorough *t)
{
    char size[32], rate[32];
    t->large_size = ZC_MIN(t->writer.daemon.be->traits.put_size_max, LARGE_PUT_MAX) + ZC_MIB + 1;
    zc_autofree char *data = large_generate(t->large_size + LARGE_APPEND);
    if (!data)
        return zc_error_set(&t->text, -ENOMEM, "out of memory");
    int64_t start = zc_now_ns();
    int r = client_save(&t->writer, "large", O_TRUNC, data, t->large_size, &t->text);
    double per_s = (double)t->large_size * 1000 / ZC_MAX(zc_doc_ms(start), 0.001);
    if (r == 0)
        r = expect_data(t, "large", data, t->large_size, &t->text);
    if (r < 0)
        return r;
    t->large_data = zc_steal_ptr(&data);
    return check_passed(t, "a file of %s, saved at %s/s",
                        zc_format_size(t->large_size, size, sizeof(size)),
                        zc_format_size((uint64_t)per_s, rate, sizeof(rate)));
}

/* The rival has not cached the file, so it lets the store copy the old bytes if it can. */
static int check_large_append(struct thorough *t)
{
    if (!t->large_data)
        return check_untested(t, NO_LARGE_FILE);
    int r = client_save(&t->rival, "large", O_APPEND, t->large_data + t->large_size, LARGE_APPEND,
                        &t->text);
    t->large_size += LARGE_APPEND;
    if (r == 0)
        r = expect_data(t, "large", t->large_data, t->large_size, &t->text);
    if (r < 0)
        free(zc_steal_ptr(&t->large_data));
    return r < 0 ? r : check_passed(t, "by a client that has not cached the file");
}

static int check_large_rename(struct thorough *t)
{
    if (!t->large_data)
        return check_untested(t, NO_LARGE_FILE);
    int r = client_rename(&t->rival, "large", "large-renamed", &t->text);
    if (r == 0)
        r = expect_missing(t, "large");
    if (r == 0)
        r = expect_data(t, "large-renamed", t->large_data, t->large_size, &t->text);
    return r < 0 ? r : check_passed(t, "to a new name");
}

#define REMEDY_READ_ONLY "mount without --writable, and " REMEDY_REPORT
#define REMEDY_NEW_NAMES "write each version under a new name, and " REMEDY_REPORT
#define REMEDY_FINAL_NAMES "write files under their final names, and " REMEDY_REPORT
#define REMEDY_PLAIN_NAMES "avoid such names, or bypass any proxy that rewrites URLs"

const struct check write_checks[] = {
    {"scratch directory", check_scratch, "mkdir or rm fails", REMEDY_READ_ONLY,
     .blocks = "there is no scratch directory"},
    {"create", check_create, "files cannot be saved", REMEDY_READ_ONLY, .blocks = NO_WRITES},
    {"overwrite", check_overwrite, "a repeated save fails, or other machines read old data",
     REMEDY_NEW_NAMES},
    {"append", check_append, "logs lose lines", REMEDY_NEW_NAMES},
    {"versions", check_versions, "a reader can get a mixture of two versions of a file",
     REMEDY_NEW_NAMES},
    {"delete", check_delete, "old checkpoints and lock files cannot be removed", REMEDY_NEW_NAMES},
    {"rename", check_rename, "mv and atomic saves fail", REMEDY_FINAL_NAMES},
    {"links", check_links, "ln and the commits of table formats fail",
     "copy files instead, and " REMEDY_REPORT},
    {"punctuation", check_punctuation, "files with such names are refused, renamed or mixed up",
     REMEDY_PLAIN_NAMES},
    {"rare names", check_rare_names, "files with such names are refused or renamed",
     REMEDY_PLAIN_NAMES, .minor = true},
    {"empty directory", check_empty_directory,
     "machines disagree on whether an empty directory exists",
     "keep a file in each directory that other machines need"},
    {"directory rename", check_directory_rename,
     "checkpoints that are published by renaming a directory fail", REMEDY_FINAL_NAMES},
    {"old directory", check_old_directory,
     "renamed or removed directories stay visible, without files",
     "let jobs resume from a checkpoint's files, not from the name of its directory",
     .minor = true},
    {"reused name", check_reused_name, "a file that replaces a directory is refused or lost",
     "do not reuse the names of directories; on SeaweedFS, turn off the cleanup of empty ones"},
    {"multipart", check_multipart, "large files, such as checkpoints, cannot be saved",
     "raise the request size limit of any proxy, or " REMEDY_REPORT},
    {"large append", check_large_append, "large files cannot be modified", REMEDY_NEW_NAMES},
    {"large rename", check_large_rename, "mv and atomic saves of large files fail",
     REMEDY_FINAL_NAMES},
    {0},
};
