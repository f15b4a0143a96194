/* SPDX-License-Identifier: Apache-2.0 */
/* The removal of what deletions leave of the doctor's objects: versions, delete markers and multipart
 * uploads. That cannot be undone, so each listed key is compared with the directory's prefix. */
#include "backend/s3/trial_request.h"

#include "backend/layers/layers.h"
#include "base/text.h"
#include "base/thread.h"
#include "base/units.h"
#include "base/xml.h"

#include <assert.h>
#include <errno.h>

#define PURGE_PARALLEL 16
#define PURGE_LISTINGS 100 /* each returns the first page of what remains */
#define SEAWEEDFS_CLEANUP_NS (20 * ZC_NS_PER_S)

struct purge {
    struct trial_client *client;
    const char *prefix;
    struct s3_xml_list page;
    bool markers; /* the current pass deletes the delete markers instead of the versions */
    atomic_uint deleted, refused;
    _Atomic uint64_t refused_bytes;
    atomic_bool unreachable;
    struct zc_error refusal;      /* the first one */
    char *upload_key, *upload_id; /* of the element that is being parsed */
};

/* Returns 1 if the bucket keeps versions, 0 if it does not, or a negative errno. */
static int is_versioned(struct trial_client *c)
{
    if (c->s3->where.zone[0]) /* a directory bucket */
        return 0;
    int r = trial_send(c, (struct trial_request){.method = "GET", .query = "versioning="});
    if (r < 0)
        return s3_call_not_implemented(&c->call) ? 0 : r;
    const char *body = c->document.len ? c->document.p : "";
    return strstr(body, "Enabled<") || strstr(body, "Suspended<");
}

int zc_s3_check_deletable(struct zc_backend *be, const char *path, struct zc_error *err)
{
    auto_trial_client c = {.s3 = zc_container_of(be, struct s3, be)};
    zc_autofree char *key = s3_key(c.s3, path);
    if (!key)
        return zc_error_set(err, -ENOMEM, "out of memory");
    int r = is_versioned(&c);
    if (r > 0)
        return zc_error_set(err, -ENOTSUP,
                            "bucket %s is versioned, so a trial object would leave versions",
                            c.s3->bucket);
    if (r < 0 && !c.call.foreign)
        return zc_error_set(err, -ENOTSUP,
                            "the versioning state of bucket %s cannot be read "
                            "(s3:GetBucketVersioning), so a trial object might leave versions",
                            c.s3->bucket);
    if (r == 0)
        r = trial_delete(&c, key, NULL);
    return r < 0 ? zc_error_set(err, -EIO, "%s", c.call.message.text) : 0;
}

int64_t zc_s3_directory_cleanup_ns(struct zc_backend *be)
{
    auto_trial_client c = {.s3 = zc_container_of(be, struct s3, be)};
    trial_send(&c, (struct trial_request){.method = "HEAD"}); /* even a refusal names the server */
    return strstr(c.server, "SeaweedFS") ? SEAWEEDFS_CLEANUP_NS : 0;
}

static int purge_list(struct purge *p, const char *subresource)
{
    zc_autobuf struct zc_buf query = {0};
    zc_query_add(&query, "prefix=", p->prefix);
    if (zc_buf_addf(&query, "&%s=", subresource) < 0)
        return -ENOMEM;
    return trial_send(p->client, (struct trial_request){.method = "GET", .query = query.p});
}

/* Deletes the version or upload that the query `parameter` selects. Any thread may call it. */
static void purge_delete(struct purge *p, const char *key, const char *parameter, const char *id,
                         uint64_t size)
{
    auto_trial_client c = {.s3 = p->client->s3};
    zc_autobuf struct zc_buf query = {0};
    if (!key || !id || strncmp(key, p->prefix, strlen(p->prefix)) != 0 ||
        strstr(key + strlen(p->prefix), ".."))
        return;
    zc_query_add(&query, parameter, id);
    int r = query.failed || p->unreachable ? -ECANCELED : trial_delete(&c, key, query.p);
    if (r == 0) {
        p->deleted++;
        return;
    }
    p->refused_bytes += size;
    if (p->refused++ == 0)
        p->refusal = c.call.message;
    if (zc_error_is_retryable(r))
        p->unreachable = true;
}

