/* SPDX-License-Identifier: Apache-2.0 */
/* Unit tests of writes to a directory source. They use a real directory, and system calls that the
 * test can make fail or hang. */
#include "unit.h"

#include "backend/dir/dir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>

/* ---- intercepted system calls ---- */

enum call { COPY, WRITE, SYNC, OPEN, RENAME, RENAME_NEW, UNLINK, CHOWN, XATTR, CALLS };
static atomic_int fault[CALLS]; /* the errno with which each call fails; or 0 */
static atomic_bool hang[CALLS];
static atomic_uint hanging;
static atomic_bool full;  /* files with two hard links have no space to grow */
static atomic_bool twice; /* renames and links run twice, as after a lost response on NFS */

static bool fails(enum call c)
{
    atomic_fetch_add(&hanging, atomic_load(&hang[c]));
    while (atomic_load(&hang[c]))
        usleep(1000);
    errno = atomic_load(&fault[c]);
    return errno != 0;
}

ssize_t copy_file_range(int in, off_t *in_off, int out, off_t *out_off, size_t n, unsigned flags)
{
    return fails(COPY) ? -1 : syscall(SYS_copy_file_range, in, in_off, out, out_off, n, flags);
}

static atomic_int aged_s; /* files seem older by this much; no system call can set a ctime */

int fstatat(int dir, const char *path, struct stat *st, int flags)
{
    int r = (int)syscall(SYS_newfstatat, dir, path, st, flags);
    if (r == 0)
        st->st_ctim.tv_sec -= atomic_load(&aged_s);
    return r;
}

/* Returns how many bytes of a write fit on the simulated disk. */
static size_t fits(int fd, size_t n, off_t off)
{
    struct stat st;
    if (!atomic_load(&full) || fstat(fd, &st) < 0 || st.st_nlink < 2 ||
        off + (off_t)n <= st.st_size)
        return n;
    return off < st.st_size ? (size_t)(st.st_size - off) : 0;
}

ssize_t pwrite(int fd, const void *p, size_t n, off_t off)
{
    size_t most = fits(fd, n, off);
    if (n && !most) {
        errno = ENOSPC;
        return -1;
    }
    return fails(WRITE) ? -1 : syscall(SYS_pwrite64, fd, p, most, off);
}

int fallocate(int fd, int mode, off_t off, off_t len)
{
    if (fits(fd, (size_t)len, off) < (size_t)len) {
        errno = ENOSPC;
        return -1;
    }
    return (int)syscall(SYS_fallocate, fd, mode, off, len);
}

int unlinkat(int folder, const char *name, int flags)
{
    return fails(UNLINK) ? -1 : (int)syscall(SYS_unlinkat, folder, name, flags);
}

int fsync(int fd)
{
    return fails(SYNC) ? -1 : (int)syscall(SYS_fsync, fd);
}

int openat(int folder, const char *name, int flags, ...)
{
    return flags & O_CREAT && fails(OPEN) ? -1
                                          : (int)syscall(SYS_openat, folder, name, flags, 0600);
}

int linkat(int a, const char *from, int b, const char *to, int flags)
{
    if (atomic_load(&twice))
        syscall(SYS_linkat, a, from, b, to, flags);
    return (int)syscall(SYS_linkat, a, from, b, to, flags);
}

int renameat(int a, const char *from, int b, const char *to)
{
    if (atomic_load(&twice))
        syscall(SYS_renameat2, a, from, b, to, 0);
    return fails(RENAME) ? -1 : (int)syscall(SYS_renameat2, a, from, b, to, 0);
}

int renameat2(int a, const char *from, int b, const char *to, unsigned flags)
{
    return fails(RENAME_NEW) ? -1 : (int)syscall(SYS_renameat2, a, from, b, to, flags);
}

int fchown(int fd, uid_t uid, gid_t gid)
{
    return fails(CHOWN) ? -1 : (int)syscall(SYS_fchown, fd, uid, gid);
}

int fsetxattr(int fd, const char *name, const void *p, size_t n, int flags)
{
    return fails(XATTR) ? -1 : (int)syscall(SYS_fsetxattr, fd, name, p, n, flags);
}

/* ---- the fixture and its requests ---- */

struct fixture {
    char root[PATH_MAX / 2];
    int dir; /* descriptor of `root` */
    int fd;  /* the file to upload, which holds LETTERS */
    struct zc_backend *be;
};

