/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Attribute inheritance on HDFS. A modified file is uploaded as a new file, which gets the old
 * file's attributes before it is renamed into place:
 *
 *   SETREPLICATION, SETOWNER (group) -> GETXATTRS -> SETXATTR... -> GETACLSTATUS -> SETACL
 *
 * Each step runs only if there is something to set. A step that the user may not perform is
 * skipped; the new file then grants fewer permissions than the old one, never more. With an ACL,
 * the group bits of the mode are the ACL's mask.
 */
#include "backend/hdfs/write.h"
#include "backend/layers/layers.h"

#include <errno.h>
#include <string.h>

#define KEEP_GROUP 070u

static void keep_next(struct hdfs_write *w);

/* Continues with the next attribute. A refusal is ignored; a transient failure fails the
 * operation. */
static void keep_done(struct hdfs_write *w, int err)
{
    if (err == -ECANCELED || err == -ENOMEM || zc_error_is_retryable(err)) {
        hdfs_write_fail(w, err);
        return;
    }
    w->op.req->err = (struct zc_error){0};
    keep_next(w);
}

/* If the group cannot be set, clears the group bits, which would otherwise apply to another
 * group. */
static void keep_group_done(struct hdfs_write *w, int err)
{
    if (err < 0)
        w->keep.mode &= ~KEEP_GROUP;
    keep_done(w, err);
}

static void keep_group(struct hdfs_write *w, char *group)
{
    zc_autobuf struct zc_buf args = {0};
    zc_query_add(&args, "&group=", group);
    free(group);
    hdfs_write_call(w, "SETOWNER", w->temp, zc_buf_steal(&args), keep_group_done);
}

/* ---- extended attributes ---- */

static void keep_xattrs_received(struct hdfs_write *w, int err)
{
    if (err == 0)
        w->keep.xattrs = json_loadb(w->op.call.body.p, w->op.call.body.len, 0, NULL);
    if (err == 0 && !w->keep.xattrs)
        err = hdfs_op_fail(&w->op, -EBADMSG, "malformed response");
    keep_done(w, err);
}

static bool keep_xattr(struct hdfs_write *w)
{
    const json_t *one = json_array_get(json_object_get(w->keep.xattrs, "XAttrs"), w->keep.next++);
    const char *name = json_string_value(json_object_get(one, "name"));
    const char *value = json_string_value(json_object_get(one, "value"));
    zc_autobuf struct zc_buf args = {0};
    if (!name)
        return false;
    zc_query_add(&args, "&xattr.name=", name);
    if (value && *value) {
        zc_query_add(&args, "&xattr.value=", value);
    }
    zc_buf_adds(&args, "&flag=CREATE");
    hdfs_write_call(w, "SETXATTR", w->temp, zc_buf_steal(&args), keep_done);
    return true;
}

/* ---- the access control list ---- */

static void keep_acl_done(struct hdfs_write *w, int err)
{
    if (err < 0)
        w->keep.mode &= ~KEEP_GROUP;
    else
        w->file.mode = w->keep.mode;
    keep_done(w, err);
}

static const char *keep_bits(unsigned mode)
{
    static const char *const bits[] = {"---", "--x", "-w-", "-wx", "r--", "r-x", "rw-", "rwx"};
    return bits[mode & 7];
}

static void keep_acl_received(struct hdfs_write *w, int err)
{
    unsigned mode = w->keep.mode;
    zc_autobuf struct zc_buf spec = {0}, args = {0};
    json_t *doc = err == 0 ? json_loadb(w->op.call.body.p, w->op.call.body.len, 0, NULL) : NULL;
    const json_t *entries = json_object_get(json_object_get(doc, "AclStatus"), "entries"), *one;
    size_t i;
    zc_buf_addf(&spec, "user::%s", keep_bits(mode >> 6));
    json_array_foreach((json_t *)(uintptr_t)entries, i, one)
        zc_buf_addf(&spec, ",%s", json_string_value(one) ? json_string_value(one) : "");
    zc_buf_addf(&spec, ",mask::%s,other::%s", keep_bits(mode >> 3), keep_bits(mode));
    json_decref(doc);
    if (!entries) {
        keep_acl_done(w, err < 0 ? err : -EBADMSG);
        return;
    }
    zc_buf_adds(&args, "&aclspec=");
    zc_buf_add_urlenc(&args, spec.p, spec.len, false);
    hdfs_write_call(w, "SETACL", w->temp, spec.failed ? NULL : zc_buf_steal(&args), keep_acl_done);
}

/* ---- the sequence of steps ---- */

static void keep_next(struct hdfs_write *w)
{
    struct hdfs_keep *k = &w->keep;
    if (k->replication) {
        unsigned n = k->replication;
        k->replication = 0;
        hdfs_write_call(w, "SETREPLICATION", w->temp, zc_text_format("&replication=%u", n),
                        keep_done);
    } else if (k->group) {
        keep_group(w, zc_steal_ptr(&k->group));
    } else if (!k->asked) {
        k->asked = true;
        hdfs_write_call(w, "GETXATTRS", w->op.req->path, strdup("&encoding=hex"),
                        keep_xattrs_received);
    } else if (k->xattrs && keep_xattr(w)) {
        ;
    } else if (k->clear) {
        k->clear = false;
        hdfs_write_call(w, "REMOVEACL", w->temp, strdup(""), keep_done);
    } else if (k->acl) {
        k->acl = false;
        hdfs_write_call(w, "GETACLSTATUS", w->op.req->path, strdup(""), keep_acl_received);
    } else {
        w->kept(w, k->mode);
    }
}

void hdfs_keep(struct hdfs_write *w, const struct hdfs_file *old,
               void (*kept)(struct hdfs_write *, uint32_t mode))
{
    struct hdfs_keep *k = &w->keep;
    const char *group = w->file.group ? w->file.group : "";
    w->kept = kept;
    k->mode = old->mode;
    k->replication = old->replication != w->file.replication ? old->replication : 0;
    k->group = old->group && strcmp(old->group, group) != 0 ? strdup(old->group) : NULL;
    k->acl = old->acl;
    k->clear = w->file.acl && !old->acl;
    keep_next(w);
}
