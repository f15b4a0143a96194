# SPDX-License-Identifier: Apache-2.0
"""The integration tests of each tier. Those of the default tier cover each part of the product in about two minutes on
two cores, and need only the packages of `scripts/setup --default-tests`. The gate, `.ci/run`, adds the areas in which a
fault loses data. `scripts/test nightly` runs all tests that are not marked `full`."""

import re

# directory -> its files in the default tier, without "test_" and ".py"
FILES = {
    "cache": "cache_scopes kept_cache prune",
    "cluster": "cluster_visibility member_cluster",
    "commands": "access_log commands doctor metrics output status",
    "gateways": "gateway gateway_checksums gateway_writes serve webhdfs webhdfs_writes",
    "metadata": "directory_listing emptied_directories empty_pages metadata versions",
    "mount": "environment_options errors mount names umount_all users",
    "read": "memory_pool read_ahead reread",
    "stores": "contract webhdfs_source",
    "suite": "features idle_clock tiers",
    "upgrade": "handover_format",
    "write": "closes guarantees saves write",
}
# file -> its tests in the default tier, where the whole file would take too long
TESTS = {
    "test_cluster.py": ["test_each_byte_is_read_from_the_store_once"],
    "test_cluster_writes.py": ["test_all_ranks_write_shards"],
    "test_read.py": ["test_every_byte_from_any_store"],
    "test_unfinished_files.py": ["test_a_stopped_mount_quarantines_open_files"],
    "test_write_large.py": ["test_a_file_that_is_larger_than_the_cache"],
}
# The gate has these directories, without their cases on Hadoop and Ceph.
GATE_AREAS = {"cache", "metadata", "read", "upgrade", "write"}
# These files of its directories are left to the nightly tier. The view is opt-in, and its tests build old releases.
OUTSIDE_GATE = {"test_kernel_view.py"}
# file -> its tests in the gate, or single cases of them. Those on HDFS share one cluster.
GATE_TESTS = {
    "test_cluster.py": ["test_a_node_is_killed_while_all_read", "test_without_the_key_there_is_nothing"],
    "test_cluster_writes.py": ["test_a_checkpoint_is_there_for_all_after_a_barrier", "test_both_replace_one_file",
                               "test_a_barrier_holds_over_an_upgrade"],
    "test_gateway_clients.py": ["test_rclone"],
    "test_hdfs.py": ["test_a_file_of_many_blocks", "test_a_large_directory_comes_in_pages",
                     "test_append_and_truncate_are_seen"],
    "test_hdfs_writes.py": ["test_writes", "test_a_file_larger_than_the_cache"],
    "test_manual.py": ["test_links_and_anchors_resolve", "test_the_index_links_to_every_page",
                       "test_the_readme_repeats_the_published_results"],
}
# file -> the servers and kernels on which its tests only repeat themselves; these are left to `scripts/test full`
FURTHER_SERVERS = {
    "*": {"minio", "seaweedfs", "httpfs"},
    "test_kernels.py": {"6.1"},
    "test_local_disk_equivalence.py": {"file"},
    "test_s3_capabilities.py": {"ceph"},
    "test_s3_writes.py": {"ceph"},
    "test_write.py": {"ceph"},
}
# test -> its cases that are left to `scripts/test full`. They are slow, and run the same code as a remaining case with
# a further store, program, kernel, build, user, size or kind of damage.
REPETITIONS = {
    "test_a_killed_writer_does_not_replace_the_file": ["5.10-root"],
    "test_a_node_is_killed_while_all_read": ["release"],
    "test_an_epoch_after_warm_asks_nothing": ["versitygw"],
    "test_commands_for_all_nodes": ["release"],
    "test_concurrent_changes_are_linearizable": ["calm"],
    "test_damaged_files_after_a_kill": ["scribbled", "grown"],
    "test_damaged_index": ["truncate_all", "scribble_all", "scribble_some", "text"],
    "test_disk_that_cannot_be_read": ["large/forty"],
    "test_each_read_only_type_of_source_passes": ["azure"],
    "test_hadoop_fs_writes": ["3.5.0-dir"],
    "test_no_file_enters_the_view_while_a_copy_is_running": ["rsync", "tar"],
    "test_pytorch_connector": ["file"],
    "test_reads_writes_and_renames_work_on_an_old_kernel": ["5.10-root"],
    "test_redirected_output_replaces_the_file_when_the_command_ends": ["5.10-root"],
    "test_s5cmd": ["file"],
}


def _parameters(item):
    return set(re.split(r"[\[\]-]", item.name))


def is_repetition(item):
    if _parameters(item) & (FURTHER_SERVERS["*"] | FURTHER_SERVERS.get(item.path.name, set())):
        return True
    return any(item.name == f"{item.originalname}[{case}]" for case in REPETITIONS.get(item.originalname, ()))


def _is_whole_file(path):
    return path.stem.removeprefix("test_") in FILES.get(path.parent.name, "").split()


def has_default_tests(path):
    return _is_whole_file(path) or path.name in TESTS


def _needs_hadoop_or_ceph(item):
    return bool(item.get_closest_marker("hdfs") or "shell" in item.fixturenames
                or {"ceph", "knox", "webhdfs"} & _parameters(item))


def _is_marked(item, *markers):
    return any(map(item.get_closest_marker, markers))


def is_default(item):
    if _is_marked(item, "extended", "nightly", "full") or _needs_hadoop_or_ceph(item):
        return False
    return _is_whole_file(item.path) or item.originalname in TESTS.get(item.path.name, ())


def is_in_gate(item):
    if _is_marked(item, "nightly", "full") or item.path.name in OUTSIDE_GATE:
        return False
    if {item.name, item.originalname} & set(GATE_TESTS.get(item.path.name, ())):
        return True
    return item.path.parent.name in GATE_AREAS and not _needs_hadoop_or_ceph(item)
