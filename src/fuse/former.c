/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goes on with the mount of a daemon that was killed. Nothing is left of it but the session, yet programs hold
 * nodes, open files and folders of it. The kernel knows the path of each node that it uses, so there is no need
 * for a journal: a worker asks for it, looks the path up, and has the request go on with the node that it finds.
 *
 * Each such takeover begins a new life, whose number is the first byte of all node numbers. So a number never means
 * two things. Of a former life
 *
 *     look-ups, attributes, new listings     go on by the path
 *     changes of names                       likewise, but not those that were under way: nobody knows whether
 *                                            they were carried out (EIO)
 *     reads of an open file                  likewise, while size and time are those that the kernel has
 *     OPEN                                   ESTALE: the kernel looks the name up again
 *     writes, half-read listings, the rest   ESTALE: a close must not claim that bytes were sent
 *
 * The kernel asks again for what the killed daemon had read and not answered (FUSE_NOTIFY_RESEND, since Linux 6.9).
 */
#include "fuse/internal.h"

#include "base/log.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <sched.h>
#include <semaphore.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

/* linux/fuse.h; the headers of older systems lack them. */
#define FORMER_RESEND 7
#define FORMER_RESENT ((uint64_t)1 << 63)

#define FORMER_BUCKETS 1024
#define FORMER_HANDLE 0x81 /* FILEID_INO64_GEN of linux/exportfs.h */

/* A node of a former life, and the one that has its path. */
struct former_node {
    struct zc_list link;
    uint64_t number, node;
    uint64_t handle; /* open for those who had it open, 0: nobody has read it */
};

/* A request that needs to know a path. */
struct former_job {
    struct zc_job job;
    struct fuse_former *o;
    size_t size;
    char mem[];
};

struct fuse_former {
    struct zc_fuse *f;
    fuse_give_fn *give;
    struct zc_worker worker;
    struct zc_job first;
    _Atomic bool knows;   /* which folders the kernel has: the first job has found that out */
    pthread_mutex_t lock; /* covers the nodes */
    struct zc_list nodes[FORMER_BUCKETS];
};

/* ------------------------------------------------------------------ nodes */

static bool former_is(const struct zc_fuse *f, uint64_t number)
{
    return number > FUSE_ROOT_ID && number >> FUSE_LIFE != f->life;
}

/* Under the lock. */
static struct former_node *former_find(struct fuse_former *o, uint64_t number)
{
    zc_list_each (struct former_node, n, &o->nodes[(number ^ number >> 32) % FORMER_BUCKETS],
                  link) {
        if (n->number == number)
            return n;
    }
    return NULL;
}

static void former_end_node(struct zc_fuse *f, struct former_node *n)
{
    if (n->handle)
        zc_file_release(f->files, n->handle);
    zc_vfs_forget(f->vfs, n->node, 1);
    free(n);
}

/* The kernel does not know the number any more. */
static void former_forget(struct fuse_former *o, uint64_t number)
{
    pthread_mutex_lock(&o->lock);
    struct former_node *n = former_find(o, number);
    if (n)
        zc_list_del(&n->link);
    pthread_mutex_unlock(&o->lock);
    if (n)
        former_end_node(o->f, n);
}

/* ------------------------------------------------------------------ paths */

struct former_wait {
    sem_t done;
    uint64_t handle;
};

static void former_opened(void *user, int err, const struct zc_opened *o)
{
    struct former_wait *w = user;
    w->handle = err ? 0 : o->handle;
    sem_post(&w->done);
}

/* A handle for reading, or 0. */
static uint64_t former_open(struct zc_fuse *f, uint64_t node)
{
    struct former_wait w;
    sem_init(&w.done, 0, 0);
    zc_file_open(f->files, node, O_RDONLY | ZC_OPEN_OWN, 0, former_opened, &w);
    while (sem_wait(&w.done) < 0) {
    }
    sem_destroy(&w.done);
    return w.handle;
}

/* The kernel's own view of the node: its path in the mount, its size and time, and its generation, which is
   returned. No request comes of it. */