/* ---- multipart uploads ---- */

static int upload_element(void *user, const char *path, const char *text)
{
    struct purge *p = user;
    path += strcspn(path, "/");
    if (strcmp(path, "/Upload/Key") == 0 && !p->upload_key) {
        p->upload_key = strdup(text);
    } else if (strcmp(path, "/Upload/UploadId") == 0 && !p->upload_id) {
        p->upload_id = strdup(text);
    } else if (strcmp(path, "/Upload") == 0) {
        zc_autofree char *key = zc_steal_ptr(&p->upload_key), *id = zc_steal_ptr(&p->upload_id);
        purge_delete(p, key, "uploadId=", id, 0);
    }
    return 0;
}

/* Writers abort their own uploads, so this listing, which policies often deny, is only a precaution. */
static void purge_uploads(struct purge *p)
{
    const struct zc_buf *document = &p->client->document;
    if (purge_list(p, "uploads") == 0 && document->len)
        zc_xml_read(document->p, document->len, upload_element, p);
    free(p->upload_key);
    free(p->upload_id);
}

/* ---- versions ---- */

static int versions_list(struct purge *p)
{
    const struct zc_buf *document = &p->client->document;
    s3_xml_list_free(&p->page);
    int r = s3_xml_list_init(&p->page);
    if (r == 0)
        r = purge_list(p, "versions");
    if (r == 0)
        r = s3_xml_list_feed(&p->page, document->p, document->len);
    if (r == 0)
        r = s3_xml_list_end(&p->page);
    return r == 0 && !p->page.versions ? -EBADMSG : r;
}

static void version_delete(void *user, size_t i)
{
    struct purge *p = user;
    const struct s3_xml_object *o = &p->page.objects[i];
    zc_autofree char *key = strndup(p->page.text.p + o->key.at, o->key.len);
    zc_autofree char *id = strndup(p->page.text.p + o->version.at, o->version.len);
    if (o->deleted == p->markers)
        purge_delete(p, key, "versionId=", id, o->size);
}

static int purge_versions(struct purge *p, struct zc_error *err)
{
    for (unsigned i = 0; i < PURGE_LISTINGS; i++) {
        int r = versions_list(p);
        const struct zc_error *message = &p->client->call.message;
        if (r < 0)
            return zc_error_set(err, r,
                                "old versions may remain, because they cannot be listed "
                                "(s3:ListBucketVersions): %.700s",
                                message->code ? message->text : strerror(-r));
        if (p->page.n_objects == 0)
            return 0;
        p->deleted = 0;
        p->markers = false;
        zc_thread_each(p->page.n_objects, PURGE_PARALLEL, version_delete, p);
        /* Without its delete marker, a retained version would be visible again. */
        p->markers = true;
        if (!p->refused)
            zc_thread_each(p->page.n_objects, PURGE_PARALLEL, version_delete, p);
        if (p->refused || !p->deleted)
            return 0;
    }
    return zc_error_set(err, -ENOTEMPTY, "the store still lists versions that it has deleted");
}

int zc_s3_purge(struct zc_backend *be, const char *dir, struct zc_error *err)
{
    assert(*dir);
    char size[32];
    auto_trial_client c = {.s3 = zc_container_of(be, struct s3, be)};
    zc_autofree char *prefix = zc_text_format("%s%s/", c.s3->prefix, dir);
    if (!prefix)
        return zc_error_set(err, -ENOMEM, "out of memory");
    struct purge p = {.client = &c, .prefix = prefix};
    int r = is_versioned(&c) == 0 ? 0 : purge_versions(&p, err);
    s3_xml_list_free(&p.page);
    unsigned versions = p.refused;
    purge_uploads(&p);
    if (!p.refused)
        return r;
    return zc_error_set(
        err, -ENOTEMPTY, "%u old versions (%s) and %u multipart uploads remain: %.700s", versions,
        zc_format_size(p.refused_bytes, size, sizeof(size)), p.refused - versions, p.refusal.text);
}
