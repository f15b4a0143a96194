# One entry per fuzz target. fuzz_<name>.c defines LLVMFuzzerTestOneInput and links the modules named here; its seeds
# are the files in corpus/<name>. With -Dfuzz=true (clang), each target becomes a libFuzzer program. In other builds a
# small main() replays the seeds, so they also serve as a test under gcc and each sanitizer.
if get_option('b_sanitize') == 'thread'
  subdir_done() # the targets are single-threaded
endif

# Lets a target supply the headers of a request that no server has received.
fake_headers = declare_dependency(link_args: '-Wl,--wrap=zc_server_request_header,--wrap=zc_server_headers')

fixed_clock = declare_dependency(link_args: '-Wl,--wrap=clock_gettime')

# The last column is the number of inputs that the gate tries, which take one or two seconds.
fuzz_targets = [
  ['units', [base_dep], 300000],
  ['digest', [base_dep], 1000000],
  ['redact', [base_dep], 300000],
  ['state', [base_dep], 10000],
  ['mountopts', [source_dep], 2000],
  ['config', [source_dep], 3000],
  ['mntinfo', [client_dep], 200000],
  ['ctl_body', [daemon_dep], 30000],
  ['hdfs_json', [backend_dep], 50000],
  ['hdfs_conf', [backend_dep], 150000],
  ['cloud_credentials', [source_dep], 50000],
  ['cloud_response', [backend_dep], 6000],
  ['cloud_upload', [backend_dep], 200000],
  ['http_redirect', [backend_dep], 400000],
  ['hub', [source_dep], 70000],
  ['keystore', [net_dep], 200000],
  ['record', [cache_dep], 1000000],
  ['staged', [stage_dep, fetch_dep, cache_dep, backend_dep], 200000],
  ['losses', [stage_dep, fetch_dep, cache_dep, backend_dep], 200000],
  ['gateway', [gateway_dep], 100000],
  ['gateway_auth', [gateway_dep, fake_headers], 50000],
  ['snapshot', [snapshot_dep], 60000],
  ['listing', [vfs_dep, fetch_dep, cache_dep, backend_dep], 400000],
  ['link_target', [vfs_dep], 300000],
  ['own_links', [vfs_dep], 30000],
  ['member', [member_dep], 20000],
  ['member_sealed', [member_dep], 60000],
  ['keyring', [member_dep], 300000],
  ['cluster_desc', [cluster_dep], 1000000],
  ['cluster_status', [cli_dep], 8000],
  ['cluster_warm', [cli_dep], 100000],
  ['pin_rules', [cli_dep], 100000],
  ['peer', [peer_dep], 300000],
  ['peer_placement', [peer_dep], 500000],
  ['peer_metadata', [peer_dep], 300000],
  ['peer_notice', [peer_dep], 10000],
  ['shared_mtimes', [backend_dep], 2000],
  ['attrs', [backend_dep, fixed_clock], 150000],
  ['lease', [locks_dep], 1000000],
  ['reuse_record', [peer_dep], 800000],
  ['s3_list', [backend_dep], 100000],
  ['s3_error', [backend_dep], 200000],
  ['s3_result', [backend_dep], 200000],
  ['s3_text', [backend_dep], 300000],
  ['s3_profile', [backend_dep], 200000],
  ['s3_cred_json', [backend_dep], 70000],
  ['s3_cred_sts', [backend_dep], 150000],
  ['s3_cred_text', [backend_dep], 150000],
]

if csi_dep.found()
  fuzz_targets += [['csi', [csi_dep], 80000], ['pod_request', [csi_dep], 70000]]
endif

if not fuzzing
  replay = static_library('replay', 'replay.c', c_args: '-Wno-missing-prototypes',
    build_by_default: false).extract_all_objects(recursive: false)
endif

foreach t : fuzz_targets
  seeds = meson.current_source_dir() / 'corpus' / t[0]
  if fuzzing
    exe = executable('fuzz_' + t[0], 'fuzz_' + t[0] + '.c', dependencies: t[1],
      c_args: '-Wno-missing-prototypes', link_args: '-fsanitize=fuzzer')
    test('fuzz-' + t[0], find_program('run'), suite: 'fuzz', args: [exe, seeds, t[2].to_string()], timeout: 0)
  else
    exe = executable('fuzz_' + t[0], 'fuzz_' + t[0] + '.c', objects: replay, dependencies: t[1],
      c_args: '-Wno-missing-prototypes')
    test('fuzz-' + t[0], exe, suite: 'fuzz', args: seeds, timeout: 120)
  endif
endforeach