static int former_path(struct zc_fuse *f, uint64_t number, char path[PATH_MAX], struct statx *st)
{
    struct {
        struct file_handle h;
        uint32_t at[3];
    } x = {.h = {.handle_bytes = sizeof(x.at), .handle_type = FORMER_HANDLE},
           .at = {(uint32_t)(number >> 32), (uint32_t)number}};
    char link[40];
    zc_autoclose int root = fuse_point_open(f);
    if (root < 0 || fchdir(root) < 0)
        return -ESTALE;
    zc_autoclose int fd = -1;
    for (; fd < 0 && x.at[2] < FUSE_GENERATIONS; x.at[2]++)
        fd = open_by_handle_at(AT_FDCWD, &x.h, O_PATH | O_CLOEXEC);
    if (chdir("/") < 0 || fd < 0)
        return -ESTALE;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    ssize_t n = readlink(link, path, PATH_MAX - 1);
    path[ZC_MAX(n, (ssize_t)0)] = '\0';
    size_t above = strlen(f->mountpoint);
    if (strncmp(path, f->mountpoint, above) != 0 ||
        statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_BASIC_STATS, st) < 0)
        return -ESTALE;
    char *end = strrchr(path, ' '); /* others have looked the name up since */
    if (end && strcmp(end, " (deleted)") == 0)
        *end = '\0';
    memmove(path, path + above, strlen(path + above) + 1);
    return (int)x.at[2] - 1;
}

static int former_ask(struct zc_fuse *f, uint64_t number, char path[PATH_MAX])
{
    struct statx st;
    return former_path(f, number, path, &st);
}

/* Finds out what has the path of the node, and opens it for a reader. A file must be the one that the kernel knows:
   with attributes of another one, programs would read a mixture. */
static bool former_learn(struct fuse_former *o, uint64_t number, bool reads)
{
    struct zc_fuse *f = o->f;
    char path[PATH_MAX];
    struct statx st;
    struct zc_node node;
    struct former_node *n = former_path(f, number, path, &st) < 0 ? NULL : calloc(1, sizeof(*n));
    if (!n || zc_vfs_find(f->vfs, path, &node) < 0) {
        free(n);
        return false;
    }
    n->number = number;
    n->node = node.id;
    int64_t mtime_ns = st.stx_mtime.tv_sec * ZC_NS_PER_S + st.stx_mtime.tv_nsec;
    bool same = S_ISDIR(st.stx_mode) || (node.size == st.stx_size && node.mtime_ns == mtime_ns);
    if (!same || (reads && !(n->handle = former_open(f, node.id)))) {
        former_end_node(f, n);
        return false;
    }
    former_forget(o, number); /* it was known, but not open */
    pthread_mutex_lock(&o->lock);
    zc_list_push_back(&o->nodes[(number ^ number >> 32) % FORMER_BUCKETS], &n->link);
    pthread_mutex_unlock(&o->lock);
    return true;
}

/* ------------------------------------------------------------------ requests */

static void former_answer(struct zc_fuse *f, const struct fuse_in_header *in, int err)
{
    const struct fuse_out_header out = {.len = sizeof(out), .error = err, .unique = in->unique};
    if (write(fuse_session_fd(f->se), &out, sizeof(out)) < 0 && errno != ENOENT)
        zc_warn("cannot answer a request of an earlier daemon's: %s", strerror(errno));
}

static bool former_changes_names(uint32_t op)
{
    return op == FUSE_CREATE || op == FUSE_MKNOD || op == FUSE_MKDIR || op == FUSE_SYMLINK ||
           op == FUSE_LINK || op == FUSE_UNLINK || op == FUSE_RMDIR || op == FUSE_RENAME ||
           op == FUSE_RENAME2;
}

/* The second node that a request is about. */
static uint64_t *former_second(struct fuse_in_header *in)
{
    bool has = in->opcode == FUSE_RENAME || in->opcode == FUSE_RENAME2 || in->opcode == FUSE_LINK;
    return has ? (uint64_t *)(in + 1) : NULL;
}

/* Is it about an open folder? *now: which this life has opened. */
static bool former_lists(const struct zc_fuse *f, const struct fuse_in_header *in, bool *now)
{
    bool lists = in->opcode == FUSE_READDIR || in->opcode == FUSE_READDIRPLUS ||
                 in->opcode == FUSE_RELEASEDIR;
    *now = lists && *(const uint64_t *)(in + 1) >> FUSE_DIR_LIFE == f->life;
    return lists;
}

