/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of `zcache doctor` for a source. The doctor tests each prerequisite of a mount in
 * turn, and reports each as a step. doctor_net.c checks name resolution, connections and TLS,
 * doctor_read.c checks listing and reading, and each kind of source has a file of its own. */
#ifndef ZC_SOURCE_DOCTOR_H
#define ZC_SOURCE_DOCTOR_H

#include "backend/backend.h"
#include "net/client/check.h"
#include "config/options/mountopts.h"
#include "config/source/source.h"

struct zc_doctor;

enum zc_doc_result {
    ZC_DOC_OK,
    ZC_DOC_NOTE, /* information that is neither a success nor a problem */
    ZC_DOC_WARNING,
    ZC_DOC_FAILED,
    ZC_DOC_UNTESTED, /* the text gives the reason */
};

struct zc_doc_step {
    const char *group; /* the heading under which the step appears, such as "this machine" */
    const char *name;  /* the step's name: one or two words */
    enum zc_doc_result result;
    double ms;               /* duration in milliseconds; negative if not worth reporting */
    const char *fix;         /* the suggested remedy, or NULL */
    const char *text;        /* the finding */
    const char *consequence; /* of a failure for applications, or NULL */
};

/* Store properties that the basic checks pass to --thorough. All members are optional. */
struct zc_doc_store {
    /* Conditional writes are known not to be atomic, for new files or for existing ones. */
    bool create_races, replace_races;
    int64_t cleanup_ns; /* the store may delete an emptied directory within this time */
    /* These two come together, and take a probed backend without layers. The first reports trials
     * in the scratch directory. The second deletes the versions and uploads that listings of a
     * directory do not show; its error message says what remains. */
    void (*test_capabilities)(struct zc_doctor *d, struct zc_backend *be);
    int (*purge)(struct zc_backend *be, const char *dir, struct zc_error *err);
};

struct zc_doctor {
    const struct zc_mount_opts *o;
    const struct zc_source *src;
    struct zc_net *net;
    void (*report)(void *user, const struct zc_doc_step *step);
    void *user;
    const char *group; /* the group of the steps that follow */
    bool direct;       /* requests to this source never use a proxy */
    bool thorough;
    bool listed;          /* the source's root could be listed */
    bool writes_reported; /* the kind's checks have said whether writes work */
    char access_key[64];  /* an identifier of the credentials that --thorough masks, or "" */
    char scratch[48];     /* a random name in the source's root, for everything that is written */
    struct zc_doc_store store;
    _Atomic bool must_clean_up; /* a signal sets `interrupted` instead of ending the process */
    _Atomic int interrupted;    /* that signal, or 0 */
    unsigned failed, warnings, untested;
};

/* Starts a new group of steps. */
void zc_doc_group(struct zc_doctor *d, const char *name);
/* Reports a step in the current group. Its remedy and consequence are dropped unless the result is a
 * warning or a failure. */
void zc_doc_report(struct zc_doctor *d, struct zc_doc_step step);
/* Reports a step. The parameters are the members of struct zc_doc_step; `fmt` and its arguments
 * form the text. */
void zc_doc_step(struct zc_doctor *d, const char *name, enum zc_doc_result r, double ms,
                 const char *fix, const char *fmt, ...) ZC_PRINTF(6, 7);
static inline double zc_doc_ms(int64_t since_ns)
{
    return (double)(zc_now_ns() - since_ns) / (double)ZC_NS_PER_MS;
}

/* Checks name resolution, the connection and TLS for a URL. `who` names the server in messages,
 * such as "the store" or "NameNode nn1". Returns false if further checks are pointless. */
bool zc_doc_url(struct zc_doctor *d, const char *who, const char *url, const struct zc_net_tls *tls,
                const char *address_fix, const char *tls_fix);
/* Sends one GET without credentials and waits for it, like zc_net_wait. Reports no step. */
int zc_doc_fetch(struct zc_doctor *d, const char *url, const struct zc_net_tls *tls,
                 struct zc_http *http, char **body);
/* Like zc_doc_fetch, but reports a step. Returns the HTTP status or a negative errno. *skew_ns
 * becomes the server's clock minus the local clock, or INT64_MIN if the response has no Date. */
int zc_doc_get(struct zc_doctor *d, const char *who, const char *url, const struct zc_net_tls *tls,
               int64_t *skew_ns);
/* Returns true, after a short delay, if a request that failed with `err` should be retried as a
 * mount would retry it. *tries counts the attempts, and must start at 0. */
bool zc_doc_again(int err, unsigned *tries);
/* Probes a store, and completes its manifest if it has one, with such retries. Returns 0, or a
 * negative errno with a message. */
int zc_doc_probe(struct zc_backend *be, struct zc_error *err);
/* Reports the clock skew, which never prevents a mount. `matters` describes its consequence. */
void zc_doc_clock(struct zc_doctor *d, int64_t skew_ns, const char *matters);

/* Lists the root, descends until it finds a file, and reads that file. `fix` is the remedy to
 * suggest if the read fails. Returns false with an error message if the root cannot be listed; the
 * caller reports that. */
bool zc_doc_read(struct zc_doctor *d, struct zc_backend *be, const char *fix, struct zc_error *err);

#endif