#define LETTERS "abcdefghijklmnopqrstuvwxyz"

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    const char *tmp = getenv("TMPDIR");
    char body[PATH_MAX];
    snprintf(f->root, sizeof(f->root), "%s/zc-dir-XXXXXX", tmp ? tmp : "/tmp");
    assert_non_null(mkdtemp(f->root));
    snprintf(body, sizeof(body), "%s.body", f->root);
    f->fd = open(body, O_RDWR | O_CREAT | O_EXCL, 0600);
    assert_int_equal(write(f->fd, LETTERS, 26), 26);
    unlink(body);
    f->dir = open(f->root, O_RDONLY | O_DIRECTORY);
    struct zc_dir_config cfg = {.path = f->root, .threads = 4};
    assert_int_equal(zc_dirsrc_new(&cfg, &f->be, NULL), 0);
    *state = f;
    return 0;
}

static int remove_one(const char *path, const struct stat *st, int flag, struct FTW *ftw)
{
    return remove(path);
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(f->be->stats->in_flight, 0);
    zc_backend_free(f->be);
    close(f->dir);
    close(f->fd);
    nftw(f->root, remove_one, 32, FTW_DEPTH | FTW_PHYS);
    free(f);
    return 0;
}

struct call_end {
    sem_t ended;
    int err;
    struct zc_attr attr;
    char version[ZC_VERSION_MAX + 1];
    char text[1024], upload[64];
};

static void on_done(struct zc_req *req, int err)
{
    struct call_end *e = req->user;
    e->err = err;
    e->attr = req->result.attr;
    if (err == 0 && e->attr.version)
        snprintf(e->version, sizeof(e->version), "%s", e->attr.version);
    snprintf(e->text, sizeof(e->text), "%s", req->err.text);
    snprintf(e->upload, sizeof(e->upload), "%s", req->result.text ? req->result.text : "");
    sem_post(&e->ended);
}

static void begin(const struct fixture *f, struct zc_req *req, struct call_end *e)
{
    memset(e, 0, sizeof(*e));
    sem_init(&e->ended, 0, 0);
    req->done = on_done;
    req->user = e;
    zc_backend_submit(f->be, req);
}

static struct call_end ask(const struct fixture *f, struct zc_req req)
{
    struct call_end e;
    begin(f, &req, &e);
    sem_wait(&e.ended);
    assert_true(e.err == 0 || e.text[0]);
    return e;
}

/* Returns a PUT of the first n letters. */
static struct zc_req put(const struct fixture *f, const char *path, uint64_t n)
{
    return (struct zc_req){.op = ZC_OP_PUT, .path = path, .fd = f->fd, .len = n};
}

static struct call_end look(const struct fixture *f, const char *path)
{
    return ask(f, (struct zc_req){.op = ZC_OP_STAT, .path = path});
}

static int change(const struct fixture *f, enum zc_op op, enum zc_kind kind, const char *path,
                  const char *to)
{
    return ask(f, (struct zc_req){.op = op, .path = path, .to = to, .kind = kind}).err;
}

/* ---- direct access to the directory ---- */

static void has(const struct fixture *f, const char *path, const char *text)
{
    char got[64] = "";
    zc_autoclose int fd = open(f->root, O_PATH);
    int file = (int)syscall(SYS_openat, fd, path, O_RDONLY, 0);
    assert_true(file >= 0);
    assert_true(read(file, got, sizeof(got) - 1) >= 0);
    close(file);
    assert_string_equal(got, text);
}

static mode_t mode_of(const struct fixture *f, const char *path)
{
    struct stat st;
    assert_int_equal(fstatat(f->dir, path, &st, 0), 0);
    return st.st_mode & 07777;
}

static unsigned names(const struct fixture *f)
{
    unsigned n = 0;
    DIR *d = opendir(f->root);
    while (readdir(d))
        n++;
    closedir(d);
    return n - 2;
}

static void make(const struct fixture *f, const char *path, const char *text, mode_t mode)
{
    int fd = (int)syscall(SYS_openat, f->dir, path, O_WRONLY | O_CREAT | O_TRUNC, mode);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    close(fd);
}

/* ---- files ---- */

static void files_appear_and_are_replaced(void **state)
{
    struct fixture *f = *state;
    struct zc_req req = put(f, "x", 5);
    req.off = 2;
    struct call_end e = ask(f, req);
    assert_int_equal(e.err, 0);
    has(f, "x", "cdefg");
    assert_int_equal(e.attr.size, 5);
    assert_int_equal(mode_of(f, "x"), 0644);
    assert_string_equal(e.version, look(f, "x").version);
    assert_int_equal(f->be->stats->puts, 1);
    assert_int_equal(f->be->stats->sent_bytes, 5);
    /* The new file inherits the old file's mode, unless the request sets one. */
    assert_int_equal(fchmodat(f->dir, "x", 0750, 0), 0);
    assert_int_equal(ask(f, put(f, "x", 3)).err, 0);
    has(f, "x", "abc");
    assert_int_equal(mode_of(f, "x"), 0750);
    req = put(f, "x", 0);
    req.fd = -1;
    req.set =
        (struct zc_set){.mode_set = true, .mode = 0600, .mtime_set = true, .mtime_ns = -1500000000};
    e = ask(f, req);
    assert_int_equal(e.err, 0);
    has(f, "x", "");
    assert_int_equal(mode_of(f, "x"), 0600);
    assert_int_equal(e.attr.mtime_ns, -1500000000);
    assert_int_equal(names(f), 1);
    assert_int_equal(ask(f, put(f, "none/x", 3)).err, -ENOENT);
    assert_int_equal(ask(f, put(f, "x/y", 3)).err, -ENOTDIR);
}

