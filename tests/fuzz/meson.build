# One entry per fuzz target. fuzz_<name>.c defines LLVMFuzzerTestOneInput and links the modules named here; its seeds
# are the files in corpus/<name>. With -Dfuzz=true (clang), each target becomes a libFuzzer program. In other builds a
# small main() replays the seeds, so they also serve as a test under gcc and each sanitizer.
if get_option('b_sanitize') == 'thread'
  subdir_done() # the targets are single-threaded
endif

# Lets a target supply the headers of a request that no server has received.
fake_headers = declare_dependency(link_args: '-Wl,--wrap=zc_server_request_header,--wrap=zc_server_headers')

fuzz_targets = [
  ['units', [base_dep]],
  ['digest', [base_dep]],
  ['redact', [base_dep]],
  ['state', [daemon_dep]],
  ['mountopts', [source_dep]],
  ['config', [source_dep]],
  ['mntinfo', [client_dep]],
  ['ctl_body', [daemon_dep]],
  ['hdfs_json', [backend_dep]],
  ['hdfs_conf', [backend_dep]],
  ['cloud_credentials', [source_dep]],
  ['cloud_response', [backend_dep]],
  ['cloud_upload', [backend_dep]],
  ['http_redirect', [backend_dep]],
  ['hub', [source_dep]],
  ['keystore', [net_dep]],
  ['record', [cache_dep]],
  ['staged', [stage_dep, fetch_dep, cache_dep, backend_dep]],
  ['gateway', [gateway_dep]],
  ['gateway_auth', [gateway_dep, fake_headers]],
  ['snapshot', [snapshot_dep]],
  ['listing', [vfs_dep, fetch_dep, cache_dep, backend_dep]],
  ['member', [member_dep]],
  ['member_sealed', [member_dep]],
  ['keyring', [member_dep]],
  ['cluster_desc', [cluster_dep]],
  ['cluster_status', [cli_dep]],
  ['cluster_warm', [cli_dep]],
  ['pin_rules', [cli_dep]],
  ['peer', [peer_dep]],
  ['peer_placement', [peer_dep]],
  ['peer_metadata', [peer_dep]],
  ['peer_notice', [peer_dep]],
  ['shared_mtimes', [backend_dep]],
  ['attrs', [backend_dep]],
  ['lease', [locks_dep]],
  ['reuse_record', [peer_dep]],
  ['s3_list', [backend_dep]],
  ['s3_error', [backend_dep]],
  ['s3_result', [backend_dep]],
  ['s3_text', [backend_dep]],
  ['s3_profile', [backend_dep]],
  ['s3_cred_json', [backend_dep]],
  ['s3_cred_sts', [backend_dep]],
  ['s3_cred_text', [backend_dep]],
]

if csi_dep.found()
  fuzz_targets += [['csi', [csi_dep]], ['pod_request', [csi_dep]]]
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
    test('fuzz-' + t[0], find_program('run'), suite: 'fuzz', args: [exe, seeds], timeout: 0)
  else
    exe = executable('fuzz_' + t[0], 'fuzz_' + t[0] + '.c', objects: replay, dependencies: t[1],
      c_args: '-Wno-missing-prototypes')
    test('fuzz-' + t[0], exe, suite: 'fuzz', args: seeds, timeout: 120)
  endif
endforeach
