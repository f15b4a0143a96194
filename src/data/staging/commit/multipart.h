/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a multipart upload: which parts the store has, and which part to send next. These
 * functions do no I/O, and the file's lock covers the state.
 */
#ifndef ZC_STAGE_MULTIPART_H
#define ZC_STAGE_MULTIPART_H

#include "backend/backend.h"
#include "base/buf.h"
#include "base/list.h"
#include "data/staging/hole.h"

#define UPLOAD_QUIET_NS (2 * ZC_NS_PER_S) /* idle time after which a full part is uploaded early */

struct upload_part {
    char *text;         /* the store's ID for the part (its ETag); NULL: not uploaded */
    uint64_t len;       /* length of the uploaded part */
    uint64_t sent;      /* the uploaded part includes all changes up to this number */
    uint64_t changed;   /* number of the last change within the part */
    int64_t changed_ns; /* time of that change */
    bool in_flight;
};

/* Whether a FINISH without a response may have completed the upload. */
enum finish_outcome {
    FINISH_NOT_LOST,
    FINISH_LOST,      /* the outcome of a FINISH is unknown */
    FINISH_UNRESOLVED /* and the store has not answered a repetition either */
};

struct stage_upload {
    struct zc_list link;
    char *path; /* the path under which the upload was or will be started */
    char *id;   /* the store's upload ID; NULL until BEGIN has succeeded */
    char mark[ZC_MARK_BYTES];
    uint64_t part_size;  /* size of the first `even` parts; later parts are larger */
    uint64_t part_most;  /* largest size of a part */
    uint32_t even, step; /* after `even` parts, the size doubles every `step` parts */
    uint32_t max;        /* largest number of parts that the store accepts */
    struct upload_part *parts;
    uint32_t n;
    unsigned in_flight; /* number of in-flight requests of any kind for this upload */
    enum finish_outcome finish;
    bool begun;   /* BEGIN has been sent */
    bool filling; /* a batch of part requests is being started */
};

/* Returns the size of equal parts for a file of `size` bytes: min_size or a multiple of it. If
 * min_size is 0, the store's usual part size is used. */
uint64_t upload_part_size(const struct zc_traits *t, uint64_t min_size, uint64_t size);
/* Returns true if a file of `size` bytes in parts of this size stays within the store's part
 * limit. */
bool upload_size_fits(const struct zc_traits *t, uint64_t part_size, uint64_t size);
/* Creates the state of an upload, and takes ownership of `path`. With `grows`, later parts are
 * larger if the store allows that, so the file can outgrow its expected size. Returns NULL without
 * memory. */
struct stage_upload *upload_new(char *path, const struct zc_traits *t, uint64_t part_size,
                                bool grows);
void upload_free(struct stage_upload *up);
/* Convert between a part number and a file offset. */
uint64_t upload_part_off(const struct stage_upload *up, uint32_t part);
uint32_t upload_part_at(const struct stage_upload *up, uint64_t off);
/* Return true if the upload can hold a file of this size: at all, and in equal parts, which every
 * store accepts. */
bool upload_fits(const struct stage_upload *up, uint64_t size);
bool upload_is_even(const struct stage_upload *up, uint64_t size);
/* Notes that [off, end) was modified and that the file has `size` bytes. Returns false without
 * memory; the call must then be repeated before upload_next. */
[[nodiscard]] bool upload_wrote(struct stage_upload *up, uint64_t off, uint64_t end, uint64_t size,
                                uint64_t change, int64_t now);
uint64_t upload_part_len(const struct stage_upload *up, uint32_t part, uint64_t size);

/* Returns the next part to send for a commit of `size` bytes with all changes up to `goal`, or -1.
 * Sets *missing if any part is in flight or still has to be sent. */
int64_t upload_next(const struct stage_upload *up, uint64_t size, uint64_t goal, bool *missing);
/* Returns a part to send ahead of the commit, or -1: a full part that was never uploaded, and that
 * either lies in the latest sequential run [from, to) or has not been written for a while. A part
 * that overlaps the file's hole is not full. */
int64_t upload_next_early(const struct stage_upload *up, uint64_t size, struct stage_hole hole,
                          uint64_t from, uint64_t to, int64_t now);
/* Returns true if a file of this size has a full part that has not been uploaded. */
bool upload_lacks_full_part(const struct stage_upload *up, uint64_t size, struct stage_hole hole);
/* Returns the part list for FINISH, one ID per line; NULL without memory. */
char *upload_texts(const struct stage_upload *up, uint64_t size);
/* Returns the number of bytes in uploaded parts that are still up to date. */
uint64_t upload_sent(const struct stage_upload *up);

#endif
