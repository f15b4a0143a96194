/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Times of directories in change notices: what a received change means for the time of its
 * directory, and the announcement of a time that an application or a rename has set.
 *
 * A writer states when it changed a directory's names, or that it changed none. Its statement is a
 * directory record of backend/shared_mtimes.h. A gateway makes none if its write may have created
 * parent directories. That write counts as a creation, at the time of the file, on a node that does
 * not know the name.
 */
#include "backend/attrs/table.h"
#include "backend/shared_mtimes.h"
#include "base/log.h"
#include "cluster/peer/notice/notice.h"
#include "cluster/peer/peer_priv.h"

#include <string.h>

/* The directory records of one notice. */
struct dir_records {
    struct zc_dir_record of[PEER_NOTICE_MAX];
    unsigned n;
};

static const struct zc_dir_record *records_find(const struct dir_records *records, uint64_t key)
{
    for (unsigned i = 0; i < records->n; i++) {
        if (records->of[i].key == key)
            return &records->of[i];
    }
    return NULL;
}

/* Interprets the change of a name for which its writer has made no statement. The record before it
 * marks a write, a change of attributes or a failed request. */
static struct zc_dir_change change_without_statement(const struct peer_notice *n, unsigned i)
{
    const struct zc_peer_change *c = &n->of[i];
    int64_t mtime_ns = 0;
    bool written = false;
    if (i > 0 && peer_notice_is_attrs(c - 1))
        written = zc_attrs_text_describes(c[-1].path, c->path);
    else if (i > 0 && peer_notice_is_mtime(c - 1))
        written = zc_shared_mtimes_parse(c[-1].path, zc_shared_mtimes_key(c->source, "", c->path),
                                         &mtime_ns);
    int64_t now_ns = zc_wall_ns();
    return (struct zc_dir_change){.effect = written ? ZC_DIR_WRITTEN : ZC_DIR_EDITED,
                                  .mtime_ns = written ? ZC_MIN(mtime_ns, now_ns) : now_ns,
                                  .makes_parents = true};
}

static struct zc_dir_change change_of_name(const struct peer_notice *n, unsigned i,
                                           const struct dir_records *records)
{
    const struct zc_dir_record *stated =
        records_find(records, zc_shared_mtimes_parent_key(n->of[i].source, n->of[i].path));
    if (!stated)
        return change_without_statement(n, i);
    return (struct zc_dir_change){.effect = stated->mtime_ns ? ZC_DIR_EDITED : ZC_DIR_WRITTEN,
                                  .mtime_ns = stated->mtime_ns};
}

/* The time comes from the table, because a large notice arrives in several bodies, and another
 * writer may have changed the directory since. */
static struct zc_dir_change change_of_directory(const struct zc_peer_change *c,
                                                const struct dir_records *records,
                                                struct zc_shared_mtimes *table)
{
    uint64_t key = zc_shared_mtimes_dir_key(c->source, "", c->path);
    const struct zc_dir_record *stated = records_find(records, key);
    bool replaced = c->what == ZC_CHANGED_TREE && stated && stated->sets;
    return (struct zc_dir_change){.effect = replaced ? ZC_DIR_REPLACED : ZC_DIR_EDITED,
                                  .mtime_ns = zc_shared_mtimes_find_dir(table, key)};
}

void peer_notice_date(struct peer_notice *n, struct zc_shared_mtimes *table)
{
    struct dir_records records = {.n = 0};
    for (unsigned i = 0; i < n->n && records.n < PEER_NOTICE_MAX; i++)
        records.n += peer_notice_dir_record(&n->of[i], &records.of[records.n]);
    for (unsigned i = 0; i < n->n; i++) {
        struct zc_peer_change *c = &n->of[i];
        if (peer_notice_is_extra(c))
            continue;
        if (c->what == ZC_CHANGED_NAME)
            c->dir = change_of_name(n, i, &records);
        else
            c->dir = change_of_directory(c, &records, table);
    }
}

/* ------------------------------------------------------------------ times that are set */

struct time_notice {
    struct peer_notification told;
    char record[ZC_MTIME_RECORD_CHARS + 1];
};

static void time_told(struct peer_notification *told)
{
    free(zc_container_of(told, struct time_notice, told));
}

void zc_peer_announce_dir_time(void *peer, uint64_t key, int64_t mtime_ns)
{
    struct zc_peer *p = peer;
    struct time_notice *n = malloc(sizeof(*n));
    if (!n) {
        zc_warn("out of memory: other nodes may lack a directory's time");
        return;
    }
    zc_shared_mtimes_set_dir(p->mtimes, key, mtime_ns, n->record);
    n->told = (struct peer_notification){
        .of = {{PEER_NOTICE_MTIME, n->record, ZC_CHANGED_NAME}}, .n = 1, .done = time_told};
    peer_tell(p->tell, &n->told);
}
