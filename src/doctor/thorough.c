/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sequence of a thorough test.
 *
 * Up to three embedded daemons stand for machines: a writer, its rival, and a reader that verifies
 * what the store has. They share nothing but the store. The checks know nothing about the type of
 * source, so they test the code that a mount would run, including its fallbacks.
 *
 * The writes come first, so that the read checks find files even in an empty source. An interruption
 * lets the current check finish, because a cancelled write could reach the store after the cleanup.
 */
#include "doctor/thorough.h"
#include "doctor/internal.h"

#include "base/log.h"
#include "base/path.h"
#include "base/text.h"
#include "control/client/place.h"

#include <errno.h>
#include <ftw.h>

/* Creates a private directory for the caches and the log, on the disk of the user's cache. */
static int workspace_create(const char *cache_dir, const char *name, char **out,
                            struct zc_error *err)
{
    zc_autofree char *parent = NULL;
    int r = zc_place_cache(cache_dir, &parent, err);
    if (r < 0)
        return r;
    zc_path_nearest(parent); /* mkdir reports any failure */
    zc_autofree char *dir = zc_text_format("%s/%s", parent, name);
    if (!dir || mkdir(dir, 0700) < 0)
        return zc_error_set(err, -errno,
                            "cannot create a cache in %.300s: %s; pass another --cache-dir", parent,
                            strerror(errno));
    *out = zc_steal_ptr(&dir);
    return 0;
}

static int workspace_remove_entry(const char *path, const struct stat *st, int type, struct FTW *at)
{
    remove(path);
    return 0;
}

static int thorough_capture_log(struct thorough *t, const char *workspace)
{
    zc_autofree char *path = zc_text_format("%s/log", workspace);
    int r = path ? zc_log_open(path) : -ENOMEM;
    if (r == 0 && !(t->log = fopen(path, "re")))
        r = -errno;
    if (r < 0)
        return zc_error_set(&t->text, r, "cannot create a log in %.300s: %s", workspace,
                            strerror(-r));
    zc_log_set_level(ZC_LOG_WARN);
    return 0;
}

static int thorough_open_store(struct thorough *t)
{
    struct zc_doctor *d = t->d;
    struct zc_source_store store;
    int r = d->src->kind->open(d->net, d->src, &t->reader.source.o, &store, &t->text);
    if (r < 0)
        return r;
    t->store = store.be;
    return zc_doc_probe(t->store, &t->text);
}

static int thorough_start(struct thorough *t, struct client_config cfg)
{
    int r = thorough_capture_log(t, cfg.cache_dir);
    cfg.cache_name = "reader";
    if (r == 0)
        r = client_start(&t->reader, &cfg, &t->text);
    if (r < 0 || !t->d->o->writable)
        return r;
    cfg.caches_metadata = true;
    cfg.cache_name = "writer";
    r = client_start(&t->writer, &cfg, &t->text);
    cfg.cache_name = "rival";
    if (r == 0)
        r = client_start(&t->rival, &cfg, &t->text);
    return r == 0 && t->d->store.purge ? thorough_open_store(t) : r;
}

static void thorough_write(struct thorough *t)
{
    struct zc_doctor *d = t->d;
    const char *obstacle = t->obstacle;
    if (!d->o->writable) {
        zc_doc_group(d, "writing");
        zc_doc_step(d, "writes", ZC_DOC_UNTESTED, -1, NULL, "the source is not --writable");
        return;
    }
    check_all(t, "writing", write_checks);
    if (t->store && !check_obstacle(t))
        d->store.test_capabilities(d, t->store);
    check_all(t, "two writers", rival_checks);
    if (d->o->global_locks)
        check_all(t, "lock files", lease_checks);
    t->obstacle = obstacle; /* a source that cannot be written may still be readable */
}

void zc_doc_thorough(struct zc_doctor *d, const struct zc_plan *plan, struct zc_plan_source *source,
                     const char *obstacle)
{
    struct thorough t = {.d = d, .obstacle = obstacle};
    zc_autofree char *workspace = NULL;
    d->must_clean_up = true;
    if (!obstacle &&
        (zc_plan_source_resolve(source, &t.text) < 0 ||
         workspace_create(plan->o.cache_dir, d->scratch, &workspace, &t.text) < 0 ||
         thorough_start(&t, (struct client_config){
                                .plan = plan, .source = source, .cache_dir = workspace}) < 0)) {
        zc_doc_group(d, "daemon");
        zc_doc_step(d, "start", ZC_DOC_FAILED, -1, "correct this error, which also fails a mount",
                    "%s", t.text.text);
        t.obstacle = "the daemon does not start";
    }
    thorough_write(&t);
    client_stop(&t.writer);
    client_stop(&t.rival);
    client_chdir(&t.reader, "");
    check_all(&t, "reading", read_checks);
    if (t.has_scratch)
        cleanup_scratch(&t);
    client_stop(&t.reader);

    zc_backend_free(t.store);
    listing_free(&t.sample.files);
    listing_free(&t.sample.directories);
    free(t.large_data);
    if (t.log)
        fclose(t.log);
    if (workspace)
        nftw(workspace, workspace_remove_entry, 16, FTW_DEPTH | FTW_PHYS);
}
