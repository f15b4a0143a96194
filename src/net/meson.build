net_lib = static_library('zc_net', 'net.c', 'loop.c', 'sockets.c', 'transfer.c', 'push.c', 'timers.c', 'check.c', 'proxy.c', 'keystore.c', 'text.c', 'url.c', 'waiters.c',
  include_directories: inc, dependencies: [base_dep, curl_dep, ssl_dep, crypto_dep])
net_dep = declare_dependency(link_with: net_lib, include_directories: inc,
  dependencies: [base_dep, curl_dep, ssl_dep, crypto_dep])
