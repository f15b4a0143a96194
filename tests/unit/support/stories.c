/* SPDX-License-Identifier: Apache-2.0 */
/* Stories of several jobs that compete for the cache of a simulated node. */
#include "stories.h"

#define K ZC_KIB
#define M ZC_MIB
#define LONG_PAUSE_S (2 * SIM_ABANDON_S)

static void read_file(struct sim_node *n, const struct sim_dir *dir, unsigned number)
{
    struct sim_file *f = sim_open_in(n, dir, number);
    sim_read(f, 0, dir->size);
    sim_close(f);
}

static void read_first(struct sim_node *n, const struct sim_dir *dir, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        read_file(n, dir, i);
}

static void read_dir(struct sim_node *n, const struct sim_dir *dir, unsigned epochs)
{
    while (epochs--)
        read_first(n, dir, dir->files);
}

static unsigned *shuffle(const struct sim_dir *dir, uint64_t seed)
{
    return order_samples(&(struct pattern){.order = SHUFFLED}, dir->files, dir->files, seed);
}

static void read_shuffled(struct sim_node *n, const struct sim_dir *dir, uint64_t seed)
{
    zc_autofree unsigned *order = shuffle(dir, seed);
    for (unsigned i = 0; i < dir->files; i++)
        read_file(n, dir, order[i]);
}

const struct sim_dir warmed_model_dirs[] = {
    {"earlier", 256, 4 * M}, {"features", 4, 200 * M}, {"small", 1, 2 * M}, {0}};
const struct sim_dir warmed_labels_dirs[] = {
    {"earlier", 256, 4 * M}, {"features", 4, 200 * M}, {"small", 21, 64 * K}, {0}};

const struct sim_dir warmed_shards_dirs[] = {
    {"earlier", 256, 4 * M}, {"features", 4, 100 * M}, {"model", 4, 100 * M}, {0}};

static void read_samples(struct sim_node *n, const struct sim_dir *dir, unsigned count,
                         uint64_t seed)
{
    const uint64_t record = 8 * K;
    while (count--) {
        struct sim_file *f = sim_open_in(n, dir, random_below(&seed, dir->files));
        sim_read(f, random_below(&seed, dir->size / record) * record, record);
        sim_close(f);
    }
}

void story_samples_after_warming(struct sim_node *n, const struct sim_layout *l,
                                 const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *earlier = &l->dirs[0], *features = &l->dirs[1], *warmed = &l->dirs[2];
    read_dir(n, earlier, 2);
    sim_warm(n, warmed, warmed->files);
    for (unsigned i = 0; i < 3; i++)
        read_first(n, warmed, p->samples);
    read_samples(n, features, 2000, seed);
}

const struct sim_dir early_warming_dirs[] = {
    {"earlier", 128, 4 * M}, {"features", 4, 100 * M}, {"model", 4, 100 * M}, {0}};

void story_lookups_after_early_warming(struct sim_node *n, const struct sim_layout *l,
                                       const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *other = &l->dirs[0], *features = &l->dirs[1], *warmed = &l->dirs[2];
    sim_warm(n, warmed, warmed->files);
    read_dir(n, other, 1);
    read_samples(n, features, 300, seed);
    read_dir(n, warmed, 1);
}

const struct sim_dir validation_dirs[] = {
    {"finished", 160, 4 * M}, {"once", 64, 4 * M}, {"train", 48, 4 * M}, {"val", 32, 4 * M}, {0}};

void story_validation_after_remount(struct sim_node *n, const struct sim_layout *l,
                                    const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *finished = &l->dirs[0], *once = &l->dirs[1];
    const struct sim_dir *train = &l->dirs[2], *validation = &l->dirs[3];
    read_dir(n, finished, 1);
    sim_remount(n);
    for (unsigned i = 0; i < 2; i++) {
        read_dir(n, train, 1);
        read_dir(n, validation, 1);
    }
    for (unsigned i = 0; i < 8; i++) {
        sim_wait(n, SIM_ABANDON_S / 3);
        read_dir(n, train, 1);
    }
    read_dir(n, once, 1);
    read_dir(n, validation, 1);
}

const struct sim_dir successor_dirs[] = {
    {"common", 1, 2000}, {"earlier", 256, 4 * M}, {"images", 2048, 256 * K}, {0}};