/* Parts arrive in any order, from the local file or copied from a stored version. */
static void a_file_comes_in_parts(void **state)
{
    struct fixture *f = *state;
    make(f, "x", "0123456789", 0640);
    struct call_end was = look(f, "x"), e = ask(f, (struct zc_req){.op = ZC_OP_BEGIN, .path = "x"});
    struct zc_req last = put(f, "x", 7), copy = {.op = ZC_OP_PART, .path = "x"};
    assert_int_equal(e.err, 0);
    last.op = ZC_OP_PART;
    last.upload = copy.upload = e.upload;
    last.off = 5;
    last.part = 1;
    copy.fd = f->fd;
    copy.len = 5;
    copy.source = "x";
    copy.version = was.version;
    assert_int_equal(ask(f, last).err, 0);
    assert_int_equal(ask(f, copy).err, 0);
    has(f, "x", "0123456789");
    struct zc_req end = {
        .op = ZC_OP_FINISH, .path = "x", .upload = e.upload, .parts = "\n\n", .size = 11};
    struct call_end done = ask(f, end); /* the final size is one byte less than the parts */
    assert_int_equal(done.err, 0);
    has(f, "x", "01234fghijk");
    assert_int_equal(mode_of(f, "x"), 0640);
    assert_string_equal(done.version, look(f, "x").version);
    assert_int_equal(names(f), 1);
    assert_int_equal(ask(f, end).err, -ENOENT); /* the upload no longer exists */
    assert_int_equal(ask(f, last).err, -ENOENT);

    e = ask(f, (struct zc_req){.op = ZC_OP_BEGIN, .path = "x"});
    copy.upload = e.upload;
    assert_int_equal(ask(f, copy).err, -ESTALE); /* the source file has another version by then */
    struct zc_req stop = {.op = ZC_OP_ABORT, .path = "x", .upload = "x"};
    assert_int_equal(ask(f, stop).err, 0); /* not a valid upload ID, so nothing is deleted */
    stop.upload = e.upload;
    assert_int_equal(ask(f, stop).err, 0);
    assert_int_equal(ask(f, stop).err, 0);
    has(f, "x", "01234fghijk");
    assert_int_equal(names(f), 1);
}

/* Otherwise any user of a root daemon's mount could create a set-user-ID root program in the source. */
static void no_write_leaves_set_id_bits(void **state)
{
    static const struct {
        const char *name;
        enum zc_op op;
        mode_t old_mode; /* 0: the file does not exist */
        mode_t set_mode; /* 0: the request sets no mode */
        bool hard_link;
    } cases[] = {
        {"create-setuid", ZC_OP_PUT, 0, 04755},
        {"create-setgid", ZC_OP_PUT, 0, 02755},
        {"create-in-parts", ZC_OP_FINISH, 0, 06755},
        {"rewrite", ZC_OP_PUT, 06755, 0},
        {"rewrite-with-mode", ZC_OP_PUT, 0644, 06755},
        {"rewrite-in-parts", ZC_OP_FINISH, 06755, 0},
        {"rewrite-in-place", ZC_OP_PUT, 06755, 0, true},
        {"chmod", ZC_OP_SET, 0644, 06755},
    };
    struct fixture *f = *state;
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        const char *name = cases[i].name;
        struct zc_req req = put(f, name, 5);
        struct call_end upload;
        if (cases[i].old_mode) {
            make(f, name, "old", 0600);
            assert_int_equal(fchmodat(f->dir, name, cases[i].old_mode, 0), 0);
        }
        if (cases[i].hard_link)
            assert_int_equal(linkat(f->dir, name, f->dir, "link", 0), 0);
        if (cases[i].op == ZC_OP_FINISH) {
            upload = ask(f, (struct zc_req){.op = ZC_OP_BEGIN, .path = name});
            req = (struct zc_req){.path = name, .upload = upload.upload, .parts = "\n", .size = 5};
        }
        req.op = cases[i].op;
        req.set = (struct zc_set){.mode_set = cases[i].set_mode != 0, .mode = cases[i].set_mode};
        assert_int_equal(ask(f, req).err, 0);
        if (mode_of(f, name) != 0755)
            fail_msg("%s: mode %o", name, mode_of(f, name));
    }
    assert_int_equal(mkdirat(f->dir, "shared", 0755), 0);
    const struct zc_req share = {.op = ZC_OP_SET,
                                 .path = "shared",
                                 .kind = ZC_KIND_DIR,
                                 .set = {.mode_set = true, .mode = 03775}};
    assert_int_equal(ask(f, share).err, 0);
    assert_int_equal(mode_of(f, "shared"), 03775);
}

