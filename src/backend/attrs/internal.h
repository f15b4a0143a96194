/* SPDX-License-Identifier: Apache-2.0 */
/* The structures behind the attribute tables, and their encoding. */
#ifndef ZC_ATTRS_INTERNAL_H
#define ZC_ATTRS_INTERNAL_H

#include "backend/attrs/table.h"
#include "base/list.h"

#include <pthread.h>

#define ATTRS_FLAGS (ZC_ATTRS_TIME | ZC_ATTRS_EXPLICIT)
#define ATTRS_MODE_SHIFT 16U /* of zc_attrs_value.mode in a record's flags */
#define ATTRS_MODE (0xffffULL << ATTRS_MODE_SHIFT)
/* These flags leave the daemon only in a handover. */
#define ATTRS_OWN 0x100U     /* this mount has made the record */
#define ATTRS_UNSAVED 0x200U /* it is not known to be in the store */
#define ATTRS_URGENT 0x400U  /* it is unsaved, and changes ZC_ATTRS_EXPLICIT attributes */
#define ATTRS_PROGRAM 0x800U /* it is unsaved, and concerns an executable file */
/* Another node has made the record, and it is not known to be in the store. That node saves it, so
 * this mount does so only with its own records, or at its unmount. */
#define ATTRS_RELAYED 0x1000U
#define ATTRS_PENDING (ATTRS_UNSAVED | ATTRS_URGENT | ATTRS_PROGRAM | ATTRS_RELAYED)
#define ATTRS_PENDING_FLAGS 4U /* they are consecutive bits */

#define ATTRS_NUMBER sizeof(uint64_t)
#define ATTRS_FIELDS 6U
#define ATTRS_RECORD_BYTES (ATTRS_FIELDS * ATTRS_NUMBER)
#define ATTRS_FRAME_BYTES ((size_t)24) /* the header and the checksum */
#define ATTRS_OBJECT_MAX (ATTRS_FRAME_BYTES + ZC_ATTRS_MAX * ATTRS_RECORD_BYTES)

struct attrs_record {
    uint64_t key, version; /* hashes */
    int64_t sequence;      /* follows the writers' clocks */
    int64_t stored_ns;     /* the version was in the store by this time */
    int64_t mtime_ns;
    uint64_t flags;
};

struct zc_attrs {
    struct zc_list link; /* in zc_attrs_registry.tables */
    struct zc_attrs_registry *registry;
    uint64_t id;    /* hash of the identity; never 0 */
    char *identity; /* NULL until a source opens the table */
    unsigned refs;
    struct attrs_record *records;
    _Atomic uint32_t n;
    uint32_t cap;
    uint32_t *index; /* 2 * cap slots with open addressing; 1 + a position in `records` */
    uint32_t pending[ATTRS_PENDING_FLAGS]; /* numbers of records with each flag of ATTRS_PENDING */
    uint64_t dropped;                      /* the flags whose loss has been logged */
    int64_t store_clock_ns;                /* the time that the store gave the last upload */
};

struct zc_attrs_registry {
    pthread_mutex_t lock;
    struct zc_attrs_hooks hooks;
    struct zc_list tables; /* the least recently used one first */
    uint64_t seed;         /* of the indexes, whose keys any writer of a bucket can choose */
};

/* table.c */
/* Adds a record unless the table has a later one. `saved`: the store has it. Returns true if it was
 * added. */
bool attrs_merge(struct zc_attrs *table, const struct attrs_record *record, bool saved);
/* Returns the flags of ATTRS_PENDING that any record has. */
unsigned attrs_pending(struct zc_attrs *table);
/* Marks the saved records with any of the `wanted` flags as unsaved, because another client has
 * replaced or deleted the object. Merging its new contents then leaves the missing ones marked. */
void attrs_mark_unsaved(struct zc_attrs *table, uint64_t wanted);

/* record.c */
void attrs_put_number(struct zc_buf *out, uint64_t value);
uint64_t attrs_get_number(const void *p);
void attrs_pack(const struct attrs_record *r, uint64_t out[ATTRS_FIELDS]);
struct attrs_record attrs_unpack(const uint8_t *p);
void attrs_format(uint64_t id, const struct attrs_record *record, char text[ZC_ATTRS_TEXT]);
int attrs_parse(const char *text, uint64_t *id, struct attrs_record *record); /* 0 or -EBADMSG */

/* codec.c */
void attrs_encode(struct zc_attrs *table, struct zc_buf *out);
/* Returns true if the bytes begin like an encoded table, which may be damaged. */
bool attrs_has_known_format(const void *p, size_t n);
/* Merges an encoded table. Returns 0, or merges nothing and returns -EBADMSG if it is damaged, or
 * -EPROTONOSUPPORT if it has another format. */
int attrs_decode(struct zc_attrs *table, const void *p, size_t n, bool saved);

#endif
