# The two commands of the README on a fresh Debian 12, and the linters.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: default
            command: scripts/quickstart && scripts/test
          - name: linters
            command: scripts/test style
    container:
      image: debian:12
      # The tests mount file systems and create namespaces. --init reaps the daemons that they stop, and the volume
      # keeps their caches off the container's overlay.
      options: --privileged --init --volume /var/tmp
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2 # for the releases of GCC and Python that Debian 12 lacks
        with:
          init-shell: none
      - run: ${{ matrix.command }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ matrix.name }}
          path: build-test-logs