static void conditions_hold(void **state)
{
    struct fixture *f = *state;
    struct zc_req req = put(f, "x", 1);
    req.version = "1:2:3:4";
    assert_int_equal(ask(f, req).err, -ESTALE);
    req.version = "";
    struct call_end first = ask(f, req);
    assert_int_equal(first.err, 0);
    assert_int_equal(ask(f, req).err, -EEXIST);
    has(f, "x", "a");
    req.len = 2;
    req.version = first.version;
    assert_int_equal(ask(f, req).err, 0);
    assert_int_equal(ask(f, req).err, -ESTALE);
    has(f, "x", "ab");
    req = (struct zc_req){.op = ZC_OP_REMOVE, .path = "x", .version = first.version};
    assert_int_equal(ask(f, req).err, -ESTALE);
    has(f, "x", "ab");
    /* Network file systems lack RENAME_NOREPLACE. */
    atomic_store(&fault[RENAME_NEW], EINVAL);
    req = put(f, "y", 1);
    req.version = "";
    assert_int_equal(ask(f, req).err, 0);
    assert_int_equal(ask(f, req).err, -EEXIST);
    atomic_store(&fault[RENAME_NEW], 0);
    assert_int_equal(names(f), 2);
}

static void bytes_go_through_memory_where_they_must(void **state)
{
    struct fixture *f = *state;
    atomic_store(&fault[COPY], EXDEV);
    struct zc_req req = put(f, "x", 5);
    req.off = 21;
    assert_int_equal(ask(f, req).err, 0);
    has(f, "x", "vwxyz");
    req.len = 6; /* longer than the local file, as after a truncation */
    assert_int_equal(ask(f, req).err, -EAGAIN);
    has(f, "x", "vwxyz");
    atomic_store(&fault[COPY], 0);
    assert_int_equal(ask(f, req).err, -EAGAIN);
    assert_int_equal(names(f), 1);
}

static void a_failure_leaves_the_former_file(void **state)
{
    static const struct {
        enum call call;
        int system, ours;
    } cases[] = {{WRITE, ENOSPC, -ENOSPC}, {WRITE, EDQUOT, -EDQUOT},  {WRITE, EFBIG, -EFBIG},
                 {SYNC, EIO, -EIO},        {RENAME, EACCES, -EACCES}, {OPEN, EROFS, -EROFS}};
    struct fixture *f = *state;
    make(f, "x", "old", 0644);
    atomic_store(&fault[COPY], EXDEV);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(cases); i++) {
        atomic_store(&fault[cases[i].call], cases[i].system);
        struct call_end e = ask(f, put(f, "x", 5));
        atomic_store(&fault[cases[i].call], 0);
        assert_int_equal(e.err, cases[i].ours);
        assert_true(cases[i].system != EROFS || strstr(e.text, "mounted read-only"));
        has(f, "x", "old");
        assert_int_equal(names(f), 1);
    }
    atomic_store(&fault[COPY], 0);
}

static void rights_of_another_owner_are_not_lent(void **state)
{
    struct fixture *f = *state;
    make(f, "x", "old", 0600);
    assert_int_equal(fchmodat(f->dir, "x", 06755, 0), 0);
    assert_int_equal(ask(f, put(f, "x", 1)).err, 0);
    assert_int_equal(mode_of(f, "x"), 0755);
    atomic_store(&fault[CHOWN], EPERM);
    assert_int_equal(ask(f, put(f, "x", 1)).err, 0);
    atomic_store(&fault[CHOWN], 0);
    assert_int_equal(mode_of(f, "x"), 0755);
}

/* ---- names ---- */

