fuse_module_lib = static_library('zc_fuse', 'around.c', 'backing.c', 'cover.c', 'folders.c', 'former.c', 'fuse.c', 'loop.c', 'notify.c', 'ops.c', 'ops_dir.c', 'ops_open.c', 'ops_read.c', 'ops_write.c', 'pipes.c', 'point.c',
  'reply.c', 'save.c',
  include_directories: inc, dependencies: [base_dep, fuse_dep])
fuse_module_dep = declare_dependency(link_with: fuse_module_lib, dependencies: [file_dep, base_dep, fuse_dep])
