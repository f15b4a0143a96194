member_lib = static_library('zc_member', 'wire.c', 'crypt.c', 'frame.c',
  'swim.c', 'swim_node.c', 'swim_state.c', 'swim_claim.c', 'swim_probe.c', 'swim_rumour.c',
  'swim_packet.c', 'swim_stream.c',
  'member.c', 'conn.c', 'misfit.c', 'seeds.c', 'view.c',
  include_directories: inc, dependencies: [base_dep, crypto_dep, math_dep, thread_dep])
member_dep = declare_dependency(link_with: member_lib, include_directories: inc,
  dependencies: [base_dep, crypto_dep, math_dep, thread_dep])