static void names_change(void **state)
{
    struct fixture *f = *state;
    struct zc_req req = {.op = ZC_OP_MKDIR, .path = "d", .set = {.mode_set = true, .mode = 0711}};
    assert_int_equal(ask(f, req).err, 0);
    assert_int_equal(mode_of(f, "d"), 0711);
    assert_int_equal(ask(f, req).err, 0);
    assert_int_equal(change(f, ZC_OP_MKDIR, 0, "d/e/g", NULL), -ENOENT);
    assert_int_equal(ask(f, put(f, "d/x", 3)).err, 0);
    assert_int_equal(change(f, ZC_OP_MKDIR, 0, "d/x", NULL), -EEXIST);

    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "d", NULL), -EEXIST);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "d", NULL), -EISDIR);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "d/x", NULL), -ENOTDIR);

    req = (struct zc_req){.op = ZC_OP_RENAME, .path = "d/x", .to = "y"};
    make(f, "y", "old", 0644);
    struct call_end e = ask(f, req);
    assert_int_equal(e.err, 0);
    assert_string_equal(e.version, look(f, "y").version);
    has(f, "y", "abc");
    assert_int_equal(ask(f, req).err, -ENOENT);
    /* network file systems use link in place of RENAME_NOREPLACE */
    for (int links = 0; links < 2; links++) {
        atomic_store(&fault[RENAME_NEW], links ? EINVAL : 0);
        make(f, "new", "new", 0644);
        req = (struct zc_req){.op = ZC_OP_RENAME, .path = "new", .to = "y", .no_replace = true};
        assert_int_equal(ask(f, req).err, -EEXIST);
        has(f, "y", "abc");
        req.to = "z";
        assert_int_equal(ask(f, req).err, 0);
        has(f, "z", "new");
        assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "z", NULL), 0);
    }
    atomic_store(&fault[RENAME_NEW], 0);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "y", "d"), -EISDIR);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_DIR, "d", "y"), -ENOTDIR);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_DIR, "d", "e"), 0);

    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "e", NULL), 0);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "y", NULL), 0);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "y", NULL), 0);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "e/y", NULL), 0);
    assert_int_equal(names(f), 0);
}

static void the_group_of_a_folder_is_inherited(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(mkdirat(f->dir, "d", 0755), 0);
    assert_int_equal(fchmodat(f->dir, "d", 02755, 0), 0);
    struct zc_req req = {.op = ZC_OP_MKDIR, .path = "d/e", .set = {.mode_set = true, .mode = 0750}};
    assert_int_equal(ask(f, req).err, 0);
    assert_int_equal(mode_of(f, "d/e"), 02750);
}

static void nothing_outside_is_touched(void **state)
{
    struct fixture *f = *state;
    struct stat st;
    assert_int_equal(mkdirat(f->dir, "root", 0755), 0);
    assert_int_equal(mkdirat(f->dir, "outside", 0755), 0);
    make(f, "outside/x", "safe", 0644);
    assert_int_equal(symlinkat("../outside", f->dir, "root/out"), 0);
    assert_int_equal(symlinkat("../outside/x", f->dir, "root/file"), 0);
    char root[PATH_MAX];
    snprintf(root, sizeof(root), "%s/root", f->root);
    struct zc_dir_config cfg = {.path = root};
    struct fixture in = *f;
    assert_int_equal(zc_dirsrc_new(&cfg, &in.be, NULL), 0);

    static const char *const paths[] = {"out/x", "../outside/x", "..", "out/..", ""};
    for (size_t i = 0; i < ZC_ARRAY_SIZE(paths); i++) {
        assert_true(ask(&in, put(&in, paths[i], 3)).err < 0);
        assert_true(change(&in, ZC_OP_MKDIR, 0, paths[i], NULL) < 0);
        assert_true(change(&in, ZC_OP_REMOVE, ZC_KIND_FILE, paths[i], NULL) <= 0);
        assert_true(change(&in, ZC_OP_RENAME, ZC_KIND_DIR, "out", paths[i]) < 0);
    }
    /* A hidden entry is not replaced, and links that leave the source are not followed. */
    assert_int_equal(ask(&in, put(&in, "file", 3)).err, -EEXIST);
    assert_int_equal(ask(&in, put(&in, "new", 3)).err, 0);
    assert_int_equal(change(&in, ZC_OP_RENAME, ZC_KIND_FILE, "new", "file"), -EEXIST);
    struct zc_req req = {.op = ZC_OP_SET, .path = "file", .set = {.mode_set = true}};
    assert_int_equal(ask(&in, req).err, -ENOENT);
    zc_backend_free(in.be);
    has(f, "outside/x", "safe");
    assert_int_equal(mode_of(f, "outside/x"), 0644);
    assert_int_equal(fstatat(f->dir, "root/file", &st, AT_SYMLINK_NOFOLLOW), 0);
    assert_true(S_ISLNK(st.st_mode));
}

static void links_are_renamed_and_written_through(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(mkdirat(f->dir, "d", 0755), 0);
    make(f, "x", "old", 0640);
    assert_int_equal(symlinkat("x", f->dir, "file"), 0);
    assert_int_equal(symlinkat("d", f->dir, "dir"), 0);
    /* A relative link would dangle in another directory. */
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "file", "d/file"), -EXDEV);
    assert_int_equal(change(f, ZC_OP_RENAME, ZC_KIND_FILE, "file", "link"), 0);
    has(f, "link", "old");
    assert_int_equal(ask(f, put(f, "dir", 3)).err, -EISDIR);
    assert_int_equal(ask(f, put(f, "link", 3)).err, 0);
    has(f, "x", "abc");
    struct stat st;
    assert_int_equal(fstatat(f->dir, "link", &st, AT_SYMLINK_NOFOLLOW), 0);
    assert_true(S_ISLNK(st.st_mode));
    assert_int_equal(mode_of(f, "x"), 0640);
    assert_int_equal(ask(f, put(f, "dir/y", 3)).err, 0);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "dir", NULL), -ENOTDIR);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "dir/y", NULL), 0);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "dir", NULL), 0);
    assert_int_equal(mode_of(f, "d"), 0755);
    assert_int_equal(names(f), 3);
}

