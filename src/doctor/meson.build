doctor_lib = static_library('zc_doctor',
  'check.c',
  'cleanup.c',
  'client.c',
  'client_calls.c',
  'lease_checks.c',
  'listing.c',
  'read_checks.c',
  'rival_checks.c',
  'sample.c',
  'thorough.c',
  'write_checks.c',
  include_directories: inc, dependencies: [base_dep, thread_dep])
doctor_dep = declare_dependency(link_with: doctor_lib, dependencies: [daemon_dep])
