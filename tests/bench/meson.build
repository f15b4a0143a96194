# Microbenchmarks of single modules: `meson test --benchmark`. tests/bench/run has the end-to-end benchmarks.
bench_cache = executable('bench_cache', 'bench_cache.c', dependencies: [cache_dep], build_by_default: false)
benchmark('cache', bench_cache, args: [meson.current_build_dir() / 'cache'], timeout: 300)

# tests/bench/scale builds and runs this one.
executable('bench_scale', 'bench_scale.c', 'lock_holds.c', build_by_default: false,
  dependencies: [vfs_dep, fetch_dep, cache_dep, backend_dep],
  link_args: ['-Wl,--wrap=store_file_open,--wrap=store_file_unlink,--wrap=store_space',
    '-Wl,--wrap=pthread_mutex_lock,--wrap=pthread_mutex_unlock,--wrap=pthread_cond_wait,--wrap=pthread_cond_timedwait'])
