cache_lib = static_library('zc_cache', 'record.c', 'index.c', 'index_env.c', 'index_read.c', 'index_writer.c', 'index_check.c',
  'index_guard.c', 'store.c', 'store_claim.c', 'store_files.c', 'table.c', 'mark.c', 'policy.c', 'policy_gaps.c', 'policy_history.c', 'budget.c', 'hold.c', 'object.c', 'loan.c', 'blocks.c',
  'marker.c', 'aside.c', 'folders.c',
  'verify.c', 'spare.c', 'pieces.c', 'rename.c', 'adopt.c', 'yield.c', 'give.c', 'retire.c', 'cache.c',
  include_directories: inc, dependencies: [base_dep, lmdb_dep, math_dep])
cache_dep = declare_dependency(link_with: cache_lib, dependencies: [base_dep, lmdb_dep, math_dep])