static void read_successor(struct sim_node *n, const struct sim_layout *l, bool remounts)
{
    const struct sim_dir *common = &l->dirs[0], *earlier = &l->dirs[1], *images = &l->dirs[2];
    read_dir(n, common, 1);
    read_dir(n, earlier, 2);
    if (remounts)
        sim_remount(n);
    sim_wait(n, LONG_PAUSE_S);
    if (!remounts)
        read_dir(n, common, 1);
    read_shuffled(n, images, 1);
    read_shuffled(n, images, 2);
}

void story_epochs_after_remount(struct sim_node *n, const struct sim_layout *l,
                                const struct pattern *p, uint64_t seed)
{
    read_successor(n, l, true);
}

void story_epochs_after_shared_file(struct sim_node *n, const struct sim_layout *l,
                                    const struct pattern *p, uint64_t seed)
{
    read_successor(n, l, false);
}

const struct sim_dir uneven_dirs[] = {{"paused", 230, 4 * M},      {"scenes/depth", 230, 4 * M},
                                      {"scenes/flow", 230, 4 * M}, {"scenes/labels", 230, 1000},
                                      {"scenes/rgb", 230, 4 * M},  {0}};
const struct sim_dir deep_dirs[] = {{"paused", 230, 4 * M},      {"sites/0/a/b/c/d", 64, M},
                                    {"sites/1/a/b/c/d", 64, M},  {"sites/2/a/b/c/d", 200, M},
                                    {"sites/3/a/b/c/d", 400, M}, {"sites/4/a/b/c/d", 400, M},
                                    {"sites/5/a/b/c/d", 400, M}, {"sites/6/a/b/c/d", 400, M},
                                    {"sites/7/a/b/c/d", 400, M}, {0}};
const struct sim_dir fitting_dirs[] = {{"paused", 230, 4 * M}, {"scan", 128, 4 * M}, {0}};

void story_warmed_before_remount(struct sim_node *n, const struct sim_layout *l,
                                 const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *warmed = &l->dirs[0], *scan = &l->dirs[1];
    sim_warm(n, warmed, warmed->files);
    sim_remount(n);
    sim_wait(n, LONG_PAUSE_S);
    read_dir(n, scan, 1);
    read_shuffled(n, warmed, seed);
}

void story_samples_during_pause(struct sim_node *n, const struct sim_layout *l,
                                const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *paused = &l->dirs[0], *parts = &l->dirs[1];
    zc_autofree unsigned *order = shuffle(parts, seed);
    read_dir(n, paused, 2);
    sim_wait(n, LONG_PAUSE_S);
    for (unsigned i = 0; i < parts->files; i++) {
        for (const struct sim_dir *part = parts; part->path; part++)
            read_file(n, part, order[i]);
    }
    read_dir(n, paused, 1);
}

void story_scan_during_pause(struct sim_node *n, const struct sim_layout *l,
                             const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *paused = &l->dirs[0];
    read_dir(n, paused, 2);
    sim_wait(n, LONG_PAUSE_S);
    for (const struct sim_dir *dir = paused + 1; dir->path; dir++) {
        if (p->order == IN_ORDER)
            read_dir(n, dir, 1);
        else
            read_shuffled(n, dir, seed);
    }
    read_dir(n, paused, 1);
}

const struct sim_dir busy_dirs[] = {{"audio", 2000, 384 * K},
                                    {"earlier", 256, 4 * M},
                                    {"heads", 2000, 384 * K},
                                    {"train", 6000, 512 * K},
                                    {0}};

void story_scan_beside_training(struct sim_node *n, const struct sim_layout *l,
                                const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *audio = &l->dirs[0], *earlier = &l->dirs[1], *train = &l->dirs[3];
    const unsigned cached = 200;
    zc_autofree unsigned *order = shuffle(train, seed);
    read_first(n, earlier, 216);
    for (unsigned i = 0; i < cached; i++)
        read_file(n, train, order[i]);
    read_dir(n, earlier, 1);
    for (unsigned i = 0, next = cached; i < 120; i++) {
        read_file(n, audio, i);
        for (unsigned hit = 0; hit < cached; hit++)
            read_file(n, train, order[hit]);
        for (unsigned miss = 0; miss < 6; miss++)
            read_file(n, train, order[next++]);
    }
}

