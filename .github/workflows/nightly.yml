# All tests except the long ones, on a fresh Debian 12.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: debian:12
      # test.yml explains these options.
      options: --privileged --init --volume /var/tmp
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --global --add safe.directory '*'
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2 # for the releases of GCC and Python that Debian 12 lacks
        with:
          init-shell: none
      - run: scripts/test nightly
        env:
          ZCACHE_IT_DIR: /var/tmp/it
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-nightly
          path: build-test-logs
