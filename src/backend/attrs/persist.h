/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The persistence of a source's attribute records in one object of its store (--persist-attributes).
 *
 * A thread reads and writes the object. Failures are logged and retried, and affect no file's
 * requests. Any thread may call these functions, and only zc_attrs_persist_stop blocks.
 */
#ifndef ZC_ATTRS_PERSIST_H
#define ZC_ATTRS_PERSIST_H

#include "backend/attrs/table.h"

#define ZC_ATTRS_DIRECTORY ".zcache"

struct zc_attrs_persist;

struct zc_attrs_persist_config {
    struct zc_attrs *table; /* both must stay valid until zc_attrs_persist_stop */
    struct zc_backend *be;
    int64_t ttl_ns; /* between revalidations of the object; INT64_MAX: none */
    bool writable;
};

/* Starts the thread, which begins with a synchronization. Returns 0 or a negative errno. */
int zc_attrs_persist_start(const struct zc_attrs_persist_config *cfg,
                           struct zc_attrs_persist **out);
/* Asks for a synchronization, which reads the object and saves this mount's records. */
void zc_attrs_persist_sync(struct zc_attrs_persist *p);
/* Asks for the last synchronization of a writable source. It saves every record that the object
 * lacks, and repeats as long as other mounts win the race for the object. */
void zc_attrs_persist_flush(struct zc_attrs_persist *p);

struct zc_attrs_persist_status {
    bool busy;       /* a requested synchronization has neither succeeded nor failed yet */
    bool unsaved;    /* the object lacks records that this mount has to save */
    bool incomplete; /* these include executable bits, or times that applications have set */
    /* When a version from another client was last found, by zc_now_ns(); 0: never. */
    int64_t replaced_ns;
};
struct zc_attrs_persist_status zc_attrs_persist_status(struct zc_attrs_persist *p);
/* Cancels the request in flight, warns of unsaved records, and frees p, which may be NULL. */
void zc_attrs_persist_stop(struct zc_attrs_persist *p);

#endif
