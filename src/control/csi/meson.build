# Without libnghttp2 the module is left out, and `zcache csi` says so.
nghttp2_dep = dependency('libnghttp2', version: '>=1.33', required: get_option('csi'))
csi_dep = dependency('', required: false)
if nghttp2_dep.found()
  csi_uses = [client_dep, http_dep, source_dep, crypto_dep, nghttp2_dep]
  csi_lib = static_library('zc_csi',
    'bind.c',
    'controller.c',
    'credentials.c',
    'csi.c',
    'grpc_listen.c',
    'grpc_session.c',
    'names.c',
    'node.c',
    'pod_caller.c',
    'pod_limits.c',
    'pod_request.c',
    'pod_server.c',
    'pods.c',
    'request.c',
    'sources.c',
    'state.c',
    'volume.c',
    'warm.c',
    include_directories: inc, dependencies: csi_uses)
  csi_dep = declare_dependency(link_with: csi_lib, dependencies: csi_uses, compile_args: '-DZC_HAVE_CSI=1')
endif
