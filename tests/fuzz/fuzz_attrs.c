/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzz target for attribute records from the store and from other nodes. The input is also tried
 * with a correct checksum. A table must accept its own encoding. */
#include "backend/attrs/internal.h"
#include "base/digest.h"

/* Records contain the time, which would otherwise steer the fuzzer to other inputs in each run. */
/* NOLINTNEXTLINE(bugprone-reserved-identifier): the linker prescribes this name. */
int __wrap_clock_gettime(clockid_t id, struct timespec *now)
{
    (void)id;
    *now = (struct timespec){.tv_sec = 1700000000};
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct zc_attrs_registry *registry = zc_attrs_registry_new(&(struct zc_attrs_hooks){0});
    struct zc_attrs *table = zc_attrs_open(registry, "s3://bucket");
    zc_autobuf struct zc_buf input = {0}, encoded = {0};
    const struct zc_attr stored = {.version = "v", .mtime_ns = 1};
    char text[ZC_ATTRS_TEXT];
    uint64_t after = 0;
    zc_attrs_import(registry, data, size, &after);
    attrs_decode(table, data, size, true);
    zc_buf_add(&input, data, size);
    attrs_put_number(&input, zc_hash64(0, data, size));
    attrs_decode(table, input.p, input.len, true);
    zc_attrs_merge_text(registry, input.p);
    for (uint32_t i = 0; i < table->n; i++) {
        uint64_t key = table->records[i].key;
        zc_attrs_set(table, key, &stored, zc_attrs_find(table, key, &stored), text);
    }
    attrs_encode(table, &encoded);
    if (attrs_decode(table, encoded.p, encoded.len, true) < 0 || attrs_pending(table))
        __builtin_trap();
    zc_attrs_registry_free(registry);
    return 0;
}
