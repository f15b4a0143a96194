pages = ['zcache.1', 'zcache-mount.1', 'zcache-serve.1', 'zcache-umount.1', 'zcache-upgrade.1', 'zcache-keep.1', 'zcache-csi.1', 'zcache-warm.1', 'zcache-free.1', 'zcache-refresh.1', 'zcache-pin.1', 'zcache-unpin.1', 'zcache-list.1', 'zcache-top.1', 'zcache-metrics.1', 'zcache-doctor.1', 'zcache-s3.7', 'zcache-hdfs.7', 'zcache-hub.7', 'zcache-gateway.7', 'zcache-webhdfs.7',
  'zcache-source.1', 'zcache-cache.1', 'zcache-staged.1', 'zcache-snapshot.1', 'zcache.conf.5',
  'zcache-locate.1', 'zcache-run.1', 'zcache-gcs.7', 'zcache-azure.7', 'mount.zcache.8']

# A wheel has a data directory, but none for manual pages.
man_dir = get_option('wheel') ? share_dir / 'man' : get_option('mandir')
foreach page : pages
  install_data(page, install_dir: man_dir / ('man' + page.split('.')[-1]), install_tag: 'man')
endforeach

# Its counters are those that the modules declare.
status_page = custom_target(input: 'zcache-status.1.in', output: 'zcache-status.1', depfile: 'zcache-status.1.d',
  command: [find_program('../scripts/status-page'), '@INPUT@', '@OUTPUT@', '@DEPFILE@'],
  install: true, install_dir: man_dir / 'man1')