/* A file with two hard links keeps its inode, whether it grows or shrinks. */
static void hard_links_stay_one_file(void **state)
{
    struct fixture *f = *state;
    struct stat st, now;
    assert_int_equal(mkdirat(f->dir, "d", 0755), 0);
    make(f, "x", "old", 0640);
    assert_int_equal(linkat(f->dir, "x", f->dir, "d/hard", 0), 0);
    assert_int_equal(symlinkat("d/hard", f->dir, "soft"), 0);
    assert_int_equal(fstatat(f->dir, "x", &st, 0), 0);
    for (unsigned n = 9; n; n /= 3) {
        struct call_end e = ask(f, put(f, n == 3 ? "soft" : "d/hard", n));
        assert_int_equal(e.err, 0);
        assert_int_equal(e.attr.size, n);
        assert_string_equal(e.version, look(f, "x").version);
        assert_int_equal(fstatat(f->dir, "x", &now, 0), 0);
        assert_int_equal(now.st_ino, st.st_ino);
        assert_int_equal(now.st_nlink, 2);
        assert_int_equal(now.st_size, n);
    }
    has(f, "x", "a");
    assert_int_equal(names(f), 3);
    assert_int_equal(mode_of(f, "x"), 0640);
    /* If the disk is full, the file stays unchanged. */
    atomic_store(&fault[COPY], EXDEV);
    atomic_store(&full, true);
    assert_int_equal(
        ask(f, (struct zc_req){.op = ZC_OP_PUT, .path = "x", .fd = f->fd, .off = 7, .len = 9}).err,
        -ENOSPC);
    atomic_store(&full, false);
    atomic_store(&fault[COPY], 0);
    has(f, "x", "a");
    assert_int_equal(names(f), 3);
}

/* A network file system retries an operation whose response was lost, and refuses it as already
 * done. */
static void a_lost_answer_is_no_refusal(void **state)
{
    struct fixture *f = *state;
    struct zc_req req = put(f, "new", 4);
    req.version = "";
    atomic_store(&twice, true);
    atomic_store(&fault[RENAME_NEW], EINVAL);
    int written = ask(f, put(f, "x", 3)).err, made = ask(f, req).err, again = ask(f, req).err;
    int renamed = change(f, ZC_OP_RENAME, ZC_KIND_FILE, "x", "y");
    atomic_store(&twice, false);
    atomic_store(&fault[RENAME_NEW], 0);
    assert_int_equal(written, 0);
    assert_int_equal(made, 0);
    assert_int_equal(again, -EEXIST);
    assert_int_equal(renamed, 0);
    has(f, "y", "abc");
    has(f, "new", "abcd");
    assert_int_equal(names(f), 2);
}

/* After a timeout of a network file system, a removal or rename is not retried, since the name may
 * belong to another writer by then. */
static void a_name_is_changed_once(void **state)
{
    struct fixture *f = *state;
    make(f, "x", "old", 0644);
    atomic_store(&fault[UNLINK], ETIMEDOUT);
    atomic_store(&fault[RENAME], ETIMEDOUT);
    int removed = change(f, ZC_OP_REMOVE, ZC_KIND_FILE, "x", NULL);
    int renamed = change(f, ZC_OP_RENAME, ZC_KIND_FILE, "x", "y");
    atomic_store(&fault[UNLINK], 0);
    atomic_store(&fault[RENAME], 0);
    assert_int_equal(removed, -EIO);
    assert_int_equal(renamed, -EIO);
}

/* An ACL in which user 1001 may write, the owning group has no access, and the mask is rw-. */
static const uint8_t acl_of_user[] = {2,  0, 0, 0,                          /* version */
                                      1,  0, 6, 0, 0xff, 0xff, 0xff, 0xff,  /* user::rw- */
                                      2,  0, 6, 0, 0xe9, 3,    0,    0,     /* user:1001:rw- */
                                      4,  0, 0, 0, 0xff, 0xff, 0xff, 0xff,  /* group::--- */
                                      16, 0, 6, 0, 0xff, 0xff, 0xff, 0xff,  /* mask::rw- */
                                      32, 0, 0, 0, 0xff, 0xff, 0xff, 0xff}; /* other::--- */
#define ACL "system.posix_acl_access"