/* What cannot go on by the path alone. */
static bool former_is_over(const struct zc_fuse *f, const struct fuse_in_header *in)
{
    const struct fuse_setattr_in *set = (const void *)(in + 1);
    bool now;
    return in->opcode == FUSE_OPEN || in->opcode == FUSE_WRITE || in->opcode == FUSE_FLUSH ||
           in->opcode == FUSE_FSYNC || in->opcode == FUSE_FALLOCATE || in->opcode == FUSE_RELEASE ||
           (in->opcode == FUSE_SETATTR && set->valid & FATTR_FH) ||
           (former_lists(f, in, &now) && !now);
}

/* Puts the node's present number in. False: it is not known, or not open. */
static bool former_put(struct fuse_former *o, uint64_t *number, uint64_t *handle)
{
    pthread_mutex_lock(&o->lock);
    const struct former_node *n = former_is(o->f, *number) ? former_find(o, *number) : NULL;
    bool known = !former_is(o->f, *number) || (n && (!handle || n->handle));
    if (n && known) {
        *number = fuse_number(o->f, n->node);
        if (handle)
            *handle = n->handle;
    }
    pthread_mutex_unlock(&o->lock);
    return known;
}

static bool former_translate(struct fuse_former *o, struct fuse_in_header *in)
{
    uint64_t *second = former_second(in), *handle = NULL;
    if (in->opcode == FUSE_READ && former_is(o->f, in->nodeid))
        handle = &((struct fuse_read_in *)(in + 1))->fh;
    if (second && !former_put(o, second, NULL))
        return false;
    return former_put(o, &in->nodeid, handle);
}

static void former_do(struct zc_job *job, bool ending)
{
    zc_autofree struct former_job *j = zc_container_of(job, struct former_job, job);
    struct fuse_former *o = j->o;
    struct fuse_in_header *in = (void *)j->mem;
    const uint64_t *second = former_second(in);
    const struct fuse_buf buf = {.mem = j->mem, .size = j->size};
    if (ending)
        return;
    bool known =
        !former_is(o->f, in->nodeid) || former_learn(o, in->nodeid, in->opcode == FUSE_READ);
    if (known && second && former_is(o->f, *second))
        known = former_learn(o, *second, false);
    if (known && former_translate(o, in))
        o->give(o->f->loop, &buf);
    else
        former_answer(o->f, in, -ESTALE);
    atomic_fetch_sub(&o->f->flying, 1);
}

static int former_post(struct fuse_former *o, const struct fuse_in_header *in)
{
    struct former_job *j = malloc(sizeof(*j) + in->len);
    if (!j)
        return -ENOMEM;
    *j = (struct former_job){.job.run = former_do, .o = o, .size = in->len};
    memcpy(j->mem, in, in->len);
    atomic_fetch_add(&o->f->flying, 1);
    if (!zc_worker_post(&o->worker, &j->job, 0)) /* the mount ends */
        free(j);
    return 0;
}

/* Forgets those of former lives here, and leaves the others to libfuse. */
static void former_forget_all(struct fuse_former *o, struct fuse_in_header *in)
{
    struct fuse_batch_forget_in *b = (void *)(in + 1);
    struct fuse_forget_one *one = (void *)(b + 1);
    for (uint32_t i = 0; i < b->count; i++) {
        if (former_is(o->f, one[i].nodeid)) {
            former_forget(o, one[i].nodeid);
            one[i] = (struct fuse_forget_one){.nodeid = FUSE_ROOT_ID};
        }
        one[i].nodeid &= ((uint64_t)1 << FUSE_LIFE) - 1;
    }
}

/* Does the answer name folders, whose former numbers are not known yet? */
static bool former_waits(const struct fuse_former *o, const struct fuse_in_header *in)
{
    return (in->opcode == FUSE_LOOKUP || in->opcode == FUSE_READDIRPLUS) && !atomic_load(&o->knows);
}

