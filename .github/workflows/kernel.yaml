# Tests the wrapper and the packages in a virtual machine with Debian's kernel, systemd and cgroup v2.
name: kernel
on:
  schedule:
    - cron: "39 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  kernel:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # The machine is emulated, so it needs no KVM. mmdebstrap needs privileges to mount file systems in the new disk.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    env:
      INSTALL_MISSING: "1"
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # one test begins with the wrapper of an older commit
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2 # integration/find-go installs the Go of older commits with it
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: make test-kernel
