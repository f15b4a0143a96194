http_lib = static_library('zc_http',
  'cert.c',
  'dispatch.c',
  'handshake.c',
  'listen.c',
  'loop.c',
  'paged_response.c',
  'request.c',
  'response.c',
  'server.c',
  include_directories: inc, dependencies: [base_dep, mhd_dep, gnutls_dep, thread_dep])
http_dep = declare_dependency(link_with: http_lib, dependencies: [base_dep, mhd_dep, gnutls_dep, thread_dep])
