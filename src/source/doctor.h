/* SPDX-License-Identifier: Apache-2.0 */
/* What `zcache doctor` finds out about a source: it looks at each thing that a mount needs, one
   after the other, and reports each as a step. doctor_net.c looks at names, connections and TLS,
   doctor_read.c reads, and each kind of source has a file of its own. */
#ifndef ZC_SOURCE_DOCTOR_H
#define ZC_SOURCE_DOCTOR_H

#include "backend/backend.h"
#include "net/check.h"
#include "options/mountopts.h"
#include "source/source.h"

enum zc_doc_result {
    ZC_DOC_OK,
    ZC_DOC_NOTE, /* a fact that is neither good nor bad */
    ZC_DOC_WARNING,
    ZC_DOC_FAILED,
};

struct zc_doc_step {
    const char *group; /* what is being looked at: "this machine" */
    const char *name;  /* a word or two */
    enum zc_doc_result result;
    double ms;        /* negative: it took no time worth telling */
    const char *fix;  /* what to do about it; NULL: nothing */
    const char *text; /* what was found */
};

struct zc_doctor {
    const struct zc_mount_opts *o;
    const struct zc_source *src;
    struct zc_net *net;
    void (*report)(void *user, const struct zc_doc_step *step);
    void *user;
    const char *group; /* of the next steps */
    bool direct;       /* requests of this source never take a proxy */
    unsigned failed, warnings;
};

/* Begins a group of steps. */
void zc_doc_group(struct zc_doctor *d, const char *name);
/* Reports a step; its fields are those of struct zc_doc_step, fmt and what follows make the text.
   fix: left out unless the result is a warning or a failure. */
void zc_doc_step(struct zc_doctor *d, const char *name, enum zc_doc_result r, double ms,
                 const char *fix, const char *fmt, ...) ZC_PRINTF(6, 7);
static inline double zc_doc_ms(int64_t since_ns)
{
    return (double)(zc_now_ns() - since_ns) / (double)ZC_NS_PER_MS;
}

/* Name, connection and TLS of an URL; who: "the store", "NameNode nn1". False: no use to go on. */
bool zc_doc_url(struct zc_doctor *d, const char *who, const char *url, const struct zc_net_tls *tls,
                const char *address_fix, const char *tls_fix);
/* One GET without credentials, as zc_net_wait; reports nothing. */
int zc_doc_fetch(struct zc_doctor *d, const char *url, const struct zc_net_tls *tls,
                 struct zc_http *http, char **body);
/* The same as a step: returns the status, or -errno. *skew_ns: the server's clock minus ours,
   INT64_MIN when it does not say. */
int zc_doc_get(struct zc_doctor *d, const char *who, const char *url, const struct zc_net_tls *tls,
               int64_t *skew_ns);
/* Is a request that ended with `err` to be sent again, as a mount does? Then it has waited a moment.
   tries: 0 before the first. */
bool zc_doc_again(int err, unsigned *tries);
/* A difference of clocks, which stops no mount; matters: what it means all the same. */
void zc_doc_clock(struct zc_doctor *d, int64_t skew_ns, const char *matters);

/* Lists the root, and folders below it until a file is found, and reads that; fix: what to do when
   the read fails. False, with a message: the root cannot be listed, which the caller reports. */
bool zc_doc_read(struct zc_doctor *d, struct zc_backend *be, const char *fix, struct zc_error *err);

#endif