void story_scan_after_stopped_scan(struct sim_node *n, const struct sim_layout *l,
                                   const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *audio = &l->dirs[0], *earlier = &l->dirs[1], *heads = &l->dirs[2];
    read_dir(n, earlier, 2);
    read_first(n, heads, 100);
    for (unsigned i = 0; i < 12; i++) {
        sim_wait(n, SIM_ABANDON_S / 3);
        read_dir(n, earlier, 1);
    }
    read_dir(n, audio, 1);
}

const struct sim_dir long_epoch_dirs[] = {{"other", 192, 4 * M}, {"train", 3000, 256 * K}, {0}};

void story_long_first_epoch(struct sim_node *n, const struct sim_layout *l, const struct pattern *p,
                            uint64_t seed)
{
    const struct sim_dir *other = &l->dirs[0], *train = &l->dirs[1];
    const unsigned other_starts = train->files / 5 * 4;
    for (unsigned i = 0; i < train->files; i++) {
        read_file(n, train, i);
        sim_wait(n, 2);
        if (i >= other_starts && i - other_starts < other->files)
            read_file(n, other, i - other_starts);
    }
    read_dir(n, train, 2);
}

const struct sim_dir mapped_model_dirs[] = {
    {"model", 1, 768 * M}, {"other", 192, 4 * M}, {"settings", 4, 100}, {0}};

void story_mapped_model(struct sim_node *n, const struct sim_layout *l, const struct pattern *p,
                        uint64_t seed)
{
    const struct sim_dir *model = &l->dirs[0], *other = &l->dirs[1], *settings = &l->dirs[2];
    read_dir(n, model, 1);
    read_dir(n, settings, 1);
    sim_wait(n, LONG_PAUSE_S);
    read_dir(n, other, 1);
    read_dir(n, model, 1);
}

const struct sim_dir two_scans_dirs[] = {{"earlier", 256, 4 * M},
                                         {"images", 1024, 256 * K},
                                         {"logs", 2048, M},
                                         {"videos", 2048, M},
                                         {0}};

void story_epochs_beside_scans(struct sim_node *n, const struct sim_layout *l,
                               const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *earlier = &l->dirs[0], *images = &l->dirs[1];
    const struct sim_dir *logs = &l->dirs[2], *videos = &l->dirs[3];
    read_dir(n, earlier, 2);
    sim_wait(n, LONG_PAUSE_S);
    for (unsigned epoch = 0, scanned = 0; epoch < 2; epoch++) {
        zc_autofree unsigned *order = shuffle(images, seed + epoch);
        for (unsigned i = 0; i < images->files; i++) {
            if (i % 4 == 0) {
                read_file(n, logs, scanned);
                read_file(n, videos, scanned++);
            }
            read_file(n, images, order[i]);
        }
    }
}

const struct sim_dir shared_bucket_dirs[] = {
    {"config", 1, 2000},   {"earlier", 256, 4 * M}, {"images", 2048, 256 * K},
    {"model", 1, 200 * M}, {"team-a", 1, M},        {"team-b", 1, M},
    {"team-c", 1, M},      {"team-d", 1, M},        {0}};

void story_epochs_after_model(struct sim_node *n, const struct sim_layout *l,
                              const struct pattern *p, uint64_t seed)
{
    const struct sim_dir *config = &l->dirs[0], *earlier = &l->dirs[1];
    const struct sim_dir *images = &l->dirs[2], *model = &l->dirs[3];
    read_dir(n, earlier, 2);
    sim_wait(n, LONG_PAUSE_S);
    read_dir(n, config, 1);
    read_dir(n, model, 1);
    read_shuffled(n, images, 1);
    read_shuffled(n, images, 2);
}

const struct sim_dir short_jobs_dirs[] = {
    {"earlier", 256, 4 * M},  {"set-a", 1024, 256 * K}, {"set-b", 1024, 256 * K},
    {"set-c", 1024, 256 * K}, {"team-a", 1, M},         {"team-b", 1, M},
    {"team-c", 1, M},         {"team-d", 1, M},         {0}};

void story_short_jobs(struct sim_node *n, const struct sim_layout *l, const struct pattern *p,
                      uint64_t seed)
{
    read_dir(n, &l->dirs[0], 2);
    sim_wait(n, LONG_PAUSE_S);
    for (unsigned job = 1; job <= 3; job++) {
        read_shuffled(n, &l->dirs[job], job);
        sim_wait(n, 30);
    }
}
