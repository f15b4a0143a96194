aws_lib = static_library('zc_aws', 'sign.c', 'sign_pair.c', 'sum.c', 'text.c', 'error.c', 'region.c', 'profile.c',
  'cred.c', 'cred_cache.c', 'cred_chain.c', 'cred_decode.c', 'cred_http.c', 'cred_login.c', 'cred_meta.c',
  'cred_process.c', 'cred_sso.c', 'cred_sts.c', 'cred_time.c',
  include_directories: inc, dependencies: [base_dep, net_dep, crypto_dep, jansson_dep, thread_dep])
aws_dep = declare_dependency(link_with: aws_lib, include_directories: inc,
  dependencies: [base_dep, net_dep, crypto_dep, jansson_dep, thread_dep])
