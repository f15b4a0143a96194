base_lib = static_library('zc_base', 'log.c', 'error.c', 'buf.c', 'units.c', 'digest.c', 'at.c', 'json.c',
  'path.c', 'proc.c', 'thread.c', 'host.c', 'errtext.c', 'text.c', 'state.c', 'words.c', 'worker.c', 'xml.c',
  include_directories: inc, dependencies: [xxhash_dep, thread_dep, expat_dep, jansson_dep])
base_dep = declare_dependency(link_with: base_lib, include_directories: inc,
  dependencies: [xxhash_dep, thread_dep, expat_dep, jansson_dep])
