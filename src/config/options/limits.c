/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of limits, and the rules that derive their defaults.
 *
 * Memory follows the machine. Connections follow the processors, as far as memory and file
 * descriptors allow, because cloud machines get network bandwidth in proportion to their
 * processors. The limits that keep the connections busy follow the connections, so that raising
 * --max-connections alone has an effect, and a mount of HDFS stays gentle on any machine.
 *
 * At 85 MB/s per connection and 50 ms per request, 100 Gbit/s needs about 250 requests of 8 MiB
 * in flight. Read-ahead may use three quarters of the connections, so 64 processors get enough.
 * Without cache space, the 2 GiB of these requests must fit in buffer_memory.
 */
#include "config/options/limits.h"

#include "base/units.h"

#include <errno.h>

#define BASE_MEMORY (256 * ZC_MIB) /* the memory target of a small machine */
#define MEMORY_PER_PROCESSOR (128 * ZC_MIB)
/* Fewer processors get the same memory, because they can still keep 64 connections busy. */
#define MEMORY_MIN_PROCESSORS UINT64_C(4)
#define CONNECTIONS_PER_PROCESSOR 6
#define MEMORY_PER_CONNECTION (2 * ZC_MIB) /* of the target; a connection's buffers take half */
#define FILES_PER_CONNECTION 8             /* most descriptors are needed for backing files */
#define READ_AHEAD_PER_REQUEST (16 * ZC_MIB)
#define BASE_NETWORK_THREADS 4
#define ALL_NETWORK_THREADS 256 /* of all sources together, unless each has only the base number */

enum limit_id {
    LIMIT_CONNECTIONS,
    LIMIT_FILE_REQUESTS,
    LIMIT_READ_AHEAD,
    LIMIT_PREFETCH_FILES,
    LIMIT_UPLOAD_PARTS,
    LIMIT_NETWORK_THREADS,
    LIMIT_FUSE_THREADS,
    LIMIT_PEER_THREADS,
    LIMIT_MEMORY,
    LIMIT_BUFFER_MEMORY,
    LIMIT_METADATA_MEMORY,
};

#define AT(member) offsetof(struct zc_mount_opts, member)

const struct zc_limit zc_limits[] = {
    [LIMIT_CONNECTIONS] = {"max_connections", "max-connections", AT(max_connections), ZC_STAT_COUNT,
                           64, 768, "requests in flight per source", .per_source = true},
    [LIMIT_FILE_REQUESTS] = {"max_file_requests", "max-file-requests", AT(max_file_requests),
                             ZC_STAT_COUNT, 16, 256, "concurrent downloads per file"},
    [LIMIT_READ_AHEAD] = {"max_read_ahead_bytes", "max-read-ahead", AT(max_read_ahead),
                          ZC_STAT_BYTES, 256 * ZC_MIB, 4 * ZC_GIB, "of read-ahead per reader"},
    [LIMIT_PREFETCH_FILES] = {"prefetch_files", "prefetch-files", AT(prefetch_files), ZC_STAT_COUNT,
                              64, 1024, "files prefetched at a time"},
    [LIMIT_UPLOAD_PARTS] = {"max_upload_parts", "max-upload-parts", AT(max_upload_parts),
                            ZC_STAT_COUNT, 16, 256, "concurrent part uploads per file"},
    [LIMIT_NETWORK_THREADS] = {"network_threads", "network-threads", AT(network_threads),
                               ZC_STAT_COUNT, 1, 32, "network threads per source"},
    [LIMIT_FUSE_THREADS] = {"max_threads", "max-threads", AT(max_threads), ZC_STAT_COUNT, 10, 64,
                            "FUSE threads"},
    [LIMIT_PEER_THREADS] = {"peer_threads", "peer-threads", AT(peer_threads), ZC_STAT_COUNT, 2, 16,
                            "threads that serve other nodes"},
    [LIMIT_MEMORY] = {"memory_target_bytes", "memory-target", AT(memory_target), ZC_STAT_BYTES,
                      64 * ZC_MIB, 16 * ZC_GIB, "of memory in total"},
    [LIMIT_BUFFER_MEMORY] = {"buffer_memory_bytes", "buffer-memory", AT(buffer_memory),
                             ZC_STAT_BYTES, 16 * ZC_MIB, 32 * ZC_GIB,
                             "of memory for data that is not cached"},
    [LIMIT_METADATA_MEMORY] = {"metadata_memory_bytes", "metadata-memory", AT(metadata_memory),
                               ZC_STAT_BYTES, 8 * ZC_MIB, 16 * ZC_GIB,
                               "of memory for the directory cache"},
};
const size_t zc_limits_n = ZC_ARRAY_SIZE(zc_limits);

