/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that only `zcache doctor` sends to an S3 store. All functions block, and take the S3
 * backend itself, not a wrapper. Errors are negative errno values with a message. */
#ifndef ZC_BACKEND_S3_TRIALS_H
#define ZC_BACKEND_S3_TRIALS_H

#include "backend/s3/s3.h"

/* The outcome of one trial. It never rests on what a store is documented to support. */
struct zc_s3_trial {
    struct zc_s3_capability row; /* its support is unknown if the trial failed or could not run */
    const char *failure;         /* the message of an unexpected error, or NULL */
    bool guards_create, guards_replace; /* the feature is this precondition of a small file */
};
typedef void zc_s3_trial_fn(void *user, const struct zc_s3_trial *trial);

/* Checks that an object at this unused path could be deleted without a trace. -ENOTSUP: the bucket
 * may keep it as a version. */
int zc_s3_check_deletable(struct zc_backend *be, const char *path, struct zc_error *err);
/* Tries each optional feature on the unused paths PATH and PATH-copy, calls fn for it, and deletes
 * both objects. -ENOTEMPTY: an object or upload remains. Other errors: the store accepts no write. */
int zc_s3_test_capabilities(struct zc_backend *be, const char *path, zc_s3_trial_fn *fn, void *user,
                            struct zc_error *err);
/* Irrevocably deletes all versions, delete markers and multipart uploads below a directory. */
int zc_s3_purge(struct zc_backend *be, const char *dir, struct zc_error *err);
/* Returns the time within which this type of server may delete an emptied directory, or 0. */
int64_t zc_s3_directory_cleanup_ns(struct zc_backend *be);

#endif
