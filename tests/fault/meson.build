# Fault injection tests: killed processes, damaged files and failing calls. Each test has one entry, as in tests/unit,
# plus the list of functions that the linker redirects to the test.
fault_tests = [
  ['cache_crash', ['../unit/support/cachetest.c'], [cache_dep], []],
  ['cache_fail', ['../unit/support/cachetest.c', '../sanitizers/invariants.c'], [cache_dep],
    ['malloc', 'calloc', 'realloc', 'strdup', 'openat64', 'unlinkat', 'ftruncate64', 'fallocate64',
     'fstat64', 'pread64', 'preadv64v2', 'mdb_txn_commit']],
  ['cache_full', ['../unit/support/cachetest.c', '../sanitizers/invariants.c'], [cache_dep], 
    ['openat64', 'unlinkat', 'fstatvfs64', 'open64', 'fork', 'mdb_txn_commit']],
  ['cache_invariants', ['../unit/support/cachetest.c'], [cache_dep], []],
  ['stage_crash', ['../unit/support/cachetest.c', '../unit/support/stagetest.c'], [stage_dep, fetch_dep, cache_dep, backend_dep],
    ['openat64', 'unlinkat', 'renameat', 'rename', 'write', 'pwrite64', 'ftruncate64', 'fsync']],
  ['stage_races', ['../unit/support/cachetest.c', '../unit/support/stagetest.c'],
    [stage_dep, fetch_dep, cache_dep, backend_dep], ['commit_step', 'zc_staged_open_data']],
  ['stage_records', ['../unit/support/cachetest.c', '../unit/support/stagetest.c'],
    [stage_dep, fetch_dep, cache_dep, backend_dep], ['stagedir_write_record']],
  ['written', ['../unit/support/cachetest.c', '../unit/support/vfstest.c'], [vfs_dep, stage_dep, fetch_dep, cache_dep, backend_dep],
    ['vfs_name_lock_acquire', 'zc_staged_discard', 'zc_staged_fd', 'zc_staged_fill']],
]

foreach t : fault_tests
  if get_option('b_sanitize') == 'thread' and t[0] in ['cache_crash', 'cache_fail']
    continue # these repeat one job many times; the cache's unit tests cover the same threads
  endif
  wraps = []
  foreach w : t[3]
    wraps += '-Wl,--wrap=' + w
  endforeach
  exe = executable('test_' + t[0], ['test_' + t[0] + '.c'] + t[1],
    dependencies: [cmocka_dep] + t[2], link_args: wraps)
  test('fault-' + t[0], exe, suite: 'fault', timeout: 300, priority: 1)
endforeach
