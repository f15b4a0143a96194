/* SPDX-License-Identifier: Apache-2.0 */
/* What the daemon's files share. */
#ifndef ZC_DAEMON_INTERNAL_H
#define ZC_DAEMON_INTERNAL_H

#include "base/buf.h"
#include "base/list.h"
#include "daemon/daemon.h"
#include "client/place.h"
#include "cluster/cluster.h"
#include "fuse/fuse.h"
#include "gate/gate.h"
#include "daemon/ctl_server.h"
#include "net/net.h"
#include "peer/peer.h"
#include "vfs/vfs.h"

#include <inttypes.h>
#include <limits.h>
#include <pthread.h>

/* Of content hashes: a constant, so that all nodes may compare them. They find accidents; who means
   to deceive can make them. */
#define ZC_DAEMON_SEED 0

struct zc_daemon_source {
    struct zc_list link;               /* daemon->opening, then ->sources */
    const struct zc_plan_source *plan; /* the mount's, or own_plan */
    struct zc_plan_source *own_plan;   /* of one that was added to the running mount */
    struct zc_net *net;
    struct zc_backend *meter; /* the innermost wrapper: see meter.h */
    struct zc_backend *be;    /* with its retries */
    struct zc_backend *top;   /* what the file system is given: be, or what shares it with peers */
    char *identity;           /* of its data in the cache */
    char *former;             /* what the first release called it, if that differs; else NULL */
    struct zc_snapshot *snapshot; /* that it has its names from, or NULL */
    struct zc_vfs_source *vfs;
    int64_t since_ns;
    bool leaving;       /* somebody removes it; under daemon->sources_lock, as the rest */
    struct zc_req look; /* see zc_daemon_sources_look */
    bool looking;
    int64_t looked_ns;
};

/* What a daemon has from the one whose mount it takes over: successor.c. */
#define ZC_UPGRADE_READY "ready %d" /* with ZC_STATE_FORMAT */
#define ZC_UPGRADE_RESTORED "restored %d"
#define ZC_UPGRADE_WORDS 80
#define ZC_UPGRADE_FDS 3  /* with "give" */
#define ZC_UPGRADE_HELD 2 /* with the keeper's "hold", after a kill */
#define ZC_UPGRADE_SOCKETS "sockets"
#define ZC_UPGRADE_PATH 301 /* bytes of a path in a message */
struct zc_inherited {
    int lock;    /* of the cache; 0: nothing was taken over */
    int device;  /* /dev/fuse */
    bool own;    /* the mount is this daemon's by now */
    bool view;   /* the kernel serves cached files alone */
    bool gates;  /* gateways go on, with their connections */
    bool killed; /* the former daemon was: there is only its session */
    struct zc_state state;
};

struct zc_daemon {
    const struct zc_daemon_config *cfg;
    int former; /* socket of the daemon or the keeper that hands the mount on; 0: it is a new one */
    unsigned taken;              /* how often a daemon has taken it over */
    pthread_mutex_t keeper_lock; /* before sources_lock; covers the next one */
    int keeper; /* connection to it while it holds the mount in case of a kill; 0: it does not; -1: nor will it */
    char *name; /* of what is mounted: the source, or all of them with their paths */
    pthread_mutex_t sources_lock;
    struct zc_list sources;           /* struct zc_daemon_source */
    struct zc_list opening;           /* those whose stores are being reached for */
    bool stopping;                    /* nobody reaches for a store any more; under sources_lock */
    struct zc_daemon_source **opened; /* at the start, those of the plan that are not shown yet */
    struct zc_cache *cache;
    struct zc_fetch *fetch;
    struct zc_stage *stage; /* NULL: the mount is read-only */
    unsigned unsent;        /* after the end: files that the store does not have */
    struct zc_vfs *vfs;
    struct zc_fuse *fuse;
    struct zc_ctl *ctl;
    struct zc_view *view;
    struct zc_gate *gate, *hdfs_gate; /* NULL: none */
    int64_t started_ns;

