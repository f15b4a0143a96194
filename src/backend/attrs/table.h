/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Attribute records: the executable flags and mtimes of files in stores whose listings lack them.
 *
 * A table has one source's records, one per path. The record with the higher sequence number wins,
 * so tables merge in any order. The registry has a daemon's tables, including those of sources that
 * only other nodes have mounted so far. docs/design/attributes.md describes the design and format.
 *
 * Threads: any. One leaf lock covers the registry and its tables.
 */
#ifndef ZC_ATTRS_TABLE_H
#define ZC_ATTRS_TABLE_H

#include "backend/backend.h"
#include "base/buf.h"
#include "base/state.h"

#define ZC_ATTRS_MAX 131072U  /* records per table */
#define ZC_ATTRS_KEPT 114688U /* records that remain after an overflow */
#define ZC_ATTRS_TEXT 113     /* bytes of a record in a notice, with the NUL */

/* A record without flags is a tombstone, which only supersedes earlier records. */
#define ZC_ATTRS_TIME 1U       /* the record has the file's mtime */
#define ZC_ATTRS_TIME_SET 2U   /* an application has set that time */
#define ZC_ATTRS_EXECUTABLE 4U /* the mode has an execute bit */
#define ZC_ATTRS_EXPLICIT (ZC_ATTRS_TIME_SET | ZC_ATTRS_EXECUTABLE)

struct zc_attrs_value {
    unsigned flags;
    int64_t mtime_ns;
    uint32_t mode;   /* S_IFREG and the permission bits that the file was last given; 0: unknown */
    bool revoked;    /* from zc_attrs_find: another mount has left a tombstone for the path */
    int64_t made_ns; /* from zc_attrs_find: when the record was made, since the epoch */
};

struct zc_attrs_registry;
struct zc_attrs;

/* A new record on its way to the other nodes. The strings are valid only during the call. */
struct zc_attrs_notice {
    const char *identity, *record;
    const char *path;        /* to invalidate; NULL if the notice of a write follows */
    void (*done)(void *arg); /* called once the nodes have acknowledged; may be NULL */
    void *arg;
};

/* Both callbacks are optional, are called without locks, and must not block. */
struct zc_attrs_hooks {
    void (*announce)(void *user, const struct zc_attrs_notice *notice);
    /* Records have arrived without an invalidation of their files. */
    void (*merged)(void *user, struct zc_attrs *table);
    void *user;
};

/* Returns NULL if memory is exhausted. */
struct zc_attrs_registry *zc_attrs_registry_new(const struct zc_attrs_hooks *hooks);
void zc_attrs_registry_free(struct zc_attrs_registry *registry); /* NULL is allowed */
/* Saves or loads all tables for a handover. */
void zc_attrs_state(struct zc_attrs_registry *registry, struct zc_state *s);

/* Returns a reference to the table of a source, or NULL if memory is exhausted. */
struct zc_attrs *zc_attrs_open(struct zc_attrs_registry *registry, const char *identity);
void zc_attrs_close(struct zc_attrs *table); /* NULL is allowed */

/* Returns true if the table has no records, or is NULL. Takes no lock. */
bool zc_attrs_is_empty(const struct zc_attrs *table);
/* Returns the key of the file at `path`, which is relative to the source's directory `dir`. */
uint64_t zc_attrs_key(const char *dir, const char *path);
/* Returns the attributes of a file that the store reports as `stored`. They have no flags if the
 * table lacks this version, or if another client has stored it again later. A NULL version matches
 * any. */
struct zc_attrs_value zc_attrs_find(struct zc_attrs *table, uint64_t key,
                                    const struct zc_attr *stored);
/* Returns true if the key has a record that another mount has made. */
bool zc_attrs_is_foreign(struct zc_attrs *table, uint64_t key);
/* Records the attributes of the file `stored`, whose mtime is 0 unless the store has just reported
 * it. Returns false if no record is needed, and otherwise its text for zc_attrs_announce. */
bool zc_attrs_set(struct zc_attrs *table, uint64_t key, const struct zc_attr *stored,
                  struct zc_attrs_value value, char text[ZC_ATTRS_TEXT]);
/* Sends a record to the cluster. It fills in the identity. Without locks. */
void zc_attrs_announce(struct zc_attrs *table, struct zc_attrs_notice notice);

/* Adds the record of another node's notice. Returns 0, -EBADMSG or -ENOMEM. */
int zc_attrs_merge_text(struct zc_attrs_registry *registry, const char *text);
/* Returns true if `text` is a record of an existing file at this path. */
bool zc_attrs_text_describes(const char *text, const char *path);
/* Appends the table with the lowest ID above `after` for another node, or nothing if there is none. */
void zc_attrs_export(struct zc_attrs_registry *registry, uint64_t after, struct zc_buf *out);
/* Merges the result of zc_attrs_export, and advances *after. Returns 0 or a negative errno. */
int zc_attrs_import(struct zc_attrs_registry *registry, const void *p, size_t n, uint64_t *after);

#endif
