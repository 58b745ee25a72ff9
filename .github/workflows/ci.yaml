# Runs .ci/run, the checks that every change must pass.
name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The tests inject faults into their own networks and disks, so they need root, namespaces and loop devices.
    container:
      image: golang:1.27-bookworm
      options: --privileged --volume /dev:/dev
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the version comes from the tags, and upgrades are tested from an older commit
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2 # .ci/needs installs the oldest and the newest Python of Salt with it
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/setup-node@v6
        with:
          node-version-file: integration/ui/package.json
      - run: .ci/run