/* A request about a former node, or one that comes again. True: it can go on now. */
static bool former_take(struct fuse_former *o, struct fuse_in_header *in)
{
    bool ends = in->opcode == FUSE_RELEASE || in->opcode == FUSE_RELEASEDIR;
    int err = 0;
    if (in->unique & FORMER_RESENT && former_changes_names(in->opcode))
        err = -EIO;
    else if (former_is_over(o->f, in))
        err = ends ? 0 : -ESTALE;
    else if (!former_waits(o, in) && former_translate(o, in))
        return true;
    else if (former_post(o, in) == 0)
        return false;
    else
        err = -ENOMEM;
    former_answer(o->f, in, err);
    return false;
}

static bool former_may(struct zc_fuse *f, struct fuse_in_header *in)
{
    const uint64_t *second = former_second(in);
    bool now;
    if (in->opcode == FUSE_FORGET && former_is(f, in->nodeid)) {
        former_forget(f->former, in->nodeid);
        return false;
    }
    /* The root has one number in all lives, but folders that are open have not. */
    bool former = former_is(f, in->nodeid) || (second && former_is(f, *second)) ||
                  (former_lists(f, in, &now) && !now) || former_waits(f->former, in) ||
                  (in->unique & FORMER_RESENT && former_changes_names(in->opcode));
    return !former || former_take(f->former, in);
}

bool fuse_former_may(struct zc_fuse *f, struct fuse_in_header *in)
{
    const uint64_t own = ((uint64_t)1 << FUSE_LIFE) - 1;
    if (in->opcode == FUSE_BATCH_FORGET) {
        former_forget_all(f->former, in);
        return true;
    }
    if (!former_may(f, in))
        return false;
    in->nodeid &= own;
    if (former_second(in))
        *former_second(in) &= own;
    return true;
}

/* ------------------------------------------------------------------ the whole */

/* Files that killed daemons have given to the kernel stay registered: all below the first number that this one gets.
   Programs that have them open read on. */
static void former_close_backing(struct zc_fuse *f)
{
    zc_autoclose int fd = memfd_create("zcache", MFD_CLOEXEC);
    int first = fd < 0 ? 0 : fuse_backing_open(f, fd);
    for (int id = 1; id <= first; id++)
        fuse_backing_close(f, id);
}

static int former_ask_again(struct zc_fuse *f)
{
    const struct fuse_out_header again = {.len = sizeof(again), .error = FORMER_RESEND};
    return write(fuse_session_fd(f->se), &again, sizeof(again)) < 0 ? -errno : 0;
}

static void former_begin(struct zc_job *job, bool ending)
{
    struct fuse_former *o = zc_container_of(job, struct fuse_former, first);
    unshare(CLONE_FS); /* the worker works in the mount for moments */
    fuse_folders_learn(o->f, former_ask);
    atomic_store(&o->knows, true);
}

int fuse_former_start(struct zc_fuse *f, bool killed, fuse_give_fn *give)
{
    struct fuse_former *o = calloc(1, sizeof(*o));
    if (!o)
        return -ENOMEM;
    o->f = f;
    o->give = give;
    pthread_mutex_init(&o->lock, NULL);
    zc_worker_init(&o->worker, "zc-former");
    o->first.run = former_begin;
    for (size_t i = 0; i < FORMER_BUCKETS; i++)
        zc_list_init(&o->nodes[i]);
    int r = killed ? former_ask_again(f) : 0;
    if (r == 0 && !zc_worker_post(&o->worker, &o->first, 0))
        r = -EAGAIN;
    if (r < 0) {
        free(o);
        return r;
    }
    if (killed)
        former_close_backing(f);
    zc_vfs_retry_is_taken(f->vfs);
    f->former = o;
    return 0;
}

void fuse_former_end(struct zc_fuse *f)
{
    struct fuse_former *o = f->former;
    if (!o)
        return;
    zc_worker_end(&o->worker);
    zc_worker_free(&o->worker);
    f->former = NULL;
    for (size_t i = 0; i < FORMER_BUCKETS; i++) {
        zc_list_drain (struct former_node, node, &o->nodes[i], link)
            former_end_node(f, node);
    }
    free(o);
}
