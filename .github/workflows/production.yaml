# Follows docs/production.md on ten hosts, and then tests that deployment with faults.
name: production
on:
  schedule:
    - cron: "9 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  production:
    runs-on: ubuntu-24.04
    timeout-minutes: 100
    # The hosts are containers. Their disks are overlay mounts, which can't be stored on this container's own overlay.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --cgroupns host --volume /var/tmp
    env:
      INSTALL_MISSING: "1"
      XDG_CACHE_HOME: /var/tmp/cache
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade begins at an older commit
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2 # integration/find-go installs the Go of older commits with it
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: make test-production
