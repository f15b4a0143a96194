/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The search for an object's equivalent names. It first follows renames and copies backwards. A
 * renamed path only says that a search is worthwhile: the proof is the renaming node's record of
 * that very version, or an inode number in the version.
 *
 * It then looks for other paths with the same version and size. Only if there are some does the GET
 * wait for the store's checksum. Otherwise the checksum comes with the data or is requested during
 * the download, and is recorded for later names.
 */
#include "cluster/peer/reuse/reuse_priv.h"

#include <string.h>

/* The checksum request is not cancelled with its GET, so this also limits a shutdown's delay. */
#define CHECKSUM_NS (3 * ZC_NS_PER_S)

struct search {
    struct reuse_req *get; /* the GET that started it, which keeps the source alive */
    const struct zc_reuse_source *source;
    struct reuse_lookup *lookup;
    bool released; /* the waiting GETs have continued, so no name may be added */
    struct zc_buf storage;
    struct reuse_record known; /* of the kind REUSE_CHECKSUM; texts[0] is NULL if there is none */
    struct zc_req checksum;
};

void reuse_lookup_unref(struct reuse_lookup *l)
{
    if (!l || --l->refs > 0)
        return;
    for (unsigned i = 0; i < l->n; i++)
        free((char *)l->names[i].path); /* the version shares this allocation */
    free(l);
}

/* Returns false if the name is already known, or cannot be added. */
static bool lookup_add(struct reuse_lookup *l, const char *path, const char *version, uint64_t size)
{
    size_t path_size = strlen(path) + 1, version_size = strlen(version) + 1;
    if (!path[0] || path_size > PEER_PATH_MAX || version_size > ZC_VERSION_MAX + 1 ||
        l->n == REUSE_NAMES || zc_backend_version_proof(l->be, version) == ZC_PROOF_NONE)
        return false;
    for (unsigned i = 0; i < l->n; i++) {
        if (strcmp(l->names[i].path, path) == 0 && strcmp(l->names[i].version, version) == 0)
            return false;
    }
    char *texts = malloc(path_size + version_size);
    if (!texts)
        return false;
    memcpy(texts, path, path_size);
    memcpy(texts + path_size, version, version_size);
    l->names[l->n++] = (struct zc_fetch_file){texts, texts + path_size, size};
    return true;
}

void reuse_finish(struct reuse_req *r)
{
    if (--r->unfinished > 0)
        return;
    reuse_lookup_unref(r->lookup);
    zc_layer_end(&r->base, r->err);
}

/* Lets the GETs continue with the names found so far. */
static void search_release(struct search *s)
{
    struct zc_layer *layer = s->get->base.layer;
    struct zc_list waiting = ZC_LIST_INIT(waiting);
    s->released = true;
    pthread_mutex_lock(&layer->lock);
    s->lookup->ready = true;
    zc_list_splice(&waiting, &s->lookup->waiting);
    pthread_mutex_unlock(&layer->lock);
    zc_list_drain (struct reuse_req, r, &waiting, link)
        r->ready(r);
}

static void search_end(struct search *s)
{
    search_release(s);
    reuse_finish(s->get);
    zc_buf_free(&s->storage);
    free(s);
}

/* ------------------------------------------------------------------ checksums */

static void search_add_paths(struct search *s, const struct reuse_record *known)
{
    const struct zc_fetch_file *own = &s->lookup->names[0];
    for (unsigned i = 1; i < REUSE_TEXTS && known->texts[0][0] && !s->released; i++)
        lookup_add(s->lookup, known->texts[i], own->version, own->size);
}

static void search_got_checksum(struct zc_req *req, int err)
{
    struct search *s = zc_container_of(req, struct search, checksum);
    if (err < 0) {
        search_end(s);
        return;
    }
    const char *checksum = req->result.text, *known = s->known.texts[0];
    struct reuse_record updated = {s->known.key, {checksum, req->path}};
    if (known && strcmp(known, checksum) == 0) {
        search_add_paths(s, &s->known);
        for (unsigned i = 2; i < REUSE_TEXTS; i++)
            updated.texts[i] = s->known.texts[i - 1];
    }
    if (checksum[0] || !known || !known[0])
        reuse_publish(s->source, &updated);
    zc_stat_count(&s->get->base.layer->be.stats->checksums, checksum[0] != '\0');
    search_end(s);
}

static void search_got_paths(void *user, const struct reuse_record *known)
{
    struct search *s = user;
    const struct zc_fetch_file *own = &s->lookup->names[0];
    for (unsigned i = 1; known && i < REUSE_TEXTS; i++) {
        if (strcmp(known->texts[i], own->path) == 0) {
            search_add_paths(s, known);
            search_end(s);
            return;
        }
    }
    bool nominated = known && reuse_record_encode(known, &s->storage) &&
                     reuse_record_decode(s->storage.p, s->storage.len, &s->known) &&
                     known->texts[0][0];
    s->checksum = (struct zc_req){.op = ZC_OP_CHECKSUM,
                                  .deadline_ns = zc_now_ns() + CHECKSUM_NS,
                                  .path = own->path,
                                  .version = own->version,
                                  .size = own->size,
                                  .done = search_got_checksum};
    /* A whole object arrives with its checksum. Its GET may end the search before this returns. */
    bool comes_with_data = !nominated && s->lookup->n == 1 && s->get->ready != reuse_finish &&
                           s->get->base.in.len == own->size;
    if (comes_with_data)
        s->get->search = s;
    if (!nominated)
        search_release(s);
    if (!comes_with_data)
        zc_backend_submit(s->get->base.layer->inner, &s->checksum);
}