    struct zc_cluster *cluster; /* NULL: no node of one */
    struct zc_peer *peer;
    struct zc_contacts *contacts;   /* looks whether data comes through from other nodes */
    _Atomic bool answers;           /* other nodes' questions */
    _Atomic bool hears;             /* of names that other nodes have changed */
    struct zc_warm_jobs *warm_jobs; /* of other nodes */
    struct zc_leave *leave;         /* since this node drains; under lock */
    struct zc_watch *watch;
    struct zc_inherited inherited;
    _Atomic unsigned answering; /* requests for an upgrade whose answer is not sent yet */
    pthread_mutex_t upgrading;  /* held while another daemon takes over, or none may; before lock */
    bool replaced;              /* one has; under `upgrading`, and after the end of zc_fuse_loop */
    pthread_rwlock_t changing;  /* locked for reading while a source is added or removed, for
                                   writing while another daemon takes over */

    pthread_t signals; /* the thread that waits for them */
    bool has_signals;
    pthread_mutex_t
        exiting; /* held while a signal ends the mount, which may wait for the kernel; before lock */
    /* Held while the next ones change, so that they stay as they are under it. A single look needs no lock. */
    pthread_mutex_t lock;
    struct zc_fuse *_Atomic exit_fuse; /* to be ended by a signal; NULL while there is none */
    _Atomic bool stop;                 /* a signal came */
    bool nothing_to_undo; /* nothing was made yet that an end by _exit(2) would leave behind */
    _Atomic bool ending;  /* the thread itself must end */
};

/* signals.c: takes the process's signals on a thread of its own. To be called before there are
   other threads. -errno with a message. */
int zc_signals_start(struct zc_daemon *d, struct zc_error *err);
void zc_signals_end(struct zc_daemon *d);

/* watch.c: deals with what others take away while the daemon lives. NULL: not watched. */
struct zc_watch;
struct zc_watch *zc_watch_start(struct zc_daemon *d);
void zc_watch_end(struct zc_watch *w); /* NULL is allowed */

/* upgrade.c: another program takes the mount and its cache over. program: its file, absolute; NULL:
   the one that this daemon was started from. Blocks, for little more than the timeout. An object
   with "current": true when that file runs already; NULL with a message when this release goes on.
   */
json_t *zc_daemon_upgrade(struct zc_daemon *d, const char *program, int64_t timeout_ns,
                          struct zc_error *err);

/* At SIGTERM: hands the mount to the keeper (`zcache keep`), if there is one, for the next daemon. After true this
   process has nothing left but to end. */
bool zc_daemon_keep(struct zc_daemon *d);

/* keeper.c: a connection to it, or negative errno. */
int zc_keeper_connect(void);
/* The format of the state, and a hash of the options and sources that a daemon must have in common with the one
   before it to go on with its mount. */
#define ZC_KEEPER_SESSION 60
void zc_keeper_session(struct zc_daemon *d, char out[ZC_KEEPER_SESSION]);
/* Saves or loads what the state of each daemon begins with. */
void zc_daemon_state(struct zc_daemon *d, struct zc_state *s, bool *view, bool *gates);
/* The words with which a daemon begins to hand its mount over. */
#define ZC_KEEPER_WORDS (PATH_MAX + 120)
void zc_keeper_words(struct zc_daemon *d, char out[ZC_KEEPER_WORDS]);
/* Mounts that another program made, and those with options of SELinux, are not kept. */
bool zc_daemon_may_keep(const struct zc_daemon *d);
/* Has the keeper hold the mount in case this daemon is killed. To be called each second or so. */
void zc_keeper_hold(struct zc_daemon *d);
bool zc_keeper_holds(struct zc_daemon *d); /* does it, at the moment? */
void zc_keeper_free(struct zc_daemon *d);  /* ends that for good */

