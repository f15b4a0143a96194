/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The handover state of a staged file. Each directory saves and loads its own parts in its state.c,
 * and handover.c calls these functions in the order of the format. That format is older than the
 * parts, so some of its records have fields of several parts.
 */
#ifndef ZC_STAGE_HANDOVER_H
#define ZC_STAGE_HANDOVER_H

#include "data/staging/stage.h"

/* The place of a file in the last handover. */
struct staged_handover {
    uint32_t generation; /* zc_stage.saves when the file was last saved */
    uint32_t number;     /* the file's number in that handover */
};

/* fields.c */
/* Saves or loads a flag that stands for one value of an enum. Returns true if a set flag was
 * loaded. */
bool flag_state(struct zc_state *s, const char *name, bool set);
/* Returns a zeroed array for the list `name` that is about to be loaded, and sets *n. */
void *list_alloc(struct zc_state *s, const char *name, size_t size, uint32_t *n);
/* Opens the next record of a list, in either direction. */
bool list_item(struct zc_state *s, const char *name, size_t *at);

/* policy/state.c */
void diagnosis_state(struct zc_state *s, struct zc_staged *f);
void log_state(struct zc_state *s, struct zc_staged *f);
void log_appends_state(struct zc_state *s, struct zc_staged *f);
void log_timer_state(struct zc_state *s, struct zc_staged *f);
void working_copy_state(struct zc_state *s, struct zc_staged *f);
/* Call it after seal_state. */
void from_scratch_state(struct zc_state *s, struct zc_staged *f);

/* ordering/state.c */
void position_state(struct zc_state *s, struct zc_staged *f);
void overwrite_state(struct zc_state *s, struct zc_staged *f);
/* Derives the rest of a loaded file's place in the order from the staging directory. */
void order_restore(struct zc_staged *f);
/* Links a loaded file to its previous save, and takes over the caller's reference to that. */
void overwrite_restore(struct zc_staged *f, struct zc_staged *take_previous);

/* content/state.c */
void passthrough_state(struct zc_state *s, struct zc_staged *f);
void size_state(struct zc_state *s, struct zc_staged *f);
void space_state(struct zc_state *s, struct zc_staged *f);
void run_state(struct zc_state *s, struct zc_staged *f);
void spans_state(struct zc_state *s, struct zc_staged *f);
/* Reserves the space of a loaded file, and rebuilds the state that is not saved. */
void content_restore(struct zc_staged *f);

/* recorder.c */
void record_bound_state(struct zc_state *s, struct zc_staged *f);

/* commit/state.c */
void promise_state(struct zc_state *s, struct zc_staged *f);
void mark_state(struct zc_state *s, struct zc_staged *f);
void precondition_state(struct zc_state *s, struct zc_staged *f);
void remote_state(struct zc_state *s, struct zc_staged *f);
void change_state(struct zc_state *s, struct zc_staged *f);
void commit_state(struct zc_state *s, struct zc_staged *f);
void uploads_state(struct zc_state *s, struct zc_staged *f);
void seal_state(struct zc_state *s, struct zc_staged *f);
void failures_state(struct zc_state *s, struct zc_staged *f);
/* Rebuilds the part of a loaded file's commit state that is not saved. */
void commit_restore(struct zc_staged *f);

#endif