static uint64_t limit_clamp(enum limit_id id, uint64_t value)
{
    return ZC_MIN(ZC_MAX(value, zc_limits[id].min), zc_limits[id].max);
}

/* Sets a limit to `value`, within its bounds, unless the user has given it. */
static void limit_default(struct zc_mount_opts *o, enum limit_id id, uint64_t value)
{
    if (!zc_limit_value(&zc_limits[id], o))
        *(uint64_t *)((char *)o + zc_limits[id].offset) = limit_clamp(id, value);
}

static uint64_t limit_memory_target(const struct zc_mount_opts *o)
{
    const struct zc_machine *m = &o->machine;
    if (o->memory_target)
        return o->memory_target;
    uint64_t small = ZC_MIN(m->memory / 2, BASE_MEMORY);
    uint64_t processors = ZC_MAX(m->processors, MEMORY_MIN_PROCESSORS);
    uint64_t for_transfers = ZC_MIN(m->memory / 8, processors * MEMORY_PER_PROCESSOR);
    uint64_t for_metadata = m->memory / 128; /* large directories need no processors */
    uint64_t large = ZC_MAX(for_transfers, for_metadata) / ZC_MIB * ZC_MIB;
    return limit_clamp(LIMIT_MEMORY, ZC_MAX(small, large));
}

/* Returns 1/divisor of the memory target. Memory above BASE_MEMORY counts twice, because the
 * daemon's fixed needs are already covered. */
static uint64_t limit_memory_share(const struct zc_mount_opts *o, unsigned divisor)
{
    uint64_t extra = o->memory_target - ZC_MIN(o->memory_target, BASE_MEMORY);
    return (o->memory_target + extra) / divisor;
}

uint64_t zc_limits_connections(const struct zc_mount_opts *o, bool scales)
{
    uint64_t affordable = ZC_MIN(limit_memory_target(o) / MEMORY_PER_CONNECTION,
                                 o->machine.open_files / FILES_PER_CONNECTION);
    uint64_t wanted = scales ? CONNECTIONS_PER_PROCESSOR * o->machine.processors : 0;
    return limit_clamp(LIMIT_CONNECTIONS, ZC_MIN(wanted, affordable));
}

static int limit_derive_memory(struct zc_mount_opts *o, struct zc_error *err)
{
    char buffer[24], metadata[24], target[24];
    o->memory_target = limit_memory_target(o);
    limit_default(o, LIMIT_BUFFER_MEMORY, limit_memory_share(o, 4));
    limit_default(o, LIMIT_METADATA_MEMORY, limit_memory_share(o, 8));
    if (o->buffer_memory + o->metadata_memory <= o->memory_target)
        return 0;
    return zc_error_set(err, -EINVAL,
                        "--buffer-memory (%s) and --metadata-memory (%s) together exceed "
                        "--memory-target (%s): lower one of them, or raise the target",
                        zc_format_size(o->buffer_memory, buffer, sizeof(buffer)),
                        zc_format_size(o->metadata_memory, metadata, sizeof(metadata)),
                        zc_format_size(o->memory_target, target, sizeof(target)));
}

static void limit_derive_threads(struct zc_mount_opts *o, const struct zc_limits_sources *sources)
{
    /* A thread has buffers of its own, so a small memory target also means few threads. */
    uint64_t processors = o->machine.processors;
    uint64_t usable = ZC_MIN(processors, o->memory_target / (16 * ZC_MIB));
    uint64_t network =
        ZC_MIN(sources->connections / 16, (uint64_t)ALL_NETWORK_THREADS / ZC_MAX(sources->n, 1u));
    network = ZC_MAX(network, (uint64_t)BASE_NETWORK_THREADS);
    limit_default(o, LIMIT_NETWORK_THREADS, ZC_MIN(network, processors));
    limit_default(o, LIMIT_FUSE_THREADS, usable / 2);
    limit_default(o, LIMIT_PEER_THREADS, usable / 8);
}

int zc_limits_derive(struct zc_mount_opts *o, const struct zc_limits_sources *sources,
                     struct zc_error *err)
{
    if (o->max_upload_parts && !sources->writable)
        return zc_error_set(err, -EINVAL, "--max-upload-parts has no effect without --writable");
    int r = limit_derive_memory(o, err);
    if (r < 0)
        return r;
    limit_derive_threads(o, sources);
    limit_default(o, LIMIT_FILE_REQUESTS, sources->connections / 4);
    limit_default(o, LIMIT_READ_AHEAD, o->max_file_requests * READ_AHEAD_PER_REQUEST);
    limit_default(o, LIMIT_PREFETCH_FILES, sources->connections);
    limit_default(o, LIMIT_UPLOAD_PARTS, sources->connections / 4);
    return 0;
}