static void a_changed_file_keeps_its_attributes(void **state)
{
    struct fixture *f = *state;
    char path[PATH_MAX], got[100];
    snprintf(path, sizeof(path), "%s/x", f->root);
    make(f, "x", "old", 0600);
    assert_int_equal(setxattr(path, "user.owner", "hr", 2, 0), 0);
    assert_int_equal(setxattr(path, ACL, acl_of_user, sizeof(acl_of_user), 0), 0);
    assert_int_equal(mode_of(f, "x"), 0660); /* the group bits show the ACL's mask */
    if (geteuid() == 0)
        assert_int_equal(chown(path, 12, 34), 0);
    assert_int_equal(ask(f, put(f, "x", 3)).err, 0);
    has(f, "x", "abc");
    assert_int_equal(getxattr(path, "user.owner", got, sizeof(got)), 2);
    assert_int_equal(getxattr(path, ACL, got, sizeof(got)), sizeof(acl_of_user));
    assert_memory_equal(got, acl_of_user, sizeof(acl_of_user));
    struct stat st;
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_gid, geteuid() == 0 ? 34 : getegid());

    /* If the ACL cannot be copied, the group gets its own permissions, not the mask's. */
    atomic_store(&fault[XATTR], EOPNOTSUPP);
    assert_int_equal(ask(f, put(f, "x", 4)).err, 0);
    atomic_store(&fault[XATTR], 0);
    assert_int_equal(mode_of(f, "x"), 0600);

    /* A directory's default ACL applies to new files only. */
    uint8_t folder[sizeof(acl_of_user)];
    memcpy(folder, acl_of_user, sizeof(folder));
    make(f, "plain", "old", 0640);
    assert_int_equal(setxattr(f->root, "system.posix_acl_default", folder, sizeof(folder), 0), 0);
    assert_int_equal(ask(f, put(f, "plain", 4)).err, 0);
    snprintf(path, sizeof(path), "%s/plain", f->root);
    assert_int_equal(getxattr(path, ACL, got, sizeof(got)), -1);
    assert_int_equal(mode_of(f, "plain"), 0640);
}

static void attributes_are_set(void **state)
{
    struct fixture *f = *state;
    make(f, "x", "old", 0644);
    struct zc_req req = {.op = ZC_OP_SET, .path = "x"};
    req.set = (struct zc_set){.mode_set = true, .mode = 0400};
    assert_int_equal(ask(f, req).err, 0);
    assert_int_equal(mode_of(f, "x"), 0400);
    req.set = (struct zc_set){.mtime_set = true, .mtime_ns = 1500000000123456789};
    struct call_end e = ask(f, req);
    assert_int_equal(e.attr.mtime_ns, 1500000000123456789);
    assert_int_equal(e.attr.mode, 0400);
    assert_string_equal(e.version, look(f, "x").version);
    req.set = (struct zc_set){.uid_set = true, .uid = geteuid(), .gid_set = true, .gid = getegid()};
    assert_int_equal(ask(f, req).err, 0);
    req.path = "none";
    assert_int_equal(ask(f, req).err, -ENOENT);
}

/* ---- temporary files after a crash ---- */

#define LEFT "d/.zcache-0123456789abcdef.part"

static void on_list(struct zc_req *req, int err)
{
    struct call_end *e = req->user;
    e->err = err ? err : (int)(req->result.n + req->result.skipped);
    sem_post(&e->ended);
}

static int listed(const struct fixture *f, const char *path)
{
    struct call_end e;
    struct zc_req req = {.op = ZC_OP_LIST, .path = path, .done = on_list, .user = &e};
    sem_init(&e.ended, 0, 0);
    zc_backend_submit(f->be, &req);
    sem_wait(&e.ended);
    return e.err;
}

static void unfinished_files_go(void **state)
{
    static const struct timespec old[2] = {{.tv_sec = 1}, {.tv_sec = 1}};
    struct fixture *f = *state;
    assert_int_equal(mkdirat(f->dir, "d", 0755), 0);
    make(f, LEFT, "half", 0600);
    assert_int_equal(listed(f, "d"), 0);
    assert_int_equal(ask(f, put(f, LEFT, 1)).err, -EACCES);
    /* After `cp -p`, a temporary file has an old mtime while it is being published. */
    assert_int_equal(utimensat(f->dir, LEFT, old, 0), 0);
    assert_int_equal(listed(f, "d"), 0);
    has(f, LEFT, "half");
    /* A listing removes an old temporary file, but not in a source that only reads. */
    struct fixture reader = *f;
    struct zc_dir_config cfg = {.path = f->root};
    assert_int_equal(zc_dirsrc_new(&cfg, &reader.be, NULL), 0);
    has(f, LEFT, "half");
    atomic_store(&aged_s, 8 * 24 * 3600);
    assert_int_equal(listed(&reader, "d"), 0);
    zc_backend_free(reader.be);
    has(f, LEFT, "half");
    assert_int_equal(listed(f, "d"), 0);
    atomic_store(&aged_s, 0);
    assert_int_equal(faccessat(f->dir, LEFT, F_OK, 0), -1);
    /* Removing a directory also removes the temporary files in it. */
    make(f, LEFT, "half", 0600);
    make(f, "d/x", "", 0600);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "d", NULL), -EEXIST);
    has(f, LEFT, "half");
    assert_int_equal(unlinkat(f->dir, "d/x", 0), 0);
    assert_int_equal(change(f, ZC_OP_REMOVE, ZC_KIND_DIR, "d", NULL), 0);
    assert_int_equal(names(f), 0);
}

