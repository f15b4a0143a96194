/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The rule for addressing files by inode ID (/.reserved/.inodes/ID).
 *
 * Every nameservice numbers its inodes from the same start, and a Router sends an inode path to its
 * default nameservice, where it names an unrelated file. Comparing the two files would not help,
 * because the next request may reach a Router with another default. So IDs are used only with a
 * server that has shown itself to be a NameNode:
 *
 * - It implements LISTSTATUS_BATCH, which a Router refuses.
 * - It redirects to DataNodes. HttpFS transfers the data itself, and may hide a Router.
 *
 * Callers also compare the status of the inode path with the version that they expect.
 */
#include "backend/hdfs/internal.h"

#include <errno.h>
#include <string.h>

void hdfs_inodes_note(struct hdfs_op *op, int err)
{
    enum hdfs_server unknown = HDFS_SERVER_UNKNOWN;
    if (err == 0)
        atomic_compare_exchange_strong(&op->h->server, &unknown, HDFS_SERVER_NAMENODE);
    else if (err == -ENOTSUP)
        atomic_store(&op->h->server, HDFS_SERVER_OTHER);
}

bool hdfs_inodes_usable(const struct hdfs *h)
{
    return atomic_load(&h->server) == HDFS_SERVER_NAMENODE && !atomic_load(&h->gateway) &&
           zc_now_ns() >= atomic_load(&h->name_ns);
}

/* After a failure the operation continues by path, and reports its own error. */
static void inodes_listed(struct hdfs_op *op, int err)
{
    hdfs_inodes_note(op, err);
    op->req->err = (struct zc_error){0};
    op->identified(op);
}

void hdfs_inodes_identify(struct hdfs_op *op, void (*then)(struct hdfs_op *))
{
    struct hdfs *h = op->h;
    op->identified = then;
    if (atomic_load(&h->server) == HDFS_SERVER_UNKNOWN)
        hdfs_call_start(op, "LISTSTATUS_BATCH", hdfs_path(h, op->req->path), strdup(""),
                        HDFS_SMALL_MAX, &h->stats.others, inodes_listed);
    else
        then(op);
}
