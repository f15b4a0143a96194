/* SPDX-License-Identifier: Apache-2.0 */
/* The state of the simulated job, and the functions that its events share. */
#ifndef ZC_SIM_WRITES_JOB_H
#define ZC_SIM_WRITES_JOB_H

#include "sim.h"

#define MAX_SEALS 128
#define REMOTE "###" /* the content that another machine writes */

struct job {
    struct scenario scenario;
    char name[NAME_BYTES], next_name[NAME_BYTES], old_checkpoint[NAME_BYTES];
    char letter; /* of the last write */

    uint64_t inode, handle; /* of the open file; handle is 0 if there is none */
    struct content working;
    struct content fragment; /* `working` at the last kill or refused write */
    bool dirty;              /* `working` has unsealed changes */
    bool only_logs;          /* all of them are writes with O_APPEND */
    bool saving;             /* the file was created or emptied, and no call has sealed it since */
    bool died_saving;        /* a writer died while `saving`, and the daemon still knows that */
    bool maybe_sealed;       /* a log's timer or a call with an unclear result may have */
    bool emptied;            /* the job has truncated the file to nothing at some time */
    bool damaged_tail;       /* the file was released with unsealed changes and `refused` */
    uint64_t refused;        /* bit mask of the blocks whose last write failed */

    /* The indexes refer to `seals`, whose first element stands for "no file". */
    struct content seals[MAX_SEALS];
    size_t seal_count;
    size_t published;    /* the store has had this one */
    size_t acknowledged; /* and has told the daemon so */
    size_t confirmed;    /* must survive a crash */
    size_t due;          /* must reach the store unless the daemon crashes */

    bool dead;                       /* the job was killed, and has made no call since */
    char successor_file[NAME_BYTES]; /* another machine has written it since that kill */
    size_t abandoned;                /* the seal that the job's last exit or kill has left behind */

    bool disturbed; /* a fault was injected, so calls may fail */
    bool rejected;  /* the store has denied uploads, which only an unmount retries */
    bool revocable; /* a later change may have replaced the last seal, if that was denied */
    bool rival;     /* another machine has written the file */
    bool ambiguous; /* a rename with an unknown outcome ends the run */
};
extern struct job job;

/* model.c */
/* Returns the index of the newest seal with this content, or 0. */
size_t seal_find(const char *blocks);
size_t seal_add(void);
/* Returns the index of the newest seal that the daemon must still have. */
size_t seal_owed(void);
/* Models an fsync, close or rename. Returns the index of the seal that its success confirms. */
size_t seal_working(void);
bool store_has_seal(const char *path, size_t oldest);
/* Returns true if a call has succeeded. Without a fault, it must. */
bool succeeded(int result);
/* Model a successful rename or unlink of the file. */
void model_rename(void);
void model_unlink(void);

/* calls.c */
struct call {
    bool done;
    int result;
    struct zc_node node;
    char letter;
};
extern const struct zc_file_caller caller;
void call_done(void *user, int err);
void call_ignored(void *user, int err);
int call_wait(struct call *c);
int lookup(const char *name, struct call *c);
/* Reads the open file. A block that cannot be read is taken to be as the job wrote it. */
struct content read_file(void);
/* Opens or creates the file as the kernel would, unless it is open. */
bool open_file(int flags);
void release_file(void);
bool write_block(size_t index, bool append);
void extend(size_t blocks, bool append);
bool truncate_to(size_t blocks);
void commit(enum zc_commit how, bool seals);

/* job.c */
extern const struct event job_events[]; /* ends with an empty row */
extern const size_t save_blocks[SAVE_SIZES];
bool event_close(void);
/* Ends the job, which is released without the result of its close. */
bool die(enum process_state state);

/* environment.c */
extern const struct event environment_events[]; /* ends with an empty row */
bool event_timer(void);
bool event_all_responses(void);
void write_remotely(const char *path);

/* released.c */
extern const struct event released_events[]; /* ends with an empty row */
/* Updates the model if the rename or unlink of a released caller has ended. */
void orphan_poll(void);
/* Waits for that operation, as fs/fuse does before a lookup of its names. */
void orphan_wait(void);

#endif
