/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The precedence policy: which unsent saves must reach the store before a change of the namespace.
 * It uses no lock, clock or I/O.
 */
#ifndef ZC_STAGE_PRECEDENCE_H
#define ZC_STAGE_PRECEDENCE_H

/* A sealed generation that the store lacks, by how far an application may rely on it. */
enum save_state {
    SAVE_NONE,       /* there is none, or only a log's timer or an attribute has caused it */
    SAVE_REJECTED,   /* a program was told of its rejection, or that is a minute old */
    SAVE_AWAITED,    /* its writer still waits for the upload */
    SAVE_TEMPORARY,  /* it has a temporary name, or is a TensorBoard log */
    SAVE_UNREPORTED, /* its writer is gone or may have missed the error, or an outage delays it */
    SAVE_CONFIRMED,  /* close or fsync has succeeded */
    SAVE_STATES
};

enum name_change {
    CHANGE_UNLINK,
    CHANGE_UNLINK_NEWER,   /* this mount created the file after the save's last seal or rename */
    CHANGE_UNLINK_JOURNAL, /* commits a transaction, which a reappearing journal would roll back */
    CHANGE_NEW_NAME,       /* a rename or a link */
    NAME_CHANGES
};

/* A set of paths around the changed name. */
enum save_scope {
    SCOPE_NONE,
    SCOPE_SERIES, /* see order_series; for a journal, the files of its database */
    SCOPE_DIRECTORY,
    SCOPE_TREE, /* in and below the directory */
    SCOPE_SOURCE
};

/* Returns the scope in which a save in this state precedes the change. */
enum save_scope precedence_decide(enum save_state state, enum name_change change);

#endif
