/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulation of the write path. The production code of fs/file, fs/vfs and data/staging runs on
 * one thread with a virtual clock, against a store in memory that answers one request at a time.
 *
 *     store.c        the store and its faults
 *     disk.c         what remains of the staging directory when the daemon ends
 *     machine.c      the daemon, and the clock, worker, disk and /proc that the linker substitutes
 *     model.c        the model against which the invariants are checked
 *     alarms.c       the checks of the staged files and lost changes that fail an unmount
 *     calls.c        the job's system calls
 *     job.c          the events of the job
 *     released.c     kills inside calls, and the successor on another machine
 *     environment.c  the other events
 *     run.c          one sequence of events
 *     main.c         enumeration and sampling of event sequences
 */
#ifndef ZC_SIM_WRITES_H
#define ZC_SIM_WRITES_H

#include "fs/file/internal.h"

#define BLOCK ((size_t)4096)
#define MAX_BLOCKS 60
#define NAME_BYTES 32
/* The clocks start at fixed values, so that traces can be compared. */
#define START_S 4000000000L /* of the wall clock and the monotonic clock */
#define UPTIME_S 86400L

/* The bytes of a file, with one letter for each block. */
struct content {
    char blocks[MAX_BLOCKS + 1];
};

enum store_kind { STORE_S3, STORE_HDFS, STORE_DIRECTORY, STORE_KINDS };
enum base_kind { BASE_NONE, BASE_EMPTY, BASE_CONTENT, BASE_KINDS };
enum save_size { SIZE_ONE_PUT, SIZE_PARTS, SIZE_BEYOND_CACHE, SAVE_SIZES };

struct scenario {
    enum store_kind store;
    bool write_back, defer_renames;
    enum base_kind base;
    enum save_size size;
    bool temporary; /* the file starts under a temporary name */
};

/* main.c */
/* Reports that an invariant, numbered as in docs/reference/writing.md, does not hold. */
void violation(unsigned invariant, const char *what);
extern bool tracing;
void trace(const char *format, ...) __attribute__((format(printf, 1, 2)));
#define REQUIRE(condition) ((condition) ? (void)0 : fatal(#condition))
_Noreturn void fatal(const char *condition);

/* store.c */
enum store_fault {
    FAULT_NONE,
    FAULT_OUTAGE,        /* all writes fail */
    FAULT_REJECTION,     /* all uploads are denied, but deletions succeed */
    FAULT_LOST_RESPONSE, /* the next publication succeeds, but reports a timeout */
    FAULT_CRASH,         /* the daemon crashes right after the next publication */
    FAULT_DISCONNECTED   /* the daemon has crashed, so its requests have no effect */
};
extern enum store_fault store_fault;
struct zc_backend *store_backend(enum store_kind kind);
void store_clear(void);
/* Writes a file as another machine. */
void store_put(const char *path, const char *blocks);
/* Returns the blocks of a file, or NULL. */
const char *store_get(const char *path);
/* Answers the oldest write request. Returns false if there is none. */
bool store_step(void);
void block_fill(char *block, char letter);
/* Returns the letter of a block, or '?' if block_fill cannot have made it. */
char block_letter(const char *block);

/* disk.c */
enum ending {
    END_HANDOVER,   /* the next daemon gets the same files */
    END_CRASH,      /* it gets all that was written */
    END_POWER_LOSS, /* it gets only what was synced */
    END_DATA_LOSS   /* a power loss that names, sizes, holes and records survive */
};
void disk_clear(void);
void disk_sync(int fd);
/* Gives a record that was just written a modification time later than those of all others. */
void disk_date_record(int dir, const char *id, bool synced);
/* Returns a new staging directory, for ct_rmdir. */
char *disk_image(const char *staging_dir, enum ending ending);

/* alarms.c */
/* Notes the reasons to fail an unmount, before the daemon ends in this way or deletes fragments. */
void alarms_remember(enum ending next);
/* Checks that they still exist. */
void alarms_compare(void);
/* Drops all lost changes. */
void alarms_give_up(void);

/* machine.c */
struct machine {
    struct zc_stage *stage;
    struct zc_vfs *vfs;
    struct zc_files *files;
    uint64_t space_used, space_limit; /* of staged files */
    bool disk_fails;                  /* pwrite returns ENOSPC */
    bool records_fail;                /* so does the writing of a recovery record */
    bool crashes_at_hole;         /* the daemon crashes right after it has punched the next hole */
    enum process_state job_state; /* what /proc shows when the job closes its file */
};
extern struct machine machine;
void machine_init(void);
void machine_exit(void);
/* Provides a mount without staged files. */
void machine_prepare(const struct scenario *scenario);
/* Saves the staging directory as a crash would leave it, and disconnects the store. */
void machine_crash(enum ending ending);
/* Hands the mount over to a new daemon, unless the old one crashes meanwhile. */
void machine_hand_over(void);
/* Mounts again after machine_crash. */
void machine_restart(void);
/* Lets a new file ask for space in a full cache, without waiting for it. */
void machine_demand_space(void);
/* Deletes the fragments as a full cache would if they were larger. Returns false if there are none. */
bool machine_delete_fragments(void);
/* Uploads all sealed files, as an unmount does. */
void machine_retry_uploads(void);
/* Advances the clock, and runs the jobs that are due. */
void machine_advance(int64_t ns);
/* Advances the clock to the next multiple of 10 microseconds. Each reading takes a nanosecond, and the cache's
 * threads influence the number of readings. */
void machine_align_clock(void);
/* Lets the daemon make progress while a call is blocked. */
void machine_step(void);

/* run.c */
struct event {
    char letter; /* in lower case for the job's own calls */
    const char *name;
    bool (*run)(void); /* returns false if the event cannot happen in the current state */
    bool long_runs;    /* it is left out of the enumeration of pairs, to save time */
};
extern struct event events[];
extern size_t event_count;
void events_init(void);
/* Runs the events with these letters. Returns false if the last one could not happen. */
bool job_run(const struct scenario *scenario, const char *letters);

/* model.c */
/* Called by the store before the daemon replaces or deletes a file. */
void job_observe_publication(const char *path, const char *blocks);
void job_observe_deletion(const char *path);
/* Called before a name loses its version in any way, including a rename. */
void job_observe_loss(const char *path);

#endif
