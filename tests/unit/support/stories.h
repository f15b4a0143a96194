/* SPDX-License-Identifier: Apache-2.0 */
/* Stories for a simulated node: several jobs that compete for its cache, each with a directory. A story
 * starts with an empty cache, and needs the layout that is declared with it. */
#ifndef ZC_TESTS_STORIES_H
#define ZC_TESTS_STORIES_H

#include "readers.h"

/* On a full cache, a job warms some files and reads pattern.samples of them. It then opens one of
 * four large files for each sample. */
reader_fn story_samples_after_warming;
extern const struct sim_dir warmed_model_dirs[], warmed_labels_dirs[], warmed_shards_dirs[];

/* A model is warmed before another job's epoch, and is loaded after a third job's lookups. */
reader_fn story_lookups_after_early_warming;
extern const struct sim_dir early_warming_dirs[];

/* A kept cache holds a finished job's data. The next job seldom reads its validation set, and a third
 * directory is read once. */
reader_fn story_validation_after_remount;
extern const struct sim_dir validation_dirs[];

/* A finished job has filled the cache, and a shuffled data set follows long after: after a remount, or
 * after both jobs have read the same small file. */
reader_fn story_epochs_after_remount;
reader_fn story_epochs_after_shared_file;
extern const struct sim_dir successor_dirs[];

/* Data is warmed before a remount, and read only after a pause and another job. */
reader_fn story_warmed_before_remount;

/* A job pauses for longer than the abandonment period, and returns after another has read the other
 * directories once: one file of each per sample, or one directory after another. */
reader_fn story_samples_during_pause;
reader_fn story_scan_during_pause;
extern const struct sim_dir uneven_dirs[], deep_dirs[], fitting_dirs[];

/* A slow reader scans a directory beside a job that keeps missing. */
reader_fn story_scan_beside_training;
/* On a cache that is in use, a reader stops early. An hour later, another scans a directory. */
reader_fn story_scan_after_stopped_scan;
extern const struct sim_dir busy_dirs[];

/* Another job reads a directory once during a first epoch that outlasts the abandonment period. */
reader_fn story_long_first_epoch;
extern const struct sim_dir long_epoch_dirs[];

/* A server reads its weights through a mapping, which no cache sees. Another job reads a directory
 * once, and then a second server starts. */
reader_fn story_mapped_model;
extern const struct sim_dir mapped_model_dirs[];

/* A small data set starts on abandoned data, beside two scans that exceed the cache. */
reader_fn story_epochs_beside_scans;
extern const struct sim_dir two_scans_dirs[];

/* A job starts on abandoned data. It reads its configuration, model and data set from three of a bucket's
 * many directories. */
reader_fn story_epochs_after_model;
extern const struct sim_dir shared_bucket_dirs[];

/* Short jobs follow each other on abandoned data, each with a shuffled data set of the same bucket. */
reader_fn story_short_jobs;
extern const struct sim_dir short_jobs_dirs[];

#endif