/* upgrade_memory.c: is there memory for a second daemon beside this one? 0, or -ENOMEM with a message. */
int zc_upgrade_memory(struct zc_error *err);

/* successor.c: the other side. First waits until the former daemon has handed its cache and its mount on. */
int zc_successor_take(struct zc_daemon *d, struct zc_error *err);
/* All of it is loaded. After 0 the mount is this daemon's. */
int zc_successor_restored(struct zc_daemon *d, struct zc_error *err);
/* Tells the former daemon that this one serves. */
void zc_successor_done(struct zc_daemon *d);

/* source.c */
/* Reaches for a source, so blocks; words begin with its path. Any thread, several at a time. */
int zc_daemon_source_open(struct zc_daemon *d, struct zc_plan_source *plan,
                          struct zc_daemon_source **out, struct zc_error *err);
/* Those that reach for a source give up soon with -ECANCELED, as do all who come after. */
void zc_daemon_sources_stop(struct zc_daemon *d);
/* Asks stores whose last requests have failed whether they are back: their health follows from answers, and
   programs may need nothing of them. To be called each second or so. */
void zc_daemon_sources_look(struct zc_daemon *d);
/* Did its store answer, but with nothing? Then with words for who named it. */
bool zc_daemon_source_doubt(const struct zc_daemon_source *s, struct zc_error *words);
/* Shows it in the file system and the list of sources. */
int zc_daemon_source_show(struct zc_daemon *d, struct zc_daemon_source *s, struct zc_error *err);
/* staged.c: does what a person has decided for a file, and lists those that the store does not have yet. */
zc_ctl_fn zc_daemon_staged;
/* status.c: how much of some files is cached. */
zc_ctl_fn zc_daemon_files_json;

/* gate.c: the gateways, if there are to be any; and after a change of the sources. */
int zc_daemon_gate_start(struct zc_daemon *d, struct zc_error *err);
void zc_daemon_gate_sources(struct zc_daemon *d);
/* For an upgrade: as zc_gate_hold and the others there, for each gateway. */
int zc_daemon_gate_hold(struct zc_daemon *d, int64_t until_ns);
void zc_daemon_gate_go_on(struct zc_daemon *d);
void zc_daemon_gate_state(struct zc_daemon *d, struct zc_state *s);
/* The mount ends: other nodes send no more clients, and writers go. */
void zc_daemon_gate_leave(struct zc_daemon *d);
void zc_daemon_gate_free(struct zc_daemon *d);

/* snapshot.c: a file without a name that holds a snapshot of the mount, and its length. Blocks. A
   descriptor that the caller closes, or negative errno with a message. */
int zc_daemon_snapshot(struct zc_daemon *d, uint64_t *len, struct zc_error *err);

/* view.c: cached files without the daemon, where that can be. Makes d->view. */
void zc_view_start(struct zc_daemon *d);
/* "on", what it waits for, or why not: "off: ...". */
const char *zc_view_state(const struct zc_view *w);
/* Does the kernel serve cached files alone? */
bool zc_view_is_on(const struct zc_view *w);
void zc_view_again(struct zc_view *w); /* goes on after zc_view_end */
/* Both allow NULL. The state can be asked for until zc_view_free. */
void zc_view_end(struct zc_view *w);
void zc_view_free(struct zc_view *w);

/* One that the file system does not use (any more). */
void zc_daemon_source_close(struct zc_daemon_source *s);
/* On a running mount; both block. `take` is owned from the call on, whatever comes of it. err has
   words after a success too, where zc_daemon_source_doubt has some. */
int zc_daemon_source_add(struct zc_daemon *d, struct zc_plan_source *take, struct zc_error *err);
int zc_daemon_source_remove(struct zc_daemon *d, const char *at, bool force, struct zc_error *err);

extern const struct zc_ctl_ops zc_daemon_ctl_ops;

#endif
