# One deliberate bug for each sanitizer and for libFuzzer, because an inactive sanitizer would let every test pass.
# expect.sh checks that each program dies with its sanitizer's error message.
expect = find_program('expect.sh')
planted = {
  'address': ['heap-use-after-free', 'leak'],
  'undefined': ['signed-overflow'],
  'thread': ['data-race'],
}
words = {
  'heap-use-after-free': 'AddressSanitizer: heap-use-after-free',
  'leak': 'LeakSanitizer: detected memory leaks',
  'signed-overflow': 'runtime error: signed integer overflow',
  'data-race': 'ThreadSanitizer: data race',
}
active = get_option('b_sanitize').split(',')
if active != ['none'] or fuzzing
  planted_exe = executable('planted', 'planted.c', dependencies: thread_dep)
endif
foreach kind : active
  foreach bug : planted.get(kind, [])
    test('planted-' + bug, expect, args: [words[bug], planted_exe, bug], suite: 'sanitizers')
  endforeach
endforeach
if not fuzzing and 'thread' not in active
  planted_locks = executable('planted_locks', 'planted_locks.c', dependencies: lock_order_dep)
  test('planted-lock-ring', expect, args: ['the other way round', planted_locks, 'ring'], suite: 'sanitizers')
  test('planted-lock-kinds', expect, args: ['too many kinds', planted_locks, 'kinds'], suite: 'sanitizers')
  test('planted-lock-not-held', expect, args: ['wrong_lock was called without', planted_locks, 'not-held'],
    suite: 'sanitizers')
endif
if checks_locks
  test('daemon-checks-locks', find_program('sh'), suite: 'sanitizers',
    args: ['-c', 'nm "$0" | grep -q __wrap_pthread_mutex_lock', zcache_exe])
endif
if fuzzing
  fuzz_planted = executable('fuzz_planted', 'fuzz_planted.c', c_args: '-Wno-missing-prototypes',
    link_args: '-fsanitize=fuzzer')
  test('planted-fuzz', expect, args: ['libFuzzer: deadly signal', fuzz_planted, '-runs=2000000',
    '-seed=1', '-artifact_prefix=' + meson.current_build_dir() + '/'], suite: 'sanitizers')
endif
