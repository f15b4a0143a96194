file_sources = files(
  'access_log.c',
  'attr.c',
  'caller.c',
  'content.c',
  'deferred.c',
  'direct_io_formats.c',
  'handle.c',
  'handover.c',
  'inode.c',
  'last_close.c',
  'lifecycle.c',
  'mmap_tracking.c',
  'open.c',
  'open_write.c',
  'process.c',
  'read.c',
  'readahead.c',
  'write_commit.c',
  'write_refusal.c')
file_lib = static_library('zc_file', file_sources, include_directories: inc, dependencies: [base_dep])
file_dep = declare_dependency(link_with: file_lib, dependencies: [vfs_dep, base_dep])
