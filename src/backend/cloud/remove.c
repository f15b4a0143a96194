/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ZC_OP_REMOVE. A directory can have up to three representations, which are deleted in this order:
 *
 *     1. The object "dir/": Google's marker, and that of rclone on Azure.
 *     2. The bare marker "dir" on Azure, which is also the form of its hierarchical namespace.
 *     3. The folder in Google's hierarchical namespace.
 *
 * A hierarchical namespace refuses to delete a directory that has entries, which is -EEXIST.
 */
#include "backend/cloud/write.h"

#include "base/log.h"

#include <errno.h>
#include <string.h>

/* ---- one object ---- */

static void remove_verified(struct cloud_write *w, int err)
{
    if (err == 0)
        err = zc_error_set(&w->call.message, -EREMOTE,
                           "the object exists after a deletion that the store did not confirm: "
                           "check for a proxy");
    if (err == -ENOENT)
        w->then(w);
    else
        cloud_write_end(w, err);
}

/* Ends the removal of a directory that is not empty. If it lists as empty, it may have the blocks of an
 * unfinished upload. They stay, because nothing shows whether their writer is still running. */
static void remove_found_entries(struct cloud_write *w)
{
    if (w->is_marker && w->found.is_folder && !w->lists_files)
        zc_warn(
            "the directory %s lists as empty, but the store does not delete it; an upload in it "
            "may be unfinished: try again after that upload, or a week after it was abandoned",
            w->key);
    cloud_write_end(w, -EEXIST);
}

static void remove_responded(struct cloud_write *w, int err)
{
    /* An empty response has only its headers as evidence, which an emulator or a proxy may omit. */
    if (err == -EREMOTE && w->call.http.status / 100 == 2)
        cloud_write_lookup(w, w->key, remove_verified);
    else if (err == 0 || err == -ENOENT)
        w->then(w);
    else if (err == -EEXIST)
        remove_found_entries(w);
    else if (err == -ESTALE && w->is_marker) /* the next attempt repeats the lookup */
        cloud_write_end(w, -EAGAIN);
    else
        cloud_write_end(w, err);
}

/* Deletes w->key. Continues with then() if it is gone, and otherwise ends the operation. */
static void remove_object(struct cloud_write *w, const char *version, cloud_write_fn *then)
{
    w->then = then;
    w->publishing = !w->is_marker; /* the retry layer repeats the deletion of a marker */
    http_call_init(&w->call, &w->op, HTTP_CALL_DELETE);
    cloud_write_api_of(w)->request_delete(&w->call, w->key, version);
    cloud_write_send(w, cloud_check_status, remove_responded);
}

static void remove_succeed(struct cloud_write *w)
{
    cloud_write_end(w, 0);
}

/* ---- a file ---- */

/* A missing file is deleted too, because `zcache doctor` tests the permission that way. */
static void remove_file_found(struct cloud_write *w, int err)
{
    if (err == 0 && w->found.attr.kind == ZC_KIND_DIR)
        remove_succeed(w);
    else if (err == 0 || err == -ENOENT)
        remove_object(w, NULL, remove_succeed);
    else
        cloud_write_end(w, err);
}

static void remove_file(struct cloud_write *w)
{
    const char *version = w->op.req->version;
    if (version && !version[0]) /* no object has this version */
        cloud_write_end(w, -ESTALE);
    else if (!version && cloud_bucket_of(&w->op)->api->bare_markers)
        cloud_write_lookup(w, w->key, remove_file_found);
    else
        remove_object(w, version, remove_succeed);
}

/* ---- a directory ---- */

static void remove_folder_done(struct cloud_write *w, int err)
{
    cloud_write_end(w, err == -ENOENT ? 0 : err);
}

static void remove_bare_found(struct cloud_write *w, int err)
{
    if (err == 0 && w->found.attr.kind == ZC_KIND_DIR)
        remove_object(w, w->found.version, remove_succeed);
    else
        remove_folder_done(w, err);
}

static void remove_other_forms(struct cloud_write *w)
{
    const struct cloud_bucket *b = cloud_bucket_of(&w->op);
    if (b->api->bare_markers) {
        w->key[strlen(w->key) - 1] = '\0';
        cloud_write_lookup(w, w->key, remove_bare_found);
    } else if (atomic_load(&b->has_folders)) {
        http_call_init(&w->call, &w->op, HTTP_CALL_DELETE);
        b->api->request_folder(&w->call, w->key);
        cloud_write_send(w, cloud_check_status, remove_folder_done);
    } else {
        remove_succeed(w);
    }
}

static bool remove_needs_empty(const struct zc_req *req)
{
    return req->kind == ZC_KIND_DIR && req->keep != ZC_KEEP_BYTES;
}

static int remove_note_key(struct cloud_page *p, const char *key, const struct cloud_object *o)
{
    struct cloud_write *w = cloud_write_of(&p->call);
    if (strcmp(key, w->key) == 0)
        w->lists_marker = true;
    else
        w->lists_files = true;
    return 0;
}

static void remove_listed(struct http_call *c, int err)
{
    struct cloud_write *w = cloud_write_of(c);
    w->call.message = c->message;
    if (err == 0 && w->lists_files && remove_needs_empty(w->op.req))
        err = zc_error_set(&w->call.message, -EEXIST, "the directory is not empty");
    if (err < 0)
        cloud_write_end(w, err);
    else if (!w->lists_files && w->page.next_token)
        cloud_page_next(&w->page);
    else if (w->lists_marker)
        remove_object(w, NULL, remove_other_forms);
    else
        remove_other_forms(w);
}

void cloud_remove(struct cloud_write *w)
{
    if (!w->is_marker) {
        remove_file(w);
        return;
    }
    /* Azure's hierarchical namespace rejects the URL "dir/", so a listing must show that it exists. */
    if (!remove_needs_empty(w->op.req) && !cloud_bucket_of(&w->op)->api->bare_markers) {
        remove_object(w, NULL, remove_other_forms);
        return;
    }
    w->page.prefix = w->key;
    w->page.max = 2;
    w->page.on_object = remove_note_key;
    w->page.call.done = remove_listed;
    cloud_page_start(&w->page, &w->op);
}