void reuse_lookup_resume(struct reuse_req *r, const char *checksum)
{
    struct search *s = zc_steal_ptr(&r->search);
    s->checksum.result.text = checksum;
    s->checksum.deadline_ns = zc_now_ns() + CHECKSUM_NS;
    if (checksum)
        search_got_checksum(&s->checksum, 0);
    else
        zc_backend_submit(r->base.layer->inner, &s->checksum);
}

static void search_checksum(struct search *s)
{
    struct zc_fetch_file any_path = s->lookup->names[0];
    if (!reuse_expects_checksum(s->source->reuse, s->source->identity, any_path.size)) {
        search_end(s);
        return;
    }
    any_path.path = "";
    s->known.key = reuse_key(REUSE_CHECKSUM, s->source->identity, &any_path);
    reuse_query(s->source, s->known.key, search_got_paths, s);
}

/* ------------------------------------------------------------------ renames and copies */

/* Returns true if another node may have a record of the file's origin. A copy is announced like
 * any other write. */
static bool origin_is_likely(const struct zc_reuse_source *s, const struct zc_fetch_file *name)
{
    uint8_t writer[ZC_NODE_ID];
    zc_autofree char *old_path = reuse_translate(s->reuse, REUSE_OLD_PATH, s->identity, name->path);
    return old_path || (s->peer && name->size >= REUSE_LARGE &&
                        peer_writers_find(&s->peer->writers, s->identity, name->path, writer));
}

/* Adds the origin of the last name. Returns true if the search should continue with that. */
static bool search_add_origin(struct search *s, const struct reuse_record *origin)
{
    struct reuse_lookup *l = s->lookup;
    const struct zc_fetch_file *last = &l->names[l->n - 1];
    if (l->n > REUSE_RENAMES)
        return false;
    if (origin)
        return lookup_add(l, origin->texts[0], origin->texts[1], last->size);
    zc_autofree char *old_path =
        reuse_translate(s->source->reuse, REUSE_OLD_PATH, s->source->identity, last->path);
    return old_path && zc_backend_version_proof(l->be, last->version) == ZC_PROOF_ANY_PATH &&
           lookup_add(l, old_path, last->version, last->size);
}

static void search_origins(struct search *s);

static void search_got_origin(void *user, const struct reuse_record *origin)
{
    if (search_add_origin(user, origin))
        search_origins(user);
    else
        search_checksum(user);
}

static void search_origins(struct search *s)
{
    zc_autobuf struct zc_buf storage = {0};
    struct reuse_record origin;
    bool known;
    do {
        const struct zc_fetch_file *last = &s->lookup->names[s->lookup->n - 1];
        struct zc_digest key = reuse_key(REUSE_ORIGIN, s->source->identity, last);
        known = reuse_table_get(&s->source->reuse->table, key, &storage, &origin);
        if (!known && origin_is_likely(s->source, last)) {
            reuse_query(s->source, key, search_got_origin, s);
            return;
        }
    } while (known && search_add_origin(s, &origin));
    search_checksum(s);
}

/* ------------------------------------------------------------------ starting and joining */

bool reuse_lookup_pays(const struct zc_reuse_source *s, const struct zc_req *get)
{
    const struct zc_fetch_file name = {get->path, get->version, get->size};
    return reuse_expects_checksum(s->reuse, s->identity, get->size) || origin_is_likely(s, &name) ||
           reuse_table_has(&s->reuse->table, reuse_key(REUSE_ORIGIN, s->identity, &name));
}

/* Returns a search whose lookup has one reference, or NULL. */
static struct search *search_new(struct reuse_req *r, struct zc_objid id)
{
    const struct zc_req *get = &r->base.in;
    zc_autofree struct reuse_lookup *l = calloc(1, sizeof(*l));
    zc_autofree struct search *s = malloc(sizeof(*s));
    if (!l || !s)
        return NULL;
    l->be = &r->base.layer->be;
    if (!lookup_add(l, get->path, get->version, get->size))
        return NULL;
    l->refs = 1;
    l->id = id;
    zc_list_init(&l->waiting);
    *s = (struct search){.get = r, .source = r->source, .lookup = zc_steal_ptr(&l)};
    r->unfinished++;
    return zc_steal_ptr(&s);
}

void reuse_lookup(struct reuse_req *r, void (*ready)(struct reuse_req *r))
{
    struct reuse_layer *x = zc_container_of(r->base.layer, struct reuse_layer, layer);
    const struct zc_req *get = &r->base.in;
    struct zc_objid id = zc_objid_of(r->source->identity, get->path, get->version, get->size);
    struct reuse_lookup **recent = &x->lookups[id.id.lo % REUSE_LOOKUPS];
    struct search *search = NULL;
    r->ready = ready;
    pthread_mutex_lock(&x->layer.lock);
    if (!*recent || !zc_digest_eq((*recent)->id.id, id.id)) {
        reuse_lookup_unref(*recent);
        search = search_new(r, id);
        *recent = search ? search->lookup : NULL;
    }
    r->lookup = *recent;
    bool waits = r->lookup && !r->lookup->ready;
    if (r->lookup)
        r->lookup->refs++;
    if (waits)
        zc_list_push_back(&r->lookup->waiting, &r->link);
    pthread_mutex_unlock(&x->layer.lock);
    if (search)
        search_origins(search);
    else if (!waits)
        ready(r);
}