/* ---- calls that hang ---- */

static void wait_hanging(unsigned n)
{
    while (atomic_load(&hanging) < n)
        usleep(1000);
}

/* A write that has timed out must not replace the result of a later attempt, because the bytes that
 * it reads by then are not those that the caller committed. */
static void a_late_write_changes_nothing(void **state)
{
    struct fixture *f = *state;
    struct call_end e;
    atomic_store(&hanging, 0);
    atomic_store(&hang[SYNC], true);
    struct zc_req req = put(f, "x", 5);
    req.stall_ns = 300 * ZC_NS_PER_MS;
    begin(f, &req, &e);
    sem_wait(&e.ended);
    assert_int_equal(e.err, -ETIMEDOUT);
    assert_int_equal(hanging, 1);
    assert_int_equal(names(f), 1); /* the temporary file */
    make(f, "x", "new", 0644);
    atomic_store(&hang[SYNC], false);
    while (names(f) > 1)
        usleep(1000);
    has(f, "x", "new");
}

static bool hangs_before_end(struct call_end *e)
{
    while (atomic_load(&hanging) == 0) {
        if (sem_trywait(&e->ended) == 0)
            return false;
        usleep(1000);
    }
    return true;
}

static void a_rename_ends_before_its_request(void **state)
{
    struct fixture *f = *state;
    struct call_end e;
    atomic_store(&hanging, 0);
    atomic_store(&hang[RENAME], true);
    struct zc_req req = put(f, "x", 5);
    req.stall_ns = ZC_NS_PER_MS * 300;
    do /* on a busy machine the request may time out before its rename */
        begin(f, &req, &e);
    while (!hangs_before_end(&e));
    usleep(800000);
    assert_int_equal(sem_trywait(&e.ended), -1);
    atomic_store(&hang[RENAME], false);
    sem_wait(&e.ended);
    assert_int_equal(e.err, 0);
    /* Unlike the stall timeout, a cancellation ends a request whose rename hangs, after a delay. */
    req.stall_ns = ZC_NS_PER_S * 60;
    atomic_store(&hang[RENAME], true);
    begin(f, &req, &e);
    wait_hanging(2);
    zc_backend_cancel(f->be, &req);
    usleep(500000);
    assert_int_equal(sem_trywait(&e.ended), -1);
    sem_wait(&e.ended);
    assert_int_equal(e.err, -ECANCELED);
    atomic_store(&hang[RENAME], false);
    while (names(f) > 1)
        usleep(1000);
}

static void writers_leave_threads_to_readers(void **state)
{
    struct fixture *f = *state;
    struct call_end e[6];
    struct zc_req req[6];
    atomic_store(&hanging, 0);
    atomic_store(&hang[COPY], true);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(req); i++) {
        req[i] = put(f, "x", 5);
        begin(f, &req[i], &e[i]);
    }
    wait_hanging(2);
    assert_int_equal(look(f, "").err, 0);
    assert_int_equal(hanging, 2);
    atomic_store(&hang[COPY], false);
    for (size_t i = 0; i < ZC_ARRAY_SIZE(req); i++) {
        sem_wait(&e[i].ended);
        assert_int_equal(e[i].err, 0);
    }
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(files_appear_and_are_replaced),
        T(a_file_comes_in_parts),
        T(no_write_leaves_set_id_bits),
        T(conditions_hold),
        T(bytes_go_through_memory_where_they_must),
        T(a_failure_leaves_the_former_file),
        T(rights_of_another_owner_are_not_lent),
        T(names_change),
        T(the_group_of_a_folder_is_inherited),
        T(nothing_outside_is_touched),
        T(links_are_renamed_and_written_through),
        T(hard_links_stay_one_file),
        T(a_lost_answer_is_no_refusal),
        T(a_name_is_changed_once),
        T(a_changed_file_keeps_its_attributes),
        T(attributes_are_set),
        T(unfinished_files_go),
        T(a_late_write_changes_nothing),
        T(a_rename_ends_before_its_request),
        T(writers_leave_threads_to_readers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
